// Listening sockets as plain descriptors, which a process can hold without accepting from them, and pass to its
// children and successors.
#ifndef OSTRAKA_IO_LISTENING_H
#define OSTRAKA_IO_LISTENING_H

#include <cstdint>
#include <string>

namespace ostraka {

// Returns a new non-blocking listening socket or a negative errno. `address` is a numeric IP address, or the absolute
// path of a Unix socket.
int64_t listenOn(const std::string& address, int port, int backlog);
// Marks a listening socket close-on-exec. Returns its port, 0 for a Unix socket, or a negative errno if the descriptor
// is something else.
int64_t adoptListener(int fd);
// Returns the next connection, or a negative errno: EAGAIN if none is waiting.
int64_t acceptFrom(int fd);

}  // namespace ostraka

#endif

// See listening.h.
#include "process/listening.h"

#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

namespace ostraka {

static int64_t listenAt(const sockaddr* address, socklen_t length, int backlog) {
  const int fd = socket(address->sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0) return -errno;
  const int on = 1;
  const int off = 0;
  // As in Node, the port can be bound while old connections linger, and "::" takes IPv4 too.
  if (address->sa_family != AF_UNIX) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (address->sa_family == AF_INET6) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
  if (bind(fd, address, length) == 0 && listen(fd, backlog) == 0) return fd;
  const int64_t status = -errno;
  close(fd);
  return status;
}

int64_t listenOn(const std::string& address, int port, int backlog) {
  if (!address.empty() && address[0] == '/') {
    sockaddr_un path = {};
    path.sun_family = AF_UNIX;
    if (address.size() >= sizeof path.sun_path) return -ENAMETOOLONG;
    std::memcpy(path.sun_path, address.data(), address.size());
    return listenAt(reinterpret_cast<const sockaddr*>(&path), sizeof path, backlog);
  }
  addrinfo hints = {};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
  addrinfo* found = nullptr;
  if (getaddrinfo(address.c_str(), std::to_string(port).c_str(), &hints, &found) != 0) return -EADDRNOTAVAIL;
  const int64_t status = listenAt(found->ai_addr, found->ai_addrlen, backlog);
  freeaddrinfo(found);
  return status;
}

int64_t adoptListener(int fd) {
  int listens = 0;
  socklen_t length = sizeof listens;
  if (getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listens, &length) != 0) return -errno;
  if (listens == 0) return -EINVAL;
  sockaddr_storage address = {};
  length = sizeof address;
  if (getsockname(fd, reinterpret_cast<sockaddr*>(&address), &length) != 0 || fcntl(fd, F_SETFD, FD_CLOEXEC) != 0)
    return -errno;
  if (address.ss_family == AF_INET) return ntohs(reinterpret_cast<const sockaddr_in&>(address).sin_port);
  if (address.ss_family == AF_INET6) return ntohs(reinterpret_cast<const sockaddr_in6&>(address).sin6_port);
  return 0;
}

int64_t acceptFrom(int fd) {
  int connection;
  do connection = accept4(fd, nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
  while (connection < 0 && (errno == EINTR || errno == ECONNABORTED));
  return connection < 0 ? -errno : connection;
}

}  // namespace ostraka

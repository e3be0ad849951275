// A mount namespace ends with its last process, and the kernel then unmounts before it closes that process's files. For
// a mount on a block device it waits for the answer to DESTROY. If the process holds the connection, the answer never
// comes, and every later sync(2) on the machine hangs too.
//
// A descriptor of the namespace reverses the order, because the unmount is queued only when that is closed. Every
// process that holds a connection therefore keeps one.
#pragma once
#include <fcntl.h>

namespace ostraka::fuse {

inline void holdMountNamespace() { open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC); }

}  // namespace ostraka::fuse

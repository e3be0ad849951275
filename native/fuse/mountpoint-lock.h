// Locks the directory of a mount point with the immutable flag, so that not even root can create an entry in it. Each
// function acts on the directory itself, also while mounts cover it, and returns 0 or an errno. All need CAP_SYS_ADMIN.
// A change also needs CAP_LINUX_IMMUTABLE, and a file system that has the flag.
//
// The attribute trusted.ostraka.lock marks our flag, so that an administrator's own flag is never removed.
#pragma once
#include <string>

namespace ostraka::fuse {

// Returns ENOTEMPTY if the directory is locked now but has entries, whose own content can still change.
int lockMountpoint(const std::string& path, bool lasting);
// Removes a temporary lock. With `lasting`, it removes a lasting one too.
int unlockMountpoint(const std::string& path, bool lasting);
// Returns 0 if the directory is immutable and empty, and otherwise ENOLCK or ENOTEMPTY.
int testMountpointLock(const std::string& path);

// Opens the parent directory in a private copy of its mount, on which nothing is mounted. Returns a descriptor, or -1
// and sets errno.
int openParentWithoutMounts(const std::string& path);

}  // namespace ostraka::fuse

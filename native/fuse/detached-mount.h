// Creates file systems that no path leads to, and that no mount table shows.
#pragma once
#include <sys/syscall.h>
#include <unistd.h>

#include <cstdio>
#include <initializer_list>

namespace ostraka::fuse {

struct MountOption {
  const char* name;
  const char* value;  // null for a flag
};

// Returns a descriptor of the new file system's root, or -1. The file system ends with its last open file.
inline int mountDetached(const char* type, std::initializer_list<MountOption> options) {
  // The values of <linux/mount.h>, which conflicts with <sys/mount.h> in some releases of glibc.
  constexpr unsigned kCloseOnExec = 1, kSetFlag = 0, kSetString = 1, kCreate = 6;
  const int context = static_cast<int>(syscall(SYS_fsopen, type, kCloseOnExec));
  if (context < 0) return -1;
  for (const auto& [name, value] : options)
    if (syscall(SYS_fsconfig, context, value == nullptr ? kSetFlag : kSetString, name, value, 0) < 0) return -1;
  if (syscall(SYS_fsconfig, context, kCreate, nullptr, nullptr, 0) < 0) return -1;
  const int root = static_cast<int>(syscall(SYS_fsmount, context, kCloseOnExec, 0));
  if (root >= 0) close(context);
  return root;
}

// The path that leads to the file of a descriptor.
struct DescriptorPath {
  char text[32];
  explicit DescriptorPath(int fd) { snprintf(text, sizeof text, "/proc/self/fd/%d", fd); }
};

}  // namespace ostraka::fuse

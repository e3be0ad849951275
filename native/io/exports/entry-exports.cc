// See entry-exports.h. src/base/native/native-io.ts documents each function.
#include "exports/entry-exports.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>
#include <cerrno>
#include <cstdio>
#include <string>

namespace ostraka {

namespace {

struct Entry {
  int fd;
  std::string text;

  const char* name() const { return text.c_str(); }
  bool isItself() const { return text.empty(); }
  // No call for extended attributes takes a directory before Linux 6.13.
  std::string path() const { return "/proc/self/fd/" + std::to_string(fd) + "/" + text; }
};

int intAt(const Arguments& args, size_t at) { return static_cast<int>(args.integer(at, 0, INT32_MAX)); }

std::string latin1At(const Arguments& args, size_t at) {
  size_t length;
  if (napi_get_value_string_latin1(args.env, args.value(at), nullptr, 0, &length) != napi_ok)
    throwType(args.env, "a name is not a string");
  std::string text(length, '\0');
  check(napi_get_value_string_latin1(args.env, args.value(at), text.data(), length + 1, &length));
  if (text.find('\0') != std::string::npos) throwType(args.env, "a name contains a NUL");
  return text;
}

Entry entryAt(const Arguments& args, size_t at) {
  Entry entry{intAt(args, at), latin1At(args, at + 1)};
  if (entry.text == ".." || entry.text.find('/') != std::string::npos)
    throwType(args.env, "a name leads out of its directory");
  return entry;
}

timespec timeAt(const Arguments& args, size_t at) {
  timespec time{};
  time.tv_sec = args.integer(at, -kSafe, kSafe);
  time.tv_nsec = args.integer(at + 1, 0, 999999999);
  return time;
}

napi_value statusOf(const Arguments& args, int result) { return number(args.env, result < 0 ? -errno : result); }

int modeOf(const Entry& entry) {
  struct stat status;
  if (fstatat(entry.fd, entry.name(), &status, AT_SYMLINK_NOFOLLOW) != 0) return -1;
  return static_cast<int>(status.st_mode);
}

}  // namespace

napi_value openEntry(const Arguments& args, Environment&) {
  const Entry entry = entryAt(args, 0);
  return statusOf(args, openat(entry.fd, entry.name(), intAt(args, 2) | O_NOFOLLOW | O_CLOEXEC, 0600));
}

napi_value makeEntry(const Arguments& args, Environment&) {
  const Entry entry = entryAt(args, 0);
  const mode_t type = intAt(args, 2) & S_IFMT;
  const auto device = static_cast<dev_t>(args.integer(3, 0, UINT32_MAX));
  const std::string target = latin1At(args, 4);
  if (type == S_IFDIR) return statusOf(args, mkdirat(entry.fd, entry.name(), 0700));
  if (type == S_IFLNK) return statusOf(args, symlinkat(target.c_str(), entry.fd, entry.name()));
  return statusOf(args, mknodat(entry.fd, entry.name(), type | 0600, device));
}

napi_value linkEntry(const Arguments& args, Environment&) {
  const Entry from = entryAt(args, 0);
  const Entry to = entryAt(args, 2);
  return statusOf(args, linkat(from.fd, from.name(), to.fd, to.name(), 0));
}

napi_value moveEntry(const Arguments& args, Environment&) {
  const Entry from = entryAt(args, 0);
  const Entry to = entryAt(args, 2);
  const int result = renameat2(from.fd, from.name(), to.fd, to.name(), RENAME_NOREPLACE);
  if (result == 0 || (errno != EINVAL && errno != ENOSYS)) return statusOf(args, result);
  // NFS and some other file systems lack the flag.
  if (modeOf(to) >= 0) return number(args.env, -EEXIST);
  if (errno != ENOENT) return number(args.env, -errno);
  return statusOf(args, renameat(from.fd, from.name(), to.fd, to.name()));
}

napi_value removeEntry(const Arguments& args, Environment&) {
  const Entry entry = entryAt(args, 0);
  return statusOf(args, unlinkat(entry.fd, entry.name(), args.boolean(2) ? AT_REMOVEDIR : 0));
}

napi_value entryMode(const Arguments& args, Environment&) { return statusOf(args, modeOf(entryAt(args, 0))); }

napi_value setEntryOwner(const Arguments& args, Environment&) {
  const Entry entry = entryAt(args, 0);
  const auto uid = static_cast<uid_t>(args.integer(2, -1, UINT32_MAX));
  const auto gid = static_cast<gid_t>(args.integer(3, -1, UINT32_MAX));
  return statusOf(args, fchownat(entry.fd, entry.name(), uid, gid, AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH));
}

napi_value setEntryMode(const Arguments& args, Environment&) {
  const Entry entry = entryAt(args, 0);
  const mode_t mode = intAt(args, 2) & 07777;
  if (entry.isItself()) return statusOf(args, fchmod(entry.fd, mode));
  return statusOf(args, fchmodat(entry.fd, entry.name(), mode, AT_SYMLINK_NOFOLLOW));
}

napi_value setEntryTimes(const Arguments& args, Environment&) {
  const Entry entry = entryAt(args, 0);
  const timespec times[] = {timeAt(args, 2), timeAt(args, 4)};
  if (entry.isItself()) return statusOf(args, futimens(entry.fd, times));
  return statusOf(args, utimensat(entry.fd, entry.name(), times, AT_SYMLINK_NOFOLLOW));
}

napi_value setEntryXattr(const Arguments& args, Environment&) {
  const Entry entry = entryAt(args, 0);
  const std::string key = latin1At(args, 2);
  const Bytes value = args.bytes(3);
  if (entry.isItself()) return statusOf(args, fsetxattr(entry.fd, key.c_str(), value.data, value.count, 0));
  return statusOf(args, lsetxattr(entry.path().c_str(), key.c_str(), value.data, value.count, 0));
}

napi_value lockDescriptor(const Arguments& args, Environment&) {
  return statusOf(args, flock(intAt(args, 0), LOCK_EX | LOCK_NB));
}

napi_value syncFileSystem(const Arguments& args, Environment&) { return statusOf(args, syncfs(intAt(args, 0))); }

}  // namespace ostraka

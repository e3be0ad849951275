// See service.h.
#include "process/service.h"

#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <set>
#include <utility>

namespace ostraka {

int64_t sendDatagram(const std::string& path, const std::string& text, int passed) {
  sockaddr_un address = {};
  address.sun_family = AF_UNIX;
  // A path needs its NUL; an abstract name has none, and all of its bytes count.
  const bool abstract = !path.empty() && path[0] == '@';
  if (path.empty() || path.size() + (abstract ? 0 : 1) > sizeof(address.sun_path)) return -EINVAL;
  std::memcpy(address.sun_path, path.data(), path.size());
  if (abstract) address.sun_path[0] = '\0';
  const auto length = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + path.size() + (abstract ? 0 : 1));
  const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0) return -errno;
  iovec bytes = {const_cast<char*>(text.data()), text.size()};
  msghdr message = {};
  message.msg_name = &address;
  message.msg_namelen = length;
  message.msg_iov = &bytes;
  message.msg_iovlen = 1;
  alignas(cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {};
  if (passed >= 0) {
    message.msg_control = control;
    message.msg_controllen = sizeof control;
    cmsghdr* const header = CMSG_FIRSTHDR(&message);
    header->cmsg_level = SOL_SOCKET;
    header->cmsg_type = SCM_RIGHTS;
    header->cmsg_len = CMSG_LEN(sizeof(int));
    std::memcpy(CMSG_DATA(header), &passed, sizeof passed);
  }
  ssize_t sent;
  do sent = sendmsg(fd, &message, MSG_NOSIGNAL);
  while (sent < 0 && errno == EINTR);
  const int64_t status = sent < 0 ? -errno : 0;
  close(fd);
  return status;
}

// Close-on-exec for everything behind the standard streams. close_range(2) is there since Linux 5.9, its flag since
// 5.11.
static void closeOthersOnExec() {
#ifdef SYS_close_range
  constexpr unsigned kCloseRangeCloexec = 4;
  if (syscall(SYS_close_range, 3u, ~0u, kCloseRangeCloexec) == 0) return;
#endif
  // Not up to the limit of descriptors: that may be a thousand million.
  DIR* const all = opendir("/proc/self/fd");
  if (all == nullptr) return;
  while (const dirent* entry = readdir(all))
    if (const int fd = std::atoi(entry->d_name); fd > STDERR_FILENO) fcntl(fd, F_SETFD, FD_CLOEXEC);
  closedir(all);
}

static std::vector<char*> pointers(const std::vector<std::string>& texts) {
  std::vector<char*> result;
  for (const std::string& text : texts) result.push_back(const_cast<char*>(text.c_str()));
  result.push_back(nullptr);
  return result;
}

// Threads in a call that nothing interrupts (proc(5): state D).
static std::set<std::string> uninterruptible() {
  std::set<std::string> found;
  DIR* const tasks = opendir("/proc/self/task");
  if (tasks == nullptr) return found;
  while (const dirent* task = readdir(tasks)) {
    std::ifstream file("/proc/self/task/" + std::string(task->d_name) + "/stat");
    std::string stat;
    std::getline(file, stat);
    const size_t name = stat.rfind(") ");
    if (name != std::string::npos && stat.compare(name, 3, ") D") == 0) found.insert(task->d_name);
  }
  closedir(tasks);
  return found;
}

// Waits a second for threads that are in such a call, as those of a disk are now and then. True: one hangs.
static bool threadHangs() {
  constexpr int kLooks = 20;
  constexpr useconds_t kLookMicroseconds = 50'000;
  std::set<std::string> hanging = uninterruptible();
  for (int look = 0; look < kLooks && !hanging.empty(); look++) {
    usleep(kLookMicroseconds);
    std::set<std::string> still;
    for (const std::string& thread : uninterruptible())
      if (hanging.count(thread) > 0) still.insert(thread);
    hanging = std::move(still);
  }
  return !hanging.empty();
}

int64_t exec(const std::string& program, const std::vector<std::string>& arguments,
             const std::vector<std::string>& environment, const std::vector<int>& kept) {
  const std::vector<char*> argv = pointers(arguments);
  const std::vector<char*> envp = pointers(environment);
  if (threadHangs()) return -EBUSY;
  closeOthersOnExec();
  for (const int fd : kept)
    if (fd >= 0) fcntl(fd, F_SETFD, 0);
  // Node has them closed on exec, and libuv may have made them non-blocking.
  for (int fd = 0; fd <= 2; fd++) {
    fcntl(fd, F_SETFD, 0);
    const int flags = fcntl(fd, F_GETFL);
    if (flags >= 0) fcntl(fd, F_SETFL, flags & ~O_NONBLOCK);
  }
  sigset_t none;
  sigemptyset(&none);
  pthread_sigmask(SIG_SETMASK, &none, nullptr);
  execve(program.c_str(), argv.data(), envp.data());
  const int64_t status = -errno;
  for (const int fd : kept)
    if (fd >= 0) fcntl(fd, F_SETFD, FD_CLOEXEC);
  return status;
}

int64_t createMemoryFile(const std::string& name) {
  const int fd = memfd_create(name.c_str(), MFD_CLOEXEC);
  return fd < 0 ? -errno : fd;
}

void forbidCoreDumps() { prctl(PR_SET_DUMPABLE, 0); }

}  // namespace ostraka

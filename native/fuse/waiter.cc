// ostraka-waiter makes the system calls that may block until a mount's own daemon answers. A thread blocked in such a
// call cannot be killed. In the daemon, it would keep a dead daemon from exiting and releasing the disks' locks, so the
// next daemon, whose answer the thread is waiting for, would never start.
//
//   ostraka-waiter statfs PATH        calls statfs(2)
//   ostraka-waiter umount PATH FLAGS  calls umount2(2)
//   ostraka-waiter cut PATH           aborts the mount's connection and leaves the mount in place; EBUSY if a process
//                                     may still serve it
//   ostraka-waiter recall PATH INO..  breaks the leases on these inodes of a mount
//   ostraka-waiter notify MOUNT       sends notifications to the kernel, each from its own thread, until the daemon has
//                                     ended
//   ostraka-waiter mount SOURCE PATH TYPE FLAGS OPTIONS DEVICE
//                                     mounts on a block device (block-mount.h)
//
// All but `notify` exit with 0 or an errno. For the last two, descriptor 3 is the connection to the kernel. For
// `notify`, MOUNT is the kernel's number of the connection (0 if unknown), and descriptor 0 is a socket to the daemon.
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <pthread.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <initializer_list>

#include "block-mount.h"
#include "mount-namespace.h"

namespace {

constexpr int kDaemon = 0;
constexpr int kPassed = 3;
// The kernel wants room for the longest request that it may have. Pages that are not touched cost nothing.
constexpr size_t kRequestBytesMax = 64 << 20;
constexpr size_t kStackBytes = 64 << 10;
constexpr off_t kLocksMax = 1000;
// These locks lie beyond the per-process locks. Each mount has one byte for every process id, followed by one more
// byte.
constexpr off_t kMountLocks = off_t{1} << 44;
constexpr off_t kProcesses = off_t{1} << 22;
// The number of a connection is that of its device, with this many bits for the minor number.
constexpr unsigned kMinorBits = 20;

// Messages to and from the daemon begin as the kernel's do. `unique` is a number of the daemon's choice, by which it
// knows the answer; the kernel wants 0 there.
union Notification {
  fuse_out_header header;
  char bytes[1024];
};

int connection;
// Threads that wait for the kernel, and the daemon.
std::atomic<int> users{1};

void leave() {
  if (--users == 0) _exit(EXIT_SUCCESS);
}

void answer(uint64_t number, int error) {
  const fuse_out_header text = {sizeof text, error, number};
  // A daemon that is gone needs none.
  if (send(kDaemon, &text, sizeof text, MSG_NOSIGNAL) < 0) return;
}

// A STORE that comes without its one byte gets an unreadable one. The kernel then extends the file and fails with
// EFAULT, which leaves the content of its pages as it was.
ssize_t sendToKernel(Notification* notification) {
  fuse_out_header& header = notification->header;
  const bool lacksByte =
      header.error == FUSE_NOTIFY_STORE && header.len == sizeof header + sizeof(fuse_notify_store_out);
  if (!lacksByte) return write(connection, notification, header.len);
  const iovec parts[] = {{notification, header.len}, {nullptr, 1}};
  header.len++;
  return writev(connection, parts, 2);
}

void* notify(void* argument) {
  auto* notification = static_cast<Notification*>(argument);
  const uint64_t number = notification->header.unique;
  notification->header.unique = 0;
  answer(number, sendToKernel(notification) < 0 ? errno : 0);
  free(notification);
  leave();
  return nullptr;
}

bool receive(Notification* next) {
  constexpr size_t begin = sizeof next->header;
  if (recv(kDaemon, next, begin, MSG_WAITALL) != begin || next->header.len < begin || next->header.len > sizeof *next)
    return false;
  const size_t more = next->header.len - begin;
  return more == 0 || recv(kDaemon, next->bytes + begin, more, MSG_WAITALL) == static_cast<ssize_t>(more);
}

// Runs until the daemon ends or closes the socket. The daemon bounds the number of notifications in flight.
void takeNotifications() {
  pthread_attr_t small;
  pthread_attr_init(&small);
  pthread_attr_setstacksize(&small, kStackBytes);
  pthread_attr_setdetachstate(&small, PTHREAD_CREATE_DETACHED);
  for (;;) {
    auto* next = static_cast<Notification*>(malloc(sizeof(Notification)));
    if (next == nullptr || !receive(next)) return;
    users++;
    pthread_t thread;
    if (const int error = pthread_create(&thread, &small, notify, next)) {
      answer(next->header.unique, error);
      free(next);
      users--;
    }
  }
}

// Bytes of the device, which is one file to lock for all connections.
struct flock bytesOf(off_t mount, short type, off_t first, off_t count = 1) {
  struct flock lock = {};
  lock.l_type = type;
  lock.l_start = kMountLocks + 2 * kProcesses * mount + first;
  lock.l_len = count;
  return lock;
}

// If this process is killed together with every process that could serve the mount, it cannot exit while its threads
// are blocked, and the connection stays open. Two locks let a later command detect that (`isAbandoned`): this process's
// byte shows that it has the connection open, and the last byte shows that the descriptor that daemons pass on is still
// open.
void showLocks(off_t mount) {
  if (mount <= 0) return;
  struct flock passed = bytesOf(mount, F_RDLCK, kProcesses);
  struct flock own = bytesOf(mount, F_RDLCK, getpid());
  // The order matters: holding the second lock proves that the first was taken.
  if (fcntl(kPassed, F_OFD_SETLK, &passed) == 0) fcntl(connection, F_OFD_SETLK, &own);
}

// Opens a second descriptor for the same connection, so that this process does not keep open the one that daemons pass
// on. The lock on that one is released when its last holder closes it. Returns the offset of that lock, or -1 on
// failure.
off_t openConnection(off_t mount) {
  connection = open("/proc/self/fd/3", O_RDWR | O_CLOEXEC);
  uint32_t passed = kPassed;
  if (connection < 0 || ioctl(connection, FUSE_DEV_IOC_CLONE, &passed) < 0) {
    connection = kPassed;
    return -1;
  }
  showLocks(mount);
  struct flock lock = {};
  lock.l_type = F_WRLCK;
  lock.l_len = 1;
  // All connections share one file to lock.
  lock.l_start = getpid();
  const off_t end = lock.l_start + kLocksMax;
  int locked;
  while ((locked = fcntl(kPassed, F_OFD_SETLK, &lock)) < 0 && errno == EAGAIN && lock.l_start < end) lock.l_start++;
  close(kPassed);
  return locked < 0 ? -1 : lock.l_start;
}

// Answers every request with an error, which unblocks the threads when no daemon will. The connection ends with this
// process.
[[noreturn]] void refuseAll() {
  void* const memory =
      mmap(nullptr, kRequestBytesMax, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  const auto* request = static_cast<fuse_in_header*>(memory);
  while (memory != MAP_FAILED &&
         (read(connection, memory, kRequestBytesMax) > 0 || errno == EINTR || errno == ENOENT)) {
    const fuse_out_header refusal = {sizeof refusal, -ENOTCONN, request->unique};
    // Some want no answer.
    if (write(connection, &refusal, sizeof refusal) < 0) continue;
  }
  for (;;) pause();
}

[[noreturn]] void serveNotifications(off_t mount) {
  // This process must outlive the daemon, so it ignores stop signals. No parent waits for it.
  for (const int stop : {SIGTERM, SIGINT, SIGHUP}) signal(stop, SIG_IGN);
  if (fork() != 0) _exit(EXIT_SUCCESS);
  struct flock lock = {};
  lock.l_type = F_WRLCK;
  lock.l_len = 1;
  lock.l_start = openConnection(mount);
  takeNotifications();
  leave();
  // The next daemon serves what the threads wait for. Is there one to come?
  if (lock.l_start >= 0 && fcntl(connection, F_OFD_SETLKW, &lock) == 0) refuseAll();
  for (;;) pause();
}

// True if the process is an ostraka-waiter of the same user that was killed and lingers because a thread hangs. The
// user matters because any process can lock the device and take this name.
bool isKilledWaiter(int process) {
  char path[32], expected[48], found[sizeof expected];
  snprintf(path, sizeof path, "/proc/%d", process);
  struct stat owner;
  if (stat(path, &owner) < 0 || owner.st_uid != geteuid()) return false;
  snprintf(path, sizeof path, "/proc/%d/stat", process);
  const int length = snprintf(expected, sizeof expected, "%d (ostraka-waiter) Z", process);
  const int file = open(path, O_RDONLY | O_CLOEXEC);
  return file >= 0 && read(file, found, length) == length && memcmp(found, expected, length) == 0;
}

// True if no process is left that could serve the mount or pass its connection on, and the connection will not end by
// itself. Each lock is queried separately, because /proc/locks is read in pieces and may omit a lock that was held the
// whole time.
bool isAbandoned(off_t mount) {
  const int device = open("/dev/fuse", O_RDONLY | O_CLOEXEC);
  struct flock process = bytesOf(mount, F_WRLCK, 1, kProcesses - 1);
  if (device < 0 || fcntl(device, F_OFD_GETLK, &process) < 0 || process.l_type == F_UNLCK) return false;
  if (!isKilledWaiter(static_cast<int>(process.l_start - bytesOf(mount, F_WRLCK, 0).l_start))) return false;
  // Now that one is known to have been there: it does not come back.
  struct flock passed = bytesOf(mount, F_WRLCK, kProcesses);
  return fcntl(device, F_OFD_GETLK, &passed) == 0 && passed.l_type == F_UNLCK;
}

int cut(const char* path) {
  const int root = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
  struct statx found;
  // These flags avoid a request to the mount's server.
  if (root < 0 || statx(root, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &found) < 0) return errno;
  const unsigned mount = found.stx_dev_major << kMinorBits | found.stx_dev_minor;
  if (!isAbandoned(mount)) return EBUSY;
  // Without fusectl, only a forced unmount can abort a connection. A mount that is in use is aborted and stays in
  // place. The descriptor names this very mount, even if the path now leads elsewhere.
  char name[64];
  snprintf(name, sizeof name, "/proc/self/fd/%d", root);
  if (umount2(name, MNT_FORCE) == 0 || errno == EBUSY) return 0;
  // Only root unmounts.
  snprintf(name, sizeof name, "/sys/fs/fuse/connections/%u/abort", mount);
  const int control = open(name, O_WRONLY | O_CLOEXEC);
  return control >= 0 && write(control, "1", 1) == 1 ? 0 : errno;
}

// Opening a file for writing breaks its leases before the file system is asked. A handle also reaches a file that has
// lost its name. It has the form of fuse_encode_fh in fs/fuse/inode.c.
int recall(const char* path, char** inodes) {
  constexpr int kHandleType = 0x81;
  const int mount = open(path, O_RDONLY | O_DIRECTORY);
  if (mount < 0) return errno;
  for (; *inodes != nullptr; inodes++) {
    const uint64_t ino = strtoull(*inodes, nullptr, 10);
    const uint32_t words[] = {static_cast<uint32_t>(ino >> 32), static_cast<uint32_t>(ino), 0};
    alignas(file_handle) char bytes[sizeof(file_handle) + sizeof words];
    auto* handle = reinterpret_cast<file_handle*>(bytes);
    handle->handle_bytes = sizeof words;
    handle->handle_type = kHandleType;
    memcpy(handle->f_handle, words, sizeof words);
    const int file = open_by_handle_at(mount, handle, O_WRONLY | O_NONBLOCK);
    if (file >= 0) close(file);
  }
  return 0;
}

}  // namespace

int main(int argc, char** argv) {
  const char* const verb = argc > 1 ? argv[1] : "";
  ostraka::fuse::holdMountNamespace();
  if (strcmp(verb, "notify") == 0) serveNotifications(argc > 2 ? atoi(argv[2]) : 0);
  struct statfs found;
  if (strcmp(verb, "statfs") == 0 && argc == 3) return statfs(argv[2], &found) < 0 ? errno : 0;
  if (strcmp(verb, "umount") == 0 && argc == 4) return umount2(argv[2], atoi(argv[3])) < 0 ? errno : 0;
  if (strcmp(verb, "cut") == 0 && argc == 3) return cut(argv[2]);
  if (strcmp(verb, "recall") == 0 && argc > 3) return recall(argv[2], argv + 3);
  if (strcmp(verb, "mount") == 0 && argc == 8) {
    const unsigned long flags = strtoul(argv[5], nullptr, 10);
    return ostraka::fuse::mountOnBlockDevice({kPassed, argv[2], argv[3], argv[4], flags, argv[6], argv[7]});
  }
  fprintf(stderr, "ostraka-waiter statfs PATH | umount PATH FLAGS | cut PATH | notify MOUNT | recall | mount ...\n");
  return EINVAL;
}

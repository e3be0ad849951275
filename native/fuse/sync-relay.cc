#include "sync-relay.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <cstdlib>

#include "detached-mount.h"
#include "mount-namespace.h"

namespace ostraka::fuse {

namespace {

enum Answer : uint8_t { kDurable = 0, kFailed = 1, kEnded = 2 };

constexpr size_t kPageBytesMax = 64 << 10;
constexpr uint64_t kFileNode = 2;
// Linux 5.4 has it, and nothing newer is used.
constexpr uint32_t kProtocolMinor = 31;
// The kernel may hold the page's lock until the WRITE is answered, to move the page. The marker then has to follow.
constexpr int kMarkLimitMs = 5000;
// A WRITE fails if no daemon connects in this time, although the connection is kept. One of an earlier release never
// does.
constexpr int kDaemonLimitMs = 120'000;
constexpr int kPollMs = 20;
// The relay's lock is at this offset plus its process id, apart from the locks of waiter.cc.
constexpr off_t kRelayLocks = off_t{1} << 40;

char page[kPageBytesMax];

// The lock is held through the descriptor that daemons pass on, so it ends when no daemon can follow. All connections
// share one file to lock.
struct flock lockOf(pid_t relay, short type) {
  struct flock lock = {};
  lock.l_type = type;
  lock.l_start = kRelayLocks + relay;
  lock.l_len = 1;
  return lock;
}

// Prepares a child for outliving the daemon. It keeps only these descriptors.
void detach(std::initializer_list<int> kept) {
  for (const int stop : {SIGTERM, SIGINT, SIGHUP, SIGPIPE}) signal(stop, SIG_IGN);
  setsid();
  DIR* const all = opendir("/proc/self/fd");
  if (all == nullptr || chdir("/") < 0) _exit(EXIT_FAILURE);
  while (const dirent* entry = readdir(all)) {
    const int fd = atoi(entry->d_name);
    if (fd != dirfd(all) && std::find(kept.begin(), kept.end(), fd) == kept.end()) close(fd);
  }
  closedir(all);
  holdMountNamespace();
}

bool awaitInput(int fd, int limitMs) {
  pollfd input = {fd, POLLIN, 0};
  return poll(&input, 1, limitMs) > 0;
}

class Relay {
 public:
  Relay(int fuse, int listener, int marker) : fuse_(fuse), listener_(listener), marker_(marker) {}

  [[noreturn]] void run() {
    for (;;) {
      pollfd events[] = {{fuse_, POLLIN, 0}, {daemon_, POLLIN, 0}, {listener_, POLLIN, 0}, {marker_, POLLRDHUP, 0}};
      if (poll(events, 4, -1) < 0) continue;
      if (events[0].revents != 0)
        serve();
      else if (events[1].revents != 0)
        receiveAnswer();
      else if (events[2].revents != 0)
        acceptDaemon();
      else
        _exit(EXIT_SUCCESS);
    }
  }

 private:
  void serve() {
    static union {
      fuse_in_header header;
      char bytes[2 * kPageBytesMax];
    } request;
    if (read(fuse_, &request, sizeof request) < 0) {
      if (errno == ENODEV) _exit(EXIT_SUCCESS);
      return;
    }
    const uint64_t unique = request.header.unique;
    const void* const body = request.bytes + sizeof request.header;
    switch (request.header.opcode) {
      case FUSE_INIT: {
        fuse_init_out out = {};
        out.major = FUSE_KERNEL_VERSION;
        out.minor = kProtocolMinor;
        out.max_write = kPageBytesMax;
        return reply(unique, 0, &out, sizeof out);
      }
      case FUSE_LOOKUP: {
        fuse_entry_out out = {};
        out.nodeid = kFileNode;
        out.attr = attributesOf(kFileNode);
        return reply(unique, 0, &out, sizeof out);
      }
      case FUSE_GETATTR: {
        fuse_attr_out out = {};
        out.attr = attributesOf(request.header.nodeid);
        return reply(unique, 0, &out, sizeof out);
      }
      case FUSE_READ:
        return reply(unique, 0, page, std::min<size_t>(static_cast<const fuse_read_in*>(body)->size, sizeof page));
      case FUSE_WRITE: {
        fuse_write_out out = {};
        out.size = static_cast<const fuse_write_in*>(body)->size;
        markAgain();
        return askDaemon() ? reply(unique, 0, &out, sizeof out) : reply(unique, EIO);
      }
      default:
        return reply(unique, ENOSYS);
    }
  }

  static fuse_attr attributesOf(uint64_t node) {
    fuse_attr attributes = {};
    attributes.ino = node;
    attributes.mode = node == kFileNode ? S_IFREG | 0600 : S_IFDIR | 0700;
    attributes.nlink = 1;
    attributes.size = static_cast<uint64_t>(getpagesize());
    return attributes;
  }

  void reply(uint64_t unique, int error, void* body = nullptr, size_t bytes = 0) {
    fuse_out_header header = {static_cast<uint32_t>(sizeof header + bytes), -error, unique};
    const iovec parts[] = {{&header, sizeof header}, {body, bytes}};
    // Some requests want no answer.
    if (writev(fuse_, parts, 2) < 0) return;
  }

  // The marker echoes the number, so that a late echo is not taken for this one.
  void markAgain() {
    marks_++;
    if (hasEnded_ || write(marker_, &marks_, 1) != 1) return;
    uint8_t echo;
    while (awaitInput(marker_, kMarkLimitMs) && read(marker_, &echo, 1) == 1 && echo != marks_) continue;
  }

  // Returns false if the daemon has failed. If it dies, the next one is asked. An ended mount has nothing to wait for.
  bool askDaemon() {
    for (int waitedMs = 0; !hasEnded_;) {
      if (daemon_ >= 0) {
        // A daemon that has hung up may still have left a byte to read.
        send(daemon_, "", 1, MSG_NOSIGNAL);
        const int answer = receiveAnswer();
        if (answer == kDurable || answer == kFailed) return answer == kDurable;
      } else if (awaitInput(listener_, kPollMs)) {
        acceptDaemon();
      } else if (!isConnectionKept()) {
        end();
      } else {
        waitedMs += kPollMs;
        if (waitedMs >= kDaemonLimitMs) return false;
      }
    }
    return true;
  }

  // Returns -1 if the daemon has hung up.
  int receiveAnswer() {
    uint8_t answer;
    if (read(daemon_, &answer, 1) != 1) {
      closeDescriptor(&daemon_);
      return -1;
    }
    if (answer == kEnded) end();
    return answer;
  }

  void acceptDaemon() {
    int peer = accept(listener_, nullptr, nullptr);
    ucred credentials;
    socklen_t length = sizeof credentials;
    // Any process can connect to an abstract name.
    const bool isKnown = getsockopt(peer, SOL_SOCKET, SO_PEERCRED, &credentials, &length) == 0;
    if (isKnown && credentials.uid == geteuid() && daemon_ < 0) std::swap(daemon_, peer);
    closeDescriptor(&peer);
  }

  bool isConnectionKept() const {
    struct flock lock = lockOf(getpid(), F_WRLCK);
    return fcntl(fuse_, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
  }

  // The relay answers at once from now on, and exits after the marker.
  void end() {
    hasEnded_ = true;
    shutdown(marker_, SHUT_WR);
    closeDescriptor(&daemon_);
    closeDescriptor(&listener_);
  }

  static void closeDescriptor(int* fd) {
    if (*fd >= 0) close(*fd);
    *fd = -1;
  }

  const int fuse_;
  int listener_;
  const int marker_;
  int daemon_ = -1;
  uint8_t marks_ = 0;
  bool hasEnded_ = false;
};

bool dirtyPage(int device) { return pwrite(device, page, static_cast<size_t>(getpagesize()), 0) > 0; }

}  // namespace

int SyncRelay::start(int connection, const char* fileName) {
  const int fuse = open("/dev/fuse", O_RDWR | O_CLOEXEC | O_NONBLOCK);
  const int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  auto* const address = reinterpret_cast<sockaddr*>(&address_);
  address_.sun_family = AF_UNIX;
  socklen_t length = sizeof address_;
  int pair[2];
  if (fuse < 0 || listener < 0 || bind(listener, address, sizeof(sa_family_t)) < 0 || listen(listener, SOMAXCONN) < 0 ||
      getsockname(listener, address, &length) < 0 || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) < 0)
    return -1;

  char number[16];
  snprintf(number, sizeof number, "%d", fuse);
  const int root = mountDetached(
      "fuse", {{"fd", number}, {"rootmode", "40000"}, {"user_id", "0"}, {"group_id", "0"}, {"allow_other", nullptr}});
  const pid_t relay = root < 0 ? -1 : fork();
  if (relay < 0) return -1;
  if (relay == 0) {
    detach({fuse, listener, pair[0]});
    Relay(fuse, listener, pair[0]).run();
  }
  for (const int fd : {fuse, listener, pair[0]}) close(fd);
  toRelay_ = pair[1];

  struct flock lock = lockOf(relay, F_RDLCK);
  if (fcntl(connection, F_OFD_SETLK, &lock) < 0) return -1;
  const int file = openat(root, fileName, O_RDWR | O_CLOEXEC);
  if (file >= 0) close(root);
  return file;
}

// Without a marker, the relay exits, which the daemon reports.
void SyncRelay::mark(int device) {
  if (!dirtyPage(device) || fork() != 0) return;
  detach({device, toRelay_});
  uint8_t number;
  while (read(toRelay_, &number, 1) == 1 && dirtyPage(device) && write(toRelay_, &number, 1) == 1) continue;
  // A page that stayed dirty would fail once the relay is gone.
  fsync(device);
  _exit(EXIT_SUCCESS);
}

}  // namespace ostraka::fuse

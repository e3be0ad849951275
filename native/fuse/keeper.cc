// ostraka-keeper DEATHS SECONDS COMMAND…
//
// Runs a daemon and restarts it when it dies, for mounts without a service manager. It implements enough of the
// manager's side of sd_notify(3) to keep the mount alive: the daemon stores its connection to the kernel here
// (FDSTORE=1), and the next daemon receives it (sd_listen_fds(3)). The keeper exits with the daemon's status if the
// daemon was stopped, never became ready, or died more than DEATHS times in SECONDS.
//
// The descriptor that $OSTRAKA_KEY_FD names holds the master key of an encrypted pool. It stays open, and every daemon
// inherits it.
//
// With $OSTRAKA_FOR_SERVER, SIGHUP asks for no stop. `ostraka server` reloads on it, and may not be its only receiver.
//
// It is a separate program because it needs 1 MB of memory, where an idle Node process needs 40.
#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstdarg>
#include <cstddef>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <initializer_list>

#include "mount-namespace.h"

namespace {

constexpr int kFirstPassed = 3;  // sd_listen_fds(3)
constexpr int kDeathsMax = 16;
constexpr int kWaitMs = 100;

// Writes a line to the daemon's log.
__attribute__((format(printf, 1, 2))) void say(const char* format, ...) {
  char message[256];
  va_list arguments;
  va_start(arguments, format);
  vsnprintf(message, sizeof message, format, arguments);
  va_end(arguments);
  timespec time;
  clock_gettime(CLOCK_REALTIME, &time);
  char date[32];
  strftime(date, sizeof date, "%FT%T", gmtime(&time.tv_sec));
  const char* const line = "{\"level\":\"error\",\"time\":\"%s.%03ldZ\",\"pid\":%d,\"msg\":\"%s\"}\n";
  dprintf(STDERR_FILENO, line, date, time.tv_nsec / 1'000'000, getpid(), message);
}

[[noreturn]] void fail(const char* what) {
  say("the daemon cannot be started: %s: %s", what, strerror(errno));
  exit(EXIT_FAILURE);
}

time_t now() {
  timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec;
}

// Where the daemon sends its messages: an abstract name that the kernel chooses (unix(7), autobind). The environment
// tells it.
int openSocket() {
  const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  sockaddr_un address = {};
  address.sun_family = AF_UNIX;
  socklen_t length = sizeof address;
  const int on = 1;
  if (fd < 0 || bind(fd, reinterpret_cast<sockaddr*>(&address), sizeof(sa_family_t)) < 0 ||
      getsockname(fd, reinterpret_cast<sockaddr*>(&address), &length) < 0 ||
      setsockopt(fd, SOL_SOCKET, SO_PASSCRED, &on, sizeof on) < 0)
    fail("notification socket");
  char name[sizeof address.sun_path + 1] = "@";
  memcpy(name + 1, address.sun_path + 1, length - offsetof(sockaddr_un, sun_path) - 1);
  setenv("NOTIFY_SOCKET", name, 1);
  return fd;
}

// Closes inherited descriptors, which a long-lived daemon must not keep open: a script's lock, for example, or a pipe
// whose reader waits for EOF.
void closeInherited() {
  const char* const channel = getenv("NODE_CHANNEL_FD");
  const int kept = channel == nullptr ? -1 : atoi(channel);
  const char* const keyText = getenv("OSTRAKA_KEY_FD");
  const int key = keyText == nullptr ? -1 : atoi(keyText);
  // The user's other processes could otherwise open the key through /proc.
  if (key >= 0) prctl(PR_SET_DUMPABLE, 0);
  DIR* const all = opendir("/proc/self/fd");
  if (all == nullptr) return;
  while (const dirent* entry = readdir(all)) {
    const int fd = atoi(entry->d_name);
    if (fd > STDERR_FILENO && fd != kept && fd != key && fd != dirfd(all)) close(fd);
  }
  closedir(all);
}

bool isStopSignal(int signal) {
  return signal == SIGTERM || signal == SIGINT || (signal == SIGHUP && getenv("OSTRAKA_FOR_SERVER") == nullptr);
}

bool isStop(int status) { return WIFSIGNALED(status) && isStopSignal(WTERMSIG(status)); }

class Keeper {
 public:
  Keeper(int deathsMax, time_t window, char** command)
      : command_(command), deathsMax_(deathsMax), window_(window), socket_(openSocket()) {
    sigset_t handled;
    sigemptyset(&handled);
    for (const int signal : {SIGCHLD, SIGTERM, SIGINT, SIGHUP}) sigaddset(&handled, signal);
    sigprocmask(SIG_BLOCK, &handled, &mask_);
    signals_ = signalfd(-1, &handled, SFD_CLOEXEC | SFD_NONBLOCK);
    if (signals_ < 0) fail("signalfd");
  }

  // Returns the last daemon's end, as waitpid(2) has it.
  int run() {
    start();
    // The process that started the first daemon talks only to that daemon, and must notice when it ends.
    if (const char* channel = getenv("NODE_CHANNEL_FD")) close(atoi(channel));
    unsetenv("NODE_CHANNEL_FD");
    for (;;) {
      pollfd events[] = {{signals_, POLLIN, 0}, {socket_, POLLIN, 0}};
      if (poll(events, 2, daemon_ > 0 ? -1 : kWaitMs) < 0 && errno != EINTR) fail("poll");
      takeMessages();
      takeSignals();
      int status;
      for (pid_t ended; (ended = waitpid(-1, &status, WNOHANG)) > 0;) {
        if (ended != daemon_) continue;
        takeMessages();
        if (!mayGoOn(status)) return status;
        daemon_ = 0;
      }
      if (daemon_ == 0 && now() >= nextStart_) start();
    }
  }

 private:
  void start() {
    listens_ = connection_ < 0;
    const pid_t child = fork();
    if (child < 0) {
      // No memory, or too many processes: later.
      nextStart_ = now() + 1;
      return;
    }
    daemon_ = child;
    if (child > 0) return;
    sigprocmask(SIG_SETMASK, &mask_, nullptr);
    if (connection_ >= 0) {
      char pid[16];
      snprintf(pid, sizeof pid, "%d", getpid());
      setenv("LISTEN_PID", pid, 1);
      setenv("LISTEN_FDS", "1", 1);
      setenv("LISTEN_FDNAMES", name_, 1);
      if (connection_ == kFirstPassed)
        fcntl(connection_, F_SETFD, 0);
      else
        dup2(connection_, kFirstPassed);
    }
    execvp(command_[0], command_);
    fail(command_[0]);
  }

  bool mayGoOn(int status) {
    if (!ready_ || stops_ || (WIFEXITED(status) && WEXITSTATUS(status) == 0) || (isStop(status) && connection_ < 0))
      return false;
    const time_t time = now();
    int recent = 0;
    for (int i = 0; i < deaths_; i++)
      if (time - died_[i] < window_) died_[recent++] = died_[i];
    deaths_ = recent;
    if (deaths_ >= deathsMax_) {
      say("the daemon died %d times in %ld s, and is not started again", deaths_ + 1, static_cast<long>(window_));
      return false;
    }
    // The first restart is immediate. Later ones wait, because the cause may need time to clear.
    nextStart_ = time + deaths_;
    died_[deaths_++] = time;
    // The daemon got a stop signal before it had a handler. The next daemon gets the signal and unmounts.
    if (isStop(status)) asked_ = WTERMSIG(status);
    if (WIFSIGNALED(status))
      say("the daemon was killed by signal %d; starting a new one", WTERMSIG(status));
    else
      say("the daemon exited with status %d; starting a new one", WEXITSTATUS(status));
    return true;
  }

  void takeSignals() {
    signalfd_siginfo info;
    while (read(signals_, &info, sizeof info) == sizeof info)
      if (isStopSignal(static_cast<int>(info.ssi_signo))) asked_ = static_cast<int>(info.ssi_signo);
    // A daemon that is taking over a mount and has no signal handler yet would leave the mount dead.
    if (asked_ == 0 || daemon_ == 0 || !listens_) return;
    kill(daemon_, asked_);
    stops_ = true;
    asked_ = 0;
  }

  void takeMessages() {
    char text[4096];
    alignas(cmsghdr) char control[CMSG_SPACE(sizeof(ucred)) + CMSG_SPACE(sizeof(int))];
    for (;;) {
      iovec bytes = {text, sizeof text - 1};
      msghdr message = {};
      message.msg_iov = &bytes;
      message.msg_iovlen = 1;
      message.msg_control = control;
      message.msg_controllen = sizeof control;
      const ssize_t length = recvmsg(socket_, &message, MSG_CMSG_CLOEXEC);
      if (length < 0) return;
      text[length] = '\0';
      int passed = -1;
      pid_t sender = 0;
      for (cmsghdr* header = CMSG_FIRSTHDR(&message); header != nullptr; header = CMSG_NXTHDR(&message, header)) {
        if (header->cmsg_type == SCM_RIGHTS) passed = onlyOne(header);
        if (header->cmsg_type == SCM_CREDENTIALS) sender = reinterpret_cast<const ucred*>(CMSG_DATA(header))->pid;
      }
      // Any process can send to an abstract name.
      if (sender != daemon_) {
        if (passed >= 0) close(passed);
        continue;
      }
      take(text, passed);
    }
  }

  static int onlyOne(const cmsghdr* header) {
    int first = -1;
    for (size_t at = 0; CMSG_LEN(at) < header->cmsg_len; at += sizeof(int)) {
      int passed;
      memcpy(&passed, CMSG_DATA(header) + at, sizeof passed);
      if (at == 0)
        first = passed;
      else
        close(passed);
    }
    return first;
  }

  void take(char* text, int passed) {
    listens_ = true;
    bool keeps = false;
    for (char* line = strtok(text, "\n"); line != nullptr; line = strtok(nullptr, "\n")) {
      if (strcmp(line, "READY=1") == 0) ready_ = true;
      // The daemon is replacing itself, and the new one reports when it handles signals.
      if (strcmp(line, "RELOADING=1") == 0) listens_ = false;
      if (strcmp(line, "STOPPING=1") == 0) stops_ = true;
      if (strcmp(line, "FDSTORE=1") == 0) keeps = true;
      if (strcmp(line, "FDSTOREREMOVE=1") == 0) keep(-1);
      if (strncmp(line, "FDNAME=", 7) == 0) snprintf(name_, sizeof name_, "%s", line + 7);
    }
    if (keeps)
      keep(passed);
    else if (passed >= 0)
      close(passed);
  }

  void keep(int connection) {
    if (connection_ >= 0) close(connection_);
    connection_ = connection;
  }

  char** const command_;
  const int deathsMax_;
  const time_t window_;
  const int socket_;
  int signals_;
  sigset_t mask_;
  pid_t daemon_ = 0;  // 0: the next one is due at nextStart_
  time_t nextStart_ = 0;
  time_t died_[kDeathsMax];
  int deaths_ = 0;
  int connection_ = -1;
  char name_[256] = "";
  bool ready_ = false;    // some daemon has served the mount
  bool listens_ = false;  // the daemon handles signals
  bool stops_ = false;
  int asked_ = 0;  // a signal that the daemon has yet to get
};

}  // namespace

int main(int argc, char** argv) {
  const int deathsMax = argc < 4 ? -1 : atoi(argv[1]);
  if (deathsMax < 0 || deathsMax > kDeathsMax) {
    fprintf(stderr, "ostraka-keeper DEATHS SECONDS COMMAND...\n");
    return EXIT_FAILURE;
  }
  closeInherited();
  ostraka::fuse::holdMountNamespace();
  // In the foreground the mount ends with the command.
  if (getenv("OSTRAKA_FOREGROUND") != nullptr) prctl(PR_SET_PDEATHSIG, SIGTERM);
  // The first process of a container is the command, which cannot reap the workers of a dead daemon.
  if (getppid() == 1) prctl(PR_SET_CHILD_SUBREAPER, 1);
  const int status = Keeper(deathsMax, atol(argv[2]), argv + 3).run();
  if (WIFEXITED(status)) return WEXITSTATUS(status);
  const rlimit none = {0, 0};
  setrlimit(RLIMIT_CORE, &none);
  const int signal = WTERMSIG(status);
  ::signal(signal, SIG_DFL);
  sigset_t all;
  sigfillset(&all);
  sigprocmask(SIG_UNBLOCK, &all, nullptr);
  raise(signal);
  return EXIT_FAILURE;
}

// The benchmark measures with this program. Each workload is one loop of plain system calls, so the program adds almost
// no cost.
//
//   client [-l SECONDS] [-p PID,PID…] [-b BYTES] WORKLOAD ARGUMENT…
//
// It prints one JSON object with the operations done and requested, the elapsed seconds, the CPU seconds of this
// process and its children (clientSeconds), and those of the processes PID (daemonSeconds, to the nanosecond and
// including threads that exited). A loop that reaches the time limit stops and reports what it did. Small files have
// BYTES bytes, at most 4096. Contents are pseudo-random and verified when read. If a call fails, the program prints a
// message and exits with 1.
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <numeric>
#include <string>
#include <thread>
#include <vector>

namespace {

constexpr size_t kKiB4 = 4096, kMiB = 1 << 20, kBaseBytes = 64 * kMiB;

double limit = 1e9;
size_t fileBytes = kKiB4;
std::vector<clockid_t> daemons;
double start, deadline, startClient, startDaemon;
long asked, bytesDone;
std::atomic<long> done{0};

[[noreturn]] void fail(const std::string& what) {
  fprintf(stderr, "%s: %s\n", what.c_str(), strerror(errno));
  _exit(1);
}

[[noreturn]] void wrong(const std::string& what) {
  fprintf(stderr, "%s\n", what.c_str());
  _exit(1);
}

double seconds(const timespec& t) { return double(t.tv_sec) + double(t.tv_nsec) / 1e9; }
double seconds(const timeval& t) { return double(t.tv_sec) + double(t.tv_usec) / 1e6; }

double now() {
  timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return seconds(t);
}

double clientSeconds() {
  double sum = 0;
  for (int who : {RUSAGE_SELF, RUSAGE_CHILDREN}) {
    rusage u;
    getrusage(who, &u);
    sum += seconds(u.ru_utime) + seconds(u.ru_stime);
  }
  return sum;
}

double daemonSeconds() {
  double sum = 0;
  for (clockid_t clock : daemons) {
    timespec t;
    if (clock_gettime(clock, &t) == 0) sum += seconds(t);
  }
  return sum;
}

/** What is measured begins here. */
void begin(long operations) {
  asked = operations;
  startClient = clientSeconds();
  startDaemon = daemonSeconds();
  start = now();
  deadline = start + limit;
}

/** … and ends here. */
void report() {
  double took = now() - start;
  printf(
      "{\"operations\":%ld,\"asked\":%ld,\"bytes\":%ld,\"seconds\":%.9f,\"clientSeconds\":%.6f,\"daemonSeconds\":%.9f}"
      "\n",
      done.load(), asked, bytesDone, took, clientSeconds() - startClient, daemonSeconds() - startDaemon);
}

bool late() { return now() > deadline; }

std::vector<unsigned char> base;

void makeBase() {
  base.resize(kBaseBytes);
  uint64_t x = 88172645463325252ull;
  for (size_t i = 0; i < kBaseBytes; i += 8) {
    x ^= x << 13, x ^= x >> 7, x ^= x << 17;
    memcpy(&base[i], &x, 8);
#ifdef COMPRESSIBLE
    // After the first 256 words, each word repeats one of those. zstd then saves about three quarters, as it does with
    // source code.
    if (i >= 256 * 8) memcpy(&base[i], &base[x % 256 * 8], 8);
#endif
  }
}

/** Content of the MiB with this number: no two near each other are alike, at no cost. */
const unsigned char* mebibyte(long i) { return &base[size_t(i) * 61 * 16411 % (63 * kMiB)]; }

int openOrFail(const std::string& path, int flags) {
  int fd = open(path.c_str(), flags | O_CLOEXEC, 0644);
  if (fd < 0) fail("open " + path);
  return fd;
}

void writeAll(int fd, const unsigned char* data, size_t bytes) {
  for (size_t at = 0; at < bytes;) {
    ssize_t n = write(fd, data + at, bytes - at);
    if (n < 0) fail("write");
    at += size_t(n);
  }
}

void syncOrFail(int fd) {
  if (fsync(fd) != 0) fail("fsync");
}

void closeOrFail(int fd) {
  if (close(fd) != 0) fail("close");
}

/**
 * Touches the free memory that writing so much will take: the page cache, the daemon's buffers and the images of
 * rotating disks. A virtual machine that returns free pages to its host needs ten times as long for their first use, so
 * the rate would depend on how long ago they were freed.
 */
void warmMemory(long writtenMebibytes) {
  const size_t halfOfFree = size_t(sysconf(_SC_AVPHYS_PAGES) * sysconf(_SC_PAGESIZE)) / 2;
  const size_t bytes = std::min(4 * size_t(writtenMebibytes) * kMiB, halfOfFree);
  if (bytes == 0) return;
  void* memory = mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED) fail("mmap");
  madvise(memory, bytes, MADV_HUGEPAGE);
  memset(memory, 1, bytes);
  munmap(memory, bytes);
}

/** Writes a file in steps of a MiB, and syncs it. `first` is the number of its first MiB of content. */
void writeFile(const std::string& path, long mebibytes, long first) {
  int fd = openOrFail(path, O_WRONLY | O_CREAT | O_TRUNC);
  for (long i = 0; i < mebibytes && !late(); i++, done++) writeAll(fd, mebibyte(first + i), kMiB);
  syncOrFail(fd);
  closeOrFail(fd);
}

void readFile(const std::string& path, long mebibytes, long first, bool check) {
  std::vector<unsigned char> buffer(kMiB);
  int fd = openOrFail(path, O_RDONLY);
  long bytes = 0;
  for (long i = 0; !late(); i++, done++) {
    size_t got = 0;
    ssize_t n = 1;
    while (got < kMiB && (n = read(fd, &buffer[got], kMiB - got)) > 0) got += size_t(n);
    if (n < 0) fail("read " + path);
    if (got == 0) break;
    const unsigned char* want = mebibyte(first + i);
    if (check && (memcmp(&buffer[0], want, kKiB4) != 0 || memcmp(&buffer[got - kKiB4], want + got - kKiB4, kKiB4) != 0))
      wrong("wrong content in MiB " + std::to_string(i) + " of " + path);
    bytes += long(got);
  }
  closeOrFail(fd);
  if (!late() && bytes != mebibytes * long(kMiB)) wrong("short file: " + std::to_string(bytes) + " bytes");
}

/** Large files of one size, whose names are a prefix and a number, and the threads that work on them. */
struct Streams {
  std::string prefix;
  long count, mebibytes, threads;
  std::string path(long file) const { return prefix + std::to_string(file); }
};

/** Writes one set of files and reads another at the same time. Each thread takes the next file of its set. */
void streams(const Streams& written, const Streams& read, bool check) {
  makeBase();
  std::atomic<long> nextWritten{0}, nextRead{0};
  warmMemory(written.count * written.mebibytes);
  begin(written.count * written.mebibytes + read.count * read.mebibytes);
  std::vector<std::thread> threads;
  for (long t = 0; t < written.threads; t++)
    threads.emplace_back([&] {
      for (long i; (i = nextWritten++) < written.count;)
        writeFile(written.path(i), written.mebibytes, i * written.mebibytes);
    });
  for (long t = 0; t < read.threads; t++)
    threads.emplace_back([&] {
      for (long i; (i = nextRead++) < read.count;) readFile(read.path(i), read.mebibytes, i * read.mebibytes, check);
    });
  for (auto& thread : threads) thread.join();
  bytesDone = done * long(kMiB);
}

/**
 * Names small files from number `from` on. A positive directory count spreads them round-robin over that many
 * directories, a negative one fills directories with that many files each, and 0 puts them directly in the folder.
 */
struct Files {
  std::vector<std::string> directories, paths;
  long from;

  Files(const std::string& folder, long from, long count, long spread) : from(from) {
    auto directory = [&](long number) { return folder + "/d" + std::to_string(number); };
    long first = spread < 0 ? from / -spread : 0, behind = spread < 0 ? (from + count - 1) / -spread + 1 : spread;
    for (long d = first; d < behind; d++) directories.push_back(directory(d));
    for (long i = from; i < from + count; i++)
      paths.push_back((spread > 0   ? directory(i % spread)
                       : spread < 0 ? directory(i / -spread)
                                    : folder) +
                      "/f" + std::to_string(i));
  }
};

/** 4 KiB that tell which file they belong to. */
struct Block {
  unsigned char data[kKiB4];
  Block() { memcpy(data, &base[0], kKiB4); }
  void number(long n) { memcpy(data, &n, sizeof n); }
};

void createFiles(const Files& files) {
  makeBase();
  for (const auto& each : files.directories)
    if (mkdir(each.c_str(), 0755) != 0 && errno != EEXIST) fail("mkdir " + each);
  Block block;
  begin(long(files.paths.size()));
  for (size_t i = 0; i < files.paths.size() && !late(); i++, done++) {
    block.number(files.from + long(i));
    int fd = openOrFail(files.paths[i], O_WRONLY | O_CREAT | O_TRUNC);
    writeAll(fd, block.data, fileBytes);
    closeOrFail(fd);
  }
  bytesDone = done * long(fileBytes);
}

/** Again and again for so long; 0: once. */
void statFiles(const Files& files, double least) {
  begin(long(files.paths.size()));
  do {
    for (size_t i = 0; i < files.paths.size() && !late(); i++, done++) {
      struct stat s;
      if (stat(files.paths[i].c_str(), &s) != 0) fail("stat " + files.paths[i]);
      if (s.st_size != long(fileBytes)) wrong("wrong size of " + files.paths[i]);
    }
  } while (now() - start < least && !late());
  asked = std::max(asked, done.load());
}

void readFiles(const Files& files, bool check) {
  makeBase();
  Block want, got;
  begin(long(files.paths.size()));
  for (size_t i = 0; i < files.paths.size() && !late(); i++, done++) {
    int fd = openOrFail(files.paths[i], O_RDONLY);
    want.number(files.from + long(i));
    ssize_t n = read(fd, got.data, kKiB4);
    if (n < 0) fail("read " + files.paths[i]);
    if (n != ssize_t(fileBytes) || (check && memcmp(want.data, got.data, fileBytes) != 0))
      wrong("wrong content of " + files.paths[i]);
    closeOrFail(fd);
  }
  bytesDone = done * long(fileBytes);
}

void unlinkFiles(const Files& files) {
  begin(long(files.paths.size()));
  for (size_t i = 0; i < files.paths.size() && !late(); i++, done++)
    if (unlink(files.paths[i].c_str()) != 0) fail("unlink " + files.paths[i]);
}

/** Create, write 4 KiB, fsync, close, by several writers at once. */
void syncedFiles(const std::string& folder, long count, long writers) {
  makeBase();
  if (mkdir(folder.c_str(), 0755) != 0) fail("mkdir " + folder);
  std::atomic<long> next{0};
  auto writer = [&] {
    Block block;
    for (long i; (i = next++) < count && !late(); done++) {
      block.number(i);
      int fd = openOrFail(folder + "/f" + std::to_string(i), O_WRONLY | O_CREAT | O_TRUNC);
      writeAll(fd, block.data, kKiB4);
      syncOrFail(fd);
      closeOrFail(fd);
    }
  };
  begin(count);
  std::vector<std::thread> threads;
  for (long t = 0; t < writers; t++) threads.emplace_back(writer);
  for (auto& each : threads) each.join();
  bytesDone = done * long(kKiB4);
}

/** The numbers of a file's blocks of 4 KiB in random order, always the same. */
std::vector<uint32_t> shuffled(long mebibytes) {
  std::vector<uint32_t> order(size_t(mebibytes) * (kMiB / kKiB4));
  std::iota(order.begin(), order.end(), 0u);
  uint64_t x = 0x9E3779B97F4A7C15ull;
  for (size_t i = order.size() - 1; i > 0; i--) {
    x ^= x << 13, x ^= x >> 7, x ^= x << 17;
    std::swap(order[i], order[x % (i + 1)]);
  }
  return order;
}

void randomRead(const std::string& path, long mebibytes, long jobs, long each, bool check) {
  makeBase();
  auto order = shuffled(mebibytes);
  auto job = [&](long which) {
    int fd = openOrFail(path, O_RDONLY);
    posix_fadvise(fd, 0, 0, POSIX_FADV_RANDOM);
    unsigned char block[kKiB4];
    for (long i = which * each; i < (which + 1) * each && !late(); i++, done++) {
      off_t at = off_t(order[size_t(i) % order.size()]) * off_t(kKiB4);
      ssize_t n = pread(fd, block, kKiB4, at);
      if (n < 0) fail("pread");
      if (n != ssize_t(kKiB4)) wrong("short read at " + std::to_string(at));
      if (check && memcmp(block, mebibyte(at / long(kMiB)) + at % long(kMiB), kKiB4) != 0)
        wrong("wrong content at " + std::to_string(at));
    }
    closeOrFail(fd);
  };
  begin(jobs * each);
  std::vector<std::thread> threads;
  for (long t = 0; t < jobs; t++) threads.emplace_back(job, t);
  for (auto& thread : threads) thread.join();
  bytesDone = done * long(kKiB4);
}

/** Overwrites blocks in random order, then fsync. */
void randomWrite(const std::string& path, long mebibytes, long count, double most) {
  makeBase();
  auto order = shuffled(mebibytes);
  begin(count);
  int fd = openOrFail(path, O_WRONLY);
  posix_fadvise(fd, 0, 0, POSIX_FADV_RANDOM);
  for (long i = 0; i < count && !late() && now() - start < most; i++, done++)
    if (pwrite(fd, mebibyte(i) + 8, kKiB4, off_t(order[size_t(i) % order.size()]) * off_t(kKiB4)) != ssize_t(kKiB4))
      fail("pwrite");
  syncOrFail(fd);
  closeOrFail(fd);
  bytesDone = done * long(kKiB4);
}

void append(const std::string& path, long count, double most) {
  makeBase();
  begin(count);
  int fd = openOrFail(path, O_WRONLY | O_CREAT | O_TRUNC);
  for (long i = 0; i < count && !late() && now() - start < most; i++, done++) {
    writeAll(fd, mebibyte(i), kKiB4);
    syncOrFail(fd);
  }
  closeOrFail(fd);
  bytesDone = done * long(kKiB4);
}

void renameFiles(const std::string& folder, long count) {
  if (mkdir(folder.c_str(), 0755) != 0) fail("mkdir " + folder);
  for (long i = 0; i < count; i++) closeOrFail(openOrFail(folder + "/a" + std::to_string(i), O_WRONLY | O_CREAT));
  begin(count);
  for (long i = 0; i < count && !late(); i++, done++)
    if (rename((folder + "/a" + std::to_string(i)).c_str(), (folder + "/b" + std::to_string(i)).c_str()) != 0)
      fail("rename");
}

void makeFolders(const std::string& folder, long count) {
  if (mkdir(folder.c_str(), 0755) != 0 && errno != EEXIST) fail("mkdir " + folder);
  begin(count);
  for (long i = 0; i < count && !late(); i++, done++)
    if (mkdir((folder + "/d" + std::to_string(i)).c_str(), 0755) != 0) fail("mkdir");
}

/** Names of one folder, and of the folders in it. */
void listFolder(const std::string& folder) {
  DIR* directory = opendir(folder.c_str());
  if (directory == nullptr) fail("opendir " + folder);
  std::vector<std::string> below;
  errno = 0;
  while (dirent* entry = late() ? nullptr : readdir(directory)) {
    if (entry->d_name[0] == '.') continue;
    done++;
    if (entry->d_type == DT_DIR) below.push_back(folder + "/" + entry->d_name);
  }
  if (errno != 0) fail("readdir " + folder);
  closedir(directory);
  for (const auto& each : below) listFolder(each);
}

void runProgram(char** command) {
  begin(1);
  pid_t pid = fork();
  if (pid < 0) fail("fork");
  if (pid == 0) {
    int null = open("/dev/null", O_WRONLY);
    dup2(null, 1);
    execvp(command[0], command);
    fail(command[0]);
  }
  int status;
  if (waitpid(pid, &status, 0) < 0) fail("waitpid");
  if (status != 0)
    wrong(std::string(command[0]) + " ended with status " +
          std::to_string(WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status)));
  done = 1;
}

/** A workload's arguments, one after the other. */
struct Arguments {
  char** next;
  std::string text() {
    if (*next == nullptr) wrong("an argument is missing");
    return *next++;
  }
  long number() { return atol(text().c_str()); }
};

void run(Arguments a) {
  std::string workload = a.text();
  if (workload == "run") return *a.next == nullptr ? wrong("what?") : runProgram(a.next);
  std::string path = a.text();
  auto files = [&] {
    long from = a.number(), count = a.number(), spread = a.number();
    return Files(path, from, count, spread);
  };
  if (workload == "write" || workload == "read") {
    long mebibytes = a.number();
    makeBase();
    if (workload == "write") warmMemory(mebibytes);
    begin(mebibytes);
    if (workload == "write")
      writeFile(path, mebibytes, 0);
    else
      readFile(path, mebibytes, 0, a.number() != 0);
    bytesDone = done * long(kMiB);
  } else if (workload == "streams") {
    const Streams written{path, a.number(), a.number(), a.number()}, read{a.text(), a.number(), a.number(), a.number()};
    streams(written, read, a.number() != 0);
  } else if (workload == "create") {
    createFiles(files());
  } else if (workload == "stat") {
    Files all = files();
    statFiles(all, double(a.number()));
  } else if (workload == "read-files") {
    Files all = files();
    readFiles(all, a.number() != 0);
  } else if (workload == "unlink") {
    unlinkFiles(files());
  } else if (workload == "synced") {
    long count = a.number();
    syncedFiles(path, count, a.number());
  } else if (workload == "random-read") {
    long mebibytes = a.number(), jobs = a.number(), each = a.number();
    randomRead(path, mebibytes, jobs, each, a.number() != 0);
  } else if (workload == "random-write") {
    long mebibytes = a.number(), count = a.number();
    randomWrite(path, mebibytes, count, double(a.number()));
  } else if (workload == "append") {
    long count = a.number();
    append(path, count, double(a.number()));
  } else if (workload == "rename") {
    renameFiles(path, a.number());
  } else if (workload == "mkdir") {
    makeFolders(path, a.number());
  } else if (workload == "list") {
    begin(a.number());
    listFolder(path);
    if (!late() && done != asked) wrong("listed " + std::to_string(done) + " names of " + std::to_string(asked));
  } else {
    wrong("no such workload: " + workload);
  }
}

}  // namespace

int main(int, char** argv) {
  Arguments a{argv + 1};
  while (*a.next != nullptr && (*a.next)[0] == '-') {
    std::string option = a.text(), value = a.text();
    if (option == "-l") limit = atof(value.c_str());
    if (option == "-b") fileBytes = std::min(kKiB4, size_t(atol(value.c_str())));
    char* at = &value[0];
    while (option == "-p" && *at != '\0') {
      clockid_t clock;
      if (clock_getcpuclockid(pid_t(strtol(at, &at, 10)), &clock) == 0) daemons.push_back(clock);
      if (*at != '\0') at++;
    }
  }
  run(a);
  report();
  return 0;
}

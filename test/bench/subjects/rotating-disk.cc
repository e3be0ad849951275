// A model of a 7,200 rpm disk: rotating-disk IMAGE FILE shows IMAGE at FILE, with delays. A loop device with direct I/O
// goes on FILE.
//
// The disk transfers 180 MB/s. A read elsewhere takes 8 ms. Writes go to a cache of 16 MB, which is emptied in the
// order of the offsets, at 4 ms for each jump. It serves one request at a time. It has not been compared with a real
// disk.
//
// The attribute user.counts of FILE holds what the disk has done, as JSON. If ROTATING_TRACE is set, each piece of work
// adds a line to IMAGE.trace, with its kind and with its start and end in seconds of the monotonic clock.
#define FUSE_USE_VERSION 31
#include <fcntl.h>
#include <fuse.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>
#include <vector>

namespace {

constexpr double kBytesPerSecond = 180e6, kReadSeekSeconds = 8e-3, kWriteSeekSeconds = 4e-3;
constexpr off_t kTrackBytes = 2000000, kCacheBytes = 16000000;
constexpr size_t kCacheRanges = 1024;

struct Range {
  off_t at, bytes;
};

int image;
int trace = -1;
std::vector<Range> cached;
off_t cachedBytes;
double busyUntil;
// The disk has read or passed everything from `runStart` to `head` without a seek.
off_t runStart, head;
struct {
  long seeks, flushes, readBytes, writtenBytes;
  double busySeconds;
} counts;

double now() {
  timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return double(t.tv_sec) + double(t.tv_nsec) / 1e9;
}

void waitUntilIdle() {
  const double left = busyUntil - now();
  if (left > 0) usleep(useconds_t(left * 1e6));
}

void note(const char* kind, double start, double end) {
  if (trace >= 0) dprintf(trace, "%s %.6f %.6f\n", kind, start, end);
}

// Adds work, which may have begun `earlySeconds` ago if the disk was idle.
void spend(double seconds, double earlySeconds = 0) {
  busyUntil = std::max(busyUntil, now() - earlySeconds) + seconds;
  counts.busySeconds += seconds;
  note("busy", busyUntil - seconds, busyUntil);
}

void emptyCache() {
  waitUntilIdle();
  std::sort(cached.begin(), cached.end(), [](const Range& a, const Range& b) { return a.at < b.at; });
  for (const Range& range : cached) {
    const double gapSeconds = double(llabs(range.at - head)) / kBytesPerSecond;
    const bool seeks = &range == &cached.front() || gapSeconds >= kWriteSeekSeconds;
    counts.seeks += seeks;
    spend((seeks ? kWriteSeekSeconds : gapSeconds) + double(range.bytes) / kBytesPerSecond);
    runStart = head = range.at + range.bytes;
  }
  cached.clear();
  cachedBytes = 0;
}

// The bytes move by splice(2), so that the model takes little processor time from the subject.
fuse_bufvec inImage(size_t bytes, off_t at) {
  fuse_bufvec vector{};
  vector.count = 1;
  vector.buf[0] = {bytes, fuse_buf_flags(FUSE_BUF_IS_FD | FUSE_BUF_FD_SEEK), nullptr, image, at};
  return vector;
}

int readDisk(const char*, fuse_bufvec** out, size_t bytes, off_t at, fuse_file_info*) {
  if (at < runStart || llabs(at - head) > kTrackBytes) {
    counts.seeks++;
    spend(kReadSeekSeconds);
    runStart = head = at;
  }
  // The disk has kept what it passed, and reads one track ahead while it is idle.
  if (const off_t end = at + off_t(bytes); end > head) {
    spend(double(end - head) / kBytesPerSecond, double(kTrackBytes) / kBytesPerSecond);
    head = end;
  }
  counts.readBytes += long(bytes);
  *out = static_cast<fuse_bufvec*>(malloc(sizeof(fuse_bufvec)));
  if (*out == nullptr) return -ENOMEM;
  **out = inImage(bytes, at);
  waitUntilIdle();
  return 0;
}

int writeDisk(const char*, fuse_bufvec* data, off_t at, fuse_file_info*) {
  if (cached.size() == kCacheRanges || cachedBytes > kCacheBytes) emptyCache();
  const size_t bytes = fuse_buf_size(data);
  cached.push_back({at, off_t(bytes)});
  cachedBytes += off_t(bytes);
  counts.writtenBytes += long(bytes);
  fuse_bufvec target = inImage(bytes, at);
  return int(fuse_buf_copy(&target, data, FUSE_BUF_SPLICE_NONBLOCK));
}

int flushDisk(const char*, int, fuse_file_info*) {
  counts.flushes++;
  emptyCache();
  waitUntilIdle();
  note("flush", now(), now());
  return 0;
}

int readCounts(const char*, const char* name, char* out, size_t room) {
  if (std::string_view(name) != "user.counts") return -ENODATA;
  char text[256];
  const int bytes = snprintf(text, sizeof text,
                             R"({"seeks":%ld,"flushes":%ld,"readBytes":%ld,"writtenBytes":%ld,"busySeconds":%.6f})",
                             counts.seeks, counts.flushes, counts.readBytes, counts.writtenBytes, counts.busySeconds);
  if (room > 0 && room < size_t(bytes)) return -ERANGE;
  if (room > 0) std::copy_n(text, bytes, out);
  return bytes;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 3 || (image = open(argv[1], O_RDWR)) < 0) return 2;
  if (getenv("ROTATING_TRACE") != nullptr)
    trace = open((std::string(argv[1]) + ".trace").c_str(), O_WRONLY | O_CREAT | O_TRUNC, 0600);
  fuse_operations operations{};
  operations.init = [](fuse_conn_info* connection, fuse_config*) -> void* {
    connection->want |= connection->capable & (FUSE_CAP_SPLICE_READ | FUSE_CAP_SPLICE_WRITE);
    return nullptr;
  };
  operations.getattr = [](const char*, struct stat* out, fuse_file_info*) {
    return fstat(image, out) == 0 ? 0 : -errno;
  };
  operations.open = [](const char*, fuse_file_info* file) {
    file->direct_io = 1;
    return 0;
  };
  operations.fallocate = [](const char*, int mode, off_t at, off_t bytes, fuse_file_info*) {
    return fallocate(image, mode, at, bytes) == 0 ? 0 : -errno;
  };
  operations.read_buf = readDisk;
  operations.write_buf = writeDisk;
  operations.fsync = flushDisk;
  operations.getxattr = readCounts;
  char singleThreaded[] = "-s";
  char* arguments[] = {argv[0], singleThreaded, argv[2], nullptr};
  return fuse_main(3, arguments, &operations, nullptr);
}

// The device without Node and without a kernel: a SOCK_SEQPACKET socket keeps message boundaries as /dev/fuse does.
// Built with the address and undefined-behaviour sanitizers by native/sanitize.sh; prints what failed
// and exits 1.
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <memory>
#include <string>
#include <vector>

#include "../backoff.h"
#include "../device.h"
#include "../mount.h"

using namespace ostraka::fuse;

static int failures = 0;
#define CHECK(condition)                                     \
  do {                                                       \
    if (!(condition)) {                                      \
      printf("line %d: not so: %s\n", __LINE__, #condition); \
      failures++;                                            \
    }                                                        \
  } while (0)

struct Header {
  uint32_t length;
  int32_t error;
  uint64_t unique;
};

static std::string request(size_t bytes, char fill) {
  std::string out(bytes, fill);
  const uint32_t length = static_cast<uint32_t>(bytes);
  memcpy(out.data(), &length, sizeof length);
  return out;
}

struct Pair {
  int kernel;
  std::unique_ptr<Device> device;
  Pair(uint32_t batchRequests, uint32_t batchBytes) {
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET, 0, pair) < 0) abort();
    const int size = 1 << 20;
    setsockopt(pair[0], SOL_SOCKET, SO_SNDBUF, &size, sizeof size);
    kernel = pair[0];
    device = Device::create(std::make_shared<Descriptor>(pair[1]), {65536, batchRequests, batchBytes, 8192});
  }
  ~Pair() {
    if (kernel >= 0) close(kernel);
  }
  void send(const std::string& message) {
    CHECK(write(kernel, message.data(), message.size()) == static_cast<ssize_t>(message.size()));
  }
};

static void batches() {
  Pair pair(4, 20000);
  Device& device = *pair.device;
  // Whatever is started from here must not keep the connection, however it came.
  CHECK(fcntl(device.descriptor()->get(), F_GETFD) == FD_CLOEXEC);
  uint32_t count = 9;
  CHECK(device.readBatch(&count) == BatchEnd::kDrained && count == 0);
  for (const size_t bytes : {40, 4096, 4097, 60, 40}) pair.send(request(bytes, static_cast<char>('a' + bytes % 26)));
  CHECK(device.readBatch(&count) == BatchEnd::kFull && count == 4);
  size_t lastEnd = 0;
  const size_t wanted[] = {40, 4096, 4097, 60};
  for (uint32_t i = 0; i < count; i++) {
    const uint32_t start = device.control()[Device::kBatchWord + 2 * i],
                   length = device.control()[Device::kBatchWord + 2 * i + 1];
    CHECK(length == wanted[i]);
    CHECK(start >= lastEnd && (start + Device::kWriteHeaders) % Device::kPage == 0);
    CHECK(start + length <= device.region()->bytes());
    CHECK(device.region()->data()[start + length - 1] == static_cast<char>('a' + wanted[i] % 26));
    lastEnd = start + length;
  }
  CHECK(device.readBatch(&count) == BatchEnd::kDrained && count == 1);
  pair.send(request(20000, 'x'));
  pair.send(request(65536, 'y'));
  CHECK(device.readBatch(&count) == BatchEnd::kFull && count == 1);
  CHECK(device.readBatch(&count) == BatchEnd::kFull && count == 1);
  close(pair.kernel);
  pair.kernel = -1;
  CHECK(device.readBatch(&count) == BatchEnd::kGone && count == 0);
  CHECK(device.counters().requests == 7 && device.counters().batches == 4);
}

static std::string received(int fd) {
  std::vector<char> buffer(1 << 20);
  const ssize_t got = recv(fd, buffer.data(), buffer.size(), MSG_DONTWAIT);
  return got < 0 ? "nothing" : std::string(buffer.data(), static_cast<size_t>(got));
}

static void replies() {
  Pair pair(4, 20000);
  Device& device = *pair.device;
  char* outbox = device.region()->data() + device.outboxStart();
  size_t at = 0;
  for (uint32_t length : {16u, 21u, 144u}) {
    const Header header = {length, 0, length};
    memcpy(outbox + at, &header, sizeof header);
    at += (length + 7) / 8 * 8;
  }
  device.control()[0] = static_cast<uint32_t>(at);
  device.flush();
  for (size_t length : {16, 21, 144}) CHECK(received(pair.kernel).size() == length);
  CHECK(device.control()[0] == 0);
  device.flush();
  CHECK(received(pair.kernel) == "nothing");
  // Nonsense in the outbox is not followed anywhere.
  for (const uint32_t length : {0u, 15u, 9000u, 0xffffffffu}) {
    const Header header = {length, 0, 1};
    memcpy(outbox, &header, sizeof header);
    device.control()[0] = 0xffffffff;
    device.flush();
    CHECK(received(pair.kernel) == "nothing");
  }
  std::string piece = "piece ";
  std::vector<iovec> pieces(5000, iovec{piece.data(), piece.size()});
  for (const size_t count : {0, 1, 3, 1023, 1024, 5000}) {
    device.reply(0x123456789abcdef0, pieces.data(), count);
    const std::string reply = received(pair.kernel);
    Header header;
    CHECK(reply.size() == sizeof header + count * piece.size());
    memcpy(&header, reply.data(), sizeof header);
    CHECK(header.length == reply.size() && header.error == 0 && header.unique == 0x123456789abcdef0);
  }
}

// What the kernel does not take is here a message that is too long for the socket.
static void refusals() {
  Pair pair(4, 20000);
  Device& device = *pair.device;
  const int least = 1;
  CHECK(setsockopt(device.descriptor()->get(), SOL_SOCKET, SO_SNDBUF, &least, sizeof least) == 0);
  const auto flushBeforeAnother = [&device](uint64_t unique) {
    const Header refused = {8000, 0, unique}, next = {sizeof(Header), 0, 9};
    char* outbox = device.region()->data() + device.outboxStart();
    memcpy(outbox, &refused, sizeof refused);
    memcpy(outbox + refused.length, &next, sizeof next);
    device.control()[0] = refused.length + next.length;
    device.flush();
  };
  const auto arrives = [&pair](const Header& header) {
    return received(pair.kernel) == std::string(reinterpret_cast<const char*>(&header), sizeof header);
  };
  flushBeforeAnother(0);
  CHECK(arrives({sizeof(Header), 0, 9}));
  CHECK(device.counters().replyErrors == 0);
  // Unlike a notification, a reply is waited for.
  flushBeforeAnother(7);
  CHECK(arrives({sizeof(Header), -EIO, 7}));
  CHECK(arrives({sizeof(Header), 0, 9}));
  CHECK(device.counters().replyErrors == 1);
}

static void mounts(const std::string& waiter) {
  CHECK(probe(waiter, "/nowhere/at/all").error == ENOENT);
  CHECK(probe(waiter, "/").error == 0);
  CHECK(unmount(waiter, "/nowhere/at/all", false, false).error == ENOENT);
  MountRequest request;
  request.mountpoint = "/nowhere/at/all";
  request.source = request.subtype = "test";
  CHECK(mount(waiter, request).error == ENOENT);
}

// A notification as the daemon sends it to the waiter, and its answer.
static void notifications(const std::string& waiter) {
  const Pair pair(1, 20000);
  const int notifier = startNotifier(waiter, pair.device->descriptor()->get(), 0).fd;
  for (const uint64_t number : {7u, 8u}) {
    std::string message = request(number == 7 ? 16 : 40, 0);
    memcpy(message.data() + 8, &number, sizeof number);
    CHECK(write(notifier, message.data(), message.size()) == static_cast<ssize_t>(message.size()));
    Header answer;
    CHECK(read(notifier, &answer, sizeof answer) == sizeof answer);
    CHECK(answer.length == sizeof answer && answer.error == 0 && answer.unique == number);
    memset(message.data() + 8, 0, sizeof number);
    CHECK(received(pair.kernel) == message);
  }
  close(notifier);
  CHECK(startNotifier("/nowhere/at/all", 0, 0).error == ENOENT);
}

// Chances that are let go by until the next look.
static uint32_t skipped(Backoff& backoff) {
  uint32_t count = 0;
  while (!backoff.shouldPoll()) count++;
  return count;
}

static void backoffs() {
  Backoff backoff;
  CHECK(skipped(backoff) == 0);
  for (const uint32_t expected : {1u, 2u, 4u, 8u, 16u, 32u, 64u, 64u}) {
    backoff.missed();
    CHECK(skipped(backoff) == expected);
  }
  backoff.found();
  CHECK(skipped(backoff) == 0);
  backoff.missed();
  CHECK(skipped(backoff) == 1);
  backoff.rest(500);
  backoff.missed();
  backoff.found();
  CHECK(skipped(backoff) == 500);
}

int main(int, char** arguments) {
  batches();
  replies();
  refusals();
  backoffs();
  mounts(arguments[1]);
  notifications(arguments[1]);
  printf(failures == 0 ? "ok\n" : "%d failures\n", failures);
  return failures == 0 ? 0 : 1;
}

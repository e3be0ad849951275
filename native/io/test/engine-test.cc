// Queues and their threads: bounds, calls and closes that hang, and a queue that is given up at the wrong moment.
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <thread>
#include <vector>

#include "submitter.h"

using namespace ostraka;

static void queues() {
  Submitter submitter;
  auto queue = std::make_shared<Queue>(submitter.core, 1);
  int pipes[2];
  REQUIRE(pipe(pipes) == 0);
  std::vector<std::shared_ptr<Call>> calls;
  for (size_t i = 0; i < Queue::kTasksMax + 10; i++) {
    auto call = std::make_shared<Call>(submitter.core);
    call->id = submitter.nextId();
    call->start(*queue, [end = pipes[0]](Outcome& outcome) {
      char byte;
      outcome.number = read(end, &byte, 1);
    });
    calls.push_back(call);
    // The thread must not make room in the queue later.
    while (queue->oldestAgeMs() == 0) std::this_thread::yield();
  }
  submitter.wait(calls.back()->id);
  REQUIRE(calls.back()->outcome.number == -EAGAIN);
  close(pipes[1]);
  queue->close();
  submitter.wait(calls.front()->id);
  REQUIRE(calls.front()->outcome.number == 0);
  auto late = std::make_shared<Call>(submitter.core);
  late->id = submitter.nextId();
  late->start(*queue, [](Outcome&) {});
  submitter.wait(late->id);
  REQUIRE(late->outcome.number == -EBADF);
  // The reading end must stay until the queue has drained.
  REQUIRE(submitter.core->waitForThreads(10000));
  close(pipes[0]);
}

// A socket whose close(2) waits until the other end takes what was sent or goes away.
static int lingering(int* other) {
  const int listener = socket(AF_INET, SOCK_STREAM, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t length = sizeof address;
  REQUIRE(bind(listener, reinterpret_cast<sockaddr*>(&address), length) == 0 && listen(listener, 1) == 0);
  REQUIRE(getsockname(listener, reinterpret_cast<sockaddr*>(&address), &length) == 0);
  const int fd = socket(AF_INET, SOCK_STREAM, 0);
  REQUIRE(connect(fd, reinterpret_cast<sockaddr*>(&address), length) == 0);
  *other = accept(listener, nullptr, nullptr);
  REQUIRE(*other >= 0 && close(listener) == 0);
  const linger patience{1, 600};
  REQUIRE(setsockopt(fd, SOL_SOCKET, SO_LINGER, &patience, sizeof patience) == 0);
  const std::vector<uint8_t> bytes(1 << 20);
  while (send(fd, bytes.data(), bytes.size(), MSG_DONTWAIT) > 0) {
  }
  return fd;
}

// A close that hangs is seen as any other call that does, and what waits behind it can be given up.
static void closing() {
  Submitter submitter;
  auto queue = std::make_shared<Queue>(submitter.core, 1);
  submitter.call(*queue, [] { return 0; });
  int other;
  queue->closeDescriptor(lingering(&other));
  auto behind = std::make_shared<Call>(submitter.core);
  behind->id = submitter.nextId();
  behind->start(*queue, [](Outcome&) {});
  while (queue->oldestAgeMs() == 0) std::this_thread::yield();
  queue->abandon();
  submitter.wait(behind->id);
  REQUIRE(behind->outcome.number == -ETIMEDOUT);
  REQUIRE(Queue::hungThreads() == 1);
  close(other);
  REQUIRE(submitter.core->waitForThreads(10000));
  REQUIRE(Queue::hungThreads() == 0);
}

class Claimable : public Task {
 public:
  using Task::Claim;
  using Task::Task;
  int run(Scratch&) override { return 0; }

 protected:
  void finished(int) override {}
};

// A queue that is given up while its thread takes a task and has not begun with it: that counts as hung until the
// thread is back.
static void taking() {
  Submitter submitter;
  auto queue = std::make_shared<Queue>(submitter.core, 1);
  auto task = std::make_shared<Claimable>(std::make_shared<Call>(submitter.core));
  std::thread other;
  {
    // The thread has to wait for this before it knows whether the task was ended.
    const Claimable::Claim claim(*task);
    queue->push(task);
    while (queue->oldestAgeMs() == 0) std::this_thread::yield();
    other = std::thread([&] { queue->abandon(); });
    while (Queue::hungThreads() == 0) std::this_thread::yield();
  }
  other.join();
  REQUIRE(submitter.core->waitForThreads(10000));
  REQUIRE(Queue::hungThreads() == 0);
}

static void writingThrough() {
  using Policy = WriteThrough;
  Policy policy;
  int64_t now = 1000;
  policy.noteRead(4096, now - Policy::kSlowReadMs + 1, now);
  policy.noteRead(Policy::kSmallReadBytes + 1, 0, now);
  REQUIRE(!policy.wanted(now));
  policy.noteRead(4096, now - Policy::kSlowReadMs, now);
  REQUIRE(policy.wanted(now) && !policy.wanted(now + Policy::kReadersMs));
  const auto writeSlowly = [&](int count) {
    for (int i = 0; i < count; i++) policy.noteSyncedWrite(now - Policy::kSlowWriteMs, now);
  };
  writeSlowly(Policy::kSlowWritesMax - 1);
  policy.noteSyncedWrite(now - 1, now);
  writeSlowly(Policy::kSlowWritesMax - 1);
  REQUIRE(policy.wanted(now));
  writeSlowly(1);
  now += Policy::kRestMs;
  policy.noteRead(4096, 0, now - 1);
  REQUIRE(!policy.wanted(now - 1) && policy.wanted(now));
}

void engine() {
  writingThrough();
  queues();
  closing();
  taking();
}

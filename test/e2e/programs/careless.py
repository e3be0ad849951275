"""Fills and empties a directory from many threads, none of which checks close or calls fsync.

`careless.py DIR MODEL SEED ROUNDS` makes each write that has succeeded in DIR again in MODEL, so that both must be equal
afterwards. DIR is full at the end. It prints a JSON object with the number of refusals, and with the problems: writes
that had to succeed, and files that differed before they were deleted.
"""
import contextlib, errno, json, mmap, os, random, sys, threading, time

KiB = 1024
directory, model, seed, rounds = sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4])
# Each appender must be refused this often before a round ends.
REFUSALS = 3
STEPS_MAX = 100_000
result = {"refusals": 0, "problems": []}
ended = threading.Event()


class File:
    def __init__(self, name, flags=0):
        self.name, self.flags = name, os.O_RDWR | flags
        self.real = os.open(f"{directory}/{name}", self.flags | os.O_CREAT)
        self.model = os.open(f"{model}/{name}", os.O_RDWR | os.O_CREAT)

    def write(self, data, offset=None):
        """Returns False if the write was refused or short. Without an offset it appends."""
        try:
            count = os.write(self.real, data) if offset is None else os.pwrite(self.real, data, offset)
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            count = 0
        os.pwrite(self.model, data[:count], os.fstat(self.model).st_size if offset is None else offset)
        result["refusals"] += count < len(data)
        return count == len(data)

    def must_write(self, data, offset):
        if not self.write(data, offset):
            result["problems"].append(f"{self.name} refuses {len(data)} bytes at {offset}")

    def truncate(self, size):
        os.ftruncate(self.real, size)
        os.ftruncate(self.model, size)

    def reopen(self, flags=0):
        with contextlib.suppress(OSError):
            os.close(self.real)
        self.real = os.open(f"{directory}/{self.name}", self.flags | flags)

    def compare(self):
        os.posix_fadvise(self.real, 0, 0, os.POSIX_FADV_DONTNEED)
        with open(f"{directory}/{self.name}", "rb") as real, open(f"{model}/{self.name}", "rb") as wanted:
            if real.read() != wanted.read():
                result["problems"].append(f"{self.name} has lost accepted bytes")


def some_bytes(rng, most):
    return rng.randbytes(1 + rng.randrange(rng.choice([200, 9 * KiB, most])))


def append(file, rng):
    refusals = 0
    for _ in range(STEPS_MAX):
        refusals += not file.write(some_bytes(rng, 1500 * KiB))
        if refusals == REFUSALS:
            return
        if rng.randrange(8) == 0:
            file.reopen()
    result["problems"].append("the directory does not fill")


def filled(name, size, rng):
    file = File(name)
    file.must_write(rng.randbytes(size), 0)
    return file


def sparse(name, size):
    file = File(name)
    file.truncate(size)
    return file


def overwriter(file, size, rng, may_fail=False):
    def step():
        data = some_bytes(rng, 64 * KiB)
        (file.write if may_fail else file.must_write)(data, rng.randrange(size - len(data)))
        if rng.randrange(16) == 0:
            file.reopen()

    return step


def mapper(file, size, rng):
    def step():
        with mmap.mmap(file.real, size) as pages:
            for _ in range(3):
                data = some_bytes(rng, 16 * KiB)
                offset = rng.randrange(size - len(data))
                pages[offset : offset + len(data)] = data
                os.pwrite(file.model, data, offset)

    return step


def replacer(file, size, rng):
    def step():
        """Works like the shell's `>`, which closes a copy of the descriptor before the write."""
        file.reopen(os.O_TRUNC)
        with contextlib.suppress(OSError):
            os.close(os.dup(file.real))
        os.ftruncate(file.model, 0)
        file.must_write(rng.randbytes(size), 0)

    return step


def repeat(step):
    for _ in range(STEPS_MAX):
        if ended.wait(0.02):
            return
        step()


def start(work, *arguments):
    thread = threading.Thread(target=work, args=arguments)
    thread.start()
    return thread


threading.excepthook = lambda failure: result["problems"].append(repr(failure.exc_value))
rngs = (random.Random(f"{seed} {number}") for number in range(STEPS_MAX))
allocated = sparse("allocated", 512 * KiB)
os.posix_fallocate(allocated.real, 0, 512 * KiB)
steps = [
    overwriter(filled("overwritten", 256 * KiB, next(rngs)), 256 * KiB, next(rngs)),
    overwriter(sparse("sparse", 1024 * KiB), 1024 * KiB, next(rngs), may_fail=True),
    overwriter(allocated, 512 * KiB, next(rngs)),
    mapper(filled("mapped", 256 * KiB, next(rngs)), 256 * KiB, next(rngs)),
    mapper(sparse("mapped-holes", 256 * KiB), 256 * KiB, next(rngs)),
    replacer(filled("replaced", 3000, next(rngs)), 3000, next(rngs)),
]
logs = [File(f"log-{number}", os.O_APPEND) for number in range(3)]
others = [start(repeat, step) for step in steps]
for round_number in range(rounds):
    for log in logs if round_number > 0 else []:
        log.compare()
        log.truncate(0)
    for thread in [start(append, log, next(rngs)) for log in logs]:
        thread.join()
    # The other writers go on for a while on the full directory.
    time.sleep(1)
ended.set()
for thread in others:
    thread.join()
print(json.dumps(result))

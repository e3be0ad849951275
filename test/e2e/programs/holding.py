"""
Usage: holding.py FOLDER [saved]

Uses a mount in every way that a takeover could disturb, prints "ready", waits for a line and then continues each use. With `saved` it first
syncs everything that it wrote, because the daemon may be killed.
"""
import fcntl
import mmap
import os
import sys
import tempfile

os.chdir(sys.argv[1])
os.makedirs("deep/folder")
content = os.urandom(300_000)
with open("read", "wb") as file:
    file.write(content)

reading = open("read", "rb", buffering=0)
first = reading.read(1000)
writing = open("written", "wb", buffering=0)
writing.write(b"a" * 5000)
appending = open("log", "ab", buffering=0)
appending.write(b"one\n")
unnamed = tempfile.TemporaryFile(dir=".", buffering=0)
unnamed.write(b"unnamed" * 1000)
unlinked = open("unlinked", "w+b", buffering=0)
unlinked.write(b"unlinked" * 1000)
os.unlink("unlinked")
nameless = os.open(".", os.O_TMPFILE | os.O_RDWR, 0o644)
os.write(nameless, b"named later")
mapped = open("mapped", "w+b", buffering=0)
mapped.truncate(8192)
memory = mmap.mmap(mapped.fileno(), 8192)
memory[:5] = b"first"
locked = open("locked", "w")
fcntl.flock(locked, fcntl.LOCK_EX)
ranged = open("ranged", "w+b", buffering=0)
fcntl.lockf(ranged, fcntl.LOCK_EX, 10, 5)
listing = os.scandir(".")
names = [next(listing).name]
if len(sys.argv) > 2:
    memory.flush()
    for file in writing, appending, unnamed, unlinked, nameless, mapped:
        os.fsync(file)
os.mkfifo("pipe")
pipe = os.open("pipe", os.O_RDWR)
os.unlink("pipe")
os.chdir("deep/folder")

print("ready", flush=True)
sys.stdin.readline()


def fails(action, *arguments):
    try:
        action(*arguments)
    except OSError:
        return True
    return False


root = sys.argv[1]
if len(sys.argv) == 2:
    assert os.fstat(pipe).st_nlink == 0
assert os.getcwd() == os.path.join(root, "deep/folder")
assert first + reading.read() + reading.read() == content
writing.write(b"b" * 5000)
os.fsync(writing.fileno())
writing.close()
assert open(f"{root}/written", "rb").read() == b"a" * 5000 + b"b" * 5000
appending.write(b"two\n")
appending.close()
assert open(f"{root}/log", "rb").read() == b"one\ntwo\n"
for file, text in (unnamed, b"unnamed"), (unlinked, b"unlinked"):
    file.seek(0)
    assert file.read() == text * 1000
    file.write(b"more")
    file.seek(len(text) * 1000)
    assert file.read() == b"more"
    file.close()
# With a folder it is linkat(2) with AT_SYMLINK_FOLLOW.
os.link(f"/proc/self/fd/{nameless}", f"{root}/named", src_dir_fd=os.open("/", os.O_RDONLY))
assert open(f"{root}/named", "rb").read() == b"named later"
memory[4096:4100] = b"last"
memory.flush()
memory.close()
mapped.close()
assert open(f"{root}/mapped", "rb").read() == b"first".ljust(4096, b"\0") + b"last".ljust(4096, b"\0")
with open(f"{root}/locked") as other:
    assert fails(fcntl.flock, other, fcntl.LOCK_EX | fcntl.LOCK_NB), "the lock is lost"
if os.fork() == 0:
    with open(f"{root}/ranged", "r+b") as other:
        os._exit(0 if fails(fcntl.lockf, other, fcntl.LOCK_EX | fcntl.LOCK_NB, 10, 5) else 1)
assert os.wait()[1] == 0, "the lock of a range is lost"
names += [entry.name for entry in listing]
names.sort()
assert [name for name in names if name != "named"] == ["deep", "locked", "log", "mapped", "ranged", "read", "written"], names
os.rmdir(f"{root}/deep/folder")
assert fails(open, "new", "w"), "a folder that is gone takes new files"
print("well", flush=True)

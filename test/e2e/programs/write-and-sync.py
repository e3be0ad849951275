"""Usage: write-and-sync.py MOUNTPOINT CALL DAEMON

Writes three files into the new directory CALL without fsync, and makes that call. The moment that it returns, the
daemon and its keeper are killed, so that only a power cut is left to the test.
"""
import contextlib, ctypes, mmap, os, signal, sys

mountpoint, call, daemon = sys.argv[1], sys.argv[2], int(sys.argv[3])
libc = ctypes.CDLL(None, use_errno=True)
keeper = int(open(f'/proc/{daemon}/stat').read().rsplit(') ', 1)[1].split()[1])
assert open(f'/proc/{keeper}/comm').read() == 'ostraka-keeper\n'
PAGE = 4096
PAGES = 400


def create(name):
    return os.open(f'{mountpoint}/{call}/{name}', os.O_RDWR | os.O_CREAT)


os.mkdir(f'{mountpoint}/{call}')
closed, opened, mapped = map(create, ['closed', 'open', 'mapped'])
for fd in closed, opened:
    os.write(fd, b'x' * PAGES * PAGE)
os.close(closed)

# Each of these pages needs a request of its own, which is more than the kernel sends at once.
os.ftruncate(mapped, 2 * PAGES * PAGE)
mapping = mmap.mmap(mapped, 0)
for page in range(PAGES):
    mapping[2 * page * PAGE : (2 * page + 1) * PAGE] = b'x' * PAGE

if call == 'sync':
    result = os.sync()
elif call == 'syncfs':
    result = libc.syncfs(opened)
elif call == 'device':
    # This is all that sync(2) does for the mount on a kernel without SYNCFS.
    libc.sync_file_range(mapped, ctypes.c_long(0), ctypes.c_long(0), 7)
    number = os.fstat(opened).st_dev
    name = os.path.basename(os.readlink(f'/sys/dev/block/{os.major(number)}:{os.minor(number)}'))
    result = os.fsync(os.open(f'/dev/{name}', os.O_RDONLY))
else:
    mapping.close()
    os.close(opened)
    os.close(mapped)
    result = libc.umount(mountpoint.encode())

for pid in keeper, daemon:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)
os._exit(ctypes.get_errno() if result else 0)

"""Mounts SOURCE at TARGET, where the stored ids 0 to 65535 appear as 100000 and up."""
import ctypes, os, struct, subprocess, sys

OPEN_TREE, MOVE_MOUNT, MOUNT_SETATTR = 428, 429, 442
AT_FDCWD, CLONE, AT_EMPTY_PATH, FROM_EMPTY_PATH, IDMAP = -100, 1, 0x1000, 4, 0x100000


def call(*arguments):
    result = ctypes.CDLL(None, use_errno=True).syscall(*arguments)
    if result < 0:
        sys.exit(os.strerror(ctypes.get_errno()))
    return result


with subprocess.Popen(['unshare', '--user', 'sh', '-c', 'echo; cat'], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
    holder.stdout.readline()
    for name in 'uid_map', 'gid_map':
        with open(f'/proc/{holder.pid}/{name}', 'w') as table:
            table.write('0 100000 65536')
    attributes = struct.pack('4Q', IDMAP, 0, 0, os.open(f'/proc/{holder.pid}/ns/user', os.O_RDONLY))
tree = call(OPEN_TREE, AT_FDCWD, sys.argv[1].encode(), CLONE)
call(MOUNT_SETATTR, tree, b'', AT_EMPTY_PATH, attributes, ctypes.c_size_t(len(attributes)))
call(MOVE_MOUNT, tree, b'', AT_FDCWD, sys.argv[2].encode(), FROM_EMPTY_PATH)

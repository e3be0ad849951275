/**
 * Makes the same calls on immutable and append-only inodes on ext4 and on a pool. docs/reference/versions.md lists the
 * differences.
 */
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';

/** Prints the outcome of each call, for each attribute on a file and on a directory. Every call gets a new tree. */
const SCRIPT = `
import errno, os, subprocess, sys, time
def opened(path, flags, use=lambda fd: None):
    fd = os.open(path, flags)
    try: use(fd)
    finally: os.close(fd)
def chattr(*words):
    if subprocess.run(['chattr', *words], capture_output=True).returncode: raise OSError(errno.EPERM, '')
APPEND = os.O_WRONLY | os.O_APPEND
calls = {
    'read': lambda x: opened('d/f', os.O_RDONLY, lambda fd: os.read(fd, 99)),
    'open to write': lambda x: opened('d/f', os.O_RDWR),
    'open to truncate': lambda x: opened('d/f', APPEND | os.O_TRUNC),
    'append': lambda x: opened('d/f', APPEND, lambda fd: os.write(fd, b'more')),
    'ftruncate': lambda x: opened('d/f', APPEND, lambda fd: os.ftruncate(fd, 99)),
    'fallocate': lambda x: opened('d/f', APPEND, lambda fd: os.posix_fallocate(fd, 0, 99)),
    'truncate': lambda x: os.truncate('d/f', 1),
    'unlink': lambda x: os.unlink('d/f'),
    'rename out': lambda x: os.rename('d/f', 'moved'),
    'rename in': lambda x: os.rename('other', 'd/new'),
    'replace': lambda x: os.rename('other', 'd/f'),
    'link out': lambda x: os.link('d/f', 'second'),
    'link in': lambda x: os.link('other', 'd/second'),
    'create': lambda x: opened('d/new', os.O_CREAT),
    'mkdir': lambda x: os.mkdir('d/new'),
    'symlink': lambda x: os.symlink('f', 'd/new'),
    'rename the directory': lambda x: os.rename('d', 'moved'),
    'rmdir a full subdirectory': lambda x: os.rmdir('d/full'),
    'replace a full subdirectory': lambda x: os.rename('empty', 'd/full'),
    'rmdir the directory': lambda x: os.rmdir('d'),
    'replace the directory': lambda x: os.rename('empty', 'd'),
    'rename a subdirectory onto a full one': lambda x: os.rename('d/full', 'full'),
    'chmod': lambda x: os.chmod(x, 0o700),
    'chown': lambda x: os.chown(x, 1, 1),
    'touch': lambda x: os.utime(x),
    'utimes': lambda x: os.utime(x, (1, 1)),
    'setxattr': lambda x: os.setxattr(x, 'user.new', b'1'),
    'removexattr': lambda x: os.removexattr(x, 'user.old'),
    'chattr +i': lambda x: chattr('+i', x),
    'chattr +a': lambda x: chattr('+a', x),
}
for flag in 'ia':
    for inode in ['d/f', 'd']:
        for name, call in calls.items():
            tree = os.path.join(sys.argv[1], flag + str(len(inode)) + name)
            for path in ['d/full/entry', 'full/entry', 'empty']: os.makedirs(os.path.join(tree, path))
            os.chdir(tree)
            for path in ['d/f', 'other']: opened(path, os.O_CREAT | os.O_WRONLY, lambda fd: os.write(fd, b'data'))
            os.setxattr(inode, 'user.old', b'1')
            chattr('+' + flag, inode)
            try: call(inode); outcome = 'done'
            except OSError as error: outcome = errno.errorcode[error.errno]
            print(f'+{flag} {inode}, {name}: {outcome}')`;

t.test('chattr +i and +a refuse what they refuse on ext4, and also the rename of a parent', async (t) => {
  const pool = await TestPool.create(t, { disks: 3, loopBytes: 512 << 20, initArguments: ['--code', '2+1'] });
  await pool.mount();
  const outcomes = async (directory: string): Promise<string[]> =>
    (await run('python3', ['-c', SCRIPT, join(directory, 'trees')], { limitMs: 300_000 })).stdout.trim().split('\n');
  const ext4 = await outcomes(must(pool.disks[0], 'a disk'));
  const ours = await outcomes(pool.mountpoint);
  t.same([ext4.length, ours.length], [120, 120]);
  t.same(
    ours.filter((line) => !ext4.includes(line)),
    ['+i d/f, rename the directory: EPERM', '+a d/f, rename the directory: EPERM'],
  );
  await pool.ostraka(['check', pool.name, '--quick']);
});

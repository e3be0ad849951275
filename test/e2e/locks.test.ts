/**
 * Tests locks on a real mount, as root and with ordinary programs: `ostraka lock`, chattr(1), earlier descriptors and
 * mappings.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, mkdir, open, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import t from 'tap';
import { TestPool, until } from '../support/pool.js';
import { run } from '../support/run.js';
import { longOnly } from '../support/tier.js';

const DENIED = /Operation not permitted/;
const EPERM = { code: 'EPERM' };

const pool = await TestPool.create(t, { disks: 6, initArguments: ['--code', '4+2'] });
await pool.mount();

const shell = async (script: string): Promise<string> => {
  const { stdout, stderr } = await run('sh', ['-c', `cd "$0" && ${script}`, pool.mountpoint], { mayFail: true });
  return stdout + stderr;
};
const refusal = async (...args: string[]): Promise<string> => {
  const { code, stderr } = await pool.ostraka(args, { mayFail: true });
  return code === 0 ? 'accepted' : stderr.replace(/\s+/g, ' ');
};

t.test('ostraka lock protects a tree from root, and keeps the dirty pages of an open file', async (t) => {
  await mkdir(pool.at('top/tree/empty'), { recursive: true });
  await writeFile(pool.at('top/tree/f'), 'kept');
  await writeFile(pool.at('other'), 'other');
  const early = await open(pool.at('top/tree/open'), 'w+');
  await early.write('before');
  // Starting a program closes its copies of our descriptors, which writes their files back. The pages of another
  // process stay dirty.
  const cat = spawn('sh', ['-c', 'exec cat >>"$0"', pool.at('top/tree/f')]);
  const exited = once(cat, 'exit');
  t.teardown(() => void cat.stdin.end());
  cat.stdin.write(', ');
  await until('cat has written', async () => (await stat(pool.at('top/tree/f'))).size === 6);
  t.match(await pool.json(['lock', pool.at('top/tree'), '--until', '1h']), {
    locked: true,
    retention: { mode: 'governance' },
    changed: 4,
  });
  t.equal((await stat(pool.at('top/tree/open'))).size, 6);
  await t.rejects(early.write('after'), EPERM);
  await t.rejects(early.truncate(0), EPERM);
  t.equal((await early.read(Buffer.alloc(100), 0, 100, 0)).bytesRead, 6, 'the descriptor can still read');
  cat.stdin.end();
  t.same(await exited, [0, null]);
  await early.sync();
  await early.close();
  for (const command of [
    'rm F',
    'mv F g',
    'mv other F',
    'ln F g',
    'echo x >>F',
    'truncate -s 1 F',
    'chmod 644 F',
    'chown 1 F',
    'touch -m F',
    'setfattr -n user.a F',
    'mv top moved',
    'rm -rf top',
  ]) {
    t.match(await shell(command.replace('F', 'top/tree/f')), DENIED, command);
  }
  t.equal(
    await shell(
      'chattr +i top/tree/f && chattr -i top/tree/f && echo new >top/tree/new && rm top/tree/new && sync -f . && cat top/tree/f top/tree/open && ls top/tree',
    ),
    'kept, beforeempty\nf\nopen\n',
  );
  t.match(await refusal('lock', pool.at('top/tree'), '--until', '1min'), /only be extended.*--bypass-governance/);
  t.match(await refusal('lock', pool.at('other'), '--until', '2001-01-01', '--compliance'), /not in the future/);
  t.match(await pool.json(['lock', pool.at('top/tree'), '--clear', '--bypass-governance']), {
    locked: false,
    holds_locks: false,
  });
  t.equal(await shell('mv top moved && rm -r moved'), '');
});

t.test('changes through an earlier mapping or descriptor never reach a reader', async (t) => {
  const script = `
import errno, fcntl, mmap, os, subprocess, sys
def outcome(action):
    try: action(); return 'done'
    except OSError as error: return errno.errorcode[error.errno]
path = sys.argv[1]
def content():
    with open(path, 'rb') as file: return file.read(8).decode()
fd = os.open(path, os.O_RDWR | os.O_CREAT)
source = os.open(sys.argv[2], os.O_RDONLY)
os.write(fd, b'-' * 8192)
mapping = mmap.mmap(fd, 8192)
mapping[:5] = b'early'
fcntl.ioctl(fd, 0x40086602, (0x10).to_bytes(8, 'little'))  # chattr +i, without a close that would write the pages back
print(outcome(lambda: os.posix_fallocate(fd, 0, 9999)), outcome(lambda: os.copy_file_range(source, fd, 5, 0, 0)))
mapping[:5] = b'later'
print(content(), outcome(lambda: os.fsync(fd)))
subprocess.run(['chattr', '-i', '+a', path], check=True)
log = os.open(path, os.O_WRONLY | os.O_APPEND)
fcntl.fcntl(log, fcntl.F_SETFL, 0)
print(outcome(lambda: os.pwrite(log, b'wrong', 0)), content())`;
  const { stdout } = await run('python3', ['-c', script, pool.at('mapped'), pool.at('other')]);
  t.equal(stdout, 'EPERM EPERM\nearly--- EPERM\nEPERM early---\n');
  t.match(await refusal('sync', pool.name), /was lost: the file is immutable/);
  t.equal(await shell('head -c 8 mapped; chattr -a mapped; rm mapped'), 'early---');
});

t.test('chattr +a and +i work on files and directories, for root only', async (t) => {
  const logger = await open(pool.at('log'), 'a');
  await logger.write('one\n');
  t.match(await shell('chattr +a log && lsattr log'), /^-----a-+ log\n$/);
  await logger.write('two\n');
  await logger.sync();
  await appendFile(pool.at('log'), 'x'.repeat(10_000));
  await logger.write('three\n');
  await logger.close();
  for (const command of ['echo x >log', 'rm log', 'touch -d 2001-01-01 log']) {
    t.match(await shell(command), DENIED, command);
  }
  await pool.remount();
  t.equal(await readFile(pool.at('log'), 'latin1'), `one\ntwo\n${'x'.repeat(10_000)}three\n`);
  t.match(
    await shell('mkdir d && echo 1 >d/f && chattr +i d && echo 2 >d/f && lsattr -d d && ! touch d/g'),
    /^----i-+ d\n.*not permitted/,
  );
  t.match(await shell('chattr -i +a d && touch d/g && ls d && rm d/g'), /^f\ng\n.*not permitted/);
  t.match(await shell('chown 1000 other && setpriv --reuid=1000 chattr +i other'), DENIED);
  t.equal(await shell('chattr -a d log && rm -r d log'), '');
});

t.test(
  'a lock survives kill -9 and the loss of two disks, and destroy refuses the pool',
  { skip: longOnly },
  async (t) => {
    const file = pool.at('records/f');
    await mkdir(pool.at('records'));
    await writeFile(file, Buffer.alloc(1 << 20, 7));
    await pool.ostraka(['lock', file, '--until', '1d', '--compliance']);
    await pool.kill9();
    for (const disk of pool.disks.slice(0, 2)) await rename(disk, `${disk}.gone`);
    await pool.mount();
    await t.rejects(rm(file), EPERM);
    await t.rejects(rename(pool.at('records'), pool.at('moved')), EPERM);
    t.ok((await readFile(file)).equals(Buffer.alloc(1 << 20, 7)));
    t.match(await refusal('lock', file, '--clear', '--bypass-governance'), /compliance mode/);
    t.match(await pool.json(['lock', pool.at('other'), '--legal-hold', 'on']), { legal_hold: true });
    await t.rejects(rm(pool.at('other')), EPERM);
    await pool.unmount();
    t.match(await refusal('destroy', pool.name, '--confirm', pool.name), /locked without an end.*--ignore-locks/);
    t.match(await refusal('index', 'import', pool.name, pool.scratch('export'), '--yes'), /locked without an end/);
    t.equal(await refusal('destroy', pool.name, '--confirm', pool.name, '--ignore-locks'), 'accepted');
  },
);

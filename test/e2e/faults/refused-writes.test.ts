/**
 * Tests that a program which opens a file after a failed write gets the committed content at the committed size, or an
 * error (I6). Another program keeps the file open, so that the kernel cannot forget the size that the lost write gave
 * it.
 */
import t, { type Test } from 'tap';
import { type FileHandle, link, mkdir, open, readFile, rm, stat } from 'node:fs/promises';
import { constants } from 'node:os';
import { join } from 'node:path';
import { MiB } from '../../../src/base/limits.js';
import { pattern } from '../../engine/namespace/fixture.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

/** The file is mostly a hole, so that even a shorter content needs more of its quota. */
const HEAD = pattern(8192, 1);
const TAIL = pattern(100, 5);
const TAIL_OFFSET = 3 * MiB;
const OLD = Buffer.concat([HEAD, Buffer.alloc(TAIL_OFFSET - HEAD.length), TAIL]);

/** Each program copies the file `source` to the file `target` in its own way, and fails if a call fails. */
const PYTHON_READERS = {
  read: 'data = open(source, "rb").read()',
  'read, opened for writing too': 'data = open(source, "r+b").read()',
  mmap: 'file = open(source, "rb"); data = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)[:]',
  'stat and read':
    'size = os.stat(source).st_size; data = open(source, "rb").read(size); data += bytes(size - len(data))',
};

const TAR_COPY = 'tar -Scf archive.tar -C "${1%/*}" "${1##*/}" && tar -xOf archive.tar >"$2"';

/** Replaces a file through the kernel's cache, and ignores every error, as a careless program does. */
async function replace(path: string, content: Buffer): Promise<void> {
  const file = await open(path, 'r+');
  await file.truncate(0);
  await file.write(content).catch(ignoreFailure);
  await file.close().catch(ignoreFailure);
}

async function append(path: string, content: Buffer): Promise<void> {
  const file = await open(path, 'a+');
  await file.write(content).catch(ignoreFailure);
  await file.close().catch(ignoreFailure);
}

/**
 * Each exceeds the quota. `shortens` is true if the kernel's size ends up below the true one, which can be corrected.
 */
const REFUSALS = [
  { name: 'a longer content', shortens: false, write: (path: string) => replace(path, pattern(5 * MiB, 2)) },
  { name: 'a shorter content', shortens: true, write: (path: string) => replace(path, pattern(2 * MiB, 3)) },
  { name: 'an append', shortens: false, write: (path: string) => append(path, pattern(MiB, 4)) },
];

async function fileOverQuota(pool: TestPool, folder: string): Promise<string> {
  await mkdir(pool.at(folder));
  const path = join(pool.at(folder), 'file');
  const file = await open(path, 'w');
  await file.write(HEAD);
  await file.write(TAIL, 0, TAIL.length, TAIL_OFFSET);
  await file.close();
  await pool.ostraka(['quota', 'set', pool.at(folder), '--bytes', '4K']);
  return path;
}

/** Returns the readers that got the file, and fails the test if one got anything else without an error. */
async function readEveryWay(test: Test, pool: TestPool, source: string): Promise<string[]> {
  const outside = join(pool.root, 'copy');
  const inside = pool.at('copy');
  const python = (code: string): string[] => [
    'python3',
    '-c',
    `import mmap, os, sys; source = sys.argv[1]; ${code}; open(sys.argv[2], "wb").write(data)`,
  ];
  const readers = [
    ...Object.entries(PYTHON_READERS).map(([name, code]) => ({ name, command: python(code), target: outside })),
    { name: 'tar, which looks for holes', command: ['sh', '-c', TAR_COPY, 'sh'], target: outside },
    { name: 'cp to another file system', command: ['cp'], target: outside },
    { name: 'cp within the pool', command: ['cp'], target: inside },
  ];
  const served: string[] = [];
  for (const { name, command, target } of readers) {
    await rm(target, { force: true });
    const { code } = await run('env', [...command, source, target], { mayFail: true, cwd: pool.root });
    if (code !== 0) continue;
    const got = await readFile(target);
    test.ok(got.equals(OLD), `${name}: ${got.length} of ${OLD.length} bytes`);
    served.push(name);
  }
  return served;
}

async function isIntact(path: string, content: Buffer): Promise<boolean> {
  const got = await readFile(path).catch(ignoreFailure);
  return got?.equals(content) === true;
}

const LINUX_6_1 = './old-kernel-target.js?minor=37';
const LINUX_5_4 = './old-kernel-target.js?minor=31';
const MOUNTS = [
  { name: 'with the write-back cache', options: [], ownsSizes: true },
  { name: 'with the protocol of Linux 6.1', options: [], ownsSizes: true, preload: LINUX_6_1 },
  { name: 'with the protocol of Linux 5.4', options: [], ownsSizes: false, preload: LINUX_5_4 },
  { name: 'after a takeover', options: [], ownsSizes: true, restarts: true },
  { name: 'with writethrough', options: ['-o', 'writethrough'], ownsSizes: false },
  { name: 'with fuse-native', options: ['--binding', 'fuse-native'], ownsSizes: false },
];

for (const { name, options, ownsSizes, preload, restarts } of MOUNTS) {
  t.test(name, async (t) => {
    const pool = await TestPool.create(t, { disks: 3 });
    if (preload !== undefined) pool.env.NODE_OPTIONS = `--import=${new URL(preload, import.meta.url).href}`;
    await pool.mount(...options);
    for (const [index, refusal] of REFUSALS.entries()) {
      await t.test(refusal.name, async (t) => {
        const path = await fileOverQuota(pool, `folder-${index}`);
        const holder = await open(path, 'r');
        try {
          await refusal.write(path);
          if (restarts === true) await pool.ostraka(['restart', pool.name]);
          if (refusal.shortens) t.equal((await stat(path)).size, OLD.length, 'the size is corrected');
          const served = await readEveryWay(t, pool, path);
          if (refusal.shortens || !ownsSizes) {
            t.equal(served.length, 7, `every reader gets the file: ${served.join(', ')}`);
          }
        } finally {
          await holder.close().catch(ignoreFailure);
        }
        await until('the file can be read once it is closed', () => isIntact(path, OLD));
      });
    }
    await pool.unmount();
  });
}

t.test('an old kernel forgets a file with several hard links', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  pool.env.NODE_OPTIONS = `--import=${new URL(LINUX_6_1, import.meta.url).href}`;
  await pool.mount();
  const path = await fileOverQuota(pool, 'links');
  for (const name of ['second', 'third']) await link(path, join(pool.at('links'), name));
  await append(path, pattern(MiB, 4));
  await until('the file can be read', () => isIntact(pool.at('links/second'), OLD));
  t.equal((await stat(path)).size, OLD.length);
  await pool.unmount();
});

t.test('doctor names a kernel that is older than the tested ones', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  pool.env.NODE_OPTIONS = `--import=${new URL(LINUX_5_4, import.meta.url).href}`;
  await pool.mount();
  const { stdout } = await pool.ostraka(['doctor', pool.name, '--json'], { mayFail: true });
  t.match(stdout, 'This kernel is older than Linux 6.1');
  await pool.unmount();
});

/** Returns true if the write has succeeded and is durable. */
async function tryWrite(file: FileHandle, data: string, position?: number): Promise<boolean> {
  try {
    await file.write(data, position);
    await file.sync();
    return true;
  } catch {
    return false;
  }
}

for (const { name, preload } of MOUNTS.slice(0, 2)) {
  t.test(`no page gets zeros for lost bytes, ${name}`, async (t) => {
    const pool = await TestPool.create(t, { disks: 3 });
    if (preload !== undefined) pool.env.NODE_OPTIONS = `--import=${new URL(preload, import.meta.url).href}`;
    await pool.mount();
    const path = await fileOverQuota(pool, 'logs');
    const reader = await open(path, 'r');
    const patcher = await open(path, 'r+');
    const logger = await open(path, 'a');
    const closeAll = (): Promise<unknown> => Promise.allSettled([reader, patcher, logger].map((file) => file.close()));
    t.teardown(closeAll);
    await append(path, Buffer.from('a lost line'));
    await pool.ostraka(['quota', 'set', pool.at('logs'), '--bytes', '100M']);
    for (const file of [patcher, logger]) await file.sync().catch(ignoreFailure);
    // An open drops the cached pages.
    t.same(await readEveryWay(t, pool, path), []);

    const refusal = await logger.write('after the gap').catch((error: unknown) => error);
    t.has(refusal, { errno: -constants.errno.EDQUOT }, 'an append fails for the first cause');
    await t.rejects(reader.read(Buffer.alloc(4), 0, 4, OLD.length), 'an earlier reader gets no zeros');
    t.notOk(await tryWrite(patcher, 'X', OLD.length - 1), 'a change of the last page');
    t.notOk(await tryWrite(patcher, 'a lost', OLD.length), 'a write of a part of the range');
    await append(path, Buffer.from('after the gap'));
    t.same(await readEveryWay(t, pool, path), []);

    const again = 'a lost line, and what came after the gap';
    await patcher.sync().catch(ignoreFailure);
    t.ok(await tryWrite(patcher, again, OLD.length), 'the range can be written again');
    t.ok(await isIntact(path, Buffer.concat([OLD, Buffer.from(again)])));
    await closeAll();
    await pool.unmount();
  });
}

t.test(
  'a program that opens the file afterwards changes its last page or fails, and changes nothing else',
  async (t) => {
    const pool = await TestPool.create(t, { disks: 3 });
    await pool.mount();
    const path = await fileOverQuota(pool, 'patched');
    const holder = await open(path, 'r');
    t.teardown(() => holder.close().catch(ignoreFailure));
    await append(path, pattern(MiB, 4));
    const patcher = await open(path, 'r+');
    const isPatched = await tryWrite(patcher, 'X', OLD.length - 1);
    await patcher.close().catch(ignoreFailure);
    await holder.close().catch(ignoreFailure);
    await pool.remount();
    const patched = Buffer.concat([OLD.subarray(0, -1), Buffer.from('X')]);
    t.ok(await isIntact(path, isPatched ? patched : OLD));
    await pool.unmount();
  },
);

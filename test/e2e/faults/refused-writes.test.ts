/**
 * Tests that a refused write changes nothing: every program gets the file's content and size as before (I6, I22).
 * Another program keeps the file open, so that the kernel cannot forget it.
 */
import t, { type Test } from 'tap';
import { mkdir, open, readFile, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../../src/base/limits.js';
import { pattern } from '../../engine/namespace/fixture.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

/** The file is mostly a hole. */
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

/** Each exceeds the quota. */
const REFUSALS = [
  { name: 'an append', offset: OLD.length, bytes: MiB },
  { name: 'a few bytes in the last page', offset: OLD.length, bytes: 10 },
  { name: 'a write into a hole', offset: MiB, bytes: 10_000 },
  { name: 'an overwrite that runs into a hole', offset: 4096, bytes: 8192 },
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

const LINUX_6_1 = './old-kernel-target.js?minor=37';
const LINUX_5_4 = './old-kernel-target.js?minor=31';
const MOUNTS = [
  { name: 'with the usual options', options: [] },
  { name: 'with the protocol of Linux 6.1', options: [], preload: LINUX_6_1 },
  { name: 'with the protocol of Linux 5.4', options: [], preload: LINUX_5_4 },
  { name: 'with fuse-native', options: ['--binding', 'fuse-native'] },
];

for (const { name, options, preload } of MOUNTS) {
  t.test(name, async (t) => {
    const pool = await TestPool.create(t, { disks: 3 });
    if (preload !== undefined) pool.env.NODE_OPTIONS = `--import=${new URL(preload, import.meta.url).href}`;
    await pool.mount(...options);
    const path = await fileOverQuota(pool, 'folder');
    const file = await open(path, 'r+');
    t.teardown(() => file.close().catch(ignoreFailure));
    for (const { name, offset, bytes } of REFUSALS) {
      await t.test(name, async (t) => {
        await t.rejects(file.write(pattern(bytes, 2), 0, bytes, offset));
        t.equal((await stat(path)).size, OLD.length);
        t.equal((await readEveryWay(t, pool, path)).length, 7, 'every reader gets the file');
      });
    }
    await file.write('X', 0);
    await pool.ostraka(['quota', 'set', pool.at('folder'), '--bytes', '1M']);
    await file.write('more', OLD.length);
    await file.sync();
    await file.close();
    await pool.remount();
    const changed = Buffer.concat([Buffer.from('X'), OLD.subarray(1), Buffer.from('more')]);
    t.ok(changed.equals(await readFile(path)), 'the descriptor overwrites, and appends once there is room');
    await pool.unmount();
  });
}

t.test('doctor names a kernel that is older than the tested ones', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  pool.env.NODE_OPTIONS = `--import=${new URL(LINUX_5_4, import.meta.url).href}`;
  await pool.mount();
  const { stdout } = await pool.ostraka(['doctor', pool.name, '--json'], { mayFail: true });
  t.match(stdout, 'This kernel is older than Linux 6.1');
  await pool.unmount();
});

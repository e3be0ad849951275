/**
 * Tests that `unmount` returns while a disk is frozen, reports that disk and loses nothing. The freeze outlasts the
 * command, so the daemon can stop only by giving up on the disk.
 */
import { mkdir, readdir, readFile, rename } from 'node:fs/promises';
import t from 'tap';
import { freeze, HUNG, MiB } from '../../support/hanging-disk.js';
import { TestPool, until } from '../../support/pool.js';
import { randomFile, sha256 } from '../../support/tree.js';

/** Less than the two minutes after which a replica's thread is left behind while the pool runs. */
const LIMIT_MS = 100_000;

type Freeze = () => Promise<void>;

const cases: Record<string, (pool: TestPool, freezeDisk: Freeze) => Promise<void>> = {
  'in SQLite': async (pool, freezeDisk) => {
    await mkdir(pool.at('last'));
    await pool.ostraka(['sync', pool.name]);
    await freezeDisk();
  },
  'in the sync of a segment': async (pool, freezeDisk) => {
    await randomFile(pool.at('last'), 4 * MiB);
    await freezeDisk();
  },
  'in the log, after a write has met it': async (pool, freezeDisk) => {
    await freezeDisk();
    await mkdir(pool.at('last'));
  },
};

t.jobs = Object.keys(cases).length + 1;

void t.test('without the frozen disk there is no majority: unmount does not call the changes durable', async (test) => {
  const pool = await TestPool.create(test, { loopBytes: [300 * MiB] });
  for (const disk of pool.disks.slice(1, 3)) await rename(disk, `${disk}.away`);
  await pool.mount();
  const thaw = await freeze(test, pool, HUNG);
  await mkdir(pool.at('last'));
  const { stderr } = await pool.ostraka(['unmount', pool.name], { limitMs: LIMIT_MS, mayFail: true });
  // The stop fails if the majority goes while it waits for it, and warns if the majority had gone before.
  test.match(stderr, /not durable|cannot be made durable/);
  await thaw();
  await pool.mount();
  test.same(await readdir(pool.mountpoint), ['last']);
});

for (const [name, prepare] of Object.entries(cases)) {
  void t.test(`the stop meets the frozen disk ${name}`, async (test) => {
    const pool = await TestPool.create(test, { loopBytes: [300 * MiB] });
    await pool.mount();
    const pid = await pool.pid();
    const digest = await randomFile(pool.at('file'), 3 * MiB);
    await pool.ostraka(['sync', pool.name]);
    let thaw: Freeze = () => Promise.resolve();
    await prepare(pool, async () => {
      thaw = await freeze(test, pool, HUNG);
    });
    const { stdout, stderr } = await pool.ostraka(['unmount', pool.name], { limitMs: LIMIT_MS });
    test.match(stdout, /is unmounted/);
    test.notMatch(stderr, /not durable/);
    test.match(stderr, `disk ${pool.disks[HUNG] ?? ''} did not answer`);
    test.notMatch(
      await readFile('/proc/locks', 'utf8'),
      new RegExp(`FLOCK .* ${pid} `),
      'what is left of the daemon does not keep a disk locked',
    );
    await thaw();
    await pool.mount();
    test.same((await readdir(pool.mountpoint)).sort(), ['file', 'last']);
    test.equal(await sha256(pool.at('file')), digest);
    await until('the pool is healthy', async () => (await pool.status()).health === 'good', 120_000, 500);
  });
}

/**
 * Runs the ageing test (../../support/ageing/lifetime.ts) on a real mount. The code is 3+2, because no scrub is due
 * within the test.
 */
import t from 'tap';
import { open, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../../src/base/assert.js';
import { seededRandom } from '../../../src/base/async/clock.js';
import { MiB } from '../../../src/base/limits.js';
import { liveALifetime } from '../../support/ageing/lifetime.js';
import { mountedDrive } from '../../support/ageing/mounted-drive.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { bySoak } from '../../support/tier.js';

const DISKS = 7;
const SEED = 1;
const ROUNDS = bySoak(6, 10);
const SECTOR_BYTES = 4096;
const ROTTEN_SECTORS = 8;

/** Overwrites some sectors that hold data, in the largest segment of a disk. */
async function rotSectors(disk: string, seed: number): Promise<void> {
  const random = seededRandom(seed);
  const paths = (await readdir(join(disk, 'segments'))).map((name) => join(disk, 'segments', name));
  const segments = await Promise.all(paths.map(async (path) => ({ path, ...(await stat(path)) })));
  const { path, size } = must(segments.sort((a, b) => b.blocks - a.blocks)[0], 'the disk has a segment');
  const file = await open(path, 'r+');
  const sector = Buffer.alloc(SECTOR_BYTES);
  for (let rotten = 0; rotten < ROTTEN_SECTORS;) {
    const offset = SECTOR_BYTES * (1 + random.below(Math.floor(size / SECTOR_BYTES) - 1));
    await file.read(sector, 0, SECTOR_BYTES, offset);
    if (sector.every((byte) => byte === 0)) continue;
    await file.write(random.bytes(SECTOR_BYTES), 0, SECTOR_BYTES, offset);
    rotten++;
  }
  await file.close();
}

t.test('a pool that is nearly full and never idle', async (t) => {
  const s3 = await S3Pool.create(t, { disks: DISKS, loopBytes: 128 * MiB, initArguments: ['--code', '3+2'] });
  const { pool } = s3;
  await pool.ostraka(['settings', pool.name, 'rebuild-after=1m']);
  let rounds = 0;
  const isRepaired = async (): Promise<boolean> => {
    const { disks, endangered_blobs: endangered } = await s3.status();
    return endangered === 0 && disks.every(({ present, rebuild }) => present || rebuild?.state === 'rebuilt');
  };
  await liveALifetime(
    t,
    {
      drive: await mountedDrive(s3),
      disks: DISKS,
      async space() {
        await until('all blobs are measured', async () => (await s3.status()).space?.measuring === false);
        const { usable_bytes: usableBytes, space } = await s3.status();
        return { usableBytes, use: must(space ?? undefined, 'the pool is open') };
      },
      async indexSize() {
        // The next reads must come from the disks.
        await TestPool.dropCaches();
        const { rows } = (await pool.json(['index', 'export', pool.name, join(pool.root, 'index')])) as {
          rows: number;
        };
        return rows;
      },
      killDisk: (disk) => pool.pullDisk(disk),
      rotSectors: (disk) => {
        const round = rounds;
        rounds++;
        return rotSectors(must(pool.disks[disk], 'the pool has the disk'), round);
      },
      repaired: () => until('the pool has repaired itself', isRepaired, 600_000, 2000),
      pause: () => Promise.resolve(),
    },
    SEED,
    ROUNDS,
  ).catch(async (error: unknown) => {
    const sizes = await run('du', ['-k', '-d', '1', ...pool.disks], { mayFail: true });
    const log = await pool.daemonLog();
    t.comment([sizes.stdout, ...log.filter((line) => !line.includes('index backup')).slice(-30)].join('\n'));
    throw error;
  });
  // The dead disks are still members, so the command fails even without a finding.
  const checked = await pool.ostraka(['check', pool.name, '--json'], { mayFail: true });
  t.same((JSON.parse(checked.stdout) as { findings: unknown[] }).findings, []);
  t.match(await s3.status(), { disks_may_fail: 2 });
});

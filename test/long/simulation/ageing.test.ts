/**
 * Runs the ageing test (../../support/ageing/lifetime.ts) on a simulated pool. OSTRAKA_SEEDS=FIRST-LAST chooses other
 * histories.
 */
import t from 'tap';
import type { ControlRequest } from '../../../src/admin/operations.js';
import { must } from '../../../src/base/assert.js';
import { DAY_MS, DAY_SECONDS, GiB } from '../../../src/base/limits.js';
import { check } from '../../../src/engine/durability/check/check.js';
import { reportSpace } from '../../../src/admin/monitoring/status/space-status.js';
import { PACK_IDLE_MS } from '../../../src/engine/namespace/packing/packer.js';
import { scrubSchedule } from '../../../src/pool/jobs/scrub-schedule.js';
import type { Pool } from '../../../src/pool/pool.js';
import { segmentPath } from '../../../src/data/storage/format/segment-format.js';
import { RECORD_HEADER_BYTES } from '../../../src/data/storage/limits.js';
import { ask } from '../../admin/ask.js';
import { liveALifetime, type Machine } from '../../support/ageing/lifetime.js';
import { simulatedDrive } from '../../simulation/ageing-drive.js';
import { badShards, locationsIn } from '../../simulation/oracle.js';
import type { Rows } from '../../simulation/world/replicas.js';
import { World } from '../../simulation/world/world.js';

const [first = 1, last = first] = (process.env.OSTRAKA_SEEDS ?? '1').split('-').map(Number);
const ROUNDS = 10;
const DISKS = 6;
/** The data disks are too small for a log, so the first three disks only vote. */
const VOTERS = 3;
const MINUTE_MS = 60_000;
const SCRUB_DAYS = 7;
const ROTTEN_BLOBS = 8;

const numberOf = (disk: number): number => VOTERS + 1 + disk;

async function machineOf(world: World, pool: Pool): Promise<Machine> {
  const { namespace } = pool;
  const clock = world.clockOf(pool);
  const rows = (): Rows => must(world.process?.working, 'the pool is open').rows();
  const request = (asked: ControlRequest): Promise<unknown> =>
    ask(pool, asked, { clock, checkNewDisk: async () => [] });
  await request({
    verb: 'class-group',
    group: 'data',
    disks: Array.from({ length: DISKS }, (_, disk) => String(numberOf(disk))),
  });
  await request({ verb: 'class-define', name: 'STANDARD', disks: 'data' });
  await pool.changeSettings({ snapshotKeep: 2 });
  namespace.tasks
    .add(scrubSchedule({ jobs: pool.jobs, clock, settings: () => ({ scrubIntervalMs: SCRUB_DAYS * DAY_MS }) }))
    .start();
  return {
    drive: await simulatedDrive(namespace),
    disks: DISKS,
    async space() {
      await namespace.meter.catchUp();
      const capacity = await namespace.space.capacity();
      return { usableBytes: capacity.usableBytes, use: await reportSpace(namespace, capacity) };
    },
    indexSize: async () => rows().size,
    killDisk: async (disk) => world.machine.vanish(world.medium(numberOf(disk))),
    async rotSectors(disk) {
      const places = locationsIn(rows(), 'b').flatMap(({ shards }) =>
        shards.filter((place) => place.disk === numberOf(disk)),
      );
      for (let count = 0; count < ROTTEN_BLOBS; count++) {
        const { segment, offset } = must(places[world.random.below(places.length)], 'the disk has shards');
        world
          .medium(numberOf(disk))
          .flip(segmentPath(segment), offset + RECORD_HEADER_BYTES + world.random.below(4096));
      }
      // The next scrub is due.
      world.time.shiftSeconds += SCRUB_DAYS * DAY_SECONDS;
    },
    async repaired() {
      for (let minutes = 0; badShards(world, rows()).length > 0 || pool.jobs.isActive('scrub'); minutes++) {
        if (minutes === 30) {
          throw new Error(`shards stay bad: ${JSON.stringify(badShards(world, rows())[0])}${world.describe()}`);
        }
        await clock.sleep(MINUTE_MS);
      }
    },
    // The packer needs a pause for little data. On disks of this size, a few megabytes in the index would fill its
    // backups' room.
    pause: () => clock.sleep(PACK_IDLE_MS + 600),
  };
}

for (let seed = first; seed <= last; seed++) {
  t.test(`a pool that is nearly full and never idle, seed ${seed}`, async (t) => {
    const variant = { wholeFiles: seed % 3 === 2, encoded: seed % 3 === 0 };
    // The reserve of the index backup and the open segments do not shrink with the disk, and would take over a tenth of
    // 8 MiB.
    const capacityMiB = variant.wholeFiles ? 16 : 8;
    const shape = {
      disks: VOTERS + DISKS,
      code: { k: 2, m: 1 },
      capacityMiB,
      shardKiB: 512,
      rebuildAfterMs: MINUTE_MS,
    };
    // Even seeds answer each call of the index at once, which is several times faster.
    const world = new World({ ...shape, ...variant, durability: 'interval' }, 2 * seed);
    await world.create();
    for (let voter = 1; voter <= VOTERS; voter++) world.medium(voter).capacityBytes = GiB;
    const pool = await world.start();
    const live = async (): Promise<void> => {
      await liveALifetime(t, await machineOf(world, pool), seed, ROUNDS);
      t.same((await check({ index: pool.index, clock: world.clockOf(pool) })).findings, []);
    };
    await world.within(live(), DAY_MS, 'the history').catch((error: unknown) => {
      t.comment(world.describe());
      throw error;
    });
    await world.stop();
  });
}

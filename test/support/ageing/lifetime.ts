/**
 * The ageing test. All workloads keep a pool 85 to 90 % full, and write its capacity in each round. Sectors rot and
 * two disks die, and nobody types a repair. No write may fail, every read must match the model, and the index must stop
 * growing (I18, I19).
 */
import type { Test } from 'tap';
import type { SpaceReport } from '../../../src/admin/monitoring/api/space-report.js';
import type { Drive } from './drive.js';
import { AgeingHistory } from './history.js';

const FILL = 0.895;
const SHARES = { image: 0.3, maildir: 0.25, generations: 0.2, versions: 0.25 };

export interface Machine {
  readonly drive: Drive;
  /** The data disks that the pool has at first. */
  readonly disks: number;
  /** Returns the usable space of all disks that the pool has had, and its use. */
  space(): Promise<{ usableBytes: number; use: SpaceReport }>;
  /** Returns the size of the index, in any unit. */
  indexSize(): Promise<number>;
  killDisk(disk: number): Promise<void>;
  rotSectors(disk: number): Promise<void>;
  /** Resolves when the pool has made up for all damage that it can know of. It must start no repair. */
  repaired(): Promise<void>;
  /** Is called after each step. */
  pause(): Promise<void>;
}

export async function liveALifetime(t: Test, machine: Machine, seed: number, rounds: number): Promise<void> {
  /** The rounds at whose start a disk dies. Sectors rot at the start of the others. */
  const deaths = [Math.floor(rounds / 3), Math.floor((2 * rounds) / 3)];
  const { usableBytes, use: emptyUse } = await machine.space();
  /**
   * The log, the index and what the disks' file systems reserve are not the users' to fill. They may grow by a tenth of
   * the pool.
   */
  const otherBytesMax = emptyUse.other_bytes + usableBytes / 10;
  const capacityBytes = async (disks: number): Promise<number> => {
    const { use } = await machine.space();
    const deadBytes = (usableBytes * (machine.disks - disks)) / machine.disks;
    const otherBytes = Math.max(0, use.other_bytes - deadBytes);
    return usableBytes - deadBytes - Math.min(otherBytes, otherBytesMax);
  };
  let disks = machine.disks;
  const firstBytes = await capacityBytes(disks);
  const history = new AgeingHistory(machine.drive, {
    seed,
    capacityBytes: firstBytes,
    fill: FILL,
    shares: SHARES,
    takesSnapshots: true,
  });
  const { model } = history;
  const explain = async (error: unknown): Promise<never> => {
    t.comment(
      `the model has ${model.usedBytes} of ${history.capacityBytes} bytes; ${JSON.stringify(await machine.space())}`,
    );
    throw error;
  };
  await history.begin(() => machine.pause()).catch(explain);
  const fills: number[] = [];
  const indexSizes: number[] = [];
  for (let round = 0; round < rounds; round++) {
    history.capacityBytes = await capacityBytes(disks);
    if (deaths.includes(round)) {
      await machine.killDisk(deaths.indexOf(round));
      // The users see that the pool has shrunk, and delete data.
      history.capacityBytes -= usableBytes / machine.disks;
      await history.makeRoom(0);
      disks--;
    } else {
      await machine.rotSectors(deaths.length + (round % (machine.disks - deaths.length)));
    }
    const endBytes = model.writtenBytes + firstBytes;
    while (model.writtenBytes < endBytes) {
      await history.step().catch(explain);
      await machine.pause();
      fills.push(history.fill);
    }
    await history.verify();
    await machine.repaired();
    const { use } = await machine.space();
    const indexSize = await machine.indexSize();
    indexSizes.push(indexSize / model.usedBytes);
    t.comment(`round ${round}: ${model.usedBytes} bytes of data, an index of ${indexSize}; ${JSON.stringify(use)}`);
    const accounted = (use.live_bytes + use.history_bytes) / model.usedBytes;
    t.ok(
      accounted > 0.93 && accounted < 1.07,
      `round ${round}: the status accounts for ${accounted.toFixed(3)} of the model's data`,
    );
  }
  const inBand = fills.filter((fill) => fill >= 0.85 && fill <= 0.9).length / fills.length;
  t.ok(inBand > 0.95, `the pool was 85 to 90 % full after ${(100 * inBand).toFixed(1)} % of the steps`);
  const growth = Math.max(...indexSizes.slice(rounds / 2)) / Math.max(...indexSizes.slice(0, rounds / 2));
  t.ok(
    growth < 1.3,
    `for each byte of data, the index was ${growth.toFixed(2)} times as large in the second half as in the first`,
  );
}

/**
 * Gives a voter a usable durable replica: when it is brought up, and when a verification found the replica of an online
 * voter damaged. Every copy is verified before it takes a replica's place, so damage is never spread (I6).
 */
import { OperatingError } from '../../../base/errors.js';
import type { LogHistory } from './history.js';
import type { ReplicaHolder } from './replica-holder.js';
import type { LogPoint, ReplicaSource, WorkingReplica } from '../api/state-machine.js';

/** What a durable replica can be repaired from. */
export interface RepairSources {
  readonly history: LogHistory;
  readonly working: WorkingReplica;
  /** The most advanced replica of another voter. */
  readonly best: () => ReplicaHolder | undefined;
  /** Resolves when the file data of all entries up to this position is synced. */
  readonly dataSynced: (position: number) => Promise<void>;
  /** Announces a copy. The logs must keep the entries after this position. */
  readonly copying: (from: string, position: number) => void;
}

/**
 * Ensures that the holder's replica is on the history and, if possible, at or after position `oldest`. In order of
 * preference, it is rebuilt from another voter's replica, from the logs alone, or from the working replica.
 * @throws OperatingError EIO if there is no source.
 */
export async function makeUsable(holder: ReplicaHolder, oldest: number, sources: RepairSources): Promise<LogPoint> {
  const { history, working, copying, dataSynced } = sources;
  const usable = (point: LogPoint | undefined): point is LogPoint =>
    point !== undefined && history.holds(point) && history.reaches(point.position);
  const own = holder.point;
  if (usable(own) && own.position >= oldest) return own;
  const best = sources.best();
  if (best !== undefined && (!usable(own) || (best.point?.position ?? 0) > own.position)) {
    copying("another voter's replica", best.point?.position ?? 0);
    await holder.copyFrom(best);
  } else if (!usable(own)) {
    const { point } = working;
    if (history.reaches(0)) {
      await holder.replica.reset();
    } else if (usable(point)) {
      copying('the working replica', point.position);
      await working.lendCopy(async (copy) => {
        await dataSynced(copy.point.position);
        await holder.run(() => holder.replica.rebuildFrom(copy));
      });
    } else {
      throw new OperatingError('EIO', 'there is no replica to copy, and the logs are too short to rebuild one');
    }
  }
  const point = holder.point;
  if (!usable(point)) throw new OperatingError('EIO', 'its replica could not be repaired');
  return point;
}

/**
 * Replaces the replica of an online voter. The old replica receives entries until the copy is ready, so commits wait
 * only for the swap.
 * @param mayInstall rejects if a replica at this point must not be installed
 */
export async function replaceReplica(
  holder: ReplicaHolder,
  source: ReplicaSource,
  mayInstall: (point: LogPoint) => Promise<void>,
): Promise<void> {
  const copy = await holder.replica.prepareCopy(source);
  await holder.run(async () => {
    await mayInstall(copy.point);
    await copy.install();
  });
}

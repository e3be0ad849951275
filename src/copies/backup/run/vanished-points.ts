/**
 * Notices that something else has removed points from a destination. What is left there may be a valid, earlier
 * history, so only the pool can know: it remembers the times of the points that it has last seen.
 */
import type { Backup, BackupRecord } from '../common/definitions.js';
import type { PointReport } from '../common/results.js';
import type { BackupContext } from '../common/backup-context.js';
import type { BackupDestination } from '../destinations/destination.js';
import { ignoreUntilRetry } from '../../../base/expected-errors.js';

/** The points whose times a backup remembers, in the same row. */
const KNOWN_POINTS_MAX = 1000;

/** Returns how many of the known points are not among these. Two points may have the same time. */
export function countVanished({ knownPoints, lastState }: Backup, points: readonly PointReport[]): number {
  // A release that kept no list has at least made one point.
  if (knownPoints === undefined) return lastState !== undefined && points.length === 0 ? 1 : 0;
  const missing = new Map<number, number>();
  for (const at of knownPoints) missing.set(at, (missing.get(at) ?? 0) + 1);
  for (const { at } of points) missing.set(at, (missing.get(at) ?? 0) - 1);
  return [...missing.values()].reduce((sum, count) => sum + Math.max(0, count), 0);
}

function hasNewPoint(known: readonly number[], points: readonly PointReport[]): boolean {
  const newest = known.at(-1) ?? 0;
  // The newest known point may have expired when the next one arrived.
  if (points.some(({ at }) => at > newest)) return true;
  return points.filter(({ at }) => at === newest).length > known.filter((at) => at === newest).length;
}

/** Of a very long history, the oldest and the newest points are remembered. */
function timesOf(points: readonly PointReport[]): number[] {
  const times = points.map(({ at }) => at);
  times.splice(KNOWN_POINTS_MAX / 2, Math.max(0, times.length - KNOWN_POINTS_MAX));
  return times;
}

export class KnownPoints {
  constructor(
    private readonly backupContext: BackupContext,
    private readonly record: BackupRecord,
    private readonly destination: Pick<BackupDestination, 'points' | 'expiresOnArrival'>,
  ) {}

  /** Records the points that have vanished since the last look, until the operator confirms that. */
  async compare(): Promise<void> {
    const { backup } = this.record;
    const points = await this.destination.points();
    const vanished = countVanished(backup, points);
    if (vanished === 0) return;
    if (this.destination.expiresOnArrival && hasNewPoint(backup.knownPoints ?? [], points)) return;
    const count = (backup.vanishedPoints?.count ?? 0) + vanished;
    const vanishedPoints = { at: this.backupContext.clock.now().seconds, count };
    await this.record.update({ knownPoints: timesOf(points), vanishedPoints });
  }

  /** Runs work that may remove points, and looks at them afterwards. A crash in between must raise no alert. */
  async whileRemoving<T>(work: () => Promise<T>): Promise<T> {
    await this.compare();
    await this.record.update({ knownPoints: [] });
    const result = await work().catch(async (thrown: unknown) => {
      await this.#remember().catch(ignoreUntilRetry);
      throw thrown;
    });
    await this.#remember();
    return result;
  }

  async #remember(): Promise<void> {
    const points = await this.destination.points();
    await this.record.update({ knownPoints: timesOf(points) });
  }
}

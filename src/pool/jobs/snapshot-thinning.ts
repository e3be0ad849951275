/**
 * The rules that choose the snapshots that give way to a budget. These are pure functions, and all lists of snapshots
 * are in order of creation.
 *
 * Data that several snapshots show is freed by none of them alone. The rules therefore work on the lifetimes of data,
 * and choose a sequence of adjacent snapshots.
 */
import { partitionPoint } from '../../base/data/sorted.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import {
  COVERAGE_AGE_MIN_SECONDS,
  REWRITE_GUARD_SECONDS,
  REWRITE_PAUSE_SECONDS,
  REWRITE_SHARE,
  REWRITE_WINDOWS_SECONDS,
} from '../limits.js';
import { activePeriods, findExpiredSnapshots, NO_SCHEDULE, type Schedule } from './snapshot-schedule.js';

type Dated = Pick<Snapshot, 'id' | 'created' | 'scheduled' | 'heldUntilSeconds'>;

/** Data that the snapshots with ids from `firstId` to `lastId` show, and the live tree does not. */
export interface Lifetime {
  readonly firstId: number;
  readonly lastId: number;
  /** The size of the data as users see it. */
  readonly bytes: number;
  /** The space that is freed once all those snapshots are gone. */
  readonly freedBytes: number;
  /** Undefined for data that lies in the index. */
  readonly storageClass: number | undefined;
}

/** Returns the ids of the scheduled snapshots that are neither held nor the newest of a kind of period. */
export function dispensable(schedule: Schedule, snapshots: readonly Dated[], nowSeconds: number): Set<number> {
  const newestOfEach = { ...NO_SCHEDULE };
  for (const period of activePeriods(schedule)) newestOfEach[period] = 1;
  const ids = new Set(findExpiredSnapshots(newestOfEach, snapshots, nowSeconds).map(({ id }) => id));
  ids.delete(snapshots.findLast(({ scheduled }) => scheduled)?.id ?? 0);
  return ids;
}

interface Placed extends Lifetime {
  /** The positions of the first and the last snapshot that show the data. */
  readonly first: number;
  readonly last: number;
}

function placed(snapshots: readonly Dated[], lifetimes: readonly Lifetime[]): Placed[] {
  const countBelow = (id: number): number => partitionPoint(snapshots.length, (at) => (snapshots[at]?.id ?? 0) < id);
  const all = lifetimes.map((each) => ({
    ...each,
    first: countBelow(each.firstId),
    last: countBelow(each.lastId + 1) - 1,
  }));
  return all.filter(({ first, last }) => first <= last);
}

/**
 * Returns the ids of the snapshots that show the state before a sudden rewrite: a large share of their data was
 * replaced or deleted within a short time. Of a close series of such snapshots it is the oldest recent one, because the
 * later ones may show the damage. A later one counts too if it is twice as large, because the earlier then lacks most
 * of its files.
 * @param sizeOf returns the size of all files in a snapshot
 */
export function beforeRewrites(
  snapshots: readonly Dated[],
  lifetimes: readonly Lifetime[],
  sizeOf: (id: number) => number,
  nowSeconds: number,
): Set<number> {
  const data = placed(snapshots, lifetimes);
  // A snapshot is the latest one until the next is taken, and its data was replaced by then.
  const endOf = (at: number): number => snapshots[at + 1]?.created.seconds ?? nowSeconds;
  const isRewritten = ({ id }: Dated, at: number, windowSeconds: number): boolean => {
    let replacedBytes = 0;
    for (const { first, last, bytes } of data) {
      if (first <= at && at <= last && endOf(last) - endOf(at) <= windowSeconds) replacedBytes += bytes;
    }
    return replacedBytes > REWRITE_SHARE * sizeOf(id);
  };
  const isRecent = (at: number): boolean => nowSeconds - endOf(at) < REWRITE_GUARD_SECONDS;

  const guarded = new Set<number>();
  for (const windowSeconds of REWRITE_WINDOWS_SECONDS) {
    let guardedBytes = 0;
    let previousSeconds = -Infinity;
    for (const [at, snapshot] of snapshots.entries()) {
      if (!isRecent(at) || !isRewritten(snapshot, at, windowSeconds)) continue;
      const isSeparate = snapshot.created.seconds - previousSeconds > Math.max(windowSeconds, REWRITE_PAUSE_SECONDS);
      previousSeconds = snapshot.created.seconds;
      if (!isSeparate && sizeOf(snapshot.id) < 2 * guardedBytes) continue;
      guarded.add(snapshot.id);
      guardedBytes = Math.max(1, sizeOf(snapshot.id));
    }
  }
  return guarded;
}

/**
 * Returns the coverage of each snapshot: the time until the next one, relative to its age. An hour of today thus counts
 * about as much as a day of the last month.
 */
function coverages(snapshots: readonly Dated[], nowSeconds: number): number[] {
  return snapshots.map(({ created }, at) => {
    const endSeconds = snapshots[at + 1]?.created.seconds ?? nowSeconds;
    // A clock that was wrong can give a snapshot a later time than its successor, or than the present.
    const spanSeconds = Math.max(1, endSeconds - created.seconds);
    const ageSeconds = Math.max(0, nowSeconds - endSeconds) + COVERAGE_AGE_MIN_SECONDS;
    return Math.log1p(spanSeconds / ageSeconds);
  });
}

/** A plan of which snapshots to delete next, and of what that frees. */
export interface Thinning<T> {
  /** The adjacent snapshots that free the most for their coverage. It is empty if no snapshots free anything. */
  readonly next: readonly T[];
  readonly nextBytes: number;
  /** What all snapshots that may go would free together. */
  readonly totalBytes: number;
}

/**
 * Chooses the snapshots to delete next.
 * @param mayGo the ids of the snapshots that nothing protects
 */
export function planThinning<T extends Dated>(
  snapshots: readonly T[],
  mayGo: ReadonlySet<number>,
  lifetimes: readonly Lifetime[],
  nowSeconds: number,
): Thinning<T> {
  const coverage = coverages(snapshots, nowSeconds);
  const endingAt = snapshots.map((): Placed[] => []);
  for (const each of placed(snapshots, lifetimes)) endingAt[each.last]?.push(each);

  /** By its first position, what the data frees that ends at or before `last`. */
  const freedFrom = snapshots.map(() => 0);
  let best = { first: 0, last: -1, bytes: 0, worth: 0 };
  let totalBytes = 0;
  let earliest = 0;
  for (const [last, { id }] of snapshots.entries()) {
    if (!mayGo.has(id)) earliest = last + 1;
    const freeable = (endingAt[last] ?? []).filter(({ first }) => first >= earliest);
    if (freeable.length === 0) continue;
    for (const { first, freedBytes } of freeable) {
      freedFrom[first] = (freedFrom[first] ?? 0) + freedBytes;
      totalBytes += freedBytes;
    }
    let bytes = 0;
    let loss = 0;
    for (let first = last; first >= earliest; first--) {
      bytes += freedFrom[first] ?? 0;
      loss += coverage[first] ?? 0;
      if (bytes / loss > best.worth) best = { first, last, bytes, worth: bytes / loss };
    }
  }
  return { next: snapshots.slice(best.first, best.last + 1), nextBytes: best.bytes, totalBytes };
}

/**
 * The rules that choose the snapshots that give way to a budget. These are pure functions, and all lists of snapshots
 * are in order of creation.
 *
 * Data that several snapshots show is freed by none of them alone. The rules therefore work on the lifetimes of data,
 * and choose a sequence of adjacent snapshots.
 */
import { partitionPoint } from '../../base/data/sorted.js';
import { DAY_SECONDS } from '../../base/limits.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';

/** The coverage of a snapshot is relative to its age plus this, so that the latest minutes do not outweigh the rest. */
const COVERAGE_AGE_MIN_SECONDS = 3600;
/** Unless the snapshots that may go hold this share of the excess, other data is the cause, and they stay. */
const EXCESS_SHARE_MIN = 0.5;

type Dated = Pick<Snapshot, 'id' | 'created' | 'scheduled' | 'heldUntilSeconds'>;

/** Data that the snapshots with ids from `firstId` to `lastId` show, and the live tree does not. */
export interface Lifetime {
  readonly firstId: number;
  readonly lastId: number;
  /** The space that is freed once all those snapshots are gone. */
  readonly freedBytes: number;
}

/**
 * Returns the ids of the scheduled snapshots that are not held, and older than `days` without being the newest such.
 */
export function dispensable(snapshots: readonly Dated[], days: number, nowSeconds: number): Set<number> {
  const own = snapshots.filter(({ scheduled }) => scheduled);
  // A snapshot that follows a recent one is recent too, whatever a wrong clock has shown.
  const firstRecent = own.findIndex(({ created }) => created.seconds >= nowSeconds - days * DAY_SECONDS);
  const older = firstRecent < 0 ? own : own.slice(0, firstRecent);
  const unheld = older.slice(0, -1).filter(({ heldUntilSeconds }) => heldUntilSeconds <= nowSeconds);
  return new Set(unheld.map(({ id }) => id));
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
interface Thinning<T> {
  /** The adjacent snapshots that free the most for their coverage. It is empty if no snapshots free anything. */
  readonly next: readonly T[];
  readonly nextBytes: number;
  /** What all snapshots that may go would free together. */
  readonly totalBytes: number;
}

/** Chooses the snapshots to delete next. */
function planThinning<T extends Dated>(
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

/**
 * Returns the snapshots that free `excessBytes` with the least loss, in the order in which to delete them.
 * @param mayGo the ids of the snapshots that nothing protects
 */
export function chooseThinning<T extends Dated>(
  snapshots: readonly T[],
  mayGo: ReadonlySet<number>,
  lifetimes: readonly Lifetime[],
  excessBytes: number,
  nowSeconds: number,
): T[] {
  const chosen = new Set<T>();
  let freedBytes = 0;
  while (freedBytes < excessBytes) {
    const left = snapshots.filter((snapshot) => !chosen.has(snapshot));
    const { next, nextBytes, totalBytes } = planThinning(left, mayGo, lifetimes, nowSeconds);
    if (next.length === 0 || freedBytes + totalBytes < EXCESS_SHARE_MIN * excessBytes) break;
    for (const snapshot of next) chosen.add(snapshot);
    freedBytes += nextBytes;
  }
  return [...chosen];
}

/**
 * Chooses the points from which a cluster is restored, and decides which keys each supplies. The partitions take their
 * points at different moments, so a key that moved meanwhile can be in two of them, or in none. The newest point that
 * owned a key supplies it.
 */
import { ALL_KEYS, type KeySpan, otherSpans } from '../../../../base/data/bucket-layout.js';
import { isErrno, refuse } from '../../../../base/errors.js';
import { ignoreAbsent } from '../../../../base/expected-errors.js';
import { formatMoment } from '../../../../base/values/moment.js';
import { type Carried, parseDefinitions } from '../../common/carried-definitions.js';
import { listPointCandidates, pickPoint, type PointChoice, vetPoint, withDamage } from '../points/choose-point.js';
import type { PointList } from '../points/list-points.js';
import type { BackupDestination } from '../../destinations/destination.js';
import type { PointReport } from '../../common/results.js';
import { commonSpans, type PartRecord, formatKeySpan } from '../../common/part-record.js';
import { PARTITIONS_MAX } from '../../../../pool/config/limits.js';

/** Connects to the backup of a partition. A connection serves one download. */
export type OpenPart = (partition: number) => Promise<BackupDestination>;

/** A point of one partition, with what it records about the cluster. */
export interface PartitionPoint {
  readonly partition: number;
  readonly point: PointReport;
  readonly carried: Carried;
  readonly record: PartRecord;
}

/** The keys of a bucket that one point supplies. */
export interface Share {
  readonly bucket: string;
  readonly source: PartitionPoint;
  /** The path of the bucket's directory in the point. */
  readonly path: readonly string[];
  readonly spans: readonly KeySpan[];
}

/** The points from which a cluster is restored, and the keys that each supplies. */
export interface Parts {
  /** The point of the partition to which the choice refers. */
  readonly point: PointReport;
  /** One for each partition, in their order. */
  readonly newest: readonly PartitionPoint[];
  /** By the names of the buckets. The shares of a bucket do not overlap. */
  readonly shares: ReadonlyMap<string, readonly Share[]>;
  readonly notes: readonly string[];
  /** Names what the cluster had, but no point. */
  readonly lacking: readonly string[];
}

/** A restore names the times of points that are further apart, because a partition may have missed runs. */
const POINTS_APART_SECONDS = 60;

/** The errors that mean that an address has no backup. */
const ABSENT = ['ENOENT', 'ENXIO'] as const;

/** Opens the backup of a partition, calls `use` with it, and closes it. */
export async function withPart<T>(
  open: OpenPart,
  partition: number,
  use: (destination: BackupDestination) => Promise<T>,
): Promise<T> {
  const destination = await open(partition);
  return use(destination).finally(() => destination.close());
}

function ifAbsent<T>(fallback: T): (thrown: unknown) => T {
  return (thrown) => {
    if (!ABSENT.some((code) => isErrno(thrown, code))) throw thrown;
    return fallback;
  };
}

/** Returns the points of a partition's backup, or none if that backup does not exist. */
export function pointsOfPart(open: OpenPart, partition: number): Promise<PointReport[]> {
  return withPart(open, partition, (destination) => destination.points()).catch(ifAbsent([]));
}

function listOfPart(open: OpenPart, partition: number, choice: PointChoice): Promise<PointList> {
  const listing = withPart(open, partition, (destination) => listPointCandidates(destination, choice));
  return listing.catch(ifAbsent({ points: [], unreadable: [], isMirror: false }));
}

/**
 * Tells whether a directory of another pool holds the backup of a cluster. Its own points do not show that, because
 * each snapshot of that pool is one.
 */
export async function holdsCluster(open: OpenPart): Promise<boolean> {
  const download = await withPart(open, 0, async (destination) => {
    const newest = (await destination.points()).at(-1);
    return newest && destination.download(newest, [], false);
  }).catch(ignoreAbsent);
  return parseDefinitions(download?.definitions?.toString())?.cluster !== undefined;
}

async function sourceOf(open: OpenPart, partition: number, point: PointReport): Promise<PartitionPoint> {
  const { definitions } = await withPart(open, partition, (destination) => destination.download(point, [], false));
  const carried = parseDefinitions(definitions?.toString());
  if (carried?.cluster === undefined) {
    refuse(
      'EBADMSG',
      `point ${point.point} of partition ${partition} has no readable record of its buckets`,
      'Choose an earlier time with --at, or restore each partition from its own address, ' +
        `which ends in /partition-${partition}.`,
    );
  }
  return { partition, point, carried, record: carried.cluster };
}

/** Returns the point of a partition that goes with `anchor`, or undefined if the same cluster has made none. */
async function matchingSource(
  open: OpenPart,
  partition: number,
  list: PointList,
  { at = Infinity, point }: PointChoice,
  anchor: PartitionPoint,
): Promise<PartitionPoint | undefined> {
  if (partition === anchor.partition) return anchor;
  const distance = (each: PointReport): number => Math.abs(each.at - anchor.point.at);
  // A run reaches the partitions in their order, which decides between two points that are equally near.
  const points = list.points.filter((each) => each.at <= at);
  const tried = new Set<PointReport['pool']>();
  const inRunOrder = partition > anchor.partition ? points.toReversed() : points;
  const byDistance = inRunOrder.sort((a, b) => distance(a) - distance(b));
  for (const nearest of byDistance) {
    if (tried.has(nearest.pool)) continue;
    tried.add(nearest.pool);
    const choice = point === undefined ? { at, source: nearest.pool ?? undefined } : { point: nearest.point };
    const { point: chosen } = pickPoint(list, choice);
    const source = await sourceOf(open, partition, chosen);
    if (source.record.id === anchor.record.id) return source;
  }
  return undefined;
}

const namesOf = ({ record }: PartitionPoint): string[] => [
  ...record.buckets.map(({ name }) => name),
  ...record.elsewhere,
];
const newestFirst = (a: PartitionPoint, b: PartitionPoint): number => b.point.at - a.point.at;

class Shares {
  readonly all = new Map<string, Share[]>();

  /** Returns the keys of a bucket that no point supplies yet. */
  gaps(bucket: string): KeySpan[] {
    return otherSpans(this.all.get(bucket)?.flatMap(({ spans }) => spans) ?? []);
  }

  /** Gives a point the keys that no earlier call has assigned. */
  take(source: PartitionPoint, isWanted: (bucket: string) => boolean): Share[] {
    return source.record.buckets.flatMap(({ name: bucket, path, spans: owned = [ALL_KEYS] }) => {
      const share = { bucket, source, path, spans: isWanted(bucket) ? commonSpans(owned, this.gaps(bucket)) : [] };
      if (share.spans.length === 0) return [];
      this.all.set(bucket, [...(this.all.get(bucket) ?? []), share]);
      return share;
    });
  }
}

/**
 * A key that is in no newest point has left its partition since the oldest of them, so only the points from then on can
 * have it.
 */
async function earlierPoints(
  open: OpenPart,
  newest: readonly PartitionPoint[],
): Promise<{ partition: number; point: PointReport }[]> {
  const since = Math.min(...newest.map(({ point }) => point.at));
  const found = [];
  for (const { partition, point: last } of newest) {
    const all = await pointsOfPart(open, partition);
    const own = all.filter(({ pool }) => pool === null || pool === last.pool);
    const lastIndex = own.findIndex(({ point }) => point === last.point);
    const before = own.slice(0, Math.max(0, lastIndex));
    const firstIndex = before.findLastIndex(({ at }) => at < since);
    const candidates = before.slice(Math.max(0, firstIndex));
    for (const point of candidates.reverse()) found.push({ partition, point });
  }
  return found.sort((a, b) => b.point.at - a.point.at);
}

/**
 * Chooses a point of each partition, to go with the point that `choice` selects.
 * @param own the partition to whose points `choice` refers
 */
export async function chooseParts(open: OpenPart, own: number, choice: PointChoice): Promise<Parts> {
  const ownList = await withPart(open, own, (destination) => listPointCandidates(destination, choice));
  const { point: chosen, history } = pickPoint(ownList, choice);
  const first = await sourceOf(open, own, chosen);
  const newest = new Array<PartitionPoint>();
  const notes = new Array<string>();
  const lacking = new Array<string>();
  const shares = new Shares();
  const absent: number[] = [];
  const otherPoints: (readonly PointReport[])[] = [];
  for (let partition = 0; partition < PARTITIONS_MAX; partition++) {
    const list = partition === own ? ownList : await listOfPart(open, partition, choice);
    const source = await matchingSource(open, partition, list, choice, first);
    if (source !== undefined) {
      newest.push(source);
      if (partition !== own) otherPoints.push(list.points);
    } else if (partition === 0) {
      refuse(
        'ENOENT',
        'the backup has no such point of partition 0',
        'Restore each other partition from its own address, which ends in /partition-N.',
      );
    } else if ([first, ...newest].some(({ record }) => partition < record.partitions)) {
      absent.push(partition);
    } else {
      break;
    }
  }

  const othersChosen = newest.filter((source) => source !== first).map(({ point }) => point);
  const states = clusterHistory(withDamage(history, choice.damaged), otherPoints, othersChosen);
  notes.push(...vetPoint(states, choice));

  lacking.push(...absent.map((partition) => `(partition ${partition}, which has no point in time)`));
  const byTime = newest.toSorted(newestFirst);
  for (const source of byTime) shares.take(source, () => true);
  const latest = byTime[0] ?? first;
  const oldest = byTime.at(-1) ?? first;
  if (latest.point.at - oldest.point.at > POINTS_APART_SECONDS) {
    notes.push(
      `Partition ${oldest.partition} has the state of ${formatMoment(oldest.point.at * 1000)}, ` +
        `and partition ${latest.partition} that of ${formatMoment(latest.point.at * 1000)}.`,
    );
  }

  const wanted = new Set([...shares.all.keys(), ...namesOf(latest)]);
  const incomplete = (): string[] => [...wanted].filter((bucket) => shares.gaps(bucket).length > 0);
  const earlier = incomplete().length === 0 ? [] : await earlierPoints(open, newest);
  for (const { partition, point } of earlier) {
    if (incomplete().length === 0) break;
    const source = await sourceOf(open, partition, point);
    const taken = shares.take(source, (name) => wanted.has(name));
    for (const { bucket, spans } of taken) {
      const keys = spans.map(formatKeySpan).join(' and ');
      const moment = formatMoment(point.at * 1000);
      notes.push(`The bucket "${bucket}" moved during the backup, so ${keys} have the state of ${moment}.`);
    }
  }

  const known = new Set(namesOf(oldest));
  for (const bucket of incomplete()) {
    if (shares.all.has(bucket) || known.has(bucket)) {
      lacking.push(...shares.gaps(bucket).map((gap) => `(${formatKeySpan(gap)} of the bucket "${bucket}")`));
    } else {
      notes.push(`The bucket "${bucket}" is left out, because it is newer than the point of its partition.`);
    }
  }
  return { point: chosen, newest, shares: shares.all, notes, lacking };
}

function nearestTo({ at }: PointReport, points: readonly PointReport[]): PointReport | undefined {
  let nearest: PointReport | undefined;
  for (const point of points) {
    if (nearest === undefined || Math.abs(point.at - at) <= Math.abs(nearest.at - at)) nearest = point;
  }
  return nearest;
}

/** The result has the name and the time of `own`. The partitions have their top directory in common. */
function together(own: PointReport, others: readonly PointReport[]): PointReport {
  let { files, bytes } = own;
  for (const other of others) {
    files = files === null || other.files === null ? null : files + other.files - 1;
    bytes = bytes === null || other.bytes === null ? null : bytes + other.bytes;
  }
  const marks = [own, ...others].flatMap(({ unconfirmed_since: since }) => since ?? []);
  return { ...own, files, bytes, ...(marks.length > 0 && { unconfirmed_since: Math.min(...marks) }) };
}

/**
 * Returns the state that each point of one partition stands for, oldest first. One partition alone may be empty, or
 * shrink because its buckets have moved.
 * @param history the points of that partition, which end with the chosen one
 * @param others all points of each other partition
 * @param chosen the points of the other partitions that go with the chosen one
 */
export function clusterHistory(
  history: readonly PointReport[],
  others: readonly (readonly PointReport[])[],
  chosen: readonly PointReport[],
): PointReport[] {
  const nearest = (own: PointReport): PointReport[] => others.flatMap((points) => nearestTo(own, points) ?? []);
  const states = history.map((own) => together(own, nearest(own)));
  const last = history.at(-1);
  if (last === undefined) return states;
  // Another partition may have made points since. The name of the chosen point then stands for an earlier state.
  const chosenStates = chosen.map(({ state }) => state);
  const isSame = nearest(last).every(({ state }) => chosenStates.includes(state));
  return [...(isSame ? states.slice(0, -1) : states), together(last, chosen)];
}

/**
 * Chooses the point in time that a restore, an extraction or a listing takes. Where the choice could surprise the
 * operator, it asks for one instead.
 *
 * A choice has two steps. `pickPoint` finds the point that the options lead to. `vetPoint` then doubts one that is
 * empty, marked or far smaller than those before it:
 *
 *     the operator has named    a doubtful point is
 *     the point                 taken
 *     a time                    taken, with a note
 *     neither                   refused with the candidates, or taken with a note if there is no other
 */
import { refuse } from '../../../../base/errors.js';
import { DAY_SECONDS, MiB, KiB } from '../../../../base/limits.js';
import { plural } from '../../../../base/plural.js';
import { formatMoment } from '../../../../base/values/moment.js';
import { formatBytes } from '../../../../base/values/size.js';
import type { PointReport } from '../../common/results.js';
import type { BackupDestination } from '../../destinations/destination.js';
import { listPoints, type PointList } from './list-points.js';

/**
 * A point is far smaller than another if it has under half of its files or bytes, or under a tenth of its bytes. The
 * least losses keep small trees quiet. A size that has lasted for `lastsSeconds` is taken to be meant.
 */
const FAR_SMALLER = {
  halfFilesMin: 10,
  halfBytesMin: 1024 * MiB,
  tenthBytesMin: 64 * KiB,
  lastsSeconds: 30 * DAY_SECONDS,
} as const;
/** A refusal describes this many pools, each by this many digits of its id. */
const POOLS_SHOWN = 8;
const ID_DIGITS = 8;
const LIST_HINT = '"ostraka backup list --from ADDRESS" shows the points.';

/** What a pool knows of its own backup. */
export interface OwnBackup {
  readonly pool: string;
  /** The state that it has copied last. */
  readonly lastState?: string | undefined;
}

/** The options with which the operator selects a point. */
export interface PointChoice {
  /** The newest point that is not later is taken. Infinity asks for the newest, whatever it holds. */
  readonly at?: number | undefined;
  readonly point?: string | undefined;
  /** The start of the id of the pool that wrote the point. */
  readonly source?: string | undefined;
  /** The backup of this pool that the operator has named, if any. Its pool is the default of `source`. */
  readonly own?: OwnBackup | undefined;
  /** The points that a check has found incomplete. */
  readonly damaged?: readonly string[] | undefined;
}

/** The point that a choice leads to, before `vetPoint` has judged it. */
export interface Picked {
  readonly point: PointReport;
  /** The points with which it is compared, oldest first. It is the last of them. */
  readonly history: readonly PointReport[];
}

interface Doubt {
  readonly kind: NonNullable<PointReport['doubt']>;
  /** An earlier point that has what this one lacks. */
  readonly fuller?: PointReport | undefined;
}

const DOUBT_TEXTS: Readonly<Record<Doubt['kind'], string>> = {
  empty: 'is empty',
  damaged: 'is damaged',
  unconfirmed: 'was made after most files had vanished or changed',
  smaller: 'is far smaller than an earlier one',
};

/** Returns the first digits of a pool's id, as messages show them. */
export const shortId = (pool: string): string => pool.slice(0, ID_DIGITS);

/** Whether a point is known to hold no files. The top directory counts as a file. */
export const isEmpty = ({ files }: PointReport): boolean => typeof files === 'number' && files <= 1;

const isMarked = ({ unconfirmed_since: since }: PointReport): boolean => since !== undefined;

/** Gives the size, as far as it is known, and the time. */
export function formatRestorePoint(point: PointReport): string {
  const { at, files, bytes } = point;
  const moment = formatMoment(at * 1000);
  if (isEmpty(point)) return `empty on ${moment}`;
  if (files === null || bytes === null) return `the state of ${moment}`;
  return `${plural(files, 'file')}, ${formatBytes(bytes)} on ${moment}`;
}

/** A point whose pool is not known may be of any. */
const isOf = ({ pool }: PointReport, source: string): boolean => pool?.startsWith(source.toLowerCase()) ?? true;

/** Returns the newest point of each history that the points belong to. */
function newestOfEach({ points, identities }: PointList): PointReport[] {
  const found: PointReport[] = [];
  const seen = new Set<string>();
  for (const point of points.toReversed()) {
    const { pool } = point;
    const identity = identities?.get(point.point);
    if (typeof pool !== 'string') continue;
    const names = identity === undefined ? [pool] : [pool, identity];
    if (!names.some((name) => seen.has(name))) found.unshift(point);
    for (const name of names) seen.add(name);
  }
  return found;
}

function askForSource(list: PointList, what: string): never {
  const newest = newestOfEach(list).slice(-POOLS_SHOWN);
  const choices = newest.map((point) => `--source ${shortId(point.pool ?? '')} (${formatRestorePoint(point)})`);
  return refuse('EINVAL', `the backup has ${what}`, `Choose with ${choices.join(' or ')}.`);
}

/** Returns the points among which a time chooses. */
function ofOnePool(list: PointList, { source, own }: PointChoice): readonly PointReport[] {
  const { points: all, isMirror, identities } = list;
  const wanted = source ?? own?.pool ?? '';
  const matching = all.filter((point) => isOf(point, wanted));
  if (isMirror && source === undefined) {
    // The pools that have taken a directory over from each other count as one.
    if (newestOfEach(list).length <= 1) return all;
    const newestOwn = matching.findLast(({ pool }) => pool === own?.pool);
    if (newestOwn === undefined) askForSource(list, 'points of several pools');
    const identity = identities?.get(newestOwn.point);
    const isSameTree = ({ point }: PointReport): boolean =>
      identity !== undefined && identities?.get(point) === identity;
    return all.filter((point) => isOf(point, wanted) || isSameTree(point));
  }
  if (matching.length === 0) askForSource(list, `only points of other pools than ${shortId(wanted)}`);
  if (newestOfEach({ ...list, points: matching }).length > 1) askForSource(list, 'points of several pools');
  return matching;
}

function refuseWrongDates(points: readonly PointReport[], chosen: PointReport): void {
  const earlier = points.slice(0, points.indexOf(chosen));
  if (!earlier.some((each) => each.at > chosen.at + DAY_SECONDS)) return;
  refuse(
    'EINVAL',
    'the dates of the points are out of order, because a clock was wrong',
    `Choose one with --point. ${LIST_HINT}`,
  );
}

function refuseLostPoint(
  list: PointList,
  points: readonly PointReport[],
  chosen: PointReport,
  { at = Infinity, source, own }: PointChoice,
): void {
  const next = Number(points[points.indexOf(chosen) + 1]?.point ?? Infinity);
  const isLater = (name: string): boolean => Number(name) > Number(chosen.point) && Number(name) < next;
  const expected = at === Infinity && source === undefined && !list.isMirror ? own?.lastState : undefined;
  const lacksLast = expected !== undefined && !list.points.some(({ state }) => state === expected);
  if (!lacksLast && !list.unreadable.some(isLater)) return;
  refuse(
    'EBADMSG',
    `the backup has lost a point that is later than the one of ${formatMoment(chosen.at * 1000)}`,
    `To restore the earlier state, add --point ${chosen.point}.`,
  );
}

/** Finds the point that a choice leads to, whatever it holds. */
export function pickPoint(list: PointList, choice: PointChoice): Picked {
  const { points: all, unreadable } = list;
  const { at = Infinity, point: name, source } = choice;
  if (unreadable.some((each) => each === name || all.length === 0)) {
    const lost = name ?? unreadable.join(', ');
    refuse('EBADMSG', `the record of the backup's point ${lost} is missing or damaged`, LIST_HINT);
  }

  if (all.length === 0) refuse('ENOENT', 'the backup has no point in time', 'Check the address.');
  if (name !== undefined) {
    const named = all.find((each) => each.point === name);
    if (named === undefined) refuse('ENOENT', `the backup has no point "${name}"`, LIST_HINT);
    return { point: named, history: [named] };
  }

  const points = ofOnePool(list, choice);
  const point = points.findLast((each) => each.at <= at);
  if (point === undefined) {
    const oldest = formatMoment((points[0]?.at ?? 0) * 1000);
    refuse(
      'ENOENT',
      `the backup has no point before ${formatMoment(at * 1000)}: its oldest is of ${oldest}`,
      LIST_HINT,
    );
  }
  if (at !== Infinity) refuseWrongDates(points, point);
  refuseLostPoint(list, points, point, choice);

  const own = points.slice(0, points.indexOf(point) + 1);
  const inherited = source === undefined ? all.slice(0, all.indexOf(own[0] ?? point)) : [];
  return { point, history: [...inherited, ...own] };
}

function isFarSmaller(point: PointReport, than: PointReport): boolean {
  if (point.files === null || point.bytes === null || than.files === null || than.bytes === null) return false;
  const lostFiles = than.files - point.files;
  const lostBytes = than.bytes - point.bytes;
  if (lostFiles > point.files && lostFiles >= FAR_SMALLER.halfFilesMin) return true;
  if (lostBytes > point.bytes && lostBytes >= FAR_SMALLER.halfBytesMin) return true;
  return than.bytes > 10 * point.bytes && lostBytes >= FAR_SMALLER.tenthBytesMin;
}

/**
 * Returns the last point that is far larger than the one at `index`. Small points in between hide nothing, until the
 * operator has confirmed the loss or it has lasted long.
 */
function largerBefore(history: readonly PointReport[], index: number, point: PointReport): PointReport | undefined {
  let successor = point;
  for (let at = index - 1; successor.at >= point.at - FAR_SMALLER.lastsSeconds; at--) {
    const earlier = history[at];
    if (earlier === undefined) break;
    if (isFarSmaller(point, earlier)) return earlier;
    const wasConfirmed = isMarked(earlier) && !isMarked(successor) && earlier.pool === successor.pool;
    if (wasConfirmed) break;
    successor = earlier;
  }
  return undefined;
}

function doubtAt(history: readonly PointReport[], index: number): Doubt | undefined {
  const point = history[index];
  if (point === undefined) return undefined;
  if (isEmpty(point)) return { kind: 'empty', fuller: history.findLast((each, at) => at < index && !isEmpty(each)) };
  const fuller = largerBefore(history, index, point);
  if (point.damaged === true) return { kind: 'damaged', fuller };
  if (isMarked(point)) return { kind: 'unconfirmed', fuller };
  return fuller && { kind: 'smaller', fuller };
}

/** Returns the points with the field `doubt`, for a list from which the operator chooses. @param points oldest first */
export function withDoubts(points: readonly PointReport[]): PointReport[] {
  return points.map((point, index) => {
    const doubt = doubtAt(points, index);
    return doubt === undefined ? point : { ...point, doubt: doubt.kind };
  });
}

/** Returns the points that the operator may mean in place of the doubtful last one, newest first. */
function candidatesIn(history: readonly PointReport[], { fuller }: Doubt): PointReport[] {
  const isSound = (_: PointReport, index: number): boolean => doubtAt(history, index) === undefined;
  const sound = history.findLast(isSound);
  // The change may have begun some points before the first mark.
  const since = history.at(-1)?.unconfirmed_since ?? Infinity;
  const unchanged = history.findLast((each, index) => each.at <= since && isSound(each, index));
  return history.filter((each) => [sound, unchanged, fuller].includes(each)).reverse();
}

/**
 * Judges the last point of a history. Returns the notes with which it is taken.
 * @throws OperatingError EINVAL if the operator must choose
 */
export function vetPoint(history: readonly PointReport[], choice: PointChoice): string[] {
  const point = history.at(-1);
  const doubt = doubtAt(history, history.length - 1);
  if (point === undefined || doubt === undefined || choice.point !== undefined) return [];

  const candidates = candidatesIn(history, doubt);
  const options = candidates.map((each) => {
    const whose = typeof each.pool === 'string' && each.pool !== point.pool ? `, of pool ${shortId(each.pool)}` : '';
    return `--point ${each.point} (${formatRestorePoint(each)}${whose})`;
  });
  const flaw = DOUBT_TEXTS[doubt.kind];
  if (candidates.length === 0) return [`Point ${point.point} ${flaw}, and the backup has no better one before it.`];
  const earlier = `For an earlier state, give ${options.join(' or ')}.`;
  if (choice.at !== undefined) return [`Point ${point.point} ${flaw}. ${earlier}`];
  return refuse(
    'EINVAL',
    `the newest point, ${point.point}, ${flaw}`,
    `${earlier} For the newest (${formatRestorePoint(point)}), give --at latest.`,
  );
}

/** Marks the named points as damaged. Only the pool knows of that damage, and the destination does not. */
export function withDamage(points: readonly PointReport[], damaged: readonly string[] = []): PointReport[] {
  return points.map((point) => (damaged.includes(point.point) ? { ...point, damaged: true } : point));
}

/** Lists as much as a choice needs. A point that is named needs no examination. */
export function listPointCandidates(destination: BackupDestination, { at, point }: PointChoice): Promise<PointList> {
  return listPoints(destination, point === undefined ? at : -Infinity);
}

/** Returns the point that a choice leads to, with notes for the operator, once `vetPoint` has accepted it. */
export async function choosePoint(
  destination: BackupDestination,
  choice: PointChoice,
): Promise<{ point: PointReport; notes: string[] }> {
  const { own, source } = choice;
  const list = await listPointCandidates(destination, choice);
  const { point, history } = pickPoint(list, choice);
  const notes = vetPoint(withDamage(history, choice.damaged), choice);
  if (point === list.points.at(-1) && (await destination.isWritable?.()) === true) {
    notes.push(
      `The directory on the other machine is no mirror, or was promoted, so point ${point.point} lacks what was ` +
        'changed there since. To get that too, take a snapshot there first, or fail back.',
    );
  }
  const isUnasked = own !== undefined && source === undefined && choice.point === undefined;
  if (isUnasked && !isOf(point, own.pool)) {
    notes.push(`Another pool, ${shortId(point.pool ?? '')}, has made point ${point.point}.`);
  }
  return { point, notes };
}

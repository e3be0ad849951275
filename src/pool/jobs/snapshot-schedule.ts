/**
 * The rules of a snapshot schedule: when a snapshot is due, and which ones it keeps. Periods are those of the calendar
 * in UTC, and a week starts on Monday.
 *
 * The schedule keeps the first snapshot of each of the last N periods that have one. "Last" refers to the order of
 * creation, and the present time plays no part. Neither downtime nor a wrong clock can therefore expire the history:
 * each new snapshot displaces at most one for each kind of period.
 *
 * A snapshot that stands for skipped ones counts with the time of the last of those (`SnapshotNotes.dated`). It is then
 * the first of every period that began meanwhile, and an idle time of any length counts as one period.
 */
import { refuse } from '../../base/errors.js';
import { DAY_SECONDS } from '../../base/limits.js';
import { DecodeError } from '../../base/data/bytes.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import { SCHEDULE_COUNT_MAX } from '../limits.js';

export const PERIODS = ['hourly', 'daily', 'weekly', 'monthly', 'yearly'] as const;
export type Period = (typeof PERIODS)[number];

/** How many periods of each kind keep a snapshot. A schedule of only zeros is off. */
export type Schedule = Readonly<Record<Period, number>>;

export type ScheduleChange = Readonly<Partial<Record<Period, number | undefined>>>;

export const NO_SCHEDULE: Schedule = { hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };

const HOUR_SECONDS = 3600;
/** 1 January 1970 was a Thursday. */
const DAYS_FROM_MONDAY = 3;

const dateOf = (seconds: number): Date => new Date(seconds * 1000);

/** Each function numbers the periods of one kind. */
const periodNumbers: Readonly<Record<Period, (seconds: number) => number>> = {
  hourly: (seconds) => Math.floor(seconds / HOUR_SECONDS),
  daily: (seconds) => Math.floor(seconds / DAY_SECONDS),
  weekly: (seconds) => Math.floor((seconds / DAY_SECONDS + DAYS_FROM_MONDAY) / 7),
  monthly: (seconds) => dateOf(seconds).getUTCFullYear() * 12 + dateOf(seconds).getUTCMonth(),
  yearly: (seconds) => dateOf(seconds).getUTCFullYear(),
};

export function activePeriods(schedule: Schedule): Period[] {
  return PERIODS.filter((period) => schedule[period] > 0);
}

/** Returns a schedule with the given counts replaced. @throws OperatingError EINVAL */
export function changedSchedule(present: Schedule, counts: ScheduleChange): Schedule {
  const next = { ...NO_SCHEDULE };
  for (const period of PERIODS) next[period] = counts[period] ?? present[period];
  if (PERIODS.reduce((sum, period) => sum + next[period], 0) > SCHEDULE_COUNT_MAX) {
    refuse('EINVAL', `the counts of a schedule may add up to at most ${SCHEDULE_COUNT_MAX}`);
  }
  return next;
}

/** Returns the stored form: "hourly=24 daily=30". */
export function formatSchedule(schedule: Schedule): string {
  return activePeriods(schedule)
    .map((period) => `${period}=${schedule[period]}`)
    .join(' ');
}

/** Parses the stored form that `formatSchedule` returns. @throws DecodeError */
export function parseSchedule(text: string): Schedule {
  const schedule = { ...NO_SCHEDULE };
  if (text === '') return schedule;
  for (const word of text.split(' ')) {
    const [, name, count] = /^(\w+)=(\d{1,9})$/.exec(word) ?? [];
    const period = PERIODS.find((each) => each === name);
    if (period === undefined) throw new DecodeError('the stored schedule is damaged, or a newer release wrote it');
    schedule[period] = Number(count);
  }
  return schedule;
}

/**
 * Returns the time as a name that sorts well and that Samba's `shadow:format = %Y-%m-%dT%H-%M-%SZ` parses. Windows
 * forbids colons.
 * @param isTaken a taken name gets a number
 */
export function timeName(seconds: number, isTaken: (name: string) => boolean): string {
  const name = `${dateOf(seconds).toISOString().slice(0, -5).replaceAll(':', '-')}Z`;
  let free = name;
  for (let number = 2; isTaken(free); number++) free = `${name}-${number}`;
  return free;
}

type Scheduled = Pick<Snapshot, 'created' | 'scheduled' | 'heldUntilSeconds'>;

/**
 * Whether a period of the schedule has begun since the last scheduled snapshot.
 * @param snapshots in order of creation
 */
export function isSnapshotDue(schedule: Schedule, snapshots: readonly Scheduled[], nowSeconds: number): boolean {
  const last = snapshots.findLast(({ scheduled }) => scheduled)?.created.seconds;
  // After a small step back, the clock soon returns to the period that has its snapshot.
  if (last !== undefined && nowSeconds < last && nowSeconds > last - HOUR_SECONDS) return false;
  return activePeriods(schedule).some(
    (period) => last === undefined || periodNumbers[period](last) !== periodNumbers[period](nowSeconds),
  );
}

/**
 * Returns the identity of the scheduled snapshot of the hour that contains this time. Every period begins with an hour,
 * so the schedules of all partitions agree on this without asking each other.
 */
export const scheduledIdentity = (seconds: number): string => `schedule-${periodNumbers.hourly(seconds)}`;

/** Returns the scheduled snapshot of that hour. */
export function findScheduledSnapshot<T extends Scheduled>(snapshots: readonly T[], seconds: number): T | undefined {
  const distance = ({ created }: T): number => Math.abs(created.seconds - seconds);
  const isNear = (each: T): boolean => periodNumbers.hourly(each.created.seconds) === periodNumbers.hourly(seconds);
  return snapshots.filter((each) => each.scheduled && isNear(each)).sort((a, b) => distance(a) - distance(b))[0];
}

/** Returns the scheduled snapshots that no period keeps and that are not held. @param snapshots in order of creation */
export function findExpiredSnapshots<T extends Scheduled>(
  schedule: Schedule,
  snapshots: readonly T[],
  nowSeconds: number,
): T[] {
  if (activePeriods(schedule).length === 0) return [];
  const own = snapshots.filter(({ scheduled }) => scheduled);
  const kept = new Set<T>();
  for (const period of activePeriods(schedule)) {
    const numbers = own.map(({ created }) => periodNumbers[period](created.seconds));
    // A period that the clock has entered twice counts once.
    const seen = new Set<number | undefined>();
    for (const [at, snapshot] of [...own.entries()].reverse()) {
      seen.add(numbers[at]);
      if (seen.size > schedule[period]) break;
      if (numbers[at - 1] !== numbers[at]) kept.add(snapshot);
    }
  }
  return own.filter((snapshot) => !kept.has(snapshot) && snapshot.heldUntilSeconds <= nowSeconds);
}

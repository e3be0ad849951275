/** Starts a scrub whenever the setting `scrub-interval` has passed since the last one began, whoever started that. */
import type { Clock } from '../../base/async/clock.js';
import { DAY_SECONDS } from '../../base/limits.js';
import type { TaskSpec } from '../../base/tasks/task.js';
import type { JobRun } from '../../engine/durability/jobs/progress.js';
import type { Deadline } from '../../engine/durability/scrub/deadline.js';
import type { JobRunner } from './jobs.js';

const POLL_MS = 5000;
/**
 * The pause after any run. A scrub that was cancelled or takes longer than the interval must not keep the disks busy
 * all the time.
 */
const PAUSE_SECONDS = DAY_SECONDS / 2;

/**
 * Returns when the next scrub is due, in seconds since 1970. A run that lies in the future, by a wrong clock, does not
 * count.
 * @param runs newest first
 */
export function nextScrub(runs: readonly JobRun[], intervalSeconds: number, nowSeconds: number): number {
  const past = runs.filter(({ finishedAt }) => finishedAt <= nowSeconds + PAUSE_SECONDS);
  // A run that has found damage has failed, but has read everything.
  const whole = past.find(({ outcome, result }) => outcome !== 'cancelled' && result !== null);
  return Math.max(
    nowSeconds,
    (whole?.startedAt ?? -Infinity) + intervalSeconds,
    (past[0]?.finishedAt ?? -Infinity) + PAUSE_SECONDS,
  );
}

export interface ScrubScheduleOptions {
  readonly jobs: Pick<JobRunner, 'isActive' | 'history' | 'start'>;
  readonly clock: Pick<Clock, 'now'>;
  readonly settings: () => { readonly scrubIntervalMs: number };
}

export function scrubSchedule({ jobs, clock, settings }: ScrubScheduleOptions): TaskSpec {
  const step = async (): Promise<void> => {
    const { scrubIntervalMs } = settings();
    const { seconds } = clock.now();
    if (scrubIntervalMs === 0 || jobs.isActive('scrub')) return;
    if (nextScrub(jobs.history('scrub'), scrubIntervalMs / 1000, seconds) > seconds) return;
    const deadline: Deadline = { from: seconds, at: seconds + scrubIntervalMs / 1000 };
    await jobs.start('scrub', { deadline });
  };
  return { name: 'scrub-schedule', what: 'the scrub schedule', effect: 'writes', everyMs: POLL_MS, step };
}

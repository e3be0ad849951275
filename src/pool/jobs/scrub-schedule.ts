/**
 * Starts a scrub whenever the setting `scrub-interval` has passed since the last one began, whoever started that. A new
 * pool has nothing to verify, so its first scrub is due one interval after its first opening. The systemd timer asks
 * `nextScrub` too, through `ostraka scrub --if-due`, which reaches a pool that is not running.
 */
import type { Clock } from '../../base/async/clock.js';
import { DAY_SECONDS } from '../../base/limits.js';
import type { TaskSpec } from '../../base/tasks/task.js';
import type { JobRun } from '../../engine/durability/jobs/progress.js';
import type { Deadline } from '../../engine/durability/scrub/deadline.js';
import type { ScrubResult } from '../../engine/durability/scrub/scrub.js';
import { MONTHLY_SCRUB_MS, type StoredSettings } from '../config/settings.js';
import type { JobRunner } from './jobs.js';

const POLL_MS = 5000;
/**
 * The pause after any run. A scrub that was cancelled or takes longer than the interval must not keep the disks busy
 * all the time.
 */
const PAUSE_SECONDS = DAY_SECONDS / 2;

/** After a run that has skipped a disk, the next is due after this share of the interval. */
const SKIPPED_SHARE = 0.25;

function hasSkippedDisks(run: JobRun | undefined): boolean {
  const { skippedDisks = [] } = (run?.result ?? {}) as Partial<ScrubResult>;
  return skippedDisks.length > 0;
}

/**
 * Returns when the next scrub is due, in seconds since 1970. A run that lies in the future, by a wrong clock, does not
 * count.
 * @param runs newest first
 * @param presetAt see `PoolSettings.scrubPresetAt`
 */
export function nextScrub(
  runs: readonly JobRun[],
  intervalSeconds: number,
  nowSeconds: number,
  presetAt?: number,
): number {
  const past = runs.filter(({ finishedAt }) => finishedAt <= nowSeconds + PAUSE_SECONDS);
  // A run that has found damage has failed, but has read everything.
  const whole = past.find(({ outcome, result }) => outcome !== 'cancelled' && result !== null);
  const beganAt = presetAt !== undefined && presetAt <= nowSeconds + PAUSE_SECONDS ? presetAt : -Infinity;
  return Math.max(
    nowSeconds,
    (whole?.startedAt ?? beganAt) + intervalSeconds * (hasSkippedDisks(whole) ? SKIPPED_SHARE : 1),
    (past[0]?.finishedAt ?? -Infinity) + PAUSE_SECONDS,
  );
}

/** Returns the interval that applies if a timer asks. A pool that has never had the setting is scrubbed monthly. */
export function timedScrubSeconds({ scrubIntervalMs = MONTHLY_SCRUB_MS }: StoredSettings): number {
  return scrubIntervalMs / 1000;
}

export interface ScrubScheduleOptions {
  readonly jobs: Pick<JobRunner, 'isActive' | 'history' | 'start'>;
  readonly clock: Pick<Clock, 'now'>;
  readonly settings: () => { readonly scrubIntervalMs: number };
  /** See `PoolSettings.scrubPresetAt`. */
  readonly presetAt?: () => number | undefined;
}

/** Returns the background task that starts scrubs. */
export function scrubSchedule({ jobs, clock, settings, presetAt }: ScrubScheduleOptions): TaskSpec {
  const step = async (): Promise<void> => {
    const { scrubIntervalMs } = settings();
    const { seconds } = clock.now();
    if (scrubIntervalMs === 0 || jobs.isActive('scrub')) return;
    if (nextScrub(jobs.history('scrub'), scrubIntervalMs / 1000, seconds, presetAt?.()) > seconds) return;
    const deadline: Deadline = { from: seconds, at: seconds + scrubIntervalMs / 1000 };
    await jobs.start('scrub', { deadline });
  };
  return { name: 'scrub-schedule', what: 'the scrub schedule', effect: 'writes', everyMs: POLL_MS, step };
}

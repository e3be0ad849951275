/**
 * Keeps a scrub within the interval of its schedule. The scrub has a timetable that spreads its bytes evenly over most
 * of that time. Whenever it is behind, it runs with high priority, so that it takes just as much from the users as it
 * needs.
 */
import * as v from 'valibot';
import type { JobOptions } from '../jobs/job.js';
import type { JobStatus } from '../jobs/progress.js';

/** The share of the interval that the timetable leaves for the metadata, which is verified before any byte counts. */
const START_SHARE = 0.02;
/**
 * The timetable ends at this share of the interval. The rest is for the repairs, and for the time in which other jobs
 * go first.
 */
const END_SHARE = 0.9;
/**
 * A scrub that lags less than this share of its bytes is not reported, because its rate is not that of high priority
 * yet.
 */
const LAG_SHARE_MIN = 0.05;

/** The option `deadline` of a scrub, in seconds since 1970. */
const deadlineSchema = v.object({ from: v.number(), at: v.number() });
/** The time within which a scrub must run: its start (`from`) and its end (`at`), in seconds since 1970. */
export type Deadline = v.InferOutput<typeof deadlineSchema>;

type Amounts = Pick<JobStatus, 'doneBytes' | 'totalBytes'>;

function deadlineOf({ deadline }: JobOptions): Deadline | undefined {
  return deadline !== undefined && v.is(deadlineSchema, deadline) ? deadline : undefined;
}

/** Returns the share of its bytes by which the scrub is behind its timetable. It is negative if the scrub is ahead. */
function lagOf({ from, at }: Deadline, { doneBytes, totalBytes }: Amounts, nowSeconds: number): number {
  // A resumed scrub knows its total only after it has measured the disks again.
  if (totalBytes === 0 && doneBytes > 0) return 0;
  const elapsed = (nowSeconds - from) / (at - from);
  const due = (elapsed - START_SHARE) / (END_SHARE - START_SHARE);
  const done = totalBytes === 0 ? 0 : Math.min(1, doneBytes / totalBytes);
  return due - done;
}

/**
 * Returns the options that the scrub runs with now. A priority of `low` and a rate limit stay, because the operator has
 * set them.
 */
export function withUrgency(options: JobOptions, progress: Amounts, nowSeconds: number): JobOptions {
  const deadline = deadlineOf(options);
  const isBehind = deadline !== undefined && lagOf(deadline, progress, nowSeconds) > 0;
  return isBehind && options.priority !== 'low' ? { ...options, priority: 'high' } : options;
}

/** Returns why a scrub that is in progress cannot end within its interval, or undefined if it can. */
export function lateness(job: JobStatus, options: JobOptions | undefined, nowSeconds: number): string | undefined {
  const deadline = options && deadlineOf(options);
  if (options === undefined || deadline === undefined) return undefined;
  const secondsNeeded = job.state === 'running' ? (job.secondsLeft ?? 0) : Infinity;
  const cannotCatchUp = lagOf(deadline, job, nowSeconds) > LAG_SHARE_MIN && nowSeconds + secondsNeeded > deadline.at;
  if (nowSeconds <= deadline.at && !cannotCatchUp) return undefined;
  if (job.state === 'paused') return 'it is paused. Resume it with "ostraka scrub --resume"';
  if (job.state === 'waiting') return 'it waits for another job';
  if (options.priority === 'low') return 'its priority is low. Change that with "ostraka scrub --priority normal"';
  if (typeof options.rate === 'number') return 'its rate is limited. Lift the limit with "ostraka scrub --rate 0"';
  return 'it already runs at full speed. Scrub less often, or keep the pool running for longer';
}

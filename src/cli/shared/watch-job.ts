/**
 * Controls a daemon's jobs, and shows their progress. A job belongs to the daemon, so interrupting the command with
 * Ctrl-C does not cancel it.
 */
import { InvalidArgumentError } from 'commander';
import type { ControlRequest, DaemonClient } from '../../admin/operations.js';
import { systemClock } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import { formatDuration } from '../../base/values/duration.js';
import { parseRate, formatBytes } from '../../base/values/size.js';
import { PRIORITIES, type Priority } from '../../engine/durability/jobs/priority.js';
import { type JobRun, isJobActive, type JobStatus } from '../../engine/durability/jobs/progress.js';
import type { FullScrubResult } from '../../engine/durability/metadata/full-scrub.js';
import type { ConvertResult } from '../../engine/durability/repair/convert.js';
import type { DrainResult } from '../../engine/durability/repair/drain.js';
import type { HealResult } from '../../engine/durability/repair/heal.js';
import type { RebalanceResult } from '../../engine/durability/repair/rebalance.js';
import type { CompactResult } from '../../engine/durability/space/compact.js';
import type { DedupResult } from '../../engine/durability/space/dedup.js';
import { type JobReport, jobReport } from '../../admin/monitoring/api/status-report.js';
import type { BackupResult, ExportResult } from '../../pool/jobs/index-backup-job.js';
import type { PoolCheckResult } from '../../pool/jobs/check-job.js';
import type { JobAction, JobAnswer } from '../../pool/jobs/jobs.js';
import type { HealthSummary } from './health.js';
import type { Output } from './output.js';
import { describeProgress, type ProgressBarState } from './progress.js';
import { formatSince } from './values.js';
import type { OpenedPool } from './with-pool.js';

/** How often the daemon is polled. */
const POLL_MS = 500;

/** The result of each kind of job. */
interface Results {
  scrub: FullScrubResult;
  heal: HealResult;
  drain: DrainResult;
  rebalance: RebalanceResult;
  convert: ConvertResult;
  dedup: DedupResult;
  compact: CompactResult;
  check: PoolCheckResult;
  snapshot: BackupResult;
  export: ExportResult;
}
type Kind = keyof Results;

/** The state and the earlier runs of a job, with the type of result that its kind has. */
export interface JobOf<K extends Kind> {
  readonly job: JobStatus & { readonly result: Results[K] | null };
  readonly history: readonly (JobRun & { readonly result: Results[K] | null })[];
}

type JobOptions = ControlRequest<'job'>['options'];

/**
 * Asks the daemon to start, pause, resume, cancel or report a job. The table leaves the type of a result open, because
 * it varies.
 */
export function requestJob<K extends Kind>(
  client: DaemonClient,
  kind: K,
  action: JobAction,
  options?: JobOptions,
): Promise<JobOf<K>> {
  return client.request({ verb: 'job', kind, action, options }) as Promise<JobOf<K>>;
}

/**
 * Checks that a job has neither failed nor been cancelled.
 * @throws OperatingError EIO with the job's message if the job failed; ECANCELED if it was cancelled
 */
export function refuseFailed({ job }: JobAnswer): void {
  if (job.state === 'failed') refuse('EIO', `${job.kind} failed: ${job.message ?? 'no reason given'}`);
  if (job.state === 'cancelled') refuse('ECANCELED', `${job.kind} was cancelled`);
}

/** Returns the result of a job that has ended. @throws OperatingError as `refuseFailed` does, if there is no result */
export function requireJobResult<K extends Kind>(answer: JobOf<K>): NonNullable<JobOf<K>['job']['result']> {
  if (answer.job.result === null) refuseFailed(answer);
  return answer.job.result ?? refuse('EIO', `${answer.job.kind} has ended without a result`);
}

/**
 * Shows a job's progress until it ends, with any outcome. A waiting or paused job has not ended.
 * @param between is called after each poll
 */
export async function watchJob<K extends Kind>(
  output: Output,
  client: DaemonClient,
  kind: K,
  between?: () => Promise<void>,
): Promise<JobOf<K>> {
  for (;;) {
    const answer = await requestJob(client, kind, 'status');
    if (!isJobActive(answer.job)) {
      output.endProgress();
      return answer;
    }
    output.progress(kind, progressOf(answer.job));
    await between?.();
    await systemClock.sleep(POLL_MS);
  }
}

/** The option `--priority` of a job. */
export const PRIORITY = {
  '--priority <LEVEL>': {
    about: 'how far the job gives way to users; also changes a running job',
    choices: PRIORITIES,
  },
} as const;

/**
 * The paragraph of a job's help about its speed.
 * @param leastPercent the job's share of the time in a pool that is never idle
 */
export function paceHelp(leastPercent: number): string {
  return `The job runs at full speed while users leave the pool idle for most of the time,
and slows down to ${leastPercent} % of the time as they get busier. With --priority high it
never slows down. With --priority low it gives way to every request.`;
}

/** The option `--rate` of a job. The value is in bytes per second, and 0 means no limit. */
export const RATE = {
  '--rate <RATE>': { about: 'limit the rate, such as 50M or 50MB/s; 0 means no limit', convert: convertRate },
} as const;

function convertRate(text: string): number {
  const rate = parseRate(text);
  if (rate === undefined) {
    throw new InvalidArgumentError('A rate is a number of bytes per second, such as 50M or 50MB/s.');
  }
  return rate;
}

/** The values of the options that control a job. */
export type Controls = Partial<Record<'pause' | 'resume' | 'cancel' | 'status' | 'watch', boolean>> & {
  readonly rate?: number;
  readonly priority?: Priority;
};

const actionOf = (given: Controls): JobAction =>
  (['pause', 'resume', 'cancel', 'status'] as const).find((each) => given[each]) ?? 'start';

/**
 * Whether the command waits for the job's end. Without a mount, the job runs only while the command keeps the pool
 * open.
 */
export function shouldWaitForJob(given: Controls, { unmounted }: OpenedPool): boolean {
  return ['start', 'resume'].includes(actionOf(given)) && (given.watch === true || unmounted);
}

interface Controlling extends Controls {
  readonly waits: boolean;
  readonly follows?: boolean;
  /** The options of a start, besides the rate and the priority. */
  readonly options?: JobOptions;
  readonly onAccepted?: () => unknown;
}

/** Returns the request that the options of a command ask for. */
export function jobRequest(kind: Kind, given: Omit<Controlling, 'waits'>): ControlRequest<'job'> {
  const { rate, priority } = given;
  const action = actionOf(given);
  if (priority !== undefined && action !== 'start') refuse('EINVAL', `--${action} and --priority exclude each other`);
  let { options } = given;
  if (rate !== undefined) options = { ...options, rate: rate === 0 ? null : rate };
  if (priority !== undefined) options = { ...options, priority };

  return { verb: 'job', kind, action, options: action === 'start' ? options : undefined };
}

/**
 * Does to a job what the options ask for, and reports it. If it `waits`, the command fails when the job does.
 * @param print prints the text, and may return more fields for the JSON document
 */
export async function controlJob<K extends Kind>(
  output: Output,
  client: DaemonClient,
  kind: K,
  given: Controlling,
  print: (answer: JobOf<K>) => void | Promise<HealthSummary>,
): Promise<void> {
  const { waits, follows } = given;
  let answer = (await client.request(jobRequest(kind, given))) as JobOf<K>;
  given.onAccepted?.();
  if (waits || (follows && isJobActive(answer.job))) answer = await watchJob(output, client, kind);
  if (isJobActive(answer.job)) output.line(`${kind}: ${describeJob(answer.job)}`);
  const more = await print(answer);
  output.result({ job: jobReport(answer.job), history: answer.history, ...more });
  if (waits) refuseFailed(answer);
}

/** Returns the completed fraction, from 0 to 1, or undefined if the total is unknown. */
function fraction({ doneBytes, totalBytes, doneItems, totalItems }: JobStatus): number | undefined {
  if (totalBytes > 0) return Math.min(1, doneBytes / totalBytes);
  if (totalItems > 0) return Math.min(1, doneItems / totalItems);
  return undefined;
}

function progressOf(job: JobStatus): ProgressBarState {
  const { kind, state, doneBytes, totalBytes, doneItems, totalItems, ratePerSecond, secondsLeft, message } = job;
  const running = state === 'running';
  const details: string[] = [];
  const bytes = totalBytes > 0 || doneBytes > 0;
  if (bytes) {
    details.push(totalBytes > 0 ? `${formatBytes(doneBytes)} of ${formatBytes(totalBytes)}` : formatBytes(doneBytes));
  } else if (totalItems > 0) {
    details.push(`${doneItems} of ${totalItems}`);
  } else if (doneItems > 0) {
    details.push(String(doneItems));
  }
  if (running && ratePerSecond > 0) {
    details.push(bytes ? `${formatBytes(ratePerSecond)}/s` : `${Math.round(ratePerSecond)}/s`);
  }
  if (job.priority !== undefined) details.push(`${job.priority} priority`);
  return {
    label: kind,
    state: running ? undefined : state,
    fraction: fraction(job),
    secondsLeft: running ? secondsLeft : null,
    details,
    message,
  };
}

export function describeJob(job: JobStatus): string {
  return describeProgress(progressOf(job));
}

/** Describes the last run of a job, as in "done 3 h ago, took 12 min". */
export function lastRunText({ state, started_at: startedAt, finished_at: finishedAt, message }: JobReport): string {
  if (startedAt === null || finishedAt === null) return state;
  const took = `${state} ${formatSince(finishedAt)}, took ${formatDuration(finishedAt - startedAt)}`;
  return message === null ? took : `${took}: ${message}`;
}

/**
 * Shows the progress of a daemon's job until it ends: as a bar on a terminal, otherwise as plain lines. The job belongs to the daemon, so
 * interrupting the command with Ctrl-C does not cancel it.
 */
import { DAY_SECONDS } from '../../base/limits.js';
import { systemClock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { formatDuration } from '../../base/values/duration.js';
import { formatBytes } from '../../base/values/size.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import type { JobAction, JobAnswer } from '../../pool/jobs/jobs.js';
import type { JobReport } from '../../monitoring/api/status-report.js';
import { isActive, type Job } from '../../durability/jobs/progress.js';
import { describeProgress, progressView, type Progress } from './progress.js';
import type { TextSink } from './terminal.js';

/** How often the daemon is polled. */
const POLL_MS = 500;

/** Asks the daemon to start, pause, resume, cancel or report a job. */
export async function requestJob(
  client: ControlClient,
  kind: string,
  action: JobAction,
  options?: Readonly<Record<string, unknown>>,
): Promise<JobAnswer> {
  return (await client.request({ verb: 'job', kind, action, ...(options !== undefined && { options }) })) as JobAnswer;
}

/** @throws OperatingError EIO with the job's message if the job failed; ECANCELED if it was cancelled */
export function refuseFailed({ job }: JobAnswer): void {
  if (job.state === 'failed') throw new OperatingError('EIO', `${job.kind} failed: ${job.message ?? 'no reason given'}`);
  if (job.state === 'cancelled') throw new OperatingError('ECANCELED', `${job.kind} was cancelled`);
}

/**
 * Returns the result of a job that has ended.
 * @throws OperatingError as `refuseFailed` does, if there is no result
 */
export function resultOf(answer: JobAnswer): unknown {
  if (answer.job.result === null) refuseFailed(answer);
  return answer.job.result;
}

/**
 * Shows a job's progress until it ends, with any outcome. A waiting or paused job has not ended.
 * @param between is called after each poll; its argument `pause` stops the progress bar so that other text can be printed
 */
export async function watchJob(
  client: ControlClient,
  kind: string,
  { sink, between }: { sink?: TextSink; between?: (pause: () => void) => Promise<void> } = {},
): Promise<JobAnswer> {
  const view = progressView(sink);
  try {
    for (;;) {
      const answer = await requestJob(client, kind, 'status');
      const { job } = answer;
      if (!isActive(job)) {
        return answer;
      }
      view.show(progressOf(job));
      await between?.(() => {
        view.end();
      });
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  } finally {
    view.end();
  }
}

/** Returns the completed fraction, from 0 to 1, or undefined if the total is unknown. */
function fraction({ doneBytes, totalBytes, doneItems, totalItems }: Job): number | undefined {
  if (totalBytes > 0) return Math.min(1, doneBytes / totalBytes);
  if (totalItems > 0) return Math.min(1, doneItems / totalItems);
  return undefined;
}

function progressOf(job: Job): Progress {
  const { kind, state, doneBytes, totalBytes, doneItems, totalItems, ratePerSecond, secondsLeft, message } = job;
  const running = state === 'running';
  const details: string[] = [];
  const bytes = totalBytes > 0 || doneBytes > 0;
  if (bytes) details.push(totalBytes > 0 ? `${formatBytes(doneBytes)} of ${formatBytes(totalBytes)}` : formatBytes(doneBytes));
  else if (totalItems > 0) details.push(`${doneItems} of ${totalItems}`);
  else if (doneItems > 0) details.push(String(doneItems));
  if (running && ratePerSecond > 0) details.push(bytes ? `${formatBytes(ratePerSecond)}/s` : `${Math.round(ratePerSecond)}/s`);
  return {
    label: kind,
    state: running ? undefined : state,
    fraction: fraction(job),
    secondsLeft: running ? secondsLeft : null,
    details,
    message,
  };
}

export function describeJob(job: Job): string {
  return describeProgress(progressOf(job));
}

export function nowSeconds(): number {
  return systemClock.now().seconds;
}

/** 90 seconds ago → "1 min ago". A time more than a week ago is shown as a date. */
export function formatSince(seconds: number, nowSeconds: number): string {
  const ago = nowSeconds - seconds;
  if (ago > 7 * DAY_SECONDS) return `on ${new Date(seconds * 1000).toISOString().slice(0, 10)}`;
  return ago < 2 ? 'just now' : `${formatDuration(ago < 60 ? ago : ago - (ago % 60)).replace(/ 0 (s|min|h)$/, '')} ago`;
}

/** "done 3 h ago, took 12 min" */
export function lastRunText({ state, started_at: startedAt, finished_at: finishedAt, message }: JobReport): string {
  if (startedAt === null || finishedAt === null) return state;
  const took = `${state} ${formatSince(finishedAt, nowSeconds())}, took ${formatDuration(finishedAt - startedAt)}`;
  return message === null ? took : `${took}: ${message}`;
}

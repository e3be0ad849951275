/**
 * Shows the progress of a daemon's job until it ends: as a bar on a terminal, otherwise as plain lines. The job belongs to the daemon, so
 * interrupting the command with Ctrl-C does not cancel it.
 */
import { SingleBar } from 'cli-progress';
import { systemClock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { formatDuration } from '../../base/values/duration.js';
import { formatBytes } from '../../base/values/size.js';
import type { ControlClient } from '../../daemon/client/control-client.js';
import type { JobAction, JobAnswer } from '../../daemon/jobs/jobs.js';
import type { JobReport } from '../../daemon/control/status-report.js';
import { isActive, type Job } from '../../durability/jobs/progress.js';

/** How often the daemon is polled. */
const POLL_MS = 500;
/** The interval between progress lines when there is no terminal. */
const LINE_MS = 10_000;
const BAR_STEPS = 1000;

/** Receives the progress. It is normally standard error, so that standard output holds only the result. */
export interface ProgressSink {
  readonly isTTY?: boolean | undefined;
  write(text: string): unknown;
}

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
  { sink = process.stderr, between }: { sink?: ProgressSink; between?: (pause: () => void) => Promise<void> } = {},
): Promise<JobAnswer> {
  const view = sink.isTTY === true ? new BarView() : new LineView(sink);
  try {
    for (;;) {
      const answer = await requestJob(client, kind, 'status');
      const { job } = answer;
      if (!isActive(job)) {
        return answer;
      }
      view.show(job);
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

/** "42 %, 1.2 GiB of 3.0 GiB, 180 MiB/s, 3 min left: disk 2" */
export function describeJob(job: Job): string {
  const parts: string[] = [];
  const part = fraction(job);
  if (job.state !== 'running') parts.push(job.state);
  if (part !== undefined) parts.push(`${(part * 100).toFixed(part < 0.1 ? 1 : 0)} %`);
  const bytes = job.totalBytes > 0 || job.doneBytes > 0;
  if (bytes)
    parts.push(job.totalBytes > 0 ? `${formatBytes(job.doneBytes)} of ${formatBytes(job.totalBytes)}` : formatBytes(job.doneBytes));
  else if (job.totalItems > 0) parts.push(`${job.doneItems} of ${job.totalItems}`);
  if (job.state === 'running' && job.ratePerSecond > 0)
    parts.push(bytes ? `${formatBytes(job.ratePerSecond)}/s` : `${Math.round(job.ratePerSecond)}/s`);
  if (job.state === 'running' && job.secondsLeft !== null) parts.push(`${formatDuration(job.secondsLeft)} left`);
  const message = job.message === null ? '' : `${parts.length > 0 ? ': ' : ''}${job.message}`;
  return parts.join(', ') + message;
}

/** Parses a size such as "200M" into bytes. Returns undefined if the text is not a size. */
export function parseRate(text: string): number | undefined {
  const [, digits, unit] = /^(\d+(?:\.\d+)?)\s*([KMGT]?)(?:iB|B)?$/i.exec(text) ?? [];
  if (digits === undefined || unit === undefined) return undefined;
  return Math.round(Number(digits) * 1024 ** (unit === '' ? 0 : 'KMGT'.indexOf(unit.toUpperCase()) + 1));
}

export function nowSeconds(): number {
  return systemClock.now().seconds;
}

/** 90 seconds ago → "1 min ago". A time more than a week ago is shown as a date. */
export function formatSince(seconds: number, nowSeconds: number): string {
  const ago = nowSeconds - seconds;
  if (ago > 7 * 86_400) return `on ${new Date(seconds * 1000).toISOString().slice(0, 10)}`;
  return ago < 2 ? 'just now' : `${formatDuration(ago < 60 ? ago : ago - (ago % 60)).replace(/ 0 (s|min|h)$/, '')} ago`;
}

/** "done 3 h ago, took 12 min" */
export function lastRunText({ state, started_at: startedAt, finished_at: finishedAt, message }: JobReport): string {
  if (startedAt === null || finishedAt === null) return state;
  const took = `${state} ${formatSince(finishedAt, nowSeconds())}, took ${formatDuration(finishedAt - startedAt)}`;
  return message === null ? took : `${took}: ${message}`;
}

interface View {
  show(job: Job): void;
  /** May be called more than once. */
  end(): void;
}

class BarView implements View {
  readonly #bar = new SingleBar({ format: '{kind} {bar} {text}', stream: process.stderr, hideCursor: true, barsize: 30, linewrap: false });
  #started = false;

  show(job: Job): void {
    const value = Math.round((fraction(job) ?? 0) * BAR_STEPS);
    const payload = { kind: job.kind, text: describeJob(job) };
    if (this.#started) this.#bar.update(value, payload);
    else this.#bar.start(BAR_STEPS, value, payload);
    this.#started = true;
  }

  end(): void {
    if (this.#started) this.#bar.stop();
    this.#started = false;
  }
}

class LineView implements View {
  readonly #sink: ProgressSink;
  #shownMs: number | undefined;
  #asked = 0;

  constructor(sink: ProgressSink) {
    this.#sink = sink;
  }

  show(job: Job): void {
    // A job that ends within two seconds needs no progress line.
    const now = this.#asked++ * POLL_MS;
    if (now < 2000 || (this.#shownMs !== undefined && now - this.#shownMs < LINE_MS)) return;
    this.#shownMs = now;
    this.#sink.write(`${job.kind}: ${describeJob(job)}\n`);
  }

  end(): void {
    this.#shownMs = undefined;
  }
}

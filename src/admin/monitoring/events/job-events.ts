/**
 * Records the starts and ends of jobs. A failed job is a trouble, which lasts until a run of the same kind succeeds.
 */
import { plural } from '../../../base/plural.js';
import { formatDuration } from '../../../base/values/duration.js';
import { formatBytes } from '../../../base/values/size.js';
import { isJobActive, type JobStatus } from '../../../engine/durability/jobs/progress.js';
import type { FullScrubResult } from '../../../engine/durability/metadata/full-scrub.js';
import type { HealResult } from '../../../engine/durability/repair/heal.js';
import type { JobReport, StatusReport } from '../api/status-report.js';
import { hasOutage, withoutNames } from './conditions.js';
import { addEvent, closeTrouble, openTrouble, type EventState } from './event-store.js';

/** The prefix of the key of a failed job's trouble. The job's kind follows it. */
export const JOB_TROUBLE = 'job-';

const TITLES: Readonly<Record<string, string>> = {
  snapshot: 'index backup',
  export: 'index export',
  convert: 'conversion',
};

const titleOf = ({ kind }: JobReport): string => `The ${TITLES[kind] ?? kind}`;

/** Index backups, dedup and heal's counts run all the time, and would crowd out the other events. */
function isRoutine(job: JobReport, status: StatusReport): boolean {
  if (job.kind !== 'heal') return job.kind === 'snapshot' || job.kind === 'dedup';
  return isJobActive(job) ? status.endangered_blobs === 0 : !(job.result as HealResult | null)?.healedBlobs;
}

function summaryOf({ kind, result, done_bytes: bytes }: JobReport): string {
  if (kind === 'heal') {
    return ` It rebuilt shards of ${plural((result as HealResult | null)?.healedBlobs ?? 0, 'blob')}.`;
  }
  if (kind !== 'scrub' || result === null) return bytes > 0 ? ` It processed ${formatBytes(bytes)}.` : '';
  const { badRecords, missingRecords, repairedRecords } = result as FullScrubResult;
  const found = badRecords + missingRecords;
  return found === 0
    ? ' It found no damaged shard.'
    : ` It found ${plural(found, 'damaged shard')} and repaired ${repairedRecords}.`;
}

function recordEnd(state: EventState, now: number, status: StatusReport, job: JobReport): void {
  // A dedup or compact that was cancelled or has left work undone endangers nothing, and what held it up has its own
  // alert.
  if (
    ['dedup', 'compact'].includes(job.kind) &&
    (job.state === 'cancelled' || (job.state === 'failed' && job.result !== null))
  ) {
    return;
  }
  const key = JOB_TROUBLE + job.kind;
  const repaired = job.kind === 'scrub' ? ((job.result as FullScrubResult | null)?.metadata?.repaired ?? 0) : 0;
  if (repaired > 0) {
    const message = `The scrub found and repaired ${plural(repaired, 'damaged piece')} of metadata.`;
    addEvent(state, now, { kind: 'damage-repaired', severity: 'warning', message });
  }
  if (job.state === 'cancelled') {
    addEvent(state, now, { kind: 'job-cancelled', severity: 'info', message: `${titleOf(job)} was cancelled.` });
  } else if (job.state === 'failed') {
    // Heal cannot finish without the disk, whose absence has its own alert.
    const expected =
      job.kind === 'heal' &&
      (hasOutage(status) || Object.keys(state.troubles).some((each) => each.startsWith('disk:')));
    const message = `${titleOf(job)} failed: ${withoutNames(status, job.message ?? 'the cause is unknown').replace(/\.$/, '')}.`;
    openTrouble(state, now, key, { kind: 'job-failed', severity: expected ? 'info' : 'warning', message });
  } else {
    const took = formatDuration((job.finished_at ?? 0) - (job.started_at ?? 0));
    const event = {
      kind: 'job-finished',
      severity: 'info',
      message: `${titleOf(job)} finished after ${took}.${summaryOf(job)}`,
    } as const;
    if (key in state.troubles) closeTrouble(state, now, key, event);
    else if (!isRoutine(job, status)) addEvent(state, now, event);
  }
}

/**
 * Marks the finished runs of jobs as reported, because an earlier leader of the partition has reported them. A failure
 * is reported again, and so is the end of one that is open here.
 */
export function skipEarlierJobs(state: EventState, jobs: readonly JobStatus[]): void {
  for (const { kind, state: outcome, startedAt, finishedAt } of jobs) {
    if (startedAt !== null && finishedAt !== null && outcome !== 'failed' && !(JOB_TROUBLE + kind in state.troubles)) {
      state.jobs[kind] = { startedAt, finishedAt };
    }
  }
}

/**
 * Adds an event for each start or end of a job that is news.
 * @param now seconds since 1970
 */
export function recordJobs(state: EventState, now: number, status: StatusReport): void {
  for (const job of status.jobs) {
    const { started_at: startedAt, finished_at: finishedAt } = job;
    if (startedAt === null) continue;
    // The runs from before the history began are no news.
    const seen = state.jobs[job.kind] ?? { startedAt: state.since - 1, finishedAt: state.since - 1 };
    state.jobs[job.kind] = seen;
    if (startedAt > seen.startedAt && !isRoutine(job, status)) {
      addEvent(state, now, { kind: 'job-started', severity: 'info', message: `${titleOf(job)} started.` });
    }
    // A time in the future, left by a wrong clock, must not hide the next runs.
    seen.startedAt = Math.min(now, Math.max(startedAt, seen.startedAt));
    if (finishedAt === null || finishedAt > now) continue;
    if (job.kind === 'scrub' && job.state !== 'cancelled' && job.result !== null) state.scrubbedAt = finishedAt;
    if (finishedAt > seen.finishedAt || seen.finishedAt > now) {
      seen.finishedAt = finishedAt;
      recordEnd(state, now, status, job);
    }
  }
}

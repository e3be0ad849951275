/** The progress of a job, with its rate and the time left. */
import type { JobReport } from '../../admin/monitoring/api/status-report.js';
import { formatBytes, formatCount, formatDuration } from '../ui/format.js';
import { Progress } from '../ui/indicators.js';

export function isReportedJobActive({ state }: JobReport): boolean {
  return state === 'waiting' || state === 'running' || state === 'paused';
}

export function jobName(kind: string): string {
  return kind.charAt(0).toUpperCase() + kind.slice(1).replaceAll('-', ' ');
}

function fractionOf(job: JobReport): number | null {
  if (job.total_bytes > 0) return Math.min(1, job.done_bytes / job.total_bytes);
  return job.total_items > 0 ? Math.min(1, job.done_items / job.total_items) : null;
}

function amountsOf(job: JobReport): string[] {
  const inBytes = job.total_bytes > 0 || job.done_bytes > 0;
  const [done, total, format] = inBytes
    ? [job.done_bytes, job.total_bytes, formatBytes]
    : [job.done_items, job.total_items, formatCount];
  let amounts: string[] = [];
  if (total > 0) amounts = [`${format(done)} of ${format(total)}`];
  else if (done > 0) amounts = [format(done)];
  return job.state === 'running' && job.rate_per_second > 0
    ? [...amounts, `${format(job.rate_per_second)}/s`]
    : amounts;
}

function outlookOf({ state, seconds_left: secondsLeft }: JobReport): string {
  if (state === 'paused') return 'Paused';
  if (state === 'waiting') return 'Waiting for another job';
  return secondsLeft === null ? 'Estimating the time left' : `${formatDuration(secondsLeft)} left`;
}

export function JobProgress({ job }: { readonly job: JobReport }) {
  const fraction = fractionOf(job);
  const running = job.state === 'running';
  const details = [
    ...(fraction === null ? [] : [`${Math.floor(fraction * 100)}%`]),
    ...amountsOf(job),
    ...(job.message === null ? [] : [job.message]),
  ];
  return (
    <div class="job-progress">
      <Progress
        label={`Progress of ${job.kind}`}
        value={fraction ?? (running ? null : 0)}
        tone={running ? 'info' : 'neutral'}
      />
      <div class="row small">
        <span class="grow muted break">{details.join(' · ')}</span>
        <span>{outlookOf(job)}</span>
      </div>
    </div>
  );
}

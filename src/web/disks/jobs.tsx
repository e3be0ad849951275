/** The list of the jobs, with their progress or last outcome, and the buttons that control them. */
import { useState } from 'preact/hooks';
import type { JobReport } from '../../admin/monitoring/api/status-report.js';
import type { JobAction } from '../../pool/jobs/jobs.js';
import type { RebalanceResult } from '../../engine/durability/repair/rebalance.js';
import type { ScrubResult } from '../../engine/durability/scrub/scrub.js';
import type { CompactResult } from '../../engine/durability/space/compact.js';
import type { DedupResult } from '../../engine/durability/space/dedup.js';
import { dedupSentences } from '../../admin/monitoring/api/dedup-text.js';
import { compactSentences } from '../../admin/monitoring/api/space-text.js';
import { control } from '../api/client.js';
import { controlAll } from '../api/partitions.js';
import { isReportedJobActive, jobName, JobProgress } from '../overview/job-progress.js';
import { Button } from '../ui/button.js';
import { confirm } from '../ui/dialog.js';
import { Checkbox } from '../ui/field.js';
import { formatAgo, formatBytes, formatDuration, plural, punctuated } from '../ui/format.js';
import { Badge, type Tone } from '../ui/indicators.js';
import { MessageText } from '../ui/message.js';
import { usePoolStatus } from '../ui/pool-status.js';
import { runWithToast } from '../ui/toast.js';
import { chosenHost, diskControl } from './host.js';
import { ScrubSchedule } from './scrub-schedule.js';

interface Kind {
  readonly purpose: string;
  /** What a cancellation means. A job without it has no buttons. */
  readonly afterCancel?: string;
  readonly pauses?: boolean;
}

/** The controls match those of the commands. A drain is started and cancelled at its disk. */
const KINDS: Readonly<Record<string, Kind>> = {
  scrub: {
    purpose: 'Reads and verifies everything on the disks, and repairs any damage.',
    afterCancel: 'The next scrub starts from the beginning.',
    pauses: true,
  },
  heal: {
    purpose: 'Rebuilds missing or damaged shards. It also starts automatically.',
    afterCancel: 'Data that lacks shards stays endangered until heal runs again.',
  },
  rebalance: {
    purpose: 'Moves data until the disks are about equally full.',
    afterCancel: 'Data that was moved stays where it is.',
    pauses: true,
  },
  dedup: {
    purpose: 'Makes equal data share one copy, and frees the space of the others.',
    afterCancel: 'Data that is shared stays so.',
    pauses: true,
  },
  compact: {
    purpose: 'Frees the space of deleted and overwritten data now. The pool also does that when space runs short.',
    afterCancel: 'The rest of the space is freed when it is needed.',
  },
  drain: { purpose: 'Moves all data off the disks that are draining.' },
};

const STATES: Readonly<Record<JobReport['state'], readonly [string, Tone]>> = {
  idle: ['Never run', 'neutral'],
  waiting: ['Waiting', 'neutral'],
  running: ['Running', 'info'],
  paused: ['Paused', 'warning'],
  done: ['Done', 'good'],
  failed: ['Failed', 'danger'],
  cancelled: ['Cancelled', 'neutral'],
};

function scrubFindings({ bytes, badRecords, missingRecords, repairedRecords }: ScrubResult): string {
  const damaged = badRecords + missingRecords;
  const found =
    damaged === 0
      ? 'found no damaged record'
      : `repaired ${repairedRecords} of ${plural(damaged, 'damaged or missing record')}`;
  return `It read ${formatBytes(bytes)} and ${found}.`;
}

function rebalanceFindings({ even, movedBytes }: RebalanceResult): string {
  const moved = movedBytes === 0 ? 'It moved nothing' : `It moved ${formatBytes(movedBytes)}`;
  return `${moved}, and the disks are ${even ? 'about' : 'still not'} equally full.`;
}

function lastRun({
  kind,
  state,
  started_at: startedAt,
  finished_at: finishedAt,
  message,
  result,
}: JobReport): string | undefined {
  if (startedAt === null || finishedAt === null) return undefined;
  const findings =
    kind === 'scrub' && state === 'done' && result !== null ? [scrubFindings(result as ScrubResult)] : [];
  if (kind === 'rebalance' && result !== null) findings.push(rebalanceFindings(result as RebalanceResult));
  if (kind === 'dedup' && result !== null) findings.push(...dedupSentences(result as DedupResult));
  if (kind === 'compact' && result !== null) findings.push(...compactSentences(result as CompactResult));
  const ended = `The last run ended ${formatAgo(finishedAt)} and took ${formatDuration(Math.max(1, finishedAt - startedAt))}.`;
  return [ended, ...findings, ...(message === null ? [] : [punctuated(message)])].join(' ');
}

function Controls({ job, afterCancel, pauses = false }: Kind & { readonly job: JobReport }) {
  const [pending, setPending] = useState<JobAction | undefined>(undefined);
  const { kind } = job;
  const send = async (action: JobAction) => {
    // The other buttons belong to the run that the page shows.
    const request = action === 'start' && chosenHost.value === '' ? controlAll : diskControl;
    const run = () => request({ verb: 'job', kind, action });
    if (action === 'cancel') {
      return confirm({ title: `Cancel the ${kind}?`, message: afterCancel, confirmLabel: `Stop the ${kind}`, run });
    }
    setPending(action);
    await runWithToast(run, action === 'start' ? `The ${kind} has started.` : undefined);
    setPending(undefined);
  };
  const button = (action: JobAction, icon: 'play' | 'pause' | 'close') => (
    <Button
      small
      icon={icon}
      label={`${jobName(action)} ${kind}`}
      busy={pending === action}
      onClick={() => void send(action)}
    >
      {jobName(action)}
    </Button>
  );
  let first;
  if (!isReportedJobActive(job)) first = button('start', 'play');
  else if (job.state === 'paused') first = button('resume', 'play');
  else if (pauses) first = button('pause', 'pause');
  return (
    <div class="row">
      {first}
      {isReportedJobActive(job) && button('cancel', 'close')}
    </div>
  );
}

function DedupSetting({ readOnly }: { readonly readOnly: boolean }) {
  const { data } = usePoolStatus();
  const set = (enabled: boolean) =>
    runWithToast(() => control({ verb: 'dedup-set', enabled }), `Automatic dedup is ${enabled ? 'on' : 'off'}.`);
  return (
    <Checkbox
      label="Deduplicate new data when the pool is idle"
      value={data?.dedup?.enabled ?? false}
      disabled={readOnly}
      onChange={(enabled) => void set(enabled)}
    />
  );
}

function neverRun(kind: string): JobReport {
  const counts = { done_bytes: 0, total_bytes: 0, done_items: 0, total_items: 0, rate_per_second: 0 };
  return {
    kind,
    state: 'idle',
    ...counts,
    seconds_left: null,
    started_at: null,
    finished_at: null,
    message: null,
    result: null,
  };
}

export function Jobs({ jobs, readOnly }: { readonly jobs: readonly JobReport[]; readonly readOnly: boolean }) {
  const always = ['scrub', 'heal', 'rebalance', 'dedup', 'compact'];
  const shown = [
    ...always.map((kind) => jobs.find((job) => job.kind === kind) ?? neverRun(kind)),
    ...jobs.filter(
      (job) =>
        !always.includes(job.kind) &&
        (isReportedJobActive(job) || job.state === 'failed' || (job.kind === 'drain' && job.state !== 'idle')),
    ),
  ];
  return (
    <ul class="jobs" aria-label="Jobs">
      {shown.map((job) => {
        const kind = KINDS[job.kind];
        const [label, tone] = STATES[job.state];
        const last = lastRun(job);
        return (
          <li key={job.kind}>
            <div>
              <div class="row">
                <h3>{jobName(job.kind)}</h3>
                <Badge tone={tone}>{label}</Badge>
              </div>
              {kind !== undefined && <p class="muted small">{kind.purpose}</p>}
              {last !== undefined && (
                <p class="small break">
                  <MessageText text={last} />
                </p>
              )}
              {job.kind === 'scrub' && <ScrubSchedule readOnly={readOnly} />}
              {job.kind === 'dedup' && chosenHost.value === '' && <DedupSetting readOnly={readOnly} />}
            </div>
            {kind?.afterCancel !== undefined && !readOnly && <Controls job={job} {...kind} />}
            {isReportedJobActive(job) && <JobProgress job={job} />}
          </li>
        );
      })}
    </ul>
  );
}

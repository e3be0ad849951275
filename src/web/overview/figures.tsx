/** The overview's key figures: how many disks may fail, the space, the number of files, and the last scrub. */
import type { ComponentChildren } from 'preact';
import { spaceUseText } from '../../admin/monitoring/api/space-text.js';
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import { formatAgo, formatBytes, formatCount, plural } from '../ui/format.js';
import { Progress } from '../ui/indicators.js';
import { spaceTone } from '../ui/pool-status.js';
import { href } from '../ui/router.js';
import { isReportedJobActive } from './job-progress.js';

interface Props {
  readonly status: StatusReport;
}

function Figure({
  name,
  value,
  children,
}: {
  readonly name: string;
  readonly value: string;
  readonly children: ComponentChildren;
}) {
  return (
    <section class="card figure">
      <h2>{name}</h2>
      <p class="figure-value">{value}</p>
      {children}
    </section>
  );
}

function Tolerance({ status }: Props) {
  const left = status.disks_may_fail ?? 0;
  const zones = status.survival?.zones_may_fail ?? undefined;
  const parity = Math.max(left, Number(status.code.split('+')[1] ?? 0));
  const leftText = left === 0 ? 'None left' : plural(left, 'more disk');
  let tone = 'warning';
  if (left === 0) tone = 'danger none';
  else if (left === parity) tone = 'good';
  return (
    <Figure name="Redundancy" value={status.survival?.known === false ? 'Not known yet' : leftText}>
      <div class={`pips tone-${tone}`}>
        {Array.from({ length: parity }, (_, i) => (
          <span key={i} class={i < left ? 'left' : undefined} />
        ))}
      </div>
      <p class="muted small">{left === 0 ? 'Another failure may lose data' : 'may fail without loss of data'}</p>
      {zones !== undefined && <p class="muted small">{plural(zones, 'zone')} may fail</p>}
      {status.survival?.on_one_device === true && (
        <p class="muted small">All disks are on one device, which must not fail</p>
      )}
    </Figure>
  );
}

function Space({ status }: Props) {
  const share = status.usable_bytes === 0 ? 0 : 1 - status.free_bytes / status.usable_bytes;
  const isKnown = status.space_unknown !== true;
  const saved = status.dedup?.saved_bytes ?? 0;
  return (
    <Figure name="Free space" value={isKnown ? formatBytes(status.free_bytes) : 'Unknown'}>
      {isKnown && <Progress label="Used space" value={share} tone={spaceTone(share)} />}
      <p class="muted small">
        {formatBytes(status.used_bytes)} stored{isKnown && `, ${formatBytes(status.usable_bytes)} in all`}
      </p>
      {status.space && <p class="muted small">{spaceUseText(status.space, !isKnown)}</p>}
      {saved > 0 && <p class="muted small">Shared data saves {formatBytes(saved)}</p>}
    </Figure>
  );
}

function Scrub({ status }: Props) {
  const job = status.jobs.find(({ kind }) => kind === 'scrub');
  const finishedAt = job?.finished_at ?? null;
  const ended = finishedAt === null ? 'Never' : formatAgo(finishedAt).replace('just', 'Just');
  const outcome = { done: 'It verified the whole pool.', failed: 'It failed.', cancelled: 'It was cancelled.' }[
    String(job?.state)
  ];
  const active = job !== undefined && isReportedJobActive(job);
  const activity = job?.state === 'paused' ? 'Paused' : 'In progress';
  return (
    <Figure name="Last scrub" value={active ? activity : ended}>
      <p class="muted small">
        {outcome ?? 'A scrub finds and repairs silent damage.'}{' '}
        <a class="nowrap" href={href(['disks'])}>
          See the jobs
        </a>
      </p>
    </Figure>
  );
}

export function Figures({ status }: Props) {
  return (
    <div class="figures">
      <Tolerance status={status} />
      <Space status={status} />
      <Figure name="Files and folders" value={formatCount(status.objects)}>
        <p class="muted small">
          The default code is {status.code}, and the pool is {status.encrypted === true ? 'encrypted' : 'not encrypted'}
          .
        </p>
      </Figure>
      <Scrub status={status} />
    </div>
  );
}

/** The overview, which shows the state of the pool at a glance. */
import { useContext } from 'preact/hooks';
import { clusterFigures, clusterProblems } from '../../admin/monitoring/api/cluster-text.js';
import type { StatusReport, DiskReport } from '../../admin/monitoring/api/status-report.js';
import type { PartitionStatus } from '../../admin/monitoring/api/whole-cluster.js';
import { chosenPartition, inPartition } from '../api/client.js';
import { plural, formatBytes, errorText } from '../ui/format.js';
import { Notice, Badge } from '../ui/indicators.js';
import { Card, Page, type PageProps } from '../ui/page.js';
import { usePoolStatus, diskLook, diskUsedShare, HEALTH, WholeStatus } from '../ui/pool-status.js';
import { href } from '../ui/router.js';
import { Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { Copies } from './copies.js';
import { Doctor, useDoctor } from './doctor.js';
import { EventsPage, RecentEvents } from './events.js';
import { Figures } from './figures.js';
import { FullPool } from './full-pool.js';
import { isReportedJobActive, jobName, JobProgress } from './job-progress.js';
import { hasUnreadableFiles, UnreadableFilesCard } from './lost-files.js';
import './overview.css';
import { TrafficPanel } from './traffic.js';
import { Verdict } from './verdict.js';

const COLUMNS: readonly Column<PartitionStatus>[] = [
  { header: 'Pool', cell: ({ partition, pool }) => <a href={inPartition(partition, href(['overview']))}>{pool}</a> },
  { header: 'Health', cell: Health },
  { header: 'Leader', cell: ({ leader }) => leader },
  { header: 'Used', cell: ({ used_bytes: used }) => used !== null && formatBytes(used) },
  {
    header: 'Saved by dedup',
    wideOnly: true,
    cell: ({ dedup_saved_bytes: saved }) => saved !== null && formatBytes(saved),
  },
  { header: 'Snapshots', wideOnly: true, cell: ({ snapshots }) => snapshots },
];

function whereServed({ state, mountpoint, s3 }: StatusReport): string {
  const mount = mountpoint === null ? 'Served without a mount' : `Mounted at ${mountpoint}`;
  return [
    mount,
    ...(state === 'read-only' ? ['Read-only'] : []),
    ...(typeof s3?.endpoint === 'string' ? [`S3 at ${s3.endpoint}`] : []),
  ].join(' · ');
}

function Overview({ status }: { readonly status: StatusReport }) {
  const jobs = status.jobs.filter(isReportedJobActive);
  const doctor = useDoctor();
  return (
    <>
      <Verdict status={status} open={doctor.error === undefined ? doctor.data?.open : undefined} />
      {hasUnreadableFiles(status) && <UnreadableFilesCard status={status} />}
      <FullPool status={status} />
      {status.quotas !== undefined && status.quotas.nearly_full > 0 && (
        <Notice tone="warning">
          <a href={href(['quotas'])}>
            {plural(status.quotas.nearly_full, 'quota is', 'quotas are')} full or nearly full.
          </a>
        </Notice>
      )}
      <Doctor load={doctor} />
      <Figures status={status} />
      <Card title="Disks" actions={<a href={href(['disks'])}>Manage</a>}>
        <Bays disks={status.disks} />
        {jobs.map((job) => (
          <div key={job.kind} class="job-progress">
            <h3>{jobName(job.kind)}</h3>
            <JobProgress job={job} />
          </div>
        ))}
      </Card>
      <Copies status={status} />
      <TrafficPanel />
      <RecentEvents />
    </>
  );
}

export function OverviewPage({ route }: PageProps) {
  const status = usePoolStatus();
  if (route.segments[0] === 'events') return <EventsPage />;
  return (
    <Page title="Overview" description={status.data && <span class="break">{whereServed(status.data)}</span>}>
      <PartitionTable />
      <Loaded load={status}>{(data) => <Overview status={data} />}</Loaded>
    </Page>
  );
}

function Bay({ disk }: { readonly disk: DiskReport }) {
  const { label, tone } =
    disk.state === 'online' && disk.hardware?.smart === 'failing'
      ? { label: 'SMART failing', tone: 'warning' }
      : diskLook(disk);
  const percent = Math.round(diskUsedShare(disk) * 100);
  return (
    <a
      class={`bay tone-${tone}`}
      href={href(['disks', disk.id])}
      title={disk.present && disk.size_unknown !== true ? `${disk.path}, ${formatBytes(disk.size_bytes)}` : disk.path}
    >
      <span class={disk.present ? 'bay-gauge' : 'bay-gauge absent'}>
        {disk.present && <span style={{ height: `${percent}%` }} />}
      </span>
      <span class="grow">
        <strong>
          {disk.role === 'witness' ? 'Witness' : 'Disk'} {disk.number}
        </strong>
        <span class="bay-path muted small">
          <bdi>{disk.path}</bdi>
        </span>
        {tone === 'good' ? (
          <span class="muted small">{percent}% full</span>
        ) : (
          <span class="bay-state small">{label}</span>
        )}
      </span>
    </a>
  );
}

/** The picture of the disks: one bay for each, with its state and how full it is. */
function Bays({ disks }: { readonly disks: readonly DiskReport[] }) {
  return (
    <ul class="bays">
      {disks.map((disk) => (
        <li key={disk.id}>
          <Bay disk={disk} />
        </li>
      ))}
    </ul>
  );
}

function Health({ health, error }: PartitionStatus) {
  const { label, tone } = error === null ? HEALTH[health] : ({ label: 'No answer', tone: 'danger' } as const);
  return (
    <Badge tone={tone} dot>
      {label}
    </Badge>
  );
}

/** The health of all partitions of a cluster, above the details of the chosen one. */
function PartitionTable() {
  const { data, error } = useContext(WholeStatus) ?? {};
  if (error !== undefined) {
    return <Notice tone="danger">The partitions could not be checked. {errorText(error)}</Notice>;
  }
  if (data === undefined) return null;
  const problems = clusterProblems(data).map((text) => (
    <p key={text} class="break">
      {text}
    </p>
  ));
  return (
    <>
      {problems.length > 0 && <Notice tone={HEALTH[data.health].tone}>{problems}</Notice>}
      <Card title="All partitions" description={clusterFigures(data).join(' ')} flush>
        <Table label="All partitions" columns={COLUMNS} rows={data.partitions} rowKey={({ partition }) => partition} />
      </Card>
      <h2>Partition {chosenPartition}</h2>
    </>
  );
}

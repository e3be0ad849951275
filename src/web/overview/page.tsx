/** The overview, which shows the state of the pool at a glance. */
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import { plural } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { Card, Page, type PageProps } from '../ui/page.js';
import { usePoolStatus } from '../ui/pool-status.js';
import { href } from '../ui/router.js';
import { Loaded } from '../ui/states.js';
import { Bays } from './bays.js';
import { Copies } from './copies.js';
import { Doctor, useDoctor } from './doctor.js';
import { EventsPage, RecentEvents } from './events.js';
import { Figures } from './figures.js';
import { FullPool } from './full-pool.js';
import { isReportedJobActive, jobName, JobProgress } from './job-progress.js';
import { hasUnreadableFiles, UnreadableFilesCard } from './lost-files.js';
import './overview.css';
import { PartitionTable } from './partitions.js';
import { TrafficPanel } from './traffic.js';
import { Verdict } from './verdict.js';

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

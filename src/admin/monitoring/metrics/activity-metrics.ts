/**
 * The metrics that come from counters in memory: jobs, the I/O of the disks, and both front ends. Reading them never
 * waits.
 */
import type { Traffic, TrafficCounters } from '../../../base/data/traffic.js';
import type { JobStatus, JobState } from '../../../engine/durability/jobs/progress.js';
import { stateSet, type Scrape, type Series } from './scrape.js';
import type { MetricsSources } from './sources.js';

const JOB_STATES: readonly JobState[] = ['idle', 'waiting', 'running', 'paused', 'done', 'failed', 'cancelled'];

function progressOf({ state, doneBytes, totalBytes, doneItems, totalItems }: JobStatus): number {
  if (state === 'done') return 1;
  if (totalBytes > 0) return Math.min(1, doneBytes / totalBytes);
  return totalItems > 0 ? Math.min(1, doneItems / totalItems) : 0;
}

function addJobs(scrape: Scrape, { pool: { jobs, backups } }: MetricsSources): void {
  const all = jobs.all();
  const perJob = (value: (job: JobStatus) => Series[1]): Series[] => all.map((job) => [{ kind: job.kind }, value(job)]);
  const states = all.flatMap(({ kind, state }) => stateSet('state', JOB_STATES, state, { kind }));
  const left = perJob(({ secondsLeft }) => secondsLeft);
  const succeeded = perJob(({ kind }) => {
    const finishedAt = jobs.history(kind).find(({ outcome }) => outcome === 'done')?.finishedAt ?? 0;
    // An index backup that still equals the index is as good as a new one.
    return kind === 'snapshot' ? Math.max(finishedAt, backups.unchanged?.seconds ?? 0) : finishedAt;
  });
  scrape.gauge('job_state', 'The current state of a job has the value 1.', states);
  scrape.gauge('job_progress_ratio', 'The finished share of the current or last run of a job.', perJob(progressOf));
  scrape.gauge('job_remaining_seconds', 'The estimated time until a job ends.', left);
  scrape.gauge('job_last_success_timestamp_seconds', 'When a job, such as scrub, last succeeded, or 0.', succeeded);
}

function addDiskTraffic(scrape: Scrape, { pool }: MetricsSources): void {
  const disks = pool.diskSet
    .members()
    .map(({ member }) => ({ disk: member.number, traffic: pool.traffic.of(member.number) }));
  const each = (operations: readonly (keyof Traffic)[], value: (transfers: TrafficCounters) => number): Series[] =>
    disks.flatMap(({ disk, traffic }) =>
      operations.map((operation): Series => [{ disk, operation }, value(traffic[operation])]),
    );
  const calls = each(['read', 'write', 'sync'], ({ operations }) => operations);
  const seconds = each(['read', 'write', 'sync'], ({ ms }) => ms / 1000);
  const transferred = each(['read', 'write'], ({ bytes }) => bytes);
  scrape.counter('disk_operations_total', 'The finished reads, writes and syncs of a disk.', calls);
  scrape.counter('disk_operation_seconds_total', 'The sum of the durations of the operations of a disk.', seconds);
  scrape.counter('disk_transferred_bytes_total', 'The bytes that were read from and written to a disk.', transferred);
}

function addMount(scrape: Scrape, sources: MetricsSources): void {
  const mount = sources.mount();
  scrape.gauge('mounted', 'Whether the pool is mounted.', mount !== undefined);
  if (mount === undefined) return;
  const { read, write } = mount.traffic();
  const { failures, underWay, openFiles } = mount.stats();
  scrape.histogram(
    'mount_request_duration_seconds',
    'The time from reading a FUSE request to answering it.',
    mount.operations(),
  );
  scrape.counter('mount_errors_total', 'The FUSE requests that failed with an I/O error.', failures);
  scrape.counter('mount_read_bytes_total', 'The bytes that were read through the mount.', read.bytes);
  scrape.counter('mount_written_bytes_total', 'The bytes that were written through the mount.', write.bytes);
  scrape.gauge('mount_requests_in_flight', 'The FUSE requests that have no answer yet.', underWay);
  scrape.gauge('mount_open_files', 'The files that are open through the mount.', openFiles);
}

function addS3(scrape: Scrape, sources: MetricsSources): void {
  const s3 = sources.s3Counters();
  if (s3 === undefined) return;
  const responses = Object.entries(s3.responses).map(([status, count]): Series => [{ status }, count]);
  const errors = s3.operations.map(({ operation, failures }): Series => [{ operation }, failures]);
  const refusals = Object.entries(s3.load?.refusals ?? {}).map(([cause, count]): Series => [{ cause }, count]);
  scrape.gauge('s3_up', 'Whether the S3 server is listening.', s3.load !== null && s3.workers?.failure === undefined);
  scrape.histogram(
    's3_request_duration_seconds',
    'The time from the headers of an S3 request to the end of its response.',
    s3.operations,
  );
  scrape.counter('s3_responses_total', 'The S3 responses in each class of HTTP status.', responses);
  scrape.counter('s3_errors_total', 'The S3 responses with a status of 500 or more.', errors);
  scrape.counter('s3_sent_bytes_total', 'The bytes in the bodies of S3 responses.', s3.bytesOut);
  scrape.counter(
    's3_direct_bytes_total',
    'The content that other nodes of a cluster have written to the stores or read from them, in place of the leader.',
    Object.entries(s3.directBytes ?? {}).map(([direction, bytes]) => [{ direction }, bytes]),
  );
  scrape.counter('s3_received_bytes_total', 'The bytes in the bodies of S3 requests.', s3.bytesIn);
  scrape.counter('s3_refusals_total', 'The S3 requests and connections that a limit refused or delayed.', refusals);
  scrape.gauge('s3_requests_in_flight', 'The S3 requests that are being served.', s3.load?.requests);
  scrape.gauge('s3_connections', 'The open connections of the S3 server.', s3.load?.connections);
  scrape.gauge('s3_workers', 'The worker processes that serve S3.', s3.workers?.pids.length);
  scrape.counter('s3_workers_replaced_total', 'The S3 workers that have crashed or hung.', s3.workers?.replaced);
}

function addTasks(scrape: Scrape, { pool }: MetricsSources): void {
  const all = pool.namespace.tasks.all().map((task) => task.status());
  const each = (value: (task: (typeof all)[number]) => number): Series[] =>
    all.map((task) => [{ task: task.name }, value(task)]);
  const [failing, held] = ['failing', 'held'].map((wanted) => each(({ state }) => Number(state === wanted)));
  const successes = each(({ succeededAt = 0 }) => succeededAt);
  scrape.gauge('task_failing', 'Whether a background task is failing.', failing);
  scrape.gauge('task_held', 'Whether a background task may not run now.', held);
  scrape.gauge(
    'task_last_success_timestamp_seconds',
    'When a background task last succeeded in this daemon, or 0.',
    successes,
  );
}

export function addActivityMetrics(scrape: Scrape, sources: MetricsSources): void {
  addJobs(scrape, sources);
  addTasks(scrape, sources);
  addDiskTraffic(scrape, sources);
  addMount(scrape, sources);
  addS3(scrape, sources);
  scrape.gauge('daemon_resident_memory_bytes', 'The resident memory of the daemon.', process.memoryUsage.rss());
  const { user, system } = process.cpuUsage();
  scrape.counter('daemon_cpu_seconds_total', 'The processor time that the daemon has used.', (user + system) / 1e6);
  scrape.gauge(
    'open_seconds',
    'For how long this daemon has had the pool open.',
    sources.pool.traffic.elapsedMs / 1000,
  );
}

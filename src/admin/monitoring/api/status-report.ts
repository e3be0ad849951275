/**
 * The status that `ostraka status --json` prints. The daemon fills it in for an open pool, and the superblocks provide
 * it for a closed one. The field names are stable, because scripts depend on them.
 */
import * as v from 'valibot';
import { type Infer, about, text, count, flag, decimal, integer, texts } from '../../../base/data/schemas.js';
import { plural } from '../../../base/plural.js';
import type { DiskState } from '../../../data/disk/disk-set.js';
import type { MemberState } from '../../../data/disk/identity/membership.js';
import { PRIORITIES } from '../../../engine/durability/jobs/priority.js';
import type { JobStatus } from '../../../engine/durability/jobs/progress.js';
import { backupReportSchema, fillingSchema, mirrorReportSchema } from '../../../copies/backup/common/backup-report.js';
import { DEFAULT_BUDGET, KEEP_DAYS_MAX } from '../../../pool/jobs/snapshot-budget.js';
import { PERIODS } from '../../../pool/jobs/snapshot-schedule.js';
import { type PlannedOutages, TAKEN_OFFLINE } from '../../../pool/members/planned-outages.js';
import { targetReportSchema } from '../../../copies/targets/target-report.js';
import { classReportSchema, survivalSchema, awaitingReportSchema, survivalDetailsSchema } from './class-report.js';
import { compressionReportSchema } from './compression-report.js';
import { frontEndReportSchema } from './front-end-report.js';
import { quotasStatusSchema } from './quota-report.js';
import { rebuildReportSchema } from './rebuild-report.js';
import { s3ReportSchema, consoleReportSchema, uploadsSummarySchema } from './server-report.js';
import { spaceReportSchema } from './space-report.js';

/**
 * Whether and how a pool is open.
 *
 * - read-only: mounted with `-o ro`, or unable to accept changes, for example without a majority of voters.
 * - dead: the daemon died and left its mount behind, which the next mount removes.
 * - served: `ostraka serve` runs the pool without a mount.
 */
export const poolStateSchema = v.picklist(['mounted', 'served', 'read-only', 'unmounted', 'dead']);

/**
 * The health of a pool.
 *
 * - good: the pool is open and no problem was found.
 * - degraded: redundancy is reduced, or a fault needs attention.
 * - endangered: some data is known to be damaged or incomplete, but can be read.
 * - failing: writes fail, or some data cannot be read.
 * - unknown: the pool is closed and its disks show no problem.
 *
 * `health/verdict.ts` derives it.
 */
export const poolHealthSchema = v.picklist(['good', 'degraded', 'endangered', 'failing', 'unknown']);
export type PoolHealth = Infer<typeof poolHealthSchema>;

/** The kinds of problem. docs/reference/health.md explains each one. */
export const problemCodeSchema = v.picklist([
  'daemon-dead',
  'destroyed',
  'detached',
  'etcd-rolled-back',
  'read-only',
  'sync-failed',
  'no-quorum',
  'voter',
  'too-few-disks',
  'too-little-parity',
  'disks-missing',
  'disk-offline',
  'disk-failed',
  'disk-unresponsive',
  'disk-read-only',
  'store-unsuitable',
  'disk-full',
  'no-inodes',
  'pool-full',
  'state-folder',
  'blobs-lost',
  'blobs-unreadable',
  'blobs-endangered',
  'index-damaged',
  'scrub-damage',
  'scrub-late',
  'check-damage',
  'mount-outdated',
  's3',
  'audit',
  'secrets-lost',
  'service',
  'target',
  'undecided',
  'no-backup',
  'config',
]);
export type ProblemCode = Infer<typeof problemCodeSchema>;

/** One reason why a pool is not healthy. */
export const healthProblemSchema = v.object({
  code: problemCodeSchema,
  health: about(
    'The health that this problem alone would give the pool.',
    v.picklist(['degraded', 'endangered', 'failing']),
  ),
  message: text,
  disk: about('The number of the disk or witness, if the problem concerns only one.', v.optional(count)),
  fault: about('The rest of the message after the name of that disk.', v.optional(text)),
});
export type HealthProblem = Infer<typeof healthProblemSchema>;

/**
 * The state of a disk, as the status shows it.
 *
 * - suspect: in use, but slow or failing at times.
 * - failed: declared dead by the operator.
 * - draining: its shards are being moved to other disks.
 * - healing: it joined or returned in this session, and some blobs still lack shards.
 *
 * src/data/disk/README.md has the diagram.
 */
export const shownDiskStateSchema = v.picklist(['online', 'suspect', 'offline', 'failed', 'draining', 'healing']);
export type ShownDiskState = Infer<typeof shownDiskStateSchema>;

/** What a device reports through SMART. Null means unknown. */
export const smartReadingsSchema = v.object({
  pending_sectors: about('Sectors that could not be read, and wait to be rewritten.', v.nullable(count)),
  reallocated_sectors: v.nullable(count),
  uncorrectable_sectors: v.nullable(count),
  media_errors: about('Errors that the device could not correct, in its whole life.', v.nullable(count)),
  wear_percent: about("The used share of an SSD's rated endurance. It may exceed 100.", v.nullable(count)),
  temperature_celsius: v.nullable(count),
  temperature_limit_celsius: about('The temperature that causes an alert.', v.nullable(count)),
});
export type SmartReadings = Infer<typeof smartReadingsSchema>;

/** The device that holds a disk. For an offline disk it is the device as it was last seen. */
export const diskHardwareSchema = v.object({
  device: about('The path of the device, such as /dev/sda.', text),
  model: v.nullable(text),
  serial: v.nullable(text),
  /** The device's own verdict. Null if smartctl is not installed, or cannot read it. */
  smart: v.nullable(v.picklist(['passed', 'failing'])),
  smart_error: about('Why the last attempt to read the device gave no verdict.', v.optional(v.string())),
  smart_type: about('The device type that smartctl was given for that attempt.', v.optional(v.string())),
  readings: v.optional(smartReadingsSchema),
});
export type DiskHardware = Infer<typeof diskHardwareSchema>;

export const diskReportSchema = v.object({
  path: text,
  id: text,
  number: count,
  role: v.picklist(['data', 'witness']),
  zone: v.nullable(text),
  group: about("The disk's group, for storage classes. It is absent while the pool is closed.", v.nullish(text)),
  state: about(
    'While unmounted, online means that the superblock can be read and names this pool.',
    shownDiskStateSchema,
  ),
  present: about('Whether the disk can be read now.', flag),
  reason: about('Why it is offline.', v.nullable(text)),
  is_drained: about('Present if a drain has moved all shards off the disk.', v.optional(flag)),
  taken_offline: about('The operator took it offline with `disk offline`.', v.optional(flag)),
  rebuild: about(
    'Present for a data disk of an open pool that has gone out of use unplanned.',
    v.optional(rebuildReportSchema),
  ),
  voter: about('Whether the disk is a voter.', flag),
  size_bytes: about(
    "The size of the disk's file system. The used and free bytes also refer to the whole file system.",
    count,
  ),
  used_bytes: count,
  free_bytes: count,
  size_unknown: about(
    'True if the disk is a store that reports no size, so its size and its free space are nominal.',
    v.optional(flag),
  ),
  free_inodes: about(
    'Null if the number is unknown, or the file system has no fixed number of inodes.',
    v.nullable(count),
  ),
  shards: about(
    'The shards in use at `counted_at`. Null before the first count, and while the pool is closed.',
    v.nullable(count),
  ),
  shard_bytes: v.nullable(count),
  reserve_bytes: about('Space that the pool has allocated for use when the disk is full.', count),
  /**
   * All other used space: the index's log, replica and backups, space about to be freed, file-system overhead and other
   * programs' files.
   */
  other_bytes: v.nullable(count),
  level: about(
    'The share, from 0 to 1, that shards take of the space available to them. Rebalance evens it out.',
    v.nullable(decimal),
  ),
  counted_at: about('Seconds since 1970.', v.nullable(count)),
  errors: about(
    'The I/O errors since the disk joined, or since `disk clear`. It is 0 while the pool is closed.',
    count,
  ),
  hardware: about('Null unless the disk lies on one known device.', v.nullish(diskHardwareSchema)),
});
export type DiskReport = Infer<typeof diskReportSchema>;

export const voterReportSchema = v.object({
  path: text,
  state: v.picklist(['online', 'damaged', 'behind', 'broken', 'absent', 'unknown']),
  reason: v.nullable(text),
  synced_position: count,
  replica_position: count,
});
export type VoterReport = Infer<typeof voterReportSchema>;

/** The progress of a long-running job, or the outcome of its last run. Times are seconds since 1970. */
export const jobReportSchema = v.object({
  kind: text,
  state: v.picklist(['idle', 'waiting', 'running', 'paused', 'done', 'failed', 'cancelled']),
  done_bytes: count,
  total_bytes: about('0 if the total is unknown.', count),
  done_items: count,
  total_items: count,
  rate_per_second: about('In bytes, or in items if the job counts no bytes.', decimal),
  seconds_left: v.nullable(decimal),
  priority: about('Present if the current run was given a priority.', v.optional(v.picklist(PRIORITIES))),
  started_at: v.nullable(count),
  finished_at: v.nullable(count),
  message: v.nullable(text),
  result: about('The result of the last finished run.', v.unknown()),
});
export type JobReport = Infer<typeof jobReportSchema>;

/** Converts a job to its JSON form. */
export function jobReport(job: JobStatus): JobReport {
  return {
    kind: job.kind,
    state: job.state,
    done_bytes: job.doneBytes,
    total_bytes: job.totalBytes,
    done_items: job.doneItems,
    total_items: job.totalItems,
    rate_per_second: Math.round(job.ratePerSecond),
    seconds_left: job.secondsLeft,
    ...(job.priority && { priority: job.priority }),
    started_at: job.startedAt,
    finished_at: job.finishedAt,
    message: job.message,
    result: job.result,
  };
}

/** Converts a job back from its JSON form. */
export function parseJobReport(report: JobReport): JobStatus {
  return {
    kind: report.kind,
    state: report.state,
    doneBytes: report.done_bytes,
    totalBytes: report.total_bytes,
    doneItems: report.done_items,
    totalItems: report.total_items,
    ratePerSecond: report.rate_per_second,
    secondsLeft: report.seconds_left,
    ...(report.priority && { priority: report.priority }),
    startedAt: report.started_at,
    finishedAt: report.finished_at,
    message: report.message,
    result: report.result,
  };
}

/** The result of the last count of all blobs. */
export const countReportSchema = v.object({
  whole: about('Every blob had all its shards, each on a disk that was online.', flag),
  blobs: count,
  endangered_blobs: count,
  out_blobs: about('The blobs that were intact except for shards on offline disks.', count),
  damaged_rows: about(
    'The blobs whose rows in the index cannot be read. "ostraka check --repair" repairs them.',
    count,
  ),
  counted_at: about('Seconds since 1970.', count),
});
export type CountReport = Infer<typeof countReportSchema>;

/** The failure of a background task. */
export const troubleReportSchema = v.object({
  service: about('A description of the task that failed.', text),
  code: text,
  message: text,
});
export type TroubleReport = Infer<typeof troubleReportSchema>;

export const scheduleReportSchema = about(
  'How many periods of each kind keep a snapshot.',
  v.object(v.entriesFromList(PERIODS, count)),
);

const amount = (meaning: string) =>
  about(`${meaning}: a share such as "20%", a size such as "512MiB", or "none".`, text);

const budgetAmounts = {
  max_history: amount('The most space that snapshots may take, or "auto" for as much as is free'),
  min_free: amount('The least free space'),
};
const keepDays = about('The snapshots of this many days never give way.', integer(0, KEEP_DAYS_MAX));

/** The limits on the space that a pool's snapshots may take. Release 0.6.0 has stored no days. */
export const budgetSchema = v.object({ ...budgetAmounts, keep_days: v.optional(keepDays, DEFAULT_BUDGET.keep_days) });

export const budgetChangeSchema = about(
  'The parts of the budget to change. A new schedule gets a default for those that are not given.',
  v.optional(v.partial(v.strictObject({ ...budgetAmounts, keep_days: keepDays }))),
);

const budgetStatusSchema = v.object({
  ...budgetSchema.entries,
  max_history_bytes: v.nullable(count),
  min_free_bytes: v.nullable(count),
  history_bytes: about('The space that counts against the limit.', count),
  state: about(
    '`near`: snapshots are announced to give way. `exceeded`: the pool is short of space, and none can.',
    v.picklist(['within', 'near', 'exceeded']),
  ),
  giving_way: about(
    'The announced snapshots, and when they will be deleted, in seconds since 1970.',
    v.optional(v.object({ names: v.array(text), at: count })),
  ),
});
export type BudgetStatus = Infer<typeof budgetStatusSchema>;

/** The part of the status that concerns snapshots. */
export const snapshotsStatusSchema = v.object({
  count,
  bytes: about("The file data that only snapshots hold. It is not part of the pool's `used_bytes`.", count),
  deleting: about('The deleted snapshots whose data is still being freed.', count),
  schedule: about('Null if there is none, or if it cannot be read.', v.nullable(scheduleReportSchema)),
  budget: about('Null if the schedule has none, or if it cannot be read.', v.nullish(budgetStatusSchema)),
});
export type SnapshotsStatus = Infer<typeof snapshotsStatusSchema>;

const dedupReportSchema = v.object({
  enabled: about('The setting `dedup`.', flag),
  saved_bytes: about(
    'What all shared data saves, without parity. It is null until a run has finished.',
    v.nullable(count),
  ),
  counted_at: about('Seconds since 1970.', v.nullable(count)),
});

export const statusReportSchema = v.object({
  classes: about(
    'STANDARD comes first. This field and the next two are null while the pool is closed.',
    v.nullish(v.array(classReportSchema)),
  ),
  index: v.nullish(survivalSchema),
  awaiting_conversion: v.nullish(awaitingReportSchema),
  pool: text,
  pool_id: text,
  state: poolStateSchema,
  health: poolHealthSchema,
  problems: about('Why the pool is not healthy, the worst problem first.', v.array(healthProblemSchema)),
  /**
   * The number of disk failures that the pool survives: the least that any storage class, the index and any endangered
   * blob survives now.
   */
  disks_may_fail: about(
    'How many more disks can fail without loss of data. It is absent while the pool is closed.',
    v.optional(count),
  ),
  survival: v.optional(survivalDetailsSchema),
  unusable_bytes: about('The space on the disks that no class can fill. Null if that is unknown.', v.nullish(count)),
  warnings: about(
    "Risks in the pool's layout, such as disks that share a device. They do not affect its health.",
    texts,
  ),
  messages: about('The messages of `problems`, followed by notes that do not affect health.', texts),
  code: about('K+M of the class STANDARD. For a closed pool, it is the code that this machine saw last.', text),
  encrypted: v.optional(flag),
  /** The index was restored and is not accepted yet, so no older data is freed. Only an open pool reports it. */
  recovery_undecided: v.optional(flag),
  mountpoint: v.nullable(text),
  work: about('While the pool is not mounted: the verb of the command that has it open, or null.', v.nullable(text)),
  starting: about(
    'Present until the daemon has started all its services, to show that it is still starting.',
    v.optional(flag),
  ),
  disks: v.array(diskReportSchema),
  voters: v.array(voterReportSchema),
  /**
   * The total space for user data, after redundancy. This and the used and free bytes are 0 while the pool is closed.
   */
  usable_bytes: count,
  used_bytes: count,
  space_unknown: about('The usable and the free space rest on the nominal size of a store.', v.optional(flag)),
  free_bytes: about(
    'The space for more data. It includes the reclaimable space, because a write waits for that.',
    count,
  ),
  space: about('Divides the usable space. Null while the pool is closed.', v.nullish(spaceReportSchema)),
  filling: about(
    'The forecast of when the pool will be full. Present while the growth of its use will soon fill the pool.',
    v.optional(fillingSchema),
  ),
  compression: about('Null while the pool is closed.', v.nullish(compressionReportSchema)),
  dedup: about('Null while the pool is closed.', v.nullish(dedupReportSchema)),
  endangered_blobs: count,
  last_count: about('Null before the first count, and while the pool is closed.', v.nullable(countReportSchema)),
  /**
   * The background tasks that failed on their last run and will be retried. They stop on any error rather than risk
   * deleting data.
   */
  troubles: v.array(troubleReportSchema),
  jobs: about('The jobs that are running or have run. Empty while the pool is closed.', v.array(jobReportSchema)),
  objects: about('The number of inodes.', count),
  log: about('Null while unmounted.', v.nullable(v.object({ epoch: count, position: count, durable_position: count }))),
  daemon_pid: v.nullable(count),
  front_end: about('Null while unmounted.', v.nullable(frontEndReportSchema)),
  s3: about('Null unless S3 is enabled.', v.nullish(s3ReportSchema)),
  console: about('Null unless the console is enabled.', v.nullish(consoleReportSchema)),
  snapshots: about('Null while the pool is closed.', v.nullish(snapshotsStatusSchema)),
  quotas: about('Absent if the pool has no quotas, and while it is closed.', v.optional(quotasStatusSchema)),
  /** A backup that fails does not affect the pool's health, because the pool has lost nothing. */
  backups: about(
    "The pool's backups. This field and the next are null while the pool is closed, and if they cannot be read.",
    v.nullish(v.array(backupReportSchema)),
  ),
  replicas: v.nullish(v.array(mirrorReportSchema)),
  targets: about(
    'Where notifications and replication go. It is null while the pool is closed.',
    v.nullish(v.array(targetReportSchema)),
  ),
  uploads: about(
    'The unfinished multipart uploads. It is absent while the pool is closed.',
    v.optional(uploadsSummarySchema),
  ),
  audit: about(
    'The count begins when the daemon starts. Null while the pool is closed.',
    v.nullish(v.object({ dropped_lines: count })),
  ),
  /** Present if the pool is a partition of a cluster. `node` is the one that was asked. */
  cluster: v.optional(
    v.object({ name: text, partition: count, partitions: count, node: text, leader: v.nullable(text) }),
  ),
});
export type StatusReport = Infer<typeof statusReportSchema>;

/**
 * Returns the state that is shown for a disk. It combines the operator's decision (failed, draining) with the device's
 * condition.
 */
export function shownState(device: DiskState, member: MemberState, healing: boolean): ShownDiskState {
  if (member === 'failed') return 'failed';
  if (device === 'offline') return 'offline';
  if (member === 'draining') return 'draining';
  if (device === 'suspect') return 'suspect';
  return healing ? 'healing' : 'online';
}

/** Summarises the status in one line, for a service manager. */
export function formatStatusLine({ state, mountpoint, health, disks, messages, s3 }: StatusReport): string {
  const there = disks.filter(({ present }) => present).length;
  let how = 'Mounted';
  if (state === 'read-only') how = 'Read-only';
  else if (state === 'served') how = 'Served';
  const where = `${how} ${mountpoint === null ? 'without a mount' : `at ${mountpoint}`}`;
  const endpoint = typeof s3?.endpoint === 'string' ? [`S3 is at ${s3.endpoint}.`] : [];
  return [`${where}: health ${health}, ${there} of ${plural(disks.length, 'disk')}.`, ...endpoint, ...messages].join(
    ' ',
  );
}

/** Adds to a disk's report whether the operator took it offline. */
export function withOutage<T extends { readonly report: DiskReport }>(disk: T, outages: PlannedOutages | undefined): T {
  const { report } = disk;
  const planned = outages?.has(report.id) === true && report.state === 'offline';
  return { ...disk, report: { ...report, taken_offline: planned, reason: planned ? TAKEN_OFFLINE : report.reason } };
}

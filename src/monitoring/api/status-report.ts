/**
 * The status that `ostraka status --json` prints. The daemon fills it in for an open pool, and the superblocks provide it for a closed one.
 * The field names are stable, because scripts depend on them.
 */
import { plural } from '../../base/plural.js';
import type { DiskState } from '../../disk/disk-set.js';
import type { MemberState } from '../../disk/identity/membership.js';
import type { Job, JobState } from '../../durability/jobs/progress.js';
import type { VoterState } from '../../quorum/api/quorum-log.js';
import type { ClassesStatus } from './class-report.js';
import type { CompressionReport } from './compression-report.js';
import type { ConsoleReport } from './console-protocol.js';
import type { FrontEndReport } from './front-end-report.js';
import type { S3Report, UploadsSummary } from './server-report.js';
import type { SnapshotsStatus } from '../../admin/snapshots/reports.js';

/**
 * read-only: mounted with `-o ro`, or unable to accept changes, for example without a majority of voters. dead: the daemon died and left
 * its mount behind, which the next mount removes. served: `ostraka serve` runs the pool without a mount.
 */
export type PoolState = 'mounted' | 'served' | 'read-only' | 'unmounted' | 'dead';

/**
 * good: the pool is open and no problem was found. degraded: redundancy is reduced, or a fault needs attention.
 * endangered: some data is known to be damaged or incomplete, but can be read. failing: writes fail, or some data cannot
 * be read. unknown: the pool is closed and its disks show no problem. `health/verdict.ts` derives it.
 */
export type PoolHealth = 'good' | 'degraded' | 'endangered' | 'failing' | 'unknown';

/** The kinds of problem. docs/guides/monitoring.md explains each one. */
export type ProblemCode =
  | 'daemon-dead'
  | 'destroyed'
  | 'etcd-rolled-back'
  | 'read-only'
  | 'sync-failed'
  | 'no-quorum'
  | 'voter'
  | 'too-few-disks'
  | 'disks-missing'
  | 'disk-offline'
  | 'disk-failed'
  | 'disk-unresponsive'
  | 'disk-read-only'
  | 'store-unsuitable'
  | 'disk-full'
  | 'no-inodes'
  | 'pool-full'
  | 'state-folder'
  | 'blobs-lost'
  | 'blobs-endangered'
  | 'index-damaged'
  | 'scrub-damage'
  | 'check-damage'
  | 's3'
  | 'audit'
  | 'service';

/** One reason why a pool is not healthy. */
export interface HealthProblem {
  readonly code: ProblemCode;
  /** The health that this problem alone would give the pool. */
  readonly health: Exclude<PoolHealth, 'good' | 'unknown'>;
  readonly message: string;
}

/**
 * suspect: in use, but slow or failing at times. failed: declared dead by the operator. draining: its shards are being moved to other
 * disks. healing: it joined or returned in this session, and some blobs still lack shards. src/disk/README.md has the diagram.
 */
export type ShownDiskState = 'online' | 'suspect' | 'offline' | 'failed' | 'draining' | 'healing';

/** The device that holds a disk. For an offline disk it is the device as it was last seen. */
export interface DiskHardware {
  /** Such as /dev/sda. */
  readonly device: string;
  readonly model: string | null;
  readonly serial: string | null;
  /** The device's own verdict. Null if smartctl is not installed, or cannot read it. */
  readonly smart: 'passed' | 'failing' | null;
}

export interface DiskReport {
  readonly path: string;
  readonly id: string;
  readonly number: number;
  readonly role: 'data' | 'witness';
  readonly zone: string | null;
  /** The disk's group, for storage classes. It is absent while the pool is closed. */
  readonly group?: string | null;
  /** While unmounted, online means that the superblock can be read and names this pool. */
  readonly state: ShownDiskState;
  /** Whether the disk can be read now. */
  readonly present: boolean;
  /** Why it is offline. */
  readonly reason: string | null;
  /** The operator took it offline with `disk offline`. Older daemons omit this. */
  readonly taken_offline?: boolean;
  /** Whether the disk is a voter. */
  readonly voter: boolean;
  /** The size of the disk's file system. The used and free bytes also refer to the whole file system. */
  readonly size_bytes: number;
  readonly used_bytes: number;
  readonly free_bytes: number;
  /** Null if the number is unknown, or the file system has no fixed number of inodes. */
  readonly free_inodes: number | null;
  /**
   * The number of shards on the disk that are in use, according to the index at `counted_at`. Deleted shards that are not freed yet do not
   * count. Null before the first count, and while the pool is closed.
   */
  readonly shards: number | null;
  readonly shard_bytes: number | null;
  /** Space that the pool has allocated for use when the disk is full. */
  readonly reserve_bytes: number;
  /**
   * All other used space: the index's log, replica and backups, space about to be freed, file-system overhead and other programs' files.
   */
  readonly other_bytes: number | null;
  /** The share, from 0 to 1, that shards take of the space available to them. Rebalance evens it out. */
  readonly level: number | null;
  /** Seconds since 1970. */
  readonly counted_at: number | null;
  readonly errors: number;
  /** Null unless the disk lies on one known device. Older daemons omit this. */
  readonly hardware?: DiskHardware | null;
}

export interface VoterReport {
  readonly path: string;
  readonly state: VoterState | 'unknown';
  readonly reason: string | null;
  readonly synced_position: number;
  readonly replica_position: number;
}

/** The progress of a long-running job, or the outcome of its last run. Times are seconds since 1970. */
export interface JobReport {
  readonly kind: string;
  readonly state: JobState;
  readonly done_bytes: number;
  /** 0 if the total is unknown. */
  readonly total_bytes: number;
  readonly done_items: number;
  readonly total_items: number;
  /** In bytes, or in items if the job counts no bytes. */
  readonly rate_per_second: number;
  readonly seconds_left: number | null;
  readonly started_at: number | null;
  readonly finished_at: number | null;
  readonly message: string | null;
  /** The result of the last finished run. */
  readonly result: unknown;
}

/** Converts a job to its JSON form. */
export function jobReport(job: Job): JobReport {
  return {
    kind: job.kind,
    state: job.state,
    done_bytes: job.doneBytes,
    total_bytes: job.totalBytes,
    done_items: job.doneItems,
    total_items: job.totalItems,
    rate_per_second: Math.round(job.ratePerSecond),
    seconds_left: job.secondsLeft,
    started_at: job.startedAt,
    finished_at: job.finishedAt,
    message: job.message,
    result: job.result,
  };
}

/** Converts a job back from its JSON form. */
export function jobOf(report: JobReport): Job {
  return {
    kind: report.kind,
    state: report.state,
    doneBytes: report.done_bytes,
    totalBytes: report.total_bytes,
    doneItems: report.done_items,
    totalItems: report.total_items,
    ratePerSecond: report.rate_per_second,
    secondsLeft: report.seconds_left,
    startedAt: report.started_at,
    finishedAt: report.finished_at,
    message: report.message,
    result: report.result,
  };
}

/** The result of the last count of all blobs. */
export interface CountReport {
  /** Every blob had all its shards, each on a disk that was online. */
  readonly whole: boolean;
  readonly blobs: number;
  readonly endangered_blobs: number;
  /** The blobs that were intact except for shards on offline disks. */
  readonly out_blobs: number;
  /** The blobs whose rows in the index cannot be read. "ostraka check --repair" repairs them. */
  readonly damaged_rows: number;
  /** Seconds since 1970. */
  readonly counted_at: number;
}

export interface TroubleReport {
  /** A description of the task that failed. */
  readonly service: string;
  readonly code: string;
  readonly message: string;
}

/** The fields about storage classes are null while the pool is closed. Older daemons omit them. */
type ClassFields = { readonly [Field in keyof ClassesStatus]?: ClassesStatus[Field] | null };

export interface StatusReport extends ClassFields {
  readonly pool: string;
  readonly pool_id: string;
  readonly state: PoolState;
  readonly health: PoolHealth;
  /** Why the pool is not healthy, the worst problem first. */
  readonly problems: readonly HealthProblem[];
  /**
   * How many more disks, whichever they are, can fail without loss of data. It is the least that any storage class, the index and any
   * endangered blob survives now. It is absent while the pool is closed, and older daemons omit it.
   */
  readonly disks_may_fail?: number;
  /** Risks in the pool's layout, such as disks that share a device. They do not affect its health. */
  readonly warnings: readonly string[];
  /** The messages of `problems`, followed by notes that do not affect health. */
  readonly messages: readonly string[];
  /** K+M of the class STANDARD or, while the pool is closed, the code with which it was created. */
  readonly code: string;
  /** A daemon of an earlier version omits it. */
  readonly encrypted?: boolean;
  /** The index was restored and is not accepted yet, so no older data is freed. Only an open pool reports it. */
  readonly recovery_undecided?: boolean;
  readonly mountpoint: string | null;
  /** While the pool is not mounted: the verb of the command that has it open, or null. */
  readonly work: string | null;
  readonly disks: readonly DiskReport[];
  readonly voters: readonly VoterReport[];
  /** The total space for user data, after redundancy. This and the used and free bytes are 0 while the pool is closed. */
  readonly usable_bytes: number;
  readonly used_bytes: number;
  readonly free_bytes: number;
  /** Null while the pool is closed. Older daemons omit this. */
  readonly compression?: CompressionReport | null;
  readonly endangered_blobs: number;
  /** Null before the first count, and while the pool is closed. */
  readonly last_count: CountReport | null;
  /** The background tasks that failed on their last run and will be retried. They stop on any error rather than risk deleting data. */
  readonly troubles: readonly TroubleReport[];
  /** The jobs that are running or have run. Empty while the pool is closed. */
  readonly jobs: readonly JobReport[];
  /** The number of inodes. */
  readonly objects: number;
  /** Null while unmounted. */
  readonly log: {
    readonly epoch: number;
    readonly position: number;
    readonly durable_position: number;
  } | null;
  readonly daemon_pid: number | null;
  /** Null while unmounted. */
  readonly front_end: FrontEndReport | null;
  /** Null unless S3 is enabled. Older daemons omit this. */
  readonly s3?: S3Report | null;
  /** Null unless the console is enabled. Older daemons omit this. */
  readonly console?: ConsoleReport | null;
  /** Null while the pool is closed. Older daemons omit this. */
  readonly snapshots?: SnapshotsStatus | null;
  /** The unfinished multipart uploads. It is absent while the pool is closed. */
  readonly uploads?: UploadsSummary;
  /** The count begins when the daemon starts. Null while the pool is closed. Older daemons omit this. */
  readonly audit?: { readonly dropped_lines: number } | null;
  /** Present if the pool is a partition of a cluster. `node` is the one that was asked. */
  readonly cluster?: {
    readonly name: string;
    readonly partition: number;
    readonly partitions: number;
    readonly node: string;
    readonly leader: string | null;
  };
}

/** Returns the state that is shown for a disk. It combines the operator's decision (failed, draining) with the device's condition. */
export function shownState(device: DiskState, member: MemberState, healing: boolean): ShownDiskState {
  if (member === 'failed') return 'failed';
  if (device === 'offline') return 'offline';
  if (member === 'draining') return 'draining';
  if (device === 'suspect') return 'suspect';
  return healing ? 'healing' : 'online';
}

/** Words the reason why a disk is offline. The reason is always shown next to the disk's path, so it does not repeat that path. */
export function reasonWithoutPath(message: string, directory: string): string {
  const named = new RegExp(`( on disk |(?<= )disk |^|(?<= ))${directory.replace(/[^\w/]/g, '\\$&')}(?=$|[ :,])`, 'g');
  return message.replace(named, (_found, before: string) => (before === ' on disk ' ? '' : 'its directory'));
}

/** Summarises the status in one line, for a service manager. */
export function summaryOf({ state, mountpoint, health, disks, messages, s3 }: StatusReport): string {
  const there = disks.filter(({ present }) => present).length;
  const how = state === 'read-only' ? 'Read-only' : state === 'served' ? 'Served' : 'Mounted';
  const where = `${how} ${mountpoint === null ? 'without a mount' : `at ${mountpoint}`}`;
  const endpoint = typeof s3?.endpoint === 'string' ? [`S3 is at ${s3.endpoint}.`] : [];
  return [`${where}: health ${health}, ${there} of ${plural(disks.length, 'disk')}.`, ...endpoint, ...messages].join(' ');
}

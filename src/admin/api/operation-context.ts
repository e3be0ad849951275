/**
 * What the handlers of operations work on. The daemon provides both interfaces, and a node of a cluster provides the
 * `ControlService`.
 */
import * as v from 'valibot';
import type { Clock } from '../../base/async/clock.js';
import { about, count, texts, type Infer, flag, text } from '../../base/data/schemas.js';
import type { OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { ClusterReport } from '../monitoring/api/cluster-report.js';
import type { ConsoleSettings } from '../../pool/config/console-settings.js';
import type { S3Settings, WebsiteSettings } from '../../pool/config/s3-settings.js';
import type { ServerOptions } from '../../pool/config/server-settings.js';
import type { Mount } from '../../frontend/api/mount.js';
import type { EventService } from '../monitoring/alerts/event-service.js';
import type { AlertReceiver, ReceiverEdit } from '../monitoring/alerts/receivers.js';
import type { AlertTest, DeliveryReport, ReceiverReport } from '../monitoring/api/event-report.js';
import type { S3Report, ConsoleReport, WebsiteServerReport } from '../monitoring/api/server-report.js';
import type { StatusReport } from '../monitoring/api/status-report.js';
import type { TrafficHistory } from '../monitoring/api/traffic-report.js';
import type { ClusterAlerts } from '../monitoring/alerts/event-service.js';
import type * as Whole from '../monitoring/api/whole-cluster.js';
import type { AuditLog } from '../monitoring/audit/audit-log.js';
import type { AuditCaller } from '../monitoring/audit/caller.js';
import type { Bucket, ObjectStore, UploadTotals } from '../../engine/namespace/api/object-store.js';
import type { MovedBuckets } from '../../engine/namespace/api/snapshots.js';
import type { BackupService } from '../../copies/backup/backup-service.js';
import type { BudgetChange } from '../../pool/jobs/snapshot-budget.js';
import type { Schedule, ScheduleChange } from '../../pool/jobs/snapshot-schedule.js';
import type { SnapshotScheduler } from '../../pool/jobs/snapshot-scheduler.js';
import type { LifecycleService } from '../../pool/lifecycle/lifecycle-service.js';
import type { MigrationService } from '../../copies/migration/migration-service.js';
import type { Folders } from '../../pool/config/folders.js';
import type { NewDisk } from '../../pool/members/membership-changer.js';
import type { Pool } from '../../pool/pool.js';
import type { TargetService } from '../../copies/targets/target-service.js';
import type { Tasks } from './paged-task.js';
import type { BucketLayout } from '../../base/data/bucket-layout.js';
import type { PartitionsPage } from './partitions-page.js';

/** The answer to `stop-progress`: how far the daemon is in stopping, and what it has yet to write. */
export const stopProgressSchema = v.object({
  /** unmounting: the kernel is writing back its cache; closing: the data is being made durable. */
  step: about(
    'How far the daemon is in stopping. It is `serving` unless a stop was requested.',
    v.picklist(['serving', 'unmounting', 'closing']),
  ),
  dirty_bytes: about(
    "Dirty data in the daemon that is not stored yet. The amount in the kernel's cache is unknown.",
    count,
  ),
  unsynced_bytes: about('Data that is stored, and waits for a sync.', count),
  changes: about('The changes of the index that are not durable.', count),
  late_disks: about('The paths of the disks that have not answered for a while.', texts),
  /**
   * `command` and `reading` mean that a command has opened the pool, for changes or read-only. Format version 1 omits
   * this.
   */
  opened_for: v.picklist(['mount', 'serving', 'command', 'reading']),
});
export type StopProgress = Infer<typeof stopProgressSchema>;

/** The answer to a request that stops the daemon. */
export const stoppedSchema = v.object({
  pid: count,
  stalled_disks: texts,
  durable: flag,
  served: flag,
  lost: about('Says why writes were lost that no sync has reported.', v.optional(text)),
});

/** A link that signs the operator in to the console, and when it expires. */
export const loginReportSchema = v.object({ url: text, expires_at: about('Seconds since 1970.', count) });
export type LoginReport = Infer<typeof loginReportSchema>;

/** Where a request comes from: its connection and its caller. */
export interface Origin {
  /** Aborts when no further request will follow. */
  readonly connection: AbortSignal;
  /** Who has sent the request. Undefined for a command that has not introduced itself. */
  readonly caller: AuditCaller | undefined;
}

/** The process that answers on a control socket. */
export interface ControlService {
  status(origin: Origin): Promise<StatusReport>;
  writers(): Promise<{ readonly mountpoint: string | null; readonly paths: readonly string[] }>;
  /** Returns whether the process stays up for other connections. */
  release(): boolean;
  /** Resolves with true if the pool is served without a mount. */
  restart(command: readonly string[]): Promise<boolean>;
  stop(lazy: boolean): Promise<Omit<Infer<typeof stoppedSchema>, 'pid'>>;
  stopProgress(): StopProgress;
  configureS3(settings: S3Settings | undefined): Promise<S3Report | null>;
  configureWebsites(settings: WebsiteSettings | undefined): Promise<WebsiteServerReport | null>;
  configureConsole(settings: ConsoleSettings | undefined): Promise<ConsoleReport | null>;
  login(origin: Origin): Promise<LoginReport>;
  clusterReport(): Promise<ClusterReport>;
  /** Only a node has it. */
  readonly whole?: WholeCluster;
  /** Only a daemon has these two. */
  readonly alerts?: ReceiverStore;
  readonly server?: ServerControl;
}

/** Lists and changes the receivers of alerts. */
export interface ReceiverStore {
  receivers(): Promise<{ items: (ReceiverReport & DeliveryReport)[] }>;
  changeReceivers(edit: ReceiverEdit): Promise<AlertReceiver>;
}

/** The steps with which `ostraka server` starts and reloads the servers of its daemon. */
export interface ServerControl {
  /** Resolves with warnings. */
  start(user: string, password: string, options: ServerOptions): Promise<string[]>;
  /** Stores the settings of S3 and the console as they were before `start`. The daemon must stop afterwards. */
  cancelStart(): Promise<void>;
  /** Opens the ports, which a daemon that `ostraka server` has launched keeps closed until then. */
  listen(): Promise<void>;
  /** Loads the certificates of S3, the websites and the console again. Resolves with warnings. */
  reloadCertificates(): Promise<string[]>;
  /** Gives the health the problem `config`, until the next reload or start applies a file. */
  reportUnusableFile(): void;
  /** Stores the server's settings on the pool's disks. It does nothing unless the pool is that of `ostraka server`. */
  store(): Promise<void>;
}

/** All partitions and nodes of a cluster, as any node reaches them. */
export interface WholeCluster extends ReceiverStore {
  partitions(): { cluster: string; partitions: number };
  readonly tasks: { more(connection: AbortSignal): Promise<PartitionsPage> };
  status(): Promise<Whole.ClusterStatus>;
  audit(request: Whole.ClusterAuditRequest): Promise<Whole.ClusterAudit>;
  events(request: Whole.ClusterEventsRequest): Promise<Whole.ClusterEvents>;
  receivers(): Promise<{ items: (ReceiverReport & DeliveryReport)[]; missing: Whole.Missing[] }>;
  testReceivers(id: number | undefined): Promise<{ items: (AlertTest & { node: string })[]; missing: Whole.Missing[] }>;
  /** Changes the schedule that new partitions adopt. */
  changeSchedule(counts: ScheduleChange, budget?: BudgetChange): Promise<Schedule>;
}

/** The rest of a cluster, as one partition sees it. */
export interface RestOfCluster {
  readonly partition: number;
  partitions(): number;
  readonly shared?: ClusterAlerts | undefined;
  readonly ranges: RangeControl;
  /** Asks another partition to answer a request by itself. */
  ask(partition: number, request: Readonly<Record<string, unknown>> & { readonly verb: string }): Promise<unknown>;
  /** @throws OperatingError ENOENT unless the cluster has this partition */
  existing(partition: number): number;
  /** Returns the partitions that have a leader, the one with the fewest buckets and ranges first. */
  byLoad(): Promise<number[]>;
  /** Returns the primary partition of a bucket, or undefined if the cluster has none of this name. */
  partitionOf(bucket: string): Promise<number | undefined>;
  movedBuckets(): MovedBuckets;
  /** Returns the revision of the map of buckets, which changes whenever a bucket is created or its keys move. */
  mapRevision(): Promise<number>;
  /** Lists the buckets that a user owns in the other partitions. */
  bucketsOf(user: string): Promise<string[]>;
}

/** An open pool with its services. */
export interface OperationContext {
  readonly pool: Pool;
  readonly store: ObjectStore;
  readonly clock: Clock;
  readonly log: Log;
  readonly folders: Folders;
  /** The pool's name on this machine. */
  readonly name: string;
  readonly mount: Mount | undefined;
  /** Returns whether the mount covers files in its bare directory. */
  readonly hidesFiles?: () => Promise<boolean>;
  /** Null unless S3 is enabled. */
  readonly server: S3Report | null;
  readonly cluster: RestOfCluster | undefined;
  readonly tasks: Tasks;
  readonly scheduler: SnapshotScheduler;
  readonly lifecycle: LifecycleService;
  readonly backups: BackupService;
  readonly targets: TargetService;
  readonly migrations: MigrationService;
  readonly events: EventService;
  readonly audit: AuditLog;
  readonly status: () => Promise<StatusReport>;
  /** Runs a request as if the caller had sent it, with its audit line, and in a cluster to a partition's socket. */
  readonly send: (request: { readonly verb: string }, origin: Origin, partition: number) => Promise<unknown>;
  /** The console's operator. */
  readonly operator: {
    name(): Promise<string | undefined>;
    set(wanted?: { readonly name: string; readonly password: string }): Promise<void>;
  };
  /** The pool is that of `ostraka server`. */
  readonly isServer: boolean;
  readonly metrics: { text(): Promise<string>; history(after: number | undefined): Promise<TrafficHistory> };
  /** The names that a token's scope may have, each with whether a pattern can stand for it. */
  readonly scopes: ReadonlyMap<string, boolean>;
  /**
   * Checks a place that is to become a disk, and resolves with warnings. The simulation replaces it.
   * @throws OperatingError
   */
  readonly checkNewDisk: (pool: Pool, added: NewDisk, replaces?: number) => Promise<readonly string[]>;
}

/** Shows and changes how the keys of a bucket are divided among a cluster's partitions. */
export interface RangeControl {
  status(bucket: string): Promise<{ layout: BucketLayout; failure: OperatingError | undefined }>;
  membersOf(bucket: string): number[];
  uploadTotals(bucket: Bucket): Promise<(UploadTotals | undefined)[]>;
  move(bucket: string, to: number, key?: string, force?: boolean): Promise<void>;
  split(bucket: string, key: string | undefined, candidates: readonly number[], force?: boolean): Promise<void>;
}

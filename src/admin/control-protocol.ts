/**
 * The protocol between the command and a daemon. Each message on the socket is one line of JSON, and each request gets one answer, in
 * order. The comment of each request names its answer after an arrow. This file also defines how errors are sent between processes.
 */
import * as v from 'valibot';
import { OperatingError, type ErrnoName } from '../base/errors.js';
import { integer } from '../base/data/schemas.js';
import { BYPASS_CHOICES } from '../frontend/s3/api/object-lock.js';
import { DEFAULT_RETENTION_MAX } from '../namespace/limits.js';
import { s3SettingsSchema } from '../config/s3-settings.js';
import { settingsSchema } from '../config/settings.js';
import { accessRequestSchemas, auditSearchSchema } from './access/reports.js';
import { lifecycleRequestSchemas, uploadRequestSchemas } from '../pool/lifecycle/lifecycle-report.js';
import { accountRequestSchemas, ownerFields } from './accounts/account-protocol.js';
import { classRequestSchemas } from '../monitoring/api/class-report.js';
import { consoleRequestSchemas } from '../monitoring/api/console-protocol.js';
import { encryptionRequestSchemas } from './encryption/encryption-protocol.js';
import { eventRequestSchemas } from '../monitoring/api/event-report.js';

/** A longer request or answer closes the connection. The status of 256 disks takes about 100 KiB. */
export const CONTROL_LINE_BYTES_MAX = 1024 * 1024;
/** The most connections that a daemon serves at once: enough for interactive commands and a few monitors. */
export const CONTROL_CONNECTIONS_MAX = 32;

/** The most words in a restart command: program, V8 options and main module. */
const COMMAND_WORDS_MAX = 64;

/** The most snapshots that a schedule may keep. It leaves some of SNAPSHOTS_MAX for the operator's own. */
export const SCHEDULE_COUNT_MAX = 4000;

/** The most files in one request or answer of `ostraka lost`. Their longest paths fit in a line. */
export const LOST_FILES_MAX = 100;

const lostFileSchema = v.strictObject({ ino: integer(1), snapshot: v.optional(integer(1)) });
const countSchema = v.optional(integer(0, SCHEDULE_COUNT_MAX));
const countsSchema = v.strictObject({
  hourly: countSchema,
  daily: countSchema,
  weekly: countSchema,
  monthly: countSchema,
  yearly: countSchema,
});
const inoSchema = integer(1);
const limitSchema = v.optional(v.nullable(integer(0, Number.MAX_SAFE_INTEGER - 1)));
const objectFields = { bucket: v.string(), key: v.string() };
const retentionSchema = v.strictObject({
  mode: v.picklist(['governance', 'compliance']),
  count: integer(1, DEFAULT_RETENTION_MAX.days),
  unit: v.picklist(['days', 'years']),
});
/** An omitted value is unchanged. */
const versioningSchema = v.strictObject({
  state: v.optional(v.picklist(['enabled', 'suspended'])),
  objectLock: v.optional(v.literal(true)),
  defaultRetention: v.optional(v.nullable(retentionSchema)),
  bypass: v.optional(v.picklist(BYPASS_CHOICES)),
});
export type VersioningRequest = v.InferOutput<typeof versioningSchema>;
/** The last millisecond of the year 9999. */
const TIME_MS_MAX = 253_402_300_799_999;
const lockSchema = v.strictObject({
  retention: v.optional(v.nullable(v.strictObject({ mode: v.picklist(['governance', 'compliance']), untilMs: integer(1, TIME_MS_MAX) }))),
  legalHold: v.optional(v.boolean()),
  bypassGovernance: v.optional(v.boolean()),
});

export const requestSchema = v.variant('verb', [
  /** → StatusReport */
  v.strictObject({ verb: v.literal('status') }),
  /** Lists the files that are open for writing, which may have dirty pages in the kernel. → { mountpoint (null if only served), paths } */
  v.strictObject({ verb: v.literal('writers') }),
  /** Locates an inode's data. → WhereAnswer: one page, starting at the offset `from` */
  v.strictObject({ verb: v.literal('where'), ino: inoSchema, from: integer(0) }),
  /** Commits and makes durable everything that has reached the daemon. → {} */
  v.strictObject({ verb: v.literal('sync') }),
  /** Stores changed settings. → { settings, pending }: all that are set, and those that take effect at the next mount */
  v.strictObject({ verb: v.literal('settings'), settings: settingsSchema }),
  /** Tells a daemon without a mount that its command is finished. → { stays }: whether it stays up for other connections */
  v.strictObject({ verb: v.literal('release') }),
  /** Controls a long-running job such as scrub, heal or drain. → JobAnswer: the job's state after the action */
  v.strictObject({
    verb: v.literal('job'),
    kind: v.string(),
    action: v.picklist(['start', 'pause', 'resume', 'cancel', 'status']),
    options: v.optional(v.record(v.string(), v.unknown())),
  }),
  /** Lists the findings of the last check. → { findings, total }: one page, starting at `from` */
  v.strictObject({ verb: v.literal('findings'), list: v.picklist(['found', 'steps', 'repaired', 'left']), from: integer(0) }),
  /** Adds an empty directory as a disk. → DiskAnswer */
  v.strictObject({ verb: v.literal('disk-add'), directory: v.string(), zone: v.nullable(v.string()), group: v.optional(v.string()) }),
  /** Starts (`on`) or cancels the drain of a disk. `disk` is its path, its number or a prefix of its id. → DiskAnswer */
  v.strictObject({ verb: v.literal('disk-drain'), disk: v.string(), on: v.boolean() }),
  /** Replaces a disk. → DiskAnswer for the new disk */
  v.strictObject({
    verb: v.literal('disk-replace'),
    disk: v.string(),
    directory: v.string(),
    force: v.boolean(),
    group: v.optional(v.string()),
  }),
  /** Removes a disk permanently. → DiskAnswer */
  v.strictObject({ verb: v.literal('disk-remove'), disk: v.string(), force: v.boolean() }),
  /** Takes a disk offline for planned work, and closes its files. → OutageAnswer */
  v.strictObject({ verb: v.literal('offline'), disk: v.string() }),
  /** Ends the planned work on a disk, and tries to open it. → OutageAnswer */
  v.strictObject({ verb: v.literal('online'), disk: v.string() }),
  /** Reads the I/O counters. → TrafficSample */
  v.strictObject({ verb: v.literal('traffic') }),
  /** Returns the rates of the front ends since a time in seconds since 1970, while the console runs. → TrafficHistory */
  v.strictObject({ verb: v.literal('traffic-history'), after: v.optional(v.number()) }),
  /** Sets a directory's quota. Null means no limit, and an omitted limit is unchanged. → QuotaAnswer, as for quota-show */
  v.strictObject({ verb: v.literal('quota-set'), ino: inoSchema, bytes: limitSchema, inodes: limitSchema }),
  /** Removes a directory's own quota. → an empty QuotaAnswer */
  v.strictObject({ verb: v.literal('quota-clear'), ino: inoSchema }),
  /** Lists the quotas that apply to an inode, innermost first. → QuotaAnswer */
  v.strictObject({ verb: v.literal('quota-show'), ino: inoSchema }),
  /** Lists all quotas. → QuotaAnswer: one page, starting at `from` */
  v.strictObject({ verb: v.literal('quota-list'), from: integer(0) }),
  /** Changes the lock of one inode. `name` has one character for each byte. → LockStep, with a cursor if it is a directory */
  v.strictObject({
    verb: v.literal('lock-set'),
    ino: inoSchema,
    name: v.optional(v.strictObject({ parent: inoSchema, name: v.string() })),
    lock: lockSchema,
  }),
  /** Changes the locks of the next entries of a tree. → LockStep */
  v.strictObject({ verb: v.literal('lock-tree'), cursor: v.array(v.tuple([inoSchema, integer(0)])), lock: lockSchema }),
  /** → LockReport */
  v.strictObject({ verb: v.literal('lock-show'), ino: inoSchema }),
  /** Tells whether any file or version in the pool is locked. → LocksBelow */
  v.strictObject({ verb: v.literal('lock-pool') }),
  /** Lists the files with lost data, or with data that was given up. → LostList */
  v.strictObject({ verb: v.literal('lost-list'), givenUp: v.boolean() }),
  /** `copy` is an absolute path on the daemon's machine. → PutBack */
  v.strictObject({
    verb: v.literal('lost-put-back'),
    file: lostFileSchema,
    copy: v.pipe(v.string(), v.startsWith('/')),
    unverified: v.boolean(),
  }),
  /** → GivenUp */
  v.strictObject({ verb: v.literal('lost-give-up'), files: v.pipe(v.array(lostFileSchema), v.maxLength(LOST_FILES_MAX)) }),
  /** Applies and stores the S3 settings. Without them it disables S3. → S3Report or null */
  v.strictObject({ verb: v.literal('s3'), settings: v.optional(s3SettingsSchema) }),
  ...accountRequestSchemas,
  ...accessRequestSchemas,
  auditSearchSchema,
  ...classRequestSchemas,
  ...consoleRequestSchemas,
  ...lifecycleRequestSchemas,
  ...uploadRequestSchemas,
  ...encryptionRequestSchemas,
  ...eventRequestSchemas,
  /** Creates a bucket. `directory` is an existing one: its inode number, or its path from the root of the pool. → BucketReport */
  v.strictObject({
    verb: v.literal('bucket-create'),
    name: v.string(),
    directory: v.optional(v.union([inoSchema, v.string()])),
    owner: v.optional(v.string()),
    ...ownerFields,
    versioning: v.optional(versioningSchema),
  }),
  /** An owner or a policy of null leaves the bucket without one. → BucketReport */
  v.strictObject({
    verb: v.literal('bucket-set'),
    name: v.string(),
    owner: v.nullish(v.string()),
    policy: v.nullish(v.string()),
    private: v.optional(v.boolean()),
    versioning: v.optional(versioningSchema),
  }),
  /** → BucketReport and BucketAccessReport in one object */
  v.strictObject({ verb: v.literal('bucket-show'), name: v.string() }),
  /** → a Page of BucketReport */
  v.strictObject({ verb: v.literal('bucket-list'), after: v.string() }),
  /** → BucketReport */
  v.strictObject({ verb: v.literal('bucket-delete'), name: v.string(), keepFiles: v.boolean() }),
  /** Finds the bucket and key of the path `rest` below the directory `ino`. The path need not exist. → ObjectPlace */
  v.strictObject({ verb: v.literal('version-locate'), ino: inoSchema, rest: v.string() }),
  /** Lists the versions of a key or, with `below`, of all keys that begin with it. → VersionPage */
  v.strictObject({
    verb: v.literal('version-list'),
    ...objectFields,
    below: v.boolean(),
    /** This key is in base64, because it may contain a NUL. */
    after: v.optional(v.strictObject({ key: v.string(), id: v.string() })),
  }),
  /** → VersionPiece, starting at the offset `from` */
  v.strictObject({ verb: v.literal('version-read'), ...objectFields, id: v.string(), from: integer(0) }),
  /** Makes a copy of a version the current one. → VersionReport of the copy */
  v.strictObject({ verb: v.literal('version-restore'), ...objectFields, id: v.string() }),
  /** → {} */
  v.strictObject({ verb: v.literal('version-delete'), ...objectFields, id: v.string(), bypassGovernance: v.boolean() }),
  /** Takes a snapshot. The default name is the time. → SnapshotReport */
  v.strictObject({ verb: v.literal('snapshot-create'), name: v.optional(v.string()) }),
  /** Holds a snapshot until a time in seconds since 1970. → SnapshotReport */
  v.strictObject({ verb: v.literal('snapshot-hold'), name: v.string(), until: integer(0) }),
  /** Changes the given counts of the snapshot schedule. → ScheduleAnswer */
  v.strictObject({ verb: v.literal('snapshot-schedule'), counts: v.optional(countsSchema) }),
  /** → the first TaskPage of ListedSnapshot, with their number */
  v.strictObject({ verb: v.literal('snapshot-list'), sizes: v.boolean() }),
  /** Compares a snapshot with a later one, or with the live tree. → the first TaskPage of DifferenceReport */
  v.strictObject({ verb: v.literal('snapshot-diff'), from: v.string(), to: v.optional(v.string()) }),
  /** The paths are names from the pool's root. → the first TaskPage of RestoreFailure, with RestoreProgress */
  v.strictObject({
    verb: v.literal('snapshot-restore'),
    name: v.string(),
    path: v.array(v.string()),
    to: v.array(v.string()),
    /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
    escaped: v.optional(v.boolean()),
    oldPermissions: v.optional(v.boolean()),
    /** The pages also have items of RestoreOmission. */
    omissions: v.optional(v.boolean()),
  }),
  /** → the first TaskPage, with DeletionState */
  v.strictObject({ verb: v.literal('snapshot-delete'), name: v.string() }),
  /** → the next TaskPage of this connection's last task */
  v.strictObject({ verb: v.literal('snapshot-more') }),
  /** Reports the progress of a stop. Connect beforehand, because a closing daemon accepts no connections. → StopProgress */
  v.strictObject({ verb: v.literal('stop-progress') }),
  /** Makes everything durable, then executes `command` with the daemon's arguments to take over the mount. → { pid, served }, before that */
  v.strictObject({ verb: v.literal('restart'), command: v.pipe(v.array(v.string()), v.minLength(2), v.maxLength(COMMAND_WORDS_MAX)) }),
  /** Unmounts (even when busy, if `lazy`), makes everything durable and exits. → { pid, stalled_disks, durable, served }, at the end */
  v.strictObject({ verb: v.literal('stop'), lazy: v.boolean() }),
]);

/** The progress of a stop, and what remains to be written. */
export interface StopProgress {
  /** serving: no stop was requested; unmounting: the kernel is writing back its cache; closing: the data is being made durable. */
  readonly step: 'serving' | 'unmounting' | 'closing';
  /** Dirty data in the daemon that is not stored yet. The amount in the kernel's cache is unknown. */
  readonly dirty_bytes: number;
  /** Stored, and waiting for a sync. */
  readonly unsynced_bytes: number;
  /** Changes of the index that are not durable. */
  readonly changes: number;
  /** Disks that have not answered for a while, by path. */
  readonly late_disks: readonly string[];
  /** Why the pool is open: for a mount, for `ostraka serve`, for another command, or for a command that needs it read-only. */
  readonly opened_for: 'mount' | 'serving' | 'command' | 'reading';
}

export type ControlRequest = v.InferOutput<typeof requestSchema>;

export const errorSchema = v.object({
  code: v.string(),
  message: v.string(),
  disk: v.optional(v.string()),
  path: v.optional(v.string()),
  hint: v.optional(v.string()),
});

/** An operating error in the form in which it is sent. */
export type ErrorMessage = v.InferOutput<typeof errorSchema>;

export const answerSchema = v.union([v.object({ ok: v.unknown() }), v.object({ error: errorSchema })]);

export type ControlAnswer = v.InferOutput<typeof answerSchema>;

export function errorMessage(error: OperatingError): ErrorMessage {
  const { code, message, disk, path, hint } = error;
  return { code, message, ...(disk !== undefined && { disk }), ...(path !== undefined && { path }), ...(hint !== undefined && { hint }) };
}

export function errorFrom(message: ErrorMessage): OperatingError {
  const { code, message: text, ...detail } = message;
  return new OperatingError(code as ErrnoName, text, detail);
}

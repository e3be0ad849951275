/**
 * The status of a pool's backups and mirrors, as `--json` prints it. The field names are stable. Times are in seconds
 * since 1970.
 */
import * as v from 'valibot';
import { about, count, decimal, flag, type Infer, text, texts } from '../../../base/data/schemas.js';

/** How far a transfer has come. */
export const transferProgressSchema = v.object({
  step: v.picklist(['connecting', 'sending', 'receiving', 'publishing', 'expiring', 'checking']),
  done_bytes: about('The file data that was transferred or checked.', count),
  total_bytes: about('The file data to transfer or check. Null until the work has been measured.', v.nullable(count)),
  fraction: about('The part of this step that is done, from 0 to 1.', v.nullable(decimal)),
  seconds_left: v.nullable(count),
  retrying: about('The failure after which the transfer is trying again.', v.optional(text)),
});
export type TransferProgress = Infer<typeof transferProgressSchema>;

/** The last copy that a run has completed and found good. */
export const goodCopySchema = v.object({
  at: about('The time of the snapshot that was copied.', count),
  finished_at: count,
  sent_bytes: about('What the run sent to the destination.', count),
  is_full: about('False for an incremental copy.', flag),
});

export const failureSchema = v.object({ at: count, code: text, message: text });

export const damageSchema = v.object({
  at: about('The time of the run or the check that has found it.', count),
  newest: about('The last copy does not restore completely.', flag),
  files: about('The number of files that it lacks, if that is known.', v.nullable(count)),
  points: about('The points that do not restore completely.', texts),
  unrepaired_objects: about('The objects of a store whose repair has failed.', count),
});

/** A setting of the destination's bucket that harms the backup, or may do so. */
export const riskSchema = v.object({ certain: about('False if the setting cannot be read.', flag), message: text });

const changeSchema = v.object({
  since: about('The time of the last state before the change.', count),
  at: about('The time of the first state after it.', count),
  files: about('The number of files before it.', count),
  percent: about('The share of them that has vanished or changed, or 0 if it is not known.', count),
  is_of_bytes: about('The share is that of their bytes.', v.optional(flag)),
  folder: about('The top folder to which the figures refer, unless they cover the whole backup.', v.optional(text)),
});
export const massChangeSchema = v.object({
  ...changeSchema.entries,
  further: about('The changes in other folders, and the latest ones since.', v.optional(v.array(changeSchema))),
});
/** A loss or rewrite of most files of a backup or a top folder, which the operator has yet to confirm. */
export type MassChange = Infer<typeof massChangeSchema>;

/** The restore points that something other than the backup has removed from the destination. */
export const vanishedPointsSchema = v.object({ at: about('When it was last noticed.', count), count });

export const freeSpaceSchema = v.object({ bytes: count, at: about('When it was measured.', count) });

export const fillingSchema = v.object({
  growth_bytes_per_day: count,
  days_left: about('The whole days until no space is free, if the growth goes on.', count),
});
/** The forecast of when the destination will be full. */
export type Filling = Infer<typeof fillingSchema>;

export const backupReportSchema = v.object({
  name: text,
  cluster_target: about('The address of the backup of the whole cluster, if this is a part of one.', v.optional(text)),
  target: about('A directory, or an ssh:// or s3:// address. It holds no secret.', text),
  path: about('The directory that is copied, from the root of the pool.', text),
  paths: about(
    'If it is present, only these directories are copied, and `path` is their common one.',
    v.optional(texts),
  ),
  exclude: about('The patterns of the paths that are left out.', v.optional(texts)),
  exclude_caches: about('The contents of directories with a CACHEDIR.TAG are left out.', v.optional(flag)),
  every_seconds: about('The interval between runs. Null for a backup that runs only on request.', v.nullable(count)),
  keep: about(
    'Which points in time are kept, such as "hourly=24,daily=30". Null if every point in time is kept.',
    v.nullable(text),
  ),
  limit_bytes_per_second: v.nullable(count),
  created_at: count,
  last_good: about('The newest copy that was found complete.', v.nullable(goodCopySchema)),
  last_failure: about('The last failure. Null unless the last run or check failed.', v.nullable(failureSchema)),
  overdue: about(
    'The last good copy, or the backup itself if it has none, is older than two intervals, or than `away_seconds`.',
    flag,
  ),
  running: v.nullable(transferProgressSchema),
  unchanged_at: about(
    'The pool still equalled the last good copy at this time, so no run was needed. `overdue` counts from it.',
    v.optional(count),
  ),
  damage: v.optional(v.nullable(damageSchema)),
  risks: about('The settings of the bucket that could destroy the backup.', v.optional(v.array(riskSchema))),
  verified_at: about('When the whole backup was last read back.', v.optional(v.nullable(count))),
  verify_every_seconds: about('The period in which the runs read it all, or null.', v.optional(v.nullable(count))),
  parity_percent: about('The parity of new packs, in percent. Null for the default.', v.optional(v.nullable(count))),
  accounts: v.optional(flag),
  expire_others: v.optional(flag),
  time_of_day: about('When the runs start, as HH:MM in `time_zone`.', v.optional(text)),
  time_zone: v.optional(text),
  away_seconds: about('The disk is meant to be away, and its copy may get this old.', v.optional(count)),
  is_away: about('True if a disk that is meant to be away is not there now.', v.optional(flag)),
  change_guard: v.optional(flag),
  mass_change: about('Nothing from before it expires until `backup-confirm`.', v.optional(massChangeSchema)),
  vanished_points: about(
    'Something else has removed points from the destination. It stays until `backup-confirm`.',
    v.optional(vanishedPointsSchema),
  ),
  free_space: about('The free space of the destination. A bucket does not tell it.', v.optional(freeSpaceSchema)),
  filling: about('In the status, it is present while the destination will soon be full.', v.optional(fillingSchema)),
  key_file: about(
    'The file from which a command has read the key, and whether the key was changed since.',
    v.optional(v.object({ path: text, is_replaced: flag })),
  ),
});
export type BackupReport = Infer<typeof backupReportSchema>;

export const mirrorReportSchema = v.object({
  path: about('The read-only directory, from the root of the pool.', text),
  source: about("The sending pool's id and the path there.", v.nullable(v.object({ pool: text, path: text }))),
  state_at: about(
    "The time of the sender's snapshot that the mirror shows. It is null before the first is complete.",
    v.nullable(count),
  ),
  received_at: v.nullable(count),
  transfer: about('`incomplete` is running or can be resumed.', v.nullable(v.picklist(['incomplete', 'applying']))),
  is_restore: about('Present for an unfinished restore, whose directory is no mirror afterwards.', v.optional(flag)),
  failure: about('Why received changes cannot be applied. The mirror shows the old state meanwhile.', v.nullable(text)),
});
export type MirrorReport = Infer<typeof mirrorReportSchema>;

export const copiesReportSchema = v.object({
  backups: v.array(backupReportSchema),
  replicas: v.array(mirrorReportSchema),
});
/** The status of all backups and mirrors of a pool. */
export type CopiesReport = Infer<typeof copiesReportSchema>;

/** Supplies the status of a pool's backups and mirrors. `BackupService` implements this. */
export interface CopiesReporter {
  /**
   * Returns the reports on the backups and mirrors. It reads only the index, and never contacts a destination.
   * @throws OperatingError if the definitions cannot be read
   */
  reports(): Promise<CopiesReport>;
}

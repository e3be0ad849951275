/** Snapshots as the control protocol and `--json` show them. Times are seconds since 1970. */
import * as v from 'valibot';
import { text, count, about, flag, type Infer, texts } from '../../base/data/schemas.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import { undoReportSchema } from '../../engine/namespace/api/undo-report.js';
import { undoExpirySeconds } from '../../pool/jobs/undo-expiry.js';
import type { Pool } from '../../pool/pool.js';
import { dryRunField, overwriteField } from '../api/undo.js';

/**
 * The most names in the path to which a restore writes, and whose directories it creates. No path that the kernel
 * accepts has more.
 */
const RESTORE_DEPTH_MAX = 2048;

export const snapshotReportSchema = v.object({
  name: text,
  created_at: count,
  held_until: about('Null unless a hold is in force.', v.nullable(count)),
  scheduled: about('The schedule took it, and may delete it.', flag),
  expires_at: about('Only the undo snapshot of a restore or a rollback has it.', v.optional(count)),
  cluster: about(
    'In a partition: the snapshot of the cluster that it is part of.',
    v.optional(
      v.object({
        identity: about('All parts have the same one, even if their names differ.', text),
        partitions: about('How many the cluster had.', count),
        bucket_map: about('Keys may have moved between two parts in which this differs.', count),
      }),
    ),
  ),
});
export type SnapshotReport = Infer<typeof snapshotReportSchema>;

const baseOf = about('The backup that keeps the snapshot, to find what has changed since.', v.optional(text));

/** What a snapshot lacks on purpose. */
export const gapFields = {
  excluded: about('The directories that it shows as empty, with the paths that they had.', v.optional(texts)),
  purges: about(
    'The paths that were removed from it afterwards.',
    v.optional(
      v.array(
        v.object({
          path: about('Null if the record was damaged.', v.nullable(text)),
          at: count,
          state: v.picklist(['running', 'done', 'incomplete']),
        }),
      ),
    ),
  ),
};

/** A snapshot in a list, with what it lacks and what its deletion would free. */
export const listedSnapshotSchema = v.object({
  ...snapshotReportSchema.entries,
  ...gapFields,
  base_of: baseOf,
  freed_bytes: about(
    'The file data that deleting only this snapshot would free. Null if it could not be counted.',
    v.nullable(count),
  ),
});
export type ListedSnapshot = Infer<typeof listedSnapshotSchema>;

export function snapshotReport(snapshot: Snapshot, { namespace }: Pool): SnapshotReport {
  const { name, created, heldUntilSeconds, scheduled, part } = snapshot;
  const { clockWatch } = namespace.metadataStore;
  const nowSeconds = clockWatch.trustedMs / 1000;
  const expirySeconds = undoExpirySeconds(snapshot, clockWatch);
  return {
    name,
    created_at: created.seconds,
    held_until: heldUntilSeconds > nowSeconds ? heldUntilSeconds : null,
    scheduled,
    ...(expirySeconds !== undefined && { expires_at: expirySeconds }),
    ...(part && { cluster: { identity: part.identity, partitions: part.partitions, bucket_map: part.bucketMap } }),
  };
}

export const fileTypeSchema = v.picklist(['file', 'directory', 'symlink', 'special']);

/** One line of a diff. Paths start at the pool's root, with a slash. */
export const differenceReportSchema = v.object({
  change: v.picklist(['added', 'changed', 'removed', 'renamed']),
  type: fileTypeSchema,
  path: text,
  from: about('The path that a renamed file leaves.', v.nullable(text)),
});
export type DifferenceReport = Infer<typeof differenceReportSchema>;

export const restoreFields = {
  name: text,
  path: about('The names from the root of the pool to what is restored.', texts),
  to: about('The names of the path that it gets.', v.pipe(texts, v.maxLength(RESTORE_DEPTH_MAX))),
  escaped: about('Any byte of a name may be written as %XX, which a name that is not UTF-8 needs.', v.optional(flag)),
  oldPermissions: about('Restores permissions even if they grant more than the present ones.', v.optional(flag)),
  omissions: about('The items also name what was left out on purpose.', v.optional(flag)),
  overwrite: about(
    'Which present files are replaced. Without it, all are at the old path, and any other path must be new.',
    overwriteField,
  ),
  copy: about('`to` must be new even if it is the old path.', v.optional(flag)),
  undo: about('Puts back what the restore that took the snapshot has replaced, and nothing else.', v.optional(flag)),
  dryRun: dryRunField,
};

/** The progress of a restore. */
export const restoreStateSchema = v.object({
  ...v.entriesFromList(['files', 'bytes', 'unchanged', 'failed', 'versions', 'omitted'], count),
  replaced: about('The files whose present state was replaced by another.', v.optional(count)),
  skipped: about('The present files that `overwrite` has left as they are.', v.optional(count)),
  undo: about('The ways back to the replaced files.', v.optional(v.array(undoReportSchema))),
});
export type RestoreState = Infer<typeof restoreStateSchema>;

/** A file that a restore would replace. Only a dry run lists them. */
export const replacedFileSchema = v.object({ path: text, replaced: v.literal(true) });
export type ReplacedFile = Infer<typeof replacedFileSchema>;

export const restoreFailureSchema = v.object({ path: text, reason: text });
export type RestoreFailure = Infer<typeof restoreFailureSchema>;

/** Something that a restore has left out on purpose. */
export const restoreOmissionSchema = v.object({
  ...restoreFailureSchema.entries,
  kind: v.picklist([
    'permissions',
    's3-acl',
    'lock',
    'bucket',
    'bucket-setting',
    'version',
    'quota',
    'storage-class',
    'path',
    'part',
    'open',
    'not-in-snapshot',
  ]),
});
export type RestoreOmission = Infer<typeof restoreOmissionSchema>;

/** The progress of the deletion of a snapshot. */
export const deletionStateSchema = v.object({
  deleted: about('The snapshot is gone, and its data is being freed.', flag),
  base_of: baseOf,
  done_bytes: count,
  total_bytes: about('Null if it could not be counted.', v.nullable(count)),
});
export type DeletionState = Infer<typeof deletionStateSchema>;

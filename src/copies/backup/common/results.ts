/** What transfers and checks report, as `--json` prints it. Times are in seconds since 1970. */
import * as v from 'valibot';
import { about, count, flag, type Infer, text, texts } from '../../../base/data/schemas.js';
import { type MissingFiles, missingPath } from '../../../engine/namespace/api/missing-files.js';
import { undoReportSchema } from '../../../engine/namespace/api/undo-report.js';

export const pointReportSchema = v.object({
  point: about("The point's number in a repository, or the name of its snapshot in the other machine's pool.", text),
  state: about('The id of the state of the tree, which is the same wherever that is kept.', text),
  at: about("The time of the sender's snapshot.", count),
  bytes: about('The sum of the sizes of the files. Only a repository knows this and the next two.', v.nullable(count)),
  added_bytes: v.nullable(count),
  files: v.nullable(count),
  pool: about('The id of the pool that has written it to a repository.', v.optional(v.nullable(text))),
  paths: about('The directories of that pool which it holds. Only a repository knows them.', v.optional(texts)),
  exclusions_id: about(
    'Points with the same id leave out the same files, and one without leaves out none.',
    v.optional(text),
  ),
  unconfirmed_since: about(
    'Most files had vanished or changed since this time, and nobody had confirmed that.',
    v.optional(count),
  ),
  purged: about("The paths that the mirror's pool has purged from it.", v.optional(texts)),
  damaged: about("Whether the backup's last check has found it incomplete.", v.optional(flag)),
  doubt: about(
    'Why a restore does not take it unasked, if the points before it are better.',
    v.optional(v.picklist(['empty', 'damaged', 'unconfirmed', 'smaller'])),
  ),
});
export type PointReport = Infer<typeof pointReportSchema>;

/** Names the paths that were purged from a point. */
export const purgedFiles = ({ purged }: PointReport): string[] =>
  purged === undefined ? [] : [`${purged.join(', ')}, which the mirror's pool has purged`];

const notes = about('What the copy lacks, or what was left undone.', texts);

/** The code of the failure of a transfer that has carried all files but some. */
export const INCOMPLETE = 'ENODATA';

/** The files that a transfer has not carried whole. All others have arrived. */
export const incompleteSchema = v.object({ count, paths: about('A long list is cut off.', texts) });
export type IncompleteReport = Infer<typeof incompleteSchema>;
const incomplete = about(
  'The files that are incomplete. Absent if no file lacks anything.',
  v.optional(incompleteSchema),
);

/** Returns the field `incomplete`, if any of the lists has a file. @param others what is missing apart from files */
export function describeIncomplete(
  top: readonly string[],
  lists: readonly (MissingFiles | undefined)[],
  others: readonly string[] = [],
): { incomplete?: IncompleteReport } {
  const all = lists.filter((list) => list !== undefined);
  const paths = new Set([...others, ...all.flatMap(({ files }) => files.map((file) => missingPath(file, top)))]);
  const total = all.reduce((sum, list) => sum + list.count - list.files.length, paths.size);
  return total === 0 ? {} : { incomplete: { count: total, paths: [...paths] } };
}

export const sendResultSchema = v.object({
  snapshot: text,
  since: v.nullable(text),
  path: text,
  sent_bytes: count,
  excluded: about('The directories whose contents the snapshot, and so the stream, lacks.', v.optional(texts)),
  purged: about('The paths that were purged from the snapshot, beginning at the sent directory.', v.optional(texts)),
  incomplete,
});
export type SendResult = Infer<typeof sendResultSchema>;

export const receiveResultSchema = v.object({
  into: text,
  snapshot: about(
    'The snapshot of this pool that holds the new state. It is empty after the restore of a plain copy.',
    text,
  ),
  state_at: about("The time of the sender's snapshot.", count),
  is_full: flag,
  incomplete,
  notes,
  not_restored: about('What the old pool had, and a restore has not brought back.', v.optional(texts)),
  files: about('Only a dry run and a restore among other files have this and the next four.', v.optional(count)),
  replaced: about('The files whose present state was replaced by another.', v.optional(count)),
  skipped: about('The present files that `overwrite` has left as they are.', v.optional(count)),
  failures: about('The paths that could not be put in place, each with the reason.', v.optional(incompleteSchema)),
  undo: about('The ways back to the replaced files.', v.optional(v.array(undoReportSchema))),
  replacements: about('In a dry run: the first of the files that would be replaced.', v.optional(texts)),
});
export type ReceiveResult = Infer<typeof receiveResultSchema>;

export const runResultSchema = v.object({
  snapshot: text,
  at: count,
  sent_bytes: count,
  is_full: flag,
  resumed: about('The run has first completed an interrupted transfer.', flag),
  bucket_map: about(
    'In a cluster: if two partitions give the same text, no key has moved between their snapshots.',
    v.optional(text),
  ),
  expired_points: count,
  repaired_objects: v.optional(count),
  incomplete,
  absent_paths: about("The backup's directories that the pool lacks. `incomplete` has them too.", v.optional(texts)),
  notes,
});
export type BackupRunResult = Infer<typeof runResultSchema>;

export const checkResultSchema = v.object({
  points: about('The number of points that were checked.', count),
  read_bytes: count,
  problems: about('The problems that were found. Empty if all checked points restore.', texts),
  repaired_objects: v.optional(count),
  damaged_points: about('The newest few name their files.', v.optional(v.array(v.object({ point: text, incomplete })))),
  notes: v.optional(texts),
});
export type BackupCheckResult = Infer<typeof checkResultSchema>;

export const putBackResultSchema = v.object({
  files: about('The files that are whole again.', count),
  bytes: count,
  incomplete,
  notes,
});
/** The result of putting back, from a backup, the ranges of files that a pool has lost. */
export type PutBackResult = Infer<typeof putBackResultSchema>;

export const serveResultSchema = v.object({
  received: about('The snapshots that hold the new states.', texts),
  expired_points: count,
  downloads: count,
});
/** The result of one session of `ostraka backup serve`. */
export type ServeResult = Infer<typeof serveResultSchema>;

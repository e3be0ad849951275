/** What a backup stores in order to notice that most files have gone (../run/guard/README.md). */
import * as v from 'valibot';
import { count, flag, type Infer } from '../../../base/data/schemas.js';

/** A number of files, and their size. A sum of sparse files may pass 2^53. */
const amountSchema = v.tuple([count, v.number()]);
export type LostAmount = Infer<typeof amountSchema>;

/** What has happened to those files of a folder that a baseline had. */
const lossSchema = v.object({
  /** The inode of the folder, or of the backup's own directory for the files that lie directly in it. */
  folder: count,
  /**
   * The folder lies below a top folder, whose sums include these. Its `rewritten` files are the recent ones that look
   * encrypted, and no other recent ones count.
   */
  isDeep: v.optional(flag),
  /** Of such a folder's old files, those that look encrypted. */
  encrypted: v.optional(count),
  /** The files that have left the backup, and those that have left only this folder. */
  gone: amountSchema,
  moved: amountSchema,
  /** The files whose content has gone: the old ones, and the recent ones that were rewritten or deleted. */
  old: amountSchema,
  rewritten: count,
  deleted: amountSchema,
});
export type FolderLoss = Infer<typeof lossSchema>;

/** An earlier state of the backup's tree. All its inodes are lower than the id of its snapshot. */
const stateSchema = v.object({ snapshot: count, atMs: v.number(), files: v.optional(count) });

const baselineSchema = v.object({ ...stateSchema.entries, losses: v.array(lossSchema) });
/** An earlier state of the backup against which losses are measured, with each folder's losses since then. */
export type Baseline = Infer<typeof baselineSchema>;

export const guardRecordSchema = v.object({
  /** The state that was compared last. The backup keeps its snapshot. */
  last: stateSchema,
  /** Oldest first. Their snapshots are gone. */
  baselines: v.array(baselineSchema),
  /** The folders whose recent files are rewritten all the time, and when that was last seen. */
  busyFolders: v.array(v.object({ folder: count, atMs: v.number() })),
});
/** What the change guard, which detects the loss of most files, remembers from one run to the next. */
export type GuardRecord = Infer<typeof guardRecordSchema>;

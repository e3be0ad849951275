/** The files that have lost data, and the outcome of putting one back. */
import * as v from 'valibot';
import { integer, about, text, count, type Infer, flag } from '../../base/data/schemas.js';
import { SAVED_GENERATION } from '../../metadata/index/schema/snapshot-rows.js';

/** Identifies a file in the present tree or in a snapshot. */
export const fileIdSchema = v.strictObject({
  ino: integer(1),
  snapshot: about('The id of the snapshot that holds it.', v.optional(integer(1, SAVED_GENERATION - 1))),
});

const listedLossSchema = v.object({
  ...fileIdSchema.entries,
  path: about(
    'From the root of the pool, with one character for each byte. Null if the file has no name.',
    v.nullable(text),
  ),
  bytes: about('The length of its extents that cannot be read. Parts of them may still be readable.', count),
  waits_for: about(
    'The offline disks whose return may make the file readable. If there are none, the file has lost data.',
    v.optional(v.array(count), []),
  ),
});
/** A file with data that cannot be read. */
export type ListedLoss = Infer<typeof listedLossSchema>;

export const lostListSchema = v.object({ files: v.array(listedLossSchema), more: about('The list is cut off.', flag) });
export type LostList = Infer<typeof lostListSchema>;

/** The outcome of restoring a file's lost data from a copy. */
export const putBackSchema = v.object({
  bytes: about('The bytes that were lost and are back.', count),
  verified_by: about(
    'What proves that these are the original bytes.',
    v.array(v.picklist(['etag', 'checksum', 'shard-digests'])),
  ),
});
export type PutBack = Infer<typeof putBackSchema>;

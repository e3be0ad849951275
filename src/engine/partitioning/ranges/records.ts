/**
 * What a move sends from one partition to another. Paths and keys have one character for each byte, and classes go by
 * their names.
 */
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import type { PartRow, UploadRow } from '../../../metadata/index/schema/object-rows.js';
import type { ReplicationRow } from '../../../metadata/index/schema/outbox-rows.js';
import type { QuotaRow } from '../../../metadata/index/schema/quota-row.js';
import type { Carrying, TablesWith } from '../../../metadata/index/schema/traits.js';
import type { VersionRow } from '../../../metadata/index/schema/version-rows.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import type { NodeAttributes } from '../../namespace/api/tree-changes.js';

/** The limits of a quota, as a move sends them. */
export type MovedQuotaLimits = Pick<QuotaRow, 'bytesMax' | 'inodesMax'>;

/** What every partition of a split bucket has a copy of. */
export interface SharedBucket extends Record<TablesWith<'moved', 'setting'>, unknown> {
  readonly bucket: Bucket;
  readonly quota: MovedQuotaLimits | undefined;
}

/** The attributes of an inode, as a move sends them. */
export interface MovedInode extends NodeAttributes {
  readonly writer: string;
}

/**
 * In a moved replication row, this stands for the present generation of the target, which differs between partitions.
 */
export const PRESENT_GENERATION = 'present';

/**
 * One of the records in which a move sends a bucket's contents. A file is `file`, its `xattr` and `extent` records, and
 * then one of `name`, `version` and `part`, which gives it a link.
 */
export type MovedRecord = Carrying<
  TablesWith<'moved', 'record'>,
  { inode: 'file'; xattr: 'xattr'; extent: 'extent'; part: 'part' },
  Moved
>;

type Moved =
  /** The path ends with a slash, or is empty for the top. Unless `isInSpan`, the directory only leads to the span. */
  | {
      readonly kind: 'directory';
      readonly path: string;
      readonly inode: MovedInode;
      readonly isInSpan: boolean;
      readonly quota: MovedQuotaLimits | undefined;
    }
  | { readonly kind: 'file'; readonly size: number; readonly storageClass: string }
  /** An extended attribute of the last `directory` or `file`. */
  | { readonly kind: 'xattr'; readonly name: string; readonly value: Buffer }
  | { readonly kind: 'extent'; readonly extent: Extent }
  /** A file that has or had several names comes with the sender's inode number. */
  | { readonly kind: 'name'; readonly path: string; readonly inode: MovedInode; readonly linked: number | undefined }
  /** A delete marker has no inode. */
  | { readonly kind: 'version'; readonly row: VersionRow; readonly inode: MovedInode | undefined }
  | { readonly kind: 'upload'; readonly row: UploadRow; readonly storageClass: string | undefined }
  /** A part of the last `upload`. */
  | { readonly kind: 'part'; readonly row: PartRow; readonly inode: MovedInode }
  | { readonly kind: 'replication'; readonly key: string; readonly version: number; readonly row: ReplicationRow };

/** Returns the size of those fields of a record that can be large. */
export function movedRecordBytes(record: MovedRecord): number {
  if (record.kind === 'xattr') return record.value.length;
  if (record.kind === 'extent') return record.extent.kind === 'inline' ? record.extent.bytes : 0;
  return ('path' in record ? record.path.length : 0) + ('inode' in record ? (record.inode?.parts.length ?? 0) : 0);
}

export const listMovedExtents = (records: readonly MovedRecord[]): Extent[] =>
  records.flatMap((each) => (each.kind === 'extent' ? each.extent : []));

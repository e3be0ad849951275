/**
 * Describes where a blob's shards are. The storage layer creates and interprets locations, and the index keeps them as opaque bytes. The
 * type is in base/ because both need it.
 */
import type { BlobId, DiskNumber, SegmentId } from './ids.js';

/** The place of one shard. Disk 0 means that the shard is missing, and so the blob is endangered. */
export interface ShardPlace {
  readonly disk: DiskNumber;
  readonly segment: SegmentId;
  /** Byte offset of the record's header in the segment file; a multiple of SHARD_ALIGN_BYTES. */
  readonly offset: number;
}

/** Element i of `shards` is the place of shard i. The first k shards are data, and the rest are parity. */
export interface Location {
  readonly blob: BlobId;
  /** Always 0, for plain data. Other values are reserved for compression and encryption. */
  readonly codec: number;
  readonly k: number;
  readonly m: number;
  /** Length of the blob's content. Shards are ceil(bytes / k) rounded up to SHARD_ALIGN_BYTES. */
  readonly bytes: number;
  readonly shards: readonly ShardPlace[];
  /**
   * The digest of each shard, missing ones included, from when the blob was first encoded (I6). A blob that version 1 of the location format describes has
   * none until scrub or heal has compared its parity with its data.
   */
  readonly digests?: readonly number[];
  /** The blob has no digests, its parity disagrees with its data, and the wrong shards cannot be identified. */
  readonly inconsistent?: true;
}

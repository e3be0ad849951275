/**
 * Describes where a blob's shards are. The storage layer creates and interprets locations, and the index keeps them as
 * opaque bytes. The type is in base/ because both need it.
 */
import type { BlobId, DiskNumber, SegmentId } from './ids.js';

/** The place of one shard. Disk 0 means that the shard is missing, and so the blob is endangered. */
export interface ShardPlace {
  readonly disk: DiskNumber;
  readonly segment: SegmentId;
  /** Byte offset of the record's header in the segment file; a multiple of SHARD_ALIGN_BYTES. */
  readonly offset: number;
}

/** What a reader needs to turn a blob's stored bytes into its content. */
export interface BlobEncoding {
  readonly contentBytes: number;
  /** Only the codec interprets these bytes. */
  readonly parameters: Uint8Array;
}

/** Element i of `shards` is the place of shard i. The first k shards are data, and the rest are parity. */
export interface Location {
  readonly blob: BlobId;
  /** 0 for plain data. Other values say how the content was compressed and encrypted. */
  readonly codec: number;
  /** Present unless the codec is 0, or the location only names places. */
  readonly encoding?: BlobEncoding;
  /** The number of the storage class under which the blob was stored. It is absent for class 0, the pool's default. */
  readonly storageClass?: number;
  readonly k: number;
  readonly m: number;
  /** Length of the blob as it is stored. Shards are ceil(bytes / k) rounded up to SHARD_ALIGN_BYTES. */
  readonly bytes: number;
  readonly shards: readonly ShardPlace[];
  /**
   * The digest of each shard, missing ones included, from when the blob was first encoded (I6). A blob that version 1
   * of the location format describes has none until scrub or heal has compared its parity with its data.
   */
  readonly digests?: readonly number[];
  /** The blob has no digests, its parity disagrees with its data, and the wrong shards cannot be identified. */
  readonly inconsistent?: true;
  /** Present if the blob is borrowed. The location then has no shards, and must not be passed to the storage layer. */
  readonly loan?: Loan;
}

/** What a partition knows of a blob that another one stores. */
export interface Loan {
  readonly lender: number;
  /** The id of the blob at the lender. */
  readonly blob: BlobId;
  /** The borrower's number of the blob's class. */
  readonly storageClass: number;
  /** The definition of that class that the blob satisfies, or an empty string. */
  readonly layout: string;
  /**
   * The lender's encoded location at the time of the loan. Shards may have moved since. It is empty if the lender's row
   * was unreadable.
   */
  readonly hint: Uint8Array;
}

/** Returns the length of a blob's content, which is what extents refer to. */
export function blobContentBytes({ encoding, bytes }: Location): number {
  return encoding?.contentBytes ?? bytes;
}

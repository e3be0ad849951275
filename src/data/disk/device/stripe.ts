/**
 * The interface of stripe I/O. Erasure coding, checksums and the parallel I/O of one blob's shard records are combined
 * in one call, so that storing or fetching a blob leaves the main thread only once.
 *
 * A record is a header block (RECORD_HEADER_BYTES) followed by the shard's frames (FRAME_BYTES each, except that the
 * last may be shorter). The header starts with RECORD_PREFIX_BYTES from the caller (`prefix`). A table of the frames'
 * CRC32C values follows, little endian and zero-padded. The last four bytes are the CRC32C (seed 0) of the rest of the
 * header. The CRC of frame f is seeded with `frameSeed(seed, f)`. A shard's digest is the CRC32C (seed 0) of its table,
 * without the padding.
 */
import type { Buffer } from 'node:buffer';
import type { DiskFile } from './disk.js';
import { OperatingError } from '../../../base/errors.js';
import { FRAME_BYTES, RECORD_PREFIX_BYTES } from '../../../base/limits.js';
import { plural } from '../../../base/plural.js';

/** The erasure code and shard size of one blob. */
export interface StripeGeometry {
  readonly k: number;
  readonly m: number;
  /** Bytes of each shard, a multiple of SHARD_ALIGN_BYTES, at most RECORD_FRAMES_MAX × FRAME_BYTES. */
  readonly shardBytes: number;
}

/** One shard record to write or to read. */
export interface ShardRecord {
  /** The shard's number, from 0 to k+m-1. */
  readonly shard: number;
  readonly file: DiskFile;
  /** Offset of the header in the file. */
  readonly offset: number;
  /** RECORD_PREFIX_BYTES that bind the record to its identity and place; must match on read. */
  readonly prefix: Uint8Array;
  /** CRC seed of this blob and shard, 32 bits. */
  readonly seed: number;
  /** The digest that the shard must have, if it is known. A shard with another digest is neither read nor written. */
  readonly digest?: number | undefined;
  /** A store must answer `fetch` from its disks, and not from its memory. */
  readonly uncached?: boolean;
}

/**
 * A record that could not be used, and why. Besides I/O errors, the code can be:
 * - EBADMSG: a checksum, the prefix or the digest did not match.
 * - ETIME: the caller stopped waiting for the record.
 * - EILSEQ: the shard to be written does not have the expected digest, which is not the disk's fault.
 */
export interface ShardFailure {
  readonly shard: number;
  readonly error: OperatingError;
}

/**
 * Controls how long a fetch waits for slow disks. The fetch calls it at the start, and calls the returned function at
 * the end. Each call of `hedge` makes the fetch skip the records that have not answered yet, if k others remain.
 * Skipped records are reported with ETIME.
 */
export type Hedging = (hedge: () => void) => () => void;

/** The result of `StripeIo.remake`, which rebuilds shards from k others and writes them. */
export interface Remade {
  /** The sources that were tried and found unusable. */
  readonly sources: ShardFailure[];
  /** The targets that could not be written. */
  readonly targets: ShardFailure[];
  /** False if fewer than k sources were good, in which case nothing was written. */
  readonly enough: boolean;
}

/** The good records at the start of a scanned range. */
export interface ScannedRange {
  /** The number of bytes that the scan accepted. */
  readonly bytes: number;
  /** The prefixes of the records, concatenated in order. */
  readonly prefixes: Buffer;
  /** The digest of each record. */
  readonly digests: readonly number[];
}

/** Asks a store for the digests of all k+m shards, including those that have no record or cannot be written. */
export interface DigestRequest {
  /** The CRC seed of each shard. */
  readonly seeds: readonly number[];
  /** Called before the store resolves, unless the parity could not be computed. */
  readonly computed: (digests: readonly number[]) => void;
}

/**
 * A shard with at least this many different byte values is varied. Fill patterns and nearly empty shards have fewer.
 * Same as in native/io.
 */
export const VARIED_BYTE_VALUES_MIN = 8;

/** The result of a comparison for one record whose checksums match. */
export interface ComparedShard {
  readonly shard: number;
  /** True if the shard's bytes are not those that the k sources yield. */
  readonly differs: boolean;
  /** Among the parity shards after the first, this one is all zeros or equal to one with a lower number. */
  readonly degenerate: boolean;
}

/** The result of comparing a blob's shards with what k of them yield. */
export interface ShardComparison {
  /** The good records, in the order given. The first k were the sources. */
  readonly shards: readonly ComparedShard[];
  /**
   * Each data shard, as the sources yield it, is either not varied or equal to another one. Such data can have
   * degenerate parity.
   */
  readonly patterned: boolean;
  /** The digests of all k+m shards as the sources yield them. */
  readonly digests: readonly number[];
}

/**
 * The offsets of the prefix fields that a scan reads. storage/format/record.ts has the layout, and
 * native/io/codec/format.h the same numbers.
 */
export const SCAN_FIELDS = {
  magic: 'OSTKSHRD',
  identity: 16,
  identityBytes: 32,
  offset: 48,
  shardBytes: 72,
  seed: 76,
} as const;
/** The fields that differ in the marker of a freed record (storage/format/freed-record.ts). */
export const FREED_FIELDS = { magic: 'OSTKFREE\u0001\u0000', bytes: 56 } as const;

/** The view of a running store that its watcher gets. */
export interface StoreUnderWay {
  /** The shards whose writes were submitted and have not finished. */
  late(): number[];
  /**
   * Stops waiting for these shards and reports them with ETIME. Their writes may still complete, but the records are
   * never used.
   */
  giveUp(shards: readonly number[]): void;
}

/** A store calls this at its start, and calls the returned function at its end. */
export type StripeStoreObserver = (store: StoreUnderWay) => () => void;

export interface StripeIo {
  /**
   * Encodes `data` and writes the given records, which may be any subset of the k+m shards. `data` is the blob's
   * content, and is zero-padded to k × shardBytes. It must not change during the call. Resolves with the records that
   * could not be written.
   * @param streamed the blob is part of a long sequential write, so it bypasses the page cache if possible. It still
   * needs a sync.
   */
  store(
    geometry: StripeGeometry,
    data: Uint8Array,
    records: readonly ShardRecord[],
    watch?: StripeStoreObserver,
    streamed?: boolean,
    digests?: DigestRequest,
  ): Promise<ShardFailure[]>;
  /**
   * Fills `out` with the blob's content from `offset`, and verifies every frame that it uses. It tries the data shards
   * that hold the range, and falls back to reconstruction from any k good records. Resolves with the records that were
   * unusable. Rejects with EIO if some part of the range had fewer than k usable records, and the content of `out` is
   * then undefined. One bad frame in the range may make a record unusable for all of it.
   */
  fetch(
    geometry: StripeGeometry,
    records: readonly ShardRecord[],
    offset: number,
    out: Uint8Array,
    hedging?: Hedging,
  ): Promise<ShardFailure[]>;
  /**
   * Computes the target shards from k good sources and writes them, without passing their content through JavaScript.
   * Sources are tried in order, and only as many as needed are read. A shard may be both source and target: with k = 1
   * and shard 0 on both sides, this is a verified copy.
   */
  remake(geometry: StripeGeometry, sources: readonly ShardRecord[], targets: readonly ShardRecord[]): Promise<Remade>;
  /**
   * Reads a range of a segment in one call, and walks over zero blocks, freed records and good records. A record is
   * good if its header and frames match their checksums, and its prefix holds `identity` and the record's own offset
   * (see SCAN_FIELDS). The scan stops before anything else, and before a record that extends past the range. The caller
   * examines what follows.
   * @throws OperatingError if the range cannot be read.
   */
  scan(file: DiskFile, offset: number, bytes: number, identity: Uint8Array): Promise<ScannedRange>;
  /** Reads every frame of each record given, and resolves with those that are not good. */
  verify(geometry: StripeGeometry, records: readonly ShardRecord[]): Promise<ShardFailure[]>;
  /**
   * Reads each record completely, computes all shards from the first k good ones in the order given, and compares the
   * other good ones with the result. Resolves with undefined if fewer than k are good.
   * @param seeds the CRC seed of each of the k+m shards
   */
  compare(
    geometry: StripeGeometry,
    records: readonly ShardRecord[],
    seeds: readonly number[],
  ): Promise<ShardComparison | undefined>;
}

/** The table of frame CRCs in a record's header. */
export function frameTable(header: Uint8Array, shardBytes: number): Uint8Array {
  return header.subarray(RECORD_PREFIX_BYTES, RECORD_PREFIX_BYTES + 4 * Math.ceil(shardBytes / FRAME_BYTES));
}

/**
 * The CRC seed of one frame of a shard. Seeds of adjacent frames differ in about half their bits. It must match
 * native/io.
 */
export function frameSeed(seed: number, frame: number): number {
  let x = (seed + Math.imul(frame + 1, 0x9e3779b1)) >>> 0;
  x = Math.imul(x ^ (x >>> 16), 0x85ebca6b) >>> 0;
  return (x ^ (x >>> 13)) >>> 0;
}

/** The error of a fetch that found fewer than k good shards among so many `records`. */
export class TooFewShards extends OperatingError {
  /** The number of records whose bytes are wrong or gone. The other failures may pass. */
  readonly damaged: number;

  constructor({ k, m }: StripeGeometry, records: number, failures: readonly ShardFailure[]) {
    const reasons = failures.map(({ shard, error }) => `shard ${shard}: ${error.message}`);
    super(
      'EIO',
      `${plural(k, 'good shard is', 'good shards are')} needed, but only ${records - failures.length} of ${k + m} can be read; ${reasons.join('; ')}`,
      { hint: 'Bring the missing disks of the pool back ("ostraka status" names them).', cause: failures[0]?.error },
    );
    this.damaged = failures.filter(({ error }) => ['EBADMSG', 'ENODATA'].includes(error.code)).length;
  }
}

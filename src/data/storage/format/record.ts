/**
 * Encodes and decodes the prefix of a shard record: the first RECORD_PREFIX_BYTES of its header, which tie the record
 * to its place and its blob (I6). Also computes the seed of the frame checksums. Prefix and seed are pure functions of
 * the pool, the location and the shard number, so a reader computes them and compares, while a scan without an index
 * decodes them. `StripeIo` writes the rest of the record. ../README.md has the layout.
 */
import { Buffer } from 'node:buffer';
import { assert, must } from '../../../base/assert.js';
import { DecodeError } from '../../../base/data/bytes.js';
import {
  NO_DISK,
  EPOCH_MAX,
  segmentEpoch,
  uuidBytes,
  type BlobId,
  type DiskNumber,
  type SegmentId,
  type Uuid,
} from '../../../base/data/ids.js';
import {
  BLOB_SHARDS_MAX,
  FRAME_BYTES,
  RECORD_PREFIX_BYTES,
  SHARD_ALIGN_BYTES,
  BLOB_BYTES_MAX,
} from '../../../base/limits.js';
import type { Location } from '../../../base/data/location.js';
import { nativeIo } from '../../../base/native/native-io.js';
import type { DiskFile } from '../../disk/device/disk.js';
import { frameTable, SCAN_FIELDS, type ShardRecord, type StripeGeometry } from '../../disk/device/stripe.js';
import type { FoundRecord } from '../api/storage.js';
import { RECORD_HEADER_BYTES, ENCODING_OVERHEAD_BYTES_MAX } from '../limits.js';

/** The frames of one record. With a 1+m code, a record holds the largest blob and what encryption adds to it. */
export const RECORD_FRAMES_MAX = (BLOB_BYTES_MAX + ENCODING_OVERHEAD_BYTES_MAX) / FRAME_BYTES;
export const RECORD_MAGIC = Buffer.from('OSTKSHRD', 'latin1');
const VERSION = 1;
/** Where the header's own CRC is. */
const HEADER_CRC_OFFSET = RECORD_HEADER_BYTES - 4;
/** The prefix's fields end here; zeros follow. */
const FIELDS_END = 80;

/** The fields of a record's header. */
export interface RecordHeader {
  readonly codec: number;
  readonly k: number;
  readonly m: number;
  readonly shard: number;
  readonly pool: Uuid;
  readonly disk: DiskNumber;
  readonly epoch: number;
  readonly segment: SegmentId;
  readonly offset: number;
  readonly blob: BlobId;
  readonly blobBytes: number;
  readonly shardBytes: number;
  /** The shard's digest, computed from the header's table of frame checksums. */
  readonly digest: number;
}

/** Returns the CRC32C of a header block without its last four bytes, as stripe I/O computes it. */
export function headerCrc(block: Uint8Array): number {
  assert(block.length === RECORD_HEADER_BYTES, () => `header of ${block.length} bytes`);
  return nativeIo().crc32c(block.subarray(0, HEADER_CRC_OFFSET), 0);
}

function headerDigest(block: Uint8Array, shardBytes: number): number {
  return nativeIo().crc32c(frameTable(block, shardBytes), 0);
}

/** Returns the size of each shard of a blob. */
export function bytesPerShard(blobBytes: number, k: number): number {
  return Math.ceil(blobBytes / k / SHARD_ALIGN_BYTES) * SHARD_ALIGN_BYTES;
}

/** Returns the size of each of a blob's records on disk. */
export function bytesPerRecord(blobBytes: number, k: number): number {
  return RECORD_HEADER_BYTES + bytesPerShard(blobBytes, k);
}

export function stripeGeometry({ k, m, bytes }: Pick<Location, 'k' | 'm' | 'bytes'>): StripeGeometry {
  return { k, m, shardBytes: bytesPerShard(bytes, k) };
}

/** Returns a 1+0 geometry with which a single data or parity shard can be read or written as it is. */
export function aloneGeometry({ k, bytes }: Pick<Location, 'k' | 'bytes'>): StripeGeometry {
  return { k: 1, m: 0, shardBytes: bytesPerShard(bytes, k) };
}

function mix(hash: number, word: number): number {
  let x = (hash ^ word) >>> 0;
  x = Math.imul(x ^ (x >>> 16), 0x85ebca6b) >>> 0;
  x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35) >>> 0;
  return (x ^ (x >>> 16)) >>> 0;
}

/** A process works on one pool: its id as bytes and as the start of all seeds. */
let poolOfBytes: { readonly pool: Uuid; readonly bytes: Buffer; readonly seed: number } | undefined;

function poolBytes(pool: Uuid): { readonly bytes: Buffer; readonly seed: number } {
  if (poolOfBytes?.pool === pool) return poolOfBytes;
  const bytes = Buffer.from(uuidBytes(pool));
  let seed = 0;
  for (let at = 0; at < 16; at += 4) seed = mix(seed, bytes.readUInt32LE(at));
  poolOfBytes = { pool, bytes, seed };
  return poolOfBytes;
}

/** Returns the seed of a record's frame CRCs: a 32-bit hash of the pool, the blob and the shard number. */
export function recordSeed(pool: Uuid, blob: BlobId, shard: number): number {
  const low = mix(poolBytes(pool).seed, blob >>> 0);
  return mix(mix(low, Math.floor(blob / 2 ** 32)), shard);
}

/** The seeds of all shards of a blob. */
export function recordSeeds(pool: Uuid, { blob, shards }: Location): number[] {
  return shards.map((_, shard) => recordSeed(pool, blob, shard));
}

function putU64(block: Buffer, value: number, at: number): void {
  block.writeUInt32LE(value >>> 0, at);
  block.writeUInt32LE(Math.floor(value / 2 ** 32), at + 4);
}

function getU64(block: Buffer, at: number): number {
  const value = block.readUInt32LE(at) + block.readUInt32LE(at + 4) * 2 ** 32;
  if (!Number.isSafeInteger(value)) throw new DecodeError(`number too large at ${at}`);
  return value;
}

/** Zeros to copy into each new prefix. `Buffer.alloc` would make a separate allocation, which is slow in V8. */
const noPrefix = new Uint8Array(RECORD_PREFIX_BYTES);

/** The prefix of the record of `shard` at the place that `location` has for it. */
export function encodePrefix(pool: Uuid, location: Location, shard: number): Buffer {
  const place = location.shards[shard];
  assert(place, () => `blob ${location.blob} has no shard ${shard}`);
  assert(place.disk > 0 && place.offset % SHARD_ALIGN_BYTES === 0, () => `no record at ${place.disk}/${place.offset}`);
  const prefix = Buffer.allocUnsafe(RECORD_PREFIX_BYTES);
  prefix.set(noPrefix);
  RECORD_MAGIC.copy(prefix, 0);
  prefix.writeUInt16LE(VERSION, 8);
  prefix.writeUInt8(location.codec, 10);
  prefix.writeUInt8(location.k, 11);
  prefix.writeUInt8(location.m, 12);
  prefix.writeUInt8(shard, 13);
  prefix.set(poolBytes(pool).bytes, 16);
  prefix.writeUInt32LE(place.disk, 32);
  prefix.writeUInt32LE(segmentEpoch(place.segment), 36);
  putU64(prefix, place.segment, 40);
  putU64(prefix, place.offset, 48);
  putU64(prefix, location.blob, 56);
  putU64(prefix, location.bytes, 64);
  prefix.writeUInt32LE(bytesPerShard(location.bytes, location.k), 72);
  prefix.writeUInt32LE(recordSeed(pool, location.blob, shard), 76);
  return prefix;
}

/** Everything that stripe I/O verifies when it reads or writes a shard at the place that `location` has for it (I6). */
export function shardRecord(pool: Uuid, location: Location, shard: number, file: DiskFile): ShardRecord {
  const prefix = encodePrefix(pool, location, shard);
  const { offset } = must(location.shards[shard], 'the prefix names this place');
  return {
    shard,
    file,
    offset,
    prefix,
    seed: recordSeed(pool, location.blob, shard),
    digest: location.digests?.[shard],
  };
}

/**
 * Returns whether a record holds a shard of this blob. A diverged copy of the pool can have another blob with the same
 * number.
 */
export function isRecordOfBlob(
  record: Pick<RecordHeader, 'blob' | 'codec' | 'k' | 'm' | 'blobBytes' | 'shard' | 'digest'>,
  location: Location,
): boolean {
  const { blob, codec, k, m, bytes, digests } = location;
  const sameBlob =
    record.blob === blob && record.codec === codec && record.k === k && record.m === m && record.blobBytes === bytes;
  return sameBlob && (digests === undefined || digests[record.shard] === record.digest);
}

/** Returns the expected prefix of a record for which only the header is known. */
export function expectedRecordPrefix(pool: Uuid, header: RecordHeader): Buffer {
  const { blob, codec, k, m, blobBytes, shard, disk, segment, offset } = header;
  const nowhere = { disk: 0, segment: 0, offset: 0 };
  const shards = Array.from({ length: k + m }, (_, each) => (each === shard ? { disk, segment, offset } : nowhere));
  return encodePrefix(pool, { blob, codec, k, m, bytes: blobBytes, shards }, shard);
}

/** Checks a header block against the expected record. Returns the error code, or undefined if it matches. */
export function headerDamage(
  block: Buffer,
  { prefix, digest }: ShardRecord,
  shardBytes: number,
): 'ENODATA' | 'EBADMSG' | undefined {
  if (block.length < RECORD_HEADER_BYTES) return 'ENODATA';
  const good =
    headerCrc(block) === block.readUInt32LE(HEADER_CRC_OFFSET) && block.subarray(0, RECORD_PREFIX_BYTES).equals(prefix);
  return good && (digest === undefined || digest === headerDigest(block, shardBytes)) ? undefined : 'EBADMSG';
}

/** Cheaply tests whether a record could begin with this block. Only `decodeRecordHeader` can confirm it. */
export function looksLikeRecord(block: Buffer): boolean {
  return (
    block.length >= RECORD_HEADER_BYTES &&
    block.compare(RECORD_MAGIC, 0, RECORD_MAGIC.length, 0, RECORD_MAGIC.length) === 0
  );
}

/**
 * Decodes a header block of RECORD_HEADER_BYTES. The caller must check that the record is in the place that the header
 * names.
 * @throws DecodeError unless every field is valid and the checksum matches
 */
export function decodeRecordHeader(block: Buffer): RecordHeader {
  if (block.length !== RECORD_HEADER_BYTES || !looksLikeRecord(block)) throw new DecodeError('not a shard record');
  if (headerCrc(block) !== block.readUInt32LE(HEADER_CRC_OFFSET)) {
    throw new DecodeError('a record header does not match its checksum');
  }
  return decodePrefix(block, headerDigest(block, block.readUInt32LE(SCAN_FIELDS.shardBytes)));
}

/** The 32 bytes that the prefixes of all records of a segment have in common: pool, disk, epoch, segment. */
export function segmentIdentity(pool: Uuid, disk: DiskNumber, segment: SegmentId): Buffer {
  const { identity, identityBytes } = SCAN_FIELDS;
  const block = Buffer.alloc(identity + identityBytes);
  block.set(poolBytes(pool).bytes, 16);
  block.writeUInt32LE(disk, 32);
  block.writeUInt32LE(segmentEpoch(segment), 36);
  putU64(block, segment, 40);
  return block.subarray(identity);
}

/**
 * Decodes the prefix of a header whose checksum is known to match.
 * @throws DecodeError unless every field is possible
 */
export function decodePrefix(block: Buffer, digest: number): RecordHeader {
  const version = block.readUInt16LE(8);
  if (version !== VERSION) throw new DecodeError(`shard record of version ${version}`);
  const header: RecordHeader = {
    codec: block.readUInt8(10),
    k: block.readUInt8(11),
    m: block.readUInt8(12),
    shard: block.readUInt8(13),
    pool: block.toString('hex', 16, 32) as Uuid,
    disk: block.readUInt32LE(32),
    epoch: block.readUInt32LE(36),
    segment: getU64(block, 40),
    offset: getU64(block, 48),
    blob: getU64(block, 56),
    blobBytes: getU64(block, 64),
    shardBytes: block.readUInt32LE(72),
    digest,
  };
  checkHeader(header);
  if (block.readUInt32LE(76) !== recordSeed(header.pool, header.blob, header.shard)) {
    throw new DecodeError('a record has the wrong checksum seed');
  }
  if (block.readUInt16LE(14) !== 0) throw new DecodeError('reserved bytes are not zero');
  if (!block.subarray(FIELDS_END, RECORD_PREFIX_BYTES).every((byte) => byte === 0)) {
    throw new DecodeError('reserved bytes are not zero');
  }
  return header;
}

function checkHeader(header: RecordHeader): void {
  const { k, m, shard, disk, epoch, segment, offset, blob, blobBytes, shardBytes } = header;
  if (k === 0 || k + m > BLOB_SHARDS_MAX || shard >= k + m) throw new DecodeError(`shard ${shard} of ${k}+${m}`);
  if (disk === NO_DISK || disk > 0xffff) throw new DecodeError(`record on disk ${disk}`);
  if (epoch === 0 || epoch > EPOCH_MAX || segmentEpoch(segment) !== epoch) {
    throw new DecodeError(`segment ${segment} of epoch ${epoch}`);
  }
  if (offset === 0 || offset % SHARD_ALIGN_BYTES !== 0) throw new DecodeError(`record at ${offset}`);
  if (blob < 2 ** 32 || blob >= 2 ** 52) throw new DecodeError(`record of blob ${blob}`);
  if (blobBytes === 0 || shardBytes !== bytesPerShard(blobBytes, k)) {
    throw new DecodeError(`shard of ${shardBytes} bytes`);
  }
  if (shardBytes > RECORD_FRAMES_MAX * FRAME_BYTES) throw new DecodeError(`shard of ${shardBytes} bytes`);
}

/** Lists the records that a location names. */
export function listLocationRecords({ blob, bytes, k, shards }: Location): FoundRecord[] {
  const records = shards.map((place, shard) => ({ blob, shard, ...place, bytes: bytesPerRecord(bytes, k) }));
  return records.filter(({ disk }) => disk !== NO_DISK);
}

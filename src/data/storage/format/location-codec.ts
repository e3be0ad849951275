/**
 * Encodes blob locations for index rows, and compares locations. The encoding is compact, because every file has at
 * least one location: a segment is stored as a counter and an epoch relative to the blob's, and an offset in units of
 * SHARD_ALIGN_BYTES. A 4+2 blob takes about 75 bytes. ../README.md has the layout, and golden files pin it.
 */
import { assert } from '../../../base/assert.js';
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { NO_DISK, EPOCH_MAX, makeSegmentId, segmentEpoch, type BlobId } from '../../../base/data/ids.js';
import { BLOB_SHARDS_MAX, SHARD_ALIGN_BYTES } from '../../../base/limits.js';
import type { Location, ShardPlace } from '../../../base/data/location.js';

/** The first byte of a location tells whether it has digests or is inconsistent. */
const FORMATS = { plain: 1, digests: 2, inconsistent: 3 } as const;
/** The bits of the first byte that announce the optional fields that end a location. */
const HAS_CLASS = 0x10;
const HAS_ENCODING = 0x20;
const BLOB_COUNTERS = 2 ** 32;
const SEGMENT_COUNTERS = 2 ** 20;

/** The place of a missing shard. */
export const MISSING: ShardPlace = { disk: 0, segment: 0, offset: 0 };

/** Returns the epoch in which a blob was created. */
export function blobEpoch(blob: BlobId): number {
  return Math.floor(blob / BLOB_COUNTERS);
}

/** Signed numbers near zero as small unsigned ones: 0, -1, 1, -2 … become 0, 1, 2, 3 … */
function zigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value;
}

function unzigzag(value: number): number {
  return value % 2 === 1 ? -(value + 1) / 2 : value / 2;
}

/** Appends a location to a row that is being written. */
export function writeLocation(writer: ByteWriter, location: Location): void {
  const { blob, codec, k, m, bytes, shards, digests, inconsistent, storageClass, encoding } = location;
  assert(shards.length === k + m, () => `location of ${k}+${m} with ${shards.length} shards`);
  assert(digests === undefined || (digests.length === k + m && !inconsistent), () => `digests of blob ${blob}`);
  let format: number = FORMATS.plain;
  if (digests) format = FORMATS.digests;
  else if (inconsistent) format = FORMATS.inconsistent;
  writer.u8(format | (storageClass ? HAS_CLASS : 0) | (encoding ? HAS_ENCODING : 0));
  writer.u8(codec).u8(k).u8(m).varint(bytes).varint(blob);
  for (const { disk, segment, offset } of shards) {
    writer.varint(disk);
    if (disk === NO_DISK) continue;
    assert(offset % SHARD_ALIGN_BYTES === 0, () => `record at ${offset}`);
    writer
      .varint(zigzag(segmentEpoch(segment) - blobEpoch(blob)))
      .varint(segment % SEGMENT_COUNTERS)
      .varint(offset / SHARD_ALIGN_BYTES);
  }
  for (const digest of digests ?? []) writer.u32(digest);
  if (storageClass) writer.u8(storageClass);
  if (encoding) writer.varint(encoding.contentBytes).varint(encoding.parameters.length).bytes(encoding.parameters);
}

/**
 * Reads a location from a row.
 * @throws DecodeError if the bytes are not a valid location
 */
export function readLocation(reader: ByteReader): Location {
  const first = reader.u8();
  const version = first & ~(HAS_CLASS | HAS_ENCODING);
  if (version < FORMATS.plain || version > FORMATS.inconsistent) throw new DecodeError(`location of version ${first}`);
  const codec = reader.u8();
  const k = reader.u8();
  const m = reader.u8();
  if (k === 0 || k + m > BLOB_SHARDS_MAX) throw new DecodeError(`location with the invalid code ${k}+${m}`);
  const bytes = reader.varint();
  const blob = reader.varint();
  if (bytes === 0 || blobEpoch(blob) === 0 || blobEpoch(blob) > EPOCH_MAX) {
    throw new DecodeError(`location of blob ${blob}, ${bytes} bytes`);
  }
  const shards: ShardPlace[] = [];
  for (let shard = 0; shard < k + m; shard++) {
    const disk = reader.varint();
    if (disk > 0xffff) throw new DecodeError(`location on disk ${disk}`);
    if (disk === NO_DISK) {
      shards.push(MISSING);
      continue;
    }
    const epoch = blobEpoch(blob) + unzigzag(reader.varint());
    const counter = reader.varint();
    if (epoch < 1 || epoch > EPOCH_MAX || counter >= SEGMENT_COUNTERS) {
      throw new DecodeError(`location in segment ${epoch}-${counter}`);
    }
    const offset = reader.varint() * SHARD_ALIGN_BYTES;
    if (!Number.isSafeInteger(offset)) throw new DecodeError('location too far into a segment');
    shards.push({ disk, segment: makeSegmentId(epoch, counter), offset });
  }
  const location: Location =
    version === FORMATS.digests
      ? { blob, codec, k, m, bytes, shards, digests: shards.map(() => reader.u32()) }
      : { blob, codec, k, m, bytes, shards, ...(version === FORMATS.inconsistent && { inconsistent: true }) };
  if (first === version) return location;
  return {
    ...location,
    ...((first & HAS_CLASS) !== 0 && { storageClass: reader.u8() }),
    ...((first & HAS_ENCODING) !== 0 && {
      encoding: { contentBytes: reader.varint(), parameters: Uint8Array.from(reader.bytes(reader.varint())) },
    }),
  };
}

/** Encodes a location into a new buffer. */
export function encodeLocation(location: Location): Buffer {
  const writer = new ByteWriter(128);
  writeLocation(writer, location);
  return writer.copy();
}

/**
 * Decodes the result of `encodeLocation`.
 * @throws DecodeError unless the bytes are exactly one location
 */
export function decodeLocation(bytes: Uint8Array): Location {
  const reader = new ByteReader(bytes);
  const location = readLocation(reader);
  reader.end();
  return location;
}

/** Returns the numbers of the shards that have no place. */
export function missingShards(location: Location): number[] {
  return location.shards.flatMap(({ disk }, shard) => (disk === NO_DISK ? [shard] : []));
}

/** The location with these digests, which settle any disagreement between its shards. */
export function withDigests(
  { blob, codec, k, m, bytes, shards, storageClass, encoding }: Location,
  digests: readonly number[],
): Location {
  return {
    blob,
    codec,
    k,
    m,
    bytes,
    shards,
    digests,
    ...(storageClass !== undefined && { storageClass }),
    ...(encoding && { encoding }),
  };
}

/**
 * The parity shards of an inconsistent blob. They protect nothing, so the blob counts as endangered, and reads do not
 * use them.
 */
export function disputedShards({ k, m, inconsistent }: Location): number[] {
  return inconsistent ? Array.from({ length: m }, (_, row) => k + row) : [];
}

/** Returns whether a shard with a lower number is on the same disk, so that one disk failure would lose both. */
export function sharesDisk({ shards }: Location, shard: number): boolean {
  const disk = shards[shard]?.disk ?? 0;
  return disk !== NO_DISK && shards.findIndex((place) => place.disk === disk) < shard;
}

/** Returns whether two places refer to the same record. */
export function samePlace(a: ShardPlace, b: ShardPlace): boolean {
  return a.disk === b.disk && a.segment === b.segment && a.offset === b.offset;
}

/** Returns whether every shard has the same place in both locations. */
export function samePlaces(a: Location, b: Location): boolean {
  return a.shards.every((place, shard) => samePlace(place, b.shards[shard] ?? MISSING));
}

/**
 * Returns a location that holds only the places of `old` that `now` no longer uses. Both must belong to the same blob.
 * The caller passes the result to `Storage.free` once the index has durably switched from `old` to `now`.
 */
export function replacedShards(old: Location, now: Location): Location {
  assert(old.blob === now.blob, `blobs ${old.blob} and ${now.blob} share nothing`);
  return {
    ...old,
    shards: old.shards.map((place, shard) => (samePlace(place, now.shards[shard] ?? MISSING) ? MISSING : place)),
  };
}

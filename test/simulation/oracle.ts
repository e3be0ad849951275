/**
 * Compares the simulated media directly with an index. Every shard that a row refers to must be present and intact, and
 * every record must be known to a row. It shares only the formats with the code that it checks.
 */
import { strict as assert } from 'node:assert';
import { must } from '../../src/base/assert.js';
import { createCipher } from '../../src/base/crypto/message-cipher.js';
import { segmentEpoch, type BlobId, type DiskNumber } from '../../src/base/data/ids.js';
import { FRAME_BYTES, RECORD_PREFIX_BYTES, SHARD_ALIGN_BYTES } from '../../src/base/limits.js';
import { OperatingError } from '../../src/base/errors.js';
import type { Location } from '../../src/base/data/location.js';
import { nativeIo } from '../../src/base/native/native-io.js';
import { parseBackupName, BACKUP_DIRECTORY } from '../../src/engine/durability/recover/index-backups.js';
import { ExportReader } from '../../src/metadata/index/export.js';
import { decodeLocationRow } from '../../src/metadata/index/schema/blob-rows.js';
import { countedUsage } from '../../src/engine/namespace/transactions/quotas.js';
import {
  decodeRecordHeader,
  encodePrefix,
  stripeGeometry,
  looksLikeRecord,
  recordSeed,
} from '../../src/data/storage/format/record.js';
import { decodeLocation } from '../../src/data/storage/format/location-codec.js';
import {
  parseSegmentName,
  segmentPath,
  SEGMENT_DIRECTORY,
  SEGMENT_HEADER_BYTES,
} from '../../src/data/storage/format/segment-format.js';
import { RECORD_HEADER_BYTES } from '../../src/data/storage/limits.js';
import type { Rows } from './world/replicas.js';
import { checkRows } from '../engine/namespace/check.js';
import { difference } from './world/trace.js';
import { Violation } from './violation.js';
import type { World } from './world/world.js';

export interface BadShard {
  readonly blob: BlobId;
  readonly shard: number;
  /** 0: it has no place. */
  readonly disk: number;
  readonly why: string;
}

/** Why the shard at its place is not good; undefined when it is. */
function shardFault(world: World, location: Location, shard: number): string | undefined {
  const place = location.shards[shard];
  if (place === undefined || place.disk === 0) return 'has no place';
  const medium = world.machine.mounted(world.directory(place.disk));
  const path = segmentPath(place.segment);
  if (medium === undefined || medium.gone || !medium.has(path)) return `its segment ${path} is not there`;
  const { shardBytes } = stripeGeometry(location);
  const record = medium.file(path).read(place.offset, RECORD_HEADER_BYTES + shardBytes);
  if (record.length < RECORD_HEADER_BYTES + shardBytes) return 'the segment ends before it';
  const header = record.subarray(0, RECORD_HEADER_BYTES);
  if (!header.subarray(0, RECORD_PREFIX_BYTES).equals(encodePrefix(world.membership.poolId, location, shard))) {
    return 'the header is another';
  }
  const crcs = nativeIo().frameCrcs(
    record.subarray(RECORD_HEADER_BYTES),
    recordSeed(world.membership.poolId, location.blob, shard),
    0,
  );
  for (let frame = 0; frame * FRAME_BYTES < shardBytes; frame++) {
    if (crcs[frame] !== header.readUInt32LE(RECORD_PREFIX_BYTES + 4 * frame)) return `frame ${frame} is damaged`;
  }
  if (location.digests === undefined) return 'has no digest';
  if (nativeIo().crc32c(new Uint8Array(crcs.buffer), 0) !== location.digests[shard]) return 'does not match its digest';
  return undefined;
}

export function locationsIn(rows: Rows, table: string): Location[] {
  const prefix = Buffer.from(table).toString('hex');
  const found: Location[] = [];
  for (const [key, value] of rows) {
    if (key.startsWith(prefix)) found.push(decodeLocation(decodeLocationRow(value)));
  }
  return found;
}

/** Shards of blobs in use that are missing or bad. */
export function badShards(world: World, rows: Rows): BadShard[] {
  const bad: BadShard[] = [];
  for (const location of locationsIn(rows, 'b')) {
    for (let shard = 0; shard < location.shards.length; shard++) {
      const why = shardFault(world, location, shard);
      if (why !== undefined) bad.push({ blob: location.blob, shard, disk: location.shards[shard]?.disk ?? 0, why });
    }
  }
  return bad;
}

/** Records on the media that no row knows of (I10). */
export function strandedRecords(world: World, rows: Rows): string[] {
  const known = new Set<string>();
  for (const location of [...locationsIn(rows, 'b'), ...locationsIn(rows, 'f')]) {
    location.shards.forEach(({ disk, segment, offset }, shard) =>
      known.add(`${disk}/${segment}/${offset}/${location.blob}/${shard}`),
    );
  }
  return world.membership.members.flatMap(({ number }) => recordsOn(world, number).filter((name) => !known.has(name)));
}

/** Returns all recognisable records on a disk, as DISK/SEGMENT/OFFSET/BLOB/SHARD. */
export function recordsOn(world: World, disk: DiskNumber): string[] {
  const medium = world.machine.mounted(world.directory(disk));
  if (medium === undefined || medium.gone) return [];
  const found: string[] = [];
  for (const path of medium.paths()) {
    const segment = path.startsWith(`${SEGMENT_DIRECTORY}/`)
      ? parseSegmentName(path.slice(SEGMENT_DIRECTORY.length + 1))
      : undefined;
    if (segment === undefined) continue;
    const content = medium.file(path).read(0, 2 ** 30);
    for (let offset = SHARD_ALIGN_BYTES; offset + RECORD_HEADER_BYTES <= content.length; offset += SHARD_ALIGN_BYTES) {
      const block = content.subarray(offset, offset + RECORD_HEADER_BYTES);
      if (!looksLikeRecord(block)) continue;
      let header;
      try {
        header = decodeRecordHeader(block);
      } catch {
        // The record is torn or corrupt, so its blob is unknown.
        continue;
      }
      if (header.segment !== segment || header.offset !== offset || header.disk !== disk) continue;
      found.push(`${disk}/${segment}/${offset}/${header.blob}/${header.shard}`);
    }
  }
  return found;
}

/** Segments of a disk that epochs before this one made, and later ones with anything in them that is not zeros. */
export function leftSegments(world: World, disk: DiskNumber, epoch: number): string[] {
  const medium = world.machine.mounted(world.directory(disk));
  if (medium === undefined || medium.gone) return [];
  return medium.paths().flatMap((path) => {
    const segment = path.startsWith(`${SEGMENT_DIRECTORY}/`)
      ? parseSegmentName(path.slice(SEGMENT_DIRECTORY.length + 1))
      : undefined;
    if (segment === undefined) return [];
    const filled = (): boolean =>
      medium
        .file(path)
        .read(SEGMENT_HEADER_BYTES, 2 ** 30)
        .some((byte) => byte !== 0);
    return segmentEpoch(segment) < epoch || filled() ? [`${disk}/${path}`] : [];
  });
}

/**
 * Checks that every index backup with its final name is intact and matches the history at its position.
 * @param wasDamaged whether files on a disk may have been damaged
 * @returns the number of backups
 */
export async function checkBackups(world: World, wasDamaged: (disk: DiskNumber) => boolean): Promise<number> {
  let count = 0;
  for (const { number } of world.membership.members) {
    const medium = world.medium(number);
    for (const path of medium.paths()) {
      const backup = path.startsWith(`${BACKUP_DIRECTORY}/`)
        ? parseBackupName(path.slice(BACKUP_DIRECTORY.length + 1))
        : undefined;
      if (backup === undefined) continue;
      count++;
      const rows = new Map<string, Buffer>();
      try {
        const reader = await ExportReader.open(
          piecesOf(medium.file(path).read(0, medium.file(path).size)),
          path,
          createCipher('export', world),
        );
        for await (const chunk of reader.rows()) {
          for (const { key, value } of chunk) rows.set(Buffer.from(key).toString('hex'), Buffer.from(value));
        }
      } catch (error) {
        if (wasDamaged(number) && error instanceof OperatingError && error.code === 'EBADMSG') continue;
        throw new Violation('index backups', `${path} on disk ${number}: ${String(error)}`);
      }
      const differing = difference(world.trace.rows(backup.position), rows);
      if (differing !== undefined) throw new Violation('index backups', `${path} on disk ${number}: ${differing}`);
    }
  }
  return count;
}

async function* piecesOf(bytes: Buffer): AsyncGenerator<Buffer, void, undefined> {
  yield bytes;
}

/** Describes what an idle process still holds, or returns undefined. Its running counts must equal a fresh count. */
export function heldAtRest(world: World): string | undefined {
  const { namespace, storage } = must(world.process?.pool, 'an open pool');
  const { dirtyBytes, openHandles, pinnedBlobs, activeInodes } = namespace.status();
  const held = {
    dirtyBytes,
    openHandles,
    pinnedBlobs,
    activeInodes: activeInodes - namespace.ghosts().length,
    unsyncedBytes: storage.unsyncedBytes,
  };
  for (const [what, count] of Object.entries(held)) {
    if (count !== 0) return `${what} is ${count}`;
  }
  const { quotas, claims, preallocations } = namespace.metadataStore;
  if (claims.size !== preallocations.size) return `${claims.size} claims are left for ${preallocations.size} files`;
  // Preallocations count in their files' quotas for good.
  const isPreallocated = preallocations.size > 0;
  for (const [quota] of isPreallocated ? [] : quotas.all()) {
    const left = Math.min(
      ...quotas.chain(quota).map(([, row]) => (row.bytesMax ?? Infinity) - countedUsage(row).bytes),
    );
    const { bytes } = quotas.room(quota);
    if (bytes !== Math.max(0, left)) return `quota ${quota} has room for ${bytes} bytes, of ${left}`;
  }
  const { ownerQuotas } = namespace.metadataStore;
  for (const [owner, { usedBytes, bytesMax = Infinity }] of ownerQuotas.rows) {
    if (
      ownerQuotas.usage(owner).bytes !== usedBytes ||
      (!isPreallocated && ownerQuotas.refusal([owner], bytesMax - usedBytes) !== undefined)
    ) {
      return `the quota of ${owner} still has reserved or exempt bytes`;
    }
  }
  // Records that were damaged, as by a power cut, or freed while their disk was offline are miscounted until their
  // segment is next examined.
  if (world.counts.faults + world.counts.powerCuts > 0) return undefined;
  for (const { number } of world.membership.members) {
    const records = recordsOn(world, number);
    for (const { segment, liveRecords } of storage.segments(number)) {
      const found = records.filter((name) => name.startsWith(`${number}/${segment}/`)).length;
      if (found !== liveRecords) {
        return `segment ${segment} of disk ${number} counts ${liveRecords} records, there are ${found}`;
      }
    }
  }
  return undefined;
}

/** The accounting between rows; see test/engine/namespace/check.ts. */
export async function checkAccounting(world: World): Promise<void> {
  const pool = world.process?.pool;
  assert.ok(pool !== undefined);
  try {
    await checkRows(pool.index);
  } catch (error) {
    if (!(error instanceof assert.AssertionError)) throw error;
    throw new Violation('rows', error.message);
  }
}

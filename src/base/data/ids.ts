/**
 * Identifiers. Pools and disks have UUIDs (RFC 9562, version 4). Blob and segment ids contain the epoch that created
 * them, so they are unique for the life of the pool without a stored counter.
 */
import { Buffer } from 'node:buffer';
import type { Random } from '../async/clock.js';
import { assert } from '../assert.js';

/** 32 lower-case hexadecimal digits. */
export type Uuid = string & { readonly brand: 'uuid' };

/**
 * A disk's number in its pool, from 1 to 65,535. It is assigned when the disk joins and never reused. 0 means "no
 * disk".
 */
export type DiskNumber = number;

/** Identifies a blob. The value is epoch × 2^32 + counter, which is exact in a double up to epoch 2^20. */
export type BlobId = number;

/** Identifies a segment. The value is epoch × 2^20 + counter. */
export type SegmentId = number;

/** The number of leaderships that a pool can have. */
export const EPOCH_MAX = 2 ** 20 - 1;
/** From this epoch on, the operator is warned. */
export const EPOCH_WARNED = 0.9 * EPOCH_MAX;

export function newUuid(random: Random): Uuid {
  const bytes = random.bytes(16);
  bytes[6] = ((bytes[6] ?? 0) & 0x0f) | 0x40;
  bytes[8] = ((bytes[8] ?? 0) & 0x3f) | 0x80;
  return Buffer.from(bytes).toString('hex') as Uuid;
}

export function isUuid(text: string): text is Uuid {
  return /^[0-9a-f]{32}$/.test(text);
}

/** The 16 bytes of a UUID. */
export function uuidBytes(id: Uuid): Uint8Array {
  assert(isUuid(id), `not a uuid: ${id as string}`);
  return Buffer.from(id, 'hex');
}

export function makeBlobId(epoch: number, counter: number): BlobId {
  assert(
    epoch > 0 && epoch <= EPOCH_MAX && counter >= 0 && counter < 2 ** 32,
    () => `blob id out of range: ${epoch}/${counter}`,
  );
  return epoch * 2 ** 32 + counter;
}

/** The ids that a partition gives to the blobs that it borrows begin here, above those of all epochs. */
export const FIRST_BORROWED: BlobId = 2 ** 52;

/** Whether another partition stores the blob. */
export const isBorrowed = (blob: BlobId): boolean => blob >= FIRST_BORROWED;

export function makeSegmentId(epoch: number, counter: number): SegmentId {
  assert(
    epoch > 0 && epoch <= EPOCH_MAX && counter >= 0 && counter < 2 ** 20,
    `segment id out of range: ${epoch}/${counter}`,
  );
  return epoch * 2 ** 20 + counter;
}

/** Returns the epoch that created a segment. */
export function segmentEpoch(segment: SegmentId): number {
  return Math.floor(segment / 2 ** 20);
}

/**
 * Whether a parser that guesses types could take the text for a number. The XML parsers of some S3 clients then change
 * it.
 */
export function looksLikeNumber(text: string): boolean {
  return /^(\d+(e\d*)?|0x[\da-f]+|0b[01]+|0o[0-7]+)$/i.test(text);
}

/**
 * Returns random hexadecimal digits in upper case. The first is a letter, so no id that begins with them looks like a
 * number.
 */
export function randomIdText(random: Random, count: number): string {
  const bytes = Buffer.from(random.bytes(count));
  bytes[0] = 0xa0 + ((bytes[0] ?? 0) & 0x3f);
  return bytes.toString('hex').toUpperCase();
}

/** Disks are numbered from 1. A shard that has no place has this number. */
export const NO_DISK: DiskNumber = 0;

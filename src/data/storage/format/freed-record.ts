/**
 * Frees the space of one record. If the file system can punch holes, the record becomes a hole. Other file systems
 * (NTFS, exFAT, NFS before 4.2) free only entire files, so the record would remain and its segment would never appear
 * empty. There, the record's header is overwritten with a marker that holds the freed length, and scans skip that
 * length. A delete thus writes one block per record, whatever its size. ../README.md has the layout. freeing.ts and
 * writer.ts write markers; scanner.ts and `StripeIo.scan` read them.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import { SHARD_ALIGN_BYTES } from '../../../base/limits.js';
import type { DiskFile } from '../../disk/device/disk.js';
import { RECORD_HEADER_BYTES } from '../limits.js';
import { headerCrc, segmentIdentity } from './record.js';
import type { SegmentHeader } from './segment-format.js';

const MAGIC = Buffer.from('OSTKFREE', 'latin1');
const VERSION = 1;
const IDENTITY_OFFSET = 16;
const PLACE_OFFSET = 48;
const BYTES_OFFSET = 56;
const CRC_OFFSET = RECORD_HEADER_BYTES - 4;

/** Encodes the marker for `bytes` freed bytes at `offset` in a segment. */
export function encodeFreed({ pool, disk, segment }: SegmentHeader, offset: number, bytes: number): Buffer {
  assert(bytes > 0 && bytes % SHARD_ALIGN_BYTES === 0, () => `${bytes} bytes freed`);
  const block = Buffer.alloc(RECORD_HEADER_BYTES);
  MAGIC.copy(block, 0);
  block.writeUInt16LE(VERSION, 8);
  block.set(segmentIdentity(pool, disk, segment), IDENTITY_OFFSET);
  block.writeBigUInt64LE(BigInt(offset), PLACE_OFFSET);
  block.writeUInt32LE(bytes, BYTES_OFFSET);
  block.writeUInt32LE(headerCrc(block), CRC_OFFSET);
  return block;
}

/** Returns the freed length if the block is a valid marker for this place, and 0 otherwise. */
export function decodeFreedMarker(block: Buffer, offset: number, here: SegmentHeader): number {
  if (block.length !== RECORD_HEADER_BYTES || block.compare(MAGIC, 0, MAGIC.length, 0, MAGIC.length) !== 0) return 0;
  const bytes = block.readUInt32LE(BYTES_OFFSET);
  return bytes > 0 && bytes % SHARD_ALIGN_BYTES === 0 && block.equals(encodeFreed(here, offset, bytes)) ? bytes : 0;
}

/**
 * Frees a record that has no readers. Resolves to false if it was only marked, so that its space returns when the file
 * is deleted.
 * @throws OperatingError
 */
export async function freeRecordSpace(
  file: DiskFile,
  here: SegmentHeader,
  offset: number,
  bytes: number,
): Promise<boolean> {
  if (await file.punch(offset, bytes)) return true;
  await file.write(offset, [encodeFreed(here, offset, bytes)]);
  return false;
}

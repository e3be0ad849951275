/**
 * How the place of a record is given back. Where the file system punches holes, nothing is left. Where it gives back whole files alone (NTFS, exFAT, NFS before 4.2) the
 * record would stay as it is, and its segment never look empty: there a mark is written over its header, which says how much is freed, and whoever walks over the segment
 * steps over that. So a delete writes one block a record, however large it is. README.md has the layout. Used by freeing.ts and writer.ts; scanner.ts and `StripeIo.scan` read the marks.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../../base/assert.js';
import { SHARD_ALIGN_BYTES } from '../../base/limits.js';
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

/** The mark for freed bytes at this place of a segment. */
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

/** How many bytes are freed from this block on, if it is such a mark and belongs here; otherwise 0. */
export function freedBytesAt(block: Buffer, offset: number, here: SegmentHeader): number {
  if (block.length !== RECORD_HEADER_BYTES || block.compare(MAGIC, 0, MAGIC.length, 0, MAGIC.length) !== 0) return 0;
  const bytes = block.readUInt32LE(BYTES_OFFSET);
  return bytes > 0 && bytes % SHARD_ALIGN_BYTES === 0 && block.equals(encodeFreed(here, offset, bytes)) ? bytes : 0;
}

/**
 * Gives the place of a record back, which nobody reads any more. False: its space comes back with the whole file.
 * @throws OperatingError
 */
export async function giveBack(file: DiskFile, here: SegmentHeader, offset: number, bytes: number): Promise<boolean> {
  if (await file.punch(offset, bytes)) return true;
  await file.write(offset, [encodeFreed(here, offset, bytes)]);
  return false;
}

/**
 * Finds the records of a segment file without an index. The walk skips holes and freed markers (freed-record.ts), and
 * crosses zeros in large reads. Blocks that are neither zeros nor a record in its proper place, such as torn writes or
 * damage, are skipped one by one. freeing.ts uses `records`, which fails unless it sees the entire file. inspector.ts
 * uses `items`, which can skip unreadable blocks.
 */
import { Buffer } from 'node:buffer';
import { DecodeError } from '../../../base/data/bytes.js';
import { asOperatingError, type ErrnoName, type OperatingError } from '../../../base/errors.js';
import { KiB, SHARD_ALIGN_BYTES } from '../../../base/limits.js';
import type { DiskFile } from '../../disk/device/disk.js';
import { decodeFreedMarker } from '../format/freed-record.js';
import { decodeRecordHeader, looksLikeRecord, type RecordHeader } from '../format/record.js';
import { SEGMENT_HEADER_BYTES, type SegmentHeader } from '../format/segment-format.js';
import { RECORD_HEADER_BYTES, SCAN_READ_BYTES_MAX } from '../limits.js';

/** First read where records are expected to be small, or nothing is known. */
const READ_BYTES = 64 * KiB;
/** Stray blocks with fewer zeros than this between them form one range, because a damaged record may contain zeros. */
const STRAY_GAP_BYTES = 64 * KiB;
/**
 * So many unreadable blocks in a row are tried one by one; each of them may cost the disk seconds. Then the steps
 * double, up to SCAN_READ_BYTES_MAX.
 */
const UNREADABLE_BLOCKS = 16;
const zeros = Buffer.alloc(SHARD_ALIGN_BYTES);

/** Returns the header in this block, if it is intact and names this place. */
export function decodeRecordBlock(
  block: Buffer,
  offset: number,
  { pool, disk, segment }: SegmentHeader,
): RecordHeader | undefined {
  if (!looksLikeRecord(block)) return undefined;
  try {
    const header = decodeRecordHeader(block);
    const here = header.pool === pool && header.disk === disk && header.segment === segment && header.offset === offset;
    return here ? header : undefined;
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}

/** A range of blocks that belong to no record. */
export interface StrayBytes {
  readonly offset: number;
  readonly bytes: number;
  /** EBADMSG if the blocks were read but are neither zeros nor a record; otherwise the error of the read. */
  readonly code: ErrnoName;
}

/** The part of a segment file that a walk covers. */
export interface WalkBounds {
  /** The offset at which to begin. It must not lie inside a record. */
  readonly from?: number;
  /** The offset at which to stop, unless the file ends earlier. */
  readonly to?: number;
}

export class SegmentWalk {
  /** The end of the last block that is not zeros. It is valid after the walk. */
  contentEnd = SEGMENT_HEADER_BYTES;
  /** Blocks that are neither zeros nor part of a record. */
  strayBlocks = 0;
  recordCount = 0;
  recordBytes = 0;
  /** The file's size. It is valid once the walk has started. */
  sizeBytes = 0;
  readonly #file: DiskFile;
  readonly #expected: SegmentHeader;
  readonly #bounds: WalkBounds;
  #window: Buffer = Buffer.alloc(0);
  #windowOffset = 0;
  #readBytes = READ_BYTES;

  constructor(file: DiskFile, expected: SegmentHeader, bounds: WalkBounds = {}) {
    this.#file = file;
    this.#expected = expected;
    this.#bounds = bounds;
  }

  /**
   * Yields all records in file order.
   * @throws OperatingError if a block cannot be read; the rest of the file is then unknown
   */
  async *records(): AsyncGenerator<RecordHeader, void, undefined> {
    const fail = (error: OperatingError): never => {
      throw error;
    };
    for await (const item of this.items(fail)) {
      if ('shardBytes' in item) yield item;
    }
  }

  /**
   * Yields all records and stray ranges in file order.
   * @param unreadable called when a block cannot be read; it throws to end the walk, or returns to skip the block
   */
  async *items(
    unreadable: (error: OperatingError) => void,
  ): AsyncGenerator<RecordHeader | StrayBytes, void, undefined> {
    this.sizeBytes = await this.#file.size();
    const end = Math.min(this.sizeBytes, this.#bounds.to ?? this.sizeBytes);
    let stray: StrayBytes | undefined;
    let unreadableBlocks = 0;
    let behindZeros = true;
    for (let at = Math.max(SEGMENT_HEADER_BYTES, this.#bounds.from ?? 0); at + SHARD_ALIGN_BYTES <= end;) {
      if (behindZeros && !this.#inWindow(at)) at = await this.#dataFrom(at, unreadable);
      if (at + SHARD_ALIGN_BYTES > end) break;
      const block = await this.#block(at, unreadable);
      if (typeof block === 'object' && block.length < SHARD_ALIGN_BYTES) break;
      behindZeros = typeof block === 'object' && block.equals(zeros);
      if (behindZeros) {
        at += SHARD_ALIGN_BYTES;
        if (stray && at - stray.offset - stray.bytes >= STRAY_GAP_BYTES) {
          yield stray;
          stray = undefined;
        }
        continue;
      }
      const header = typeof block === 'object' ? decodeRecordBlock(block, at, this.#expected) : undefined;
      if (header) {
        if (stray) yield stray;
        stray = undefined;
        const bytes = RECORD_HEADER_BYTES + header.shardBytes;
        at += bytes;
        this.contentEnd = at;
        this.recordCount++;
        this.recordBytes += bytes;
        // What follows a large record is another one, of which the header is all that is wanted.
        this.#readBytes = header.shardBytes > READ_BYTES ? RECORD_HEADER_BYTES : READ_BYTES;
        yield header;
        continue;
      }
      const freedBytes = typeof block === 'object' ? decodeFreedMarker(block, at, this.#expected) : 0;
      if (freedBytes > 0) {
        at += freedBytes;
        this.contentEnd = at;
        continue;
      }
      const code = typeof block === 'string' ? block : 'EBADMSG';
      if (stray && stray.code !== code) {
        yield stray;
        stray = undefined;
      }
      const from: number = stray?.offset ?? at;
      unreadableBlocks = code === 'EBADMSG' ? 0 : unreadableBlocks + 1;
      const step = Math.min(
        SCAN_READ_BYTES_MAX,
        SHARD_ALIGN_BYTES * 2 ** Math.max(0, unreadableBlocks - UNREADABLE_BLOCKS),
      );
      at = Math.min(end, at + step);
      this.contentEnd = at;
      this.strayBlocks++;
      stray = { offset: from, bytes: at - from, code };
    }
    if (stray) yield stray;
  }

  #inWindow(at: number): boolean {
    return at >= this.#windowOffset && at + SHARD_ALIGN_BYTES <= this.#windowOffset + this.#window.length;
  }

  /** The next block that does not lie in a hole. */
  async #dataFrom(at: number, unreadable: (error: OperatingError) => void): Promise<number> {
    try {
      const next = await this.#file.nextData(at);
      return next - (next % SHARD_ALIGN_BYTES);
    } catch (thrown) {
      unreadable(asOperatingError(thrown));
      return at;
    }
  }

  /** One block; shorter at the end of the file. The error's code where it cannot be read. */
  async #block(at: number, unreadable: (error: OperatingError) => void): Promise<Buffer | ErrnoName> {
    const within = at - this.#windowOffset;
    if (this.#inWindow(at)) return this.#window.subarray(within, within + SHARD_ALIGN_BYTES);
    try {
      // Each window without a record makes the next one larger.
      this.#window = await this.#file.read(at, this.#readBytes);
      this.#windowOffset = at;
      this.#readBytes = Math.min(SCAN_READ_BYTES_MAX, this.#readBytes * 4);
      return this.#window.subarray(0, SHARD_ALIGN_BYTES);
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (this.#readBytes === SHARD_ALIGN_BYTES) {
        unreadable(error);
        return error.code;
      }
      // One bad sector fails a whole window: block by block from here, until reads are good again.
      this.#readBytes = SHARD_ALIGN_BYTES;
      return this.#block(at, unreadable);
    }
  }
}

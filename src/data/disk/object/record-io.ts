/**
 * Builds, writes, reads and verifies single shard records on any kind of disk. ../device/stripe.ts describes their
 * layout.
 */
import { Buffer } from 'node:buffer';
import type { LRUCache } from 'lru-cache';
import { asOperatingError, OperatingError, type ErrnoName } from '../../../base/errors.js';
import { FRAME_BYTES, RECORD_PREFIX_BYTES, SHARD_ALIGN_BYTES, KiB } from '../../../base/limits.js';
import { nativeIo } from '../../../base/native/native-io.js';
import { frameTable, type ShardRecord } from '../device/stripe.js';
import type { RecordBuffer, RecordBuffers } from './record-buffers.js';
import { SegmentFile } from './segment-file.js';

/** A read of a record takes the header and the frames in one request if no more than this lies between them. */
const RECORD_GAP_BYTES_MAX = 128 * KiB;
/** A record's header takes one block. */
export const HEADER_BYTES = SHARD_ALIGN_BYTES;
const HEADER_CRC_OFFSET = HEADER_BYTES - 4;

/** Lets the event loop run once enough bytes have been processed since it last did. */
export type YieldAfterBytes = (bytes: number) => Promise<void> | undefined;

/** Returns the number of frames that this many bytes take. */
export const countFrames = (bytes: number): number => Math.ceil(bytes / FRAME_BYTES);

export function recordError({ file }: ShardRecord, code: ErrnoName, why: string): OperatingError {
  const { directory } = file.disk;
  return new OperatingError(code, `a shard record of ${file.path} on disk ${directory} ${why}`, {
    disk: directory,
    path: file.path,
    brief: `a shard record of ${file.path} ${why}`,
  });
}

export function headerDigest(header: Uint8Array, shardBytes: number): number {
  return nativeIo().crc32c(frameTable(header, shardBytes), 0) >>> 0;
}

/** Returns the header for a shard. */
export function buildShardHeader(prefix: Uint8Array, seed: number, shard: Uint8Array): Buffer {
  const header = Buffer.alloc(HEADER_BYTES);
  header.set(prefix);
  nativeIo()
    .frameCrcs(shard, seed >>> 0, 0)
    .forEach((crc, frame) => header.writeUInt32LE(crc, RECORD_PREFIX_BYTES + 4 * frame));
  header.writeUInt32LE(nativeIo().crc32c(header.subarray(0, HEADER_CRC_OFFSET), 0) >>> 0, HEADER_CRC_OFFSET);
  return header;
}

export function shardDigest(seed: number, shard: Uint8Array): number {
  return headerDigest(buildShardHeader(new Uint8Array(), seed, shard), shard.length);
}

/**
 * Computes a record's header, and writes it to the start of `content`.
 * @param content room for the header, and then the shard
 */
export function fillHeader({ prefix, seed }: ShardRecord, content: Buffer): void {
  buildShardHeader(prefix, seed, content.subarray(HEADER_BYTES)).copy(content);
}

/**
 * Resolves with the error, if there is one.
 * @param content the header and the shard. After an error it must never change.
 */
export async function writeRecord(record: ShardRecord, content: Buffer): Promise<OperatingError | undefined> {
  const { file, offset, digest } = record;
  if (digest !== undefined && digest !== headerDigest(content, content.length - HEADER_BYTES)) {
    return new OperatingError('EILSEQ', 'the shard does not match its digest');
  }
  try {
    if (file instanceof SegmentFile) await file.put(offset, content);
    else await file.write(offset, [content]);
    return undefined;
  } catch (thrown) {
    return asOperatingError(thrown, { disk: file.disk.directory });
  }
}

/** What the reads of a pool share. */
export interface ReadMemory {
  readonly buffers: RecordBuffers;
  readonly headers: LRUCache<string, Buffer>;
}

/** Reads frames of one record, each at most once, and hands out only those that it has verified (I6). */
export class RecordReader {
  /** For each frame that was asked for: its bytes, or whether it is still being read or is bad. */
  readonly frames: (Buffer | 'reading' | 'bad' | undefined)[] = [];
  /** The first thing that was found wrong. */
  failure: OperatingError | undefined;
  readonly #shardBytes: number;
  readonly #held: RecordBuffer[] = [];
  #running = 0;

  /** @param allowsCache see `ObjectReadRange` */
  constructor(
    readonly record: ShardRecord,
    shardBytes: number,
    private readonly memory?: ReadMemory,
    private readonly allowsCache = false,
  ) {
    this.#shardBytes = shardBytes;
  }

  /** Reads the whole shard. Resolves with undefined if any of it is bad. */
  whole(): Promise<Buffer | undefined> {
    return this.read(0, countFrames(this.#shardBytes));
  }

  /** Reads the frames from `first` up to `end`. Resolves with their bytes if all are good, and never rejects. */
  async read(first: number, end: number): Promise<Buffer | undefined> {
    for (let frame = first; frame < end; frame++) {
      if (!Buffer.isBuffer(this.frames[frame])) this.frames[frame] = 'reading';
    }
    const from = first * FRAME_BYTES;
    const bytes = Math.min(end * FRAME_BYTES, this.#shardBytes) - from;
    this.#running++;
    try {
      const [header, content] = await this.#request(from, bytes);
      const crcs = content.length === 0 ? [] : nativeIo().frameCrcs(content, this.record.seed >>> 0, first);
      for (let index = 0; index < end - first; index++) {
        const frame = content.subarray(index * FRAME_BYTES, (index + 1) * FRAME_BYTES);
        const complete = frame.length === Math.min(FRAME_BYTES, bytes - index * FRAME_BYTES);
        if (complete && crcs[index] === header.readUInt32LE(RECORD_PREFIX_BYTES + 4 * (first + index))) {
          this.frames[first + index] = frame;
        } else {
          this.#fail(
            complete ? recordError(this.record, 'EBADMSG', 'has a wrong checksum') : this.#missing(),
            first + index,
          );
        }
      }
      return this.failure === undefined ? content : undefined;
    } catch (thrown) {
      const error = asOperatingError(thrown, { disk: this.record.file.disk.directory });
      for (let frame = 0; frame < countFrames(this.#shardBytes); frame++) this.#fail(error, frame);
      return undefined;
    } finally {
      this.#running--;
    }
  }

  /** Returns the memory, unless a read is still in progress. The frames must not be used afterwards. */
  release(): void {
    if (this.#running > 0) return;
    for (const buffer of this.#held.splice(0)) buffer.release();
  }

  /** Reads a range of the shard. Returns it with the verified header. */
  async #request(from: number, bytes: number): Promise<[Buffer, Buffer]> {
    const { file, prefix, digest } = this.record;
    // The prefix names the record's place, and the digest ties the header to the index.
    const isKept = file instanceof SegmentFile && digest !== undefined && bytes < this.#shardBytes;
    const key = isKept ? `${digest} ${Buffer.from(prefix).toString('latin1')}` : undefined;
    const known = key === undefined ? undefined : this.memory?.headers.get(key);
    if (known !== undefined) return [known, await this.#readRange(HEADER_BYTES + from, bytes)];

    const [header, content] = await this.#readWithHeader(from, bytes);
    this.#checkHeader(header);
    if (key !== undefined) this.memory?.headers.set(key, Buffer.from(header));
    return [header, content];
  }

  async #readWithHeader(from: number, bytes: number): Promise<[Buffer, Buffer]> {
    if (from > RECORD_GAP_BYTES_MAX) {
      return Promise.all([this.#readRange(0, HEADER_BYTES), this.#readRange(HEADER_BYTES + from, bytes)]);
    }
    const both = await this.#readRange(0, HEADER_BYTES + from + bytes);
    return [both.subarray(0, HEADER_BYTES), both.subarray(HEADER_BYTES + from)];
  }

  async #readRange(within: number, bytes: number): Promise<Buffer> {
    const { file, offset } = this.record;
    if (!(file instanceof SegmentFile)) return file.read(offset + within, bytes);
    const buffer = this.memory?.buffers.take(bytes);
    const range = { offset: within, bytes, into: buffer?.bytes, allowsCache: this.allowsCache };
    const content = await file.readObject(offset, range);
    if (buffer !== undefined) this.#held.push(buffer);
    return content;
  }

  #checkHeader(header: Buffer): void {
    const { prefix, digest } = this.record;
    if (header.length < HEADER_BYTES) throw this.#missing();
    const intact =
      header.readUInt32LE(HEADER_CRC_OFFSET) === nativeIo().crc32c(header.subarray(0, HEADER_CRC_OFFSET), 0) >>> 0;
    const expected = digest === undefined || digest === headerDigest(header, this.#shardBytes);
    if (!intact || !expected || !header.subarray(0, RECORD_PREFIX_BYTES).equals(prefix)) {
      throw recordError(this.record, 'EBADMSG', 'has a wrong checksum or identity');
    }
  }

  #missing(): OperatingError {
    return recordError(this.record, 'ENODATA', 'is missing or incomplete');
  }

  #fail(error: OperatingError, frame: number): void {
    if (this.failure === undefined && (error.code === 'EBADMSG' || error.code === 'ENODATA')) {
      this.record.file.disk.health.checksumErrors++;
    }
    this.failure ??= error;
    if (!Buffer.isBuffer(this.frames[frame])) this.frames[frame] = 'bad';
  }
}

/** The writes to one file that a mount will send as one change. Their bytes lie in one buffer, in order of arrival. */
import { Buffer } from 'node:buffer';
import type { Time } from '../../../base/async/clock.js';
import type { BufferPool } from '../../../base/data/buffers.js';
import { KiB } from '../../../base/limits.js';
import type { OpenHandle } from '../../../engine/namespace/api/namespace.js';
import type { SentCaller } from '../protocol.js';

/** The separate ranges of one batch. One transaction can write them all. */
const BATCH_RANGES_MAX = 256;
/** A longer batch takes a buffer of the pool. */
const OWN_BUFFER_BYTES_MAX = 256 * KiB;
const NO_BYTES = Buffer.alloc(0);

/** A write, or without bytes and with `empties` a truncation to zero. */
export interface FileWrite {
  readonly handle: OpenHandle;
  readonly offset: number;
  readonly data: Uint8Array;
  readonly appends: boolean;
  readonly empties: boolean;
  readonly caller: SentCaller;
  /** The number of the kernel's request. */
  readonly request: number | undefined;
  /** This becomes the file's mtime and ctime. */
  readonly time: Time;
}

export class Batch {
  /** The latest write. Its file is open until the batch has been sent. */
  last: Omit<FileWrite, 'data'>;
  readonly empties: boolean;
  bytes = 0;
  /** An earlier batch has failed, so this one must not be sent. */
  isDropped = false;
  readonly #ranges: { readonly offset: number; bytes: number }[] = [];
  #buffer: Buffer = NO_BYTES;

  /** @param pool has buffers for the largest batch */
  constructor(
    readonly id: string,
    first: FileWrite,
    private readonly pool: BufferPool,
  ) {
    this.last = first;
    this.empties = first.empties;
  }

  get ranges(): { readonly offset: number; readonly data: Buffer }[] {
    let at = 0;
    return this.#ranges.map(({ offset, bytes }) => {
      at += bytes;
      return { offset, data: this.#buffer.subarray(at - bytes, at) };
    });
  }

  /** Returns true if a write can join. Whether it clears set-id bits depends on its user. */
  takes({ data, appends, empties, caller }: FileWrite, bytesMax: number): boolean {
    if (empties || caller.uid !== this.last.caller.uid) return false;
    const fits = this.bytes + data.length <= bytesMax && this.#ranges.length < BATCH_RANGES_MAX;
    return this.bytes === 0 || (fits && appends === this.last.appends);
  }

  /** Copies the bytes. */
  add({ data, ...write }: FileWrite): void {
    this.last = write;
    if (data.length === 0) return;
    this.#reserve(this.bytes + data.length);
    this.#buffer.set(data, this.bytes);
    this.bytes += data.length;
    const range = this.#ranges.at(-1);
    const continues = range !== undefined && (write.appends || range.offset + range.bytes === write.offset);
    if (continues) range.bytes += data.length;
    else this.#ranges.push({ offset: write.offset, bytes: data.length });
  }

  /** Returns the size that this batch gives a file. */
  sizeAfter(size: number): number {
    const kept = this.empties ? 0 : size;
    if (this.last.appends) return kept + this.bytes;
    return Math.max(kept, ...this.#ranges.map(({ offset, bytes }) => offset + bytes));
  }

  /** Returns the memory. No range may be in use. */
  close(): void {
    if (this.#buffer.length > OWN_BUFFER_BYTES_MAX) this.pool.give(this.#buffer);
    this.#buffer = NO_BYTES;
  }

  #reserve(bytes: number): void {
    if (bytes <= this.#buffer.length) return;
    const ownBytes = Math.min(OWN_BUFFER_BYTES_MAX, Math.max(bytes, 4 * this.#buffer.length));
    const larger = bytes > OWN_BUFFER_BYTES_MAX ? this.pool.take() : Buffer.allocUnsafe(ownBytes);
    this.#buffer.copy(larger, 0, 0, this.bytes);
    this.#buffer = larger;
  }
}

/**
 * The event loop's side of one native MD5 thread. All streams of the thread copy their data into one ring buffer, which
 * the thread hashes in batches. No stream owns a part of the ring, so a slow client cannot delay the others.
 *
 * A batch is sent at the end of an event-loop tick, and a stream that has used its share of the batch waits for that. A
 * batch therefore holds similar amounts of all busy streams, which the thread can hash at once.
 */
import { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import type { Clock } from '../../../base/async/clock.js';
import type { BufferPool } from '../../../base/data/buffers.js';
import { KiB } from '../../../base/limits.js';
import { MD5_STATE_BYTES, type NativeMd5 } from '../../../base/native/native-md5.js';
import { S3Error } from '../protocol/errors.js';
import { HASH_RING_BYTES, HASH_SHARE_BYTES_MAX } from '../protocol/limits.js';

/** An MD5 thread is woken for this much data, or at the end of a body. */
const HASH_BATCH_BYTES = 256 * KiB;
/** Each step takes at least this much of the ring, which bounds the number of steps in progress too. */
const HASH_STEP_BYTES_MIN = 512;

/** The MD5 of one stream of bytes. The caller makes one call at a time, and calls `close` in any case. */
export interface Md5Stream {
  /** The data is copied by the time the result resolves. */
  update(data: Uint8Array): Promise<void> | undefined;
  finish(): Promise<string>;
  close(): void;
}

export interface Md5ThreadOptions {
  readonly native: NativeMd5;
  readonly clock: Pick<Clock, 'yield'>;
  /** Holds buffers of HASH_RING_BYTES. */
  readonly rings: BufferPool;
}

interface Stream {
  readonly state: Uint8Array;
  /** The bytes in the batch that has not been sent. */
  unsentBytes: number;
  /** Ends when the thread has hashed all that was sent. */
  hashed: Promise<void>;
  failure?: S3Error;
}

interface Step {
  readonly stream: Stream;
  readonly at: number;
  bytes: number;
}

export class Md5Thread {
  readonly #streams = new Set<Stream>();
  /** The thread has a ring only while that holds data. */
  #ring: Buffer | undefined;
  /** Positions in the endless sequence of bytes that passes through the ring: freed ≤ sent ≤ filled. */
  #freed = 0;
  #sent = 0;
  #filled = 0;
  #steps: Step[] = [];
  /** Ends when the batch has been sent, if that is planned. */
  #sending: Promise<void> | undefined;
  /** For each batch that was sent and is not hashed yet, in order, a promise that ends when it is. */
  readonly #batches: Promise<void>[] = [];

  constructor(
    private readonly options: Md5ThreadOptions,
    private readonly number: number,
  ) {}

  get streams(): number {
    return this.#streams.size;
  }

  open(): Md5Stream {
    const { native } = this.options;
    const stream: Stream = { state: Buffer.alloc(MD5_STATE_BYTES), unsentBytes: 0, hashed: Promise.resolve() };
    native.startMd5(stream.state);
    this.#streams.add(stream);
    return {
      update: (data) => {
        const copied = this.#copy(stream, data);
        return copied === data.length ? undefined : this.#copyRest(stream, data.subarray(copied));
      },
      finish: async () => {
        if (stream.unsentBytes > 0) await this.#sendSoon();
        await stream.hashed;
        if (stream.failure !== undefined) throw stream.failure;
        const digest = Buffer.alloc(16);
        native.finishMd5(stream.state, digest);
        return digest.toString('hex');
      },
      close: () => {
        const wasOpen = this.#streams.delete(stream);
        if (wasOpen && stream.unsentBytes > 0) void this.#sendSoon();
      },
    };
  }

  get #roomBytes(): number {
    return this.#freed + HASH_RING_BYTES - this.#filled;
  }

  /** Copies as much as is allowed now, and returns the number of bytes. */
  #copy(stream: Stream, data: Uint8Array): number {
    const shareBytes = Math.min(HASH_SHARE_BYTES_MAX, HASH_RING_BYTES / 2 / this.#streams.size);
    if (data.length === 0 || this.#roomBytes === 0 || stream.unsentBytes >= shareBytes) return 0;
    const at = this.#filled % HASH_RING_BYTES;
    const bytes = Math.min(data.length, this.#roomBytes, HASH_RING_BYTES - at, HASH_SHARE_BYTES_MAX);
    this.#ring ??= this.options.rings.take();
    this.#ring.set(bytes === data.length ? data : data.subarray(0, bytes), at);
    const last = this.#steps.at(-1);
    if (last?.stream === stream && last.at + last.bytes === at) last.bytes += bytes;
    else this.#steps.push({ stream, at, bytes });
    stream.unsentBytes += bytes;
    this.#filled += Math.ceil(bytes / HASH_STEP_BYTES_MIN) * HASH_STEP_BYTES_MIN;
    if (this.#filled - this.#sent >= HASH_BATCH_BYTES) void this.#sendSoon();
    return bytes;
  }

  async #copyRest(stream: Stream, data: Uint8Array): Promise<void> {
    for (let done = 0; done < data.length;) {
      const bytes = this.#copy(stream, data.subarray(done));
      done += bytes;
      if (bytes === 0) await ((this.#roomBytes === 0 ? this.#batches[0] : undefined) ?? this.#sendSoon());
    }
  }

  #sendSoon(): Promise<void> {
    this.#sending ??= this.options.clock.yield().then(() => this.#send());
    return this.#sending;
  }

  #send(): void {
    const steps = this.#steps;
    const ring = must(this.#ring, 'a batch has data');
    const end = this.#filled;
    this.#steps = [];
    this.#sent = end;
    this.#sending = undefined;
    const states = steps.map(({ stream }) => stream.state);
    const pieces = steps.map(({ at, bytes }) => ring.subarray(at, at + bytes));
    const hashing = this.options.native.updateMd5(this.number, states, pieces);
    const hashed = Promise.all([hashing, this.#batches.at(-1)]).then(([status]) => {
      void this.#batches.shift();
      if (status < 0) {
        for (const { stream } of steps) stream.failure ??= failure(status);
      }
      this.#freed = end;
      if (end < this.#filled) return;
      // Starting again at the front keeps the used part of the ring small enough for the processor's cache.
      this.#filled = 0;
      this.#sent = 0;
      this.#freed = 0;
      this.#ring = undefined;
      this.options.rings.give(ring);
    });
    this.#batches.push(hashed);
    for (const { stream } of steps) {
      stream.unsentBytes = 0;
      stream.hashed = hashed;
    }
  }
}

function failure(status: number): S3Error {
  return new S3Error('InternalError', undefined, { cause: new Error(`a hashing thread failed with errno ${-status}`) });
}

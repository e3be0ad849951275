/**
 * Computes the digests of bodies. MD5 is the slowest, so native threads compute it for large bodies. The event loop
 * computes the others meanwhile, so that a single body uses two processors.
 */
import { availableParallelism } from 'node:os';
import { must } from '../../../base/assert.js';
import type { Clock } from '../../../base/async/clock.js';
import { BufferPool } from '../../../base/data/buffers.js';
import { KiB } from '../../../base/limits.js';
import { nativeIo } from '../../../base/native/native-io.js';
import { MD5_THREADS, type NativeMd5 } from '../../../base/native/native-md5.js';
import type { ChecksumAlgorithm, Digests, Hashing } from '../api/exchange.js';
import { HASH_RING_BYTES, HASH_SHARE_BYTES_MAX } from '../protocol/limits.js';
import { DigestSet, hexToBase64, prepare, type DigestPlan, type DigestValues } from './digest-set.js';
import { Md5Thread, type Md5Stream } from './md5-thread.js';

/** The MD5 of a body up to this size is computed on the event loop, which takes less than half a millisecond. */
const HASH_INLINE_BYTES_MAX = 128 * KiB;

/** The digests of one stream of bytes. The caller makes one call at a time, and calls `close` in any case. */
export interface HashStream {
  /** The data is copied or hashed by the time the result resolves. */
  update(data: Uint8Array): Promise<void> | undefined;
  /** Ends a chunk, and returns its SHA-256. */
  endChunk(): string;
  finish(): Promise<DigestValues> | DigestValues;
  close(): void;
}

class Stream implements HashStream {
  /** @param md5 computes the MD5, unless `digests` does */
  constructor(
    private readonly digests: DigestSet,
    private readonly md5?: Md5Stream,
  ) {}

  update(data: Uint8Array): Promise<void> | undefined {
    if (data.length > HASH_SHARE_BYTES_MAX) return this.#updateInSlices(data);
    this.digests.update(data);
    return this.md5?.update(data);
  }

  async #updateInSlices(data: Uint8Array): Promise<void> {
    for (let at = 0; at < data.length; at += HASH_SHARE_BYTES_MAX) {
      await this.update(data.subarray(at, at + HASH_SHARE_BYTES_MAX));
    }
  }

  endChunk(): string {
    return this.digests.endChunk();
  }

  finish(): Promise<DigestValues> | DigestValues {
    const values = this.digests.finish();
    return this.md5?.finish().then((MD5) => ({ ...values, MD5 })) ?? values;
  }

  close(): void {
    this.md5?.close();
  }
}

export function buildDigests(bytes: number, values: DigestValues, algorithm: ChecksumAlgorithm | undefined): Digests {
  return {
    bytes,
    md5: must(values.MD5, 'MD5 is always planned'),
    checksum: algorithm && { algorithm, value: hexToBase64(values[algorithm]) },
  };
}

export class Hasher implements Hashing {
  readonly #rings: BufferPool;
  /** The threads that compute MD5. They are made for the first large stream. */
  #threads: readonly Md5Thread[] | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly native: () => NativeMd5 = nativeIo,
  ) {
    this.#rings = new BufferPool(HASH_RING_BYTES, { keepMax: MD5_THREADS, resting: { keepMax: 0, clock } });
  }

  /** @param bytes the length of the stream, if it is known; the caller must not exceed it */
  async open(plan: DigestPlan, bytes: number | undefined): Promise<HashStream> {
    await prepare(plan);
    if ((bytes ?? Infinity) <= HASH_INLINE_BYTES_MAX || !plan.algorithms.includes('MD5')) {
      return new Stream(new DigestSet(plan));
    }
    const others = new DigestSet({ ...plan, algorithms: plan.algorithms.filter((algorithm) => algorithm !== 'MD5') });
    this.#threads ??= this.#makeThreads();
    return new Stream(
      others,
      this.#threads.reduce((least, thread) => (thread.streams < least.streams ? thread : least)).open(),
    );
  }

  async digest(content: AsyncIterable<Uint8Array>, algorithm: ChecksumAlgorithm | undefined): Promise<Digests> {
    const stream = await this.open(
      { algorithms: algorithm === undefined ? ['MD5'] : ['MD5', algorithm], chunks: false },
      undefined,
    );
    try {
      let bytes = 0;
      for await (const piece of content) {
        bytes += piece.length;
        await stream.update(piece);
      }
      return buildDigests(bytes, await stream.finish(), algorithm);
    } finally {
      stream.close();
    }
  }

  /** Releases the memory that is not in use. */
  close(): void {
    this.#rings.close();
  }

  #makeThreads(): Md5Thread[] {
    const options = { native: this.native(), clock: this.clock, rings: this.#rings };
    // The lanes of one thread hash more than an event loop can receive, and cost the less the more of them are in use.
    const length = options.native.md5HasLanes() ? 1 : Math.min(availableParallelism(), MD5_THREADS);
    return Array.from({ length }, (_, number) => new Md5Thread(options, number));
  }
}

/** Hashes small streams on the event loop, and large ones in threads that start on demand and end when they are idle. */
import { availableParallelism } from 'node:os';
import { must } from '../../../base/assert.js';
import type { Cancel, Clock } from '../../../base/async/clock.js';
import type { ChecksumAlgorithm, Digests, Hashing } from '../api/exchange.js';
import { HASH_INLINE_BYTES_MAX, HASH_THREADS_MAX, HASH_THREAD_IDLE_MS } from '../protocol/limits.js';
import { DigestSet, hexToBase64, prepare, type DigestPlan, type DigestValues } from './digest-set.js';
import { HashThread, type HashStream } from './hash-thread.js';

class InlineStream implements HashStream {
  constructor(private readonly digests: DigestSet) {}

  update(data: Uint8Array): undefined {
    this.digests.update(data);
  }

  endChunk(take: (sha256: string) => void): undefined {
    take(this.digests.endChunk());
  }

  finish(): DigestValues {
    return this.digests.finish();
  }

  close(): void {}
}

export function digestsOf(bytes: number, values: DigestValues, algorithm: ChecksumAlgorithm | undefined): Digests {
  return {
    bytes,
    md5: must(values.MD5, 'MD5 is always planned'),
    checksum: algorithm && { algorithm, value: hexToBase64(values[algorithm]) },
  };
}

export class Hasher implements Hashing {
  #threads: HashThread[] = [];
  readonly #threadsMax = Math.min(availableParallelism(), HASH_THREADS_MAX);
  #cancelRetirement: Cancel | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly script = new URL('./hash-worker.js', import.meta.url),
  ) {}

  /** @param bytes the length of the stream, if it is known; the caller must not exceed it */
  async open(plan: DigestPlan, bytes: number | undefined): Promise<HashStream> {
    if (bytes === undefined || bytes > HASH_INLINE_BYTES_MAX) return this.#leastBusy().open(plan);
    await prepare(plan);
    return new InlineStream(new DigestSet(plan));
  }

  async digest(content: AsyncIterable<Uint8Array>, algorithm: ChecksumAlgorithm | undefined): Promise<Digests> {
    const stream = await this.open({ algorithms: algorithm === undefined ? ['MD5'] : ['MD5', algorithm], chunks: false }, undefined);
    try {
      let bytes = 0;
      for await (const piece of content) {
        bytes += piece.length;
        await stream.update(piece);
      }
      return digestsOf(bytes, await stream.finish(), algorithm);
    } finally {
      stream.close();
    }
  }

  /** Ends the threads. Their streams fail. */
  async close(): Promise<void> {
    this.#cancelRetirement?.();
    await Promise.all(this.#threads.splice(0).map((thread) => thread.close()));
  }

  #leastBusy(): HashThread {
    this.#threads = this.#threads.filter((thread) => !thread.failed).sort((a, b) => a.streams - b.streams);
    const [least] = this.#threads;
    if (least !== undefined && (least.streams === 0 || this.#threads.length >= this.#threadsMax)) return least;
    const thread = new HashThread(this.script, () => this.#retireLater());
    this.#threads.push(thread);
    return thread;
  }

  #retireLater(): void {
    this.#cancelRetirement?.();
    this.#cancelRetirement = this.clock.after(HASH_THREAD_IDLE_MS, () => {
      for (const thread of this.#threads) if (thread.streams === 0) void thread.close();
    });
  }
}

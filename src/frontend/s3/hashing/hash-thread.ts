/**
 * The event loop's side of one hashing thread. All streams of the thread copy their data into one ring buffer in shared memory. No stream
 * owns a part of the ring, so a slow client cannot delay the others.
 */
import { Buffer } from 'node:buffer';
import { Worker } from 'node:worker_threads';
import { must } from '../../../base/assert.js';
import { S3Error } from '../protocol/errors.js';
import { HASH_BATCH_BYTES, HASH_RING_BYTES, HASH_STEP_BYTES_MIN } from '../protocol/limits.js';
import type { DigestPlan, DigestValues } from './digest-set.js';
import type { Result, Step } from './messages.js';

/** The digests of one stream of bytes. The caller makes one call at a time, and calls `close` in any case. */
export interface HashStream {
  /** The data is copied or hashed by the time the result resolves. */
  update(data: Uint8Array): Promise<void> | undefined;
  /** Ends a chunk. `take` gets its SHA-256, in the order of the chunks and before `finish` resolves. It must not throw. */
  endChunk(take: (sha256: string) => void): Promise<void> | undefined;
  finish(): Promise<DigestValues> | DigestValues;
  close(): void;
}

interface Listener {
  readonly chunks: ((sha256: string) => void)[];
  values?: DigestValues;
}

const HEAP_MIB = { maxYoungGenerationSizeMb: 2, maxOldGenerationSizeMb: 32 };

export class HashThread {
  readonly #ring = Buffer.from(new SharedArrayBuffer(HASH_RING_BYTES));
  readonly #worker: Worker;
  readonly #listeners = new Map<number, Listener>();
  #nextStream = 0;
  /** Positions in the endless sequence of bytes that passes through the ring: freed ≤ sent ≤ filled. */
  #freed = 0;
  #sent = 0;
  #filled = 0;
  /** The end of each batch that the thread has not answered. */
  readonly #batchEnds: number[] = [];
  #steps: Step[] = [];
  #waiting: (() => void)[] = [];
  #failure: S3Error | undefined;

  /** @param onIdle is called whenever the last stream has been closed */
  constructor(
    script: URL,
    private readonly onIdle: () => void,
  ) {
    // The process's own flags are not passed on, since some of them are for its main module.
    this.#worker = new Worker(script, { name: 'ostraka-hash', workerData: this.#ring.buffer, resourceLimits: HEAP_MIB, execArgv: [] });
    this.#worker.on('message', (results: Result[]) => this.#take(results));
    this.#worker.on('error', (error) => this.#fail(error.message));
    this.#worker.on('exit', () => this.#fail('it has ended'));
  }

  get streams(): number {
    return this.#listeners.size;
  }

  get failed(): boolean {
    return this.#failure !== undefined;
  }

  open(plan: DigestPlan): HashStream {
    const stream = this.#nextStream++;
    const listener: Listener = { chunks: [] };
    let finishing = false;
    this.#listeners.set(stream, listener);
    this.#steps.push({ kind: 'start', stream, plan });
    return {
      update: async (data) => {
        for (let done = 0; done < data.length;) {
          while (this.#full()) await this.#answer();
          const at = this.#filled % HASH_RING_BYTES;
          const bytes = Math.min(data.length - done, this.#freed + HASH_RING_BYTES - this.#filled, HASH_RING_BYTES - at);
          // `fill` uses memcpy. `set` copies into shared memory with atomic accesses, which is several times slower.
          this.#ring.fill(data.subarray(done, done + bytes), at, at + bytes);
          done += bytes;
          this.#add({ kind: 'data', stream, at, bytes }, bytes);
        }
      },
      endChunk: async (take) => {
        while (this.#full()) await this.#answer();
        listener.chunks.push(take);
        this.#add({ kind: 'chunk', stream }, 1);
      },
      finish: async () => {
        finishing = true;
        this.#steps.push({ kind: 'finish', stream });
        this.#send();
        while (listener.values === undefined) await this.#answer();
        return listener.values;
      },
      close: () => {
        if (!this.#listeners.delete(stream)) return;
        if (!finishing) {
          this.#steps.push({ kind: 'cancel', stream });
          this.#send();
        }
        if (this.#listeners.size === 0) this.onIdle();
      },
    };
  }

  async close(): Promise<void> {
    this.#fail('it was closed');
    await this.#worker.terminate();
  }

  #full(): boolean {
    return this.#filled - this.#freed === HASH_RING_BYTES || this.#failure !== undefined;
  }

  #add(step: Step, bytes: number): void {
    this.#steps.push(step);
    this.#filled += Math.ceil(bytes / HASH_STEP_BYTES_MIN) * HASH_STEP_BYTES_MIN;
    if (this.#filled - this.#sent >= HASH_BATCH_BYTES) this.#send();
  }

  #send(): void {
    this.#worker.postMessage(this.#steps);
    this.#steps = [];
    this.#sent = this.#filled;
    this.#batchEnds.push(this.#sent);
  }

  /** Waits for the thread's next answer. A batch is smaller than the ring, so one is on its way whenever the ring is full. */
  async #answer(): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    await new Promise<void>((wake) => this.#waiting.push(wake));
  }

  #take(results: readonly Result[]): void {
    this.#freed = must(this.#batchEnds.shift(), 'each answer is for a batch');
    for (const result of results) {
      const listener = this.#listeners.get(result.stream);
      if (listener === undefined) continue;
      if ('chunk' in result) listener.chunks.shift()?.(result.chunk);
      else listener.values = result.values;
    }
    this.#wake();
  }

  #fail(reason: string): void {
    this.#failure ??= new S3Error('InternalError', undefined, { cause: new Error(`a hashing thread failed: ${reason}`) });
    this.#wake();
  }

  #wake(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const wake of waiting) wake();
  }
}

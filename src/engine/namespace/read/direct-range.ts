/**
 * Reads a range of an object into its caller's buffers, past the read cache. The caller reads ahead by filling several
 * buffers at a time, and should make each as large as a blob, so that all disks work at once and a missing shard costs
 * no further read.
 */
import { allEnded } from '../../../base/async/in-parallel.js';
import { Mutex } from '../../../base/async/mutex.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import type { Pins } from '../../../base/data/pins.js';
import { allSettled, asOperatingError, OperatingError } from '../../../base/errors.js';
import { sliceExtent, type Extent } from '../../../metadata/index/schema/extent-row.js';
import type { ObjectRange } from '../api/object-store.js';

/** The reads that one range of an object has in flight when it bypasses the cache. Each may be a whole blob. */
const DIRECT_READS_MAX = 8;

/** Finds, pins and reads the extents of an object. */
export interface RangeSource {
  readonly pins: Pins;
  /**
   * Adds the extents from `start` on to `extents`, and pins their blobs. Returns the offset up to which the list is
   * complete.
   */
  pin(extents: Extent[], start: number, end: number): Promise<number>;
  /** Reads from a pinned blob. */
  load(extent: Extent & { kind: 'blob' }, into: Uint8Array): Promise<void>;
}

export class DirectRange implements ObjectRange {
  readonly #planning = new Mutex();
  readonly #loading = new Semaphore(DIRECT_READS_MAX);
  /** The extents from `#at` to `#reached`, whose blobs are pinned. The first may begin earlier. */
  readonly #extents: Extent[] = [];
  #at: number;
  #reached: number;
  #failure: OperatingError | undefined;

  constructor(
    private readonly source: RangeSource,
    start: number,
    private readonly end: number,
  ) {
    this.#reached = start;
    this.#at = start;
  }

  async fill(target: Uint8Array): Promise<void> {
    const loads: Promise<void>[] = [];
    const planned = this.#planning.enqueue(() => this.#plan(target, loads));
    // Nothing may write to the target after a failure is reported.
    await allSettled([planned]);
    await allEnded([planned, ...loads]);
  }

  close(): Promise<void> {
    return this.#planning.enqueue(() => {
      this.#failure ??= new OperatingError('EBADF', 'the range is closed');
      for (const extent of this.#extents.splice(0)) this.#unpin(extent);
    });
  }

  /** Starts the reads for the next bytes. Their failures are left to `fill`. */
  async #plan(target: Uint8Array, loads: Promise<void>[]): Promise<void> {
    const start = this.#at;
    const stop = this.#at + target.length;
    if (this.#failure !== undefined) throw this.#failure;
    if (stop > this.end) throw new OperatingError('EINVAL', 'the buffer reaches beyond the range');
    while (this.#at < stop) {
      if (this.#at === this.#reached) await this.#pinMore();
      const at = this.#at;
      const extent = this.#extents[0];
      if (extent === undefined || extent.offset > at) {
        this.#at = Math.min(extent?.offset ?? this.#reached, stop);
        target.fill(0, at - start, this.#at - start);
        continue;
      }
      const extentEnd = extent.offset + extent.bytes;
      this.#at = Math.min(extentEnd, stop);
      const part = sliceExtent(extent, at, this.#at);
      const into = target.subarray(at - start, this.#at - start);
      if (part.kind === 'inline') into.set(part.data);
      else loads.push(this.#load(part, into));
      if (this.#at === extentEnd) {
        const finished = this.#extents.shift();
        this.#unpin(finished);
      }
    }
  }

  async #pinMore(): Promise<void> {
    try {
      this.#reached = await this.source.pin(this.#extents, this.#at, this.end);
    } catch (thrown) {
      this.#failure = asOperatingError(thrown);
      throw this.#failure;
    }
  }

  #load(part: Extent & { kind: 'blob' }, into: Uint8Array): Promise<void> {
    const { source } = this;
    source.pins.pin(part.blob);
    const load = this.#loading.run(() => source.load(part, into)).finally(() => source.pins.unpin(part.blob));
    // Planning may go on for some ticks before `fill` awaits this.
    void allSettled([load]);
    return load;
  }

  #unpin(extent: Extent | undefined): void {
    if (extent?.kind === 'blob') this.source.pins.unpin(extent.blob);
  }
}

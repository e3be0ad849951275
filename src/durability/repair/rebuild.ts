/**
 * Makes shards of one blob anew in another place and swaps the blob's location in one transaction; the old places are queued for the collector, which gives
 * them back when the swap is durable and nobody reads there (I5). The step that heal, drain and rebalance repeat; and a few of them at a time.
 */
import type { Clock } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { allSettled, asOperatingError, crashOnBug } from '../../base/errors.js';
import type { Location } from '../../base/data/location.js';
import type { PoolNamespace } from '../../namespace/pool-namespace.js';
import { replacedShards, samePlaces } from '../../storage/format/location-codec.js';
import { recordBytesOf } from '../../storage/format/record.js';
import type { RebuildOptions, Storage, StoredBlob } from '../../storage/api/storage.js';
import type { Pace } from '../jobs/pace.js';
import { PACE_SLEEP_MS, REBUILT_UNSYNCED_BYTES_MAX, REBUILDS_IN_FLIGHT_MAX } from '../limits.js';

export interface RebuilderOptions {
  readonly namespace: Pick<PoolNamespace, 'metadataStore' | 'moved' | 'pins'>;
  readonly storage: Storage;
  readonly clock: Clock;
}

/** What became of one blob. */
export interface Rebuilt {
  /** Shards that are still where they were, or nowhere. */
  readonly missing: readonly number[];
  /** Shards that have another place now. */
  readonly moved: readonly number[];
  readonly location: Location;
  /** Bytes of records written. */
  readonly bytes: number;
}

export class Rebuilder {
  readonly #options: RebuilderOptions;
  /** Under way; its failure is for whoever comes next. */
  #flush: Promise<unknown> | undefined;
  #failure: unknown;

  constructor(options: RebuilderOptions) {
    this.#options = options;
  }

  /**
   * @returns undefined when the blob went meanwhile, or something else moved shards of it: look again
   * @throws OperatingError as `Storage.rebuild`
   */
  async rebuild(location: Location, shards: readonly number[], options?: RebuildOptions): Promise<Rebuilt | undefined> {
    const { namespace, storage } = this.#options;
    const now = await this.#write(location, shards, options);
    if (now === undefined) return undefined;
    const fresh = replacedShards(now.location, location);
    let taken: boolean;
    try {
      taken = await namespace.moved(location, now);
    } catch (error) {
      // Whether a row names what was just written nobody knows: the next start finds out.
      storage.leave();
      throw error;
    }
    if (!taken) {
      // What was just written is nobody's.
      await storage.discard(fresh);
      return undefined;
    }
    const moved = fresh.shards.flatMap(({ disk }, shard) => (disk === 0 ? [] : [shard]));
    await this.#boundUnsynced();
    return { missing: now.missing, moved, location: now.location, bytes: moved.length * recordBytesOf(location.bytes, location.k) };
  }

  /** Nothing of the blob is given back while it waits for its turn and is read: that would look like damage on all of its disks. */
  async #write(location: Location, shards: readonly number[], options?: RebuildOptions): Promise<StoredBlob | undefined> {
    const { namespace, storage } = this.#options;
    const { metadataStore, pins } = namespace;
    pins.pin(location.blob);
    try {
      const now = await metadataStore.locations.find(location.blob);
      return now !== undefined && samePlaces(now, location) ? await storage.rebuild(location, shards, options) : undefined;
    } finally {
      pins.unpin(location.blob);
    }
  }

  /** Begins a flush where much is unsynced, and waits only where the one before has not ended. @throws what a flush said */
  async #boundUnsynced(): Promise<void> {
    const { namespace, storage } = this.#options;
    while (storage.unsyncedBytes > REBUILT_UNSYNCED_BYTES_MAX) {
      if (this.#flush === undefined) {
        this.#flush = namespace.metadataStore.index
          .durable()
          .catch((error: unknown) => {
            crashOnBug(error);
            return (this.#failure = error);
          })
          .finally(() => (this.#flush = undefined));
        break;
      }
      await this.#flush;
    }
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure !== undefined) throw asOperatingError(failure);
  }

  /**
   * Works tasks off, several at a time while nobody uses the pool, one at its pace while somebody does. The first error ends it, after the others under way have
   * ended.
   * @param between `urgent`: gives way to nobody
   * @param work resolves with the bytes that it moved
   */
  async each<T>(
    tasks: AsyncIterable<T>,
    pace: Pace,
    between: { wanted: () => boolean; bytesPerSecond?: () => number | undefined; urgent?: boolean },
    work: (task: T) => Promise<number>,
  ): Promise<void> {
    const { clock } = this.#options;
    const source = tasks[Symbol.asyncIterator]();
    // A generator gives one at a time; the others wait for it.
    const taking = new Mutex();
    let ended = false;
    const next = (): Promise<IteratorResult<T, unknown>> =>
      taking.enqueue(() => (ended ? { done: true as const, value: undefined } : source.next()));
    const worker = async (_: unknown, index: number): Promise<void> => {
      try {
        for (;;) {
          // The first one alone goes on: others would only stand in line with those who use the pool.
          while (index > 0 && between.urgent !== true && pace.used && !ended) await clock.sleep(PACE_SLEEP_MS);
          const got = await next();
          if (got.done === true) break;
          const beginMs = clock.monotonicMs();
          const bytes = await work(got.value);
          const stepMs = between.urgent === true ? 0 : clock.monotonicMs() - beginMs;
          await pace.after(stepMs, bytes, between.wanted, between.bytesPerSecond);
          await clock.yield();
        }
      } finally {
        ended = true;
      }
    };
    const outcomes = await allSettled(Array.from({ length: REBUILDS_IN_FLIGHT_MAX }, worker));
    await source.return?.();
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  }
}

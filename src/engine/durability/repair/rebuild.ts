/**
 * The step that heal, drain, rebalance and compaction repeat: write some shards of a blob to new places, and swap the
 * blob's location in one transaction. The collector frees the old places once the swap is durable and no reader uses
 * them (I5).
 *
 * If another move changed the blob meanwhile, the swap is refused and the new records are discarded, because the two
 * moves may have chosen the same disk or too many disks of one zone. The same happens if a new disk failed and its
 * shard moved again before the swap.
 *
 * Shard data stays in native code: one call reads and verifies k records, computes the missing shards and writes them.
 * If fewer than k records are intact, the intact frames of the others are used.
 */
import { MiB } from '../../../base/limits.js';
import { WeakerCopy } from '../../namespace/content/replacement-rule.js';
import { NO_DISK } from '../../../base/data/ids.js';
import type { Clock } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { allSettled, asOperatingError, crashOnBug } from '../../../base/errors.js';
import type { Location } from '../../../base/data/location.js';
import { endangeredKey } from '../../../metadata/index/schema/tables.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import { replacedShards, samePlaces } from '../../../data/storage/format/location-codec.js';
import { bytesPerRecord } from '../../../data/storage/format/record.js';
import type { RebuildOptions, Storage, StoredBlob } from '../../../data/storage/api/storage.js';
import type { Pace, PacedJob } from '../jobs/pace.js';
import { PACE_SLEEP_MS } from '../limits.js';

/**
 * A rebuild starts a background flush when this much is unsynced, and waits only if the previous flush is still
 * running. A crash therefore loses about a second of a rotating disk's work, and the disks stay busy.
 */
const REBUILT_UNSYNCED_BYTES_MAX = 192 * MiB;
/**
 * The blobs that are rebuilt or moved concurrently in an idle pool. Small blobs need this many to keep the disks busy.
 */
const REBUILDS_IN_FLIGHT_MAX = 16;

export interface RebuilderOptions {
  readonly namespace: Pick<PoolNamespace, 'metadataStore' | 'moved' | 'pins'>;
  readonly storage: Storage;
  readonly clock: Clock;
}

/** The outcome for one blob. */
export interface Rebuilt {
  /** Shards that are still missing or could not be moved. */
  readonly missing: readonly number[];
  /** Shards that have a new place. */
  readonly moved: readonly number[];
  readonly location: Location;
  /** The size of the records that were written. */
  readonly bytes: number;
}

export class BlobRebuilder {
  readonly #options: RebuilderOptions;
  /** The running flush. If it fails, the next rebuild throws `#failure`. */
  #flush: Promise<unknown> | undefined;
  #failure: unknown;

  constructor(options: RebuilderOptions) {
    this.#options = options;
  }

  /**
   * Rebuilds or moves the given shards of a blob.
   * @returns undefined if the blob was deleted or moved concurrently, or a new place has gone offline; the caller
   * should read its location again
   * @throws OperatingError as `Storage.rebuild`
   */
  async rebuild(location: Location, shards: readonly number[], options?: RebuildOptions): Promise<Rebuilt | undefined> {
    const { namespace, storage } = this.#options;
    const rebuilt = await this.#write(location, shards, options);
    if (rebuilt === undefined) return undefined;
    const fresh = replacedShards(rebuilt.location, location);
    let taken = false;
    try {
      taken = await namespace.moved(location, rebuilt);
    } catch (error) {
      if (!(error instanceof WeakerCopy)) {
        // It is unknown whether a row names the new records. The next start finds out.
        storage.leave();
        throw error;
      }
    }
    if (!taken) {
      // No row names the new records.
      await storage.discard(fresh);
      return undefined;
    }
    const moved = fresh.shards.flatMap(({ disk }, shard) => (disk === NO_DISK ? [] : [shard]));
    await this.#boundUnsynced();
    return {
      missing: rebuilt.missing,
      moved,
      location: rebuilt.location,
      bytes: moved.length * bytesPerRecord(location.bytes, location.k),
    };
  }

  /**
   * Pins the blob while it is queued and read. If it were freed meanwhile, that would look like damage on all of its
   * disks.
   */
  async #write(
    location: Location,
    shards: readonly number[],
    options?: RebuildOptions,
  ): Promise<StoredBlob | undefined> {
    const { namespace, storage } = this.#options;
    const { metadataStore, pins } = namespace;
    pins.pin(location.blob);
    try {
      const current = await metadataStore.locations.find(location.blob);
      if (current === undefined || !samePlaces(current, location)) return undefined;
      if (location.codec === 0) return await storage.rebuild(location, shards, options);
      const healthy = (await metadataStore.index.get(endangeredKey(location.blob))) === undefined;
      return await storage.rebuild(location, shards, { ...options, healthy });
    } finally {
      pins.unpin(location.blob);
    }
  }

  /**
   * Starts a flush if too much is unsynced, and waits only if the previous flush is still running.
   * @throws the error of a failed flush
   */
  async #boundUnsynced(): Promise<void> {
    const { namespace, storage } = this.#options;
    while (storage.unsyncedBytes > REBUILT_UNSYNCED_BYTES_MAX) {
      if (this.#flush === undefined) {
        this.#flush = namespace.metadataStore.index
          .durable()
          .catch((error: unknown) => {
            crashOnBug(error);
            this.#failure = error;
            return this.#failure;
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
   * Runs `work` for each task: as many at a time as the pace allows. After the first error it waits for the running
   * tasks and throws.
   * @param between with `urgent`, the tasks run at full speed however busy the pool is
   * @param work resolves with the number of bytes that it moved
   */
  async each<T>(
    tasks: AsyncIterable<T>,
    pace: Pace,
    between: { wanted: () => boolean; job?: PacedJob; urgent?: boolean },
    work: (task: T) => Promise<number>,
  ): Promise<void> {
    const { clock } = this.#options;
    const source = tasks[Symbol.asyncIterator]();
    // A generator serves one caller at a time.
    const taking = new Mutex();
    let ended = false;
    const next = (): Promise<IteratorResult<T, unknown>> =>
      taking.enqueue(() => (ended ? { done: true as const, value: undefined } : source.next()));
    const concurrency = (): number =>
      between.urgent === true ? Infinity : pace.concurrency(REBUILDS_IN_FLIGHT_MAX, between.job);
    const worker = async (_: unknown, index: number): Promise<void> => {
      try {
        for (;;) {
          while (index >= concurrency() && !ended) await clock.sleep(PACE_SLEEP_MS);
          const got = await next();
          if (got.done === true) break;
          const beginMs = clock.monotonicMs();
          const bytes = await work(got.value);
          const stepMs = between.urgent === true ? 0 : clock.monotonicMs() - beginMs;
          await pace.after(stepMs, bytes, between.wanted, between.job);
          await clock.yield();
        }
      } finally {
        ended = true;
      }
    };
    const outcomes = await allSettled(Array.from({ length: REBUILDS_IN_FLIGHT_MAX }, worker));
    await source.return?.();
    for (const outcome of outcomes) {
      if (outcome.status === 'rejected') throw outcome.reason;
    }
  }
}

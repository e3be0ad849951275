/**
 * Tracks how much more data the pool can take. It asks the storage layer periodically and subtracts what was stored since, so reading the
 * figure never waits and every write can afford it. The pool also counts as full when its index may not grow.
 */
import type { Clock } from '../../base/async/clock.js';
import { ignoreFailure, type OperatingError } from '../../base/errors.js';
import { CAPACITY_AGE_MS } from '../../base/limits.js';
import type { IndexStore } from '../../index/api/index-store.js';
import type { PoolCapacity, Storage } from '../../storage/api/storage.js';
import { IndexSpace } from './index-space.js';
import type { FileSystemStatus } from '../api/namespace.js';

const BLOCK_BYTES = 4096;
/** The free inodes that statfs reports. Inode numbers do not run out, but some programs need a figure. */
const FILES_FREE = 2 ** 32;

/**
 * Returns the statfs(2) figures of a pool.
 * @param dirtyBytes the bytes that are written but not stored yet
 */
export function statusOf({ usableBytes, usableFreeBytes }: PoolCapacity, dirtyBytes: number, inodes: number): FileSystemStatus {
  const blocksFree = Math.max(0, Math.floor((usableFreeBytes - dirtyBytes) / BLOCK_BYTES));
  return {
    blockBytes: BLOCK_BYTES,
    blocks: Math.floor(usableBytes / BLOCK_BYTES),
    blocksFree,
    blocksAvailable: blocksFree,
    files: inodes + FILES_FREE,
    filesFree: FILES_FREE,
  };
}

export class Space {
  /** Frees the space of deleted data, and returns true if there was any. The collector sets it while it runs. */
  reclaimer: () => Promise<boolean> = async () => false;
  readonly #storage: Storage;
  readonly #clock: Clock;
  readonly #indexSpace: IndexSpace;
  #capacity: PoolCapacity = { rawFreeBytes: 0, rawTotalBytes: 0, usableBytes: 0, usableFreeBytes: 0, refusal: undefined };
  #storedBytes = 0;
  #askedMs = -Infinity;
  #asking: Promise<void> | undefined;
  #reclaiming: Promise<boolean> | undefined;

  constructor(index: IndexStore, storage: Storage, clock: Clock) {
    this.#indexSpace = new IndexSpace(index, storage, clock);
    this.#storage = storage;
    this.#clock = clock;
  }

  /** Records the size of a stored blob. */
  stored(bytes: number): void {
    this.#storedBytes += bytes;
  }

  /** Measures and returns the capacity. */
  async capacity(): Promise<PoolCapacity> {
    await (this.#asking ?? this.refresh());
    return this.#indexSpace.exhausted ? { ...this.#capacity, usableFreeBytes: 0 } : this.#capacity;
  }

  /**
   * Starts a measurement, or joins the one in progress.
   * @param uncached see `Storage.capacity`; ignored when joining
   */
  refresh(uncached = false): Promise<void> {
    this.#asking ??= this.#ask(uncached).finally(() => {
      this.#asking = undefined;
    });
    return this.#asking;
  }

  /** Waits until the space of deleted data is free. A caller that found no room uses it. Returns false if no space was gained. */
  reclaim(): Promise<boolean> {
    this.#reclaiming ??= this.#reclaim().finally(() => {
      this.#reclaiming = undefined;
    });
    return this.#reclaiming;
  }

  async #reclaim(): Promise<boolean> {
    const freed = await this.reclaimer();
    const caughtUp = await this.#indexSpace.awaitBacklog();
    // Measurements must not overlap, because each subtracts what was stored before it. One in progress may also have missed the freed
    // space.
    while (this.#asking !== undefined) await this.#asking;
    const before = this.#knownFreeBytes;
    await this.refresh(true);
    return freed || this.#knownFreeBytes > before || (caughtUp && !this.#indexSpace.exhausted);
  }

  async #ask(uncached: boolean): Promise<void> {
    this.#askedMs = this.#clock.monotonicMs();
    const before = this.#storedBytes;
    [this.#capacity] = await Promise.all([this.#storage.capacity(uncached), this.#indexSpace.measure()]);
    this.#storedBytes -= before;
  }

  /** The user data that still fits, by the last measurement. It is negative if more than that was stored. */
  get freeBytes(): number {
    if (this.#clock.monotonicMs() - this.#askedMs > CAPACITY_AGE_MS) this.refresh().catch(ignoreFailure);
    return this.#knownFreeBytes;
  }

  /** True if the index may grow, by the last measurement. */
  get indexHasRoom(): boolean {
    return this.freeBytes > 0 || this.#indexSpace.available;
  }

  /** The reason why nothing can be stored, if that is not a lack of space. */
  get refusal(): OperatingError | undefined {
    return this.#capacity.refusal;
  }

  /** Everything stored since the measurement counts as used, although some of it may have been freed. */
  get #knownFreeBytes(): number {
    return this.#indexSpace.available ? this.#capacity.usableFreeBytes - this.#storedBytes : 0;
  }
}

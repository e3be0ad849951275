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
import type { ClassSet } from '../transactions/class-set.js';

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

const NO_CAPACITY: PoolCapacity = { rawFreeBytes: 0, rawTotalBytes: 0, usableBytes: 0, usableFreeBytes: 0, refusal: undefined };

export class Space {
  /** Frees the space of deleted data, and returns true if there was any. The collector sets it while it runs. */
  reclaimer: () => Promise<boolean> = async () => false;
  readonly #storage: Storage;
  readonly #clock: Clock;
  readonly #indexSpace: IndexSpace;
  readonly #classes: Pick<ClassSet, 'all'> | undefined;
  /** By class. */
  #capacities: ReadonlyMap<number, PoolCapacity> = new Map();
  /** The free space of the class that has the most. */
  #mostFreeBytes = 0;
  #storedBytes = 0;
  #askedMs = -Infinity;
  #asking: Promise<void> | undefined;
  #reclaiming: Promise<boolean> | undefined;

  constructor(index: IndexStore, storage: Storage, clock: Clock, classes?: Pick<ClassSet, 'all'>) {
    this.#classes = classes;
    this.#indexSpace = new IndexSpace(index, storage, clock);
    this.#storage = storage;
    this.#clock = clock;
  }

  /** Records the size of a stored blob. */
  stored(bytes: number): void {
    this.#storedBytes += bytes;
  }

  /** Measures and returns the capacity of a class. */
  async capacity(storageClass = 0): Promise<PoolCapacity> {
    await (this.#asking ?? this.refresh());
    const capacity = this.#capacityOf(storageClass);
    return this.#indexSpace.exhausted ? { ...capacity, usableFreeBytes: 0 } : capacity;
  }

  #capacityOf(storageClass: number): PoolCapacity {
    return this.#capacities.get(storageClass) ?? this.#capacities.get(0) ?? NO_CAPACITY;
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
    const before = [...this.#capacities.keys()].map((number) => ({ number, bytes: this.#knownFreeBytes(number) }));
    await this.refresh(true);
    return freed || before.some(({ number, bytes }) => this.#knownFreeBytes(number) > bytes) || (caughtUp && !this.#indexSpace.exhausted);
  }

  async #ask(uncached: boolean): Promise<void> {
    this.#askedMs = this.#clock.monotonicMs();
    const before = this.#storedBytes;
    const [standard] = await Promise.all([this.#storage.capacity(uncached), this.#indexSpace.measure()]);
    const capacities = new Map([[0, standard]]);
    for (const { number } of this.#classes?.all().slice(1) ?? []) capacities.set(number, await this.#storage.capacity(false, number));
    this.#capacities = capacities;
    this.#mostFreeBytes = Math.max(...[...capacities.values()].map(({ usableFreeBytes }) => usableFreeBytes));
    this.#storedBytes -= before;
  }

  /**
   * Returns the user data that still fits, by the last measurement. It is negative if more than that was stored.
   * @param storageClass by default, the class with the most room counts
   */
  freeBytesOf(storageClass?: number): number {
    if (this.#clock.monotonicMs() - this.#askedMs > CAPACITY_AGE_MS) this.refresh().catch(ignoreFailure);
    return this.#knownFreeBytes(storageClass);
  }

  usableBytesOf(storageClass: number): number {
    return this.#capacityOf(storageClass).usableBytes;
  }

  /** True if the index may grow, by the last measurement. */
  get indexHasRoom(): boolean {
    return this.freeBytesOf() > 0 || this.#indexSpace.available;
  }

  /** Returns why nothing can be stored in a class, if that is not a lack of space. */
  refusalOf(storageClass = 0): OperatingError | undefined {
    return this.#capacityOf(storageClass).refusal;
  }

  /** Everything stored since the measurement counts as used, although some of it may have been freed. */
  #knownFreeBytes(storageClass: number | undefined): number {
    if (!this.#indexSpace.available) return 0;
    return (storageClass === undefined ? this.#mostFreeBytes : this.#capacityOf(storageClass).usableFreeBytes) - this.#storedBytes;
  }
}

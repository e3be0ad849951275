/**
 * How much more the pool can take. Storage is asked once in a while; in between, what was stored since is subtracted. Asking is cheap and never
 * waits, so every write can. The pool is also full when its index may not grow.
 */
import type { Clock } from '../../base/async/clock.js';
import { ignoreFailure, type OperatingError } from '../../base/errors.js';
import { CAPACITY_AGE_MS } from '../../base/limits.js';
import type { IndexStore } from '../../index/api/index-store.js';
import type { PoolCapacity, Storage } from '../../storage/api/storage.js';
import { IndexRoom } from './index-space.js';
import type { FileSystemStatus } from '../api/namespace.js';

const BLOCK_BYTES = 4096;
/** What statfs calls free: inode numbers do not run out, but some programs want a number. */
const FILES_FREE = 2 ** 32;

/** A pool as statfs(2) shows it. @param dirtyBytes written and not stored yet */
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
  /** Gives back what was deleted and still takes space; says whether that was anything. The collector's, while one runs. */
  reclaimer: () => Promise<boolean> = async () => false;
  readonly #storage: Storage;
  readonly #clock: Clock;
  readonly #indexRoom: IndexRoom;
  #capacity: PoolCapacity = { rawFreeBytes: 0, rawTotalBytes: 0, usableBytes: 0, usableFreeBytes: 0, refusal: undefined };
  #storedBytes = 0;
  #askedMs = -Infinity;
  #asking: Promise<void> | undefined;
  #reclaiming: Promise<boolean> | undefined;

  constructor(index: IndexStore, storage: Storage, clock: Clock) {
    this.#indexRoom = new IndexRoom(index, storage, clock);
    this.#storage = storage;
    this.#clock = clock;
  }

  /** A blob took so much. */
  stored(bytes: number): void {
    this.#storedBytes += bytes;
  }

  /** The capacity, as of now. */
  async capacity(): Promise<PoolCapacity> {
    await (this.#asking ?? this.refresh());
    return this.#indexRoom.exhausted ? { ...this.#capacity, usableFreeBytes: 0 } : this.#capacity;
  }

  /** Asks, or waits for whoever is asking. @param anew see `Storage.capacity`; not while somebody is asking */
  refresh(anew = false): Promise<void> {
    this.#asking ??= this.#ask(anew).finally(() => {
      this.#asking = undefined;
    });
    return this.#asking;
  }

  /** For who finds no room: waits for the space of what was deleted. False: there is no more than before. */
  reclaim(): Promise<boolean> {
    this.#reclaiming ??= this.#reclaim().finally(() => {
      this.#reclaiming = undefined;
    });
    return this.#reclaiming;
  }

  async #reclaim(): Promise<boolean> {
    const freed = await this.reclaimer();
    const caughtUp = await this.#indexRoom.awaitBacklog();
    // One at a time, as each takes off what was stored before it; and one that is under way may not know of what was given back.
    while (this.#asking !== undefined) await this.#asking;
    const before = this.#knownFreeBytes;
    await this.refresh(true);
    return freed || this.#knownFreeBytes > before || (caughtUp && !this.#indexRoom.exhausted);
  }

  async #ask(anew: boolean): Promise<void> {
    this.#askedMs = this.#clock.monotonicMs();
    const before = this.#storedBytes;
    [this.#capacity] = await Promise.all([this.#storage.capacity(anew), this.#indexRoom.measure()]);
    this.#storedBytes -= before;
  }

  /** User data for which there is room, as known; less than nothing when more was stored. */
  get freeBytes(): number {
    if (this.#clock.monotonicMs() - this.#askedMs > CAPACITY_AGE_MS) this.refresh().catch(ignoreFailure);
    return this.#knownFreeBytes;
  }

  /** Why there is none at all, where it is not that the pool is full. */
  get refusal(): OperatingError | undefined {
    return this.#capacity.refusal;
  }

  /** What was stored since storage was asked counts as taken, though some of it may be gone again. */
  get #knownFreeBytes(): number {
    return this.#indexRoom.available ? this.#capacity.usableFreeBytes - this.#storedBytes : 0;
  }
}

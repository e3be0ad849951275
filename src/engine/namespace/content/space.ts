/**
 * Tracks how much more data the pool can take. It asks the storage layer periodically and subtracts what was stored or
 * claimed since, so reading the figure never waits and every write can afford it. The pool also counts as full when its
 * index may not grow.
 */
import type { Clock } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import { tryDecode } from '../../../base/data/bytes.js';
import type { StoreSpace } from '../../../base/data/store-space.js';
import { BLOB_BYTES_MAX, CAPACITY_AGE_MS, CHANGE_STEP_ROWS, COMMIT_INLINE_BYTES_MAX } from '../../../base/limits.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { isUndecided } from '../../../metadata/index/schema/pool-rows.js';
import { tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import {
  addTotals,
  decodeSpaceTotalsRow,
  NO_SPACE,
  type SpaceTotals,
} from '../../../metadata/index/schema/usage-rows.js';
import type { Location } from '../../../base/data/location.js';
import type { Code } from '../../../base/values/code.js';
import type { PoolCapacity, Storage } from '../../../data/storage/api/storage.js';
import { IndexSpace } from './index-space.js';
import type { FileSystemStatus } from '../api/namespace.js';
import { FREE_SHARE_OF_POOL } from '../limits.js';
import { blobDiskBytes } from '../transactions/blob-usage.js';
import type { Claims } from '../transactions/claims.js';
import type { ClassSet } from '../transactions/class-set.js';
import { ignoreUntilRetry } from '../../../base/expected-errors.js';

/** The unit in which statfs(2) reports space. It is the size of a page, and of a block of ext4. */
const STATFS_BLOCK_BYTES = 4096;

/** The pool's capacity, with the space that repacking can gain. */
export interface SpaceFigures extends PoolCapacity {
  /**
   * The user data that fits beside the claims, once the repacker has done its work. A write waits for that, so users
   * see this as the free space.
   */
  readonly availableBytes: number;
  /** The data that is accepted or preallocated, and not stored yet. The free space does not include it. */
  readonly claimedBytes?: number;
  /**
   * The unused space in blobs that is not part of that, because disks are offline and new blobs would lack shards
   * (I21).
   */
  readonly withheldBytes?: number;
}

/** A caller lacks room only because a failure keeps the kept blobs from being released. */
class UnfreedSpaceError extends OperatingError {
  constructor(cause: OperatingError) {
    const hint = cause.hint ?? 'Run "ostraka status" to see which disk is failing.';
    super('EIO', `unused space cannot be freed: ${cause.message}`, { hint, cause });
  }
}

/** The room that a caller lacks. Without a class, room in any class will do. */
export interface Need {
  readonly bytes: number;
  readonly storageClass: number | undefined;
}

/**
 * What space is wanted for. `growth` must leave the disks' reserve alone, of which the others may take a share.
 * `promised` is for a file that has a preallocation, and may also take the space that is preallocated.
 */
export type RoomUse = 'growth' | 'overwrite' | 'mapping' | 'promised';

const FREE_BYTES_OF_USE = {
  growth: 'usableFreeBytes',
  overwrite: 'overwriteFreeBytes',
  mapping: 'mappingFreeBytes',
  promised: 'promisedFreeBytes',
} as const satisfies Record<RoomUse, keyof PoolCapacity>;

/** Frees space of one kind, and resolves with true if there was any. */
type Reclaimer = () => Promise<boolean>;

/** The free inodes that statfs reports. Inode numbers do not run out, but some programs need a figure. */
const FILES_FREE = 2 ** 32;

/** Returns the statfs(2) figures of a pool. */
export function buildStatfs({ usableBytes, availableBytes }: SpaceFigures, inodes: number): FileSystemStatus {
  const blocksFree = Math.floor(availableBytes / STATFS_BLOCK_BYTES);
  return {
    blockBytes: STATFS_BLOCK_BYTES,
    blocks: Math.floor(usableBytes / STATFS_BLOCK_BYTES),
    blocksFree,
    blocksAvailable: blocksFree,
    files: inodes + FILES_FREE,
    filesFree: FILES_FREE,
  };
}

/** Returns the user data that this much space on the disks holds in full blobs. */
function fullBlobBytes(code: Code, diskBytes: number): number {
  return Math.floor((diskBytes * BLOB_BYTES_MAX) / blobDiskBytes(code, BLOB_BYTES_MAX));
}

const NO_CAPACITY: PoolCapacity = {
  rawFreeBytes: 0,
  rawTotalBytes: 0,
  usableBytes: 0,
  usableFreeBytes: 0,
  overwriteFreeBytes: 0,
  mappingFreeBytes: 0,
  promisedFreeBytes: 0,
  refusal: undefined,
};

export class PoolSpace {
  /** Frees the space of deleted data, and returns true if there was any. The collector sets it while it runs. */
  reclaimer: Reclaimer = async () => false;
  /**
   * Frees the blobs that are kept for the newest index backup, and returns true if there were any. It writes another
   * backup.
   */
  keptReclaimer: Reclaimer = async () => false;
  /** Returns why the last release of those blobs has failed, if it has. */
  releaseFailure: () => OperatingError | undefined = () => undefined;
  /** Deletes a segment file whose freed records still take space. The compactor sets it. */
  segmentReclaimer: Reclaimer = async () => false;
  /** Repacks sparse blobs. The repacker sets it. */
  repacker: (need: Need) => Promise<boolean> = async () => false;
  /** Moves shards to the disks that have more room than they can use. The pool sets it. */
  spreader: (need: Need) => Promise<boolean> = async () => false;
  /** Asks the other partitions of a cluster to reclaim their space, which lies on the same stores. */
  othersReclaimer: Reclaimer = async () => false;
  /** By class, the sparse space on the disks that lies in unreadable blobs. It counts as live. The repacker sets it. */
  unreadableDiskBytes: ReadonlyMap<number, number> = new Map();
  readonly #index: IndexStore;
  readonly #storage: Storage;
  readonly #clock: Clock;
  readonly #indexSpace: IndexSpace;
  readonly #classes: Pick<ClassSet, 'all' | 'get'>;
  readonly #claims: Claims;
  /** By class. */
  #capacities: ReadonlyMap<number, PoolCapacity> = new Map();
  #storedBytes = 0;
  #unpackedBytes = 0;
  #askedMs = -Infinity;
  #asking: Promise<void> | undefined;
  /** Concurrent callers share one run of a reclaimer. */
  readonly #reclaiming = new Map<Reclaimer, Promise<boolean>>();

  constructor(
    index: IndexStore,
    storage: Storage,
    clock: Clock,
    classes: Pick<ClassSet, 'all' | 'get'>,
    claims: Claims,
  ) {
    this.#claims = claims;
    this.#index = index;
    this.#classes = classes;
    this.#indexSpace = new IndexSpace(index, storage, clock, claims);
    this.#storage = storage;
    this.#clock = clock;
  }

  /** Records data that waits in the index to be packed. It counts as used until the next measurement. */
  awaitsPacking(bytes: number): void {
    this.#unpackedBytes += bytes;
  }

  /** Records a stored blob. A small one takes much more than its size, for headers and padding. */
  stored(location: Location): void {
    this.#storedBytes += fullBlobBytes(location, blobDiskBytes(location, location.bytes));
  }

  /** Measures and returns the capacity of a class. */
  async capacity(storageClass = 0): Promise<SpaceFigures> {
    await (this.#asking ?? this.refresh());
    const capacity = this.#capacityOf(storageClass);
    const { group } = this.#classes.get(storageClass);
    // Only a part of another group's blobs may lie on these disks, and an undecided recovery frees no older blob (I14).
    const totals = await this.#sumOf((other) => group === '' || other.group === group);
    const isReclaimable = capacity.refusal === undefined && !(await isUndecided(this.#index));
    // On small disks, a batch of the repacker takes the index's room until its old blobs are released.
    const isIndexFull = await this.#indexSpace.isExhaustedAfter(isReclaimable ? totals.keptDiskBytes : 0);
    if (isIndexFull) return { ...capacity, usableFreeBytes: 0, availableBytes: 0 };
    const withheldDiskBytes = this.#storage.storesInFullAs(storageClass) ? 0 : totals.sparseDiskBytes;
    const diskBytes = totals.sparseDiskBytes - withheldDiskBytes + totals.keptDiskBytes + (capacity.rawDeadBytes ?? 0);
    const reclaimableBytes = isReclaimable
      ? this.userBytesOf(Math.max(0, diskBytes - (capacity.rawOverdrawnBytes ?? 0)), storageClass)
      : 0;
    const { usableBytes, usableFreeBytes } = capacity;
    const unusedBytes = Math.max(usableFreeBytes, Math.min(usableBytes, usableFreeBytes + reclaimableBytes));
    const claimedBytes = Math.min(unusedBytes, this.#claimedBytes(storageClass));
    return {
      ...capacity,
      ...(claimedBytes > 0 && { claimedBytes, usableFreeBytes: Math.max(0, usableFreeBytes - claimedBytes) }),
      ...(withheldDiskBytes > 0 && { withheldBytes: this.userBytesOf(withheldDiskBytes, storageClass) }),
      availableBytes: unusedBytes - claimedBytes,
    };
  }

  /**
   * Returns the space for a pool that uses this one as a store. When that is short, it must include what that pool has
   * just deleted.
   */
  async storeSpace(): Promise<StoreSpace> {
    await this.refreshIfOld();
    if (this.blobRoomOf(0) < this.usableBytesOf(0) * FREE_SHARE_OF_POOL) await this.freeDeleted();
    const { usableBytes, availableBytes, refusal } = await this.capacity();
    return { totalBytes: usableBytes, freeBytes: availableBytes, refusesWrites: refusal !== undefined };
  }

  /** Returns the user data of a class that this much space on the disks holds. */
  userBytesOf(diskBytes: number, storageClass?: number): number {
    return fullBlobBytes(this.#classes.get(storageClass), diskBytes);
  }

  /** Returns what the blobs of each class take. */
  async #totals(): Promise<[number, SpaceTotals][]> {
    const rows = await this.#index.scan(tableRange(TABLES.spaceTotals, CHANGE_STEP_ROWS));
    const stored = rows.map((row) => tryDecode(() => decodeSpaceTotalsRow(row))).filter((entry) => entry !== undefined);
    return stored.map(([number, totals]) => {
      const stuckBytes = Math.min(totals.sparseDiskBytes, this.unreadableDiskBytes.get(number) ?? 0);
      return [number, addTotals(totals, { ...NO_SPACE, liveDiskBytes: stuckBytes, sparseDiskBytes: -stuckBytes })];
    });
  }

  async #sumOf(counts: (storageClass: { group: string }, number: number) => boolean): Promise<SpaceTotals> {
    const counted = (await this.#totals()).filter(([number]) => counts(this.#classes.get(number), number));
    return counted.reduce((sum, [, totals]) => addTotals(sum, totals), NO_SPACE);
  }

  /** Returns what the blobs of a class take, or those of all classes. */
  totalsOf(storageClass?: number): Promise<SpaceTotals> {
    return this.#sumOf((_, number) => storageClass === undefined || number === storageClass);
  }

  /** Returns true if two classes may have blobs on the same disks. Undefined stands for any class. */
  mayShareDisks(one: number | undefined, other: number | undefined): boolean {
    if (one === undefined || other === undefined) return true;
    const { group } = this.#classes.get(one);
    const { group: otherGroup } = this.#classes.get(other);
    return group === '' || otherGroup === '' || group === otherGroup;
  }

  /** Returns the most user data of a class for which the repacker, and a release of the kept blobs, can make room. */
  async reclaimableOf(storageClass: number | undefined): Promise<{ sparseBytes: number; keptBytes: number }> {
    const { sparseDiskBytes, keptDiskBytes } = await this.#sumOf((_, other) => this.mayShareDisks(storageClass, other));
    return {
      sparseBytes: this.userBytesOf(sparseDiskBytes, storageClass),
      keptBytes: this.userBytesOf(keptDiskBytes, storageClass),
    };
  }

  /**
   * Returns the classes with sparse blobs on the disks of a class, or on any disk. The one with most to gain comes
   * first.
   */
  async sparseClasses(storageClass?: number): Promise<number[]> {
    const near = (await this.#totals()).filter(([number]) => this.mayShareDisks(storageClass, number));
    const sparse = near.filter(([, totals]) => totals.sparseDiskBytes > 0);
    return sparse.sort(([, a], [, b]) => b.sparseDiskBytes - a.sparseDiskBytes).map(([number]) => number);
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

  get #isOld(): boolean {
    return this.#clock.monotonicMs() - this.#askedMs > CAPACITY_AGE_MS;
  }

  async refreshIfOld(): Promise<void> {
    if (this.#isOld) await this.refresh();
  }

  /**
   * Gains some space for a caller that has found no room, in the cheapest way that has any. The caller repeats this
   * until it has room, and fails once the result is false (I18).
   * @param need without it, no data is moved
   * @throws OperatingError EIO if the room exists, but a failure keeps it from being released
   */
  async reclaim(need?: Need): Promise<boolean> {
    if (await this.reclaimOwn(need)) return true;
    if (need === undefined) return false;
    if (this.#lacks(need) && (await this.#gainBy(this.othersReclaimer))) return true;
    await this.#checkRelease(need);
    return false;
  }

  /** Returns why kept blobs on the disks of a class cannot be released, if that is not a lack of space. */
  async findReleaseFault(storageClass: number | undefined): Promise<OperatingError | undefined> {
    const failure = this.releaseFailure();
    if (failure === undefined || failure.code === 'ENOSPC') return undefined;
    const { keptBytes } = await this.reclaimableOf(storageClass);
    return keptBytes > 0 ? failure : undefined;
  }

  /** Throws if the caller lacks room only because a release has failed, which must not pass for a full pool (I18). */
  async #checkRelease({ bytes, storageClass }: Need): Promise<void> {
    const cause = await this.findReleaseFault(storageClass);
    if (cause === undefined) return;
    const { sparseBytes, keptBytes } = await this.reclaimableOf(storageClass);
    const hasRoom = this.#knownFreeBytes(storageClass) >= bytes;
    const wouldFit = this.blobRoomOf(storageClass) + sparseBytes + keptBytes >= bytes;
    if (hasRoom || !wouldFit) return;
    throw this.refusalOf(storageClass) ?? new UnfreedSpaceError(cause);
  }

  /** Works like `reclaim`, but asks no other partition. */
  async reclaimOwn(need: Need | undefined): Promise<boolean> {
    if (await this.freeDeleted()) return true;
    const movesData = need !== undefined && this.#lacks(need);
    if (movesData && (await this.#gainBy(this.segmentReclaimer))) return true;
    if (movesData && (await this.repacker(need))) return true;
    if (await this.freeKept()) return true;
    if (movesData && (await this.spreader(need))) return true;
    // A background task may have done the work that these steps were about to do.
    return movesData && this.freeDeleted();
  }

  /** False if only the index lacks room. */
  #lacks({ bytes, storageClass }: Need): boolean {
    return this.blobRoomOf(storageClass) < bytes;
  }

  /** Waits until the space of deleted data is free. Resolves with false if no space was gained. */
  freeDeleted(): Promise<boolean> {
    return this.#gainBy(this.reclaimer);
  }

  /**
   * Waits until the blobs that are kept for the newest index backup are free. Resolves with false if no space was
   * gained.
   */
  freeKept(): Promise<boolean> {
    return this.#gainBy(this.keptReclaimer);
  }

  #gainBy(reclaimer: Reclaimer): Promise<boolean> {
    const gaining = this.#reclaiming.getOrInsertComputed(reclaimer, () =>
      this.#measureGain(reclaimer).finally(() => this.#reclaiming.delete(reclaimer)),
    );
    return gaining;
  }

  async #measureGain(reclaimer: Reclaimer): Promise<boolean> {
    const freed = await reclaimer();
    if (!freed && reclaimer !== this.reclaimer) return false;
    const hasGrown = await this.#measureAgain();
    // The freed space may have given the index its room back, which is quicker than a wait for the replicas.
    if (!(await this.#indexSpace.awaitBacklog())) return freed || hasGrown;
    return (await this.#measureAgain()) || freed || hasGrown || !this.#indexSpace.exhausted;
  }

  /** Resolves with true if a class has more room than by the last measurement. */
  async #measureAgain(): Promise<boolean> {
    // Measurements must not overlap, because each subtracts what was stored before it. One in progress may also have
    // missed the freed space.
    while (this.#asking !== undefined) await this.#asking;
    const before = [...this.#capacities.keys()].map((number) => ({
      number,
      bytes: this.#knownFreeBytes(number) + this.#unpackedBytes,
    }));
    await this.refresh(true);
    return before.some(({ number, bytes }) => this.#knownFreeBytes(number) > bytes);
  }

  async #ask(uncached: boolean): Promise<void> {
    this.#askedMs = this.#clock.monotonicMs();
    const before = this.#storedBytes;
    const unpackedBytes = this.#unpackedBytes;
    const [standard] = await Promise.all([this.#storage.capacity(uncached), this.#indexSpace.measure()]);
    const capacities = new Map([[0, standard]]);
    for (const { number } of this.#classes.all().slice(1)) {
      capacities.set(number, await this.#storage.capacity(false, number));
    }
    this.#capacities = capacities;
    this.#storedBytes -= before;
    this.#unpackedBytes -= unpackedBytes;
  }

  /**
   * Returns the user data that still fits, by the last measurement. It is negative if more than that was stored.
   * @param storageClass by default, the class with the most room counts
   */
  freeBytesOf(storageClass?: number): number {
    if (this.#isOld) this.refresh().catch(ignoreUntilRetry);
    return this.#knownFreeBytes(storageClass);
  }

  usableBytesOf(storageClass: number): number {
    return this.#capacityOf(storageClass).usableBytes;
  }

  /** True if the index may grow, by the last measurement. */
  get indexHasRoom(): boolean {
    return this.freeBytesOf() > 0 || this.#indexSpace.available;
  }

  /**
   * Reclaims space until the index may grow, and resolves with false if it cannot. The repacker may have taken that
   * room for a while.
   */
  async makeIndexRoom(): Promise<boolean> {
    let hasGained = true;
    const need = { bytes: 1, storageClass: undefined };
    while (hasGained && !this.indexHasRoom) hasGained = await this.reclaim(need);
    return this.indexHasRoom;
  }

  /**
   * Makes a deletion wait for the replicas while the index is full, because its log entries take room until they are
   * applied.
   */
  paceDeletion(): Promise<unknown> | undefined {
    return this.indexHasRoom || !this.#indexSpace.hasLongBacklog ? undefined : this.#indexSpace.awaitBacklog();
  }

  /** Returns why nothing can be stored in a class, if that is not a lack of space. */
  refusalOf(storageClass = 0): OperatingError | undefined {
    return this.#capacityOf(storageClass).refusal;
  }

  /** @throws OperatingError EIO or EROFS if no class has enough disks that accept data */
  checkDisks(): Promise<void> | undefined {
    const worksNow = (): boolean => this.#capacities.values().some(({ refusal }) => refusal === undefined);
    if (this.#isOld) this.refresh().catch(ignoreUntilRetry);
    if (worksNow()) return undefined;
    return this.#measureAgain().then(() => {
      const refusal = this.refusalOf();
      if (refusal !== undefined && !worksNow()) throw refusal;
    });
  }

  #knownFreeBytes(storageClass: number | undefined): number {
    return this.#indexSpace.available ? this.blobRoomOf(storageClass) : 0;
  }

  /**
   * Works like `freeBytesOf`, whether or not the index may grow. Everything stored since the measurement counts as
   * used.
   */
  blobRoomOf(storageClass: number | undefined, use: RoomUse = 'growth'): number {
    const usedBytes = this.#storedBytes + this.#unpackedBytes;
    if (storageClass !== undefined || this.#capacities.size <= 1) {
      const number = storageClass ?? 0;
      const claimedBytes = this.#claimedBytes(number, use !== 'promised');
      return this.#capacityOf(number)[FREE_BYTES_OF_USE[use]] - usedBytes - claimedBytes;
    }
    return Math.max(...this.#capacities.keys().map((number) => this.blobRoomOf(number, use)));
  }

  /** Returns true if the disks and the index have room for this much data, by the last measurement. */
  fits(bytes: number, storageClass: number | undefined, use: RoomUse): boolean {
    if (this.#isOld) this.refresh().catch(ignoreUntilRetry);
    const hasIndexRoom = use === 'promised' || this.#indexSpace.takes(Math.min(bytes, COMMIT_INLINE_BYTES_MAX));
    const indexBytes = use === 'growth' ? this.#indexShareOf(storageClass) : 0;
    return hasIndexRoom && this.blobRoomOf(storageClass, use) - indexBytes >= bytes;
  }

  /** Returns the room for data that the index is about to take, if its voters are on the disks of that class. */
  #indexShareOf(storageClass: number | undefined): number {
    return this.#indexSpace.comingBytes * this.#classes.get(storageClass).k;
  }

  /**
   * Waits for the replicas, and resolves with true if it has. That helps if only the estimate of the index's growth
   * leaves no room, or if the log has taken from the reserve.
   */
  async settleIndex({ bytes, storageClass }: Need, use: RoomUse): Promise<boolean> {
    const spareBytes = this.blobRoomOf(storageClass) - bytes;
    if (use === 'growth' && (spareBytes < 0 || spareBytes >= this.#indexShareOf(storageClass))) return false;
    if (!(await this.#indexSpace.awaitReplicas())) return false;
    await this.#measureAgain();
    return true;
  }

  /** Returns the claims on the disks of a class, as user data of that class. */
  #claimedBytes(storageClass: number, countsPreallocated = true): number {
    let claimedBytes = 0;
    for (const [other, { pendingBytes, preallocatedBytes }] of this.#claims.byClass) {
      const bytes = pendingBytes + (countsPreallocated ? preallocatedBytes : 0);
      if (other === storageClass) {
        claimedBytes += bytes;
      } else if (bytes > 0 && this.mayShareDisks(storageClass, other)) {
        const diskBytesPerByte = blobDiskBytes(this.#classes.get(other), BLOB_BYTES_MAX) / BLOB_BYTES_MAX;
        claimedBytes += this.userBytesOf(bytes * diskBytesPerByte, storageClass);
      }
    }
    return claimedBytes;
  }
}

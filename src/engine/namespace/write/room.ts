/**
 * Tells a caller whether the pool has room for more data, and makes room if it has none (I18). Claimed room counts as
 * used.
 */
import type { Awaitable } from '../../../base/async/awaitable.js';
import { OperatingError } from '../../../base/errors.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import type { RoomUse } from '../content/space.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { REPLACEMENT_BYTES_MAX } from '../limits.js';

/** Empty files may take the overwrites' share of the reserve, except for this much. */
const OVERWRITE_ROOM_KEPT_BYTES = 2 * REPLACEMENT_BYTES_MAX;
/**
 * A caller gives up after this many rounds of reclaiming that leave it no better off, while others succeed. Programs
 * that overwrite their files on a full pool free something in every round.
 */
const FRUITLESS_ROUNDS_MAX = 4;

/** Room that a caller lacks. Without a class, room in any class will do. */
export interface Shortage {
  readonly bytes: number;
  readonly storageClass: number | undefined;
  readonly use: RoomUse;
}

/** The result of a caller's work, or what it lacks. An error is that of a quota. */
export type RoomAttempt<T> = { readonly value: T } | Shortage | OperatingError;

export class PoolRoom {
  /** Commits the writes that replace stored data, whose space can be freed only afterwards. */
  commitOverwrites: () => Promise<void> = () => Promise.resolve();
  /** Commits all writes, which turns the estimates of their claims into exact figures. */
  commitAll: () => Promise<void> = () => Promise.resolve();
  /** Commits the writes and truncations whose files may then count less in a quota. */
  commitForQuota: () => Promise<void> = () => Promise.resolve();
  /** The files whose accepted data has found no space, and waits in memory. Their disks count as full meanwhile. */
  readonly stalled = new Set<ActiveInode>();
  /** The calls of `retry` that have succeeded. */
  #successCount = 0;

  constructor(private readonly options: Pick<CoreDependencies, 'metadataStore' | 'space'>) {}

  /** Returns true if the disks and the index have room for this much data now. */
  has(bytes: number, storageClass?: number, use: RoomUse = 'growth'): boolean {
    return !this.isStalled(storageClass) && this.options.space.fits(bytes, storageClass, use);
  }

  /** Returns true if accepted data waits for room on the disks of a class, or on those of every class. */
  isStalled(storageClass: number | undefined): boolean {
    if (this.stalled.size === 0) return false;
    const { space, metadataStore } = this.options;
    if (storageClass === undefined) return metadataStore.classes.all().every(({ number }) => this.isStalled(number));
    return this.stalled.values().some(({ row }) => space.mayShareDisks(storageClass, inodeStorageClass(row)));
  }

  /**
   * Waits until the pool has room for `bytes`. It claims nothing.
   * @throws as `retry` does
   */
  wait(bytes: number, storageClass: number | undefined): Promise<void> | undefined {
    if (this.has(bytes, storageClass)) return undefined;
    const shortage: Shortage = { bytes, storageClass, use: 'growth' };
    return this.retry(() => (this.has(bytes, storageClass) ? { value: undefined } : shortage));
  }

  /**
   * Works like `wait`, for a new file. As on ext4, a full pool refuses its data and not its name, for a while. SQLite
   * would otherwise report a journal that it cannot create as an error of another kind.
   */
  waitForEmptyFile(): Promise<void> | undefined {
    return this.has(OVERWRITE_ROOM_KEPT_BYTES, undefined, 'overwrite') ? undefined : this.wait(1, undefined);
  }

  /**
   * Waits until the index may grow. Unlike `wait`, it starts no commit, so a commit may call it.
   * @throws OperatingError ENOSPC
   */
  async waitForIndex(): Promise<void> {
    if (!(await this.options.space.makeIndexRoom())) throw this.#refusal(undefined);
  }

  /**
   * Repeats an attempt, and makes room in between for as long as that helps.
   * @throws OperatingError ENOSPC, EDQUOT; EIO or EROFS if too few disks are online
   */
  async retry<T>(attempt: () => Awaitable<RoomAttempt<T>>): Promise<T> {
    let outcome = await attempt();
    // Committing everything comes last, because a file that is being replaced loses its old content then.
    for (const commit of [this.commitOverwrites, this.commitAll]) {
      if (isSuccess(outcome)) break;
      await (outcome instanceof OperatingError ? this.commitForQuota() : commit());
      outcome = await this.#reclaim(attempt);
    }
    if (!isSuccess(outcome)) throw outcome instanceof OperatingError ? outcome : this.#refusal(outcome.storageClass);
    this.#successCount++;
    return outcome.value;
  }

  async #reclaim<T>(attempt: () => Awaitable<RoomAttempt<T>>): Promise<RoomAttempt<T>> {
    const { space } = this.options;
    let mostBytes = -Infinity;
    let fruitlessRounds = 0;
    let hasGained = true;
    for (;;) {
      const outcome = await attempt();
      if (isSuccess(outcome) || outcome instanceof OperatingError) return outcome;
      if (!hasGained || fruitlessRounds === FRUITLESS_ROUNDS_MAX) return outcome;
      const { bytes, storageClass, use } = outcome;
      if ((await space.settleIndex(outcome, use)) && this.has(bytes, storageClass, use)) continue;
      const successCount = this.#successCount;
      hasGained = await space.reclaim({ bytes, storageClass });
      if (this.stalled.size > 0) await this.commitAll();
      const freeBytes = space.blobRoomOf(storageClass);
      const isHopeless =
        use === 'growth' && freeBytes <= mostBytes && (await space.capacity(storageClass)).availableBytes < bytes;
      if (!isHopeless) fruitlessRounds = 0;
      else if (this.#successCount > successCount) fruitlessRounds++;
      mostBytes = Math.max(mostBytes, freeBytes);
    }
  }

  #refusal(storageClass: number | undefined): OperatingError {
    const { space, metadataStore } = this.options;
    const { name, group } = metadataStore.classes.get(storageClass);
    const full =
      storageClass === undefined || group === ''
        ? 'the pool is full'
        : `the disks of the storage class "${name}" are full`;
    const hint = 'Delete files, and any snapshots that hold them, or add a disk.';
    return space.refusalOf(storageClass) ?? new OperatingError('ENOSPC', full, { hint });
  }
}

function isSuccess<T>(outcome: RoomAttempt<T>): outcome is { readonly value: T } {
  return 'value' in outcome;
}

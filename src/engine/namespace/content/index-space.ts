/**
 * Decides whether the index may grow. A commit reaches the voters' replicas seconds later, so the free space that the
 * disks report is too high by what is still on its way. That backlog is subtracted, and a writer that finds no room
 * has the replicas updated before it is refused.
 */
import type { Clock } from '../../../base/async/clock.js';
import { COMMIT_INLINE_BYTES_MAX, KiB, REPLICA_STALL_MS } from '../../../base/limits.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import type { Claims } from '../transactions/claims.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** Disk space for each byte of a log entry: once in the log, and twice in a replica whose pages are half full. */
const GROWTH_FACTOR = 3;
const POLL_MS = 50;
/**
 * The log entries of deletions that may wait for the replicas of a full index. They and SQLite's journal fit in a small
 * disk's margin.
 */
const FULL_BACKLOG_BYTES_MAX = 512 * KiB;

export class IndexSpace {
  readonly #index: IndexStore;
  readonly #storage: Storage;
  readonly #clock: Clock;
  readonly #claims: Pick<Claims, 'indexBytes'>;
  #measuredBytes = Infinity;
  /** `IndexStore.appliedBytes` before the measurement. */
  #appliedBytes = 0;

  constructor(index: IndexStore, storage: Storage, clock: Clock, claims: Pick<Claims, 'indexBytes'>) {
    this.#claims = claims;
    this.#index = index;
    this.#storage = storage;
    this.#clock = clock;
  }

  /** True if the disks had no room at the last measurement, whatever the backlog. */
  get exhausted(): boolean {
    return this.#measuredBytes <= 0;
  }

  /** Like `exhausted`, but false if the index will have room once this much space is freed on the data disks. */
  async isExhaustedAfter(freedDiskBytes: number): Promise<boolean> {
    if (!this.exhausted || freedDiskBytes === 0) return this.exhausted;
    return (await this.#storage.indexRoomBytes(freedDiskBytes)) <= 0;
  }

  /** True if there is room even after the backlog has reached the disks. */
  get available(): boolean {
    return this.takes(0);
  }

  /** Works like `available`, after log entries of this size and those that are claimed. */
  takes(entryBytes: number): boolean {
    return this.#measuredBytes > this.comingBytes + GROWTH_FACTOR * (this.#claims.indexBytes + entryBytes);
  }

  /** The space on each voter's disk that the backlog will take, and that the measurement lacks. */
  get comingBytes(): number {
    return GROWTH_FACTOR * (this.#index.appendedBytes - this.#appliedBytes);
  }

  get hasLongBacklog(): boolean {
    return this.#index.appendedBytes - this.#index.appliedBytes > FULL_BACKLOG_BYTES_MAX;
  }

  async measure(): Promise<void> {
    const { appliedBytes } = this.#index;
    this.#measuredBytes = await this.#storage.indexRoomBytes();
    this.#appliedBytes = appliedBytes;
  }

  /** Works like `awaitReplicas`, if a commit may lack room. */
  async awaitBacklog(): Promise<boolean> {
    return !this.takes(COMMIT_INLINE_BYTES_MAX) && this.awaitReplicas();
  }

  /** Waits until the replicas have what is committed now. Returns true if it waited and they have. */
  async awaitReplicas(): Promise<boolean> {
    const index = this.#index;
    const target = index.appendedBytes;
    if (this.#appliedBytes >= target) return false;
    const durable = await index.durable().then(() => true, ignoreReportedElsewhere);
    const endMs = this.#clock.monotonicMs() + REPLICA_STALL_MS;
    while (index.appliedBytes < target) {
      if (durable !== true || !index.writable || this.#clock.monotonicMs() > endMs) return false;
      index.hurryReplicas?.();
      await this.#clock.sleep(POLL_MS);
    }
    return true;
  }
}

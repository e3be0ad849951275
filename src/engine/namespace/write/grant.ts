/**
 * The room that is claimed for writes which another process accepts by itself, as a mount of a cluster does (I22). A
 * grant belongs to one such process and one file. It takes only a part of the room that is left, and ends if it stays
 * unused.
 */
import type { Cancel } from '../../../base/async/clock.js';
import { COMMIT_INLINE_BYTES_MAX } from '../../../base/limits.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { NO_ROOM } from '../transactions/claims.js';
import type { WriteBack } from './write-back.js';

/** Each addition takes at most one of this many parts of the room that is left, because it may stay unused. */
const ROOM_PARTS = 8;
/** A grant ends when it has not changed for this long. Its holder stops using it much earlier. */
const GRANT_MS = 10_000;

interface Dependencies extends Pick<CoreDependencies, 'metadataStore' | 'clock'> {
  readonly writeBack: Pick<WriteBack, 'admission' | 'poolRoom'>;
}

export class RoomGrant {
  #bytes = 0;
  #cancelTimer: Cancel | undefined;

  constructor(
    private readonly dependencies: Dependencies,
    private readonly active: ActiveInode,
  ) {}

  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  /** Returns the bytes added, which may be fewer than were wanted, or 0. */
  add(wantedBytes: number): number {
    const { admission, poolRoom } = this.dependencies.writeBack;
    const { row } = this.active;
    const fits = (bytes: number): boolean =>
      poolRoom.has(bytes, inodeStorageClass(row)) && admission.quotaRefusal(row, bytes) === undefined;
    let bytes = wantedBytes;
    while (bytes > 0 && !fits(bytes * ROOM_PARTS)) bytes = Math.floor(bytes / 2);
    this.#set(this.#bytes + bytes);
    return bytes;
  }

  /** Removes room that was used or given back. */
  subtract(bytes: number): void {
    this.#set(Math.max(0, this.#bytes - bytes));
  }

  end(): void {
    this.#set(0);
  }

  #set(bytes: number): void {
    const { metadataStore, clock } = this.dependencies;
    this.#bytes = bytes;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    if (bytes === 0) return metadataStore.claims.release(this);
    this.#cancelTimer = clock.after(GRANT_MS, () => this.end());
    const indexBytes = Math.min(bytes, COMMIT_INLINE_BYTES_MAX);
    metadataStore.claims.set(this, this.active.row, { ...NO_ROOM, pendingBytes: bytes, indexBytes, quotaBytes: bytes });
  }
}

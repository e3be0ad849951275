/** Stores dirty data as blobs, a bounded number at a time, and records each one in `Locations` as pending. */
import { asOperatingError, isErrno, OperatingError } from '../../../base/errors.js';
import { COMPRESSION_LEVEL_DEFAULT } from '../../../base/values/compression.js';
import { STORES_IN_FLIGHT_MAX, MiB } from '../../../base/limits.js';
import type { Clock } from '../../../base/async/clock.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import type { RemoteContent } from '../../../data/storage/api/direct.js';
import type { BlobProfile, Storage, StoredBlob } from '../../../data/storage/api/storage.js';
import type { BufferPool } from '../../../base/data/buffers.js';
import { readOnlyError } from '../../../metadata/index/api/index-store.js';
import { DIRECT_WRITE_BYTES_MIN, PACK_EXTENT_BYTES_MIN } from '../limits.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { PoolSpace } from './space.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';

/**
 * While disks are offline, a new blob has too few shards. Small data then stays in the index, of which every voter has
 * a copy, until the disks return. Once this much has accumulated, further small data is stored like large data.
 */
export const UNPACKED_BYTES_MAX = 256 * MiB;

export class BlobWriter {
  readonly #storage: Storage;
  readonly #metadataStore: MetadataStore;
  readonly #space: PoolSpace;
  readonly #buffers: BufferPool;
  readonly #slots = new Semaphore(STORES_IN_FLIGHT_MAX);
  /** The streamed stores that are queued or running. */
  #streamed = 0;
  /** Called when there are none any more. */
  readonly #onDrained = new Set<() => void>();

  /** @param buffers buffers of `blobBytesMax` bytes, for `gather` */
  constructor(storage: Storage, metadataStore: MetadataStore, space: PoolSpace, buffers: BufferPool) {
    this.#storage = storage;
    this.#metadataStore = metadataStore;
    this.#space = space;
    this.#buffers = buffers;
  }

  /** Smaller data is to be stored inline. Nothing is packed while disks are offline, so that ends at a limit. */
  get inlineBytesMax(): number {
    const isIndexFull = this.#metadataStore.unpackedBytes >= UNPACKED_BYTES_MAX && !this.#storage.storesInFull;
    return isIndexFull ? PACK_EXTENT_BYTES_MIN + 1 : this.#storage.smallBytesMax;
  }

  /**
   * Stores `data`, which must not change meanwhile.
   * @param streamed see `Storage.store`; by default, the size decides
   * @throws OperatingError ENOSPC, EIO, EROFS
   */
  store(data: Uint8Array, storageClass: number, streamed = data.length >= DIRECT_WRITE_BYTES_MIN): Promise<StoredBlob> {
    return this.#inSlot(streamed, () => this.#store(data, storageClass, streamed, false));
  }

  /**
   * Works like `store`, for pieces whose room is claimed. If that was too little, they take the disks' reserve (I22).
   */
  storeClaimed(parts: readonly Uint8Array[], storageClass: number): Promise<StoredBlob> {
    const [only] = parts;
    if (only === undefined || parts.length > 1) {
      return this.#slots.run(() => this.#joined(parts, (data) => this.#store(data, storageClass, false, true)));
    }
    const streamed = only.length >= DIRECT_WRITE_BYTES_MIN;
    return this.#inSlot(streamed, () => this.#store(only, storageClass, streamed, true));
  }

  async #inSlot(streamed: boolean, store: () => Promise<StoredBlob>): Promise<StoredBlob> {
    if (streamed) this.#streamed++;
    try {
      return await this.#slots.run(store);
    } finally {
      if (streamed) this.#streamEnded();
    }
  }

  #streamEnded(): void {
    this.#streamed--;
    if (this.#streamed > 0) return;
    for (const drained of this.#onDrained) drained();
  }

  /** Resolves when no streamed store is queued or running, or at the latest after `limitMs`. */
  async drained(clock: Pick<Clock, 'after'>, limitMs: number): Promise<void> {
    if (this.#streamed === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#onDrained.add(resolve);
    const cancel = clock.after(limitMs, resolve);
    await promise;
    cancel();
    this.#onDrained.delete(resolve);
  }

  /**
   * Asks another node to write a blob. Resolves with undefined after any failure, which `store` then overcomes or
   * reports.
   */
  async storeFrom(content: RemoteContent, storageClass: number): Promise<StoredBlob | undefined> {
    if (this.#storage.syncBlocked) return undefined;
    const stored = await this.#storage
      .storeFrom?.(content, this.#storage.profileOf(storageClass))
      .catch(ignoreOptionalStep);
    return stored && this.#expect(stored);
  }

  /**
   * Stores several pieces as one blob. They are copied together only when the store can begin, which bounds the buffers
   * in use.
   */
  gather(parts: readonly Uint8Array[], storageClass: number): Promise<StoredBlob> {
    return this.#slots.run(() => this.#joined(parts, (data) => this.#store(data, storageClass, false, false)));
  }

  /**
   * Works like `gather`, for the repacker and the packer. It waits for no slot and no space, because the other writers
   * may wait for it.
   */
  gatherIntoReserve(parts: readonly Uint8Array[], storageClass: number, compresses = false): Promise<StoredBlob> {
    const profile = this.#storage.profileOf(storageClass);
    const compressionLevel =
      compresses && profile.compressionLevel === 0 ? COMPRESSION_LEVEL_DEFAULT : profile.compressionLevel;
    return this.#joined(parts, (data) =>
      this.#storeOnce(data, false, { ...profile, compressionLevel, usesReserve: true }),
    );
  }

  async #joined(parts: readonly Uint8Array[], store: (data: Uint8Array) => Promise<StoredBlob>): Promise<StoredBlob> {
    const buffer = this.#buffers.take();
    try {
      let at = 0;
      for (const part of parts) {
        buffer.set(part, at);
        at += part.length;
      }
      return await store(buffer.subarray(0, at));
    } finally {
      this.#buffers.give(buffer);
    }
  }

  async #store(data: Uint8Array, storageClass: number, streamed: boolean, isClaimed: boolean): Promise<StoredBlob> {
    for (;;) {
      try {
        const profile = this.#storage.profileOf(storageClass);
        return await (isClaimed
          ? this.#storeWithinClaim(data, streamed, profile)
          : this.#storeBesideClaims(data, streamed, profile));
      } catch (thrown) {
        if (!isErrno(thrown, 'ENOSPC')) throw thrown;
        // The disks have refused the blob, whatever the last measurement says.
        const bytes = Math.max(data.length, this.#space.blobRoomOf(storageClass) + 1);
        const hasGained = await this.#space.reclaim({ bytes, storageClass });
        // Other work, or a new measurement, may have shown that much room. Nothing was reclaimed then, so the disks are
        // asked again.
        const fitsNow = this.#space.blobRoomOf(storageClass) >= bytes;
        if (!hasGained && !fitsNow) throw thrown;
      }
    }
  }

  async #storeWithinClaim(data: Uint8Array, streamed: boolean, profile: BlobProfile): Promise<StoredBlob> {
    try {
      return await this.#storeOnce(data, streamed, profile);
    } catch (thrown) {
      if (!isErrno(thrown, 'ENOSPC')) throw thrown;
      return this.#storeOnce(data, streamed, { ...profile, usesReserve: true });
    }
  }

  /** The storage layer knows nothing of claims, and would give their room away. */
  async #storeBesideClaims(data: Uint8Array, streamed: boolean, profile: BlobProfile): Promise<StoredBlob> {
    const { storageClass } = profile;
    if (this.#metadataStore.claims.size > 0 && this.#space.blobRoomOf(storageClass) < data.length) {
      throw this.#space.refusalOf(storageClass) ?? new OperatingError('ENOSPC', 'the pool is full');
    }
    return this.#storeOnce(data, streamed, profile);
  }

  async #storeOnce(data: Uint8Array, streamed: boolean, profile: BlobProfile): Promise<StoredBlob> {
    // No row could be committed for the blob, and the packer would strand one with each attempt.
    if (this.#storage.syncBlocked) throw readOnlyError('EROFS');
    return this.#expect(await this.#storage.store(data, streamed, profile));
  }

  #expect(stored: StoredBlob): StoredBlob {
    this.#metadataStore.locations.expect(stored);
    this.#space.stored(stored.location);
    return stored;
  }

  /** Queues an unwanted blob for the collector. If that fails, the orphan search of the next start finds it (I10). */
  async abandon(stored: StoredBlob): Promise<void> {
    const { blob } = stored.location;
    try {
      await this.#metadataStore.change(async (change) => {
        if (this.#metadataStore.locations.expected(blob) !== undefined) change.registerBlob(blob);
      });
    } catch (thrown) {
      asOperatingError(thrown);
      this.#storage.leave(this.#metadataStore.locations.expected(blob) === undefined ? undefined : blob);
    }
  }
}

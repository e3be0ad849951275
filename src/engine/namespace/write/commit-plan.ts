/**
 * Prepares the commit of a frozen write buffer. It stores the dirty ranges as blobs, leaves small ones to be written
 * inline, and returns the extents that the transaction has to write. It writes no extent itself.
 */
import { Buffer } from 'node:buffer';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { assert } from '../../../base/assert.js';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { allSettled, asOperatingError } from '../../../base/errors.js';
import { COMMIT_INLINE_BYTES_MAX } from '../../../base/limits.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import type { StoredBlob } from '../../../data/storage/api/storage.js';
import type { WriteBuffer } from '../inodes/write-buffer.js';
import { FREE_SHARE_OF_POOL, PACK_EXTENT_BYTES_MIN } from '../limits.js';
import { repackedBytesMin } from '../transactions/blob-usage.js';

/** Adjacent dirty bytes in one window. */
interface DirtyRange {
  readonly start: number;
  end: number;
  readonly parts: Buffer[];
}

/** A blob that is being stored, and the ranges in it. */
interface Stores {
  readonly ranges: readonly DirtyRange[];
  readonly stored: Promise<StoredBlob>;
}

/** The extents to write, in order, and the blobs that were stored only for them. */
export interface Prepared {
  readonly extents: Extent[];
  readonly blobs: StoredBlob[];
  readonly packableBytes: number;
}

/** Returns the bytes of an inline extent that are worth packing. */
function packable(bytes: number): number {
  return bytes > PACK_EXTENT_BYTES_MIN ? bytes : 0;
}

export type CommitPlannerOptions = Pick<CoreDependencies, 'storage' | 'writer' | 'memory' | 'space'>;

export class CommitPlanner {
  readonly #options: CommitPlannerOptions;

  constructor(options: CommitPlannerOptions) {
    this.#options = options;
  }

  /** Stores the data that is in memory. */
  prepare(writeBuffer: WriteBuffer, storageClass: number): Awaitable<Prepared> {
    return this.#prepareSmall(writeBuffer) ?? this.#prepareAny(writeBuffer, storageClass);
  }

  /** Handles the usual small file: one short piece, which is stored inline. */
  #prepareSmall({ ranges }: WriteBuffer): Prepared | undefined {
    const [only] = ranges.ranges;
    if (only === undefined || ranges.size > 1 || only.value.buffer === undefined) return undefined;
    const { start, end, value: chunk } = only;
    const bytes = end - start;
    if (chunk.stored !== undefined || bytes >= this.#options.writer.inlineBytesMax || bytes > COMMIT_INLINE_BYTES_MAX) {
      return undefined;
    }
    const data = only.value.buffer.subarray(start - chunk.base, end - chunk.base);
    return { extents: [{ kind: 'inline', offset: start, bytes, data }], blobs: [], packableBytes: packable(bytes) };
  }

  #prepareAny(writeBuffer: WriteBuffer, storageClass: number): Awaitable<Prepared> {
    const extents: Extent[] = [];
    const small: DirtyRange[] = [];
    const stores: Stores[] = [];
    const aloneBytesMin = this.#aloneBytesMin(writeBuffer, storageClass);
    for (const range of this.#dirtyRanges(writeBuffer, extents)) {
      if (range.end - range.start < aloneBytesMin) {
        small.push(range);
      } else {
        stores.push({ ranges: [range], stored: this.#storeRanges([range], storageClass) });
      }
    }
    const inline = this.#gatherSmall(small, stores, storageClass);
    let packableBytes = 0;
    for (const { start, parts } of inline) {
      // A view is enough, because rows are encoded before the write buffer releases its memory.
      const data = parts.length === 1 && parts[0] !== undefined ? parts[0] : Buffer.concat(parts);
      packableBytes += packable(data.length);
      extents.push({ kind: 'inline', offset: start, bytes: data.length, data });
    }
    return when(stores.length === 0 ? [] : this.#stored(stores, extents), (blobs) => {
      extents.sort((a, b) => a.offset - b.offset);
      return { extents, blobs, packableBytes };
    });
  }

  /**
   * Returns the size from which a range gets a blob of its own. Such a blob is freed whole when its range is
   * overwritten again, but its headers take up to a quarter more space. While space is short, the repacker would soon
   * have to join it with others.
   */
  #aloneBytesMin(writeBuffer: WriteBuffer, storageClass: number): number {
    const { storage, space } = this.#options;
    const plentyBytes = Math.max(space.usableBytesOf(storageClass) * FREE_SHARE_OF_POOL, 2 * writeBuffer.liveBytes);
    if (writeBuffer.ranges.size === 1 || space.blobRoomOf(storageClass) >= plentyBytes) return storage.smallBytesMax;
    return Math.max(storage.smallBytesMax, repackedBytesMin(storage.profileOf(storageClass).k, storage.blobBytesMax));
  }

  /** Waits for the blobs, and adds their extents to `extents`. */
  async #stored(stores: readonly Stores[], extents: Extent[]): Promise<StoredBlob[]> {
    // All stores must end before their memory is released.
    const settled = await allSettled(stores.map(({ stored }) => stored));
    const blobs: StoredBlob[] = [];
    let failure: Error | undefined;
    settled.forEach((result, at) => {
      if (result.status === 'rejected') {
        failure ??= asOperatingError(result.reason);
        return;
      }
      blobs.push(result.value);
      let blobOffset = 0;
      for (const { start, end } of stores[at]?.ranges ?? []) {
        const bytes = end - start;
        extents.push({ kind: 'blob', offset: start, bytes, blob: result.value.location.blob, blobOffset });
        blobOffset += bytes;
      }
    });
    if (failure !== undefined) {
      for (const stored of blobs) await this.#options.writer.abandon(stored);
      throw failure;
    }
    return blobs;
  }

  /** Returns the dirty ranges of a write buffer, and adds the extents of its staged blobs to `extents`. */
  #dirtyRanges(writeBuffer: WriteBuffer, extents: Extent[]): DirtyRange[] {
    const ranges: DirtyRange[] = [];
    const { windowBytes } = this.#options.memory;
    for (const { start, end, value: chunk } of writeBuffer.ranges.ranges) {
      if (chunk.stored !== undefined) {
        const { blob } = chunk.stored.location;
        extents.push({ kind: 'blob', offset: start, bytes: end - start, blob, blobOffset: start - chunk.storedFrom });
        continue;
      }
      assert(chunk.buffer !== undefined, 'dirty bytes without memory');
      const bytes = chunk.buffer.subarray(start - chunk.base, end - chunk.base);
      const last = ranges.at(-1);
      if (last !== undefined && last.end === start && start % windowBytes !== 0) {
        last.end = end;
        last.parts.push(bytes);
      } else {
        ranges.push({ start, end, parts: [bytes] });
      }
    }
    return ranges;
  }

  #storeRanges(ranges: readonly DirtyRange[], storageClass: number): Promise<StoredBlob> {
    const parts = ranges.flatMap((range) => range.parts);
    return this.#options.writer.storeClaimed(parts, storageClass);
  }

  /** Gathers small ranges into blobs if they are too much for one transaction. Returns those that stay inline. */
  #gatherSmall(small: DirtyRange[], stores: Stores[], storageClass: number): DirtyRange[] {
    const { storage, writer } = this.#options;
    const { inlineBytesMax } = writer;
    const bytes = small.reduce((sum, { start, end }) => sum + end - start, 0);
    if (bytes <= COMMIT_INLINE_BYTES_MAX && inlineBytesMax === storage.smallBytesMax) return small;
    let group: DirtyRange[] = [];
    let groupBytes = 0;
    const inline: DirtyRange[] = [];
    const close = (): void => {
      if (groupBytes >= inlineBytesMax) {
        stores.push({ ranges: group, stored: this.#storeRanges(group, storageClass) });
      } else {
        inline.push(...group);
      }
      group = [];
      groupBytes = 0;
    };
    for (const range of small) {
      const rangeBytes = range.end - range.start;
      if (groupBytes + rangeBytes > storage.blobBytesMax) close();
      group.push(range);
      groupBytes += rangeBytes;
    }
    close();
    return inline;
  }
}

/**
 * Collects the content of a new object or part. Each blob becomes an extent of an inode without a name. That inode is
 * an orphan, so the next daemon frees it after a crash (I10). It counts in no quota until it is published. A small
 * object needs no such inode: its bytes stay in memory, and the transaction that publishes it writes them inline.
 *
 *   write, append, share ──▶ seal ──▶ take (in the publishing transaction) ──▶ close
 */
import { Buffer } from 'node:buffer';
import { totalLength } from '../../base/data/bytes.js';
import type { NamespaceDependencies } from '../namespace/dependencies.js';
import { assert } from '../../base/assert.js';
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError, refuse, OperatingError } from '../../base/errors.js';
import { CHANGE_STEP_BYTES, CHANGE_STEP_ROWS, MiB } from '../../base/limits.js';
import { keyAfter } from '../../metadata/index/kv/keys.js';
import { inodeStorageClass, withClass } from '../../metadata/index/schema/class-rows.js';
import { sliceExtent, type Extent } from '../../metadata/index/schema/extent-row.js';
import {
  changedInode,
  type InodeRow,
  INODE_APPEND_ONLY,
  INODE_HAS_XATTRS,
  INODE_IMMUTABLE,
  INODE_CLASS_MASK,
  UNCHARGED,
} from '../../metadata/index/schema/inode-row.js';
import { objectKey, objectPartsKey } from '../../metadata/index/schema/object-rows.js';
import { orphanKey, parseXattrKey, xattrKey, xattrRange } from '../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../metadata/index/schema/work-rows.js';
import { allocateInode, isPackable, withExtents } from '../namespace/inodes/inode-writer.js';
import type { RemoteContent } from '../../data/storage/api/direct.js';
import type { Storage, StoredBlob } from '../../data/storage/api/storage.js';
import type { Activity } from '../namespace/api/activity.js';
import { S_IFREG } from '../namespace/api/modes.js';
import type { Draft, ObjectReader, OwnDraft, FileOwner } from '../namespace/api/object-store.js';
import { extentsToCopy } from '../namespace/files/ranges.js';
import type { ActiveInode } from '../namespace/inodes/active-inode.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';
import type { WriteBack } from '../namespace/write/write-back.js';
import type { DraftBuffers } from './draft-buffers.js';
import { summariseObject } from './key-lookup.js';
import { OpenObject } from './open-object.js';
import type { SharedBlobs, SmallObject } from './shared-blobs.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * An upload bypasses the page cache from the blob with which it reaches this size. It ends with a sync, so the cache
 * only adds a copy.
 */
const OBJECT_DIRECT_BYTES_MIN = 4 * MiB;

export interface DraftOptions extends Pick<
  NamespaceDependencies,
  'metadataStore' | 'activeInodes' | 'writer' | 'packer' | 'epoch'
> {
  readonly activity: Pick<Activity, 'during'>;
  readonly storage: Pick<Storage, 'smallBytesMax'>;
  readonly writeBack: Pick<WriteBack, 'room' | 'poolRoom'>;
  readonly buffers: DraftBuffers;
  readonly sharedBlobs: SharedBlobs;
  readonly clock: Pick<Clock, 'now' | 'yield'>;
}

export class ContentDraft implements OwnDraft {
  size = 0;
  /** The class in which the blobs are stored. It must be set before the first write. */
  storageClass = 0;
  /** The class in which the blobs are stored, if the client has chosen it. */
  chosenClass: number | undefined;
  /** The sender of a part, in whose quotas it counts. */
  owner: FileOwner | undefined;
  /** Is called when the draft is first closed. */
  onClose: (() => void) | undefined;
  readonly #options: DraftOptions;
  readonly #expectedBytes: number;
  /** Holds the inode, once there is one. */
  #active: ActiveInode | undefined;
  /** The last `#filled` bytes of the content. */
  #buffer: Buffer | undefined;
  #filled = 0;
  /** True once the draft takes its buffers from `DraftBuffers`. */
  #pooled = false;
  /** Ends when all earlier blobs are stored. It never rejects. */
  #storing: Promise<void> = Promise.resolve();
  #failure: OperatingError | undefined;

  constructor(options: DraftOptions, expectedBytes: number | undefined) {
    this.#options = options;
    this.#expectedBytes = expectedBytes ?? Infinity;
  }

  /** True if nothing was written or shared. */
  get isEmpty(): boolean {
    return this.size === 0;
  }

  async write(data: Uint8Array): Promise<void> {
    assert(this.size + data.length <= this.#expectedBytes, 'a draft gets no more bytes than were announced');
    for (let at = 0; at < data.length;) {
      this.#buffer ??= this.#newBuffer();
      const buffer = this.#buffer;
      const bytes = Math.min(data.length - at, buffer.length - this.#filled);
      buffer.set(data.subarray(at, at + bytes), this.#filled);
      at += bytes;
      this.#filled += bytes;
      this.size += bytes;
      if (this.#pooled && this.#filled === buffer.length) await this.#storeBuffer(buffer);
    }
  }

  /** Counts bytes that do not pass through `write`, and returns their offset. */
  async #extend(bytes: number): Promise<number> {
    assert(
      this.size + bytes <= this.#expectedBytes && this.#buffer === undefined,
      'a draft gets the announced bytes in one way',
    );
    await this.#awaitStore();
    const offset = this.size;
    this.size += bytes;
    return offset;
  }

  async appendLast(data: Uint8Array): Promise<void> {
    const offset = await this.#extend(data.length);
    if (data.length < this.#options.writer.inlineBytesMax) {
      this.#buffer = Buffer.from(data);
      this.#filled = data.length;
    } else {
      this.#storing = this.#store(data, offset);
    }
    await this.#awaitStore();
  }

  async appendRun(blobs: readonly Uint8Array[]): Promise<void> {
    const offset = await this.#extend(totalLength(blobs));
    this.#storing = this.#attempt(() => this.#storeRun(blobs, offset));
    await this.#awaitStore();
  }

  /** The writer takes blobs in the order of the calls, so no other upload comes between these. */
  async #storeRun(blobs: readonly Uint8Array[], start: number): Promise<void> {
    const { writer, writeBack } = this.#options;
    await writeBack.room(totalLength(blobs), this.storageClass);
    const bypassesCache = start + totalLength(blobs) >= OBJECT_DIRECT_BYTES_MIN;
    const writes = blobs.map((data) => ({
      bytes: data.length,
      outcome: writer.store(data, this.storageClass, bypassesCache).catch(asOperatingError),
    }));
    let offset = start;
    let failure: OperatingError | undefined;
    for (const { bytes, outcome } of writes) {
      const stored = await outcome;
      if (stored instanceof OperatingError) failure ??= stored;
      else if (failure !== undefined) await writer.abandon(stored);
      else failure = await this.#register(stored, offset, bytes).then(() => undefined, asOperatingError);
      offset += bytes;
    }
    if (failure !== undefined) throw failure;
  }

  async appendFrom(content: RemoteContent): Promise<boolean> {
    const { writer, writeBack } = this.#options;
    assert(
      this.size + content.length <= this.#expectedBytes && this.#buffer === undefined,
      'a draft gets the announced bytes in order',
    );
    await this.#awaitStore();
    const offset = this.size;
    this.#storing = this.#attempt(async () => {
      await writeBack.room(content.length, this.storageClass);
      const stored = await writer.storeFrom(content, this.storageClass);
      if (stored === undefined) return;
      await this.#register(stored, offset, content.length);
      this.size += content.length;
    });
    await this.#awaitStore();
    return this.size > offset;
  }

  #newBuffer(): Buffer {
    const { storage, buffers } = this.#options;
    if (this.#expectedBytes < storage.smallBytesMax) return Buffer.allocUnsafe(this.#expectedBytes);
    if (!this.#pooled) buffers.join();
    this.#pooled = true;
    return buffers.take(this.#expectedBytes - this.size);
  }

  async #storeBuffer(buffer: Buffer): Promise<void> {
    const { buffers } = this.#options;
    await this.#awaitStore();
    const data = buffer.subarray(0, this.#filled);
    const offset = this.size - data.length;
    this.#buffer = undefined;
    this.#filled = 0;
    this.#storing = this.#store(data, offset).finally(() => {
      buffers.give(buffer);
    });
    if (!buffers.plenty) await this.#awaitStore();
  }

  #store(data: Uint8Array, offset: number): Promise<void> {
    return this.#attempt(() => this.#storeBlob(data, offset));
  }

  #attempt(work: () => Promise<void>): Promise<void> {
    return Promise.resolve(this.#options.activity.during(work)).catch((error: unknown) => {
      this.#failure = asOperatingError(error);
    });
  }

  async #awaitStore(): Promise<void> {
    await this.#storing;
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #storeBlob(data: Uint8Array, offset: number): Promise<void> {
    const { writer, writeBack, sharedBlobs } = this.#options;
    const bytes = data.length;
    await writeBack.room(bytes, this.storageClass);
    const storeAlone = async (): Promise<void> => {
      const stored = await writer.store(data, this.storageClass, offset + bytes >= OBJECT_DIRECT_BYTES_MIN);
      await this.#register(stored, offset, bytes);
    };
    if (offset > 0 || !sharedBlobs.takes(bytes)) return storeAlone();
    const attach: SmallObject['attach'] = (change, blob, blobOffset) =>
      this.#attach(change, { kind: 'blob', offset, bytes, blob, blobOffset });
    return sharedBlobs.store({ data, attach, storeAlone }, this.storageClass);
  }

  async #attach(change: MetadataTransaction, extent: Extent): Promise<void> {
    this.#append(change, await this.#inode(change), [extent], extent.offset + extent.bytes);
  }

  async #register(stored: StoredBlob, offset: number, bytes: number): Promise<void> {
    const { writer, metadataStore } = this.#options;
    const { blob } = stored.location;
    try {
      await metadataStore.change(async (change) => {
        change.registerBlob(blob);
        await this.#attach(change, { kind: 'blob', offset, bytes, blob, blobOffset: 0 });
      });
    } catch (error) {
      await writer.abandon(stored);
      throw error;
    }
  }

  async share(source: ObjectReader, start: number, end: number): Promise<void> {
    if (source instanceof OpenObject) {
      return this.shareInode(async (change) => source.unchanged(await change.inode(source.row.ino)), start, end);
    }
    // The source is in another partition's range of a split bucket.
    for await (const piece of source.read(start, end)) await this.write(piece);
  }

  /** Fills an empty draft with extents whose blobs the caller holds. */
  async fillWith(extents: readonly Extent[], size: number): Promise<void> {
    const left = [...extents];
    while (left.length > 0) {
      // A step holds at most one inline extent.
      const firstInline = left.findIndex(({ kind }) => kind === 'inline');
      const count = firstInline < 0 ? CHANGE_STEP_ROWS : Math.min(CHANGE_STEP_ROWS, firstInline + 1);
      const step = left.splice(0, count);
      await this.#options.metadataStore.change(async (change) =>
        this.#append(change, await this.#inode(change), step, size),
      );
    }
    this.size = size;
  }

  /** Returns the inode of a sealed draft if it has one, and the bytes that are only in memory. */
  contents(): { readonly row: InodeRow | undefined; readonly tail: Extent[] } {
    const data = this.#buffer?.subarray(0, this.#filled);
    return {
      row: this.#active?.row,
      tail: data?.length ? [{ kind: 'inline', offset: this.size - data.length, bytes: data.length, data }] : [],
    };
  }

  /**
   * Appends a range of another inode, in bounded steps.
   * @param source returns that inode's row in each step, and throws if its content has changed
   */
  async shareInode(
    source: (change: MetadataTransaction) => Promise<InodeRow>,
    start: number,
    end: number,
  ): Promise<void> {
    await this.#options.writeBack.room();
    await this.#appendInode(source, start, end);
  }

  async #appendInode(
    source: (change: MetadataTransaction) => Promise<InodeRow>,
    start: number,
    end: number,
  ): Promise<void> {
    const { metadataStore, clock } = this.#options;
    assert(this.#filled === 0, 'written bytes do not precede shared ones');
    const shift = this.size - start;
    let at = start;
    while (at < end) {
      const from = at;
      const { value: reached } = await metadataStore.change(async (change) => {
        const sequence = await extentsToCopy(change, await source(change), from, end);
        const extents = sequence.extents.map((extent) => {
          const part = sliceExtent(
            extent,
            Math.max(extent.offset, from),
            Math.min(extent.offset + extent.bytes, sequence.end),
          );
          return { ...part, offset: part.offset + shift };
        });
        this.#append(change, await this.#inode(change), extents, sequence.end + shift);
        return sequence.end;
      });
      at = reached;
      await clock.yield();
    }
    this.size += end - start;
  }

  /**
   * Fills an empty draft with a file's content, extended attributes and S3 checksum, in bounded steps. It needs only
   * room in the index, and a commit may wait for it.
   * @param source see `shareInode`
   */
  async copyFile(file: InodeRow, source: (change: MetadataTransaction) => Promise<InodeRow>): Promise<void> {
    const { metadataStore, clock } = this.#options;
    this.storageClass = inodeStorageClass(file);
    await this.#options.writeBack.poolRoom.waitForIndex();
    await this.#appendInode(source, 0, file.size);
    if (file.etag !== '') {
      await metadataStore.change(async (change) => {
        await source(change);
        const row = changedInode(await this.#inode(change), { etag: file.etag });
        change.putInode(row);
        for (const keyOf of [objectKey, objectPartsKey]) {
          const value = await change.get(keyOf(file.ino));
          if (value !== undefined) change.put(keyOf(row.ino), value);
        }
      });
    }
    const range = xattrRange(file.ino);
    const step = async (change: MetadataTransaction, start: Uint8Array): Promise<Uint8Array | undefined> => {
      await source(change);
      const rows = await change.scan({ ...range, start });
      if (rows.length === 0) return undefined;
      const row = await this.#inode(change);
      change.putInode(changedInode(row, { flags: row.flags | INODE_HAS_XATTRS }));
      for (const [at, { key, value }] of rows.entries()) {
        change.put(xattrKey(row.ino, parseXattrKey(key).name), value);
        if (change.entryBytes > CHANGE_STEP_BYTES || at === range.limit - 1) return keyAfter(key);
      }
      return undefined;
    };
    let next = (file.flags & INODE_HAS_XATTRS) === 0 ? undefined : range.start;
    while (next !== undefined) {
      const start: Uint8Array = next;
      next = (await metadataStore.change((change) => step(change, start))).value;
      await clock.yield();
    }
  }

  /**
   * Works like `take` after `copyFile`. The copy has the attributes, version, S3 lock and ETag of `file`, but no flag
   * of chattr(1).
   */
  async takeCopy(change: MetadataTransaction, file: InodeRow): Promise<InodeRow> {
    const { ino, allocatedBytes, generation, flags: copied } = await this.take(change);
    const flags =
      (file.flags & ~(INODE_HAS_XATTRS | INODE_IMMUTABLE | INODE_APPEND_ONLY)) | (copied & ~INODE_CLASS_MASK);
    const etag = file.etag || summariseObject('', file).etag;
    return changedInode(
      { ...file, ino },
      { links: 0, allocatedBytes, generation, flags, etag, quota: change.quotas.effective(file.quota) },
    );
  }

  /** Stores all that does not fit in the publishing transaction. */
  async seal(): Promise<void> {
    if (this.#buffer !== undefined && this.#filled >= this.#options.writer.inlineBytesMax) {
      await this.#storeBuffer(this.#buffer);
    }
    await this.#awaitStore();
    await this.#options.writeBack.room();
  }

  /** Returns the inode with the whole content. It has no link yet, so the transaction must give it one. */
  async take(change: MetadataTransaction): Promise<InodeRow> {
    const row = this.#active === undefined ? this.#newInode(change) : await this.#inode(change);
    if (this.#active !== undefined) change.delete(orphanKey(row.ino));
    return this.#append(change, row, this.contents().tail, this.size);
  }

  async #inode(change: MetadataTransaction): Promise<InodeRow> {
    const { activeInodes, epoch } = this.#options;
    if (this.#active !== undefined) {
      return (await change.inode(this.#active.ino)) ?? refuse('EIO', 'the inode of an upload is missing');
    }
    const row = this.#newInode(change);
    change.put(orphanKey(row.ino), encodeNumber(epoch));
    change.onCommit(() => {
      this.#active = activeInodes.adopt(change.inodes.get(row.ino) ?? row);
      this.#active.holds++;
    });
    return row;
  }

  #newInode(change: MetadataTransaction): InodeRow {
    const row = allocateInode(change, S_IFREG | 0o600, 0, this.#options.clock.now());
    row.writer = change.ownerQuotas.writerOf(UNCHARGED);
    return withClass(row, this.storageClass);
  }

  #append(change: MetadataTransaction, row: InodeRow, extents: readonly Extent[], size: number): InodeRow {
    const { packer } = this.#options;
    const noteCopied = (ino: number, bytes: number): void => {
      const fresh = extents.filter(isPackable).map((extent) => ({ offset: extent.offset, bytes: extent.bytes }));
      if (row.allocatedBytes === 0) packer.note(bytes, { ino, generation: row.generation, extents: fresh, bytes });
      else packer.noteCopied(ino, bytes);
    };
    const grown = changedInode(withExtents(change, row, extents, { noteCopied }), { size });
    change.putInode(grown);
    return grown;
  }

  async close(): Promise<void> {
    const { buffers, activeInodes } = this.#options;
    this.onClose?.();
    this.onClose = undefined;
    await this.#storing;
    const active = this.#active;
    const buffer = this.#buffer;
    const pooled = this.#pooled;
    this.#active = undefined;
    this.#buffer = undefined;
    this.#pooled = false;
    if (pooled && buffer !== undefined) buffers.give(buffer);
    if (pooled) buffers.leave();
    if (active === undefined) return;
    active.holds--;
    // Settling removes the inode unless it has a link. If that fails, `ActiveInodes` tries again later.
    await activeInodes.settle(active)?.catch(ignoreUntilRetry);
  }
}

/** Returns the draft, ready to be published. */
export async function sealed(draft: Draft): Promise<ContentDraft> {
  assert(draft instanceof ContentDraft, 'the draft is of this store');
  await draft.seal();
  return draft;
}

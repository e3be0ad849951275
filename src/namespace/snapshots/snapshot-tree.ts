/** Serves the files of one snapshot. It shares the cache, the locations and the pins of blobs with the readers of the live tree (I5). */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../base/async/clock.js';
import { contentBytesOf } from '../../base/data/location.js';
import { refuse } from '../../base/errors.js';
import { NAME_BYTES_MAX } from '../../base/limits.js';
import type { Pins } from '../../base/data/pins.js';
import { pages } from '../../index/kv/pages.js';
import { decodeBytes, decodeOrder, FIRST_COOKIE } from '../../index/schema/dirent-row.js';
import type { Extent } from '../../index/schema/extent-row.js';
import { INODE_HAS_XATTRS, type InodeRow } from '../../index/schema/inode-row.js';
import { orderKey, orderRange, parseOrderKey, parseXattrKey, symlinkKey, xattrKey, xattrRange } from '../../index/schema/tables.js';
import { hasCustomerKey } from '../../index/schema/object-rows.js';
import { needsCustomerKey } from '../api/object-store.js';
import { isDirectory, S_IFDIR } from '../api/modes.js';
import type { Attributes, DirectoryEntry, Ino } from '../api/namespace.js';
import type { Activity } from '../api/activity.js';
import type { Snapshot, SnapshotTree } from '../api/snapshots.js';
import { attributesOf } from '../inodes/active-inode.js';
import { BlobGone, type Fetched, type Fetcher } from '../read/fetcher.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { SavedState, type Extents } from './saved-state.js';

const LIST_ROWS = 64;
/** A read is repeated if a repack has replaced one of its blobs. */
const READ_TRIES_MAX = 8;
/** A read of at least this size is taken for part of a sequential one. The kernel sends such requests only when it reads ahead. */
const SEQUENTIAL_BYTES_MIN = 128 * 1024;

export interface SnapshotFilesOptions {
  readonly metadataStore: MetadataStore;
  readonly fetcher: Fetcher;
  readonly pins: Pins;
  readonly activity: Pick<Activity, 'during'>;
  readonly clock: Pick<Clock, 'yield'>;
}

/** @throws OperatingError ESTALE if the snapshot is deleted, so that some of its saved rows may be gone */
export function checkLive({ snapshots }: MetadataStore, { id, name }: Snapshot): void {
  if (snapshots.upTo(id) !== id) refuse('ESTALE', `the snapshot "${name}" has been deleted`);
}

export class SnapshotFiles implements SnapshotTree {
  readonly #state: SavedState;

  /** @param snapshot undefined selects the committed files of the live tree */
  constructor(
    private readonly options: SnapshotFilesOptions,
    private readonly snapshot: Snapshot | undefined,
  ) {
    this.#state = new SavedState(options.metadataStore.index, snapshot?.id ?? Infinity, options.clock);
  }

  /** Returns what was read, provided that the snapshot still exists afterwards. */
  async #checked<T>(reading: Promise<T>): Promise<T> {
    const result = await reading;
    if (this.snapshot !== undefined) checkLive(this.options.metadataStore, this.snapshot);
    return result;
  }

  async #row(ino: Ino): Promise<InodeRow> {
    return (await this.#checked(this.#state.inode(ino))) ?? refuse('ESTALE', `the snapshot has no inode ${ino}`);
  }

  async #directory(ino: Ino): Promise<InodeRow> {
    const row = await this.#row(ino);
    return isDirectory(row.mode) ? row : refuse('ENOTDIR', `inode ${ino} is not a directory`);
  }

  async getattr(ino: Ino): Promise<Attributes> {
    return attributesOf(await this.#row(ino));
  }

  async lookup(parent: Ino, name: string): Promise<Attributes | undefined> {
    if (name.length > NAME_BYTES_MAX) refuse('ENAMETOOLONG', `a name of ${name.length} bytes is too long`);
    const above = await this.#directory(parent);
    const ino = name === '.' ? parent : name === '..' ? above.parent : (await this.#checked(this.#state.dirent(parent, name)))?.ino;
    return ino === undefined ? undefined : this.getattr(ino);
  }

  async readlink(ino: Ino): Promise<Buffer> {
    const value = await this.#checked(this.#state.get(symlinkKey(ino)));
    return Buffer.from(decodeBytes(value ?? refuse('EINVAL', `inode ${ino} is not a symbolic link`), 'symlink'));
  }

  async readdir(ino: Ino, offset: number, plus: boolean, room: (entry: DirectoryEntry) => boolean): Promise<void> {
    const { parent, nextCookie } = await this.#directory(ino);
    if (offset < 1 && !room({ ino, name: '.', type: S_IFDIR, nextOffset: 1, attributes: undefined })) return;
    if (offset < 2 && !room({ ino: parent, name: '..', type: S_IFDIR, nextOffset: 2, attributes: undefined })) return;
    if (offset >= nextCookie - 1) return;
    // Entries that were added later have higher cookies, and need not be read.
    const range = { ...orderRange(ino, Math.max(offset, FIRST_COOKIE - 1), LIST_ROWS), end: orderKey(ino, nextCookie) };
    for await (const rows of pages({ scan: (page) => this.#checked(this.#state.scan(page)) }, range))
      for (const { key, value } of rows) {
        const entry = decodeOrder(value);
        const row = plus ? await this.#checked(this.#state.inode(entry.ino)) : undefined;
        if (!room({ ...entry, nextOffset: parseOrderKey(key).cookie, attributes: row && attributesOf(row) })) return;
      }
  }

  /** Calls `use` under the lock, while the extents are still those of the index. */
  async #extents<T>(row: InodeRow, start: number, end: number, use: (found: Extents) => T): Promise<T> {
    const { metadataStore } = this.options;
    return metadataStore.exclusively(async () => use(await this.#checked(this.#state.extents(row, { start, end }))));
  }

  async read(ino: Ino, offset: number, bytes: number): Promise<Fetched> {
    const row = await this.#row(ino);
    if (hasCustomerKey(row)) throw needsCustomerKey();
    for (let tries = 1; ; tries++)
      try {
        return await this.options.activity.during(() => this.#read(row, offset, Math.min(offset + bytes, row.size)));
      } catch (error) {
        if (!(error instanceof BlobGone)) throw error;
        if (tries === READ_TRIES_MAX) refuse('EIO', `inode ${ino} of the snapshot refers to a blob that is missing from the index`);
      }
  }

  async #read(row: InodeRow, start: number, end: number): Promise<Fetched> {
    const { pins, clock } = this.options;
    const data = Buffer.alloc(Math.max(0, end - start));
    for (let at = start; at < end;) {
      const found = await this.#extents(row, at, end, (pinned) => {
        for (const extent of pinned.extents) if (extent.kind === 'blob') pins.pin(extent.blob);
        return pinned;
      });
      const isSequential = found.extents.length <= 2 && data.length >= SEQUENTIAL_BYTES_MIN;
      const copies = found.extents.map((extent) => this.#copy(extent, data.subarray(extent.offset - start), isSequential));
      await Promise.all(copies);
      at = found.end;
      if (at < end) await clock.yield();
    }
    return { pieces: data.length === 0 ? [] : [data], release: () => undefined };
  }

  /** Copies the bytes of an extent, and unpins its blob. */
  async #copy(extent: Extent, into: Buffer, isSequential: boolean): Promise<void> {
    if (extent.kind === 'inline') return into.set(extent.data);
    const { fetcher, pins, metadataStore } = this.options;
    const { blob, blobOffset, bytes } = extent;
    try {
      const location = isSequential ? await metadataStore.locations.find(blob) : undefined;
      const whole = isSequential ? { offset: 0, bytes: location === undefined ? 0 : contentBytesOf(location) } : undefined;
      const fetched = await fetcher.fetch(blob, blobOffset, bytes, {
        extent: whole ?? { offset: blobOffset, bytes },
        access: isSequential ? 'sequential' : 'random',
      });
      let at = 0;
      for (const piece of fetched.pieces) {
        into.set(piece, at);
        at += piece.length;
      }
      fetched.release();
    } finally {
      pins.unpin(blob);
    }
  }

  async seek(ino: Ino, offset: number, whence: 'data' | 'hole'): Promise<number> {
    const row = await this.#row(ino);
    if (offset >= row.size) refuse('ENXIO', `offset ${offset} is past the end of the file`);
    for (let at = offset; at < row.size; await this.options.clock.yield()) {
      const { extents, end } = await this.#extents(row, at, row.size, (found) => found);
      for (const extent of extents) {
        if (whence === 'data') return extent.offset;
        if (extent.offset > at) return at;
        at += extent.bytes;
      }
      if (whence === 'hole' && at < end) return at;
      at = end;
    }
    return whence === 'hole' ? row.size : refuse('ENXIO', `only a hole follows offset ${offset}`);
  }

  async getxattr(ino: Ino, name: string): Promise<Buffer | undefined> {
    if (((await this.#row(ino)).flags & INODE_HAS_XATTRS) === 0 || name.length > NAME_BYTES_MAX) return undefined;
    const value = await this.#checked(this.#state.get(xattrKey(ino, name)));
    return value && Buffer.from(decodeBytes(value, 'xattr'));
  }

  async listxattr(ino: Ino): Promise<string[]> {
    const names: string[] = [];
    if (((await this.#row(ino)).flags & INODE_HAS_XATTRS) === 0) return names;
    for await (const rows of pages({ scan: (page) => this.#checked(this.#state.scan(page)) }, xattrRange(ino)))
      names.push(...rows.map(({ key }) => parseXattrKey(key).name));
    return names;
  }
}

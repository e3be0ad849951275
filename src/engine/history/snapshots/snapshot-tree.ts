/**
 * Serves the files of one snapshot. It caches inode rows and extents, which only a purge outdates, and checks for each
 * call that the snapshot still exists. It shares the cache, the locations and the pins of blobs with the readers of the
 * live tree (I5).
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import type { NamespaceDependencies } from '../../namespace/dependencies.js';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { NAME_BYTES_MAX } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { decodeBytes, decodeOrder, FIRST_COOKIE } from '../../../metadata/index/schema/dirent-row.js';
import { INODE_HAS_XATTRS, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import {
  orderKey,
  orderRange,
  parseOrderKey,
  parseXattrKey,
  symlinkKey,
  xattrKey,
  xattrRange,
} from '../../../metadata/index/schema/tables.js';
import { hasCustomerKey } from '../../../metadata/index/schema/object-rows.js';
import { needsCustomerKey } from '../../namespace/api/object-store.js';
import { isDirectory, S_IFDIR } from '../../namespace/api/modes.js';
import type { Attributes, DirectoryEntry, Ino } from '../../namespace/api/namespace.js';
import type { Activity } from '../../namespace/api/activity.js';
import type { Snapshot, SnapshotTree } from '../../namespace/api/snapshots.js';
import { statAttributes } from '../../namespace/inodes/active-inode.js';
import type { OffsetSpan } from '../../namespace/content/saved-ranges.js';
import { SNAPSHOT_CACHE_BYTES_MAX } from '../limits.js';
import type { Fetched } from '../../namespace/read/fetcher.js';
import { PieceFetcher } from '../../namespace/read/pieces.js';
import { SavedFile, type SavedFileSource } from './saved-file.js';
import { PRESENT, SavedState, type Extents } from './saved-state.js';
import { checkLive } from './snapshot-watch.js';

const LIST_ROWS = 64;
/** The estimated heap size of a cached file without its extents. */
const FILE_OBJECT_BYTES = 512;

export interface SnapshotFilesOptions extends Pick<NamespaceDependencies, 'metadataStore' | 'fetcher' | 'pins'> {
  readonly activity: Pick<Activity, 'during'>;
  readonly clock: Pick<Clock, 'yield'>;
}

export class SnapshotFiles implements SnapshotTree {
  readonly #state: SavedState;
  readonly #source: SavedFileSource;
  readonly #files = new LRUCache<Ino, SavedFile>({
    maxSize: SNAPSHOT_CACHE_BYTES_MAX,
    sizeCalculation: ({ bytes }) => FILE_OBJECT_BYTES + bytes,
  });

  /** @param snapshot undefined selects the committed files of the live tree, for reading files that cannot change */
  constructor(
    private readonly options: SnapshotFilesOptions,
    private readonly snapshot: Snapshot | undefined,
  ) {
    const { metadataStore, fetcher, pins, clock } = options;
    this.#state = new SavedState(metadataStore.index, snapshot ?? PRESENT, clock);
    this.#source = {
      pieces: new PieceFetcher(fetcher, pins),
      clock,
      wholeExtent: (row) => this.#unlessPurged(row, this.#state.wholeExtent(row)),
      extents: (row, range) => this.#extents(row, range),
      resized: (file) => {
        // The cache measures only new entries.
        this.#files.delete(file.row.ino);
        this.#files.set(file.row.ino, file);
      },
    };
  }

  /** Returns what was read, provided that the snapshot still exists afterwards. */
  #checked<T>(reading: Awaitable<T>): Awaitable<T> {
    return when(reading, (result) => {
      if (this.snapshot !== undefined) checkLive(this.options.metadataStore, this.snapshot);
      return result;
    });
  }

  /** Nothing is saved for a purged file, so the extents that were found for it may be those of a later state. */
  #unlessPurged<T>({ ino }: InodeRow, reading: Awaitable<T>): Awaitable<T> {
    return when(this.#checked(reading), (result) => {
      if (this.options.metadataStore.snapshots.purges.length === 0) return result;
      return when(this.#state.inode(ino), (row) =>
        row === undefined ? refuse('ESTALE', `inode ${ino} was purged from the snapshot`) : result,
      );
    });
  }

  #find(ino: Ino): Awaitable<SavedFile | undefined> {
    const cached = this.#files.get(ino);
    if (cached !== undefined) return this.#checked(cached);
    return when(this.#checked(this.#state.inode(ino)), (row) => {
      const file = row && new SavedFile(this.#source, row);
      if (file !== undefined) this.#files.set(ino, file);
      return file;
    });
  }

  #file(ino: Ino): Awaitable<SavedFile> {
    return when(this.#find(ino), (file) => file ?? refuse('ESTALE', `the snapshot has no inode ${ino}`));
  }

  #row(ino: Ino): Awaitable<InodeRow> {
    return when(this.#file(ino), ({ row }) => row);
  }

  #directory(ino: Ino): Awaitable<InodeRow> {
    return when(this.#row(ino), (row) =>
      isDirectory(row.mode) ? row : refuse('ENOTDIR', 'a part of the path is not a directory'),
    );
  }

  async getattr(ino: Ino): Promise<Attributes> {
    return when(this.#row(ino), statAttributes);
  }

  async lookup(parent: Ino, name: string): Promise<Attributes | undefined> {
    if (name.length > NAME_BYTES_MAX) refuse('ENAMETOOLONG', `a name of ${name.length} bytes is too long`);
    const found = when(this.#directory(parent), (parentRow) => {
      if (name === '.') return parent;
      if (name === '..') return parentRow.parent;
      return when(this.#checked(this.#state.dirent(parent, name)), (row) => row?.ino);
    });
    return when(found, (ino) => (ino === undefined ? undefined : when(this.#row(ino), statAttributes)));
  }

  async readlink(ino: Ino): Promise<Buffer> {
    const value = await this.#checked(this.#state.get(symlinkKey(ino)));
    return Buffer.from(decodeBytes(value ?? refuse('EINVAL', 'the file is not a symbolic link'), 'symlink'));
  }

  async readdir(ino: Ino, offset: number, plus: boolean, room: (entry: DirectoryEntry) => boolean): Promise<void> {
    const { parent, nextCookie } = await this.#directory(ino);
    if (offset < 1 && !room({ ino, name: '.', type: S_IFDIR, nextOffset: 1, attributes: undefined })) return;
    if (offset < 2 && !room({ ino: parent, name: '..', type: S_IFDIR, nextOffset: 2, attributes: undefined })) return;
    if (offset >= nextCookie - 1) return;
    // Entries that were added later have higher cookies, and need not be read.
    const range = { ...orderRange(ino, Math.max(offset, FIRST_COOKIE - 1), LIST_ROWS), end: orderKey(ino, nextCookie) };
    for await (const rows of pages({ scan: (page) => this.#checked(this.#state.scan(page)) }, range)) {
      for (const { key, value } of rows) {
        const entry = decodeOrder(value);
        const row = plus ? (await this.#find(entry.ino))?.row : undefined;
        if (!room({ ...entry, nextOffset: parseOrderKey(key).cookie, attributes: row && statAttributes(row) })) return;
      }
    }
  }

  async #extents(row: InodeRow, range: OffsetSpan): Promise<Extents> {
    return this.options.metadataStore.exclusively(() => this.#unlessPurged(row, this.#state.extents(row, range)));
  }

  async read(ino: Ino, offset: number, bytes: number): Promise<Fetched> {
    return when(this.#file(ino), (file) => {
      if (hasCustomerKey(file.row)) throw needsCustomerKey();
      return this.options.activity.during(() => file.read(offset, bytes));
    });
  }

  async seek(ino: Ino, offset: number, whence: 'data' | 'hole'): Promise<number> {
    const row = await this.#row(ino);
    if (offset >= row.size) refuse('ENXIO', `offset ${offset} is past the end of the file`);
    let at = offset;
    while (at < row.size) {
      const { extents, end } = await this.#extents(row, { start: at, end: row.size });
      for (const extent of extents) {
        if (whence === 'data') return extent.offset;
        if (extent.offset > at) return at;
        at += extent.bytes;
      }
      if (whence === 'hole' && at < end) return at;
      at = end;
      await this.options.clock.yield();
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
    for await (const rows of pages({ scan: (page) => this.#checked(this.#state.scan(page)) }, xattrRange(ino))) {
      names.push(...rows.map(({ key }) => parseXattrKey(key).name));
    }
    return names;
  }
}

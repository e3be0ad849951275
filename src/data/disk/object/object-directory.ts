/**
 * A store as a directory of files. Files in `segments/` are key prefixes (segment-file.ts), and all other names are in
 * the catalog.
 */
import { posix } from 'node:path';
import type { Clock, Random } from '../../../base/async/clock.js';
import { newUuid } from '../../../base/data/ids.js';
import { KiB } from '../../../base/limits.js';
import type { Capacity, Disk, DiskFile, OpenMode } from '../device/disk.js';
import type { OpenDirectory } from '../identity/disk-opener.js';
import { CatalogFile } from './catalog-file.js';
import {
  CATALOG_PREFIX,
  catalogPartKey,
  PARTS_PREFIX,
  type CatalogContents,
  type CatalogFileEntry,
} from './catalog-format.js';
import { Catalog } from './catalog.js';
import type { ObjectClient } from './object-client.js';
import { SegmentFile } from './segment-file.js';
import { SegmentObjects, SEGMENTS } from './segment-objects.js';
import { ObjectDiskStore } from './store.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/** The size of a store's trial write. It takes well under a second on a slow uplink. */
const STORE_TRIAL_BYTES = 64 * KiB;
/**
 * The free space that a store without a nominal size reports. The sum over POOL_DISKS_MAX stores is far more than one
 * pool holds.
 */
const STORE_FREE_BYTES = 2 ** 45;
/** So many names in the root show that it holds other people's objects. A bucket may have millions. */
const ROOT_NAMES_ENOUGH = 1000;

function parentOf(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')));
}

function isSegment(path: string): boolean {
  return parentOf(path) === SEGMENTS;
}

export class ObjectDirectory implements OpenDirectory {
  readonly store: ObjectDiskStore;
  readonly catalog: Catalog;
  readonly #segments: SegmentObjects;
  readonly #random: Random;
  readonly #capacityBytes: number | undefined;

  /** @param directory the address as the operator gave it */
  constructor(
    readonly directory: string,
    client: ObjectClient,
    clock: Clock,
    random: Random,
  ) {
    this.store = new ObjectDiskStore(client, clock);
    this.catalog = new Catalog(this.store, random);
    this.#segments = new SegmentObjects(this.store);
    this.#random = random;
    this.#capacityBytes = client.capacityBytes;
  }

  /** A store has no lock. README.md says what takes its place. */
  lock(): Promise<void> {
    return Promise.resolve();
  }

  /** Opens a file. `owner` becomes the file's `disk`. */
  async open(path: string, { create = false, write = false }: OpenMode = {}, owner?: Disk): Promise<DiskFile> {
    const { store, catalog } = this;
    const opening = { store, path, writable: write, owner };
    store.checkUsable();
    if (isSegment(path)) {
      if (create && (await store.names(`${path}/`, 1)).length > 0) throw store.error('EEXIST', path, 'exists already');
      return new SegmentFile(opening, this.#segments);
    }
    if (!create) return new CatalogFile(opening, catalog, this.#random, this.#find(await catalog.load(), path));
    const entry = { path, id: newUuid(this.#random), extents: [] };
    await catalog.change((contents) => {
      this.#checkParent(contents, path);
      if (this.#paths(contents).includes(path)) throw store.error('EEXIST', path, 'exists already');
      return { ...contents, files: [...contents.files, entry] };
    });
    return new CatalogFile(opening, catalog, this.#random, entry);
  }

  /** The root also lists the objects of other programs, so that a prefix that is in use does not become a disk. */
  async list(path: string): Promise<string[]> {
    if (path === SEGMENTS) return this.store.names(`${SEGMENTS}/`);
    const contents = await this.catalog.load();
    if (path !== '' && !contents.directories.includes(path)) throw this.store.error('ENOENT', path, 'does not exist');
    const names = this.#paths(contents).flatMap((each) => (parentOf(each) === path ? posix.basename(each) : []));
    if (path !== '') return names;
    const found = await this.store.names('', ROOT_NAMES_ENOUGH);
    return [...new Set([...names, ...found.filter((name) => ![CATALOG_PREFIX, PARTS_PREFIX].includes(`${name}/`))])];
  }

  async makeDirectory(path: string): Promise<void> {
    this.store.checkUsable();
    if (path === SEGMENTS) return;
    await this.catalog.change((contents) => {
      this.#checkParent(contents, path);
      return contents.directories.includes(path)
        ? contents
        : { ...contents, directories: [...contents.directories, path] };
    });
  }

  /** Every change of a name is durable at once. */
  readonly syncDirectory: OpenDirectory['syncDirectory'] = () => Promise.resolve().then(() => this.store.checkUsable());

  async unlink(path: string): Promise<void> {
    if (isSegment(path)) return this.#segments.remove(path);
    await this.catalog.change((contents) => {
      const entry = this.#find(contents, path);
      return { ...contents, files: contents.files.filter((file) => file !== entry) };
    });
  }

  /** Rejects with ENOTEMPTY unless the directory is empty. */
  async removeDirectory(path: string): Promise<void> {
    if ((await this.list(path)).length > 0) throw this.store.error('ENOTEMPTY', path, 'is not empty');
    await this.catalog.change((contents) => ({
      ...contents,
      directories: contents.directories.filter((each) => each !== path),
    }));
  }

  async rename(from: string, to: string): Promise<void> {
    if (isSegment(from) || isSegment(to)) throw this.store.error('ENOTSUP', from, 'cannot be renamed');
    for (const user of [...this.catalog.users]) {
      if (user.path === from) await user.publish();
    }
    await this.catalog.change((contents) => {
      const entry = this.#find(contents, from);
      this.#checkParent(contents, to);
      return {
        ...contents,
        files: [...contents.files.filter((file) => file !== entry && file.path !== to), { ...entry, path: to }],
      };
    });
  }

  /** A store that has no nominal size and reports none always has the same free space. */
  async capacity(): Promise<Capacity> {
    const extents = this.catalog.contents.files.flatMap((file) => file.extents);
    const usedBytes = extents.reduce((sum, { bytes }) => sum + bytes, await this.#segments.usedBytes());
    const reported = this.#capacityBytes === undefined ? await this.store.space() : undefined;
    if (reported !== undefined) return { totalBytes: reported.totalBytes, freeBytes: reported.freeBytes };
    const totalBytes = this.#capacityBytes ?? usedBytes + STORE_FREE_BYTES;
    const capacity = { totalBytes, freeBytes: Math.max(0, totalBytes - usedBytes) };
    if (this.store.isFull) return { ...capacity, nominal: 'full' };
    return this.#capacityBytes === undefined ? { ...capacity, nominal: 'unknown' } : capacity;
  }

  get listedUsage(): Pick<SegmentObjects, 'known' | 'resume'> {
    return this.#segments;
  }

  /** See `Disk.tryWriting`. The object is a part that no file names, so a sweep deletes it if it stays. */
  async tryWriting(): Promise<void> {
    const refusal = await this.store.writeRefusal();
    if (refusal !== undefined) throw refusal;
    const key = catalogPartKey(newUuid(this.#random), 0);
    this.catalog.leftParts();
    await this.store.create(key, new Uint8Array(STORE_TRIAL_BYTES));
    this.store.delete([key]).catch(ignoreInCleanup);
  }

  /** Deletes the catalog and the parts, unless a file is left. It is the last step of `destroy`. */
  erase(): Promise<void> {
    return this.catalog.erase();
  }

  close(): Promise<void> {
    this.store.end(this.store.error('EBADF', '', 'was closed'));
    return Promise.resolve();
  }

  #paths({ directories, files }: CatalogContents): string[] {
    return [...directories, ...files.map(({ path }) => path)];
  }

  #checkParent({ directories, files }: CatalogContents, path: string): void {
    const parent = parentOf(path);
    if (files.some((file) => file.path === parent)) throw this.store.error('ENOTDIR', parent, 'is not a directory');
    if (parent !== '' && !directories.includes(parent)) throw this.store.error('ENOENT', parent, 'does not exist');
  }

  #find(contents: CatalogContents, path: string): CatalogFileEntry {
    this.#checkParent(contents, path);
    const entry = contents.files.find((file) => file.path === path);
    if (entry === undefined) throw this.store.error('ENOENT', path, 'does not exist');
    return entry;
  }
}

/**
 * The disks that the operator took offline with `ostraka disk offline`. A file in the state directory lists their ids,
 * and the pool opens its disks through `guard`, which refuses them. To every layer above, such a disk is simply absent.
 *
 * The list is not in the superblocks or the index, for two reasons. It must be known before any disk is touched. And
 * `disk online` must work when the pool has lost its quorum in the meantime, and can store nothing. A release that does
 * not know the file uses the disks, which is as safe as the return of any absent disk.
 */
import { mkdir, readFile, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Mutex } from '../../base/async/mutex.js';
import type { Uuid } from '../../base/data/ids.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { createTemporary } from '../../base/owned-files.js';
import { renameDurably, syncFolder, type Folders, type PoolIdentity } from '../config/folders.js';
import type { PoolDefinition } from '../config/pool-definition.js';
import type { DiskOpener, IdentifyDisk } from '../../data/disk/identity/disk-opener.js';

/** The reason that is shown for such a disk. */
export const TAKEN_OFFLINE = 'it was taken offline for planned work. Bring it back with "ostraka disk online"';

/**
 * Returns the path of the list of disks that were taken offline. The file has one disk id on each line, and exists only
 * while a disk is offline.
 */
export function outagesPath({ state }: Folders, { name, poolId }: PoolIdentity): string {
  return join(state, `${name}-${poolId.slice(0, 8)}.offline`);
}

/**
 * Returns the error with which a disk that was taken offline is refused. The disk set treats ESTALE as an absent disk,
 * which returns without a retry delay and without suspicion.
 */
export function takenOffline(directory: string): OperatingError {
  return new OperatingError('ESTALE', TAKEN_OFFLINE, { disk: directory });
}

export class PlannedOutages {
  readonly #path: string;
  /** The ids, each with the directories that must not be touched. */
  #disks: ReadonlyMap<string, readonly string[]>;
  readonly #changing = new Mutex();

  private constructor(path: string, disks: ReadonlyMap<string, readonly string[]>) {
    this.#path = path;
    this.#disks = disks;
  }

  /** @throws OperatingError if the file exists but cannot be read */
  static async load(folders: Folders, definition: PoolDefinition): Promise<PlannedOutages> {
    const path = outagesPath(folders, definition);
    const text = await readFile(path, 'latin1').catch((thrown: unknown) => {
      const error = asOperatingError(thrown, {
        path,
        hint: 'This file lists the disks that were taken offline. Remove it to use them all.',
      });
      if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return '';
      throw error;
    });
    const ids = new Set(text.split(/\s+/));
    // The replacement of an offline disk may be mounted in its place.
    const inUse = new Set(definition.members.filter(({ id }) => !ids.has(id)).map(({ directory }) => directory));
    const listed = definition.members.filter(({ id }) => ids.has(id));
    return new PlannedOutages(
      path,
      new Map(listed.map(({ id, directory }) => [id, inUse.has(directory) ? [] : [directory]])),
    );
  }

  has(id: string): boolean {
    return this.#disks.has(id);
  }

  /** Whether the directory is the place of a disk that was taken offline. */
  covers(directory: string): boolean {
    return [...this.#disks.values()].some((directories) => directories.includes(directory));
  }

  /** Resolves when the record is durable. The disk's next probe then fails. */
  add(id: Uuid, directory: string): Promise<void> {
    return this.#change((disks) => disks.set(id, [...new Set([...(disks.get(id) ?? []), directory])]));
  }

  remove(id: Uuid): Promise<void> {
    return this.#change((disks) => disks.delete(id));
  }

  /**
   * Runs `join`, which puts a new disk at `directory`. If it succeeds, the directory is no longer the place of an
   * offline disk.
   */
  async reusing<T>(directory: string, join: () => Promise<T>): Promise<T> {
    const before = this.#disks;
    const lifted = new Map(
      [...before].map(([id, directories]) => [id, directories.filter((each) => each !== directory)]),
    );
    this.#disks = lifted;
    try {
      return await join();
    } catch (error) {
      if (this.#disks === lifted) this.#disks = before;
      throw error;
    }
  }

  /**
   * Returns an opener that leaves the directories of these disks alone, and refuses the disks before locking them if
   * they are elsewhere.
   */
  guard(opener: DiskOpener): DiskOpener {
    const checked = (identify: IdentifyDisk): IdentifyDisk => {
      return async (directory) => {
        const id = await identify(directory);
        if (this.has(id)) throw takenOffline(directory.directory);
        return id;
      };
    };
    return {
      openDirectory: (path) => (this.covers(path) ? Promise.reject(takenOffline(path)) : opener.openDirectory(path)),
      openDisk: (path, identify, forReading) =>
        this.covers(path) ? Promise.reject(takenOffline(path)) : opener.openDisk(path, checked(identify), forReading),
    };
  }

  #change(change: (disks: Map<string, readonly string[]>) => unknown): Promise<void> {
    return this.#changing.enqueue(async () => {
      const disks = new Map(this.#disks);
      change(disks);
      if (disks.size !== this.#disks.size) {
        await this.#store([...disks.keys()]).catch((error: unknown) => {
          throw asOperatingError(error, {
            path: this.#path,
            hint: 'Make sure that the state directory is writable and has free space.',
          });
        });
      }
      this.#disks = disks;
    });
  }

  async #store(ids: readonly string[]): Promise<void> {
    const folder = dirname(this.#path);
    if (ids.length === 0) {
      await rm(this.#path, { force: true });
      await syncFolder(folder);
      return;
    }
    await mkdir(folder, { recursive: true });
    const file = await createTemporary(`${this.#path}.new`, 0o666);
    try {
      await file.writeFile(ids.map((id) => `${id}\n`).join(''));
      await file.sync();
    } finally {
      await file.close();
    }
    await renameDurably(`${this.#path}.new`, this.#path);
  }
}

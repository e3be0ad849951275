/**
 * What the two kinds of files on a store have in common. A store has no page cache, and allocates nothing in advance.
 */
import { must } from '../../../base/assert.js';
import type { Disk, DiskFile } from '../device/disk.js';
import type { ObjectDiskStore } from './store.js';

/** How a file was opened. */
export interface Opening {
  readonly store: ObjectDiskStore;
  readonly path: string;
  readonly writable: boolean;
  /** Undefined until the store has been identified as a disk. */
  readonly owner: Disk | undefined;
}

export abstract class ObjectFile implements DiskFile {
  readonly path: string;
  poisoned = false;
  protected readonly store: ObjectDiskStore;
  readonly #opening: Opening;

  constructor(opening: Opening) {
    this.#opening = opening;
    this.path = opening.path;
    this.store = opening.store;
  }

  get disk(): Disk {
    return must(this.#opening.owner, () => `${this.path} was opened before its store had an identity`);
  }

  abstract write(offset: number, buffers: readonly Uint8Array[]): Promise<void>;
  abstract read(offset: number, bytes: number): Promise<Buffer>;
  abstract dropCache(): Promise<void>;
  abstract sync(): Promise<void>;
  abstract size(): Promise<number>;
  abstract nextData(offset: number): Promise<number>;
  abstract punch(offset: number, bytes: number): Promise<boolean>;
  abstract close(): Promise<void>;

  writeSynced(offset: number, buffers: readonly Uint8Array[], directory?: string): Promise<string> {
    return this.poisonOnFailure(async () => {
      await this.write(offset, buffers);
      await this.sync();
      return directory === undefined ? '' : (await this.disk.list(directory)).map((name) => `${name}/`).join('');
    });
  }

  prefetch(): Promise<void> {
    return Promise.resolve();
  }

  preallocate(): Promise<boolean> {
    return Promise.resolve(false);
  }

  protected checkWritable(): void {
    this.store.checkUsable();
    if (!this.#opening.writable) throw this.store.error('EBADF', this.path, 'is not open for writing');
    if (this.poisoned) throw this.store.error('EIO', this.path, 'accepts no writes, because an earlier one failed');
  }

  protected async poisonOnFailure<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      this.poisoned = true;
      throw error;
    }
  }
}

/**
 * Implements `Disk` for a real directory, which it identifies with a function that the caller supplies, and then locks.
 */
import { systemClock } from '../../../base/async/clock.js';
import type { Uuid } from '../../../base/data/ids.js';
import type { Traffic } from '../../../base/data/traffic.js';
import type { OperatingError } from '../../../base/errors.js';
import { asOperatingError } from '../../../base/errors.js';
import type { Capacity, Disk, DiskFile, DiskHealth, OpenMode } from './disk.js';
import { LOCK_FILE, openNativeDirectory, type NativeDirectory, type NativeDirectoryOptions } from './native-disk.js';
import { diskError } from './disk-error.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** A second change within this time may leave a file's modification time as it is. */
const TIMESTAMP_GRAIN_MS = 2000;

interface StampedFile {
  size(): Promise<number>;
  modifiedMs(): Promise<number>;
  close(): Promise<void>;
}

/**
 * Lets the probe of an idle disk work from the kernel's memory, so that the disk can sleep. The kernel may drop the
 * superblock's pages at any time, but keeps the name and the inode of an open file.
 */
class IdentityCache {
  /** Closing the disk closes the file. */
  #held:
    | { readonly file: StampedFile; readonly stamp: string; readonly sinceMs: number; readonly settled: boolean }
    | undefined;

  /**
   * Calls `verify`, unless neither the superblock's size and time nor the number of writes to the disk have changed
   * since it last succeeded.
   * @param file the superblock, just opened by its name; this method takes it over
   */
  async check(file: StampedFile, writes: number, verify: () => Promise<void>): Promise<void> {
    let spare: StampedFile | undefined = file;
    try {
      const stamp = `${await file.size()} ${await file.modifiedMs()} ${writes}`;
      const same = this.#held?.stamp === stamp ? this.#held : undefined;
      if (same?.settled) return;
      const nowMs = systemClock.monotonicMs();
      const sinceMs = same?.sinceMs ?? nowMs;
      await verify();
      spare = this.#held?.file;
      this.#held = { file, stamp, sinceMs, settled: nowMs - sinceMs >= TIMESTAMP_GRAIN_MS };
    } finally {
      await spare?.close();
    }
  }
}

/** Reads the disk's id from its superblock. Rejects if the superblock is missing or unreadable. */
export type IdentifyDirectory = (directory: NativeDirectory) => Promise<Uuid>;

/** A native directory that this process has identified and locked. */
class NativeDisk implements Disk {
  readonly health: DiskHealth;
  readonly #identity = new IdentityCache();

  constructor(
    readonly native: NativeDirectory,
    readonly id: Uuid,
    private readonly identify: IdentifyDirectory,
    private readonly identityFile: string | undefined,
  ) {
    this.health = native.health;
  }

  get directory(): string {
    return this.native.directory;
  }

  get onFull(): (() => Promise<void>) | undefined {
    return this.native.onFull;
  }

  set onFull(action: (() => Promise<void>) | undefined) {
    this.native.onFull = action;
  }

  open(path: string, mode?: OpenMode): Promise<DiskFile> {
    return this.native.open(path, mode, this);
  }

  list(path: string): Promise<string[]> {
    return this.native.list(path);
  }

  /** A disk that was emptied since the last probe stays empty, so that it can take its own place as a new disk. */
  async makeDirectory(path: string): Promise<void> {
    const names = await this.native.list('');
    if (this.identityFile !== undefined && !names.includes(this.identityFile)) await this.#verify();
    await this.native.makeDirectory(path);
  }

  syncDirectory(path: string): Promise<void> {
    return this.native.syncDirectory(path);
  }

  unlink(path: string): Promise<void> {
    return this.native.unlink(path);
  }

  rename(from: string, to: string): Promise<void> {
    return this.native.rename(from, to);
  }

  capacity(): Promise<Capacity> {
    return this.native.capacity();
  }

  syncAll(): Promise<void> {
    return this.native.syncAll();
  }

  async probe(): Promise<void> {
    await this.native.identityStillAt(this.directory);
    // A file system that was shut down refuses to open a file. `identify` then reports the error.
    const file =
      this.identityFile === undefined
        ? undefined
        : await this.native.open(this.identityFile).catch(ignoreReportedElsewhere);
    if (file === undefined) await this.#verify();
    else await this.#identity.check(file, this.traffic().write.operations, () => this.#verify());
  }

  /**
   * After an error, newer kernels refuse writes to ext4 without marking it as read-only, so statfs(2) and access(2)
   * cannot tell.
   */
  async writeRefusal(): Promise<OperatingError | undefined> {
    const error = await this.native
      .open(LOCK_FILE, { write: true })
      .then((file) => file.close().then(() => undefined), asOperatingError);
    return error?.code === 'EROFS' ? error : undefined;
  }

  async #verify(): Promise<void> {
    const id = await this.identify(this.native);
    if (id !== this.id) {
      throw diskError('ESTALE', this.directory, `is not the one that was opened: its id is now ${id}, not ${this.id}`, {
        hint: 'Mount the disk that belongs here.',
      });
    }
  }

  externalPath(path: string): Promise<string> {
    return this.native.externalPath(path);
  }

  traffic(): Traffic {
    return this.native.traffic();
  }

  close(): Promise<void> {
    return this.native.close();
  }
}

export interface NativeDiskOptions extends NativeDirectoryOptions {
  /** Also accepts a disk whose file system is read-only. */
  readonly forReading?: boolean;
  /** The file that `identify` reads. While it and the disk are unchanged, a probe does not read it. */
  readonly identityFile?: string;
}

/**
 * Opens a directory, identifies it and locks it. This order ensures that nothing is written to a directory that is not
 * the expected disk.
 * @param identify reads and checks the superblock. `probe` calls it again.
 * @throws OperatingError from `identify`, or EBUSY if another process owns the disk.
 */
export async function openNativeDisk(
  path: string,
  identify: IdentifyDirectory,
  options: NativeDiskOptions = {},
): Promise<Disk> {
  const directory = await openNativeDirectory(path, options);
  try {
    const id = await identify(directory);
    await directory.lock(options.forReading);
    return new NativeDisk(directory, id, identify, options.identityFile);
  } catch (error) {
    await directory.close();
    throw error;
  }
}

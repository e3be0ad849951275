/**
 * Keeps space allocated on a disk for the case that it fills up completely, for example because of other programs. The
 * space is then released, so that the log and the replicas keep working and users can delete files, which also needs a
 * transaction. It is allocated again when there is plenty of room. ../disk-watch.ts keeps one reserve for each writable
 * data disk.
 *
 *   released ──three times its size is free──▶ held ──less than half its size is free, or a call fails with ENOSPC──▶
 *   released
 */
import { asOperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { Disk } from './disk.js';

/** The largest size of a disk's reserve file, which holds a few log files. A small disk reserves 1/64 of its size. */
const RESERVE_FILE_BYTES_MAX = 64 * MiB;
/** The file's name in the disk's directory. It holds no data and may be deleted at any time. */
export const RESERVE_FILE = 'ostraka.reserve';

/** The size of the reserve on a disk of this size. */
function reserveFileBytes(totalBytes: number): number {
  return Math.floor(Math.min(RESERVE_FILE_BYTES_MAX, totalBytes / 64));
}

export class ReserveFile {
  readonly #disk: Disk;
  readonly #onChange: (held: boolean) => void;
  #heldBytes = 0;
  #known = false;
  /** The file system cannot preallocate, so there is no reserve. */
  #impossible = false;
  #busy: Promise<void> | undefined;
  #ended = false;

  /** @param onChange called when the reserve is allocated or released */
  constructor(disk: Disk, onChange: (held: boolean) => void) {
    this.#disk = disk;
    this.#onChange = onChange;
    disk.onFull = () => this.#release();
  }

  /** The bytes that are currently reserved. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  async #release(): Promise<void> {
    // A running check may have seen the disk before it was full.
    await this.#busy;
    await this.check(true);
  }

  /**
   * Allocates or releases the reserve, depending on the free space. Disk errors are ignored, because other calls report
   * them.
   */
  check(full = false): Promise<void> {
    if (this.#ended) return Promise.resolve();
    this.#busy ??= this.#check(full)
      .catch((thrown: unknown) => {
        asOperatingError(thrown);
      })
      .finally(() => {
        this.#busy = undefined;
      });
    return this.#busy;
  }

  async #check(full: boolean): Promise<void> {
    if (!this.#known) await this.#remove();
    this.#known = true;
    const { totalBytes, freeBytes } = await this.#disk.capacity();
    const bytes = reserveFileBytes(totalBytes);
    if (this.#heldBytes > 0 && (full || freeBytes < this.#heldBytes / 2)) {
      await this.#remove();
      this.#heldBytes = 0;
      this.#onChange(false);
    } else if (this.#heldBytes === 0 && !full && !this.#impossible && freeBytes >= 3 * bytes) {
      await this.#take(bytes);
    }
  }

  async #take(bytes: number): Promise<void> {
    const file = await this.#disk.open(RESERVE_FILE, { create: true, write: true });
    try {
      this.#impossible = !(await file.preallocate(0, bytes, { mayGrow: true }));
    } catch (error) {
      await this.#remove();
      throw error;
    } finally {
      await file.close();
    }
    if (this.#impossible) return this.#remove();
    this.#heldBytes = bytes;
    this.#onChange(true);
  }

  async #remove(): Promise<void> {
    try {
      await this.#disk.unlink(RESERVE_FILE);
    } catch (thrown) {
      if (asOperatingError(thrown).code !== 'ENOENT') throw thrown;
    }
  }

  /** Stops managing the reserve, because the disk is going offline or has become read-only. */
  end(): void {
    this.#ended = true;
    this.#disk.onFull = undefined;
  }
}

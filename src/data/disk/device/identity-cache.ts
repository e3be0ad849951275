/**
 * Lets the probe of an idle disk work from the kernel's memory, so that the disk can sleep. The kernel may drop the
 * superblock's pages at any time, but keeps the name and the inode of an open file.
 */
import { systemClock } from '../../../base/async/clock.js';

/** A second change within this time may leave a file's modification time as it is. */
const TIMESTAMP_GRAIN_MS = 2000;

interface StampedFile {
  size(): Promise<number>;
  modifiedMs(): Promise<number>;
  close(): Promise<void>;
}

export class IdentityCache {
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

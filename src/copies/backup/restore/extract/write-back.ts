/**
 * Sends a large file to the disk while the extraction goes on. The kernel would keep gigabytes in its cache, and the
 * disk would begin its work only at the final sync. That sync remains what makes the files durable.
 */
import { close, constants, fdatasync } from 'node:fs';
import { promisify } from 'node:util';
import { asOperatingError, type OperatingError, refuse } from '../../../../base/errors.js';
import { MiB } from '../../../../base/limits.js';
import { nativeIo } from '../../../../base/native/native-io.js';
import type { DescriptorEntry } from './entries.js';

/** A disk writes this much in far more time than the sync itself costs. */
const STEP_BYTES = 16 * MiB;

const syncAsync = promisify(fdatasync);
const closeAsync = promisify(close);

/** Syncs a large file in the background while it is written. It runs one sync at a time, and no write waits for it. */
export class BackgroundSync {
  #entry: DescriptorEntry | undefined;
  #unsyncedBytes = 0;
  #running: Promise<void> | undefined;
  #failure: OperatingError | undefined;

  wrote(entry: DescriptorEntry, bytes: number): void {
    if (entry !== this.#entry) this.#unsyncedBytes = 0;
    this.#entry = entry;
    this.#unsyncedBytes += bytes;
    if (this.#unsyncedBytes < STEP_BYTES || this.#running !== undefined) return;
    this.#unsyncedBytes = 0;
    // The writer may close its own descriptor meanwhile.
    const fd = nativeIo().openEntry(entry.fd, entry.name, constants.O_RDONLY);
    if (fd >= 0) this.#running = this.#sync(fd);
  }

  async #sync(fd: number): Promise<void> {
    try {
      await syncAsync(fd).finally(() => closeAsync(fd));
    } catch (thrown) {
      const error = asOperatingError(thrown);
      // A file system without the call answers EINVAL.
      if (error.code !== 'EINVAL') this.#failure ??= error;
    }
    this.#running = undefined;
  }

  async settle(): Promise<void> {
    await this.#running;
  }

  /** A file system may report a failed write only once, so the final sync could miss it. @throws OperatingError */
  async finish(): Promise<void> {
    await this.settle();
    const failure = this.#failure;
    if (failure !== undefined) refuse(failure.code, `the disk has not stored the files: ${failure.message}`);
  }
}

/**
 * Keeps programs from reading bytes that nobody wrote, while the kernel has a file's size wrong after a failed write
 * (I6). With the write-back cache, the kernel ignores the size in every reply. It ends a read at its own size, and pads
 * a short reply with zeros.
 *
 * - A size that is too small is raised at once, by storing the file's last byte in the kernel's cache
 *   (FUSE_NOTIFY_STORE).
 * - Nothing lowers a size that is too large. Requests for the lost bytes therefore fail until the kernel has forgotten
 *   the inode.
 *
 * Without the write-back cache the kernel accepts our sizes, and a short read tells it where the file ends.
 */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import { within } from '../../../base/async/waiting.js';
import { OperatingError, orElse } from '../../../base/errors.js';
import { opensForWrite, opensWriteOnly } from '../../../engine/namespace/api/modes.js';
import type { OpenHandle, Ino, Namespace } from '../../../engine/namespace/api/namespace.js';
import { type WriteCall, inspectWriteCall } from '../session/readers.js';
import { encodeStoreByte } from '../wire/encode.js';

/**
 * A notification may wait for a page whose write-back the kernel holds up until we have answered a truncation, so no
 * reply waits longer.
 */
const RAISE_WAIT_MS = 5000;

export interface StaleFilesOptions {
  readonly namespace: Namespace;
  readonly clock: Clock;
  /** Sends a notification from another thread, and resolves to an errno or 0. */
  readonly notify: (message: Buffer) => Promise<number>;
  readonly kernelOwnsSizes: () => boolean;
}

export class StaleFiles {
  readonly #options: StaleFilesOptions;
  /** The raises in progress, at most one for each open file. Each resolves to whether the kernel has the whole size. */
  readonly #raising = new Map<Ino, Promise<boolean>>();

  constructor(options: StaleFilesOptions) {
    this.#options = options;
  }

  /** Starts to raise the kernel's size of an open file, if a truncation of it was lost. */
  raiseSize(ino: Ino): void {
    if (this.#raising.has(ino) || this.#wholeSize(ino) === undefined) return;
    const raised = this.#raise(ino).catch(orElse(false));
    this.#raising.set(ino, raised);
    void raised.finally(() => this.#raising.delete(ino));
  }

  #wholeSize(ino: Ino): number | undefined {
    const size = this.#options.namespace.staleFile?.(ino)?.uncutSize;
    return size !== undefined && this.#options.kernelOwnsSizes() ? size : undefined;
  }

  async #raise(ino: Ino): Promise<boolean> {
    for (let size = this.#wholeSize(ino); size !== undefined; size = this.#wholeSize(ino)) {
      const lastByte = await this.#options.namespace.staleFile?.(ino)?.byteAt(size - 1);
      // The file may have been truncated during the read.
      if (this.#wholeSize(ino) !== size) continue;
      if (lastByte === undefined) return false;
      const errno = await this.#options.notify(encodeStoreByte(ino, size - 1, lastByte));
      return errno === 0;
    }
    return true;
  }

  /**
   * Waits for a raise in progress, and returns false if it fails. A reply after which the kernel shows the size must
   * follow it, and so must the reply to a truncation, which the raise would undo.
   */
  raised(ino: Ino): Awaitable<boolean> {
    const raising = this.#raising.get(ino);
    if (raising === undefined) return true;
    return within(this.#options.clock, RAISE_WAIT_MS, raising).then((isRaised) => isRaised === true);
  }

  /** Returns true if the kernel would turn our answer about this range into bytes that nobody wrote. */
  lacks(ino: Ino, start: number, end: number): boolean {
    return this.#options.namespace.staleFile?.(ino)?.lacks(start, end) === true && this.#options.kernelOwnsSizes();
  }

  /** @throws OperatingError EIO if the file `lacks` this range */
  check(ino: Ino, start: number, end: number): void {
    if (this.lacks(ino, start, end)) throw wrongSizeError();
  }

  /**
   * Checks a READ by which the kernel fills a page for a write to a part of it. The page may get zeros only where the
   * write replaces them.
   * @throws OperatingError as `StaleFile.checkPadding` does
   */
  checkFill(ino: Ino, handle: OpenHandle, start: number, end: number, { range }: WriteCall): void {
    const lacksBefore = this.lacks(ino, start, Math.min(end, range?.start ?? end));
    const lacksAfter = this.lacks(ino, Math.max(start, range?.end ?? end), end);
    if (lacksBefore || lacksAfter) this.#options.namespace.staleFile?.(ino)?.checkPadding(handle);
  }

  /** Returns the kernel's end of a file that `lacks` bytes from this offset on, or else undefined. */
  lostEnd(ino: Ino, offset: number): number | undefined {
    return this.lacks(ino, offset, Infinity) ? this.#options.namespace.staleFile?.(ino)?.kernelEnd : undefined;
  }
}

/** Returns the error for a file whose size the kernel has wrong after a failed write. */
export function wrongSizeError(): OperatingError {
  return new OperatingError(
    'EIO',
    'a write to the file has failed, and the kernel still has the size that it would have produced',
    {
      hint: 'Close the file in all programs, and open it again.',
    },
  );
}

/**
 * Returns the write for which the kernel reads a page, or undefined if a program reads it.
 * @param flags the flags of the descriptor, as for open(2)
 */
export async function writeBehindRead(flags: number, thread: number): Promise<WriteCall | undefined> {
  if (!opensForWrite(flags)) return undefined;
  const call = await inspectWriteCall(thread, flags);
  return call ?? (opensWriteOnly(flags) ? { range: undefined } : undefined);
}

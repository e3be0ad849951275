/**
 * Tracks files whose size the kernel has wrong. The kernel owns the size of an inode that it caches, and no reply can
 * correct it. After a failed write-back, it keeps the size that the write-back would have produced, so appends and
 * pages in flight land at offsets of the lost version. Committed over the last good version, they would produce a file
 * that no program wrote, with zeros or old bytes in the gap.
 *
 * A commit that breaks one of the rules below fails as a whole. The state lasts as long as the mount, like the kernel's
 * cache.
 * - If the lost write-back grew the file, a commit past the stored end must supply all the missing bytes.
 * - If all writers append, and have known of the error for CONTINUE_AFTER_MS, a commit may leave a hole there instead.
 * - If the lost write-back truncated the file, a commit must truncate at least as far.
 * - The rules end when the bytes were supplied, the file was truncated, or the kernel has forgotten the inode.
 *
 * The hole is allowed for logs, which continue after any error. A program that gives up must not leave one: it may
 * still flush its buffers on close, and a download that resumes later trusts the file's size and would never notice the
 * zeros. Nor must a database, which reads its journal back and would copy the zeros into its tables.
 *
 * Readers must not get those zeros either, so the front end asks `lacks` before it answers them. Nor may the kernel pad
 * a page with them for a write to a part of it, because that page would seem to supply the missing bytes. The front end
 * asks `checkPadding` first.
 */
import type { Clock } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import { NO_PLACE } from '../../../base/data/slot-table.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { Ino } from '../api/namespace.js';
import type { WriteBuffer } from '../inodes/write-buffer.js';
import { hasUnreportedError, PASSED_OVER, type ActiveInode, type OpenFile } from '../inodes/active-inode.js';
import type { UnsavedFiles } from '../inodes/unsaved.js';

/**
 * A writer that continues this long after an error does so deliberately. By then the kernel has also sent all earlier
 * writes.
 */
const CONTINUE_AFTER_MS = 30_000;

interface StaleSize {
  /** The offset at which the lost write-back truncated the file, or Infinity. */
  readonly cutOffset: number;
  /** The size that the lost writes would have given the file. */
  readonly end: number;
  /**
   * The kernel's size is at most this or the true one. It leaves out a write that was refused before the kernel had
   * counted it.
   */
  readonly kernelEnd: number;
  /** The place of its record in `UnsavedFiles`. A daemon that takes the mount over faces the same kernel cache. */
  readonly place: number;
  /** The monotonic time at which each handle received the error. After a takeover, the handles receive it again. */
  readonly reported: WeakMap<OpenFile, number>;
}

export class StaleSizes {
  readonly #lost = new Map<Ino, StaleSize>();
  readonly #unsaved: UnsavedFiles;
  readonly #clock: Pick<Clock, 'monotonicMs'>;

  constructor(unsaved: UnsavedFiles, clock: Pick<Clock, 'monotonicMs'>) {
    this.#unsaved = unsaved;
    this.#clock = clock;
  }

  #set(ino: Ino, cutOffset: number, end: number, kernelEnd: number): void {
    const before = this.#lost.get(ino);
    const place = this.#unsaved.put(before?.place ?? NO_PLACE, {
      ino,
      state: 'stale-size',
      cutOffset,
      end,
      known: false,
    });
    this.#lost.set(ino, {
      cutOffset,
      end,
      kernelEnd,
      place,
      reported: before?.reported ?? new WeakMap<OpenFile, number>(),
    });
  }

  #delete(ino: Ino): void {
    this.#unsaved.remove(this.#lost.get(ino)?.place ?? NO_PLACE);
    this.#lost.delete(ino);
  }

  /** Records lost changes: these write buffers, newest last, or a refused write up to `end`. */
  add(
    active: ActiveInode,
    writeBuffers: readonly WriteBuffer[],
    end = writeBuffers.at(-1)?.size ?? 0,
    kernelEnd = end,
  ): void {
    const { ino, row, committing } = active;
    const size = committing !== undefined && writeBuffers.includes(committing) ? row.size : sizeToCome(active);
    this.lost({ ino, size }, Math.min(...writeBuffers.map((writeBuffer) => writeBuffer.cutOffset)), end, kernelEnd);
  }

  /** Records lost changes that truncated the file at `cutOffset` (or Infinity) and gave it the size `end`. */
  lost({ ino, size }: Pick<InodeRow, 'ino' | 'size'>, cutOffset: number, end: number, kernelEnd = end): void {
    const before = this.#lost.get(ino);
    const cut = Math.min(before?.cutOffset ?? Infinity, cutOffset);
    const longest = Math.max(end, before?.end ?? 0);
    if (cut < size || longest > size) this.#set(ino, cut, longest, Math.max(kernelEnd, before?.kernelEnd ?? 0));
  }

  /** Handles a truncation, which also sets the kernel's size. Lost bytes past the new end no longer matter. */
  truncated(active: ActiveInode, size: number): void {
    const lost = this.#lost.get(active.ino);
    if (lost === undefined) return;
    if (size <= Math.min(sizeToCome(active), lost.cutOffset)) this.#delete(active.ino);
    else this.#set(active.ino, lost.cutOffset, lost.end, Math.min(lost.end, size));
  }

  /** See `StaleFile.checkPadding`. */
  checkPadding(file: OpenFile): void {
    const lost = this.#lost.get(file.active.ino);
    if (lost === undefined) return;
    const reportedMs = lost.reported.get(file) ?? Infinity;
    if (file.appends && reportedMs <= this.#clock.monotonicMs() - CONTINUE_AFTER_MS) return;
    this.reported(file);
    refuse(file.active, 'the write would leave a gap where bytes were lost');
  }

  /** Returns the largest size that the kernel may have for the file, or 0 if its size is right. */
  kernelEnd(ino: Ino): number {
    return this.#lost.get(ino)?.kernelEnd ?? 0;
  }

  /** See `StaleFile.lacks`. */
  lacks(active: ActiveInode, start: number, end: number): boolean {
    const { ino, committing, current } = active;
    const lost = this.#lost.get(ino);
    if (lost === undefined) return false;
    const hasWrites = [committing, current].some(
      (writeBuffer) => writeBuffer !== undefined && writeBuffer.ranges.size > 0,
    );
    // Writes that followed a lost truncation lie on top of the old content until their commit is refused.
    if (hasWrites && this.hasLostTruncation(active)) return true;
    const from = Math.max(start, Math.min(sizeToCome(active), current?.cutOffset ?? Infinity));
    const to = Math.min(end, lost.kernelEnd);
    return from < to && (current === undefined || !isCovered(current, from, to));
  }

  /** Returns true if the file keeps content that the kernel has cut off. */
  hasLostTruncation({ ino, row, committing, current }: ActiveInode): boolean {
    const kept = Math.min(row.size, committing?.cutOffset ?? Infinity, current?.cutOffset ?? Infinity);
    return (this.#lost.get(ino)?.cutOffset ?? Infinity) < kept;
  }

  /**
   * Prepares for a size change that is committed before the request is answered. Returns the function to call if it
   * fails: the kernel then keeps its old size, and only concurrent writes are lost.
   */
  asking(active: ActiveInode): () => void {
    const { ino, sequence, top, size } = active;
    const { cutOffset, end, kernelEnd } = this.#lost.get(ino) ?? { cutOffset: Infinity, end: size, kernelEnd: size };
    return () => {
      if (top === undefined && active.sequence === sequence + 1) this.forget(ino);
      // A truncation in several steps may have been applied in part.
      this.lost(active.row, cutOffset, end, kernelEnd);
    };
  }

  /** Records that this handle has received the error. */
  reported(file: OpenFile): void {
    const reported = this.#lost.get(file.active.ino)?.reported;
    if (reported?.has(file) === false) reported.set(file, this.#clock.monotonicMs());
  }

  /**
   * Returns true if all writers have received the latest error and append anyway. A handle that has not received any
   * error for CONTINUE_AFTER_MS has not written in that time, since a write would have failed, and it must not block
   * the others.
   */
  #continues({ handles }: ActiveInode, { reported }: StaleSize): boolean {
    const since = this.#clock.monotonicMs() - CONTINUE_AFTER_MS;
    const writers = handles.filter(
      (file) => file.writes && !(hasUnreportedError(file) && file.unreportedSinceMs <= since),
    );
    const continues =
      writers.length > 0 &&
      writers.every((file) => file.appends && !hasUnreportedError(file) && (reported.get(file) ?? Infinity) <= since);
    if (continues) {
      for (const file of handles) {
        if (hasUnreportedError(file)) file.unreportedSinceMs = PASSED_OVER;
      }
    }
    return continues;
  }

  /** Returns true if the kernel has this file's size wrong. */
  has(ino: Ino): boolean {
    return this.#lost.has(ino);
  }

  /** Records that the kernel has forgotten the inode, and so its size. */
  forget(ino: Ino): void {
    if (this.#lost.has(ino)) this.#delete(ino);
  }

  /**
   * Checks a write buffer that is about to be committed. The missing range that it supplies is forgotten now, because
   * further changes may be lost before the commit ends. If the commit fails, `add` records the range again.
   * @throws OperatingError if the file would contain bytes that no program wrote: ENOSPC or EDQUOT if that caused the
   * loss, or else EIO
   */
  committing(active: ActiveInode, writeBuffer: WriteBuffer): void {
    const { ino, row } = active;
    const lost = this.#lost.get(ino);
    if (lost === undefined) return;
    const kept = Math.min(row.size, writeBuffer.cutOffset);
    if (lost.cutOffset < kept) refuse(active, `a truncation to ${lost.cutOffset} bytes was lost`);
    const needed = Math.min(lost.end, writeBuffer.size);
    if (kept < needed && !isCovered(writeBuffer, kept, needed) && !this.#continues(active, lost)) {
      refuse(active, `bytes ${kept} to ${needed} were lost`);
    }
    // If the kernel truncated too, its size is that of the write buffer.
    const end = writeBuffer.cutOffset < lost.end ? writeBuffer.size : lost.end;
    if (end <= writeBuffer.size) this.#delete(ino);
    else this.#set(ino, Infinity, end, lost.kernelEnd);
  }

  /**
   * Checks a copy to `offset` that bypasses the write buffer.
   * @throws OperatingError as `committing` does
   */
  checkPut(active: ActiveInode, offset: number): void {
    const { ino, row } = active;
    const lost = this.#lost.get(ino);
    if (lost === undefined) return;
    if (lost.cutOffset < row.size) refuse(active, `a truncation to ${lost.cutOffset} bytes was lost`);
    // Unlike a write, a copy is not preceded by a getattr that would report the error.
    if (row.size < Math.min(lost.end, offset) && (active.hasUninformedWriter || !this.#continues(active, lost))) {
      refuse(active, `bytes ${row.size} to ${Math.min(lost.end, offset)} were lost`);
    }
  }
}

/** Returns the file's size after the commit in flight. */
function sizeToCome({ row, committing }: ActiveInode): number {
  return committing?.size ?? row.size;
}

/**
 * The kernel may keep this error instead of the first one, so it repeats the cause: a full pool must not look like a
 * broken disk.
 */
function refuse({ lastError }: ActiveInode, reason: string): never {
  const code = lastError?.code === 'ENOSPC' || lastError?.code === 'EDQUOT' ? lastError.code : 'EIO';
  throw new OperatingError(code, `the kernel has a wrong size for the file: ${reason}`, {
    hint: 'Write the file again: open it with O_TRUNC, or replace it with a new file.',
  });
}

function isCovered(writeBuffer: WriteBuffer, start: number, end: number): boolean {
  let at = start;
  for (const range of writeBuffer.ranges.within(start, end)) {
    if (range.start > at) return false;
    at = range.end;
  }
  return at >= end;
}

/**
 * Files whose length the kernel has wrong. It owns the length of an inode that it caches, and no answer corrects it: after an upload that changed a length is lost,
 * the kernel goes on with the length that the upload would have made. What is written then, by programs that append or by pages that were on their way, lies where it
 * would lie in the file that is lost; on top of the committed version it would make a file that nobody wrote, with zeros, or an older version's bytes, in
 * the place of what is lost.
 *
 *   upload lost that grew the file ───▶ a commit past the stored end must bring along all that is missing in between
 *     … and all who write it have known of it for a while ───▶ it may leave a hole there
 *   upload lost that cut the file  ───▶ a commit must cut at least as far
 *   brought along, cut, or the kernel forgot the inode ───▶ nothing is wrong any more
 *
 * What does not is refused, as a whole, by poisoning it. It is known as long as the mount lasts: another one is another kernel's cache.
 *
 * The hole is for logs, which go on whatever happens. Who gives up is not to leave one: it may still write what is left in its buffers when it closes the file, and who
 * resumes a download later goes by the file's length, and would never look for zeros.
 */
import type { Clock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { NO_PLACE } from '../../base/data/slot-table.js';
import type { InodeRow } from '../../index/schema/inode-row.js';
import type { Ino } from '../api/namespace.js';
import type { WriteBuffer } from '../inodes/write-buffer.js';
import { isUntoldWriter, PASSED_OVER, type ActiveInode, type OpenFile } from '../inodes/active-inode.js';
import type { Unsaved } from '../inodes/unsaved.js';

/** Who writes on so long after it was told does so in spite of it. By then the kernel has sent all that was written before, too. */
const GOES_ON_MS = 30_000;

interface LostEnd {
  /** The lost upload cut the file here; Infinity: nowhere. */
  readonly cutOffset: number;
  /** How long the kernel believes the file to be. */
  readonly end: number;
  /** Where `Unsaved` has noted it: a process that takes the mount over meets the same kernel. */
  readonly place: number;
  /** Who was told that something is lost, and when, monotonic ms. A process that takes the mount over tells them again. */
  readonly told: WeakMap<OpenFile, number>;
}

export class StaleSizes {
  readonly #lost = new Map<Ino, LostEnd>();
  readonly #unsaved: Unsaved;
  readonly #clock: Pick<Clock, 'monotonicMs'>;

  constructor(unsaved: Unsaved, clock: Pick<Clock, 'monotonicMs'>) {
    this.#unsaved = unsaved;
    this.#clock = clock;
  }

  #set(ino: Ino, cutOffset: number, end: number): void {
    const before = this.#lost.get(ino);
    const place = this.#unsaved.put(before?.place ?? NO_PLACE, -ino, cutOffset, end);
    this.#lost.set(ino, { cutOffset, end, place, told: before?.told ?? new WeakMap<OpenFile, number>() });
  }

  #delete(ino: Ino): void {
    this.#unsaved.remove(this.#lost.get(ino)?.place ?? NO_PLACE);
    this.#lost.delete(ino);
  }

  /** Changes of `node` are lost: these layers, the newest last, or a write that none took, up to `end`. */
  add(active: ActiveInode, writeBuffers: readonly WriteBuffer[], end = writeBuffers.at(-1)?.size ?? 0): void {
    const { ino, row, committing } = active;
    const size = committing !== undefined && writeBuffers.includes(committing) ? row.size : sizeToCome(active);
    this.lost({ ino, size }, Math.min(...writeBuffers.map((writeBuffer) => writeBuffer.cutOffset)), end);
  }

  /** Changes of a file are lost that cut it at `cutOffset` (Infinity: nowhere) and made it so long. */
  lost({ ino, size }: Pick<InodeRow, 'ino' | 'size'>, cutOffset: number, end: number): void {
    const before = this.#lost.get(ino);
    const cut = Math.min(before?.cutOffset ?? Infinity, cutOffset);
    const longest = Math.max(end, before?.end ?? 0);
    if (cut < size || longest > size) this.#set(ino, cut, longest);
  }

  /** A program sets the length, and the kernel with it: what is cut off is no more missed. */
  truncated(active: ActiveInode, size: number): void {
    const lost = this.#lost.get(active.ino);
    if (lost !== undefined && size <= Math.min(sizeToCome(active), lost.cutOffset)) this.#delete(active.ino);
  }

  /**
   * Another length is about to be asked for, and committed before that is answered. Gives what is to be done where it is refused: the kernel then keeps the length that it has,
   * and only what was written at the same time is lost.
   */
  asking(active: ActiveInode): () => void {
    const { ino, sequence, top, size } = active;
    const { cutOffset, end } = this.#lost.get(ino) ?? { cutOffset: Infinity, end: size };
    return () => {
      if (top === undefined && active.sequence === sequence + 1) this.forget(ino);
      // A long cut may have come halfway.
      this.lost(active.row, cutOffset, end);
    };
  }

  /** Who has the file open by this handle knows that something of it is lost. */
  told(file: OpenFile): void {
    const told = this.#lost.get(file.active.ino)?.told;
    if (told?.has(file) === false) told.set(file, this.#clock.monotonicMs());
  }

  /**
   * Do all who write it go on in spite of what is lost? They have heard of the latest, too. Whoever has not heard of anything for so long has written nothing since: a write would have
   * been told. That must not hold up the others.
   */
  #goesOn({ handles }: ActiveInode, { told }: LostEnd): boolean {
    const since = this.#clock.monotonicMs() - GOES_ON_MS;
    const writers = handles.filter((file) => file.writes && !(isUntoldWriter(file) && file.untoldMs <= since));
    const goesOn = writers.length > 0 && writers.every((file) => !isUntoldWriter(file) && (told.get(file) ?? Infinity) <= since);
    if (goesOn) for (const file of handles) if (isUntoldWriter(file)) file.untoldMs = PASSED_OVER;
    return goesOn;
  }

  /** Is the kernel wrong about this file's length? */
  has(ino: Ino): boolean {
    return this.#lost.has(ino);
  }

  /** The kernel forgets the inode, and its length. */
  forget(ino: Ino): void {
    if (this.#lost.has(ino)) this.#delete(ino);
  }

  /**
   * A layer is about to be committed, and brings along what was missing so far. That is forgotten now, since more may be lost on top of it before it is committed;
   * if it fails, `add` has it again.
   * @throws OperatingError EIO, or ENOSPC and EDQUOT where that was the reason: the file would have something in it that nobody wrote
   */
  committing(active: ActiveInode, writeBuffer: WriteBuffer): void {
    const { ino, row } = active;
    const lost = this.#lost.get(ino);
    if (lost === undefined) return;
    const kept = Math.min(row.size, writeBuffer.cutOffset);
    if (lost.cutOffset < kept) refuse(active, `it was to be cut at ${lost.cutOffset}, and that is lost`);
    const needed = Math.min(lost.end, writeBuffer.size);
    if (kept < needed && !isCovered(writeBuffer, kept, needed) && !this.#goesOn(active, lost))
      refuse(active, `what was written from ${kept} to ${needed} is lost`);
    // The kernel truncated too, so its length is the layer's.
    const end = writeBuffer.cutOffset < lost.end ? writeBuffer.size : lost.end;
    if (end <= writeBuffer.size) this.#delete(ino);
    else this.#set(ino, Infinity, end);
  }

  /** Bytes are about to be put at `offset` without a layer. @throws OperatingError as `committing` */
  checkPut(active: ActiveInode, offset: number): void {
    const { ino, row } = active;
    const lost = this.#lost.get(ino);
    if (lost === undefined) return;
    if (lost.cutOffset < row.size) refuse(active, `it was to be cut at ${lost.cutOffset}, and that is lost`);
    // Unlike a write, this is asked for without being told first.
    if (row.size < Math.min(lost.end, offset) && (active.hasUntoldWriter || !this.#goesOn(active, lost)))
      refuse(active, `what was written from ${row.size} to ${Math.min(lost.end, offset)} is lost`);
  }
}

/** How long the file is once the commit in flight is over, on top of which more may be lost. */
function sizeToCome({ row, committing }: ActiveInode): number {
  return committing?.size ?? row.size;
}

/** The kernel may keep this error, and not the first one: who filled the pool is not to look for a broken disk. */
function refuse({ lastError }: ActiveInode, reason: string): never {
  const code = lastError?.code === 'ENOSPC' || lastError?.code === 'EDQUOT' ? lastError.code : 'EIO';
  throw new OperatingError(code, `the file is not as long as it seems: ${reason}`, {
    hint: 'write it anew: open it with O_TRUNC, or put a new file in its place',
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

/**
 * Records which files have changes that only this daemon knows of: uncommitted writes, and losses that not every handle
 * has reported yet. The records lie in shared memory and are written before the request is answered. A daemon that
 * takes the mount over therefore knows what the kernel believes to be saved but is not (I4). unsaved-records.ts has the
 * encoding.
 */
import { MISSING, NO_PLACE, type SlotTable } from '../../../base/data/slot-table.js';
import type { WriteBuffer } from './write-buffer.js';
import { hasUnreportedError, PASSED_OVER, type ActiveInode, type OpenFile } from './active-inode.js';
import { putRecord, type UnsavedRecord } from './unsaved-records.js';

export class UnsavedFiles {
  readonly #table: SlotTable | undefined;
  readonly #written: SlotTable | undefined;

  /**
   * @param table the table of files, or undefined if no takeover can happen
   * @param written the table of written ranges, if the kernel can be asked for their pages
   */
  constructor(table: SlotTable | undefined, written?: SlotTable) {
    this.#table = table;
    this.#written = written;
  }

  /** Writes a file's record at `place`, or at a new place if it has none. Returns the place. */
  put(place: number, record: UnsavedRecord): number {
    return this.#table === undefined ? NO_PLACE : putRecord(this.#table, place, record);
  }

  /** Records a range that only this write buffer will hold once the kernel has its reply. */
  wrote(active: ActiveInode, writeBuffer: WriteBuffer, start: number, end: number): void {
    const written = this.#written;
    if (written === undefined || writeBuffer.unnoted) return;
    const { lastNote } = writeBuffer;
    if (lastNote !== NO_PLACE && written.get(lastNote, 2) === start) {
      written.change(lastNote, written.get(lastNote, 1), end);
      return;
    }
    const place = written.add(active.ino, start, end);
    if (place === MISSING) {
      writeBuffer.unnoted = true;
      this.changed(active);
      return;
    }
    if (lastNote !== NO_PLACE) {
      writeBuffer.notes ??= [];
      writeBuffer.notes.push(lastNote);
    }
    writeBuffer.lastNote = place;
  }

  /**
   * Records an explicitly set modification time, so that a restore keeps it. If the table is full, a restore sets the
   * current time.
   */
  dated(active: ActiveInode, { mtimeGiven, times: { mtime } }: WriteBuffer): void {
    if (this.#written === undefined || mtime === undefined || !mtimeGiven) return;
    active.dateNote = this.#written.put(active.dateNote, -active.ino, mtime.seconds, mtime.nanoseconds);
  }

  /**
   * Trims the recorded ranges after a truncation to `size`, which is already recorded. The kernel has dropped the pages
   * past it.
   */
  cut(writeBuffer: WriteBuffer, size: number): void {
    const written = this.#written;
    if (written === undefined || writeBuffer.lastNote === NO_PLACE) return;
    const kept: number[] = [];
    for (const place of [...(writeBuffer.notes ?? []), writeBuffer.lastNote]) {
      const start = written.get(place, 1);
      if (start >= size) {
        written.remove(place);
      } else {
        kept.push(place);
        if (written.get(place, 2) > size) written.change(place, start, size);
      }
    }
    writeBuffer.lastNote = kept.pop() ?? NO_PLACE;
    writeBuffer.notes = kept;
  }

  /** Removes the ranges of a write buffer that was committed or lost. */
  ended(writeBuffer: WriteBuffer): void {
    this.#written?.remove(writeBuffer.lastNote);
    for (const place of writeBuffer.notes ?? []) this.#written?.remove(place);
    writeBuffer.lastNote = NO_PLACE;
    writeBuffer.notes = undefined;
  }

  remove(place: number): void {
    this.#table?.remove(place);
  }

  /** Updates the inode's record after its write buffers changed. */
  changed(active: ActiveInode): void {
    const { current, committing } = active;
    if (this.#table === undefined) return;
    const known =
      this.#written !== undefined &&
      current?.unnoted !== true &&
      committing?.unnoted !== true &&
      !hasUnreportedLoss(active);
    this.#note(active, known);
  }

  /** Records that written data is lost and that the handles have not received the error yet. */
  unreported(active: ActiveInode): void {
    this.#note(active, false);
  }

  #note(active: ActiveInode, known: boolean): void {
    const cutOffset = Math.min(active.committing?.cutOffset ?? Infinity, active.current?.cutOffset ?? Infinity);
    active.unsaved = this.put(active.unsaved, { ino: active.ino, state: 'dirty', cutOffset, end: active.size, known });
  }

  /** Updates the records after a commit has ended or a handle has reported an error. */
  settled(active: ActiveInode): void {
    this.#recordFsyncError(active);
    if (active.current?.mtimeGiven !== true && active.committing?.mtimeGiven !== true) this.#undate(active);
    if (active.top !== undefined) this.changed(active);
    else if (!hasUnreportedLoss(active)) this.#forget(active);
  }

  #recordFsyncError(active: ActiveInode): void {
    const owes = ({ writes, error, lost }: OpenFile): boolean => writes && error !== undefined && lost === undefined;
    const owing = active.poisons > 0 ? active.handles.filter(owes) : [];
    if (owing.length === 0) {
      this.#clearFsyncError(active);
      return;
    }
    const closes = owing.some(({ reportedTo }) => reportedTo !== 'closer') ? 1 : 0;
    active.fsyncErrorNote = this.put(active.fsyncErrorNote, {
      ino: active.ino,
      state: 'fsync-error',
      cutOffset: Infinity,
      end: closes,
      known: false,
    });
  }

  #clearFsyncError(active: ActiveInode): void {
    this.remove(active.fsyncErrorNote);
    active.fsyncErrorNote = NO_PLACE;
  }

  /** Removes the records of an inode that is no longer in use. */
  dropped(active: ActiveInode): void {
    this.#clearFsyncError(active);
    this.#forget(active);
  }

  #forget(active: ActiveInode): void {
    this.remove(active.unsaved);
    active.unsaved = NO_PLACE;
    this.#undate(active);
  }

  #undate(active: ActiveInode): void {
    this.#written?.remove(active.dateNote);
    active.dateNote = NO_PLACE;
  }
}

/**
 * Returns true if a writer has not received its error yet. A handle that only reads, like that of `tail -f`, has lost
 * nothing.
 */
function hasUnreportedLoss({ poisons, handles }: ActiveInode): boolean {
  return (
    poisons > 0 &&
    handles.some(
      (file) => file.lost !== undefined || (hasUnreportedError(file) && file.unreportedSinceMs !== PASSED_OVER),
    )
  );
}

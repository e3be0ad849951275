/**
 * Records which files have changes that only this daemon knows of: uncommitted writes, and losses whose writers are
 * still open. The records lie in shared memory and are written before the request is answered. A daemon that
 * takes the mount over therefore knows what the kernel believes to be saved but is not (I4). unsaved-records.ts has the
 * encoding.
 */
import type { Time } from '../../../base/async/clock.js';
import { MISSING, NO_PLACE, type SlotTable } from '../../../base/data/slot-table.js';
import type { WriteBuffer } from './write-buffer.js';
import type { ActiveInode } from './active-inode.js';
import { putRecord } from './unsaved-records.js';
import { CACHED_PAGE_BYTES, type WriteJournalRing } from './write-journal.js';

export class UnsavedFiles {
  readonly journal: WriteJournalRing | undefined;
  readonly #table: SlotTable | undefined;
  readonly #written: SlotTable | undefined;

  /**
   * @param table the table of files, or undefined if no takeover can happen
   * @param written the table of written ranges, if the kernel can be asked for their pages
   * @param journal has the written bytes that the kernel cannot return
   */
  constructor(table: SlotTable | undefined, written?: SlotTable, journal?: WriteJournalRing) {
    this.journal = journal;
    this.#table = table;
    this.#written = written;
  }

  /**
   * Returns true if a write changes a part of a page that only the kernel can restore. If the kernel has dropped that
   * page, it now has a new one with nothing but this part, so the file should be committed soon.
   */
  splitsCachedPage({ committing, current }: ActiveInode, start: number, end: number): boolean {
    if (start % CACHED_PAGE_BYTES === 0 && end % CACHED_PAGE_BYTES === 0) return false;
    return [committing, current].some(
      (buffer) => buffer?.usesCachedPages === true && buffer.coveredBytes(start, end) > 0,
    );
  }

  /** Records bytes that only this write buffer holds. */
  wrote(active: ActiveInode, writeBuffer: WriteBuffer, start: number, data: Uint8Array): void {
    const written = this.#written;
    if (written === undefined || writeBuffer.unnoted) return;
    const end = start + data.length;
    // The bytes of a restored file are in the journal already.
    const isJournalled = active.restoring || this.journal?.add(active, writeBuffer, start, data);
    if (isJournalled === false) return this.#giveUp(active, writeBuffer);
    const { lastNote } = writeBuffer;
    if (lastNote !== NO_PLACE && written.get(lastNote, 2) === start) {
      written.change(lastNote, written.get(lastNote, 1), end);
      return;
    }
    const place = written.add(active.ino, start, end);
    if (place === MISSING) return this.#giveUp(active, writeBuffer);
    if (lastNote !== NO_PLACE) {
      writeBuffer.notes ??= [];
      writeBuffer.notes.push(lastNote);
    }
    writeBuffer.lastNote = place;
  }

  #giveUp(active: ActiveInode, writeBuffer: WriteBuffer): void {
    writeBuffer.unnoted = true;
    this.changed(active);
  }

  /**
   * Records the modification time, so that a restore keeps it. If the table is full, a restore sets the current time.
   */
  dated(active: ActiveInode, mtime: Time): void {
    if (this.#written === undefined) return;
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
    this.journal?.remove(writeBuffer);
  }

  /** Updates the inode's record after its write buffers changed. */
  changed(active: ActiveInode): void {
    const { current, committing, hasFailedWriter } = active;
    const isNoted = this.#written !== undefined && current?.unnoted !== true && committing?.unnoted !== true;
    this.#note(active, isNoted && !hasFailedWriter);
  }

  /** Records that written data is lost. */
  lost(active: ActiveInode): void {
    this.#note(active, false);
  }

  #note(active: ActiveInode, known: boolean): void {
    if (this.#table === undefined) return;
    const { ino, size, committing, current } = active;
    const cutOffset = Math.min(committing?.cutOffset ?? Infinity, current?.cutOffset ?? Infinity);
    active.unsaved = putRecord(this.#table, active.unsaved, { ino, state: 'dirty', cutOffset, end: size, known });
  }

  /** Updates the records after a commit has ended, or a handle with an error was closed. */
  settled(active: ActiveInode): void {
    if (active.top !== undefined) this.changed(active);
    else if (!active.hasFailedWriter) this.dropped(active);
  }

  /** Removes the records of an inode that has nothing unsaved. */
  dropped(active: ActiveInode): void {
    this.#table?.remove(active.unsaved);
    this.#written?.remove(active.dateNote);
    active.unsaved = NO_PLACE;
    active.dateNote = NO_PLACE;
  }
}

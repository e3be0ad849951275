/**
 * Which files have changes that only this process knows: written and not committed, or lost and not yet told to all who have the file open. Each is noted, in memory that
 * outlives the process, before its change is answered, so that a daemon that takes the mount over (I4) knows what the kernel believes to be saved and is not.
 */
import type { Time } from '../../base/async/clock.js';
import { MISSING, NO_PLACE, type SlotTable } from '../../base/data/slot-table.js';
import type { WriteBuffer } from './write-buffer.js';
import type { Ino } from '../api/namespace.js';
import { isUntoldWriter, PASSED_OVER, type ActiveInode, type OpenFile } from './active-inode.js';

/** Bytes that were written to a file, and where that is noted. */
export interface WrittenRange {
  readonly start: number;
  readonly end: number;
  readonly place: number;
}

/** The same time may be noted twice, by one who was about to write the file again, and by who was before. */
export interface DateNote {
  readonly mtime: Time;
  readonly place: number;
}

/** A file whose changes are lost with the process that had them. */
export interface UnsavedFile {
  readonly ino: Ino;
  /** They cut it here; Infinity: nowhere. */
  readonly cutOffset: number;
  /** How long it is with them. */
  readonly end: number;
  /** Where that process noted it. */
  readonly place: number;
  /** All who had it open then knew that they were lost: only the kernel's length of it is wrong. */
  readonly told: boolean;
  /** It is only that fsync has yet to say that something was lost: a write or a close did. `end` is 1 where one more close is to say it, too. */
  readonly owed: boolean;
  /** A process that ended was about to write it again: other notes of the file are of what it had done of that. */
  readonly restoring: boolean;
  readonly written: readonly WrittenRange[];
  /** The modification time that somebody gave it. */
  readonly dates: readonly DateNote[];
  /** That is all; otherwise some was not noted, or somebody has yet to hear that something is lost. */
  readonly known: boolean;
}

export class Unsaved {
  readonly #table: SlotTable | undefined;
  readonly #written: SlotTable | undefined;

  /**
   * @param table files; undefined: nobody will ask
   * @param written what was written to them, where the kernel may be asked for it again
   */
  constructor(table: SlotTable | undefined, written?: SlotTable) {
    this.#table = table;
    this.#written = written;
  }

  /** Notes a file, at `place` if it has one already. Gives its place. @param ino negative: see `UnsavedFile.told`. @param known all that was written to it is noted */
  put(place: number, ino: Ino, cutOffset: number, end: number, known = false): number {
    if (this.#table === undefined) return NO_PLACE;
    // 0 means nothing there: a file may be cut at 0, and end there.
    const cut = cutOffset === Infinity ? 0 : cutOffset + 1;
    const length = known ? -1 - end : end;
    return this.#table.put(place, ino, cut, length);
  }

  /** A layer of a node has these bytes, and nobody else will once the kernel has heard so. */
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
    if (lastNote !== NO_PLACE) (writeBuffer.notes ??= []).push(lastNote);
    writeBuffer.lastNote = place;
  }

  /** A node's layer brings a modification time that somebody gave: who writes the content again shall not date it anew, which happens where there is no place for the note. */
  dated(active: ActiveInode, { mtimeGiven, times: { mtime } }: WriteBuffer): void {
    if (this.#written === undefined || mtime === undefined || !mtimeGiven) return;
    active.dateNote = this.#written.put(active.dateNote, -active.ino, mtime.seconds, mtime.nanoseconds);
  }

  /** A layer cuts the file at `size`, which is noted already: the kernel has nothing of what was written behind that. */
  cut(writeBuffer: WriteBuffer, size: number): void {
    const written = this.#written;
    if (written === undefined || writeBuffer.lastNote === NO_PLACE) return;
    const kept: number[] = [];
    for (const place of [...(writeBuffer.notes ?? []), writeBuffer.lastNote]) {
      const start = written.get(place, 1);
      if (start >= size) written.remove(place);
      else {
        kept.push(place);
        if (written.get(place, 2) > size) written.change(place, start, size);
      }
    }
    writeBuffer.lastNote = kept.pop() ?? NO_PLACE;
    writeBuffer.notes = kept;
  }

  /** What a layer brought is committed, or lost. */
  ended(writeBuffer: WriteBuffer): void {
    this.#written?.remove(writeBuffer.lastNote);
    for (const place of writeBuffer.notes ?? []) this.#written?.remove(place);
    writeBuffer.lastNote = NO_PLACE;
    writeBuffer.notes = undefined;
  }

  remove(place: number): void {
    this.#table?.remove(place);
  }

  /** A node has changes, or other ones, or those that it had are committed. */
  changed(active: ActiveInode): void {
    const { current, committing } = active;
    if (this.#table === undefined) return;
    const known = this.#written !== undefined && current?.unnoted !== true && committing?.unnoted !== true && !hasUntold(active);
    this.#note(active, known);
  }

  /** What was written is lost, and those who have the file open do not know it yet. */
  untold(active: ActiveInode): void {
    this.#note(active, false);
  }

  #note(active: ActiveInode, known: boolean): void {
    const cutOffset = Math.min(active.committing?.cutOffset ?? Infinity, active.current?.cutOffset ?? Infinity);
    active.unsaved = this.put(active.unsaved, active.ino, cutOffset, active.size, known);
  }

  /** A commit of the node's is over, or somebody was told of lost changes: all who have it open must hear of them. */
  settled(active: ActiveInode): void {
    this.#owe(active);
    if (active.current?.mtimeGiven !== true && active.committing?.mtimeGiven !== true) this.#undate(active);
    if (active.top !== undefined) this.changed(active);
    else if (!hasUntold(active)) this.#forget(active);
  }

  #owe(active: ActiveInode): void {
    const owes = ({ writes, error, lost }: OpenFile): boolean => writes && error !== undefined && lost === undefined;
    const owing = active.poisons > 0 ? active.handles.filter(owes) : [];
    if (owing.length === 0) {
      this.#disown(active);
      return;
    }
    const closes = owing.some(({ told }) => told !== 'closer') ? 1 : 0;
    active.owedNote = this.#table?.put(active.owedNote, -active.ino - HALF, 0, closes) ?? NO_PLACE;
  }

  #disown(active: ActiveInode): void {
    this.remove(active.owedNote);
    active.owedNote = NO_PLACE;
  }

  /** Nobody uses the node any more. */
  dropped(active: ActiveInode): void {
    this.#disown(active);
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

/** Somebody who may write it has yet to hear that changes are lost. Who only reads it (`tail -f` does for ever) has lost nothing. */
function hasUntold({ poisons, handles }: ActiveInode): boolean {
  return poisons > 0 && handles.some((file) => file.lost !== undefined || (isUntoldWriter(file) && file.untoldMs !== PASSED_OVER));
}

/** To a file's number, while it is being restored; with a minus: see `UnsavedFile.owed`. */
const HALF = 0.5;

/** A file is about to be written again, which leaves notes of its own: this one is removed when all is there. */
export function noteRestoring(table: SlotTable, { ino, place }: UnsavedFile): void {
  table.rename(place, ino + HALF);
}

/** What a process left in such tables. @param written undefined: it cannot be read */
export function unsavedIn(table: SlotTable, written?: SlotTable): UnsavedFile[] {
  const ranges = new Map<Ino, WrittenRange[]>();
  const dates = new Map<Ino, DateNote[]>();
  for (const place of written?.places() ?? []) {
    const range = { start: written?.get(place, 1) ?? 0, end: written?.get(place, 2) ?? 0, place };
    const ino = written?.get(place, 0) ?? 0;
    if (ino < 0) {
      dates.set(-ino, [...(dates.get(-ino) ?? []), { mtime: { seconds: range.start, nanoseconds: range.end }, place }]);
      continue;
    }
    const before = ranges.get(ino);
    if (before === undefined) ranges.set(ino, [range]);
    else before.push(range);
  }
  return table.places().map((place) => {
    const cut = table.get(place, 1);
    const number = table.get(place, 0);
    const ino = Math.floor(Math.abs(number));
    const length = table.get(place, 2);
    return {
      ino,
      cutOffset: cut === 0 ? Infinity : cut - 1,
      end: length < 0 ? -1 - length : length,
      place,
      told: number < 0,
      owed: -number > ino,
      restoring: number > ino,
      // The other note of a file that has two has them.
      written: number < 0 ? [] : (ranges.get(ino) ?? []),
      dates: number < 0 ? [] : (dates.get(ino) ?? []),
      known: length < 0 && written !== undefined,
    };
  });
}

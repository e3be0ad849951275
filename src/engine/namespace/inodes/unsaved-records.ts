/**
 * The records that `UnsavedFiles` keeps in shared memory, and their encoding. A daemon of another version may read them
 * in a takeover, so the encoding is a released format. Each record is one row of three numbers in a `SlotTable`.
 *
 *   table     first number        second number                  third number
 *   files     inode and state     truncation offset + 1, or 0    size, or -1 - size if all written ranges are recorded
 *   written   inode               start of a written range       its end
 *   written   -inode              seconds of a modification time nanoseconds
 */
import type { Time } from '../../../base/async/clock.js';
import type { SlotTable } from '../../../base/data/slot-table.js';
import type { Ino } from '../api/namespace.js';

/**
 * What a file's record says. A file can have one record of each state.
 * - `dirty`: it has uncommitted changes, or lost ones whose writers are still open.
 * - `restoring`: a daemon had begun to write those changes again. A `dirty` record of the same file then shows only its
 *   progress.
 */
export type UnsavedState = 'dirty' | 'restoring';

/** What shared memory records about the unsaved changes of one file. */
export interface UnsavedRecord {
  readonly ino: Ino;
  readonly state: UnsavedState;
  /** The offset at which the changes truncate the file, or Infinity. */
  readonly cutOffset: number;
  /** The file's size with the changes. */
  readonly end: number;
  /** True if every written range is recorded and none was lost, so that the changes can be restored. */
  readonly known: boolean;
}

/** A range that was written to a file, and the place of its record. */
export interface WrittenRange {
  readonly start: number;
  readonly end: number;
  readonly place: number;
}

/**
 * A modification time. It may be recorded twice: by the first daemon, and by one that was restoring the file.
 */
export interface DateNote {
  readonly mtime: Time;
  readonly place: number;
}

/** Everything that an earlier daemon recorded about one file in one state. */
export interface UnsavedFile extends UnsavedRecord {
  readonly place: number;
  readonly written: readonly WrittenRange[];
  readonly dates: readonly DateNote[];
}

/**
 * The state shares the first number with the inode, as its fraction, so that one store adds a record or changes its
 * state.
 */
function encodeKey(ino: Ino, state: UnsavedState): number {
  return state === 'restoring' ? ino + 0.5 : ino;
}

/** Writes a record at `place`, or at a new place if that is NO_PLACE or MISSING. Returns the place. */
export function putRecord(
  table: SlotTable,
  place: number,
  { ino, state, cutOffset, end, known }: UnsavedRecord,
): number {
  return table.put(place, encodeKey(ino, state), cutOffset === Infinity ? 0 : cutOffset + 1, known ? -1 - end : end);
}

/** Changes the state of an existing record in one store. */
export function setState(table: SlotTable, { ino, place }: UnsavedFile, state: UnsavedState): void {
  table.rename(place, encodeKey(ino, state));
}

function readRecord(table: SlotTable, place: number): UnsavedRecord {
  const key = table.get(place, 0);
  const cut = table.get(place, 1);
  const size = table.get(place, 2);
  const ino = Math.floor(Math.abs(key));
  return {
    ino,
    state: key === encodeKey(ino, 'restoring') ? 'restoring' : 'dirty',
    cutOffset: cut === 0 ? Infinity : cut - 1,
    end: size < 0 ? -1 - size : size,
    known: size < 0,
  };
}

/**
 * Reads the records that an earlier daemon left.
 * @param written undefined if the table of written ranges cannot be read
 */
export function decodeUnsavedFiles(table: SlotTable, written?: SlotTable): UnsavedFile[] {
  const ranges = new Map<Ino, WrittenRange[]>();
  const dates = new Map<Ino, DateNote[]>();
  if (written !== undefined) {
    for (const place of written.places()) {
      const key = written.get(place, 0);
      const second = written.get(place, 1);
      const third = written.get(place, 2);
      if (key < 0) append(dates, -key, { mtime: { seconds: second, nanoseconds: third }, place });
      else append(ranges, key, { start: second, end: third, place });
    }
  }
  return table.places().map((place) => {
    const record = readRecord(table, place);
    return {
      ...record,
      known: record.known && written !== undefined,
      place,
      written: ranges.get(record.ino) ?? [],
      dates: dates.get(record.ino) ?? [],
    };
  });
}

function append<T>(lists: Map<Ino, T[]>, ino: Ino, item: T): void {
  const list = lists.get(ino);
  if (list === undefined) lists.set(ino, [item]);
  else list.push(item);
}

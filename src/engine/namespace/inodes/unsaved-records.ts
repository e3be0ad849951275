/**
 * The records that `UnsavedFiles` keeps in shared memory, and their encoding. A daemon of another version may read them
 * in a takeover, so the encoding is a released format. Each record is one row of three numbers in a `SlotTable`.
 *
 *   table     first number        second number                  third number
 *   files     inode and state     truncation offset + 1, or 0    size, or -1 - size if all written ranges are recorded
 *   written   inode               start of a written range       its end
 *   written   -inode              seconds of a modification time nanoseconds
 */
import { must } from '../../../base/assert.js';
import type { Time } from '../../../base/async/clock.js';
import type { SlotTable } from '../../../base/data/slot-table.js';
import type { Ino } from '../api/namespace.js';

/**
 * What a file's record says. A file can have one record of each state.
 * - `dirty`: it has uncommitted changes, or lost ones that a writer does not know of yet.
 * - `restoring`: a daemon had begun to write those changes again. A `dirty` record of the same file then shows only its
 *   progress.
 * - `stale-size`: changes were lost and all writers know it. Only the kernel's idea of the file's size is still wrong.
 * - `fsync-error`: a write or close has reported a loss, and fsync still has to.
 */
export type UnsavedState = 'dirty' | 'restoring' | 'stale-size' | 'fsync-error';

/** What shared memory records about the unsaved changes of one file. */
export interface UnsavedRecord {
  readonly ino: Ino;
  readonly state: UnsavedState;
  /** The offset at which the changes truncate the file, or Infinity. */
  readonly cutOffset: number;
  /**
   * The file's size with the changes. In the state `fsync-error` it is 1 if one more close must report the error too,
   * and else 0.
   */
  readonly end: number;
  /** True if every written range is recorded and no error is unreported, so that the changes can be restored. */
  readonly known: boolean;
}

/** A range that was written to a file, and the place of its record. */
export interface WrittenRange {
  readonly start: number;
  readonly end: number;
  readonly place: number;
}

/**
 * An explicitly set modification time. It may be recorded twice: by the first daemon, and by one that was restoring the
 * file.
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
 * The state shares the first number with the inode, as its sign and fraction, so that one store adds a record or
 * changes its state.
 */
const STATE_CODES = {
  dirty: { sign: 1, fraction: 0 },
  restoring: { sign: 1, fraction: 0.5 },
  'stale-size': { sign: -1, fraction: 0 },
  'fsync-error': { sign: -1, fraction: 0.5 },
} as const satisfies Record<UnsavedState, unknown>;

const STATES = Object.keys(STATE_CODES) as UnsavedState[];

function encodeKey(ino: Ino, state: UnsavedState): number {
  const { sign, fraction } = STATE_CODES[state];
  return sign * (ino + fraction);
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
  const state = STATES.find((each) => encodeKey(ino, each) === key);
  return {
    ino,
    state: must(state, 'a record has a state'),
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
    const hasData = record.state === 'dirty' || record.state === 'restoring';
    return {
      ...record,
      known: record.known && written !== undefined,
      place,
      written: (hasData ? ranges.get(record.ino) : undefined) ?? [],
      dates: (hasData ? dates.get(record.ino) : undefined) ?? [],
    };
  });
}

function append<T>(lists: Map<Ino, T[]>, ino: Ino, item: T): void {
  const list = lists.get(ino);
  if (list === undefined) lists.set(ino, [item]);
  else list.push(item);
}

/**
 * What a mount is made of beside its file system: what both sides agreed on, which files the kernel has open by which handles, and which have changes that are not saved.
 * It may lie in shared memory (tmpfs) that outlives the daemon, not the boot: so the next process can take over the connection to the kernel, and programs notice nothing.
 * A daemon may end at any moment, so it is kept as it changes, before the kernel hears of it. The layout is in README.md.
 */
import { must } from '../../../base/assert.js';
import { OPEN_FILES_MAX } from '../../../base/limits.js';
import { NumberMap } from '../../../base/data/number-map.js';
import { COLUMNS, MISSING, SlotTable } from '../../../base/data/slot-table.js';
import { opensForWrite, staysUnnamed, truncatesOnOpen } from '../../../namespace/api/modes.js';
import type { Handle, Ino } from '../../../namespace/api/namespace.js';
import type { TakenOverState } from '../../../namespace/files/takeover.js';
import { unsavedIn } from '../../../namespace/inodes/unsaved-records.js';
import { FUSE_REQUESTS_MAX } from '../../limits.js';
import { isControlInode } from './control-directory.js';
import { negotiatedFrom, wordsOf, type Negotiated } from '../wire/negotiate.js';

const VERSION = 1;
const HEADER_WORDS = 64;
/** Of each request that may be under way, one. */
const NOTES = FUSE_REQUESTS_MAX;

/** Rows of each of the two tables: for as many files as may be open, and some of `/.ostraka`; in 5 MB. */
const ROWS = OPEN_FILES_MAX + 2400;
/** What earlier versions had; also where there is no memory for more. */
const ROWS_MIN = 32_768;

function bytesFor(rows: number): number {
  return 8 * (HEADER_WORDS + COLUMNS * (2 * rows + NOTES));
}

export const MOUNT_STATE_BYTES = bytesFor(ROWS);
export const MOUNT_STATE_BYTES_MIN = bytesFor(ROWS_MIN);

/** In memory of its own: of what is not saved, where it was written. */
export const WRITTEN_BYTES = 8 * COLUMNS * (1 + ROWS_MIN);
const WRITTEN_VERSION = 1;

const Word = { VERSION: 0, MISSING: 1, LAST_HANDLE: 2, NOTES: 3, HASTY_DEATHS: 4, NEGOTIATED: 8 } as const;
const NEGOTIATED_WORDS = 6;

/** Beside the request. */
const WRITES = 1;
const LINKABLE = 2;
const REQUEST_UNIT = 4;

export class MountState {
  readonly #header: Float64Array;
  readonly #notes: Float64Array;
  readonly #table: SlotTable;
  /** For the namespace, which notes in it what it has not saved. */
  readonly unsaved: SlotTable;
  readonly written: SlotTable;
  /** An earlier process noted something there. */
  readonly #knowsWritten: boolean;
  readonly #inodes = new NumberMap<Ino>();
  readonly #places = new NumberMap<number>();
  /** Handles for which there is no place now, and what their rows would say beside the inode. */
  readonly #surplus = new Map<Handle, number>();

  /**
   * @param memory MOUNT_STATE_BYTES of it, or MOUNT_STATE_BYTES_MIN
   * @param isNew zeros, which are not looked at; otherwise what an earlier process left
   * @param written WRITTEN_BYTES; zeros also where an earlier version did not know of this
   */
  constructor(memory = new ArrayBuffer(MOUNT_STATE_BYTES), isNew = true, written = new ArrayBuffer(WRITTEN_BYTES)) {
    const rows = [ROWS, ROWS_MIN].find((count) => bytesFor(count) === memory.byteLength);
    const tableWords = COLUMNS * must(rows, 'the state of a mount has its size');
    this.#header = new Float64Array(memory, 0, HEADER_WORDS);
    this.#notes = new Float64Array(memory, 8 * (HEADER_WORDS + 2 * tableWords), COLUMNS * NOTES);
    const table = (number: 0 | 1): SlotTable =>
      new SlotTable(new Float64Array(memory, 8 * (HEADER_WORDS + number * tableWords), tableWords), isNew, (more) => {
        this.#header[Word.MISSING] = this.#word(Word.MISSING) + more;
      });
    this.#table = table(0);
    this.unsaved = table(1);
    const words = new Float64Array(written);
    this.#knowsWritten = !isNew && words[0] === WRITTEN_VERSION;
    if (!isNew && !this.#knowsWritten) words.fill(0);
    words[0] = WRITTEN_VERSION;
    // A file of which something found no place says so itself.
    this.written = new SlotTable(words.subarray(COLUMNS), !this.#knowsWritten);
    for (const place of isNew ? [] : this.#table.places()) {
      const ino = this.#table.get(place, 1);
      // What those files said went with the process that made it.
      if (isControlInode(ino)) this.#table.remove(place);
      else this.#open(this.#table.get(place, 0), ino, place);
    }
  }

  #word(at: number): number {
    return this.#header[at] as number;
  }

  /** What both sides agreed on; undefined: nothing, or in a version of this that says something else. */
  get negotiated(): Negotiated | undefined {
    if (this.#word(Word.VERSION) !== VERSION) return undefined;
    return negotiatedFrom([...this.#header.subarray(Word.NEGOTIATED, Word.NEGOTIATED + NEGOTIATED_WORDS)]);
  }

  /** Both sides agreed. */
  begin(negotiated: Negotiated): void {
    this.#header.set(wordsOf(negotiated), Word.NEGOTIATED);
    this.#header[Word.VERSION] = VERSION;
  }

  /** More files are open, or have changes that are not saved, than there are places. */
  get overfull(): boolean {
    return this.#word(Word.MISSING) !== 0;
  }

  /** Nothing is missing that another process has to know. */
  get complete(): boolean {
    return this.#word(Word.VERSION) === VERSION && !this.overfull;
  }

  /** So many daemons in a row died right after they had gone on for another one: perhaps of a request that they were sent again. */
  get hastyDeaths(): number {
    return this.#word(Word.HASTY_DEATHS);
  }

  set hastyDeaths(count: number) {
    this.#header[Word.HASTY_DEATHS] = count;
  }

  /** Open files. */
  get size(): number {
    return this.#inodes.size;
  }

  entries(): Generator<[handle: Handle, ino: Ino]> {
    return this.#inodes.entries();
  }

  #open(handle: Handle, ino: Ino, place: number): void {
    this.#inodes.set(handle, ino);
    this.#places.set(handle, place);
  }

  /**
   * The kernel is about to get a handle.
   * @param unnamed made by O_TMPFILE
   * @param request number of the request that it answers
   */
  opened(handle: Handle, ino: Ino, flags: number, unnamed: boolean, request: number): void {
    const writes = opensForWrite(flags) || truncatesOnOpen(flags) ? WRITES : 0;
    const linkable = unnamed && !staysUnnamed(flags) ? LINKABLE : 0;
    // One that had to wait is told later than the next.
    if (!isControlInode(ino)) this.#header[Word.LAST_HANDLE] = Math.max(this.#word(Word.LAST_HANDLE), handle);
    const detail = request * REQUEST_UNIT + writes + linkable;
    const place = this.#table.add(handle, ino, detail);
    if (place === MISSING) this.#surplus.set(handle, detail);
    this.#open(handle, ino, place);
  }

  closed(handle: Handle): void {
    const place = this.#places.get(handle);
    if (place === undefined) return;
    this.#table.remove(place);
    this.#places.delete(handle);
    this.#inodes.delete(handle);
    if (this.#surplus.size > 0 && !this.#surplus.delete(handle)) this.#fill();
  }

  /** A handle that has no place gets one that is free now. */
  #fill(): void {
    for (const [handle, detail] of this.#surplus) {
      this.#places.set(handle, this.#table.put(MISSING, handle, must(this.#inodes.get(handle), 'it is open'), detail));
      this.#surplus.delete(handle);
      return;
    }
  }

  /** The file that a request opened whose answer the kernel never got. */
  openedBy(request: number): { readonly handle: Handle; readonly ino: Ino } | undefined {
    for (const place of this.#table.places())
      if (Math.floor(this.#table.get(place, 2) / REQUEST_UNIT) === request)
        return { handle: this.#table.get(place, 0), ino: this.#table.get(place, 1) };
    return undefined;
  }

  /** For the namespace of a process that takes the mount over. */
  inherited(): Omit<TakenOverState, 'ghosts'> {
    const files = this.#table.places().map((place) => {
      const bits = this.#table.get(place, 2) % REQUEST_UNIT;
      return {
        handle: this.#table.get(place, 0),
        ino: this.#table.get(place, 1),
        writes: (bits & WRITES) !== 0,
        linkable: (bits & LINKABLE) !== 0,
      };
    });
    return {
      files,
      lastHandle: this.#word(Word.LAST_HANDLE),
      unsaved: unsavedIn(this.unsaved, this.#knowsWritten ? this.written : undefined),
    };
  }

  /** Of a request that is about to change something: what there is before it, where nobody could tell afterwards whether it was carried out. */
  note(request: number, first: number, second: number): void {
    const at = (this.#word(Word.NOTES) % NOTES) * COLUMNS;
    this.#notes[at] = 0;
    this.#notes[at + 1] = first;
    this.#notes[at + 2] = second;
    this.#notes[at] = request;
    this.#header[Word.NOTES] = this.#word(Word.NOTES) + 1;
  }

  /** What was noted of a request; undefined: it was not begun. */
  noted(request: number): { readonly first: number; readonly second: number } | undefined {
    for (let at = 0; at < this.#notes.length; at += COLUMNS)
      if (this.#notes[at] === request) return { first: this.#notes[at + 1] as number, second: this.#notes[at + 2] as number };
    return undefined;
  }
}

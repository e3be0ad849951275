/**
 * The state of a mount that is not in the file system: the negotiated protocol, the open files with their handles, and
 * the files with uncommitted changes. It can lie in shared memory (tmpfs), which survives the daemon but not a reboot,
 * so that the next daemon can take over the connection unnoticed. A daemon may die at any moment, so each change is
 * recorded before the kernel gets its reply. ../README.md gives the layout.
 */
import { must } from '../../../base/assert.js';
import { OPEN_FILES_MAX } from '../../../base/limits.js';
import { NumberMap } from '../../../base/data/number-map.js';
import { COLUMNS, MISSING, SlotTable } from '../../../base/data/slot-table.js';
import { opensForWrite, staysUnnamed, truncatesOnOpen } from '../../../engine/namespace/api/modes.js';
import type { OpenHandle, Ino } from '../../../engine/namespace/api/namespace.js';
import type { TakenOverState } from '../../../engine/namespace/files/takeover.js';
import { decodeUnsavedFiles } from '../../../engine/namespace/inodes/unsaved-records.js';
import { WriteJournalRing } from '../../../engine/namespace/inodes/write-journal.js';
import { FUSE_REQUESTS_MAX } from '../../limits.js';
import { isControlInode } from './control-directory.js';
import { decodeNegotiated, encodeNegotiated, type Negotiated } from '../wire/negotiate.js';
import { OutdatedRecords } from './outdated-records.js';

const VERSION = 1;
const HEADER_WORDS = 64;
/** One note for each request that may be in flight. */
const NOTES = FUSE_REQUESTS_MAX;

/**
 * The rows in each of the two tables: one for every file that may be open, plus some for `/.ostraka`. The state then
 * takes 5 MB.
 */
const ROWS = OPEN_FILES_MAX + 2400;
/** The rows in mounts of earlier versions, and the fallback if memory is short. */
const ROWS_MIN = 32_768;

function bytesFor(rows: number): number {
  return 8 * (HEADER_WORDS + COLUMNS * (2 * rows + NOTES));
}

export const MOUNT_STATE_BYTES = bytesFor(ROWS);
export const MOUNT_STATE_BYTES_MIN = bytesFor(ROWS_MIN);

/** The size of the separate memory that lists the uncommitted ranges. */
export const WRITTEN_BYTES = 8 * COLUMNS * (1 + ROWS_MIN);
const WRITTEN_VERSION = 1;

const Word = {
  VERSION: 0,
  MISSING: 1,
  LAST_HANDLE: 2,
  NOTES: 3,
  HASTY_DEATHS: 4,
  MOUNT_ID: 5,
  RELAY: 6,
  LOSS: 7,
  NEGOTIATED: 8,
} as const;
const NEGOTIATED_WORDS = 6;

/** Flags that share a word with the request's number. */
const WRITES = 1;
const LINKABLE = 2;
const REQUEST_UNIT = 4;

export class MountState {
  readonly #header: Float64Array;
  readonly #notes: Float64Array;
  readonly #table: SlotTable;
  /** The tables in which the namespace records uncommitted changes: the files, and their written ranges. */
  readonly unsaved: SlotTable;
  readonly written: SlotTable;
  readonly journal: WriteJournalRing;
  readonly outdated: OutdatedRecords;
  /** True if an earlier process maintained `written`. */
  readonly #knowsWritten: boolean;
  readonly #inodes = new NumberMap<Ino>();
  readonly #places = new NumberMap<number>();
  /** Handles that did not fit into the table, each with the third word of its row. */
  readonly #surplus = new Map<OpenHandle, number>();

  /**
   * @param memory MOUNT_STATE_BYTES or MOUNT_STATE_BYTES_MIN long
   * @param isNew true if the memory holds only zeros; otherwise it holds the state of an earlier process
   * @param written WRITTEN_BYTES long; all zeros if the earlier process was of a version without this table
   * @param outdated empty if the earlier process was of a version without these records
   */
  constructor(
    memory = new ArrayBuffer(MOUNT_STATE_BYTES),
    isNew = true,
    written = new ArrayBuffer(WRITTEN_BYTES),
    outdated = new OutdatedRecords(),
    journal = new WriteJournalRing(),
  ) {
    this.journal = journal;
    this.outdated = outdated;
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
    // This table needs no overflow count: a file's own row shows whether all of its ranges are recorded.
    this.written = new SlotTable(words.subarray(COLUMNS), !this.#knowsWritten);
    const inheritedPlaces = isNew ? [] : this.#table.places();
    for (const place of inheritedPlaces) {
      const ino = this.#table.get(place, 1);
      // The content of an open `/.ostraka` file was lost with the process that generated it.
      if (isControlInode(ino)) this.#table.remove(place);
      else this.#open(this.#table.get(place, 0), ino, place);
    }
  }

  #word(at: number): number {
    return this.#header[at] as number;
  }

  /** The negotiated protocol, or undefined before INIT or if the state has an unknown version. */
  get negotiated(): Negotiated | undefined {
    if (this.#word(Word.VERSION) !== VERSION) return undefined;
    return decodeNegotiated([...this.#header.subarray(Word.NEGOTIATED, Word.NEGOTIATED + NEGOTIATED_WORDS)]);
  }

  /** Records the outcome of INIT. */
  begin(negotiated: Negotiated): void {
    this.#header.set(encodeNegotiated(negotiated), Word.NEGOTIATED);
    this.#header[Word.VERSION] = VERSION;
  }

  /** True if the open or unsaved files do not all fit into the tables. */
  get overfull(): boolean {
    return this.#word(Word.MISSING) !== 0;
  }

  /** True if the state has everything that another process needs for a takeover. */
  get complete(): boolean {
    return this.#word(Word.VERSION) === VERSION && !this.overfull;
  }

  /** The number of consecutive daemons that died right after a takeover, perhaps because of a resent request. */
  get hastyDeaths(): number {
    return this.#word(Word.HASTY_DEATHS);
  }

  set hastyDeaths(count: number) {
    this.#header[Word.HASTY_DEATHS] = count;
  }

  /** The id of the mount in the mount table. It is 0 if an earlier release has made the mount. */
  get mountId(): number {
    return this.#word(Word.MOUNT_ID);
  }

  set mountId(id: number) {
    this.#header[Word.MOUNT_ID] = id;
  }

  /** The socket of the mount's relay (../sync/sync-relay.ts), or undefined if it has none. */
  get relay(): number | undefined {
    const word = this.#word(Word.RELAY);
    return word === 0 ? undefined : word - 1;
  }

  set relay(socket: number | undefined) {
    this.#header[Word.RELAY] = socket === undefined ? 0 : socket + 1;
  }

  /** True if writes were lost that no command has reported. */
  get hasUnreportedLoss(): boolean {
    return this.#word(Word.LOSS) !== 0;
  }

  set hasUnreportedLoss(value: boolean) {
    this.#header[Word.LOSS] = Number(value);
  }

  /** The number of open files. */
  get size(): number {
    return this.#inodes.size;
  }

  entries(): Generator<[handle: OpenHandle, ino: Ino]> {
    return this.#inodes.entries();
  }

  #open(handle: OpenHandle, ino: Ino, place: number): void {
    this.#inodes.set(handle, ino);
    this.#places.set(handle, place);
  }

  /**
   * Records a handle. Call this before the kernel gets it.
   * @param unnamed true for a file created with O_TMPFILE
   * @param request the number of the request that opened it
   */
  opened(handle: OpenHandle, ino: Ino, flags: number, unnamed: boolean, request: number): void {
    const writes = opensForWrite(flags) || truncatesOnOpen(flags) ? WRITES : 0;
    const linkable = unnamed && !staysUnnamed(flags) ? LINKABLE : 0;
    // An open that had to wait may be recorded after a later one.
    if (!isControlInode(ino)) this.#header[Word.LAST_HANDLE] = Math.max(this.#word(Word.LAST_HANDLE), handle);
    const detail = request * REQUEST_UNIT + writes + linkable;
    const place = this.#table.add(handle, ino, detail);
    if (place === MISSING) this.#surplus.set(handle, detail);
    this.#open(handle, ino, place);
  }

  closed(handle: OpenHandle): void {
    const place = this.#places.get(handle);
    if (place === undefined) return;
    this.#table.remove(place);
    this.#places.delete(handle);
    this.#inodes.delete(handle);
    if (this.#surplus.size > 0) {
      const wasSurplus = this.#surplus.delete(handle);
      if (!wasSurplus) this.#fill();
    }
  }

  /** Moves one surplus handle into the row that has just become free. */
  #fill(): void {
    for (const [handle, detail] of this.#surplus) {
      const ino = must(this.#inodes.get(handle), 'a surplus handle is open');
      this.#places.set(handle, this.#table.put(MISSING, handle, ino, detail));
      this.#surplus.delete(handle);
      return;
    }
  }

  /** Returns the file that a request opened, if any. The kernel may never have received the reply. */
  openedBy(request: number): { readonly handle: OpenHandle; readonly ino: Ino } | undefined {
    for (const place of this.#table.places()) {
      if (Math.floor(this.#table.get(place, 2) / REQUEST_UNIT) === request) {
        return { handle: this.#table.get(place, 0), ino: this.#table.get(place, 1) };
      }
    }
    return undefined;
  }

  /** Returns the state that the namespace needs after a takeover. */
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
      unsaved: decodeUnsavedFiles(this.unsaved, this.#knowsWritten ? this.written : undefined),
    };
  }

  /** Records the state before a request, if the result alone would not show whether the request was carried out. */
  note(request: number, first: number, second: number): void {
    const at = (this.#word(Word.NOTES) % NOTES) * COLUMNS;
    this.#notes[at] = 0;
    this.#notes[at + 1] = first;
    this.#notes[at + 2] = second;
    this.#notes[at] = request;
    this.#header[Word.NOTES] = this.#word(Word.NOTES) + 1;
  }

  /** Returns the note for a request, or undefined if the request had not started. */
  noted(request: number): { readonly first: number; readonly second: number } | undefined {
    for (let at = 0; at < this.#notes.length; at += COLUMNS) {
      if (this.#notes[at] === request) {
        return { first: this.#notes[at + 1] as number, second: this.#notes[at + 2] as number };
      }
    }
    return undefined;
  }
}

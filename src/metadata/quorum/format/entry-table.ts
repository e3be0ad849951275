/**
 * The in-memory table that locates the entries of one voter's log. Each entry takes one 48-byte row, so long logs cost
 * little memory. Positions have no gaps. The reader builds the table, the writer extends it, and trimming drops its
 * oldest rows.
 */
import { Buffer } from 'node:buffer';
import { assert, must } from '../../../base/assert.js';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import { CHECKSUM_BYTES, sameBytes } from '../../../base/native/checksums.js';
import { CHAIN_AT, type LogRecord } from './record.js';
import type { EntryKind, LogPoint } from '../api/state-machine.js';
import { compareFiles, type VoterFileId, type LogFileHeader } from './voter-format.js';

/** Row: chain 16, epoch 4, kind 1 (+3), file 4, record bytes 4, offset 8, covers 8. */
const ROW_BYTES = 48;
/** Rows are allocated in pieces of this many, so that a large table grows without copying and wastes little memory. */
const PIECE_ROWS = 128;
const kinds: readonly EntryKind[] = ['data', 'barrier', 'lead'];
const FILE_AT = 24;
const OFFSET_AT = 32;

/** Writes a record's row at `at`. `file` is the table's own number for the log file. */
function putRow(rows: Buffer, at: number, record: LogRecord, file: number, offset: number): void {
  const { bytes } = record;
  for (let i = 0; i < CHECKSUM_BYTES; i++) rows[at + i] = bytes[CHAIN_AT + i] as number;
  rows.writeUInt32LE(record.epoch, at + 16);
  rows.writeUInt8(kinds.indexOf(record.kind), at + 20);
  rows.writeUInt32LE(file, at + FILE_AT);
  rows.writeUInt32LE(bytes.length, at + 28);
  rows.writeDoubleLE(offset, at + OFFSET_AT);
  rows.writeDoubleLE(record.covers, at + 40);
}

/**
 * Builds the rows for consecutive records, to be shared by the tables of all voters.
 * @param places the offset of each record, relative to the first one
 */
export function buildEntryRows(records: readonly LogRecord[], places: readonly number[]): Buffer {
  const rows = Buffer.alloc(records.length * ROW_BYTES);
  let at = 0;
  for (const record of records) {
    putRow(rows, at * ROW_BYTES, record, 0, must(places[at], 'one place a record'));
    at++;
  }
  return rows;
}

/** The location of one record. */
export interface EntryPlace {
  readonly file: VoterFileId;
  readonly offset: number;
  readonly bytes: number;
}

export class EntryTable {
  /** Decrypts the records of this log, in an encrypted pool. */
  readonly cipher: MessageCipher | undefined;
  #base: LogPoint;
  readonly #pieces: Buffer[] = [];
  /** Rows at the beginning of the first piece that were dropped. */
  #droppedRows = 0;
  /** The number of rows in use, not counting the dropped ones. */
  #count = 0;
  /** All files of the log in order. Rows name them by index + #filesDropped. */
  readonly #files: LogFileHeader[] = [];
  #filesDropped = 0;

  /** @param base the point before the first entry */
  constructor(base: LogPoint, cipher?: MessageCipher) {
    this.cipher = cipher;
    this.#base = base;
  }

  get base(): LogPoint {
    return this.#base;
  }

  get files(): readonly LogFileHeader[] {
    return this.#files;
  }

  get lastPosition(): number {
    return this.#base.position + this.#count;
  }

  get last(): LogPoint {
    return must(this.pointAt(this.lastPosition), 'the last entry is in the table');
  }

  /** The point at `position`, or undefined if that is outside the table. */
  pointAt(position: number): LogPoint | undefined {
    if (position === this.#base.position) return this.#base;
    const row = this.#row(position);
    if (row === undefined) return undefined;
    return { position, epoch: row.readUInt32LE(16), chain: Buffer.from(row.subarray(0, CHECKSUM_BYTES)) };
  }

  /** Whether this log contains `point`. False if the position is outside the table. */
  holds(point: LogPoint): boolean {
    const own = this.pointAt(point.position);
    return own !== undefined && sameBytes(own.chain, point.chain);
  }

  has(position: number): boolean {
    return position > this.#base.position && position <= this.lastPosition;
  }

  place(position: number): EntryPlace {
    const row = must(this.#row(position), () => `no entry ${position} in the table`);
    const file = must(
      this.#files[row.readUInt32LE(FILE_AT) - this.#filesDropped],
      'the file of an entry is in the table',
    );
    return { file: file.id, bytes: row.readUInt32LE(28), offset: row.readDoubleLE(OFFSET_AT) };
  }

  kindAt(position: number): EntryKind {
    return must(kinds[must(this.#row(position), () => `no entry ${position}`).readUInt8(20)], 'a kind');
  }

  /**
   * The position that the last barrier or lead entry at or before `end` covers, or 0 if there is none.
   * @param barriers ignores lead entries
   */
  covered(end: number, barriers = false): number {
    for (let position = Math.min(end, this.lastPosition); this.has(position); position--) {
      const covers = must(this.#row(position), 'in range').readDoubleLE(40);
      // Each later one covers at least as much as the ones before it.
      const kind = this.kindAt(position);
      if (kind === 'barrier' || (kind === 'lead' && !barriers)) return covers;
    }
    return 0;
  }

  addFile(header: LogFileHeader): void {
    const before = this.#files.at(-1);
    assert(before === undefined || compareFiles(before.id, header.id) < 0, 'log files are in order');
    this.#files.push(header);
  }

  /**
   * Adds an entry that is stored in the last file. If the table has the same entry already, only its location changes.
   * A different entry at that position is dropped with all that follow it, which is Raft's rule for conflicts.
   */
  put(record: LogRecord, offset: number): void {
    const { position } = record;
    const at = position - this.#base.position - 1;
    assert(at >= 0 && at <= this.#count, () => `entry ${position} leaves a gap after ${this.lastPosition}`);
    if (at === this.#count || !sameBytes(must(this.pointAt(position), 'it is there').chain, record.chain)) {
      this.#count = at + 1;
    }
    const index = this.#droppedRows + at;
    putRow(this.#pieceFor(index), (index % PIECE_ROWS) * ROW_BYTES, record, this.#lastFile, offset);
  }

  /**
   * Appends entries that are stored in the last file.
   * @param rows the result of `buildEntryRows`
   * @param start the file offset of the first entry
   */
  append(rows: Buffer, start: number): void {
    for (let done = 0; done < rows.length;) {
      const index = this.#droppedRows + this.#count;
      const piece = this.#pieceFor(index);
      const first = (index % PIECE_ROWS) * ROW_BYTES;
      const end = Math.min(piece.length, first + rows.length - done);
      rows.copy(piece, first, done, done + end - first);
      for (let row = first; row < end; row += ROW_BYTES) {
        piece.writeUInt32LE(this.#lastFile, row + FILE_AT);
        piece.writeDoubleLE(start + piece.readDoubleLE(row + OFFSET_AT), row + OFFSET_AT);
      }
      this.#count += (end - first) / ROW_BYTES;
      done += end - first;
    }
  }

  get #lastFile(): number {
    return this.#filesDropped + this.#files.length - 1;
  }

  /** Drops everything after `position`. */
  cut(position: number): void {
    assert(position >= this.#base.position, `cannot cut at ${position} before ${this.#base.position}`);
    this.#count = Math.min(this.#count, position - this.#base.position);
  }

  /**
   * Drops the files that hold no entry after `position`, and returns them, oldest first. It drops nothing unless the
   * log then begins with `from` or a later file. `from` is the current writer's first file, from which on nothing is
   * torn or written twice.
   */
  dropFiles(position: number, from: VoterFileId): VoterFileId[] {
    let drop = 0;
    for (const [index, file] of this.#files.entries()) {
      if (compareFiles(file.id, from) >= 0 && file.base.position <= position) drop = index;
    }
    if (drop === 0) return [];
    const base = must(this.#files[drop], 'in range').base;
    const dropped = this.#files.splice(0, drop).map((file) => file.id);
    this.#filesDropped += drop;
    const rows = base.position - this.#base.position;
    assert(rows >= 0 && rows <= this.#count, 'a file begins inside the log');
    this.#droppedRows += rows;
    this.#pieces.splice(0, Math.floor(this.#droppedRows / PIECE_ROWS));
    this.#droppedRows %= PIECE_ROWS;
    this.#count -= rows;
    this.#base = base;
    return dropped;
  }

  #row(position: number): Buffer | undefined {
    if (!this.has(position)) return undefined;
    const index = this.#droppedRows + position - this.#base.position - 1;
    const at = (index % PIECE_ROWS) * ROW_BYTES;
    return this.#pieceOf(index).subarray(at, at + ROW_BYTES);
  }

  /** Like `#pieceOf`, but allocates a piece if the row is the first of a new one. */
  #pieceFor(index: number): Buffer {
    if (index === this.#pieces.length * PIECE_ROWS) this.#pieces.push(Buffer.alloc(PIECE_ROWS * ROW_BYTES));
    return this.#pieceOf(index);
  }

  #pieceOf(index: number): Buffer {
    return must(this.#pieces[Math.floor(index / PIECE_ROWS)], 'all rows are in pieces');
  }
}

/** The highest position at which two logs agree. Undefined if they do not overlap or differ wherever they do. */
export function commonPosition(
  a: { readonly base: LogPoint; readonly lastPosition: number; pointAt(position: number): LogPoint | undefined },
  b: { readonly base: LogPoint; readonly lastPosition: number; pointAt(position: number): LogPoint | undefined },
): number | undefined {
  let low = Math.max(a.base.position, b.base.position);
  let high = Math.min(a.lastPosition, b.lastPosition);
  const same = (position: number): boolean => {
    const left = a.pointAt(position);
    const right = b.pointAt(position);
    return left !== undefined && right !== undefined && sameBytes(left.chain, right.chain);
  };
  if (low > high || !same(low)) return undefined;
  // Equal at a position means equal at all before it, so halving finds the end.
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if (same(middle)) low = middle;
    else high = middle - 1;
  }
  return low;
}

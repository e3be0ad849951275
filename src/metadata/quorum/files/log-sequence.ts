/**
 * Lets a durable replica read entries directly from a voter's log. The leader supplies only their location. The file is
 * not trusted: each record must be intact and follow the previous one, and the last record must be the one that the
 * leader expects (I6).
 */
import { Buffer } from 'node:buffer';
import { assert, must } from '../../../base/assert.js';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import { asOperatingError, isErrno, OperatingError } from '../../../base/errors.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import type { EntryTable } from '../format/entry-table.js';
import { copyLogPoint, isSameLogPoint } from '../api/log-point.js';
import { decodeLogRecord, followsLogPoint, recordLength, RECORD_HEADER_BYTES } from '../format/record.js';
import type { DurableReplica, LogEntry, LogPiece, LogPoint, LogSequence } from '../api/state-machine.js';
import { BLOCK_BYTES, compareFiles, logName, voterPath } from '../format/voter-format.js';
import { closeQuietly } from './voter-reader.js';

const ZEROS = Buffer.alloc(BLOCK_BYTES);

/** Locates the entries after `from`, up to position `to`, in the log that `table` describes. */
export function locateLogSequence(disk: Disk, table: EntryTable, from: LogPoint, to: number): LogSequence {
  assert(table.has(from.position + 1) && table.has(to), () => `the log has no entries ${from.position + 1} … ${to}`);
  const pieces: LogPiece[] = [];
  for (let first = from.position + 1; first <= to;) {
    const start = table.place(first);
    const last = lastOfFile(table, first, to);
    const end = table.place(last);
    pieces.push({
      path: voterPath(logName(start.file)),
      offset: start.offset,
      bytes: end.offset + end.bytes - start.offset,
    });
    first = last + 1;
  }
  return { from, to: must(table.pointAt(to), 'it has it'), disk, pieces, cipher: table.cipher };
}

/**
 * Applies the entries after `from` up to `to`, or as many as the disk has room for. SQLite must journal every page that
 * a batch changes, so a smaller batch may fit on a nearly full disk. If that batch deletes rows, it makes room for the
 * next.
 * @throws OperatingError ENOSPC if not even one entry fits, or the error from `apply`.
 */
export async function applySome(
  replica: DurableReplica,
  disk: Disk,
  table: EntryTable,
  from: LogPoint,
  to: number,
): Promise<void> {
  for (let entries = to - from.position; ; entries = Math.ceil(entries / 4)) {
    try {
      await replica.apply(locateLogSequence(disk, table, from, from.position + entries));
      return;
    } catch (error) {
      if (!isErrno(error, 'ENOSPC') || entries === 1 || replica.point === undefined) throw error;
    }
  }
}

/** The last position up to `to` whose entry is in the same file as entry `first`. */
export function lastOfFile(table: EntryTable, first: number, to: number): number {
  const { file } = table.place(first);
  let low = first;
  for (let high = to; low < high;) {
    const middle = Math.ceil((low + high) / 2);
    if (compareFiles(table.place(middle).file, file) === 0) low = middle;
    else high = middle - 1;
  }
  return low;
}

/** Verifies and decodes the records of a sequence incrementally. */
export class LogSequenceReader {
  readonly #to: LogPoint;
  readonly #cipher: MessageCipher | undefined;
  #at: LogPoint;

  constructor(from: LogPoint, to: LogPoint, cipher?: MessageCipher) {
    this.#cipher = cipher;
    this.#at = from;
    this.#to = to;
  }

  /**
   * Calls `visit` for each complete record in `bytes`, which were read at `offset` of a file. The entries are views
   * into `bytes`.
   * @param last whether `bytes` reach the end of the piece
   * @returns the number of bytes consumed. The rest is the start of a record.
   * @throws OperatingError EBADMSG if the next record is damaged or does not follow the previous one.
   */
  take(bytes: Buffer, offset: number, last: boolean, visit: (entry: LogEntry) => void): number {
    let at = 0;
    while (at < bytes.length) {
      const rest = bytes.subarray(at);
      if (rest.length < RECORD_HEADER_BYTES && !last) break;
      const length = recordLength(rest);
      // The rest of a block that a write left unused is zeros.
      const needed = length ?? BLOCK_BYTES - ((offset + at) % BLOCK_BYTES);
      if (needed > rest.length) {
        if (last) throw this.#damaged();
        break;
      }
      if (length === undefined) {
        if (needed === BLOCK_BYTES || ZEROS.compare(rest, 0, needed, 0, needed) !== 0) throw this.#damaged();
      } else {
        const record = decodeLogRecord(rest, this.#cipher);
        if (record === undefined || !followsLogPoint(record, this.#at)) throw this.#damaged();
        this.#at = record.point;
        visit(record);
      }
      at += needed;
    }
    // The caller may reuse `bytes`.
    this.#at = copyLogPoint(this.#at);
    return at;
  }

  /** @throws OperatingError EBADMSG if the last record read is not the last of the sequence. */
  end(): void {
    if (!isSameLogPoint(this.#at, this.#to)) throw this.#damaged();
  }

  #damaged(): OperatingError {
    return new OperatingError('EBADMSG', `the log is damaged after entry ${this.#at.position}`);
  }
}

/**
 * Reads a whole sequence, for in-memory replicas. @throws OperatingError EBADMSG if the log does not hold these
 * entries.
 */
export async function readLogSequence(sequence: LogSequence): Promise<LogEntry[]> {
  const reader = new LogSequenceReader(sequence.from, sequence.to, sequence.cipher);
  const entries: LogEntry[] = [];
  for (const { path, offset, bytes } of sequence.pieces) {
    const file = await sequence.disk.open(path);
    try {
      const read = await file.read(offset, bytes);
      reader.take(read, offset, true, (entry) => entries.push(entry));
    } catch (thrown) {
      throw asOperatingError(thrown, { disk: sequence.disk.directory, path });
    } finally {
      await closeQuietly(file);
    }
  }
  reader.end();
  return entries;
}

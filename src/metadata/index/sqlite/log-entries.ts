/**
 * Reads entries from a voter's log on the replica thread. It reads them in chunks, verifies them, and keeps only their
 * payloads. The buffers are reused for the next batch.
 */
import { Buffer } from 'node:buffer';
import { closeSync, constants, openSync, readSync } from 'node:fs';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import { LOG_ENTRY_BYTES_MAX, MiB } from '../../../base/limits.js';
import { OperatingError } from '../../../base/errors.js';
import { LogSequenceReader } from '../../quorum/files/log-sequence.js';
import { sqliteErrno } from './sqlite-error.js';
import { putEntry, type FilePiece, type LogSequenceFiles } from './worker-jobs.js';

/** Read at one time: longer than every record. */
const READ_BYTES = 2 * LOG_ENTRY_BYTES_MAX;
/** Memory for entries comes in such steps, so that the next batch, which is a little longer, needs no other. */
const PACKED_STEP_BYTES = 8 * MiB;

/** The log is unreadable, or lacks the expected entries. */
export class DamagedLogError extends OperatingError {}

export class LogEntries {
  #packed: Buffer<ArrayBufferLike> = Buffer.alloc(0);
  #used = 0;
  #chunk: Buffer<ArrayBufferLike> = Buffer.alloc(0);
  readonly #cipher: MessageCipher | undefined;

  constructor(cipher?: MessageCipher) {
    this.#cipher = cipher;
  }

  /**
   * Reads the data entries of a run and packs them with `putEntry`. The result is valid until the next call.
   * @param alive called regularly to signal progress
   * @throws DamagedLogError
   */
  read({ pieces, from, to }: LogSequenceFiles, alive: () => void): Buffer {
    this.#used = 0;
    const reader = new LogSequenceReader(from, to, this.#cipher);
    // Records are longer than what is kept of them. Memory that is never written is never there.
    const most = pieces.reduce((sum, { bytes }) => sum + bytes, 0);
    if (this.#packed.length < most) {
      this.#packed = Buffer.allocUnsafeSlow(Math.ceil(most / PACKED_STEP_BYTES) * PACKED_STEP_BYTES);
    }
    if (this.#chunk.length === 0) this.#chunk = Buffer.allocUnsafeSlow(READ_BYTES);
    let path = '';
    try {
      for (const piece of pieces) {
        ({ path } = piece);
        this.#readPiece(piece, reader, alive);
      }
      reader.end();
    } catch (error) {
      // What is neither damage nor a failed call is a bug.
      if (!(error instanceof OperatingError) && (error as { syscall?: unknown }).syscall === undefined) throw error;
      throw new DamagedLogError(
        sqliteErrno(error),
        `${path}: ${error instanceof Error ? error.message : String(error)}`,
      );
    }
    return this.#packed.subarray(0, this.#used);
  }

  #readPiece({ path, offset, bytes }: FilePiece, reader: LogSequenceReader, alive: () => void): void {
    // The disk's content is untrusted, so do not follow a symbolic link or block on a pipe.
    const file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    try {
      const end = offset + bytes;
      for (let at = offset; at < end;) {
        const wanted = Math.min(this.#chunk.length, end - at);
        const read = readFully(file, this.#chunk.subarray(0, wanted), at);
        if (read === 0) throw new OperatingError('EBADMSG', `the log ends at ${at}`);
        const last = at + read === end || read < wanted;
        at += reader.take(this.#chunk.subarray(0, read), at, last, ({ kind, point, payload }) => {
          if (kind === 'data') this.#used = putEntry(this.#packed, this.#used, point.position, payload);
        });
        alive();
      }
    } finally {
      closeSync(file);
    }
  }

  /** Releases the buffers until the next read. */
  rest(): void {
    this.#packed = Buffer.alloc(0);
    this.#chunk = this.#packed;
    this.#used = 0;
  }
}

/** @returns fewer than asked for at the end of the file */
function readFully(file: number, into: Buffer, at: number): number {
  let read = 0;
  while (read < into.length) {
    const bytes = readSync(file, into, read, into.length - read, at + read);
    if (bytes === 0) break;
    read += bytes;
  }
  return read;
}

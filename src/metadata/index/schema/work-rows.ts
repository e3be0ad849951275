/**
 * Rows of work in progress, which the next daemon finishes after a crash: write-backs and their staged blobs, unlinked
 * open files, content to be dropped, and files to be packed. The pool's counters are here too.
 */
import { ByteWriter } from '../../../base/data/bytes.js';
import { decodeRow } from './values.js';

const VERSION = 1;
const writer = new ByteWriter(64);

/** A write-back in progress. `session` is the epoch of the daemon that owns it, and it ends with that daemon. */
export interface WriteBackRow {
  readonly session: number;
  /** The file's inode, or 0 for a pack. */
  readonly ino: number;
}

export function encodeWriteBack(row: WriteBackRow): Buffer {
  return writer.reset().u8(VERSION).varint(row.session).varint(row.ino).copy();
}

/** @throws DecodeError */
export function decodeWriteBack(value: Uint8Array): WriteBackRow {
  return decodeRow(value, 'write-back', (reader) => ({ session: reader.varint(), ino: reader.varint() }));
}

/** Encodes a single number: an orphan's session, a garbage row's offset, or 0 for staged blobs and packable files. */
export function encodeNumber(value: number): Buffer {
  return writer.reset().u8(VERSION).varint(value).copy();
}

/**
 * Reverses `encodeNumber`.
 * @throws DecodeError
 */
export function decodeNumber(value: Uint8Array): number {
  return decodeRow(value, 'number', (reader) => reader.varint());
}

/** The pool's counters. They are exact in every committed state. */
export interface Counters {
  /** Inodes that have a row, the root and unlinked open ones included. */
  readonly inodes: number;
  /** Sum of `allocatedBytes` of all inodes. */
  readonly usedBytes: number;
  /** The next inode number. */
  readonly nextIno: number;
}

export function encodeCounters(counters: Counters): Buffer {
  return writer.reset().u8(VERSION).varint(counters.inodes).varint(counters.usedBytes).varint(counters.nextIno).copy();
}

/** @throws DecodeError */
export function decodeCounters(value: Uint8Array): Counters {
  return decodeRow(value, 'counters', (reader) => ({
    inodes: reader.varint(),
    usedBytes: reader.varint(),
    nextIno: reader.varint(),
  }));
}

/**
 * The encoding of a log entry, which is the same in the journal and in log files. ../README.md gives the layout, and golden files test it.
 *
 * A record holds its position and the previous entry's chain. Its own chain is a checksum over its header and payload. A record that is
 * stale, misplaced, torn or from another history is therefore never accepted (I6), and two logs with the same chain at a position are
 * identical up to it.
 */
import { Arena } from '../../base/data/arena.js';
import { assert, must } from '../../base/assert.js';
import { getU32, getU64, put, putU32, putU64 } from '../../base/data/bytes.js';
import { checksum, CHECKSUM_BYTES, putChecksum, sameBytes } from '../../base/native/checksums.js';
import { EPOCH_MAX } from '../../base/data/ids.js';
import { LOG_ENTRY_BYTES_MAX } from '../../base/limits.js';
import type { EntryKind, LogEntry, LogPoint } from '../api/state-machine.js';

/** "OLE1", little endian. */
const MAGIC = 0x31454c4f;
/** The size of the header that precedes the payload. */
export const RECORD_HEADER_BYTES = 64;
/** The size of the longest record. */
export const RECORD_BYTES_MAX = RECORD_HEADER_BYTES + LOG_ENTRY_BYTES_MAX;
const EPOCH_AT = 12;
const COVERS_AT = 24;
const PREVIOUS_AT = 32;
/** The offset of the record's own chain. */
export const CHAIN_AT = 48;

/** Consecutive records are adjacent in memory, so they can be written as one buffer. */
const arena = new Arena();

/** The entry kinds, indexed by their stored code. */
const kindNames: readonly (EntryKind | undefined)[] = [undefined, 'data', 'barrier', 'lead'];

/** An encoded entry. Most fields are decoded on demand, because many records live for a second or more and each view is an object. */
export class LogRecord implements LogEntry {
  /** Header and payload; the payload and the chains are views into it. */
  readonly bytes: Buffer;
  readonly position: number;
  readonly kind: EntryKind;

  /** Use `encodeRecord` or `decodeRecord`. */
  constructor(bytes: Buffer, position: number, kind: EntryKind) {
    this.bytes = bytes;
    this.position = position;
    this.kind = kind;
  }

  get epoch(): number {
    return getU32(this.bytes, EPOCH_AT);
  }

  /** For a barrier or lead entry, the position up to which the file data of all entries was synced. It is 0 for a data entry. */
  get covers(): number {
    return must(readNumber(this.bytes, COVERS_AT), 'it was checked');
  }

  /** The chain of the previous entry. */
  get previous(): Uint8Array {
    return this.bytes.subarray(PREVIOUS_AT, CHAIN_AT);
  }

  get chain(): Uint8Array {
    return this.bytes.subarray(CHAIN_AT, RECORD_HEADER_BYTES);
  }

  get point(): LogPoint {
    return { position: this.position, epoch: this.epoch, chain: this.chain };
  }

  get payload(): Buffer {
    return this.bytes.subarray(RECORD_HEADER_BYTES);
  }
}

/** Encodes the record that follows `before`. It copies the payload. */
export function encodeRecord(before: LogPoint, epoch: number, kind: EntryKind, covers: number, payload: Uint8Array): LogRecord {
  const position = before.position + 1;
  assert(payload.length <= LOG_ENTRY_BYTES_MAX, () => `a log entry of ${payload.length} bytes`);
  assert(kind === 'data' || payload.length === 0, () => `a ${kind} entry has no payload`);
  assert(kind === 'data' ? covers === 0 : covers < position, () => `${kind} at ${position} cannot cover ${covers}`);
  assert(epoch > 0 && epoch <= EPOCH_MAX && epoch >= before.epoch, () => `epoch ${epoch} after ${before.epoch}`);
  assert(before.chain.length === CHECKSUM_BYTES, 'a chain has 16 bytes');
  const bytes = arena.take(RECORD_HEADER_BYTES + payload.length);
  putU32(bytes, 0, MAGIC);
  putU32(bytes, 4, kindNames.indexOf(kind));
  putU32(bytes, 8, payload.length);
  putU32(bytes, EPOCH_AT, epoch);
  putU64(bytes, 16, position);
  putU64(bytes, COVERS_AT, covers);
  put(before.chain, bytes, PREVIOUS_AT);
  bytes.set(payload, RECORD_HEADER_BYTES);
  putChecksum(bytes, CHAIN_AT, bytes.subarray(0, CHAIN_AT), payload);
  return new LogRecord(bytes, position, kind);
}

/** Decodes the record at the start of `bytes`, or returns undefined if it is not intact. The result is a view into `bytes`. */
export function decodeRecord(bytes: Buffer): LogRecord | undefined {
  const length = recordLength(bytes);
  if (length === undefined || bytes.length < length) return undefined;
  const kind = kindNames[bytes.readUInt8(4)];
  const position = readNumber(bytes, 16);
  const covers = readNumber(bytes, COVERS_AT);
  const epoch = getU32(bytes, EPOCH_AT);
  if (kind === undefined || position === undefined || covers === undefined || position === 0) return undefined;
  if (bytes.readUInt8(5) !== 0 || bytes.readUInt16LE(6) !== 0 || epoch === 0 || epoch > EPOCH_MAX) return undefined;
  if (kind === 'data' ? covers !== 0 : covers >= position || length !== RECORD_HEADER_BYTES) return undefined;
  const own = checksum(bytes.subarray(0, CHAIN_AT), bytes.subarray(RECORD_HEADER_BYTES, length));
  if (!sameBytes(own, bytes.subarray(CHAIN_AT, RECORD_HEADER_BYTES))) return undefined;
  return new LogRecord(bytes.subarray(0, length), position, kind);
}

/** The record length that the header at the start of `bytes` states, or undefined if there is no plausible header. */
export function recordLength(bytes: Buffer): number | undefined {
  if (bytes.length < RECORD_HEADER_BYTES || getU32(bytes, 0) !== MAGIC) return undefined;
  const payloadBytes = getU32(bytes, 8);
  return payloadBytes > LOG_ENTRY_BYTES_MAX ? undefined : RECORD_HEADER_BYTES + payloadBytes;
}

/** The position of a record that `encodeRecord` made. */
export function recordPosition(bytes: Buffer): number | undefined {
  return bytes.length < RECORD_HEADER_BYTES ? undefined : readNumber(bytes, 16);
}

/** Whether `record` directly follows `before` in the same history. */
export function followsPoint(record: LogRecord, before: LogPoint): boolean {
  return record.position === before.position + 1 && record.epoch >= before.epoch && sameBytes(record.previous, before.chain);
}

function readNumber(bytes: Buffer, at: number): number | undefined {
  const value = getU64(bytes, at);
  return Number.isSafeInteger(value) ? value : undefined;
}

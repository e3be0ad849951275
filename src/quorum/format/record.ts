/**
 * One entry of the log as bytes: the same in the journal and in voters' log files. The layout is in README.md and held by golden files.
 *
 * A record names its position and the chain of the entry before it, and its own chain is the checksum over all of that and the payload. So
 * a record that is stale, misplaced, torn or of another history never fits (I6), and two logs with the same chain at a position are the
 * same up to there.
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
/** Bytes before the payload. */
export const RECORD_HEADER_BYTES = 64;
/** The longest record. */
export const RECORD_BYTES_MAX = RECORD_HEADER_BYTES + LOG_ENTRY_BYTES_MAX;
const EPOCH_AT = 12;
const COVERS_AT = 24;
const PREVIOUS_AT = 32;
/** The record's own one. */
export const CHAIN_AT = 48;

/** Records that follow each other lie side by side, and are written as one run. */
const arena = new Arena();

/** By their code. */
const kindNames: readonly (EntryKind | undefined)[] = [undefined, 'data', 'barrier', 'lead'];

/** An entry in its encoded form. What it says of itself is read when it is asked for: many are kept for a second or longer, and each view of one is an object. */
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

  /** barrier, lead: what all entries up to this position point to was synced before this one was made. data: 0. */
  get covers(): number {
    return must(readNumber(this.bytes, COVERS_AT), 'it was checked');
  }

  /** Chain of the entry before it. */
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

/** Makes the record that follows `before`. Copies the payload. */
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

/**
 * The record at the start of `bytes` (what follows it is ignored); undefined where there is no intact one. The views of the
 * result are into `bytes`.
 */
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

/** Length of the record whose header starts `bytes`, as far as the header alone can tell; undefined where none starts. */
export function recordLength(bytes: Buffer): number | undefined {
  if (bytes.length < RECORD_HEADER_BYTES || getU32(bytes, 0) !== MAGIC) return undefined;
  const payloadBytes = getU32(bytes, 8);
  return payloadBytes > LOG_ENTRY_BYTES_MAX ? undefined : RECORD_HEADER_BYTES + payloadBytes;
}

/** The position of a record that `encodeRecord` made. */
export function recordPosition(bytes: Buffer): number | undefined {
  return bytes.length < RECORD_HEADER_BYTES ? undefined : readNumber(bytes, 16);
}

/** Does the record continue the history at `before`? */
export function followsPoint(record: LogRecord, before: LogPoint): boolean {
  return record.position === before.position + 1 && record.epoch >= before.epoch && sameBytes(record.previous, before.chain);
}

function readNumber(bytes: Buffer, at: number): number | undefined {
  const value = getU64(bytes, at);
  return Number.isSafeInteger(value) ? value : undefined;
}

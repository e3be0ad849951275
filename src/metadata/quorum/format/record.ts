/**
 * The encoding of a log entry, which is the same in the journal and in log files. ../README.md gives the layout, and
 * golden files test it.
 *
 * A record holds its position and the previous entry's chain. Its own chain is a checksum over its header and payload.
 * A record that is stale, misplaced, torn or from another history is therefore never accepted (I6), and two logs with
 * the same chain at a position are identical up to it.
 *
 * In an encrypted pool every record is sealed, together with its header (I13). One that fails authentication counts as
 * damaged.
 */
import { Arena } from '../../../base/data/arena.js';
import { assert, must } from '../../../base/assert.js';
import { MESSAGE_OVERHEAD_BYTES, type MessageCipher } from '../../../base/crypto/message-cipher.js';
import { getU32, getU64, put, putU32, putU64 } from '../../../base/data/bytes.js';
import { checksum, CHECKSUM_BYTES, putChecksum, sameBytes } from '../../../base/native/checksums.js';
import { EPOCH_MAX } from '../../../base/data/ids.js';
import { OperatingError } from '../../../base/errors.js';
import { LOG_ENTRY_BYTES_MAX } from '../../../base/limits.js';
import type { EntryKind, LogEntry, LogPoint } from '../api/state-machine.js';

/** "OLE1", little endian. */
const MAGIC = 0x31454c4f;
/** The size of the header that precedes the payload. */
export const RECORD_HEADER_BYTES = 64;
/** The size of the longest record. */
export const RECORD_BYTES_MAX = RECORD_HEADER_BYTES + LOG_ENTRY_BYTES_MAX;
const SEALED_AT = 5;
const EPOCH_AT = 12;
const COVERS_AT = 24;
const PREVIOUS_AT = 32;
/** The offset of the record's own chain. */
export const CHAIN_AT = 48;

/** Consecutive records are adjacent in memory, so they can be written as one buffer. */
const arena = new Arena();
/** Holds the plaintext of sealed records. */
const plainArena = new Arena();

/** The entry kinds, indexed by their stored code. */
const kindNames: readonly (EntryKind | undefined)[] = [undefined, 'data', 'barrier', 'lead'];

/**
 * An encoded entry. Most fields are decoded on demand, because many records live for a second or more and each view is
 * an object.
 */
export class LogRecord implements LogEntry {
  /** Header and payload; the payload and the chains are views into it. */
  readonly bytes: Buffer;
  readonly position: number;
  readonly kind: EntryKind;
  readonly #plaintext: Buffer | undefined;

  /** Use `encodeLogRecord` or `decodeLogRecord`. */
  constructor(bytes: Buffer, position: number, kind: EntryKind, plaintext?: Buffer) {
    this.bytes = bytes;
    this.position = position;
    this.kind = kind;
    this.#plaintext = plaintext;
  }

  get epoch(): number {
    return getU32(this.bytes, EPOCH_AT);
  }

  /**
   * For a barrier or lead entry, the position up to which the file data of all entries was synced. It is 0 for a data
   * entry.
   */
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

  /** @throws OperatingError EBADMSG if the record is sealed, and was decoded without a cipher */
  get payload(): Buffer {
    if (this.#plaintext !== undefined) return this.#plaintext;
    if (this.bytes[SEALED_AT] !== 0) {
      throw new OperatingError('EBADMSG', `log entry ${this.position} is encrypted, but the pool has no key`);
    }
    return this.bytes.subarray(RECORD_HEADER_BYTES);
  }
}

/** Encodes the record that follows `before`. It copies the payload. */
export function encodeLogRecord(
  before: LogPoint,
  epoch: number,
  kind: EntryKind,
  covers: number,
  payload: Uint8Array,
  cipher?: MessageCipher,
): LogRecord {
  const position = before.position + 1;
  const storedBytes = recordBytes(payload.length, cipher) - RECORD_HEADER_BYTES;
  assert(storedBytes <= LOG_ENTRY_BYTES_MAX, () => `a log entry of ${payload.length} bytes`);
  assert(kind === 'data' || payload.length === 0, () => `a ${kind} entry has no payload`);
  assert(kind === 'data' ? covers === 0 : covers < position, () => `${kind} at ${position} cannot cover ${covers}`);
  assert(epoch > 0 && epoch <= EPOCH_MAX && epoch >= before.epoch, () => `epoch ${epoch} after ${before.epoch}`);
  assert(before.chain.length === CHECKSUM_BYTES, 'a chain has 16 bytes');
  const bytes = arena.take(RECORD_HEADER_BYTES + storedBytes);
  putU32(bytes, 0, MAGIC);
  putU32(bytes, 4, kindNames.indexOf(kind));
  putU32(bytes, 8, storedBytes);
  putU32(bytes, EPOCH_AT, epoch);
  putU64(bytes, 16, position);
  putU64(bytes, COVERS_AT, covers);
  put(before.chain, bytes, PREVIOUS_AT);
  const header = bytes.subarray(0, CHAIN_AT);
  if (cipher === undefined) {
    bytes.set(payload, RECORD_HEADER_BYTES);
    putChecksum(bytes, CHAIN_AT, header, payload);
    return new LogRecord(bytes, position, kind);
  }
  bytes[SEALED_AT] = 1;
  putChecksum(bytes, CHAIN_AT, header, cipher.seal(payload, header, bytes.subarray(RECORD_HEADER_BYTES)));
  const plaintext = plainArena.take(payload.length);
  plaintext.set(payload);
  return new LogRecord(bytes, position, kind, plaintext);
}

/** The size of the record that holds a payload. */
export function recordBytes(payloadBytes: number, cipher: MessageCipher | undefined): number {
  return RECORD_HEADER_BYTES + payloadBytes + (cipher === undefined ? 0 : MESSAGE_OVERHEAD_BYTES);
}

/**
 * Decodes the record at the start of `bytes`, or returns undefined if it is not intact. The result is a view into
 * `bytes`.
 * @param cipher makes it accept only authentic, sealed records. Without it, only the header of a sealed record is
 * available.
 */
export function decodeLogRecord(bytes: Buffer, cipher?: MessageCipher): LogRecord | undefined {
  const length = recordLength(bytes);
  if (length === undefined || bytes.length < length) return undefined;
  const kind = kindNames[bytes.readUInt8(4)];
  const position = readNumber(bytes, 16);
  const covers = readNumber(bytes, COVERS_AT);
  const epoch = getU32(bytes, EPOCH_AT);
  if (kind === undefined || position === undefined || covers === undefined || position === 0) return undefined;
  const sealed = bytes.readUInt8(SEALED_AT);
  if (sealed > 1 || bytes.readUInt16LE(6) !== 0 || epoch === 0 || epoch > EPOCH_MAX) return undefined;
  if (
    kind === 'data'
      ? covers !== 0
      : covers >= position || length !== RECORD_HEADER_BYTES + sealed * MESSAGE_OVERHEAD_BYTES
  ) {
    return undefined;
  }
  const header = bytes.subarray(0, CHAIN_AT);
  const stored = bytes.subarray(RECORD_HEADER_BYTES, length);
  if (!sameBytes(checksum(header, stored), bytes.subarray(CHAIN_AT, RECORD_HEADER_BYTES))) return undefined;
  const plaintext = cipher?.unseal(stored, header);
  if (cipher !== undefined && plaintext === undefined) return undefined;
  return new LogRecord(bytes.subarray(0, length), position, kind, plaintext);
}

/** The record length that the header at the start of `bytes` states, or undefined if there is no plausible header. */
export function recordLength(bytes: Buffer): number | undefined {
  if (bytes.length < RECORD_HEADER_BYTES || getU32(bytes, 0) !== MAGIC) return undefined;
  const payloadBytes = getU32(bytes, 8);
  return payloadBytes > LOG_ENTRY_BYTES_MAX ? undefined : RECORD_HEADER_BYTES + payloadBytes;
}

/** The position of a record that `encodeLogRecord` made. */
export function recordPosition(bytes: Buffer): number | undefined {
  return bytes.length < RECORD_HEADER_BYTES ? undefined : readNumber(bytes, 16);
}

/** Whether `record` directly follows `before` in the same history. */
export function followsLogPoint(record: LogRecord, before: LogPoint): boolean {
  return (
    record.position === before.position + 1 && record.epoch >= before.epoch && sameBytes(record.previous, before.chain)
  );
}

function readNumber(bytes: Buffer, at: number): number | undefined {
  const value = getU64(bytes, at);
  return Number.isSafeInteger(value) ? value : undefined;
}

/**
 * Encodes a transaction's write set as the payload of one log entry. ../README.md has the layout, and golden files pin
 * it. The encoding is canonical: keys ascend strictly, so each write set has one encoding, and the decoder accepts no
 * other.
 *
 * The index store encodes one payload per commit. The replicas decode payloads, and so does recovery, to find blob
 * locations.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import { ByteReader, DecodeError, put, viewBytes } from '../../../base/data/bytes.js';
import { KiB, LOG_ENTRY_BYTES_MAX } from '../../../base/limits.js';
import { INDEX_KEY_BYTES_MAX } from '../limits.js';
import { compareKeys } from './keys.js';

/**
 * The space that is reserved for a log entry's header. The rest of LOG_ENTRY_BYTES_MAX is available for the write set.
 */
const LOG_ENTRY_OVERHEAD_BYTES = 4 * KiB;

/** Rows to write, in strictly ascending key order. A null value deletes the row. */
export interface Writes {
  forEach(visit: (key: Uint8Array, value: Uint8Array | null) => void): void;
}

/** A decoded write. Key and value are views into the payload, and an undefined value deletes the row. */
export interface DecodedWrite {
  readonly key: Buffer;
  readonly value: Buffer | undefined;
}

const VERSION = 1;

/** The maximum size of a payload. */
export const WRITES_BYTES_MAX = LOG_ENTRY_BYTES_MAX - LOG_ENTRY_OVERHEAD_BYTES;

/** The most bytes that a payload needs in addition to its writes: the version and the longest count. */
export const WRITES_HEADER_BYTES_MAX = 1 + 4;

function varintBytes(value: number): number {
  let bytes = 1;
  for (let rest = value; rest >= 0x80; rest = Math.floor(rest / 0x80)) bytes++;
  return bytes;
}

/** Bytes that one write takes in a payload. */
export function writeBytes(keyBytes: number, valueBytes: number | undefined): number {
  return varintBytes(keyBytes) + keyBytes + (valueBytes === undefined ? 1 : varintBytes(valueBytes + 1) + valueBytes);
}

/** Of the payload that was encoded last. */
let scratch = Buffer.alloc(64 * KiB);
/** Where its next byte goes. */
let end = 0;

function putVarint(value: number): void {
  let rest = value;
  for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) scratch[end++] = (rest % 0x80) | 0x80;
  scratch[end++] = rest;
}

function putBytes(bytes: Uint8Array): void {
  put(bytes, scratch, end);
  end += bytes.length;
}

function putWrite(key: Uint8Array, value: Uint8Array | null): void {
  putVarint(key.length);
  putBytes(key);
  putVarint(value === null ? 0 : value.length + 1);
  if (value !== null) putBytes(value);
}

/**
 * Encodes a write set. The payload is valid only until the next call, so the log copies it.
 * @param count the number of writes
 * @param bytes the sum of `writeBytes` over all writes
 */
export function encodeWrites(writes: Writes, count: number, bytes: number): Buffer {
  const payloadBytes = 1 + varintBytes(count) + bytes;
  if (payloadBytes > scratch.length) scratch = Buffer.allocUnsafeSlow(Math.max(payloadBytes, scratch.length * 2));
  scratch[0] = VERSION;
  end = 1;
  putVarint(count);
  writes.forEach(putWrite);
  assert(end === payloadBytes, () => `write set of ${end} bytes was taken for ${payloadBytes}`);
  return scratch.subarray(0, payloadBytes);
}

/** Receives the position of each key in a payload. */
export interface KeyVisitor {
  add(payload: Uint8Array, start: number, end: number): void;
}

/** Where `varintOf` reads next. */
let cursor = 0;

function varintOf(payload: Uint8Array): number {
  let value = 0;
  for (let scale = 1; ; scale *= 0x80) {
    const byte = payload[cursor++];
    if (byte === undefined) throw new DecodeError('write set ends early');
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) return value;
  }
}

/**
 * Visits the keys of a payload without allocating.
 * @throws DecodeError if the payload has another version or ends early; nothing else is checked
 */
export function visitKeys(payload: Uint8Array, visitor: KeyVisitor): void {
  if (payload[0] !== VERSION) throw new DecodeError(`write set of unknown version ${payload[0] ?? 'none'}`);
  cursor = 1;
  for (let writes = varintOf(payload); writes > 0; writes--) {
    const keyBytes = varintOf(payload);
    const start = cursor;
    cursor += keyBytes;
    const valueBytes = Math.max(0, varintOf(payload) - 1);
    const next = cursor + valueBytes;
    if (next > payload.length) throw new DecodeError('write set ends early');
    visitor.add(payload, start, start + keyBytes);
    cursor = next;
  }
}

/**
 * Returns the value of the key that ends at `keyEnd` (see `visitKeys`): a view into the payload, or null for a
 * deletion.
 */
export function valueBehind(payload: Uint8Array, keyEnd: number): Buffer | null {
  cursor = keyEnd;
  const mark = varintOf(payload);
  return mark === 0 ? null : viewBytes(payload, cursor, cursor + mark - 1);
}

/**
 * Calls `visit` for each write in order. Keys and values are views into `payload`.
 * @throws DecodeError on anything that `encodeWrites` does not make; writes before the damage may have been visited.
 */
export function visitWrites(payload: Uint8Array, visit: (key: Buffer, value: Buffer | undefined) => void): void {
  const reader = new ByteReader(payload);
  const version = reader.u8();
  if (version !== VERSION) throw new DecodeError(`write set of unknown version ${version}`);
  const count = reader.varint();
  let last: Buffer | undefined;
  let bytes = 1 + varintBytes(count);
  for (let i = 0; i < count; i++) {
    const key = reader.sized();
    if (key.length === 0 || key.length > INDEX_KEY_BYTES_MAX) {
      throw new DecodeError(`key of ${key.length} bytes in a write set`);
    }
    if (last !== undefined && compareKeys(last, key) >= 0) {
      throw new DecodeError('the keys of a write set are not in ascending order');
    }
    last = key;
    const mark = reader.varint();
    const value = mark === 0 ? undefined : reader.bytes(mark - 1);
    bytes += writeBytes(key.length, value?.length);
    visit(key, value);
  }
  reader.end();
  // Numbers written longer than they need to be would give one write set two encodings.
  if (bytes !== payload.length) throw new DecodeError('write set is not in its canonical form');
}

/**
 * Returns all writes of a payload in key order, as views into it.
 * @throws DecodeError
 */
export function decodeWrites(payload: Uint8Array): DecodedWrite[] {
  const writes: DecodedWrite[] = [];
  visitWrites(payload, (key, value) => writes.push({ key, value }));
  return writes;
}

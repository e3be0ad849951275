/**
 * Reads and writes binary records. Integers are little-endian and at most 2^53. The reader never trusts its input: it
 * throws `DecodeError` at an early end or an impossible value.
 */

import { Buffer } from 'node:buffer';
import { Arena } from './arena.js';
import { assert } from '../assert.js';

/** The bytes are not a valid record. */
export class DecodeError extends Error {
  override readonly name = 'DecodeError';
}

/** The length of 2^53 in LEB128. */
const VARINT_BYTES_MAX = 8;
/** Up to this many bytes, a loop copies faster than a call. */
const SHORT_BYTES = 64;

/**
 * Works like `readUInt32LE` without a bounds check. It suits hot paths, because V8 does not inline the methods of a
 * typed array.
 */
export function getU32(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] as number) |
      ((bytes[at + 1] as number) << 8) |
      ((bytes[at + 2] as number) << 16) |
      ((bytes[at + 3] as number) << 24)) >>>
    0
  );
}

/** Works like `getU32` for eight bytes. Values above 2^53 are inexact. */
export function getU64(bytes: Uint8Array, at: number): number {
  const high = getU32(bytes, at + 4);
  // A small value stays an integer for V8, which allocates an object for any other number.
  return high === 0 ? getU32(bytes, at) : getU32(bytes, at) + high * 2 ** 32;
}

/** Writes the low 32 bits of a signed or unsigned integer, without a bounds check. */
export function putU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
  bytes[at + 2] = value >>> 16;
  bytes[at + 3] = value >>> 24;
}

/** Writes a signed or unsigned integer as eight bytes, without a bounds check. */
export function putU64(bytes: Uint8Array, at: number, value: number): void {
  putU32(bytes, at, value);
  putU32(bytes, at + 4, Math.floor(value / 2 ** 32));
}

/** Copies `bytes` to `target` from `at` on. */
export function put(bytes: Uint8Array, target: Uint8Array, at: number): void {
  if (bytes.length > SHORT_BYTES) {
    target.set(bytes, at);
  } else {
    for (let i = 0; i < bytes.length; i++) target[at + i] = bytes[i] as number;
  }
}

/** Returns a view of the bytes from `start` to `end`, which must be in range. */
export function viewBytes(bytes: Uint8Array, start: number, end: number): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);
}

/** Returns the total length of the pieces. */
export function totalLength(pieces: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const piece of pieces) bytes += piece.length;
  return bytes;
}

/** Holds keys and rows, which live only as long as their transaction. */
const arena = new Arena();

/** Copies the first `length` bytes. The copy must be short-lived (see `Arena`). */
export function copyBytes(bytes: Uint8Array, length: number): Buffer {
  const copy = arena.take(length);
  if (length > SHORT_BYTES) {
    copy.set(bytes.subarray(0, length));
  } else {
    for (let i = 0; i < length; i++) copy[i] = bytes[i] as number;
  }
  return copy;
}

/** Appends to a growing buffer. */
export class ByteWriter {
  #buffer: Buffer;
  #length = 0;

  constructor(initialBytes = 256) {
    this.#buffer = Buffer.allocUnsafe(initialBytes);
  }

  get length(): number {
    return this.#length;
  }

  #room(bytes: number): number {
    const at = this.#length;
    const need = at + bytes;
    if (need > this.#buffer.length) {
      const grown = Buffer.allocUnsafe(Math.max(need, this.#buffer.length * 2));
      this.#buffer.copy(grown, 0, 0, at);
      this.#buffer = grown;
    }
    this.#length = need;
    return at;
  }

  u8(value: number): this {
    assert(value >= 0 && value <= 0xff, 'not a byte');
    const at = this.#room(1);
    this.#buffer[at] = value;
    return this;
  }

  u16(value: number): this {
    const at = this.#room(2);
    this.#buffer.writeUInt16LE(value, at);
    return this;
  }

  u32(value: number): this {
    assert(value >= 0 && value <= 0xffff_ffff, 'not a number of 32 bits');
    const at = this.#room(4);
    putU32(this.#buffer, at, value);
    return this;
  }

  /** Writes an integer up to 2^53 as eight bytes. */
  u64(value: number): this {
    const at = this.#room(8);
    this.#buffer.writeUInt32LE(value >>> 0, at);
    this.#buffer.writeUInt32LE(Math.floor(value / 2 ** 32), at + 4);
    return this;
  }

  /** Writes an integer up to 2^53 as LEB128, in one to eight bytes. */
  varint(value: number): this {
    assert(value >= 0, 'not a whole number');
    let at = this.#room(VARINT_BYTES_MAX);
    let rest = value;
    // The faster bit operations would lose the bits above the 31st.
    for (; rest >= 0x8000_0000; rest = Math.floor(rest / 0x80)) this.#buffer[at++] = (rest % 0x80) | 0x80;
    for (; rest >= 0x80; rest >>>= 7) this.#buffer[at++] = (rest & 0x7f) | 0x80;
    this.#buffer[at] = rest;
    this.#length = at + 1;
    return this;
  }

  bytes(value: Uint8Array): this {
    const at = this.#room(value.length);
    this.#buffer.set(value, at);
    return this;
  }

  /** Writes the length as a varint, and then the bytes. */
  sized(value: Uint8Array): this {
    return this.varint(value.length).bytes(value);
  }

  /** Writes the length as a varint, and then the UTF-8 bytes. */
  text(value: string): this {
    return value === '' ? this.varint(0) : this.sized(Buffer.from(value, 'utf8'));
  }

  /** Pads with zeros to a multiple of `alignment`. */
  align(alignment: number): this {
    const pad = (alignment - (this.#length % alignment)) % alignment;
    const at = this.#room(pad);
    this.#buffer.fill(0, at, at + pad);
    return this;
  }

  /** Returns a view of the written bytes, which is valid until the writer is used again. */
  view(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }

  /** Returns a copy of the written bytes. */
  copy(): Buffer {
    return copyBytes(this.#buffer, this.#length);
  }

  reset(): this {
    this.#length = 0;
    return this;
  }
}

/** Reads from the start of a buffer to its end. */
export class ByteReader {
  readonly #buffer: Buffer;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  get offset(): number {
    return this.#at;
  }

  get remaining(): number {
    return this.#buffer.length - this.#at;
  }

  #take(bytes: number): number {
    const at = this.#at;
    if (bytes < 0 || bytes > this.#buffer.length - at) {
      throw new DecodeError(
        `the record ends early: ${bytes} bytes are needed at offset ${at} of ${this.#buffer.length}`,
      );
    }
    this.#at = at + bytes;
    return at;
  }

  u8(): number {
    return this.#buffer[this.#take(1)] as number;
  }

  u16(): number {
    return this.#buffer.readUInt16LE(this.#take(2));
  }

  u32(): number {
    return getU32(this.#buffer, this.#take(4));
  }

  u64(): number {
    const at = this.#take(8);
    const value = getU64(this.#buffer, at);
    if (!Number.isSafeInteger(value)) throw new DecodeError(`number too large at ${at}`);
    return value;
  }

  varint(): number {
    let value = 0;
    for (let scale = 1; ; scale *= 0x80) {
      if (scale > 2 ** 49) throw new DecodeError(`varint too long at ${this.#at}`);
      const byte = this.u8();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) break;
    }
    if (!Number.isSafeInteger(value)) throw new DecodeError(`number too large at ${this.#at}`);
    return value;
  }

  /** Returns a view into the source. */
  bytes(count: number): Buffer {
    const at = this.#take(count);
    return this.#buffer.subarray(at, at + count);
  }

  sized(): Buffer {
    return this.bytes(this.varint());
  }

  text(): string {
    return this.sized().toString('utf8');
  }

  /** Throws unless everything was read. */
  end(): void {
    if (this.remaining !== 0) throw new DecodeError(`the record has ${this.remaining} bytes too many`);
  }
}

type OnDamage = (error: DecodeError) => void;

function passDamage(error: unknown, onDamage?: OnDamage): undefined {
  if (!(error instanceof DecodeError)) throw error;
  onDamage?.(error);
}

/**
 * Returns the result of `decode`, or undefined after a DecodeError. A promise must be awaited, and then gives the same.
 */
export function tryDecode<T>(decode: () => T, onDamage?: OnDamage): T | undefined {
  try {
    const result = decode();
    return result instanceof Promise ? (result.catch((error: unknown) => passDamage(error, onDamage)) as T) : result;
  } catch (error) {
    return passDamage(error, onDamage);
  }
}

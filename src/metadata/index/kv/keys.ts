/**
 * An order-preserving encoding of keys. A key is a table tag byte followed by elements, and the bytewise order of keys
 * equals the order of their elements. ../README.md has the layout.
 *
 * Every file operation builds several keys, so this code allocates only the finished key. `startKey(tag)` restarts one
 * shared builder, and `end()` copies the key out of it. The caller must therefore finish one key before it begins the
 * next, and must not await in between.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import { copyBytes, DecodeError } from '../../../base/data/bytes.js';
import type { IndexRange } from '../api/index-store.js';
import { INDEX_KEY_BYTES_MAX } from '../limits.js';

const ESCAPE = 0x00;
const ESCAPED_ZERO = 0xff;
const TERMINATOR = 0x01;
const NUMBER_BYTES_MAX = 7;

const scratch = Buffer.alloc(INDEX_KEY_BYTES_MAX);

/** Builds one key at a time. Every method but `end` returns the builder. */
class KeyBuilder {
  #length = 0;

  /** Begins a new key with its table's tag, 0 … 254 (255 would leave no end for the table's range). */
  start(tag: number): this {
    assert(tag >= 0 && tag < 0xff && Number.isInteger(tag), () => `table tag out of range: ${tag}`);
    scratch[0] = tag;
    this.#length = 1;
    return this;
  }

  #room(bytes: number): number {
    const at = this.#length;
    assert(at + bytes <= INDEX_KEY_BYTES_MAX, () => `key too long: ${at + bytes} bytes`);
    this.#length = at + bytes;
    return at;
  }

  /** Appends an integer from 0 to 2^53 - 1: a length byte, then the number in big-endian order. */
  number(value: number): this {
    assert(Number.isSafeInteger(value) && value >= 0, () => `not a whole number: ${value}`);
    let bytes = 0;
    for (let rest = value; rest > 0; rest = Math.floor(rest / 256)) bytes++;
    let at = this.#room(1 + bytes) + bytes;
    scratch[at - bytes] = bytes;
    for (let rest = value; rest > 0; rest = Math.floor(rest / 256)) scratch[at--] = rest % 256;
    return this;
  }

  /** Appends an escaped byte string, which other elements may follow. */
  bytes(value: Uint8Array): this {
    for (let i = 0; i < value.length; i++) this.#appendEscaped(value[i] ?? 0);
    const at = this.#room(2);
    scratch[at] = ESCAPE;
    scratch[at + 1] = TERMINATOR;
    return this;
  }

  /** Like `bytes`, for a latin1 string. The namespace keeps names in this form. */
  text(value: string): this {
    for (let i = 0; i < value.length; i++) {
      const byte = value.charCodeAt(i);
      assert(byte <= 0xff, 'not a string of bytes');
      this.#appendEscaped(byte);
    }
    const at = this.#room(2);
    scratch[at] = ESCAPE;
    scratch[at + 1] = TERMINATOR;
    return this;
  }

  #appendEscaped(byte: number): void {
    scratch[this.#room(1)] = byte;
    if (byte === ESCAPE) scratch[this.#room(1)] = ESCAPED_ZERO;
  }

  /** Appends an unescaped byte string, which must be the last element. */
  rest(value: Uint8Array): this {
    scratch.set(value, this.#room(value.length));
    return this;
  }

  /** Like `rest`, for a latin1 string. */
  restText(value: string): this {
    const at = this.#room(value.length);
    for (let i = 0; i < value.length; i++) {
      const byte = value.charCodeAt(i);
      assert(byte <= 0xff, 'not a string of bytes');
      scratch[at + i] = byte;
    }
    return this;
  }

  /** Returns a copy of the finished key. */
  end(): Buffer {
    return copyBytes(scratch, this.#length);
  }

  /** The range of all keys that begin with what was built so far, at most `limit` rows. */
  range(limit: number, reverse = false): IndexRange {
    const start = this.end();
    return { start, end: prefixEnd(start), limit, reverse };
  }
}

const builder = new KeyBuilder();

/** Begins a key of the table `tag`: `startKey(TAG).number(ino).restText(name).end()`. One chain at a time. */
export function startKey(tag: number): KeyBuilder {
  return builder.start(tag);
}

/** The smallest key that is greater than all keys that begin with `prefix`. */
export function prefixEnd(prefix: Uint8Array): Buffer {
  let length = prefix.length;
  while (length > 0 && prefix[length - 1] === 0xff) length--;
  assert(length > 0, 'no key is behind this prefix');
  const end = Buffer.from(prefix.subarray(0, length));
  end[length - 1] = (end[length - 1] ?? 0) + 1;
  return end;
}

/** Returns the smallest key that is greater than `key`. A scan continues there after that row. */
export function keyAfter(key: Uint8Array): Buffer {
  const after = Buffer.alloc(key.length + 1);
  after.set(key);
  return after;
}

/** Bytewise order of two keys: negative, 0 or positive. A loop beats the native call for keys of usual length. */
export function compareKeys(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    const difference = (a[i] ?? 0) - (b[i] ?? 0);
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

/**
 * Decodes a key element by element, in the order in which it was built. Its methods throw `DecodeError` on malformed
 * keys.
 */
export class KeyReader {
  readonly #key: Uint8Array;
  #at = 1;

  constructor(key: Uint8Array) {
    if (key.length === 0) throw new DecodeError('empty key');
    this.#key = key;
  }

  get tag(): number {
    return this.#key[0] ?? 0;
  }

  #next(): number {
    const byte = this.#key[this.#at++];
    if (byte === undefined) throw new DecodeError('key ends early');
    return byte;
  }

  number(): number {
    const bytes = this.#next();
    if (bytes > NUMBER_BYTES_MAX) throw new DecodeError(`number of ${bytes} bytes in a key`);
    let value = 0;
    for (let i = 0; i < bytes; i++) {
      const byte = this.#next();
      if (i === 0 && byte === 0) throw new DecodeError('number with leading zeros in a key');
      value = value * 256 + byte;
    }
    if (!Number.isSafeInteger(value)) throw new DecodeError('number too large in a key');
    return value;
  }

  bytes(): Buffer {
    const out = Buffer.allocUnsafe(this.#key.length - this.#at);
    let length = 0;
    for (;;) {
      const byte = this.#next();
      if (byte === ESCAPE) {
        const mark = this.#next();
        if (mark === TERMINATOR) return out.subarray(0, length);
        if (mark !== ESCAPED_ZERO) throw new DecodeError('bad escape in a key');
      }
      out[length++] = byte;
    }
  }

  /** Like `bytes`, but returns a latin1 string. */
  text(): string {
    return this.bytes().toString('latin1');
  }

  /** Returns the remaining bytes, as a view into the key. */
  rest(): Buffer {
    const key = this.#key;
    const view = Buffer.from(key.buffer, key.byteOffset + this.#at, key.length - this.#at);
    this.#at = key.length;
    return view;
  }

  /** Like `rest`, but returns a latin1 string. */
  restText(): string {
    return this.rest().toString('latin1');
  }

  /** Throws unless everything was read. */
  end(): void {
    if (this.#at !== this.#key.length) throw new DecodeError(`${this.#key.length - this.#at} bytes too many in a key`);
  }
}

/** Reads all elements of a key. @throws DecodeError also if some are left */
export function parseKey<T>(key: Uint8Array, read: (reader: KeyReader) => T): T {
  const reader = new KeyReader(key);
  const parsed = read(reader);
  reader.end();
  return parsed;
}

/**
 * The journal: a ring buffer in shared memory (tmpfs) that survives a daemon crash, but not a reboot. An entry is
 * copied in and then published by one atomic store, so the next process finds it completely or not at all. Only the
 * pool's owner uses it (I9). ../README.md gives the layout.
 *
 * `openSharedJournal` maps a real file. `memoryJournal` uses plain memory, which a test keeps across a simulated crash.
 */
import { Buffer } from 'node:buffer';
import { assert, must } from '../../../base/assert.js';
import { checksum, sameBytes } from '../../../base/native/checksums.js';
import { errnoName, OperatingError } from '../../../base/errors.js';
import { isUuid, uuidBytes } from '../../../base/data/ids.js';
import { KiB } from '../../../base/limits.js';
import { nativeIo } from '../../../base/native/native-io.js';
import type { Journal } from '../api/quorum-log.js';
import {
  decodeLogRecord,
  followsLogPoint,
  RECORD_BYTES_MAX,
  recordPosition,
  type LogRecord,
} from '../format/record.js';

/** The header before the ring holds the identity and the two counters. */
const HEADER_BYTES = 4 * KiB;
const MAGIC = Buffer.from('OSTRAJNL', 'latin1');
const VERSION = 1;
/** The counters count units of this size, modulo 2^32. Each record starts on a unit boundary. */
const UNIT_BYTES = 8;
/** Where the counters are, as indices of 32-bit words; each on a cache line of its own. */
const TAIL_WORD = 256;
const HEAD_WORD = 272;
/** Identity: magic 8, version 4, zero 4, ring bytes 8, pool 16, boot 16, checksum 16. */
const IDENTITY_BYTES = 56;

export interface JournalIdentity {
  readonly poolId: string;
  /** The kernel's random boot_id. */
  readonly bootId: string;
}

/** The units that a record takes in the ring, with its length (u32) and padding. */
function ringUnits(recordBytes: number): number {
  return Math.ceil((4 + recordBytes) / UNIT_BYTES);
}

class RingJournal implements Journal {
  readonly #memory: Buffer;
  readonly #words: Uint32Array;
  readonly #ring: Buffer;
  readonly #units: number;
  readonly #identity: Buffer;
  readonly #release: () => void;
  /**
   * The head counter after each entry that this process appended. `#first` is the position of the first of these
   * entries.
   */
  #ends: number[] = [];
  #first = 0;
  #closed = false;

  constructor(memory: ArrayBuffer, identity: JournalIdentity, release: () => void) {
    const bytes = memory.byteLength - HEADER_BYTES;
    assert(bytes >= UNIT_BYTES * 2 && bytes % UNIT_BYTES === 0, `a journal of ${memory.byteLength} bytes`);
    const units = bytes / UNIT_BYTES;
    assert(2 ** 32 % units === 0, 'the ring is a power of two, so that counters may wrap');
    this.#memory = Buffer.from(memory);
    this.#words = new Uint32Array(memory, 0, HEADER_BYTES / 4);
    this.#ring = this.#memory.subarray(HEADER_BYTES);
    this.#units = units;
    this.#identity = encodeIdentity(identity, bytes);
    this.#release = release;
  }

  get capacityBytes(): number {
    return this.#ring.length;
  }

  #tail(): number {
    return Atomics.load(this.#words, TAIL_WORD);
  }

  #head(): number {
    return Atomics.load(this.#words, HEAD_WORD);
  }

  freeBytes(): number {
    const used = (this.#head() - this.#tail()) >>> 0;
    // Subtract the length field, so that the result is the size of the largest record that fits.
    return Math.max(0, (this.#units - used) * UNIT_BYTES - 4);
  }

  append(record: Buffer): void {
    assert(!this.#closed, 'the journal is closed');
    const units = ringUnits(record.length);
    const head = this.#head();
    assert(units <= this.#units - ((head - this.#tail()) >>> 0), 'the journal has no room: reserve first');
    const position = must(recordPosition(record), 'a record');
    const at = (head % this.#units) * UNIT_BYTES;
    // A record starts at a unit, so its length never lies across the end.
    this.#ring.writeUInt32LE(record.length, at);
    this.#copyIn(at + 4, record);
    const end = (head + units) >>> 0;
    // The one store that publishes the entry.
    Atomics.store(this.#words, HEAD_WORD, end);
    if (this.#ends.length === 0) this.#first = position;
    assert(position === this.#first + this.#ends.length, 'entries follow each other');
    this.#ends.push(end);
  }

  trim(position: number): void {
    const count = Math.min(this.#ends.length, position - this.#first + 1);
    if (count <= 0) return;
    Atomics.store(this.#words, TAIL_WORD, must(this.#ends[count - 1], 'in range'));
    this.#ends = this.#ends.slice(count);
    this.#first += count;
  }

  recover(): Uint8Array[] {
    if (!sameBytes(this.#memory.subarray(0, this.#identity.length), this.#identity)) return [];
    const found: Uint8Array[] = [];
    let before: LogRecord | undefined;
    const head = this.#head();
    for (let at = this.#tail(); at !== head;) {
      const left = ((head - at) >>> 0) * UNIT_BYTES;
      if (left > this.#ring.length) break;
      const ringAt = (at % this.#units) * UNIT_BYTES;
      const length = this.#copyOut(ringAt, 4).readUInt32LE(0);
      if (length > RECORD_BYTES_MAX || 4 + length > left) break;
      const record = decodeLogRecord(this.#copyOut(ringAt + 4, length));
      if (record?.bytes.length !== length || (before !== undefined && !followsLogPoint(record, before.point))) break;
      found.push(record.bytes);
      before = record;
      at = (at + ringUnits(length)) >>> 0;
    }
    return found;
  }

  reset(): void {
    assert(!this.#closed, 'the journal is closed');
    // A crash in between leaves no identity, or an empty ring.
    this.#memory.fill(0, 0, this.#identity.length);
    Atomics.store(this.#words, TAIL_WORD, 0);
    Atomics.store(this.#words, HEAD_WORD, 0);
    this.#memory.set(this.#identity, 0);
    this.#ends = [];
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#release();
  }

  #copyIn(at: number, bytes: Uint8Array): void {
    const fits = this.#ring.length - at;
    if (bytes.length <= fits) {
      this.#ring.set(bytes, at);
    } else {
      this.#ring.set(bytes.subarray(0, fits), at);
      this.#ring.set(bytes.subarray(fits), 0);
    }
  }

  #copyOut(at: number, bytes: number): Buffer {
    const out = Buffer.alloc(bytes);
    const from = at % this.#ring.length;
    const fits = Math.min(bytes, this.#ring.length - from);
    this.#ring.copy(out, 0, from, from + fits);
    if (fits < bytes) this.#ring.copy(out, fits, 0, bytes - fits);
    return out;
  }
}

function encodeIdentity(identity: JournalIdentity, ringBytes: number): Buffer {
  assert(isUuid(identity.poolId), `not a pool id: ${identity.poolId}`);
  const out = Buffer.alloc(IDENTITY_BYTES + 16);
  out.set(MAGIC, 0);
  out.writeUInt32LE(VERSION, 8);
  out.writeBigUInt64LE(BigInt(ringBytes), 16);
  out.set(uuidBytes(identity.poolId), 24);
  out.set(checksum(Buffer.from(identity.bootId, 'utf8')), 40);
  out.set(checksum(out.subarray(0, IDENTITY_BYTES)), IDENTITY_BYTES);
  return out;
}

export interface SharedJournalOptions extends JournalIdentity {
  /** A file in a directory on tmpfs that only this user can enter. */
  readonly path: string;
  /** The size of the ring, a power of two. */
  readonly bytes: number;
}

/**
 * Opens the journal of a pool in shared memory.
 * @throws OperatingError when it cannot be mapped (EPERM: it belongs to another user).
 */
export function openSharedJournal(options: SharedJournalOptions): Journal {
  const { path } = options;
  const native = nativeIo();
  const memory = native.mapShared(path, HEADER_BYTES + options.bytes);
  if (typeof memory === 'number') {
    throw new OperatingError(errnoName(-memory), `the journal cannot be mapped into memory: ${errnoName(-memory)}`, {
      path,
      hint: 'Check that the directory is on tmpfs, has room, and belongs to the user that mounts the pool.',
    });
  }
  return new RingJournal(memory, options, () => {
    native.unmapShared(memory);
  });
}

/** A journal in `memory`, whose size must be 4 KiB plus a power of two. */
export function memoryJournal(memory: ArrayBuffer, identity: JournalIdentity): Journal {
  return new RingJournal(memory, identity, () => undefined);
}

/** Allocates memory for `memoryJournal` with a ring of `bytes`, a power of two. */
export function journalMemory(bytes: number): ArrayBuffer {
  return new ArrayBuffer(HEADER_BYTES + bytes);
}

/**
 * Keeps copies of small uncommitted writes in shared memory, for a daemon that takes the mount over. That daemon can
 * read whole pages back from the kernel's cache, but not a page of which only a part was written.
 *
 * The journal is a ring of records. A record has the bytes of a write, or says that only the kernel has them, which
 * outdates earlier records. The ring's tail is the first record of the oldest write buffer that has bytes in it.
 * src/frontend/fuse/README.md has the layout.
 */
import { Buffer } from 'node:buffer';
import { MESSAGE_OVERHEAD_BYTES, type MessageCipher } from '../../../base/crypto/message-cipher.js';
import { RangeMap } from '../../../base/data/range-map.js';
import { KiB, MiB } from '../../../base/limits.js';
import type { Ino } from '../api/namespace.js';
import type { ActiveInode } from './active-inode.js';
import type { WriteBuffer } from './write-buffer.js';

/** A program that writes a few bytes at a time has its file committed whenever it has filled half of this. */
export const WRITE_JOURNAL_BYTES = 8 * MiB;
/** The size if shared memory is short. */
export const WRITE_JOURNAL_BYTES_MIN = 2 * MiB;
/** The size of the kernel's pages. */
export const CACHED_PAGE_BYTES = 4 * KiB;
/** A write buffer of up to this size is journaled whole, so that it does not depend on the kernel's cache. */
const WHOLE_BYTES_MAX = 256 * KiB;

const POSITIONS_BYTES = 16;
const HEAD = 0;
const TAIL = 1;
const RECORD_HEADER_BYTES = 24;

/** The journaled bytes of a file. A range without a value was written later, in whole pages. */
export type JournaledContent = RangeMap<{ readonly offset: number; readonly data: Buffer } | undefined>;

export class WriteJournalRing {
  /** The head and the tail. They only grow, until the ring is empty. */
  readonly #positions: Float64Array;
  readonly #ring: Buffer;
  readonly #cipher: MessageCipher | undefined;
  /** The write buffers with bytes in the ring, oldest first. */
  readonly #users = new Map<WriteBuffer, { readonly active: ActiveInode; readonly position: number }>();
  /** True while the records of an earlier daemon are needed, although no write buffer has them yet. */
  #isInherited = false;

  /** @param cipher seals the bytes in an encrypted pool, because shared memory can be swapped to a disk (I13) */
  constructor(memory = new ArrayBuffer(WRITE_JOURNAL_BYTES_MIN), cipher?: MessageCipher) {
    this.#positions = new Float64Array(memory, 0, 2);
    this.#ring = Buffer.from(memory, POSITIONS_BYTES);
    this.#cipher = cipher;
  }

  get #head(): number {
    return this.#positions[HEAD] as number;
  }

  get #tail(): number {
    return this.#positions[TAIL] as number;
  }

  get #usedShare(): number {
    return (this.#head - this.#tail) / this.#ring.length;
  }

  /** The file whose commit would free the tail, if half of the ring is in use. */
  get due(): { readonly active: ActiveInode; readonly writeBuffer: WriteBuffer } | undefined {
    if (this.#usedShare < 1 / 2) return undefined;
    const [oldest] = this.#users;
    return oldest && { active: oldest[1].active, writeBuffer: oldest[0] };
  }

  /** True if writers should wait for that commit. */
  get isFull(): boolean {
    return this.#usedShare > 7 / 8;
  }

  /** Records a write that `writeBuffer` already holds. Returns false if there is no room. */
  add(active: ActiveInode, writeBuffer: WriteBuffer, offset: number, data: Uint8Array): boolean {
    const end = offset + data.length;
    const pagesStart = Math.ceil(offset / CACHED_PAGE_BYTES) * CACHED_PAGE_BYTES;
    const pagesEnd = Math.floor(end / CACHED_PAGE_BYTES) * CACHED_PAGE_BYTES;
    const isSmall = writeBuffer.liveBytes <= WHOLE_BYTES_MAX && this.#usedShare < 1 / 4;
    if (isSmall || pagesStart >= pagesEnd) return this.#addBytes(active, writeBuffer, offset, data);
    writeBuffer.usesCachedPages = true;
    const isEmpty = this.#head === this.#tail;
    return (
      (isEmpty || this.#append(active.ino, pagesStart, pagesEnd - pagesStart, undefined)) &&
      this.#addBytes(active, writeBuffer, offset, data.subarray(0, pagesStart - offset)) &&
      this.#addBytes(active, writeBuffer, pagesEnd, data.subarray(pagesEnd - offset))
    );
  }

  #addBytes(active: ActiveInode, writeBuffer: WriteBuffer, offset: number, data: Uint8Array): boolean {
    if (data.length === 0) return true;
    if (!this.#users.has(writeBuffer)) this.#users.set(writeBuffer, { active, position: this.#head });
    return this.#append(active.ino, offset, data.length, data);
  }

  #append(ino: Ino, offset: number, bytes: number, data: Uint8Array | undefined): boolean {
    const ring = this.#ring;
    const overheadBytes = this.#cipher === undefined ? 0 : MESSAGE_OVERHEAD_BYTES;
    const storedBytes = data === undefined ? 0 : bytes + overheadBytes;
    const recordBytes = RECORD_HEADER_BYTES + storedBytes;
    const restBytes = ring.length - (this.#head % ring.length);
    const skippedBytes = recordBytes > restBytes ? restBytes : 0;
    const start = this.#head + skippedBytes;
    if (start + recordBytes - this.#tail > ring.length) return false;
    if (skippedBytes >= RECORD_HEADER_BYTES) ring.writeDoubleLE(0, ring.length - skippedBytes);
    const at = start % ring.length;
    ring.writeDoubleLE(ino, at);
    ring.writeDoubleLE(offset, at + 8);
    ring.writeUInt32LE(bytes, at + 16);
    ring.writeUInt32LE(storedBytes, at + 20);
    const dataAt = at + RECORD_HEADER_BYTES;
    if (data !== undefined && this.#cipher !== undefined) {
      this.#cipher.seal(data, ring.subarray(at, dataAt), ring.subarray(dataAt, dataAt + storedBytes));
    } else if (data !== undefined) {
      ring.set(data, dataAt);
    }
    // The record exists only from here on.
    this.#positions[HEAD] = start + recordBytes;
    return true;
  }

  /** Frees the records of a write buffer that was committed or lost. */
  remove(writeBuffer: WriteBuffer): void {
    const wasUser = this.#users.delete(writeBuffer);
    if (wasUser) this.#advanceTail();
  }

  #advanceTail(): void {
    if (this.#isInherited) return;
    const [oldest] = this.#users.values();
    // An empty ring starts again, so that it touches few pages. A head below the tail means that it is empty.
    if (oldest === undefined) this.#positions[HEAD] = 0;
    this.#positions[TAIL] = oldest?.position ?? 0;
  }

  /** Keeps the records of an earlier daemon for a write buffer that was restored from them. */
  keepFor(active: ActiveInode, writeBuffer: WriteBuffer): void {
    this.#users.set(writeBuffer, { active, position: this.#tail });
  }

  /** Returns what an earlier daemon has recorded, by inode. The records stay until `endInheritance`. */
  inherit(): Map<Ino, JournaledContent> {
    this.#isInherited = true;
    const ring = this.#ring;
    const files = new Map<Ino, JournaledContent>();
    for (let position = this.#tail; position < this.#head;) {
      const at = position % ring.length;
      const dataAt = at + RECORD_HEADER_BYTES;
      const ino = dataAt > ring.length ? 0 : ring.readDoubleLE(at);
      if (ino === 0) {
        position += ring.length - at;
        continue;
      }
      const offset = ring.readDoubleLE(at + 8);
      const end = offset + ring.readUInt32LE(at + 16);
      const stored = ring.subarray(dataAt, dataAt + ring.readUInt32LE(at + 20));
      const data = this.#cipher === undefined ? stored : this.#cipher.unseal(stored, ring.subarray(at, dataAt));
      const content: JournaledContent = files.getOrInsertComputed(ino, () => new RangeMap());
      content.set(offset, end, data === undefined || stored.length === 0 ? undefined : { offset, data });
      position += RECORD_HEADER_BYTES + stored.length;
    }
    return files;
  }

  endInheritance(): void {
    this.#isInherited = false;
    this.#advanceTail();
  }
}

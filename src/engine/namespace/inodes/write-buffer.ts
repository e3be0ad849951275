/**
 * A write buffer holds the changes to one file since its last commit, and overlays the committed content. A file has at
 * most two: the one being committed, and above it the one that takes new writes.
 *
 * Data is kept in windows, which are aligned ranges of the file of one blob's size. A window starts as a few small
 * pieces and then gets one buffer, so that a full window can be stored without another copy.
 *
 *   open ──freeze──▶ frozen ──committed──▶ (dropped)
 *     └──────────poison──────┴──────────▶ dead
 */
import { assert } from '../../../base/assert.js';
import type { Time } from '../../../base/async/clock.js';
import { NO_PLACE } from '../../../base/data/slot-table.js';
import type { StoredBlob } from '../../../data/storage/api/storage.js';
import type { RecordChange } from '../api/namespace.js';
import type { DirtyChunk, ChunkMemory } from './memory.js';
import { RangeMap } from '../../../base/data/range-map.js';
import { WINDOW_PIECES_BYTES_MAX } from '../limits.js';

/** The most separate pieces that a window keeps. Beyond that it gets one buffer for the whole window. */
const WINDOW_PIECES_MAX = 64;

/** The times that a write buffer sets. An undefined time stays as it is. */
export interface WriteBufferTimes {
  atime?: Time;
  mtime?: Time;
  ctime?: Time;
}

interface Pieces {
  count: number;
  bytes: number;
}

const NONE: readonly DirtyChunk[] = [];

export class WriteBuffer {
  /** The monotonic time at which it was created. */
  readonly sinceMs: number;
  /** Its number among the write buffers of its inode. */
  readonly sequence: number;
  readonly ranges: RangeMap<DirtyChunk>;
  readonly times: WriteBufferTimes = {};
  /** The file's size with this buffer's changes. */
  size: number;
  /** The content below this buffer is hidden from this offset on. */
  cutOffset = Infinity;
  /** The file's preallocation ends at this offset. */
  trimOffset = Infinity;
  /** The bytes of the file that this buffer holds, and those of them that are not stored yet. */
  liveBytes = 0;
  unstoredBytes = 0;
  /** The mode bits that its commit clears. */
  modeLost = 0;
  /** Is called in the last transaction of its commit. */
  recordChange: RecordChange | undefined;
  frozen = false;
  dead = false;
  /** The places in `UnsavedFiles` of the last written range, and of the earlier ones. */
  lastNote = NO_PLACE;
  notes: number[] | undefined;
  /** True if some range could not be recorded there because the table was full. */
  unnoted = false;
  /** True if a next daemon would need pages of the kernel's cache to restore it. */
  usesCachedPages = false;
  /** The most that its commit adds to the file's quotas, beyond what it takes from the file's preallocation. */
  quotaBytes = 0;
  preallocatedBytes = 0;
  /** What the older version that its commit keeps adds to the quotas. It is undefined until that is known. */
  versionBytes: number | undefined;
  /** The key of its staged blobs in the index, or undefined if it has none yet. */
  writeBackId: number | undefined;
  /** The chunks that are being stored, or were stored, as staged blobs. */
  staged: readonly DirtyChunk[] = NONE;
  readonly #memory: ChunkMemory;
  readonly #firstSize: number;
  /** Created on first use, because a small file has no window buffer. */
  #windows: Map<number, DirtyChunk> | undefined;
  readonly #pieces = new Map<number, Pieces>();

  /** @param size the file's size below this buffer */
  constructor(memory: ChunkMemory, size: number, sinceMs: number, sequence: number) {
    this.sequence = sequence;
    this.#memory = memory;
    this.#firstSize = size;
    this.size = size;
    this.sinceMs = sinceMs;
    this.ranges = new RangeMap((chunk, bytes) => {
      this.#releaseBytes(chunk, bytes);
    });
  }

  #releaseBytes(chunk: DirtyChunk, bytes: number): void {
    chunk.liveBytes -= bytes;
    this.liveBytes -= bytes;
    if (chunk.state === 'dirty') this.unstoredBytes -= bytes;
    if (chunk.liveBytes > 0 || chunk.state !== 'dirty') return;
    if (this.#windows?.get(this.#windowOf(chunk.base)) === chunk) return;
    this.#drop(chunk);
  }

  #drop(chunk: DirtyChunk): void {
    chunk.state = 'gone';
    this.#memory.release(chunk);
  }

  #windowOf(offset: number): number {
    return Math.floor(offset / this.#memory.windowBytes);
  }

  /** Returns how many of the bytes from `start` to `end` this buffer holds. */
  coveredBytes(start: number, end: number): number {
    let bytes = 0;
    for (const range of this.ranges.within(start, end)) bytes += range.end - range.start;
    return bytes;
  }

  /** True if a staged blob was completely overwritten. It takes space until the buffer is committed. */
  get hasDeadBlobs(): boolean {
    return this.staged.some(({ liveBytes }) => liveBytes === 0);
  }

  /** Returns the memory of the chunks that are not being stored yet. */
  dirtyMemoryBytes(): number {
    let bytes = 0;
    for (const chunk of this.#chunks()) {
      if (chunk.state === 'dirty') bytes += chunk.bytes;
    }
    return bytes;
  }

  #chunks(): Iterable<DirtyChunk> {
    const { ranges } = this.ranges;
    const [first] = ranges;
    if (first !== undefined && ranges.length === 1 && this.staged.length === 0 && this.#windows === undefined) {
      return [first.value];
    }
    const chunks = new Set<DirtyChunk>(this.staged);
    for (const { value } of ranges) chunks.add(value);
    for (const chunk of this.#windows?.values() ?? []) chunks.add(chunk);
    return chunks;
  }

  /** Copies `data` to file offset `offset`, and returns the windows that are now full. */
  write(offset: number, data: Uint8Array): DirtyChunk[] {
    assert(!this.frozen && !this.dead, 'write to a closed write buffer');
    const full: DirtyChunk[] = [];
    for (let at = 0; at < data.length;) {
      const start = offset + at;
      const window = this.#windowOf(start);
      const bytes = Math.min(data.length - at, (window + 1) * this.#memory.windowBytes - start);
      const chunk = this.#put(window, start, data.subarray(at, at + bytes));
      if (chunk.window && this.#isFull(chunk)) full.push(chunk);
      at += bytes;
    }
    this.size = Math.max(this.size, offset + data.length);
    return full;
  }

  /** Works like `write`, for bytes that are stored already as the whole content of a pending blob. */
  adopt(offset: number, bytes: number, stored: StoredBlob): void {
    assert(!this.frozen && !this.dead, 'write to a closed write buffer');
    this.#set(offset, offset + bytes, this.#memory.stored(offset, bytes, stored));
    this.size = Math.max(this.size, offset + bytes);
  }

  /**
   * A window in which the file ended when this buffer began is full once the rest of it is appended, unless that is
   * little.
   */
  #isFull(chunk: DirtyChunk): boolean {
    const end = chunk.base + chunk.bytes;
    const from = end - chunk.liveBytes;
    const appended = from === this.#firstSize && chunk.liveBytes >= chunk.bytes / 8;
    return (from === chunk.base || appended) && this.ranges.covered(from, end, chunk);
  }

  #put(window: number, start: number, data: Uint8Array): DirtyChunk {
    const chunk = this.#windows?.get(window) ?? this.#dense(window, data.length);
    if (chunk === undefined) {
      const piece = this.#memory.piece(start, data);
      this.#set(start, start + data.length, piece);
      return piece;
    }
    const { buffer } = chunk;
    assert(buffer !== undefined && chunk.state === 'dirty', 'window without memory');
    buffer.set(data, start - chunk.base);
    this.#set(start, start + data.length, chunk);
    return chunk;
  }

  #set(start: number, end: number, chunk: DirtyChunk): void {
    chunk.liveBytes += end - start;
    this.liveBytes += end - start;
    if (chunk.state === 'dirty') this.unstoredBytes += end - start;
    this.ranges.set(start, end, chunk);
  }

  /**
   * Returns a buffer for the whole window if `more` bytes exceed the limits for pieces. Existing pieces are copied into
   * it.
   */
  #dense(window: number, more: number): DirtyChunk | undefined {
    const pieces = this.#pieces.get(window) ?? { count: 0, bytes: 0 };
    pieces.count++;
    pieces.bytes += more;
    const { windowBytes } = this.#memory;
    if (pieces.bytes <= Math.min(WINDOW_PIECES_BYTES_MAX, windowBytes / 2) && pieces.count <= WINDOW_PIECES_MAX) {
      this.#pieces.set(window, pieces);
      return undefined;
    }
    this.#pieces.delete(window);
    const chunk = this.#memory.window(window * windowBytes);
    const { buffer } = chunk;
    assert(buffer !== undefined, 'window without memory');
    this.#windows ??= new Map();
    this.#windows.set(window, chunk);
    for (const { start, end, value } of [...this.ranges.within(chunk.base, chunk.base + windowBytes)]) {
      if (value.state !== 'dirty' || value.buffer === undefined) continue;
      value.buffer.copy(buffer, start - chunk.base, start - value.base, end - value.base);
      this.#set(start, end, chunk);
    }
    return chunk;
  }

  /** Marks a full window as being stored. Later writes to its range go to a new chunk. */
  detach(chunk: DirtyChunk): void {
    chunk.storedFrom = chunk.base + chunk.bytes - chunk.liveBytes;
    const window = this.#windowOf(chunk.base);
    if (this.#windows?.get(window) === chunk) this.#windows.delete(window);
    if (this.staged.length === 0) this.staged = [chunk];
    else (this.staged as DirtyChunk[]).push(chunk);
  }

  /** Sets the file's size. Data past it is dropped, and hidden in the content below. */
  truncate(size: number): void {
    assert(!this.frozen && !this.dead, 'truncation of a closed write buffer');
    if (size <= this.size) this.trimOffset = Math.min(this.trimOffset, size);
    if (size < this.size) {
      this.cutOffset = Math.min(this.cutOffset, size);
      this.ranges.cut(size);
      for (const [window, chunk] of this.#windows ?? []) {
        if (chunk.liveBytes > 0) continue;
        this.#windows?.delete(window);
        this.#drop(chunk);
      }
      for (const window of this.#pieces.keys()) {
        if (window * this.#memory.windowBytes >= size) this.#pieces.delete(window);
      }
    }
    this.size = size;
  }

  /** Releases the buffer's memory. A chunk that is being stored is released when its store ends. */
  close(): void {
    const chunks = this.#chunks();
    this.ranges.clear();
    this.liveBytes = 0;
    this.#windows = undefined;
    for (const chunk of chunks) {
      if (chunk.state === 'dirty' || chunk.state === 'stored') this.#drop(chunk);
    }
  }
}

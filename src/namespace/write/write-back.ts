/**
 * Uploads: how written data gets from the kernel's hands towards the index. Each inode with unsaved changes has one; its layers hold the bytes, its
 * parts are windows that were stored while writing went on. Nothing here is visible in the index until `Committer` swaps it in.
 *
 *   write ──▶ layer ──window full──▶ part stored (blob, part row) ──commit──▶ extents
 *                └──────────────────────commit────────────────────────────▶ extents
 *   any store fails ──▶ poisoned: nothing of it commits, every open handle is told, the last committed version stands
 */
import { Buffer } from 'node:buffer';
import { when, type Awaitable } from '../../base/async/awaitable.js';
import { makeBlobId } from '../../base/data/ids.js';
import type { Clock, Time } from '../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { must } from '../../base/assert.js';
import { NumberMap } from '../../base/data/number-map.js';
import type { InodeRow } from '../../index/schema/inode-row.js';
import type { StoredBlob } from '../../storage/api/storage.js';
import type { Background } from '../../base/async/background.js';
import type { Log } from '../../base/log.js';
import type { BlobWriter } from '../content/blob-writer.js';
import { WriteBuffer } from '../inodes/write-buffer.js';
import { StaleSizes } from './stale-sizes.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { Chunk, ChunkMemory } from '../inodes/memory.js';
import { privilegesLost } from '../api/modes.js';
import type { Caller, Ino } from '../api/namespace.js';
import { dateWriteBuffer, type GivenTimes, type ActiveInode, type OpenFile } from '../inodes/active-inode.js';
import { abortWriteBack, stageBlob } from '../content/staged-blobs.js';
import { overQuota } from '../transactions/quotas.js';
import type { Space } from '../content/space.js';
import type { Unsaved, UnsavedFile } from '../inodes/unsaved.js';
import { FILE_BYTES_MAX, WRITE_BUFFER_RANGES_MAX } from '../limits.js';

/**
 * What a file gets behind so many bytes goes past the disks' page cache. Its writer then waits for the disks, at the close too: where files are shorter, disks would rest
 * between one and the next.
 */
export const DIRECT_WRITE_OFFSET_MIN = 32 * MiB;

export interface WriteBackOptions {
  readonly metadataStore: MetadataStore;
  readonly writer: BlobWriter;
  readonly memory: ChunkMemory;
  readonly space: Space;
  readonly clock: Clock;
  readonly log: Log;
  readonly epoch: number;
  readonly background: Background;
  readonly onInvalidate: (ino: Ino) => void;
  readonly unsaved: Unsaved;
}

export class WriteBack {
  readonly #options: WriteBackOptions;
  readonly #memory: ChunkMemory;
  /** Nodes with changes that nobody commits yet, oldest first. */
  readonly #dirty = new NumberMap<ActiveInode>();
  /** Files that the kernel believes to be longer, or shorter, than they are. */
  readonly staleSizes: StaleSizes;
  /** Told when a node has changes, or too many separate ones. */
  onDirty: (active: ActiveInode, urgent: boolean) => void = () => undefined;
  #counter = 0;

  constructor(options: WriteBackOptions) {
    this.#options = options;
    this.#memory = options.memory;
    this.staleSizes = new StaleSizes(options.unsaved, options.clock);
  }

  get dirty(): Pick<NumberMap<ActiveInode>, 'size' | 'values'> {
    return this.#dirty;
  }

  /** The layer that takes changes now. */
  open(active: ActiveInode): WriteBuffer {
    if (active.current !== undefined) return active.current;
    const writeBuffer = new WriteBuffer(this.#memory, active.size, this.#options.clock.monotonicMs());
    active.current = writeBuffer;
    active.sequence++;
    this.#dirty.set(active.ino, active);
    this.changed(active);
    this.onDirty(active, false);
    return writeBuffer;
  }

  /** The node's layer makes the file longer or shorter than it did. */
  changed(active: ActiveInode): void {
    this.#options.unsaved.changed(active);
  }

  /** A handle has reported what was lost. */
  told(file: OpenFile): void {
    this.staleSizes.told(file);
    this.#options.unsaved.settled(file.active);
  }

  /** The file ends at `size` from now on. Returns the layer that says so. */
  truncate(active: ActiveInode, size: number): WriteBuffer {
    const writeBuffer = this.open(active);
    const cuts = size < writeBuffer.size;
    writeBuffer.truncate(size);
    this.changed(active);
    if (cuts) for (const cut of [active.committing, writeBuffer]) if (cut !== undefined) this.#options.unsaved.cut(cut, size);
    this.staleSizes.truncated(active, size);
    return writeBuffer;
  }

  /** Dates the node's current layer. */
  date(active: ActiveInode, times: GivenTimes): void {
    const writeBuffer = this.open(active);
    dateWriteBuffer(active, writeBuffer, times);
    this.#options.unsaved.dated(active, writeBuffer);
  }

  /** It was modified then, whenever it was written. */
  redate(active: ActiveInode, mtime: Time): void {
    this.date(active, { mtime, ctime: this.#options.clock.now(), told: false });
  }

  /** The node's layer goes to the committer. */
  freeze(active: ActiveInode): WriteBuffer {
    const writeBuffer = must(active.current, 'nothing to commit');
    writeBuffer.frozen = true;
    active.current = undefined;
    active.committing = writeBuffer;
    this.#dirty.delete(active.ino);
    return writeBuffer;
  }

  /**
   * Takes a copy of `data` at once. A promise waits for memory.
   * @throws OperatingError EFBIG, ENOSPC, EDQUOT; and what poisoned the upload while it waited.
   */
  write(active: ActiveInode, offset: number, data: Uint8Array, caller: Caller): Awaitable<number> {
    if (data.length === 0) return 0;
    if (offset + data.length > FILE_BYTES_MAX) throw new OperatingError('EFBIG', `file would be longer than ${FILE_BYTES_MAX} bytes`);
    if (this.#hasRoom(data.length) || replacesMore(active, data.length)) return this.#write(active, offset, data, caller);
    const copy = Buffer.from(data);
    const refused = this.#makeRoom(copy.length).then(() => undefined, asOperatingError);
    return refused.then((error) => this.#write(active, offset, copy, caller, error));
  }

  #write(active: ActiveInode, offset: number, data: Uint8Array, caller: Caller, refused?: OperatingError): Awaitable<number> {
    const error = refused ?? this.#reserve(active, offset, offset + data.length);
    if (error !== undefined) {
      this.refused(active, offset + data.length, error);
      throw error;
    }
    const writeBuffer = this.open(active);
    const { size } = writeBuffer;
    const full = writeBuffer.write(offset, data);
    if (writeBuffer.size > size) this.changed(active);
    this.#options.unsaved.wrote(active, writeBuffer, offset, offset + data.length);
    if (caller.datesContent !== true && !writeBuffer.mtimeGiven)
      writeBuffer.times.mtime = writeBuffer.times.ctime = this.#options.clock.now();
    if (caller.uid !== 0) writeBuffer.modeLost |= privilegesLost(active.row, caller);
    for (const chunk of full) this.#storePart(active, writeBuffer, chunk);
    if (writeBuffer.ranges.size > WRITE_BUFFER_RANGES_MAX) this.onDirty(active, true);
    const { poisons } = active;
    return when(this.#memory.budget.room(data.length), () => {
      if (active.poisons !== poisons) throw must(active.lastError, 'a poisoned upload has its reason');
      return data.length;
    });
  }

  /** A write up to `end` is not taken: what came before it and is not committed yet must not be committed without it, nor what comes after it. */
  refused(active: ActiveInode, end: number, error: OperatingError): void {
    if (active.current === undefined) this.#tell(active, error);
    else this.poison(active, active.current, error);
    this.staleSizes.add(active, [], end);
  }

  /**
   * Takes room in the file's quota for what a write is sure to add to it: what lies behind all that is stored. Whether more is added (holes that are filled), and
   * whether all of it fits, the commit finds out; this is only the earlier answer.
   */
  #reserve(active: ActiveInode, start: number, end: number): OperatingError | undefined {
    const { quota } = active.row;
    if (quota === 0) return undefined;
    const { quotas } = this.#options.metadataStore;
    const writeBuffers = [active.committing, active.current];
    const from = Math.max(start, Math.min(active.row.size, ...writeBuffers.map((writeBuffer) => writeBuffer?.cutOffset ?? Infinity)));
    if (from >= end) return undefined;
    let bytes = end - from;
    for (const writeBuffer of writeBuffers) bytes -= writeBuffer?.coveredBytes(from, end) ?? 0;
    if (bytes <= 0) return undefined;
    const written = (active.current?.reserved.written ?? 0) + bytes;
    const more = Math.max(0, written - cutBytes(active)) - (active.current?.reserved.bytes ?? 0);
    if (more > 0 && more > quotas.room(quota).bytes) return overQuota(quota, 'no more bytes');
    const writeBuffer = this.open(active);
    // The file, or its quota, may be moved before the layer ends: what was reserved is given back where it was taken.
    const reservedIn = writeBuffer.reserved.quotas ?? quotas.chain(quota).map(([at]) => at);
    writeBuffer.reserved = { quotas: reservedIn, written, bytes: writeBuffer.reserved.bytes + more };
    quotas.reserve(reservedIn, more);
    return undefined;
  }

  /** A layer is about to be counted, or never will be. */
  unreserve({ reserved }: WriteBuffer): void {
    if (reserved.quotas !== undefined) this.#options.metadataStore.quotas.reserve(reserved.quotas, -reserved.bytes);
    reserved.bytes = 0;
    reserved.written = 0;
  }

  /** Is there room for so much more in the file's quota? @throws OperatingError EDQUOT */
  checkQuota(active: ActiveInode, bytes: number): void {
    const { quota } = active.row;
    if (quota !== 0 && bytes > this.#options.metadataStore.quotas.room(quota).bytes) throw overQuota(quota, 'no more bytes');
  }

  /** For so much more user data, or for anything at all: waits for the space of what was deleted, as long as that helps. @throws OperatingError ENOSPC; EIO, EROFS: too few disks */
  room(bytes = 1): Promise<void> | undefined {
    return this.#hasRoom(bytes) ? undefined : this.#makeRoom(bytes);
  }

  /** See `Namespace.full`. */
  get full(): boolean {
    return !this.#hasRoom(1);
  }

  /** Beside what is on its way. */
  #hasRoom(bytes: number): boolean {
    const { space } = this.#options;
    const free = space.freeBytes - bytes;
    if (free >= this.#memory.budget.usedBytes) return true;
    let pendingBytes = 0;
    for (const active of this.#dirty.values())
      for (const writeBuffer of [active.committing, active.current]) pendingBytes += writeBuffer?.liveBytes() ?? 0;
    return free >= pendingBytes;
  }

  async #makeRoom(bytes: number): Promise<void> {
    while (!this.#hasRoom(bytes))
      if (!(await this.#options.space.reclaim()) && !this.#hasRoom(bytes))
        throw this.#options.space.refusal ?? new OperatingError('ENOSPC', 'the pool is full', { hint: 'delete something or add a disk' });
  }

  /** A full window goes to the disks while writing goes on. */
  #storePart(active: ActiveInode, writeBuffer: WriteBuffer, chunk: Chunk): void {
    writeBuffer.detach(chunk);
    chunk.state = 'storing';
    this.#memory.budget.leaving(chunk.bytes);
    chunk.settled = this.#store(active, writeBuffer, chunk).finally(() => {
      if (chunk.state === 'storing') chunk.state = 'gone';
      this.#memory.budget.left(chunk.bytes);
      this.#memory.release(chunk);
    });
    this.#options.background.track(chunk.settled);
  }

  async #store(active: ActiveInode, writeBuffer: WriteBuffer, chunk: Chunk): Promise<void> {
    const { writer, metadataStore, epoch } = this.#options;
    let stored: StoredBlob | undefined;
    try {
      stored = await writer.store(must(chunk.buffer, 'a window being stored has memory'), chunk.base >= DIRECT_WRITE_OFFSET_MIN);
      const { blob } = stored.location;
      if (writeBuffer.dead) {
        await writer.abandon(stored);
        return;
      }
      writeBuffer.writeBackId ??= this.newWriteBackId();
      const writeBackId = writeBuffer.writeBackId;
      await metadataStore.change(async (change) => {
        if (writeBuffer.dead) change.registerBlob(blob);
        else stageBlob(change, writeBackId, epoch, active.ino, blob);
      });
      if (writeBuffer.dead) return;
      chunk.stored = stored;
      chunk.state = 'stored';
    } catch (error) {
      this.poison(active, writeBuffer, asOperatingError(error));
      // The change may have come through all the same: then it is not expected any more.
      if (stored !== undefined) await writer.abandon(stored);
    }
  }

  /** A number for an upload that no other has, in any session. */
  newWriteBackId(): number {
    return makeBlobId(this.#options.epoch, this.#counter++);
  }

  /**
   * An upload failed. The layer and what was written over it are dropped; the last committed version stands; every handle that is open now reports
   * the error.
   */
  poison(active: ActiveInode, writeBuffer: WriteBuffer, error: OperatingError): void {
    if (writeBuffer.dead || (active.current !== writeBuffer && active.committing !== writeBuffer)) return;
    const lost = active.committing === writeBuffer && active.current !== undefined ? [writeBuffer, active.current] : [writeBuffer];
    this.staleSizes.add(active, lost);
    // Before it is forgotten what was written: this process may end at any moment.
    this.#options.unsaved.untold(active);
    for (const dead of lost) this.#kill(dead);
    if (active.committing === writeBuffer) active.committing = undefined;
    active.current = undefined;
    if (active.committing === undefined) active.settledSequence = active.sequence;
    this.#dirty.delete(active.ino);
    active.contentVersion++;
    this.#tell(active, error);
  }

  /** What an earlier process had not saved of this file is lost with it, and so is what was restored of that: as `poison` has it. @param node undefined: nobody has it open */
  lose({ cutOffset, end, told }: Pick<UnsavedFile, 'cutOffset' | 'end' | 'told'>, row: InodeRow, active: ActiveInode | undefined): void {
    this.staleSizes.lost(row, cutOffset, end);
    if (active === undefined || told) return;
    const error = new OperatingError('EIO', 'the daemon ended before it had saved it', { hint: 'open the file anew, and write it again' });
    for (const file of active.handles) if (file.writes) file.lost = error;
    const writeBuffer = active.committing ?? active.current;
    if (writeBuffer === undefined) this.#tell(active, error);
    else this.poison(active, writeBuffer, error);
  }

  /** An earlier process lost something of this file, and a write or a close said so: fsync is to say it, too. @param closes one more close as well */
  owe(active: ActiveInode, closes: boolean): void {
    const error = new OperatingError('EIO', 'something that was written is lost since before the daemon ended', { hint: 'write it again' });
    active.poisons++;
    active.lastError = error;
    for (const file of active.handles)
      if (file.writes && file.error === undefined) {
        file.error = error;
        file.told = closes ? 'writer' : 'closer';
      }
    this.#options.unsaved.settled(active);
  }

  #tell(active: ActiveInode, error: OperatingError): void {
    active.poisons++;
    active.lastError = error;
    for (const file of active.handles) {
      if (file.error !== undefined && file.told === 'nobody') continue;
      file.error = error;
      file.told = 'nobody';
      file.untoldMs = this.#options.clock.monotonicMs();
    }
    this.#options.unsaved.untold(active);
    this.#options.log('error', `what was written to inode ${active.ino} is lost: ${error.message}`, { ino: active.ino, code: error.code });
    this.#options.onInvalidate(active.ino);
  }

  /** Drops changes that nobody will ever see: the file is gone. */
  discard(active: ActiveInode): void {
    if (active.current !== undefined) this.#kill(active.current);
    active.current = undefined;
    active.settledSequence = active.sequence;
    this.#dirty.delete(active.ino);
  }

  #kill(writeBuffer: WriteBuffer): void {
    writeBuffer.dead = true;
    this.unreserve(writeBuffer);
    // A frozen layer's memory may be in use by the committer, which closes it.
    if (!writeBuffer.frozen) {
      this.#options.unsaved.ended(writeBuffer);
      writeBuffer.close();
    }
    const { metadataStore, clock, background } = this.#options;
    if (writeBuffer.writeBackId !== undefined)
      background.run(`abort of upload ${writeBuffer.writeBackId}`, abortWriteBack(metadataStore, writeBuffer.writeBackId, clock));
  }
}

/** `echo > file` must work on a full pool. This much fits into the transaction that frees the old content. */
const REPLACEMENT_BYTES_MAX = 512;

/** True if a few more bytes need no room, because the same commit cuts off more than it adds. */
function replacesMore(active: ActiveInode, bytes: number): boolean {
  return (active.current?.liveBytes() ?? 0) + bytes <= Math.min(REPLACEMENT_BYTES_MAX, cutBytes(active));
}

/** What the file's layer cuts off and makes room for, at most. */
function cutBytes({ row, committing, current }: ActiveInode): number {
  if (current === undefined || current.cutOffset === Infinity) return 0;
  const storedBytes = Math.min(row.allocatedBytes, Math.max(0, row.size - current.cutOffset));
  return storedBytes + (committing?.coveredBytes(current.cutOffset, Infinity) ?? 0);
}

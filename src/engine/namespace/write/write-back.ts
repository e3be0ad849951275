/**
 * Carries written data from the kernel towards the index. The write buffers of an inode hold its unsaved bytes. Full
 * windows are stored as staged blobs while writing continues. None of this is part of the file in the index until
 * `Committer` commits it.
 *
 * If any store fails, the write-back is poisoned: none of it commits, every open handle gets the error, and the last
 * committed version stays.
 *
 *   write ──▶ write buffer ──window full──▶ staged blob ──commit──▶ extents
 *                └──────────────────commit──────────────────▶ extents
 */
import { Buffer } from 'node:buffer';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { makeBlobId } from '../../../base/data/ids.js';
import type { Time } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { must } from '../../../base/assert.js';
import { NumberMap } from '../../../base/data/number-map.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { StoredBlob } from '../../../data/storage/api/storage.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import { WriteBuffer } from '../inodes/write-buffer.js';
import { WindowSequences } from './window-sequences.js';
import { StaleSizes } from './stale-sizes.js';
import type { DirtyChunk, ChunkMemory } from '../inodes/memory.js';
import { privilegesLost } from '../api/modes.js';
import type { FileCaller, Ino } from '../api/namespace.js';
import {
  dateWriteBuffer,
  type GivenTimes,
  type ActiveInode,
  type OpenFile,
  statAttributes,
} from '../inodes/active-inode.js';
import { abortWriteBack, stageBlob } from '../content/staged-blobs.js';
import type { UnsavedFile } from '../inodes/unsaved-records.js';
import type { UnsavedFiles } from '../inodes/unsaved.js';
import { FILE_BYTES_MAX, WRITE_BUFFER_RANGES_MAX } from '../limits.js';

export interface WriteBackOptions extends Pick<
  CoreDependencies,
  'metadataStore' | 'writer' | 'memory' | 'space' | 'clock' | 'log' | 'epoch' | 'tasks'
> {
  readonly onInvalidate: (ino: Ino) => void;
  readonly unsaved: UnsavedFiles;
}

/** Adjacent written bytes, which are in memory or are the whole content of a pending blob. */
export interface BatchRange {
  readonly offset: number;
  readonly bytes: number;
  readonly content: Uint8Array | StoredBlob;
}

export class WriteBack {
  readonly #options: WriteBackOptions;
  readonly #memory: ChunkMemory;
  /** The inodes with changes that are not being committed yet, oldest first. */
  readonly #dirty = new NumberMap<ActiveInode>();
  readonly sequences = new WindowSequences();
  /** The files whose size the kernel has wrong. */
  readonly staleSizes: StaleSizes;
  /** Called when an inode gains a write buffer, and with `urgent` when that has too many separate ranges. */
  onDirty: (active: ActiveInode, urgent: boolean) => void = () => undefined;
  /** Commits the writes that replace stored data, whose space can be freed only afterwards. */
  commitOverwrites: () => Promise<void> = () => Promise.resolve();
  #counter = 0;

  constructor(options: WriteBackOptions) {
    this.#options = options;
    this.#memory = options.memory;
    this.staleSizes = new StaleSizes(options.unsaved, options.clock);
  }

  get dirty(): Pick<NumberMap<ActiveInode>, 'size' | 'values'> {
    return this.#dirty;
  }

  /** Returns the write buffer that takes changes now, creating it if needed. */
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

  /** Records that the inode's write buffer has changed the file's size. */
  changed(active: ActiveInode): void {
    this.#options.unsaved.changed(active);
  }

  /** Records that a handle has reported a write error. */
  reported(file: OpenFile): void {
    this.staleSizes.reported(file);
    this.#options.unsaved.settled(file.active);
  }

  /** Sets the file's size, and returns the write buffer that holds the change. */
  truncate(active: ActiveInode, size: number): WriteBuffer {
    const writeBuffer = this.open(active);
    const cuts = size < writeBuffer.size;
    writeBuffer.truncate(size);
    this.changed(active);
    if (cuts) {
      for (const cut of [active.committing, writeBuffer]) {
        if (cut !== undefined) this.#options.unsaved.cut(cut, size);
      }
    }
    this.staleSizes.truncated(active, size);
    return writeBuffer;
  }

  /** Sets the times of the inode's current write buffer. */
  date(active: ActiveInode, times: GivenTimes): void {
    const writeBuffer = this.open(active);
    dateWriteBuffer(active, writeBuffer, times);
    this.#options.unsaved.dated(active, writeBuffer);
  }

  /** Sets the modification time of a restored file. */
  redate(active: ActiveInode, mtime: Time): void {
    this.date(active, { mtime, ctime: this.#options.clock.now(), fromKernel: false });
  }

  /** Freezes the inode's current write buffer for the committer. */
  freeze(active: ActiveInode): WriteBuffer {
    const writeBuffer = must(active.current, 'nothing to commit');
    writeBuffer.frozen = true;
    this.sequences.end(writeBuffer);
    active.current = undefined;
    active.committing = writeBuffer;
    this.#dirty.delete(active.ino);
    return writeBuffer;
  }

  /**
   * Copies `data` before it returns. It returns a promise if it has to wait for memory or space.
   * @throws OperatingError EFBIG, ENOSPC, EDQUOT; the error of a write-back that failed while it waited
   */
  write(active: ActiveInode, offset: number, data: Uint8Array, caller: FileCaller): Awaitable<number> {
    if (data.length === 0) return 0;
    if (offset + data.length > FILE_BYTES_MAX) {
      throw new OperatingError('EFBIG', `the file would be larger than ${FILE_BYTES_MAX} bytes`);
    }
    const storageClass = inodeStorageClass(active.row);
    if (this.hasRoom(data.length, storageClass) || replacesMore(active, data.length)) {
      return this.#write(active, offset, data, caller);
    }
    const copy = Buffer.from(data);
    const refused = this.#makeRoom(copy.length, storageClass).then(() => undefined, asOperatingError);
    return refused.then((error) => this.#write(active, offset, copy, caller, error));
  }

  #write(
    active: ActiveInode,
    offset: number,
    data: Uint8Array,
    caller: FileCaller,
    refused?: OperatingError,
  ): Awaitable<number> {
    const error = refused ?? this.#reserve(active, offset, offset + data.length);
    if (error !== undefined) {
      // The program learns that just this write failed, so the earlier ones stay. A file that is being replaced keeps
      // its old content.
      const failsAlone = caller.writesThrough === true && refused === undefined && !this.isReplacing(active);
      if (!failsAlone) this.refused(active, offset + data.length, error, caller);
      throw error;
    }
    const writeBuffer = this.open(active);
    const { size } = writeBuffer;
    const full = writeBuffer.write(offset, data);
    if (writeBuffer.size > size) this.changed(active);
    this.#options.unsaved.wrote(active, writeBuffer, offset, offset + data.length);
    if (caller.writesThrough === true) {
      this.#dateWrite(active, caller);
    } else if (caller.datesContent !== true && !writeBuffer.mtimeGiven) {
      const now = this.#options.clock.now();
      writeBuffer.times.ctime = now;
      writeBuffer.times.mtime = now;
    }
    if (caller.uid !== 0) writeBuffer.modeLost |= privilegesLost(active.row, caller);
    for (const chunk of full) this.#stageWindow(active, writeBuffer, chunk);
    if (writeBuffer.ranges.size > WRITE_BUFFER_RANGES_MAX) this.onDirty(active, true);
    const { poisons } = active;
    return when(this.#memory.budget.room(data.length), () => {
      if (active.poisons !== poisons) throw must(active.lastError, 'a failed write-back has an error');
      return data.length;
    });
  }

  /** Waits until the pool has room for a batch with this much data in memory. @throws as `room` does */
  roomForBatch({ row }: ActiveInode, bytes: number, empties: boolean): Promise<void> | undefined {
    const freeBytes = empties ? Math.min(REPLACEMENT_BYTES_MAX, row.allocatedBytes) : 0;
    return bytes <= freeBytes ? undefined : this.room(bytes, inodeStorageClass(row));
  }

  /**
   * Works like `write`, but never waits. The caller has asked for room, and commits the file next.
   * @throws OperatingError EDQUOT, after it has dropped the write buffer
   */
  put(active: ActiveInode, offset: number, { bytes, content }: BatchRange, caller: FileCaller): void {
    const refusal = this.#reserve(active, offset, offset + bytes);
    if (refusal !== undefined) {
      this.refused(active, offset + bytes, refusal);
      throw refusal;
    }
    const writeBuffer = this.noteContentChange(active, caller);
    if (content instanceof Uint8Array) writeBuffer.write(offset, content);
    else writeBuffer.adopt(offset, bytes, content);
    writeBuffer.recordChange = caller.recordChange;
  }

  /**
   * Prepares a change of the content, and returns the write buffer for it. It sets the times unless the caller does,
   * and clears set-id bits unless the caller is root.
   */
  noteContentChange(active: ActiveInode, caller: FileCaller): WriteBuffer {
    const writeBuffer = this.open(active);
    if (caller.datesContent !== true) {
      const now = this.#options.clock.now();
      writeBuffer.times.ctime = now;
      writeBuffer.times.mtime = now;
    }
    if (caller.uid !== 0) writeBuffer.modeLost |= privilegesLost(active.row, caller);
    return writeBuffer;
  }

  /**
   * A kernel that keeps the times itself shows ours only after the last close. A file that is written quickly is spared
   * that jump.
   */
  #dateWrite(active: ActiveInode, { datesContent = false }: FileCaller): void {
    const now = this.#options.clock.now();
    if (datesContent && Math.abs(now.seconds - statAttributes(active.row, active).mtime.seconds) <= 1) return;
    active.staleTimes ||= datesContent;
    this.redate(active, now);
  }

  /**
   * Handles a refused write up to `end`. Neither the uncommitted writes before it nor later ones may commit without it.
   */
  refused(active: ActiveInode, end: number, error: OperatingError, caller?: FileCaller): void {
    if (active.current === undefined) this.#reportError(active, error);
    else this.poison(active, active.current, error);
    // Only a cached write has changed the kernel's size before it arrives.
    this.staleSizes.add(active, [], end, caller?.writesFromCache === true ? end : 0);
  }

  /**
   * Reserves quota for the bytes that a write certainly adds, which are those past the stored content. This only gives
   * an early error. The commit finds out whether filled holes add more, and whether everything fits.
   */
  #reserve(active: ActiveInode, start: number, end: number): OperatingError | undefined {
    const { quota } = active.row;
    const { quotas, ownerQuotas } = this.#options.metadataStore;
    const owners = ownerQuotas.limiting(active.row);
    if (quota === 0 && owners.length === 0) return undefined;
    const writeBuffers = [active.committing, active.current];
    const from = Math.max(
      start,
      Math.min(active.row.size, ...writeBuffers.map((writeBuffer) => writeBuffer?.cutOffset ?? Infinity)),
    );
    if (from >= end) return undefined;
    let bytes = end - from;
    for (const writeBuffer of writeBuffers) bytes -= writeBuffer?.coveredBytes(from, end) ?? 0;
    if (bytes <= 0) return undefined;
    const written = (active.current?.reserved.written ?? 0) + bytes;
    const more = Math.max(0, written - cutBytes(active)) - (active.current?.reserved.bytes ?? 0);
    const refusal = quotas.refusal(quota, more) ?? ownerQuotas.refusal(owners, more);
    if (refusal !== undefined) return refusal;
    const writeBuffer = this.open(active);
    // The file or its quota may move before the commit, so the reservation is released from the quotas in which it was
    // made.
    const reservedIn = writeBuffer.reserved.quotas ?? quotas.chain(quota).map(([at]) => at);
    const reservedFor = writeBuffer.reserved.owners ?? owners;
    writeBuffer.reserved = {
      quotas: reservedIn,
      owners: reservedFor,
      written,
      bytes: writeBuffer.reserved.bytes + more,
    };
    quotas.reserve(reservedIn, more);
    ownerQuotas.reserve(reservedFor, more);
    return undefined;
  }

  /** Releases the reservation of a write buffer that is about to be counted, or was dropped. */
  unreserve({ reserved }: WriteBuffer): void {
    if (reserved.quotas !== undefined) this.#options.metadataStore.quotas.reserve(reserved.quotas, -reserved.bytes);
    if (reserved.owners !== undefined) {
      this.#options.metadataStore.ownerQuotas.reserve(reserved.owners, -reserved.bytes);
    }
    reserved.bytes = 0;
    reserved.written = 0;
  }

  /**
   * Checks that the file's quotas allow `bytes` more.
   * @throws OperatingError EDQUOT
   */
  checkQuota(active: ActiveInode, bytes: number): void {
    const refusal = this.#quotaRefusal(active, bytes);
    if (refusal !== undefined) throw refusal;
  }

  /** Whether the file has a truncation that a refusal would undo. */
  isReplacing(active: ActiveInode): boolean {
    return cutBytes(active) > 0;
  }

  /**
   * Refuses new content of this size before the truncation that precedes it is committed.
   * @throws OperatingError EDQUOT
   */
  checkReplacement(active: ActiveInode, bytes: number): void {
    const moreBytes = bytes - cutBytes(active);
    const refusal = this.isReplacing(active) && moreBytes > 0 ? this.#quotaRefusal(active, moreBytes) : undefined;
    if (refusal === undefined) return;
    this.refused(active, active.size, refusal);
    throw refusal;
  }

  fitsQuota(active: ActiveInode, bytes: number): boolean {
    return this.#quotaRefusal(active, bytes) === undefined;
  }

  #quotaRefusal({ row }: ActiveInode, bytes: number): OperatingError | undefined {
    const { quotas, ownerQuotas } = this.#options.metadataStore;
    return (
      (row.quota === 0 ? undefined : quotas.refusal(row.quota, bytes)) ??
      ownerQuotas.refusal(ownerQuotas.limiting(row), bytes)
    );
  }

  /**
   * Checks that the pool has room for `bytes`, waiting for deleted data to be freed as long as that helps.
   * @param storageClass by default, room in any class will do
   * @throws OperatingError ENOSPC; EIO or EROFS if too few disks are online
   */
  room(bytes = 1, storageClass?: number): Promise<void> | undefined {
    return this.hasRoom(bytes, storageClass) ? undefined : this.#makeRoom(bytes, storageClass);
  }

  /** See `PoolNamespace.full`. */
  get full(): boolean {
    return !this.hasRoom(1);
  }

  /** Uncommitted data counts as used. */
  hasRoom(bytes: number, storageClass?: number): boolean {
    const free = this.#options.space.freeBytesOf(storageClass) - bytes;
    return free >= this.#memory.budget.usedBytes || free >= this.#pendingBytes();
  }

  #pendingBytes(): number {
    let pendingBytes = 0;
    for (const active of this.#dirty.values()) {
      for (const writeBuffer of [active.committing, active.current]) pendingBytes += writeBuffer?.liveBytes() ?? 0;
    }
    return pendingBytes;
  }

  async #makeRoom(bytes: number, storageClass: number | undefined): Promise<void> {
    const { space, metadataStore } = this.#options;
    const { name, group } = metadataStore.classes.get(storageClass);
    const full =
      storageClass === undefined || group === ''
        ? 'the pool is full'
        : `the disks of the storage class "${name}" are full`;
    await this.commitOverwrites();
    while (!this.hasRoom(bytes, storageClass)) {
      // The pending bytes include windows that are stored already, and the memory includes unused parts of windows.
      const unstoredBytes = Math.min(this.#pendingBytes(), this.#memory.budget.usedBytes);
      const hasGained = await space.reclaimForWrite({ bytes: bytes + unstoredBytes, storageClass });
      if (hasGained || this.hasRoom(bytes, storageClass)) continue;
      const hint = 'Delete files, and any snapshots that hold them, or add a disk.';
      throw space.refusalOf(storageClass) ?? new OperatingError('ENOSPC', full, { hint });
    }
  }

  /** Stores a full window while writing continues. */
  #stageWindow(active: ActiveInode, writeBuffer: WriteBuffer, chunk: DirtyChunk): void {
    writeBuffer.detach(chunk);
    chunk.state = 'storing';
    const start = (): Promise<void> => {
      this.#memory.budget.leaving(chunk.bytes);
      const stored = this.#store(active, writeBuffer, chunk).finally(() => {
        if (chunk.state === 'storing') chunk.state = 'gone';
        this.#memory.budget.left(chunk.bytes);
        this.#memory.release(chunk);
      });
      this.#options.tasks.track(stored);
      return stored;
    };
    // A commit waits for this only after it has frozen the buffer, which starts every store.
    this.sequences.add(writeBuffer, () => (chunk.settled = start()));
  }

  async #store(active: ActiveInode, writeBuffer: WriteBuffer, chunk: DirtyChunk): Promise<void> {
    const { writer, metadataStore, epoch } = this.#options;
    if (writeBuffer.dead) return;
    let stored: StoredBlob | undefined;
    try {
      const data = must(chunk.buffer, 'a window being stored has memory').subarray(chunk.storedFrom - chunk.base);
      stored = await writer.store(data, inodeStorageClass(active.row));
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
      // The transaction may have committed despite the error. `abandon` then leaves the blob alone.
      if (stored !== undefined) await writer.abandon(stored);
    }
  }

  /** Returns a write-back id that is unique across all epochs. */
  newWriteBackId(): number {
    const serial = this.#counter++;
    return makeBlobId(this.#options.epoch, serial);
  }

  /**
   * Handles a failed write-back. The write buffer and any newer one are dropped, and the last committed version stays.
   * Every handle that is open now reports the error.
   */
  poison(active: ActiveInode, writeBuffer: WriteBuffer, error: OperatingError): void {
    if (writeBuffer.dead || (active.current !== writeBuffer && active.committing !== writeBuffer)) return;
    const lost =
      active.committing === writeBuffer && active.current !== undefined ? [writeBuffer, active.current] : [writeBuffer];
    this.staleSizes.add(active, lost);
    // The loss is recorded before the written ranges are forgotten, because the process may die at any moment.
    this.#options.unsaved.unreported(active);
    for (const dead of lost) this.#kill(dead);
    if (active.committing === writeBuffer) active.committing = undefined;
    active.current = undefined;
    if (active.committing === undefined) active.settledSequence = active.sequence;
    this.#dirty.delete(active.ino);
    active.contentVersion++;
    this.#reportError(active, error);
  }

  /**
   * Drops the unsaved data of an earlier daemon, and whatever was restored of it, as `poison` does.
   * @param active undefined if the file is not open
   */
  lose(
    { cutOffset, end, state }: Pick<UnsavedFile, 'cutOffset' | 'end' | 'state'>,
    row: InodeRow,
    active: ActiveInode | undefined,
  ): void {
    this.staleSizes.lost(row, cutOffset, end);
    if (active === undefined || state === 'stale-size') return;
    const error = new OperatingError('EIO', 'the previous daemon ended before it saved the data', {
      hint: 'Open the file again and rewrite it.',
    });
    for (const file of active.handles) {
      if (file.writes) file.lost = error;
    }
    const writeBuffer = active.committing ?? active.current;
    if (writeBuffer === undefined) this.#reportError(active, error);
    else this.poison(active, writeBuffer, error);
  }

  /**
   * Restores an error that an earlier daemon reported by a write or close, but not yet by fsync.
   * @param closes true if one more close must report it too
   */
  restoreFsyncError(active: ActiveInode, closes: boolean): void {
    const error = new OperatingError('EIO', 'written data was lost before the previous daemon ended', {
      hint: 'Write the data again.',
    });
    active.poisons++;
    active.lastError = error;
    for (const file of active.handles) {
      if (file.writes && file.error === undefined) {
        file.error = error;
        file.reportedTo = closes ? 'writer' : 'closer';
      }
    }
    this.#options.unsaved.settled(active);
  }

  #reportError(active: ActiveInode, error: OperatingError): void {
    active.poisons++;
    active.lastError = error;
    for (const file of active.handles) {
      if (file.error !== undefined && file.reportedTo === 'none') continue;
      file.error = error;
      file.reportedTo = 'none';
      file.unreportedSinceMs = this.#options.clock.monotonicMs();
    }
    this.#options.unsaved.unreported(active);
    this.#options.log('error', `data written to inode ${active.ino} is lost: ${error.message}`, {
      ino: active.ino,
      code: error.code,
    });
    this.#options.onInvalidate(active.ino);
  }

  /** Drops the changes of a removed file. */
  discard(active: ActiveInode): void {
    if (active.current !== undefined) this.#kill(active.current);
    active.current = undefined;
    active.settledSequence = active.sequence;
    this.#dirty.delete(active.ino);
  }

  #kill(writeBuffer: WriteBuffer): void {
    writeBuffer.dead = true;
    this.sequences.end(writeBuffer);
    this.unreserve(writeBuffer);
    // The committer may be using a frozen buffer's memory, and closes it itself.
    if (!writeBuffer.frozen) {
      this.#options.unsaved.ended(writeBuffer);
      writeBuffer.close();
    }
    const { metadataStore, clock, tasks } = this.#options;
    const { writeBackId } = writeBuffer;
    if (writeBackId !== undefined) void tasks.finish(() => abortWriteBack(metadataStore, writeBackId, clock));
  }
}

/** `echo > file` must work on a full pool. This much fits into the transaction that frees the old content. */
const REPLACEMENT_BYTES_MAX = 512;

/** True if a few more bytes need no room, because the same commit cuts off more than it adds. */
function replacesMore(active: ActiveInode, bytes: number): boolean {
  return (active.current?.liveBytes() ?? 0) + bytes <= Math.min(REPLACEMENT_BYTES_MAX, cutBytes(active));
}

/** Returns the most bytes that the truncation in the current write buffer frees. */
function cutBytes({ row, committing, current }: ActiveInode): number {
  if (current === undefined || current.cutOffset === Infinity) return 0;
  const storedBytes = Math.min(row.allocatedBytes, Math.max(0, row.size - current.cutOffset));
  return storedBytes + (committing?.coveredBytes(current.cutOffset, Infinity) ?? 0);
}

/**
 * Carries written data from the kernel towards the index. The write buffers of an inode hold its unsaved bytes. Full
 * windows are stored as staged blobs while writing continues. None of this is part of the file in the index until
 * `Committer` commits it.
 *
 * A write enters a buffer only with a claim on its room (admission.ts). If the room is gone all the same, because
 * another program has filled the disks, the file is stalled: its data stays in memory, and its commit is repeated
 * (I22). After any other failure the write-back is poisoned: none of it commits, every open handle gets the error, and
 * the last committed version stays.
 *
 *   write ──▶ write buffer ──window full──▶ staged blob ──commit──▶ extents
 *                └──────────────────commit──────────────────▶ extents
 */
import { Buffer } from 'node:buffer';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { makeBlobId } from '../../../base/data/ids.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { must } from '../../../base/assert.js';
import { NumberMap } from '../../../base/data/number-map.js';
import type { StoredBlob } from '../../../data/storage/api/storage.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import { WriteBuffer } from '../inodes/write-buffer.js';
import { WindowSequences } from './window-sequences.js';
import type { DirtyChunk, ChunkMemory } from '../inodes/memory.js';
import { privilegesLost } from '../api/modes.js';
import type { FileCaller, Ino } from '../api/namespace.js';
import type { GivenTimes, ActiveInode } from '../inodes/active-inode.js';
import { abortWriteBack, stageBlob } from '../content/staged-blobs.js';
import { WriteLosses } from '../api/write-losses.js';
import type { UnsavedFiles } from '../inodes/unsaved.js';
import { FILE_BYTES_MAX } from '../limits.js';
import { Admission, type WriteCost } from './admission.js';
import { estimateHoleBytes } from './holes.js';
import { PoolRoom } from './room.js';

/** A write buffer with more separate ranges is committed early. This bounds its map and the rows of one commit. */
const WRITE_BUFFER_RANGES_MAX = 4096;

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
  readonly losses = new WriteLosses();
  readonly poolRoom: PoolRoom;
  readonly admission: Admission;
  /** Called when an inode needs a commit, with `urgent` if that should not wait for the interval. */
  onDirty: (active: ActiveInode, urgent: boolean) => void = () => undefined;
  /** Commits the changes of a file. */
  commit: (active: ActiveInode) => Awaitable<void> = () => undefined;
  #counter = 0;

  constructor(options: WriteBackOptions) {
    this.#options = options;
    this.#memory = options.memory;
    this.poolRoom = new PoolRoom(options);
    this.admission = new Admission(options, this.poolRoom);
  }

  get dirty(): Pick<NumberMap<ActiveInode>, 'size' | 'values'> {
    return this.#dirty;
  }

  /** Returns the write buffer that takes changes now, creating it if needed. */
  open(active: ActiveInode): WriteBuffer {
    if (active.current !== undefined) return active.current;
    active.sequence++;
    const writeBuffer = new WriteBuffer(this.#memory, active.size, this.#options.clock.monotonicMs(), active.sequence);
    active.current = writeBuffer;
    this.#dirty.set(active.ino, active);
    this.#options.unsaved.changed(active);
    this.onDirty(active, false);
    return writeBuffer;
  }

  /** Sets the file's size, and returns the write buffer that holds the change. */
  truncate(active: ActiveInode, size: number): WriteBuffer {
    const writeBuffer = this.open(active);
    const cuts = size < writeBuffer.size;
    writeBuffer.truncate(size);
    this.#options.unsaved.changed(active);
    if (!cuts) return writeBuffer;
    for (const cut of [active.committing, writeBuffer]) {
      if (cut !== undefined) this.#options.unsaved.cut(cut, size);
    }
    this.admission.updateClaim(active, writeBuffer);
    return writeBuffer;
  }

  /** Sets the times of the inode's current write buffer. */
  date(active: ActiveInode, { atime, mtime, ctime }: GivenTimes): void {
    const { times } = this.open(active);
    times.ctime = ctime;
    if (atime !== undefined) times.atime = atime;
    if (mtime === undefined) return;
    times.mtime = mtime;
    this.#options.unsaved.dated(active, mtime);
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
   * @param check is called again after a wait for space, and throws if the write must now be refused
   * @throws OperatingError EFBIG, ENOSPC, EDQUOT; nothing has changed then
   */
  write(
    active: ActiveInode,
    offset: number,
    data: Uint8Array,
    caller: FileCaller,
    check: () => void,
  ): Awaitable<number> {
    const { length } = data;
    if (length === 0) return 0;
    if (offset + length > FILE_BYTES_MAX) {
      throw new OperatingError('EFBIG', `the file would be larger than ${FILE_BYTES_MAX} bytes`);
    }
    const isJournalFull = this.#options.unsaved.journal?.isFull === true;
    const cost = isJournalFull ? undefined : this.admission.admitAtOnce(active, offset, offset + length);
    const accepted =
      cost === undefined
        ? this.#writeLater(active, offset, Buffer.from(data), caller, check)
        : this.#accept(active, offset, data, caller, cost);
    return when(accepted, () => when(this.#throttle(length), () => length));
  }

  async #writeLater(
    active: ActiveInode,
    offset: number,
    data: Buffer,
    caller: FileCaller,
    check: () => void,
  ): Promise<void> {
    const { journal } = this.#options.unsaved;
    const due = journal?.isFull === true ? journal.due : undefined;
    if (due !== undefined) await this.commit(due.active);
    const ranges = [{ start: offset, end: offset + data.length }];
    const accept = (cost: WriteCost): void => {
      check();
      this.#accept(active, offset, data, caller, cost);
    };
    try {
      await this.admission.admit(active, () => ranges, caller.writesMapping === true, accept);
    } catch (thrown) {
      // The kernel drops its pages after a refusal, and a new daemon would need them for the earlier writes.
      if ((active.top?.liveBytes ?? 0) > 0) await this.commit(active);
      throw thrown;
    }
  }

  /** Works like `write`, for data that an earlier daemon has accepted. */
  restore(active: ActiveInode, offset: number, data: Uint8Array, caller: FileCaller): Awaitable<void> {
    const holeBytes = estimateHoleBytes(active, offset, offset + data.length);
    this.#accept(active, offset, data, caller, { holeBytes, preallocatedBytes: 0 });
    return this.#throttle(data.length);
  }

  #accept(active: ActiveInode, offset: number, data: Uint8Array, caller: FileCaller, cost: WriteCost): void {
    const { unsaved } = this.#options;
    const splitsPage = unsaved.splitsCachedPage(active, offset, offset + data.length);
    const writeBuffer = this.noteContentChange(active, caller);
    const { size } = writeBuffer;
    const full = writeBuffer.write(offset, data);
    this.admission.charge(active, writeBuffer, cost);
    if (writeBuffer.size > size) unsaved.changed(active);
    unsaved.wrote(active, writeBuffer, offset, data);
    for (const chunk of full) this.#stageWindow(active, writeBuffer, chunk);
    if (splitsPage || writeBuffer.ranges.size > WRITE_BUFFER_RANGES_MAX) this.onDirty(active, true);
    const due = unsaved.journal?.due;
    if (due?.writeBuffer.frozen === false) this.onDirty(due.active, true);
  }

  /** While a file is stalled, its memory is not released, and the next write is refused instead. */
  #throttle(bytes: number): Promise<void> | undefined {
    return this.poolRoom.stalled.size > 0 ? undefined : this.#memory.budget.room(bytes);
  }

  /** Puts a range of a batch into the write buffer. The caller has claimed its room, and commits the file next. */
  put(active: ActiveInode, offset: number, { bytes, content }: BatchRange, caller: FileCaller): void {
    const writeBuffer = this.noteContentChange(active, caller);
    if (content instanceof Uint8Array) writeBuffer.write(offset, content);
    else writeBuffer.adopt(offset, bytes, content);
    writeBuffer.recordChange = caller.recordChange;
  }

  /**
   * Prepares a change of the content, and returns the write buffer for it. It sets the times, and clears set-id bits
   * unless the caller is root.
   */
  noteContentChange(active: ActiveInode, caller: FileCaller): WriteBuffer {
    const now = this.#options.clock.now();
    this.date(active, { mtime: now, ctime: now });
    const writeBuffer = this.open(active);
    if (caller.uid !== 0) writeBuffer.modeLost |= privilegesLost(active.row, caller);
    return writeBuffer;
  }

  /**
   * Checks that the pool has room for `bytes`, waiting for deleted data to be freed as long as that helps.
   * @param storageClass by default, room in any class will do
   * @throws OperatingError ENOSPC; EIO or EROFS if too few disks are online
   */
  room(bytes = 1, storageClass?: number): Promise<void> | undefined {
    return this.poolRoom.wait(bytes, storageClass);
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
        if (chunk.state !== 'dirty') this.#memory.release(chunk);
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
      stored = await writer.storeClaimed([data], inodeStorageClass(active.row));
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
      writeBuffer.unstoredBytes -= data.length;
      this.admission.updateClaim(active, writeBuffer);
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (error.code === 'ENOSPC' && !writeBuffer.dead) {
        // The commit stores it.
        chunk.state = 'dirty';
        this.#stall(active, error);
      } else {
        this.#poison(active, writeBuffer, error);
      }
      // The transaction may have committed despite the error. `abandon` then leaves the blob alone.
      if (stored !== undefined) await writer.abandon(stored);
    }
  }

  /** Returns a write-back id that is unique across all epochs. */
  newWriteBackId(): number {
    const serial = this.#counter++;
    return makeBlobId(this.#options.epoch, serial);
  }

  /** Handles a failed commit. Unless the write buffer is dead afterwards, the commit must be repeated. */
  fail(active: ActiveInode, writeBuffer: WriteBuffer, error: OperatingError): void {
    if (writeBuffer.dead || active.committing !== writeBuffer) return;
    // Any other change was not accepted yet, because its caller waits for this commit.
    const isAccepted =
      writeBuffer.recordChange === undefined &&
      (writeBuffer.liveBytes > 0 || active.openForWriting || active.current !== undefined);
    if (error.code !== 'ENOSPC' || !isAccepted) return this.#poison(active, writeBuffer, error);
    active.failures++;
    active.lastError = error;
    this.#stall(active, error);
  }

  #stall(active: ActiveInode, error: OperatingError): void {
    const { stalled } = this.poolRoom;
    if (!stalled.has(active)) {
      const message = `data written to inode ${active.ino} waits in memory until there is room: ${error.message}`;
      this.#options.log('error', message, { ino: active.ino, code: error.code });
    }
    stalled.add(active);
    this.#memory.budget.wakeAll();
    this.onDirty(active, false);
  }

  /** Frees what a write buffer has held, once it is committed or dead. */
  end(active: ActiveInode, writeBuffer: WriteBuffer): void {
    const { metadataStore, unsaved } = this.#options;
    metadataStore.claims.release(writeBuffer);
    // An older version has kept the truncated content.
    if (active.writesVersion) this.admission.useReplacement(active);
    if (active.committing === undefined) this.poolRoom.stalled.delete(active);
    unsaved.ended(writeBuffer);
    writeBuffer.close();
  }

  /** Drops the write buffer and any newer one. The last committed version stays. */
  #poison(active: ActiveInode, writeBuffer: WriteBuffer, error: OperatingError): void {
    if (writeBuffer.dead || (active.current !== writeBuffer && active.committing !== writeBuffer)) return;
    // The loss is recorded before the written ranges are forgotten, because the process may die at any moment.
    this.#options.unsaved.lost(active);
    if (active.committing === writeBuffer) this.#dropCommitting(active);
    this.#dropCurrent(active);
    active.contentVersion++;
    active.failures++;
    active.lastError = error;
    // The mount of a cluster has its own handles, to which it reports the failure of its batch.
    if (writeBuffer.recordChange !== undefined) return;
    for (const file of active.handles) file.error ??= error;
    this.reportLoss(active, error);
  }

  /** Logs that accepted data is lost, and makes the kernel drop its pages of the file. */
  reportLoss({ ino }: ActiveInode, error: OperatingError): void {
    this.losses.record(error);
    this.#options.log('error', `data written to inode ${ino} is lost: ${error.message}`, { ino, code: error.code });
    this.#options.onInvalidate(ino);
  }

  /** Reports the data that still waits for room as lost, because the daemon stops. */
  reportStalled(): void {
    const error = new OperatingError('ENOSPC', 'the daemon has stopped while the disks were full');
    for (const active of this.poolRoom.stalled) this.reportLoss(active, error);
  }

  /** Gives up the unsaved data of an earlier daemon, and whatever was restored of it. */
  lose(active: ActiveInode): void {
    const error = new OperatingError('EIO', 'the previous daemon ended before it saved the data', {
      hint: 'Open the file again and rewrite it.',
    });
    this.#poison(active, active.committing ?? this.open(active), error);
  }

  /** Drops the changes of a removed file, unless they are being committed. */
  discard(active: ActiveInode): void {
    if (active.commitDone === undefined) this.#dropCommitting(active);
    this.#dropCurrent(active);
  }

  #dropCommitting(active: ActiveInode): void {
    const { committing } = active;
    if (committing === undefined) return;
    active.committing = undefined;
    this.#kill(committing);
    // A commit in flight may be using the memory, and ends the buffer itself.
    if (active.commitDone === undefined) this.end(active, committing);
  }

  #dropCurrent(active: ActiveInode): void {
    const { current } = active;
    active.current = undefined;
    if (active.committing === undefined) active.settledSequence = active.sequence;
    this.#dirty.delete(active.ino);
    if (current === undefined) return;
    this.#kill(current);
    this.end(active, current);
  }

  #kill(writeBuffer: WriteBuffer): void {
    writeBuffer.dead = true;
    this.sequences.end(writeBuffer);
    const { metadataStore, clock, tasks } = this.#options;
    const { writeBackId } = writeBuffer;
    if (writeBackId !== undefined) void tasks.finish(() => abortWriteBack(metadataStore, writeBackId, clock));
  }
}

/**
 * The state of an inode in use, beyond its row: open files, uncommitted changes and write errors. An `ActiveInode`
 * exists while the inode has a handle, a hold or a write buffer.
 */
import { must } from '../../../base/assert.js';
import type { Time } from '../../../base/async/clock.js';
import type { OperatingError } from '../../../base/errors.js';
import { NO_PLACE } from '../../../base/data/slot-table.js';
import {
  draftInode,
  type InodeRow,
  INODE_APPEND_ONLY,
  INODE_HAS_XATTRS,
  INODE_IMMUTABLE,
  hasName,
} from '../../../metadata/index/schema/inode-row.js';
import { later, sameTime } from '../api/file-clock.js';
import { hasLock, isSealed } from '../api/locks.js';
import type { WriteBuffer } from './write-buffer.js';
import { isRegular } from '../api/modes.js';
import type { Attributes, OpenHandle } from '../api/namespace.js';

/**
 * Marks a handle that left its write error unread for too long. It no longer blocks other writers, even after a daemon
 * takeover.
 */
export const PASSED_OVER = -Infinity;

/** One open file. */
export interface OpenFile {
  readonly handle: OpenHandle;
  readonly active: ActiveInode;
  /** The index of this open file in `ActiveInode.handles`. */
  at: number;
  readonly writes: boolean;
  /** True if it was opened with O_APPEND, or by an earlier daemon. */
  readonly appends: boolean;
  /**
   * True if it was opened write-only on a full pool, or for appending under a full quota. The `getattr` before each of
   * its writes then checks for room.
   */
  readonly checksRoom: boolean;
  /** The thread that opened an existing file, if that is known. */
  openerPid: number | undefined;
  /**
   * The error of a write-back that failed while this handle was open. The next fsync reports it, even if another call
   * already has.
   */
  error: OperatingError | undefined;
  /**
   * The last call that reported `error`. Each close reports it until a write has, because the first close may be that
   * of an exiting child process. One more close reports it after that.
   */
  reportedTo: 'none' | 'writer' | 'closer';
  /** The monotonic time since which `error` has been unreported, or PASSED_OVER. */
  unreportedSinceMs: number;
  /**
   * Set if an earlier daemon ended with unsaved data of this writer. Reads fail with it, rather than return other bytes
   * than were written.
   */
  lost: OperatingError | undefined;
  /** The offset at which a sequential read would continue. */
  expectedOffset: number;
  /**
   * Counts recent reads that began near the end of the previous one. After many, a read elsewhere only decrements it.
   */
  nearReads: number;
  /** What the present sequence of reads has read. */
  sequentialBytes: number;
}

export class ActiveInode {
  readonly ino: number;
  /** The committed row. */
  row: InodeRow;
  handles: readonly OpenFile[] = [];
  /** The number of callers that keep the inode without having it open. */
  holds = 0;
  /** The number of those that are readers of the object store. */
  readers = 0;
  /**
   * True while the unsaved data of an earlier daemon is written again. Nothing is committed until all of it is there.
   */
  restoring = false;
  /** The kernel shows older times, because writes have bypassed its cache. */
  staleTimes = false;
  /** True for an O_TMPFILE inode that has not had a name yet and may be given one. */
  linkable = false;
  /** The write buffer that takes new writes. */
  current: WriteBuffer | undefined;
  /** The write buffer that is being committed. */
  committing: WriteBuffer | undefined;
  /** Resolves when the commit in flight has ended. It never rejects. */
  commitDone: Promise<void> | undefined;
  /** The number of write buffers begun. */
  sequence = 0;
  /** The write buffers up to this number are committed or dropped. */
  settledSequence = 0;
  /** The log position of the last commit of content or times. */
  position = 0;
  /** Incremented when the committed extents change. */
  contentVersion = 0;
  /** True if the last committed extent replaced one that began at the same offset. It predicts the next one. */
  writesInPlace = false;
  /**
   * True while further commits belong to the version that the last one began, so that they need not keep the previous
   * content.
   */
  writesVersion = false;
  /** The row at the last `endVersion`. */
  endedVersion: InodeRow | undefined;
  /** The number of handles that check for room. */
  roomCheckers = 0;
  /** The number of failed write-backs. */
  poisons = 0;
  lastError: OperatingError | undefined;
  /** The place of this inode's record in `UnsavedFiles`. */
  unsaved = NO_PLACE;
  /** The place of the record of an explicitly set modification time. */
  dateNote = NO_PLACE;
  /** The place of the record that fsync still has to report an error. */
  fsyncErrorNote = NO_PLACE;
  /**
   * The row with the lock that is about to be committed. `isFlushed` is true once the kernel has sent the earlier
   * writes.
   */
  lockToCome: { readonly row: InodeRow; readonly isFlushed: boolean } | undefined;
  /** In an append-only file, only holes from this offset on may still be filled. */
  appendsFrom: number;

  constructor(row: InodeRow) {
    this.ino = row.ino;
    this.row = row;
    this.appendsFrom = row.size;
  }

  opened(file: OpenFile): void {
    const handles = this.handles as OpenFile[];
    file.at = handles.length;
    if (file.writes) this.endVersion();
    if (file.checksRoom) this.roomCheckers++;
    // Most files have one handle, and an array that grows by a push reserves room for sixteen more.
    if (file.at === 0) this.handles = [file];
    else handles.push(file);
  }

  closed(file: OpenFile): void {
    const handles = this.handles as OpenFile[];
    if (file.writes && this.top === undefined) this.endVersion();
    if (file.checksRoom) this.roomCheckers--;
    const last = must(handles.at(-1), 'it was open');
    handles.pop();
    if (last === file) return;
    handles[file.at] = last;
    last.at = file.at;
  }

  /** Makes the next change of the content keep the committed one, if the file is in a versioned bucket. */
  endVersion(): void {
    this.writesVersion = false;
    this.endedVersion = this.row;
  }

  get top(): WriteBuffer | undefined {
    return this.current ?? this.committing;
  }

  /** The file's size, including uncommitted changes. */
  get size(): number {
    return this.top?.size ?? this.row.size;
  }

  get openForWriting(): boolean {
    for (const file of this.handles) {
      if (file.writes) return true;
    }
    return false;
  }

  /** True if a handle that may write has not yet been given a write error. */
  get hasUninformedWriter(): boolean {
    return this.poisons > 0 && this.handles.some(hasUnreportedError);
  }

  /** True if a lock may forbid a write through one of the handles. */
  get hasLockedWriter(): boolean {
    const row = this.lockToCome?.row ?? this.row;
    return hasLock(row) && this.handles.some(({ writes, appends }) => writes && (!appends || isSealed(row, 0)));
  }

  get idle(): boolean {
    return (
      this.handles.length + this.holds === 0 &&
      this.current === undefined &&
      this.committing === undefined &&
      this.commitDone === undefined
    );
  }
}

/**
 * Returns true if the handle may write and has not been given its write error yet. Its next write fails with that
 * error.
 */
export function hasUnreportedError({ writes, error, reportedTo }: OpenFile): boolean {
  return writes && error !== undefined && reportedTo === 'none';
}

/** Returns the row with the times and mode changes of a write buffer, and with the given sizes. */
export function withWriteBuffer(
  row: InodeRow,
  writeBuffer: WriteBuffer,
  { size, allocatedBytes }: Pick<InodeRow, 'size' | 'allocatedBytes'>,
): InodeRow {
  const { times, replacedCtime } = writeBuffer;
  const replaced = replacedCtime !== undefined && sameTime(replacedCtime, row.ctime);
  const draft = draftInode(row);
  draft.mode &= ~writeBuffer.modeLost;
  draft.size = size;
  draft.allocatedBytes = allocatedBytes;
  draft.atime = times.atime ?? row.atime;
  draft.mtime = times.mtime ?? row.mtime;
  // If the row changed after the buffer's last change, its ctime must not go back.
  if (times.ctime !== undefined) draft.ctime = replaced ? times.ctime : later(row.ctime, times.ctime);
  return draft;
}

/** Times for a write buffer. An undefined time stays as it is. */
export interface GivenTimes {
  readonly atime?: Time | undefined;
  readonly mtime?: Time | undefined;
  readonly ctime: Time;
  /** True if the ctime comes from the kernel. It then applies even if the file has a later one. */
  readonly fromKernel: boolean;
}

/** Sets the times of an inode's current write buffer. */
export function dateWriteBuffer(
  { row, committing }: ActiveInode,
  writeBuffer: WriteBuffer,
  { atime, mtime, ctime, fromKernel }: GivenTimes,
): void {
  if (atime !== undefined) writeBuffer.times.atime = atime;
  if (mtime !== undefined) {
    writeBuffer.times.mtime = mtime;
    writeBuffer.mtimeGiven = true;
  }
  writeBuffer.times.ctime = ctime;
  // By the time this buffer is committed, the row has the ctime of the buffer before it.
  writeBuffer.replacedCtime = fromKernel
    ? (committing === undefined ? row : withWriteBuffer(row, committing, row)).ctime
    : undefined;
}

/** Returns the stat(2) attributes: the committed row, with the changes in the inode's write buffers. */
export function statAttributes(row: InodeRow, active?: ActiveInode): Attributes {
  let seen = row;
  let allocatedBytes = row.allocatedBytes;
  if (active !== undefined) {
    for (const writeBuffer of [active.committing, active.current]) {
      if (writeBuffer === undefined) continue;
      if (writeBuffer.cutOffset === 0) allocatedBytes = 0;
      allocatedBytes += writeBuffer.liveBytes();
      seen = withWriteBuffer(seen, writeBuffer, { size: writeBuffer.size, allocatedBytes });
    }
  }
  return {
    ino: row.ino,
    mode: seen.mode,
    links: hasName(row) ? row.links : 0,
    uid: row.uid,
    gid: row.gid,
    rdev: row.rdev,
    size: seen.size,
    // A regular file has at least one block. While a file is open and written, the kernel keeps showing the last figure
    // that it received, and programs such as tar -S take 0 to mean that the file is one hole.
    blocks: Math.max(Math.ceil(allocatedBytes / 512), isRegular(row.mode) ? 1 : 0),
    atime: seen.atime,
    mtime: seen.mtime,
    ctime: seen.ctime,
    btime: row.btime,
    fleeting: active !== undefined && (active.hasUninformedWriter || active.hasLockedWriter || active.roomCheckers > 0),
    hasXattrs: (row.flags & INODE_HAS_XATTRS) !== 0,
    chattrFlags: row.flags & (INODE_IMMUTABLE | INODE_APPEND_ONLY),
  };
}

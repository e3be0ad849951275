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
import { later } from '../api/file-times.js';
import type { WriteBuffer } from './write-buffer.js';
import { isRegular } from '../api/modes.js';
import type { Attributes, OpenHandle } from '../api/namespace.js';

/** One open file. */
export interface OpenFile {
  readonly handle: OpenHandle;
  readonly active: ActiveInode;
  /** The index of this open file in `ActiveInode.handles`. */
  at: number;
  readonly writes: boolean;
  /** True if it was opened with O_APPEND, or by an earlier daemon. */
  readonly appends: boolean;
  /** The thread that opened an existing file, if that is known. */
  openerPid: number | undefined;
  /**
   * The error with which writes to the file were lost while this handle was open. Each fsync reports it. So does every
   * other call of a writer, which must neither leave a gap nor read other bytes than it wrote.
   */
  error: OperatingError | undefined;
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
  /** True for an O_TMPFILE inode that has not had a name yet and may be given one. */
  linkable = false;
  /** The write buffer that takes new writes. */
  current: WriteBuffer | undefined;
  /** The write buffer that is being committed, or whose commit has found no space and will be repeated. */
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
  /** The number of failed commits. */
  failures = 0;
  lastError: OperatingError | undefined;
  /** The place of this inode's record in `UnsavedFiles`. */
  unsaved = NO_PLACE;
  /** The place of the record of the modification time. */
  dateNote = NO_PLACE;
  /**
   * The row with the lock that is about to be committed. `isFlushed` is true once the kernel has sent the pages
   * of mappings.
   */
  lockToCome: { readonly row: InodeRow; readonly isFlushed: boolean } | undefined;

  constructor(row: InodeRow) {
    this.ino = row.ino;
    this.row = row;
  }

  opened(file: OpenFile): void {
    const handles = this.handles as OpenFile[];
    file.at = handles.length;
    if (file.writes) this.endVersion();
    // Most files have one handle, and an array that grows by a push reserves room for sixteen more.
    if (file.at === 0) this.handles = [file];
    else handles.push(file);
  }

  closed(file: OpenFile): void {
    const handles = this.handles as OpenFile[];
    if (file.writes && this.top === undefined) this.endVersion();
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

  /** True if writes were lost, and a handle that may have made them is still open. */
  get hasFailedWriter(): boolean {
    return this.failures > 0 && this.handles.some(({ writes, error }) => writes && error !== undefined);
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

/** Returns the row with the times and mode changes of a write buffer, and with the given sizes. */
export function withWriteBuffer(
  row: InodeRow,
  writeBuffer: WriteBuffer,
  { size, allocatedBytes }: Pick<InodeRow, 'size' | 'allocatedBytes'>,
): InodeRow {
  const { times } = writeBuffer;
  const draft = draftInode(row);
  draft.mode &= ~writeBuffer.modeLost;
  draft.size = size;
  draft.allocatedBytes = allocatedBytes;
  draft.atime = times.atime ?? row.atime;
  draft.mtime = times.mtime ?? row.mtime;
  // If the row changed after the buffer's last change, its ctime must not go back.
  if (times.ctime !== undefined) draft.ctime = later(row.ctime, times.ctime);
  return draft;
}

/** Times for a write buffer. An undefined time stays as it is. */
export interface GivenTimes {
  readonly atime?: Time | undefined;
  readonly mtime?: Time | undefined;
  readonly ctime: Time;
}

/**
 * Returns the stat(2) attributes: the committed row, with the changes in the inode's write buffers.
 * @param preallocatedBytes what fallocate(2) has promised to the file
 */
export function statAttributes(row: InodeRow, active?: ActiveInode, preallocatedBytes = 0): Attributes {
  let seen = row;
  let allocatedBytes = row.allocatedBytes;
  if (active !== undefined) {
    for (const writeBuffer of [active.committing, active.current]) {
      if (writeBuffer === undefined) continue;
      if (writeBuffer.cutOffset === 0) allocatedBytes = 0;
      allocatedBytes += writeBuffer.liveBytes;
      seen = withWriteBuffer(seen, writeBuffer, { size: writeBuffer.size, allocatedBytes });
    }
  }
  if (preallocatedBytes > 0) allocatedBytes = Math.max(allocatedBytes, row.allocatedBytes + preallocatedBytes);
  return {
    ino: row.ino,
    mode: seen.mode,
    links: hasName(row) ? row.links : 0,
    uid: row.uid,
    gid: row.gid,
    rdev: row.rdev,
    size: seen.size,
    // A regular file has at least one block. A mapping may hold data that the kernel has not sent, and programs such as
    // tar -S take 0 to mean that the file is one hole.
    blocks: Math.max(Math.ceil(allocatedBytes / 512), isRegular(row.mode) ? 1 : 0),
    atime: seen.atime,
    mtime: seen.mtime,
    ctime: seen.ctime,
    btime: row.btime,
    hasXattrs: (row.flags & INODE_HAS_XATTRS) !== 0,
    chattrFlags: row.flags & (INODE_IMMUTABLE | INODE_APPEND_ONLY),
  };
}

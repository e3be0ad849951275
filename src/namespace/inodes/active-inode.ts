/**
 * What the namespace knows of an inode beyond its row while somebody uses it: open files, changes that are not committed, how often its content
 * changed. A node exists while it has a handle or a layer.
 */
import { must } from '../../base/assert.js';
import type { Time } from '../../base/async/clock.js';
import type { OperatingError } from '../../base/errors.js';
import { NO_PLACE } from '../../base/data/slot-table.js';
import { draftOf, type InodeRow } from '../../index/schema/inode-row.js';
import { later, sameTime } from '../api/file-clock.js';
import type { WriteBuffer } from './write-buffer.js';
import { isRegular } from '../api/modes.js';
import type { Attributes, Handle } from '../api/namespace.js';

/** Nobody heard it for so long that others went on without it: what they write from then on is not in doubt, in the next process either. */
export const PASSED_OVER = -Infinity;

/** One open file. */
export interface OpenFile {
  readonly handle: Handle;
  readonly active: ActiveInode;
  /** Its place among the node's. */
  at: number;
  readonly writes: boolean;
  /** The thread that opened an existing file, if that is known. */
  openerPid: number | undefined;
  /** An upload was poisoned while this was open: the next fsync says so, whoever heard it before. */
  error: OperatingError | undefined;
  /** Who heard it. Until a write has said it each close does, as the first may be that of a child that ends, and one more after that. */
  told: 'nobody' | 'writer' | 'closer';
  /** Since when nobody heard it, monotonic ms; or PASSED_OVER. */
  untoldMs: number;
  /** It wrote what an earlier daemon had not saved when it ended: who has this open would read something else than it has written, so it gets this instead, until it opens the file anew. */
  lost: OperatingError | undefined;
  /** Where a sequential reader goes on. */
  expectedOffset: number;
  /** How many of its last reads were each near where the one before ended; after many, a few elsewhere only count it down. */
  nearReads: number;
}

export class ActiveInode {
  readonly ino: number;
  /** The committed row. */
  row: InodeRow;
  handles: readonly OpenFile[] = [];
  /** Those who keep it without having it open. */
  holds = 0;
  /** What an earlier process had not saved is being written again: until it is all there, the last committed version stands. */
  restoring = false;
  /** Made without a name, and has had none yet: it may be given one. */
  linkable = false;
  /** Takes new writes. */
  current: WriteBuffer | undefined;
  /** Is becoming visible. */
  committing: WriteBuffer | undefined;
  /** The commit in flight; never rejects. */
  commitDone: Promise<void> | undefined;
  /** Layers begun. */
  sequence = 0;
  /** Layers up to this one are committed or dead. */
  settledSequence = 0;
  /** Log position of the last commit of content or of times. */
  position = 0;
  /** Grows when the committed extents change. */
  contentVersion = 0;
  /** The last extent that was committed took the place of one that began there: a guess at the next one. */
  writesAnew = false;
  /** Uploads that failed. */
  poisons = 0;
  lastError: OperatingError | undefined;
  /** Where `Unsaved` has noted it. */
  unsaved = NO_PLACE;
  /** … and the modification time that somebody gave it. */
  dateNote = NO_PLACE;
  /** … and that fsync has yet to say that something is lost. */
  owedNote = NO_PLACE;

  constructor(row: InodeRow) {
    this.ino = row.ino;
    this.row = row;
  }

  opened(file: OpenFile): void {
    const handles = this.handles as OpenFile[];
    file.at = handles.length;
    // Most files have one: a list that grows by a push has room for sixteen more.
    if (file.at === 0) this.handles = [file];
    else handles.push(file);
  }

  closed(file: OpenFile): void {
    const handles = this.handles as OpenFile[];
    const last = must(handles.pop(), 'it was open');
    if (last === file) return;
    handles[file.at] = last;
    last.at = file.at;
  }

  get top(): WriteBuffer | undefined {
    return this.current ?? this.committing;
  }

  /** Length of the file as everybody sees it. */
  get size(): number {
    return this.top?.size ?? this.row.size;
  }

  get openForWriting(): boolean {
    for (const file of this.handles) if (file.writes) return true;
    return false;
  }

  /** Somebody who may write it has yet to hear that changes are lost. */
  get hasUntoldWriter(): boolean {
    return this.poisons > 0 && this.handles.some(isUntoldWriter);
  }

  get idle(): boolean {
    return (
      this.handles.length + this.holds === 0 && this.current === undefined && this.committing === undefined && this.commitDone === undefined
    );
  }
}

/** Does it write, and has yet to hear that changes are lost? Its next write is refused for that. */
export function isUntoldWriter({ writes, error, told }: OpenFile): boolean {
  return writes && error !== undefined && told === 'nobody';
}

/** A row with what a layer over it says about it, and with this size. */
export function withWriteBuffer(
  row: InodeRow,
  writeBuffer: WriteBuffer,
  { size, allocatedBytes }: Pick<InodeRow, 'size' | 'allocatedBytes'>,
): InodeRow {
  const { times, toldOver } = writeBuffer;
  const replaced = toldOver !== undefined && sameTime(toldOver, row.ctime);
  const draft = draftOf(row);
  draft.mode &= ~writeBuffer.modeLost;
  draft.size = size;
  draft.allocatedBytes = allocatedBytes;
  draft.atime = times.atime ?? row.atime;
  draft.mtime = times.mtime ?? row.mtime;
  // A change of the row that came after the layer's last one must not be dated back.
  if (times.ctime !== undefined) draft.ctime = replaced ? times.ctime : later(row.ctime, times.ctime);
  return draft;
}

/** Times for a layer; what is undefined stays. */
export interface GivenTimes {
  readonly atime?: Time | undefined;
  readonly mtime?: Time | undefined;
  readonly ctime: Time;
  /** By who dates changes: this ctime counts, even if the file has a later one. */
  readonly told: boolean;
}

/** Dates a node's current layer. */
export function dateWriteBuffer(
  { row, committing }: ActiveInode,
  writeBuffer: WriteBuffer,
  { atime, mtime, ctime, told }: GivenTimes,
): void {
  if (atime !== undefined) writeBuffer.times.atime = atime;
  if (mtime !== undefined) {
    writeBuffer.times.mtime = mtime;
    writeBuffer.mtimeGiven = true;
  }
  writeBuffer.times.ctime = ctime;
  // When this layer is committed, the row has what the one before it brings.
  writeBuffer.toldOver = told ? (committing === undefined ? row : withWriteBuffer(row, committing, row)).ctime : undefined;
}

/** Attributes as stat(2) gives them: the committed row, and what the node's layers change. */
export function attributesOf(row: InodeRow, active?: ActiveInode): Attributes {
  let seen = row;
  let allocatedBytes = row.allocatedBytes;
  for (const writeBuffer of active === undefined ? [] : [active.committing, active.current]) {
    if (writeBuffer === undefined) continue;
    if (writeBuffer.cutOffset === 0) allocatedBytes = 0;
    allocatedBytes += writeBuffer.liveBytes();
    seen = withWriteBuffer(seen, writeBuffer, { size: writeBuffer.size, allocatedBytes });
  }
  return {
    ino: row.ino,
    mode: seen.mode,
    links: row.links,
    uid: row.uid,
    gid: row.gid,
    rdev: row.rdev,
    size: seen.size,
    // A file's own row takes room, too. And the kernel goes on showing the number that it was told last while a file is open and written: programs such as tar -S
    // take 0 for a file that is all hole.
    blocks: Math.max(Math.ceil(allocatedBytes / 512), isRegular(row.mode) ? 1 : 0),
    atime: seen.atime,
    mtime: seen.mtime,
    ctime: seen.ctime,
    btime: row.btime,
    fleeting: active?.hasUntoldWriter === true,
  };
}

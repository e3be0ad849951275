/**
 * Operations on ranges of open files: finding and punching holes, and copies that share extents instead of moving
 * bytes. They commit the file's write buffer first, so that they only have to change rows.
 *
 * Each step is one transaction that changes extents, size, times and references together (I3). Punching a hole through
 * very many extents takes several steps, each of which leaves a shorter hole.
 */
import type { Clock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { CHANGE_STEP_BYTES, CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { ByteRange } from '../../../data/storage/api/storage.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { sliceExtent } from '../../../metadata/index/schema/extent-row.js';
import { changedInode, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { extentRange, packableKey } from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { isPackable } from '../inodes/inode-writer.js';
import { NO_ROOM } from '../transactions/claims.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { Committer } from '../write/commits.js';
import { clearRange, extentOfRow, overlapping, putExtent } from '../content/content.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { AllocateMode, FileCaller } from '../api/namespace.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import { FILE_BYTES_MAX } from '../limits.js';
import { findHoles, totalRangeBytes } from '../write/holes.js';
import type { RoomAttempt } from '../write/room.js';
import type { WriteBack } from '../write/write-back.js';
import { preallocatedOverlap, spanningRange } from '../transactions/preallocations.js';
import type { LockedFiles } from './locked-files.js';

/** The extents that SEEK_DATA and SEEK_HOLE read first. */
const SEEK_ROWS = 4;
/** The files that have a preallocation. Each takes about 300 bytes of memory. */
const PREALLOCATIONS_MAX = 100_000;

export interface RangesOptions {
  readonly metadataStore: MetadataStore;
  readonly writeBack: WriteBack;
  readonly committer: Committer;
  readonly lockedFiles: LockedFiles;
  readonly clock: Clock;
  /** Called after a commit of inline bytes that could be packed. */
  readonly onPackable: (ino: number, bytes: number) => void;
}

/** An offset in an open file. */
export interface FilePlace {
  readonly active: ActiveInode;
  readonly offset: number;
}

/** The extents of a range of a file, or of its first part. */
export interface ExtentSequence {
  /** The extents in order. The first and the last may extend past the range. */
  readonly extents: readonly Extent[];
  /** `extents` is complete up to this offset. */
  readonly end: number;
}

export class RangeOperations {
  readonly #options: RangesOptions;

  constructor(options: RangesOptions) {
    this.#options = options;
  }

  /**
   * Implements lseek(2) with SEEK_DATA or SEEK_HOLE. While the file is open for writing, all of it counts as data,
   * because a mapping may hold pages that the kernel has not sent, and a program that skips holes would miss them.
   * @throws OperatingError ENXIO if `offset` is at or past the end, or only a hole follows; the error of a failed
   * commit
   */
  async seek(active: ActiveInode, offset: number, whence: 'data' | 'hole'): Promise<number> {
    if (active.openForWriting) {
      if (offset >= active.size) refuse('ENXIO', `offset ${offset} is past the end of the file`);
      return whence === 'data' ? offset : active.size;
    }
    await this.#settle(active);
    const { metadataStore, clock } = this.#options;
    // The first or second extent usually answers, and a copying program asks once for each extent.
    let limit = SEEK_ROWS;
    for (let at = offset; ;) {
      const { size, generation, ino } = active.row;
      if (offset >= size) refuse('ENXIO', `offset ${offset} is past the end of the file`);
      // Both scans start synchronously, because the packer could merge the extents between them.
      const [before, rows] = await Promise.all([
        at === 0 ? [] : metadataStore.index.scan(extentRange(ino, generation, 0, at, 1, true)),
        metadataStore.index.scan(extentRange(ino, generation, at, size, limit)),
      ]);
      const extents = [...before, ...rows].map(extentOfRow);
      for (const extent of extents) {
        const end = extent.offset + extent.bytes;
        if (end <= at) continue;
        if (whence === 'data') return Math.max(at, extent.offset);
        if (extent.offset > at) return at;
        at = Math.min(end, size);
      }
      if (rows.length < limit) return whence === 'hole' ? at : refuse('ENXIO', `only a hole follows offset ${offset}`);
      limit = Math.min(limit * 4, CHANGE_STEP_ROWS);
      await clock.yield();
    }
  }

  /**
   * Implements fallocate(2). Unless it punches a hole, later writes into the range have their room.
   * @throws OperatingError EFBIG, ENOSPC, EDQUOT; the error of a failed commit
   */
  async allocate(
    active: ActiveInode,
    offset: number,
    bytes: number,
    mode: AllocateMode,
    caller: FileCaller,
  ): Promise<void> {
    const end = offset + bytes;
    if (end > FILE_BYTES_MAX) refuse('EFBIG', `a file has at most ${FILE_BYTES_MAX} bytes`);
    const { writeBack, lockedFiles } = this.#options;
    lockedFiles.checkChange(active, !mode.punch && !mode.zero);
    await this.#settle(active);
    const { admission } = writeBack;
    // A larger size leaves an older version, as a truncation does.
    const leavesVersion = !mode.keepSize && end > active.row.size && !active.writesVersion && !active.restoring;
    if (leavesVersion && admission.countsVersions) await admission.checkTruncation(active.row, end);
    if (!mode.punch) await preallocate(this.#options, active, { start: offset, end });
    const writeBuffer = writeBack.noteContentChange(active, caller);
    const clears = mode.punch || mode.zero;
    if (!clears) writeBuffer.recordChange = caller.recordChange;
    if (!mode.keepSize && end > writeBuffer.size) writeBack.truncate(active, end);
    await this.#settle(active);
    if (clears) await this.#clear(active, { start: offset, end }, mode, caller);
  }

  async #clear(active: ActiveInode, range: ByteRange, { punch }: AllocateMode, caller: FileCaller): Promise<void> {
    const { start: offset, end } = range;
    const { metadataStore, clock } = this.#options;
    for (let at = offset; at < end;) {
      const from = at;
      const { value, position } = await metadataStore.change(async (change) => {
        const row = await this.#row(change, active);
        const stop = Math.min(end, row.size);
        if (from >= stop) return end;
        const { droppedBytes, reached } = await clearRange(change, row, from, stop);
        change.count(0, -droppedBytes);
        const cleared = changedInode(row, { allocatedBytes: row.allocatedBytes - droppedBytes });
        change.putInode(change.withChangedContent(cleared));
        // A punched hole loses its room, and a zeroed range keeps that of its old data.
        if (punch) this.#usePreallocation(change, cleared, { start: from, end: reached }, droppedBytes);
        else if (droppedBytes > 0) metadataStore.preallocations.add(change, cleared, range, droppedBytes);
        change.onCommit(() => {
          active.contentVersion++;
        });
        if (reached < stop) return reached;
        caller.recordChange?.(change);
        return end;
      });
      if (position > 0) active.position = position;
      at = value;
      if (at < end) await clock.yield();
    }
  }

  /**
   * Implements copy_file_range(2): the target shares the source's blobs. It uses one transaction, so it may copy less
   * than `bytes`.
   * @returns the bytes copied, which is 0 at the end of the source
   * @throws OperatingError EFBIG, EDQUOT; the error of a failed commit of either file
   */
  async copy(source: FilePlace, target: FilePlace, bytes: number, caller: FileCaller): Promise<number> {
    if (target.offset + bytes > FILE_BYTES_MAX) refuse('EFBIG', `a file has at most ${FILE_BYTES_MAX} bytes`);
    await this.#settle(source.active);
    this.#options.lockedFiles.checkChange(target.active);
    this.#options.writeBack.noteContentChange(target.active, caller);
    await this.#settle(target.active);
    const { metadataStore, onPackable } = this.#options;
    const { admission } = this.#options.writeBack;
    const replaceableBytes = admission.replacedBytes(target.active, bytes);
    let packableBytes = 0;
    const { value, position } = await metadataStore.change(async (change) => {
      const from = await this.#row(change, source.active);
      const to = await this.#row(change, target.active);
      const { extents, end } = await extentsToCopy(
        change,
        from,
        source.offset,
        Math.min(source.offset + bytes, from.size),
      );
      const wanted = target.offset + end - source.offset;
      if (wanted <= target.offset) return 0;
      const { droppedBytes, reached } =
        target.offset >= to.size
          ? { droppedBytes: 0, reached: wanted }
          : await clearRange(change, to, target.offset, wanted);
      const shift = target.offset - source.offset;
      let copiedBytes = 0;
      packableBytes = 0;
      for (const extent of extents) {
        const start = Math.max(extent.offset, source.offset);
        const stop = Math.min(extent.offset + extent.bytes, reached - shift);
        if (start >= stop) continue;
        const copied = sliceExtent(extent, start, stop);
        putExtent(change, to, { ...copied, offset: start + shift });
        copiedBytes += copied.bytes;
        if (isPackable(copied)) packableBytes += copied.bytes;
      }
      const size = Math.max(to.size, reached);
      change.count(0, copiedBytes - droppedBytes);
      const written = changedInode(to, { size, allocatedBytes: to.allocatedBytes + copiedBytes - droppedBytes });
      change.putInode(change.withChangedContent(written));
      const usedBytes = this.#usePreallocation(change, written, { start: target.offset, end: reached }, droppedBytes);
      if (copiedBytes - droppedBytes <= usedBytes + replaceableBytes) change.quotas.enforced = false;
      if (packableBytes > 0) change.put(packableKey(to.ino), encodeNumber(0));
      change.onCommit(() => {
        target.active.contentVersion++;
        // Other pages may have been written meanwhile, and their write buffer must not shorten the file again.
        for (const writeBuffer of [target.active.committing, target.active.current]) {
          if (writeBuffer !== undefined && writeBuffer.cutOffset === Infinity) {
            writeBuffer.size = Math.max(writeBuffer.size, size);
          }
        }
      });
      caller.recordChange?.(change, reached - target.offset);
      return reached - target.offset;
    });
    admission.useReplacement(target.active, value);
    if (position > 0) target.active.position = position;
    if (packableBytes > 0) onPackable(target.active.ino, packableBytes);
    return value;
  }

  /**
   * Takes the former holes of a range from the file's preallocation, and returns how many bytes that were.
   * @param dataBytes the data that the range had
   */
  #usePreallocation(change: MetadataTransaction, row: InodeRow, range: ByteRange, dataBytes: number): number {
    const { preallocations } = this.#options.metadataStore;
    const preallocation = preallocations.get(row.ino);
    if (preallocation === undefined) return 0;
    const holeBytes = Math.max(0, preallocatedOverlap(preallocation, range.start, range.end) - dataBytes);
    preallocations.put(change, row, { ...preallocation, bytes: preallocation.bytes - holeBytes });
    return Math.min(holeBytes, preallocation.bytes);
  }

  async #row(change: MetadataTransaction, active: ActiveInode): Promise<InodeRow> {
    return (await change.inode(active.ino)) ?? refuse('ESTALE', 'the file does not exist any more');
  }

  /**
   * Commits the file's changes.
   * @throws the error of a failed commit
   */
  async #settle(active: ActiveInode): Promise<void> {
    if (active.top !== undefined) await this.#options.committer.commitOrThrow(active);
  }
}

/** Returns the extents that overlap `start` … `end`, as many as one transaction may copy. */
export async function extentsToCopy(
  change: MetadataTransaction,
  row: InodeRow,
  start: number,
  end: number,
): Promise<ExtentSequence> {
  if (start >= end) return { extents: [], end: start };
  const { extents: found, all } = await overlapping(change, row, start, end);
  const extents: Extent[] = [];
  let inlineBytes = 0;
  for (const extent of found) {
    if (extent.kind === 'inline') inlineBytes += extent.bytes;
    if (extents.length > 0 && inlineBytes > CHANGE_STEP_BYTES) return { extents, end: extent.offset };
    extents.push(extent);
  }
  const last = extents.at(-1);
  const complete = all || last === undefined;
  return { extents, end: complete ? end : Math.min(end, last.offset + last.bytes) };
}

interface Dependencies {
  readonly metadataStore: MetadataStore;
  readonly writeBack: WriteBack;
  readonly clock: Pick<Clock, 'yield'>;
}

/** Returns the holes of a range that the file's preallocation does not cover yet. */
async function countUnpromisedBytes(
  { metadataStore, clock }: Dependencies,
  active: ActiveInode,
  range: ByteRange,
): Promise<number> {
  const countHoles = async (within: ByteRange): Promise<number> =>
    totalRangeBytes(await findHoles({ index: metadataStore.index, clock }, active, within));
  const holeBytes = await countHoles(range);
  const before = metadataStore.preallocations.get(active.ino);
  if (before === undefined || preallocatedOverlap(before, range.start, range.end) === 0) return holeBytes;
  const allHoleBytes = await countHoles(spanningRange(before, range));
  return Math.min(holeBytes, allHoleBytes - before.bytes);
}

/**
 * Promises a file the space for a range, as fallocate(2) asks.
 * @throws OperatingError ENOSPC, EDQUOT; nothing is promised then
 */
async function preallocate(dependencies: Dependencies, active: ActiveInode, range: ByteRange): Promise<void> {
  const { metadataStore, writeBack } = dependencies;
  const { claims, preallocations } = metadataStore;
  const bytes = await countUnpromisedBytes(dependencies, active, range);
  if (bytes <= 0) return;
  if (preallocations.size >= PREALLOCATIONS_MAX && preallocations.get(active.ino) === undefined) {
    refuse('ENOSPC', `${PREALLOCATIONS_MAX} files have space that is allocated and not written yet`);
  }
  const storageClass = inodeStorageClass(active.row);
  const holder = {};
  await writeBack.poolRoom.retry((): RoomAttempt<void> => {
    const refusal = writeBack.admission.quotaRefusal(
      active.row,
      bytes - writeBack.admission.replacedBytes(active, bytes),
    );
    if (refusal !== undefined) return refusal;
    if (!writeBack.poolRoom.has(bytes, storageClass)) return { bytes, storageClass, use: 'growth' };
    writeBack.admission.useReplacement(active, bytes);
    return { value: claims.set(holder, active.row, { ...NO_ROOM, preallocatedBytes: bytes, quotaBytes: bytes }) };
  });
  try {
    await metadataStore.change(async (change) => {
      const row = (await change.inode(active.ino)) ?? refuse('ESTALE', 'the file does not exist any more');
      preallocations.add(change, row, range, bytes);
    });
  } finally {
    claims.release(holder);
  }
}

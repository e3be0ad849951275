/**
 * Copies the used ranges of some blobs into one new blob of a class, and points their extents to it. A range that
 * several extents share is copied once, so copies, versions and snapshots still share it.
 *
 * The new blob is staged first. Bounded steps then replace each extent whose row has not changed, so a concurrent write
 * wins. An old blob is freed like any other (I5), once no index backup needs it (I14). A crash at any point loses and
 * strands nothing (I10).
 */
import { Buffer } from 'node:buffer';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { assert, must } from '../../../base/assert.js';
import type { BufferPool } from '../../../base/data/buffers.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { isErrno, OperatingError } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { parseExtentKey } from '../../../metadata/index/schema/tables.js';
import { putExtentRow } from '../content/extent-rows.js';
import { mayMoveData, WeakerCopy } from '../content/replacement-rule.js';
import { bytesOfSpans, type OffsetSpan } from '../content/saved-ranges.js';
import { abortWriteBack, stageBlob } from '../content/staged-blobs.js';
import { blobDiskBytes } from '../transactions/blob-usage.js';
import { exemptFromLocks } from '../transactions/lock-changes.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { UsageMeter } from '../usage/meter.js';
import { findBlobLocation, listBlobUsers, type BlobUser } from './blob-users.js';

/** How often the repacker looks for the extents of a blob that keep changing while it moves them. */
const REPACK_PASSES_MAX = 8;

export interface RewriterOptions extends Pick<
  CoreDependencies,
  'metadataStore' | 'storage' | 'writer' | 'kept' | 'activeInodes' | 'pins' | 'clock' | 'epoch' | 'newWriteBackId'
> {
  readonly meter: UsageMeter;
  /** Buffers of the size of a blob. */
  readonly windows: BufferPool;
}

/** The extents of one old blob that move together. */
export interface RepackSource {
  readonly blob: BlobId;
  readonly users: readonly BlobUser[];
  /** The ranges of the blob that they cover, in order and apart from each other. */
  readonly spans: readonly OffsetSpan[];
  readonly bytes: number;
}

/** Describes a blob to rewrite: its users in order, and the merged ranges that they cover. */
export function buildRepackSource(blob: BlobId, unordered: readonly BlobUser[]): RepackSource {
  const users = unordered.toSorted((a, b) => a.extent.blobOffset - b.extent.blobOffset);
  const spans: { start: number; end: number }[] = [];
  for (const { blobOffset: start, bytes } of users.map(({ extent }) => extent)) {
    const last = spans.at(-1);
    if (last !== undefined && start <= last.end) last.end = Math.max(last.end, start + bytes);
    else spans.push({ start, end: start + bytes });
  }
  return { blob, users, spans, bytes: bytesOfSpans(spans) };
}

/** An extent, and those that take its place. They cover the same range of the file. */
export interface Moved {
  readonly user: BlobUser;
  readonly extents: readonly BlobUser['extent'][];
}

/** A source that has been read, and the offset of its spans in the new blob. */
interface Copy {
  readonly source: RepackSource;
  readonly blobOffset: number;
}

/**
 * Returns what takes the place of those users whose data lies in a copy. They must be in the order of their offsets in
 * the old blob.
 */
function movesInto(blob: BlobId, { source, blobOffset: first }: Copy, users: readonly BlobUser[]): Moved[] {
  const moves: Moved[] = [];
  let spanOffset = first;
  let next = 0;
  for (const { start, end } of source.spans) {
    for (let user = users[next]; user !== undefined && user.extent.blobOffset < end; user = users[++next]) {
      const { blobOffset, bytes } = user.extent;
      const isCopied = blobOffset >= start && blobOffset + bytes <= end;
      if (isCopied) {
        moves.push({ user, extents: [{ ...user.extent, blob, blobOffset: spanOffset + blobOffset - start }] });
      }
    }
    spanOffset += end - start;
  }
  return moves;
}

/** The result of copying the used ranges of some blobs into a new one. */
export interface Rewritten {
  /** The length of the extents that were replaced. Shared data counts once for each. */
  readonly extentBytes: number;
  /** The content of the new blob. */
  readonly blobBytes: number;
  /** The space that it takes on the disks. */
  readonly diskBytes: number;
  /** Why a source could not be read. Its extents stay as they are. */
  readonly unreadable: string | undefined;
  /** The sources that could not be read, or are gone. */
  readonly unreadableBlobs: readonly BlobId[];
}

export interface RewriteOptions {
  /** The new blob may use the reserve of the disks. Only a rewrite that frees more than it takes may ask for that. */
  readonly usesReserve?: boolean;
  /**
   * Whether a new blob that uses the reserve is compressed even if its class no longer is, because it could otherwise
   * be larger than the old ones.
   */
  readonly compresses?: boolean;
  /** The sources have all users of their blobs, and the extents that replace those meanwhile are to move too. */
  readonly emptiesSources?: boolean;
}

export class BlobRewriter {
  constructor(private readonly options: RewriterOptions) {}

  /**
   * @param sources together they must fit in a blob
   * @throws OperatingError if the blob cannot be stored; WeakerCopy
   */
  async rewrite(
    sources: readonly RepackSource[],
    storageClass: number,
    options: RewriteOptions = {},
  ): Promise<Rewritten> {
    const { windows } = this.options;
    const content = windows.take();
    try {
      const { copies, ...read } = await this.#readAll(sources, content);
      if (read.blobBytes === 0) return { ...read, extentBytes: 0, diskBytes: 0 };
      const moveAll = async (location: Location): Promise<Rewritten> => {
        for (const { source } of copies) {
          if (!(await mayMoveData(this.options, source.blob, [location.blob]))) throw new WeakerCopy();
        }
        const extentBytes = await this.#moveAll(location.blob, copies, options);
        return { ...read, extentBytes, diskBytes: blobDiskBytes(location, location.bytes) };
      };
      return await this.withNewBlob([content.subarray(0, read.blobBytes)], storageClass, moveAll, options);
    } finally {
      windows.give(content);
    }
  }

  /**
   * A write may split an extent during the copy. If the pieces stayed, the old blob would keep its space beside the new
   * one.
   */
  async #moveAll(blob: BlobId, copies: readonly Copy[], { emptiesSources }: RewriteOptions): Promise<number> {
    const { metadataStore, clock } = this.options;
    let moves = copies.flatMap((copy) => movesInto(blob, copy, copy.source.users));
    let movedBytes = 0;
    for (let pass = 1; ; pass++) {
      const bytes = await this.move(moves);
      movedBytes += bytes;
      const hasMovedAll = bytes === moves.reduce((sum, { user }) => sum + user.extent.bytes, 0);
      if (hasMovedAll || emptiesSources !== true || pass === REPACK_PASSES_MAX) return movedBytes;
      moves = [];
      for (const copy of copies) {
        const { users } = buildRepackSource(
          copy.source.blob,
          await listBlobUsers(metadataStore, copy.source.blob, clock),
        );
        moves = moves.concat(movesInto(blob, copy, users));
      }
    }
  }

  /** Stores a blob, and holds a reference to it while `work` runs. It fails as `rewrite` does. */
  async withNewBlob<T>(
    parts: readonly Buffer[],
    storageClass: number,
    work: (location: Location) => Promise<T>,
    { usesReserve = false, compresses = false }: RewriteOptions = {},
  ): Promise<T> {
    const { metadataStore, writer, epoch, clock, newWriteBackId } = this.options;
    const stored = usesReserve
      ? await writer.gatherIntoReserve(parts, storageClass, compresses)
      : await writer.gather(parts, storageClass);
    const { blob } = stored.location;
    const writeBackId = newWriteBackId();
    try {
      await metadataStore.change((change) => stageBlob(change, writeBackId, epoch, 0, blob));
    } catch (error) {
      await writer.abandon(stored);
      throw error;
    }
    try {
      // A disk that fails before the sync may cost the blob a shard, which must be known before any data moves.
      await metadataStore.index.durable();
      return await work(stored.location);
    } finally {
      await abortWriteBack(metadataStore, writeBackId, clock);
    }
  }

  /**
   * Replaces the extents whose rows have not changed and whose new blobs are safe enough, and returns their length.
   * @param allows is asked in the transaction of each step
   */
  async move(moved: readonly Moved[], allows?: (step: readonly Moved[]) => Promise<boolean>): Promise<number> {
    const { metadataStore, clock } = this.options;
    let bytes = 0;
    for (const step of stepsOf(moved)) {
      bytes += (
        await metadataStore.change(async (change) =>
          (await allows?.(step)) === false ? 0 : this.#replace(change, step),
        )
      ).value;
      await clock.yield();
    }
    return bytes;
  }

  async #readAll(
    sources: readonly RepackSource[],
    content: Buffer,
  ): Promise<{ copies: Copy[] } & Omit<Rewritten, 'extentBytes' | 'diskBytes'>> {
    const copies: Copy[] = [];
    let blobBytes = 0;
    let unreadable: string | undefined;
    const unreadableBlobs: BlobId[] = [];
    for (const source of sources) {
      const isRead = await this.#read(source, content.subarray(blobBytes)).catch((error: unknown) => {
        if (!(error instanceof OperatingError)) throw error;
        unreadable = `blob ${source.blob} cannot be read: ${error.message}`;
      });
      if (isRead !== true) {
        unreadableBlobs.push(source.blob);
        continue;
      }
      copies.push({ source, blobOffset: blobBytes });
      blobBytes += source.bytes;
    }
    return { copies, blobBytes, unreadable, unreadableBlobs };
  }

  /**
   * Joins the spans at the start of `out`. Returns false if the blob is gone. One read is cheaper than many, even with
   * the gaps, but only the spans must be readable.
   */
  async #read({ blob, spans, bytes }: RepackSource, out: Buffer): Promise<boolean> {
    const { metadataStore, storage, pins, windows } = this.options;
    assert(bytes <= out.length, 'the sources must fit in a blob');
    const { start: from } = must(spans[0], 'a source has extents');
    const { end: to } = must(spans.at(-1), 'a source has extents');
    const window = windows.take();
    pins.pin(blob);
    try {
      const location = await findBlobLocation(metadataStore, blob);
      if (location === undefined) return false;
      const data = to - from <= window.length ? window.subarray(0, to - from) : Buffer.allocUnsafeSlow(to - from);
      const read = ({ start, end }: OffsetSpan): Promise<void> =>
        metadataStore.locations.read(storage, location, start, data.subarray(start - from, end - from));
      await read({ start: from, end: to }).catch(async (thrown: unknown) => {
        if (spans.length === 1 || !isErrno(thrown, 'EIO')) throw thrown;
        for (const span of spans) await read(span);
      });
      let at = 0;
      for (const { start, end } of spans) at += data.copy(out, at, start - from, end - from);
      return true;
    } finally {
      pins.unpin(blob);
      windows.give(window);
    }
  }

  /** Returns the length of the extents that it has replaced. */
  async #replace(change: MetadataTransaction, step: readonly Moved[]): Promise<number> {
    exemptFromLocks(change, 'layout');
    let bytes = 0;
    for (const { user, extents } of step) {
      const { key, value, ino, extent } = user;
      if ((await change.get(key))?.equals(value) !== true) continue;
      const content = parseExtentKey(key);
      const targets = extents.map(({ blob }) => blob);
      if (!(await this.options.kept.leave(change, content, extent, targets))) continue;
      for (const part of extents) putExtentRow(change, content, part);
      change.onCommit(() => {
        const active = this.options.activeInodes.get(ino);
        if (active !== undefined) active.contentVersion++;
      });
      bytes += extent.bytes;
    }
    return bytes;
  }
}

function* stepsOf(moved: readonly Moved[]): Generator<readonly Moved[]> {
  let first = 0;
  let rows = 0;
  for (const [at, { extents }] of moved.entries()) {
    rows += extents.length;
    if (rows < CHANGE_STEP_ROWS && at < moved.length - 1) continue;
    yield moved.slice(first, at + 1);
    first = at + 1;
    rows = 0;
  }
}

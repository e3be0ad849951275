/**
 * Serves open files whose unsaved writes are in another process, as those of a mount on a node of a cluster are. That
 * process sends them in batches, and may read and write large blobs by itself.
 */
import type { Clock, Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';
import type { BlobSource, RemoteContent } from '../../../data/storage/api/direct.js';
import type { ByteRange, Storage, StoredBlob } from '../../../data/storage/api/storage.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import { sliceExtent, type Extent } from '../../../metadata/index/schema/extent-row.js';
import { extentRange } from '../../../metadata/index/schema/tables.js';
import type { Activity } from '../api/activity.js';
import { laterThan } from '../api/file-times.js';
import type { FileCaller, Ino, OpenHandle } from '../api/namespace.js';
import type { BlobWriter } from '../content/blob-writer.js';
import { extentOfRow } from '../content/content.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import { FILE_BYTES_MAX, LOCATED_BYTES_MIN } from '../limits.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { WriteCost } from '../write/admission.js';
import { RoomGrant } from '../write/grant.js';
import type { WriteBack, BatchRange } from '../write/write-back.js';
import type { Files } from './files.js';
import type { LockedFiles } from './locked-files.js';

/** A batch of writes that is dated further from our clock gets our time, so that a wrong clock misdates no file. */
const BATCH_SKEW_SECONDS = 30;
/** A read of 1 MiB touches no more large extents. */
const LOCATED_EXTENTS_MAX = 10;

/** Writes to one file that are committed together. A later range replaces an earlier one. */
export interface WriteBatch {
  /** The file is first truncated to zero bytes. */
  readonly empties: boolean;
  /** The ranges go to the end of the file, whatever their offsets are. */
  readonly appends: boolean;
  /** The time of the last write, which the other process already shows as the file's mtime and ctime. */
  readonly time?: Time | undefined;
  readonly ranges: readonly BatchRange[];
  /** The other process has accepted the writes under a grant, so no lack of room refuses them (I22). */
  readonly isAccepted?: boolean | undefined;
  /** The granted room that the other process has not used, and gives back. */
  readonly returnedBytes?: number | undefined;
}

/** Bytes of a file that lie in a blob, from `offset` on. */
export interface LocatedBytes {
  readonly source: BlobSource;
  readonly offset: number;
  readonly bytes: number;
}

export interface RemoteFilesOptions {
  readonly metadataStore: MetadataStore;
  readonly storage: Storage;
  readonly clock: Clock;
  readonly writer: BlobWriter;
  readonly writeBack: WriteBack;
  readonly files: Files;
  readonly lockedFiles: LockedFiles;
  readonly activity: Pick<Activity, 'during'>;
  /** @throws OperatingError EROFS */
  readonly checkWritable: () => void;
}

export class RemoteFiles {
  constructor(private readonly options: RemoteFilesOptions) {}

  /** Opens a file that an earlier leader had open for writing. No lock and no lack of room refuses that. */
  async reopen(ino: Ino, flags: number, isUnnamed: boolean): Promise<OpenHandle> {
    return this.options.files.reopen(ino, flags, isUnnamed);
  }

  /** Returns an empty grant for a file. The caller must end it when it has closed the file. */
  newGrant(ino: Ino, handle: OpenHandle): RoomGrant {
    return new RoomGrant(this.options, this.options.files.active(ino, handle));
  }

  /**
   * Has the other process write a blob for a batch. The caller must pass the result to `abandon` in the end.
   * @returns undefined if the bytes must be sent instead
   */
  async storeFrom(ino: Ino, handle: OpenHandle, content: RemoteContent): Promise<StoredBlob | undefined> {
    const { files, writeBack, writer, storage, activity, checkWritable } = this.options;
    checkWritable();
    const storageClass = inodeStorageClass(files.active(ino, handle).row);
    if (content.length > storage.blobBytesMax || !writeBack.poolRoom.has(content.length, storageClass)) {
      return undefined;
    }
    return activity.during(() => writer.storeFrom(content, storageClass));
  }

  /** Frees a result of `storeFrom`, unless a file has it. */
  async abandon(stored: StoredBlob): Promise<void> {
    const { metadataStore, writer } = this.options;
    if (metadataStore.locations.expected(stored.location.blob) !== undefined) await writer.abandon(stored);
  }

  /**
   * Commits a batch, or nothing of it. Nothing else may change the file's content meanwhile.
   * @throws OperatingError EFBIG, ENOSPC, EDQUOT, EPERM, EROFS, EIO
   */
  async write(ino: Ino, handle: OpenHandle, batch: WriteBatch, caller: FileCaller, grant?: RoomGrant): Promise<void> {
    const { files, writeBack, activity, checkWritable } = this.options;
    checkWritable();
    const active = files.active(ino, handle);
    const { admission } = writeBack;
    const fill = (cost: WriteCost): void => {
      this.#fill(active, batch, caller);
      if (active.current !== undefined) admission.charge(active, active.current, cost);
    };
    const totalBytes = batch.ranges.reduce((sum, { bytes }) => sum + bytes, 0);
    grant?.subtract(batch.returnedBytes ?? 0);
    if (batch.isAccepted === true || totalBytes === 0) {
      fill({ holeBytes: totalBytes, preallocatedBytes: 0 });
      grant?.subtract(totalBytes);
    } else {
      await admission.admit(active, () => placeRanges(active, batch), caller.writesMapping === true, fill);
    }
    await activity.during(() => this.commit(ino));
  }

  /** Commits what other calls have left in the file's write buffer. @throws the error of a failed commit */
  async commit(ino: Ino): Promise<void> {
    await this.options.files.commitInode(ino);
  }

  /** Puts the whole batch into one write buffer, without a pause in which that could be committed. */
  #fill(active: ActiveInode, batch: WriteBatch, caller: FileCaller): void {
    const { files, writeBack, lockedFiles } = this.options;
    const { empties, appends, time, ranges } = batch;
    lockedFiles.checkBatch(active, appends && !empties);
    if (placeRanges(active, batch).some(({ end }) => end > FILE_BYTES_MAX)) {
      refuse('EFBIG', `the file would be larger than ${FILE_BYTES_MAX} bytes`);
    }
    if (empties) files.empty(active, caller);
    for (const range of ranges) writeBack.put(active, appends ? active.size : range.offset, range, caller);
    if (time !== undefined) this.#date(active, laterThan(active.row.ctime, time));
  }

  /** Keeps the times that programs have seen. git, for one, records them before it closes a file. */
  #date(active: ActiveInode, time: Time): void {
    const { writeBack, clock } = this.options;
    if (Math.abs(time.seconds - clock.now().seconds) > BATCH_SKEW_SECONDS) return;
    const { times } = writeBack.open(active);
    times.mtime = time;
    times.ctime = time;
  }

  /**
   * Says where a range of a file is stored, up to the end of the file. Nothing is pinned: a reader that finds a blob
   * gone, or damaged, must ask for the bytes instead.
   * @returns undefined unless large extents cover the range, and another process can read them
   */
  async locate(ino: Ino, handle: OpenHandle, offset: number, bytes: number): Promise<LocatedBytes[] | undefined> {
    const { metadataStore, files, storage } = this.options;
    const active = files.active(ino, handle);
    if (Math.min(bytes, active.size - offset) < LOCATED_BYTES_MIN) return undefined;
    const extents = await metadataStore.exclusively(() => this.#largeExtents(active, offset, offset + bytes));
    if (extents === undefined) return undefined;
    const located: LocatedBytes[] = [];
    for (const extent of extents) {
      const source = await metadataStore.locations
        .sourceOf(extent.blob, extent.bytes, storage)
        .catch(ignoreOptionalStep);
      if (source === undefined) return undefined;
      located.push({ source, offset: extent.blobOffset, bytes: extent.bytes });
    }
    return located;
  }

  async #largeExtents(active: ActiveInode, start: number, limit: number): Promise<BlobExtent[] | undefined> {
    const { index } = this.options.metadataStore;
    const { ino, generation, size } = active.row;
    const end = Math.min(limit, size);
    if (active.top !== undefined || start >= end) return undefined;
    const before = start === 0 ? [] : await index.scan(extentRange(ino, generation, 0, start, 1, true));
    const within = await index.scan(extentRange(ino, generation, start, end, LOCATED_EXTENTS_MAX));
    const extents: BlobExtent[] = [];
    let at = start;
    for (const whole of [...before, ...within].map(extentOfRow)) {
      const stop = Math.min(whole.offset + whole.bytes, end);
      if (stop <= at) continue;
      if (whole.offset > at || whole.bytes < LOCATED_BYTES_MIN) return undefined;
      const extent = sliceExtent(whole, at, stop);
      if (extent.kind !== 'blob') return undefined;
      extents.push(extent);
      at = stop;
    }
    return at === end ? extents : undefined;
  }
}

/** Returns the ranges of the file that a batch would write now. */
function placeRanges(active: ActiveInode, { empties, appends, ranges }: WriteBatch): ByteRange[] {
  if (!appends) return ranges.map(({ offset, bytes }) => ({ start: offset, end: offset + bytes }));
  const start = empties ? 0 : active.size;
  return [{ start, end: ranges.reduce((end, { bytes }) => end + bytes, start) }];
}

type BlobExtent = Extent & { readonly kind: 'blob' };

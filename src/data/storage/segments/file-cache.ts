/**
 * Caches handles on one disk's segment files, for reading and freeing. The most recently used files stay open
 * (descriptor-budget.ts). A handle in use is never closed; if it has been evicted, its last user closes it.
 */
import { LRUCache } from 'lru-cache';
import { must } from '../../../base/assert.js';
import { asOperatingError, crashOnBug } from '../../../base/errors.js';
import type { SegmentId } from '../../../base/data/ids.js';
import type { Disk, DiskFile } from '../../disk/device/disk.js';
import { segmentPath } from '../format/segment-format.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/** A file that stays open until `release` is called. It must be called exactly once. */
export interface HeldFile {
  readonly file: DiskFile;
  release(): void;
}

interface Entry {
  opening: Promise<DiskFile>;
  file: DiskFile | undefined;
  users: number;
  dropped: boolean;
}

/** Errors are ignored, because closing a read handle loses nothing. */
function closeQuietly(file: DiskFile | undefined): void {
  file?.close().catch(ignoreInCleanup);
}

async function openFile(disk: Disk, path: string): Promise<DiskFile> {
  try {
    return await disk.open(path, { write: true });
  } catch (thrown) {
    // Reads must still work on a file system that has become read-only.
    const { code } = asOperatingError(thrown);
    if (code !== 'EROFS' && code !== 'EACCES') throw thrown;
    return disk.open(path);
  }
}

export class FileCache {
  readonly disk: Disk;
  readonly #entries: LRUCache<SegmentId, Entry>;

  constructor(disk: Disk, filesMax: number) {
    this.disk = disk;
    this.#entries = new LRUCache({
      max: filesMax,
      dispose: (entry) => {
        entry.dropped = true;
        if (entry.users === 0) closeQuietly(entry.file);
      },
    });
  }

  /**
   * Returns a handle, synchronously if the file is already open.
   * @throws OperatingError ENOENT if the disk has no such segment
   */
  acquire(segment: SegmentId): HeldFile | Promise<HeldFile> {
    const held = this.opened(segment);
    if (held !== undefined) return held;
    const entry = this.#entries.get(segment) ?? this.#open(segment);
    entry.users++;
    return this.#wait(entry);
  }

  /** Returns a handle only if the file is already open. */
  opened(segment: SegmentId): HeldFile | undefined {
    const entry = this.#entries.get(segment);
    if (entry?.file === undefined) return undefined;
    entry.users++;
    return this.#hold(entry);
  }

  #open(segment: SegmentId): Entry {
    const entry: Entry = {
      opening: openFile(this.disk, segmentPath(segment)),
      file: undefined,
      users: 0,
      dropped: false,
    };
    this.#entries.set(segment, entry);
    entry.opening.then(
      (file) => {
        entry.file = file;
      },
      (thrown: unknown) => {
        crashOnBug(thrown);
        if (this.#entries.peek(segment) === entry) this.#entries.delete(segment);
      },
    );
    return entry;
  }

  async #wait(entry: Entry): Promise<HeldFile> {
    try {
      await entry.opening;
    } catch (error) {
      entry.users--;
      throw error;
    }
    return this.#hold(entry);
  }

  #hold(entry: Entry): HeldFile {
    return {
      file: must(entry.file, 'opened'),
      release: () => {
        entry.users--;
        if (entry.dropped && entry.users === 0) closeQuietly(entry.file);
      },
    };
  }

  /** Evicts a segment that is about to be deleted. */
  forget(segment: SegmentId): void {
    this.#entries.delete(segment);
  }

  /** Evicts all segments that are not `listed`. If one exists after all, the next use opens it again. */
  closeOthers(listed: ReadonlySet<SegmentId>): void {
    for (const segment of [...this.#entries.keys()]) {
      if (!listed.has(segment)) this.#entries.delete(segment);
    }
  }

  /** Closes everything as soon as it is not in use. */
  drop(): void {
    this.#entries.clear();
  }
}

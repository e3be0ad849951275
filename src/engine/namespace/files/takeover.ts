/**
 * Restores the namespace's state when this daemon takes over the mount of an earlier one: open files with their
 * handles, ghosts, and changes that the kernel believes to be saved.
 *
 * Those changes were only in the earlier daemon's memory. The kernel usually still caches the pages, so they are
 * fetched from it and written again before any request is served. If a page is gone, through memory pressure or direct
 * I/O, the file loses all its uncommitted changes and its handles get an error.
 */
import type { SlotTable } from '../../../base/data/slot-table.js';
import { crashOnBug, OperatingError } from '../../../base/errors.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { Files, TakenOverFile } from './files.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { FileCaller, Ino, OpenHandle } from '../api/namespace.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { setState, type UnsavedFile } from '../inodes/unsaved-records.js';
import type { WriteBack } from '../write/write-back.js';

/** Yields a range of a file from the kernel's cache, in order. It ends early at the first page that is not cached. */
export type CachedContent = (ino: Ino, start: number, end: number) => AsyncIterable<Uint8Array>;

/** The state that an earlier daemon left for the same mount. */
export interface TakenOverState {
  readonly files: readonly TakenOverFile[];
  /** The highest handle that it issued. */
  readonly lastHandle: OpenHandle;
  /** The files with changes that it had not saved. */
  readonly unsaved: readonly UnsavedFile[];
  /** Removed inodes that the kernel still uses without an open handle, such as a working directory or a FIFO. */
  readonly ghosts: readonly InodeRow[];
}

/** The tables in which the previous process recorded what it had not saved; see `UnsavedFiles`. */
interface Notes {
  readonly unsaved?: SlotTable;
  readonly written?: SlotTable;
}

interface Dependencies {
  readonly metadataStore: MetadataStore;
  readonly activeInodes: ActiveInodes;
  readonly files: Files;
  readonly writeBack: WriteBack;
}

/**
 * The caller for writes that restore data. It makes the namespace set the times of restored data, because the kernel
 * does not send them again.
 */
const OURSELVES: FileCaller = { uid: 0, gid: 0, pid: 0 };

export class NamespaceTakeover {
  readonly #notes: Notes;
  readonly #dependencies: Dependencies;
  readonly #restorable: { readonly file: UnsavedFile; readonly active: ActiveInode }[] = [];

  /** @param notes the tables in which the earlier daemon recorded its unsaved changes */
  constructor(notes: Notes, dependencies: Dependencies) {
    this.#notes = notes;
    this.#dependencies = dependencies;
  }

  async take({ ghosts, files, lastHandle, unsaved }: TakenOverState): Promise<void> {
    this.#dependencies.activeInodes.inherit(ghosts);
    await this.#dependencies.files.inherit(files, lastHandle);
    const restoring = new Set(unsaved.filter(({ state }) => state === 'restoring').map(({ ino }) => ino));
    for (const file of unsaved) {
      const active = this.#dependencies.activeInodes.get(file.ino);
      if (file.state === 'fsync-error') {
        if (active !== undefined) this.#dependencies.writeBack.restoreFsyncError(active, file.end > 0);
        this.#notes.unsaved?.remove(file.place);
      } else if (file.state === 'dirty' && restoring.has(file.ino)) {
        this.#notes.unsaved?.remove(file.place);
      } else if (file.state !== 'stale-size' && file.known && active !== undefined) {
        this.#restorable.push({ file, active });
      } else {
        await this.#lose(file, active);
      }
    }
  }

  async #lose(file: UnsavedFile, active: ActiveInode | undefined): Promise<void> {
    const row = await this.#dependencies.metadataStore.inode(file.ino);
    if (row !== undefined) this.#dependencies.writeBack.lose(file, row, active);
    this.#forget(file);
  }

  /**
   * Drops a write up to `end` that the earlier daemon accepted and that cannot be repeated. The file's other unsaved
   * changes go with it.
   */
  loseWrite(ino: Ino, end: number): void {
    const active = this.#dependencies.activeInodes.get(ino);
    if (active !== undefined) {
      this.#dependencies.writeBack.lose({ cutOffset: Infinity, end, state: 'dirty' }, active.row, active);
    }
  }

  /** Removes the earlier daemon's records. This daemon has made its own where they still matter. */
  #forget({ place, written, dates }: UnsavedFile): void {
    this.#notes.unsaved?.remove(place);
    for (const range of written) this.#notes.written?.remove(range.place);
    for (const date of dates) this.#notes.written?.remove(date.place);
  }

  /**
   * Writes the unsaved data again. It must be called before any request is served. Returns the files that were restored
   * completely.
   */
  async restore(cached: CachedContent): Promise<Ino[]> {
    const restored: Ino[] = [];
    for (const { file, active } of this.#restorable.splice(0)) {
      try {
        active.restoring = true;
        await this.#write(file, active, cached);
        this.#forget(file);
        restored.push(file.ino);
      } catch (thrown) {
        crashOnBug(thrown);
        await this.#lose(file, active);
      } finally {
        active.restoring = false;
      }
    }
    return restored;
  }

  /** @throws OperatingError if a page is missing or cannot be written */
  async #write(file: UnsavedFile, active: ActiveInode, cached: CachedContent): Promise<void> {
    const { ino, cutOffset, end, written, dates } = file;
    const { files, writeBack } = this.#dependencies;
    if (this.#notes.unsaved !== undefined) setState(this.#notes.unsaved, file, 'restoring');
    if (cutOffset < active.size) await files.truncate(ino, cutOffset, OURSELVES, undefined);
    for (const range of written) {
      const to = Math.min(range.end, end);
      let at = range.start;
      for await (const data of cached(ino, at, to)) {
        await writeBack.write(active, at, data, OURSELVES);
        at += data.length;
      }
      if (at < to) throw new OperatingError('EIO', 'the kernel no longer caches the data');
    }
    if (active.size < end) await files.truncate(ino, end, OURSELVES, undefined);
    const [date] = dates;
    if (date !== undefined) writeBack.redate(active, date.mtime);
  }
}

/**
 * Restores the namespace's state when this daemon takes over the mount of an earlier one: open files with their
 * handles, ghosts, and changes that the kernel believes to be saved.
 *
 * Those changes were only in the earlier daemon's memory. They are written again before any request is served: small
 * ones from the write journal, and whole pages of large ones from the kernel's cache. If such a page is gone, through
 * memory pressure or direct I/O, the file loses all its uncommitted changes and its handles get an error.
 */
import type { Clock } from '../../../base/async/clock.js';
import type { SlotTable } from '../../../base/data/slot-table.js';
import { RangeMap } from '../../../base/data/range-map.js';
import { crashOnBug, OperatingError } from '../../../base/errors.js';
import type { ByteRange } from '../../../data/storage/api/storage.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { Files, TakenOverFile } from './files.js';
import type { FileCaller, Ino, OpenHandle } from '../api/namespace.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { setState, type UnsavedFile } from '../inodes/unsaved-records.js';
import { CACHED_PAGE_BYTES, type JournaledContent, type WriteJournalRing } from '../inodes/write-journal.js';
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
  readonly journal?: WriteJournalRing;
}

interface Dependencies {
  readonly activeInodes: ActiveInodes;
  readonly files: Files;
  readonly clock: Pick<Clock, 'now'>;
  readonly writeBack: WriteBack;
}

/** The caller for writes that restore data. */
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
      if (file.state === 'dirty' && restoring.has(file.ino)) this.#notes.unsaved?.remove(file.place);
      else if (file.known && active !== undefined) this.#restorable.push({ file, active });
      else this.#lose(file);
    }
  }

  #lose(file: UnsavedFile): void {
    this.loseWrite(file.ino);
    this.#forget(file);
  }

  /** Drops the unsaved changes of a file, because a write that the earlier daemon accepted cannot be repeated. */
  loseWrite(ino: Ino): void {
    const active = this.#dependencies.activeInodes.get(ino);
    if (active !== undefined) this.#dependencies.writeBack.lose(active);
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
    const { journal } = this.#notes;
    const journaled = journal?.inherit();
    const restored: Ino[] = [];
    for (const { file, active } of this.#restorable.splice(0)) {
      try {
        active.restoring = true;
        await this.#write(file, active, journaled?.get(file.ino) ?? new RangeMap(), cached);
        if (active.top !== undefined) journal?.keepFor(active, active.top);
        this.#forget(file);
        restored.push(file.ino);
      } catch (thrown) {
        crashOnBug(thrown);
        this.#lose(file);
      } finally {
        active.restoring = false;
      }
    }
    journal?.endInheritance();
    return restored;
  }

  /** @throws OperatingError if a page is missing or cannot be written */
  async #write(
    file: UnsavedFile,
    active: ActiveInode,
    journaled: JournaledContent,
    cached: CachedContent,
  ): Promise<void> {
    const { ino, cutOffset, end, written, dates } = file;
    const { files, writeBack, clock } = this.#dependencies;
    if (this.#notes.unsaved !== undefined) setState(this.#notes.unsaved, file, 'restoring');
    if (cutOffset < active.size) await files.truncate(ino, cutOffset, OURSELVES, undefined);
    for (const range of written) {
      const kept = { start: range.start, end: Math.min(range.end, end) };
      const cachedPages = (start: number, stop: number): AsyncIterable<Uint8Array> => cached(ino, start, stop);
      let at = kept.start;
      for await (const data of readWritten(kept, journaled, cachedPages)) {
        await writeBack.restore(active, at, data, OURSELVES);
        at += data.length;
      }
    }
    if (active.size < end) await files.truncate(ino, end, OURSELVES, undefined);
    const [date] = dates;
    if (date !== undefined) writeBack.date(active, { mtime: date.mtime, ctime: clock.now() });
  }
}

/**
 * Yields the bytes of a written range, in order.
 * @throws OperatingError EIO if some are neither in the journal nor in the kernel's cache
 */
async function* readWritten(
  range: ByteRange,
  journaled: JournaledContent,
  cachedPages: (start: number, end: number) => AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  async function* readCached(start: number, end: number): AsyncGenerator<Uint8Array> {
    if (start >= end) return;
    const pagesStart = start - (start % CACHED_PAGE_BYTES);
    const pagesEnd = Math.ceil(end / CACHED_PAGE_BYTES) * CACHED_PAGE_BYTES;
    // A later write to a part of a page may have found it dropped, and have left a page with nothing else in it.
    const hasSplitPage = journaled.within(pagesStart, pagesEnd).some(({ value }) => value !== undefined);
    let at = start;
    for await (const data of hasSplitPage ? [] : cachedPages(start, end)) {
      yield data;
      at += data.length;
    }
    if (at < end) throw new OperatingError('EIO', 'the kernel no longer caches the data');
  }

  let at = range.start;
  if (at >= range.end) return;
  for (const { start, end, value } of journaled.within(range.start, range.end)) {
    if (value === undefined) continue;
    yield* readCached(at, start);
    yield value.data.subarray(start - value.offset, end - value.offset);
    at = end;
  }
  yield* readCached(at, range.end);
}

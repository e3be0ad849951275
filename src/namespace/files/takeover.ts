/**
 * What the kernel goes on with that an earlier process served: open files by their handles, inodes that are gone and held on to, and changes that the kernel believes to be saved.
 *
 * These were in that process's memory alone. But the kernel mostly has the pages still cached from which it wrote them, so they are asked for and written once more, before anybody is served.
 * A file of which a page is gone (memory was short, or it was written past the cache) loses all that was not committed, and who has it open is told so.
 */
import type { SlotTable } from '../../base/data/slot-table.js';
import { crashOnBug, OperatingError } from '../../base/errors.js';
import type { InodeRow } from '../../index/schema/inode-row.js';
import type { Files, TakenOverFile } from './files.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { Caller, Ino, Handle } from '../api/namespace.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { noteRestoring, type UnsavedFile } from '../inodes/unsaved.js';
import type { WriteBack } from '../write/write-back.js';

/** Bytes of a file as the kernel has them cached, in order; ends early where one is not. */
export type CachedContent = (ino: Ino, start: number, end: number) => AsyncIterable<Uint8Array>;

/** What the kernel goes on with that an earlier process served: its mount is taken over. */
export interface TakenOverState {
  readonly files: readonly TakenOverFile[];
  /** The last handle that it was given. */
  readonly lastHandle: Handle;
  /** What that process had not saved. */
  readonly unsaved: readonly UnsavedFile[];
  /** Inodes that are gone, and that somebody still holds on to without having them open (a working directory, a pipe). */
  readonly ghosts: readonly InodeRow[];
}

/** The tables in which the previous process recorded what it had not saved; see `Unsaved`. */
interface Notes {
  readonly unsaved?: SlotTable;
  readonly written?: SlotTable;
}

interface Parts {
  readonly metadataStore: MetadataStore;
  readonly activeInodes: ActiveInodes;
  readonly files: Files;
  readonly writeBack: WriteBack;
}

/** Dates what it writes, where nobody had: the kernel does not tell the times again. */
const OURSELVES: Caller = { uid: 0, gid: 0, pid: 0 };

export class NamespaceTakeover {
  readonly #notes: Notes;
  readonly #parts: Parts;
  readonly #restorable: { readonly file: UnsavedFile; readonly active: ActiveInode }[] = [];

  /** @param notes where the earlier process noted what it had not saved */
  constructor(notes: Notes, parts: Parts) {
    this.#notes = notes;
    this.#parts = parts;
  }

  async take({ ghosts, files, lastHandle, unsaved }: TakenOverState): Promise<void> {
    this.#parts.activeInodes.inherit(ghosts);
    await this.#parts.files.inherit(files, lastHandle);
    const restoring = new Set(unsaved.filter((file) => file.restoring).map(({ ino }) => ino));
    for (const file of unsaved) {
      const active = this.#parts.activeInodes.get(file.ino);
      if (file.owed) {
        if (active !== undefined) this.#parts.writeBack.owe(active, file.end > 0);
        this.#notes.unsaved?.remove(file.place);
      } else if (!file.told && !file.restoring && restoring.has(file.ino)) this.#notes.unsaved?.remove(file.place);
      else if (!file.told && file.known && active !== undefined) this.#restorable.push({ file, active });
      else await this.#lose(file, active);
    }
  }

  async #lose(file: UnsavedFile, active: ActiveInode | undefined): Promise<void> {
    const row = await this.#parts.metadataStore.inode(file.ino);
    if (row !== undefined) this.#parts.writeBack.lose(file, row, active);
    this.#forget(file);
  }

  /** A write that the earlier process had taken is not done again, up to `end`: what else is not saved of that file is lost with it. */
  loseWrite(ino: Ino, end: number): void {
    const active = this.#parts.activeInodes.get(ino);
    if (active !== undefined) this.#parts.writeBack.lose({ cutOffset: Infinity, end, told: false }, active.row, active);
  }

  /** It is noted anew by now, where it still matters. */
  #forget({ place, written, dates }: UnsavedFile): void {
    this.#notes.unsaved?.remove(place);
    for (const range of written) this.#notes.written?.remove(range.place);
    for (const date of dates) this.#notes.written?.remove(date.place);
  }

  /** To be called before anybody is served. Resolves with the files that are as if nothing had happened. */
  async restore(cached: CachedContent): Promise<Ino[]> {
    const restored: Ino[] = [];
    for (const { file, active } of this.#restorable.splice(0))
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
    return restored;
  }

  /** @throws OperatingError it is not all there, or cannot be written */
  async #write(file: UnsavedFile, active: ActiveInode, cached: CachedContent): Promise<void> {
    const { ino, cutOffset, end, written, dates } = file;
    const { files, writeBack } = this.#parts;
    if (this.#notes.unsaved !== undefined) noteRestoring(this.#notes.unsaved, file);
    if (cutOffset < active.size) await files.truncate(ino, cutOffset, OURSELVES, undefined);
    for (const range of written) {
      const to = Math.min(range.end, end);
      let at = range.start;
      for await (const data of cached(ino, at, to)) {
        await writeBack.write(active, at, data, OURSELVES);
        at += data.length;
      }
      if (at < to) throw new OperatingError('EIO', 'the kernel has not kept it');
    }
    if (active.size < end) await files.truncate(ino, end, OURSELVES, undefined);
    const [date] = dates;
    if (date !== undefined) writeBack.redate(active, date.mtime);
  }
}

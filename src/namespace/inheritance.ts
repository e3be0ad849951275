/**
 * What the kernel goes on with that an earlier process served: open files by their handles, inodes that are gone and held on to, and changes that the kernel believes to be saved.
 *
 * These were in that process's memory alone. But the kernel mostly has the pages still cached from which it wrote them, so they are asked for and written once more, before anybody is served.
 * A file of which a page is gone (memory was short, or it was written past the cache) loses all that was not committed, and who has it open is told so.
 */
import { crashOnBug, OperatingError } from '../base/errors.js';
import type { Files } from './files.js';
import type { Ledger } from './ledger.js';
import type { Caller, Ino } from './namespace.js';
import type { Node } from './node.js';
import type { Nodes } from './nodes.js';
import type { Inherited, NamespaceOptions } from './options.js';
import { noteRestoring, type UnsavedFile } from './unsaved.js';
import type { Uploads } from './uploads.js';

/** Bytes of a file as the kernel has them cached, in order; ends early where one is not. */
export type CachedContent = (ino: Ino, start: number, end: number) => AsyncIterable<Uint8Array>;

interface Parts {
  readonly ledger: Ledger;
  readonly nodes: Nodes;
  readonly files: Files;
  readonly uploads: Uploads;
}

/** Dates what it writes, where nobody had: the kernel does not tell the times again. */
const OURSELVES: Caller = { uid: 0, gid: 0, pid: 0 };

export class Inheritance {
  readonly #notes: Pick<NamespaceOptions, 'unsaved' | 'written'>;
  readonly #parts: Parts;
  readonly #restorable: { readonly file: UnsavedFile; readonly node: Node }[] = [];

  /** @param notes where the earlier process noted what it had not saved */
  constructor(notes: Pick<NamespaceOptions, 'unsaved' | 'written'>, parts: Parts) {
    this.#notes = notes;
    this.#parts = parts;
  }

  async take({ ghosts, files, lastHandle, unsaved }: Inherited): Promise<void> {
    this.#parts.nodes.inherit(ghosts);
    await this.#parts.files.inherit(files, lastHandle);
    const restoring = new Set(unsaved.filter((file) => file.restoring).map(({ ino }) => ino));
    for (const file of unsaved) {
      const node = this.#parts.nodes.get(file.ino);
      if (file.owed) {
        if (node !== undefined) this.#parts.uploads.owe(node, file.end > 0);
        this.#notes.unsaved?.remove(file.place);
      } else if (!file.told && !file.restoring && restoring.has(file.ino)) this.#notes.unsaved?.remove(file.place);
      else if (!file.told && file.known && node !== undefined) this.#restorable.push({ file, node });
      else await this.#lose(file, node);
    }
  }

  async #lose(file: UnsavedFile, node: Node | undefined): Promise<void> {
    const row = await this.#parts.ledger.inode(file.ino);
    if (row !== undefined) this.#parts.uploads.lose(file, row, node);
    this.#forget(file);
  }

  /** A write that the earlier process had taken is not done again, up to `end`: what else is not saved of that file is lost with it. */
  loseWrite(ino: Ino, end: number): void {
    const node = this.#parts.nodes.get(ino);
    if (node !== undefined) this.#parts.uploads.lose({ cutOffset: Infinity, end, told: false }, node.row, node);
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
    for (const { file, node } of this.#restorable.splice(0))
      try {
        node.restoring = true;
        await this.#write(file, node, cached);
        this.#forget(file);
        restored.push(file.ino);
      } catch (thrown) {
        crashOnBug(thrown);
        await this.#lose(file, node);
      } finally {
        node.restoring = false;
      }
    return restored;
  }

  /** @throws OperatingError it is not all there, or cannot be written */
  async #write(file: UnsavedFile, node: Node, cached: CachedContent): Promise<void> {
    const { ino, cutOffset, end, written, dates } = file;
    const { files, uploads } = this.#parts;
    if (this.#notes.unsaved !== undefined) noteRestoring(this.#notes.unsaved, file);
    if (cutOffset < node.size) await files.truncate(ino, cutOffset, OURSELVES, undefined);
    for (const range of written) {
      const to = Math.min(range.end, end);
      let at = range.start;
      for await (const data of cached(ino, at, to)) {
        await uploads.write(node, at, data, OURSELVES);
        at += data.length;
      }
      if (at < to) throw new OperatingError('EIO', 'the kernel has not kept it');
    }
    if (node.size < end) await files.truncate(ino, end, OURSELVES, undefined);
    const [date] = dates;
    if (date !== undefined) uploads.redate(node, date.mtime);
  }
}

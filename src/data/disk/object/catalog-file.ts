/**
 * An open file that the catalog names: a superblock, a lineage file, an index backup or a copy of a damaged record.
 * Writes go to new parts, and become visible to other handles together, at `sync`, `close` or a rename. A handle reads
 * the file as it was when it was opened, with its own writes. A file has one writer at a time.
 */
import { Buffer } from 'node:buffer';
import type { Random } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { newUuid, type Uuid } from '../../../base/data/ids.js';
import { MiB, KiB } from '../../../base/limits.js';
import { catalogPartKey, listExtentRuns, type CatalogExtent, type CatalogFileEntry } from './catalog-format.js';
import type { Catalog } from './catalog.js';
import { ObjectFile, type Opening } from './object-file.js';

/** A large file on a store is split into objects of this size, and its writer holds one of them in memory. */
export const STORE_PART_BYTES = 4 * MiB;
/**
 * A piece of a superblock or lineage file up to this size is kept in the store's catalog, so that reading it needs no
 * request.
 */
const STORE_INLINE_BYTES_MAX = 64 * KiB;

/** Consecutive writes that are not an extent yet. */
interface Draft {
  readonly offset: number;
  readonly run: Uuid;
  /** The bytes that are stored, in full parts. */
  storedBytes: number;
  /** What follows them: less than a part. */
  pieces: Buffer[];
  bytes: number;
}

export class CatalogFile extends ObjectFile {
  readonly #catalog: Catalog;
  readonly #random: Random;
  readonly #id: Uuid;
  /** Orders the calls that use the draft. Callers await each before the next. */
  readonly #mutex = new Mutex();
  #extents: CatalogExtent[];
  #draft: Draft | undefined;
  #changed = false;

  constructor(opening: Opening, catalog: Catalog, random: Random, { id, extents }: CatalogFileEntry) {
    super(opening);
    this.#catalog = catalog;
    this.#random = random;
    this.#id = id;
    this.#extents = extents;
    catalog.users.add(this);
  }

  runs(): string[] {
    return [...listExtentRuns(this.#extents), ...(this.#draft ? [this.#draft.run] : [])];
  }

  async write(offset: number, buffers: readonly Uint8Array[]): Promise<void> {
    this.checkWritable();
    await this.#exclusively(async () => {
      if (this.#draft !== undefined && this.#draft.offset + this.#draft.bytes !== offset) await this.#finishDraft();
      this.#draft ??= { offset, run: newUuid(this.#random), storedBytes: 0, pieces: [], bytes: 0 };
      const draft = this.#draft;
      this.#changed = true;
      for (const buffer of buffers) {
        for (let at = 0; at < buffer.length;) {
          const piece = Buffer.from(buffer.subarray(at, at + draft.storedBytes + STORE_PART_BYTES - draft.bytes));
          draft.pieces.push(piece);
          draft.bytes += piece.length;
          at += piece.length;
          if (draft.bytes - draft.storedBytes === STORE_PART_BYTES) await this.#storePart(draft);
        }
      }
    });
  }

  async read(offset: number, bytes: number): Promise<Buffer> {
    const end = Math.min(offset + bytes, await this.size());
    if (this.#draft !== undefined) await this.#exclusively(() => this.#finishDraft());
    const out = Buffer.alloc(Math.max(0, end - offset));
    for (const extent of this.#extents) {
      const to = Math.min(end, extent.offset + extent.bytes);
      for (let at = Math.max(offset, extent.offset); at < to;) {
        at += (await this.#piece(extent, at - extent.offset, to - at)).copy(out, at - offset);
      }
    }
    return out;
  }

  /** Reads from `within` an extent: at least one byte, and at most `bytes`. */
  async #piece(extent: CatalogExtent, within: number, bytes: number): Promise<Buffer> {
    let piece: Buffer | undefined;
    if ('base64' in extent) {
      piece = Buffer.from(extent.base64, 'base64').subarray(within, within + bytes);
    } else {
      const offset = within % extent.partBytes;
      const key = catalogPartKey(extent.run, Math.floor(within / extent.partBytes));
      piece = await this.store.read(key, { offset, bytes: Math.min(bytes, extent.partBytes - offset) });
    }
    if (piece === undefined || piece.length === 0) throw this.store.error('ENODATA', this.path, 'has lost a part');
    return piece;
  }

  dropCache(): Promise<void> {
    return this.#catalog.verify();
  }

  async sync(): Promise<void> {
    if (this.poisoned) this.checkWritable();
    await this.#exclusively(() => this.#commit());
  }

  async size(): Promise<number> {
    this.store.checkUsable();
    await this.#mutex.idle();
    return [...this.#extents, ...(this.#draft ? [this.#draft] : [])].reduce(
      (end, { offset, bytes }) => Math.max(end, offset + bytes),
      0,
    );
  }

  async nextData(offset: number): Promise<number> {
    return Math.min(offset, await this.size());
  }

  punch(): Promise<boolean> {
    return Promise.resolve(false);
  }

  /** Publishes what was written, unless the file has been deleted. */
  async publish(): Promise<void> {
    const named = this.#catalog.contents.files.some(({ id }) => id === this.#id);
    if (this.#changed && !this.poisoned && named) await this.sync();
  }

  async close(): Promise<void> {
    try {
      await this.publish();
    } finally {
      if (this.#changed) this.#catalog.leftParts();
      this.#changed = false;
      this.#catalog.users.delete(this);
    }
  }

  /** A failure poisons the file, so that no part is ever sent again with other content. */
  #exclusively(work: () => Promise<void>): Promise<void> {
    return this.#mutex.enqueue(() =>
      this.poisonOnFailure(async () => {
        if (this.poisoned) throw this.store.error('EIO', this.path, 'is incomplete, because a write failed');
        await work();
      }),
    );
  }

  async #storePart(draft: Draft): Promise<void> {
    await this.store.create(
      catalogPartKey(draft.run, draft.storedBytes / STORE_PART_BYTES),
      Buffer.concat(draft.pieces),
    );
    draft.storedBytes = draft.bytes;
    draft.pieces = [];
  }

  async #finishDraft(): Promise<void> {
    const draft = this.#draft;
    if (draft === undefined) return;
    const { offset, bytes, run } = draft;
    // Only the few files in the root are inlined, so that the catalog stays small.
    const inline = bytes <= STORE_INLINE_BYTES_MAX && !this.path.includes('/');
    if (!inline && draft.storedBytes < bytes) await this.#storePart(draft);
    const extent = inline
      ? { offset, bytes, base64: Buffer.concat(draft.pieces).toString('base64') }
      : { offset, bytes, run, partBytes: STORE_PART_BYTES };
    const visible = this.#extents.filter((old) => old.offset < offset || old.offset + old.bytes > offset + bytes);
    if (bytes > 0) this.#extents = [...visible, extent];
    this.#draft = undefined;
  }

  async #commit(): Promise<void> {
    await this.#finishDraft();
    await this.#catalog.change((contents) => {
      if (!contents.files.some(({ id }) => id === this.#id)) throw this.store.error('ENOENT', this.path, 'was deleted');
      if (!this.#changed) return contents;
      return {
        ...contents,
        files: contents.files.map((file) => (file.id === this.#id ? { ...file, extents: this.#extents } : file)),
      };
    });
    this.#changed = false;
  }
}

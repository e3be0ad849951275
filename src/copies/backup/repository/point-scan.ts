/**
 * Reads files of a point, and adds their chunks to the index. That is needed for a file that an earlier release has
 * written, that has arrived as changes to another, or whose table was lost.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { checksum } from '../../../base/native/checksums.js';
import type { NodeId } from '../../../engine/namespace/api/tree-changes.js';
import { CHUNK_WINDOW_BYTES, READ_BYTES, WINDOW_CHANGES } from '../limits.js';
import type { RepositoryDependencies } from './dependencies.js';
import { addExtent, type PackExtent } from './packs/pack-format.js';
import { decodePiece, rowNodeId, rowKind, type BackupFilePiece, ROW, rowKey, slicePiece } from './rows.js';
import type { NodeRef } from './tree.js';
import type { ChunkIndex } from './chunk-index.js';
import { Cutter } from './chunks/cutter.js';

const LAYOUTS_MAX = 100_000;

export class PointScan {
  readonly #cutter: Cutter;
  /** The digests of the pieces of files, so that a thousand clones are read once. */
  readonly #seen = new LRUCache<string, true>({ maxSize: LAYOUTS_MAX, sizeCalculation: () => 1 });
  readonly #window: { readonly file: NodeId; readonly offset: number; readonly extent: PackExtent }[] = [];
  #windowBytes = 0;
  #reached = { file: 0, offset: 0 };

  /** @param onRead is awaited after each read. The files before `file` are then in the index. */
  constructor(
    private readonly store: RepositoryDependencies,
    private readonly index: ChunkIndex,
    private readonly root: NodeRef,
    private readonly onRead: (file: NodeId, bytes: number) => Promise<void>,
  ) {
    this.#cutter = new Cutter(store.sealer);
  }

  /** Scans those of the files from `first` to `last` that need it. `finish` must follow the last call. */
  async add(first: NodeId, last: NodeId): Promise<void> {
    let added = 0;
    for await (const [file, { epoch }] of this.#pieces(first, last)) {
      if (file === added || epoch === this.index.epoch) continue;
      added = file;
      await this.#addFile(file);
    }
  }

  async #addFile(file: NodeId): Promise<void> {
    let layout = '';
    for await (const [, { offset, extent }] of this.#pieces(file, file)) {
      layout = checksum(Buffer.from(JSON.stringify([layout, offset, extent]))).toString('base64');
    }
    if (this.#seen.has(layout)) return;
    this.#seen.set(layout, true);
    for await (const [, piece] of this.#pieces(file, file)) await this.#addPiece(file, piece);
  }

  finish(): Promise<void> {
    return this.#read(true);
  }

  async *#pieces(first: NodeId, last: NodeId): AsyncGenerator<readonly [NodeId, BackupFilePiece], void, undefined> {
    const pages = this.store.trees.readablePages(this.root, rowKey(first, ROW.content), rowKey(last, ROW.content + 1));
    for await (const { keys, values } of pages) {
      await this.store.pause();
      for (const [at, key] of keys.entries()) {
        if (rowKind(key) === ROW.content) yield [rowNodeId(key), decodePiece(key, values[at] ?? '')];
      }
    }
  }

  async #addPiece(file: NodeId, piece: BackupFilePiece): Promise<void> {
    const end = piece.offset + piece.bytes;
    for (let offset = piece.offset; offset < end; offset += READ_BYTES) {
      const { extent } = slicePiece(piece, offset, offset + READ_BYTES);
      if (extent === undefined) return;
      this.#window.push({ file, offset, extent });
      this.#windowBytes += extent.bytes;
      if (this.#windowBytes >= CHUNK_WINDOW_BYTES || this.#window.length >= WINDOW_CHANGES) await this.#read(false);
    }
  }

  async #read(isLast: boolean): Promise<void> {
    const window = this.#window.splice(0);
    const bytes = this.#windowBytes;
    this.#windowBytes = 0;
    const found = await this.store.packs.readAll(window.map(({ extent }) => extent));
    for (const { file, offset, extent } of window) {
      await this.store.pause();
      for (const part of found.get(extent) ?? []) {
        const start = offset + part.offset - extent.offset;
        if (file !== this.#reached.file || start !== this.#reached.offset) this.#cutter.end();
        this.#reached = { file, offset: start + part.data.length };
        let inPack = part.offset;
        for (const { chunk, data } of this.#cutter.push(part.data)) {
          addExtent(chunk.extents, { pack: extent.pack, offset: inPack, bytes: data.length });
          inPack += data.length;
        }
      }
    }

    if (isLast) this.#cutter.end();
    for (const chunk of await this.#cutter.take()) this.index.add(chunk);
    if (bytes > 0) await this.onRead(this.#reached.file, bytes);
  }
}

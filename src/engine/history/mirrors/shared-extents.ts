/**
 * Finds the extents of a transfer whose bytes the receiver has in another place, of the transfer or of its base. It
 * reads no data.
 */
import type { BlobId } from '../../../base/data/ids.js';
import { CHANGE_STEP_ROWS, MiB } from '../../../base/limits.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import { extentKey, referencesKey } from '../../../metadata/index/schema/tables.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { SHARE_PATH_BYTES_MAX, type ShareChange, type TreePath } from '../../namespace/api/tree-changes.js';
import type { OffsetSpan } from '../../namespace/content/saved-ranges.js';
import { type BlobUser, tryDecodeBlobUser, countReferences } from '../../namespace/packing/blob-users.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import { type ContentPiece, readContentPieces, type SentFile } from './content-pieces.js';
import type { SavedTree } from './saved-tree.js';
import { SentRanges } from './sent-ranges.js';
import type { ChangeSink } from './tree-diff.js';

/** The blobs that an incremental sender looks for in its base, at about 100 bytes each. */
const BASE_SEARCH_BLOBS_MAX = 2 ** 18;
/**
 * Scanning an extent takes about as long as sending this many bytes. A search may always cost as much as sending the
 * second amount.
 */
const BASE_SEARCH_ROW_BYTES = 128;
const BASE_SEARCH_BYTES_MIN = 2 * MiB;
/** The extents that are scanned between two yields. One that is wanted takes about twenty reads. */
const SEARCH_ROWS = 64;

type BlobExtent = BlobUser['extent'];

/** The base of an incremental transfer, in which the sender looks for bytes that the receiver already has. */
export interface SharingBase {
  readonly tree: SavedTree;
  /** The files that the receiver does not have whole. */
  readonly missing: ReadonlyMap<Ino, OffsetSpan>;
  /** Lists the changes of the transfer once more. */
  readonly list: (sink: ChangeSink) => Promise<void>;
}

/** What the changes need of a blob, and how many of its references they do not explain. */
interface Wanted {
  start: number;
  end: number;
  references: number;
}

export class SharedExtents {
  /** Whether any part was shared. */
  hasFound = false;
  /** A node of the base has a negative id here. */
  readonly #ranges = new SentRanges<BlobId>();
  #last = { blob: GIVEN_UP, isShared: false };
  #isSearched = false;

  /** @param pause lets other work run, and throws if the transfer has ended */
  constructor(
    private readonly metadataStore: MetadataStore,
    private readonly base: SharingBase | undefined,
    private readonly pause: () => Promise<void>,
  ) {}

  /**
   * Precedes the content of each file.
   * @param start the receiver has the file up to this offset, from an interrupted transfer
   */
  async begin(file: SentFile, base: SentFile | undefined, start: number): Promise<void> {
    if (!this.#isSearched && this.base !== undefined) await this.#search(this.base);
    this.#isSearched = true;
    if (start > 0) await this.#remember(file.row.ino, file, base, { start: 0, end: start });
  }

  /**
   * Divides an extent into the parts that must be sent and those that are shared. The extents must come in the order of
   * the changes.
   */
  async divide(ino: Ino, extent: BlobExtent): Promise<(BlobExtent | ShareChange)[]> {
    if (!(await this.#isShared(extent.blob))) return [extent];
    const parts: (BlobExtent | ShareChange)[] = [];
    for (const { offset, bytes, source } of this.#ranges.divide(extent.blob, extent.blobOffset, ino, extent)) {
      const inBase = source !== undefined && source.node < 0 ? await this.#pathInBase(-source.node) : undefined;
      if (source === undefined || (source.node < 0 && inBase === undefined)) {
        parts.push({ ...extent, offset, bytes, blobOffset: extent.blobOffset + offset - extent.offset });
      } else {
        parts.push({ kind: 'share', offset, bytes, node: Math.abs(source.node), from: source.from, inBase });
      }
    }
    this.hasFound ||= parts.some(({ kind }) => kind === 'share');
    return parts;
  }

  async #isShared(blob: BlobId): Promise<boolean> {
    if (blob !== this.#last.blob) {
      this.#last = { blob, isShared: (await this.metadataStore.index.get(referencesKey(blob))) !== undefined };
    }
    return this.#last.isShared;
  }

  async #pathInBase(ino: Ino): Promise<TreePath | undefined> {
    const tree = this.base?.tree;
    const row = await tree?.state.linkedInode(ino);
    const place = row && (await tree?.placeOf(row));
    const found = place && (await tree?.pathOf(place));
    return found !== undefined && found.path.join('/').length <= SHARE_PATH_BYTES_MAX ? found : undefined;
  }

  async #eachShared(
    file: SentFile,
    base: SentFile | undefined,
    span: OffsetSpan,
    visit: (extent: BlobExtent) => unknown,
  ): Promise<void> {
    const { metadataStore } = this;
    const last = Math.min(span.end, file.row.size);
    const isInside = (piece: ContentPiece): piece is BlobExtent => piece.kind === 'blob' && piece.offset < last;
    for (let at = span.start; at < last;) {
      const { pieces, end } = await metadataStore.exclusively(() =>
        readContentPieces(metadataStore.index, file, base, at),
      );
      for (const piece of pieces.filter(isInside)) {
        if (await this.#isShared(piece.blob)) {
          await visit({ ...piece, bytes: Math.min(piece.bytes, last - piece.offset) });
        }
      }
      at = end;
      if (at < last) await this.pause();
    }
  }

  #remember(node: number, file: SentFile, base: SentFile | undefined, span: OffsetSpan): Promise<void> {
    return this.#eachShared(file, base, span, (extent) =>
      this.#ranges.divide(extent.blob, extent.blobOffset, node, extent),
    );
  }

  /** Returns the blobs to which both the changes and something else refer. */
  async #wanted({ list }: SharingBase): Promise<Map<BlobId, Wanted>> {
    const wanted = new Map<BlobId, Wanted>();
    const count = async ({ blob, blobOffset: start, bytes }: BlobExtent): Promise<void> => {
      const known = wanted.get(blob) ?? { start, end: 0, references: await countReferences(this.metadataStore, blob) };
      known.start = Math.min(known.start, start);
      known.end = Math.max(known.end, start + bytes);
      known.references--;
      if (known.references <= 0) wanted.delete(blob);
      else if (wanted.size < BASE_SEARCH_BLOBS_MAX) wanted.set(blob, known);
    };
    let changes = 0;
    await list({
      add: () => {
        changes++;
        return changes % CHANGE_STEP_ROWS === 0 ? this.pause() : undefined;
      },
      content: (file, base) => this.#eachShared(file, base, { start: 0, end: Infinity }, count),
    });
    return wanted;
  }

  /**
   * No row leads from a blob to its files. This scans the extents, newest file first, for as long as that costs less
   * than it could save.
   */
  async #search(base: SharingBase): Promise<void> {
    const { metadataStore } = this;
    const wanted = await this.#wanted(base);
    let budget = BASE_SEARCH_BYTES_MIN;
    for (const { start, end } of wanted.values()) budget += end - start;
    for (
      let end: Buffer | undefined = extentKey(base.tree.state.id, 0, 0);
      end !== undefined && wanted.size > 0 && budget > 0;
    ) {
      const rows: Row[] = await metadataStore.index.scan({
        start: extentKey(0, 0, 0),
        end,
        limit: SEARCH_ROWS,
        reverse: true,
      });
      for (const row of rows) {
        budget -= BASE_SEARCH_ROW_BYTES + row.value.length;
        const user = tryDecodeBlobUser(metadataStore, row, (blob) => wanted.has(blob));
        if (user !== undefined) await this.#examine(base, user, wanted);
      }
      end = rows.at(-1)?.key;
      await this.pause();
    }
  }

  /** The extent only points to a range of a file. What counts is what the base has there. */
  async #examine(
    { tree, missing }: SharingBase,
    { ino, extent }: BlobUser,
    wanted: Map<BlobId, Wanted>,
  ): Promise<void> {
    const { blob, blobOffset, offset, bytes } = extent;
    const { start = 0, end = 0 } = wanted.get(blob) ?? {};
    if (this.#ranges.knownUpTo(blob, Math.max(start, blobOffset)) >= Math.min(end, blobOffset + bytes)) return;
    if (missing.has(ino) || (await this.#pathInBase(ino)) === undefined) return;
    await this.#remember(-ino, { state: tree.state, row: await tree.row(ino) }, undefined, {
      start: offset,
      end: offset + bytes,
    });
    if (this.#ranges.knownUpTo(blob, start) >= end) wanted.delete(blob);
  }
}

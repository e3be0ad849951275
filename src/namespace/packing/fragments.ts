/**
 * Finds fragmented files. A database or virtual machine image that was written page by page reads sequentially at a fraction of the disks'
 * rate. The repacker passes in all extents in key order, and they are counted in windows of one blob's size.
 */
import type { BlobId } from '../../base/data/ids.js';
import type { Extent } from '../../index/schema/extent-row.js';
import { parseExtentKey } from '../../index/schema/tables.js';
import type { ContentId } from '../content/content.js';
import { FRAGMENTED_BLOBS_MAX, FRAGMENTS_MIN } from '../limits.js';

/** The share of a blob that one content uses. */
export interface BlobUse {
  extents: number;
  bytes: number;
}

export interface FragmentedFile {
  readonly content: ContentId;
  /** The offsets of its fragmented windows. */
  readonly windows: readonly number[];
  /** The blobs of all its extents that were seen. */
  readonly uses: ReadonlyMap<BlobId, BlobUse>;
}

interface Counted extends FragmentedFile {
  readonly windows: number[];
  readonly uses: Map<BlobId, BlobUse>;
}

export class Fragments {
  readonly #windowBytes: number;
  readonly #smallBytesMax: number;
  #file: Counted | undefined;
  /** The window that is being counted. */
  #window = 0;
  #extents = 0;
  #bytes = 0;

  /** @param smallBytesMax a window is fragmented if its mean extent size is below this */
  constructor(windowBytes: number, smallBytesMax: number) {
    this.#windowBytes = windowBytes;
    this.#smallBytesMax = smallBytesMax;
  }

  /** Counts the next extent. If it starts a new file, the previous file is returned, provided that it has fragmented windows. */
  add(key: Buffer, extent: Extent): FragmentedFile | undefined {
    const { ino, generation, offset } = parseExtentKey(key);
    let ended: FragmentedFile | undefined;
    const old = this.#file?.content;
    if (this.#file === undefined || old?.ino !== ino || old.generation !== generation || this.#file.uses.size >= FRAGMENTED_BLOBS_MAX) {
      ended = this.end();
      this.#file = { content: { ino, generation }, windows: [], uses: new Map() };
    }
    const window = offset - (offset % this.#windowBytes);
    if (window !== this.#window) this.#endWindow();
    this.#window = window;
    this.#extents++;
    this.#bytes += extent.bytes;
    if (extent.kind === 'blob') count(this.#file.uses, extent.blob, extent.bytes);
    return ended;
  }

  /** Ends the current file, and returns it if it has fragmented windows. */
  end(): FragmentedFile | undefined {
    this.#endWindow();
    const file = this.#file;
    this.#file = undefined;
    return file === undefined || file.windows.length === 0 ? undefined : file;
  }

  #endWindow(): void {
    // A window with less data than one small extent is left to the packer.
    const fragmented =
      this.#extents >= FRAGMENTS_MIN && this.#bytes < this.#extents * this.#smallBytesMax && this.#bytes >= this.#smallBytesMax;
    if (fragmented) this.#file?.windows.push(this.#window);
    this.#extents = 0;
    this.#bytes = 0;
  }
}

function count(uses: Map<BlobId, BlobUse>, blob: BlobId, bytes: number): void {
  const use = uses.get(blob);
  if (use === undefined) uses.set(blob, { extents: 1, bytes });
  else {
    use.extents++;
    use.bytes += bytes;
  }
}

/**
 * The set of blobs whose shard scrub has seen on one disk. Blob numbers are consecutive within an epoch, so the set is
 * stored as bitmaps. It has no false positives. When it is full it ignores blobs that need a new page, and scrub reads
 * their record headers instead.
 */
import type { BlobId } from '../../../base/data/ids.js';

/**
 * The size of one page of the bitmap in which scrub marks the blobs that it saw on a disk. A page covers 2,048
 * consecutive blobs.
 */
const SCRUB_PAGE_BYTES = 256;
/** The most pages for one disk: 8 million blobs in 1 MiB. Scrub rereads the record headers of blobs that do not fit. */
const SCRUB_PAGES_MAX = 4096;
const BLOBS_IN_PAGE = SCRUB_PAGE_BYTES * 8;

export class SeenBlobs {
  readonly #pages = new Map<number, Uint8Array>();
  readonly #pagesMax: number;

  constructor(pagesMax = SCRUB_PAGES_MAX) {
    this.#pagesMax = pagesMax;
  }

  add(blob: BlobId): void {
    const number = Math.floor(blob / BLOBS_IN_PAGE);
    let page = this.#pages.get(number);
    if (page === undefined) {
      if (this.#pages.size >= this.#pagesMax) return;
      page = new Uint8Array(SCRUB_PAGE_BYTES);
      this.#pages.set(number, page);
    }
    const bit = blob % BLOBS_IN_PAGE;
    page[bit >> 3] = (page[bit >> 3] ?? 0) | (1 << (bit & 7));
  }

  has(blob: BlobId): boolean {
    const page = this.#pages.get(Math.floor(blob / BLOBS_IN_PAGE));
    const bit = blob % BLOBS_IN_PAGE;
    return page !== undefined && ((page[bit >> 3] ?? 0) & (1 << (bit & 7))) !== 0;
  }
}

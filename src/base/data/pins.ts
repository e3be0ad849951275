/** Counts the reads in flight for each blob. Nothing frees or moves away the space of a pinned blob (I5). */
import { assert } from '../assert.js';
import { withFinally } from '../async/awaitable.js';
import type { BlobId } from './ids.js';

export class Pins {
  readonly #counts = new Map<BlobId, number>();
  readonly #waiting = new Map<BlobId, (() => void)[]>();

  /** The number of pinned blobs. */
  get size(): number {
    return this.#counts.size;
  }

  has(blob: BlobId): boolean {
    return this.#counts.has(blob);
  }

  /** The caller must call `unpin` once for each call. */
  pin(blob: BlobId): void {
    this.#counts.set(blob, (this.#counts.get(blob) ?? 0) + 1);
  }

  unpin(blob: BlobId): void {
    const count = this.#counts.get(blob);
    assert(count !== undefined, () => `blob ${blob} is not pinned`);
    if (count > 1) {
      this.#counts.set(blob, count - 1);
      return;
    }
    this.#counts.delete(blob);
    const waiting = this.#waiting.get(blob);
    if (waiting === undefined) return;
    this.#waiting.delete(blob);
    for (const wake of waiting) wake();
  }

  /** Keeps the blob pinned while `work` runs. */
  with<T>(blob: BlobId, work: () => Promise<T>): Promise<T> {
    this.pin(blob);
    return withFinally(work, () => {
      this.unpin(blob);
    });
  }

  /** Resolves once the blob is not pinned. */
  async idle(blob: BlobId): Promise<void> {
    while (this.has(blob)) {
      await new Promise<void>((wake) => this.#waiting.set(blob, [...(this.#waiting.get(blob) ?? []), wake]));
    }
  }
}

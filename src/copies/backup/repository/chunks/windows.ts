/**
 * Holds the changes of a transfer back until the chunks of their data are complete. The changes stay as they came, so
 * no pack or checkpoint ends at a cut, which would show the store where the cuts are.
 */
import { ignoreFailure } from '../../../../base/errors.js';
import { type Change, isContent, type NodeId } from '../../../../engine/namespace/api/tree-changes.js';
import { CHUNK_WINDOW_BYTES, REWRITTEN_SHARE, WINDOW_CHANGES } from '../../limits.js';
import type { Sealer } from '../packs/sealer.js';
import { type Chunk, Cutter, type Slice } from './cutter.js';

export interface Window {
  readonly changes: readonly { readonly change: Change; readonly slices: readonly Slice[] }[];
  /** With those of earlier windows, these are all chunks of the changes. */
  readonly chunks: Promise<readonly Chunk[]>;
  /** The files of the base whose successors arrive as data from their start on. */
  readonly rewritten: readonly NodeId[];
}

export class Windows {
  readonly #cutter: Cutter;
  readonly #changes: Window['changes'][number][] = [];
  readonly #rewritten: NodeId[] = [];
  /** What has been added since the last window. */
  #bytes = 0;
  #count = 0;
  /** The end of the current file's last data. */
  #offset = 0;
  /** The current file, while it may still turn out to be rewritten. */
  #file: { readonly base: NodeId; readonly size: number } | undefined;

  constructor(sealer: Sealer) {
    this.#cutter = new Cutter(sealer);
  }

  get isFull(): boolean {
    return this.#bytes >= CHUNK_WINDOW_BYTES || this.#count >= WINDOW_CHANGES / 2;
  }

  add(change: Change): void {
    const continues = change.kind === 'data' && change.offset === this.#offset;
    if (!continues) this.#cutter.end();
    this.#changes.push({ change, slices: change.kind === 'data' ? this.#cutter.push(change.data) : [] });
    this.#count++;
    if (change.kind === 'data') {
      this.#bytes += change.bytes;
      this.#offset = change.offset + change.bytes;
      this.#noteRewritten();
    } else if (change.kind === 'node') {
      this.#bytes += change.attributes.parts.length;
      this.#file = change.base === 0 ? undefined : { base: change.base, size: change.attributes.size };
    } else if (change.kind === 'xattr') {
      this.#bytes += change.value?.length ?? 0;
    } else if (isContent(change)) {
      this.#file = undefined;
    }
  }

  #noteRewritten(): void {
    if (this.#file === undefined || this.#offset < REWRITTEN_SHARE * this.#file.size) return;
    this.#rewritten.push(this.#file.base);
    this.#file = undefined;
  }

  /** @param isLast ends the open chunk, so that no change stays behind */
  take(isLast: boolean): Window {
    // A chunk in very many pieces must not make the queue grow.
    if (isLast || this.#changes.length > 4 * WINDOW_CHANGES) this.#cutter.end();
    const firstOpen = this.#changes.findIndex(({ slices }) => slices.at(-1)?.chunk === this.#cutter.open);
    const changes = this.#changes.splice(0, firstOpen < 0 ? Infinity : firstOpen);
    const chunks = this.#cutter.take();
    // The failure is thrown when the window's turn comes.
    chunks.catch(ignoreFailure);
    this.#bytes = 0;
    this.#count = 0;
    return { changes, chunks, rewritten: this.#rewritten.splice(0) };
  }
}

/**
 * Holds the changes of a transfer back until the chunks of their data are complete. The changes stay as they came, so
 * no pack or checkpoint ends at a cut, which would show the store where the cuts are.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../../../../base/assert.js';
import {
  type Change,
  CHANGE_DATA_BYTES_MAX,
  isContent,
  type NodeId,
} from '../../../../engine/namespace/api/tree-changes.js';
import { CHUNK_WINDOW_BYTES, WINDOW_CHANGES } from '../../limits.js';
import type { PackSealer } from '../packs/sealer.js';
import { type BackupChunk, Cutter, type Slice } from './cutter.js';
import { ignoreReportedElsewhere } from '../../../../base/expected-errors.js';

/** A file counts as rewritten once this share of it has arrived as data, with nothing kept before that. */
const REWRITTEN_SHARE = 1 / 64;

interface HeldChange {
  /** The sender may have reused its data. The slices have a copy. */
  readonly change: Change;
  readonly slices: readonly Slice[];
  /** A buffer that only earlier changes use. */
  readonly filled?: Buffer | undefined;
}

/** A batch of held changes, whose chunks are hashed and looked up together. */
export interface Window {
  readonly changes: readonly HeldChange[];
  /** With those of earlier windows, these are all chunks of the changes. */
  readonly chunks: Promise<readonly BackupChunk[]>;
  /** The files of the base whose successors arrive as data from their start on. */
  readonly rewritten: readonly NodeId[];
}

export class Windows {
  readonly #cutter: Cutter;
  readonly #changes: HeldChange[] = [];
  /** New buffers for all data would make V8 collect its whole heap every few windows. */
  readonly #spare: Buffer[] = [];
  #buffer: Buffer | undefined;
  #bufferBytes = 0;
  readonly #rewritten: NodeId[] = [];
  /** What has been added since the last window. */
  #bytes = 0;
  #count = 0;
  /** The end of the current file's last data. */
  #offset = 0;
  /** The current file, while it may still turn out to be rewritten. */
  #file: { readonly base: NodeId; readonly size: number } | undefined;

  constructor(sealer: PackSealer) {
    this.#cutter = new Cutter(sealer);
  }

  get isFull(): boolean {
    return this.#bytes >= CHUNK_WINDOW_BYTES || this.#count >= WINDOW_CHANGES / 2;
  }

  add(change: Change): void {
    const continues = change.kind === 'data' && change.offset === this.#offset;
    if (!continues) this.#cutter.end();
    this.#changes.push(change.kind === 'data' ? this.#holdData(change) : { change, slices: [] });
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

  #holdData(change: Extract<Change, { kind: 'data' }>): HeldChange {
    const { data } = change;
    assert(data.length <= CHANGE_DATA_BYTES_MAX, 'the data of a change fits a buffer');
    let filled: Buffer | undefined;
    if (this.#buffer === undefined || this.#bufferBytes + data.length > this.#buffer.length) {
      filled = this.#buffer;
      this.#buffer = this.#spare.pop() ?? Buffer.allocUnsafeSlow(CHANGE_DATA_BYTES_MAX);
      this.#bufferBytes = 0;
    }
    const copy = this.#buffer.subarray(this.#bufferBytes, this.#bufferBytes + data.length);
    this.#bufferBytes += data.copy(copy);
    return { change, slices: this.#cutter.push(copy), filled };
  }

  /** Follows the use of each window, in order. */
  release({ changes }: Window): void {
    for (const { filled } of changes) {
      if (filled !== undefined) this.#spare.push(filled);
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
    chunks.catch(ignoreReportedElsewhere);
    this.#bytes = 0;
    this.#count = 0;
    return { changes, chunks, rewritten: this.#rewritten.splice(0) };
  }
}

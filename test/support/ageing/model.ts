/**
 * Knows the content of every file, version and snapshot of an ageing history, and how many distinct bytes they hold
 * together.
 */
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import { MiB } from '../../../src/base/limits.js';

/** Each piece is a slice of this much random data, so that the model needs no memory for content. */
const SOURCE_BYTES = 16 * MiB;

/** Bytes that were written together. Hard links and snapshots share them. */
export interface Piece {
  readonly data: Buffer;
  /** The names and versions that have it, and the snapshots. */
  names: number;
  snapshots: number;
}

export class Model {
  /** The pieces of each file, in order. */
  readonly files = new Map<string, Piece[]>();
  /** The one piece of each version, by key and version. */
  readonly versions = new Map<string, Piece[]>();
  readonly snapshots = new Map<string, { readonly files: Map<string, Piece[]>; readonly pieces: Piece[] }>();
  /** The bytes of all pieces that something has, and of those that only snapshots have. */
  usedBytes = 0;
  snapshotBytes = 0;
  writtenBytes = 0;
  readonly #source: Buffer;

  constructor(private readonly random: Random) {
    this.#source = Buffer.from(random.bytes(SOURCE_BYTES));
  }

  newPiece(bytes: number): Piece {
    const start = this.random.below(SOURCE_BYTES - bytes);
    this.writtenBytes += bytes;
    return { data: this.#source.subarray(start, start + bytes), names: 0, snapshots: 0 };
  }

  #count(pieces: readonly Piece[], holder: 'names' | 'snapshots', step: 1 | -1): void {
    for (const piece of pieces) {
      this.#add(piece, -1);
      piece[holder] += step;
      this.#add(piece, 1);
    }
  }

  #add({ data, names, snapshots }: Piece, sign: 1 | -1): void {
    if (names + snapshots > 0) this.usedBytes += sign * data.length;
    if (names === 0 && snapshots > 0) this.snapshotBytes += sign * data.length;
  }

  add(table: 'files' | 'versions', name: string, pieces: readonly Piece[]): void {
    this[table].set(name, [...pieces]);
    this.#count(pieces, 'names', 1);
  }

  remove(table: 'files' | 'versions', name: string): void {
    this.#count(must(this[table].get(name), `${name} exists`), 'names', -1);
    this[table].delete(name);
  }

  replace(path: string, at: number, piece: Piece): void {
    const pieces = must(this.files.get(path), `${path} exists`);
    const replaced = pieces.splice(at, 1, piece);
    this.#count(replaced, 'names', -1);
    this.#count([piece], 'names', 1);
  }

  createSnapshot(name: string): void {
    const files = new Map([...this.files].map(([path, pieces]) => [path, [...pieces]]));
    const pieces = [...files.values(), ...this.versions.values()].flat();
    this.snapshots.set(name, { files, pieces });
    this.#count(pieces, 'snapshots', 1);
  }

  deleteSnapshot(name: string): void {
    this.#count(must(this.snapshots.get(name), `${name} exists`).pieces, 'snapshots', -1);
    this.snapshots.delete(name);
  }
}

export const contentOf = (pieces: readonly Piece[]): Buffer => Buffer.concat(pieces.map(({ data }) => data));

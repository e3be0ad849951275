/**
 * Records, in the mount's shared memory, what the kernel has yet to drop after changes through the object store. A daemon that takes the
 * mount over sends those notifications instead. ../README.md gives the layout.
 */
import { Buffer } from 'node:buffer';
import { KiB } from '../../../base/limits.js';
import type { Outdated } from '../../../namespace/api/object-store.js';

/** An area holds the records of about 2,000 typical changes, or of several changes with the deepest keys. */
const AREA_BYTES = 128 * KiB;
/** Areas 0 and 1 belong to alternate rounds of notifications. This one belongs to the transaction that is being committed. */
export const PREPARED = 2;
type Area = 0 | 1 | typeof PREPARED;
export const OUTDATED_BYTES = 3 * AREA_BYTES;

const AREA_HEADER_BYTES = 4;
const RECORD_HEADER_BYTES = 10;
const Kind = { NAME: 0, FILE: 1, DIRECTORY: 2 } as const;

export function recordBytes({ names, inodes }: Outdated): number {
  return names.reduce((bytes, { name }) => bytes + name.length, (names.length + inodes.length) * RECORD_HEADER_BYTES);
}

export class OutdatedRecords {
  readonly #bytes: Buffer;
  /** An area's length is stored with one aligned write, so a killed process cannot leave half of it. */
  readonly #words: Uint32Array;

  constructor(memory = new ArrayBuffer(OUTDATED_BYTES)) {
    this.#bytes = Buffer.from(memory);
    this.#words = new Uint32Array(memory);
  }

  #used(area: Area): number {
    return this.#words[(area * AREA_BYTES) / 4] as number;
  }

  room(area: Area): number {
    return AREA_BYTES - AREA_HEADER_BYTES - this.#used(area);
  }

  clear(area: Area): void {
    this.#words[(area * AREA_BYTES) / 4] = 0;
  }

  /** Adds all of the records or, if they do not fit, none. */
  add(area: Area, outdated: Outdated): void {
    if (recordBytes(outdated) > this.room(area)) return;
    const start = area * AREA_BYTES + AREA_HEADER_BYTES;
    let at = start + this.#used(area);
    const put = (ino: number, kind: number, name: string): void => {
      this.#bytes.writeDoubleLE(ino, at);
      this.#bytes[at + 8] = kind;
      this.#bytes[at + 9] = name.length;
      at += RECORD_HEADER_BYTES + this.#bytes.write(name, at + RECORD_HEADER_BYTES, 'latin1');
    };
    for (const { parent, name } of outdated.names) put(parent, Kind.NAME, name);
    for (const { ino, isDirectory } of outdated.inodes) put(ino, isDirectory ? Kind.DIRECTORY : Kind.FILE, '');
    this.#words[(area * AREA_BYTES) / 4] = at - start;
  }

  read(area: Area): Outdated {
    const names: Outdated['names'][number][] = [];
    const inodes: Outdated['inodes'][number][] = [];
    const start = area * AREA_BYTES + AREA_HEADER_BYTES;
    for (let at = start; at < start + this.#used(area);) {
      const ino = this.#bytes.readDoubleLE(at);
      const kind = this.#bytes.readUInt8(at + 8);
      const end = at + RECORD_HEADER_BYTES + this.#bytes.readUInt8(at + 9);
      if (kind === Kind.NAME) names.push({ parent: ino, name: this.#bytes.toString('latin1', at + RECORD_HEADER_BYTES, end) });
      else inodes.push({ ino, isDirectory: kind === Kind.DIRECTORY });
      at = end;
    }
    return { names, inodes };
  }
}

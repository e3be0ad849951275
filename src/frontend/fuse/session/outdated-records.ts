/**
 * Records, in the mount's shared memory, what the kernel has yet to drop after changes through the object store. A
 * daemon that takes the mount over sends those notifications instead. ../README.md gives the layout.
 */
import { Buffer } from 'node:buffer';
import { MESSAGE_OVERHEAD_BYTES, type MessageCipher } from '../../../base/crypto/message-cipher.js';
import { KiB } from '../../../base/limits.js';
import type { Outdated } from '../../../engine/namespace/api/object-change-feed.js';

/** An area holds the records of about 2,000 typical changes, or of several changes with the deepest keys. */
const AREA_BYTES = 128 * KiB;
/**
 * The number of the memory area for the transaction that is being committed. Areas 0 and 1 belong to alternate rounds
 * of notifications.
 */
export const PREPARED = 2;
type Area = 0 | 1 | typeof PREPARED;
export const OUTDATED_BYTES = 3 * AREA_BYTES;

const AREA_HEADER_BYTES = 4;
const RECORD_HEADER_BYTES = 10;
const Kind = { NAME: 0, FILE: 1, DIRECTORY: 2 } as const;

export class OutdatedRecords {
  readonly #bytes: Buffer;
  /** An area's length is stored with one aligned write, so a killed process cannot leave half of it. */
  readonly #words: Uint32Array;
  readonly #cipher: MessageCipher | undefined;
  /** What a name takes in addition to its length. */
  readonly #sealBytes: number;

  /** @param cipher seals the names in an encrypted pool (I13) */
  constructor(memory = new ArrayBuffer(OUTDATED_BYTES), cipher?: MessageCipher) {
    this.#cipher = cipher;
    this.#sealBytes = cipher === undefined ? 0 : MESSAGE_OVERHEAD_BYTES;
    this.#bytes = Buffer.from(memory);
    this.#words = new Uint32Array(memory);
  }

  #used(area: Area): number {
    return this.#words[(area * AREA_BYTES) / 4] as number;
  }

  bytesOf({ names, inodes }: Outdated): number {
    return names.reduce(
      (bytes, { name }) => bytes + name.length + this.#sealBytes,
      (names.length + inodes.length) * RECORD_HEADER_BYTES,
    );
  }

  room(area: Area): number {
    return AREA_BYTES - AREA_HEADER_BYTES - this.#used(area);
  }

  clear(area: Area): void {
    this.#words[(area * AREA_BYTES) / 4] = 0;
  }

  /** Adds all of the records or, if they do not fit, none. */
  add(area: Area, outdated: Outdated): void {
    if (this.bytesOf(outdated) > this.room(area)) return;
    const start = area * AREA_BYTES + AREA_HEADER_BYTES;
    let at = start + this.#used(area);
    const put = (ino: number, kind: number, name: string): void => {
      this.#bytes.writeDoubleLE(ino, at);
      this.#bytes[at + 8] = kind;
      this.#bytes[at + 9] = name.length;
      at += RECORD_HEADER_BYTES;
      if (this.#cipher === undefined || kind !== Kind.NAME) {
        at += this.#bytes.write(name, at, 'latin1');
      } else {
        at += this.#cipher
          .seal(Buffer.from(name, 'latin1'), this.#bytes.subarray(at - RECORD_HEADER_BYTES, at))
          .copy(this.#bytes, at);
      }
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
      const header = this.#bytes.subarray(at, at + RECORD_HEADER_BYTES);
      at += RECORD_HEADER_BYTES;
      if (kind !== Kind.NAME) {
        inodes.push({ ino, isDirectory: kind === Kind.DIRECTORY });
        continue;
      }
      const stored = this.#bytes.subarray(at, at + header.readUInt8(9) + this.#sealBytes);
      const name = this.#cipher === undefined ? stored : this.#cipher.unseal(stored, header);
      if (name !== undefined) names.push({ parent: ino, name: name.toString('latin1') });
      at += stored.length;
    }
    return { names, inodes };
  }
}

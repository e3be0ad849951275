/**
 * Interprets a location's encoding: where each chunk of the content lies in the stored bytes. README.md has the format.
 */
import { Buffer } from 'node:buffer';
import { SEAL_BYTES } from '../../../base/crypto/sealed.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { BlobEncoding, Location } from '../../../base/data/location.js';
import { OperatingError } from '../../../base/errors.js';
import { BLOB_BYTES_MAX } from '../../../base/limits.js';
import type { Chunks } from './chunk-codec.js';

/** The bits of a codec number. */
export const COMPRESSED = 1;
export const ENCRYPTED = 2;

export const SALT_BYTES = 16;
export const TAG_BYTES = 16;
/** The size of a chunk's entry in the table. */
export const ENTRY_BYTES = 2;
/** A reader accepts chunks of 4 to 64 KiB. */
const CHUNK_SHIFT_MIN = 12;
const CHUNK_SHIFT_MAX = 16;
/** The trailer has the content's size (4 bytes) and its own (2 bytes) in addition to the parameters. */
const TRAILER_FIELDS_BYTES = 6;

export const NO_BYTES = new Uint8Array(0);

export function isCompressed({ codec }: Pick<Location, 'codec'>): boolean {
  return (codec & COMPRESSED) !== 0;
}

export function isEncryptedBlob({ codec }: Pick<Location, 'codec'>): boolean {
  return (codec & ENCRYPTED) !== 0;
}

/** Returns the parameters of an encoding. The salt is empty without encryption, and the table without compression. */
export function encodeParameters(salt: Uint8Array, chunkBytes: number, table: Uint8Array): Uint8Array {
  const encoded = Buffer.concat([salt, Uint8Array.of(Math.log2(chunkBytes)), table]);
  // A slice of Node's shared buffer would keep all of it alive for as long as the location is cached.
  return Uint8Array.from(encoded);
}

/** A blob's stored bytes or its encoding are wrong, as opposed to unreadable. */
export class Undecodable extends OperatingError {
  constructor(blob: BlobId, reason: string) {
    super('EIO', `blob ${blob} cannot be decoded: ${reason}`, {
      hint: 'Bring back any missing disks and run "ostraka check --data". It lists the files that must be restored.',
    });
  }
}

export class EncodedBlobLayout {
  readonly blob: BlobId;
  readonly codec: number;
  readonly encoding: BlobEncoding;
  readonly salt: Uint8Array;
  readonly chunkBytes: number;
  /** The number of chunks. */
  readonly count: number;
  /** The offset in the stored bytes at which the chunks end and the trailer begins. */
  readonly trailerAt: number;
  readonly storedBytes: number;
  readonly #table: Uint8Array;
  readonly #tagBytes: number;
  /** The offset of each chunk of a compressed blob, followed by `trailerAt`. */
  readonly #offsets: Uint32Array | undefined;

  /** @throws OperatingError EIO if the encoding is not valid */
  constructor({ blob, codec, encoding }: Pick<Location, 'blob' | 'codec' | 'encoding'>) {
    if (codec < 1 || codec > (COMPRESSED | ENCRYPTED)) throw new Undecodable(blob, `its codec, ${codec}, is unknown`);
    if (encoding === undefined) throw new Undecodable(blob, 'its location has no encoding');
    const { contentBytes, parameters } = encoding;
    const saltBytes = isEncryptedBlob({ codec }) ? SALT_BYTES : 0;
    const shift = parameters[saltBytes] ?? 0;
    this.blob = blob;
    this.codec = codec;
    this.encoding = encoding;
    this.salt = parameters.subarray(0, saltBytes);
    this.chunkBytes = 2 ** shift;
    this.count = Math.ceil(contentBytes / this.chunkBytes);
    this.#table = parameters.subarray(saltBytes + 1);
    this.#tagBytes = saltBytes > 0 ? TAG_BYTES : 0;
    const tableBytes = isCompressed({ codec }) ? ENTRY_BYTES * this.count : 0;
    const sized =
      contentBytes > 0 && contentBytes <= BLOB_BYTES_MAX && shift >= CHUNK_SHIFT_MIN && shift <= CHUNK_SHIFT_MAX;
    if (!sized || this.#table.length !== tableBytes) {
      throw new Undecodable(blob, 'the parameters of its encoding are not valid');
    }
    this.#offsets = tableBytes > 0 ? this.#sumTable() : undefined;
    this.trailerAt = this.offsetOf(this.count);
    this.storedBytes = this.trailerAt + parameters.length + TRAILER_FIELDS_BYTES + (saltBytes > 0 ? SEAL_BYTES : 0);
  }

  #sumTable(): Uint32Array {
    const offsets = new Uint32Array(this.count + 1);
    for (let chunk = 0, at = 0; chunk < this.count; chunk++) {
      const compressed = (this.#table[ENTRY_BYTES * chunk] ?? 0) | ((this.#table[ENTRY_BYTES * chunk + 1] ?? 0) << 8);
      const bytes = this.#contentAt(chunk + 1) - this.#contentAt(chunk);
      if (compressed >= bytes) throw new Undecodable(this.blob, 'its chunk table is not valid');
      at += (compressed > 0 ? compressed : bytes) + this.#tagBytes;
      offsets[chunk + 1] = at;
    }
    return offsets;
  }

  #contentAt(chunk: number): number {
    return Math.min(chunk * this.chunkBytes, this.encoding.contentBytes);
  }

  /** Returns the offset of a chunk in the stored bytes. The chunk after the last is the trailer. */
  offsetOf(chunk: number): number {
    return this.#offsets?.[chunk] ?? this.#contentAt(chunk) + chunk * this.#tagBytes;
  }

  /**
   * Estimates the stored size of the content before an offset. The content of one chunk counts as evenly compressed.
   */
  storedBytesBefore(offset: number): number {
    if (offset >= this.encoding.contentBytes) return this.trailerAt;
    const chunk = Math.floor(offset / this.chunkBytes);
    const start = this.#contentAt(chunk);
    const share = (offset - start) / (this.#contentAt(chunk + 1) - start);
    return this.offsetOf(chunk) + share * (this.offsetOf(chunk + 1) - this.offsetOf(chunk));
  }

  /** Describes the chunks from `first` up to, but not including, `end`. */
  chunks(first: number, end: number): Chunks {
    const table = this.#offsets ? this.#table.subarray(ENTRY_BYTES * first, ENTRY_BYTES * end) : NO_BYTES;
    return {
      blob: this.blob,
      first,
      chunkBytes: this.chunkBytes,
      contentBytes: this.#contentAt(end) - this.#contentAt(first),
      table,
    };
  }
}

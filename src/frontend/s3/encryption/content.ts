/**
 * Encrypts and decrypts the content of SSE-C objects. The stored file describes itself, because a snapshot keeps no
 * list of parts. ../README.md has the format.
 */
import { Buffer } from 'node:buffer';
import { SEAL_BYTES } from '../../../base/crypto/sealed.js';
import { OperatingError } from '../../../base/errors.js';
import { KiB } from '../../../base/limits.js';
import type { Draft, ObjectInfo, ObjectPart, ObjectReader } from '../../../engine/namespace/api/object-store.js';
import type { CustomerKey } from './customer-key.js';

/** A ranged read decrypts less than two of these in vain. */
const CHUNK_BYTES = 64 * KiB;
const SEALED_CHUNK_BYTES = CHUNK_BYTES + SEAL_BYTES;
/** An entry of the table of parts: the number (2 bytes) and the size of the plaintext (6 bytes). */
const ENTRY_BYTES = 8;
/** The part number of an object that was not uploaded in parts. */
export const WHOLE_OBJECT = 0;

type SealedReader = Pick<ObjectReader, 'read'> & { readonly info: Pick<ObjectInfo, 'etag' | 'size' | 'customerKey'> };
type PartSize = Pick<ObjectPart, 'number' | 'size'>;

/** Returns the size that this much plaintext has when it is encrypted. */
export const sealedSize = (bytes: number): number => bytes + SEAL_BYTES * Math.ceil(bytes / CHUNK_BYTES);
/** The inverse of `sealedSize`. */
export const plainSize = (sealedBytes: number): number =>
  sealedBytes - SEAL_BYTES * Math.ceil(sealedBytes / SEALED_CHUNK_BYTES);

/** Binds a chunk to its place. */
function contextOf(part: number, chunk: number): Buffer {
  const context = Buffer.allocUnsafe(8);
  context.writeUInt32LE(part, 0);
  context.writeUInt32LE(chunk, 4);
  return context;
}

/** Encrypts one object or part into a draft. */
export class Encrypter {
  readonly #chunk = Buffer.allocUnsafeSlow(CHUNK_BYTES);
  #filled = 0;
  #chunks = 0;

  constructor(
    private readonly draft: Pick<Draft, 'write'>,
    private readonly key: CustomerKey,
    private readonly part: number,
  ) {}

  async write(data: Uint8Array): Promise<void> {
    for (let at = 0; at < data.length;) {
      const piece = data.subarray(at, at + CHUNK_BYTES - this.#filled);
      this.#chunk.set(piece, this.#filled);
      at += piece.length;
      this.#filled += piece.length;
      if (this.#filled === CHUNK_BYTES) await this.end();
    }
  }

  /** Writes the chunk that has been started. */
  async end(): Promise<void> {
    if (this.#filled === 0) return;
    const chunkIndex = this.#chunks++;
    const sealed = this.key.seal(this.#chunk.subarray(0, this.#filled), contextOf(this.part, chunkIndex));
    this.#filled = 0;
    await this.draft.write(sealed);
  }
}

/** Returns the table that follows the parts of an object. @param parts with the sizes of their plaintext */
export function tableOfParts(parts: readonly PartSize[]): Buffer {
  const table = Buffer.alloc(parts.length * ENTRY_BYTES);
  for (const [index, { number, size }] of parts.entries()) {
    table.writeUIntLE(size, table.writeUInt16LE(number, index * ENTRY_BYTES), 6);
  }
  return table;
}

function damaged(what: string): OperatingError {
  return new OperatingError('EIO', `${what} of an object with a customer key is damaged or was altered`);
}

/** Yields a range in pieces of `bytes`. Only the last may be shorter. */
async function* piecesOf(
  reader: SealedReader,
  start: number,
  end: number,
  bytes: number,
): AsyncGenerator<Uint8Array, void, undefined> {
  const buffer = Buffer.allocUnsafe(Math.min(bytes, end - start));
  let filled = 0;
  for await (const data of reader.read(start, end)) {
    for (let at = 0; at < data.length;) {
      const piece = data.subarray(at, at + bytes - filled);
      at += piece.length;
      if (piece.length === bytes) {
        yield piece;
      } else {
        buffer.set(piece, filled);
        filled = (filled + piece.length) % bytes;
        if (filled === 0) yield buffer;
      }
    }
  }
  if (filled > 0) yield buffer.subarray(0, filled);
}

/**
 * A completion need not have the key, so the table is checked against the index, and its entries through the chunks'
 * contexts.
 */
async function readParts(reader: SealedReader, storedBytes: number): Promise<PartSize[]> {
  const { etag, size } = reader.info;
  const tableBytes = Number(etag.split('-')[1] ?? 0) * ENTRY_BYTES;
  if (tableBytes > storedBytes) throw damaged('the table of parts');
  const parts: PartSize[] = tableBytes === 0 ? [{ number: WHOLE_OBJECT, size }] : [];
  for await (const piece of piecesOf(reader, storedBytes - tableBytes, storedBytes, ENTRY_BYTES)) {
    const entry = Buffer.from(piece.buffer, piece.byteOffset, piece.length);
    const number = entry.readUInt16LE(0);
    if (number <= (parts.at(-1)?.number ?? 0)) throw damaged('the table of parts');
    parts.push({ number, size: entry.readUIntLE(2, 6) });
  }
  const sum = (of: (bytes: number) => number): number => parts.reduce((total, part) => total + of(part.size), 0);
  if (sum((bytes) => bytes) !== size || sum(sealedSize) + tableBytes !== storedBytes) throw damaged('the size');
  return parts;
}

/** Yields a range of an object's plaintext. */
export async function* decrypt(
  reader: SealedReader,
  key: CustomerKey,
  start: number,
  end: number,
): AsyncGenerator<Uint8Array, void, undefined> {
  let partStart = 0;
  let storedStart = 0;
  for (const { number, size } of await readParts(reader, reader.info.customerKey?.storedBytes ?? 0)) {
    const from = Math.max(start - partStart, 0);
    const to = Math.min(end - partStart, size);
    if (from < to) {
      let chunk = Math.floor(from / CHUNK_BYTES);
      const storedEnd = storedStart + Math.min(Math.ceil(to / CHUNK_BYTES) * SEALED_CHUNK_BYTES, sealedSize(size));
      for await (const sealed of piecesOf(
        reader,
        storedStart + chunk * SEALED_CHUNK_BYTES,
        storedEnd,
        SEALED_CHUNK_BYTES,
      )) {
        const data = key.unseal(sealed, contextOf(number, chunk));
        if (data === undefined) throw damaged('the content');
        yield data.subarray(Math.max(from - chunk * CHUNK_BYTES, 0), to - chunk * CHUNK_BYTES);
        chunk++;
      }
    }
    partStart += size;
    storedStart += sealedSize(size);
  }
}

/** Returns a part with the size of its plaintext. Without the key, it has no checksum. */
export function plainPart<T extends ObjectPart>(part: T, key: CustomerKey | undefined): T {
  return { ...part, size: plainSize(part.size), checksum: key?.unsealChecksum(part.checksum) ?? '' };
}

/** Returns a reader of the plaintext. A draft cannot share its content. */
export function decrypting(reader: ObjectReader, key: CustomerKey): ObjectReader {
  const { checksum } = reader.info;
  return {
    info: { ...reader.info, checksum: checksum && { ...checksum, value: key.unsealChecksum(checksum.value) } },
    parts: async () => (await reader.parts()).map((part) => plainPart(part, key)),
    read: (start, end) => decrypt(reader, key, start, end),
    close: () => reader.close(),
  };
}

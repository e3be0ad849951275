/**
 * Writes a view of the index as a stream, and reads such a stream back. Both directions hold about one chunk in memory.
 * The `ostraka index export` and `import` commands, index backups and recovery use this.
 */
import { Buffer } from 'node:buffer';
import { DecodeError } from '../../base/data/bytes.js';
import { KiB } from '../../base/limits.js';
import { checksum, CHECKSUM_BYTES, sameBytes } from '../../base/native/checksums.js';
import type { Clock } from '../../base/async/clock.js';
import { MESSAGE_OVERHEAD_BYTES, type MessageCipher } from '../../base/crypto/message-cipher.js';
import { OperatingError } from '../../base/errors.js';
import {
  chain,
  decodeChunk,
  decodeExportHeader,
  decodePreamble,
  encodeChunk,
  encodeExportHeader,
  encodeExportTrailer,
  headerRestBytes,
  PartCipher,
  PREAMBLE_BYTES,
  type ExportAbout,
} from './export-format.js';
import type { IndexView, Row } from './api/index-store.js';
import { pages } from './kv/pages.js';

/**
 * The approximate size of the rows in one chunk of an export. The writer and the reader each hold one chunk at a time.
 */
const EXPORT_CHUNK_BYTES = 64 * KiB;
/** The number of rows per scan. Even the largest rows then take only a few megabytes. */
const SCAN_ROWS = 64;
/** The most rows in a chunk, however small they are, because a chunk is encoded within one event-loop tick. */
const CHUNK_ROWS_MAX = 1024;

export function allRows(view: Pick<IndexView, 'scan'>): AsyncIterable<Row[]> {
  return pages(view, { start: Buffer.from([0]), end: Buffer.from([0xff]), limit: SCAN_ROWS });
}

/**
 * Yields the export piece by piece.
 * @param pause called after each chunk with the number of rows so far
 * @param cipher encrypts the export of an encrypted pool
 */
export function exportRows(
  view: Pick<IndexView, 'scan'>,
  about: ExportAbout,
  pause: (rows: number) => Promise<void>,
  cipher?: MessageCipher,
): AsyncGenerator<Buffer, void, undefined> {
  return exportPages(allRows(view), about, pause, cipher);
}

/** Works like `exportRows`, for any rows in the order of their keys. */
export async function* exportPages(
  source: AsyncIterable<readonly Row[]>,
  about: ExportAbout,
  pause: (rows: number) => Promise<void>,
  cipher?: MessageCipher,
): AsyncGenerator<Buffer, void, undefined> {
  const header = encodeExportHeader(about, cipher);
  const parts = cipher === undefined ? undefined : new PartCipher(cipher, header);
  yield header;
  let chained: Buffer = Buffer.alloc(CHECKSUM_BYTES);
  let chunks = 0;
  let count = 0;
  for await (const rows of chunksOf(source)) {
    const chunk = encodeChunk(rows, true, parts);
    chained = chain(chained, chunk.checksum);
    chunks++;
    count += rows.length;
    yield chunk.bytes;
    await pause(count);
  }
  yield encodeExportTrailer(chunks, count, chained, parts);
}

/** Yields all rows in groups that are quick to compress, however large the rows are. */
async function* chunksOf(source: AsyncIterable<readonly Row[]>): AsyncGenerator<Row[], void, undefined> {
  let rows: Row[] = [];
  let bytes = 0;
  for await (const some of source) {
    for (const row of some) {
      rows.push(row);
      bytes += row.key.length + row.value.length;
      if (bytes < EXPORT_CHUNK_BYTES && rows.length < CHUNK_ROWS_MAX) continue;
      yield rows;
      rows = [];
      bytes = 0;
    }
  }
  if (rows.length > 0) yield rows;
}

/** Takes so many bytes at a time from a stream of pieces. */
class Pieces {
  readonly #source: AsyncIterator<Uint8Array>;
  #rest: Buffer = Buffer.alloc(0);

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source[Symbol.asyncIterator]();
  }

  async take(bytes: number): Promise<Buffer> {
    while (this.#rest.length < bytes) {
      const next = await this.#source.next();
      if (next.done === true) throw new DecodeError('the export ends early');
      this.#rest = this.#rest.length === 0 ? Buffer.from(next.value) : Buffer.concat([this.#rest, next.value]);
    }
    const taken = this.#rest.subarray(0, bytes);
    this.#rest = this.#rest.subarray(bytes);
    return taken;
  }

  async end(): Promise<void> {
    while (this.#rest.length === 0) {
      const next = await this.#source.next();
      if (next.done === true) return;
      this.#rest = Buffer.from(next.value);
    }
    throw new DecodeError('there is extra data after the export');
  }

  async close(): Promise<void> {
    await this.#source.return?.();
  }
}

/**
 * Reads an export. The caller may trust the rows only after `rows` has finished, because only the trailer proves them
 * complete.
 */
export class ExportReader {
  private constructor(
    readonly about: ExportAbout,
    private readonly pieces: Pieces,
    private readonly what: string,
    private readonly parts: PartCipher | undefined,
  ) {}

  /**
   * Reads the header.
   * @param what the name of the stream in error messages
   * @param cipher that of an encrypted pool, which accepts only exports that were sealed with its key
   * @throws OperatingError EBADMSG if the stream is damaged, truncated, not an export, or does not fit the key; any
   * error of the source
   */
  static async open(source: AsyncIterable<Uint8Array>, what: string, cipher?: MessageCipher): Promise<ExportReader> {
    const pieces = new Pieces(source);
    try {
      const preamble = Buffer.from(await pieces.take(PREAMBLE_BYTES));
      const rest = await pieces.take(headerRestBytes(preamble));
      const about = decodeExportHeader(preamble, rest, cipher);
      return new ExportReader(about, pieces, what, cipher === undefined ? undefined : new PartCipher(cipher, rest));
    } catch (error) {
      await pieces.close();
      throw damaged(error, what);
    }
  }

  /**
   * Yields all rows in key order, one chunk at a time. It can be called once.
   * @throws the same errors as `open`
   */
  async *rows(): AsyncGenerator<readonly Row[], void, undefined> {
    const { pieces, parts } = this;
    const sealBytes = parts === undefined ? 0 : MESSAGE_OVERHEAD_BYTES;
    let chained: Buffer = Buffer.alloc(CHECKSUM_BYTES);
    let chunks = 0;
    let count = 0;
    let last: Buffer | undefined;
    try {
      for (;;) {
        const bytes = Buffer.from(await pieces.take(PREAMBLE_BYTES));
        const sum = Buffer.from(await pieces.take(CHECKSUM_BYTES));
        const preamble = decodePreamble(bytes);
        if (preamble.kind === 'trailer') {
          if (!sameBytes(checksum(bytes, chained), sum)) {
            throw new DecodeError('the trailer does not match the preceding chunks');
          }
          if (preamble.chunks !== chunks || preamble.rows !== count) {
            throw new DecodeError(`it has ${count} rows instead of ${preamble.rows}`);
          }
          parts?.unseal(bytes, await pieces.take(sealBytes));
          await pieces.end();
          return;
        }
        const stored = await pieces.take(preamble.storedBytes + sealBytes);
        if (!sameBytes(checksum(bytes, stored), sum)) throw new DecodeError('a chunk does not match its checksum');
        const rows = decodeChunk(preamble, parts?.unseal(bytes, stored) ?? stored, last);
        chained = chain(chained, sum);
        chunks++;
        count += rows.length;
        last = rows.at(-1)?.key ?? last;
        yield rows;
      }
    } catch (error) {
      throw damaged(error, this.what);
    } finally {
      await pieces.close();
    }
  }

  /**
   * Verifies the rest of the stream, and resolves to the number of rows.
   * @throws the same errors as `open`
   */
  async verify(clock: Pick<Clock, 'yield'>): Promise<number> {
    let count = 0;
    for await (const rows of this.rows()) {
      count += rows.length;
      await clock.yield();
    }
    return count;
  }
}

function damaged(error: unknown, what: string): unknown {
  if (!(error instanceof DecodeError) && !(error instanceof SyntaxError)) return error;
  return new OperatingError('EBADMSG', `${what} cannot be used: ${error.message}`, {
    hint: 'Nothing was changed. Use another copy of it.',
  });
}

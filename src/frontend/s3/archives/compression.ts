/** Recognises and decompresses the formats that MinIO accepts for an archive: gzip, S2, Snappy, zstd, LZ4 and bzip2. */
import { Buffer } from 'node:buffer';
import type { Transform } from 'node:stream';
import { createGunzip, createZstdDecompress } from 'node:zlib';
import * as bzip2 from 'compress-utils/bz2/decompress';
import * as lz4 from 'compress-utils/lz4/decompress';
import type { Clock } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { asOperatingError } from '../../../base/errors.js';
import { KiB } from '../../../base/limits.js';
import { archiveTooLarge, unreadableArchive } from './errors.js';
import { ARCHIVE_BYTES_MAX, ARCHIVES_BYTES_MAX } from './limits.js';
import { decodeS2 } from './s2.js';

/** The input that a decompressor gets between two yields to the event loop. bzip2 needs milliseconds for it. */
const DECOMPRESSION_STEP_BYTES = 16 * KiB;
/** The code of a `CompressError` for output beyond `maxOutput`. */
const SIZE_LIMIT = 9;

type Decoder = (compressed: Buffer) => Iterable<Uint8Array> | AsyncIterable<Uint8Array>;

function streamDecoder(create: () => Transform): Decoder {
  return async function* (compressed) {
    const output: AsyncIterable<Buffer> = create().end(compressed);
    try {
      yield* output;
    } catch (thrown) {
      throw unreadableArchive(asOperatingError(thrown).message);
    }
  };
}

function decoderOf(library: Pick<typeof lz4, 'createDecompressStream'>): Decoder {
  return async function* (compressed) {
    const stream = await library.createDecompressStream({ maxOutput: ARCHIVE_BYTES_MAX });
    try {
      for (let at = 0; at < compressed.length; at += DECOMPRESSION_STEP_BYTES) {
        yield stream.write(compressed.subarray(at, at + DECOMPRESSION_STEP_BYTES));
      }
      yield stream.finish();
    } catch (thrown) {
      if (!(thrown instanceof lz4.CompressError)) throw thrown;
      const code: number = thrown.code;
      throw code === SIZE_LIMIT ? archiveTooLarge() : unreadableArchive(thrown.message);
    } finally {
      stream.destroy();
    }
  };
}

/** The magic number of the first block tells a stream from a tar file whose first name begins with "BZh". */
const BZIP2_BLOCK = Buffer.from('314159265359', 'hex');
const BZIP2_HEADER_BYTES = 4;

/** A file may have several streams, as from pbzip2, but the library reads only one. */
async function* decodeBzip2(compressed: Buffer): AsyncGenerator<Uint8Array> {
  const decode = decoderOf(bzip2);
  let start = 0;
  for (let block = BZIP2_HEADER_BYTES; block >= 0;) {
    block = compressed.indexOf(BZIP2_BLOCK, block + BZIP2_BLOCK.length);
    const end = block < 0 ? compressed.length : block - BZIP2_HEADER_BYTES;
    if (block >= 0 && !/^BZh[1-9]$/.test(compressed.toString('latin1', end, block))) continue;
    yield* decode(compressed.subarray(start, end));
    start = end;
  }
}

/** Each pattern matches the first bytes of a format, in hexadecimal. */
const FORMATS: readonly (readonly [RegExp, Decoder])[] = [
  [/^1f8b08/, streamDecoder(createGunzip)],
  [/^ff060000/, decodeS2],
  [/^(28b52ffd|5.2a4d18)/, streamDecoder(createZstdDecompress)],
  [/^04224d18/, decoderOf(lz4)],
  [/^425a683.314159265359/, decodeBzip2],
];
const MAGIC_BYTES_MAX = 10;

/** One decoder runs at a time, because its window may be as large as an archive. */
const decoding = new Mutex();
const decompressedBytes = new Semaphore(ARCHIVES_BYTES_MAX);

/** Runs `work` with the archive in its plain form, once there is memory for that. @throws S3Error */
export async function withDecompressed<T>(
  sent: Buffer,
  clock: Pick<Clock, 'yield'>,
  work: (archive: Buffer) => Promise<T>,
): Promise<T> {
  const magic = sent.toString('hex', 0, MAGIC_BYTES_MAX);
  const [, decoder] = FORMATS.find(([pattern]) => pattern.test(magic)) ?? [];
  if (decoder === undefined) return work(sent);

  const decode = (target?: Buffer): Promise<number> =>
    decoding.enqueue(async () => {
      let bytes = 0;
      for await (const piece of decoder(sent)) {
        if (bytes + piece.length > ARCHIVE_BYTES_MAX) throw archiveTooLarge();
        target?.set(piece, bytes);
        bytes += piece.length;
        await clock.yield();
      }
      return bytes;
    });
  // The first pass only measures, so that a small archive reserves little and many can be unpacked at once.
  const plainBytes = await decode();
  return decompressedBytes.run(async () => {
    const archive = Buffer.alloc(plainBytes);
    await decode(archive);
    return work(archive);
  }, plainBytes);
}

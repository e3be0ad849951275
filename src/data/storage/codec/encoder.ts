/**
 * Turns a new blob's content into its stored bytes: it compresses the chunks that shrink, encrypts them, and appends
 * the trailer.
 */
import type { Random } from '../../../base/async/clock.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { allSettled } from '../../../base/errors.js';
import { SHARD_ALIGN_BYTES, KiB, MiB } from '../../../base/limits.js';
import type { BlobProfile } from '../api/storage.js';
import { bytesPerShard } from '../format/record.js';
import { ENCODING_OVERHEAD_BYTES_MAX } from '../limits.js';
import type { ChunkCodec } from './chunk-codec.js';
import {
  COMPRESSED,
  encodeParameters,
  ENCRYPTED,
  ENTRY_BYTES,
  EncodedBlobLayout,
  NO_BYTES,
  SALT_BYTES,
  TAG_BYTES,
} from './layout.js';
import type { StoredBuffers } from './stored-buffers.js';
import { encodeBlobTrailer } from './trailer.js';

/**
 * The chunks of a compressed blob. Larger ones would compress a few percent better, but each small read decompresses a
 * whole chunk.
 */
const COMPRESSED_CHUNK_BYTES = 32 * KiB;
/**
 * The chunks of a blob that is only encrypted. Their tags take 0.2 % of the space, and half of all chunks lie within
 * one frame.
 */
const ENCRYPTED_CHUNK_BYTES = 8 * KiB;
/** A blob is compressed in slices of this size, so that several threads share the work. */
const COMPRESS_SLICE_BYTES = 1 * MiB;
/**
 * A blob is stored compressed only if that saves this share of it. Less would not pay for the table and the larger
 * chunks.
 */
const SAVING_MIN = 1 / 32;

export interface EncoderOptions {
  readonly codec: ChunkCodec;
  readonly buffers: StoredBuffers;
  readonly keys: { derive(purpose: 'blob', salt: Uint8Array): Uint8Array } | undefined;
  readonly random: Random;
  /** See `StorageOptions.mayCompress`. */
  readonly mayCompress: (() => Promise<boolean>) | undefined;
}

/** The stored form of a blob, and the fields of its location that describe it. */
export interface Encoded {
  readonly fields: Pick<Location, 'codec' | 'bytes' | 'encoding'>;
  /** The stored bytes. Zeros may follow them up to the end of a block. */
  readonly data: Uint8Array;
}

function plain(content: Uint8Array): Encoded {
  return { fields: { codec: 0, bytes: content.length }, data: content };
}

/** Fills the last block of a blob's stored bytes with zeros, because direct I/O writes only whole blocks. */
export function padded(buffer: Uint8Array, storedBytes: number): Uint8Array {
  return buffer.subarray(0, Math.ceil(storedBytes / SHARD_ALIGN_BYTES) * SHARD_ALIGN_BYTES).fill(0, storedBytes);
}

export class Encoder {
  readonly #options: EncoderOptions;

  constructor(options: EncoderOptions) {
    this.#options = options;
  }

  /** Runs `write` with the stored form of `content`, which is valid until `write` has settled. */
  with<T>(
    blob: BlobId,
    content: Uint8Array,
    profile: BlobProfile,
    write: (encoded: Encoded) => Promise<T>,
  ): Promise<T> {
    const { keys, buffers } = this.#options;
    if (keys === undefined && profile.compressionLevel === 0) return write(plain(content));
    return buffers.with(content.length + ENCODING_OVERHEAD_BYTES_MAX, async (work) =>
      write(await this.encode(blob, content, profile, work)),
    );
  }

  /** @param givenSalt the salt, if the pool's owner has drawn it */
  async encode(
    blob: BlobId,
    content: Uint8Array,
    { k, compressionLevel }: Pick<BlobProfile, 'k' | 'compressionLevel'>,
    work: Uint8Array,
    givenSalt?: Uint8Array,
  ): Promise<Encoded> {
    const { codec, keys, random, mayCompress } = this.#options;
    // The salt makes the key unique even if a crash or a copy of the pool repeats the blob's id.
    const salt = keys ? (givenSalt ?? random.bytes(SALT_BYTES)) : NO_BYTES;
    const layoutOf = (bits: number, chunkBytes: number, table: Uint8Array): EncodedBlobLayout => {
      const encoding = { contentBytes: content.length, parameters: encodeParameters(salt, chunkBytes, table) };
      return new EncodedBlobLayout({ blob, codec: bits | (keys ? ENCRYPTED : 0), encoding });
    };
    let layout = keys && layoutOf(0, ENCRYPTED_CHUNK_BYTES, NO_BYTES);
    const uncompressedBytes = layout?.storedBytes ?? content.length;
    // Shards consist of whole blocks, so a blob with one block in each cannot shrink.
    if (compressionLevel > 0 && uncompressedBytes > k * SHARD_ALIGN_BYTES) {
      const compressed = layoutOf(
        COMPRESSED,
        COMPRESSED_CHUNK_BYTES,
        await this.#compress(blob, content, compressionLevel, work),
      );
      const shrinks =
        bytesPerShard(compressed.storedBytes, k) <= bytesPerShard(uncompressedBytes, k) * (1 - SAVING_MIN);
      if (shrinks && (await mayCompress?.()) !== false) layout = compressed;
    }
    if (layout === undefined) return plain(content);
    const key = keys?.derive('blob', salt) ?? NO_BYTES;
    await codec.pack(layout.chunks(0, layout.count), key, content, work);
    work.set(encodeBlobTrailer(layout, key, random), layout.trailerAt);
    return {
      fields: { codec: layout.codec, bytes: layout.storedBytes, encoding: layout.encoding },
      data: padded(work, layout.storedBytes),
    };
  }

  /** Compresses slices of the content in parallel, and resolves with the chunk table. */
  async #compress(blob: BlobId, content: Uint8Array, level: number, work: Uint8Array): Promise<Uint8Array> {
    const chunkBytes = COMPRESSED_CHUNK_BYTES;
    const table = new Uint8Array(ENTRY_BYTES * Math.ceil(content.length / chunkBytes));
    const slices = Array.from({ length: Math.ceil(content.length / COMPRESS_SLICE_BYTES) }, async (_, index) => {
      const slice = content.subarray(index * COMPRESS_SLICE_BYTES, (index + 1) * COMPRESS_SLICE_BYTES);
      const first = (index * COMPRESS_SLICE_BYTES) / chunkBytes;
      const chunks = {
        blob,
        first,
        chunkBytes,
        contentBytes: slice.length,
        table: table.subarray(ENTRY_BYTES * first),
      };
      await this.#options.codec.compress(chunks, level, slice, work.subarray(first * (chunkBytes + TAG_BYTES)));
    });
    // The buffer must not return to its pool while a thread still writes to it.
    for (const outcome of await allSettled(slices)) {
      if (outcome.status === 'rejected') throw outcome.reason;
    }
    return table;
  }
}

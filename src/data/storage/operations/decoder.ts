/**
 * Reads the content of compressed and encrypted blobs. It fetches the chunks that hold a range, and decodes them.
 *
 * Checksums and digests can be forged, so a chunk may fail to decode although `ShardReader` accepted it. The chunk is
 * then read again without one set of shards after another until it decodes, and the shards that had to be left out are
 * reported as damaged. Heal reconstructs from stored bytes that were verified in this way, so an altered shard does not
 * spread.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { assert } from '../../../base/assert.js';
import type { Awaitable } from '../../../base/async/awaitable.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import type { BlobId } from '../../../base/data/ids.js';
import { blobContentBytes, type BlobEncoding, type Location } from '../../../base/data/location.js';
import { OperatingError } from '../../../base/errors.js';
import { FUSE_IO_BYTES_MAX } from '../../../base/limits.js';
import { sameBytes } from '../../../base/native/checksums.js';
import { nativeIo } from '../../../base/native/native-io.js';
import type { ChunkCodec } from '../codec/chunk-codec.js';
import { padded } from '../codec/encoder.js';
import { isEncryptedBlob, EncodedBlobLayout, NO_BYTES, Undecodable } from '../codec/layout.js';
import { suspectSets } from '../codec/shard-search.js';
import type { StoredBuffers } from '../codec/stored-buffers.js';
import { decodeTrailer, TRAILER_BYTES_MAX } from '../codec/trailer.js';
import { shardLocation, presentShards, type StorageState } from '../disks/pool.js';
import { stripeGeometry } from '../format/record.js';
import { DECODING_BYTES_MAX } from '../limits.js';
import type { ShardReader } from './reader.js';

/** The blobs whose key and chunk offsets are cached, at 1 to 3 KiB each. A miss costs about a tenth of a small read. */
const DECODED_BLOBS_MAX = 2048;

/** What the reads of one blob share. */
interface Opened {
  readonly layout: EncodedBlobLayout;
  /** Empty without encryption. */
  readonly key: Uint8Array;
}

/** A range of a blob's content, and the buffer that receives it. */
interface Wanted {
  readonly offset: number;
  readonly out: Uint8Array;
}

/** Receives the shards that were found to be wrong. */
type Blame = (shards: readonly number[]) => void;

const NOTHING: Wanted = { offset: 0, out: NO_BYTES };

export class Decoder {
  readonly #pool: StorageState;
  readonly #reader: ShardReader;
  readonly #codec: ChunkCodec;
  readonly #buffers: StoredBuffers;
  readonly #memory = new Semaphore(DECODING_BYTES_MAX);
  /** Heal holds its buffer while it waits for a slow disk, so it must not use up the memory of reads. */
  readonly #backgroundMemory = new Semaphore(DECODING_BYTES_MAX);
  /** Made when it is first needed, which is never in a pool without encoded blobs. */
  #opened: LRUCache<BlobId, Opened> | undefined;

  constructor(pool: StorageState, reader: ShardReader, codec: ChunkCodec, buffers: StoredBuffers) {
    this.#pool = pool;
    this.#reader = reader;
    this.#codec = codec;
    this.#buffers = buffers;
  }

  /**
   * Whether the blob's stored bytes are its content. In an encrypted pool they never are, so that no forged plain blob
   * is read.
   */
  isPlain({ codec }: Location): boolean {
    return codec === 0 && this.#pool.options.keys === undefined;
  }

  /** See `Storage.read`. */
  async read(location: Location, offset: number, out: Uint8Array): Promise<void> {
    const opened = this.#open(location);
    const { layout } = opened;
    assert(
      offset >= 0 && offset + out.length <= blobContentBytes(location),
      () => `read ${offset}+${out.length} of blob ${location.blob}`,
    );
    if (out.length === 0) return;
    const first = Math.floor(offset / layout.chunkBytes);
    const end = Math.ceil((offset + out.length) / layout.chunkBytes);
    const from = layout.offsetOf(first);
    const bytes = layout.offsetOf(end) - from;
    const buffers = this.#buffers.poolFor(bytes);
    // Each promise and closure shows in the rate of small reads, so this does without `#withBuffer`.
    const read = async (): Promise<void> => {
      const buffer = buffers.take();
      try {
        const stored = buffer.subarray(0, bytes);
        await this.#reader.read(location, from, stored);
        const good = this.#codec.decode(
          layout.chunks(first, end),
          opened.key,
          stored,
          offset - first * layout.chunkBytes,
          out,
        );
        if ((typeof good === 'number' ? good : await good) < end - first) {
          await this.#decode(location, opened, { first, end, stored }, { offset, out }, this.#reporter(location));
        }
      } finally {
        buffers.give(buffer);
      }
    };
    this.#pool.pins.pin(location.blob);
    try {
      // A small read must not wait for read-ahead. The requests in flight bound the small ones.
      if (buffers.bytes < FUSE_IO_BYTES_MAX) await read();
      else await this.#memory.run(read, buffers.bytes);
    } finally {
      this.#pool.pins.unpin(location.blob);
    }
  }

  /**
   * Runs `work` with all of a blob's stored bytes, after they have been decoded successfully. Shards that were wrong
   * are reported.
   * @throws OperatingError EIO if that is not possible
   */
  withStored<T>(location: Location, work: (stored: Uint8Array) => Promise<T>): Promise<T> {
    return this.#withStored(location, this.#reporter(location), work);
  }

  /** See `Storage.alteredShards`. */
  async alteredShards(location: Location): Promise<number[] | undefined> {
    try {
      return this.isPlain(location) ? [] : await this.#compareShards(location);
    } catch (thrown) {
      if (!(thrown instanceof OperatingError)) throw thrown;
      // Checksums already reveal that too few shards can be read.
      return thrown instanceof Undecodable ? undefined : [];
    }
  }

  #compareShards(location: Location): Promise<number[]> {
    const shards = presentShards(location);
    const { k, m, shardBytes } = stripeGeometry(location);
    return this.#withStored(
      location,
      () => undefined,
      async (stored) => {
        const altered = new Set<number>();
        const stepBytes = Math.min(shardBytes, FUSE_IO_BYTES_MAX / 4);
        const found = Buffer.allocUnsafe(stepBytes);
        const parity = Buffer.allocUnsafe(stepBytes);
        // Small steps keep the computation of parity from holding up the event loop.
        for (let at = 0; at < shardBytes; at += stepBytes) {
          const bytes = Math.min(stepBytes, shardBytes - at);
          const data = Array.from({ length: k + m }, (_, shard) =>
            shard < k ? sliceOf(stored, shard * shardBytes + at, bytes) : undefined,
          );
          for (const shard of shards) {
            if (altered.has(shard) || !(await this.#reader.readShard(location, shard, at, found.subarray(0, bytes)))) {
              continue;
            }
            const expected = data[shard] ?? parity.subarray(0, bytes);
            const targets = data.map((_, each) => (each === shard ? expected : undefined));
            if (shard >= k) nativeIo().rebuild(k, m, data, targets);
            if (!sameBytes(expected, found.subarray(0, bytes))) altered.add(shard);
          }
        }
        return shards.filter((shard) => altered.has(shard));
      },
    );
  }

  /** See `Storage.withEncoding`. */
  async withEncoding(location: Location): Promise<Location> {
    if (this.isPlain(location)) return location;
    this.#checkCodec(location);
    const tail = Buffer.allocUnsafe(Math.min(location.bytes, TRAILER_BYTES_MAX));
    let encoding: BlobEncoding | undefined;
    const accept = (): boolean => {
      encoding = decodeTrailer(location, tail, this.#pool.options.keys);
      return encoding !== undefined && describes({ ...location, encoding });
    };
    await this.#pool.pins.with(location.blob, () =>
      this.#search(location, location.bytes - tail.length, tail, accept, () => undefined),
    );
    return { ...location, ...(encoding && { encoding }) };
  }

  #reporter(location: Location): Blame {
    return (shards) => {
      this.#reader.reportWrong(location, shards);
    };
  }

  #withBuffer<T>({ blob }: Location, bytes: number, work: (buffer: Buffer) => Promise<T>): Promise<T> {
    const weight = this.#buffers.poolFor(bytes).bytes;
    return this.#pool.pins.with(blob, () => this.#backgroundMemory.run(() => this.#buffers.with(bytes, work), weight));
  }

  async #withStored<T>(location: Location, blame: Blame, work: (stored: Uint8Array) => Promise<T>): Promise<T> {
    const opened = this.#open(location);
    const { layout } = opened;
    return this.#withBuffer(location, location.bytes, async (buffer) => {
      const stored = buffer.subarray(0, location.bytes);
      await this.#reader.read(location, 0, stored);
      await this.#decode(location, opened, { first: 0, end: layout.count, stored }, NOTHING, blame);
      const trailer = stored.subarray(layout.trailerAt);
      const accept = (): boolean => {
        const encoding = decodeTrailer(location, trailer, this.#pool.options.keys);
        return encoding !== undefined && sameEncoding(encoding, layout.encoding);
      };
      if (!accept()) await this.#search(location, layout.trailerAt, trailer, accept, blame);
      return work(padded(buffer, location.bytes));
    });
  }

  /** Decodes the chunks from `first` up to `end`, with which `stored` begins. A bad chunk is replaced in `stored`. */
  async #decode(
    location: Location,
    { layout, key }: Opened,
    { first, end, stored }: { first: number; end: number; stored: Uint8Array },
    { offset, out }: Wanted,
    blame: Blame,
  ): Promise<void> {
    const storedOf = (from: number, to: number): Uint8Array =>
      stored.subarray(layout.offsetOf(from) - layout.offsetOf(first), layout.offsetOf(to) - layout.offsetOf(first));
    const decode = (from: number, to: number): Awaitable<number> => {
      const start = from * layout.chunkBytes - offset;
      const part = out.subarray(Math.max(0, start), to * layout.chunkBytes - offset);
      return this.#codec.decode(layout.chunks(from, to), key, storedOf(from, to), Math.max(0, -start), part);
    };
    for (let next = first; next < end;) {
      const bad = next + (await decode(next, end));
      if (bad === end) return;
      await this.#search(
        location,
        layout.offsetOf(bad),
        storedOf(bad, bad + 1),
        async () => (await decode(bad, bad + 1)) === 1,
        blame,
      );
      next = bad + 1;
    }
  }

  /**
   * Fills `out` with stored bytes from different sets of shards, until `accept` returns true.
   * @throws OperatingError EIO
   */
  async #search(
    location: Location,
    offset: number,
    out: Uint8Array,
    accept: () => Awaitable<boolean>,
    blame: Blame,
  ): Promise<void> {
    const { k, shardBytes } = stripeGeometry(location);
    const online = presentShards(location).filter((shard) =>
      this.#pool.options.diskSet.disk(shardLocation(location, shard).disk),
    );
    const holders = online.filter(
      (shard) => shard * shardBytes < offset + out.length && (shard + 1) * shardBytes > offset,
    );
    for (const suspects of suspectSets(online, holders, k)) {
      const rest = online.filter((shard) => !suspects.includes(shard));
      if (!(await this.#reader.readFrom(location, rest, offset, out)) || !(await accept())) continue;
      blame(suspects);
      return;
    }
    // The wrong shards are unknown. One is reported all the same, so that the pool does not count the blob as healthy
    // (I8).
    blame((holders.length > 0 ? holders : online).slice(0, 1));
    const fault = isEncryptedBlob(location) ? 'fail authentication' : 'are not valid';
    throw new Undecodable(
      location.blob,
      `its stored bytes at offset ${offset} ${fault}, and the other shards cannot replace them`,
    );
  }

  #checkCodec(location: Location): void {
    const encrypted = isEncryptedBlob(location);
    if (encrypted !== (this.#pool.options.keys !== undefined)) {
      throw new Undecodable(
        location.blob,
        encrypted ? 'it is encrypted, but the pool is not' : 'the pool is encrypted, but the blob is not',
      );
    }
  }

  #open(location: Location): Opened {
    const { blob, codec, encoding, bytes } = location;
    this.#opened ??= new LRUCache({ max: DECODED_BLOBS_MAX });
    const cache = this.#opened;
    let opened = cache.get(blob);
    if (opened?.layout.codec !== codec || encoding === undefined || !sameEncoding(opened.layout.encoding, encoding)) {
      this.#checkCodec(location);
      const layout = new EncodedBlobLayout(location);
      opened = { layout, key: this.#pool.options.keys?.derive('blob', layout.salt) ?? NO_BYTES };
      cache.set(blob, opened);
    }
    if (opened.layout.storedBytes !== bytes) throw new Undecodable(blob, 'its size does not match its encoding');
    return opened;
  }
}

function sameEncoding(a: BlobEncoding, b: BlobEncoding): boolean {
  return a === b || (a.contentBytes === b.contentBytes && sameBytes(a.parameters, b.parameters));
}

/** Whether a location's encoding is valid and accounts for exactly its stored bytes. */
function describes(location: Location): boolean {
  try {
    return new EncodedBlobLayout(location).storedBytes === location.bytes;
  } catch (thrown) {
    if (thrown instanceof Undecodable) return false;
    throw thrown;
  }
}

/** Returns a range of the stored bytes, with zeros for what lies past their end. */
function sliceOf(stored: Uint8Array, offset: number, bytes: number): Uint8Array {
  const slice = stored.subarray(offset, offset + bytes);
  return slice.length === bytes ? slice : Buffer.concat([slice], bytes);
}

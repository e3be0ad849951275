/** Fills packs and uploads them. Appending is synchronous, and the caller awaits `room` between appends. */
import { Buffer } from 'node:buffer';
import type { Random } from '../../../../base/async/clock.js';
import { totalLength } from '../../../../base/data/bytes.js';
import { asOperatingError, type OperatingError } from '../../../../base/errors.js';
import { MiB } from '../../../../base/limits.js';
import { DATA_FRAME_BYTES, PACK_BYTES, UPLOADS_MAX } from '../../limits.js';
import type { Objects } from './objects.js';
import { encodeIndex, type PackExtent, newPackId, type PackId, packKey, type PackRanges } from './pack-format.js';
import { computePackParity } from './parity.js';
import { encodeFrames, type PackSealer, storedBytesMax } from './sealer.js';

/** Content that compresses very well closes a pack at this size, which keeps its index within the first read. */
const PACK_CONTENT_BYTES = 64 * MiB;
/** The content of one call to the codec's threads, and the calls at a time for one pack. */
const ENCODE_BYTES = 1 * MiB;
const ENCODES_MAX = 4;

/** Work that runs beside its caller. The first failure is thrown by every later `below`. */
export class Pending {
  readonly #running = new Set<Promise<void>>();
  #failure: OperatingError | undefined;

  add(work: Promise<unknown>): void {
    const tracked: Promise<void> = work
      .catch((thrown: unknown) => {
        this.#failure ??= asOperatingError(thrown);
      })
      .then(() => void this.#running.delete(tracked));
    this.#running.add(tracked);
  }

  /** Resolves when fewer than `count` are running. */
  async below(count: number): Promise<void> {
    while (this.#running.size >= count && this.#failure === undefined) await Promise.race(this.#running);
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Resolves with the first failure, if there is one, when all that is running now has ended. */
  async ended(): Promise<OperatingError | undefined> {
    await Promise.all(this.#running);
    return this.#failure;
  }
}

interface PackSink {
  readonly objects: Objects;
  readonly parityShards: number;
}

/** Builds the content of one pack in memory. */
export class PackBuilder {
  contentBytes = 0;
  /** What has been encoded so far. */
  storedBytes = 0;
  readonly #salt: Buffer;
  readonly #key: Buffer;
  readonly #parts: { table: Buffer; stored: Buffer }[] = [];
  readonly #encoding = new Pending();
  /** The buffers that hold the parts. */
  readonly #held: Buffer[] = [];
  #buffer: Buffer | undefined;

  /**
   * @param spare is shared by packs with frames of one size. Their buffers live long enough for V8 to collect them only
   * late.
   */
  constructor(
    private readonly sealer: PackSealer,
    private readonly frameBytes = DATA_FRAME_BYTES,
    private readonly spare: Buffer[] = [],
  ) {
    this.#salt = sealer.newSalt();
    this.#key = sealer.keyOf(this.#salt);
  }

  append(data: Buffer): void {
    for (let at = 0; at < data.length;) {
      this.#buffer ??= this.#take();
      const filled = this.contentBytes % ENCODE_BYTES;
      const copied = data.copy(this.#buffer, filled, at, at + ENCODE_BYTES - filled);
      at += copied;
      this.contentBytes += copied;
      if (this.contentBytes % ENCODE_BYTES === 0) this.#encode();
    }
  }

  #take(): Buffer {
    return this.spare.pop() ?? Buffer.allocUnsafeSlow(storedBytesMax(ENCODE_BYTES, this.frameBytes));
  }

  #encode(): void {
    const buffer = this.#buffer;
    const part = Math.ceil(this.contentBytes / ENCODE_BYTES) - 1;
    if (buffer === undefined) return;
    this.#buffer = undefined;

    const content = buffer.subarray(0, this.contentBytes - part * ENCODE_BYTES);
    const room = this.#take();
    const firstFrame = (part * ENCODE_BYTES) / this.frameBytes;
    const encoded = encodeFrames(this.#key, this.frameBytes, firstFrame, content, room).then(({ table, stored }) => {
      // A short view would occupy the whole buffer.
      const isShort = stored.length < 0.8 * room.length;
      this.#parts[part] = { table, stored: isShort ? Buffer.from(stored) : stored };
      this.storedBytes += stored.length;
      this.spare.push(buffer);
      if (isShort) this.spare.push(room);
      else this.#held.push(room);
    });
    this.#encoding.add(encoded);
  }

  room(): Promise<void> {
    return this.#encoding.below(ENCODES_MAX);
  }

  /**
   * Writes each copy as a generation of its own, from `first` on. Returns the sum of their sizes.
   * @param ranges the offsets that the appended bytes have
   */
  async upload(
    to: PackSink,
    id: PackId,
    ranges: PackRanges,
    {
      first,
      copies,
      reserveShare,
    }: { readonly first: number; readonly copies: number; readonly reserveShare?: number },
  ): Promise<number> {
    this.#encode();
    await this.#encoding.below(1);
    const table = Buffer.concat(this.#parts.map((part) => part.table));
    const index = encodeIndex({ salt: this.#salt, frameBytes: this.frameBytes, ranges, table });
    const frames = this.#parts.splice(0).map((part) => part.stored);
    let bytes = 0;
    for (let generation = first; generation < first + copies; generation++) {
      const body = [await this.sealer.sealBlock(packKey(id, generation), index), ...frames];
      const content = [...body, ...computePackParity(body, to.parityShards)];
      await to.objects.create(packKey(id, generation), content, reserveShare);
      bytes += totalLength(content);
    }

    const released = this.#held.splice(0);
    this.spare.push(...released);
    return bytes;
  }
}

export class PackWriter {
  /** The size of the packs that have arrived. */
  uploadedBytes = 0;
  #open: { readonly id: PackId; readonly builder: PackBuilder } | undefined;
  readonly #uploads = new Pending();
  readonly #spare: Buffer[] = [];

  constructor(
    private readonly store: PackSink & { readonly sealer: PackSealer; readonly random: Random },
    /** New packs get this number. */
    public run: number,
    private readonly frameBytes: number,
    private readonly copies = 1,
  ) {}

  /** `data` must not be empty. It is copied. */
  append(data: Buffer): PackExtent {
    this.#open ??= {
      id: newPackId(this.run, this.store.random),
      builder: new PackBuilder(this.store.sealer, this.frameBytes, this.#spare),
    };
    const { id, builder } = this.#open;
    builder.append(data);
    return { pack: id, offset: builder.contentBytes - data.length, bytes: data.length };
  }

  /**
   * Waits until more may be appended. Returns true if it has closed a full pack.
   * @throws OperatingError the failure of an upload
   */
  async room(): Promise<boolean> {
    await this.#open?.builder.room();
    const { storedBytes = 0, contentBytes = 0 } = this.#open?.builder ?? {};
    const isFull = storedBytes >= PACK_BYTES || contentBytes >= PACK_CONTENT_BYTES;
    if (isFull) this.#close();
    await this.#uploads.below(isFull ? Infinity : UPLOADS_MAX + 1);
    return isFull;
  }

  #close(): void {
    if (this.#open === undefined) return;
    const { id, builder } = this.#open;
    this.#open = undefined;
    // A tree or a little data may take half of the reserve, so that a run can still record deletions.
    const isBulk = this.frameBytes === DATA_FRAME_BYTES && builder.contentBytes >= ENCODE_BYTES;
    const reserveShare = isBulk ? 1 : 0.5;
    const upload = builder.upload(this.store, id, [0, builder.contentBytes], {
      first: 0,
      copies: this.copies,
      reserveShare,
    });
    this.#uploads.add(upload.then((bytes) => (this.uploadedBytes += bytes)));
  }

  /** Closes the open pack at once. Resolves when all that was appended before the call is durable. */
  async flush(): Promise<void> {
    this.#close();
    const failure = await this.#uploads.ended();
    if (failure !== undefined) throw failure;
  }

  /** Drops the open pack, and waits for the uploads. */
  async abandon(): Promise<void> {
    this.#open = undefined;
    await this.#uploads.ended();
  }
}

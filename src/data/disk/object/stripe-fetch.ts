/**
 * One `StripeIo.fetch` over records on any kind of disk. It reads the data shards that hold the range. For each frame
 * that is bad, missing or late, it reads further records until k are good in that frame, and reconstructs it.
 */
import { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import { FRAME_BYTES } from '../../../base/limits.js';
import { nativeIo } from '../../../base/native/native-io.js';
import {
  type Hedging,
  type ShardFailure,
  type ShardRecord,
  type StripeGeometry,
  TooFewShards,
} from '../device/stripe.js';
import { recordError, RecordReader, type YieldAfterBytes, type ReadMemory } from './record-io.js';

/** The part of the range that lies in one frame of a data shard. */
interface Wanted {
  readonly shard: number;
  readonly frame: number;
  readonly within: number;
  readonly out: Uint8Array;
}

function wantedFrames(shardBytes: number, offset: number, out: Uint8Array): Wanted[] {
  const wanted: Wanted[] = [];
  for (let at = 0; at < out.length;) {
    const inShard = (offset + at) % shardBytes;
    const within = inShard % FRAME_BYTES;
    const bytes = Math.min(FRAME_BYTES - within, shardBytes - inShard, out.length - at);
    const shard = Math.floor((offset + at) / shardBytes);
    wanted.push({ shard, frame: Math.floor(inShard / FRAME_BYTES), within, out: out.subarray(at, at + bytes) });
    at += bytes;
  }
  return wanted;
}

export class StripeFetch {
  readonly #geometry: StripeGeometry;
  readonly #readers: readonly RecordReader[];
  readonly #wanted: readonly Wanted[];
  /** The readers that had not answered when the caller grew impatient. Their frames are still used if they arrive. */
  readonly #late = new Set<RecordReader>();
  #wake: () => void = () => undefined;

  constructor(
    geometry: StripeGeometry,
    records: readonly ShardRecord[],
    offset: number,
    out: Uint8Array,
    memory: ReadMemory,
  ) {
    this.#geometry = geometry;
    this.#readers = records.map((record) => new RecordReader(record, geometry.shardBytes, memory, !record.uncached));
    this.#wanted = wantedFrames(geometry.shardBytes, offset, out);
  }

  async run(pause: YieldAfterBytes, hedging: Hedging | undefined): Promise<ShardFailure[]> {
    for (const reader of this.#readers) {
      this.#start(
        reader,
        this.#wanted.filter(({ shard }) => shard === reader.record.shard),
      );
    }
    const ended = hedging?.(() => {
      for (const reader of this.#busy()) this.#late.add(reader);
      this.#wake();
    });
    try {
      await this.#gather();
    } finally {
      ended?.();
    }
    const failures = this.#failures();
    for (const wanted of this.#wanted) {
      wanted.out.set(this.#frame(wanted).subarray(wanted.within, wanted.within + wanted.out.length));
      const paused = pause(FRAME_BYTES);
      if (paused !== undefined) await paused;
    }
    for (const reader of this.#readers) reader.release();
    return failures;
  }

  async #gather(): Promise<void> {
    const good = (reader: RecordReader, frame: number): boolean => Buffer.isBuffer(reader.frames[frame]);
    const expected = (reader: RecordReader, frame: number): boolean =>
      good(reader, frame) || (reader.frames[frame] === 'reading' && !this.#late.has(reader));
    for (;;) {
      const open = this.#lacking(this.#wanted, good);
      if (open.length === 0) return;
      const short = this.#lacking(open, expected);
      const unread = (reader: RecordReader): Wanted[] =>
        short.filter(({ frame }) => reader.frames[frame] === undefined);
      const next = this.#readers.find((reader) => !this.#late.has(reader) && unread(reader).length > 0);
      const last = next ?? this.#readers.find((reader) => unread(reader).length > 0);
      if (last !== undefined) this.#start(last, unread(last));
      else if (this.#busy().length > 0) await new Promise<void>((resolve) => (this.#wake = resolve));
      else throw new TooFewShards(this.#geometry, this.#readers.length, this.#failures());
    }
  }

  /** Returns the frames of `wanted` that neither their own shard nor k others have. */
  #lacking(wanted: readonly Wanted[], has: (reader: RecordReader, frame: number) => boolean): Wanted[] {
    return wanted.filter(({ shard, frame }) => {
      if (this.#readers.some((reader) => reader.record.shard === shard && has(reader, frame))) return false;
      return this.#readers.filter((reader) => has(reader, frame)).length < this.#geometry.k;
    });
  }

  #start(reader: RecordReader, wanted: readonly Wanted[]): void {
    if (wanted.length === 0) return;
    const frames = wanted.map(({ frame }) => frame);
    void reader.read(Math.min(...frames), Math.max(...frames) + 1).then(() => {
      if (!reader.frames.includes('reading')) this.#late.delete(reader);
      this.#wake();
    });
  }

  #busy(): RecordReader[] {
    return this.#readers.filter(({ frames }) => frames.includes('reading'));
  }

  #failures(): ShardFailure[] {
    const skipped = this.#busy().filter((reader) => this.#late.has(reader));
    return this.#readers.flatMap((reader) => {
      const error =
        reader.failure ??
        (skipped.includes(reader) ? recordError(reader.record, 'ETIME', 'was not read in time') : undefined);
      return error === undefined ? [] : { shard: reader.record.shard, error };
    });
  }

  #frame({ shard, frame }: Wanted): Uint8Array {
    const { k, m, shardBytes } = this.#geometry;
    const sources = new Array<Uint8Array | undefined>(k + m).fill(undefined);
    for (const { record, frames } of this.#readers) {
      const bytes = frames[frame];
      if (Buffer.isBuffer(bytes)) sources[record.shard] = bytes;
    }
    if (sources[shard] !== undefined) return sources[shard];
    const targets = sources.map((_, at) =>
      at === shard ? Buffer.allocUnsafe(Math.min(FRAME_BYTES, shardBytes - frame * FRAME_BYTES)) : undefined,
    );
    nativeIo().rebuild(k, m, sources, targets);
    return must(targets[shard], 'a data shard');
  }
}

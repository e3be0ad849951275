/**
 * Stripe I/O for a pool that may have stores. A call whose records are all on local disks goes to the native
 * implementation. Any other call codes in memory with the same native codec, on a thread if the stripe is large,
 * and sends one request for each record.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { must } from '../../../base/assert.js';
import { systemClock, type Clock } from '../../../base/async/clock.js';
import { type OperatingError, refuse } from '../../../base/errors.js';
import { RECORD_PREFIX_BYTES, MiB } from '../../../base/limits.js';
import { nativeIo } from '../../../base/native/native-io.js';
import type { DiskFile } from '../device/disk.js';
import { checkNativeCode } from '../device/native-stripe.js';
import { SCAN_FIELDS, VARIED_BYTE_VALUES_MIN } from '../device/stripe.js';
import type {
  ShardComparison,
  DigestRequest,
  Hedging,
  Remade,
  ScannedRange,
  ShardFailure,
  ShardRecord,
} from '../device/stripe.js';
import type { StripeStoreObserver, StripeGeometry, StripeIo } from '../device/stripe.js';
import { type RecordBuffer, RecordBuffers } from './record-buffers.js';
import {
  fillHeader,
  HEADER_BYTES,
  headerDigest,
  buildShardHeader,
  type YieldAfterBytes,
  type ReadMemory,
  recordError,
  RecordReader,
  shardDigest,
  writeRecord,
} from './record-io.js';
import { SegmentFile } from './segment-file.js';
import { StripeFetch } from './stripe-fetch.js';

/** Coding and checksums yield to the event loop after this many bytes, which take about a millisecond. */
const CODING_SLICE_BYTES = 1 * MiB;
/** The headers of records on stores that are kept, at 4 KiB each, so that a read within a record is one request. */
const KEPT_HEADERS_MAX = 1024;

const zeroBlock = Buffer.alloc(HEADER_BYTES);

/** The shards of a stripe by number. */
type Shards = (Uint8Array | undefined)[];

/** For some shards: room for a header, and then the shard. */
type Contents = ReadonlyMap<number, RecordBuffer>;

interface FinishedRecord {
  readonly record: ShardRecord;
  readonly content: Buffer;
}

const shardIn = (contents: Contents, shard: number): Buffer =>
  must(contents.get(shard), 'it was computed').bytes.subarray(HEADER_BYTES);
const onStore = ({ file }: ShardRecord): boolean => file instanceof SegmentFile;
const noShards = ({ k, m }: StripeGeometry): Shards => new Array<undefined>(k + m).fill(undefined);
const same = (a: Uint8Array, b: Uint8Array): boolean => Buffer.compare(a, b) === 0;

function failuresOf(readers: readonly RecordReader[]): ShardFailure[] {
  return readers.flatMap(({ record, failure }) =>
    failure === undefined ? [] : { shard: record.shard, error: failure },
  );
}

function isVaried(shard: Uint8Array): boolean {
  const seen = new Uint8Array(256);
  let values = 0;
  for (let at = 0; at < shard.length && values < VARIED_BYTE_VALUES_MIN; at++) {
    const byte = shard[at] ?? 0;
    values += 1 - (seen[byte] ?? 0);
    seen[byte] = 1;
  }
  return values >= VARIED_BYTE_VALUES_MIN;
}

export class MixedStripeIo implements StripeIo {
  readonly #native: StripeIo;
  readonly #clock: Clock;
  readonly #memory: ReadMemory;

  constructor(native: StripeIo, clock: Clock = systemClock) {
    this.#native = native;
    this.#clock = clock;
    this.#memory = { buffers: new RecordBuffers(clock), headers: new LRUCache({ max: KEPT_HEADERS_MAX }) };
  }

  async store(
    geometry: StripeGeometry,
    data: Uint8Array,
    records: readonly ShardRecord[],
    watch?: StripeStoreObserver,
    streamed?: boolean,
    digests?: DigestRequest,
  ): Promise<ShardFailure[]> {
    if (!records.some(onStore)) return this.#native.store(geometry, data, records, watch, streamed, digests);
    const { k, shardBytes } = geometry;
    const sources = noShards(geometry);
    for (let shard = 0; shard < k; shard++) {
      const bytes = data.subarray(shard * shardBytes, (shard + 1) * shardBytes);
      sources[shard] = bytes.length === shardBytes ? bytes : Buffer.concat([bytes], shardBytes);
    }
    const wanted = digests === undefined ? records.map(({ shard }) => shard) : [...sources.keys()];
    // The records are copies, because a write that was given up may be sent again after the caller has reused `data`.
    const contents = await this.#compute(geometry, sources, wanted);
    const finished = await this.#finish(records, contents);
    const digestOf = (seed: number, shard: number): number => {
      const own = finished.find(({ record }) => record.shard === shard && record.seed === seed);
      return own === undefined ? shardDigest(seed, shardIn(contents, shard)) : headerDigest(own.content, shardBytes);
    };
    digests?.computed(digests.seeds.map(digestOf));
    return this.#write(finished, contents, watch);
  }

  fetch(
    geometry: StripeGeometry,
    records: readonly ShardRecord[],
    offset: number,
    out: Uint8Array,
    hedging?: Hedging,
  ): Promise<ShardFailure[]> {
    if (!records.some(onStore)) return this.#native.fetch(geometry, records, offset, out, hedging);
    return this.#fetch(geometry, records, offset, out, hedging);
  }

  async #fetch(
    geometry: StripeGeometry,
    records: readonly ShardRecord[],
    offset: number,
    out: Uint8Array,
    hedging?: Hedging,
  ): Promise<ShardFailure[]> {
    checkNativeCode(geometry.k, geometry.m);
    return new StripeFetch(geometry, records, offset, out, this.#memory).run(this.#pauses(), hedging);
  }

  async remake(
    geometry: StripeGeometry,
    sources: readonly ShardRecord[],
    targets: readonly ShardRecord[],
  ): Promise<Remade> {
    if (![...sources, ...targets].some(onStore)) return this.#native.remake(geometry, sources, targets);
    const readers = sources.map((record) => new RecordReader(record, geometry.shardBytes, this.#memory));
    const untried = [...readers];
    const good = noShards(geometry);
    const readOne = async (): Promise<boolean> => {
      for (let reader = untried.shift(); reader !== undefined; reader = untried.shift()) {
        const bytes = await reader.whole();
        if (bytes === undefined) continue;
        good[reader.record.shard] = bytes;
        return true;
      }
      return false;
    };
    const enough = (await Promise.all(Array.from({ length: geometry.k }, readOne))).every(Boolean);
    if (!enough) return { sources: failuresOf(readers), targets: [], enough };
    const wanted = targets.map(({ shard }) => shard);
    const contents = await this.#compute(geometry, good, wanted);
    for (const reader of readers) reader.release();
    const finished = await this.#finish(targets, contents);
    return { sources: failuresOf(readers), targets: await this.#write(finished, contents), enough };
  }

  async scan(file: DiskFile, offset: number, bytes: number, identity: Uint8Array): Promise<ScannedRange> {
    if (!(file instanceof SegmentFile)) return this.#native.scan(file, offset, bytes, identity);
    const content = await file.read(offset, await file.wholeBytes(offset, bytes));
    const prefixes: Buffer[] = [];
    const digests: number[] = [];
    let at = 0;
    while (at + HEADER_BYTES <= content.length) {
      const header = content.subarray(at, at + HEADER_BYTES);
      if (!header.equals(zeroBlock)) {
        const shardBytes = header.readUInt32LE(SCAN_FIELDS.shardBytes);
        const shard = content.subarray(at + HEADER_BYTES, at + HEADER_BYTES + shardBytes);
        const prefix = header.subarray(0, RECORD_PREFIX_BYTES);
        const here =
          header.toString('latin1', 0, SCAN_FIELDS.magic.length) === SCAN_FIELDS.magic &&
          same(header.subarray(SCAN_FIELDS.identity, SCAN_FIELDS.identity + SCAN_FIELDS.identityBytes), identity) &&
          header.readBigUInt64LE(SCAN_FIELDS.offset) === BigInt(offset + at);
        if (!here || shardBytes === 0 || shard.length !== shardBytes) break;
        if (!buildShardHeader(prefix, header.readUInt32LE(SCAN_FIELDS.seed), shard).equals(header)) break;
        prefixes.push(prefix);
        digests.push(headerDigest(header, shardBytes));
        at += shardBytes;
      }
      at += HEADER_BYTES;
    }
    return { bytes: at, prefixes: Buffer.concat(prefixes), digests };
  }

  /** Local records are verified natively, which reads them from the media. */
  async verify(geometry: StripeGeometry, records: readonly ShardRecord[]): Promise<ShardFailure[]> {
    if (!records.some(onStore)) return this.#native.verify(geometry, records);
    const readers = records
      .filter(onStore)
      .map((record) => new RecordReader(record, geometry.shardBytes, this.#memory));
    const local = records.filter((record) => !onStore(record));
    const [failures] = await Promise.all([
      this.#native.verify(geometry, local),
      ...readers.map((reader) => reader.whole()),
    ]);
    for (const reader of readers) reader.release();
    return [...failures, ...failuresOf(readers)];
  }

  async compare(
    geometry: StripeGeometry,
    records: readonly ShardRecord[],
    seeds: readonly number[],
  ): Promise<ShardComparison | undefined> {
    if (!records.some(onStore)) return this.#native.compare(geometry, records, seeds);
    const { k, shardBytes } = geometry;
    const read = await Promise.all(
      records.map(async (record) => ({ ...record, bytes: await new RecordReader(record, shardBytes).whole() })),
    );
    const good = read.flatMap(({ shard, bytes }) => (bytes === undefined ? [] : { shard, bytes }));
    if (good.length < k) return undefined;
    const sources = noShards(geometry);
    for (const { shard, bytes } of good.slice(0, k)) sources[shard] = bytes;
    const contents = await this.#compute(geometry, sources, [...sources.keys()]);
    const computed = (shard: number): Buffer => shardIn(contents, shard);
    const isZero = (bytes: Buffer): boolean => bytes[0] === 0 && same(bytes.subarray(1), bytes.subarray(0, -1));
    const shards = good.map(({ shard, bytes }) => ({
      shard,
      differs: !same(bytes, computed(shard)),
      degenerate:
        shard > k &&
        (isZero(bytes) || good.some((other) => other.shard > k && other.shard < shard && same(other.bytes, bytes))),
    }));
    const data = Array.from({ length: k }, (_, shard) => computed(shard));
    const patterned = data.every(
      (bytes) => data.some((other) => other !== bytes && same(other, bytes)) || !isVaried(bytes),
    );
    return { shards, patterned, digests: seeds.map((seed, shard) => shardDigest(seed, computed(shard))) };
  }

  /** Each wanted shard is copied or computed from `sources`. */
  async #compute({ k, m, shardBytes }: StripeGeometry, sources: Shards, wanted: readonly number[]): Promise<Contents> {
    checkNativeCode(k, m);
    const { buffers } = this.#memory;
    const contents = new Map([...new Set(wanted)].map((shard) => [shard, buffers.take(HEADER_BYTES + shardBytes)]));
    const targets = sources.map((_, shard) => contents.get(shard)?.bytes.subarray(HEADER_BYTES));
    const result = await nativeIo().fillShards(k, m, sources, targets, k * shardBytes > CODING_SLICE_BYTES);
    if (result < 0) refuse('ENOMEM', 'there is not enough memory to encode data');
    return contents;
  }

  /** Gives each record its header. */
  async #finish(records: readonly ShardRecord[], contents: Contents): Promise<FinishedRecord[]> {
    const pause = this.#pauses();
    const finished: FinishedRecord[] = [];
    for (const record of records) {
      const { bytes } = must(contents.get(record.shard), 'it was computed');
      // A shard can have two targets, which differ in their headers.
      const isTaken = finished.some(({ content }) => content === bytes);
      const content = isTaken ? Buffer.from(bytes) : bytes;
      fillHeader(record, content);
      finished.push({ record, content });
      await pause(content.length);
    }
    return finished;
  }

  async #write(
    finished: readonly FinishedRecord[],
    contents: Contents,
    watch?: StripeStoreObserver,
  ): Promise<ShardFailure[]> {
    const late = new Map<number, () => void>();
    const writes = finished.map(async ({ record, content }) => {
      const { shard } = record;
      const error = await new Promise<OperatingError | undefined>((resolve, reject) => {
        late.set(shard, () => resolve(recordError(record, 'ETIME', 'was not written in time')));
        writeRecord(record, content).then(resolve, reject);
      });
      late.delete(shard);
      return error === undefined ? [] : [{ shard, error }];
    });
    const ended = watch?.({
      late: () => [...late.keys()],
      giveUp: (shards) => {
        for (const shard of shards) late.get(shard)?.();
      },
    });
    try {
      const failures = (await Promise.all(writes)).flat();
      for (const [shard, buffer] of contents) {
        if (failures.every((failure) => failure.shard !== shard)) buffer.release();
      }
      return failures;
    } finally {
      ended?.();
    }
  }

  #pauses(): YieldAfterBytes {
    let sinceBytes = 0;
    return (bytes) => {
      sinceBytes += bytes;
      if (sinceBytes < CODING_SLICE_BYTES) return undefined;
      sinceBytes = 0;
      return this.#clock.yield();
    };
  }
}

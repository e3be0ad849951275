/**
 * Stripe I/O on real disks. Each operation is one native call that encodes, verifies, and reads or writes in parallel
 * on the threads of all its disks. Native code verifies the header, prefix, digest and every frame that it uses (I6). A
 * mismatch is reported, and counted against its disk.
 */
import { constants } from 'node:os';
import { assert, must } from '../../../base/assert.js';
import { OperatingError } from '../../../base/errors.js';
import { BLOB_SHARDS_MAX, FRAME_BYTES, FUSE_IO_BYTES_MAX, RECORD_PREFIX_BYTES } from '../../../base/limits.js';
import { nativeIo, RECORD_COLUMNS, WRITTEN_DIRECTLY, type NativeIo } from '../../../base/native/native-io.js';
import { NativeFile } from './native-disk.js';
import { nativeError } from './native-error.js';
import type { DiskFile } from './disk.js';
import {
  type ShardComparison,
  type DigestRequest,
  type Hedging,
  type Remade,
  type ScannedRange,
  type ShardFailure,
  type ShardRecord,
  type StripeStoreObserver,
  type StripeGeometry,
  type StripeIo,
  TooFewShards,
} from './stripe.js';

/** In an encrypted blob, a full-size kernel request also reads its tags and the rest of the chunks at its ends. */
const REQUEST_STORED_BYTES_MAX = FUSE_IO_BYTES_MAX + 2 * FRAME_BYTES;

/**
 * Whether a read bypasses the page cache. Read-ahead does, and is recognised by being larger than a kernel request. So
 * does a full-size request, which comes from a sequential reader that got no read-ahead buffer. The exception is a
 * missing data shard, because the next requests need the same source shards to reconstruct it.
 */
function readsDirectly({ k }: StripeGeometry, records: readonly ShardRecord[], bytes: number): boolean {
  return (
    bytes > REQUEST_STORED_BYTES_MAX ||
    (bytes >= FUSE_IO_BYTES_MAX && records.filter(({ shard }) => shard < k).length === k)
  );
}

/** The records of a native call in packed form, and the failures of those that could not be submitted. */
interface Packed {
  readonly records: readonly { readonly record: ShardRecord; readonly file: NativeFile }[];
  readonly table: Float64Array;
  readonly prefixes: Uint8Array;
  readonly failures: ShardFailure[];
}

function nativeFile(record: ShardRecord): NativeFile {
  assert(record.file instanceof NativeFile, () => `shard ${record.shard} is not on a native disk`);
  return record.file;
}

/** Argument buffers, one set for reads and one for writes. Native code copies them during the call. */
const scratches = [false, true].map(() => ({
  table: new Float64Array(BLOB_SHARDS_MAX * RECORD_COLUMNS),
  prefixes: new Uint8Array(BLOB_SHARDS_MAX * RECORD_PREFIX_BYTES),
}));

/** Packs records for a native call. `table` and `prefixes` are valid until the next call with the same `writing`. */
function pack(records: readonly ShardRecord[], writing: boolean): Packed {
  const usable: { record: ShardRecord; file: NativeFile }[] = [];
  const failures: ShardFailure[] = [];
  assert(records.length <= BLOB_SHARDS_MAX, () => `${records.length} records`);
  const { table, prefixes } = must(scratches[writing ? 1 : 0], 'one for each');
  for (const record of records) {
    const file = nativeFile(record);
    assert(record.prefix.length === RECORD_PREFIX_BYTES, () => `prefix of ${record.prefix.length} bytes`);
    try {
      if (writing && file.poisoned) throw file.poisonedError('write');
      const at = usable.length;
      const row = at * RECORD_COLUMNS;
      table[row] = record.shard;
      table[row + 1] = file.usableHandle();
      table[row + 2] = record.offset;
      table[row + 3] = record.seed >>> 0;
      table[row + 4] = record.digest ?? -1;
      prefixes.set(record.prefix, at * RECORD_PREFIX_BYTES);
      usable.push({ record, file });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      failures.push({ shard: record.shard, error });
    }
  }
  const count = usable.length;
  return {
    records: usable,
    failures,
    table: table.subarray(0, count * RECORD_COLUMNS),
    prefixes: prefixes.subarray(0, count * RECORD_PREFIX_BYTES),
  };
}

/** Adds what native code reports, and counts it on the disks. */
function collect(packed: Packed, statuses: Int32Array, action: 'write' | 'read'): ShardFailure[] {
  packed.records.forEach(({ record, file }, index) => {
    const errno = statuses[index] ?? 0;
    if (errno === 0 || errno === WRITTEN_DIRECTLY) return;
    // The caller stopped waiting, which does not count as a disk error.
    if (errno === constants.errno.ETIME) {
      packed.failures.push({
        shard: record.shard,
        error: nativeError(-errno, `${action} in time`, file.directory.directory, file.path),
      });
      return;
    }
    // The shard was refused before it reached the disk.
    if (errno === constants.errno.EILSEQ && action === 'write') {
      packed.failures.push({
        shard: record.shard,
        error: new OperatingError('EILSEQ', 'the shard does not match its digest'),
      });
      return;
    }
    const error = file.directory.stripeFailure(errno, action, file.path);
    packed.failures.push({ shard: record.shard, error });
  });
  return packed.failures;
}

/** The flags of `CompareJob` in native/io/stripe/stripe.h. */
const COMPARED = { differs: 1, degenerate: 2 } as const;
/** Native code copies the seeds within the call, so one array serves all calls. */
const seedScratch = new Float64Array(BLOB_SHARDS_MAX);

function packSeeds(seeds: readonly number[] = []): Float64Array {
  seedScratch.set(seeds);
  return seedScratch.subarray(0, seeds.length);
}

/** The digests at the end of a native result. */
function digestsFrom(results: Int32Array, from: number): number[] {
  const digests: number[] = [];
  for (let at = from; at < results.length; at++) digests.push((results[at] ?? 0) >>> 0);
  return digests;
}

/** Tokens identify running stripe calls to native code. */
let lastToken = 0;

/** Converts shard numbers to the bit set that native code uses. */
function bitsOf(shards: readonly number[]): number {
  return shards.reduce((bits, shard) => bits | (1 << shard), 0) >>> 0;
}

function shardsOf(bits: number): number[] {
  return Array.from({ length: BLOB_SHARDS_MAX }, (_, shard) => shard).filter((shard) => ((bits >>> shard) & 1) === 1);
}

/**
 * Merges the failures of two attempts, one per shard. A shard that was only late in the first is judged by the second.
 */
function together(first: readonly ShardFailure[], second: readonly ShardFailure[]): ShardFailure[] {
  const bad = first.filter(({ error }) => error.code !== 'ETIME');
  return [...bad, ...second.filter(({ shard }) => !bad.some((failure) => failure.shard === shard))];
}

/** Codes that passed the known-answer test. */
const tested = new Set<number>();

/** Tests a code before its first use. @throws OperatingError ENOTSUP: ISA-L computes wrong results on this machine */
export function checkNativeCode(k: number, m: number): void {
  const code = k * BLOB_SHARDS_MAX + m;
  if (tested.has(code)) return;
  const failure = nativeIo().checkCodec(k, m);
  if (failure !== '') {
    throw new OperatingError(
      'ENOTSUP',
      `the ISA-L library failed the self-test of the ${k}+${m} erasure code: ${failure}`,
      {
        hint: 'Ostraka would store or return wrong data with this library. Install another version of ISA-L (libisal2).',
      },
    );
  }
  tested.add(code);
}

export class NativeStripeIo implements StripeIo {
  readonly #io: NativeIo = nativeIo();

  /**
   * @param code the pool's code, such as "4+2", which is tested at once. Any other code is tested before its first use.
   * @throws OperatingError ENOTSUP: ISA-L computes wrong results on this machine
   */
  constructor(code = '4+2') {
    const [k = 0, m = 0] = code.split('+').map(Number);
    // A definition with an impossible code is harmless: the superblocks decide which code is used.
    if (k >= 1 && k + m <= BLOB_SHARDS_MAX) checkNativeCode(k, m);
  }

  async store(
    geometry: StripeGeometry,
    data: Uint8Array,
    records: readonly ShardRecord[],
    watch?: StripeStoreObserver,
    streamed = false,
    digests?: DigestRequest,
  ): Promise<ShardFailure[]> {
    const { k, m, shardBytes } = geometry;
    checkNativeCode(k, m);
    const packed = pack(records, true);
    if (packed.records.length === 0 && digests === undefined) return packed.failures;
    lastToken++;
    const token = lastToken;
    const seeds = packSeeds(digests?.seeds);
    const storing = this.#io.store(k, m, shardBytes, packed.table, packed.prefixes, data, token, streamed, seeds);
    const ended = watch?.({
      late: () => shardsOf(this.#io.lateShards(token)),
      giveUp: (shards) => {
        this.#io.giveUp(token, bitsOf(shards));
      },
    });
    const statuses = await storing;
    ended?.();
    if (statuses.length > packed.records.length) digests?.computed(digestsFrom(statuses, packed.records.length));
    if (streamed) {
      for (const [index, { file }] of packed.records.entries()) {
        file.bypassesCache = statuses[index] === WRITTEN_DIRECTLY;
      }
    }
    return collect(packed, statuses, 'write');
  }

  fetch(
    geometry: StripeGeometry,
    records: readonly ShardRecord[],
    offset: number,
    out: Uint8Array,
    hedging?: Hedging,
  ): Promise<ShardFailure[]> {
    return this.#fetch(geometry, records, offset, out, hedging, readsDirectly(geometry, records, out.length));
  }

  #fetch(
    geometry: StripeGeometry,
    records: readonly ShardRecord[],
    offset: number,
    out: Uint8Array,
    hedging: Hedging | undefined,
    direct: boolean,
  ): Promise<ShardFailure[]> {
    const { k, m, shardBytes } = geometry;
    checkNativeCode(k, m);
    const packed = pack(records, false);
    lastToken++;
    const token = lastToken;
    const fetching = this.#io.fetch(k, m, shardBytes, packed.table, packed.prefixes, offset, out, token, direct);
    const ended = hedging?.(() => {
      this.#io.hedge(token);
    });
    return fetching.then((statuses) => {
      ended?.();
      const failures = collect(packed, statuses, 'read');
      if (statuses[packed.records.length] === 0) return failures;
      // The page cache may hold the last good copy, for example after a failed write. The first failures are still
      // reported (I8), so that heal copies the data from the cache.
      if (direct) {
        return this.#fetch(geometry, records, offset, out, hedging, false).then((later) => together(failures, later));
      }
      throw new TooFewShards(geometry, records.length, failures);
    });
  }

  async remake(
    geometry: StripeGeometry,
    sources: readonly ShardRecord[],
    targets: readonly ShardRecord[],
  ): Promise<Remade> {
    const read = pack(sources, false);
    const written = pack(targets, true);
    const { k, m, shardBytes } = geometry;
    checkNativeCode(k, m);
    const statuses = await this.#io.remake(
      k,
      m,
      shardBytes,
      read.table,
      read.prefixes,
      written.table,
      written.prefixes,
    );
    const targetsAt = read.records.length;
    return {
      sources: collect(read, statuses.subarray(0, targetsAt), 'read'),
      targets: collect(written, statuses.subarray(targetsAt), 'write'),
      enough: statuses[targetsAt + written.records.length] === 0,
    };
  }

  async scan(file: DiskFile, offset: number, bytes: number, identity: Uint8Array): Promise<ScannedRange> {
    assert(file instanceof NativeFile, 'a segment on a native disk');
    const found = await this.#io.scan(file.usableHandle(), offset, bytes, identity);
    if (typeof found === 'number') throw nativeError(found, 'scan', file.directory.directory, file.path);
    const count = (found.length - 8) / (RECORD_PREFIX_BYTES + 4);
    const digestsAt = 8 + count * RECORD_PREFIX_BYTES;
    const digests = Array.from({ length: count }, (_, index) => found.readUInt32LE(digestsAt + 4 * index));
    return { bytes: found.readUInt32LE(0), prefixes: found.subarray(8, digestsAt), digests };
  }

  async verify(geometry: StripeGeometry, records: readonly ShardRecord[]): Promise<ShardFailure[]> {
    const packed = pack(records, false);
    if (packed.records.length === 0) return packed.failures;
    const { k, m, shardBytes } = geometry;
    return collect(packed, await this.#io.verify(k, m, shardBytes, packed.table, packed.prefixes), 'read');
  }

  async compare(
    geometry: StripeGeometry,
    records: readonly ShardRecord[],
    seeds: readonly number[],
  ): Promise<ShardComparison | undefined> {
    const { k, m, shardBytes } = geometry;
    checkNativeCode(k, m);
    const packed = pack(records, false);
    const results = await this.#io.compare(k, m, shardBytes, packed.table, packed.prefixes, packSeeds(seeds));
    const count = packed.records.length;
    collect(packed, results, 'read');
    if (results[count] !== 0) return undefined;
    const shards = packed.records.flatMap(({ record: { shard } }, index) => {
      const has = (flag: number): boolean => ((results[count + 1 + index] ?? 0) & flag) !== 0;
      if (results[index] !== 0) return [];
      return { shard, differs: has(COMPARED.differs), degenerate: has(COMPARED.degenerate) };
    });
    return { shards, patterned: results[2 * count + 1] === 1, digests: digestsFrom(results, 2 * count + 2) };
  }
}

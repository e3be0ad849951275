/**
 * Defines the conformance suite for the digests and comparisons of every `StripeIo`. The expected values come from the
 * reference codec.
 */
import type { Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { FRAME_BYTES } from '../../../../src/base/limits.js';
import { crc32c, encodeShard } from '../../../support/simulated/reference-codec.js';
import {
  frameSeed,
  type ShardFailure,
  type ShardRecord,
  type StripeGeometry,
  type StripeIo,
} from '../../../../src/data/disk/device/stripe.js';
import { RECORD_HEADER_BYTES } from '../../../../src/data/storage/limits.js';

interface Stored {
  readonly io: StripeIo;
  readonly geometry: StripeGeometry;
  readonly data: Buffer;
  readonly records: readonly ShardRecord[];
}

const ELSEWHERE = 1024 * 1024;
const codesOf = (failures: readonly ShardFailure[]): string[] =>
  failures.map(({ shard, error }) => `${shard} ${error.code}`).sort();

function shardsOf({ geometry: { k, m, shardBytes }, data }: Stored): Uint8Array[] {
  const padded = Buffer.concat([data], k * shardBytes);
  const shards = Array.from({ length: k }, (_, shard) => padded.subarray(shard * shardBytes, (shard + 1) * shardBytes));
  return [...shards, ...Array.from({ length: m }, (_, row) => encodeShard(shards, k + row))];
}

function digestsOf(stored: Stored): number[] {
  return shardsOf(stored).map((bytes, shard) => {
    const table = Buffer.alloc(4 * Math.ceil(bytes.length / FRAME_BYTES));
    const { seed } = must(stored.records[shard], 'a record of each shard');
    for (let frame = 0; 4 * frame < table.length; frame++) {
      table.writeUInt32LE(
        crc32c(bytes.subarray(frame * FRAME_BYTES, (frame + 1) * FRAME_BYTES), frameSeed(seed, frame)),
        4 * frame,
      );
    }
    return crc32c(table);
  });
}

/** Writes other bytes into a shard's record, with valid checksums. */
async function forge({ io, geometry, records }: Stored, shard: number, bytes: Uint8Array): Promise<void> {
  await io.store({ k: 1, m: 0, shardBytes: geometry.shardBytes }, bytes, [
    { ...must(records[shard], 'a record'), shard: 0 },
  ]);
}

export async function storeYieldsDigests(t: Test, stored: Stored): Promise<void> {
  const { io, geometry, data, records } = stored;
  const seeds = records.map(({ seed }) => seed);
  const refused = records.map((record) => ({ ...record, digest: record.shard % 2 === 0 ? undefined : 1 }));
  const cases = {
    all: records,
    none: [],
    'no parity': records.slice(0, geometry.k),
    'the last': records.slice(-1),
    'some fail': refused,
  };
  for (const [name, written] of Object.entries(cases)) {
    let digests: readonly number[] = [];
    await io.store(geometry, data, written, undefined, false, { seeds, computed: (computed) => (digests = computed) });
    t.same(digests, digestsOf(stored), `records: ${name}`);
  }
}

export async function digestsAreCompared(t: Test, stored: Stored): Promise<void> {
  const { io, geometry, data } = stored;
  const digests = digestsOf(stored);
  const records = stored.records.map((record) => ({ ...record, digest: digests[record.shard] }));
  t.same(await io.verify(geometry, records), []);
  // Only the last frame differs, so a read of the first one can tell by the digest alone.
  const other = Buffer.from(data.subarray(0, geometry.shardBytes)).fill(7, geometry.shardBytes - 1);
  await forge(stored, 0, other);
  t.same(await io.verify(geometry, stored.records), [], 'its checksums match');
  t.same(codesOf(await io.verify(geometry, records)), ['0 EBADMSG']);
  for (const [offset, bytes] of [
    [0, data.length],
    [0, 10],
    [geometry.shardBytes - 10, 10],
  ] as const) {
    const out = Buffer.alloc(bytes);
    t.same(codesOf(await io.fetch(geometry, records, offset, out)), ['0 EBADMSG']);
    t.ok(out.equals(data.subarray(offset, offset + bytes)), `${bytes} bytes at ${offset}`);
  }

  const target = { ...must(records[1], 'a record'), offset: ELSEWHERE };
  const sources = (all: readonly ShardRecord[]): ShardRecord[] => all.filter(({ shard }) => shard !== 1);
  t.same(
    codesOf((await io.remake(geometry, sources(stored.records), [target])).targets),
    ['1 EILSEQ'],
    'made from the wrong shard',
  );
  t.same(codesOf(await io.store(geometry, Buffer.alloc(data.length), [target])), ['1 EILSEQ'], 'made from other data');
  t.equal((await target.file.read(ELSEWHERE, RECORD_HEADER_BYTES)).length, 0, 'neither was written');
  const remade = await io.remake(geometry, sources(records), [target]);
  t.same([codesOf(remade.sources), remade.targets], [['0 EBADMSG'], []]);
  t.same(await io.verify(geometry, [target]), []);
}

/** For a 4+3 code. */
export async function comparisons(t: Test, stored: Stored): Promise<void> {
  const { io, geometry, records } = stored;
  const seeds = records.map(({ seed }) => seed);
  const found = async (order = [0, 1, 2, 3, 4, 5, 6]): Promise<unknown> => {
    const comparison = await io.compare(
      geometry,
      order.map((shard) => must(records[shard], 'a record')),
      seeds,
    );
    return (
      comparison && {
        differ: comparison.shards.filter(({ differs }) => differs).map(({ shard }) => shard),
        degenerate: comparison.shards.filter(({ degenerate }) => degenerate).map(({ shard }) => shard),
        patterned: comparison.patterned,
        right: comparison.digests.join() === digestsOf(stored).join(),
      }
    );
  };
  const sound = { differ: [], degenerate: [], patterned: false, right: true };
  t.same(await found(), sound);
  t.same(await found([6, 2, 5, 4]), sound, 'any k yield all digests');
  t.equal(await found([0, 1, 2]), undefined);
  await forge(stored, 6, must(shardsOf(stored)[5], 'parity'));
  t.same(await found(), { ...sound, differ: [6], degenerate: [6] }, 'a copy of other parity');
  await forge(stored, 5, new Uint8Array(geometry.shardBytes));
  t.same(await found(), { ...sound, differ: [5, 6], degenerate: [5] }, 'zeros');

  await io.store(geometry, stored.data, records);
  await forge(stored, 1, seededRandom(3).bytes(geometry.shardBytes));
  t.same(await found(), { ...sound, differ: [4, 5, 6], right: false }, 'a wrong source');
  t.same(await found([0, 2, 3, 4, 1, 5, 6]), { ...sound, differ: [1] }, 'the same shard, compared');

  await io.store(geometry, Buffer.alloc(4 * geometry.shardBytes, '0123456789abcdef'), records);
  t.same(await found(), { differ: [], degenerate: [6], patterned: true, right: false }, 'equal data shards');
  await io.store(geometry, Buffer.from('abcdef'), records);
  t.match(await found(), { patterned: true }, 'few byte values');
}

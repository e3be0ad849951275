/**
 * Damages streams from a seed. Damaged bytes must be refused. Changes that were altered before their checksums were
 * computed may be accepted, but must never crash the receiver, break its index, or touch a file outside the mirror.
 */
import assert from 'node:assert/strict';
import t from 'tap';
import { type Random, seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { ByteReader, ByteWriter, DecodeError } from '../../../../src/base/data/bytes.js';
import { check } from '../../../../src/engine/durability/check/check.js';
import { getChange, putChange } from '../../../../src/engine/namespace/api/change-codec.js';
import type { Change } from '../../../../src/engine/namespace/api/tree-changes.js';
import { codeOf, openPool, type Pool, type Test } from '../../../engine/namespace/fixture.js';
import { RandomHistory, TOP } from '../../../engine/history/mirrors/random-history.js';
import {
  assertSameTree,
  changesOf,
  describeTree,
  encodeStream,
  outgoing,
  receiveStream,
  streamOf,
} from '../../../engine/history/mirrors/support.js';
import { bySoak, byTier } from '../../../support/tier.js';

const INTO = ['copy'];

function damagedBytes(stream: Buffer, random: Random): Buffer {
  // Most of a stream is data, and its beginning has the most structure.
  const offset = () => random.below(Math.min(stream.length, [64, 1000, 20_000, Infinity][random.below(4)] ?? 0));
  const at = offset();
  const other = offset();
  const flipped = Buffer.from(stream);
  flipped[at] = (flipped[at] ?? 0) ^ (1 + random.below(255));
  return [
    flipped,
    flipped,
    stream.subarray(0, at),
    Buffer.concat([stream.subarray(0, at), stream.subarray(at + 1 + random.below(50))]),
    Buffer.concat([
      stream.subarray(0, at),
      stream.subarray(other, other + 1 + random.below(5000)),
      stream.subarray(at),
    ]),
    Buffer.concat([stream, stream.subarray(0, at + 1)]),
  ][random.below(6)] as Buffer;
}

/** Returns what a record decodes to after one of its bytes has changed, or nothing if the parser refuses it. */
function reencoded(change: Change, random: Random): Change[] {
  const writer = new ByteWriter();
  putChange(writer, change);
  const bytes = writer.view();
  bytes[random.below(bytes.length)] = random.below(random.below(2) === 0 ? 4 : 256);
  try {
    const record = getChange(new ByteReader(bytes));
    return [
      record.kind === 'data' ? { ...record, kind: 'data', data: Buffer.alloc(record.bytes, 1) } : (record as Change),
    ];
  } catch (error) {
    if (error instanceof DecodeError) return [];
    throw error;
  }
}

function alteredChanges(original: readonly Change[], random: Random): Change[] {
  const changes = [...original];
  const structure = original.filter((change) => !('offset' in change));
  const pick = <T>(list: readonly T[]): T => list[random.below(list.length)] as T;
  const anyId = () =>
    pick([0, 1, 2, random.below(400), ...structure.flatMap((change) => ('id' in change ? change.id : []))]);
  for (let left = 1 + random.below(3); left > 0; left--) {
    const change = pick(random.below(5) === 0 ? original : structure);
    const at = Math.max(0, changes.indexOf(change));
    const donor = pick(structure);
    const name = { kind: 'name', parent: anyId(), name: pick(['a', 'b', 'dir-1', 'top', 'copy']) } as const;
    const altered = pick([
      () => [],
      () => [change, change],
      () => [change, donor],
      () => reencoded(change, random),
      () => reencoded(change, random),
      () => [{ ...change, ...('id' in change && { id: anyId() }) }],
      () => [{ ...change, ...('place' in change && change.kind !== 'marker' && { place: name }) }],
      () => [{ ...change, ...('attributes' in change && 'attributes' in donor && { attributes: donor.attributes }) }],
      () => [change, { kind: 'link', id: anyId(), place: name }],
      () => [change, { kind: 'unlink', id: anyId(), place: name, isGone: random.below(2) === 0 }],
    ])();
    changes.splice(at, 1, ...(altered as Change[]));
  }
  return changes;
}

/** The receiver does not verify that the newest version of each key is a file or a delete marker. */
async function checkIndex({ index }: Pool): Promise<void> {
  const { findings } = await check({ index, clock: systemClock });
  assert.deepEqual(
    findings.flatMap(({ code, message }) => (code === 'version-latest' ? [] : `${code}: ${message}`)),
    [],
  );
}

async function fuzz(test: Test, seed: number, rounds: number): Promise<Set<string>> {
  const random = seededRandom(seed);
  const source = await openPool(test);
  const first = await openPool(test);
  const history = await RandomHistory.open(source, random);
  for (const name of ['one', 'two']) {
    await history.run(100);
    await source.namespace.snapshots.create(name);
  }
  await (await RandomHistory.open(first, random)).run(20);
  const whole = await outgoing(source, 'one', undefined, TOP);
  await receiveStream(first, await streamOf(whole), INTO);
  await first.namespace.idle();
  const outcomes = new Set<string>();
  for (let round = 0; round < rounds; round++) {
    const pool = await openPool(
      { teardown: () => undefined },
      { storage: first.storage.copy(), entries: first.log.entries, epoch: 2 },
    );
    await pool.namespace.idle();
    const outside = await describeTree(pool.namespace, TOP);
    const before = await describeTree(pool.namespace, INTO);
    const [sender, path] = round % 3 === 0 ? [whole, ['new']] : [await outgoing(source, 'two', 'one', TOP), INTO];
    const changes = await changesOf(sender);
    const stream = encodeStream(sender.transfer, changes);
    for (let left = 5; left > 0; left--) {
      const damaged = damagedBytes(stream, random);
      if (!damaged.equals(stream)) {
        assert.match(await codeOf(() => receiveStream(pool, damaged, path)), /^(EBADMSG|ENODATA|ENOTSUP)$/);
      }
    }
    const code = await codeOf(() =>
      receiveStream(pool, encodeStream(sender.transfer, alteredChanges(changes, random)), path),
    );
    outcomes.add(code);
    assert.equal(pool.namespace.metadataStore.mirrors.changing, undefined, `round ${round} has ended with ${code}`);
    await checkIndex(pool);
    assertSameTree(await describeTree(pool.namespace, TOP), outside, `round ${round}, outside`);
    if (code !== 'none') {
      assertSameTree(await describeTree(pool.namespace, INTO), before, `round ${round}, after ${code}`);
      await receiveStream(pool, stream, path);
    }
    await pool.namespace.close();
  }
  return outcomes;
}

const [firstSeed = 1, lastSeed = byTier(1, bySoak(8, 30))] =
  process.env.OSTRAKA_HISTORY_SEEDS?.split('-').map(Number) ?? [];
for (let seed = firstSeed; seed <= lastSeed; seed++) {
  void t.test(`seed ${seed}`, async (test) => {
    test.ok((await fuzz(test, seed, byTier(15, 40))).has('EBADMSG'), 'some changes were refused');
  });
}

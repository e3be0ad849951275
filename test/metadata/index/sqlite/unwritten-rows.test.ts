/** Compares the buffer of unwritten rows with a map, under any sequence of queries and the sorting that they cause. */
import t from 'tap';
import { seededRandom, type Random } from '../../../../src/base/async/clock.js';
import { decodeWrites } from '../../../../src/metadata/index/kv/entry.js';
import type { IndexRange, Row } from '../../../../src/metadata/index/api/index-store.js';
import { compareKeys } from '../../../../src/metadata/index/kv/keys.js';
import { UnwrittenRows } from '../../../../src/metadata/index/sqlite/unwritten-rows.js';
import type { LogEntry } from '../../../../src/metadata/quorum/api/state-machine.js';
import { packedEntries, payloadOf } from '../payload.js';

const TABLES = [...Buffer.from('abAz')];
const chain = new Uint8Array(8);

interface Written {
  readonly key: Buffer;
  readonly position: number;
  readonly value: Buffer | null;
}

class Pool {
  readonly rows = new UnwrittenRows();
  readonly model = new Map<string, Written>();
  #position = 0;
  readonly #random: Random;

  constructor(random: Random) {
    this.#random = random;
  }

  key(): Buffer {
    return Buffer.from([TABLES[this.#random.below(TABLES.length)] ?? 0, this.#random.below(5)]);
  }

  /** Some writes to one or two tables. */
  write(): void {
    const random = this.#random;
    this.#position++;
    const position = this.#position;
    const tables = [this.key()[0], this.key()[0]];
    const keys = new Map<string, Buffer>();
    for (let count = random.below(5); count >= 0; count--) {
      const key = Buffer.from([tables[random.below(2)] ?? 0, random.below(5)]);
      keys.set(key.toString('hex'), key);
    }
    const writes = [...keys.values()]
      .sort(compareKeys)
      .map((key) => ({ key, value: random.below(4) === 0 ? undefined : Buffer.alloc(random.below(300), position) }));
    const payload = Buffer.from(payloadOf(writes));
    for (const { key, value } of writes) this.model.set(key.toString('hex'), { key, position, value: value ?? null });
    const entry: LogEntry = { kind: 'data', point: { position, epoch: 1, chain }, payload };
    this.rows.apply(entry.point.position, entry.payload);
  }

  inOrder(): Written[] {
    return [...this.model.values()].sort((a, b) => compareKeys(a.key, b.key));
  }
}

function rangeOf(random: Random): IndexRange {
  const one = TABLES[random.below(TABLES.length)] ?? 0;
  const other = TABLES[random.below(TABLES.length)] ?? 0;
  const ranges = [
    [[one], [one + 1]],
    [
      [one, random.below(3)],
      [one, 3 + random.below(3)],
    ],
    [[Math.min(one, other)], [Math.max(one, other) + 1]],
    [
      [one, 1],
      [one + 1, 1],
    ],
  ] as const;
  const [start, end] = ranges[random.below(ranges.length)] ?? ranges[0];
  return { start: Buffer.from(start), end: Buffer.from(end), limit: 1000, reverse: random.below(2) === 0 };
}

function packedOf(rows: UnwrittenRows): Written[] {
  const found = new Map<string, Written>();
  const { memory, bytes } = rows.pack((least) => new SharedArrayBuffer(least + 100));
  for (const [position, payload] of packedEntries(Buffer.from(memory, 0, bytes))) {
    for (const { key, value } of decodeWrites(payload)) {
      found.set(key.toString('hex'), { key, position, value: value ?? null });
    }
  }
  return [...found.values()].sort((a, b) => compareKeys(a.key, b.key));
}

for (const [name, rarity] of Object.entries({ never: Infinity, seldom: 40, often: 3 })) {
  t.test(`what is asked (${name}) and what is packed is the last write to each key`, async (test) => {
    for (let seed = 1; seed <= 40; seed++) {
      const random = seededRandom(seed);
      const pool = new Pool(random);
      const { rows, model } = pool;
      for (let step = 0; step < 150; step++) {
        pool.write();
        if (rarity === Infinity || random.below(rarity) > 0) continue;
        const key = pool.key();
        const expected = model.get(key.toString('hex'))?.value;
        if (!same(rows.get(key), expected)) test.fail(`seed ${seed} step ${step}: get`);
        const range = rangeOf(random);
        const inRange = ({ key: at }: { key: Buffer }): boolean =>
          compareKeys(at, range.start) >= 0 && compareKeys(at, range.end) < 0;
        const below: Row[] = [
          { key: Buffer.concat([range.start, Buffer.from([9])]), value: Buffer.from('below') },
        ].filter(inRange);
        const found = rows.scan(range, () => below);
        const wanted = [
          ...pool.inOrder().flatMap((row) => (row.value === null ? [] : [{ key: row.key, value: row.value }])),
          ...below,
        ]
          .filter(inRange)
          .sort((a, b) => compareKeys(a.key, b.key));
        if (range.reverse === true) wanted.reverse();
        test.same(found, wanted, `seed ${seed} step ${step}: scan`);
      }
      test.same(packedOf(rows), pool.inOrder(), `seed ${seed}: packed`);
      const held = rows.held();
      const before = pool.inOrder();
      pool.write();
      test.same(packedOf(held), before, 'later rows do not change what is held');
      test.ok(
        before.every(({ key, value }) => same(held.get(key), value)),
        'nor what is got of it',
      );
      test.equal(rows.size, model.size, 'none is forgotten');
    }
  });
}

function same(found: Buffer | null | undefined, expected: Buffer | null | undefined): boolean {
  return found instanceof Buffer && expected instanceof Buffer ? found.equals(expected) : found === expected;
}

t.test('each of many keys is found, and none that has the hash of another', async (test) => {
  const rows = new UnwrittenRows();
  let position = 0;
  const put = (key: string): void => {
    position++;
    rows.apply(position, Buffer.from(payloadOf([{ key: Buffer.from(key), value: Buffer.from(`of ${key}`) }])));
  };
  // The same by FNV-1a: of one length, and of two.
  const ones = ['declinate', 'costarring'];
  const twins = ['macallums', 'liquid'];
  ones.forEach(put);
  for (const key of twins) test.equal(rows.get(Buffer.from(key)), undefined, key);
  const others = [...twins, ...Array.from({ length: 10_000 }, (_, number) => `k${number}`)];
  others.forEach(put);
  const all = [...ones, ...others];
  test.same(
    all.filter((key) => rows.get(Buffer.from(key))?.toString() !== `of ${key}`),
    [],
  );
  test.equal(rows.size, all.length);
});

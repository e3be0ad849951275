/** Compares an overlay of changed rows with a plain list, and checks how many underlying rows it reads. */
import t from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import type { IndexRange, Row } from '../../../../src/metadata/index/api/index-store.js';
import { Overlay } from '../../../../src/metadata/index/kv/overlay.js';
import { SortedRows } from '../../../../src/metadata/index/kv/sorted-rows.js';

const keyOf = (number: number): Buffer => Buffer.from([number >>> 8, number & 0xff]);
const shown = (rows: readonly Row[]): string =>
  rows.map(({ key, value }) => `${key.readUInt16BE()}${value.toString()}`).join();

/** Values by the numbers of their keys. */
type Values = (Buffer | null)[];

function rowsOf(values: Values, { start, end, limit, reverse }: IndexRange): Row[] {
  const all = values.flatMap((value, number) => (value === null ? [] : [{ key: keyOf(number), value }]));
  const rows = all.filter(({ key }) => key.compare(start) >= 0 && key.compare(end) < 0);
  return (reverse === true ? rows.reverse() : rows).slice(0, limit);
}

class Layers {
  readonly model: Values;
  rowsRead = 0;
  scans = 0;
  readonly #own = new SortedRows<Buffer | null>();
  readonly #overlay = new Overlay(this.#own);

  constructor(readonly below: Values) {
    this.model = [...below];
  }

  set(number: number, value: Buffer | null): void {
    this.#own.set(keyOf(number), value);
    this.model[number] = value;
  }

  scan(range: IndexRange): Row[] {
    return this.#overlay.scan(range, (asked) => {
      const rows = rowsOf(this.below, asked);
      this.scans++;
      this.rowsRead += rows.length;
      return rows;
    });
  }
}

const full = (count: number): Layers => new Layers(Array<Buffer>(count).fill(Buffer.from('old')));

t.test('any scan between long runs of removals and rows that come back', async (t) => {
  for (let seed = 1; seed <= 40; seed++) {
    const random = seededRandom(seed);
    const layers = new Layers(Array.from({ length: 400 }, () => (random.below(5) === 0 ? null : Buffer.from('old'))));
    const wrong: number[] = [];
    for (let step = 0; step < 120; step++) {
      const from = random.below(400);
      if (step % 20 === 0) {
        for (let at = from; at < from + 120; at++) {
          if (random.below(60) > 0) layers.set(at, null);
        }
      }
      if (random.below(8) === 0) layers.set(random.below(400), Buffer.from(`new${step}`));
      const range = {
        start: keyOf(from),
        end: keyOf(from + random.below(300)),
        limit: 1 << random.below(8),
        reverse: step % 3 === 1,
      };
      if (shown(layers.scan(range)) !== shown(rowsOf(layers.model, range))) wrong.push(step);
    }
    t.same(wrong, [], `seed ${seed}`);
  }
});

t.test('what is taken away from its front is not read again with each step', async (t) => {
  const layers = full(4096);
  const all = { start: keyOf(0), end: keyOf(5000), limit: 256 };
  for (let rows = layers.scan(all); rows.length > 0; rows = layers.scan(all)) {
    for (const { key } of rows) layers.set(key.readUInt16BE(), null);
  }
  t.same(rowsOf(layers.model, all), []);
  t.same(layers.scan({ ...all, limit: 3, reverse: true }), []);
  t.equal(layers.rowsRead, 2 * 4096 + 3, 'once to be taken, once to be found hidden');
});

t.test('a scan for one row behind many deleted ones (rmdir) does not scan for each', async (t) => {
  const layers = full(1000);
  for (let number = 0; number < 999; number++) layers.set(number, null);
  t.equal(shown(layers.scan({ start: keyOf(0), end: keyOf(5000), limit: 1 })), '999old');
  t.equal(layers.scans, 11);
});

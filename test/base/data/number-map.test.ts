/** Compares the map for numeric keys with the built-in `Map`. */
import t from 'tap';
import { seededRandom } from '../../../src/base/async/clock.js';
import { NumberMap } from '../../../src/base/data/number-map.js';

const RUNS = 40;
const STEPS = 3000;

t.test('what a Map holds, in its order', async (t) => {
  const run = (seed: number): string => {
    const random = seededRandom(seed);
    const map = new NumberMap<string>();
    const model = new Map<number, string>();
    // Few keys come again soon after they went; many make the table grow; some are far apart, or beyond 32 bits.
    const range = [4, 100, 5000][seed % 3] ?? 4;
    const factor = [1, 4096, 2 ** 33][Math.floor(seed / 3) % 3] ?? 1;
    const same = (): boolean =>
      map.size === model.size &&
      JSON.stringify([...map.entries()]) === JSON.stringify([...model]) &&
      JSON.stringify([...map.values()]) === JSON.stringify([...model.values()]);
    for (let step = 0; step < STEPS; step++) {
      const key = random.below(range) * factor;
      const dice = random.below(1000);
      if (dice === 0) {
        map.clear();
        model.clear();
      } else if (dice < 500) {
        map.set(key, `${step}`);
        model.set(key, `${step}`);
      } else {
        const wasInMap = map.delete(key);
        const wasInModel = model.delete(key);
        if (wasInMap !== wasInModel) return `seed ${seed}, step ${step}: delete`;
      }
      const other = random.below(range) * factor;
      if (map.get(other) !== model.get(other) || map.has(other) !== model.has(other)) {
        return `seed ${seed}, step ${step}: get`;
      }
      if (step % 100 === 0 && !same()) return `seed ${seed}, step ${step}: entries`;
    }
    return same() ? 'same' : `seed ${seed}, at the end: entries`;
  };
  for (let seed = 1; seed <= RUNS; seed++) t.equal(run(seed), 'same');
});

t.test('what goes while somebody looks at the values', async (t) => {
  const map = new NumberMap<number>();
  for (let key = 0; key < 40; key++) map.set(key, key);
  const seen: number[] = [];
  for (const value of map.values()) {
    seen.push(value);
    map.delete(value);
    map.delete(value + 1);
  }
  t.same(
    seen,
    Array.from({ length: 20 }, (_, index) => index * 2),
  );
  t.equal(map.size, 0);
});

/** Tests the linearizability checker with known histories, and against a search through all orders. */
import t from 'tap';
import { seededRandom, type Random } from '../../src/base/async/clock.js';
import { findViolation, type Action, type Operation, type Value } from '../support/cluster/linearizability.js';

const UNKNOWN = Infinity;
const get = (value: Value, startMs: number, endMs: number): Operation => ({ kind: 'get', value, startMs, endMs });
const write = (value: Value, startMs: number, endMs: number): Operation => ({ kind: 'write', value, startMs, endMs });
const swap = (expected: Value, value: string, startMs: number, endMs: number, refused = false): Operation => {
  return { kind: 'swap', expected, value, startMs, endMs, refused };
};

t.test('known histories', async (t) => {
  const passes = (name: string, ...history: Operation[]): boolean => t.equal(findViolation(history), undefined, name);
  const failsAtLast = (name: string, ...history: Operation[]): boolean =>
    t.equal(findViolation(history), history.at(-1), name);
  passes('a concurrent read sees either value', write('a', 0, 9), get(null, 1, 2), get('a', 3, 4));
  failsAtLast('a read goes back in time', write('a', 0, 9), get('a', 1, 2), get(null, 3, 4));
  failsAtLast('an acknowledged write is lost', write('a', 0, 1), write('b', 2, 3), get('a', 4, 5));
  failsAtLast('a deleted object comes back', write('a', 0, 1), write(null, 2, 3), get('a', 4, 5));
  failsAtLast('two creations win', swap(null, 'a', 0, 3), swap(null, 'b', 1, 4));
  failsAtLast('a condition is refused wrongly', write('a', 0, 1), swap('a', 'b', 2, 3, true));
  failsAtLast('a refused write takes effect', swap('x', 'a', 0, 1, true), get('a', 2, 3));
  passes(
    'an unknown write takes effect late',
    write('a', 0, UNKNOWN),
    write('b', 1, 2),
    get('b', 3, 4),
    get('a', 5, 6),
  );
  passes('an unseen write explains a refusal', write('a', 0, UNKNOWN), swap(null, 'b', 1, 2, true));
  failsAtLast(
    'an unknown write takes effect twice',
    write('a', 0, UNKNOWN),
    get('a', 1, 2),
    write('b', 3, 4),
    get('a', 5, 6),
  );
  failsAtLast('an unknown write takes effect before it began', write('a', 5, UNKNOWN), get('a', 1, 2));
});

/** The definition, without any shortcut. */
function hasOrder(left: readonly Operation[], value: Value): boolean {
  if (left.every(({ endMs }) => endMs === UNKNOWN)) return true;
  return left.some((first) => {
    const rest = left.filter((other) => other !== first);
    if (rest.some(({ endMs }) => endMs < first.startMs)) return false;
    if (first.kind === 'get') return first.value === value && hasOrder(rest, value);
    if (first.kind === 'write') return hasOrder(rest, first.value);
    return first.refused === true
      ? first.expected !== value && hasOrder(rest, value)
      : first.expected === value && hasOrder(rest, first.value);
  });
}

t.test('it agrees with a search through all orders', async (t) => {
  const random = seededRandom(1);
  const some = (): Value => [null, 'a', 'b', 'c'][random.below(4)] ?? null;
  const counts = { passed: 0, failed: 0 };
  for (let round = 0; round < 5000; round++) {
    const history = Array.from({ length: 2 + random.below(6) }, (): Operation => {
      const startMs = random.below(12);
      const endMs = startMs + random.below(5);
      const maybe = random.below(2) === 0 ? UNKNOWN : endMs;
      const choices = [
        get(some(), startMs, endMs),
        write(some(), startMs, maybe),
        swap(some(), some() ?? 'd', startMs, maybe),
      ];
      return choices[random.below(4)] ?? swap(some(), 'e', startMs, endMs, true);
    });
    const expected = hasOrder(history, null);
    counts[expected ? 'passed' : 'failed']++;
    if ((findViolation(history) === undefined) !== expected) t.fail(`it should be ${expected}`, { history });
  }
  t.ok(counts.passed > 1000 && counts.failed > 1000, JSON.stringify(counts));
});

/**
 * Runs operations on a real register, and blurs their times. A tenth of the writes get no answer, and half of those no
 * effect.
 */
function simulate(random: Random, count: number): Operation[] {
  let value: Value = null;
  let seen: Value = null;
  return Array.from({ length: count }, (_, index): Operation => {
    const own = `v${index}`;
    const kind = random.below(8);
    const refused = seen !== value;
    let action: Action;
    if (kind < 3) action = { kind: 'get', value };
    else if (kind < 6) action = { kind: 'write', value: kind === 3 ? null : own };
    else action = { kind: 'swap', expected: seen, value: own, refused };
    const writes = action.kind === 'write' || (action.kind === 'swap' && !refused);
    const unknown = writes && random.below(10) === 0;
    if (action.kind === 'get') seen = value;
    if (writes && !(unknown && random.below(2) === 0)) value = action.value;
    return { ...action, startMs: index - random.below(4), endMs: unknown ? UNKNOWN : index + random.below(4) };
  });
}

t.test('it decides long histories with many unknown outcomes', async (t) => {
  const history = simulate(seededRandom(2), 600);
  t.equal(findViolation(history), undefined);
  const first = history.find(({ kind, value, endMs }) => kind === 'write' && value !== null && endMs !== UNKNOWN);
  const stale = get(first?.value ?? null, 500, 500);
  t.equal(findViolation([...history, stale])?.endMs, 500);
});

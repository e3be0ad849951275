/** Tests the values of a schedule's budget, and the rules that choose the snapshots that give way to it. */
import t from 'tap';
import { DAY_SECONDS as DAY, MiB } from '../../../src/base/limits.js';
import {
  DEFAULT_BUDGET,
  excessBytes,
  formatBudget,
  NO_BUDGET,
  parseAmount,
  parseBudget,
} from '../../../src/pool/jobs/snapshot-budget.js';
import { chooseThinning, dispensable, type Lifetime } from '../../../src/pool/jobs/snapshot-thinning.js';

const NOW = Date.parse('2031-05-17T14:30:00Z') / 1000;

/** Returns scheduled snapshots of these ages, with the ids 1, 2 and so on. */
const aged = (...ages: number[]) =>
  ages.map((age, at) => ({
    id: at + 1,
    created: { seconds: NOW - age, nanoseconds: 0 },
    scheduled: true,
    heldUntilSeconds: 0,
  }));
const agedDays = (...days: number[]) => aged(...days.map((count) => count * DAY));

const data = (firstId: number, lastId: number, freedBytes: number): Lifetime => ({ firstId, lastId, freedBytes });

t.test('an amount is a share, a size with a unit, or none', async (t) => {
  const stored = ['20 %', '2.5%', '1G', '100 bytes', 'off', 'None'].map((text) => parseAmount(text, 'it'));
  t.same(stored, ['20%', '2.5%', '1024MiB', '100B', 'none', 'none']);
  for (const text of ['20', '0', '0%', '0G', '100%', '-5%', 'much', '']) {
    t.throws(() => parseAmount(text, 'it'), { code: 'EINVAL' }, text);
  }
  for (const budget of [DEFAULT_BUDGET, { max_history: '100B', min_free: 'none', keep_days: 0 }]) {
    t.same(parseBudget(formatBudget(budget)), budget);
  }
  const released = parseBudget('max-history=50% min-free=15% rewrite-guard=off');
  t.same(released, { max_history: '50%', min_free: '15%', keep_days: 14 }, 'a budget of 0.6.0');
  t.throws(() => parseBudget(`${formatBudget(DEFAULT_BUDGET)} keep=all`), { name: 'DecodeError' });
});

t.test('the excess is what meets both limits', async (t) => {
  const excessMiB = (budget: typeof DEFAULT_BUDGET, historyMiB: number, freeMiB: number): number =>
    excessBytes(budget, { usableBytes: 100 * MiB, historyBytes: historyMiB * MiB, freeBytes: freeMiB * MiB }) / MiB;
  t.equal(excessMiB(DEFAULT_BUDGET, 40, 41), 0);
  t.equal(excessMiB(DEFAULT_BUDGET, 40, 30), 5, 'as much is free as history takes, once that has gone');
  t.equal(excessMiB(DEFAULT_BUDGET, 2, 10), 5);
  t.equal(excessMiB(DEFAULT_BUDGET, 0, 10), 0, 'without history the schedule is not concerned');
  t.equal(excessMiB({ ...DEFAULT_BUDGET, max_history: '50%' }, 60, 20), 10);
  t.equal(excessMiB(NO_BUDGET, 100, 0), 0);
});

t.test('recent, held and manual snapshots are not dispensable, nor is the newest older one', async (t) => {
  const all = agedDays(90, 60, 40, 30, 20, 15, 14, 1).map((each) => ({
    ...each,
    scheduled: each.id !== 2 && each.id !== 6,
    heldUntilSeconds: each.id === 3 ? NOW + 1 : 0,
  }));
  t.same([...dispensable(all, 14, NOW)], [1, 4]);
  t.same([...dispensable(all, 100, NOW)], []);
  t.same([...dispensable(agedDays(90, 60), 14, NOW)], [1], 'after a long pause');
  t.same([...dispensable(agedDays(90, 60, 3, 400, 399, 1), 14, NOW)], [1], 'the clock was wrong for a while');
});

t.test('the plan frees enough for the least loss of coverage', async (t) => {
  const all = agedDays(60, 30, 29, 28, 1, 0);
  const plan = (lifetimes: Lifetime[], excess = 10, mayGo = [1, 2, 3, 4, 5]): number[] =>
    chooseThinning(all, new Set(mayGo), lifetimes, excess, NOW).map(({ id }) => id);
  t.same(plan([data(2, 2, 10), data(3, 3, 50)]), [3], 'the larger of two like ones');
  t.same(plan([data(2, 2, 10), data(3, 3, 50)], 55), [3, 2]);
  t.same(plan([data(2, 2, 10), data(3, 3, 50)], 121), [], 'other data is the cause');
  t.same(plan([data(1, 1, 50), data(2, 2, 10)]), [2], 'one day of the last month counts less than a month');
  t.same(plan([data(2, 4, 10)]), [2, 3, 4], 'shared data needs all its snapshots to go');
  t.same(plan([data(2, 4, 10)], 10, [1, 2, 4, 5]), [], 'so one protected snapshot keeps it');
  t.same(plan([data(2, 6, 10)]), []);
  t.same(plan([data(2, 2, 0)]), [], 'a live copy keeps it too');
  t.same(plan([data(2, 2, 10)], 0), []);
});

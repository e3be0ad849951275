/** Tests the values of a schedule's budget, and the rules that choose the snapshots that give way to it. */
import t from 'tap';
import { DAY_SECONDS as DAY, MiB } from '../../../src/base/limits.js';
import {
  DEFAULT_BUDGET,
  budgetExcess,
  formatBudget,
  isNearBudget,
  NO_BUDGET,
  parseAmount,
  parseBudget,
} from '../../../src/pool/jobs/snapshot-budget.js';
import { NO_SCHEDULE } from '../../../src/pool/jobs/snapshot-schedule.js';
import { beforeRewrites, dispensable, planThinning, type Lifetime } from '../../../src/pool/jobs/snapshot-thinning.js';

const HOUR = 3600;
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

function data(firstId: number, lastId: number, bytes: number, freedBytes = bytes): Lifetime {
  return { firstId, lastId, bytes, freedBytes, storageClass: 0 };
}

t.test('an amount is a share, a size with a unit, or none', async (t) => {
  const stored = ['20 %', '2.5%', '1G', '100 bytes', 'off', 'None'].map((text) => parseAmount(text, 'it'));
  t.same(stored, ['20%', '2.5%', '1024MiB', '100B', 'none', 'none']);
  for (const text of ['20', '0', '0%', '0G', '100%', '-5%', 'much', '']) {
    t.throws(() => parseAmount(text, 'it'), { code: 'EINVAL' }, text);
  }
  for (const budget of [DEFAULT_BUDGET, { max_history: '100B', min_free: 'none', rewrite_guard: false }]) {
    t.same(parseBudget(formatBudget(budget)), budget);
  }
  t.throws(() => parseBudget(`${formatBudget(DEFAULT_BUDGET)} keep=all`), { name: 'DecodeError' });
});

t.test('history is near the budget before it exceeds it', async (t) => {
  const use = (historyMiB: number, freeMiB: number) => ({
    usableBytes: 100 * MiB,
    historyBytes: historyMiB * MiB,
    freeBytes: freeMiB * MiB,
  });
  t.same(budgetExcess(DEFAULT_BUDGET, use(60, 20)), { overLimitBytes: 10 * MiB, underFloorBytes: -5 * MiB });
  const near = [use(39, 21), use(41, 50), use(1, 19)].map((each) => isNearBudget(DEFAULT_BUDGET, each));
  t.same(near, [false, true, true]);
  t.notOk(isNearBudget(NO_BUDGET, use(100, 0)));
});

t.test('the newest of each kind of period, held and manual snapshots are not dispensable', async (t) => {
  const all = aged(40 * DAY, 16 * DAY, 5 * DAY, 4 * DAY, 3 * DAY, 14 * HOUR, 2 * HOUR, 0).map((each) => ({
    ...each,
    scheduled: each.id !== 3,
    heldUntilSeconds: each.id === 4 ? NOW + 1 : 0,
  }));
  t.same([...dispensable({ ...NO_SCHEDULE, hourly: 24, daily: 30, monthly: 12 }, all, NOW)], [1, 5, 7]);
  t.same([...dispensable({ ...NO_SCHEDULE, monthly: 12 }, all, NOW)], [1, 5, 6, 7], 'the very newest stays too');
  t.same([...dispensable(NO_SCHEDULE, all, NOW)], []);
});

t.test('the plan frees the most for the least loss of coverage', async (t) => {
  const all = agedDays(60, 30, 29, 28, 1, 0);
  const plan = (lifetimes: Lifetime[], mayGo = [1, 2, 3, 4, 5]) => {
    const { next, totalBytes } = planThinning(all, new Set(mayGo), lifetimes, NOW);
    return [next.map(({ id }) => id), totalBytes];
  };
  t.same(plan([data(2, 2, 10), data(3, 3, 50)]), [[3], 60], 'the larger of two like ones');
  t.same(plan([data(1, 1, 50), data(2, 2, 10)]), [[2], 60], 'one day of the last month counts less than a month');
  t.same(plan([data(2, 2, 10), data(5, 5, 50)]), [[2], 60], 'and less than yesterday');
  t.same(plan([data(2, 4, 10)]), [[2, 3, 4], 10], 'shared data needs all its snapshots to go');
  t.same(plan([data(2, 4, 10)], [1, 2, 4, 5]), [[], 0], 'so one protected snapshot keeps it');
  t.same(plan([data(2, 6, 10)]), [[], 0]);
  t.same(plan([data(2, 2, 10, 0)]), [[], 0], 'a live copy keeps it too');
  t.same(plan([]), [[], 0]);
});

t.test('the state before a sudden rewrite is guarded for two weeks', async (t) => {
  const guarded = (
    all: ReturnType<typeof aged>,
    lifetimes: Lifetime[],
    sizeOf: (id: number) => number = () => 100,
    now = NOW,
  ) => [...beforeRewrites(all, lifetimes, sizeOf, now)].sort();
  const all = agedDays(40, 30, 20, 10, 2, 0);
  t.same(guarded(all, [data(1, 4, 90)]), [4], 'the last good state');
  t.same(guarded(all, [data(1, 4, 40)]), [], 'less than half');
  t.same(guarded(all, [data(1, 4, 90)], undefined, NOW + 12 * DAY), []);
  const repeated = [data(1, 3, 90), data(4, 4, 100), data(5, 5, 100)];
  t.same(guarded(agedDays(40, 30, 3, 2, 1, 0), repeated), [2, 3], 'further rewrites do not displace it');
  const grown = (id: number): number => (id <= 3 ? 1 : 100);
  t.same(guarded(all, [data(1, 3, 1), data(4, 4, 100)], grown), [3, 4], 'a nearly empty state hides no later one');

  const daily = agedDays(30, 20, 6, 5, 4, 3, 2, 1, 0);
  t.same(guarded(daily, [data(1, 3, 20), data(1, 4, 20), data(1, 5, 20), data(1, 6, 20)]), [2, 3], 'a slow attack');
  const twice = [data(1, 1, 90), data(2, 2, 90)];
  t.ok(guarded(agedDays(13, 2, 1), twice).includes(2), 'an earlier rewrite hides no later one');
  const churn = [3, 4, 5, 6, 7, 8].map((id) => data(id, id, 30));
  t.same(guarded(daily, churn), [], 'the same files change again and again');
});

/** Shows the tracker months of a pool's use, and checks when it warns that the pool or a backup will be full. */
import t from 'tap';
import type { StatusReport } from '../../../../src/admin/monitoring/api/status-report.js';
import { emptyState, type EventState } from '../../../../src/admin/monitoring/events/event-store.js';
import { withFilling } from '../../../../src/admin/monitoring/events/filling.js';
import { EventTracker } from '../../../../src/admin/monitoring/events/tracker.js';
import { DAY_SECONDS, GiB } from '../../../../src/base/limits.js';
import { sampleCopies } from '../copies.js';

const FIRST_DAY = 20_000;
const LOOKS_A_DAY = 8;
const PERCENT_BYTES = 10 * GiB;

/** Returns the status at a time, which is given in days. */
type Course = (day: number) => StatusReport;

function pool(usedPercent: number, changes: Partial<StatusReport> = {}): StatusReport {
  const space = { usable_bytes: 100 * PERCENT_BYTES, free_bytes: Math.round((100 - usedPercent) * PERCENT_BYTES) };
  const good = { pool: 'photos', health: 'good', work: null, endangered_blobs: 0 };
  const lists = { problems: [], disks: [], jobs: [], messages: [], backups: [], replicas: [] };
  return { ...good, ...lists, ...space, ...changes } as StatusReport;
}

/** Follows a course with a new daemon for each look. It counts the looks that change the history of the use. */
function follow(days: number, course: Course): { alerts: string[]; writes: number; state: EventState } {
  let state = emptyState(FIRST_DAY * DAY_SECONDS);
  let writes = 0;
  for (let look = 0; look < days * LOOKS_A_DAY; look++) {
    const day = look / LOOKS_A_DAY;
    let seconds = (FIRST_DAY + day) * DAY_SECONDS;
    const before = JSON.stringify(state.use);
    state = JSON.parse(JSON.stringify(state)) as EventState;
    const clock = { now: () => ({ seconds, nanoseconds: 0 }), monotonicMs: () => 1000 * seconds };
    const tracker = new EventTracker(state, clock);
    tracker.observe(course(day), new Map());
    seconds += 60;
    tracker.observe(course(day), new Map());
    if (JSON.stringify(state.use) !== before) writes++;
  }
  const starts = state.events.filter(({ kind }) => kind.endsWith('-filling'));
  const ends = state.events.filter(({ resolves }) => starts.some(({ id }) => id === resolves?.id));
  const events = [...starts, ...ends].sort((a, b) => a.id - b.id);
  const alerts = events.map(({ kind, time }) => `${kind} ${Math.floor(time / DAY_SECONDS) - FIRST_DAY}`);
  return { alerts, writes, state };
}

const alertsOf = (days: number, percentAt: (day: number) => number): string[] =>
  follow(days, (day) => pool(percentAt(day))).alerts;

t.test('growth is reported once, and the earlier the longer it has lasted', async (t) => {
  const steady = (day: number): number => 30 + day / 3;
  t.same(alertsOf(209, steady), ['space-filling 150'], 'a third of a percent a day fills the pool on day 210');
  const fast = (day: number): number => 20 + day;
  t.same(alertsOf(79, fast), ['space-filling 50'], 'one percent a day fills it on day 80');
  const monthly = (day: number): number => 33 + 13 * Math.floor(day / 30);
  t.same(alertsOf(179, monthly), ['space-filling 120'], 'a rewrite in each month fills it on day 180');
  const runaway = (day: number): number => 40 + 6 * Math.max(0, day - 50);
  t.same(alertsOf(59, runaway), ['space-filling 53'], 'a sudden growth fills it on day 60');
  const withTeeth = (day: number): number => 30 + day / 3 + 10 * (day % 1);
  t.match(alertsOf(180, withTeeth), { length: 1 }, 'a nightly clean-up does not end the trouble');
});

t.test('a use that does not keep growing raises no alarm', async (t) => {
  const courses: Record<string, (day: number) => number> = {
    'the first copy takes a week': (day) => Math.min(85, 12 * day),
    'one large copy comes later': (day) => 20 + 60 * Math.min(1, Math.max(0, day - 40.5)),
    'a daily sawtooth': (day) => 40 + 48 * (day % 1),
    'a weekly sawtooth': (day) => 30 + 8 * (day % 7),
    'a monthly sawtooth': (day) => 40 + (day % 30),
    'a slow growth': (day) => 50 + day / 20,
  };
  for (const [name, percentAt] of Object.entries(courses)) t.same(alertsOf(200, percentAt), [], name);
});

t.test('history that gives way to its budget does not fill the pool', async (t) => {
  const alertsWith = (floorBytes: number | null): string[] => {
    const { alerts } = follow(60, (day) => {
      const budget = { min_free_bytes: floorBytes, history_bytes: Math.round(day * PERCENT_BYTES), state: 'within' };
      return pool(20 + day, { snapshots: { budget } as StatusReport['snapshots'] });
    });
    return alerts;
  };
  t.same(alertsWith(15 * PERCENT_BYTES), []);
  t.same(alertsWith(null), ['space-filling 50']);
});

t.test('an outage is no growth', async (t) => {
  const problems = [{ code: 'disk-unresponsive', health: 'degraded', message: 'Disk 1 hangs.' }] as const;
  const { alerts } = follow(40, (day) => (day < 30 ? pool(40) : pool(40 + 5 * (day - 30), { problems })));
  t.same(alerts, []);
});

t.test('the trouble ends when there is room again, or when the growth stops', async (t) => {
  const cleaned = (day: number): number => (day < 60 ? 20 + day : 20);
  t.same(alertsOf(70, cleaned), ['space-filling 50', 'resolved 61']);
  const stopped = (day: number): number => 20 + Math.min(day, 60);
  t.same(alertsOf(80, stopped), ['space-filling 50', 'resolved 65']);
});

t.test('an idle pool records nothing, and a busy one keeps a bounded history', async (t) => {
  t.equal(follow(100, (day) => pool(50 + 0.001 * (day % 2))).writes, 1);
  const { state } = follow(400, (day) => pool(30 + 8 * (Math.floor(day) % 7)));
  t.ok((state.use['space-filling']?.length ?? Infinity) <= 125);
});

t.test("the status and the alerts tell of a pool and of a backup's disk", async (t) => {
  const { good } = sampleCopies(0);
  const course: Course = (day) => {
    const free = { bytes: (70 - Math.floor(day)) * GiB, at: 0 };
    return pool(20 + day, { backups: [{ ...good, free_space: free }] });
  };
  const { alerts, state } = follow(55, course);
  t.same(alerts, ['backup-filling 40', 'space-filling 50']);
  t.match(withFilling(course(55), state, (FIRST_DAY + 55) * DAY_SECONDS), {
    filling: { days_left: 25, growth_bytes_per_day: 10 * GiB },
    backups: [{ filling: { days_left: 15, growth_bytes_per_day: GiB } }],
    messages: [
      /^The pool will be full in about 25 days .* 10.0 GiB a day/,
      /backup "nas" will be full in about 15 days/,
    ],
  });
});

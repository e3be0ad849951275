/** Feeds the tracker with status reports on a clock of its own, and checks which events it records. */
import t from 'tap';
import { listPendingEvents } from '../../../../src/admin/monitoring/alerts/dispatcher.js';
import type {
  DiskReport,
  HealthProblem,
  JobReport,
  StatusReport,
  SmartReadings,
} from '../../../../src/admin/monitoring/api/status-report.js';
import { addEvent, emptyState } from '../../../../src/admin/monitoring/events/event-store.js';
import { EVENTS_MAX } from '../../../../src/admin/monitoring/events/limits.js';
import { parseSmartReadings } from '../../../../src/admin/monitoring/events/smartctl.js';
import { EventTracker } from '../../../../src/admin/monitoring/events/tracker.js';
import { sampleCopies } from '../copies.js';

const DAY = 86_400;
const hardware = { device: '/dev/sda', model: 'Acme 4000', serial: 'S-17', smart: 'passed' } as const;
const disk = {
  id: 'aa',
  number: 1,
  role: 'data',
  path: '/mnt/a',
  state: 'online',
  present: true,
  hardware,
} as DiskReport;
const problem = (code: HealthProblem['code'], message: string): HealthProblem => ({
  code,
  health: 'degraded',
  message,
});
const pulled: Partial<StatusReport> = {
  health: 'degraded',
  disks: [{ ...disk, state: 'offline', present: false }],
  problems: [
    problem('disks-missing', '1 disk is unavailable.'),
    { ...problem('disk-offline', 'Disk 1 (/mnt/a) is offline.'), disk: 1 },
  ],
};

class Watched {
  seconds = 1000;
  readonly state = emptyState(this.seconds);
  readonly damage = new Map<number | undefined, number>();
  readonly #tracker = new EventTracker(this.state, {
    now: () => ({ seconds: this.seconds, nanoseconds: 0 }),
    monotonicMs: () => this.seconds * 1000,
  });
  #after = 0;

  /** Shows a status once a second, and returns the kinds of the new alerts. */
  show(changes: Partial<StatusReport>, seconds = 10): string[] {
    const good = {
      pool: 'photos',
      health: 'good',
      work: null,
      problems: [],
      disks: [disk],
      jobs: [],
      endangered_blobs: 0,
    };
    const status = { ...good, usable_bytes: 1000, free_bytes: 500, ...changes } as StatusReport;
    for (let i = 0; i < seconds; i++, this.seconds++) this.#tracker.observe(status, this.damage);
    const alerts = listPendingEvents(this.state, { id: 1, type: 'mail', target: 'root', level: 'warning', addedAt: 0 });
    const fresh = alerts.filter(({ id }) => id > this.#after);
    this.#after = alerts.at(-1)?.id ?? 0;
    return fresh.map(({ kind }) => kind);
  }

  /** Lets the status fail once a second, and returns the kinds of the new alerts. */
  fail(seconds: number): string[] {
    for (let i = 0; i < seconds; i++, this.seconds++) this.#tracker.observeFailure('EIO');
    return this.show({}, 0);
  }

  job(kind: string, state: JobReport['state'], more: Partial<JobReport> = {}): JobReport[] {
    return [
      {
        kind,
        state,
        started_at: this.seconds,
        finished_at: this.seconds,
        result: null,
        done_bytes: 0,
        ...more,
      } as JobReport,
    ];
  }
}

t.test('an outage gives two alerts, however much follows from it', async (t) => {
  const pool = new Watched();
  pool.damage.set(1, 4);
  t.same(pool.show({}, 1), [], 'reads fail before the disk is known to be gone');
  t.same(pool.show(pulled), ['disk-offline']);
  t.match(pool.state.events[0]?.message, '/dev/sda (Acme 4000, serial number S-17). 1 disk is unavailable.');
  t.same(pool.show({ ...pulled, endangered_blobs: 7, jobs: pool.job('heal', 'failed') }), []);
  t.same(pool.show({ endangered_blobs: 7, health: 'endangered' }), ['disk-online']);
  t.same(pool.show({ jobs: pool.job('heal', 'done') }), []);
  t.same(pool.state.troubles, {});
  t.same([pool.show(pulled), pool.show({ disks: [] })], [['disk-offline'], ['disk-removed']]);
});

t.test('dedup is silent unless it fails with an error', async (t) => {
  const pool = new Watched();
  const result = { leftBytes: 1 };
  pool.show({ jobs: pool.job('dedup', 'running', { finished_at: null }) });
  pool.show({ jobs: pool.job('dedup', 'done', { result }) });
  pool.show({ jobs: pool.job('dedup', 'cancelled') });
  pool.show({ jobs: pool.job('dedup', 'failed', { result }) });
  t.strictSame(pool.state.events, []);
  const alerts = (['failed', 'failed', 'done'] as const).map((state) => pool.show({ jobs: pool.job('dedup', state) }));
  t.same(alerts, [['job-failed'], [], ['job-finished']]);
});

t.test('a disk that keeps coming and going falls silent, and is reported back once it stays', async (t) => {
  const pool = new Watched();
  const alerts = Array.from({ length: 50 }, () => [pool.show(pulled), pool.show({})]).flat(2);
  t.same([alerts.length, alerts.at(-1)], [7, 'disk-offline']);
  t.same(pool.show({}, 60), ['disk-online']);
});

t.test('damage is reported even if heal is faster than the status', async (t) => {
  const pool = new Watched();
  pool.damage.set(1, 1);
  t.same(pool.show({}, 20), ['damage-found', 'damage-repaired']);
  t.match(pool.state.events[0]?.message, 'Disk 1 (/mnt/a)');
});

t.test('a trouble is not over while the status cannot tell', async (t) => {
  const pool = new Watched();
  t.same(pool.show({ problems: [problem('index-damaged', '1 row of the index is damaged.')] }), ['index-damaged']);
  t.same([pool.show({ disks: [{ ...disk, counted_at: null }] }), pool.show({})], [[], ['resolved']]);
  pool.damage.set(1, 1);
  t.same([pool.show({ state: 'read-only' }, 20), pool.show({})], [['damage-found'], ['damage-repaired']]);
});

t.test('a status that keeps failing is reported once', async (t) => {
  const pool = new Watched();
  t.same([pool.fail(2), pool.show({}), pool.fail(60), pool.show({})], [[], [], ['status-failed'], ['resolved']]);
});

t.test('low space has hysteresis', async (t) => {
  const pool = new Watched();
  t.same(
    [99, 101, 99, 149, 151, 101].map((free) => pool.show({ free_bytes: free })),
    [['space-low'], [], [], [], ['resolved'], []],
  );
});

t.test('a scrub is overdue until one finishes', async (t) => {
  const pool = new Watched();
  pool.seconds += 39 * DAY;
  t.same(pool.show({}), []);
  pool.seconds += 2 * DAY;
  t.same(pool.show({}), ['scrub-overdue']);
  t.same(pool.show({ jobs: pool.job('scrub', 'running', { finished_at: null }) }), []);
  t.same(pool.show({ jobs: pool.job('scrub', 'done', { result: { badRecords: 0, missingRecords: 0 } }) }), [
    'resolved',
  ]);
});

t.test('a failing SMART state is reported until the device says otherwise', async (t) => {
  const pool = new Watched();
  const states = ['failing', null, 'failing', 'passed'] as const;
  t.same(
    states.map((smart) => pool.show({ disks: [{ ...disk, hardware: { ...hardware, smart } }] })),
    [['smart-failing'], [], [], ['resolved']],
  );
});

t.test('the errors of an encrypted pool lose their names (I13)', async (t) => {
  const pool = new Watched();
  const failed = (): Partial<StatusReport> => ({
    encrypted: true,
    jobs: pool.job('convert', 'failed', { message: 'cannot read "/diary"' }),
    problems: [problem('service', 'The lifecycle of "diary" failed.')],
  });
  t.same([pool.show(failed(), 70), pool.show(failed())], [['job-failed', 'service'], []]);
  t.notMatch(JSON.stringify(pool.state), 'diary');
});

t.test('the history is bounded', async (t) => {
  const state = emptyState(0);
  for (let i = 0; i < EVENTS_MAX + 5; i++) addEvent(state, i, { kind: 'test', severity: 'info', message: 'a\nb' });
  t.match(state.events, { length: EVENTS_MAX, 0: { id: 6, message: 'a\\nb' } });
});

t.test('an overdue or failed backup and a stuck replica give one alert each, and one when they are over', async (t) => {
  const pool = new Watched();
  const { good, late, whole, stuck } = sampleCopies(pool.seconds);
  const messages = (count: number): string[] => pool.state.events.slice(-count).map(({ message }) => message);
  const troubled = { backups: [good, late], replicas: [whole, stuck], encrypted: true };
  t.same(pool.show(troubled, 30), [], 'a retry may still succeed');
  t.same(pool.show(troubled, 600), ['backup-overdue', 'backup-failed', 'replica-failed']);
  t.match(
    messages(3)[0],
    'Backup "cloud" is overdue: its last good copy is 3 h 1 min old, and it should run every 1 h.',
  );
  t.notMatch(messages(3).join(), /secret|lab/, 'an encrypted pool names no file');
  t.same(pool.show({ backups: null, replicas: null }), [], 'a status that cannot tell ends nothing');
  t.same(pool.show({ ...troubled, backups: [good, { ...late, last_failure: null }] }), ['resolved']);
  t.same(messages(1), ['Backup "cloud" has made a good copy again.']);
  t.same(pool.show({ backups: [good], replicas: [whole] }), ['resolved', 'resolved']);
  t.same([messages(2)[0], pool.state.troubles], ['Backup "cloud" was removed.', {}]);
});

t.test('damage in a backup and a harmful setting of its bucket raise alerts without delay', async (t) => {
  const pool = new Watched();
  const { damaged } = sampleCopies(pool.seconds);
  t.same(pool.show({ backups: [damaged], replicas: [] }, 30), ['backup-damaged', 'backup-at-risk']);
  t.match(pool.state.events.at(-2)?.message, 'its last copy lacks data of 2 files');
  t.same(pool.show({ backups: [{ ...damaged, damage: null, risks: [] }], replicas: [] }), ['resolved', 'resolved']);
});

t.test('a change of most files raises an alert until it is confirmed', async (t) => {
  const pool = new Watched();
  const { good } = sampleCopies(pool.seconds);
  const changed = { ...good, mass_change: { since: 0, at: 1, files: 100, percent: 90 } };
  t.same(pool.show({ backups: [changed], replicas: [] }, 30), ['backup-mass-change']);
  const again = { ...changed, mass_change: { ...changed.mass_change, further: [{ ...changed.mass_change, at: 9 }] } };
  t.same(pool.show({ backups: [again], replicas: [] }, 30), ['backup-mass-change']);
  const emptied = { ...again, vanished_points: { at: 1, count: 3 } };
  t.same(pool.show({ backups: [emptied], replicas: [] }, 30), ['backup-points-vanished']);
  t.same(pool.show({ backups: [good], replicas: [] }), ['resolved', 'resolved', 'resolved']);
});

t.test('history near its budget raises an alert, and so does a budget that cannot be met', async (t) => {
  const pool = new Watched();
  const limits = {
    max_history: '50%',
    min_free: 'none',
    keep_days: 14,
    max_history_bytes: 9,
    min_free_bytes: null,
  };
  const show = (state: 'within' | 'near' | 'exceeded'): string[] => {
    const budget = { ...limits, history_bytes: 8, state };
    return pool.show({ snapshots: { count: 3, bytes: 8, deleting: 0, schedule: null, budget } }, 90);
  };
  t.same([show('within'), show('near'), show('exceeded')], [[], [], ['history-over-budget']]);
  t.match(pool.state.events.at(-1)?.message, 'shows what deleting each snapshot frees');
  t.same(show('within'), ['resolved']);
});

t.test('a SMART reading is reported when it turns bad, when it doubles, and when it is known to be good', async (t) => {
  const alerts = (field: keyof SmartReadings, values: (number | null)[]): string[] => {
    const pool = new Watched();
    const readings = { ...parseSmartReadings({}), temperature_limit_celsius: 55 };
    return values.map((value) =>
      pool.show({ disks: [{ ...disk, hardware: { ...hardware, readings: { ...readings, [field]: value } } }] }).join(),
    );
  };
  t.same(alerts('pending_sectors', [0, 8, 15, null, 16, 3, 0]), [
    '',
    'smart-pending',
    '',
    '',
    'smart-pending',
    '',
    'resolved',
  ]);
  t.same(alerts('temperature_celsius', [54, 55, 52, 56, 49]), ['', 'smart-temperature', '', '', 'resolved']);
  t.same(alerts('wear_percent', [89, 90, 91]), ['', 'smart-wear', '']);
});

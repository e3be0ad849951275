/**
 * Starts from a pool that is prepared for everything, takes away one piece of evidence at a time, and expects exactly
 * its point to open.
 */
import t from 'tap';
import { examinePool, type DoctorEvidence } from '../../../src/admin/doctor/examine.js';

const DAY = 86_400;
const NOW = 2e9;
const schedule = { hourly: 24, daily: 30, weekly: 0, monthly: 0, yearly: 0 };
const backup = {
  name: 'far',
  target: 'ssh://vault/tank/nas',
  path: '/',
  every_seconds: DAY,
  created_at: 0,
  last_good: { at: NOW - 60 },
  last_failure: null,
  overdue: false,
  damage: null,
  risks: [],
};
const survival = { known: true, on_one_device: false, zones_may_fail: null };
const status = {
  pool: 'nas',
  state: 'mounted',
  code: '4+2',
  problems: [],
  disks: [],
  disks_may_fail: 2,
  survival,
  snapshots: { schedule },
  backups: [backup],
};
const receiver = { id: 1, receiver: 'root', level: 'warning', error: null, delivered_at: NOW - DAY };
const evidence = {
  now: NOW,
  scrubs: [{ outcome: 'done', finishedAt: NOW - DAY }],
  scrubIntervalSeconds: 30 * DAY,
  scheduled: [NOW - 20 * DAY, NOW - 60],
  receivers: [receiver],
  backupKeys: new Map(),
  elsewhere: new Set([backup.target]),
  rebuildAfterSeconds: 3600,
  rebuildObstacles: new Map([[1, []]]),
};

const findings = (ofStatus: object, rest: object = {}) =>
  examinePool({ ...evidence, status: { ...status, ...ofStatus }, ...rest } as unknown as DoctorEvidence);
const open = (ofStatus: object, rest?: object): string =>
  findings(ofStatus, rest)
    .flatMap(({ id, state }) => (state === 'open' && id !== 'intruder' ? id : []))
    .join(' ');
const withBackup = (change: object): object => ({ backups: [{ ...backup, ...change }] });

t.test('only what the operator must judge is open', async (t) => {
  t.match(
    findings({}).filter(({ state }) => state === 'open'),
    { length: 1, 0: { id: 'intruder' } },
  );
  t.equal(open({}, { poolKeys: 'a', backupKeys: new Map([['far', 'b']]) }), 'pool-key backup-key:far');
});

t.test('a place that will not last, or is this machine, covers nothing', async (t) => {
  const { target } = backup;
  t.equal(open({}, { fleeting: new Map([[target, 'is in memory']]) }), 'backup:far off-site');
  t.equal(open({}, { elsewhere: new Set() }), 'off-site');
  t.equal(open({ disks: [{ path: '/a', number: 1 }] }, { fleeting: new Map([['/a', 'is in memory']]) }), 'redundancy');
});

t.test('the rebuild of a dead disk', async (t) => {
  const rebuildObstacles = new Map([[1, [{ name: 'STANDARD', lacks: 'room', text: 'there is no room' }]]]);
  for (const change of [{ rebuildAfterSeconds: 0 }, { rebuildObstacles: undefined }, { rebuildObstacles }]) {
    t.equal(open({}, change), 'rebuild');
  }
  t.equal(open({ code: '1+0', disks_may_fail: 0 }, { rebuildObstacles }), 'redundancy');
  const ofCluster = findings({}, { rebuildObstacles, cluster: { name: 'big', problems: [] } });
  t.match(ofCluster.find(({ id }) => id === 'rebuild')?.message, /add a host/);
});

t.test('disks', async (t) => {
  for (const change of [
    { disks_may_fail: 0 },
    { survival: { ...survival, known: false } },
    { survival: { ...survival, on_one_device: true } },
    { problems: [{ code: 'disk-offline', message: '' }] },
  ]) {
    t.equal(open(change), 'redundancy');
  }
  t.equal(open({ disks: [{ hardware: { smart: 'failing' } }] }), 'smart');
  for (const scrubs of [
    [],
    [{ outcome: 'failed', finishedAt: NOW }],
    [{ outcome: 'done', finishedAt: NOW - 41 * DAY }],
  ]) {
    t.equal(open({}, { scrubs }), 'scrub');
  }
  t.equal(open({}, { scrubIntervalSeconds: 0 }), 'scrub');
});

t.test('the kernel and the mount point', async (t) => {
  const mounted = { mountpoint: '/srv/nas' };
  const boot = { startsPool: true, startsScrubTimer: true };
  t.equal(open(mounted, { boot, isKernelTested: true, isMountpointLocked: true, strayFolders: [] }), '');
  t.equal(open(mounted, { isKernelTested: false }), 'kernel');
  t.equal(open(mounted, { boot, isMountpointLocked: false }), 'mountpoint');
  t.equal(open(mounted, { isMountpointLocked: false }), '', 'only a mount at boot needs a lock');
  t.equal(open(mounted, { strayFolders: ['/srv/nas.stray-abc123'] }), 'stray-files');
});

t.test('snapshots', async (t) => {
  t.equal(open({ snapshots: { schedule: null } }), 'snapshots history');
  t.equal(open({}, { scheduled: [] }), 'snapshots history');
  t.match(
    findings({}, { withoutSnapshots: ['/office/clients'] }).find(({ id }) => id === 'snapshot-exclusions'),
    { state: 'open', message: /"\/office\/clients"/ },
  );
  t.equal(open({}, { scheduled: [NOW - 3 * 3600] }), 'snapshots');
  t.equal(open({}, { scheduleFailure: 'the pool is full' }), 'snapshots');
  t.equal(open({ snapshots: { schedule: { ...schedule, daily: 7 } } }), 'history');
  t.equal(open({ snapshots: { schedule: { ...schedule, daily: 0, yearly: 1 } } }), 'history');
  t.equal(open({ snapshots: { schedule: { ...schedule, hourly: 0, daily: 0, monthly: 12 } } }), 'snapshots');
});

t.test('skipped snapshots and the budget', async (t) => {
  const scheduled = [NOW - 20 * DAY];
  t.equal(open({}, { scheduled, skippedAt: NOW - 60 }), '', 'an idle pool needs no snapshot');
  t.equal(open({}, { scheduled, skippedAt: NOW - DAY }), 'snapshots');
  const proposal = findings({ snapshots: { schedule, budget: null } }).find(({ id }) => id === 'snapshot-budget');
  t.match(proposal, { state: 'open', command: 'ostraka snapshot schedule nas --max-history auto --min-free 15%' });
  const budget = { max_history: '50%', min_free: '15%', history_bytes: 1 };
  const inState = (state: string): object => ({ free_bytes: 1, snapshots: { schedule, budget: { ...budget, state } } });
  t.same([open(inState('near')), open(inState('exceeded'))], ['', 'snapshot-budget']);
});

t.test('backups', async (t) => {
  for (const change of [{ backups: [] }, { backups: null }, withBackup({ path: '/photos' })]) {
    t.equal(open(change), 'backup');
  }
  for (const change of [
    { last_good: null },
    { overdue: true },
    { every_seconds: null },
    { last_failure: { message: 'no route' } },
    { risks: [{ certain: true, message: 'A rule expires it.' }] },
    { damage: { newest: true, files: 1, points: ['1'], unrepaired_objects: 0 } },
  ]) {
    t.equal(open(withBackup(change)), 'backup:far');
  }
  t.equal(open(withBackup({ every_seconds: null, away_seconds: DAY })), '');
  t.equal(open(withBackup({ mass_change: { since: 1, at: 2, files: 100, percent: 90 } })), 'mass-change:far');
  t.equal(open({}, { keyFileFlaws: new Map([['far', 'is gone']]) }), 'key-file:far');
  t.equal(
    open({
      backups: [
        { ...backup, path: '/a' },
        { ...backup, name: 'usb', target: '/mnt/usb' },
      ],
    }),
    'off-site',
  );
});

t.test('alerts', async (t) => {
  for (const change of [{ delivered_at: null }, { error: 'refused' }, { level: 'critical' }]) {
    t.equal(open({}, { receivers: [{ ...receiver, ...change }] }), 'alerts');
  }
  for (const receivers of [[], 'the file is damaged']) t.equal(open({}, { receivers }), 'alerts');
  t.equal(open({ state: 'unmounted' }), 'running');
  t.equal(open({}, { boot: { startsPool: false, startsScrubTimer: false } }), 'boot');
});

t.test('a new trouble has another cause than a dismissed one', async (t) => {
  const cause = (change: object): unknown => findings(withBackup(change)).find(({ id }) => id === 'backup:far')?.cause;
  const failure = { last_failure: { message: 'no route' } };
  const causes = [
    { every_seconds: null },
    { every_seconds: null, ...failure },
    { ...failure, last_good: { at: NOW } },
  ].map(cause);
  t.equal(new Set(causes).size, 3);
});

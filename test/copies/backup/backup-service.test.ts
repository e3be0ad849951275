/** Tests the runs of a backup between two pools: their schedule, their failures, and what they keep. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import { formatKeep, parseKeep } from '../../../src/copies/backup/common/retention.js';
import { sentBases } from '../../../src/copies/backup/common/sent-bases.js';
import { sendStream } from '../../../src/copies/backup/streams.js';
import { Supervisor } from '../../../src/base/tasks/supervisor.js';
import { SnapshotScheduler } from '../../../src/pool/jobs/snapshot-scheduler.js';
import { BytePipe } from '../../../src/copies/backup/transfer/byte-pipe.js';
import { ROOT, root } from '../../engine/namespace/fixture.js';
import { inoAt } from '../../engine/history/mirrors/support.js';
import { DAY_MS, HOUR_MS, type Machine, MINUTE_MS, pair } from './machines.js';

/** Returns the day and the time in the names of a machine's snapshots. */
const times = ({ snapshots }: Machine): string[] => snapshots.map((name) => name.slice(-12, -4));

t.test('--keep takes the usual spellings, and refuses the rest', async (t) => {
  for (const text of [
    'hourly=24,daily=30',
    'daily=30 hourly=24',
    ' Hourly: 24; DAILY = 30, ',
    'hourly=24,daily=30,weekly=0',
  ]) {
    t.equal(formatKeep(must(parseKeep(text), text)), 'hourly=24,daily=30', text);
  }
  t.equal(parseKeep('all'), undefined);
  for (const text of [
    '',
    '30',
    'daily',
    'daily=',
    'daily=0',
    'daily=-1',
    'daily=1.5',
    'days=3',
    'daily=1,daily=2',
    'daily=99999',
  ]) {
    t.throws(() => parseKeep(text), { code: 'EINVAL' }, `"${text}"`);
  }
});

t.test('the schedule runs once in each interval, and not after it is stopped', async (t) => {
  const { world, nas, vault } = await pair(t, { everySeconds: 3600 });
  nas.start();
  await world.pass(5000);
  t.match((await nas.report()).last_good, { is_full: true }, 'the first run begins at once');
  await nas.write('second');
  for (const minutes of [40, 10, 40, 3 * 60, 1]) await world.pass(minutes * MINUTE_MS);
  t.same(times(vault), ['14T22-13', '14T23-03', '15T02-43'], 'one run makes up for all that were missed');
  t.match(await nas.report(), { last_good: { is_full: false }, overdue: false, running: null });
  t.same(await vault.tree('copy'), await nas.tree());
  t.same(times(nas), ['15T02-43'], 'the source keeps only the base');
  await nas.stop();
  await world.pass(DAY_MS);
  t.equal(vault.snapshots.length, 3);
});

t.test('a failed run is retried after growing pauses, and the backup is overdue until one succeeds', async (t) => {
  const { world, nas, vault } = await pair(t, { everySeconds: 3600 });
  await nas.copy();
  vault.faults = { isDown: true };
  vault.connections = 0;
  nas.start();
  await world.pass(HOUR_MS);
  t.match(await nas.report(), { last_failure: { code: 'EHOSTUNREACH' }, last_good: { is_full: true }, overdue: false });
  for (const [before, seconds] of [15, 30, 60, 120, 240, 480, 900, 900].entries()) {
    await world.pass((seconds - 5) * 1000);
    const early = vault.connections;
    await world.pass(5000);
    t.same([early, vault.connections], [before + 1, before + 2], `after ${seconds} s`);
  }
  await world.pass(HOUR_MS);
  t.equal((await nas.report()).overdue, true);
  t.equal(nas.snapshots.length, 1, 'an absent target costs no snapshots');
  vault.faults = {};
  await world.pass(15 * MINUTE_MS);
  t.match(await nas.report(), { last_failure: null, last_good: { is_full: false }, overdue: false });
});

t.test('a backup without an interval neither runs by itself nor becomes overdue', async (t) => {
  const { world, nas, vault } = await pair(t);
  nas.start();
  await world.pass(DAY_MS);
  t.same([vault.snapshots, (await nas.report()).overdue], [[], false]);
});

t.test("--keep leaves the first state of each period and the newest, and the operator's snapshots", async (t) => {
  const { world, nas, vault } = await pair(t, { keep: parseKeep('hourly=2,daily=2') });
  await nas.copy();
  await vault.pool.namespace.snapshots.create('mine');
  for (const minutes of [60, 60, 60, 60, 10, 60, 10, 10]) await world.pass(minutes * MINUTE_MS).then(() => nas.copy());
  t.same(times(vault), ['14T22-13', '', '15T00-13', '15T02-13', '15T03-23', '15T03-43']);
});

t.test('--limit paces a run', async (t) => {
  const { world, nas } = await pair(t, { limit: 100 * KiB });
  await nas.write('large', 500 * KiB);
  const startMs = world.clock.monotonicMs() + 1000;
  const { sent_bytes: sent } = await nas.copy();
  const rate = (1000 * sent) / (world.clock.monotonicMs() - startMs);
  t.ok(rate > 95 * KiB && rate < 105 * KiB, `${rate} bytes a second`);
});

t.test('the snapshot schedule deletes neither the base of a backup nor that of a stream', async (t) => {
  const { world, nas } = await pair(t);
  const { index, namespace } = nas.pool;
  const parts = { index, store: namespace.snapshots, bases: () => sentBases(index) };
  const context = { clock: world.clock, log: () => undefined };
  const scheduler = new SnapshotScheduler({
    ...parts,
    ...context,
    tasks: new Supervisor(context),
    gate: { refusal: () => undefined },
  });
  scheduler.task.start(0);
  await scheduler.change({ hourly: 1 });
  const sendNewest = (): Promise<unknown> => {
    const sending = {
      snapshot: must(namespace.snapshots.all().at(-1), 'one'),
      since: undefined,
      path: [],
      accounts: false,
    };
    return nas.perform(undefined, (work) => sendStream(nas.backupContext, sending, new BytePipe(), work));
  };
  const passHours = async (): Promise<void> => {
    for (let hour = 0; hour < 3; hour++) {
      // The schedule skips an hour without a change.
      await namespace.mkdir(ROOT, `at ${world.clock.now().seconds}`, 0o755, root);
      await world.pass(HOUR_MS);
      await scheduler.change({});
    }
  };
  await sendNewest();
  await nas.copy();
  await passHours();
  t.same(times(nas), ['14T22-13', '14T22-13', '15T01-13']);
  await sendNewest();
  await passHours();
  t.same(times(nas), ['14T22-13', '15T01-13', '15T04-13'], 'a later stream releases the earlier base');
  t.match(await nas.copy(), { is_full: false });
});

t.test('an interrupted run continues where it stopped', async (t) => {
  const { nas, vault } = await pair(t);
  await nas.copy();
  const old = await vault.tree('copy');
  await nas.write('large', 4 * MiB);
  vault.faults = { breaksAfterBytes: 3.5 * MiB };
  await t.rejects(nas.copy(), { code: 'ECONNRESET' });
  t.same(await vault.tree('copy'), old);
  t.match((await vault.reports()).replicas, [{ transfer: 'incomplete' }]);
  vault.faults = {};
  await nas.write('later');
  const { resumed, sent_bytes: sent } = await nas.copy();
  t.ok(resumed && sent < 2 * MiB, `${sent} bytes were left`);
  t.same([await vault.tree('copy'), nas.snapshots.length], [await nas.tree(), 1]);
});

t.test('a run whose last answer was lost is the base of the next', async (t) => {
  const { nas, vault } = await pair(t);
  await nas.write('large', 200 * KiB);
  vault.faults = { losesLastAnswer: true };
  await t.rejects(nas.copy(), { code: 'ECONNRESET' });
  t.same(await vault.tree('copy'), await nas.tree());
  vault.faults = {};
  await nas.write('later');
  t.ok((await nas.copy()).sent_bytes < 10 * KiB);
  t.same([await vault.tree('copy'), nas.snapshots.length, vault.snapshots.length], [await nas.tree(), 1, 2]);
});

t.test(
  'a source with an older index sends its whole tree, and nothing expires until that index is accepted',
  async (t) => {
    const { world, nas, vault } = await pair(t, { keep: parseKeep('daily=1') });
    await nas.copy();
    const older = { entries: [...nas.pool.log.entries], storage: nas.pool.storage, epoch: 2 };
    await nas.write('forgotten');
    const { snapshot: newer } = await nas.copy();
    const recovered = await world.start('nas', { ...older, undecided: true });
    await recovered.write('other');
    await world.pass(DAY_MS);
    t.match(await recovered.copy(), { is_full: true, expired_points: 0, notes: [/Nothing expires/] });
    t.same(await vault.tree('copy'), await recovered.tree());
    vault.serves = { keep: parseKeep('daily=1') };
    t.match(await recovered.copy(), { is_full: false, expired_points: 0 }, 'nor by the counts of the receiver');
    t.same([vault.snapshots.length, vault.snapshots[1], recovered.snapshots.length], [4, newer, 3]);
    const accepted = await world.start('nas', {
      ...older,
      entries: [...older.entries, ...recovered.pool.log.entries],
      epoch: 3,
    });
    await accepted.copy();
    t.same([vault.snapshots.length, accepted.snapshots.length], [2, 1]);
  },
);

t.test('a receiver whose recovered index is undecided expires nothing', async (t) => {
  const { world, nas } = await pair(t, { keep: parseKeep('daily=1') });
  const vault = await world.start('vault', { undecided: true });
  for (let day = 0; day < 3; day++) await world.pass(DAY_MS).then(() => nas.copy());
  t.equal(vault.snapshots.length, 3);
});

t.test("a run overwrites neither a promoted copy nor another pool's, unless it is forced", async (t) => {
  const { world, nas, vault } = await pair(t);
  await nas.copy();
  const other = await world.start('other');
  await other.define();
  await t.rejects(other.copy(), { code: 'EXDEV', hint: /run the backup with --force/ });
  await vault.backupContext.mirrors.promote(['copy']);
  await vault.write('own', 10, await inoAt(vault.pool.namespace, ['copy']));
  const promoted = await vault.tree('copy');
  for (let run = 0; run < 3; run++) await t.rejects(nas.copy(), { code: 'ENOTEMPTY', hint: /promoted/ });
  t.same([await vault.tree('copy'), nas.snapshots.length], [promoted, 2]);
  t.match(await nas.copy({ force: true }), { is_full: false });
  t.same(await vault.tree('copy'), await nas.tree());
});

t.test('a backup into the directory that it copies is refused', async (t) => {
  const { nas } = await pair(t);
  await nas.define({}, 'ssh://nas/tank/copy');
  await t.rejects(nas.copy(), { code: 'EINVAL', message: /inside the directory/ });
});

t.test("the error quotes a login script's text", async (t) => {
  const { nas, vault } = await pair(t);
  vault.faults = { greeting: '\nWelcome!\x1b[0m\n' };
  await t.rejects(nas.copy(), { code: 'EPROTO', message: /it has printed "Welcome!"$/ });
});

t.test('a check does not pass a directory that has snapshots, but has received nothing', async (t) => {
  const { nas, vault } = await pair(t);
  const check = () => nas.perform(undefined, (work) => nas.check('b', { latest: false, quick: false }, work));
  t.same((await check()).problems, ['The destination has no point in time.']);
  await vault.pool.namespace.mkdir(ROOT, 'copy', 0o755, root);
  await vault.pool.namespace.snapshots.create('own');
  t.has(await check(), { points: 0, read_bytes: 0, problems: ['The destination has no point in time.'] });
});

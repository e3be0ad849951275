/** Tests which scheduled runs an unchanged pool skips, and that its backup neither ages nor goes unexamined. */
import { mkdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { DAY_SECONDS } from '../../../src/base/limits.js';
import { BackupService, type BackupSettings } from '../../../src/copies/backup/backup-service.js';
import { newRepositoryKey } from '../../../src/copies/backup/repository/keys.js';
import { parseKeep } from '../../../src/copies/backup/common/retention.js';
import { backupKey } from '../../../src/metadata/index/schema/pool-rows.js';
import type { Test } from '../../engine/namespace/fixture.js';
import { largestOf, pointsOf, withStore, writeNoise } from './damage-support.js';
import { DAY_MS, HOUR_MS, type Machine, MINUTE_MS, pair, STORE, World } from './machines.js';
import { MemoryBucket } from './repository/memory-bucket.js';

const HOURLY = { everySeconds: 3600 };

/** Moves the clock to the start of the next period of this length, and lets the schedule work. */
async function next(world: World, nas: Machine, periodMs: number): Promise<void> {
  await world.pass(periodMs - ((1000 * world.clock.now().seconds) % periodMs));
  await nas.round();
  await nas.idle();
}

/** Makes a backup whose last point is Wednesday's first. `writes` tells if the next period changes its record. */
async function idlePool(t: Test, settings: Partial<BackupSettings> = HOURLY, bucket = new MemoryBucket()) {
  const { world, nas } = await withStore(t, settings, bucket);
  await writeNoise(nas, 'file', 200_000);
  await nas.pool.namespace.packer.packAll();
  await nas.copy();
  await next(world, nas, DAY_MS);
  const writes = async (periodMs: number): Promise<boolean> => {
    const before = await nas.pool.index.get(backupKey('b'));
    await next(world, nas, periodMs);
    return !isDeepStrictEqual(await nas.pool.index.get(backupKey('b')), before);
  };
  return { world, nas, bucket, writes };
}

/** Returns the report of a new daemon, which has not looked at its schedule yet. */
async function reportAfterRestart({ backupContext }: Machine) {
  const { backups } = await new BackupService(backupContext).reports();
  return must(backups[0], 'a backup');
}

t.test('an idle pool makes one run a week, and its backup is never overdue', async (t) => {
  const { world, nas, bucket } = await idlePool(t);
  const position = nas.pool.index.headPosition;
  const objects = bucket.keys();
  const contacts: number[] = [];
  const overdue: number[] = [];
  for (let hour = 1; hour < 5 * 24; hour++) {
    const requests = bucket.requests.length;
    await next(world, nas, HOUR_MS);
    if (bucket.requests.length > requests) contacts.push(hour);
    const reports = [await nas.report(), await reportAfterRestart(nas)];
    if (reports.some((report) => report.overdue)) overdue.push(hour);
  }
  t.equal(nas.pool.index.headPosition, position, 'nothing was written to the pool');
  t.same(bucket.keys(), objects, 'nor to the repository');
  t.same(contacts, [24, 48, 72, 96], 'which is examined once a day');
  t.same(overdue, []);
  t.equal((await nas.report()).unchanged_at, world.clock.now().seconds);

  await next(world, nas, HOUR_MS);
  t.match(await nas.report(), { last_good: { at: world.clock.now().seconds }, unchanged_at: undefined }, 'on Monday');
});

t.test('the age counts from the last skipped run, also after a change and a restart', async (t) => {
  const { world, nas } = await idlePool(t);
  for (let hour = 0; hour < 10; hour++) await next(world, nas, HOUR_MS);
  const skippedAt = world.clock.now().seconds;
  await nas.write('second');
  await next(world, nas, MINUTE_MS);
  t.match(await reportAfterRestart(nas), { overdue: false, unchanged_at: skippedAt });
  await nas.stop();
  await world.pass(3 * HOUR_MS);
  t.match(await reportAfterRestart(nas), { overdue: true });
});

t.test('a copy that nothing has examined for over a week is overdue, although the pool equals it', async (t) => {
  const { world, nas } = await idlePool(t);
  await nas.stop();
  await world.pass(8 * DAY_MS);
  t.match(await reportAfterRestart(nas), { overdue: true });
});

t.test('a run takes place if it would differ from the last', async (t) => {
  const settings = { ...HOURLY, accounts: true };
  const { nas, writes } = await idlePool(t, settings);
  const { namespace } = nas.pool;
  const changes: Record<string, () => Promise<unknown>> = {
    file: () => nas.write('second'),
    quota: () => namespace.ownerQuotas.set('uid:1000', { bytesMax: 1_000_000 }),
    account: () => namespace.objects.accounts.edit((edit) => edit.putGroup({ name: 'staff', policies: [] })),
    setting: () => nas.define({ ...settings, keep: parseKeep('last=2') }, STORE),
    'lost base': () => namespace.snapshots.delete(must(nas.snapshots[0], 'the base')),
    'suspect pack': () => nas.definitions.update('b', { suspects: [] }),
  };
  for (const [what, change] of Object.entries(changes)) {
    t.notOk(await writes(HOUR_MS));
    await change();
    t.ok(await writes(HOUR_MS), what);
  }
  const before = await nas.report();
  await nas.copy();
  t.not((await nas.report()).last_good?.at, before.last_good?.at, 'the operator always gets a new point');
});

t.test('every period keeps the state that it had, although its runs were skipped', async (t) => {
  const { world, nas } = await idlePool(t, { everySeconds: 900, keep: parseKeep('hourly=2,daily=5') });
  await nas.write('second');
  for (let quarters = 0; quarters < 2 * 96; quarters++) await next(world, nas, 15 * MINUTE_MS);
  for (const name of ['third', 'fourth', 'fifth']) {
    await nas.write(name);
    await next(world, nas, HOUR_MS);
  }
  const points = await pointsOf(nas);
  const shown = points.map(({ at, files }) => `${new Date(1000 * at).toISOString().slice(8, 16)} ${files}`);
  t.same(shown, ['14T22:13 2', '15T00:00 2', '16T00:00 3', '17T01:00 4', '17T02:00 5', '17T03:00 6']);
});

t.test('the loss of the destination or of its data is noticed within a day', async (t) => {
  const gone = await idlePool(t);
  gone.bucket.objects.clear();
  await next(gone.world, gone.nas, DAY_MS);
  t.match(await gone.nas.report(), { last_good: null, last_failure: Object, overdue: true });

  const { nas, bucket, writes } = await idlePool(t);
  const bytes = bucket.bytes();
  bucket.objects.delete(largestOf(bucket));
  t.ok(await writes(DAY_MS));
  t.ok(bucket.bytes() >= bytes, 'the run has sent the data again');
  t.match(await nas.report(), { damage: null, last_failure: null });
});

t.test('the whole backup is still read back in its period', async (t) => {
  const { world, nas } = await idlePool(t, { everySeconds: DAY_SECONDS, verifySeconds: 3 * DAY_SECONDS });
  const { created_at: createdAt } = await nas.report();
  for (let days = 0; days < 2; days++) await next(world, nas, DAY_MS);
  t.ok(must((await nas.report()).verified_at ?? undefined, 'a time') <= createdAt + 3 * DAY_SECONDS);
});

t.test('a bucket with Object Lock and a mirror get a run each day', async (t) => {
  const retention = { mode: 'COMPLIANCE', seconds: 3 * DAY_SECONDS } as const;
  const { writes } = await idlePool(t, HOURLY, new MemoryBucket({ isVersioned: true, hasLock: true, retention }));
  t.same([await writes(HOUR_MS), await writes(DAY_MS)], [false, true]);

  const { world, nas, vault } = await pair(t, HOURLY);
  await nas.copy();
  await next(world, nas, DAY_MS);
  const { connections } = vault;
  await next(world, nas, HOUR_MS);
  t.equal(vault.connections, connections);
  await next(world, nas, DAY_MS);
  t.equal((await nas.report()).last_good?.at, world.clock.now().seconds);
});

t.test('the search for a disk that is away writes nothing, and its return starts a run', async (t) => {
  const folder = t.testdir();
  const usb = join(folder, 'usb');
  await mkdir(usb);
  const world = new World(t);
  const nas = await world.start('nas');
  const { header, key } = await newRepositoryKey(nas.backupContext, 'unencrypted');
  const target = { address: join(usb, 'nas'), key };
  const settings = { name: 'b', target, path: [], accounts: false, expiresOthers: false, ...HOURLY };
  await nas.perform(undefined, (work) => nas.add({ ...settings, awaySeconds: DAY_SECONDS }, header, false, work));
  await nas.copy();
  await next(world, nas, DAY_MS);

  await rename(usb, join(folder, 'drawer'));
  for (let rounds = 0; rounds < 2; rounds++) await next(world, nas, MINUTE_MS);
  t.match(await nas.report(), { is_away: true });
  const position = nas.pool.index.headPosition;
  for (let hours = 0; hours < 4; hours++) await next(world, nas, HOUR_MS);
  t.equal(nas.pool.index.headPosition, position);

  await rename(join(folder, 'drawer'), usb);
  const returnedAt = world.clock.now().seconds;
  for (let rounds = 0; rounds < 2; rounds++) await next(world, nas, MINUTE_MS);
  t.ok(must((await nas.report()).last_good ?? undefined, 'a copy').at > returnedAt);
});

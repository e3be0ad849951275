/**
 * Counts the calls that an idle pool makes to its disks, with hourly snapshots, an hourly backup, index backups and the
 * other schedules of a daemon.
 */
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { seededRandom, systemClock } from '../../src/base/async/clock.js';
import { DAY_MS } from '../../src/base/limits.js';
import {
  repositoryOptions,
  RepositoryDestination,
} from '../../src/copies/backup/destinations/repository-destination.js';
import { parseKeep } from '../../src/copies/backup/common/retention.js';
import { createSchedules } from '../../src/daemon/schedules.js';
import { toMs } from '../../src/engine/namespace/api/locks.js';
import { backupCopies, type BackupCopy } from '../../src/engine/durability/recover/index-backup-order.js';
import { BACKUP_DIRECTORY } from '../../src/engine/durability/recover/index-backups.js';
import type { MemoryBucket } from '../copies/backup/repository/memory-bucket.js';
import { noise, TestBackup } from '../copies/backup/repository/support.js';
import { writeFile } from '../engine/namespace/fixture.js';
import type { SimulatedOperation } from '../support/simulated/disk.js';
import { World } from './world/world.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
/** The index backup looks every ten minutes whether one is due. */
const DAILY_WORK_MS = 11 * MINUTE_MS;
const UNUSED = { operations: 0, bytes: 0, seconds: 0 };

interface Call extends SimulatedOperation {
  readonly timeOfDayMs: number;
}

class Scene {
  readonly world = new World({ disks: 6, code: { k: 4, m: 2 }, durability: 'interval' }, 2);
  schedules!: ReturnType<typeof createSchedules>;
  #isCopying = false;

  get pool() {
    return must(this.world.process?.pool, 'it is open');
  }

  get #nowMs(): number {
    return toMs(this.world.clockOf(this.pool).now());
  }

  within<T>(work: Promise<T>): Promise<T> {
    return this.world.within(work, HOUR_MS, 'a call');
  }

  async boot(): Promise<void> {
    const pool = await this.world.start();
    // The probe of a real disk needs no I/O (test/long/faults/idle-disks.test.ts), and is rare on an unused disk.
    for (const disk of must(this.world.process, 'it runs').disks) {
      const traffic = { read: UNUSED, write: UNUSED, sync: UNUSED };
      Object.assign(disk, { probe: async () => undefined, traffic: () => traffic });
    }
    const parts = { pool, clock: this.world.clockOf(pool), random: seededRandom(1), log: () => undefined };
    this.schedules = createSchedules(parts, { recordLifecycle: () => undefined }, () => undefined);
  }

  /** Virtual time goes slowly during a backup, which waits for the real threads of its codec. */
  async pass(ms: number): Promise<void> {
    const { time } = this.world;
    const endMs = time.nowMs + ms;
    while (time.nowMs < endMs || this.#isCopying) {
      if (this.#isCopying) await time.pass(10).then(() => systemClock.sleep(1));
      else await time.run(() => this.#isCopying, endMs - time.nowMs);
    }
  }

  /** Lets time pass, and returns the calls that have reached the disks. The kernel knows the capacity without them. */
  async callsIn(ms: number): Promise<Call[]> {
    const { machine } = this.world;
    const { schedule } = machine;
    const calls: Call[] = [];
    machine.schedule = (operation, run) => {
      if (operation.kind !== 'capacity') calls.push({ ...operation, timeOfDayMs: this.#nowMs % DAY_MS });
      schedule(operation, run);
    };
    await this.pass(ms);
    machine.schedule = schedule;
    return calls;
  }

  /** Sets the clock to the next midnight, as after a suspension, and lets the work happen that is then due. */
  async nextDay(): Promise<void> {
    this.world.time.shiftSeconds += Math.ceil((DAY_MS - (this.#nowMs % DAY_MS)) / 1000);
    await this.pass(DAILY_WORK_MS);
  }

  async restart(): Promise<void> {
    await this.within(must(this.pool.backupSchedule, 'it is writable').finish());
    await this.world.stop();
    await this.boot();
  }

  /** Returns the copies of all index backups, those of the newest first. */
  async indexBackups(): Promise<BackupCopy[]> {
    const disks = this.pool.diskSet.members().map(({ disk }) => must(disk, 'it is online'));
    return this.within(backupCopies(disks, this.#nowMs / 1000, undefined));
  }

  async newestIndexBackup(): Promise<BackupCopy> {
    const [newest] = await this.indexBackups();
    return must(newest, 'an index backup');
  }

  /** Adds an hourly backup to a bucket in memory. */
  async addBackup(): Promise<MemoryBucket> {
    const { backups } = this.schedules;
    const store = await TestBackup.create();
    backups.withDestination = async (access, limit, work, use) => {
      this.#isCopying = true;
      const options = { ...work, random: backups.backupContext.random, limit };
      const repository = await store.open(repositoryOptions(access, options));
      return use(new RepositoryDestination(repository, options)).finally(() => {
        repository.close();
        this.#isCopying = false;
      });
    };
    const target = { address: 's3://memory/backup' };
    const schedule = { everySeconds: 3600, keep: parseKeep('hourly=24,daily=30') };
    const settings = { name: 'b', target, path: [], accounts: true, expiresOthers: false, ...schedule };
    const adding = backups.perform(undefined, (work) => backups.add(settings, undefined, false, work));
    await Promise.all([adding, this.pass(MINUTE_MS)]);
    return store.bucket;
  }
}

async function withFile(): Promise<Scene> {
  const scene = new Scene();
  await scene.world.create();
  await scene.boot();
  await scene.within(writeFile(scene.pool.namespace, 1, 'file', noise(1, 300_000)));
  await scene.pass(MINUTE_MS);
  return scene;
}

t.test('an idle pool wakes its disks once a day', async (t) => {
  const scene = await withFile();
  const { lifecycle, scheduler, scrubs, backups } = scene.schedules;
  // Virtual time would race past an import that a schedule awaits.
  await import('../../src/pool/lifecycle/lifecycle-rules.js');
  await import('../../src/copies/backup/transfer/accounts.js');
  for (const each of [lifecycle.task, scheduler.task, scrubs, backups]) each.start();
  await scene.within(scheduler.change({ hourly: 24, daily: 30 }));
  const bucket = await scene.addBackup();
  // The snapshots and points that begin a day come first, and then an index backup that knows of them.
  for (let days = 0; days < 3; days++) await scene.nextDay();
  await scene.pass(2 * HOUR_MS);

  const history = async () => ({
    snapshots: scene.pool.namespace.snapshots.all().map(({ name }) => name),
    objects: bucket.keys(),
    indexBackups: (await scene.indexBackups()).map(({ name }) => name),
  });
  const before = await history();
  const calls = await scene.callsIn(DAY_MS);
  const writes = calls.filter(({ kind }) => kind === 'write');
  t.comment(`${calls.length} calls, of which ${writes.length} are writes`);
  const untimely = calls.filter(({ timeOfDayMs }) => timeOfDayMs > DAILY_WORK_MS);
  t.same(untimely.slice(0, 3), [], 'no disk is read or written after the first minutes of the day');
  t.ok(writes.length > 0 && writes.length <= 50, 'five voters record the date and the count of the blobs');
  t.same(await history(), before);
  t.same(scene.pool.namespace.tasks.failing(), []);
  t.match((await backups.reports()).backups, [{ overdue: false, last_failure: null, unchanged_at: Number }]);
});

t.test('an index backup is skipped only while intact copies equal the index', async (t) => {
  const scene = await withFile();
  const isRenewed = async (): Promise<boolean> => {
    const before = await scene.newestIndexBackup();
    await scene.nextDay();
    await scene.nextDay();
    t.same(scene.pool.namespace.tasks.failing(), []);
    return (await scene.newestIndexBackup()).name !== before.name;
  };
  await isRenewed();
  t.notOk(await isRenewed(), 'nothing has changed');
  await scene.restart();
  // Each daemon records its epoch in the index.
  await isRenewed();
  t.notOk(await isRenewed(), 'a new daemon skips too');

  await scene.within(writeFile(scene.pool.namespace, 1, 'second', noise(2, 10)));
  t.ok(await isRenewed(), 'a file is new');
  await scene.within(scene.pool.changeSettings({ snapshotKeep: 5 }));
  t.ok(await isRenewed(), 'a setting has changed');

  const lost = await scene.newestIndexBackup();
  await scene.within(lost.disk.unlink(`${BACKUP_DIRECTORY}/${lost.name}`));
  t.ok(await isRenewed(), 'a copy is gone');

  const damaged = must((await scene.indexBackups())[2], 'the last copy of the newest');
  const file = await scene.within(damaged.disk.open(`${BACKUP_DIRECTORY}/${damaged.name}`, { write: true }));
  const bytes = await scene.within(file.size());
  await scene.within(file.write(bytes - 8, [noise(3, 8)]).then(() => file.close()));
  t.ok(await isRenewed(), 'a copy is damaged');
  t.notOk(await isRenewed());
});

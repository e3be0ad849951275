/**
 * Runs the daemon's schedulers through seeded weeks with crashes, power cuts and wrong years. No object expires and no
 * lock or hold ends before its true time, and all of them do once that has come.
 */
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { seededRandom } from '../../src/base/async/clock.js';
import { DAY_MS } from '../../src/base/limits.js';
import { createSchedules } from '../../src/daemon/schedules.js';
import { toMs } from '../../src/engine/namespace/api/locks.js';
import { codeOf, writeFile } from '../engine/namespace/fixture.js';
import { owner } from '../engine/objects/fixture.js';
import { World } from './world/world.js';

const DAYS = 20;
const ROUND_MS = 65_000;
const RULES = JSON.stringify({ Rules: [{ ID: 'old', Status: 'Enabled', Filter: {}, Expiration: { Days: DAYS } }] });

class Scene {
  readonly world;
  /** The true day. */
  day = 0;
  readonly made = new Map<string, { day: number; version: number }>();
  schedules!: ReturnType<typeof createSchedules>;
  #startMs = 0;

  constructor(seed: number) {
    this.world = new World({ disks: 3, code: { k: 2, m: 1 }, durability: 'interval' }, seed);
  }

  get namespace() {
    return must(this.world.process?.pool, 'it is open').namespace;
  }

  within<T>(work: () => Promise<T>): Promise<T> {
    return this.world.within(work(), 10 * ROUND_MS, 'a call');
  }

  bucket(name: string) {
    return must(this.namespace.objects.buckets.get(name), name);
  }

  setClock(wrongDays: number): void {
    this.world.time.shiftSeconds = ((this.day + wrongDays) * DAY_MS) / 1000;
  }

  async boot(): Promise<void> {
    const pool = await this.world.start();
    const parts = { pool, clock: this.world.clockOf(pool), random: seededRandom(1), log: () => undefined };
    this.#startMs ||= toMs(parts.clock.now());
    this.schedules = createSchedules(parts, { recordLifecycle: () => undefined }, () => undefined);
    const { lifecycle, scheduler, backups } = this.schedules;
    for (const each of [lifecycle.task, scheduler.task, backups]) each.start();
  }

  async create(): Promise<void> {
    // Virtual time would race past an import that the scheduler awaits.
    await import('../../src/pool/lifecycle/lifecycle-rules.js');
    await this.world.create();
    await this.boot();
    await this.within(async () => {
      const { buckets } = this.namespace.objects;
      const versioning = {
        state: 'enabled',
        objectLock: true,
        defaultRetention: { mode: 'compliance', count: DAYS, unit: 'days' },
      } as const;
      await buckets.create({ name: 'logs', owner: 'main', creator: owner });
      await buckets.create({ name: 'vault', owner: 'main', creator: owner, versioning });
      await this.schedules.lifecycle.rules('logs', { document: RULES });
      await this.schedules.scheduler.change({ daily: 3 });
    });
  }

  /** Makes an object that expires, a locked file, a version with the default retention, and a held snapshot. */
  async make(name: string): Promise<void> {
    const { namespace, day } = this;
    const untilMs = this.#startMs + (day + DAYS) * DAY_MS;
    for (const bucket of ['logs', 'vault']) {
      await writeFile(namespace, this.bucket(bucket).directory, name, Buffer.from(name));
    }
    await namespace.locker.set(
      await writeFile(namespace, 1, name, Buffer.from(name)),
      { parent: 1, name },
      { retention: { mode: 'compliance', untilMs } },
    );
    await namespace.snapshots.hold((await namespace.snapshots.create(name)).name, Math.floor(untilMs / 1000));
    this.made.set(name, { day, version: must(await namespace.objects.head(this.bucket('vault'), name), name).version });
    await namespace.syncAll();
  }

  /** Tries to remove all that `make` has made, and returns what is left. */
  async left(name: string): Promise<boolean[]> {
    const { namespace } = this;
    const { version } = must(this.made.get(name), name);
    return [
      (await namespace.objects.head(this.bucket('logs'), name)) !== undefined,
      (await codeOf(() => namespace.unlink(1, name))) === 'EPERM',
      (await codeOf(() => namespace.objects.delete(this.bucket('vault'), name, { version }))) === 'EPERM',
      (await codeOf(() => namespace.snapshots.delete(name))) === 'EPERM',
    ];
  }
}

for (const seed of [1, 2, 3]) {
  t.test(`seed ${seed}`, async (t) => {
    const scene = new Scene(seed);
    const random = seededRandom(seed);
    const { world } = scene;
    await scene.create();
    for (let step = 0; step < 12; step++) {
      const wrongDays = step % 3 === 0 ? 0 : must([365, 3650, -8000][random.below(3)], 'a leap');
      // The pool cannot know how long a machine with a wrong clock was switched off.
      if (wrongDays === 0) scene.day += random.below(10);
      const reboots = random.below(3) > 0;
      if (reboots) world.crash(random.below(2) === 0);
      scene.setClock(wrongDays);
      if (reboots) await scene.boot();
      if (wrongDays <= 0) await scene.within(() => scene.make(`s${step}`));
      await world.time.pass(ROUND_MS);
      t.equal(
        scene.namespace.tasks.failing().length,
        wrongDays === 0 ? 0 : 1,
        `the clock is wrong by ${wrongDays} days`,
      );
      for (const [name, { day }] of scene.made) {
        if (scene.day < day + DAYS) t.same(await scene.within(() => scene.left(name)), [true, true, true, true], name);
      }
    }
    t.equal(
      scene.namespace.snapshots.all().filter(({ scheduled }) => scheduled).length,
      3,
      'the schedule has taken and pruned',
    );

    // The clock is right again, and then the machine is really off for a year.
    scene.setClock(0);
    await world.time.pass(ROUND_MS);
    world.crash(true);
    scene.day += 400;
    scene.setClock(0);
    await scene.boot();
    t.equal(scene.schedules.lifecycle.task.status().state, 'held');
    await scene.within(() => scene.namespace.metadataStore.clockWatch.trust());
    await world.time.pass(ROUND_MS);
    for (const name of scene.made.keys()) {
      t.same(await scene.within(() => scene.left(name)), [false, false, false, false], name);
    }
  });
}

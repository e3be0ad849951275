/** A small simulated pool with the daemon's snapshot schedule, a calendar that the test moves, and equal files. */
import { assert, must } from '../../src/base/assert.js';
import { seededRandom } from '../../src/base/async/clock.js';
import { ignoreCodes } from '../../src/base/expected-errors.js';
import { DAY_MS, GiB, KiB } from '../../src/base/limits.js';
import type { PoolNamespace } from '../../src/engine/filesystem/pool-namespace.js';
import type { GivingWay } from '../../src/pool/jobs/snapshot-budget-keeper.js';
import { SnapshotScheduler } from '../../src/pool/jobs/snapshot-scheduler.js';
import type { Pool } from '../../src/pool/pool.js';
import { ask } from '../admin/ask.js';
import type { Drive } from '../support/ageing/drive.js';
import { simulatedDrive } from './ageing-drive.js';
import { World } from './world/world.js';

/** The data disks are too small for a log, so the first disks only vote. */
const VOTERS = 3;
const DATA_DISKS = [4, 5, 6];
export const FILE_BYTES = 256 * KiB;

export class ScheduledPool {
  readonly world: World;
  readonly announced: GivingWay[] = [];
  readonly givenWay: string[] = [];
  /** The ids of the snapshots that a backup needs. */
  readonly bases = new Set<number>();
  pool!: Pool;
  drive!: Drive;
  scheduler!: SnapshotScheduler;
  /** The number of files that fit into the empty pool. */
  filesMax = 0;
  readonly #random = seededRandom(1);

  constructor() {
    const shape = { disks: VOTERS + DATA_DISKS.length, code: { k: 2, m: 1 }, capacityMiB: 16, shardKiB: 512 };
    // Even seeds answer each call of the index at once, which is several times faster.
    this.world = new World({ ...shape, durability: 'interval' }, 2);
  }

  /** Runs a history that begins on the first of a month. */
  static async run(history: (scene: ScheduledPool) => Promise<void>): Promise<void> {
    const scene = new ScheduledPool();
    const { world } = scene;
    await world.create();
    for (let voter = 1; voter <= VOTERS; voter++) world.medium(voter).capacityBytes = GiB;
    scene.pool = await world.start();
    const live = async (): Promise<void> => {
      await scene.#prepare();
      await history(scene);
      await scene.scheduler.stop();
    };
    await world.within(live(), 10 * DAY_MS, 'the history');
    await world.stop();
  }

  async #prepare(): Promise<void> {
    const { pool, clock } = this;
    const context = { clock, checkNewDisk: async () => [] };
    await ask(pool, { verb: 'class-group', group: 'data', disks: DATA_DISKS.map(String) }, context);
    await ask(pool, { verb: 'class-define', name: 'STANDARD', disks: 'data' }, context);
    await pool.changeSettings({ snapshotKeep: 2 });
    this.drive = await simulatedDrive(pool.namespace);
    this.filesMax = Math.floor((await pool.namespace.space.capacity()).usableBytes / FILE_BYTES);
    this.startScheduler();
    await this.later(Date.parse('2031-01-01T00:05:00Z') / 1000 - clock.now().seconds);
  }

  get namespace(): PoolNamespace {
    return this.pool.namespace;
  }

  get clock(): ReturnType<World['clockOf']> {
    return this.world.clockOf(this.pool);
  }

  /** The new scheduler knows only what is stored, like that of a new daemon. */
  startScheduler(): void {
    const { pool, clock } = this;
    const { snapshots: store, gate, tasks } = pool.namespace;
    const context = { clock, log: () => undefined };
    const parts = { pool, index: pool.index, store, gate, bases: async () => this.bases };
    this.scheduler = new SnapshotScheduler({ ...context, ...parts, tasks: tasks.group(context) });
    const keeper = must(this.scheduler.keeper, 'it has a pool');
    keeper.onAnnounced = (coming) => this.announced.push(coming) > 0;
    keeper.onGivenWay = (name) => {
      const isDue = this.announced.some(({ names, at }) => names.includes(name) && at <= clock.now().seconds);
      assert(isDue, `${name} was announced a day before`);
      this.givenWay.push(name);
    };
  }

  async round(): Promise<void> {
    this.scheduler.task.run();
    await this.scheduler.task.settled();
  }

  /** Moves the calendar as if the time had passed, and runs a round. */
  async later(seconds: number): Promise<void> {
    this.world.time.shiftSeconds += seconds;
    await this.namespace.metadataStore.clockWatch.trust();
    await this.round();
  }

  /** Lets a data disk die, and returns a function that puts a new one in its place and waits for the rebuild. */
  async killDisk(): Promise<() => Promise<void>> {
    const { world, pool, clock } = this;
    const disks = pool.diskSet.members().filter(({ member }) => member.state === 'active' && member.number > VOTERS);
    const { number } = must(disks[this.#random.below(disks.length)], 'a disk').member;
    world.machine.vanish(world.medium(number));
    while (pool.storage.storesInFullAs(0)) await clock.sleep(1000);
    return async () => {
      const request = {
        verb: 'disk-replace',
        disk: String(number),
        directory: world.newDisk(1),
        force: false,
      } as const;
      await ask(pool, request, { clock, checkNewDisk: async () => [] });
      await this.round().catch(ignoreCodes('ENOSPC'));
      while (pool.jobs.isActive('heal')) await clock.sleep(1000);
      await ask(pool, { verb: 'disk-remove', disk: String(number), force: false }, { clock });
      while (pool.jobs.isActive('heal')) await clock.sleep(1000);
    };
  }

  /** Returns the names of the files from one share of the pool to another. */
  files(from: number, to: number): string[] {
    const first = Math.floor(from * this.filesMax);
    return Array.from({ length: Math.floor(to * this.filesMax) - first }, (_, at) => `f${first + at}`);
  }

  /** Creates or overwrites files, and returns their new contents. */
  async write(names: readonly string[]): Promise<Buffer[]> {
    const contents: Buffer[] = [];
    for (const name of names) {
      const data = Buffer.alloc(FILE_BYTES, `${name} ${this.#random.below(2 ** 30)}`);
      if ((await this.namespace.metadataStore.dirent(1, name)) === undefined) {
        await this.drive.create(name, Buffer.of());
      }
      await this.drive.overwrite(name, [{ offset: 0, data }]);
      contents.push(data);
    }
    return contents;
  }

  /** The month, day and hour of each scheduled snapshot, or the name of another one. */
  get snapshots(): string[] {
    return this.namespace.snapshots.all().map(({ name, scheduled }) => (scheduled ? name.slice(5, 13) : name));
  }
}

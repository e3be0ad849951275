/**
 * Runs a year of files under the usual schedule, with ransomware, copies that do not fit and disks that are replaced.
 * After each step, the pool must have every snapshot of the last 14 days that the counts keep, whole (I23).
 */
import { isDeepStrictEqual } from 'node:util';
import t, { type Test } from 'tap';
import { assert, must } from '../../src/base/assert.js';
import { seededRandom, type Random } from '../../src/base/async/clock.js';
import { ignoreCodes } from '../../src/base/expected-errors.js';
import { DAY_SECONDS } from '../../src/base/limits.js';
import type { Snapshot } from '../../src/engine/namespace/api/snapshots.js';
import { findExpiredSnapshots, NO_SCHEDULE } from '../../src/pool/jobs/snapshot-schedule.js';
import { byTier } from '../support/tier.js';
import { FILE_BYTES, ScheduledPool } from './scheduled-pool.js';

const SCHEDULE = { ...NO_SCHEDULE, hourly: 24, daily: 30, monthly: 12 };
const KEPT_SECONDS = 14 * DAY_SECONDS;
const DAYS = 365;
/** Each check reads this many files of one snapshot, and after a disaster of each snapshot. */
const SAMPLE_FILES = 2;
const ifFull = ignoreCodes('ENOSPC');

class Year {
  readonly counts = { attacks: 0, oversized: 0, replaced: 0, refused: 0 };
  /** The first bytes of each file, which name it and its version. */
  readonly #files = new Map<string, string>();
  /** The snapshots that only the counts would have left, with their files. */
  readonly #wanted = new Map<number, { snapshot: Snapshot; files: Map<string, string> }>();
  #nextName = 0;

  constructor(
    private readonly scene: ScheduledPool,
    private readonly random: Random,
  ) {}

  #newName(): string {
    this.#nextName++;
    return `n${this.#nextName}`;
  }

  #some(names: Iterable<string>, count: number): string[] {
    const all = [...names];
    return Array.from({ length: Math.min(count, all.length) }, () =>
      all.splice(this.random.below(all.length), 1),
    ).flat();
  }

  /** Returns false if the pool is full. */
  async #write(name: string): Promise<boolean> {
    const written = await this.scene.write([name]).catch(ifFull);
    if (written === undefined) this.counts.refused++;
    else this.#files.set(name, must(written[0], 'one').toString('latin1', 0, 32));
    return written !== undefined;
  }

  async #remove(names: readonly string[]): Promise<void> {
    for (const name of names) {
      await this.scene.drive.unlink(name);
      this.#files.delete(name);
    }
  }

  async #pass(seconds: number, isThorough = false): Promise<void> {
    const { scene } = this;
    await scene.later(seconds).catch(ifFull);
    for (const snapshot of scene.namespace.snapshots.all()) {
      if (!this.#wanted.has(snapshot.id)) this.#wanted.set(snapshot.id, { snapshot, files: new Map(this.#files) });
    }
    await this.#check(isThorough);
  }

  async #check(isThorough: boolean): Promise<void> {
    const { scene } = this;
    const nowSeconds = scene.clock.now().seconds;
    const present = scene.namespace.snapshots.all();
    const dated = scene.scheduler.notes.dated([...this.#wanted.values()].map(({ snapshot }) => snapshot));
    for (const { id } of findExpiredSnapshots(SCHEDULE, dated, nowSeconds)) this.#wanted.delete(id);
    const isKnown = ({ id, name }: Snapshot): boolean =>
      present.some((each) => each.id === id) || !scene.givenWay.includes(name);
    for (const [id, { snapshot }] of this.#wanted) {
      if (isKnown(snapshot)) continue;
      assert(nowSeconds - snapshot.created.seconds > KEPT_SECONDS, `${snapshot.name} was old when it gave way`);
      this.#wanted.delete(id);
    }
    const presentIds = present.map(({ id }) => id);
    assert(isDeepStrictEqual(presentIds, [...this.#wanted.keys()]), 'only the counts and the budget delete snapshots');

    const recent = [...this.#wanted.values()].filter(
      ({ snapshot }) => nowSeconds - snapshot.created.seconds <= KEPT_SECONDS,
    );
    const first = isThorough || recent.length === 0 ? 0 : this.random.below(recent.length);
    for (const { snapshot, files } of isThorough ? recent : recent.slice(first, first + 1)) {
      for (const name of this.#some(files.keys(), SAMPLE_FILES)) {
        const content = await scene.drive.read(name, snapshot.name);
        const isWhole = content.length === FILE_BYTES && content.toString('latin1', 0, 32) === files.get(name);
        assert(isWhole, `${snapshot.name} has ${name}`);
      }
    }
  }

  /** Changes a file, and moves the size of the files toward a share of the pool. */
  async #work(share: number): Promise<void> {
    for (const name of this.#some(this.#files.keys(), 1)) await this.#write(name);
    const missing = Math.round(share * this.scene.filesMax) - this.#files.size;
    await this.#remove(this.#some(this.#files.keys(), Math.min(2, Math.max(0, -missing))));
    for (let file = 0; file < Math.min(4, missing); file++) await this.#write(this.#newName());
  }

  async #attack(): Promise<void> {
    this.counts.attacks++;
    for (const [at, name] of [...this.#files.keys()].entries()) {
      if (!(await this.#write(this.#newName()))) break;
      await this.#remove([name]);
      if (at % 12 === 11) await this.#pass(3600);
    }
  }

  async #copyTooMuch(): Promise<void> {
    this.counts.oversized++;
    const copied: string[] = [];
    for (let name = this.#newName(); await this.#write(name); name = this.#newName()) copied.push(name);
    await this.#pass(this.random.below(3 * DAY_SECONDS));
    await this.#remove(copied);
  }

  async #replaceDisk(): Promise<void> {
    this.counts.replaced++;
    const gone = this.scene.givenWay.length;
    const replace = await this.scene.killDisk();
    await this.#pass(this.random.below(3 * DAY_SECONDS));
    await replace();
    await this.#pass(3600);
    assert(this.scene.givenWay.length === gone, 'nothing gives way around a replacement');
  }

  async run(): Promise<void> {
    const { scene, random } = this;
    await scene.scheduler.change(SCHEDULE);
    await this.#pass(0);
    const disasters = [() => this.#attack(), () => this.#copyTooMuch(), () => this.#replaceDisk()];
    const endSeconds = scene.clock.now().seconds + DAYS * DAY_SECONDS;
    for (let period = 0; scene.clock.now().seconds < endSeconds; period++) {
      const share = (10 + random.below(60)) / 100;
      for (let day = 10 + random.below(40); day > 0; day--) {
        await this.#work(share);
        await this.#pass(DAY_SECONDS);
      }
      await disasters[period % disasters.length]?.();
      await this.#pass(3600, true);
    }
  }
}

const liveYear = (t: Test, seed: number): Promise<void> =>
  ScheduledPool.run(async (scene) => {
    const year = new Year(scene, seededRandom(seed));
    await year.run();
    const counts = { ...year.counts, givenWay: scene.givenWay.length };
    t.ok(
      Object.values(counts).every((count) => count > 0),
      JSON.stringify(counts),
    );
  });

for (let seed = 1; seed <= byTier(1, 6); seed++) await t.test(`seed ${seed}`, (t) => liveYear(t, seed));

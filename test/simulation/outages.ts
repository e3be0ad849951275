/**
 * Runs histories of long outages in small pools that are often nearly full. Disks are away for seconds, minutes or
 * days, or die, also during a rebuild and also more of them than the code tolerates.
 *
 * `HarmWatch` checks I21 throughout. The list of lost files must equal the files that fail to read, and at the end
 * every file that was written with all of its shards must be intact.
 */
import { must } from '../../src/base/assert.js';
import { seededRandom, type Random } from '../../src/base/async/clock.js';
import type { Location } from '../../src/base/data/location.js';
import { asOperatingError } from '../../src/base/errors.js';
import { DAY_SECONDS, KiB, MiB } from '../../src/base/limits.js';
import { listLost } from '../../src/admin/lost/lost-files.js';
import type { ListedLoss } from '../../src/admin/lost/reports.js';
import { segmentPath } from '../../src/data/storage/format/segment-format.js';
import { stripeGeometry } from '../../src/data/storage/format/record.js';
import { RECORD_HEADER_BYTES } from '../../src/data/storage/limits.js';
import type { Pool } from '../../src/pool/pool.js';
import { contentOf, O_WRONLY, root, ROOT, writeFile } from '../engine/namespace/fixture.js';
import type { Mutation } from './mutations/mutation.js';
import { locationsIn, strandedRecords } from './oracle.js';
import { expect } from './violation.js';
import type { Rows } from './world/replicas.js';
import type { Shape } from './world/shape.js';
import { World } from './world/world.js';

export const MINUTE_MS = 60_000;
const CALL_LIMIT_MS = 60 * MINUTE_MS;
const STEPS = 24;
/** Other files take most of each disk, so that it fills quickly and still has a reserve of a usual size. */
const DISK_MIB = 64;
const FOREIGN_MIB = 48;

const SHAPES: readonly Pick<Shape, 'disks' | 'code'>[] = [
  { disks: 3, code: { k: 2, m: 1 } },
  { disks: 5, code: { k: 2, m: 1 } },
  { disks: 4, code: { k: 2, m: 2 } },
  { disks: 8, code: { k: 2, m: 2 } },
];

interface ModelFile {
  readonly ino: number;
  readonly content: Buffer;
  /** All of it was written while no disk was out. */
  isProtected: boolean;
}

/** A pool, a model of its files, and the things that happen to its disks. */
export class OutageScene {
  readonly files = new Map<string, ModelFile>();
  readonly away = new Set<number>();
  readonly dead = new Set<number>();
  readonly random: Random;
  #names = 0;

  private constructor(readonly world: World) {
    this.random = seededRandom(Math.imul(world.seed, 0x9e3779b1));
  }

  static async create(shape: Partial<Shape>, seed: number, mutation?: Mutation): Promise<OutageScene> {
    const usual = { disks: 5, code: { k: 2, m: 1 }, durability: 'interval', rebuildAfterMs: MINUTE_MS } as const;
    const world = new World({ ...usual, capacityMiB: DISK_MIB, ...shape }, seed, mutation);
    await world.create();
    for (const { number } of world.membership.members) {
      const medium = world.medium(number);
      medium.create('foreign').allocate(0, FOREIGN_MIB * MiB);
      medium.syncAll();
    }
    await world.start();
    return new OutageScene(world);
  }

  get pool(): Pool {
    return must(this.world.process?.pool, 'the pool is open');
  }

  get rows(): Rows {
    return must(this.world.process?.working, 'the pool is open').rows();
  }

  within<T>(work: Promise<T>): Promise<T> {
    return this.world.within(work, CALL_LIMIT_MS, 'a call');
  }

  /** Returns false if the pool has refused the work. */
  #tries(work: Promise<unknown>): Promise<boolean> {
    const refused = (thrown: unknown): boolean => {
      this.world.count(`refused: ${asOperatingError(thrown).code}`);
      return false;
    };
    return this.within(work.then(() => true, refused));
  }

  get #isComplete(): boolean {
    return this.away.size + this.dead.size === 0;
  }

  /** Returns false at the first file that the pool refuses. */
  async write(count: number, bytes: () => number): Promise<boolean> {
    const { namespace } = this.pool;
    const written = new Map<string, ModelFile>();
    for (let left = count; left > 0; left--) {
      const name = `file-${this.#names++}`;
      const content = this.world.content(this.random.bytes(bytes()));
      const isProtected = this.#isComplete;
      const writing = writeFile(namespace, ROOT, name, content).then((ino) => {
        namespace.forget(ino, 1);
        written.set(name, { ino, content, isProtected });
      });
      if (await this.#tries(writing)) continue;
      await this.remove(name);
      break;
    }
    await this.#tries(namespace.syncAll());
    for (const [name, file] of written) this.files.set(name, file);
    return written.size === count;
  }

  writeMails(count: number): Promise<boolean> {
    return this.write(count, () => 2 * KiB + this.random.below(20 * KiB));
  }

  async fill(): Promise<void> {
    while (await this.write(4, () => 128 * KiB));
  }

  async remove(name: string): Promise<void> {
    this.files.delete(name);
    await this.#tries(Promise.resolve().then(() => this.pool.namespace.unlink(ROOT, name)));
  }

  /** Deletes about a third of the small files, which leaves their packs sparse. */
  async thin(): Promise<void> {
    for (const [name, { content }] of [...this.files]) {
      if (content.length < 32 * KiB && this.random.below(3) === 0) await this.remove(name);
    }
    await this.#tries(this.pool.namespace.syncAll());
  }

  /** Overwrites the same small range in some of the large files. */
  async overwrite(): Promise<void> {
    const { namespace } = this.pool;
    for (const [name, file] of [...this.files]) {
      if (file.content.length < 100 * KiB || this.random.below(4) !== 0) continue;
      const offset = 16 * KiB * this.random.below(4);
      const data = Buffer.from(this.random.bytes(16 * KiB));
      const overwrite = async (): Promise<void> => {
        const handle = await namespace.open(file.ino, O_WRONLY, root);
        try {
          await namespace.write(file.ino, handle, offset, data, root);
          await namespace.fsync(file.ino, handle);
        } finally {
          await namespace.release(file.ino, handle);
        }
      };
      file.isProtected &&= this.#isComplete;
      file.content.set(data, offset);
      if (!(await this.#tries(overwrite()))) await this.remove(name);
    }
  }

  async pass(minutes: number): Promise<void> {
    await this.world.time.pass(minutes * MINUTE_MS);
    if (this.world.watch.failure !== undefined) throw this.world.watch.failure;
  }

  /** Kills the daemon, and starts the next one so much later. */
  async restart(afterMs = 0): Promise<void> {
    this.world.crash(false);
    await this.world.time.pass(afterMs);
    await this.world.start();
  }

  pull(disk: number): void {
    this.world.machine.vanish(this.world.medium(disk));
    this.away.add(disk);
  }

  plug(disk: number): void {
    this.world.machine.comeBack(this.world.medium(disk));
    this.away.delete(disk);
  }

  /** Returns the data disks whose loss leaves a majority of the voters. */
  dispensableDisks(): number[] {
    const { members } = this.world.membership;
    const isPresent = (number: number): boolean => !this.away.has(number) && !this.dead.has(number);
    const voters = members.filter(({ voter }) => voter);
    const presentVoters = voters.filter(({ number }) => isPresent(number)).length;
    const mayLoseVoter = presentVoters - 1 > voters.length / 2;
    const chosen = members.filter(
      ({ role, number, voter }) => role === 'data' && isPresent(number) && (!voter || mayLoseVoter),
    );
    return chosen.map(({ number }) => number);
  }

  pickBlob(): Location {
    const locations = locationsIn(this.rows, 'b');
    return must(locations[this.random.below(locations.length)], 'there are blobs');
  }

  /** Damages the same frame in more shards of a blob than its code tolerates. */
  destroyFrame(location: Location): void {
    const at = RECORD_HEADER_BYTES + this.random.below(stripeGeometry(location).shardBytes);
    const present = location.shards.filter(({ disk }) => disk !== 0 && !this.world.medium(disk).gone);
    for (const { disk, segment, offset } of present.slice(0, present.length - location.k + 1)) {
      this.world.medium(disk).flip(segmentPath(segment), offset + at);
    }
  }

  /** Reads all files, and returns the names of those that fail. */
  async unreadable(): Promise<string[]> {
    const names: string[] = [];
    for (const [name, { ino, content }] of this.files) {
      const read = await this.within(contentOf(this.pool.namespace, ino).catch(asOperatingError));
      if (Buffer.isBuffer(read)) expect(read.equals(content), 'bytes', `${name} has wrong content`);
      else names.push(name);
    }
    return names.sort();
  }

  async listed(): Promise<Map<string, readonly number[]>> {
    const files: ListedLoss[] = [];
    for (let hasMore = true; hasMore;) {
      const page = await this.within(listLost(this.pool, false, files.at(-1), this.world.clockOf(this.pool)));
      files.push(...page.files);
      hasMore = page.more;
    }
    const known = files.filter(({ path }) => this.files.has(path ?? ''));
    return new Map(known.map(({ path, waits_for }) => [path ?? '', waits_for]));
  }

  /** The restart empties the caches, and the first reads show the pool its damage. */
  async checkList(): Promise<void> {
    await this.restart();
    await this.unreadable();
    await this.pass(0.5);
    const listed = [...(await this.listed()).keys()].sort();
    const failing = await this.unreadable();
    this.world.count('files that were listed as unreadable', listed.length);
    const readable = listed.filter((name) => !failing.includes(name));
    const omitted = failing.filter((name) => !listed.includes(name));
    expect(readable.length === 0, 'I15 claim', `${readable.join()} can be read, but are listed as lost`);
    expect(omitted.length === 0, 'I15 claim', `${omitted.join()} cannot be read, but are not listed as lost`);
  }
}

async function takeStep(scene: OutageScene): Promise<void> {
  const { random, world } = scene;
  const pick = <T>(choices: readonly T[]): T | undefined => choices[random.below(choices.length)];
  const takeDisk = async (): Promise<number | undefined> => {
    const disk = pick(scene.dispensableDisks());
    if (disk !== undefined) scene.pull(disk);
    await scene.pass(pick([0.01, 0.1, 1.05, 2.5]) ?? 0);
    return disk;
  };
  const steps: Readonly<Record<string, () => Promise<unknown>>> = {
    'mails arrive': () => scene.writeMails(40),
    'the pool fills': () => scene.thin().then(() => scene.fill()),
    'files are deleted': async () => {
      for (const name of [...scene.files.keys()].filter(() => random.below(4) === 0)) await scene.remove(name);
    },
    'files are overwritten': () => scene.overwrite(),
    'a disk is unplugged': takeDisk,
    'another disk is unplugged': takeDisk,
    'a disk dies': async () => {
      const disk = scene.dead.size < world.shape.code.m ? await takeDisk() : undefined;
      if (disk === undefined) return;
      scene.away.delete(disk);
      scene.dead.add(disk);
    },
    'a disk returns': async () => {
      const disk = pick([...scene.away]);
      if (disk !== undefined) scene.plug(disk);
      await scene.pass(pick([0.01, 0.2, 1]) ?? 0);
    },
    'minutes pass': () => scene.pass(3),
    'days pass without power': () => scene.restart(3 * DAY_SECONDS * 1000),
    'a job runs': async () => {
      await scene.within(scene.pool.jobs.start(pick(['rebalance', 'compact']) ?? '').catch(asOperatingError));
      await scene.pass(random.below(20) / 1000);
    },
    'the list is checked': () => scene.checkList(),
  };
  const [name, step] = must(pick(Object.entries(steps)), 'there are steps');
  world.count(`step: ${name}`);
  await step();
  await scene.pass(0);
}

/** Runs the history of a seed, and returns its counts. @throws Violation */
export async function runOutages(seed: number, mutation?: Mutation): Promise<ReadonlyMap<string, number>> {
  const shape = must(SHAPES[seed % SHAPES.length], 'there are shapes');
  const scene = await OutageScene.create({ ...shape, encoded: seed % 3 === 0 }, seed, mutation);
  await scene.writeMails(150);
  await scene.write(8, () => 128 * KiB);
  await scene.pass(0.5);
  for (let step = 0; step < STEPS; step++) await takeStep(scene);

  await scene.checkList();
  for (const disk of [...scene.away]) scene.plug(disk);
  await scene.pass(1);
  await scene.restart();
  await scene.pass(1);
  const harmed = (await scene.unreadable()).filter((name) => scene.files.get(name)?.isProtected);
  expect(harmed.length === 0, 'I21 do no harm', () => `${harmed.join()} cannot be read${scene.world.describe()}`);
  if (scene.dead.size === 0) {
    const isClean = await scene.world.time.run(() => !scene.pool.storage.hasPostponed, 30 * MINUTE_MS);
    expect(isClean, 'I10 stranded space', () => `old copies stay: ${strandedRecords(scene.world, scene.rows).join()}`);
  }

  for (let frames = 0; frames < 6; frames++) scene.destroyFrame(scene.pickBlob());
  await scene.checkList();
  await scene.pass(0);
  return scene.world.tally;
}

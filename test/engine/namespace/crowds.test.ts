/**
 * Runs arbitrary concurrent operations on a few names, with an index that answers late or a journal that is sometimes
 * full. In any order, deleted files must leave nothing behind, and data written before a close must be found under the
 * file's latest name.
 */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { seededRandom, systemClock, type Random } from '../../../src/base/async/clock.js';
import type { OpenHandle, Ino } from '../../../src/engine/namespace/api/namespace.js';
import { lateIndex } from '../../metadata/index/late-index.js';
import { checkRows } from './check.js';
import {
  codeOf,
  contentOf,
  O_RDWR,
  O_TRUNC,
  openPool,
  pattern,
  root,
  ROOT,
  rowsByTable,
  type Pool,
} from './fixture.js';
import { MemoryStorage } from './memory-storage.js';

const PROGRAMS = 5;
const STEPS = 80;
const someone = { uid: 1000, gid: 1000, pid: 5 };

class Program {
  readonly #pool: Pool;
  readonly #folders: readonly Ino[];
  readonly #random: Random;
  readonly #open: [Ino, OpenHandle][] = [];
  /** The inodes that the kernel knows, once for each lookup. */
  readonly #known: Ino[] = [];

  constructor(pool: Pool, folders: readonly Ino[], seed: number) {
    this.#pool = pool;
    this.#folders = folders;
    this.#random = seededRandom(seed);
  }

  #one<T>(items: readonly T[]): T {
    return must(items[this.#random.below(items.length)], 'there is one');
  }

  #place(): [Ino, string] {
    return [this.#one(this.#folders), this.#one(['a', 'b', 'c', 'd'])];
  }

  /** Writes an unnamed file, and closes it while it is linked to a name that no other caller writes to. */
  async #publish(): Promise<void> {
    const { namespace } = this.#pool;
    const { attributes, handle } = await namespace.createUnnamed(ROOT, 0o644, O_RDWR, root);
    const { ino } = attributes;
    this.#known.push(ino);
    const data = pattern(1 + this.#random.below(20_000), ino);
    await namespace.write(ino, handle, 0, data.subarray(0, 500), root);
    const linking = codeOf(() => namespace.link(ino, ROOT, `published-${ino}`, root));
    await namespace.write(ino, handle, 500, data.subarray(500), root);
    await this.#pause();
    await namespace.flush(ino, handle);
    await namespace.release(ino, handle);
    if ((await linking) !== 'none') return;
    this.#known.push(ino);
    if (!(await contentOf(namespace, ino)).equals(data)) {
      throw new Error(`inode ${ino} lacks what was written before it was closed`);
    }
    await namespace.unlink(ROOT, `published-${ino}`, root);
  }

  async #found(use: (ino: Ino) => unknown): Promise<void> {
    const found = await this.#pool.namespace.lookup(...this.#place(), root);
    if (found === undefined) return;
    this.#known.push(found.ino);
    await use(found.ino);
  }

  /** So long that others are anywhere in what they do. */
  async #pause(): Promise<void> {
    for (let turns = this.#random.below(40); turns > 0; turns--) await Promise.resolve();
  }

  async #close(): Promise<void> {
    const [file] = this.#open.splice(this.#random.below(this.#open.length), 1);
    if (file !== undefined) await this.#pool.namespace.release(...file);
  }

  async #step(): Promise<unknown> {
    const { namespace, log } = this.#pool;
    const random = this.#random;
    const steps: (() => unknown)[] = [
      async () => {
        const { attributes, handle } = await namespace.create(...this.#place(), 0o6755, O_RDWR, root);
        this.#known.push(attributes.ino);
        this.#open.push([attributes.ino, handle]);
      },
      () => this.#publish(),
      () =>
        this.#found(async (ino) =>
          this.#open.push([ino, await namespace.open(ino, O_RDWR | this.#one([0, 0, O_TRUNC]), someone)]),
        ),
      async () => {
        if (this.#open.length > 0) {
          await namespace.write(...this.#one(this.#open), random.below(30_000), pattern(9000, 1), someone);
        }
      },
      () => this.#close(),
      async () => {
        const removing = codeOf(() => namespace.unlink(...this.#place(), root));
        await this.#pause();
        await this.#close();
        await removing;
      },
      () => namespace.unlink(...this.#place(), root),
      () =>
        namespace.rename(
          ...this.#place(),
          ...this.#place(),
          { noReplace: false, exchange: random.below(4) === 0 },
          root,
        ),
      () => this.#found(async (ino) => this.#known.push((await namespace.link(ino, ...this.#place(), root)).ino)),
      () =>
        this.#found((ino) =>
          namespace.setattr(ino, this.#one([{ size: random.below(20_000) }, { mode: 0o4755 }]), someone),
        ),
      () => namespace.quotas.set(this.#one(this.#folders), { bytesMax: 1e9 }),
      () => namespace.quotas.clear(this.#one(this.#folders)),
      async () => {
        log.room = false;
        await systemClock.yield();
        log.room = true;
      },
    ];
    return await this.#one(steps)();
  }

  async run(): Promise<void> {
    for (let step = 0; step < STEPS; step++) {
      // Most of what they ask for cannot be, as another one was there before.
      if ((await codeOf(() => this.#step())) === 'EIO') throw new Error('something is damaged');
      if (this.#random.below(5) === 0) await systemClock.yield();
    }
    while (this.#open.length > 0) await this.#close();
  }

  forget(): void {
    for (const ino of this.#known) this.#pool.namespace.forget(ino, 1);
  }
}

for (let seed = 1; seed <= 12; seed++) {
  t.test(`crowd ${seed} leaves nothing of what is gone`, async (test) => {
    const pool = await openPool(test, {
      storage: new MemoryStorage(16 * 1024, 1024),
      ...(seed % 3 === 0 && { settings: { commitIntervalMs: 2 } }),
      ...(seed % 2 === 0 && { wrap: lateIndex }),
    });
    const { namespace, index } = pool;
    const folders = [ROOT];
    for (const name of ['x', 'y', 'z']) {
      folders.push((await namespace.mkdir(must(folders.at(-1), 'one'), name, 0o755, root)).ino);
    }
    const programs = Array.from({ length: PROGRAMS }, (_, number) => new Program(pool, folders, seed * 100 + number));
    await Promise.all(programs.map((program) => program.run()));
    await namespace.quotas.settled();
    await namespace.syncAll();
    await namespace.idle();
    for (const program of programs) program.forget();
    for (const ino of folders.slice(1)) namespace.forget(ino, 1);
    test.match(namespace.status(), { openHandles: 0, pinnedBlobs: 0, dirtyBytes: 0, activeInodes: 0 });
    test.equal((await rowsByTable(index)).get('z'), undefined, 'no orphans');
    const { quotas } = namespace.metadataStore;
    for (const [quota] of quotas.all()) {
      const left = quotas.chain(quota).map(([, { bytesMax = Infinity, usedBytes }]) => bytesMax - usedBytes);
      test.equal(quotas.room(quota).bytes, Math.min(...left), 'nothing is reserved');
    }
    await checkRows(index);
  });
}

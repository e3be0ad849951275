/** Moves and deletes files at random while leaders crash or linger, and calls are lost, repeated and late. */
import { strict as assert } from 'node:assert';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../../src/base/async/clock.js';
import { OperatingError, orElse, refuse } from '../../../../src/base/errors.js';
import type { LogEntry } from '../../../../src/metadata/quorum/api/state-machine.js';
import { checkRows } from '../../namespace/check.js';
import { collect, openPool, pattern, ROOT, rowsByTable, writeFile, type Pool } from '../../namespace/fixture.js';
import { connectLoans, readFile, settleLoans, shareFile, type Network } from './rig.js';
import { ignoreFailure } from '../../../support/ignore-failure.js';

const SEEDS = Number(process.env.OSTRAKA_SEEDS ?? 20);
const STEPS = 80;

class World {
  readonly pools: Pool[] = [];
  /** The leaders that were replaced. They go on working, but can make nothing durable. */
  readonly stale: Pool[] = [];
  /** All names that may exist, with the content of those whose move has completed. */
  readonly files: { name: string; partition: number; data: Buffer | undefined }[] = [];
  readonly late: (() => Promise<unknown>)[] = [];
  readonly #entries: LogEntry[][] = [[], [], []];
  #epoch = 0;
  isCalm = false;

  constructor(private readonly random: Random) {}

  pool(partition: number): Pool {
    return must(this.pools[partition], 'a partition');
  }

  /** Starts a leader with all durable entries of the last one, and some of the others. */
  async lead(partition: number): Promise<void> {
    const old = this.pools[partition];
    const entries = must(this.#entries[partition], 'a log');
    if (old !== undefined) {
      const { log } = old;
      const kept = log.durablePosition + this.random.below(log.head.position - log.durablePosition + 1);
      entries.push(...log.entries.filter(({ point }) => point.position <= kept));
      log.durable = async (position) => (position > log.durablePosition ? refuse('ESTALE', 'replaced') : undefined);
      this.stale.push(old);
    }
    this.#epoch++;
    const settings = {
      entries,
      epoch: this.#epoch,
      settings: { readCacheBytesMax: 1 },
      ...(old && { storage: old.storage }),
    };
    this.pools[partition] = await openPool({ teardown: () => undefined }, settings);
    await this.pool(partition).namespace.idle();
    connectLoans(this.pools, this.#network);
  }

  readonly #network: Network = async (deliver, { from, to, name }) => {
    if (this.isCalm || (name !== 'update' && name !== 'origins')) return deliver();
    const fault = async (): Promise<void> => {
      const dice = this.random.below(24);
      if (dice < 2) {
        this.#leading = this.#leading.then(() => this.lead(dice === 0 ? from : to));
        await this.#leading;
      } else if (dice < 4) {
        throw new OperatingError('ENOTCONN', 'lost');
      }
    };
    if (name === 'update') this.late.push(deliver);
    await fault();
    await this.#leading;
    const answer = await deliver();
    await fault();
    return answer;
  };
  #leading = Promise.resolve();

  async exists({ name, partition }: World['files'][number]): Promise<boolean> {
    return (await this.pool(partition).namespace.metadataStore.dirent(ROOT, name)) !== undefined;
  }

  async step(name: string): Promise<void> {
    const { random } = this;
    const pick = <T>(all: readonly T[]): T | undefined => all[random.below(Math.max(1, all.length))];
    const dice = random.below(16);
    const partition = random.below(3);
    const pool = this.pool(partition);
    const present: World['files'] = [];
    for (const each of this.files) {
      if (await this.exists(each)) present.push(each);
    }
    const file = pick(present);
    if (file === undefined || dice === 0) {
      const data = pattern(5000, random.below(1000));
      await writeFile(pool.namespace, ROOT, name, data);
      await pool.index.durable();
      this.files.push({ name, partition, data });
    } else if (dice < 6) {
      const moved = await shareFile(this.pools, file.partition, partition, file.name, name)
        .then(() => pool.index.durable())
        .then(() => true, orElse(false));
      this.files.push({ name, partition, data: moved ? file.data : undefined });
    }
    // The deletion is not durable, so a crash may bring the file back.
    else if (dice < 9) {
      await this.pool(file.partition).namespace.unlink(ROOT, file.name);
    } else if (dice < 12) {
      await pool.namespace.loans.settle().catch(ignoreFailure);
    } else if (dice < 13) {
      await pick(this.stale.slice(-2))?.namespace.loans.settle().catch(ignoreFailure);
    } else if (dice < 14) {
      await this.lead(partition);
    } else {
      await pick(this.late)?.().catch(ignoreFailure);
      await collect(pool);
    }
  }

  async verify(): Promise<void> {
    for (const file of this.files) {
      if (file.data !== undefined && (await this.exists(file))) {
        assert.ok(file.data.equals(await readFile(this.pool(file.partition), file.name)));
      }
    }
  }
}

for (let seed = 1; seed <= SEEDS; seed++) {
  t.test(`nothing is freed early or stranded: seed ${seed}`, async (t) => {
    const world = new World(seededRandom(seed));
    const { pools } = world;
    t.teardown(() =>
      Promise.all([...pools, ...world.stale].map(({ namespace }) => namespace.close().catch(ignoreFailure))),
    );
    for (const partition of [0, 1, 2]) await world.lead(partition);
    for (let step = 0; step < STEPS; step++) {
      await world.step(`f${step}`);
      await world.verify();
    }
    world.isCalm = true;
    for (const { index } of pools) await checkRows(index);
    for (const file of world.files) {
      if (await world.exists(file)) await world.pool(file.partition).namespace.unlink(ROOT, file.name);
    }
    await settleLoans(pools);
    for (const { index, storage } of pools) {
      const tables = await rowsByTable(index);
      t.same([storage.blobs.size, tables.has('7'), tables.has('8')], [0, false, false]);
    }
  });
}

/**
 * Tests what the status claims by destruction (I15). A pool grows from one disk through a random history. At random
 * moments the test reads how many disks and zones may fail, cuts the power of a copy, takes away that many in every
 * combination, and reads every file.
 */
import { must } from '../../src/base/assert.js';
import { type Random, seededRandom } from '../../src/base/async/clock.js';
import { asOperatingError } from '../../src/base/errors.js';
import { KiB } from '../../src/base/limits.js';
import type { ControlRequest } from '../../src/admin/operations.js';
import { backupCopies } from '../../src/engine/durability/recover/index-backup-order.js';
import { createCipher } from '../../src/base/crypto/message-cipher.js';
import { countDamagedBlobs } from '../../src/admin/monitoring/health/known-damage.js';
import { reportClasses } from '../../src/admin/monitoring/status/class-status.js';
import { openPool } from '../../src/pool/open-pool.js';
import type { Pool } from '../../src/pool/pool.js';
import { ask } from '../admin/ask.js';
import { contentOf } from '../engine/namespace/fixture.js';
import { writeFile } from '../pool/pool-rig.js';
import { randomSurvival } from '../support/simulated/medium.js';
import { expect } from './violation.js';
import { onCopy } from './world/diverged-copy.js';
import { World } from './world/world.js';
import { ignoreFailure } from '../support/ignore-failure.js';

const STEPS = 36;
const DISKS_MAX = 6;
const LIMIT_MS = 30 * 60_000;
const quiet = (): void => undefined;

export function combinations<T>(all: readonly T[], count: number): T[][] {
  return count === 0
    ? [[]]
    : all.flatMap((first, at) => combinations(all.slice(at + 1), count - 1).map((rest) => [first, ...rest]));
}

export class Destruction {
  readonly world: World;
  readonly #random: Random;
  readonly #files = new Map<number, Buffer>();
  readonly #steps: string[] = [];
  /** The disk that is unplugged. */
  #away: number | undefined;

  constructor(private readonly seed: number) {
    this.world = new World({ disks: 1, code: { k: 1, m: 0 }, durability: 'interval', encoded: seed % 4 === 0 }, seed);
    this.#random = seededRandom(seed);
  }

  get #pool(): Pool {
    return must(this.world.process?.pool, 'the pool is open');
  }

  #pick<T>(some: readonly T[]): T {
    return must(some[this.#random.below(some.length)], 'there are some');
  }

  #within<T>(work: Promise<T>): Promise<T> {
    return this.world.within(work, LIMIT_MS, this.#steps.join('\n'));
  }

  async run(): Promise<void> {
    const { world } = this;
    await world.create();
    await world.start();
    await this.#write();
    await this.#within(this.#pool.jobs.start('snapshot'));
    for (let step = 0; step < STEPS; step++) {
      if (step % 4 === 0) await this.#write();
      await this.#request(this.#choose());
      await world.time.pass(this.#pick([0, 20, 3000, 10_000]));
      if (this.#random.below(6) === 0) await this.#plugOrUnplug();
      if (this.#random.below(3) === 0) await this.#destroy();
    }
    if (this.#away !== undefined) await this.#plugOrUnplug();
    await world.time.pass(90_000);
    await this.#checkSettled();
    await this.#destroy();
    await world.stop();
  }

  async #write(): Promise<void> {
    const pool = this.#pool;
    const content = this.world.content(this.#random.bytes(this.#pick([1, 40, 150]) * KiB));
    const ino = await this.#within(
      writeFile(pool, `file-${this.#files.size}-${this.#steps.length}`, content).catch(ignoreFailure),
    );
    await this.#within(pool.namespace.syncAll());
    if (ino !== undefined) this.#files.set(ino, content);
  }

  #choose(): ControlRequest {
    const { diskSet, namespace } = this.#pool;
    const data = diskSet.membership.members.filter(({ role }) => role === 'data');
    const active = data.filter(({ state }) => state === 'active');
    const draining = data.find(({ state }) => state === 'draining');
    const disk = String(this.#pick(active).number);
    const group = this.#pick(['', 'g', 'g']);
    const dice = this.#random.below(12);
    const zone = this.seed % 3 === 0 ? this.#pick(['a', 'b', 'c', 'd']) : null;
    if (data.length < 2 || (dice < 3 && data.length < DISKS_MAX)) {
      return { verb: 'disk-add', directory: this.world.newDisk(1), zone, group };
    }
    if (dice < 4) {
      return draining
        ? { verb: 'disk-remove', disk: String(draining.number), force: false }
        : { verb: 'disk-drain', disk, on: true };
    }
    if (dice === 4) return { verb: 'class-group', group, disks: [disk] };
    if (dice === 5) return { verb: 'index-place', group };
    if (dice === 6) {
      return {
        verb: 'job',
        kind: this.#pick(['rebalance', 'convert']),
        action: this.#pick(['start', 'pause'] as const),
      };
    }
    if (dice === 7) {
      return {
        verb: 'class-set',
        ino: this.#pick([...this.#files.keys()]),
        name: this.#pick(namespace.classes.defined.names()),
      };
    }
    const disks = this.#pick(['', '', 'g']);
    const count = Math.max(
      2,
      active.filter(({ number }) => disks === '' || namespace.classes.defined.groupOf(number) === disks).length,
    );
    const m = Math.min(count - 1, this.#pick([1, 2, 2]));
    const name = this.seed % 2 === 0 ? 'STANDARD' : this.#pick(['STANDARD', 'STANDARD', 'A']);
    return { verb: 'class-define', name, code: `${Math.max(1, count - m - this.#random.below(2))}+${m}`, disks };
  }

  /**
   * A request may be refused. Most of those that change the index's parity or place are cut short by a crash or a power
   * cut.
   */
  async #request(request: ControlRequest): Promise<void> {
    const { world } = this;
    const pool = this.#pool;
    const risesTo = request.verb === 'class-define' ? Number(request.code?.split('+')[1]) : 0;
    const changesIndex = request.verb === 'index-place' || risesTo > pool.diskSet.membership.m;
    const crashes = this.#away === undefined && this.#random.below(10) < (changesIndex ? 7 : 1);
    this.#steps.push(`${JSON.stringify(request)}${crashes ? ', then a crash' : ''}`);
    let hasEnded = false;
    const answer = ask(pool, request, { clock: world.clockOf(pool), checkNewDisk: async () => [] })
      .then(() => world.count(request.verb), ignoreFailure)
      .finally(() => (hasEnded = true));
    if (!crashes) return this.#within(answer);
    await world.time.pass(this.#random.below(250));
    if (changesIndex && !hasEnded) world.count('changes of the index that were cut short');
    await this.#destroy();
    world.crash(this.#random.below(2) === 0);
    await world.start();
  }

  async #plugOrUnplug(): Promise<void> {
    const { world } = this;
    const { members } = world.membership;
    if (this.#away !== undefined) world.machine.comeBack(world.medium(this.#away));
    const mayLose =
      this.#away === undefined &&
      (await this.#claim()).disks_may_fail > 0 &&
      members.filter(({ voter }) => voter).length > 2;
    this.#away = mayLose ? this.#pick(members.filter(({ state }) => state === 'active')).number : undefined;
    this.#steps.push(`disk ${this.#away ?? 'none'} is away`);
    if (this.#away !== undefined) world.machine.vanish(world.medium(this.#away));
    await world.time.pass(8000);
  }

  /** Returns this part of the status. The rest of it probes real directories. */
  async #claim(): Promise<Awaited<ReturnType<typeof reportClasses>>['status']> {
    const pool = this.#pool;
    const report = async () => {
      const lost = pool.diskSet
        .members()
        .flatMap(({ member, disk }) => (member.role === 'data' && !disk ? member.number : []));
      const counted = await pool.contents.current();
      const damaged = await countDamagedBlobs(pool.namespace.metadataStore, this.world.clockOf(pool), new Set(lost));
      return reportClasses(pool, { lost, shared: [], counted, damaged });
    };
    return (await this.#within(report())).status;
  }

  async #destroy(): Promise<void> {
    const { disks_may_fail: disks, survival } = await this.#claim();
    const members = this.world.membership.members.filter(({ number }) => number !== this.#away);
    const zones = [...new Set(members.map(({ zone, number }) => zone ?? number))];
    const zoneLosses = survival?.zones_may_fail ? combinations(zones, survival.zones_may_fail) : [];
    this.world.count(`claims of ${disks}`);
    this.world.count('losses of zones', zoneLosses.length);
    const losses = [
      ...combinations(members, disks),
      ...zoneLosses.map((lost) => members.filter((m) => lost.includes(m.zone ?? m.number))),
    ];
    for (const lost of losses) await this.#readWithout(lost.map(({ directory }) => directory));
  }

  #readWithout(lost: readonly string[]): Promise<void> {
    const { world } = this;
    return onCopy(
      world,
      this.#random,
      async (environment, machine) => {
        for (const directory of lost) machine.remove(directory);
        const read = async (): Promise<string | undefined> => {
          const pool = await openPool({
            environment,
            definition: world.definition,
            readOnly: true,
            log: quiet,
            progress: quiet,
            onInvalidate: quiet,
          });
          for (const [ino, content] of this.#files) {
            if (!content.equals(await contentOf(pool.namespace, ino))) return `inode ${ino} differs`;
          }
          return void (await pool.close());
        };
        const failure = await read().catch((thrown: unknown) => asOperatingError(thrown).message);
        expect(
          failure === undefined,
          'I7 m losses',
          () => `seed ${this.seed}, without ${lost.join()}: ${failure}\n${this.#steps.join('\n')}`,
        );
      },
      randomSurvival(this.#random),
    );
  }

  /** A claim of 0 would always be true. Once the work has ended, it must be what the classes promise. */
  async #checkSettled(): Promise<void> {
    const { world } = this;
    const pool = this.#pool;
    for (const kind of ['rebalance', 'convert']) {
      await this.#within(pool.jobs.request(kind, 'resume', {}).catch(ignoreFailure));
    }
    await world.time.pass(60_000);
    const parities = pool.namespace.classes.defined.all().map(({ m }) => m);
    const { disks_may_fail: disks, index } = await this.#claim();
    const online = pool.diskSet.members().flatMap(({ disk }) => disk ?? []);
    const copies = await this.#within(
      backupCopies(online, world.clockOf(pool).now().seconds, createCipher('export', world)),
    );
    const spare = Math.min(
      index?.survives_now ?? 0,
      copies.length === 0 ? Infinity : copies.filter(({ name }) => name === copies[0]?.name).length - 1,
    );
    const says = (): string =>
      `seed ${this.seed}: ${disks} may fail, ${spare} for the index; ${parities.join()}\n${this.#steps.join('\n')}${world.describe()}`;
    expect(disks === Math.min(...parities) && spare >= Math.max(...parities), 'I7 m losses', says);
  }
}

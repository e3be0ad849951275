/**
 * Runs a history step by step on a world and its clients, and checks the invariants after each crash, in each calm and
 * at the end.
 */
import { onBug, reportedBug } from '../../src/base/bugs.js';
import { must } from '../../src/base/assert.js';
import { OperatingError } from '../../src/base/errors.js';
import { seededRandom, type Random } from '../../src/base/async/clock.js';
import type { PoolCheckResult } from '../../src/pool/jobs/check-job.js';
import { Calm } from './calm.js';
import { AccountClient } from './clients/account-client.js';
import { Client } from './clients/client.js';
import { ObjectClient } from './clients/object-client.js';
import { MirrorClient } from './clients/mirror-client.js';
import { SnapshotClient } from './clients/snapshot-client.js';
import { TargetClient } from './clients/target-client.js';
import { VersionClient } from './clients/version-client.js';
import { Faults } from './world/faults.js';
import { removeGhosts, writeOn } from './clients/stale-process.js';
import { goBack } from './going-back.js';
import { describeStep, type History, type Step } from './history.js';
import type { Mutation } from './mutations/mutation.js';
import { Operator } from './operator.js';
import { checkAccounting, checkBackups } from './oracle.js';
import { has } from './world/replicas.js';
import { expect, Violation } from './violation.js';
import { World } from './world/world.js';

/** A client that waits for a disk is left alone. */
const PATIENCE_MS = 100;
/** Changes of members that a takeover may meet. */
const TAKEOVERS_MAX = 5;
const READ_ALL_MS = 10 * 60_000;

type OtherClient = AccountClient | ObjectClient | MirrorClient | SnapshotClient | TargetClient | VersionClient;

export interface Result {
  /** Two runs of one history have the same. */
  readonly digest: string;
  readonly counts: World['counts'] & { readonly answered: number; readonly failed: number; readonly events: number };
  /** How often each thing was done or happened. */
  readonly tally: ReadonlyMap<string, number>;
  readonly error: Error | undefined;
  /** What was done, for a report. */
  readonly lines: readonly string[];
}

/** Runs one history. Never rejects: what went wrong is in the result. */
export async function run(history: History, mutation: Mutation = {}): Promise<Result> {
  const driver = new Driver(history, mutation);
  let error: Error | undefined;
  // A programmer error fails the history even if the pool catches it.
  onBug(() => undefined);
  const unpatch = mutation.patch?.();
  try {
    await driver.run();
  } catch (thrown) {
    error = asError(thrown);
  }
  unpatch?.();
  error = reportedBug() ?? error;
  onBug(undefined);
  const { world, clients, lines } = driver;
  const answered = clients.reduce((sum, client) => sum + client.answered, 0);
  const failed = clients.reduce((sum, client) => sum + client.failed, 0);
  return {
    digest: world.trace.digest(),
    counts: { ...world.counts, answered, failed, events: world.time.count },
    tally: world.tally,
    error,
    lines,
  };
}

class Driver {
  readonly world: World;
  readonly faults: Faults;
  readonly operator: Operator;
  readonly clients: Client[];
  /** The clients that only some histories have. */
  readonly #others: OtherClient[] = [];
  readonly lines: string[] = [];
  /** What went wrong in the background. */
  #failure: Error | undefined;
  readonly #calmer: Calm;
  #ghostFailure: unknown;
  /**
   * Records may be stranded until the next start, because disks were offline or a replaced process wrote after this
   * one's search.
   */
  #strandedPossible = false;

  constructor(
    readonly history: History,
    mutation: Mutation,
  ) {
    this.world = new World(history.shape, history.seed, mutation);
    this.faults = new Faults(this.world);
    this.operator = new Operator(this.world, this.faults);
    this.#calmer = new Calm(this.world, this.faults, this.operator, () => this.#restart());
    this.clients = Array.from({ length: history.clients }, (_, index) => new Client(this.world, `c${index}`));
    const kinds = new Set(history.steps.map(({ kind }) => kind));
    if (kinds.has('accounts')) this.#others.push(new AccountClient(this.world, 'accounts'));
    if (kinds.has('objects')) this.#others.push(new ObjectClient(this.world, 'bucket'));
    if (kinds.has('replicas')) this.#others.push(new MirrorClient(this.world, 'replicas'));
    if (kinds.has('snapshots')) this.#others.push(new SnapshotClient(this.world, this.clients));
    if (kinds.has('targets')) this.#others.push(new TargetClient(this.world, 'targets'));
    if (kinds.has('versions')) this.#others.push(new VersionClient(this.world, history.bucket ?? 'versioned'));
    for (const { frontEnd } of this.#others) frontEnd.hasWorker = history.workers === true;
  }

  async run(): Promise<void> {
    const { world } = this;
    world.count(`pools: ${describePool(this.history)}`);
    await world.create();
    const pool = await world.start();
    world.takeLeftPosition();
    await this.#all((client) => client.enter());
    await this.#allOthers((client) => client.enter());
    await world.within(pool.namespace.syncAll(), READ_ALL_MS, 'the first sync');
    for (const step of this.history.steps) {
      await this.#step(step);
      this.#checkClients();
      world.checkMirrors();
    }
    await this.#end();
    this.#checkClients();
  }

  #say(text: string): void {
    this.lines.push(`${this.world.time.nowMs.toFixed(1).padStart(10)} ${text}`);
  }

  async #all(action: (client: Client) => Promise<void>): Promise<void> {
    const { world } = this;
    await world.within(Promise.all(this.clients.map(action)), READ_ALL_MS, 'what all clients do');
  }

  async #allOthers(action: (client: OtherClient) => Promise<void>): Promise<void> {
    for (const client of this.#others) {
      await this.world.within(action(client), READ_ALL_MS, `what the client "${client.name}" does`);
    }
  }

  async #recover(position: number): Promise<void> {
    await this.#all((client) => client.recover(position));
    await this.#allOthers((client) => client.compare());
  }

  #disconnect(): void {
    for (const client of [...this.clients, ...this.#others]) client.disconnect();
    this.operator.disconnect();
  }

  #checkClients(): void {
    if (this.#failure !== undefined) throw this.#failure;
    for (const { failure } of [this.world.watch, ...this.clients, ...this.#others, this.operator]) {
      if (failure !== undefined) throw failure;
    }
  }

  async #step(step: Step): Promise<void> {
    const { world, operator } = this;
    if (step.kind !== 'operation') world.count(`step: ${nameOf(step)}`);
    switch (step.kind) {
      case 'operation': {
        const client = must(this.clients[step.client], 'a client of the history');
        if (client.busy !== undefined) await world.time.run(() => client.busy === undefined, PATIENCE_MS);
        if (client.busy !== undefined || world.process?.pool === undefined) return;
        this.#say(describeStep(step));
        client.start(step.operation, seededRandom(step.seed));
        await world.time.pass(step.afterMs);
        return;
      }
      case 'accounts':
        return this.#startOther(step, AccountClient, (client, random) => client.start(random));
      case 'objects':
        return this.#startOther(step, ObjectClient, (client, random) => client.start(random));
      case 'replicas':
        return this.#startOther(step, MirrorClient, (client, random) => client.start(random));
      case 'snapshots':
        return this.#startOther(step, SnapshotClient, (client, random) => client.start(step.operation, random));
      case 'targets':
        return this.#startOther(step, TargetClient, (client, random) => client.start(random, step.afterMs));
      case 'versions':
        return this.#startOther(step, VersionClient, (client, random) => client.start(step.operation, random));
      case 'fault': {
        await this.faults.prepare(step.fault, step.seed);
        const done = this.faults.deal(step.fault, step.seed);
        this.#strandedPossible ||= done !== undefined;
        if (done !== undefined) this.#say(done);
        return;
      }
      case 'crash':
        this.#say(describeStep(step));
        return this.#crash(step);
      case 'job':
        this.#say(describeStep(step));
        operator.askJob(step.job, step.action, step.rate === undefined ? {} : { rate: step.rate });
        return world.time.pass(step.afterMs);
      case 'disks': {
        const asked = operator.askDisks(step.change, step.seed);
        if (asked === undefined) return;
        this.#say(`${asked}, then ${step.afterMs} ms`);
        return world.time.pass(step.afterMs);
      }
      case 'classes':
        this.#say(`${operator.askClasses(step.seed) ?? 'no class request'}, then ${step.afterMs} ms`);
        return world.time.pass(step.afterMs);
      case 'dedup':
        this.#say(describeStep(step));
        operator.askDedup(step.request, step.seed);
        return world.time.pass(step.afterMs);
      case 'repack':
        this.#say(describeStep(step));
        this.#repack();
        return world.time.pass(step.afterMs);
      case 'repair':
        this.#say(describeStep(step));
        return this.#repair();
      case 'takeOver':
        this.#say(describeStep(step));
        return this.#takeOver(step);
      case 'goBack':
        this.#say(describeStep(step));
        // After a fault, only a calm shows what the disks must hold.
        return world.counts.faults === 0 ? goBack(world) : undefined;
      case 'restart':
        this.#say(describeStep(step));
        return this.#restart();
      case 'calm':
        this.#say(describeStep(step));
        return this.#calm();
    }
  }

  /** Skips the step if its client is busy. */
  async #startOther<T extends OtherClient>(
    step: Extract<Step, { kind: 'accounts' | 'objects' | 'replicas' | 'snapshots' | 'targets' | 'versions' }>,
    type: new (...parameters: never[]) => T,
    start: (client: T, random: Random) => void,
  ): Promise<void> {
    const client = this.#others.find((each): each is T => each instanceof type);
    if (client === undefined || client.busy !== undefined || this.world.process?.pool === undefined) return;
    this.#say(describeStep(step));
    start(client, seededRandom(step.seed));
    await this.world.time.pass(step.afterMs);
  }

  /** Starts a repack. A crash meanwhile leaves it half done. */
  #repack(): void {
    const packer = this.world.process?.pool?.namespace.packer;
    packer?.repackAll().then(
      ({ windows, sparsePacks }) => {
        this.world.count('windows of files put together', windows);
        this.world.count('sparse packs packed anew', sparsePacks);
      },
      (error: unknown) => {
        if (!(error instanceof OperatingError)) {
          this.#failure ??= error instanceof Error ? error : new Error(String(error));
        }
      },
    );
  }

  async #crash({
    power,
    enclosure = false,
    onceDurable,
    losses = [],
    again,
  }: Extract<Step, { kind: 'crash' }>): Promise<void> {
    const { world } = this;
    const { log } = world.process ?? {};
    if (onceDurable === true && log !== undefined) {
      await world.time.run(() => log.durablePosition >= log.head.position, PATIENCE_MS);
    }
    world.checkMirrors();
    if (world.process?.pool?.jobs.isActive('convert') === true) world.count('crashes during a conversion');
    if (world.process?.pool?.jobs.isActive('dedup') === true) world.count('dedup: crashes during a run');
    if (enclosure) this.faults.returnOld();
    world.crash(power, enclosure);
    for (const seed of losses) this.#say(this.faults.deal('leaves', seed) ?? 'no disk more may leave');
    this.#disconnect();
    for (const next of again) {
      const { opening } = world.open();
      // It may come to its end, or fail, before it is cut off.
      const ended = opening.then(
        () => undefined,
        (error: unknown) => error,
      );
      let failure: unknown;
      void ended.then((error) => (failure = error));
      await world.time.pass(next.afterMs);
      if (failure instanceof Error) throw failure;
      world.crash(next.power);
    }
    await this.#openAndCheck();
  }

  /** Opens the pool, and compares all that is there with what may be there. */
  async #openAndCheck(): Promise<void> {
    const { world } = this;
    await world.start();
    this.#strandedPossible = this.faults.impaired.size > 0;
    this.operator.checkMembers();
    const position = world.takeLeftPosition();
    await this.#recover(position);
    await checkAccounting(world);
    if (!must(world.process?.log, 'it is open').writable) await this.#putRight();
  }

  /** Without a majority, the pool makes no progress until disks return. */
  async #putRight(): Promise<void> {
    const { world } = this;
    this.faults.end();
    const writable = await world.time.run(() => world.process?.log?.writable === true, READ_ALL_MS);
    if (writable && world.process?.pool !== undefined) return;
    world.crash(false);
    this.#disconnect();
    await world.start();
    const { log } = must(world.process, 'it is open');
    expect(log?.writable === true, 'progress', () => `the pool stays read-only: ${log?.readOnlyReason ?? ''}`);
    const position = world.takeLeftPosition();
    await this.#recover(position);
  }

  async #takeOver({ forMs, writes = 0 }: Extract<Step, { kind: 'takeOver' }>): Promise<void> {
    const { world } = this;
    const old = world.takeOver();
    this.#disconnect();
    if (old.pool !== undefined) {
      void writeOn(old.pool.namespace, String(world.time.count), writes, world.random).catch(
        (error: unknown) => (this.#ghostFailure = error),
      );
    }
    await this.#openBesideRival();
    const position = world.takeLeftPosition();
    await this.#recover(position);
    this.operator.checkMembers();
    await world.time.pass(forMs);
    world.endFenced(old);
    this.#strandedPossible = true;
    if (this.#ghostFailure !== undefined) throw asError(this.#ghostFailure);
    await checkAccounting(world);
  }

  /** Opening is refused while another process changes the members, so the caller retries. */
  async #openBesideRival(): Promise<void> {
    const { world } = this;
    for (let tries = 0; ; tries++) {
      try {
        await world.within(world.open().opening, READ_ALL_MS, 'the takeover');
        return;
      } catch (error) {
        if (!(error instanceof OperatingError) || error.code !== 'ESTALE' || tries === TAKEOVERS_MAX) throw error;
        world.count('a takeover that met a change of members');
      }
    }
  }

  async #restart(): Promise<void> {
    await this.#stop();
    await this.#openAndCheck();
  }

  async #stop(): Promise<void> {
    const { world } = this;
    await this.#idle();
    await this.#allOthers(async (client) => (client instanceof TargetClient ? client.stop() : undefined));
    this.#disconnect();
    try {
      await world.stop();
    } catch (error) {
      // The stop reports what it could not make durable, and the process exits anyway.
      if (error instanceof Violation || world.counts.faults === 0) throw error;
      world.crash(false);
    }
  }

  /** Repairs an unused pool, as `ostraka check --repair` does. An undamaged pool must need no repair. */
  async #repair(): Promise<void> {
    const { world } = this;
    await this.#stop();
    const pool = await world.start(true);
    if (pool.log.writable) {
      await world.within(pool.jobs.start('check', { depth: 'frames', repair: true }), READ_ALL_MS, 'starting a repair');
      await world.time.run(() => !pool.jobs.isActive('check'), READ_ALL_MS);
      const { state, message, result } = pool.jobs.status('check');
      const done = state === 'done' ? (result as PoolCheckResult) : undefined;
      expect(
        done !== undefined || world.counts.faults > 0,
        'jobs',
        () => `a repair is ${state}: ${message ?? ''}${world.describe()}`,
      );
      const { findings } = pool.check.findings('found', 0);
      expect(
        done === undefined || done.total === 0 || world.counts.faults > 0,
        'rows',
        () => `check found ${findings[0]?.message ?? ''}`,
      );
      if (done !== undefined) world.count(done.repaired > 0 ? 'repairs of something' : 'repairs of nothing');
    }
    await this.#stop();
    await this.#openAndCheck();
  }

  /** All operations under way are answered. */
  async #idle(): Promise<void> {
    const idle = await this.world.time.run(
      () => [...this.clients, ...this.#others].every(({ busy }) => busy === undefined),
      READ_ALL_MS,
    );
    this.#checkClients();
    expect(idle, 'progress', () => `operations have not come back${this.world.describe()}`);
  }

  /** Returns all disks and waits until the pool is healthy. */
  async #calm(isEmptied = false): Promise<void> {
    const { world, faults } = this;
    faults.end();
    await this.#idle();
    if (world.process?.log?.writable !== true) await this.#putRight();
    await this.#allOthers(async (client) => (client instanceof TargetClient ? client.drain() : undefined));
    await this.#calmer.reach(this.#strandedPossible, isEmptied);
    await checkAccounting(world);
    await this.#all((client) => client.compare());
    await this.#allOthers((client) => client.compare());
  }

  async #end(): Promise<void> {
    const { world } = this;
    await this.#calm();
    world.count('index backups compared', await checkBackups(world, (disk) => this.faults.wasDamaged(disk)));
    await goBack(world);
    await this.#all((client) => client.closeAll());
    await this.#all((client) => client.compare());
    await this.#calmer.reachRest();
    await this.#restart();
    await this.#all((client) => client.removeAll());
    await this.#allOthers((client) => client.removeAll());
    this.#others.length = 0;
    await world.within(
      removeGhosts(must(world.process?.pool, 'it is open').namespace),
      READ_ALL_MS,
      'deleting what ghosts left',
    );
    await this.#calm(true);
    await this.#restart();
    await this.#calm();
    const rows = must(world.process?.working, 'it is open').rows();
    for (const table of 'berpuzxABCEFGIJKLMNOPQRSTUVWXYZ234#=') {
      expect(!has(rows, table), 'I10 stranded space', `rows are left in table ${table}`);
    }
    await this.#calmer.reachEmptiness();
    this.operator.countRuns();
    await world.stop();
  }
}

function describePool({ shape, steps }: History): string {
  const uses = ['classes', 'snapshots'].filter((wanted) => steps.some(({ kind }) => kind === wanted));
  return `${shape.encoded === true ? 'encoded' : 'plain'}${uses.length === 0 ? '' : ` with ${uses.join(' and ')}`}`;
}

/** What a step counts as. */
function nameOf(step: Step): string {
  if (step.kind !== 'crash') return step.kind;
  if (step.power) return 'power cut';
  return step.enclosure === true ? 'death of the daemon, caches of all disks lost' : 'death of the daemon';
}

function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}

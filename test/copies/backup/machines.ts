/** Connects the backup services of in-memory pools by pipes in place of ssh, under a clock that the test moves. */
import { parse } from 'valibot';
import { must } from '../../../src/base/assert.js';
import { seededRandom, systemClock } from '../../../src/base/async/clock.js';
import { UNSEALED } from '../../../src/base/crypto/stored-secrets.js';
import { uuid } from '../../../src/base/data/schemas.js';
import { OperatingError } from '../../../src/base/errors.js';
import type { BackupReport } from '../../../src/copies/backup/common/backup-report.js';
import { BackupService, type BackupSettings } from '../../../src/copies/backup/backup-service.js';
import type { DestinationAccess } from '../../../src/copies/backup/common/definitions.js';
import type { Definer } from '../../../src/copies/backup/restore/restored-definitions.js';
import type { BackupRunResult } from '../../../src/copies/backup/common/results.js';
import { ServedSession, type ServeOptions } from '../../../src/copies/backup/serve.js';
import { SshDestination } from '../../../src/copies/backup/destinations/ssh-destination.js';
import {
  repositoryOptions,
  RepositoryDestination,
} from '../../../src/copies/backup/destinations/repository-destination.js';
import type { BackupDestination, DestinationOptions } from '../../../src/copies/backup/destinations/destination.js';
import { parseAccess } from '../../../src/copies/targets/access.js';
import { TargetService } from '../../../src/copies/targets/target-service.js';
import { BytePipe } from '../../../src/copies/backup/transfer/byte-pipe.js';
import { parseSshAddress } from '../../../src/copies/backup/ssh/address.js';
import type { SshConnection } from '../../../src/copies/backup/ssh/channel.js';
import { ManagedEntries } from '../../../src/pool/managed-entries.js';
import { ManualClock } from '../../data/disk/manual-clock.js';
import {
  openPool,
  pattern,
  type Pool,
  type PoolSettings,
  ROOT,
  type Test,
  writeFile,
} from '../../engine/namespace/fixture.js';
import { describeTree } from '../../engine/history/mirrors/support.js';
import type { TestBackup } from './repository/support.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

/** The address of `World.store`. */
export const STORE = 's3://memory/backup';

export const MINUTE_MS = 60_000;
export const HOUR_MS = 3_600_000;
export const DAY_MS = 86_400_000;

/** A sleeper moves the clock itself. */
class RunningClock extends ManualClock {
  override sleep(delayMs: number): Promise<void> {
    return this.jump(Math.ceil(delayMs));
  }
}

/** What goes wrong on the way to a machine. */
export interface Faults {
  isDown?: boolean;
  /** The connection breaks when this many bytes have reached the machine. */
  breaksAfterBytes?: number;
  /** The connection breaks when the machine has sent this many bytes. */
  breaksAfterSentBytes?: number;
  /** The connection breaks in place of the answer that a state is stored. */
  losesLastAnswer?: boolean;
  /** The login shell prints this first. */
  greeting?: string;
}

/** Copies one pipe to another until `breaks` says so for a piece, and then ends both. */
async function relay(from: BytePipe, to: BytePipe, breaks: (piece: Buffer) => boolean, cut: () => void): Promise<void> {
  for (;;) {
    const next = await from.next(16_384).catch(ignoreFailure);
    const piece = next?.value;
    if (piece === undefined) break;
    if (breaks(piece)) return cut();
    await to.write([piece]).catch(ignoreFailure);
  }
  to.end();
}

export class Machine extends BackupService {
  faults: Faults = {};
  /** The options of the `ostraka backup serve` that this machine runs. */
  serves: Partial<ServeOptions> = {};
  connections = 0;
  readonly #busy = new Set<Promise<unknown>>();

  constructor(
    private readonly world: World,
    readonly pool: Pool,
    number: number,
    undecided: boolean,
  ) {
    const diskSet = { membership: { poolId: parse(uuid, String(number).padStart(32, '0')) } };
    pool.namespace.gate.undecided = undecided;
    const managed = new ManagedEntries(pool.index, UNSEALED);
    const parts = { ...pool, diskSet, readOnlyReason: undefined, secrets: UNSEALED, managed };
    super({ pool: parts, clock: world.clock, random: seededRandom(number), log: () => undefined });
  }

  override perform<T>(...[connection, act, gauge]: Parameters<typeof BackupService.prototype.perform<T>>): Promise<T> {
    const result = super.perform(connection, act, gauge);
    const ended: Promise<unknown> = result.catch(ignoreFailure).then(() => this.#busy.delete(ended));
    this.#busy.add(ended);
    return result;
  }

  /** Waits for all work, including the runs that the schedule has started. */
  async idle(): Promise<void> {
    while (this.#busy.size > 0) await Promise.all([...this.#busy, systemClock.yield()]).then(() => systemClock.yield());
  }

  override async withDestination<T>(
    access: DestinationAccess,
    limit: number | undefined,
    work: Omit<DestinationOptions, 'random'>,
    use: (target: BackupDestination) => Promise<T>,
  ) {
    if (access.address.startsWith('/')) return super.withDestination(access, limit, work, use);
    if (access.address === STORE) {
      const options = { ...work, random: this.backupContext.random, limit };
      const store = await must(this.world.store, 'a store').open(repositoryOptions(access, options));
      return use(new RepositoryDestination(store, options)).finally(() => store.close());
    }
    const address = parseSshAddress(access.address);
    const connection = must(this.world.machines.get(address.host), address.host).connect();
    const target = new SshDestination(address, connection, { ...work, random: this.backupContext.random, limit });
    return use(target).finally(() => target.close());
  }

  connect(): SshConnection {
    const {
      isDown,
      breaksAfterBytes = Infinity,
      breaksAfterSentBytes = Infinity,
      losesLastAnswer,
      greeting = '',
    } = this.faults;
    this.connections++;
    if (isDown === true) throw new OperatingError('EHOSTUNREACH', 'no route to host');
    const input = new BytePipe();
    const output = new BytePipe();
    const far = { input: new BytePipe(), output: new BytePipe() };
    const cut = (): void => {
      far.input.end();
      for (const pipe of [input, output, far.output]) pipe.fail(new OperatingError('ECONNRESET', 'the link is down'));
    };
    let bytes = 0;
    let sentBytes = 0;
    input.push([Buffer.from(greeting)]);
    void relay(output, far.input, ({ length }) => (bytes += length) > breaksAfterBytes, cut);
    void relay(
      far.output,
      input,
      (piece) =>
        (sentBytes += piece.length) > breaksAfterSentBytes || (losesLastAnswer === true && piece.includes('"expired"')),
      cut,
    );
    const options = { pool: 'tank', accounts: false, ...this.serves };
    const served = this.perform(undefined, (work) => new ServedSession(this.backupContext, options, far, work).run())
      .catch(ignoreFailure)
      .then(() => far.output.end());
    const close = (): Promise<void> => {
      output.end();
      input.fail(new OperatingError('ECANCELED', 'the session has ended'));
      return served;
    };
    return { input, output, close };
  }

  /** Defines or changes the backup "b". */
  define(settings: Partial<BackupSettings> = {}, address = 'ssh://vault/tank/copy'): Promise<BackupReport> {
    const all = { name: 'b', target: { address }, path: [], accounts: false, expiresOthers: false, ...settings };
    return this.perform(undefined, (work) => this.add(all, undefined, true, work));
  }

  /** Runs the backup "b" a second later. */
  async copy({ force = false } = {}): Promise<BackupRunResult> {
    await this.world.clock.jump(1000);
    return this.perform(undefined, (work) => this.run('b', force, work));
  }

  async report(): Promise<BackupReport> {
    return must((await this.reports()).backups[0], 'a backup');
  }

  write(name: string, bytes = 10, parent = ROOT): Promise<number> {
    return writeFile(this.pool.namespace, parent, name, pattern(bytes, name.length));
  }

  tree(...path: readonly string[]): Promise<Record<string, unknown>> {
    return describeTree(this.pool.namespace, path);
  }

  get snapshots(): string[] {
    return this.pool.namespace.snapshots.all().map(({ name }) => name);
  }
}

export class World {
  /** It begins at 2023-11-14 22:13:20 UTC. */
  readonly clock = new RunningClock();
  readonly machines = new Map<string, Machine>();
  store: TestBackup | undefined;

  constructor(private readonly t: Test) {}

  /** A machine with the name of an earlier one takes its place, and has the same pool id. */
  async start(
    name: string,
    { undecided = false, ...settings }: PoolSettings & { undecided?: boolean } = {},
  ): Promise<Machine> {
    const pool = await openPool(this.t, { ...settings, clock: { ...systemClock, now: () => this.clock.now() } });
    const machine = new Machine(this, pool, [...new Set([...this.machines.keys(), name])].indexOf(name) + 1, undecided);
    this.machines.set(name, machine);
    return machine;
  }

  /** Moves the clock, and waits for the runs that have become due. */
  async pass(ms: number): Promise<void> {
    await this.clock.jump(ms);
    for (const machine of this.machines.values()) await machine.idle();
  }
}

/** Returns a source with one file and a backup, and its target. */
export async function pair(
  t: Test,
  settings: Partial<BackupSettings> = {},
): Promise<{ world: World; nas: Machine; vault: Machine }> {
  const world = new World(t);
  const nas = await world.start('nas');
  const vault = await world.start('vault');
  await nas.write('first');
  await nas.define(settings);
  return { world, nas, vault };
}

export function definerOf({ backupContext, pool }: Machine): Definer {
  const targets = new TargetService({
    pool: backupContext.pool,
    clock: backupContext.clock,
    random: backupContext.random,
    log: backupContext.log,
    region: () => '',
  });
  return {
    defineClass: async (wanted) => void (await pool.namespace.classes.define(wanted)),
    setOwnerQuota: (owner, limits) => pool.namespace.ownerQuotas.set(owner, limits),
    addTarget: (name, json, settings) => targets.add(name, parseAccess(json), settings, false),
  };
}

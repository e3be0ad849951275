/** A simulated pool with the operations that a file is applied through. It can be killed, restarted and restored. */
import { parse } from 'valibot';
import type { OperationContext } from '../../../src/admin/api/operation-context.js';
import type { ApplyMode, FileContents, ApplyFinding } from '../../../src/admin/apply/entries.js';
import { settleInterruptedApply } from '../../../src/admin/apply/interrupted.js';
import { applyFile } from '../../../src/admin/apply/run.js';
import type { AnswerOf, ControlRequest } from '../../../src/admin/operations.js';
import { seededRandom } from '../../../src/base/async/clock.js';
import { uuid } from '../../../src/base/data/schemas.js';
import { DAY_MS } from '../../../src/base/limits.js';
import { createSchedules } from '../../../src/daemon/schedules.js';
import { check } from '../../../src/engine/durability/check/check.js';
import { newPoolSettings } from '../../../src/pool/config/settings.js';
import { World } from '../../simulation/world/world.js';
import { askHost } from '../ask.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

export interface Outcome {
  readonly findings: ApplyFinding[];
  readonly isKilled: boolean;
  readonly stopsServer: boolean;
}

/** The process dies this long after it has been given its nth request that changes something. */
export interface Kill {
  readonly request: number;
  readonly delayMs: number;
  readonly cutsPower: boolean;
}

const READS = /-(list|show|usage)$/;

export class SimulatedServer {
  host!: OperationContext;
  /** Is called before each request of a run. */
  onRequest: (request: { verb: string }) => void = () => undefined;

  private constructor(readonly world: World) {}

  static async create(): Promise<SimulatedServer> {
    // Even seeds answer each call of the index at once, which is several times faster.
    const world = new World(
      { disks: 3, code: { k: 2, m: 1 }, capacityMiB: 256, shardKiB: 64, durability: 'interval' },
      2,
    );
    await world.create();
    const server = new SimulatedServer(world);
    await server.#open();
    await server.request({ verb: 'settings', settings: newPoolSettings });
    return server;
  }

  async #open(): Promise<void> {
    const pool = await this.world.start();
    const parts = { pool, clock: this.world.clockOf(pool), random: seededRandom(1), log: () => undefined };
    const schedules = createSchedules(parts, { recordLifecycle: () => undefined }, () => undefined);
    const send: OperationContext['send'] = (request) => {
      this.onRequest(request);
      return askHost(host, request as ControlRequest);
    };
    const own: Partial<OperationContext> = {
      ...parts,
      ...schedules,
      store: pool.namespace.objects,
      server: null,
      isServer: false,
      send,
    };
    const host = own as OperationContext;
    this.host = host;
    await this.within(settleInterruptedApply(host));
  }

  within<T>(work: Promise<T>): Promise<T> {
    return this.world.within(work, DAY_MS, 'a request');
  }

  /** Sends a request as an operator would, and waits until its change is durable. */
  async request<R extends ControlRequest>(request: R): Promise<AnswerOf<R['verb']>> {
    const answer = await this.within(askHost(this.host, request));
    await this.within(this.host.pool.index.durable());
    return answer;
  }

  async restart(cutsPower = false): Promise<void> {
    this.world.crash(cutsPower);
    await this.#open();
  }

  async apply(file: FileContents, given: Partial<ApplyMode> = {}, kill?: Kill): Promise<Outcome> {
    const findings: ApplyFinding[] = [];
    const progress = { total: 0, examined: 0, unchanged: 0, unapplied: 0, stops_server: false };
    const observer = {
      progress,
      report: (each: ApplyFinding) => void findings.push(each),
      checkWanted: () => undefined,
    };
    const origin = { connection: new AbortController().signal, caller: undefined };
    const mode = { prune: false, dryRun: false, atStart: false, ...given };

    const killed = Promise.withResolvers<void>();
    let requests = 0;
    const earlier = this.onRequest;
    this.onRequest = (request) => {
      earlier(request);
      if (!READS.test(request.verb)) requests++;
      if (requests === kill?.request) void this.host.clock.sleep(kill.delayMs).then(() => killed.resolve());
    };
    const run = applyFile(this.host, origin, file, mode, observer).then(() => false);
    const isKilled = await this.within(Promise.race([run, killed.promise.then(() => true)]));
    this.onRequest = earlier;
    if (isKilled) {
      void run.catch(ignoreFailure);
      await this.restart(kill?.cutsPower);
    }
    return { findings, isKilled, stopsServer: progress.stops_server };
  }

  /** Gives this pool the accounts of another, as a restore or a mirror does. */
  async importAccounts(from: SimulatedServer, isRestore: boolean): Promise<void> {
    const accounts = await from.within(from.host.backups.backupContext.exportAccounts());
    const source = parse(uuid, '1'.repeat(32));
    const notes = await this.within(this.host.backups.backupContext.importAccounts(source, accounts, true, isRestore));
    if (notes.some((note) => note.includes('were not imported'))) throw new Error(notes.join(' '));
  }

  async findings(): Promise<unknown[]> {
    const { pool, clock } = this.host;
    const result = await this.within(check({ index: pool.index, clock }));
    return [...result.findings];
  }
}

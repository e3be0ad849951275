/** Runs a node's S3 router with the machine's own settings and those that the cluster shares. */
import { availableParallelism } from 'node:os';
import type { NodeDependencies } from './partition/node-dependencies.js';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import type { OperatingError } from '../../base/errors.js';
import { CALL_SERVICE, callsOver } from '../partitions/calls.js';
import { listPartitions } from '../registry/registry.js';
import { startRouter, type RouterOptions } from '../routing/router.js';
import { TransferWorkers } from '../routing/transfer-workers.js';
import { serviceSocket } from '../../pool/config/cluster-settings.js';
import { readDefinition } from '../../pool/config/pool-definition.js';
import type { S3Settings } from '../../pool/config/s3-settings.js';
import { launchWorker } from '../../pool/process/launch-worker.js';
import { readLatest, shareSettings, withSharedSettings, type SettingsFollower } from './partition/shared-settings.js';
import { S3Runner, type S3RunnerOptions } from '../../admin/servers/s3-runner.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * A node has one transfer worker for every two processors, up to this many. Its router cannot keep more of them busy.
 */
const TRANSFER_WORKERS_MAX = 8;

export interface RouterServiceOptions
  extends
    S3RunnerOptions,
    Pick<RouterOptions, 'peers' | 'buckets'>,
    Pick<NodeDependencies, 'cluster' | 'kv' | 'view'> {}

export class RouterService extends S3Runner {
  readonly #options: RouterServiceOptions;
  readonly #transfers: TransferWorkers;
  #changesInProgress = 0;

  constructor(options: RouterServiceOptions) {
    const { folders, definition, cluster, view, peers, buckets, log } = options;
    const complete = (own: S3Settings | undefined): S3Settings | undefined =>
      own === undefined ? undefined : withSharedSettings(own, view.registry);
    const transfers = new TransferWorkers({
      workersMax: Math.min(Math.ceil(availableParallelism() / 2), TRANSFER_WORKERS_MAX),
      leads: (partition) => view.leaderOf(partition)?.name === cluster.node.name,
      socketOf: (worker) => serviceSocket(folders, cluster.name, `transfer-${worker}`),
      launch: (listener) => launchWorker('transfer', cluster.name, [listener]),
      clock: systemClock,
      log,
    });

    super(options, {
      settings: complete(definition.s3),
      read: async () => {
        const { s3 } = await readDefinition(folders, definition.name);
        return complete(s3);
      },
      listen: (settings) =>
        startRouter({ ...settings, peers, buckets, transfers, clock: systemClock, random: systemRandom, log }),
    });
    this.#options = options;
    this.#transfers = transfers;
  }

  override async stop(): Promise<void> {
    await super.stop();
    await this.#transfers.close();
  }

  /**
   * Applies the operator's settings to this node, and their shared part to all nodes. Undefined stops only this node's
   * router.
   */
  async change(settings: S3Settings | undefined): Promise<void> {
    const { kv, view } = this.#options;
    this.#changesInProgress++;
    try {
      const before = this.settings;
      await this.configure(settings);
      try {
        if (settings !== undefined) await shareSettings(kv, settings);
      } catch (error) {
        await this.configure(before);
        throw error;
      }
      // The change is made, and the view learns of it by its watch too.
      await view.refresh().catch(ignoreUntilRetry);
    } finally {
      this.#changesInProgress--;
    }
  }

  /** Applies what has changed through another node, and returns the failure if it cannot. */
  async followCluster(): Promise<OperatingError | undefined> {
    const { settings } = this;
    if (settings === undefined || this.#changesInProgress > 0) return undefined;
    return this.follow(() => withSharedSettings(settings, this.#options.view.registry));
  }

  /**
   * Resolves when the router and the partitions that this node leads obey the settings that etcd has now.
   * @throws OperatingError
   */
  async catchUp(): Promise<void> {
    const { view, cluster } = this.#options;
    await readLatest(view);
    const led = listPartitions(view).filter((partition) => view.leaderOf(partition)?.name === cluster.node.name);
    const [failure] = await Promise.all([this.followCluster(), ...led.map((partition) => this.#tellLeader(partition))]);
    if (failure !== undefined) throw failure;
  }

  async #tellLeader(partition: number): Promise<void> {
    const socket = await this.#options.peers.attempt(partition, CALL_SERVICE);
    const call = callsOver<SettingsFollower>(socket);
    await call('followSettings', undefined).finally(() => socket.destroy());
  }
}

/** Runs a node's S3 router with the machine's own settings and those that the cluster shares. */
import { systemClock, systemRandom } from '../base/async/clock.js';
import type { Log } from '../base/log.js';
import type { KeyValueStore } from '../cluster/api/key-value.js';
import type { WatchedCluster } from '../cluster/registry/watch-cluster.js';
import { startRouter, type RouterOptions } from '../cluster/routing/router.js';
import type { Folders } from '../config/folders.js';
import { readDefinition, storeS3Settings, type PoolDefinition } from '../config/pool-definition.js';
import type { S3Settings } from '../config/s3-settings.js';
import type { S3Server } from '../frontend/s3/api/server.js';
import { s3Report, type S3Report } from '../monitoring/api/server-report.js';
import { ServerRunner } from '../process/server-runner.js';
import { shareSettings, withSharedSettings } from './partition/shared-settings.js';

export interface RouterServiceOptions extends Pick<RouterOptions, 'peers' | 'buckets'> {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  readonly kv: KeyValueStore;
  readonly view: WatchedCluster;
  readonly log: Log;
}

export class RouterService extends ServerRunner<S3Settings, S3Server> {
  readonly #options: RouterServiceOptions;
  #changes = 0;

  constructor(options: RouterServiceOptions) {
    const { folders, definition, view, peers, buckets, log } = options;
    const complete = (own: S3Settings | undefined): S3Settings | undefined => own && withSharedSettings(own, view.registry);
    super({
      name: 'S3',
      verb: 's3',
      log,
      settings: complete(definition.s3),
      read: async () => complete((await readDefinition(folders, definition.name)).s3),
      store: (settings) => storeS3Settings(folders, definition.name, settings),
      listen: (settings) => startRouter({ ...settings, peers, buckets, clock: systemClock, random: systemRandom, log }),
    });
    this.#options = options;
  }

  get report(): S3Report | null {
    return s3Report(this.settings, this.server, this.failure?.message);
  }

  /** Applies the operator's settings to this node, and their shared part to all nodes. Undefined stops only this node's router. */
  async change(settings: S3Settings | undefined): Promise<void> {
    const { kv, view } = this.#options;
    this.#changes++;
    try {
      await this.configure(settings);
      if (settings !== undefined) await shareSettings(kv, settings);
      await view.refresh();
    } finally {
      this.#changes--;
    }
  }

  /** Applies what has changed through another node. */
  async followCluster(): Promise<void> {
    const { settings } = this;
    if (settings !== undefined && this.#changes === 0) await this.follow(() => withSharedSettings(settings, this.#options.view.registry));
  }
}

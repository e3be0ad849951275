/**
 * Runs a node's listener for the console. It answers /healthz and /metrics for this node, and forwards all else to the leader of partition
 * 0, which has the accounts and the sessions. The listener's code is loaded only if the console is enabled.
 */
import type { LoginReport } from '../admin/api/host.js';
import { systemClock, systemRandom } from '../base/async/clock.js';
import type { Log } from '../base/log.js';
import { NO_LEADER_MS } from '../cluster/peers/limits.js';
import type { Peers } from '../cluster/peers/peers.js';
import { partitionsOf } from '../cluster/registry/registry.js';
import type { WatchedCluster } from '../cluster/registry/watch-cluster.js';
import { startRouter, type RouterOptions } from '../cluster/routing/router.js';
import type { ConsoleSettings } from '../config/console-settings.js';
import type { Folders } from '../config/folders.js';
import { readDefinition, storeConsoleSettings, type PoolDefinition } from '../config/pool-definition.js';
import type { S3Server } from '../frontend/s3/api/server.js';
import { type ConsoleReport, consoleReport } from '../monitoring/api/server-report.js';
import { ServerRunner } from '../process/server-runner.js';
import { hostNamesOf, loginUrl, runningConsole } from './console-addresses.js';

export interface NodeConsoleOptions extends Pick<RouterOptions, 'buckets'> {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  readonly self: string;
  readonly view: WatchedCluster;
  readonly peers: Peers;
  /** Returns false if the node is stopping, or its S3 router has failed. */
  readonly routes: () => boolean;
  readonly log: Log;
}

export class NodeConsole extends ServerRunner<ConsoleSettings, S3Server> {
  readonly #options: NodeConsoleOptions;
  /** When a health check first found that no partition has a leader. */
  #leaderlessMs: number | undefined;

  constructor(options: NodeConsoleOptions) {
    const { folders, definition, log } = options;
    super({
      name: 'the console',
      verb: 'console',
      log,
      settings: definition.console,
      read: async () => (await readDefinition(folders, definition.name)).console,
      store: (settings) => storeConsoleSettings(folders, definition.name, settings),
      listen: (settings) => this.#listen(settings),
      fixedPart: (settings) => ({ ...settings, metricsTokenSha256: undefined }),
    });
    this.#options = options;
  }

  get report(): ConsoleReport | null {
    return consoleReport(this.settings, this.server?.url, this.failure?.message);
  }

  /** Returns a link that leads to this node. @param create asks the leader for one @throws OperatingError ENOTCONN */
  async login(create: () => Promise<LoginReport>): Promise<LoginReport> {
    const { settings, server } = runningConsole(this, this.#options.definition.name);
    const link = await create();
    return { ...link, url: loginUrl(settings, server.url, link.url.replace(/^.*#login=/, '')) };
  }

  /** A partition without a leader affects all nodes alike, so a load balancer should keep using them for the other partitions. */
  #isServing(): boolean {
    const { view, routes } = this.#options;
    const nowMs = systemClock.monotonicMs();
    const isLed = partitionsOf(view).some((partition) => view.leaderOf(partition) !== undefined);
    this.#leaderlessMs = isLed ? undefined : (this.#leaderlessMs ?? nowMs);
    return routes() && view.failure === undefined && nowMs - (this.#leaderlessMs ?? nowMs) < NO_LEADER_MS;
  }

  async #listen(settings: ConsoleSettings): Promise<S3Server> {
    const { peers, buckets, log, definition, self, view } = this.#options;
    const [{ HTTP_LIMITS }, { screenRequest }, { NodeMetrics }] = await Promise.all([
      import('../frontend/console/api/limits.js'),
      import('../frontend/console/screen.js'),
      import('./node-metrics.js'),
    ]);
    const metrics = new NodeMetrics({ name: definition.name, self, view, peers });
    const backend = {
      metrics: () => metrics.render(),
      isServing: () => Promise.resolve(this.#isServing()),
      metricsTokenSha256: () => this.settings?.metricsTokenSha256,
    };
    const names = [settings.host, ...hostNamesOf(settings)];
    const { host, port, tls, trustedProxies } = settings;
    const environment = { peers, buckets, limits: HTTP_LIMITS, clock: systemClock, random: systemRandom, log };
    return startRouter({ host, port, tls, trustedProxies, ...environment, console: (request) => screenRequest(request, names, backend) });
  }
}

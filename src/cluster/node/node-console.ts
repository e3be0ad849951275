/**
 * Runs a node's listener for the console. It answers /healthz and /metrics for this node, and forwards all else to the
 * leader of partition 0, which has the accounts and the sessions. The listener's code is loaded only if the console is
 * enabled.
 */
import type { LoginReport } from '../../admin/api/operation-context.js';
import type { ClusterStatus } from '../../admin/monitoring/api/whole-cluster.js';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { NO_LEADER_MS } from '../peers/limits.js';
import type { Peers } from '../peers/peers.js';
import { listPartitions } from '../registry/registry.js';
import type { WatchedCluster } from '../registry/watch-cluster.js';
import { startRouter, type RouterOptions, type RouterSettings } from '../routing/router.js';
import type { ConsoleSettings } from '../../pool/config/console-settings.js';
import { HTTP_LIMITS } from '../../frontend/console/api/limits.js';
import type { S3Server } from '../../frontend/s3/api/server.js';
import { type ConsoleRunnerOptions, ConsoleRunner, listConsoleHostNames } from '../../admin/servers/console-runner.js';

export interface NodeConsoleOptions extends ConsoleRunnerOptions, Pick<RouterOptions, 'buckets'> {
  readonly self: string;
  readonly view: WatchedCluster;
  readonly peers: Peers;
  readonly status: () => Promise<ClusterStatus>;
  /** Returns false if the node is stopping, or its S3 router has failed. */
  readonly routes: () => boolean;
}

export class NodeConsole extends ConsoleRunner<S3Server<RouterSettings>> {
  readonly #options: NodeConsoleOptions;
  /** When a health check first found that no partition has a leader. */
  #leaderlessSinceMs: number | undefined;

  constructor(options: NodeConsoleOptions) {
    super(options, {
      listen: (settings) => this.#listen(settings),
      update: (server, { tls, trustedProxies }) => server.update({ tls, trustedProxies, limits: HTTP_LIMITS }),
    });
    this.#options = options;
  }

  /** @param create asks the leader for a link @throws OperatingError ENOTCONN */
  login(create: () => Promise<LoginReport>): Promise<LoginReport> {
    return this.link(() =>
      create().then(({ url, expires_at }) => ({ secret: url.replace(/^.*#login=/, ''), expiresSeconds: expires_at })),
    );
  }

  /**
   * A partition without a leader affects all nodes alike, so a load balancer should keep using them for the other
   * partitions.
   */
  #isServing(): boolean {
    const { view, routes } = this.#options;
    const nowMs = systemClock.monotonicMs();
    const isLed = listPartitions(view).some((partition) => view.leaderOf(partition) !== undefined);
    this.#leaderlessSinceMs = isLed ? undefined : (this.#leaderlessSinceMs ?? nowMs);
    const leaderlessForMs = nowMs - (this.#leaderlessSinceMs ?? nowMs);
    return routes() && view.failure === undefined && leaderlessForMs < NO_LEADER_MS;
  }

  async #listen(settings: ConsoleSettings): Promise<S3Server<RouterSettings>> {
    const { peers, buckets, log, definition, self, view, status } = this.#options;
    const [{ screenRequest }, { NodeMetrics }] = await Promise.all([
      import('../../frontend/console/screen.js'),
      import('./node-metrics.js'),
    ]);

    const metrics = new NodeMetrics({ name: definition.name, self, view, peers, status });
    const backend = {
      metrics: () => metrics.render(),
      isServing: () => Promise.resolve(this.#isServing()),
      metricsTokenSha256: () => this.settings?.metricsTokenSha256,
    };

    const names = (): string[] => [settings.host, ...listConsoleHostNames(this.settings ?? settings)];
    const { host, port, tls, trustedProxies } = settings;

    return startRouter({
      host,
      port,
      tls,
      trustedProxies,
      peers,
      buckets,
      limits: HTTP_LIMITS,
      clock: systemClock,
      random: systemRandom,
      log,
      console: (request) => screenRequest(request, names(), backend),
    });
  }
}

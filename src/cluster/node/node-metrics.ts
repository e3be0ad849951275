/** Renders the metrics of a node: its view of the cluster, and the metrics of the partitions that it leads. */
import type { ClusterStatus } from '../../admin/monitoring/api/whole-cluster.js';
import { SharedStatus } from '../../admin/monitoring/health/shared-status.js';
import { addClusterMetrics } from '../../admin/monitoring/metrics/cluster-metrics.js';
import { ControlClient } from '../../admin/socket/control-client.js';
import { orElse } from '../../base/errors.js';
import type { Peers } from '../peers/peers.js';
import { listPartitions } from '../registry/registry.js';
import type { WatchedCluster } from '../registry/watch-cluster.js';
import { STATUS_WAIT_MS } from '../../admin/monitoring/metrics/limits.js';
import { Scrape, type Series } from '../../admin/monitoring/metrics/scrape.js';

export interface NodeMetricsSources {
  readonly name: string;
  readonly self: string;
  readonly view: WatchedCluster;
  readonly peers: Peers;
  readonly status: () => Promise<ClusterStatus>;
}

type Rendered = Awaited<ReturnType<Scrape['render']>>;

/** Joins several scrapes. Prometheus wants all series of a metric together, after one description. */
function joinScrapes(texts: readonly string[]): string {
  const families = new Map<string, string[]>();
  for (const family of texts.flatMap((text) => text.trim().split('\n\n'))) {
    const [help = '', type = '', ...series] = family.split('\n');
    if (type === '') continue;
    const earlierLines = families.get(type) ?? [help, type];
    families.set(type, [...earlierLines, ...series]);
  }
  return [...families.values()].map((lines) => `${lines.join('\n')}\n`).join('\n');
}

export class NodeMetrics {
  readonly #status: SharedStatus<ClusterStatus>;
  #rendering: Promise<Rendered> | undefined;

  constructor(private readonly sources: NodeMetricsSources) {
    this.#status = new SharedStatus(sources.status, sources.peers.clock);
  }

  /** Scrapes at the same time share one result. */
  render(): Promise<Rendered> {
    this.#rendering ??= this.#render().finally(() => (this.#rendering = undefined));
    return this.#rendering;
  }

  async #render(): Promise<Rendered> {
    const { name, self, view } = this.sources;
    const { nodes, alive } = view.registry;
    const partitions = listPartitions(view);
    const leads = (partition: number): boolean => view.leaderOf(partition)?.name === self;
    const perPartition = (value: (partition: number) => boolean): Series[] =>
      partitions.map((partition) => [{ partition }, value(partition)]);

    const scrape = new Scrape(name);
    scrape.gauge('cluster_etcd_reachable', 'Whether this node reaches a majority of etcd.', view.failure === undefined);
    // Without etcd, the node knows only what was true earlier (I8).
    if (view.failure === undefined) {
      const online = [...nodes].map(([node, { zone }]): Series => [{ node, zone: zone ?? '' }, alive.has(node)]);
      scrape.gauge('cluster_node_online', 'Whether a node holds its lease.', online);
      scrape.gauge(
        'cluster_partition_served',
        'Whether a partition has a leader that serves it.',
        perPartition((each) => view.leaderOf(each) !== undefined),
      );
      scrape.gauge('cluster_partition_leader', 'Whether this node leads a partition.', perPartition(leads));
    }

    const refreshing = this.#status.next(STATUS_WAIT_MS);
    const led = await Promise.all(
      partitions.filter(leads).map((partition) => this.#ofPartition(partition).catch(orElse(''))),
    );
    const isFresh = (await refreshing) !== undefined;
    addClusterMetrics(scrape, this.#status.last?.status, isFresh);
    const own = await scrape.render();
    return { ...own, text: joinScrapes([own.text, ...led]) };
  }

  async #ofPartition(partition: number): Promise<string> {
    const { peers } = this.sources;
    const client = ControlClient.over(await peers.attempt(partition, 'control'));
    const cancel = peers.clock.after(2 * STATUS_WAIT_MS, () => client.close());
    try {
      return await client.request({ verb: 'metrics' });
    } finally {
      cancel();
      client.close();
    }
  }
}

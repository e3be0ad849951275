/** The metrics that come from the status of a whole cluster. Every node reports them. */
import type { HostReport } from '../api/cluster-report.js';
import { CLUSTER_PROBLEM_CODES, type ClusterStatus } from '../api/whole-cluster.js';
import { HEALTH_STATES, type Scrape, type Series, stateSet } from './scrape.js';

function addHosts(scrape: Scrape, hosts: readonly HostReport[]): void {
  // A host and the one that replaces it may have the same name.
  const named = [...new Map(hosts.map((each) => [each.name, each])).values()];
  const online = named.map(({ name, zone = '', online }): Series => [{ host: name, zone }, online]);
  const perDisk = (value: (disk: HostReport['disks'][number]) => Series[1]): Series[] =>
    named.flatMap(({ name, disks }) => disks.map((disk): Series => [{ host: name, path: disk.path }, value(disk)]));
  const working = perDisk(({ state }) => (state === 'unknown' ? null : state !== 'offline' && state !== 'failed'));
  scrape.gauge('cluster_host_online', 'Whether a host reports to etcd.', online);
  scrape.gauge('cluster_host_disk_online', 'Whether a disk of a running host works.', working);
  scrape.gauge(
    'cluster_host_disk_size_bytes',
    "The size of the file system of a host's disk.",
    perDisk((disk) => disk.size_bytes),
  );
  scrape.gauge(
    'cluster_host_disk_used_bytes',
    "The used space of the file system of a host's disk.",
    perDisk((disk) => disk.used_bytes),
  );
}

/**
 * Adds the metrics of a cluster to a scrape.
 * @param isFresh an old status cannot show that the cluster is healthy now (I8)
 */
export function addClusterMetrics(scrape: Scrape, status: ClusterStatus | undefined, isFresh: boolean): void {
  const health = status === undefined || (!isFresh && status.health === 'good') ? 'unknown' : status.health;
  scrape.gauge(
    'cluster_health',
    'The current health of the whole cluster has the value 1.',
    stateSet('health', HEALTH_STATES, health),
  );
  if (status === undefined) return;
  const { problems = [], space, hosts = [] } = status;
  const counts = CLUSTER_PROBLEM_CODES.map((code): Series => [
    { code },
    problems.filter((each) => each.code === code).length,
  ]);
  scrape.gauge('cluster_problems', 'The number of problems outside the partitions with each code.', counts);
  scrape.gauge('cluster_used_bytes', 'The size of the data in all partitions, before redundancy.', space?.used_bytes);
  scrape.gauge('cluster_usable_bytes', 'The total space of the cluster, after redundancy.', space?.usable_bytes);
  scrape.gauge('cluster_free_bytes', 'The space for more data in the cluster, after redundancy.', space?.free_bytes);
  scrape.gauge(
    'cluster_zones_may_fail',
    'How many more zones can fail while the cluster serves.',
    status.zones_may_fail,
  );
  addHosts(scrape, hosts);
}

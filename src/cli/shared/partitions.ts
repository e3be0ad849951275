/** Decides which partitions of a cluster a command covers. The name alone stands for all, and `NAME.N` for one. */
import type { DaemonClient } from '../../admin/operations.js';
import { refuse } from '../../base/errors.js';
import { ignoreCodes, ignoreReportedElsewhere } from '../../base/expected-errors.js';
import { partitionName } from '../../pool/config/partition-name.js';
import { findDefinition, isPoolName } from '../../pool/config/pool-definition.js';
import type { CommandContext } from './context.js';
import type { ClusterName } from './parameters.js';
import { askDaemon } from './with-pool.js';

/**
 * Matches the commands that act on the entire cluster. The name of a partition must not reach them as that of the
 * cluster.
 */
const NEEDS_CLUSTER = /^(init|destroy|import|cluster)\b/;

/**
 * Matches the commands that must also work while the node gives no answer: they report that themselves, or use this
 * machine's files.
 */
const WORKS_WITHOUT_NODE = /^(status|events|audit|alert|settings)\b/;

/**
 * Ignores that the pool is no cluster (EINVAL), or that the caller may not ask (EACCES). After any other failure, a
 * command for the whole cluster would run for partition 0 alone.
 */
export const ignoreNoCluster = ignoreCodes('EINVAL', 'EACCES');

/** What a command knows of the cluster to which its pool belongs. */
export interface Cluster {
  readonly cluster: string;
  readonly partitions: number;
  /** Set if the node gives no answer. */
  readonly isDown?: true;
}

/** Returns the cluster that the pool's definition on this machine names. */
async function definedCluster({ folders }: CommandContext, pool: string | undefined): Promise<string | undefined> {
  if (pool === undefined || !isPoolName(pool)) return undefined;
  const definition = await findDefinition(folders, pool).catch(ignoreReportedElsewhere);
  return definition?.cluster?.name;
}

/**
 * Returns undefined unless the pool is a partition. While the node is not running, the definitions on this machine tell
 * what they can.
 */
async function clusterOf(
  context: CommandContext,
  title: string,
  pool: string | undefined,
): Promise<Cluster | undefined> {
  const { remote } = context;
  const ignore = remote === undefined && WORKS_WITHOUT_NODE.test(title) ? ignoreReportedElsewhere : ignoreNoCluster;
  if (remote !== undefined) return remote(pool).request({ verb: 'cluster-partitions' }).catch(ignore);

  const cluster = await definedCluster(context, pool);
  if (cluster === undefined) return undefined;
  const answer = await askDaemon(context, cluster, { verb: 'cluster-partitions' }).catch(ignore);
  if (answer !== undefined) return answer;

  for (let partitions = 1; ; partitions++) {
    const clusterOfNext = await definedCluster(context, partitionName(cluster, partitions));
    if (clusterOfNext !== cluster) return { cluster, partitions, isDown: true };
  }
}

/** Returns the name of the pool if the text is `CLUSTER.0`. */
export async function firstPartition(
  context: CommandContext,
  title: string,
  text: unknown,
): Promise<string | undefined> {
  if (typeof text !== 'string' || NEEDS_CLUSTER.test(title)) return undefined;
  const name = /^(.+)\.0$/.exec(text)?.[1];
  if (name === undefined || !isPoolName(`${name}.0`)) return undefined;
  if (context.remote !== undefined) {
    const served = await clusterOf(context, title, undefined);
    return served?.cluster === name ? name : undefined;
  }

  // A pool may itself have a name that ends in ".0".
  const [own, base] = await Promise.all(
    [`${name}.0`, name].map((each) => findDefinition(context.folders, each).catch(ignoreReportedElsewhere)),
  );
  return own === undefined && base?.cluster?.name === name ? name : undefined;
}

/** The partitions that a command covers. */
export interface Reach {
  /** The cluster, if the command covers all its partitions. */
  readonly whole?: Cluster;
  /** What a definition says of its partitions. Without it, the daemon goes by the name of its pool. */
  readonly partitions?: 'all' | 'one';
}

/** @throws OperatingError EINVAL if the cluster has several partitions */
export function refuseSeveral(title: string, { cluster, partitions }: Cluster): void {
  if (partitions === 1) return;
  refuse(
    'EINVAL',
    `"ostraka ${title}" takes one partition`,
    `Give one of ${cluster}.0 to ${cluster}.${partitions - 1}.`,
  );
}

/**
 * Decides which partitions a command covers.
 * @param isPlainName false if the pool was named as `NAME.0`, or by the mount of that partition
 * @throws OperatingError EINVAL if the command cannot cover those that it names
 */
export async function resolveReach(
  context: CommandContext & { readonly title: string; readonly pool: string },
  meaning: Exclude<ClusterName, 'first'>,
  isPlainName: boolean,
): Promise<Reach> {
  const { title, pool } = context;
  const found = await clusterOf(context, title, pool);
  if (found?.cluster !== pool) return {};
  if (!isPlainName) return { partitions: 'one' };
  if (meaning === 'refused') refuseSeveral(title, found);
  return { whole: found, partitions: 'all' };
}

/** Returns a client whose requests for definitions name their partitions. */
export async function scopedClient(client: DaemonClient, partitions: 'all' | 'one'): Promise<DaemonClient> {
  const { operations } = await import('../../admin/operations.js');
  const isScoped = (verb: string): boolean => Object.hasOwn(operations.get(verb)?.request ?? {}, 'partitions');
  return {
    get path() {
      return client.path;
    },
    set path(path) {
      client.path = path;
    },
    request: (request) => client.request(isScoped(request.verb) ? { ...request, partitions } : request),
    close: () => client.close(),
  };
}

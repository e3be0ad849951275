/** The changes of the registry that an operator asks for. */
import { Buffer } from 'node:buffer';
import type { Random } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import type { KeyValueStore, KeyValueOperation } from '../api/key-value.js';
import { ALIVE_PREFIX, CONFIG_KEY, NODES_PREFIX, PREFERRED_PREFIX } from '../api/keys.js';
import type { PartitionLeadership } from '../api/leadership.js';
import {
  CONFIG_VERSION,
  configSchema,
  decodeRegistryRecord,
  encodeRegistryRecord,
  NODES_MAX,
  type ClusterConfig,
  type NodeRecord,
} from './records.js';
import { readRegistry, type ClusterRegistry } from './registry.js';

const SECRET_BYTES = 32;

const newSecret = (random: Random): string => Buffer.from(random.bytes(SECRET_BYTES)).toString('hex');

/** Returns the error for a cluster that etcd holds already. */
export function clusterExists(name: string): OperatingError {
  return new OperatingError('EEXIST', `etcd already holds a cluster named "${name}"`, {
    hint: `Add this machine to it with "ostraka cluster join ${name}", or choose another name.`,
  });
}

/** Publishes a cluster whose partitions exist. Nodes can join from then on. @throws OperatingError EEXIST */
export async function createConfig(
  kv: KeyValueStore,
  wanted: Pick<ClusterConfig, 'name' | 'partitions' | 'leaseSeconds' | 'encrypted' | 'nodesLostSeconds'>,
  random: Random,
): Promise<void> {
  const hasSeveral = (await kv.logEtcds?.all())?.some(({ partitions }) => partitions.length > 0) === true;
  const version = hasSeveral ? CONFIG_VERSION.severalEtcds : CONFIG_VERSION.oneEtcd;
  const config: ClusterConfig = { version, ...wanted, secret: newSecret(random) };
  const { succeeded } = await kv.transact(
    [{ key: CONFIG_KEY, createRevision: 0 }],
    [{ put: CONFIG_KEY, value: encodeRegistryRecord(config) }],
  );
  if (!succeeded) throw clusterExists(wanted.name);
}

/**
 * Changes fields of the configuration, together with other operations. It keeps what another command changes at the
 * same time.
 */
export async function changeConfig(
  transact: PartitionLeadership['transact'],
  fields: Partial<ClusterConfig>,
  operations: readonly KeyValueOperation[],
): Promise<void> {
  for (;;) {
    const stored = (await transact([{ get: CONFIG_KEY }])).values[0]?.[0];
    if (stored === undefined) throw new OperatingError('ENOENT', 'etcd no longer holds the cluster');
    const put = {
      put: CONFIG_KEY,
      value: encodeRegistryRecord({ ...decodeRegistryRecord(configSchema, stored), ...fields }),
    };
    if ((await transact([put, ...operations], [{ key: CONFIG_KEY, modRevision: stored.modRevision }])).succeeded) {
      return;
    }
  }
}

/**
 * Adds a node, or updates it. A machine may take the name of one that is not running, which then can no longer start.
 * @throws OperatingError EEXIST if a running node has the name, or another node the address; ENOSPC if the cluster is
 * full
 */
export async function registerNode(kv: KeyValueStore, name: string, record: NodeRecord): Promise<void> {
  const { nodes, config } = await readRegistry(kv);
  const [other] =
    [...nodes].find(([each, { host, port }]) => each !== name && host === record.host && port === record.port) ?? [];
  if (other !== undefined) {
    throw new OperatingError('EEXIST', `node "${other}" already advertises this address`, {
      hint: `If that machine is gone, take its place with --node ${other}. Otherwise give another address.`,
    });
  }
  if (!nodes.has(name) && nodes.size >= NODES_MAX) {
    throw new OperatingError('ENOSPC', `cluster "${config.name}" already has ${NODES_MAX} nodes, which is the limit`);
  }
  const isFree = nodes.get(name)?.id === record.id ? [] : [{ key: ALIVE_PREFIX + name, createRevision: 0 }];
  const { succeeded } = await kv.transact(isFree, [{ put: NODES_PREFIX + name, value: encodeRegistryRecord(record) }]);
  if (!succeeded) {
    throw new OperatingError('EEXIST', `a node named "${name}" is already running`, {
      hint: 'Choose another name with --node.',
    });
  }
}

/** Checks that a node has joined the cluster. @throws OperatingError ENOENT unless the cluster has this node */
export function checkNode({ nodes, config }: ClusterRegistry, name: string): void {
  if (!nodes.has(name)) {
    throw new OperatingError('ENOENT', `cluster "${config.name}" has no node "${name}"`, {
      hint: `"ostraka cluster status ${config.name}" lists the nodes.`,
    });
  }
}

/**
 * Removes a node, and replaces the secret that it knows. If the node is running, it hands its partitions over and
 * stops.
 */
export async function removeNode(
  kv: KeyValueStore,
  { preferred }: ClusterRegistry,
  name: string,
  random: Random,
): Promise<void> {
  const transact: PartitionLeadership['transact'] = (operations, conditions = []) =>
    kv.transact(conditions, operations);
  await changeConfig(transact, { secret: newSecret(random) }, [{ delete: NODES_PREFIX + name }]);
  for (const [partition, node] of preferred) {
    if (node === name) await preferNode(kv, partition, undefined);
  }
}

/** Makes a node the leader of a partition whenever it is able to lead. Undefined leaves the choice to the cluster. */
export async function preferNode(kv: KeyValueStore, partition: number, node: string | undefined): Promise<void> {
  const key = `${PREFERRED_PREFIX}${partition}`;
  const operation: KeyValueOperation =
    node === undefined ? { delete: key } : { put: key, value: encodeRegistryRecord({ node }) };
  await kv.transact([], [operation]);
}

/**
 * Tells which format features the nodes know. A node that lacks one can no longer follow or lead a partition that has
 * gained it.
 */
import { isDeepStrictEqual } from 'node:util';
import { refuse } from '../../base/errors.js';
import type { OptionalFeature } from '../../data/disk/identity/features.js';
import type { KeyValueStore } from '../api/key-value.js';
import { NODES_PREFIX } from '../api/keys.js';
import { decodeRegistryRecord, encodeRegistryRecord, nodeSchema } from './records.js';
import type { ClusterRegistry } from './registry.js';

/** After the loss of etcd, an operator is expected to join all nodes again within this time. */
const REJOIN_SECONDS = 24 * 3600;

/** Returns the nodes that lack a feature. A stopped node counts with the release that it last ran. */
export function nodesWithout({ nodes, alive }: ClusterRegistry, feature: OptionalFeature): string[] {
  return [...new Map<string, { features?: string[] | undefined }>([...nodes, ...alive])]
    .filter(([, { features = [] }]) => !features.includes(feature))
    .map(([name]) => name);
}

/**
 * Returns whether a partition may gain a feature that nobody has asked for. That also waits for the nodes that etcd has
 * forgotten.
 */
export function allNodesKnow(registry: ClusterRegistry, feature: OptionalFeature, nowSeconds: number): boolean {
  const { nodesLostSeconds = -Infinity } = registry.config;
  return Math.abs(nowSeconds - nodesLostSeconds) >= REJOIN_SECONDS && nodesWithout(registry, feature).length === 0;
}

/**
 * Checks that every node knows a format feature.
 * @throws OperatingError EBUSY, naming the nodes that lack the feature
 */
export function checkNodesKnow(registry: ClusterRegistry, feature: OptionalFeature): void {
  const names = nodesWithout(registry, feature).map((name) => (registry.alive.has(name) ? name : `${name} (stopped)`));
  if (names.length > 0) {
    refuse(
      'EBUSY',
      `these nodes have an earlier release, which cannot use the feature "${feature}": ${names.join(', ')}`,
      `Upgrade and start them, or remove them with "ostraka cluster leave ${registry.config.name} --node NAME".`,
    );
  }
}

/** Copies the features that this node announces to its lasting record, where they count while it is stopped. */
export async function rememberFeatures(
  kv: KeyValueStore,
  { nodes, alive }: ClusterRegistry,
  self: string,
): Promise<void> {
  const known = nodes.get(self);
  const features = alive.get(self)?.features;
  if (known === undefined || features === undefined || isDeepStrictEqual(known.features, features)) return;
  const key = NODES_PREFIX + self;
  const stored = (await kv.transact([], [{ get: key }])).values[0]?.[0];
  if (stored === undefined || !isDeepStrictEqual(decodeRegistryRecord(nodeSchema, stored), known)) return;
  await kv.transact(
    [{ key, modRevision: stored.modRevision }],
    [{ put: key, value: encodeRegistryRecord({ ...known, features }) }],
  );
}

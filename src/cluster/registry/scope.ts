/**
 * What the name of a cluster stands for in a command: all of its partitions, or partition 0 alone, as in the first
 * releases.
 */
import { Buffer } from 'node:buffer';
import { SETTINGS_PREFIX } from '../api/keys.js';
import type { ClusterRegistry } from './registry.js';
import type { ClusterNameScope } from '../../pool/config/cluster-settings.js';

const NAME = 'scope';

export function readClusterScope({ settings }: Pick<ClusterRegistry, 'settings'>): ClusterNameScope {
  return Buffer.from(settings.get(NAME)?.value ?? []).toString() === 'all' ? 'all' : 'one';
}

/** Returns the operation that stores the scope in etcd. */
export const putScope = (scope: ClusterNameScope): { put: string; value: Buffer } => ({
  put: SETTINGS_PREFIX + NAME,
  value: Buffer.from(scope),
});

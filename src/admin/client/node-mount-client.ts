/** Reaches the process that serves a partition's mount on this node (node/node-mount.ts). */
import { systemClock } from '../../base/async/clock.js';
import { OperatingError, orElse } from '../../base/errors.js';
import { partitionName } from '../../pool/config/partition-name.js';
import { serviceSocket } from '../../pool/config/cluster-settings.js';
import type { Folders } from '../../pool/config/folders.js';
import { definedPools } from '../../pool/config/pool-definition.js';
import { ControlClient } from '../socket/control-client.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** A mount's process that is stopped must not make the status of its partition hang. */
const STATUS_MS = 5000;
const WRITE_BACK_MS = 300_000;

export const mountSocket = (folders: Folders, pool: string): string => serviceSocket(folders, pool, 'mount');

/** Resolves with undefined if the partition is not mounted. */
export function reachNodeMount(folders: Folders, pool: string): Promise<ControlClient | undefined> {
  return ControlClient.connect(mountSocket(folders, pool));
}

/** Returns where a partition is mounted on this node, or null. */
export async function nodeMountpoint(folders: Folders, pool: string): Promise<string | null> {
  const client = await reachNodeMount(folders, pool);
  return client === undefined ? null : askMountpoint(client, 'status').catch(orElse(null));
}

/**
 * Saves the writes of this machine's mounts that show a partition. Resolves with false if there is no such mount.
 * @throws OperatingError if writes were lost since the last call
 */
export async function saveNodeMounts(folders: Folders, cluster: string, partition: number): Promise<boolean> {
  let isMounted = false;
  // The mount of the whole cluster has the socket of partition 0.
  for (const mounted of new Set([partition, 0])) {
    const client = await reachNodeMount(folders, partitionName(cluster, mounted));
    if (client === undefined) continue;
    isMounted = true;
    await askMountpoint(client, 'writers');
  }
  return isMounted;
}

/** Closes the client afterwards. */
async function askMountpoint(client: ControlClient, verb: 'status' | 'writers'): Promise<string | null> {
  const cancelTimeout = systemClock.after(verb === 'status' ? STATUS_MS : WRITE_BACK_MS, () => client.close());
  try {
    const answer = await client.request({ verb });
    return answer.mountpoint ?? null;
  } finally {
    cancelTimeout();
    client.close();
  }
}

/**
 * Checks that no partition of a cluster is mounted on this node.
 * @throws OperatingError EBUSY if a partition of the cluster is mounted on this node
 */
export async function refuseNodeMounts(folders: Folders, cluster: string): Promise<void> {
  const defined = await definedPools(folders);
  for (let partition = 0; defined.includes(partitionName(cluster, partition)); partition++) {
    const pool = partitionName(cluster, partition);
    const client = await reachNodeMount(folders, pool);
    if (client === undefined) continue;
    const mountpoint = await askMountpoint(client, 'status').catch(ignoreAsUnknown);
    if (mountpoint === null) continue;
    const where = mountpoint === undefined ? 'by a process that does not answer' : `at ${mountpoint}`;
    throw new OperatingError('EBUSY', `pool "${pool}" is mounted ${where}`, {
      hint: `Run "ostraka unmount ${pool}" first.`,
    });
  }
}

/** Reads the superblock that a cluster keeps in etcd. Its key slots are the ones in force, whatever the stores hold. */
import { autoClose } from '../../base/auto-close.js';
import { OperatingError } from '../../base/errors.js';
import { awaitEtcd, connectEtcd } from '../../cluster/etcd/connect.js';
import { WitnessClient } from '../../cluster/etcd/witness-client.js';
import { withDirectory } from '../../data/disk/identity/disk-opener.js';
import { readSuperblock } from '../../data/disk/identity/superblock-file.js';
import type { Superblock } from '../../data/disk/identity/superblock.js';
import { objectOpener } from '../../data/disk/object/object-opener.js';
import type { ClusterSettings } from '../../pool/config/cluster-settings.js';
import { findServiceManager } from '../../pool/process/service-manager.js';

const START_EXTENSION_MS = 60_000;

/**
 * Reads the superblock of a cluster from etcd. A service waits for etcd, which may start later than this machine.
 * @throws OperatingError EINVAL for a partition other than 0
 */
export async function readClusterSuperblock({ name, partition, etcd }: ClusterSettings): Promise<Superblock> {
  if (partition !== 0) {
    throw new OperatingError('EINVAL', 'the keys of a cluster unlock all of its partitions', {
      hint: `Give the cluster's name, ${name}.`,
    });
  }
  const manager = findServiceManager(process.env, process.pid);
  using kv = autoClose(await connectEtcd(etcd, name));
  const witness = new WitnessClient(kv, name, partition);
  const opener = objectOpener(() => Promise.resolve(witness));
  const waiting = manager && ((status: string) => manager.starting(status, START_EXTENSION_MS));
  return await awaitEtcd(() => withDirectory(opener, witness.address, readSuperblock), waiting);
}

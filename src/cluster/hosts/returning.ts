/** Makes a reinstalled machine the host whose disks it has. */
import { importPool } from '../../admin/offline/import-pool.js';
import type { DaemonClient } from '../../admin/operations.js';
import { systemClock } from '../../base/async/clock.js';
import { isUuid, type Uuid } from '../../base/data/ids.js';
import { refuse } from '../../base/errors.js';
import { withDirectory } from '../../data/disk/identity/disk-opener.js';
import { findPools } from '../../data/disk/identity/find-pools.js';
import { isMarked } from '../../data/disk/identity/unfinished.js';
import { placeOpener } from '../../data/disk/places.js';
import { storePool } from '../../pool/config/partition-name.js';
import { dataPlaces } from '../../pool/config/pool-definition.js';
import { type HostList, type HostRecord, presentHosts } from '../registry/hosts.js';
import { readPartition } from '../node/partition/read-partition.js';
import { isHostStore } from '../registry/host-stores.js';
import { findRegistry } from '../registry/registry.js';
import { ensureCertificate } from './machine/certificates.js';
import type { HostConnection } from './machine/connection.js';
import { checkMayJoin } from './etcd/releases.js';
import { type Host, writeHost } from './machine/host.js';
import { planMoves, writeMoves } from './moves.js';
import { configureStore, keysOfHosts, ownersOfShards } from './machine/pools.js';
import { checkDead } from './removal.js';

interface Naming extends Pick<HostRecord, 'name' | 'zone'> {
  readonly isNamed: boolean;
}

/** Whether the cluster was created with `--recover`, and `ostraka recover` is still to come. */
export async function awaitsRecovery({ kv }: HostConnection, list: HostList): Promise<boolean> {
  return list.plan.recovers === true && (await findRegistry(kv)) === undefined;
}

/** Throws the error for disks that hold no data of the cluster. */
export function refuseWithoutData(cluster: string): never {
  refuse(
    'ENOENT',
    `these disks hold no data of a cluster named "${cluster}"`,
    'Mount the disks of one of its hosts. A host with empty disks can join after the recovery.',
  );
}

/** Returns the given disks that belong to the finished store of a host. */
export async function disksOfStore(cluster: string, disks: readonly string[]): Promise<string[]> {
  const { pools } = await findPools(placeOpener(), disks);
  const stores = pools.filter(({ membership }) => membership.poolName === storePool(cluster));
  const found = stores.flatMap((store) => [...store.found.values()]);
  const marked = await Promise.all(found.map((disk) => withDirectory(placeOpener(), disk, isMarked)));
  return marked.every(Boolean) ? [] : found;
}

/** Imports the pool of a host's store from its disks. Each of `disks` must be among `oldDisks`. */
export async function importStore(
  { folders, cluster }: Host,
  disks: readonly string[],
  oldDisks: readonly string[],
): Promise<void> {
  const other = disks.find((disk) => !oldDisks.includes(disk));
  if (other !== undefined) {
    refuse(
      'EINVAL',
      `${other} is no disk of the store that the other disks hold`,
      `Mount that disk. If it is new, leave it out, and add it later with "ostraka disk".`,
    );
  }
  await importPool({ folders, name: storePool(cluster), directories: disks });
}

/** A witness was on the system disk. The pool creates a new one in its place. */
async function removeLostWitnesses(store: DaemonClient): Promise<void> {
  const { disks } = await store.request({ verb: 'status' });
  for (const { role, present, number } of disks) {
    if (role !== 'witness' || present) continue;
    await store.request({ verb: 'disk-remove', disk: String(number), force: false });
  }
}

/** The store's access keys may have other secrets than the list, from which the supervisor creates them again. */
async function takeStore(host: Host, store: DaemonClient): Promise<Host> {
  // Without the keys, only the settings tell a repeated command the id.
  await writeHost(host);
  for (const { access_key: id } of await keysOfHosts(store)) await store.request({ verb: 'key-delete', id });
  await removeLostWitnesses(store);
  await configureStore(host);
  const resumed = { ...host, isReturning: false };
  await writeHost(resumed);
  await ensureCertificate(resumed, systemClock.now().seconds * 1000);
  return resumed;
}

/** Returns the id of the host whose shards a store has, without a list of hosts. */
async function formerId(host: Host, store: DaemonClient): Promise<Uuid | undefined> {
  const keys = await keysOfHosts(store);
  const known = keys.flatMap(({ access_key: id }) => (isUuid(id) ? { id } : []));
  const [owner] = await ownersOfShards(store, [host, ...known]);
  return owner?.id;
}

/** Whether a cluster that has lost its list may need this host's store. Before the recovery, nothing rules that out. */
async function isAwaited({ kv, host }: HostConnection, id: string): Promise<boolean> {
  if ((await findRegistry(kv)) === undefined) return true;
  const { membership } = await readPartition(kv, host.cluster, 0);
  return dataPlaces(membership.members).some((address) => isHostStore(address, id));
}

/** Does the work of `resumeIdentity` for the first host of a cluster that has lost all its system disks. */
export async function resumeFounder(host: Host, store: DaemonClient): Promise<Host> {
  const id = (await formerId(host, store)) ?? refuseWithoutData(host.cluster);
  return takeStore({ ...host, id }, store);
}

/**
 * Gives a machine that has the disks of a host the identity of that host, so that the partitions use its store again.
 * @param store a connection to that store
 */
export async function resumeIdentity(connection: HostConnection, store: DaemonClient, wanted: Naming): Promise<Host> {
  const { host, kv } = connection;
  const { list } = await connection.hosts();
  const owners = await ownersOfShards(store, presentHosts(list));
  const old = owners.at(-1);
  if (old === undefined) {
    const id = list.plan.recovers === true ? await formerId(host, store) : undefined;
    if (id !== undefined && (await isAwaited(connection, id))) {
      if (wanted.zone !== undefined) {
        refuse('EINVAL', 'a host of a recovered cluster gets its former zone back', 'Leave out --zone.');
      }
      return takeStore({ ...host, id }, store);
    }
    const pool = storePool(host.cluster);
    refuse(
      'EEXIST',
      `pool "${pool}" on these disks holds no data of a present host`,
      `It may belong to another cluster of this name. If it is left from a host that was removed, run "ostraka destroy ${pool}", and repeat the command.`,
    );
  }
  if ((wanted.isNamed && wanted.name !== old.name) || (wanted.zone !== undefined && wanted.zone !== old.zone)) {
    refuse(
      'EINVAL',
      `these are the disks of host "${old.name}", which keeps its name and its zone`,
      'Leave out --node and --zone.',
    );
  }
  await connection.until(() => checkMayJoin(kv));
  await connection.until(() => checkDead(connection, old));
  const resumed = { ...host, id: old.id, name: old.name, secret: old.secret, zone: old.zone };
  await writeMoves(resumed, await planMoves(resumed, list, new Map([[old, host]])));
  return takeStore(resumed, store);
}

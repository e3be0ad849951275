/**
 * What `cluster create` and `cluster join` do on this machine before the cluster learns of it: its settings, its
 * certificate and its store. Every step can be repeated.
 */
import { Buffer } from 'node:buffer';
import { once } from 'node:events';
import { readFile, rm } from 'node:fs/promises';
import { createServer, type Server } from 'node:net';
import { dirname } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { requestStatus } from '../../admin/client/pool-status.js';
import { importPool } from '../../admin/offline/import-pool.js';
import type { Client } from '../../admin/operations.js';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { newUuid } from '../../base/data/ids.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import { ignoreAbsent } from '../../base/expected-errors.js';
import { type Folders, hostFiles } from '../../base/user-folders.js';
import type { Code } from '../../base/values/code.js';
import { withDirectory } from '../../data/disk/identity/disk-opener.js';
import { findPools } from '../../data/disk/identity/find-pools.js';
import { isMarked } from '../../data/disk/identity/unfinished.js';
import { placeOpener } from '../../data/disk/places.js';
import { ensureFolder } from '../../pool/config/folders.js';
import { storePool } from '../../pool/config/partition-name.js';
import { checkPoolName, dataPlaces, findDefinition, nameTaken } from '../../pool/config/pool-definition.js';
import { formatListen, type Listening } from '../../pool/config/s3-settings.js';
import { createPool } from '../../pool/offline/create-pool.js';
import { type HostList, type HostRecord, presentHosts } from '../registry/hosts.js';
import { type Invitation, requestAdmission } from './machine/admission.js';
import { ensureAuthority, ensureCertificate, revokeHosts } from './machine/certificates.js';
import type { Connection } from './machine/connection.js';
import { checkMayJoin, installedRelease } from './etcd/releases.js';
import {
  etcdFolder,
  findHost,
  type Host,
  isSamePlace,
  knownHosts,
  type Place,
  portOf,
  refuseRemoved,
  SERVICES,
  updateFile,
  urlOf,
  writeHost,
} from './machine/host.js';
import { bindAddressOf, checkNodesFollowMoves, planMoves, writeMoves } from './moves.js';
import { configureStore, ownersOfShards } from './machine/pools.js';
import { findProcess } from './machine/processes.js';
import { checkDead } from './removal.js';

export interface WantedHost extends Place {
  readonly cluster: string;
  readonly name: string;
  /** The operator has given the name, which otherwise follows from the address. */
  readonly isNamed: boolean;
  readonly zone: string | undefined;
  readonly s3: Listening;
  readonly disks: readonly string[];
  readonly diskCode: Code | undefined;
  readonly plan?: HostList['plan'];
}

export type Store = Pick<HostRecord, 'code' | 'disks'> & { readonly warnings: readonly string[] };

const nowMs = (): number => systemClock.now().seconds * 1000;

/** Returns this machine's settings, which are new unless an earlier attempt has got far enough to store them. */
async function resolveHost(folders: Folders, wanted: WantedHost): Promise<Host> {
  const { cluster, name, host, port, s3, plan, zone } = wanted;
  for (const pool of [cluster, storePool(cluster)]) checkPoolName(pool);
  await installedRelease();

  const earlier = await findHost(folders, cluster);
  if (earlier === undefined) {
    if ((await findDefinition(folders, cluster)) !== undefined) throw nameTaken(cluster);
    const store = storePool(cluster);
    const hasStore = (await findDefinition(folders, store)) !== undefined;
    if (hasStore && plan !== undefined) {
      refuse(
        'EEXIST',
        `a pool named "${store}" already exists`,
        `If it is left from a host that was removed, run: ostraka destroy ${store}`,
      );
    }
    return {
      id: newUuid(systemRandom),
      secret: Buffer.from(systemRandom.bytes(20)).toString('hex'),
      cluster,
      name,
      host,
      port,
      s3,
      plan,
      zone,
      isReturning: hasStore,
      bind: await bindAddressOf(host),
      folders,
      files: hostFiles(folders, cluster),
    };
  }

  const known = await knownHosts(earlier);
  refuseRemoved(earlier, known);
  const record = known?.hosts.find(({ id }) => id === earlier.id);
  const hasOtherName = wanted.isNamed && earlier.name !== name;
  const hasOtherPlan = plan !== undefined && !isDeepStrictEqual(earlier.plan, plan);
  const hasOtherZone = zone !== undefined && record !== undefined && record.zone !== zone;
  if (hasOtherName || hasOtherPlan || hasOtherZone || !isSamePlace(earlier, wanted)) {
    refuse(
      'EEXIST',
      `this machine was set up with other options, as host "${earlier.name}" ` +
        `of cluster "${cluster}" at ${formatListen(earlier)}`,
      `Repeat that command, or forget the cluster with: ostraka cluster leave ${cluster} --force`,
    );
  }
  return { ...earlier, s3, zone };
}

const LISTEN_FAILURES: Readonly<Record<string, string>> = {
  EADDRINUSE: 'the port is in use',
  EADDRNOTAVAIL: 'this machine has no such address',
};

/** Holds the host's ports while `work` runs, which shows that they are free, and lets another host try them. */
export async function withPorts<T>(host: Host, work: () => Promise<T>): Promise<T> {
  const servicePlaces = SERVICES.map((service) => ({ host: host.bind, port: portOf(host, service) }));
  const places = [...servicePlaces, host.s3];
  const servers: Server[] = [];
  try {
    for (const place of places) {
      const server = createServer((socket) => socket.destroy());
      await once(server.listen(place.port, place.host), 'listening').catch((thrown: unknown) => {
        const { code } = asOperatingError(thrown);
        const why = LISTEN_FAILURES[code] ?? code;
        const option = place === host.s3 ? '--listen' : '--advertise';
        refuse('EINVAL', `cannot listen on ${formatListen(place)}: ${why}`, `Choose another with ${option}.`);
      });
      servers.push(server);
    }
    return await work();
  } finally {
    await Promise.all(servers.map((server) => once(server.close(), 'close')));
  }
}

async function ensureStore(host: Host, { disks, diskCode: code }: WantedHost): Promise<Store> {
  const { folders } = host;
  const name = storePool(host.cluster);
  const present = await findDefinition(folders, name);
  const { definition, warnings } =
    present === undefined
      ? await createPool({ folders, name, disks, code, witnesses: [], zones: [] })
      : { definition: present, warnings: [] };

  const places = dataPlaces(definition.members);
  if (present !== undefined && disks.some((disk) => !places.includes(disk))) {
    refuse(
      'EEXIST',
      `this host's store has the disks ${places.join(', ')}`,
      `Give those. "ostraka disk" changes the disks of pool "${name}".`,
    );
  }

  // A pool that only has the name of a store keeps its settings.
  if (host.isReturning !== true) await configureStore(host);
  return { code: definition.code, disks: places, warnings };
}

/** Writes the files and creates the store of the first host. */
export async function prepareFounder(folders: Folders, wanted: WantedHost): Promise<{ host: Host; store: Store }> {
  const host = await resolveHost(folders, wanted);
  const isNew = (await knownHosts(host)) === undefined && (await findProcess(host, 'host')) === undefined;
  if (isNew && (await findProcess(host, 'etcd')) === undefined) await withPorts(host, () => Promise.resolve());

  await ensureFolder(host.files.folder, true);
  await writeHost(host);
  if (isNew) {
    await ensureAuthority(host, nowMs());
    await ensureCertificate(host, nowMs());
    await revokeHosts(host, [], nowMs());
    await updateFile(host.files.members, `${urlOf(host, 'etcd')}\n`);
  }
  return { host, store: await ensureStore(host, wanted) };
}

/** @throws OperatingError EEXIST */
export async function checkSameCluster({ files, cluster }: Host, invitation: Invitation): Promise<void> {
  const authority = await readFile(files.authority, 'utf8').catch(ignoreAbsent);
  if (authority !== undefined && authority !== invitation.authority) {
    refuse(
      'EEXIST',
      `this machine belongs to another cluster named "${cluster}"`,
      `Forget it with: ostraka cluster leave ${cluster} --force`,
    );
  }
}

/**
 * Gets a machine admitted, and writes its files and its store. A host that is in the list already needs no valid
 * invitation.
 * @param checkNewcomer runs before a new store is created, which would hide the disks that are not mounted yet
 */
export async function prepareJoiner(
  folders: Folders,
  wanted: WantedHost,
  invitation: Invitation,
  checkNewcomer: (host: Host) => Promise<void>,
): Promise<{ host: Host; store: Store }> {
  const resolved = await resolveHost(folders, wanted);
  const { files, cluster } = resolved;
  const hasStore = (await findDefinition(folders, storePool(cluster))) !== undefined;
  const oldDisks = hasStore ? [] : await disksOfStore(wanted);
  const host = { ...resolved, isReturning: hasStore ? resolved.isReturning : oldDisks.length > 0 };
  if ((await knownHosts(host)) === undefined) {
    const { authorityKey, members } = await withPorts(host, () => requestAdmission(invitation, host));
    await ensureFolder(files.folder, true);
    await updateFile(files.authority, invitation.authority);
    await updateFile(files.authorityKey, authorityKey);
    await updateFile(files.members, members);
    // The settings come last, because they say that the other files are there.
    await writeHost(host);
    await ensureCertificate(host, nowMs());
    await revokeHosts(host, [], nowMs());
  } else {
    await writeHost(host);
  }
  if (oldDisks.length > 0) await importStore(host, wanted, oldDisks);
  else if (!hasStore && (await knownHosts(host)) === undefined) await checkNewcomer(host);
  return { host, store: await ensureStore(host, wanted) };
}

/** Returns the given disks that belong to the finished store of a host. */
async function disksOfStore({ cluster, disks }: WantedHost): Promise<string[]> {
  const { pools } = await findPools(placeOpener(), disks);
  const stores = pools.filter(({ membership }) => membership.poolName === storePool(cluster));
  const found = stores.flatMap((store) => [...store.found.values()]);
  const marked = await Promise.all(found.map((disk) => withDirectory(placeOpener(), disk, isMarked)));
  return marked.every(Boolean) ? [] : found;
}

async function importStore(
  { folders, cluster }: Host,
  { disks }: WantedHost,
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
async function removeLostWitnesses(store: Client): Promise<void> {
  const { disks } = await requestStatus(store);
  for (const { role, present, number } of disks) {
    if (role !== 'witness' || present) continue;
    await store.request({ verb: 'disk-remove', disk: String(number), force: false });
  }
}

/**
 * Gives a machine that has the disks of a host the identity of that host, so that the partitions use its store again.
 * @param store a connection to that store
 */
export async function resumeIdentity(connection: Connection, store: Client, wanted: WantedHost): Promise<Host> {
  const { host, kv } = connection;
  const { list } = await connection.hosts();
  const owners = await ownersOfShards(store, presentHosts(list));
  const old = owners.at(-1);
  if (old === undefined) {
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
  if (!isSamePlace(old, host)) await checkNodesFollowMoves(kv, old.name);
  const resumed = { ...host, id: old.id, name: old.name, secret: old.secret, zone: old.zone, isReturning: false };
  await writeMoves(resumed, await planMoves(resumed, list, new Map([[old, host]])));
  await removeLostWitnesses(store);
  await configureStore(resumed);
  await writeHost(resumed);
  await ensureCertificate(resumed, nowMs());
  return resumed;
}

/** Removes what makes this machine a host, whose services have stopped. The store's pool stays. */
export async function forgetHost(host: Host): Promise<void> {
  await rm(dirname(etcdFolder(host)), { recursive: true, force: true });
  await rm(host.files.settings);
  await rm(host.files.folder, { recursive: true, force: true });
}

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
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { newUuid } from '../../base/data/ids.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import { ignoreAbsent } from '../../base/expected-errors.js';
import { type Folders, hostFiles } from '../../base/user-folders.js';
import type { Code } from '../../base/values/code.js';
import { ensureFolder } from '../../pool/config/folders.js';
import { storePool } from '../../pool/config/partition-name.js';
import { checkPoolName, dataPlaces, findDefinition, nameTaken } from '../../pool/config/pool-definition.js';
import { formatListen, type Listening } from '../../pool/config/s3-settings.js';
import { createPool } from '../../pool/offline/create-pool.js';
import type { HostList, HostRecord } from '../registry/hosts.js';
import { type Invitation, requestAdmission } from './machine/admission.js';
import { ensureAuthority, ensureCertificate, revokeHosts } from './machine/certificates.js';
import { installedRelease } from './etcd/releases.js';
import {
  etcdFolder,
  findHost,
  type Host,
  isSameAddress,
  knownHosts,
  type HostAddress,
  servicePort,
  refuseRemoved,
  SERVICES,
  updateFile,
  serviceUrl,
  writeHost,
} from './machine/host.js';
import { chooseBindAddress } from './moves.js';
import { configureStore } from './machine/pools.js';
import { findProcess } from './machine/processes.js';
import { disksOfStore, importStore, refuseWithoutData } from './returning.js';

/** The host that the options of `cluster create` or `cluster join` describe. */
export interface WantedHost extends HostAddress {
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

/** The code and the disks of a host's store, with the warnings from preparing it. */
export type PreparedStore = Pick<HostRecord, 'code' | 'disks'> & { readonly warnings: readonly string[] };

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
    if (hasStore && plan !== undefined && plan.recovers !== true) {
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
      bind: await chooseBindAddress(host),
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
  if (hasOtherName || hasOtherPlan || hasOtherZone || !isSameAddress(earlier, wanted)) {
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
  const servicePlaces = SERVICES.map((service) => ({ host: host.bind, port: servicePort(host, service) }));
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

async function ensureStore(host: Host, { disks, diskCode: code }: WantedHost): Promise<PreparedStore> {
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

/** Returns this machine's settings, and the disks of a store that it has yet to import. */
async function inspectMachine(
  folders: Folders,
  wanted: WantedHost,
): Promise<{ host: Host; hasStore: boolean; oldDisks: string[] }> {
  const resolved = await resolveHost(folders, wanted);
  const hasStore = (await findDefinition(folders, storePool(wanted.cluster))) !== undefined;
  const oldDisks = hasStore ? [] : await disksOfStore(wanted.cluster, wanted.disks);
  const host = { ...resolved, isReturning: hasStore ? resolved.isReturning : oldDisks.length > 0 };
  return { host, hasStore, oldDisks };
}

/** Writes the files of the first host, and creates its store or imports that of a lost cluster. */
export async function prepareFounder(
  folders: Folders,
  wanted: WantedHost,
): Promise<{ host: Host; store: PreparedStore }> {
  const { host, hasStore, oldDisks } = await inspectMachine(folders, wanted);
  const recovers = wanted.plan?.recovers === true;
  if (!recovers && oldDisks.length > 0) {
    refuse(
      'EEXIST',
      `these disks hold data of a cluster named "${host.cluster}"`,
      'If any host has kept its system disk, run "ostraka cluster join". Otherwise add --recover.',
    );
  }
  if (recovers && !hasStore && oldDisks.length === 0) refuseWithoutData(host.cluster);
  const isNew = (await knownHosts(host)) === undefined && (await findProcess(host, 'host')) === undefined;
  if (isNew && (await findProcess(host, 'etcd')) === undefined) await withPorts(host, () => Promise.resolve());

  if (oldDisks.length > 0) await importStore(host, wanted.disks, oldDisks);
  await ensureFolder(host.files.folder, true);
  await writeHost(host);
  if (isNew) {
    await ensureAuthority(host, nowMs());
    await ensureCertificate(host, nowMs());
    await revokeHosts(host, [], nowMs());
    await updateFile(host.files.members, `${serviceUrl(host, 'etcd')}\n`);
  }
  return { host, store: await ensureStore(host, wanted) };
}

/** Refuses an invitation if this machine belongs to another cluster of the same name. @throws OperatingError EEXIST */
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
): Promise<{ host: Host; store: PreparedStore }> {
  const { host, hasStore, oldDisks } = await inspectMachine(folders, wanted);
  const { files } = host;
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
  if (oldDisks.length > 0) await importStore(host, wanted.disks, oldDisks);
  else if (!hasStore && (await knownHosts(host)) === undefined) await checkNewcomer(host);
  return { host, store: await ensureStore(host, wanted) };
}

/** Removes what makes this machine a host, whose services have stopped. The store's pool stays. */
export async function forgetHost(host: Host): Promise<void> {
  await rm(dirname(etcdFolder(host)), { recursive: true, force: true });
  await rm(host.files.settings);
  await rm(host.files.folder, { recursive: true, force: true });
}

/**
 * What `cluster create` and `cluster join` with an invitation do. Every step first looks whether it has been done, so a
 * command can be repeated. Whatever may refuse a machine comes before the cluster learns of it.
 */
import { Buffer } from 'node:buffer';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { readFile, rm } from 'node:fs/promises';
import { createServer, isIP, type Server } from 'node:net';
import { dirname } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { newUuid } from '../../base/data/ids.js';
import { asOperatingError, ignoreFailure, refuse } from '../../base/errors.js';
import { ignoreAbsent } from '../../base/expected-errors.js';
import { DAY_MS } from '../../base/limits.js';
import { tryPort } from '../../base/net/ports.js';
import { hostFiles } from '../../base/user-folders.js';
import { parseCode, type Code } from '../../base/values/code.js';
import { HOSTS_KEY } from '../api/keys.js';
import { activeHosts, presentHosts, type HostList, type HostRecord, type Hosts } from '../registry/hosts.js';
import { encodeRecord } from '../registry/records.js';
import { findRegistry } from '../registry/registry.js';
import { putScope } from '../registry/scope.js';
import { ensureFolder, type Folders } from '../../pool/config/folders.js';
import {
  changeDefinition,
  checkPoolName,
  dataPlaces,
  findDefinition,
  nameTaken,
} from '../../pool/config/pool-definition.js';
import { DEFAULT_REGION, formatListen, type Listening } from '../../pool/config/s3-settings.js';
import { NO_SUPERBLOCK } from '../../data/disk/identity/superblock-file.js';
import { createCluster } from '../node/membership.js';
import { createPool } from '../../pool/offline/create-pool.js';
import { checkPorts, requestAdmission, type Invitation } from './admission.js';
import { ensureAuthority, ensureCertificate, revokeHosts } from './certificates.js';
import type { Connection, Waiting } from './connection.js';
import { ensureEtcd, findEtcd, hasEtcdData, memberOf } from './etcd-member.js';
import {
  etcdFolder,
  findHost,
  isSamePlace,
  knownHosts,
  portOf,
  refuseRemoved,
  rememberHosts,
  SERVICES,
  storeAddress,
  storePool,
  updateFile,
  urlOf,
  writeHost,
  type Host,
  type Place,
} from './host.js';
import { PORT_MS, SCRUB_DAYS } from './limits.js';
import { askPool } from './pools.js';
import { findProcess } from './processes.js';
import { awaitRedundancy, awaitServices, partitionStates, waitingFor } from './readiness.js';
import { finishRemoval, hostNamed, releaseDead } from './removal.js';
import { SUBCODES } from '../../base/subcodes.js';
import { storeIn, storesIn } from '../registry/host-stores.js';

export interface WantedHost extends Place {
  readonly cluster: string;
  readonly name: string;
  readonly s3: Listening;
  readonly disks: readonly string[];
  readonly diskCode: Code | undefined;
  readonly plan?: HostList['plan'];
}

type Store = Pick<HostRecord, 'code' | 'disks'> & { readonly warnings: readonly string[] };

const nowMs = (): number => systemClock.now().seconds * 1000;

/** Debian resolves a machine's own name to a loopback address, so a host with a name listens on all addresses. */
async function bindAddressOf(host: string): Promise<string> {
  if (isIP(host) !== 0) return host;
  const found = await lookup(host, { all: true }).catch(ignoreFailure);
  if (found === undefined) {
    refuse(
      'EINVAL',
      `the name ${host} is unknown to this machine`,
      'Give --advertise a name or address that all hosts reach.',
    );
  }
  return found.some(({ family }) => family === 6) ? '::' : '0.0.0.0';
}

/** Returns this machine's settings, which are new unless an earlier attempt has got far enough to store them. */
async function resolveHost(folders: Folders, wanted: WantedHost): Promise<Host> {
  const { cluster, name, host, port, s3, plan } = wanted;
  for (const pool of [cluster, storePool(cluster)]) checkPoolName(pool);
  await findEtcd();

  const earlier = await findHost(folders, cluster);
  if (earlier === undefined) {
    if ((await findDefinition(folders, cluster)) !== undefined) throw nameTaken(cluster);
    const store = storePool(cluster);
    if ((await findDefinition(folders, store)) !== undefined) {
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
      bind: await bindAddressOf(host),
      folders,
      files: hostFiles(folders, cluster),
    };
  }

  refuseRemoved(earlier, await knownHosts(earlier));
  if (earlier.name !== name || !isSamePlace(earlier, wanted) || !isDeepStrictEqual(earlier.plan, plan)) {
    refuse(
      'EEXIST',
      `this machine was set up with other options, as host "${earlier.name}" ` +
        `of cluster "${cluster}" at ${formatListen(earlier)}`,
      `Repeat that command, or forget the cluster with: ostraka cluster leave ${cluster} --force`,
    );
  }
  return { ...earlier, s3 };
}

const LISTEN_FAILURES: Readonly<Record<string, string>> = {
  EADDRINUSE: 'the port is in use',
  EADDRNOTAVAIL: 'this machine has no such address',
};

/** Holds the host's ports while `work` runs, which shows that they are free, and lets another host try them. */
async function withPorts<T>(host: Host, work: () => Promise<T>): Promise<T> {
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
  const { folders, files } = host;
  const name = storePool(host.cluster);
  const present = await findDefinition(folders, name);
  const { definition, warnings } =
    present === undefined
      ? await createPool({ folders, name, disks, code, witnesses: [], zones: [] })
      : { definition: present, warnings: [] };

  const places = dataPlaces(definition.members);
  if (present !== undefined && !isDeepStrictEqual(places.toSorted(), disks.toSorted())) {
    refuse(
      'EEXIST',
      `this host's store has the disks ${places.join(', ')}`,
      `Give those. "ostraka disk" changes the disks of pool "${name}".`,
    );
  }

  const listening = { host: host.bind, port: portOf(host, 'store'), tls: { cert: files.cert, key: files.key } };
  if (definition.s3 === undefined) {
    await changeDefinition(folders, name, (before) => ({
      ...before,
      s3: { ...listening, region: DEFAULT_REGION, signatureV2: false },
      settings: { ...before.settings, scrubIntervalMs: SCRUB_DAYS * DAY_MS },
    }));
  }
  return { code: definition.code, disks: places, warnings };
}

function recordOf({ id, name, host, port, secret }: Host, { code, disks }: Store): HostRecord {
  return { id, name, host, port, secret, code, disks, state: 'active' };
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

function putFirstList(connection: Connection, list: HostList): Promise<void> {
  const puts = [{ put: HOSTS_KEY, value: encodeRecord(list) }, putScope('all')];
  return connection.until(async () => {
    await connection.kv.transact([{ key: HOSTS_KEY, createRevision: 0 }], puts);
  });
}

/** Writes the first list of hosts into the etcd that the founder has started. */
export async function foundCluster(connection: Connection, plan: HostList['plan'], store: Store): Promise<void> {
  await putFirstList(connection, { version: 1, plan, hosts: [recordOf(connection.host, store)] });
  await awaitServices(connection);
}

/**
 * Starts an empty etcd in place of a lost one, with the list that this host saw last. The others join it when they
 * start.
 */
export async function refoundEtcd(connection: Connection, list: HostList): Promise<void> {
  const { host } = connection;
  const dataFolder = dirname(etcdFolder(host));
  const hint = `On every host, run "ostraka cluster stop ${host.cluster}", and move ${dataFolder} away.`;
  if (await hasEtcdData(host)) refuse('EEXIST', "this host's member of etcd still has data", hint);
  for (const other of presentHosts(list)) {
    const connectFailure = await tryPort(other.host, portOf(other, 'admission'), PORT_MS);
    if (connectFailure === undefined) {
      refuse('EBUSY', `host "${other.name}" is running`, hint);
    }
  }

  // The other hosts look for etcd only where it was.
  const members = await readFile(host.files.members, 'utf8');
  if (!members.split('\n').includes(urlOf(host, 'etcd'))) {
    refuse('EINVAL', 'this host was no member of etcd', 'Run the command on one that was.');
  }

  await ensureEtcd(host, () => undefined);
  await putFirstList(connection, list);
}

/**
 * Gets a machine admitted, and writes its files and its store. A host that is in the list already needs no valid
 * invitation.
 */
export async function prepareJoiner(
  folders: Folders,
  wanted: WantedHost,
  invitation: Invitation,
): Promise<{ host: Host; store: Store }> {
  const host = await resolveHost(folders, wanted);
  const { files, cluster } = host;
  const earlier = await findHost(folders, cluster);
  const authority = earlier === undefined ? undefined : await readFile(files.authority, 'utf8').catch(ignoreAbsent);
  if (authority !== undefined && authority !== invitation.authority) {
    refuse(
      'EEXIST',
      `this machine belongs to another cluster named "${cluster}"`,
      `Forget it with: ostraka cluster leave ${cluster} --force`,
    );
  }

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
  return { host, store: await ensureStore(host, wanted) };
}

/** The caller holds the lock. */
async function changeOwnRecord(connection: Connection, change: Partial<HostRecord>): Promise<void> {
  const { list } = await connection.hosts();
  const own = list.hosts.find(({ id }) => id === connection.host.id);
  if (own === undefined) return;
  const changed = { ...own, ...change };
  if (!isDeepStrictEqual(own, changed)) await connection.putHosts(changed);
}

/** A repeated command must name the same dead host as the one that has put this host into the list. */
function checkSamePredecessor(cluster: string, list: HostList, own: HostRecord, replaces: string): void {
  const predecessor = list.hosts.find(({ id }) => id === own.replaces);
  if (predecessor?.name === replaces) return;

  const renewHint =
    `To give it a new store, run "ostraka cluster stop ${cluster}" and "ostraka destroy ${storePool(cluster)}", ` +
    'and join without --replace.';
  const retireHint = `Run: ostraka cluster retire ${cluster} --host ${replaces} --dead`;
  const hint = replaces === own.name ? renewHint : retireHint;
  refuse('EEXIST', `this host has joined already, and not in place of "${replaces}"`, hint);
}

/** @param first the hosts as they were read before the lock is taken */
async function addOwnRecord(
  connection: Connection,
  first: Hosts,
  store: Store,
  replaces: string | undefined,
): Promise<void> {
  const { host, etcd } = connection;
  const old = replaces === undefined ? undefined : hostNamed(presentHosts(first.list), replaces, host.cluster);
  const members = await etcd.members();
  const hasSameNameOrAddress = (other: HostRecord): boolean => other.name === host.name || isSamePlace(other, host);
  for (const other of presentHosts(first.list)) {
    if (other !== old && !hasSameNameOrAddress(other) && first.states.has(other.id)) {
      const runsEtcd = memberOf(members, other) !== undefined;
      await checkPorts(other, 'this machine', runsEtcd ? ['admission', 'etcd', 'etcdPeers'] : ['admission']);
    }
  }

  const add = async (): Promise<Waiting | void> => {
    const { list } = await connection.hosts();
    const others = presentHosts(list).filter(({ id }) => id !== old?.id && id !== host.id);
    const same = others.find(hasSameNameOrAddress);
    if (same !== undefined) {
      refuse(
        'EEXIST',
        `host "${same.name}" has this name or address`,
        `If that machine is dead, take its place with --replace ${same.name}.`,
      );
    }
    const record = { ...recordOf(host, store), joining: true };
    if (old === undefined) return connection.putHosts(record);

    const successor = others.find((each) => each.replaces === old.id);
    if (successor !== undefined) {
      refuse('EEXIST', `host "${successor.name}" is replacing "${replaces}" already`, 'Repeat the command there.');
    }
    const waiting = await releaseDead(connection, old);
    if (waiting !== undefined) return waiting;
    return connection.putHosts({ ...record, replaces: old.id });
  };
  await connection.until(() => connection.exclusively(add));
}

/** Puts the host into the list. @param replaces the name of a dead host */
export async function enlist(connection: Connection, store: Store, replaces: string | undefined): Promise<void> {
  const { host } = connection;
  const first = await connection.hosts();
  const own = first.list.hosts.find(({ id }) => id === host.id);
  refuseRemoved(host, first.list);
  if (own?.state === 'leaving') refuse('EPERM', 'this host is being retired or replaced');
  if (own !== undefined && replaces !== undefined) checkSamePredecessor(host.cluster, first.list, own, replaces);

  if (own === undefined) {
    await addOwnRecord(connection, first, store, replaces);
  } else if (!isDeepStrictEqual([own.code, own.disks], [store.code, store.disks])) {
    await connection.until(() =>
      connection.exclusively(() => changeOwnRecord(connection, { code: store.code, disks: store.disks })),
    );
  }

  const { list } = await connection.hosts();
  await rememberHosts(host, list);
}

/**
 * Creates the partitions on the stores of all hosts, once enough have joined. Resolves with whether the cluster exists.
 */
async function formCluster(connection: Connection, warn: (texts: readonly string[]) => void): Promise<boolean> {
  const { kv, host } = connection;
  if ((await findRegistry(kv)) !== undefined) return true;
  const { list } = await connection.hosts();
  const { hosts, code, partitions, lease } = list.plan;
  if (activeHosts(list).length < hosts) return false;

  const disks = activeHosts(list).map((each) => ({ address: storeAddress(host.cluster, each) }));
  const warnings = await createCluster(kv, {
    name: host.cluster,
    partitions,
    code: parseCode(code),
    leaseSeconds: lease,
    disks,
    secrets: undefined,
    progress: () => undefined,
  });
  warn(warnings);
  return true;
}

/** A leader's status says only in words why a store is offline, and that leader may run an older release. */
function isEmptyStore(offlineReason: string | null): boolean {
  return offlineReason?.includes(NO_SUPERBLOCK) === true;
}

/**
 * Puts the host's store into every partition: as a further one, in place of that of `old`, or in place of its own if it
 * is empty again.
 */
async function addStore(
  connection: Connection,
  old: HostRecord | undefined,
  { warn, force }: Joining,
): Promise<Waiting | void> {
  const { host } = connection;
  const { cluster } = host;
  const states = await partitionStates(connection);
  const status = states.find((each) => storeIn(each, host)?.present !== true);
  if (status === undefined) return;
  const own = storeIn(status, host);
  if (own !== undefined && !isEmptyStore(own.reason)) {
    return waitingFor("this host's store is not online", status);
  }

  // The partition that is asked changes last, so the first that needs the change tells what all need.
  const directory = storeAddress(cluster, host);
  const oldStore = old === undefined ? undefined : storeIn(status, old);
  const disk = own ?? oldStore;
  const answer = await askPool(host, status.pool, (client) =>
    disk
      ? client.request({ verb: 'disk-replace', disk: String(disk.number), directory, force })
      : client.request({ verb: 'disk-add', directory, zone: null }),
  ).catch((thrown: unknown) => {
    const { code, message, subcode } = asOperatingError(thrown);
    if (subcode !== SUBCODES.wouldLoseData) throw thrown;
    return refuse(
      code,
      message,
      'Start every host that is down, and repeat the command. If they are lost, add --force.',
    );
  });
  warn(answer.warnings);
  return { state: "this host's store has been added", advances: true };
}

interface Joining {
  readonly warn: (texts: readonly string[]) => void;
  /** The store that is replaced may have the only copy of some data. */
  readonly force: boolean;
}

/** Makes the running host's store a part of the cluster. Resolves with false if the cluster waits for more hosts. */
export async function completeJoin(connection: Connection, joining: Joining): Promise<boolean> {
  const { host } = connection;
  const registry = await findRegistry(connection.kv).catch(ignoreFailure);
  await awaitServices(connection, { ignoresEtcd: registry !== undefined });

  let isFormed: boolean = false;
  let old: HostRecord | undefined = undefined;
  let rebuilds = false;
  await connection.until(async () => {
    const { list } = await connection.hosts();
    const own = list.hosts.find(({ id }) => id === host.id);
    old = list.hosts.find(({ id }) => id === own?.replaces);
    isFormed = await connection.exclusively(() => formCluster(connection, joining.warn));
  });
  if (isFormed) {
    await connection.until(() => addStore(connection, old, joining));
    await connection.until(() => scheduleScrubs(connection));
    await connection.until(async () => {
      if (old !== undefined) {
        rebuilds = true;
        return;
      }
      const partitions = await partitionStates(connection);
      rebuilds = partitions.some((status) => storesIn(status, host).length > 1);
    });
  }

  if (old !== undefined) await finishRemoval(connection, old, true);
  await connection.until(() => connection.exclusively(() => changeOwnRecord(connection, { joining: false })));
  await awaitServices(connection, { withNodes: isFormed });
  if (rebuilds) await awaitRedundancy(connection);
  return isFormed;
}

/** Only a host with one of the first stores does this, because a later one would undo what the operator has set. */
async function scheduleScrubs(connection: Connection): Promise<void> {
  const { host } = connection;
  const { list } = await connection.hosts();
  for (const status of await partitionStates(connection)) {
    const store = storeIn(status, host);
    if (store === undefined || store.number > list.plan.hosts) continue;
    await askPool(host, status.pool, async (client) => {
      const { days } = await client.request({ verb: 'scrub-schedule' });
      if (days === 0) await client.request({ verb: 'scrub-schedule', days: SCRUB_DAYS });
    });
  }
}

/** Removes what makes this machine a host, whose services have stopped. The store's pool stays. */
export async function forgetHost(host: Host): Promise<void> {
  await rm(dirname(etcdFolder(host)), { recursive: true, force: true });
  await rm(host.files.settings);
  await rm(host.files.folder, { recursive: true, force: true });
}

/**
 * What `cluster create` and `cluster join` with an invitation do. Every step first looks whether it has been done, so a
 * command can be repeated. Whatever may refuse a machine comes before the cluster learns of it.
 */
import { readFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { asOperatingError, refuse } from '../../base/errors.js';
import { tryPort } from '../../base/net/ports.js';
import { parseCode } from '../../base/values/code.js';
import { checkCodeFitsDisks } from '../../pool/config/code.js';
import type { KeyValueOperation } from '../api/key-value.js';
import { HOSTS_KEY } from '../api/keys.js';
import type { ClusterEncryption, ClusterSlots } from '../node/partition/create-partition.js';
import { readPartition } from '../node/partition/read-partition.js';
import { activeHosts, type HostList, hostNamed, type HostRecord, type Hosts, presentHosts } from '../registry/hosts.js';
import { encodeRegistryRecord } from '../registry/records.js';
import { findRegistry, readRegistry } from '../registry/registry.js';
import { createCluster } from '../node/membership.js';
import { checkPorts } from './machine/admission.js';
import type { HostConnection, Waiting } from './machine/connection.js';
import { findEtcdMember } from './etcd/member.js';
import { ensureEtcd, hasEtcdData } from './etcd/process.js';
import { checkMayJoin } from './etcd/releases.js';
import {
  etcdFolder,
  type Host,
  isSameAddress,
  servicePort,
  refuseRemoved,
  rememberHosts,
  storeAddress,
  serviceUrl,
} from './machine/host.js';
import { putFirstSlots } from './machine/keys.js';
import { PORT_MS, SCRUB_DAYS } from './machine/limits.js';
import { askPool, partitionStates, isStoreEmpty } from './machine/pools.js';
import type { PreparedStore } from './preparation.js';
import { awaitRedundancy, awaitServices, refuseHalted, withWaitNotice } from './readiness.js';
import { finishRemoval, releaseDead } from './removal.js';
import { awaitsRecovery, refuseWithoutData } from './returning.js';
import { SUBCODES } from '../../base/subcodes.js';
import { isHostStore, findHostStore, listHostStores } from '../registry/host-stores.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

function recordOf({ id, name, host, port, secret, zone }: Host, { code, disks }: PreparedStore): HostRecord {
  return { id, name, host, port, secret, zone, code, disks, state: 'active' };
}

function putFirstList(connection: HostConnection, list: HostList, slots?: ClusterSlots): Promise<void> {
  const puts: KeyValueOperation[] = [{ put: HOSTS_KEY, value: encodeRegistryRecord(list) }];
  if (slots !== undefined) puts.push(putFirstSlots(slots));
  return connection.until(async () => {
    await connection.kv.transact([{ key: HOSTS_KEY, createRevision: 0 }], puts);
  });
}

/** Writes the first list of hosts into the etcd that the founder has started, unless an earlier attempt has. */
export async function foundCluster(
  connection: HostConnection,
  plan: HostList['plan'],
  store: PreparedStore,
  slots: ClusterSlots | undefined,
): Promise<void> {
  const { host } = connection;
  const encrypted = slots !== undefined;
  await putFirstList(connection, { version: 1, plan, encrypted, hosts: [recordOf(host, store)] }, slots);
  await awaitServices(connection);
  const { list } = await connection.hosts();
  if ((list.encrypted ?? false) !== encrypted) {
    refuse(
      'EEXIST',
      `cluster "${host.cluster}" was created ${encrypted ? 'without' : 'with'} --encrypt`,
      `Repeat that command, or forget the cluster with: ostraka cluster leave ${host.cluster} --force`,
    );
  }
}

/**
 * Starts an empty etcd in place of a lost one, with the list that this host saw last. The others join it when they
 * start.
 */
export async function refoundEtcd(connection: HostConnection, list: HostList): Promise<void> {
  const { host } = connection;
  const dataFolder = dirname(etcdFolder(host));
  const hint = `On every host, run "ostraka cluster stop ${host.cluster}", and move ${dataFolder} away.`;
  if (await hasEtcdData(host)) refuse('EEXIST', "this host's member of etcd still has data", hint);
  for (const other of presentHosts(list)) {
    const connectFailure = await tryPort(other.host, servicePort(other, 'admission'), PORT_MS);
    if (connectFailure === undefined) {
      refuse('EBUSY', `host "${other.name}" is running`, hint);
    }
  }

  // The other hosts look for etcd only where it was.
  const members = await readFile(host.files.members, 'utf8');
  if (!members.split('\n').includes(serviceUrl(host, 'etcd'))) {
    refuse('EINVAL', 'this host was no member of etcd', 'Run the command on one that was.');
  }

  await ensureEtcd(host, () => undefined);
  await putFirstList(connection, list);
}

/** The caller holds the lock. */
async function changeOwnRecord(connection: HostConnection, change: Partial<HostRecord>): Promise<void> {
  const { list } = await connection.hosts();
  const own = list.hosts.find(({ id }) => id === connection.host.id);
  if (own === undefined) return;
  const changed = { ...own, ...change };
  if (!isDeepStrictEqual(own, changed)) await connection.putHosts(changed);
}

/** Returns the host's zone. In a recovered cluster that is the zone of its store, to which it corrects the list. */
export async function restoreZone(connection: HostConnection): Promise<string | undefined> {
  const { host, kv } = connection;
  const { list } = await connection.hosts();
  const listed = list.hosts.find(({ id }) => id === host.id)?.zone;
  if (list.plan.recovers !== true) return listed;

  const { membership } = await readPartition(kv, host.cluster, 0);
  const store = membership.members.findLast(({ directory }) => isHostStore(directory, host.id));
  if (store === undefined || store.zone === listed) return listed;
  await connection.exclusively(() => changeOwnRecord(connection, { zone: store.zone }));
  return store.zone;
}

/** A repeated command must name the same dead host as the one that has put this host into the list. */
function checkSamePredecessor(cluster: string, list: HostList, own: HostRecord, replaces: string): void {
  const predecessor = list.hosts.find(({ id }) => id === own.replaces);
  // A host that has taken its disks back has taken its own place.
  if (predecessor?.name === replaces || own.name === replaces) return;
  const hint = `Run: ostraka cluster retire ${cluster} --host ${replaces} --dead`;
  refuse('EEXIST', `this host has joined already, and not in place of "${replaces}"`, hint);
}

function hasSameNameOrAddress(host: Host, other: HostRecord): boolean {
  return other.name === host.name || isSameAddress(other, host);
}

/** Checks whether a new host may join now. @throws OperatingError unless a machine with empty disks may join */
export async function checkNewcomer(connection: HostConnection, replaces: string | undefined): Promise<void> {
  const { host } = connection;
  const { list } = await connection.hosts();
  if (await awaitsRecovery(connection, list)) refuseWithoutData(host.cluster);
  checkPlaceIsFree(host, list, replaces);
}

/** @throws OperatingError EEXIST if a host that stays has the name or the address of this one */
function checkPlaceIsFree(host: Host, list: HostList, replaces: string | undefined): void {
  const old = replaces === undefined ? undefined : hostNamed(presentHosts(list), replaces, host.cluster);
  const others = presentHosts(list).filter(({ id }) => id !== old?.id && id !== host.id);
  const same = others.find((other) => hasSameNameOrAddress(host, other));
  if (same === undefined) return;
  refuse(
    'EEXIST',
    `host "${same.name}" has this name or address`,
    `If this machine has its disks, mount them, and repeat the command. If they are lost, take its place with --replace ${same.name}.`,
  );
}

/** @param first the hosts as they were read before the lock is taken */
async function addOwnRecord(
  connection: HostConnection,
  first: Hosts,
  store: PreparedStore,
  replaces: string | undefined,
): Promise<void> {
  const { host, etcd } = connection;
  const old = replaces === undefined ? undefined : hostNamed(presentHosts(first.list), replaces, host.cluster);
  if (old !== undefined && host.zone !== undefined && host.zone !== old.zone) {
    refuse(
      'EINVAL',
      `a host that replaces "${old.name}" gets its zone`,
      `Leave out --zone. For another zone, join without --replace, and run: ostraka cluster retire ${host.cluster} --host ${old.name} --dead`,
    );
  }
  await connection.until(() => checkMayJoin(connection.kv));
  const members = await etcd.members();
  for (const other of presentHosts(first.list)) {
    if (other !== old && !hasSameNameOrAddress(host, other) && first.states.has(other.id)) {
      const runsEtcd = findEtcdMember(members, other) !== undefined;
      await checkPorts(other, 'this machine', runsEtcd ? ['admission', 'etcd', 'etcdPeers'] : ['admission']);
    }
  }

  const add = async (): Promise<Waiting | void> => {
    const { list } = await connection.hosts();
    const others = presentHosts(list).filter(({ id }) => id !== old?.id && id !== host.id);
    checkPlaceIsFree(host, list, replaces);
    const record = { ...recordOf(host, store), joining: true };
    if (old === undefined) return connection.putHosts(record);

    const successor = others.find((each) => each.replaces === old.id);
    if (successor !== undefined) {
      refuse('EEXIST', `host "${successor.name}" is replacing "${replaces}" already`, 'Repeat the command there.');
    }
    const waiting = await releaseDead(connection, old);
    if (waiting !== undefined) return waiting;
    return connection.putHosts({ ...record, zone: old.zone, replaces: old.id });
  };
  await connection.until(() => connection.exclusively(add));
}

/** Puts the host into the list. @param replaces the name of a dead host */
export async function enlist(
  connection: HostConnection,
  store: PreparedStore,
  replaces: string | undefined,
): Promise<void> {
  const { host } = connection;
  const first = await connection.hosts();
  const own = first.list.hosts.find(({ id }) => id === host.id);
  refuseRemoved(host, first.list);
  if (own?.state === 'leaving') {
    await rememberHosts(host, first.list);
    refuse(
      'EPERM',
      'this host is being retired or replaced',
      `Start it with "ostraka cluster start ${host.cluster}". To keep it, then run: ostraka cluster retire ${host.cluster} --host ${own.name} --cancel`,
    );
  }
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
async function formCluster(connection: HostConnection, { warn, encryption }: Joining): Promise<boolean> {
  const { kv, host } = connection;
  if ((await findRegistry(kv)) !== undefined) return true;
  const { list } = await connection.hosts();
  const { hosts, code, partitions, lease, recovers = false } = list.plan;
  if (recovers || activeHosts(list).length < hosts) return false;

  const disks = activeHosts(list).map((each) => ({ address: storeAddress(host.cluster, each), zone: each.zone }));
  if (list.encrypted === true && encryption === undefined) {
    refuse(
      'ENOENT',
      "etcd has lost the cluster's keys",
      `Run "ostraka recover ${host.cluster}" on a host that has kept its system disk, and repeat this command.`,
    );
  }
  try {
    checkCodeFitsDisks(
      parseCode(code),
      disks.map(({ zone }) => zone),
    );
  } catch (thrown) {
    warn([`${asOperatingError(thrown).message}. Join a host in another zone.`]);
    return false;
  }
  const warnings = await createCluster(kv, {
    name: host.cluster,
    partitions,
    code: parseCode(code),
    leaseSeconds: lease,
    disks,
    encryption: encryption && (() => Promise.resolve(encryption)),
    progress: () => undefined,
  });
  warn(warnings);
  return true;
}

/**
 * Puts the host's store into every partition: as a further one, in place of that of `old`, or in place of its own if it
 * is empty again.
 */
async function addStore(
  connection: HostConnection,
  old: HostRecord | undefined,
  { warn, force }: Joining,
): Promise<Waiting | void> {
  const { host } = connection;
  const { cluster } = host;
  const { rollback } = await readRegistry(connection.kv);
  refuseHalted(rollback);
  const states = await partitionStates(connection);
  const status = states.find((each) => findHostStore(each, host)?.present !== true);
  if (status === undefined) return;
  const own = findHostStore(status, host);
  if (own !== undefined && !(await isStoreEmpty(host, status.cluster?.partition ?? 0))) {
    return withWaitNotice("this host's store is not online", status);
  }

  // The partition that is asked changes last, so the first that needs the change tells what all need.
  const directory = own?.path.replace(/\/partition-\d+\?/, '?') ?? storeAddress(cluster, host);
  const { list } = await connection.hosts();
  const zone = list.hosts.find(({ id }) => id === host.id)?.zone ?? null;
  const oldStore = old === undefined ? undefined : findHostStore(status, old);
  const disk = own ?? oldStore;
  const answer = await askPool(host, status.pool, (client) =>
    disk
      ? client.request({ verb: 'disk-replace', disk: String(disk.number), directory, force })
      : client.request({ verb: 'disk-add', directory, zone }),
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
  readonly encryption: ClusterEncryption | undefined;
}

/** Makes the running host's store a part of the cluster. Resolves with false if the cluster waits for more hosts. */
export async function completeJoin(connection: HostConnection, joining: Joining): Promise<boolean> {
  const { host } = connection;
  const registry = await findRegistry(connection.kv).catch(ignoreAsUnknown);
  await awaitServices(connection, { ignoresEtcd: registry !== undefined });

  let isFormed: boolean = false;
  let old: HostRecord | undefined = undefined;
  let rebuilds = false;
  await connection.until(async () => {
    const { list } = await connection.hosts();
    const own = list.hosts.find(({ id }) => id === host.id);
    old = list.hosts.find(({ id }) => id === own?.replaces);
    isFormed = await connection.exclusively(() => formCluster(connection, joining));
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
      rebuilds = partitions.some((status) => listHostStores(status, host).length > 1);
    });
  }

  if (old !== undefined) await finishRemoval(connection, old, true);
  await connection.until(() => connection.exclusively(() => changeOwnRecord(connection, { joining: false })));
  await awaitServices(connection, { withNodes: isFormed });
  if (rebuilds) await awaitRedundancy(connection);
  return isFormed;
}

/** Only a host with one of the first stores does this, because a later one would undo what the operator has set. */
async function scheduleScrubs(connection: HostConnection): Promise<void> {
  const { host } = connection;
  const { list } = await connection.hosts();
  if (list.plan.recovers === true) return;
  for (const status of await partitionStates(connection)) {
    const store = findHostStore(status, host);
    if (store === undefined || store.number > list.plan.hosts) continue;
    await askPool(host, status.pool, async (client) => {
      const { days, is_preset: isPreset } = await client.request({ verb: 'scrub-schedule' });
      if (days === 0 || isPreset === true) await client.request({ verb: 'scrub-schedule', days: SCRUB_DAYS });
    });
  }
}

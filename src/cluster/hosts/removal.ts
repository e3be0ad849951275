/**
 * Takes a host out of a cluster. A leaving host is still trusted, and its store is still read. It is removed, which
 * shuts it out, only when no partition needs that store. The partitions themselves refuse to give up a store that holds
 * the only copy of something.
 */
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import { tryPort } from '../../base/net/ports.js';
import { parseCode } from '../../base/values/code.js';
import { isJobActive } from '../../engine/durability/jobs/progress.js';
import type { DrainResult } from '../../engine/durability/repair/drain.js';
import { removeNode } from '../registry/changes.js';
import { activeHosts, hostNamed, type HostRecord, presentHosts } from '../registry/hosts.js';
import { findRegistry } from '../registry/registry.js';
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import { findHostStore } from '../registry/host-stores.js';
import type { HostConnection, Waiting } from './machine/connection.js';
import { findEtcdMember, removeVoter } from './etcd/member.js';
import { isSameAddress, servicePort } from './machine/host.js';
import { HOSTS_MIN, PORT_MS } from './machine/limits.js';
import { askPool, partitionStates } from './machine/pools.js';
import { awaitRedundancy, awaitServices, withWaitNotice } from './readiness.js';
import { checkHostRoom, checkZones, ROOM_HINT } from './room.js';

/** A drain that has left shards behind is started again after this time. */
const DRAIN_RETRY_MS = 5000;

/** Removes the node and the member of etcd, unless a successor with the same name or address has made them its own. */
async function release(connection: HostConnection, old: HostRecord, isDead: boolean): Promise<Waiting | void> {
  const { kv, etcd } = connection;
  const { list } = await connection.hosts();
  const others = activeHosts(list).filter(({ id }) => id !== old.id);

  const isNameTaken = others.some(({ name }) => name === old.name);
  const registry = isNameTaken ? undefined : await findRegistry(kv);
  if (registry?.nodes.has(old.name) === true) await removeNode(kv, registry, old.name, systemRandom);
  if (registry?.alive.has(old.name) === true) return { state: `node "${old.name}" is handing its partitions over` };

  const isAddressTaken = others.some((each) => isSameAddress(each, old));
  if (isAddressTaken) return;
  const member = findEtcdMember(await etcd.members(), old);
  if (member === undefined) return;
  return isDead || member.isLearner ? etcd.remove(member) : removeVoter(etcd, member);
}

/**
 * Checks that a host is dead, and throws EEXIST if it runs. Returns what to wait for while it still reports to etcd.
 */
export async function checkDead(connection: HostConnection, old: HostRecord): Promise<Waiting | void> {
  const { cluster } = connection.host;
  const connectFailure = await tryPort(old.host, servicePort(old, 'admission'), PORT_MS);
  if (connectFailure === undefined) {
    refuse(
      'EEXIST',
      `host "${old.name}" is running`,
      `Join a new host if one is needed, and run: ostraka cluster retire ${cluster} --host ${old.name}`,
    );
  }
  const { states } = await connection.hosts();
  if (states.has(old.id)) return { state: `host "${old.name}" still reports to etcd` };
}

/** Makes room for the successor of a dead host. etcd takes no member while one is dead. The caller holds the lock. */
export async function releaseDead(connection: HostConnection, old: HostRecord): Promise<Waiting | void> {
  const waiting = await checkDead(connection, old);
  if (waiting !== undefined) return waiting;
  await connection.putHosts({ ...old, state: 'leaving' });
  return release(connection, old, true);
}

async function checkStillLeaving(connection: HostConnection, old: HostRecord): Promise<void> {
  const { list } = await connection.hosts();
  if (activeHosts(list).some(({ id }) => id === old.id)) {
    refuse('ECANCELED', `the retirement of "${old.name}" was cancelled`);
  }
}

/** The partition that is asked passes the change on to the others. */
function setDraining({ host }: HostConnection, status: StatusReport, old: HostRecord, on: boolean): Promise<unknown> {
  const disk = String(findHostStore(status, old)?.number);
  return askPool(host, status.pool, (client) => client.request({ verb: 'disk-drain', disk, on }));
}

function isEmptied(status: StatusReport, old: HostRecord): boolean {
  const job = status.jobs.find(({ kind }) => kind === 'drain');
  if (job === undefined || isJobActive(job)) return false;
  const { emptyDisks = [] } = (job.result ?? {}) as Partial<DrainResult>;
  return emptyDisks.some((number) => number === findHostStore(status, old)?.number);
}

const hasNoRoom = ({ problems }: StatusReport): boolean => problems.some(({ code }) => code === 'pool-full');

async function giveUp(connection: HostConnection, old: HostRecord): Promise<never> {
  await cancelRetirement(connection, old.name);
  return refuse('ENOSPC', `the other hosts have run out of room, so "${old.name}" stays in the cluster`, ROOM_HINT);
}

/** Lets a leaving host stay. Resolves with false if it was not leaving. */
export async function cancelRetirement(connection: HostConnection, name: string): Promise<boolean> {
  const { cluster } = connection.host;
  let wasLeaving = false;
  const cancel = async (): Promise<void> => {
    const { list, states } = await connection.hosts();
    const old = hostNamed(presentHosts(list), name, cluster);
    const successor = presentHosts(list).find(({ replaces }) => replaces === old.id);
    if (successor !== undefined) {
      refuse('EEXIST', `host "${successor.name}" is replacing "${name}"`, 'Repeat "ostraka cluster join" there.');
    }
    const isFormed = (await findRegistry(connection.kv)) !== undefined;
    const partitions = isFormed ? await partitionStates(connection) : [];
    const stores = partitions.map((each) => findHostStore(each, old)?.state);
    if (old.state === 'leaving' && stores.includes(undefined)) {
      refuse(
        'EALREADY',
        `the data of "${name}" has moved already`,
        'Repeat the command without --cancel. The machine can then join as a new host.',
      );
    }
    if (stores.includes('failed') && !states.has(old.id)) {
      refuse('EINVAL', `host "${name}" is not running`, 'Start it first.');
    }
    // An interrupted command may have begun the drain of a host that is still active.
    wasLeaving ||= old.state === 'leaving' || stores.includes('draining') || stores.includes('failed');
    const [first] = partitions;
    if (first !== undefined && wasLeaving) {
      // Only a drain reads a failed store again.
      if (stores.includes('failed')) await setDraining(connection, first, old, true);
      await setDraining(connection, first, old, false);
    }
    if (old.state === 'leaving') await connection.putHosts({ ...old, state: 'active' });
  };
  await connection.until(() => connection.exclusively(cancel));
  return wasLeaving;
}

/** Waits until the host's store has left every partition, and then shuts the host out. */
export async function finishRemoval(connection: HostConnection, old: HostRecord, isDead: boolean): Promise<void> {
  if (old.state === 'removed') return;
  const { host, kv } = connection;
  await connection.until(async (): Promise<Waiting | void> => {
    const registry = await findRegistry(kv);
    if (registry === undefined) return;
    await checkStillLeaving(connection, old);
    const partitions = await partitionStates(connection);
    const holding = partitions.filter((each) => findHostStore(each, old) !== undefined);
    const [status] = holding;
    if (status === undefined) return;
    const lost = holding.find(
      (each) =>
        findHostStore(each, old)?.state === 'failed' &&
        each.problems.some(({ code }) => code === 'blobs-lost' || code === 'blobs-unreadable'),
    );
    if (lost !== undefined) return takeBack(connection, old, lost);

    const full = isDead ? undefined : holding.find((each) => !isEmptied(each, old) && hasNoRoom(each));
    if (full !== undefined) return giveUp(connection, old);
    const waiting = holding.map((each) => withWaitNotice(`the store of "${old.name}" still has shards`, each));
    const busy = waiting.find(({ advances }) => advances);
    if (busy !== undefined) return busy;
    const disk = String(findHostStore(status, old)?.number);
    // The store leaves no partition before it can leave all, so that the retirement can still be cancelled.
    if (!isDead && !holding.every((each) => isEmptied(each, old))) {
      await connection.exclusively(async () => {
        await checkStillLeaving(connection, old);
        await setDraining(connection, status, old, true);
      });
      await systemClock.sleep(DRAIN_RETRY_MS);
      return waiting[0];
    }
    // A partition drops a failed store by itself once it has rebuilt the shards.
    await askPool(host, status.pool, (client) => client.request({ verb: 'disk-remove', disk, force: isDead })).catch(
      ignoreCodes('ENOENT'),
    );
    return waiting[0];
  });

  // The successor in etcd votes before a living member goes.
  if (!isDead) await awaitServices(connection);
  const shutOut = async (): Promise<Waiting | void> => {
    await checkStillLeaving(connection, old);
    const waiting = await release(connection, old, isDead);
    if (waiting !== undefined) return waiting;
    return connection.putHosts({ ...old, state: 'removed' });
  };
  await connection.until(() => connection.exclusively(shutOut));
}

/** The rebuild has met damage on another store, so only the old host has some of the data. */
async function takeBack(connection: HostConnection, old: HostRecord, status: StatusReport): Promise<Waiting> {
  const waiting = withWaitNotice(`some data cannot be rebuilt without the store of "${old.name}"`, status);
  const { states } = await connection.hosts();
  if (states.has(old.id)) {
    await setDraining(connection, status, old, true).catch(ignoreCodes('ENODEV'));
  } else if (!status.jobs.some(({ kind, state }) => kind === 'heal' && state === 'running')) {
    refuse(
      'EIO',
      waiting.state,
      `Start "${old.name}" and every host that is down, and repeat the command. ` +
        `If they are lost, "ostraka lost" lists and gives up those files.`,
    );
  }
  return waiting;
}

/** Moves the host's data to the others, and removes it. */
export async function retireHost(
  connection: HostConnection,
  name: string,
  { isDead, force }: Record<'isDead' | 'force', boolean>,
): Promise<void> {
  const { host, kv } = connection;
  const { cluster } = host;
  const { list } = await connection.hosts();
  // The last match counts, so a present host is preferred to a removed one of the same name.
  const old = hostNamed([...list.hosts, ...presentHosts(list)], name, cluster);
  if (old.id === host.id) refuse('EINVAL', 'a host cannot retire itself', 'Run the command on a host that stays.');
  const isFormed = (await findRegistry(kv)) !== undefined;

  const begin = async (): Promise<Waiting | void> => {
    const { list, states } = await connection.hosts();
    const staying = activeHosts(list).filter(({ id }) => id !== old.id);
    if (isFormed && staying.length < HOSTS_MIN) {
      refuse(
        'EINVAL',
        `a cluster needs ${HOSTS_MIN} hosts`,
        isDead ? `Join a new host with --replace ${name}.` : 'Join a new host first.',
      );
    }
    if (!isDead && !states.has(old.id)) {
      refuse('EINVAL', `host "${name}" is not running`, 'Start it, or add --dead if it will not return.');
    }

    const waiting = isDead ? await checkDead(connection, old) : undefined;
    if (waiting !== undefined) return waiting;
    // A partition refuses this if too few stores would remain, so it comes before any other change.
    const partitions = isFormed ? await partitionStates(connection) : [];
    const status = partitions.find((each) => findHostStore(each, old) !== undefined);
    if (status !== undefined) {
      if (old.state === 'active' && !force) {
        checkZones(parseCode(status.code), staying, name);
        await checkHostRoom(connection, partitions, old);
      }
      const disk = String(findHostStore(status, old)?.number);
      await askPool(host, status.pool, (client) =>
        isDead
          ? client.request({ verb: 'disk-remove', disk, force: true })
          : client.request({ verb: 'disk-drain', disk, on: true }),
      );
    }
    return isDead ? releaseDead(connection, old) : connection.putHosts({ ...old, state: 'leaving' });
  };

  if (old.state !== 'removed') await connection.until(() => connection.exclusively(begin));
  await finishRemoval(connection, old, isDead);
  await awaitServices(connection, { withNodes: isFormed });
  if (isFormed) await awaitRedundancy(connection);
}

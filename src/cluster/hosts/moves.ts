/**
 * Changes of the hosts' addresses. A command notes them in a file, which the supervisor applies to this machine when it
 * starts. Each host tells etcd only of its own move. A move of another host holds on this one until the list has it.
 */
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import * as v from 'valibot';
import { refuse } from '../../base/errors.js';
import { isLoopbackHost } from '../../base/net/proxies.js';
import { changeDefinition, findDefinition } from '../../pool/config/pool-definition.js';
import { formatListen } from '../../pool/config/s3-settings.js';
import { hostEntries, type HostList, type HostRecord, type Hosts, presentHosts } from '../registry/hosts.js';
import type { HostConnection } from './machine/connection.js';
import { findEtcdMember } from './etcd/member.js';
import {
  type Host,
  isSameAddress,
  knownHosts,
  type HostAddress,
  readHostJson,
  rememberHosts,
  updateFile,
  serviceUrl,
  writeHost,
} from './machine/host.js';
import { configureStore } from './machine/pools.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

const placeSchema = v.object({ host: hostEntries.host, port: hostEntries.port });
/** `from` is the place in etcd's list. */
const moveSchema = v.object({ id: hostEntries.id, from: placeSchema, to: placeSchema });
/** A change of a host's address. */
export type HostMove = v.InferOutput<typeof moveSchema>;

export async function pendingMoves({ files }: Host): Promise<HostMove[]> {
  return (await readHostJson(files.moves, v.array(moveSchema))) ?? [];
}

export function writeMoves({ files }: Host, moves: readonly HostMove[]): Promise<void> {
  return updateFile(files.moves, JSON.stringify(v.parse(v.array(moveSchema), moves)));
}

/**
 * Returns the address on which a host listens. Debian resolves a machine's own name to a loopback address, so a host
 * with a name listens on all addresses.
 */
export async function chooseBindAddress(host: string): Promise<string> {
  if (isIP(host) !== 0) return host;
  const found = await lookup(host, { all: true }).catch(ignoreAsUnknown);
  if (found === undefined) {
    refuse(
      'EINVAL',
      `the name ${host} is unknown to this machine`,
      'Give --advertise a name or address that all hosts reach.',
    );
  }
  return found.some(({ family }) => family === 6) ? '::' : '0.0.0.0';
}

/**
 * Returns the pending moves together with these.
 * @throws OperatingError EEXIST if etcd would know two hosts by one address on the way
 */
export async function planMoves(
  host: Host,
  list: HostList,
  wanted: ReadonlyMap<HostRecord, HostAddress>,
): Promise<HostMove[]> {
  const moves = new Map((await pendingMoves(host)).map((move) => [move.id, move]));
  for (const [record, to] of wanted) {
    const from = moves.get(record.id)?.from ?? record;
    if (moves.has(record.id) || !isSameAddress(from, to)) moves.set(record.id, { id: record.id, from, to });
  }
  for (const [record, to] of wanted) {
    const isTakenBy = (other: HostRecord): boolean => {
      const move = moves.get(other.id) ?? { from: other, to: other };
      return other.id !== record.id && [move.from, move.to].some((place) => isSameAddress(place, to));
    };
    const other = presentHosts(list).find(isTakenBy);
    if (other !== undefined && moves.has(record.id)) {
      refuse(
        'EEXIST',
        `the cluster knows host "${other.name}" by the address ${formatListen(to)}`,
        'Move that host first, or choose other ports, as in ADDRESS:9410.',
      );
    }
  }
  return [...moves.values()];
}

/** A listener on the host's own address moves with it. */
function following<T extends HostAddress>(listener: T, before: HostAddress, after: Host): T {
  return listener.host === before.host ? { ...listener, host: after.bind } : listener;
}

/** Returns the settings of a host after a change of its address. */
export async function movedHost(host: Host, { from, to }: HostMove): Promise<Host> {
  const moved = {
    ...host,
    host: to.host,
    port: to.port,
    bind: await chooseBindAddress(to.host),
    formerHost: from.host,
  };
  return isLoopbackHost(host.host) ? moved : { ...moved, s3: following(host.s3, host, moved) };
}

function withMoves(list: HostList, moves: readonly HostMove[]): HostList {
  const hosts = list.hosts.map((each) => ({ ...each, ...moves.find(({ id }) => id === each.id)?.to }));
  return { ...list, hosts };
}

/** Makes the files of this machine follow the moves, and returns its new settings. It can be repeated. */
export async function applyMoves(host: Host, moves: readonly HostMove[]): Promise<Host> {
  const { folders, cluster, files } = host;
  const known = await knownHosts(host);
  if (moves.length === 0 || known === undefined) return host;
  const list = withMoves(known, moves);
  // Which of the hosts vote is learnt again once etcd answers.
  const urls = presentHosts(list).map((each) => serviceUrl(each, 'etcd'));
  await updateFile(files.members, `${urls.join('\n')}\n`);
  await rememberHosts(host, list);
  const own = moves.find(({ id }) => id === host.id);
  if (own === undefined) return host;
  const moved = await movedHost(host, own);
  await configureStore(moved);
  const hasNode = (await findDefinition(folders, cluster)) !== undefined;
  if (hasNode && !isLoopbackHost(host.host)) {
    await changeDefinition(folders, cluster, (before) => ({
      ...before,
      s3: before.s3 && following(before.s3, host, moved),
      console: before.console && following(before.console, host, moved),
      website: before.website && following(before.website, host, moved),
    }));
  }
  await writeHost(moved);
  return moved;
}

/** Tells etcd and the list where this host is now. */
async function announce(connection: HostConnection): Promise<void> {
  const { host, etcd } = connection;
  const { list } = await connection.hosts();
  const record = presentHosts(list).find(({ id }) => id === host.id);
  if (record === undefined) return;
  const member = findEtcdMember(await etcd.members(), record);
  if (member?.isLearner === true) await etcd.remove(member);
  else if (member !== undefined) await etcd.setPeerUrl(member, serviceUrl(host, 'etcdPeers'));
  await connection.putHosts({ ...record, host: host.host, port: host.port });
}

/** Completes this host's own move. Returns the hosts, and the moves that their list still lacks. */
export async function followMoves(
  connection: HostConnection,
  moves: readonly HostMove[],
): Promise<{ hosts: Hosts; left: HostMove[] }> {
  const { host } = connection;
  let hosts = await connection.hosts();
  const own = presentHosts(hosts.list).find(({ id }) => id === host.id);
  if (own !== undefined && !isSameAddress(own, host)) {
    // An old copy of a host's system disk must not take the identity back.
    if (!moves.some(({ id }) => id === host.id)) {
      refuse('ESTALE', `the cluster knows this host by the address ${formatListen(own)}`);
    }
    await connection.exclusively(() => announce(connection));
    hosts = await connection.hosts();
  }
  const present = presentHosts(hosts.list);
  const isLacking = ({ id, from, to }: HostMove): boolean =>
    !isSameAddress(from, to) && present.some((each) => each.id === id && isSameAddress(each, from));
  return { hosts, left: moves.filter(isLacking) };
}

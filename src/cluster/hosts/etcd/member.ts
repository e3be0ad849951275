/**
 * Runs this host's member of etcd. Each host changes only its own membership, one step in a round, and each step
 * follows from etcd's list:
 *
 *   no member ──it is next, addLearner──▶ learner ──start, promote──▶ voter ──spare or data gone, remove──▶ no member
 *
 * etcd admits one learner at a time. `cluster retire` and `join --replace` remove the member of another host
 * (removal.ts), and so does a host that can take the place of a dead one (dead-member.ts).
 */
import { rm } from 'node:fs/promises';
import { isErrno, refuse } from '../../../base/errors.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { MiB } from '../../../base/limits.js';
import type { Log } from '../../../base/log.js';
import type { EtcdAdmin, EtcdMember } from '../../etcd/etcd-admin.js';
import { activeHosts, type HostList, type HostRecord, type Hosts } from '../../registry/hosts.js';
import type { HostConnection, Waiting } from '../machine/connection.js';
import { etcdFolder, type Host, hostLogPath, type HostAddress, updateFile, serviceUrl } from '../machine/host.js';
import { HOSTS_MIN } from '../machine/limits.js';
import { ensureEtcd, hasEtcdData, stopEtcd } from './process.js';
import { checkMayJoin, installedRelease } from './releases.js';
import { checkUpgrade } from './upgrade.js';
import { evensVotes, nextVoter, spareVoter, wantedMembers } from './vote-plan.js';

/** A member of etcd is defragmented when more than half of its file, and at least this much, is unused. */
const UNUSED_BYTES_MIN = 128 * MiB;

/** Returns the member of etcd that has this host's peer URL. */
export const findEtcdMember = (members: readonly EtcdMember[], place: HostAddress): EtcdMember | undefined =>
  members.find(({ peerUrls }) => peerUrls.includes(serviceUrl(place, 'etcdPeers')));

/** Tells this host's clients of etcd the voters, its own first. They give up a leaving host's member before it goes. */
export function writeMembers(host: Host, list: HostList, members: readonly EtcdMember[]): Promise<void> {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const staying = activeHosts(list).filter((each) => findEtcdMember(voters, each) !== undefined);
  if (staying.length === 0) return Promise.resolve();

  const own = staying.filter(({ id }) => id === host.id);
  const others = staying.filter(({ id }) => id !== host.id);
  const urls = [...own, ...others].map((each) => serviceUrl(each, 'etcd'));
  return updateFile(host.files.members, `${urls.join('\n')}\n`);
}

/** The changes that the members lack. At most one field is set. */
interface MemberChange {
  readonly joins?: HostRecord | undefined;
  readonly leaves?: HostRecord | undefined;
}

/** Decides the next change of etcd's membership. */
export function nextChange({ list, states }: Hosts, members: readonly EtcdMember[]): MemberChange {
  const active = activeHosts(list);
  const wanted = wantedMembers(active);
  const voting = members.filter(({ isLearner }) => !isLearner);
  const voters = active.filter((each) => findEtcdMember(voting, each) !== undefined);
  const areAllRunning = voters.every(({ id }) => states.has(id));
  if (voters.length > Math.max(wanted, HOSTS_MIN)) return areAllRunning ? { leaves: spareVoter(voters) } : {};
  // The member of a host that is changing its address matches no host for a moment.
  const unmatched = voting.filter((member) => !list.hosts.some((each) => findEtcdMember([member], each) !== undefined));
  const isAble = ({ id }: HostRecord): boolean => states.has(id) && states.get(id)?.cannotVote !== true;
  const candidates = active.filter((each) => !voters.includes(each) && isAble(each));
  const next = nextVoter(voters, candidates);
  if (next === undefined || unmatched.length > 0) return {};
  const isNeeded = voters.length < wanted || (areAllRunning && evensVotes(voters, next));
  return isNeeded ? { joins: next } : {};
}

async function becomeLearner(
  { host, etcd, kv }: HostConnection,
  { list, states }: Hosts,
  members: readonly EtcdMember[],
): Promise<void> {
  const learner = members.find(({ isLearner }) => isLearner);
  if (learner === undefined) {
    await checkMayJoin(kv);
    return etcd.addLearner(serviceUrl(host, 'etcdPeers'));
  }
  // A learner that cannot catch up would block the one place for good.
  const owner = activeHosts(list).find((each) => findEtcdMember([learner], each) !== undefined);
  const state = owner && states.get(owner.id);
  if (state === undefined || state.cannotVote === true) await etcd.remove(learner);
}

/** Removes a voter while all others answer. The caller holds the lock. */
export async function removeVoter(etcd: EtcdAdmin, member: EtcdMember): Promise<Waiting | void> {
  const { all, away } = await otherVoters(etcd, member);
  const [silent] = away;
  if (silent !== undefined) return { state: `etcd's member "${silent.name}" does not answer` };
  const [successor] = all;
  if (successor !== undefined && (await etcd.isHealthy(member))) await etcd.handOver(member, successor);
  await etcd.remove(member);
}

async function giveUpVote(connection: HostConnection, own: EtcdMember): Promise<void> {
  const { host, etcd } = connection;
  const hosts = await connection.hosts();
  const { leaves } = nextChange(hosts, await etcd.members());
  if (leaves?.id === host.id) await removeVoter(etcd, own);
}

/** Takes the next step of the diagram. Resolves with true if the members needed no change. */
export async function followMembers(connection: HostConnection, hosts: Hosts, log: Log): Promise<boolean> {
  const { host, etcd } = connection;
  const members = await etcd.members();
  await writeMembers(host, hosts.list, members);
  await takeStep(connection, hosts, members, log);

  const { joins, leaves } = nextChange(hosts, members);
  const active = activeHosts(hosts.list);
  const stays = (member: EtcdMember): boolean =>
    !member.isLearner && active.some((each) => findEtcdMember([member], each) !== undefined);
  const lacksData = findEtcdMember(members, host) !== undefined && !(await hasEtcdData(host));
  return joins === undefined && leaves === undefined && members.every(stays) && !lacksData;
}

async function takeStep(
  connection: HostConnection,
  hosts: Hosts,
  members: readonly EtcdMember[],
  log: Log,
): Promise<void> {
  const { host, etcd } = connection;
  const own = findEtcdMember(members, host);
  const { joins, leaves } = nextChange(hosts, members);
  if (own === undefined) {
    await stopEtcd(host);
    await rm(etcdFolder(host), { recursive: true, force: true });
    if (joins?.id === host.id) await becomeLearner(connection, hosts, members);
    return;
  }
  if (leaves?.id === host.id) {
    await connection.exclusively(() => giveUpVote(connection, own)).catch(ignoreCodes('EBUSY'));
    return;
  }
  // etcd learns a member's name when that member first starts.
  const hasStarted = own.name !== '';
  if (hasStarted && !(await hasEtcdData(host))) {
    // A member that has forgotten its votes must not return under its old identity.
    log('warn', "the data of this host's member of etcd is gone, so the member is replaced");
    await etcd.remove(own);
  } else {
    if (!(await hasEtcdData(host))) await ensureEtcd(host, log, { members });
    if (own.isLearner && hasStarted) await etcd.promote(own);
  }
}

function votersBesides(members: readonly EtcdMember[], member: EtcdMember | undefined): EtcdMember[] {
  return members.filter(({ id, isLearner }) => id !== member?.id && !isLearner);
}

/** Returns the voters besides `member`, and those of them that do not answer. */
export async function otherVoters(
  etcd: EtcdAdmin,
  member?: EtcdMember,
): Promise<{ all: EtcdMember[]; away: EtcdMember[] }> {
  const all = votersBesides(await etcd.members(), member);
  const healthy = await Promise.all(all.map((each) => etcd.isHealthy(each)));
  return { all, away: all.filter((_, at) => healthy[at] !== true) };
}

/** Shrinks the file of this host's member. Only one member pauses for that at a time, and only while all others run. */
export async function reclaimSpace(
  connection: HostConnection,
  log: Log,
  unusedBytesMin = UNUSED_BYTES_MIN,
): Promise<void> {
  const { host, etcd } = connection;
  const own = findEtcdMember(await etcd.knownMembers(), host);
  if (own === undefined || own.isLearner) return;
  const { fileBytes, usedBytes, isFull } = await etcd.space(own);
  const unusedBytes = fileBytes - usedBytes;
  if (!isFull && unusedBytes < Math.max(usedBytes, unusedBytesMin)) return;

  const defragment = async (): Promise<void> => {
    const { all, away } = await otherVoters(etcd, own);
    if (away.length > 0 && !isFull) return;
    const [successor] = all;
    if (successor !== undefined && away.length === 0) await etcd.handOver(own, successor);
    await etcd.defragment(own, isFull);
    log('info', `etcd's file of ${fileBytes} bytes was defragmented`);
  };

  // A full etcd grants no lock.
  if (isFull) return defragment();
  await connection.exclusively(defragment).catch((thrown: unknown) => {
    if (!isErrno(thrown, 'EBUSY')) throw thrown;
  });
}

/**
 * Checks that this host's member of etcd answers.
 * @throws OperatingError ENOTCONN if this host has a member that votes, but does not answer
 */
export async function checkMember({ host, etcd }: HostConnection): Promise<void> {
  const own = findEtcdMember(await etcd.knownMembers(), host);
  if (own === undefined || own.isLearner) return;
  const answers = await etcd.isHealthy(own);
  if (!answers) refuse('ENOTCONN', `it does not answer, and its log is ${hostLogPath(host, 'etcd')}`);
}

/** Returns true if etcd has too few voters without this host's. */
export async function needsVote(connection: HostConnection): Promise<boolean> {
  const { list } = await connection.hosts();
  const members = await connection.etcd.knownMembers();
  const others = votersBesides(members, findEtcdMember(members, connection.host));
  return others.length < wantedMembers(activeHosts(list));
}

/**
 * Checks the installed release of etcd.
 * @throws OperatingError unless the installed etcd can run this host's member, or a new one if the host has none
 */
export async function checkRelease({ host, kv }: HostConnection): Promise<void> {
  if (await hasEtcdData(host)) await checkUpgrade(host, await installedRelease(), kv);
  else await checkMayJoin(kv);
}

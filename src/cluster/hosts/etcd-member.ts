/**
 * Runs this host's member of etcd. Each host changes only its own membership, one step in a round, and each step
 * follows from etcd's list:
 *
 *   no member ──it is next, addLearner──▶ learner ──start, promote──▶ voter ──its data is gone, remove──▶ no member
 *
 * etcd admits one learner at a time. `cluster retire` and `join --replace` remove the member of another host
 * (removal.ts), and so does a host that can take the place of a dead one (dead-member.ts).
 */
import { copyFile, mkdir, rm, stat, truncate } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { systemRandom } from '../../base/async/clock.js';
import { newUuid } from '../../base/data/ids.js';
import { ignoreFailure, isErrno, refuse } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { exists, existsOrThrow } from '../../base/owned-files.js';
import type { EtcdAdmin, Member } from '../etcd/etcd-admin.js';
import { activeHosts, type HostList, type Hosts } from '../registry/hosts.js';
import type { Connection } from './connection.js';
import { etcdFolder, logOf, updateFile, urlOf, type Host, type Place } from './host.js';
import { ETCD_LOG_BYTES_MAX, ETCD_STOP_MS, HOSTS_MIN, MEMBERS_MAX, UNUSED_BYTES_MIN } from './limits.js';
import { findProcess, pidFile, startProcess, stopProcess } from './processes.js';

export const memberOf = (members: readonly Member[], place: Place): Member | undefined =>
  members.find(({ peerUrls }) => peerUrls.includes(urlOf(place, 'etcdPeers')));

/** The first host stays alone until three can vote, because two members survive less than one. */
export function wantedMembers(list: HostList): number {
  const { length } = activeHosts(list);
  if (length >= MEMBERS_MAX) return MEMBERS_MAX;
  return length >= HOSTS_MIN ? HOSTS_MIN : 1;
}

export async function findEtcd(): Promise<string> {
  const { PATH = '', XDG_CACHE_HOME: cache } = process.env;
  // In a source tree, native/setup.sh unpacks Debian's package into the cache.
  const cacheFolder = cache || join(homedir(), '.cache');
  const folders = [...PATH.split(':'), join(cacheFolder, 'ostraka/etcd/usr/bin')];
  for (const folder of folders) {
    const program = join(folder, 'etcd');
    if (folder.startsWith('/') && (await exists(program))) return program;
  }
  return refuse(
    'ENOENT',
    'the program etcd is not installed',
    'Install etcd 3.4 or newer. On Debian, run: apt install etcd-server',
  );
}

export const hasEtcdData = (host: Host): Promise<boolean> => existsOrThrow(join(etcdFolder(host), 'member', 'wal'));
export const stopEtcd = (host: Host): Promise<void> => stopProcess(host, 'etcd', ETCD_STOP_MS);

/** The log is copied and not renamed, because a running etcd keeps it open. */
async function rotateIfLarge(path: string): Promise<void> {
  const found = await stat(path).catch(ignoreFailure);
  if (found === undefined || found.size <= ETCD_LOG_BYTES_MAX) return;
  await copyFile(path, `${path}.1`);
  await truncate(path);
}

function etcdArguments(host: Host, members: readonly Member[] | undefined): string[] {
  const { files, name } = host;
  const local = { host: host.bind, port: host.port };
  const own = urlOf(host, 'etcdPeers');
  const others = members?.flatMap(({ id, name, peerUrls }) =>
    peerUrls.filter((url) => url !== own).map((url) => `${name || id}=${url}`),
  );
  const tls = {
    'cert-file': files.cert,
    'key-file': files.key,
    'trusted-ca-file': files.authority,
    'client-cert-auth': 'true',
  };
  const peerTls = Object.fromEntries(Object.entries(tls).map(([option, value]) => [`peer-${option}`, value]));
  const options = {
    name,
    'data-dir': etcdFolder(host),
    'auto-compaction-retention': '5m',
    'enable-grpc-gateway': 'false',
    'pre-vote': 'true',
    'listen-client-urls': urlOf(local, 'etcd'),
    'advertise-client-urls': urlOf(host, 'etcd'),
    'listen-peer-urls': urlOf(local, 'etcdPeers'),
    'initial-advertise-peer-urls': own,
    'initial-cluster': [`${name}=${own}`, ...(others ?? [])].join(),
    'initial-cluster-token': newUuid(systemRandom),
    'initial-cluster-state': members === undefined ? 'new' : 'existing',
    'client-crl-file': files.revoked,
    'peer-crl-file': files.revoked,
    ...tls,
    ...peerTls,
  };
  return Object.entries(options).map(([option, value]) => `--${option}=${value}`);
}

/** Starts etcd unless it runs. It uses `members` only if it has no data, and without them it founds a new etcd. */
export async function ensureEtcd(host: Host, log: Log, members?: readonly Member[]): Promise<void> {
  const path = logOf(host, 'etcd');
  await rotateIfLarge(path);
  if ((await findProcess(host, 'etcd')) !== undefined) return;

  const options = etcdArguments(host, members);
  // A host with several addresses may connect from another than its certificate names. etcd ignores a variable that it
  // does not know.
  const variables = { ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION: 'true', NO_PROXY: '*', no_proxy: '*' };
  await mkdir(etcdFolder(host), { recursive: true, mode: 0o700 });
  log('info', `starting etcd, which logs to ${path}`);
  // The process writes its pid file too, so a crash of this one cannot leave it unknown.
  const shell = ['/bin/sh', '-c', 'echo $$ >"$0" && exec "$@"', pidFile(host, 'etcd'), await findEtcd()];
  await startProcess(host, 'etcd', [...shell, ...options], variables);
}

/** Tells this host's clients of etcd the voters, its own first. They give up a leaving host's member before it goes. */
export function writeMembers(host: Host, list: HostList, members: readonly Member[]): Promise<void> {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const staying = activeHosts(list).filter((each) => memberOf(voters, each) !== undefined);
  if (staying.length === 0) return Promise.resolve();

  const own = staying.filter(({ id }) => id === host.id);
  const others = staying.filter(({ id }) => id !== host.id);
  const urls = [...own, ...others].map((each) => urlOf(each, 'etcd'));
  return updateFile(host.files.members, `${urls.join('\n')}\n`);
}

/** Takes the next step of the diagram. */
export async function followMembers({ host, etcd }: Connection, { list, states }: Hosts, log: Log): Promise<void> {
  const members = await etcd.members();
  await writeMembers(host, list, members);

  const own = memberOf(members, host);
  const active = activeHosts(list);
  if (own === undefined) {
    await stopEtcd(host);
    await rm(etcdFolder(host), { recursive: true, force: true });
    const outside = active.filter((each) => memberOf(members, each) === undefined);
    const hasLearner = members.some(({ isLearner }) => isLearner);
    const firstRunning = outside.find(({ id }) => id === host.id || states.has(id));
    const isNext = !hasLearner && firstRunning?.id === host.id;
    const lacksMembers = active.length - outside.length < wantedMembers(list);
    if (isNext && lacksMembers) await etcd.addLearner(urlOf(host, 'etcdPeers'));
    return;
  }

  // etcd learns a member's name when that member first starts.
  const hasStarted = own.name !== '';
  if (hasStarted && !(await hasEtcdData(host))) {
    // A member that has forgotten its votes must not return under its old identity.
    log('warn', "the data of this host's member of etcd is gone, so the member is replaced");
    await etcd.remove(own);
  } else {
    if (!(await hasEtcdData(host))) await ensureEtcd(host, log, members);
    if (own.isLearner && hasStarted) await etcd.promote(own);
  }
}

/** Returns the voters besides `member`, and those of them that do not answer. */
export async function otherVoters(etcd: EtcdAdmin, member?: Member): Promise<{ all: Member[]; away: Member[] }> {
  const members = await etcd.members();
  const all = members.filter(({ id, isLearner }) => id !== member?.id && !isLearner);
  const healthy = await Promise.all(all.map((each) => etcd.isHealthy(each)));
  return { all, away: all.filter((_, at) => healthy[at] !== true) };
}

/** Shrinks the file of this host's member. Only one member pauses for that at a time, and only while all others run. */
export async function reclaimSpace(connection: Connection, log: Log, unusedBytesMin = UNUSED_BYTES_MIN): Promise<void> {
  const { host, etcd } = connection;
  const own = memberOf(await etcd.members(), host);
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

/** @throws OperatingError ENOTCONN if this host has a member that votes, but does not answer */
export async function checkMember({ host, etcd }: Connection): Promise<void> {
  const own = memberOf(await etcd.members(), host);
  if (own === undefined || own.isLearner) return;
  const answers = await etcd.isHealthy(own);
  if (!answers) refuse('ENOTCONN', 'it does not answer');
}

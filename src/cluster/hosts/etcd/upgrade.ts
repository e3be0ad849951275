/**
 * Keeps a release of etcd from starting on a member's data that it cannot use. A member that crashes has already told
 * the others its release, after which the former one may no longer start either.
 */
import { readdir, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { refuse } from '../../../base/errors.js';
import { ignoreAbsent } from '../../../base/expected-errors.js';
import type { KeyValueStore } from '../../api/key-value.js';
import { UNUSED_KEY } from '../../api/keys.js';
import { etcdFolder, type Host, updateFile } from '../machine/host.js';
import { ETCD_SNAPSHOT_ENTRIES } from '../machine/limits.js';
import { formatRelease, memberReleases, parseRelease, type EtcdRelease, upgradeObstacle } from './releases.js';

/** The number of snapshots that etcd keeps, which is the default of etcd's --max-snapshots. */
const SNAPSHOTS_KEPT = 5;

const notePath = (host: Host): string => join(dirname(etcdFolder(host)), 'release');

/** Returns the newest release that has been started on the member's data. */
async function notedRelease(host: Host): Promise<EtcdRelease | undefined> {
  const noted = await readFile(notePath(host), 'utf8').catch(ignoreAbsent);
  return parseRelease(noted ?? '');
}

/**
 * Notes in a file which release of etcd runs on the member's data. An older release is not noted, because it may refuse
 * the data, and the newer one must then be able to return.
 */
export async function noteRelease(host: Host, installed: EtcdRelease, hasData: boolean): Promise<void> {
  const last = hasData ? await notedRelease(host) : undefined;
  if (last !== undefined && installed.minor < last.minor) return;
  await updateFile(notePath(host), formatRelease(installed));
}

/** Returns the minor version that the whole cluster had at each of the member's last snapshots. */
async function snapshotMinors(host: Host): Promise<number[]> {
  const folder = join(etcdFolder(host), 'member', 'snap');
  const names = (await readdir(folder).catch(ignoreAbsent)) ?? [];
  const snapshots = names.filter((name) => name.endsWith('.snap')).sort();
  const minors: number[] = [];
  for (const name of snapshots.slice(-SNAPSHOTS_KEPT)) {
    const content = await readFile(join(folder, name), 'latin1').catch(ignoreAbsent);
    const found = /"Path":"\/0\/version"[^}]*"Value":"3\.(\d+)\./.exec(content ?? '');
    if (found !== null) minors.push(Number(found[1]));
  }
  return minors;
}

/**
 * A member replays its log from its last snapshot, and 3.7 crashes on the v2 requests that 3.5 writes there at each
 * start. None follows a snapshot of 3.6. Two are needed, because a crash may keep the newest file out of the log.
 */
function isReadyFor37(snapshots: readonly number[]): boolean {
  return snapshots.filter((minor) => minor >= 6).length >= 2;
}

/** Returns the minor version that every member is known to run, which is 0 unless all answer. */
async function commonMinor(kv: KeyValueStore): Promise<number> {
  const endpoints = await kv.endpoints();
  const minors = endpoints.map(({ version }) => parseRelease(version ?? '')?.minor ?? 0);
  return Math.min(...minors);
}

/** Makes a member on 3.6 take one of the snapshots that 3.7 needs, while all members answer and none runs 3.5. */
export async function prepareUpgrade(host: Host, kv: KeyValueStore): Promise<void> {
  const last = await notedRelease(host);
  if (last?.minor !== 6 || isReadyFor37(await snapshotMinors(host))) return;
  if ((await commonMinor(kv)) < 6) return;
  // etcd has no request for a snapshot, but logs even a deletion that changes nothing.
  for (let entry = 0; entry <= ETCD_SNAPSHOT_ENTRIES; entry++) await kv.transact([], [{ delete: UNUSED_KEY }]);
}

function refuseOlder(installed: EtcdRelease, minor: number): never {
  return refuse(
    'ENOTSUP',
    `etcd ${formatRelease(installed)} cannot use the data of 3.${minor}: install 3.${minor} again`,
  );
}

/** etcd allows one step back until all members have been upgraded. If one does not answer, etcd itself decides. */
async function checkStepBack(last: EtcdRelease, installed: EtcdRelease, kv: KeyValueStore | undefined): Promise<void> {
  if (installed.minor < last.minor - 1) refuseOlder(installed, last.minor);
  if (kv !== undefined && installed.minor < (await commonMinor(kv))) refuseOlder(installed, last.minor);
}

/**
 * Returns a warning if the installed etcd is older than the one that has run last. A step back that `checkUpgrade` lets
 * pass can still fail, and etcd says so only in its own log.
 */
export async function stepBackWarnings(host: Host, installed: EtcdRelease): Promise<string[]> {
  const last = await notedRelease(host);
  if (last === undefined || installed.minor >= last.minor) return [];
  const advice = `If it does not start with ${formatRelease(installed)}, install 3.${last.minor} again`;
  return [`this host's member of etcd has run ${formatRelease(last)}. ${advice}`];
}

/**
 * Returns a warning if this host's member of etcd is more than one minor release behind the others. The other members
 * may have taken two steps while this one was down. It then crashes at each start.
 */
export async function lagWarnings(host: Host, others: readonly EtcdRelease[]): Promise<string[]> {
  const last = await notedRelease(host);
  const newest = Math.max(...others.map(({ minor }) => minor));
  if (last === undefined || newest <= last.minor + 1) return [];
  return [`etcd ${formatRelease(last)} cannot work with the members on 3.${newest}: install 3.${last.minor + 1} next`];
}

/**
 * Checks the step from the release of etcd that has run last to the installed one.
 * @param kv tells the releases of the other members, if they have a majority
 * @throws OperatingError ENOTSUP unless the installed etcd can start on the member's data
 */
export async function checkUpgrade(host: Host, installed: EtcdRelease, kv?: KeyValueStore): Promise<void> {
  const last = await notedRelease(host);
  if (installed.minor === last?.minor) return;
  const snapshots = await snapshotMinors(host);
  const dataMinor = snapshots.at(-1) ?? 0;
  if (installed.minor < dataMinor) refuseOlder(installed, Math.max(dataMinor, last?.minor ?? 0));
  if (last !== undefined && installed.minor < last.minor) return checkStepBack(last, installed, kv);
  if (installed.minor === dataMinor) return;

  const name = `etcd ${formatRelease(installed)}`;
  const others = kv === undefined ? [] : await memberReleases(kv);
  for (const from of last === undefined ? others : [last, ...others]) {
    const obstacle = upgradeObstacle(from, installed);
    if (obstacle !== undefined) refuse('ENOTSUP', `${name} cannot follow ${formatRelease(from)}: ${obstacle}`);
  }
  if (installed.minor !== 7 || isReadyFor37(snapshots)) return;

  const advice = 'run 3.6 for a minute while all members answer and none runs 3.5';
  const isOlderData = last !== undefined || snapshots.some((minor) => minor < 6);
  if (isOlderData) refuse('ENOTSUP', `${name} cannot read this member's log yet: ${advice}`);
  // Ostraka 0.4.0 wrote no note, but its etcd cannot be in a cluster with 3.7.
  if (others.some(({ minor }) => minor === 7)) return;
  refuse(
    'ENOTSUP',
    `${name} may not be able to read this member's log, because ${notePath(host)} is missing or damaged: ` +
      `write the version of etcd that this host ran last into that file`,
  );
}

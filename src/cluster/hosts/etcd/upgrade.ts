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
import { formatRelease, memberReleases, parseRelease, type Release, upgradeObstacle } from './releases.js';

const notePath = (host: Host): string => join(dirname(etcdFolder(host)), 'release');

/** Returns the newest release that has been started on the member's data. */
async function notedRelease(host: Host): Promise<Release | undefined> {
  const noted = await readFile(notePath(host), 'utf8').catch(ignoreAbsent);
  return parseRelease(noted ?? '');
}

/** An older release is not noted, because it may refuse the data, and the newer one must then be able to return. */
export async function noteRelease(host: Host, installed: Release, hasData: boolean): Promise<void> {
  const last = hasData ? await notedRelease(host) : undefined;
  if (last !== undefined && installed.minor < last.minor) return;
  await updateFile(notePath(host), formatRelease(installed));
}

/**
 * A member replays its log from its last snapshot, and 3.7 crashes on the v2 requests that 3.5 writes there at each
 * start. None follows a snapshot that has 3.6 as the version of the whole cluster.
 */
async function isReadyFor37(host: Host): Promise<boolean> {
  const folder = join(etcdFolder(host), 'member', 'snap');
  const names = (await readdir(folder).catch(ignoreAbsent)) ?? [];
  const snapshots = names.filter((name) => name.endsWith('.snap'));
  const newest = snapshots.sort().at(-1);
  if (newest === undefined) return false;
  const content = await readFile(join(folder, newest), 'latin1');
  return /"Path":"\/0\/version"[^}]*"Value":"3\.6\./.test(content);
}

/** Makes a member on 3.6 take the snapshot that 3.7 needs, once no member runs 3.5. */
export async function prepareUpgrade(host: Host, kv: KeyValueStore): Promise<void> {
  const last = await notedRelease(host);
  if (last?.minor !== 6 || (await isReadyFor37(host))) return;
  const endpoints = await kv.endpoints();
  const minors = endpoints.map(({ version }) => parseRelease(version ?? '')?.minor ?? 0);
  if (minors.some((minor) => minor < 6)) return;
  // etcd has no request for a snapshot, but logs even a deletion that changes nothing.
  for (let entry = 0; entry <= ETCD_SNAPSHOT_ENTRIES; entry++) await kv.transact([], [{ delete: UNUSED_KEY }]);
}

/**
 * @param kv tells the releases of the other members, if they have a majority
 * @throws OperatingError ENOTSUP unless the installed etcd can start on the member's data
 */
export async function checkUpgrade(host: Host, installed: Release, kv?: KeyValueStore): Promise<void> {
  const last = await notedRelease(host);
  const name = `etcd ${formatRelease(installed)}`;
  if (last !== undefined && installed.minor <= last.minor) {
    // etcd itself decides about one step back, which it allows until all members have been upgraded.
    if (installed.minor >= last.minor - 1) return;
    refuse('ENOTSUP', `${name} cannot use the data of ${formatRelease(last)}: install 3.${last.minor} again`);
  }

  const others = kv === undefined ? [] : await memberReleases(kv);
  for (const from of last === undefined ? others : [last, ...others]) {
    const obstacle = upgradeObstacle(from, installed);
    if (obstacle !== undefined) refuse('ENOTSUP', `${name} cannot follow ${formatRelease(from)}: ${obstacle}`);
  }
  if (installed.minor === 7 && !(await isReadyFor37(host))) {
    refuse('ENOTSUP', `${name} cannot read this member's log yet: run 3.6 for a minute while no member runs 3.5`);
  }
}

/** Finds the installed etcd, and knows which of its releases work together. */
import { execFile } from 'node:child_process';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { refuse } from '../../../base/errors.js';
import { exists } from '../../../base/owned-files.js';
import type { KeyValueStore } from '../../api/key-value.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** A version of etcd. The major version is always 3. */
export interface EtcdRelease {
  readonly minor: number;
  readonly patch: number;
}

const MINOR_MIN = 4;
/** The first patches from which etcd supports the upgrade to the next minor release. */
const FIRST_UPGRADABLE: readonly EtcdRelease[] = [
  // Earlier patches leave promotions and removals of members out of the database from which 3.6 reads the members
  // (etcd-io/etcd#19557 and its successors).
  { minor: 5, patch: 26 },
  // See https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/.
  { minor: 6, patch: 11 },
];

export const formatRelease = ({ minor, patch }: EtcdRelease): string => `3.${minor}.${patch}`;

export function parseRelease(text: string): EtcdRelease | undefined {
  const found = /\b3\.(\d+)\.(\d+)/.exec(text);
  return found === null ? undefined : { minor: Number(found[1]), patch: Number(found[2]) };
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

/**
 * Returns the version of the installed etcd.
 * @throws OperatingError ENOENT; ENOTSUP if it is too old, or does not run
 */
export async function installedRelease(): Promise<EtcdRelease> {
  const program = await findEtcd();
  const printed = await promisify(execFile)(program, ['--version']).catch(ignoreAsUnknown);
  const release = parseRelease(printed?.stdout ?? '');
  if (release !== undefined && release.minor >= MINOR_MIN) return release;
  const flaw = release === undefined ? 'does not tell its version' : `has version ${formatRelease(release)}`;
  return refuse('ENOTSUP', `${program} ${flaw}`, 'Install etcd 3.4 or newer.');
}

/** Returns why the installed etcd cannot take over what the release `from` has written. */
export function upgradeObstacle(from: EtcdRelease, installed: EtcdRelease): string | undefined {
  const needed = FIRST_UPGRADABLE.find(({ minor, patch }) => from.minor === minor && from.patch < patch);
  if (needed !== undefined && installed.minor > from.minor) {
    return `every member must first run ${formatRelease(needed)} or a later 3.${needed.minor}`;
  }
  return installed.minor > from.minor + 1 ? `every member must first run 3.${from.minor + 1}` : undefined;
}

/** Returns why the installed etcd cannot join members of these releases. Their oldest decides what they speak. */
export function joinObstacle(members: readonly EtcdRelease[], installed: EtcdRelease): string | undefined {
  const [oldest] = members.toSorted((a, b) => a.minor - b.minor || a.patch - b.patch);
  if (oldest === undefined) return undefined;
  const cause =
    installed.minor < oldest.minor ? 'etcd takes no member of an older release' : upgradeObstacle(oldest, installed);
  if (cause === undefined) return undefined;
  return `this machine has etcd ${formatRelease(installed)}, and the cluster has ${formatRelease(oldest)}: ${cause}`;
}

/** Returns the releases of the members that answer. */
export async function memberReleases(kv: KeyValueStore): Promise<EtcdRelease[]> {
  const endpoints = await kv.endpoints();
  return endpoints.flatMap(({ version }) => parseRelease(version ?? '') ?? []);
}

/**
 * Checks that the installed etcd can join the running members.
 * @throws OperatingError ENOTSUP unless this machine could become a member; EAGAIN if it can when the members have its
 * release too; ENOTCONN if no member answers
 */
export async function checkMayJoin(kv: KeyValueStore): Promise<void> {
  const members = await memberReleases(kv);
  if (members.length === 0) refuse('ENOTCONN', 'no member of etcd tells its version');
  const installed = await installedRelease();
  const hint = 'Install the release of etcd that the other hosts have.';
  const obstacle = joinObstacle(members, installed);
  if (obstacle !== undefined) refuse('ENOTSUP', obstacle, hint);
  // A leader on 3.6 may send a new member the whole log, with entries of 3.5 on which 3.7 crashes.
  if (installed.minor === 7 && members.some(({ minor }) => minor < 7)) {
    refuse('EAGAIN', `this machine has etcd ${formatRelease(installed)}, which cannot join members on 3.6`, hint);
  }
}

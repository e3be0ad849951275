/** Names the systemd units of a pool, and reads from their files what this machine starts at boot. */
import { stat } from 'node:fs/promises';
import { homedir, userInfo } from 'node:os';
import { isAbsolute, join, resolve } from 'node:path';
import { orElse } from '../../base/errors.js';
import { exists } from '../../base/owned-files.js';
import { ownUid } from './folders.js';
import { readFstabLines } from './fstab.js';

/** Returns the names of a pool's units. */
export function unitNames(pool: string): { readonly service: string; readonly scrub: string; readonly timer: string } {
  return {
    service: `ostraka@${pool}.service`,
    scrub: `ostraka-scrub@${pool}.service`,
    timer: `ostraka-scrub@${pool}.timer`,
  };
}

/** Returns the service that mounts a cluster or a partition. The node has a service of its own. */
export const nodeMountUnitName = (pool: string): string => `ostraka-mount@${pool}.service`;

/** Returns the directory for systemd units: the given one, or else that of the system or of the user. */
export function unitFolder(given: string | undefined): string {
  if (given !== undefined) return resolve(given);
  return ownUid() === 0 ? '/etc/systemd/system' : join(userFolder('XDG_CONFIG_HOME', '.config'), 'systemd', 'user');
}

/** Returns one of the user's XDG base directories. @param usual its default, below the home directory */
export function userFolder(variable: string, usual: string): string {
  const value = process.env[variable];
  return value !== undefined && isAbsolute(value) ? value : join(homedir(), usual);
}

/** Whether systemd runs this machine. The test is that of sd_booted(3). */
export async function isManaged(): Promise<boolean> {
  return stat('/run/systemd/system').then((found) => found.isDirectory(), orElse(false));
}

/** Whether this user's service manager runs without a login. */
export async function startsAtBoot(): Promise<boolean> {
  if (ownUid() === 0) return true;
  const isLingering = async (): Promise<boolean> => exists(join('/var/lib/systemd/linger', userInfo().username));
  // A uid may have no name.
  return isLingering().catch(orElse(false));
}

/** Whether a unit is enabled, in a service manager that runs without a login. */
async function isWanted(target: string, unit: string): Promise<boolean> {
  if (!(await startsAtBoot())) return false;
  const link = join(unitFolder(undefined), `${target}.target.wants`, unit);
  return exists(link).catch(orElse(false));
}

/** Whether this machine starts a pool, and its scrub timer, at boot. */
export interface BootState {
  readonly startsPool: boolean;
  readonly startsScrubTimer: boolean;
}

/**
 * Returns what this machine starts at boot for a pool. Returns undefined on a machine without systemd, where anything
 * may start the pool.
 */
export async function readBootState(pool: string): Promise<BootState | undefined> {
  if (!(await isManaged())) return undefined;
  const { service, timer } = unitNames(pool);
  const fstab = await readFstabLines(pool);
  const isInFstab = fstab.some(({ options }) => !options.includes('noauto'));
  const hasService = await isWanted(ownUid() === 0 ? 'multi-user' : 'default', service);
  return { startsPool: hasService || isInFstab, startsScrubTimer: await isWanted('timers', timer) };
}

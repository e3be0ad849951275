/** Asks the running systemd about a pool's service, and starts it. */
import { stat } from 'node:fs/promises';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { ignoreFailure, orElse, refuse } from '../../../base/errors.js';
import { exists } from '../../../base/owned-files.js';
import { mountsAt } from '../../../frontend/fuse/mount-table.js';
import { pathResolver } from '../../../frontend/fuse/physical-path.js';
import { ownUid } from '../../../pool/config/folders.js';
import type { Output } from '../../shared/output.js';
import type { Installed } from './installed-units.js';
import { unitNames, type UnitOptions } from './service-units.js';
import { runProgram } from './system.js';

export const LINGER_WARNING =
  'the service of a user starts at boot, and runs on after a logout, only after "loginctl enable-linger".';

/** Whether systemd runs this machine. The test is that of sd_booted(3). */
export async function isManaged(): Promise<boolean> {
  return stat('/run/systemd/system').then((found) => found.isDirectory(), orElse(false));
}

export function scope(): string[] {
  return ownUid() === 0 ? [] : ['--user'];
}

export function systemctl(args: readonly string[]): Promise<void> {
  const units = args.filter((word) => word.includes('@')).flatMap((unit) => ['-u', unit]);
  const journal = ['journalctl', ...scope(), '-e', ...units].join(' ');
  return runProgram('systemctl', [...scope(), ...args], `For details, run: ${journal}`);
}

const commandText = (verb: string, pool: string): string =>
  ['systemctl', ...scope(), verb, unitNames(pool).service].join(' ');

/** Whether this user's service manager runs without a login. */
export async function startsAtBoot(): Promise<boolean> {
  if (ownUid() === 0) return true;
  const isLingering = async (): Promise<boolean> => exists(join('/var/lib/systemd/linger', userInfo().username));
  // A uid may have no name.
  return isLingering().catch(orElse(false));
}

/**
 * systemd applies a changed unit only at its next start, and a restart would break the open files.
 * @throws OperatingError EBUSY if the change of a running mount is wanted now
 */
export async function checkRunningService(
  output: Output,
  installed: Installed | undefined,
  { pool, mountpoint, mountOptions }: UnitOptions,
  isWantedNow: boolean,
): Promise<void> {
  // Without a unit of its own, a service runs from the package's template.
  const earlier = installed ?? { mountpoint: `/srv/${pool}`, mountOptions: '' };
  if (earlier.mountpoint === mountpoint && earlier.mountOptions === mountOptions) return;
  if (!(await isManaged())) return;
  const isActive = await systemctl(['is-active', unitNames(pool).service]).then(() => true, orElse(false));
  if (!isActive) return;
  const message = `the service of pool "${pool}" is running with another mount point or other mount options`;
  if (isWantedNow) refuse('EBUSY', message, `Nothing was changed. Run "${commandText('stop', pool)}" first.`);
  output.warning(`${message}. It keeps them until "${commandText('restart', pool)}".`);
}

async function isMountedAt(pool: string, mountpoint: string): Promise<boolean> {
  const physical = await pathResolver();
  const { path } = await physical(mountpoint);
  const mounts = await mountsAt(path);
  return mounts.at(-1)?.source === pool;
}

/** @throws OperatingError if the pool does not run as the units say afterwards */
export async function enableService(
  output: Output,
  { pool, mountpoint }: UnitOptions,
  units: readonly string[],
): Promise<void> {
  if (!(await isManaged())) {
    refuse(
      'ENOTCONN',
      'systemd is not running, so nothing was enabled',
      'The units were written. Enable them once systemd is running.',
    );
  }
  // systemd refuses a start after too many failed ones. The reset fails for a unit that it has not loaded yet.
  await systemctl(['reset-failed', unitNames(pool).service]).catch(ignoreFailure);
  await systemctl(['enable', '--now', ...units]);
  if (mountpoint !== undefined && !(await isMountedAt(pool, mountpoint))) {
    refuse(
      'EBUSY',
      `the service is running, but pool "${pool}" is not mounted at ${mountpoint}`,
      `Run "${commandText('restart', pool)}". "${commandText('cat', pool)}" shows whether a drop-in overrides the unit.`,
    );
  }
  const how = mountpoint === undefined ? 'served' : `mounted at ${mountpoint}`;
  const when = (await startsAtBoot()) ? 'at every boot' : 'whenever you are logged in';
  output.line(`Pool "${pool}" is ${how}, now and ${when}.`);
}

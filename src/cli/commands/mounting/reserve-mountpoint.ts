/** Locks the mount point of a pool that is mounted at boot, so that it accepts no files while the pool is away. */
import { readdir } from 'node:fs/promises';
import { recordStrayFiles } from '../../../admin/client/crash-report.js';
import { asOperatingError, orElse, type ErrnoName } from '../../../base/errors.js';
import { ignoreCodes, ignoreOptionalStep, ignoreReportedElsewhere } from '../../../base/expected-errors.js';
import { belowMounts } from '../../../base/native/native-fuse.js';
import { shellWordForMessage } from '../../../base/printable.js';
import { isMountpointLocked, lockMountpoint, unlockMountpoint } from '../../../frontend/fuse/mountpoint-lock.js';
import { isPoolMount, listMountsAtPath, listMountsAtStoredPath } from '../../../frontend/fuse/mount-table.js';
import { isStaleMount, mayMount } from '../../../frontend/fuse/stale-mount.js';
import {
  findBindMountBelow,
  holdsFiles,
  moveStrayFiles,
  removeEmptyDirectories,
  type StrayFiles,
} from '../../../frontend/fuse/stray-files.js';
import { pathResolver } from '../../../frontend/fuse/physical-path.js';
import { readFstabLines } from '../../../pool/config/fstab.js';
import type { PoolIdentity } from '../../../pool/config/folders.js';
import { mountSources } from '../../../pool/config/partition-name.js';
import { definedPools, readDefinition } from '../../../pool/config/pool-definition.js';
import { nodeMountUnitName, unitFolder, unitNames } from '../../../pool/config/units.js';
import type { CommandContext } from '../../shared/context.js';
import { readInstalled } from './installed-units.js';

const REMEDIES: Partial<Record<ErrnoName, string>> = {
  EPERM: ' If an earlier release wrote the unit, run "ostraka systemd install" again.',
  EBUSY: ' Only root can lock it below a mount, so "ostraka unmount" will do that.',
};

/** Returns whether fstab(5) mounts this source, or any pool if none is given, at this path during the boot. */
export async function isMountedByFstab(source: string | undefined, path: string): Promise<boolean> {
  const physical = await pathResolver();
  for (const { mountpoint, options } of await readFstabLines(source)) {
    const listed = await physical(mountpoint);
    if (listed.path === path && !options.includes('noauto')) return true;
  }
  return false;
}

/**
 * Sets the lock, or warns. A pool is more useful with an open mount point than without a mount.
 * @param keepsContent the operator has asked to mount over the directory's entries
 */
async function lockOrWarn({ output }: CommandContext, path: string, keepsContent: boolean): Promise<void> {
  try {
    await lockMountpoint(path);
  } catch (thrown) {
    const { code } = asOperatingError(thrown);
    // The next daemon locks the directory below a user's dead mount.
    if (code === 'EBUSY' && (await isStaleMount(path))) return;
    if (code === 'ENOTEMPTY' && keepsContent) return;
    const risk = `${path} cannot be locked (${code}), so programs can write there while the pool is not mounted.`;
    output.warning(risk + (REMEDIES[code] ?? ''));
  }
}

/** Empties the directory, also below a mount. */
async function emptyMountpoint(path: string): Promise<StrayFiles | undefined> {
  const empty = async (bare: string): Promise<StrayFiles | undefined> => {
    const names = await readdir(bare).catch(orElse([]));
    if (names.length === 0) return undefined;
    // If a lock stays, the move fails and says so.
    await unlockMountpoint(path).catch(ignoreReportedElsewhere);
    await removeEmptyDirectories(bare);
    return moveStrayFiles(path, { bare, beside: bare });
  };
  // The source of a bind mount must stay. The lock then reports that the directory is not empty.
  if ((await findBindMountBelow(path)) !== undefined) return undefined;
  const isCovered = (await listMountsAtPath(path)).length > 0;
  // Only root can look below a mount.
  return isCovered ? belowMounts(path, empty).catch(ignoreOptionalStep) : empty(path);
}

/**
 * Empties and locks the mount point.
 * @param keepsContent the operator has asked to mount over it
 */
export async function reserveMountpoint(
  context: CommandContext,
  pool: PoolIdentity,
  path: string,
  keepsContent: boolean,
): Promise<void> {
  const { folders, output } = context;
  const found = keepsContent ? undefined : await emptyMountpoint(path);
  if (found !== undefined) {
    output.warning(found.message);
    await recordStrayFiles(folders, pool, found.message, (_level, text) => output.warning(text));
  }
  await lockOrWarn(context, path, keepsContent);
}

/**
 * Reserves the mount point of a new service. A directory that holds files or another file system is left alone, because
 * the service will refuse it.
 */
export async function reserveForService(
  context: CommandContext,
  pool: string,
  mountpoint: string,
  keepsContent: boolean,
): Promise<void> {
  const physical = await pathResolver();
  const { path } = await physical(mountpoint);
  const mounted = (await listMountsAtPath(path)).at(-1);
  const definition = await readDefinition(context.folders, pool);
  const isOwn = mounted !== undefined && isPoolMount(mounted) && mountSources(definition).includes(mounted.source);
  if (mounted !== undefined && !isOwn) return;
  const hasFiles = mounted === undefined ? await holdsFiles(path).catch(orElse(true)) : false;
  if (hasFiles && !keepsContent) return;
  await reserveMountpoint(context, definition, path, keepsContent);
}

/** Returns whether a line in fstab or an installed service mounts any pool at this path. */
async function isUsedAtBoot({ folders }: CommandContext, path: string): Promise<boolean> {
  if (await isMountedByFstab(undefined, path)) return true;
  const physical = await pathResolver();
  for (const pool of await definedPools(folders)) {
    for (const unit of [unitNames(pool).service, nodeMountUnitName(pool)]) {
      const installed = await readInstalled(unitFolder(undefined), pool, unit).catch(ignoreCodes('EACCES'));
      if (installed?.mountpoint === undefined) continue;
      const listed = await physical(installed.mountpoint);
      if (listed.path === path) return true;
    }
  }
  return false;
}

/** Sets the lock that a user could not set while a mount covered the directory. */
export async function lockAfterUnmount(context: CommandContext, path: string): Promise<void> {
  const isCovered = (await listMountsAtStoredPath(path)).length > 0;
  if (mayMount() || isCovered || !(await isUsedAtBoot(context, path))) return;
  await lockOrWarn(context, path, true);
}

/** Unlocks the mount point of a service or a pool that is gone, unless a pool still belongs there. */
export async function releaseMountpoint(context: CommandContext, mountpoint: string): Promise<void> {
  const { output } = context;
  const physical = await pathResolver();
  const { path } = await physical(mountpoint);
  const isMounted = (await listMountsAtStoredPath(path)).some(isPoolMount);
  if (isMounted || (await isUsedAtBoot(context, path))) {
    if ((await isMountpointLocked(path)) === false) return;
    const command = `${mayMount() ? 'chattr -i' : 'chmod +x'} ${shellWordForMessage(path)}`;
    output.note(`${path} stays locked against writes, because it is still used. Once it is not, run: ${command}`);
    return;
  }
  await unlockMountpoint(path).catch((thrown: unknown) => {
    const { code } = asOperatingError(thrown);
    if (code !== 'ENOENT') output.warning(`${path} may still be locked against writes (${code}).`);
  });
}

/** `ostraka mount`: starts the daemon of a pool. It returns when the mount is usable or, in the foreground, when the daemon exits. */
import { readdir, stat } from 'node:fs/promises';
import { join, resolve, sep } from 'node:path';
import type { Command } from 'commander';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import { asOperatingError, ignoreFailure, OperatingError } from '../../base/errors.js';
import { shellWord } from '../../base/printable.js';
import type { Folders } from '../../config/folders.js';
import { becomeDaemon, launchDaemon, type Launched } from '../../process/launch.js';
import { mountOptionNames, parseMountOptions, mountOptionWarnings, splitMountOptions } from '../../config/mount-options.js';
import { definedPools, definitionPath, findDefinition, readDefinition } from '../../config/pool-definition.js';
import { refuseMountedPool } from '../../admin/client/pool-status.js';
import { serviceManagerOf } from '../../process/service-manager.js';
import { takeoverOf } from '../../process/takeover.js';
import { mountsAt } from '../../frontend/fuse/mount-table.js';
import { isStaleMount, mayMount } from '../../frontend/fuse/stale-mount.js';
import { BINDINGS } from '../../frontend/api/mount.js';
import { unlockPool, unlockService } from '../keys/unlock-pool.js';
import type { Context } from '../shared/context.js';
import { pathResolver } from '../shared/physical-path.js';

interface MountArguments {
  readonly foreground?: boolean;
  readonly options?: string[];
  readonly binding?: string;
}

export function addMount(program: Command, context: Context): void {
  program
    .command('mount')
    .description('mount a pool; returns when the mount is usable')
    .argument('<NAME>', 'the pool')
    .argument('<MOUNTPOINT>', 'an empty directory')
    .option('--foreground', 'stay in the foreground, log to standard error, and unmount on Ctrl-C; for services')
    .option('-o, --options <OPT,...>', `mount options: ${mountOptionNames}`, (value: string, before: string[]) => [...before, value], [])
    .option('--binding <NAME>', `the FUSE binding: ${BINDINGS.join(', ')} (docs/start/mounting.md lists the limits of the latter)`)
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka mount photos /srv/photos\n  ostraka mount photos /srv/photos -o ro,allow_other\n')
    .action(async (name: string, mountpoint: string, options: MountArguments) => {
      const lists = [...(options.options ?? []), ...(options.binding === undefined ? [] : [`binding=${options.binding}`])];
      if (options.foreground === true && serviceManagerOf(process.env, process.pid) !== undefined)
        throw await mountAsService(context, name, mountpoint, lists);
      const launched = await mountPool(context, name, mountpoint, lists, options.foreground === true ? 'foreground' : 'background');
      if (options.foreground === true) return waitInForeground(launched);
      context.output.line(
        `Pool "${name}" is mounted at ${resolve(mountpoint)}${launched.readOnlyReason === undefined ? '' : ', read-only'}.`,
      );
      if (launched.endpoint !== undefined) context.output.line(`It serves S3 at ${launched.endpoint}`);
    });
}

interface CheckedMount {
  readonly folders: Folders;
  readonly pool: string;
  readonly mountpoint: string;
  readonly mountOptions: string;
  readonly keys: PoolKeys | undefined;
}

function optionWarnings(lists: readonly string[]): string[] {
  return mountOptionWarnings(lists, { root: mayMount(), byMount8: false });
}

/** Checks the options, the pool's state and the mount point before a daemon is started, and then unlocks an encrypted pool. */
async function checkMount(
  context: Context,
  pool: string,
  mountpoint: string,
  optionLists: readonly string[],
  unlock = unlockPool,
): Promise<CheckedMount> {
  const { folders, output } = context;
  const { nonEmpty, keyFile } = parseMountOptions(optionLists);
  context.keyFile ??= keyFile;
  for (const warning of optionWarnings(optionLists)) output.warning(warning);
  const definition = await readDefinition(folders, pool);
  // A symbolic link may lead to the dead or waiting mount of an earlier daemon, which only the mount table can identify.
  const { path: target } = await (await pathResolver())(resolve(mountpoint));
  // Skip the checks for a mount that the service manager kept for a takeover: no daemon answers for it yet.
  if (takeoverOf(process.env, process.pid) === undefined) {
    if (definition.cluster === undefined) await refuseMountedPool(folders, definition);
    await checkMountpoint(target, nonEmpty);
    await refuseOverDisks(folders, resolve(mountpoint), target);
  }
  // On a node of a cluster, only the partition's leader decrypts.
  const keys = definition.cluster === undefined ? await unlock(context, definition) : undefined;
  return { folders, pool, mountpoint: target, mountOptions: splitMountOptions(optionLists).join(','), keys };
}

/** Turns this process into the daemon, so that the service manager watches it directly. Returns only on failure, with the error. */
async function mountAsService(context: Context, name: string, mountpoint: string, optionLists: readonly string[]): Promise<OperatingError> {
  return becomeDaemon(await checkMount(context, name, mountpoint, optionLists, unlockService));
}

/** Checks the arguments, starts the daemon and prints its warnings and the JSON result. Resolves when the mount is usable. */
export async function mountPool(
  context: Context,
  name: string,
  mountpoint: string,
  optionLists: readonly string[],
  mode: 'background' | 'foreground' | 'foreground with log file',
): Promise<Launched> {
  const { output } = context;
  const checked = await checkMount(context, name, mountpoint, optionLists);
  const launched = await launchDaemon({
    ...checked,
    foreground: mode !== 'background',
    logsToFile: mode !== 'foreground',
    progress: (text) => {
      output.remark(text);
    },
  });
  const readOnly = launched.readOnlyReason !== undefined || parseMountOptions(optionLists).readOnly;
  if (launched.readOnlyReason !== undefined) output.warning(`the pool is read-only: ${launched.readOnlyReason}`);
  for (const message of launched.messages) output.warning(message);
  output.result({
    pool: name,
    mountpoint: checked.mountpoint,
    endpoint: launched.endpoint ?? null,
    read_only: readOnly,
    read_only_reason: launched.readOnlyReason ?? null,
    warnings: [...optionWarnings(optionLists), ...launched.messages],
  });
  return launched;
}

/** A mount hides the directories below it. Disks there would go offline, and an offline disk could not return. */
async function refuseOverDisks(folders: Folders, path: string, physical: string): Promise<void> {
  const inside = [path, physical].map((name) => join(name, sep));
  for (const name of await definedPools(folders)) {
    // A damaged definition must not keep other pools from being mounted.
    const definition = await findDefinition(folders, name).catch(ignoreFailure);
    // Paths are compared as text, because resolving a path on a hung disk would hang too.
    const hidden = definition?.members.find(({ directory }) => inside.some((above) => join(directory, sep).startsWith(above)));
    if (hidden !== undefined)
      throw new OperatingError('EBUSY', `the mount would hide ${hidden.directory}, a disk of pool "${name}"`, {
        path,
        hint: `Choose a mount point that contains no disks. If that pool no longer exists, remove ${definitionPath(folders, name)}.`,
      });
  }
}

/** Requires an empty directory on which nothing is mounted. A dead daemon's mount is accepted, because the new daemon removes it. */
async function checkMountpoint(path: string, nonEmpty: boolean): Promise<void> {
  if (await isStaleMount(path)) return;
  const mounted = (await mountsAt(path)).at(-1);
  if (mounted !== undefined)
    throw new OperatingError('EBUSY', `another file system is already mounted here (${mounted.type})`, {
      path,
      hint: 'Choose another mount point, or unmount that first.',
    });
  const hint = 'Give an empty directory.';
  try {
    if (!(await stat(path)).isDirectory()) throw new OperatingError('ENOTDIR', 'the mount point is not a directory', { path, hint });
    if (nonEmpty || (await readdir(path)).length === 0) return;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT')
      throw new OperatingError('ENOENT', 'the mount point does not exist', { path, hint: `Create it first: mkdir -p ${shellWord(path)}` });
    throw asOperatingError(error, { path });
  }
  throw new OperatingError('ENOTEMPTY', 'the mount point is not empty', {
    path,
    hint: 'Give an empty directory, or use -o nonempty to hide its contents while the pool is mounted.',
  });
}

/**
 * Forwards stop signals to the daemon and waits for it to exit.
 * @throws OperatingError EIO unless it exits with 0
 */
export async function waitInForeground(launched: Launched): Promise<void> {
  const stop = (): void => {
    launched.stop();
  };
  process.on('SIGINT', stop).on('SIGTERM', stop).on('SIGHUP', stop);
  const how = await launched.ended;
  if (how !== 0)
    throw new OperatingError('EIO', `the daemon exited with ${how}`, {
      path: launched.logPath,
      hint: `See its ${launched.logPath === undefined ? 'messages above' : 'log'} for the cause. The next mount recovers the pool.`,
    });
}

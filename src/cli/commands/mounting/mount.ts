/**
 * `ostraka mount` and `serve`: start the daemon of a pool. They return when it is usable or, in the foreground, when it
 * exits.
 */
import { stat } from 'node:fs/promises';
import { join, resolve, sep } from 'node:path';
import { refuseMountedPool } from '../../../admin/client/pool-status.js';
import { systemClock } from '../../../base/async/clock.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { OperatingError, asOperatingError, isErrno } from '../../../base/errors.js';
import { shellWordForMessage } from '../../../base/printable.js';
import { retry, steady } from '../../../base/tasks/backoff.js';
import type { Folders } from '../../../pool/config/folders.js';
import { readLastMountpoint } from '../../../pool/config/last-mount.js';
import {
  mountOptionNames,
  parseMountOptions,
  mountOptionWarnings,
  splitMountOptions,
} from '../../../pool/config/mount-options.js';
import { readDefinition, definedPools, definitionPath, findDefinition } from '../../../pool/config/pool-definition.js';
import { BINDINGS } from '../../../frontend/api/mount.js';
import { listMountsAtPath, mountTable } from '../../../frontend/fuse/mount-table.js';
import { isStaleMount, mayMount } from '../../../frontend/fuse/stale-mount.js';
import { findBindMountBelow, holdsFiles } from '../../../frontend/fuse/stray-files.js';
import { becomeDaemon, SERVE, type Launched } from '../../../pool/process/launch.js';
import { findServiceManager } from '../../../pool/process/service-manager.js';
import { findTakeover } from '../../../pool/process/takeover.js';
import { unlockPool, unlockService } from '../../keys/unlock-pool.js';
import { command, type CommandSession } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { POOL, append } from '../../shared/parameters.js';
import { pathResolver } from '../../../frontend/fuse/physical-path.js';
import { present } from '../../shared/values.js';
import { warnOfStart } from '../../shared/with-pool.js';
import { launchForCommand, waitInForeground } from './foreground.js';
import { isMountedByFstab, reserveMountpoint } from './reserve-mountpoint.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** How long mount(8) waits for a cluster. The line of `ostraka systemd fstab` allows it ten minutes. */
const CLUSTER_WAIT_MS = 9 * 60_000;
const CLUSTER_RETRY_MS = 2000;

export const mount = command('mount', 'mount a pool; returns when the mount is usable', {
  clusterName: 'first',
  takes: {
    ...POOL,
    '<MOUNTPOINT>': 'a directory without files',
    '--foreground': 'stay in the foreground, log to standard error, and unmount on Ctrl-C; for services',
    '-o, --options <OPT,...>': { about: `mount options: ${mountOptionNames}`, collect: append, default: [] },
    '--binding <NAME>': `the FUSE binding: ${BINDINGS.join(', ')} (docs/start/mounting.md lists the limits of the latter)`,
  },
  examples: ['photos /srv/photos', 'photos /srv/photos -o ro,allow_other'],
}).action(async ({ context, output, pool }, { mountpoint, foreground, options, binding }) => {
  const lists = present(...options, binding !== undefined && `binding=${binding}`);
  // This process becomes the daemon, so that the service manager watches it directly. That returns only on failure.
  if (isService(foreground)) {
    throw await becomeDaemon(await checkMount(context, pool, mountpoint, lists, { asService: true }));
  }
  const launched = await mountPool(context, pool, mountpoint, lists, foreground ? 'foreground' : 'background');
  if (foreground) return waitInForeground(launched);
  const mode = launched.readOnlyReason === undefined ? '' : ', read-only';
  output.line(`Pool "${namedSource(context, pool)}" is mounted at ${resolve(mountpoint)}${mode}.`);
  if (launched.endpoint !== undefined) output.line(`It serves S3 at ${launched.endpoint}`);
});

export const serve = command('serve', 'run a pool without a mount, for S3; needs neither root nor FUSE', {
  takes: { ...POOL, '--foreground': 'stay in the foreground, log to standard error, and stop on Ctrl-C; for services' },
  help: `
The daemon serves S3 as "ostraka s3 enable" has configured it, and does the same
background work as for a mount. "ostraka stop" ends it. A mounted pool serves S3
too, and does not need this command. In a cluster, it starts this
machine's node.

Example:
  ostraka s3 enable photos
  ostraka serve photos
  ostraka stop photos`,
}).action(async ({ context, folders, output, pool }, { foreground = false }) => {
  const definition = await readDefinition(folders, pool);
  const { cluster } = definition;
  if (cluster !== undefined && cluster.partition !== 0) {
    throw new OperatingError('EINVAL', `pool "${pool}" is a partition, which the node of its cluster serves`, {
      hint: `Start the node with: ostraka serve ${cluster.name}`,
    });
  }
  await refuseMountedPool(folders, definition, { staysOpen: true });
  const unlock = isService(foreground) ? unlockService : unlockPool;
  const keys = await unlock(context, definition);
  const daemon = { folders, pool, mountpoint: undefined, work: SERVE, mountOptions: '', keys };
  if (isService(foreground)) throw await becomeDaemon(daemon);

  const launched = await launchForCommand({ ...daemon, foreground, progress: (text) => output.remark(text) });
  const { readOnlyReason = null, endpoint = null } = launched;
  const warnings = present(
    ...launched.messages,
    endpoint === null && `S3 is not enabled yet. Run: ostraka s3 enable ${pool}`,
  );
  warnOfStart(output, { ...launched, messages: warnings });
  output.line(
    endpoint === null ? `Pool "${pool}" is running without a mount.` : `Pool "${pool}" serves S3 at ${endpoint}`,
  );
  output.result({ pool, endpoint, read_only: readOnlyReason !== null, read_only_reason: readOnlyReason, warnings });
  if (foreground) await waitInForeground(launched);
});

const isService = (foreground = false): boolean =>
  foreground && findServiceManager(process.env, process.pid) !== undefined;

export type MountContext = CommandContext & Pick<CommandSession, 'namesFirstPartition'>;

/** Returns the name by which the mount table and fstab(5) know the mount that the command names. */
export const namedSource = ({ namesFirstPartition }: MountContext, pool: string): string =>
  namesFirstPartition === true ? `${pool}.0` : pool;

interface CheckedMount {
  readonly folders: Folders;
  readonly pool: string;
  readonly firstPartitionOnly: boolean;
  readonly mountpoint: string;
  readonly mountOptions: string;
  readonly keys: PoolKeys | undefined;
}

function optionWarnings(lists: readonly string[]): string[] {
  return mountOptionWarnings(lists, { root: mayMount(), byMount8: false });
}

/**
 * Checks the options, the pool's state and the mount point before a daemon is started, and then unlocks an encrypted
 * pool.
 */
export async function checkMount(
  context: MountContext,
  pool: string,
  mountpoint: string,
  optionLists: readonly string[],
  { asService = false } = {},
): Promise<CheckedMount> {
  const { folders, output, namesFirstPartition: firstPartitionOnly = false } = context;
  const { nonEmpty, keyFile } = parseMountOptions(optionLists);
  context.keyFile ??= keyFile;
  for (const warning of optionWarnings(optionLists)) output.warning(warning);
  const definition = await readDefinition(folders, pool);
  // A symbolic link may lead to the dead or waiting mount of an earlier daemon, which only the mount table can
  // identify.
  const physical = await pathResolver();
  const { path: target } = await physical(resolve(mountpoint));
  // Skip the checks for a mount that the service manager kept for a takeover: no daemon answers for it yet.
  if (findTakeover(process.env, process.pid) === undefined) {
    if (definition.cluster === undefined) await refuseMountedPool(folders, definition, { staysOpen: true });
    const mountsAtBoot = asService || (await isMountedByFstab(namedSource(context, pool), target));
    await checkMountpoint(target, nonEmpty).catch(async (error: unknown) => {
      // One late write at a shutdown must not keep the pool from starting at the next boot.
      const isUsualPlace = mountsAtBoot && (await readLastMountpoint(folders, definition)) === target;
      if (!isUsualPlace || !isErrno(error, 'ENOTEMPTY')) throw error;
      if (await hasMountBelow(target)) throw error;
      await refuseBoundDirectories(target);
    });
    await refuseOverDisks(folders, resolve(mountpoint), target);
    if (mountsAtBoot) await reserveMountpoint(context, definition, target, nonEmpty);
  }
  const unlock = asService ? unlockService : unlockPool;
  // On a node of a cluster, only the partition's leader decrypts.
  const keys = definition.cluster === undefined ? await unlock(context, definition) : undefined;
  const mountOptions = splitMountOptions(optionLists).join(',');
  return { folders, pool, firstPartitionOnly, mountpoint: target, mountOptions, keys };
}

/**
 * Checks the arguments, starts the daemon and prints its warnings and the JSON result. Resolves when the mount is
 * usable.
 * @param waitsForCluster keep trying for a while if the pool's cluster does not serve yet
 */
export async function mountPool(
  context: MountContext,
  name: string,
  mountpoint: string,
  optionLists: readonly string[],
  mode: 'background' | 'foreground' | 'foreground with log file',
  { waitsForCluster = false } = {},
): Promise<Launched> {
  const { folders, output } = context;
  const checked = await checkMount(context, name, mountpoint, optionLists);
  const launch = (): Promise<Launched> =>
    launchForCommand({
      ...checked,
      foreground: mode !== 'background',
      logsToFile: mode !== 'foreground',
      progress: (text) => output.remark(text),
    });
  const { cluster } = await readDefinition(folders, name);
  const launched = await (waitsForCluster && cluster !== undefined ? onceClusterServes(context, launch) : launch());
  const readOnly = launched.readOnlyReason !== undefined || parseMountOptions(optionLists).readOnly;
  warnOfStart(output, launched);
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

function onceClusterServes({ output }: CommandContext, launch: () => Promise<Launched>): Promise<Launched> {
  const endMs = systemClock.monotonicMs() + CLUSTER_WAIT_MS;
  return retry(systemClock, steady(CLUSTER_RETRY_MS), launch, (thrown, failures) => {
    const mayPass = isErrno(thrown, 'ENOTCONN') || isErrno(thrown, 'EIO');
    if (mayPass && failures === 1) output.note(`${asOperatingError(thrown).message}: waiting…`);
    return mayPass && systemClock.monotonicMs() < endMs;
  });
}

/** A mount hides the directories below it. Disks there would go offline, and an offline disk could not return. */
async function refuseOverDisks(folders: Folders, path: string, physical: string): Promise<void> {
  const inside = [path, physical].map((name) => join(name, sep));
  for (const name of await definedPools(folders)) {
    // A damaged definition must not keep other pools from being mounted.
    const definition = await findDefinition(folders, name).catch(ignoreAsUnknown);
    // Paths are compared as text, because resolving a path on a hung disk would hang too.
    const hidden = definition?.members.find(({ directory }) =>
      inside.some((above) => join(directory, sep).startsWith(above)),
    );
    if (hidden !== undefined) {
      throw new OperatingError('EBUSY', `the mount would hide ${hidden.directory}, a disk of pool "${name}"`, {
        path,
        hint:
          'Choose a mount point that contains no disks. ' +
          `If that pool no longer exists, remove ${definitionPath(folders, name)}.`,
      });
    }
  }
}

async function hasMountBelow(path: string): Promise<boolean> {
  const mounts = await mountTable();
  return mounts.some(({ mountpoint }) => mountpoint.startsWith(join(path, sep)));
}

/** A bind mount of a directory in the bare mount point would keep writing to the disk below the pool. */
async function refuseBoundDirectories(path: string): Promise<void> {
  const bound = await findBindMountBelow(path);
  if (bound !== undefined) {
    throw new OperatingError('EBUSY', `${bound.mountpoint} is a bind mount of a directory that the pool would cover`, {
      path,
      hint: 'Unmount it, and bind it again after the pool is mounted.',
    });
  }
}

/**
 * Requires a directory without files on which nothing is mounted. A dead daemon's mount is accepted, because the new
 * daemon replaces it.
 */
async function checkMountpoint(path: string, nonEmpty: boolean): Promise<void> {
  if (await isStaleMount(path)) return;
  const mounts = await listMountsAtPath(path);
  const mounted = mounts.at(-1);
  if (mounted !== undefined) {
    throw new OperatingError('EBUSY', `another file system is already mounted here (${mounted.type})`, {
      path,
      hint: 'Choose another mount point, or unmount that first.',
    });
  }

  const hint = 'Give an empty directory.';
  try {
    const found = await stat(path);
    if (!found.isDirectory()) {
      throw new OperatingError('ENOTDIR', 'the mount point is not a directory', { path, hint });
    }
    if (nonEmpty) return;
    const isInUse = (await hasMountBelow(path)) || (await holdsFiles(path));
    if (!isInUse) return await refuseBoundDirectories(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') {
      throw new OperatingError('ENOENT', 'the mount point does not exist', {
        path,
        hint: `Create it first: mkdir -p ${shellWordForMessage(path)}`,
      });
    }
    throw asOperatingError(error, { path });
  }
  throw new OperatingError('ENOTEMPTY', 'the mount point is not empty', {
    path,
    hint: 'Give an empty directory, or use -o nonempty to hide its contents while the pool is mounted.',
  });
}

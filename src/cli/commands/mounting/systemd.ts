/**
 * `ostraka systemd`: installs and removes the units with which systemd mounts a pool at boot, restarts its daemon and
 * scrubs it.
 */
import { rm, stat } from 'node:fs/promises';
import { resolve, dirname, isAbsolute, join } from 'node:path';
import { crashOnBug, OperatingError, refuse } from '../../../base/errors.js';
import { ignoreAbsent } from '../../../base/expected-errors.js';
import { printable, shellWordForMessage } from '../../../base/printable.js';
import { findHost } from '../../../cluster/hosts/machine/host.js';
import { connectionVariables, secretVariables } from '../../../pool/config/connection-variables.js';
import { ownUid, type Folders } from '../../../pool/config/folders.js';
import { mountOptionWarnings, splitMountOptions, parseMountOptions } from '../../../pool/config/mount-options.js';
import {
  checkPoolName,
  definedPartitions,
  readDefinition,
  type PoolDefinition,
} from '../../../pool/config/pool-definition.js';
import { isStoreAddress } from '../../../data/disk/identity/disk-opener.js';
import { mountTable, findMountOfPath } from '../../../frontend/fuse/mount-table.js';
import { recordSuccess } from '../../shared/audited.js';
import { noun, command } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { POOL, append } from '../../shared/parameters.js';
import { present } from '../../shared/values.js';
import { pathResolver, type PhysicalPath } from '../../../frontend/fuse/physical-path.js';
import { nodeMountUnitName, unitNames, unitFolder, isManaged, startsAtBoot } from '../../../pool/config/units.js';
import { chooseUnitKey } from './boot-keys.js';
import { installHelpers, HELPER_FOLDER } from './install-helper.js';
import { keptMountOptions, readInstalled, type Installed } from './installed-units.js';
import { type MountContext, namedSource } from './mount.js';
import { releaseMountpoint, reserveForService } from './reserve-mountpoint.js';
import { checkRunningService, enableService, LINGER_WARNING, scope, systemctl } from './service-control.js';
import { buildUnits, fstabLine, type NodeMountUnit, type UnitOptions, type UnitKey } from './service-units.js';
import { replaceFile, listRequiredMounts, ownCommand, fstabEntries, readText } from './system.js';

/** The service must use the same directories as this command. */
const FOLDER_VARIABLES = ['OSTRAKA_CONFIG_DIR', 'OSTRAKA_STATE_DIR', 'OSTRAKA_RUN_DIR'];

export const systemd = noun('systemd', 'run a pool as a service that is mounted at boot, monitored, and scrubbed', {
  examples: ['install photos /srv/photos --enable'],
}).of([
  command('install', "write the units for a pool and its scrub; run it again after the pool's disks change", {
    takes: {
      ...POOL,
      '[MOUNTPOINT]': 'an empty directory; required unless --serve is given',
      '--serve': 'run the pool without a mount, as "ostraka serve" does',
      '-o, --options <OPT,...>': { about: 'mount options, as for "ostraka mount"', collect: append, default: [] },
      '--print': 'print the units instead of writing them',
      '--enable': 'start the service now and at every boot',
      '--unit-dir <DIR>':
        'the directory for the units (default: /etc/systemd/system for root, otherwise ~/.config/systemd/user)',
      '--credential <FILE>': 'unlock an encrypted pool with this file from "systemd-creds encrypt --name=ostraka-NAME"',
    },
    help: `
Run as root, it also writes /sbin/mount.ostraka, so that "mount -t ostraka" and
lines in /etc/fstab work.

If the pool has units already, their mount options and key stay until you give
others. The setting scrub-interval decides when the pool is scrubbed.

On a node of a cluster, MOUNTPOINT gives the service ostraka-mount@NAME, which
only mounts the cluster or a partition. It starts after the node's service.

Example:
  ostraka systemd install photos /srv/photos --enable
  systemctl status ostraka@photos
  journalctl -u ostraka@photos`,
  }).action(async ({ context, output, pool }, { mountpoint, serve, print, enable = false, unitDir, ...given }) => {
    if (!serve && mountpoint === undefined) {
      refuse('EINVAL', 'no mount point is given', 'Give MOUNTPOINT, or --serve to run the pool without a mount.');
    }
    if (serve && (mountpoint !== undefined || given.options.length > 0)) {
      refuse('EINVAL', '--serve takes no mount point and no mount options', 'A mounted pool serves S3 too.');
    }
    warnOfOptions(context, given.options, false);
    const folder = unitFolder(unitDir);
    const { cluster } = await readDefinition(context.folders, pool);
    const isNodeMount = cluster !== undefined && !serve;
    const service = isNodeMount ? nodeMountUnitName(pool) : unitNames(pool).service;
    const installed = await readInstalled(folder, pool, service);
    const choices =
      installed === undefined ? given : await withKept(context, pool, installed, { ...given, isMounted: !serve });
    const options = await unitOptions(context, pool, mountpoint, choices);
    if (installed !== undefined) warnOfDropped(context, installed, options);
    const units = buildUnits(options).map(({ name, text }) => ({ path: join(folder, name), text }));
    const result = { pool, mountpoint: options.mountpoint ?? null, units };
    if (print) {
      output.fileText(units.map(({ path, text }) => `# ${printable(path)}\n${text.trimEnd()}`).join('\n\n'));
      return output.result({ ...result, written: [], enabled: false });
    }
    if (options.mountpoint !== undefined) await checkDirectory(options.mountpoint);
    await checkRunningService(output, installed, options, enable);
    for (const { path, text } of units) await replaceFile(path, text, 0o644);
    for (const { path } of units) output.line(`wrote ${path}`);
    await recordSuccess(context, pool, 'systemd-install', { folder, mountpoint: options.mountpoint });
    const formerMountpoint = installed?.mountpoint === options.mountpoint ? undefined : installed?.mountpoint;
    if (formerMountpoint !== undefined) await releaseMountpoint(context, formerMountpoint);
    // Units in another directory may be meant for another machine. Their first start locks the mount point.
    if (options.mountpoint !== undefined && unitDir === undefined) {
      const { nonEmpty } = parseMountOptions([options.mountOptions]);
      await reserveForService(context, pool, options.mountpoint, nonEmpty);
    }
    const helpers = ownUid() === 0 && unitDir === undefined ? await installHelpers(HELPER_FOLDER) : [];
    for (const path of helpers) output.line(`wrote ${path}`);

    const entries = await fstab(await pathResolver());
    for (const path of options.diskMounts) {
      if (entries.get(path)?.includes('nofail') === false) {
        output.warning(
          `${path} has no "nofail" in /etc/fstab: ` +
            'without that disk this machine would not boot, although the pool could run.',
        );
      }
    }

    const started = isNodeMount ? [service] : [service, unitNames(pool).timer];
    if (await isManaged()) await systemctl(['daemon-reload']);
    if (enable) {
      await enableService(context, options, started);
    } else {
      const words = [...scope(), 'enable', '--now', ...started];
      output.line(`Start it now and at every boot: systemctl ${words.join(' ')}`);
    }
    if (!(await startsAtBoot())) output.warning(LINGER_WARNING);
    output.result({ ...result, written: [...units.map(({ path }) => path), ...helpers], enabled: enable });
  }),
  command('uninstall', "stop the service, unmount the pool and remove its units; the pool's data is kept", {
    takes: {
      ...POOL,
      '--unit-dir <DIR>': 'the directory that holds the units',
      '--mount-only': "in a cluster: remove the service of the mount, and keep the node's",
    },
  }).action(({ context, pool }, { unitDir, mountOnly = false }) => uninstall(context, pool, unitDir, mountOnly)),
  command('fstab', 'print the /etc/fstab line that mounts a pool at boot without a service', {
    takes: {
      ...POOL,
      '<MOUNTPOINT>': 'an empty directory',
      '-o, --options <OPT,...>': { about: 'mount options', collect: append, default: [] },
    },
    help: `
Example:
  ostraka install-helper
  ostraka systemd fstab photos /srv/photos >>/etc/fstab`,
  }).action(async ({ context, output, pool }, { mountpoint, options }) => {
    warnOfOptions(context, options, true);
    const line = fstabLine(await unitOptions(context, pool, mountpoint, { options }));
    output.fileText(line);
    output.result({ pool, mountpoint: resolve(mountpoint), line });
  }),
]);

interface Choices {
  readonly options: readonly string[];
  readonly credential?: string | undefined;
}

/** Takes what was not given from the installed units (I20). A key file goes into the context. */
async function withKept(
  context: CommandContext,
  pool: string,
  installed: Installed,
  given: Choices & { readonly isMounted: boolean },
): Promise<Choices> {
  const { encryption } = await readDefinition(context.folders, pool);
  const givenKey = context.keyFile ?? parseMountOptions(given.options).keyFile ?? given.credential;
  const key: UnitKey = encryption !== undefined && givenKey === undefined ? installed.key : {};
  const options = given.isMounted ? keptMountOptions(installed.mountOptions, given.options) : [];
  const kept = present(
    options.length > 0 && `-o ${options.join(',')}`,
    key.file !== undefined && `--key-file ${shellWordForMessage(key.file)}`,
    key.credential !== undefined && `--credential ${shellWordForMessage(key.credential)}`,
  );
  if (kept.length > 0) context.output.note(`These options of the installed units stay: ${kept.join(' ')}`);
  context.keyFile ??= key.file;
  return {
    options: [...options, ...given.options],
    credential: given.credential ?? key.credential,
  };
}

function warnOfDropped(
  { output }: CommandContext,
  installed: Installed,
  { mountOptions, environment }: UnitOptions,
): void {
  const remaining = splitMountOptions([mountOptions]);
  const options = splitMountOptions([installed.mountOptions]).filter((option) => !remaining.includes(option));
  if (options.length > 0) output.warning(`the service loses these mount options: ${options.join(', ')}.`);
  const variables = installed.variables.filter((name) => !(name in environment));
  if (variables.length > 0) {
    output.warning(`the service loses these variables, because they are not set now: ${variables.join(', ')}.`);
  }
}

/** Returns the environment of the units. Keys stay out, because every user can read a unit. */
function unitEnvironment({ output }: CommandContext, hasStores: boolean): Record<string, string> {
  const { env } = process;
  if (hasStores && env.AWS_SECRET_ACCESS_KEY) {
    output.warning(
      'the service will not get the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. ' +
        'Put them into ~/.aws/credentials.',
    );
  }
  for (const name of secretVariables(env)) {
    output.warning(
      `the service will not get ${name}, which holds a password. Put it into an EnvironmentFile with "systemctl edit".`,
    );
  }

  const folders: Record<string, string> = {};
  for (const name of FOLDER_VARIABLES) {
    const folder = env[name];
    if (folder) folders[name] = resolve(folder);
  }
  // Backups, targets and alerts can be added while the service runs, so every pool gets these.
  return { ...folders, ...connectionVariables(env) };
}

function warnOfOptions({ output }: CommandContext, lists: readonly string[], byMount8: boolean): void {
  output.warnings(mountOptionWarnings(lists, { root: ownUid() === 0 || byMount8, byMount8 }));
}

export async function unitOptions(
  context: MountContext,
  pool: string,
  mountpoint: string | undefined,
  { options: optionLists, credential }: Choices,
): Promise<UnitOptions> {
  const { folders } = context;
  const physical = await pathResolver();
  const definition = await readDefinition(folders, pool);
  context.keyFile ??= parseMountOptions(optionLists).keyFile;
  const nodeMount = mountpoint === undefined ? undefined : await nodeMountUnit(context, definition);
  if (nodeMount !== undefined && (credential ?? context.keyFile) !== undefined) {
    refuse('EINVAL', 'the mount of a cluster takes no key', "It belongs to the node's service.");
  }
  const key = nodeMount === undefined ? await chooseUnitKey(context, definition, credential) : undefined;
  const places = nodeMount === undefined ? definition.members.map(({ directory }) => directory) : [];
  const stores = nodeMount !== undefined || places.some(isStoreAddress);
  const disks = await Promise.all(places.filter((place) => !isStoreAddress(place)).map(physical));
  const table = await mountTable();
  const mounted = new Set(table.map((each) => each.mountpoint));
  const listed = await fstab(physical);
  // The file system of the key is wanted like those of the disks.
  const keyPath = key?.file ?? key?.credential ?? (key && definition.encryption?.keyFile);
  const keyPlaces = keyPath === undefined ? [] : [await physical(keyPath)];
  const keyMounts = listRequiredMounts(keyPlaces, mounted, listed).filter(
    (path) => mounted.has(path) || listed.has(path),
  );
  const real = async (path: string): Promise<string> => {
    const resolved = await physical(path);
    return resolved.path;
  };
  // RequiresMountsFor= does not follow symbolic links.
  const behindLinks = [await real(folders.config), await real(folders.state)];
  if (mountpoint !== undefined) {
    const realMountpoint = await real(resolve(mountpoint));
    behindLinks.push(dirname(realMountpoint));
  }
  const neededPaths = [...disks, ...keyPlaces].map(({ path }) => path).concat(behindLinks);

  return {
    pool,
    mountpoint: mountpoint === undefined ? undefined : resolve(mountpoint),
    mountOptions: splitMountOptions(optionLists)
      .filter((option) => parseMountOptions([option]).keyFile === undefined)
      .join(','),
    diskMounts: [...new Set([...listRequiredMounts(disks, mounted, listed), ...keyMounts])],
    folders: [folders.config, folders.state, ...behindLinks],
    command: ownCommand(),
    environment: unitEnvironment(context, places.some(isStoreAddress)),
    stores,
    onNfs: neededPaths.some((path) => findMountOfPath(table, path)?.type.startsWith('nfs')),
    partitions: nodeMount === undefined ? await partitionPools(folders, definition) : undefined,
    nodeMount,
    user: ownUid() !== 0,
    key,
  };
}

/** Returns undefined unless the pool is a partition of a cluster. */
async function nodeMountUnit(
  context: MountContext,
  { name, cluster }: PoolDefinition,
): Promise<NodeMountUnit | undefined> {
  if (cluster === undefined) return undefined;
  const host = await findHost(context.folders, cluster.name);
  return { source: namedSource(context, name), cluster: cluster.name, isHost: host !== undefined };
}

/**
 * Returns the pools of a cluster, or undefined for any other pool.
 * @throws OperatingError EINVAL unless the unit would run the node
 */
async function partitionPools(folders: Folders, { cluster }: PoolDefinition): Promise<string[] | undefined> {
  if (cluster === undefined) return undefined;
  if (cluster.partition !== 0) {
    const hint = `Run: ostraka systemd install ${cluster.name} --serve`;
    refuse('EINVAL', 'the service of a cluster runs its node, for all partitions', hint);
  }
  return definedPartitions(folders, cluster.name);
}

/**
 * Returns the options of each mount point in fstab(5). systemd names a mount unit after the path without symbolic
 * links.
 */
async function fstab(
  physical: (path: string) => Promise<PhysicalPath>,
): Promise<ReadonlyMap<string, readonly string[]>> {
  const text = await readText('/etc/fstab');
  const entries = [...fstabEntries(text)].filter(([path]) => isAbsolute(path));
  const resolving = entries.map(async ([listed, options]) => {
    const { path } = await physical(listed);
    return [path, options] as const;
  });
  return new Map(await Promise.all(resolving));
}

async function checkDirectory(path: string): Promise<void> {
  const found = await stat(path).catch((error: unknown) => {
    crashOnBug(error);
    throw new OperatingError('ENOENT', 'the mount point does not exist', {
      path,
      hint: `Create it first: mkdir -p ${shellWordForMessage(path)}`,
      cause: error,
    });
  });
  if (!found.isDirectory()) throw new OperatingError('ENOTDIR', 'the mount point is not a directory', { path });
}

async function uninstall(
  context: CommandContext,
  name: string,
  unitDir: string | undefined,
  mountOnly: boolean,
): Promise<void> {
  const { output } = context;
  checkPoolName(name);
  const folder = unitFolder(unitDir);
  const { service, scrub, timer } = unitNames(name);
  const there: string[] = [];
  const mountService = nodeMountUnitName(name);
  for (const unit of mountOnly ? [mountService] : [mountService, timer, scrub, service]) {
    const found = await stat(join(folder, unit)).catch(ignoreAbsent);
    if (found !== undefined) there.push(unit);
  }
  if (there.length === 0) {
    throw new OperatingError('ENOENT', `no units of pool "${name}" are installed`, {
      path: folder,
      hint: 'If they are in another directory, give it with --unit-dir.',
    });
  }

  const installed = await readInstalled(folder, name, there.includes(mountService) ? mountService : service);
  const managed = await isManaged();
  // The timer goes first, so that it cannot start a unit that was just stopped.
  if (managed) {
    for (const unit of there) await systemctl(unit === scrub ? ['stop', unit] : ['disable', '--now', unit]);
  }
  for (const unit of there) {
    await rm(join(folder, unit), { force: true });
    output.line(`removed ${join(folder, unit)}`);
  }
  if (installed?.mountpoint !== undefined) await releaseMountpoint(context, installed.mountpoint);
  await recordSuccess(context, name, 'systemd-uninstall', { folder });
  if (managed) await systemctl(['daemon-reload']);
  output.result({ pool: name, removed: there.map((unit) => join(folder, unit)) });
}

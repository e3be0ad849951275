/** `ostraka systemd`: installs and removes the units with which systemd mounts a pool at boot, restarts its daemon and scrubs it. */
import { mkdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import type { Command } from 'commander';
import { asOperatingError, crashOnBug, OperatingError, orElse } from '../../base/errors.js';
import { printable, shellWord } from '../../base/printable.js';
import { partitionName } from '../../cluster/api/partition-name.js';
import { ownUid, type Folders } from '../../config/folders.js';
import { mountOptionWarnings, splitMountOptions, parseMountOptions } from '../../config/mount-options.js';
import { checkPoolName, definedPools, readDefinition, type PoolDefinition } from '../../config/pool-definition.js';
import { mountTable } from '../../frontend/fuse/mount-table.js';
import { beginAction } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import { pathResolver, type PhysicalPath } from '../shared/physical-path.js';
import { HELPER_FOLDER, installHelpers, ownCommand } from './install-helper.js';
import { fstabEntries, mountsToWaitFor } from './mounts-to-wait-for.js';
import { runProgram } from '../shared/run-program.js';
import { checkScrubCalendar } from './scrub-calendar.js';
import { unitKeyOf } from './service-key.js';
import { fstabLine, unitNames, unitsOf, type UnitOptions } from './service-units.js';
import { isStoreAddress } from '../../disk/identity/disk-opener.js';
import { storeVariables } from './store-variables.js';

interface InstallArguments {
  readonly options: string[];
  readonly serve?: boolean;
  readonly print?: boolean;
  readonly enable?: boolean;
  readonly unitDir?: string;
  readonly scrub: string;
  readonly credential?: string;
}

const collect = (value: string, before: string[]): string[] => [...before, value];

export function addSystemd(program: Command, context: Context): void {
  const systemd = program
    .command('systemd')
    .description('run a pool as a service that is mounted at boot, monitored, and scrubbed monthly');
  systemd.addHelpText('after', '\nExample:\n  ostraka systemd install photos /srv/photos --enable\n');
  systemd
    .command('install')
    .description("write the units for a pool and its scrub; run it again after the pool's disks change")
    .argument('<NAME>', 'the pool')
    .argument('[MOUNTPOINT]', 'an empty directory; required unless --serve is given')
    .option('--serve', 'run the pool without a mount, as "ostraka serve" does')
    .option('-o, --options <OPT,...>', 'mount options, as for "ostraka mount"', collect, [])
    .option('--print', 'print the units instead of writing them')
    .option('--enable', 'start the service now and at every boot')
    .option('--unit-dir <DIR>', 'the directory for the units (default: /etc/systemd/system for root, otherwise ~/.config/systemd/user)')
    .option('--scrub <CALENDAR>', 'when to scrub, as a calendar event of systemd.time(7)', 'monthly')
    .option('--credential <FILE>', 'unlock an encrypted pool with this file from "systemd-creds encrypt --name=ostraka-NAME"')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      '\nRun as root, it also writes /sbin/mount.ostraka, so that "mount -t ostraka" and\nlines in /etc/fstab work.\n' +
        '\nExample:\n  ostraka systemd install photos /srv/photos --enable\n  systemctl status ostraka@photos\n  journalctl -u ostraka@photos\n',
    )
    .action((name: string, mountpoint: string | undefined, options: InstallArguments) => install(context, name, mountpoint, options));
  systemd
    .command('uninstall')
    .description("stop the service, unmount the pool and remove its units; the pool's data is kept")
    .argument('<NAME>', 'the pool')
    .option('--unit-dir <DIR>', 'the directory that holds the units')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka systemd uninstall photos\n')
    .action((name: string, options: { unitDir?: string }) => uninstall(context, name, options.unitDir));
  systemd
    .command('fstab')
    .description('print the /etc/fstab line that mounts a pool at boot without a service')
    .argument('<NAME>', 'the pool')
    .argument('<MOUNTPOINT>', 'an empty directory')
    .option('-o, --options <OPT,...>', 'mount options', collect, [])
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka install-helper\n  ostraka systemd fstab photos /srv/photos >>/etc/fstab\n')
    .action(async (name: string, mountpoint: string, options: { options: string[] }) => {
      warnOfOptions(context, options.options, true);
      const line = fstabLine(await unitOptions(context, name, mountpoint, { ...options, scrub: 'monthly' }));
      context.output.fileText(line);
      context.output.result({ pool: name, mountpoint: resolve(mountpoint), line });
    });
}

/** Returns the variables that select Ostraka's directories. The service must use the same directories as this command. */
function folderVariables(): Record<string, string> {
  const found: Record<string, string> = {};
  for (const name of ['OSTRAKA_CONFIG_DIR', 'OSTRAKA_STATE_DIR', 'OSTRAKA_RUN_DIR']) {
    const value = process.env[name];
    if (value !== undefined && value !== '') found[name] = resolve(value);
  }
  return found;
}

function warnOfOptions({ output }: Context, lists: readonly string[], byMount8: boolean): void {
  for (const warning of mountOptionWarnings(lists, { root: ownUid() === 0 || byMount8, byMount8 })) output.warning(warning);
}

async function unitOptions(
  context: Context,
  pool: string,
  mountpoint: string | undefined,
  { options: optionLists, scrub: scrubCalendar, credential }: InstallArguments,
): Promise<UnitOptions> {
  const { folders } = context;
  await checkScrubCalendar(scrubCalendar);
  const physical = await pathResolver();
  const definition = await readDefinition(folders, pool);
  context.keyFile ??= parseMountOptions(optionLists).keyFile;
  const key = await unitKeyOf(context, definition, credential);
  const places = definition.members.map(({ directory }) => directory);
  const stores = places.some(isStoreAddress);
  const disks = await Promise.all(places.filter((place) => !isStoreAddress(place)).map(physical));
  const [mounted, listed] = [await mountpoints(), await fstab(physical)];
  // The file system of the key is wanted like those of the disks.
  const keyPath = key?.file ?? key?.credential ?? definition.encryption?.keyFile;
  const keyPlaces = keyPath === undefined ? [] : [await physical(keyPath)];
  const keyMounts = mountsToWaitFor(keyPlaces, mounted, listed).filter((path) => mounted.has(path) || listed.has(path));
  const real = async (path: string): Promise<string> => (await physical(path)).path;
  // RequiresMountsFor= does not follow symbolic links.
  const behindLinks = [await real(folders.config), await real(folders.state)];
  if (mountpoint !== undefined) behindLinks.push(dirname(await real(resolve(mountpoint))));
  return {
    pool,
    mountpoint: mountpoint === undefined ? undefined : resolve(mountpoint),
    mountOptions: splitMountOptions(optionLists)
      .filter((option) => parseMountOptions([option]).keyFile === undefined)
      .join(','),
    diskMounts: [...new Set([...mountsToWaitFor(disks, mounted, listed), ...keyMounts])],
    folders: [folders.config, folders.state, ...behindLinks],
    command: ownCommand(),
    environment: { ...folderVariables(), ...(stores && storeVariables(context)) },
    stores,
    partitions: await partitionPools(folders, definition, mountpoint),
    scrubCalendar: scrubCalendar.trim(),
    user: ownUid() !== 0,
    key,
  };
}

/** Returns the pools of a cluster, or undefined for any other pool. @throws OperatingError EINVAL unless the unit would run the node */
async function partitionPools(
  folders: Folders,
  { cluster }: PoolDefinition,
  mountpoint: string | undefined,
): Promise<string[] | undefined> {
  if (cluster === undefined) return undefined;
  if (cluster.partition !== 0 || mountpoint !== undefined)
    throw new OperatingError('EINVAL', 'the service of a cluster runs its node, for all partitions and without a mount point', {
      hint: `Run: ostraka systemd install ${cluster.name} --serve`,
    });
  const [defined, pools] = [await definedPools(folders), [cluster.name]];
  while (defined.includes(partitionName(cluster.name, pools.length))) pools.push(partitionName(cluster.name, pools.length));
  return pools;
}

async function mountpoints(): Promise<Set<string>> {
  return new Set((await mountTable()).map(({ mountpoint }) => mountpoint));
}

/** Returns the options of each mount point in fstab(5). systemd names a mount unit after the path without symbolic links. */
async function fstab(physical: (path: string) => Promise<PhysicalPath>): Promise<ReadonlyMap<string, readonly string[]>> {
  const entries = [...fstabEntries(await readFile('/etc/fstab', 'utf8').catch(orElse('')))].filter(([path]) => isAbsolute(path));
  return new Map(await Promise.all(entries.map(async ([path, options]) => [(await physical(path)).path, options] as const)));
}

export function unitFolder(given: string | undefined): string {
  if (given !== undefined) return resolve(given);
  if (ownUid() === 0) return '/etc/systemd/system';
  const { XDG_CONFIG_HOME: xdg } = process.env;
  return join(xdg !== undefined && isAbsolute(xdg) ? xdg : join(homedir(), '.config'), 'systemd', 'user');
}

async function install(context: Context, name: string, mountpoint: string | undefined, given: InstallArguments): Promise<void> {
  const { output } = context;
  if (given.serve !== true && mountpoint === undefined)
    throw new OperatingError('EINVAL', 'no mount point is given', { hint: 'Give MOUNTPOINT, or --serve to run the pool without a mount.' });
  if (given.serve === true && (mountpoint !== undefined || given.options.length > 0))
    throw new OperatingError('EINVAL', '--serve takes no mount point and no mount options', { hint: 'A mounted pool serves S3 too.' });
  warnOfOptions(context, given.options, false);
  const options = await unitOptions(context, name, mountpoint, given);
  const units = unitsOf(options);
  const folder = unitFolder(given.unitDir);
  const result = {
    pool: name,
    mountpoint: options.mountpoint ?? null,
    units: units.map(({ name: file, text }) => ({ path: join(folder, file), text })),
  };
  if (given.print === true) {
    for (const [index, { name: file, text }] of units.entries())
      output.fileText(`${index > 0 ? '\n' : ''}# ${printable(join(folder, file))}\n${text.trimEnd()}`);
    output.result({ ...result, written: [], enabled: false });
    return;
  }
  if (options.mountpoint !== undefined) await checkDirectory(options.mountpoint);
  for (const { name: file, text } of units) {
    await replaceFile(join(folder, file), text, 0o644);
    output.line(`wrote ${join(folder, file)}`);
  }
  await beginAction(context, name, 'systemd-install', { folder, mountpoint: options.mountpoint })('ok');
  const helpers = ownUid() === 0 && given.unitDir === undefined ? await installHelpers(HELPER_FOLDER) : [];
  for (const path of helpers) output.line(`wrote ${path}`);
  const entries = await fstab(await pathResolver());
  for (const path of options.diskMounts)
    if (entries.get(path)?.includes('nofail') === false)
      output.warning(`${path} has no "nofail" in /etc/fstab: without that disk this machine would not boot, although the pool could run.`);
  const { service, timer } = unitNames(name);
  const managed = await isManaged();
  if (managed) await systemctl(['daemon-reload']);
  if (given.enable === true) {
    if (!managed)
      throw new OperatingError('ENOTCONN', 'systemd is not running, so nothing was enabled', {
        hint: 'The units were written. Enable them once systemd is running.',
      });
    await systemctl(['enable', '--now', service, timer]);
    output.line(
      `Pool "${name}" is ${options.mountpoint === undefined ? 'served' : `mounted at ${options.mountpoint}`}, now and at every boot.`,
    );
  } else
    output.line(
      `Start it now and at every boot: systemctl ${scope().join(' ')}${scope().length > 0 ? ' ' : ''}enable --now ${service} ${timer}`,
    );
  output.result({ ...result, written: [...result.units.map(({ path }) => path), ...helpers], enabled: given.enable === true });
}

async function checkDirectory(path: string): Promise<void> {
  const found = await stat(path).catch((error: unknown) => {
    crashOnBug(error);
    throw new OperatingError('ENOENT', 'the mount point does not exist', {
      path,
      hint: `Create it first: mkdir -p ${shellWord(path)}`,
      cause: error,
    });
  });
  if (!found.isDirectory()) throw new OperatingError('ENOTDIR', 'the mount point is not a directory', { path });
}

async function replaceFile(path: string, text: string, mode: number): Promise<void> {
  const temporary = `${path}.${process.pid}.new`;
  try {
    await mkdir(dirname(path), { recursive: true });
    await writeFile(temporary, text, { mode });
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw asOperatingError(error, { path });
  }
}

async function uninstall(context: Context, name: string, unitDir: string | undefined): Promise<void> {
  const { output } = context;
  checkPoolName(name);
  const folder = unitFolder(unitDir);
  const { service, scrub, timer } = unitNames(name);
  const there: string[] = [];
  for (const unit of [timer, scrub, service])
    if (await stat(join(folder, unit)).then(() => true, orElse(false))) there.push(unit); // prettier-ignore
  if (there.length === 0)
    throw new OperatingError('ENOENT', `no units of pool "${name}" are installed`, {
      path: folder,
      hint: 'If they are in another directory, give it with --unit-dir.',
    });
  const managed = await isManaged();
  // The timer goes first, so that it cannot start a unit that was just stopped.
  if (managed) for (const unit of there) await systemctl(unit === scrub ? ['stop', unit] : ['disable', '--now', unit]);
  for (const unit of there) {
    await rm(join(folder, unit), { force: true });
    output.line(`removed ${join(folder, unit)}`);
  }
  await beginAction(context, name, 'systemd-uninstall', { folder })('ok');
  if (managed) await systemctl(['daemon-reload']);
  output.result({ pool: name, removed: there.map((unit) => join(folder, unit)) });
}

/** sd_booted(3). */
async function isManaged(): Promise<boolean> {
  return stat('/run/systemd/system').then((found) => found.isDirectory(), orElse(false));
}

function scope(): string[] {
  return ownUid() === 0 ? [] : ['--user'];
}

function systemctl(args: readonly string[]): Promise<void> {
  const units = args.filter((word) => word.includes('@')).flatMap((unit) => ['-u', unit]);
  return runProgram('systemctl', [...scope(), ...args], `For details, run: ${['journalctl', ...scope(), '-e', ...units].join(' ')}`);
}

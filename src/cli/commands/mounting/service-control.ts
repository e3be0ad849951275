/** Asks the running systemd about a pool's service, and starts it. */
import { realpath } from 'node:fs/promises';
import { nodeMountpoint } from '../../../admin/client/node-mount-client.js';
import type { StatusReport } from '../../../admin/monitoring/api/status-report.js';
import { orElse, refuse } from '../../../base/errors.js';
import { packageRoot } from '../../../base/package-root.js';
import { isStoreAddress } from '../../../data/disk/identity/disk-opener.js';
import { listMountsAtStoredPath, findMountOfPath, mountTable } from '../../../frontend/fuse/mount-table.js';
import { pathResolver } from '../../../frontend/fuse/physical-path.js';
import { ownUid } from '../../../pool/config/folders.js';
import { parseMountOptions } from '../../../pool/config/mount-options.js';
import { unitNames, unitFolder, isManaged, startsAtBoot } from '../../../pool/config/units.js';
import type { CommandContext } from '../../shared/context.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output } from '../../shared/output.js';
import { present } from '../../shared/values.js';
import { askDaemon } from '../../shared/with-pool.js';
import { readInstalled, type Installed } from './installed-units.js';
import { type UnitOptions, mountUnitName, serviceName } from './service-units.js';
import { ownCommand, runProgram } from './system.js';
import { ignoreAsUnknown, ignoreOptionalStep } from '../../../base/expected-errors.js';

/** Each round of failed starts may wake the disks, and fills the journal. */
const RETRY_AFTER = '10min';

/** The warning that a user's service needs systemd's lingering. */
export const LINGER_WARNING =
  'the service of a user starts at boot, and runs on after a logout, only after "loginctl enable-linger".';

/** Returns the arguments that make systemctl address the user's own service manager, unless the user is root. */
export function scope(): string[] {
  return ownUid() === 0 ? [] : ['--user'];
}

export function systemctl(args: readonly string[]): Promise<void> {
  const units = args.filter((word) => word.includes('@')).flatMap((unit) => ['-u', unit]);
  const journal = ['journalctl', ...scope(), '-e', ...units].join(' ');
  return runProgram('systemctl', [...scope(), ...args], `For details, run: ${journal}`);
}

const commandText = (verb: string, service: string): string => ['systemctl', ...scope(), verb, service].join(' ');

function isActive(unit: string): Promise<boolean> {
  return systemctl(['is-active', unit]).then(() => true, orElse(false));
}

/**
 * Warns if the pool's service runs with another mount point or other mount options. systemd applies a changed unit only
 * at its next start, and a restart would break the open files.
 * @throws OperatingError EBUSY if the change of a running mount is wanted now
 */
export async function checkRunningService(
  output: Output,
  installed: Installed | undefined,
  options: UnitOptions,
  isWantedNow: boolean,
): Promise<void> {
  const { pool, mountpoint, mountOptions } = options;
  const service = serviceName(options);
  // Without a unit of its own, a service runs from the package's template.
  const earlier = installed ?? { mountpoint: `/srv/${pool}`, mountOptions: '' };
  if (earlier.mountpoint === mountpoint && earlier.mountOptions === mountOptions) return;
  if (!(await isManaged())) return;
  if (!(await isActive(service))) return;
  const message = `the service of pool "${pool}" is running with another mount point or other mount options`;
  if (isWantedNow) refuse('EBUSY', message, `Nothing was changed. Run "${commandText('stop', service)}" first.`);
  output.warning(`${message}. The new ones apply in full only after "${commandText('restart', service)}".`);
}

/**
 * Warns if the pool's service would run another installation of Ostraka, or one that is gone. A service whose program
 * is gone cannot even send an alert, and nothing else shows that before its next start.
 */
export async function warnOfOtherProgram(output: Output, pool: string): Promise<void> {
  const installed = await readInstalled(unitFolder(undefined), pool).catch(ignoreAsUnknown);
  if (installed === undefined) return;
  const paths = installed.command.filter((word) => word.startsWith('/'));
  const real = await Promise.all(paths.map((path) => realpath(path).catch(ignoreAsUnknown)));
  const isOwn = real.at(-1)?.startsWith(`${packageRoot}/`) === true || paths.at(-1) === ownCommand().at(-1);
  const remedy = 'Run "ostraka systemd install" again.';
  if (real.includes(undefined)) {
    output.warning(`the service cannot start again, because ${paths[real.indexOf(undefined)]} is missing. ${remedy}`);
  } else if (!isOwn) {
    output.warning(
      `the next start of the service runs another installation: ${installed.command.join(' ')}. ${remedy}`,
    );
  }
}

/** Says how the running mount differs from that of the unit, if it does. */
async function mountDifference(
  { pool, mountpoint, mountOptions, user, nodeMount }: UnitOptions,
  status: StatusReport | undefined,
): Promise<string | undefined> {
  if (mountpoint === undefined) return status?.mountpoint ? `is still mounted at ${status.mountpoint}` : undefined;
  const physical = await pathResolver();
  const { path } = await physical(mountpoint);
  const mount = (await listMountsAtStoredPath(path)).at(-1);
  if (mount?.source !== (nodeMount?.source ?? pool)) return `is not mounted at ${mountpoint}`;

  const wanted = parseMountOptions([mountOptions]);
  const shown = `${mount.flags},${mount.options}`.split(',');
  const lackOf = (isWanted: boolean, option: string, opposite: string): string | false => {
    if (isWanted === shown.includes(option)) return false;
    return isWanted ? option : opposite;
  };
  const admitsOthers = wanted.allowOther ?? (!user && wanted.binding === 'channel');
  const lacking = present(
    lackOf(wanted.readOnly, 'ro', 'rw'),
    lackOf(wanted.noExec, 'noexec', 'exec'),
    lackOf(user || !wanted.setId, 'nosuid', 'suid'),
    lackOf(user || !wanted.devices, 'nodev', 'dev'),
    lackOf(admitsOthers, 'allow_other', 'noallow_other'),
  );
  return lacking.length === 0 ? undefined : `is mounted without ${lacking.join(', ')}`;
}

/**
 * Enables and starts the units of a pool.
 * @throws OperatingError if the pool does not run as the units say afterwards
 */
export async function enableService(
  context: CommandContext,
  options: UnitOptions,
  units: readonly string[],
): Promise<void> {
  if (!(await isManaged())) {
    refuse(
      'ENOTCONN',
      'systemd is not running, so nothing was enabled',
      'The units were written. Enable them once systemd is running.',
    );
  }
  const { pool, mountpoint, partitions, nodeMount } = options;
  const service = serviceName(options);
  // A node has a status only once the partitions have their leaders.
  const askStatus = async (): Promise<StatusReport | undefined> =>
    (partitions ?? nodeMount) === undefined ? askDaemon(context, pool, { verb: 'status' }) : undefined;
  const isService = await isActive(service);
  if (nodeMount !== undefined && !isService && (await nodeMountpoint(context.folders, pool)) !== null) {
    const hint = `The units were written. Run "ostraka unmount ${pool}", and repeat this command.`;
    refuse('EBUSY', `pool "${pool}" is already mounted, but not by its service`, hint);
  }
  const byHand = isService ? undefined : await askStatus().catch(ignoreAsUnknown);
  if (byHand?.work === null && (byHand.mountpoint !== null || byHand.state === 'served')) {
    const hint = `The units were written. Run "ostraka stop ${pool}", and repeat this command.`;
    refuse('EBUSY', `pool "${pool}" is already running, but not as its service`, hint);
  }

  // systemd refuses a start after too many failed ones. The reset fails for a unit that it has not loaded yet.
  await systemctl(['reset-failed', service]).catch(ignoreOptionalStep);
  await systemctl(['enable', '--now', ...units]);
  const status = await askStatus();
  const { output } = context;
  for (const { message } of status?.problems ?? []) output.warning(message);
  const refusesChanges = status?.problems.some(({ code }) => code === 'read-only') === true;
  if (refusesChanges && !parseMountOptions([options.mountOptions]).readOnly) {
    refuse(
      'EROFS',
      `the service is enabled and running, but pool "${pool}" is read-only`,
      `For the cause and its remedy, run: ostraka status ${pool}`,
    );
  }
  const difference = await mountDifference(options, status);
  if (difference !== undefined) {
    refuse(
      'EBUSY',
      `the service is running, but pool "${pool}" ${difference}`,
      `Run "${commandText('restart', service)}". "${commandText('cat', service)}" shows whether a drop-in overrides the unit.`,
    );
  }

  let how = mountpoint === undefined ? 'served' : `mounted at ${mountpoint}`;
  if (status !== undefined && mountpoint === undefined && !status.s3?.endpoint) {
    how = 'running without a mount and without S3';
    if (!status.s3) output.warning(`S3 is not enabled yet. Run: ostraka s3 enable ${pool}`);
  }
  const when = (await startsAtBoot()) ? 'at every boot' : 'whenever you are logged in';
  const condition = options.key?.isDoubtful === true ? ', if it has its key then' : '';
  output.line(`Pool "${nodeMount?.source ?? pool}" is ${how}, now and ${when}${condition}.`);
}

/**
 * Sets a timer that starts a failed service again, because systemd soon gives up and the disks may only be late. A
 * service that lacks its key gets no timer.
 */
export async function scheduleRetry(pool: string, environment: NodeJS.ProcessEnv): Promise<void> {
  const { INVOCATION_ID: invocation, SERVICE_RESULT: result, EXIT_STATUS: status } = environment;
  if (invocation === undefined || result !== 'exit-code' || Number(status) === exitCodes.permission.code) return;
  const { service } = unitNames(pool);
  const retry = `ostraka-retry-${pool}`;
  if (await isActive(`${retry}.timer`)) return;
  const script = ['is-failed', 'reset-failed', '--no-block start']
    .map((verb) => commandText(verb, service))
    .join(' && ');
  const flags = [`--unit=${retry}`, `--on-active=${RETRY_AFTER}`, '--collect', '--property=SuccessExitStatus=1'];
  await runProgram('systemd-run', [...scope(), ...flags, 'sh', '-c', script]);
}

/** Warns if the pool's service does not wait for a disk, and so may start without it at the next boot. */
export async function warnOfUnawaitedDisk(
  { output, remote }: CommandContext,
  pool: string,
  disk: string,
): Promise<void> {
  if (remote !== undefined) return;
  const installed = await readInstalled(unitFolder(undefined), pool).catch(ignoreAsUnknown);
  if (installed === undefined) return;
  const needed = await unitOfDisk(disk);
  if (needed === undefined || installed.wants.includes(needed)) return;
  output.warning(`the service does not wait for ${disk} at boot. Run "ostraka systemd install" again.`);
}

async function unitOfDisk(disk: string): Promise<string | undefined> {
  if (isStoreAddress(disk)) return 'network-online.target';
  const physical = await pathResolver();
  const { path } = await physical(disk);
  const mountpoint = findMountOfPath(await mountTable(), path)?.mountpoint ?? '/';
  return mountpoint === '/' ? undefined : mountUnitName(mountpoint);
}

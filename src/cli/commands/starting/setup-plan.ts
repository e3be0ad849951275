/**
 * Turns the answers of `ostraka setup` into ordinary commands. It leaves out what is done already, so a failed run can
 * be repeated.
 */
import { realpath } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { poolStatus } from '../../../admin/client/pool-status.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { refuse, asOperatingError } from '../../../base/errors.js';
import { exists } from '../../../base/owned-files.js';
import { shellWordForMessage } from '../../../base/printable.js';
import { normaliseDestination } from '../../../copies/backup/destinations/open-destination.js';
import { destinationKind, refuseUnused } from '../../../copies/backup/destinations/kinds.js';
import { ownUid } from '../../../pool/config/folders.js';
import { readReceivers, type AlertReceiver } from '../../../admin/monitoring/alerts/receivers.js';
import { isDirectoryAddress } from '../../../data/disk/object/directory-address.js';
import { readFstabLines } from '../../../pool/config/fstab.js';
import { unitNames, unitFolder, isManaged, startsAtBoot } from '../../../pool/config/units.js';
import { PERIODS } from '../../../pool/jobs/snapshot-schedule.js';
import { readPassword } from '../../keys/read-secret.js';
import type { CommandSession } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { parseSmtpServer } from '../monitoring/mail-options.js';
import { LINGER_WARNING } from '../mounting/service-control.js';
import { isOff, type Answers, type Present, parseSnapshots } from './setup-questions.js';
import { offerRestore, type RestoreOffer } from './setup-restore.js';

const BACKUP_NAME = 'daily';
const BACKUP_KEEP = 'daily=30,monthly=12';
const PROBE_MS = 10_000;

/** One `ostraka` command of the plan. */
export interface Command {
  readonly words: readonly string[];
  /** A secret for its standard input. */
  readonly input?: string | undefined;
}

/** One step of the plan, with its commands. If a command fails, the rest of its step is skipped. */
export interface SetupStep {
  readonly title: string;
  readonly commands: readonly Command[];
  /** No later step can do without it. */
  readonly isEssential?: true;
}

const run = (...words: readonly string[]): Command => ({ words });
const ostraka = (...words: readonly string[]): Command => run('ostraka', ...words);
const option = (name: string, value: string | undefined): string[] => (value === undefined ? [] : [name, value]);

async function newKey(file: string): Promise<Command[]> {
  if (await exists(file)) return [];
  const path = shellWordForMessage(file);
  const folder = shellWordForMessage(join(file, '..'));
  const steps = [
    `mkdir -p ${folder}`,
    'umask 077',
    `head -c 32 /dev/urandom | base64 > ${path}`,
    `sync ${path} ${folder}`,
  ];
  return [run('sh', '-c', steps.join(' && '))];
}

async function poolStep(
  { folders, keyFile }: CommandContext,
  { name, existing, disk = [], code, encrypt }: Answers,
): Promise<SetupStep> {
  if (keyFile !== undefined && existing === undefined && !encrypt) refuse('EINVAL', '--key-file needs --encrypt');
  const key = encrypt ? resolve(keyFile ?? join(folders.config, `${name}.key`)) : undefined;
  const encryption = key === undefined ? [] : ['--encrypt', '--key-file', key, '--remember-key-file'];
  const commands = key === undefined ? [] : await newKey(key);
  commands.push(ostraka('init', name, ...option('--code', code), ...encryption, '--disk', ...disk));
  return { title: 'Create the pool', commands: existing === undefined ? commands : [], isEssential: true };
}

async function mountStep(
  { folders, output, keyFile }: CommandContext,
  { name, existing, mount, boot }: Answers,
): Promise<SetupStep> {
  const status = existing === undefined ? undefined : await poolStatus(folders, existing);
  const runs = status !== undefined && status.state !== 'unmounted' && status.state !== 'dead';
  if (runs && status.mountpoint !== mount) {
    const state = status.mountpoint === null ? 'served without a mount' : `mounted at ${status.mountpoint}`;
    refuse('EBUSY', `pool "${name}" is ${state}`, `Run "ostraka stop ${name}" first.`);
  }

  const key = existing === undefined ? [] : option('--key-file', keyFile);
  const directory = (await exists(mount)) ? [] : [run('mkdir', '-p', mount)];
  const fstab = await readFstabLines(name);
  const isInFstab = fstab.length > 0;
  if (!boot || isInFstab || !(await isManaged())) {
    if (boot && !isInFstab) output.warning('systemd is not running, so the pool will not be mounted at boot.');
    return {
      title: 'Mount it',
      commands: runs ? [] : [...directory, ostraka('mount', name, mount, ...key)],
      isEssential: true,
    };
  }

  const { service } = unitNames(name);
  const isRoot = ownUid() === 0;
  const folder = unitFolder(undefined);
  const links = ['multi-user', 'default'].map((target) => join(folder, `${target}.target.wants`, service));
  const linksFound = await Promise.all(links.map((link) => exists(link)));
  const isEnabled = linksFound.includes(true);
  const hasUnit = isEnabled || (await exists(join(folder, service)));
  const scope = isRoot ? [] : ['--user'];

  const commands = [...directory];
  if (runs) commands.push(ostraka('unmount', name));
  // A unit that exists may have options of its own.
  if (hasUnit) commands.push(run('systemctl', ...scope, 'enable', '--now', service));
  else commands.push(ostraka('systemd', 'install', name, mount, '--enable', ...key));
  // `systemd install` gives this warning itself.
  if (hasUnit && !(await startsAtBoot())) output.warning(LINGER_WARNING);
  return { title: 'Mount it, now and at every boot', commands: runs && isEnabled ? [] : commands, isEssential: true };
}

function snapshotStep({ name, snapshots }: Answers): SetupStep {
  const title = 'Take snapshots';
  if (snapshots === undefined) return { title, commands: [] };
  const counts = isOff(snapshots) ? undefined : parseSnapshots(snapshots);
  if (counts === undefined) return { title, commands: [ostraka('snapshot', 'schedule', name, '--off')] };

  const periods = PERIODS.filter((period) => counts[period] !== undefined);
  const words = periods.flatMap((period) => [`--${period}`, String(counts[period])]);
  return { title, commands: [ostraka('snapshot', 'schedule', name, ...words)] };
}

/** A receiver that exists is changed only once a test message has arrived with the new options. */
function mailCommands({ output }: CommandContext, answers: Answers, receivers: readonly AlertReceiver[]): Command[] {
  const { name, mail = [], smtp, smtpPasswordFile, smtpSecurity, smtpHelo, mailFrom, usesSendmail } = answers;
  const server = [
    ...option('--smtp', smtp),
    ...option('--smtp-password-file', smtpPasswordFile),
    ...option('--smtp-security', smtpSecurity),
    ...option('--smtp-helo', smtpHelo),
    ...option('--mail-from', mailFrom),
  ];
  const hasUser = smtp !== undefined && parseSmtpServer(smtp).user !== undefined;
  // The receiver of a failed run may have the wrong password.
  const asksPassword = hasUser && smtpPasswordFile === undefined && output.interactive && answers.yes === undefined;
  const change = asksPassword ? [...server, '--smtp-password-file', '-'] : server;

  const commands: Command[] = [];
  const added: string[] = [];
  for (const address of mail) {
    const old = receivers.find(({ target }) => target === address);
    const words = usesSendmail && old?.smtp !== undefined ? ['--unset', 'smtp'] : change;
    if (old === undefined) added.push('--mail', address);
    else if (words.length > 0) commands.push(ostraka('alert', 'set', name, String(old.id), ...words, '--test'));
  }
  if (added.length > 0) commands.push(ostraka('alert', 'add', name, ...added, ...server));
  return commands;
}

async function alertStep(context: CommandContext, answers: Answers): Promise<SetupStep> {
  const { name, mail, smtpPasswordFile, webhook, webhookFile } = answers;
  if (smtpPasswordFile !== undefined && smtpPasswordFile !== '-' && !(await exists(smtpPasswordFile))) {
    refuse('ENOENT', `${smtpPasswordFile} does not exist`, 'Nothing was changed.');
  }
  const filesByUrl = new Map(webhook === undefined ? [] : [[webhook, '-']]);
  for (const file of webhookFile ?? []) {
    filesByUrl.set(await readPassword(context, file, '--webhook-file', 'once'), file);
  }

  const receivers = await readReceivers(context.folders, name);
  const commands = mailCommands(context, answers, receivers);
  for (const [url, file] of filesByUrl) {
    if (receivers.some(({ target }) => target === url)) continue;
    const { words } = ostraka('alert', 'add', name, '--webhook-file', file);
    commands.push({ words, input: file === '-' ? url : undefined });
  }
  if (mail !== undefined || filesByUrl.size > 0) commands.push(ostraka('alert', 'test', name));
  return { title: 'Send alerts, and test them', commands };
}

/** A new key would open nothing at an address that has a backup, and would pass for its key. */
async function keyForBackup(address: string, file: string): Promise<Command[]> {
  const commands = await newKey(file);
  if (commands.length === 0) return [];
  const { findRepository } = await import('../../../copies/backup/repository/open-repository.js');
  const options = { address, clock: systemClock, random: systemRandom, signal: AbortSignal.timeout(PROBE_MS) };
  const repository = await findRepository(options).catch((thrown: unknown) => {
    const { code, message } = asOperatingError(thrown);
    // `backup add` makes a missing directory, and explains what else is wrong with one.
    if (isDirectoryAddress(address) && code !== 'EIO' && code !== 'EACCES') return undefined;
    return refuse(code, `${address} cannot be examined: ${message}`, 'Nothing was changed, and no key was made.');
  });
  if (repository?.header !== undefined) {
    refuse(
      'ENOKEY',
      `${address} holds a backup already, and ${file} does not exist`,
      'Give its key with --backup-key-file.',
    );
  }
  return commands;
}

/** The key that an earlier run has written may have been replaced since, perhaps because it has leaked. */
async function usualKeyFile(
  { folders, output }: CommandContext,
  pool: string,
  present: Present['backups'],
): Promise<string> {
  const usual = join(folders.config, `${pool}.backup-key`);
  if (!(await exists(usual))) return usual;
  const real = await realpath(usual);
  const own = present.filter(({ name }) => name.replace(/-\d+$/, '') === BACKUP_NAME);
  const files = own.flatMap((backup) => backup.key_file ?? []);
  const successor = files.findLast((file) => file.is_replaced || file.path !== real);
  if (files.length === 0) {
    output.warning(`the backup gets the earlier key in ${usual}. If that was ever replaced, give --backup-key-file.`);
  }
  if (successor === undefined) return usual;
  if (successor.is_replaced || !(await exists(successor.path))) {
    refuse(
      'ENOKEY',
      `the key in ${usual} was replaced`,
      'Give the present key, or a new file, with --backup-key-file.',
    );
  }
  return successor.path;
}

/**
 * Plans the setup step that defines a daily backup. It never changes a backup, because another retention would delete
 * its points.
 */
async function backupStep(
  session: CommandSession,
  answers: Answers,
  present: Present['backups'],
): Promise<SetupStep & Pick<RestoreOffer, 'restore' | 'wasEncrypted'>> {
  const { name, backup, backupKeyFile } = answers;
  const title = 'Back up every day';
  if (backup === undefined) return { title, commands: [] };
  const address = normaliseDestination(backup);
  const isDefined = present.some(({ target }) => target === address);
  if (isDefined && answers.restore !== true) return { title, commands: [] };

  const kind = destinationKind(address);
  refuseUnused(kind, { keyFile: backupKeyFile });
  const key = kind.needsKey ? resolve(backupKeyFile ?? (await usualKeyFile(session, name, present))) : undefined;
  const makeKey = key === undefined ? [] : await keyForBackup(address, key);
  const { restore, earlier, wasEncrypted, isDeclined } = await offerRestore(session, answers, address, key);
  let own = BACKUP_NAME;
  for (let number = 2; present.some((each) => each.name === own); number++) own = `${BACKUP_NAME}-${number}`;

  const options = ['--to', address];
  if (earlier?.everySeconds === undefined) options.push('--every', '1d');
  if (earlier === undefined) options.push('--keep', BACKUP_KEEP);
  options.push(...option('--backup-key-file', key));
  // Setup has asked already, or must ask nothing.
  const asksNothing = isDeclined || (answers.yes !== undefined && session.output.interactive);
  if (asksNothing) options.push('--no-restore');
  const add = isDefined ? [] : [ostraka('backup', 'add', name, own, ...options)];
  if (restore === undefined) return { title, commands: [...makeKey, ...add] };
  const commands = [ostraka(...restore), ...add];
  return { title: 'Restore the files, and back up every day', commands, restore, wasEncrypted };
}

function consoleStep(
  { output }: CommandContext,
  { name, existing, console: listen, consolePasswordFile: file, yes }: Answers,
): SetupStep {
  const verb = existing?.console === undefined ? 'enable' : 'set';
  const asks = listen !== undefined && output.interactive && yes === undefined;
  const commands: Command[] = [];
  if (listen !== undefined) commands.push(ostraka('console', verb, name, '--listen', listen));
  if (asks || file !== undefined) {
    commands.push(ostraka('console', 'password', name, ...option('--password-file', file)));
  }
  return { title: 'Serve the console', commands };
}

/**
 * Returns the steps that remain to be done.
 * @param backups those that the pool has
 */
export async function planSetup(
  context: CommandSession,
  answers: Answers,
  backups: Present['backups'],
): Promise<SetupStep[]> {
  const { name, scrub, existing, isChosen } = answers;
  const mount = await mountStep(context, answers);
  const alerts = await alertStep(context, answers);
  const backup = await backupStep(context, answers, backups);
  const inheritsEncryption = backup.wasEncrypted === true && existing === undefined && answers.encrypt !== true;
  if (inheritsEncryption) context.output.note('The new pool is encrypted, because the old one was.');
  const scrubs = {
    title: 'Verify all data regularly',
    commands: scrub === undefined ? [] : [ostraka('settings', name, `scrub-interval=${scrub}`)],
  };
  const snapshots = snapshotStep(answers);
  // A restore replaces these settings, so what the operator has chosen follows it.
  const chosen = [...(isChosen.scrub ? [scrubs] : []), ...(isChosen.snapshots ? [snapshots] : [])];
  const afterRestore = backup.restore === undefined ? [] : chosen;
  const steps = [
    await poolStep(context, inheritsEncryption ? { ...answers, encrypt: true } : answers),
    mount,
    ...[scrubs, snapshots].filter((step) => !afterRestore.includes(step)),
    alerts,
    backup,
    ...afterRestore,
    consoleStep(context, answers),
  ];
  return steps.filter(({ commands }) => commands.length > 0);
}

/** The options of `ostraka setup`, and the questions that stand for those which were not given. */
import { resolve } from 'node:path';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { parseCode } from '../../../base/values/code.js';
import { normaliseDestination } from '../../../copies/backup/destinations/open-destination.js';
import type { BackupReport } from '../../../copies/backup/common/backup-report.js';
import { parseCounts } from '../../../copies/backup/common/retention.js';
import { DEFAULT_CONSOLE_LISTEN } from '../../../pool/config/console-settings.js';
import {
  checkPoolName,
  dataPlaces,
  findDefinition,
  type PoolDefinition,
} from '../../../pool/config/pool-definition.js';
import { parseListen } from '../../../pool/config/s3-settings.js';
import { findSetting } from '../../../pool/config/settings.js';
import { checkTarget } from '../../../admin/monitoring/alerts/receivers.js';
import { previewPool } from '../../../pool/offline/create-pool.js';
import type { CommandContext } from '../../shared/context.js';
import { formatSize, present } from '../../shared/values.js';
import { MAIL, parseSmtpServer } from '../monitoring/mail-options.js';
import { refuseBareDirectories } from '../../../admin/disks/bare-directories.js';
import type { Schedule } from '../../../pool/jobs/snapshot-schedule.js';
import { type Given, repeated } from '../../shared/parameters.js';
import { pathInAnswer, pathsInAnswer } from '../../input/typed-paths.js';
import { expandDirectories } from './server-pool.js';

export const DEFAULT_SNAPSHOTS = 'hourly=24,daily=30,monthly=12';
export const DEFAULT_SCRUB = '30d';

export const SETUP_OPTIONS = {
  '[NEW]': 'the name of a new pool, or of one that exists',
  '--disk <DIR...>': 'one empty directory on each disk',
  '--code <K+M>': 'the erasure code, as for "ostraka init"',
  '--encrypt': 'encrypt the pool, with the key of --key-file or with a new one',
  '--mount <DIR>': 'the mount point (default: /srv/NAME)',
  '--no-boot': 'mount the pool now, but install no systemd service',
  '--scrub <INTERVAL>': `how often all data is verified, or off (default: ${DEFAULT_SCRUB})`,
  '--snapshots <COUNTS>': {
    ...repeated(`the snapshots to keep, or off (default: ${DEFAULT_SNAPSHOTS})`),
    parse: (texts: string[]) => texts.join(),
  },
  ...MAIL,
  '--webhook-file <FILE>': repeated('send alerts to the URL in this file'),
  '--no-alert': 'send no alerts',
  '--backup <ADDRESS>': 'back up daily to this directory, ssh:// or s3:// address',
  '--backup-key-file <FILE>': "the backup's key; a new one is written if the file does not exist",
  '--restore': 'first restore the files that another pool has backed up to that address',
  '--no-restore': 'do not look for such files',
  '--point <POINT>': 'the point to restore, as "ostraka backup list" names it',
  '--source <ID>': { about: 'the pool to restore, if the backup has points of several', conflicts: ['point'] },
  '--console <ADDRESS:PORT>': 'serve the web console here',
  '--console-password-file <FILE>': 'the password with which "admin" signs in to it',
  '--dry-run': 'show the plan, and change nothing',
  '-y, --yes': 'ask nothing: take the defaults, and run the plan',
} as const;

/** All choices for a setup, from the options and from the questions. */
export type Answers = Given<typeof SETUP_OPTIONS> & {
  readonly name: string;
  readonly existing: PoolDefinition | undefined;
  readonly mount: string;
  readonly usesSendmail?: boolean;
  /** These are no mere defaults, so they win over what a restore brings back. */
  readonly isChosen: { readonly snapshots: boolean; readonly scrub: boolean };
  /** A URL that was typed. It is passed on through standard input. */
  readonly webhook?: string | undefined;
};

export const isOff = (text: string): boolean => /^(off|no|none|n)$/i.test(text.trim());

/** Resolves with the option if it was given, and otherwise asks until `check` accepts the answer. */
type Settle = <T>(
  given: string | undefined,
  question: string,
  usual: string,
  check: (text: string) => T | Promise<T>,
  read?: (answer: string) => string,
) => Promise<T>;

/**
 * Returns a function that settles one choice. That takes the given option, or else asks until the answer is valid.
 * Without `asks`, it takes the default instead of asking.
 */
export function settler({ output }: CommandContext, asks: boolean): Settle {
  return async (given, question, usual, check, read = (answer) => answer) => {
    if (given !== undefined || !asks) return check(given ?? usual);
    const prompt = usual === '' ? `${question}: ` : `${question} [${usual}]: `;
    for (;;) {
      const answer = await output.ask(prompt);
      if (answer === undefined) refuse('ECANCELED', 'nothing was changed');
      try {
        return await check(answer === '' ? usual : read(answer));
      } catch (thrown) {
        output.error(asOperatingError(thrown));
      }
    }
  };
}

/** Returns the counts that the text names. @throws OperatingError EINVAL */
export function parseSnapshots(text: string): Partial<Schedule> {
  const hint = `Give counts such as ${DEFAULT_SNAPSHOTS}.`;
  const counts = parseCounts([text]) ?? refuse('EINVAL', 'a schedule cannot keep all snapshots', hint);
  if (counts.last !== undefined) refuse('EINVAL', 'only a backup has the count "last"', hint);
  return counts;
}

export function yesOrNo(text: string): boolean {
  if (/^y(es)?$/i.test(text)) return true;
  if (isOff(text)) return false;
  return refuse('EINVAL', 'answer yes or no');
}

/** Returns a check that keeps the text. */
const checked =
  (check: (text: string) => unknown) =>
  (text: string): string => {
    check(text);
    return text;
  };

/** Works like `checked`, but an empty answer or "off" gives undefined. */
const unlessOff =
  (check: (text: string) => unknown) =>
  (text: string): string | undefined =>
    text === '' || isOff(text) ? undefined : checked(check)(text);

async function checkDisks(
  { folders, output }: CommandContext,
  name: string,
  words: readonly string[],
  code?: string,
): Promise<string[]> {
  if (words.length === 0) {
    refuse('EINVAL', 'a new pool needs disks', 'Give one empty directory on each disk, such as /mnt/a /mnt/b /mnt/c.');
  }
  const disks = expandDirectories(words);
  await refuseBareDirectories(disks);
  const layout = { folders, name, disks, code: code === undefined ? code : parseCode(code), witnesses: [], zones: [] };
  const noGroups = disks.map(() => '');
  const { codes, warnings } = await previewPool(layout, noGroups);
  const chosen = codes.find((each) => each.chosen);
  if (chosen !== undefined) {
    output.note(
      `Code ${chosen.code} gives ${formatSize(chosen.usable_bytes)}, ` +
        `and has parity for ${plural(parseCode(chosen.code).m, 'lost disk')}.`,
    );
  }
  output.warnings(warnings);
  return disks;
}

function checkExisting(
  { name, members, cluster, encryption }: PoolDefinition,
  { disk, encrypt }: Given<typeof SETUP_OPTIONS>,
): void {
  if (cluster !== undefined) {
    refuse('EINVAL', `"${name}" is a cluster`, `"ostraka doctor ${name}" shows what it lacks.`);
  }
  if (disk !== undefined && expandDirectories(disk).some((each) => !dataPlaces(members).includes(each))) {
    refuse(
      'EEXIST',
      `pool "${name}" exists, and has other disks`,
      'Choose another name, or add disks with "ostraka disk add".',
    );
  }
  if (encrypt && encryption === undefined) refuse('EINVAL', `pool "${name}" exists, and cannot be encrypted later`);
}

async function alertAnswers(
  settle: Settle,
  given: Given<typeof SETUP_OPTIONS>,
  isNeeded: boolean,
): Promise<Partial<Answers>> {
  if (!given.alert && (given.mail ?? given.webhookFile) !== undefined) {
    refuse('EINVAL', '--no-alert cannot be combined with a receiver');
  }
  if (given.mail === undefined && given.smtp !== undefined) refuse('EINVAL', '--smtp needs --mail');
  if (!given.alert) return {};
  const hasOtherReceiver = given.webhookFile !== undefined || !isNeeded;
  if (given.mail === undefined && hasOtherReceiver) return {};

  const [first, ...others] = given.mail ?? [];
  for (const other of others) checkTarget({ type: 'mail', target: other });
  const target = await settle(
    first,
    'Where should alerts go? A mail address, the URL of a webhook, or "none"',
    '',
    (text) => {
      if (text === '') {
        refuse(
          'EINVAL',
          'a pool that warns nobody can lose disks unnoticed',
          'Give --mail, --webhook-file or --no-alert.',
        );
      }
      const type = given.mail === undefined && /^https?:/i.test(text) ? 'webhook' : 'mail';
      if (isOff(text)) return undefined;
      checkTarget({ type, target: text });
      return text;
    },
  );
  if (target === undefined || /^https?:/i.test(target)) return { mail: undefined, webhook: target };

  const mail = [...new Set([target, ...others])];
  // The pool has a way to send alerts, and only an option changes it.
  if (!isNeeded && given.smtp === undefined) return { mail };
  const question = 'The mail server, as [USER@]HOST[:PORT], or "sendmail" for that of this machine';
  const smtp = await settle(given.smtp, question, 'sendmail', (text) =>
    text === 'sendmail' ? undefined : checked(parseSmtpServer)(text),
  );
  return { mail, smtp, usesSendmail: smtp === undefined };
}

/** What an existing pool has already. Setup leaves it alone unless an option is given. */
export interface Present {
  readonly snapshots: boolean;
  readonly scrub: boolean;
  readonly alerts: boolean;
  readonly backups: readonly Pick<BackupReport, 'name' | 'target' | 'key_file'>[];
}

/**
 * Returns all choices for a setup, and asks for those that no option gives.
 * @param inspect is called for a pool that exists.
 * @throws OperatingError for an option that is not valid
 */
export async function collectSetupAnswers(
  context: CommandContext,
  given: Given<typeof SETUP_OPTIONS>,
  inspect: (pool: PoolDefinition) => Promise<Present>,
): Promise<Answers> {
  const settle = settler(context, context.output.interactive && given.yes === undefined);
  const name = await settle(given.new, 'The name of the pool', 'nas', checked(checkPoolName));
  const existing = await findDefinition(context.folders, name);
  if (existing !== undefined) checkExisting(existing, given);
  if (existing !== undefined && given.code !== undefined) {
    context.output.warning(
      `--code has no effect on a pool that exists. "ostraka class define ${name} STANDARD" changes its code.`,
    );
  }
  const has = existing === undefined ? undefined : await inspect(existing);

  let disk: string[] = [];
  let encrypt = false;
  if (existing === undefined) {
    const disksOf = (words: readonly string[]): Promise<string[]> => checkDisks(context, name, words, given.code);
    const question = 'Its disks: one empty directory on each, separated by spaces';
    if (given.disk) disk = await disksOf(given.disk);
    else disk = await settle(undefined, question, '', (text) => disksOf(pathsInAnswer(text)));
    const givenAnswer = given.encrypt ? 'yes' : undefined;
    encrypt = await settle(givenAnswer, 'Encrypt it? That cannot be changed later', 'no', yesOrNo);
  }

  const mount = await settle(
    given.mount,
    'Its mount point',
    existing?.lastMountpoint ?? `/srv/${name}`,
    (text) => resolve(text),
    pathInAnswer,
  );
  const unlessPresent = <T>(option: string | undefined, isPresent: boolean | undefined, ask: () => Promise<T>) =>
    option === undefined && isPresent === true ? undefined : ask();
  const snapshots = await unlessPresent(given.snapshots, has?.snapshots, () =>
    settle(given.snapshots, 'The snapshots to keep, or "off"', DEFAULT_SNAPSHOTS, checked(unlessOff(parseSnapshots))),
  );
  const scrub = given.scrub ?? (has?.scrub === true ? undefined : DEFAULT_SCRUB);
  if (scrub !== undefined) findSetting('scrub-interval').parse(scrub);

  const alert = await alertAnswers(settle, given, has?.alerts !== true);
  const mailOption = given.smtpPasswordFile ?? given.smtpSecurity ?? given.smtpHelo ?? given.mailFrom;
  if (alert.mail === undefined && mailOption !== undefined) {
    refuse('EINVAL', 'the options of the mail server need --mail');
  }
  const backup = await unlessPresent(given.backup, Boolean(has?.backups.length), () =>
    settle(
      given.backup,
      'Back up daily to a directory, an ssh:// or s3:// address, or "none"',
      'none',
      unlessOff(normaliseDestination),
      pathInAnswer,
    ),
  );
  if (backup === undefined && given.backupKeyFile !== undefined) refuse('EINVAL', '--backup-key-file needs --backup');
  if (backup === undefined && given.restore === true) refuse('EINVAL', '--restore needs --backup');
  if ((given.point ?? given.source) !== undefined && given.restore !== true) {
    refuse('EINVAL', '--point and --source need --restore');
  }

  const usual = given.yes && given.consolePasswordFile === undefined ? 'none' : DEFAULT_CONSOLE_LISTEN;
  const console = await unlessPresent(given.console, existing?.console !== undefined, () =>
    settle(given.console, 'The address of the web console, or "none"', usual, unlessOff(parseListen)),
  );
  const stay = present(
    !given.alert && has?.alerts === true && 'receivers of alerts',
    isOff(given.backup ?? '') && Boolean(has?.backups.length) && 'backups',
    isOff(given.console ?? '') && existing?.console !== undefined && 'console',
  );
  if (stay.length > 0) {
    context.output.warning(`setup removes nothing, so the pool keeps its ${stay.join(' and its ')}.`);
  }
  return {
    ...given,
    name,
    existing,
    disk,
    encrypt: encrypt || undefined,
    mount,
    snapshots,
    scrub,
    isChosen: {
      snapshots: given.snapshots !== undefined || snapshots !== DEFAULT_SNAPSHOTS,
      scrub: given.scrub !== undefined,
    },
    ...alert,
    backup,
    console,
  };
}

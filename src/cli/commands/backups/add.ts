/** `ostraka backup add`: defines a backup, and creates its repository. */
import { shellWordForMessage } from '../../../base/printable.js';
import { SUBCODES } from '../../../base/subcodes.js';
import { copiedText, excludedText } from '../../../admin/monitoring/api/copies-text.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import type { Secret } from '../../../base/crypto/secret.js';
import { refuse, asOperatingError, type OperatingError } from '../../../base/errors.js';
import { definedPools, readDefinition } from '../../../pool/config/pool-definition.js';
import { checkBackupName } from '../../../copies/backup/common/definitions.js';
import { normaliseDestination } from '../../../copies/backup/destinations/open-destination.js';
import { parseKeep } from '../../../copies/backup/common/retention.js';
import { destinationKind, refuseUnused } from '../../../copies/backup/destinations/kinds.js';
import { isTyped, readNewKeyFile, readNewSecret } from '../../keys/read-secret.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { repeated } from '../../shared/parameters.js';
import { lastingKeyPath } from './key-file.js';
import { printDryRun } from './dry-run.js';
import { exclusionFields, printMatches } from './exclusions.js';
import { BACKUP_OPTIONS } from './options.js';
import {
  KEY_FILE,
  LIMIT,
  ownCredentials,
  unlockRepositoryHeader,
  existingPaths,
  pathFields,
  refuseMountpoint,
} from './places.js';
import { printSheet } from './sheet.js';
import { warnOfKeyFile, warnOfReplacedKey, warnOfService } from './warnings.js';

async function readNewBackupKey(session: CommandSession, file: string | undefined): Promise<Secret> {
  if (!isTyped(session, file)) return readNewKeyFile(session, file);
  const { secret } = await readNewSecret(session, undefined, '--backup-key-file', { directories: [] });
  return secret;
}

/** Returns the fields of the request that open the repository, or create it. */
async function repositoryFields(
  session: CommandSession,
  client: DaemonClient,
  address: string,
  file: string | undefined,
  unencrypted: boolean,
) {
  const credentials = ownCredentials(session, address);
  if (credentials?.sessionToken !== undefined) {
    session.output.warning('the keys in the environment are temporary, so the backup will fail once they expire.');
  }
  const { header } = await client.request({ verb: 'backup-header', address, credentials });
  if (header !== null) {
    const isEncrypted = header.slots.length > 0;
    if (isEncrypted && unencrypted) {
      refuse('EINVAL', 'the backup at this address is encrypted', 'Give its key, or another prefix.');
    }
    if (!isEncrypted && !unencrypted) {
      refuse('EINVAL', 'the backup at this address is not encrypted', 'Give --unencrypted, or another prefix.');
    }
    return { credentials, key: await unlockRepositoryHeader(session, header, file) };
  }

  const { newRepositoryKey } = await import('../../../copies/backup/repository/keys.js');
  const secret = unencrypted ? 'unencrypted' : await readNewBackupKey(session, file);
  const created = await newRepositoryKey({ clock: systemClock, random: systemRandom }, secret);
  return { credentials, ...created };
}

/** Each partition is a pool with files of its own. */
async function warnOfPartitions({ folders, output, pool, remote }: CommandSession): Promise<void> {
  if (remote) return;
  const definition = await readDefinition(folders, pool);
  const cluster = definition.cluster?.name;
  if (cluster === undefined) return;

  const isPartition = (name: string): boolean => name.replace(/\.\d+$/, '') === cluster || name === cluster;
  const pools = await definedPools(folders);
  const others = pools.filter((name) => name !== pool && isPartition(name));
  if (others.length > 0) {
    output.warning(
      'this backup covers one partition of the cluster. ' +
        `Each of these needs its own: ${others.join(', ')}. One backup of "${cluster}" covers them all.`,
    );
  }
}

export const add = remoteCommand('add', "define a backup to a directory, an S3 store or another machine's pool", {
  clusterName: 'whole',
  takes: {
    '<POOL>': 'the pool',
    '<BACKUP>': 'a name for the backup',
    '--to <ADDRESS>': {
      about: "a directory, ssh://HOST/POOL/DIR or 's3://BUCKET/PREFIX?endpoint=URL'",
      repetition: 'refused',
      required: true,
      parse: normaliseDestination,
    },
    ...BACKUP_OPTIONS,
    '--keep <COUNTS>': {
      ...repeated('the points to keep, such as hourly=24,daily=30; the default is all'),
      parse: parseKeep,
    },
    ...LIMIT,
    ...KEY_FILE,
    '--unencrypted': { about: 'write to a repository without a key', conflicts: ['backupKeyFile'] },
    '--replace': 'replace an existing backup; "backup set" changes single options',
    '--no-restore': "do not ask whether to restore another pool's files from the address first",
  },
  help: `
This contacts the destination, but copies nothing yet. Over ssh, the user who
runs the pool must reach HOST without a question or a password.

It prints a recovery sheet, and refuses a bucket whose rules would destroy the
backup. A directory must be empty or new, and its disk must be mounted.

If the address holds another pool's files, the command says how to restore them,
and on a terminal asks before it goes on. The schedule writes nothing there
while this pool is empty.

A store gets its credentials from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY,
which the pool then keeps, or from a profile in ~/.aws/credentials. With
--endpoint, only a profile on that machine counts. Keep a copy of the backup's
key elsewhere: NOTHING can be restored without it.

--keep counts hourly, daily, weekly, monthly and yearly periods. It keeps the
first point of each, and the newest. last=N keeps the N newest points. If the
address has points already, the command says how many of them will expire.

With --at or --away, the default of --every is 1d. Disks that take turns get a
backup each, and with --away they may have the same address.`,
  examples: [
    'photos vault --to ssh://vault/tank/photos --every 1h',
    'photos cloud --to s3://backups/nas --backup-key-file key',
    'photos usb --to /mnt/usb/nas --backup-key-file key',
    'photos far --to ssh://far/tank/nas --keep daily=30',
  ],
}).action(async (named, given) => {
  const { session, paths } = await existingPaths(named, given.path);
  const { output, pool } = session;
  const { backup: name, to: address, backupKeyFile: file, unencrypted = false, every, keep, limit } = given;
  const { accounts, expireOthers = false, replace = false, parity, verifyEvery } = given;
  checkBackupName(name);
  const kind = destinationKind(address);
  refuseUnused(kind, { keyFile: file });
  if (kind.needsKey && file === undefined && !unencrypted && !output.interactive) {
    refuse(
      'EINVAL',
      'a backup to a repository needs a key',
      'Give --backup-key-file FILE, or decline encryption with --unencrypted.',
    );
  }
  await refuseMountpoint(session, address);
  const exclusions = await exclusionFields(session, given);
  const { answer, key, unmounted } = await session.open(async (client, opened) => {
    const repository = kind.needsKey ? await repositoryFields(session, client, address, file, unencrypted) : undefined;
    const request = {
      verb: 'backup-add',
      name,
      address,
      ...(paths && pathFields(paths)),
      ...exclusions,
      every,
      at: given.at,
      away: given.away,
      changeGuard: given.changeGuard,
      keep,
      limit,
      accounts,
      expireOthers,
      replace,
      parity,
      verifyEvery,
      dryRun: given.dryRun,
      ...repository,
    } as const;
    const keyFile = await lastingKeyPath(session, file);
    const send = (refuseUnrestored?: true) => client.request({ ...request, keyFile, refuseUnrestored });
    const offers = output.interactive && given.restore && given.dryRun !== true;
    const added = await (offers ? offeringRestore(output, file, send) : send());
    return { ...opened, key: repository?.key, answer: added };
  });
  const { warnings = [], recovery, ...report } = answer;
  if (given.dryRun) return printDryRun(session, { ...report, warnings });
  if (report.cluster_target === undefined) {
    output.line(`Backup "${name}" copies ${copiedText(report)} of pool "${pool}" to ${report.target}.`);
  } else {
    output.line(
      `Backup "${name}" copies all partitions of cluster "${pool}", also later ones, to ${report.cluster_target}.`,
    );
  }
  const excluded = excludedText(report);
  if (excluded !== undefined) output.line(`It excludes ${excluded}.`);
  printMatches(output, report.matches);
  if (report.every_seconds === null || unmounted) output.line(`Run it with: ostraka backup run ${pool} ${name}`);
  if (report.every_seconds !== null) {
    output.line(
      unmounted
        ? 'Its schedule runs only while the pool is mounted or served.'
        : 'Its first run begins in a few seconds.',
    );
  }
  output.line();
  // A daemon of an earlier release gives no facts for the sheet.
  const sheet = recovery === undefined ? undefined : printSheet(session, name, recovery);
  output.result({ pool, ...report, warnings, recovery_sheet: sheet });
  output.warnings(warnings);
  warnOfReplacedKey(session, key, recovery?.key_fingerprint ?? null);
  await warnOfKeyFile(session, file, address);
  if (recovery !== undefined) await warnOfService(session, recovery);
  if (report.cluster_target === undefined) await warnOfPartitions(session);
});

/**
 * Sends the request that adds a backup, so that the daemon asks back before it defines anything.
 * @param keyFile the restore needs it too
 * @throws OperatingError ECANCELED if the operator wants to restore first
 */
async function offeringRestore<T>(
  output: Output,
  keyFile: string | undefined,
  add: (refuseUnrestored: true | undefined) => Promise<T>,
): Promise<T> {
  try {
    return await add(true);
  } catch (thrown) {
    const error = asOperatingError(thrown);
    if (error.subcode !== SUBCODES.notRestored) throw thrown;
    await askToGoOn(output, error, keyFile);
    return add(undefined);
  }
}

async function askToGoOn(output: Output, { message, hint = '' }: OperatingError, keyFile?: string): Promise<void> {
  output.warning(`${message}.`);
  output.note(keyFile === undefined ? hint : `${hint} --backup-key-file ${shellWordForMessage(keyFile)}`);
  const answer = await output.ask('Add the backup without restoring first? (yes/no) ');
  if (!/^y(es)?$/i.test(answer ?? '')) refuse('ECANCELED', 'nothing was changed', 'Add the backup after the restore.');
}

/** `ostraka backup change-key` and `test-key`. */
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { deriveSlotKey, slotFingerprint } from '../../../base/crypto/key-slots.js';
import { refuse } from '../../../base/errors.js';
import { destinationKind } from '../../../copies/backup/destinations/kinds.js';
import { readNewSecret } from '../../keys/read-secret.js';
import { command, remoteCommand } from '../../shared/command.js';
import { checkAllPartitions } from './direct.js';
import { lastingKeyPath } from './key-file.js';
import { ownCredentials, unlockRepositoryHeader } from './places.js';
import { printSheet } from './sheet.js';
import { findBackupSource, FROM_BACKUP, sourceArguments } from './source.js';
import { warnOfKeyFile, warnOfReplacedKey } from './warnings.js';

export const changeKey = remoteCommand('change-key', 'replace the key or passphrase of a backup', {
  clusterName: 'whole',
  takes: {
    '<POOL>': 'the pool',
    '<BACKUP>': 'the backup',
    '--new-key-file <FILE>': 'the new key or passphrase; - means standard input',
  },
  help: `
The new key opens all points, and nothing is sent again. The old key is not
needed. If the command is interrupted, keep both keys, and run it again.

The data is not encrypted again. The old key and an old copy of the header still
open everything, also later points. If both may have been stolen, make a new
backup at another address.`,
  examples: ['photos cloud --new-key-file new.key'],
}).action(async (session, { backup: name, newKeyFile: file }) => {
  const { output, pool } = session;
  const { secret } = await readNewSecret(session, file, '--new-key-file', { directories: [] });
  const slotKey = await deriveSlotKey(systemRandom, secret);
  const keyFile = await lastingKeyPath(session, file);
  const { recovery, old_key_opens: oldKeyOpens } = await session.send({
    verb: 'backup-change-key',
    name,
    slotKey,
    keyFile,
  });
  output.line(`The new key opens all points of backup "${name}". Replace its recovery sheet.`);
  if (oldKeyOpens) {
    output.warning(
      'the old key still opens the backup, because the store does not let its header be deleted. ' +
        'A run deletes it once Object Lock and the credentials allow that.',
    );
  }
  output.lines([
    'Anyone who has the old key and an old copy of the header can still read all points, also later ones.',
    '',
  ]);
  const sheet = printSheet(session, name, recovery);
  output.result({ pool, name, old_key_opens: oldKeyOpens, recovery_sheet: sheet });
  await warnOfKeyFile(session, file, recovery.address);
});

export const testKey = command('test-key', 'test whether a key opens a backup, and print its fingerprint', {
  takes: {
    ...sourceArguments(),
    ...FROM_BACKUP,
  },
  help: `
With an address, the command needs no pool. It reads no file's data. Compare
the fingerprint with that on the recovery sheet.`,
  examples: ['--from /mnt/usb/nas --backup-key-file key', 'photos usb --backup-key-file key'],
}).action(async (session, given) => {
  const { backupKeyFile: file } = given;
  const { address, known } = await findBackupSource(session, given, 0);
  if (!destinationKind(address).needsKey) refuse('EINVAL', 'a backup over ssh has no key');
  const { findRepository, readCurrentSlot } = await import('../../../copies/backup/repository/open-repository.js');
  const credentials = known?.access.credentials ?? ownCredentials(session, address);
  const options = { address, credentials, clock: systemClock, random: systemRandom };
  const { header, ...found } = await findRepository(options);
  const key = await unlockRepositoryHeader(session, header, file);
  if (key.slot === undefined) refuse('EINVAL', 'the backup at this address is not encrypted');
  const fingerprint = slotFingerprint(key.slot);
  const current = await readCurrentSlot({ ...options, ...found }, key);
  const currentFingerprint = current === undefined ? null : slotFingerprint(current);
  session.output.line(`The key opens the backup. Its fingerprint is ${fingerprint}.`);
  warnOfReplacedKey(session, key, currentFingerprint);
  if (found.address !== address) {
    await checkAllPartitions(session, { ...found, credentials: options.credentials, key }, address);
  }
  session.output.result({ address, key_fingerprint: fingerprint, is_current: fingerprint === currentFingerprint });
});

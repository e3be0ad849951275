/** Words the recovery sheet of a backup, for the command and the console. */
import { printable, shellWordForMessage } from '../../base/printable.js';
import { isDirectoryAddress } from '../../data/disk/object/directory-address.js';
import { parseStoreAddress } from '../../data/disk/s3/address.js';
import { destinationKind } from '../../copies/backup/destinations/kinds.js';
import type { BackupRecoveryInfo } from './recovery.js';

const KEY_FILE = 'backup.key';

/** A recovery sheet, which says how to restore a backup on a new machine. */
export interface Sheet extends Pick<BackupRecoveryInfo, 'address' | 'path' | 'key_fingerprint'> {
  /** The lines of a shell script. */
  readonly commands: readonly string[];
}

/** Returns the lines that make the address reachable. */
function preparation({ address, variables }: BackupRecoveryInfo): string[] {
  if (isDirectoryAddress(address)) {
    return ["# Mount the backup's disk. If it has another mount point now, change the path after --from."];
  }
  if (destinationKind(address).name === 'mirror') {
    return ['# Set up ~/.ssh, so that ssh reaches the other machine without a question or a password.'];
  }

  const { ca, profile } = parseStoreAddress(address);
  const certificates = (path: string): string =>
    `# Put the certificate of the store's authority at ${shellWordForMessage(path)}`;
  const origin = profile === undefined ? '' : `, which the old machine had in the profile "${profile}"`;
  const lines = [
    `# Fill in the credentials of the store${origin}.`,
    'export AWS_ACCESS_KEY_ID=YOUR_KEY AWS_SECRET_ACCESS_KEY=YOUR_SECRET',
  ];
  if (ca !== undefined) lines.push(certificates(ca));
  for (const { name, value } of variables) {
    if (name.startsWith('AWS_') || value === null) continue;
    lines.push(certificates(value), `export ${name}=${shellWordForMessage(value)}`);
  }
  return lines;
}

export function buildRecoverySheet(poolName: string, recovery: BackupRecoveryInfo): Sheet {
  const { address, path, key_fingerprint: fingerprint, accounts, pool_is_encrypted: encrypts } = recovery;
  // A profile would take precedence over the keys in the environment.
  const place = address.startsWith('s3://') ? address.replace(/&profile=[^&]*/, '') : address;
  const keyOption = fingerprint === null ? '' : ` --backup-key-file ${KEY_FILE}`;
  const from = `--from ${shellWordForMessage(place)}${keyOption}`;
  // The partition of a cluster becomes a pool of its own.
  const pool = poolName.replace(/\.(\d+)$/, '-$1');
  // The command would take an absolute path for one of the machine, if that exists.
  const into = recovery.top?.slice(1) || '/';
  const commands = preparation(recovery);
  if (recovery.excluded !== undefined) commands.unshift(`# The backup excludes ${printable(recovery.excluded)}.`);
  if (fingerprint !== null) {
    commands.push(`# Put the backup's key or passphrase into the file ${KEY_FILE}.`, `ostraka backup test-key ${from}`);
  }
  commands.push(
    `ostraka backup list ${from}`,
    '# Fill in the directories of the new disks.',
    `ostraka init ${pool} --disk /mnt/disk1 /mnt/disk2 /mnt/disk3${encrypts ? ' --encrypt' : ''}`,
    `ostraka backup restore ${pool} ${from} --into ${shellWordForMessage(into)}${accounts ? ' --accounts' : ''}`,
    `mkdir -p /srv/${pool}`,
    `ostraka mount ${pool} /srv/${pool}`,
  );
  return { address, path, key_fingerprint: fingerprint, commands };
}

export function sheetLines(pool: string, name: string, made: Sheet): string[] {
  return [
    `Recovery sheet of backup "${name}", which copies ${made.path} of pool "${pool}"`,
    `  Address:          ${made.address}`,
    `  Key fingerprint:  ${made.key_fingerprint ?? 'none, because the backup has no key'}`,
    '',
    'On a new machine, install Ostraka and run:',
    ...made.commands.map((line) => `  ${line}`),
    '',
    'Or add the backup in the console of a new pool, and restore its newest point there.',
    'This sheet holds no secret. Keep it, and all that it asks for, away from this machine.',
  ];
}

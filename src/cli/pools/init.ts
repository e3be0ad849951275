/** `ostraka init`: creates a pool from empty directories, each normally on its own disk. */
import type { Command } from 'commander';
import { systemRandom } from '../../base/async/clock.js';
import { newRecoveryKey } from '../../base/crypto/recovery-key.js';
import { Secret } from '../../base/crypto/secret.js';
import { OperatingError, asOperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatCode, parseCode } from '../../base/values/code.js';
import { createPool, type NewEncryption } from '../../pool/offline/create-pool.js';
import { pathToRemember, printRecoveryKey, REMEMBER_HELP } from '../keys/key-settings.js';
import { readNewSecret } from '../keys/read-secret.js';
import { assignGroups, parseGroupAssignments } from '../maintenance/disk-group.js';
import { beginAction } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import { definitionReport } from './definition-report.js';

interface InitOptions {
  readonly disk: string[];
  readonly code?: string;
  readonly witness?: string[];
  readonly zone?: string[];
  readonly group?: string[];
  readonly encrypt?: boolean;
  readonly keyFile?: string;
  readonly rememberKeyFile?: boolean;
}

const HELP = `
With --encrypt, the command asks for a passphrase unless --key-file is given,
and prints a recovery key once. A pool cannot be encrypted later.

A disk may be a prefix in an S3 store, with credentials from ~/.aws/credentials.
Its address takes the options endpoint, region, profile, ca, style and size.
With stores, --zone LABEL may be given once for each --disk, in the same order.
A store holds no copy of the index; local disks and witnesses do.

Example:
  ostraka init photos --code 4+2 --disk /mnt/{a,b,c,d,e,f}
  ostraka init private --encrypt --disk /mnt/{a,b,c,d,e,f}
  ostraka init wide --disk 's3://shards/wide?endpoint=https://'{a,b,c}.example \\
    --zone a b c --witness /mnt/{x,y,z}/wide
`;

/** Returns undefined for a pool without encryption. */
async function encryptionOf(context: Context, options: InitOptions, recoveryKey: string): Promise<NewEncryption | undefined> {
  const { encrypt = false, keyFile, rememberKeyFile = false } = options;
  if (!encrypt && keyFile === undefined && !rememberKeyFile) return undefined;
  if (!encrypt) throw new OperatingError('EINVAL', 'a key file needs --encrypt', { hint: 'Add --encrypt to create an encrypted pool.' });
  return {
    keyFile: rememberKeyFile ? await pathToRemember(keyFile) : undefined,
    secrets: async (directories) => [
      await readNewSecret(context, keyFile, '--key-file', { directories }),
      { kind: 'recovery', secret: new Secret(recoveryKey) },
    ],
  };
}

export function addInit(program: Command, context: Context): void {
  const { folders, output } = context;
  program
    .command('init')
    .description('create a pool from empty directories, each on its own disk')
    .argument('<NAME>', "the pool's name: letters, digits, dots, dashes and underscores")
    .requiredOption('--disk <DIR...>', "the directories or S3 stores that become the pool's disks")
    .option(
      '--code <K+M>',
      'the number of data and parity shards; the pool survives the loss of M disks (default: by the number of disks, 4+2 for six)',
    )
    .option('--witness <DIR...>', 'small directories on other devices that store the index but no shards')
    .option('--zone <DIR=LABEL...>', 'put a disk in a zone; disks in a zone can fail together, so a zone gets at most M shards of a blob')
    .option('--group <DIR=GROUP...>', 'put a disk in a group, to which storage classes can be confined')
    .option('--encrypt', 'encrypt everything that the pool stores')
    .option('--key-file <FILE>', 'with --encrypt: the file that holds the key or passphrase; - means standard input')
    .option('--remember-key-file', REMEMBER_HELP)
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (name: string, options: InitOptions) => {
      const groups = parseGroupAssignments(options.group ?? [], options.disk);
      const recoveryKey = newRecoveryKey(systemRandom);
      const { definition, membership, keys, warnings, notes } = await createPool({
        folders,
        name,
        disks: options.disk,
        code: options.code === undefined ? undefined : parseCode(options.code),
        witnesses: options.witness ?? [],
        zones: options.zone ?? [],
        encryption: await encryptionOf(context, options, recoveryKey),
      });
      if (keys !== undefined) context.unlocked = { poolId: definition.poolId, keys };
      const directories = definition.members.map(({ directory }) => directory);
      await beginAction(context, name, 'init', { code: definition.code, directories })('ok');
      for (const warning of warnings) output.warning(warning);
      for (const note of notes) output.line(note);
      const data = membership.members.filter(({ role }) => role === 'data').length;
      const voters = membership.members.filter(({ voter }) => voter).length;
      output.line(`Pool "${name}" is ready: ${plural(data, 'disk')}, code ${formatCode(membership)}, ${plural(voters, 'voter')}.`);
      output.line(`Mount it with: ostraka mount ${name} MOUNTPOINT`);
      if (keys !== undefined) printRecoveryKey(output, recoveryKey);
      await assignGroups(context, name, groups).catch((error: unknown) => {
        output.warning(`the groups were not stored: ${asOperatingError(error).message}. Set them with "ostraka disk group".`);
      });
      output.result({ ...definitionReport(definition), voters, warnings, notes, ...(keys !== undefined && { recovery_key: recoveryKey }) });
    });
}

/**
 * `ostraka init` and `import`: create a pool from empty directories, or register an existing one from what is on its
 * disks.
 */
import { collectSlotLists } from '../../keys/unlock.js';
import { importPool } from '../../../admin/offline/import-pool.js';
import { systemRandom } from '../../../base/async/clock.js';
import { newRecoveryKey } from '../../../base/crypto/recovery-key.js';
import { OperatingError, asOperatingError, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { parseCode, formatCode } from '../../../base/values/code.js';
import type { PoolDefinition } from '../../../pool/config/pool-definition.js';
import { resolvePlace } from '../../../data/disk/places.js';
import { notEncrypted } from '../../../pool/key-check.js';
import { parseGroup } from '../../../pool/members/class-disks.js';
import { type NewEncryption, createPool, previewPool } from '../../../pool/offline/create-pool.js';
import { unlockSlots } from '../../keys/find-key.js';
import {
  checkKeyFilePlace,
  REMEMBER_HELP,
  pathToRemember,
  firstSecrets,
  diskDirectories,
  printRecoveryKey,
} from '../../keys/read-secret.js';
import { recordSuccess } from '../../shared/audited.js';
import { command } from '../../shared/command.js';
import type { PoolWork } from '../../shared/with-pool.js';
import { DRY_RUN_HELP, printSpacePreview } from '../space-preview.js';

export const init = command('init', 'create a pool from empty directories, each on its own disk', {
  takes: {
    '<NAME>': "the pool's name: letters, digits, dots, dashes and underscores",
    '--disk <DIR...>': { about: "the directories or S3 stores that become the pool's disks", required: true },
    '--code <K+M>':
      'the number of data and parity shards; ' +
      'the pool survives the loss of M disks (default: by the number of disks, 4+2 for six)',
    '--witness <DIR...>': 'small directories on other devices that store the index but no shards',
    '--fewer-index-copies': 'create a pool with stores even if the loss of M disks or witnesses can destroy its index',
    '--zone <DIR=LABEL...>':
      'put a disk in a zone; disks in a zone can fail together, so a zone gets at most M shards of a blob',
    '--group <DIR=GROUP...>': 'put a disk in a group, to which storage classes can be confined',
    '--encrypt': 'encrypt everything that the pool stores',
    '--key-file <FILE>': 'with --encrypt: the file that holds the key or passphrase; - means standard input',
    '--remember-key-file': REMEMBER_HELP,
    '--dry-run': DRY_RUN_HELP,
  },
  help: `
With --encrypt, the command asks for a passphrase unless --key-file is given,
and prints a recovery key once. A pool cannot be encrypted later.

A disk may be a prefix in an S3 store, with credentials from ~/.aws/credentials.
Its address takes the options endpoint, region, profile, ca, style and size.
With stores, --zone LABEL may be given once for each --disk, in the same order.
A store holds no copy of the index; local disks and witnesses do. The command
refuses a pool with fewer than M+1 copies, and 2M+1 keep the pool writable.

Example:
  ostraka init photos --code 4+2 --disk /mnt/{a,b,c,d,e,f}
  ostraka init photos --dry-run --disk /mnt/{a,b,c,d}
  ostraka init private --encrypt --disk /mnt/{a,b,c,d,e,f}
  ostraka init wide --disk 's3://shards/wide?endpoint=https://'{a,b,c}.example \\
    --zone a b c --witness /mnt/{x,y,z}/wide`,
}).action(async ({ context, folders, output, pool: name, open }, given) => {
  const { disk: disks, witness: witnesses = [], zone: zones = [], encrypt } = given;
  const groups = parseGroupAssignments(given.group ?? [], disks);
  const code = given.code === undefined ? undefined : parseCode(given.code);
  if (!encrypt && (given.keyFile ?? given.rememberKeyFile) !== undefined) {
    refuse('EINVAL', 'a key file needs --encrypt', 'Add --encrypt to create an encrypted pool.');
  }

  const layout = { folders, name, disks, code, witnesses, zones, fewerIndexCopies: given.fewerIndexCopies };
  if (given.dryRun) {
    const groupOf = disks.map((_, index) => groupOfDisk(groups, index + 1));
    return printSpacePreview(output, name, await previewPool(layout, groupOf));
  }
  const recoveryKey = newRecoveryKey(systemRandom);
  let encryption: NewEncryption | undefined;
  if (encrypt) {
    const keyFile = given.rememberKeyFile ? await pathToRemember(given.keyFile) : undefined;
    encryption = { keyFile, secrets: (directories) => firstSecrets(context, recoveryKey, directories) };
  }

  const { definition, membership, keys, warnings, notes } = await createPool({ ...layout, encryption });
  if (keys !== undefined) context.unlocked = { poolId: definition.poolId, keys };
  await recordSuccess(context, name, 'init', {
    code: definition.code,
    directories: diskDirectories(definition),
  });

  output.warnings(warnings);
  output.lines(notes);
  const data = membership.members.filter(({ role }) => role === 'data').length;
  const voters = membership.members.filter(({ voter }) => voter).length;
  output.line(
    `Pool "${name}" is ready: ${plural(data, 'disk')}, code ${formatCode(membership)}, ${plural(voters, 'voter')}.`,
  );
  output.line(`Mount it with: ostraka mount ${name} MOUNTPOINT`);
  if (keys !== undefined) printRecoveryKey(output, recoveryKey);

  const assignGroups: PoolWork<void> = async (client) => {
    for (const [group, numbers] of groups) await client.request({ verb: 'class-group', group, disks: numbers });
  };
  if (groups.size > 0) {
    await open(assignGroups, { showsProgress: false }).catch((error: unknown) => {
      output.warning(
        `the groups were not stored: ${asOperatingError(error).message}. Set them with "ostraka disk group".`,
      );
    });
  }
  output.result({
    ...definitionReport(definition),
    voters,
    warnings,
    notes,
    recovery_key: keys === undefined ? undefined : recoveryKey,
  });
});

/** `ostraka import`. */
export const register = command(
  'import',
  'register an existing pool on this machine, such as one moved from another machine',
  {
    takes: {
      '--disk <DIR...>': { about: "the pool's disks, stores and witnesses", required: true },
      '--name <NAME>': "the pool's name on this machine (default: the name stored on its disks)",
      '--remember-key-file': REMEMBER_HELP,
      '--force': 'import the pool even if more disks are missing than its code tolerates',
    },
    examples: ['--disk /mnt/a /mnt/b /mnt/c'],
  },
).action(async ({ context, folders, output }, { disk: directories, name: wanted, rememberKeyFile, force }) => {
  const keyFile = rememberKeyFile ? await pathToRemember(context.keyFile) : undefined;
  const { definition, missing } = await importPool({
    folders,
    directories,
    name: wanted,
    keyFile,
    force,
    verifyKey: async (pool, superblocks) => {
      if (pool.encryption !== undefined) await unlockSlots(context, pool, collectSlotLists(superblocks));
      else if (context.keyFile !== undefined) throw notEncrypted(pool);
      if (keyFile !== undefined) await checkKeyFilePlace(context, keyFile, { directories });
    },
  });
  const { name, code, members, settings } = definition;
  await recordSuccess(context, name, 'import', { directories: diskDirectories(definition) });
  for (const directory of missing) {
    output.warning(`a disk or witness of this pool was not given; it was last seen at ${directory}`);
  }
  output.line(`Imported pool "${name}" (${code}, ${plural(members.length, 'member')}).`);
  output.line(`It keeps the settings that are stored on its disks. Show them with: ostraka settings ${name}`);
  if (Object.keys(settings).length === 0) {
    output.line(
      'A setting that was only in a lost pool definition, where version 0.1.0 kept all of them, has its default again.',
    );
  }
  output.line(`Mount it with: ostraka mount ${name} MOUNTPOINT`);
  output.result({ ...definitionReport(definition), missing });
});

function definitionReport({ name, poolId, code, members, encryption }: PoolDefinition): Record<string, unknown> {
  const disks = members.map(({ number, id, role, directory }) => ({ number, id, role, path: directory }));
  return { pool: name, pool_id: poolId, code, encrypted: encryption !== undefined, disks };
}

/** Returns the last of the groups that list the disk, or '' if none does. */
function groupOfDisk(groups: ReadonlyMap<string, readonly string[]>, disk: number): string {
  let found = '';
  for (const [group, numbers] of groups) {
    if (numbers.includes(String(disk))) found = group;
  }
  return found;
}

/**
 * Parses the values DIR=GROUP of `init`, and returns the numbers that the disks of each group will have.
 * @param disks the values of `--disk`
 * @throws OperatingError EINVAL
 */
function parseGroupAssignments(given: readonly string[], disks: readonly string[]): Map<string, string[]> {
  const groups = new Map<string, string[]>();
  for (const text of given) {
    const at = text.lastIndexOf('=');
    if (at < 0) refuse('EINVAL', `"${text}" is not a valid group assignment`, 'Give DIR=GROUP.');
    const path = resolvePlace(text.slice(0, at));
    const group = parseGroup(text.slice(at + 1));
    const number = disks.findIndex((disk) => resolvePlace(disk) === path) + 1;
    if (number === 0) {
      throw new OperatingError('EINVAL', 'a group is given for a directory that is not a disk of this pool', {
        path,
        hint: 'Give the directory as it is given with --disk.',
      });
    }
    const earlier = groups.get(group) ?? [];
    if (group !== '') groups.set(group, [...earlier, String(number)]);
  }
  return groups;
}

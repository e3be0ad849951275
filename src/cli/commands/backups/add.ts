/** `ostraka backup add`: defines a backup, and creates its store. */
import type { Client } from '../../../admin/operations.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { definedPools, readDefinition } from '../../../config/pool-definition.js';
import { checkBackupName } from '../../../pool/backups/definitions.js';
import { normaliseTarget } from '../../../pool/backups/open-target.js';
import { parseKeep } from '../../../pool/backups/retention.js';
import { isSshAddress } from '../../../replication/ssh/address.js';
import { isTyped, readKeyFile, readNewSecret } from '../../keys/read-secret.js';
import { remoteCommand, type Session } from '../../shared/command.js';
import { invalid, parseSeconds } from '../../shared/parameters.js';
import { existingPath, KEY_FILE, LIMIT, ownCredentials, refuseKey, unlock } from './places.js';

const INTERVALS: Readonly<Record<string, string>> = { hour: '1h', hourly: '1h', day: '1d', daily: '1d', week: '1w', weekly: '1w' };

function parseEvery(text: string, option: string): number | undefined {
  const word = text.trim().toLowerCase();
  if (/^(never|off|none)$/.test(word)) return undefined;
  return (
    parseSeconds(Object.hasOwn(INTERVALS, word) ? (INTERVALS[word] ?? '') : text, option) ||
    invalid(option, text, 'Give a duration such as 15m, 1h or 1d.')
  );
}

/** Returns the fields of the request that open the store, or create it. */
async function storeFields(session: Session, client: Client, address: string, file: string | undefined, unencrypted: boolean) {
  const credentials = ownCredentials(session, address);
  if (credentials?.sessionToken !== undefined)
    session.output.warning('the keys in the environment are temporary, so the backup will fail once they expire.');
  const { header } = await client.request({ verb: 'backup-header', address, credentials });
  if (header !== null) {
    if (unencrypted !== (header.slots.length === 0))
      refuse(
        'EINVAL',
        `the backup at this address is ${unencrypted ? '' : 'not '}encrypted`,
        unencrypted ? 'Give its key, or another prefix.' : 'Give --unencrypted, or another prefix.',
      );
    return { credentials, key: await unlock(session, header, file) };
  }
  const { newStoreKey } = await import('../../../replication/store/keys.js');
  const typed = async () => (await readNewSecret(session, undefined, '--backup-key-file', { directories: [] })).secret;
  const secret = unencrypted ? 'unencrypted' : isTyped(session, file) ? await typed() : await readKeyFile(session, file);
  return { credentials, ...(await newStoreKey({ clock: systemClock, random: systemRandom }, secret)) };
}

/** Each partition is a pool with files of its own. */
async function warnOfPartitions({ folders, output, pool, remote }: Session): Promise<void> {
  const cluster = remote ? undefined : (await readDefinition(folders, pool)).cluster?.name;
  const isPartition = (name: string): boolean => name.replace(/\.\d+$/, '') === cluster || name === cluster;
  const others = cluster === undefined ? [] : (await definedPools(folders)).filter((name) => name !== pool && isPartition(name));
  if (others.length > 0)
    output.warning(`this backup covers one partition of the cluster. Each of these needs its own: ${others.join(', ')}.`);
}

export const add = remoteCommand('add', "define a backup to another machine's pool or to an S3 store", {
  takes: {
    '<POOL>': 'the pool',
    '<BACKUP>': 'a name for the backup',
    '--to <ADDRESS>': { about: "ssh://HOST/POOL/DIR or 's3://BUCKET/PREFIX?endpoint=URL'", required: true, parse: normaliseTarget },
    '--path <DIR>': 'copy only this directory; the default is the entire pool',
    '--every <DURATION>': { about: 'run it at this interval, such as 1h; by default it runs only on request', parse: parseEvery },
    '--keep <COUNTS>': { about: 'the points to keep, such as hourly=24,daily=30; the default is all', parse: parseKeep },
    ...LIMIT,
    ...KEY_FILE,
    '--unencrypted': { about: 'write to a store without a key', conflicts: ['backupKeyFile'] },
    '--accounts': 'also copy the S3 users, keys and policies',
    '--expire-others': 'let --keep expire the points that other pools have written to the store',
    '--replace': 'change an existing backup; give all its options again',
  },
  help: `
The command contacts the target, but copies nothing yet. Over ssh, the user who
runs the pool must reach HOST without a question or a password.

A store gets its credentials from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY,
which the pool then keeps, or from a profile in ~/.aws/credentials. With
--endpoint, only a profile on that machine counts. Keep a copy of the backup's
key elsewhere: NOTHING can be restored without it.

--keep counts hourly, daily, weekly, monthly and yearly periods. It keeps the
first point of each, and the newest.`,
  examples: [
    'photos vault --to ssh://vault/tank/photos --every 1h',
    'photos cloud --to s3://backups/nas --backup-key-file key',
    'photos far --to ssh://far/tank/nas --keep daily=30',
  ],
}).action(async (session, given) => {
  const { output, pool } = session;
  const { backup: name, to: address, backupKeyFile: file, unencrypted = false, every, keep, limit } = given;
  const { accounts = false, expireOthers = false, replace = false } = given;
  checkBackupName(name);
  if (isSshAddress(address)) refuseKey(file);
  else if (file === undefined && !unencrypted && !output.interactive)
    refuse('EINVAL', 'a backup to a store needs a key', 'Give --backup-key-file FILE, or decline encryption with --unencrypted.');
  const { report, unmounted } = await session.open(async (client, opened) => {
    const path = await existingPath(session, client, given.path);
    const store = isSshAddress(address) ? {} : await storeFields(session, client, address, file, unencrypted);
    const request = { verb: 'backup-add', name, address, path, every, keep, limit, accounts, expireOthers, replace, ...store } as const;
    return { ...opened, report: await client.request(request) };
  });
  output.line(`Backup "${name}" copies ${report.path} of pool "${pool}" to ${report.target}.`);
  if (every === undefined || unmounted) output.line(`Run it with: ostraka backup run ${pool} ${name}`);
  if (every !== undefined)
    output.line(unmounted ? 'Its schedule runs only while the pool is mounted or served.' : 'Its first run begins in a few seconds.');
  if (!isSshAddress(address) && !unencrypted) output.note('Keep the address and the key away from this machine. A restore needs both.');
  output.result({ pool, ...report });
  await warnOfPartitions(session);
});

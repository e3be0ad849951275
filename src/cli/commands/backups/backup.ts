/** `ostraka backup`: runs, checks, restores and removes backups, and promotes replicas. */
import { must } from '../../../base/assert.js';
import { plural } from '../../../base/plural.js';
import { parsePast } from '../../../base/values/moment.js';
import { formatBytes } from '../../../base/values/size.js';
import { normaliseTarget } from '../../../pool/backups/open-target.js';
import { isSshAddress } from '../../../replication/ssh/address.js';
import { noun, remoteCommand } from '../../shared/command.js';
import { exitCodes, refusesTransfer } from '../../shared/exit-codes.js';
import { formatTime, nowMs, present } from '../../shared/values.js';
import { add } from './add.js';
import { list } from './list.js';
import { existingPath, KEY_FILE, LIMIT, newPath, ownCredentials, refuseKey, unlock } from './places.js';
import { serve } from './streams.js';
import { outcomeOf, progressBar } from './transfers.js';

const BACKUP = { '<POOL>': 'the pool', '<BACKUP>': 'the backup' } as const;

function parseAt(text: string): number | undefined {
  if (/^\s*(latest|newest|last)\s*$/i.test(text)) return undefined;
  return Math.max(0, Math.floor(parsePast(/^\s*yesterday\s*$/i.test(text) ? '1d' : text, nowMs()) / 1000));
}

const run = remoteCommand('run', 'run a backup now', {
  takes: { ...BACKUP, '--force': "over ssh, replace the other directory's own files or changes; a snapshot there keeps them" },
  help: `
A run takes a snapshot, and sends what has changed since the last run. If it is
interrupted, the next run continues where it stopped.`,
  examples: ['photos vault'],
}).action(async ({ output, pool, open }, { backup: name, force = false }) => {
  const { ran } = await open(async (client) => {
    await client.request({ verb: 'backup-run', name, force });
    return outcomeOf(client, progressBar(output)).catch(refusesTransfer(['ESTALE', 'EXDEV']));
  });
  const result = must(ran, 'it has run');
  const { at, sent_bytes: sent, is_full: isFull, resumed, expired_points: expired } = result;
  const details = present(
    `sent ${formatBytes(sent)}`,
    resumed ? 'continuing an interrupted transfer' : isFull ? 'a full copy' : 'only the changes',
    expired > 0 && `${plural(expired, 'older point')} expired`,
  );
  output.warnings(result.notes);
  output.line(`Backup "${name}" has the state of ${formatTime(at)}: ${details.join(', ')}.`);
  output.result({ pool, name, ...result });
});

const check = remoteCommand('check', 'prove that a backup restores', {
  takes: {
    ...BACKUP,
    '--latest': 'in a store, check only the newest point',
    '--quick': 'in a store, read the lists of files, but not their data',
  },
  help: `
From a store, the pool fetches and verifies everything that each point needs.
Over ssh, the other machine reads its newest state completely. The exit code is
7 if something would not restore. If that is the newest point, the next run
sends everything again.`,
  examples: ['photos cloud'],
}).action(async ({ output, pool, open }, { backup: name, latest = false, quick = false }) => {
  const { checked } = await open(async (client) => {
    await client.request({ verb: 'backup-check', name, latest, quick });
    return outcomeOf(client, progressBar(output));
  });
  const { points, read_bytes: bytes, problems } = must(checked, 'it has checked');
  const verdict = problems.length > 0 ? `has ${plural(problems.length, 'problem')}` : quick ? 'is complete' : 'restores';
  output.lines([...problems, `Backup "${name}" ${verdict}. The check covered ${plural(points, 'point')} and read ${formatBytes(bytes)}.`]);
  output.result({ pool, name, ...checked });
  if (problems.length > 0) process.exitCode = exitCodes.found.code;
});

const restore = remoteCommand('restore', 'restore a point in time into a new directory of a pool', {
  takes: {
    '<POOL>': 'the pool that gets the files',
    '--from <ADDRESS>': { about: 'an ssh:// or s3:// address, or the name of a backup of this pool', required: true },
    '--into <DIR>': { about: 'a new or empty directory', required: true },
    '--at <TIME>': { about: 'the newest point that is not later, such as "2031-05-17 14:30" or "2 days ago"', parse: parseAt },
    '--point <POINT>': { about: 'a point as "ostraka backup list" names it', conflicts: ['at'] },
    '--path <PATH>': 'only this directory or file, from the top of what was copied',
    ...KEY_FILE,
    ...LIMIT,
    '--accounts': 'also restore the S3 users, keys and policies',
  },
  help: `
The default is the newest point. A date without a time means its start. A single
file is restored as DIR/NAME. The files appear together at the end, and are
writable. If the command is interrupted, run it again to continue.`,
  examples: [
    'photos --from s3://backups/nas --into /',
    'photos --from vault --into old --at "2 days ago"',
    'photos --from vault --into old --path 2024/a.jpg',
  ],
}).action(async (session, { from, at, point, path = '/', backupKeyFile: file, limit, accounts = false, ...given }) => {
  const { output, pool } = session;
  const address = /[:/]/.test(from) ? normaliseTarget(from) : undefined;
  if (address !== undefined && isSshAddress(address)) refuseKey(file);
  const { received } = await session.open(async (client) => {
    const request = { verb: 'backup-restore', into: await newPath(session, client, given.into), path, at, point, limit, accounts } as const;
    if (address === undefined || isSshAddress(address)) await client.request({ ...request, ...(address ? { address } : { name: from }) });
    else {
      const credentials = ownCredentials(session, address);
      const { header } = await client.request({ verb: 'backup-header', address, credentials });
      await client.request({ ...request, address, credentials, key: await unlock(session, header, file) });
    }
    return outcomeOf(client, progressBar(output));
  });
  const result = must(received, 'it has restored');
  output.warnings(result.notes);
  output.line(`Restored the state of ${formatTime(result.state_at)} into ${result.into}. Snapshot "${result.snapshot}" keeps it too.`);
  output.result({ pool, ...result });
});

const remove = remoteCommand('remove', 'stop making a backup, and keep what its target has', {
  takes: { ...BACKUP, '--keep-snapshots': "keep the backup's snapshot in this pool, as the base of later transfers" },
  examples: ['photos vault'],
}).action(async ({ output, ask }, { backup: name, keepSnapshots = false }) => {
  const { snapshots_left: left } = await ask({ verb: 'backup-remove', name, keepSnapshots });
  output.line(`Removed backup "${name}". Its target is unchanged.`);
  if (left.length > 0) output.line(`These snapshots stay: ${left.join(', ')}.`);
});

const promote = remoteCommand('promote', 'make a received copy writable', {
  takes: { '<POOL>': 'the pool', '<DIR>': 'the replica' },
  help: `
The source's backups to this directory fail from then on. To send its changes
back, define a backup from it to the source's directory.`,
  examples: ['tank photos'],
}).action(async (session, { dir }) => {
  const path = await session.open(async (client) => {
    const found = await existingPath(session, client, dir);
    await client.request({ verb: 'backup-promote', path: found });
    return found;
  });
  session.output.line(`${path} is writable now.`);
  session.output.result({ pool: session.pool, path });
});

export const backup = noun('backup', "keep a copy in another machine's pool, or in an S3 store", {
  help: `
A backup copies a pool or a directory, and afterwards only what has changed. It
keeps points in time. The commands work whether the pool is mounted, served or
not running, but a schedule needs a running pool.

Example:
  ostraka backup add photos vault --to ssh://vault/tank/photos --every 1h
  ostraka backup run photos vault
  ostraka backup restore photos --from vault --into old --at yesterday`,
}).of([add, run, list, check, restore, remove, promote, serve]);

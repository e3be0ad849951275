/** `ostraka backup restore`: restores a point in time into a directory. */
import { SECONDS_MAX } from '../../../admin/limits.js';
import { must } from '../../../base/assert.js';
import { plural } from '../../../base/plural.js';
import { parsePast } from '../../../base/values/moment.js';
import { normaliseDestination } from '../../../copies/backup/destinations/open-destination.js';
import { destinationKind, refuseUnused } from '../../../copies/backup/destinations/kinds.js';
import { remoteCommand } from '../../shared/command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import { repeated } from '../../shared/parameters.js';
import { restoreOptions, undoLines } from '../../shared/undo.js';
import { formatTime, nowMs } from '../../shared/values.js';
import {
  KEY_FILE,
  LIMIT,
  newPath,
  ownCredentials,
  unlockRepositoryHeader,
  pathFields,
  warnOfUnreadKey,
} from './places.js';
import { awaitTransferOutcome, progressBar, reportIncomplete } from './transfers.js';

function parseAt(text: string): number {
  if (/^\s*(latest|newest|last)\s*$/i.test(text)) return Infinity;
  const moment = /^\s*yesterday\s*$/i.test(text) ? '1d' : text;
  const seconds = Math.floor(parsePast(moment, nowMs()) / 1000);
  return Math.max(0, seconds);
}

/** The options that choose a restore point. */
export const POINT_CHOICE = {
  '--at <TIME>': {
    about: 'the newest point at or before this time, such as "2031-05-17 14:30", "2 days ago" or latest',
    parse: parseAt,
  },
  '--point <POINT>': { about: 'a point as "ostraka backup list" names it', conflicts: ['at'] },
  '--source <ID>': {
    about: 'the pool that was backed up, if the backup has points of several pools',
    conflicts: ['point'],
  },
} as const;

/** The option that chooses paths within a restore point. */
export const POINT_PATHS = {
  '--path <PATH>': { ...repeated('only this directory or file, from the top of what was copied'), inPool: true },
} as const;

export const restore = remoteCommand('restore', 'restore a point in time into a directory of a pool', {
  clusterName: 'first',
  takes: {
    '<POOL>': 'the pool that gets the files',
    '--from <ADDRESS>': {
      about: 'an ssh:// or s3:// address, the path of a directory, or the name of a backup of this pool',
      required: true,
    },
    '--into <DIR>': {
      about: 'a new or empty directory, or one that is to get more files',
      inPool: true,
      required: true,
    },
    ...POINT_CHOICE,
    ...POINT_PATHS,
    ...restoreOptions('without it, none is'),
    ...KEY_FILE,
    ...LIMIT,
    '--accounts': 'restore the S3 users, keys and policies, also into a pool that has files',
    '--no-accounts': 'do not restore them into an empty pool',
    '--exact': 'keep locks, buckets, versions and all permissions, wherever the files go',
  },
  help: `
The default is the newest point. If that is empty, marked or far smaller than an
earlier one, the command names the candidates, and needs --point or --at. A date
without a time means its start.

A single file is restored as DIR/NAME. With several paths, DIR stands for their
common directory. The files appear together at the end, and are writable. If the
command is interrupted, run it again to continue.

Named files can join those that DIR has. To replace one, or to merge a directory
into DIR, give --overwrite. A snapshot then keeps the replaced files for 14
days, and the command prints how to undo it.

A whole point that goes into / or to its original path comes back with its
buckets, locks, quotas, classes and notifications. Its lifecycle rules wait for
"ostraka lifecycle confirm". An empty pool also gets the accounts, settings,
schedule and alerts. Any other restore makes a plain copy of the files. The copy
gives no additional user access to them, and you can delete it.`,
  examples: [
    'photos --from s3://backups/nas --into /',
    'photos --from vault --into old --at "2 days ago"',
    'photos --from vault --into old --path 2024/a.jpg',
    'photos --from usb --into / --overwrite if-newer',
  ],
}).action(async (named, given) => {
  const { session, path: into } = await newPath(named, given.into);
  const { from, at, point, source, path = ['/'], backupKeyFile: file, limit, accounts, exact } = given;
  const { overwrite, dryRun } = given;
  const { output, pool } = session;
  const address = /[:/]/.test(from) ? normaliseDestination(from) : undefined;
  const kind = address === undefined ? undefined : destinationKind(address);
  if (kind === undefined) warnOfUnreadKey(session, file);
  else refuseUnused(kind, { keyFile: file });
  const { received } = await session.open(async (client) => {
    const request = {
      verb: 'backup-restore',
      into,
      ...pathFields(path),
      at: at === Infinity ? SECONDS_MAX : at,
      point,
      source,
      limit,
      accounts,
      exact,
      overwrite,
      dryRun,
    } as const;
    if (address === undefined) {
      await client.request({ ...request, name: from });
    } else if (kind?.needsKey === false) {
      await client.request({ ...request, address });
    } else {
      const credentials = ownCredentials(session, address);
      const { header } = await client.request({ verb: 'backup-header', address, credentials });
      await client.request({
        ...request,
        address,
        credentials,
        key: await unlockRepositoryHeader(session, header, file),
      });
    }
    return awaitTransferOutcome(client, progressBar(output));
  });
  const result = must(received, 'a finished restore has a result');
  output.warnings(result.notes);
  const kept = result.snapshot === '' ? '' : ` Snapshot "${result.snapshot}" keeps it too.`;
  const amount = result.files === undefined ? '' : `${plural(result.files, 'file')} in `;
  const what = `${amount}the state of ${formatTime(result.state_at)} into ${result.into}`;
  output.lines(result.replacements?.map((replaced) => `replace  ${replaced}`) ?? []);
  output.line(`${dryRun ? 'Would restore' : 'Restored'} ${what}.${kept}`);
  output.lines(undoLines(result, dryRun === true));
  const { not_restored: leftOut = [] } = result;
  if (leftOut.length > 0) output.lines(['Not restored:', ...leftOut.map((what) => `  - ${what}`)]);
  if (result.failures !== undefined) {
    output.warnings(result.failures.paths);
    output.warning(`${plural(result.failures.count, 'path')} ${dryRun ? 'cannot' : 'could not'} be restored.`);
    process.exitCode = exitCodes.failed.code;
  }
  reportIncomplete(
    output,
    result.incomplete,
    'All other files are restored. ' +
      'A missing range fails with EIO, and "ostraka lost list POOL --given-up --all" lists all such files. ' +
      'An earlier point or another backup may have it, and "ostraka lost put-back POOL --from BACKUP" fetches it. ' +
      'Until you repair or delete them, the backups of this pool lack them too.',
  );
  output.result({ pool, dry_run: dryRun, ...result });
});

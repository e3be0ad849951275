/** `ostraka backup list`: shows the backups and mirrors of a pool, or the points in time at a destination. */
import { allItems } from '../../../admin/paging.js';
import { formatDuration } from '../../../base/values/readable.js';
import { backupWarnings, copiedText, excludedText } from '../../../admin/monitoring/api/copies-text.js';
import type { BackupReport, CopiesReport, MirrorReport } from '../../../copies/backup/common/backup-report.js';
import { shortId, withDoubts } from '../../../copies/backup/restore/points/choose-point.js';
import { listPoints } from '../../../copies/backup/restore/points/list-points.js';
import { isAtRisk } from '../../../copies/backup/common/damage-text.js';
import { withDestination } from '../../../copies/backup/destinations/open-destination.js';
import type { PointReport } from '../../../copies/backup/common/results.js';
import { createSession, remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions, type Show } from '../../shared/each-partition.js';
import type { Cell, Output } from '../../shared/output.js';
import { formatSince, formatSize, formatTime } from '../../shared/values.js';
import { readDestinationAccess, checkAllPartitions, directOptions } from './direct.js';
import { KEY_FILE, warnOfUnreadKey } from './places.js';
import { isBackupName, onlyPool, parseBackupSource } from './source.js';

function stateOf(backup: BackupReport): string {
  const { running, last_failure: failure, overdue, last_good: good, damage } = backup;
  if (running !== null) {
    return running.fraction === null ? running.step : `${running.step} ${Math.floor(running.fraction * 100)} %`;
  }
  if (damage) return 'damaged';
  if (backup.vanished_points) return 'points lost';
  if (isAtRisk(backup)) return 'at risk';
  if (failure !== null) return 'failed';
  if (overdue) return 'overdue';
  if (backup.mass_change) return 'held';
  if (backup.is_away) return 'away';
  return good === null ? 'new' : 'ok';
}

function backupRow(backup: BackupReport): Cell[] {
  const { name, every_seconds: every, keep, last_good: good, target } = backup;
  const interval = every === null ? null : formatDuration(every).replace(/ 0 \w+$/, '');
  return [
    name,
    copiedText(backup),
    backup.time_of_day === undefined ? interval : `${interval} at ${backup.time_of_day}`,
    keep ?? 'all',
    good === null ? 'none' : formatSince(good.at),
    !backup.verified_at ? 'not yet' : formatSince(backup.verified_at),
    stateOf(backup),
    target,
  ];
}

function mirrorRow({ path, source, state_at: at, received_at: received, transfer }: MirrorReport): Cell[] {
  return [
    path,
    source?.path,
    at === null ? null : formatTime(at),
    received === null ? null : formatSince(received),
    transfer,
  ];
}

function printCopies({ output, pool }: CommandSession, { backups, replicas }: CopiesReport): void {
  if (backups.length > 0) {
    output.table(['BACKUP', 'PATH', 'EVERY', 'KEEP', 'LAST COPY', 'READ BACK', 'STATE', 'TO'], backups.map(backupRow));
  } else {
    output.line('There are no backups. Define one with "ostraka backup add".');
  }
  for (const { name, last_failure: failure } of backups) {
    if (failure !== null) output.line(`Backup "${name}" failed ${formatSince(failure.at)}: ${failure.message}`);
  }
  for (const backup of backups) {
    const excluded = excludedText(backup);
    if (excluded !== undefined) output.line(`Backup "${backup.name}" excludes ${excluded}.`);
    output.lines(backupWarnings(backup, pool));
  }
  if (replicas.length === 0) return;
  output.line();
  output.table(['MIRROR', 'SOURCE', 'STATE OF', 'RECEIVED', 'TRANSFER'], replicas.map(mirrorRow));
  for (const { path, failure } of replicas) {
    if (failure !== null) output.line(`${path} cannot apply its changes: ${failure}`);
  }
}

/**
 * Lists the points at a destination. This process contacts the destination itself, so a new machine needs no pool yet.
 */
async function pointsAt(session: CommandSession, address: string, file: string | undefined): Promise<PointReport[]> {
  const found = await readDestinationAccess(session, address, file);
  if (found.address !== address) {
    session.output.note(
      'This is the backup of a cluster, and these are the points of partition 0. ' +
        'For another, add /partition-N to the path of the address.',
    );
    await checkAllPartitions(session, found, address);
  }
  return withDestination(found, directOptions(), async (destination) => {
    const { points, unreadable } = await listPoints(destination);
    for (const point of unreadable) session.output.warning(`the record of point ${point} is missing or damaged.`);
    return withDoubts(points);
  });
}

function noteOf({ damaged, purged, doubt, unconfirmed_since: since }: Partial<PointReport>): Cell {
  if (damaged === true) return 'damaged';
  if (purged !== undefined) return `${purged.join(', ')} purged`;
  if (since !== undefined) return 'most files changed';
  if (doubt === 'empty') return 'empty';
  return doubt === 'smaller' ? 'far smaller' : null;
}

export const list = remoteCommand('list', "list a pool's backups and mirrors, or the points in time of one backup", {
  clusterName: 'whole',
  takes: {
    '[NAME]': 'the pool',
    '[BACKUP]': "list the points at this backup's destination",
    '--from <ADDRESS>': {
      about: 'list the points at this address, without any pool, or those of the backup of this name',
      parse: parseBackupSource,
      local: true,
    },
    ...KEY_FILE,
  },
  examples: ['photos', 'photos cloud', '--from s3://backups/nas --backup-key-file key'],
}).action(async (named, { backup, from: source, backupKeyFile: file }) => {
  if (source !== undefined && backup !== undefined) named.usage('give either a backup or --from');
  const isName = source !== undefined && isBackupName(source);
  const name = isName ? source : backup;
  const from = isName ? undefined : source;
  const session = isName && named.pool === '' ? createSession({ ...named, pool: await onlyPool(named) }) : named;
  const { output, pool } = session;
  if (from === undefined && pool === '') session.usage('give a pool, or an address with --from');
  if (from === undefined) warnOfUnreadKey(session, file);
  if (from !== undefined) return printPoints(output, await pointsAt(session, from, file));
  const showCopies: Show = async (own, client) => {
    const copies = await client.request({ verb: 'backup-list' });
    own.output.result({ pool: own.pool, ...copies });
    printCopies(own, copies);
  };
  if (name === undefined) return forPartitions(session, { verb: 'backup-list' }, showCopies, { quiet: true });
  const request = { verb: 'backup-points', name, from: 0 } as const;
  const showPoints: Show = async (own, client) =>
    printPoints(own.output, await allItems(0, (skipped) => client.request({ ...request, from: skipped })));
  return forPartitions(session, request, showPoints, { quiet: true });
});

function printPoints(output: Output, points: readonly PointReport[]): void {
  const row = ({ point, at, files, bytes, added_bytes: added, pool: source, paths, ...flaws }: PointReport): Cell[] => [
    point,
    formatTime(at),
    files,
    formatSize(bytes),
    formatSize(added),
    source && shortId(source),
    paths?.join(', '),
    noteOf(flaws),
  ];
  output.list(
    points,
    'The destination has no point in time.',
    ['POINT', 'STATE OF', 'FILES', 'SIZE', 'ADDED', 'SOURCE', 'PATH', 'NOTE'],
    row,
    [2, 3, 4],
  );
}

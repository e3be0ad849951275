/** The parts of the status that several commands print. */
import { plural } from '../../base/plural.js';
import { formatBytes } from '../../base/values/size.js';
import type { HealResult } from '../../engine/durability/repair/heal.js';
import type { ClassReport, Survival } from '../../admin/monitoring/api/class-report.js';
import { progressText, transferText, runsText } from '../../admin/monitoring/api/copies-text.js';
import type { UploadsSummary } from '../../admin/monitoring/api/server-report.js';
import type { StatusReport, DiskReport } from '../../admin/monitoring/api/status-report.js';
import { backlogText } from '../../admin/monitoring/api/targets-text.js';
import type { BackupReport, MirrorReport } from '../../copies/backup/common/backup-report.js';
import { activePeriods, type Schedule } from '../../pool/jobs/snapshot-schedule.js';
import type { Output, Labelled } from '../shared/output.js';
import { formatSize, formatTime, formatSince, present } from '../shared/values.js';

function survivalText({ survives, survives_now: now }: Survival): string {
  return now === survives
    ? plural(survives, 'lost disk')
    : `${plural(now, 'more lost disk')} now, ${survives} when healthy`;
}

/**
 * Returns the lines about the index and the conversion. The only class of a pool gets a line too, instead of a table.
 */
export function classFields({ classes, index, survival, awaiting_conversion: awaiting }: StatusReport): Labelled {
  if (!classes || !index || !awaiting) return {};
  const [only, other] = classes;
  let data = '';
  if (survival?.known === false) data = 'data: not known yet; ';
  else if (only !== undefined && other === undefined) data = `data: ${survivalText(only)}; `;
  const amount = `${formatBytes(awaiting.bytes)} in ${plural(awaiting.files, 'file')}`;
  return {
    survives: present(
      `${data}index: ${survivalText(index)}`,
      typeof survival?.zones_may_fail === 'number' && `zones: ${survival.zones_may_fail}`,
      survival?.on_one_device === true && 'devices: none',
    ).join('; '),
    'index on': survival?.index_group !== undefined && `the group "${survival.index_group}"`,
    'to convert': awaiting.complete ? awaiting.files > 0 && amount : `at least ${amount}`,
  };
}

export function printClassTable(output: Output, classes: readonly ClassReport[]): void {
  const rows = classes.map(({ name, code, compression, group, disks, survives, survives_now: now, ...space }) => {
    const sizes = [space.stored_bytes, space.free_unknown === true ? null : space.free_bytes].map(formatSize);
    return [
      name,
      code,
      compression,
      `${group ?? 'all'} (${disks})`,
      ...sizes,
      survives,
      now < survives ? output.colours.red(String(now)) : now,
    ];
  });
  output.table(['CLASS', 'CODE', 'COMPRESSION', 'DISKS', 'STORED', 'FREE', 'SURVIVES', 'NOW'], rows, [4, 5, 6, 7]);
}

/** Summarises the unfinished uploads. Returns undefined if there are none. */
export function uploadsText(uploads: UploadsSummary | undefined): string | undefined {
  const { count = 0, bytes = 0, oldest_at: oldest = null } = uploads ?? {};
  return oldest === null
    ? undefined
    : `${count} unfinished, holding ${formatBytes(bytes)}; the oldest was started at ${formatTime(oldest)}`;
}

function backupText({ colours }: Output, backup: BackupReport): string {
  const { name, last_good: good, last_failure: failure, free_space: free, running } = backup;
  const noCopy = backup.damage ? 'no good copy' : 'no copy yet';
  const age = good === null ? noCopy : `last good copy ${formatSince(good.at)}`;
  const state = backup.overdue ? colours.red(`overdue, ${age}`) : age;
  const readBack = backup.verified_at ? `all read back ${formatSince(backup.verified_at)}` : 'not all read back yet';
  return present(
    `${name}: ${state}`,
    backup.unchanged_at !== undefined && `found unchanged ${formatSince(backup.unchanged_at)}`,
    `runs ${runsText(backup)}`,
    backup.is_away === true && 'its disk is away',
    running !== null && progressText(running),
    failure !== null && colours.yellow(`failed ${formatSince(failure.at)}: ${failure.message}`),
    Boolean(backup.damage) && colours.red('damaged'),
    good !== null && readBack,
    free !== undefined && `${formatBytes(free.bytes)} free`,
  ).join('; ');
}

function mirrorText({ colours }: Output, mirror: MirrorReport): string {
  const { path, state_at: at, failure } = mirror;
  const state = at === null ? 'no complete copy yet' : `a copy that was taken ${formatSince(at)}`;
  return present(
    `${path}: ${state}`,
    failure === null ? transferText(mirror) : colours.red(`received changes cannot be applied: ${failure}`),
  ).join('; ');
}

/** Prints a line for each backup, mirror and target. @param prefix names the partition of a cluster */
export function printCopies(
  output: Output,
  { backups, replicas, targets }: Pick<StatusReport, 'backups' | 'replicas' | 'targets'>,
  prefix = '',
): void {
  for (const backup of backups ?? []) output.field('backup', prefix + backupText(output, backup));
  for (const mirror of replicas ?? []) output.field('mirror', prefix + mirrorText(output, mirror));
  for (const target of targets ?? []) output.field('target', `${prefix}${target.name}: ${backlogText(target)}`);
}

/** Describes a snapshot schedule, as in "24 hourly, 30 daily". */
export function scheduleText(schedule: Schedule): string {
  return activePeriods(schedule)
    .map((period) => `${schedule[period]} ${period}`)
    .join(', ');
}

/** Describes the last count of the blobs, as in "All 12345 blobs are intact, counted 3 min ago." */
export function countText(
  found: Pick<HealResult, 'whole' | 'blobs' | 'endangeredBlobs' | 'outBlobs' | 'damagedRows' | 'countedAt'>,
): string {
  const when = `counted ${formatSince(found.countedAt)}`;
  if (found.whole) {
    return `${found.blobs === 1 ? '' : 'All '}${plural(found.blobs, 'blob is', 'blobs are')} intact, ${when}.`;
  }
  const lacking = present(
    found.endangeredBlobs > 0 && `${plural(found.endangeredBlobs, 'lacks', 'lack')} shards`,
    found.outBlobs > 0 && `${plural(found.outBlobs, 'has', 'have')} shards on offline disks`,
    found.damagedRows > 0 && `${plural(found.damagedRows, 'has', 'have')} a damaged row in the index`,
  );
  return `Of ${plural(found.blobs, 'blob')}, ${lacking.join(', ')}; ${when}.`;
}

/**
 * The cells that `status` and `disk list` have in common. The witness of a cluster is in etcd, whose space "cluster
 * status" shows.
 */
export function diskCells(
  { colours }: Output,
  disk: DiskReport,
): Record<'path' | 'state' | 'errors', string> & { hasSpace: boolean } {
  return {
    path: disk.role === 'witness' ? `${disk.path} (witness)` : disk.path,
    state: disk.state === 'online' ? colours.green(disk.state) : colours.red(disk.state),
    errors: disk.errors === 0 ? '0' : colours.red(String(disk.errors)),
    hasSpace: disk.present && !disk.path.startsWith('etcd://'),
  };
}

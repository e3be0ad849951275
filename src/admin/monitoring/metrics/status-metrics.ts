/** The metrics that come from a status report: problems, redundancy, space, copies and the state of each disk. */
import { DAY_SECONDS } from '../../../base/limits.js';
import type { BackupReport } from '../../../copies/backup/common/backup-report.js';
import { isAtRisk } from '../../../copies/backup/common/damage-text.js';
import type { QuotaFigures } from '../api/quota-share.js';
import type { TargetReport } from '../../../copies/targets/target-report.js';
import { isAlarming, SMART_MEASURES } from '../api/smart-text.js';
import type { DiskReport, ProblemCode, ShownDiskState, StatusReport } from '../api/status-report.js';
import { stateSet, type Scrape, type Series } from './scrape.js';

/**
 * Each code has a series at all times, so that a graph shows when a problem began and ended. Only the keys are used:
 * the record makes the compiler check that no code is missing.
 */
const ALL_PROBLEM_CODES: Readonly<Record<ProblemCode, 0>> = {
  'daemon-dead': 0,
  destroyed: 0,
  detached: 0,
  'etcd-rolled-back': 0,
  'read-only': 0,
  'sync-failed': 0,
  'no-quorum': 0,
  voter: 0,
  'too-few-disks': 0,
  'too-little-parity': 0,
  'disks-missing': 0,
  'disk-offline': 0,
  'disk-failed': 0,
  'disk-unresponsive': 0,
  'disk-read-only': 0,
  'store-unsuitable': 0,
  'disk-full': 0,
  'no-inodes': 0,
  'pool-full': 0,
  'state-folder': 0,
  'blobs-lost': 0,
  'blobs-unreadable': 0,
  'blobs-endangered': 0,
  'index-damaged': 0,
  'scrub-damage': 0,
  'scrub-late': 0,
  'mount-outdated': 0,
  'check-damage': 0,
  s3: 0,
  audit: 0,
  'secrets-lost': 0,
  service: 0,
  target: 0,
  undecided: 0,
  'no-backup': 0,
  config: 0,
};

const DISK_STATES: readonly ShownDiskState[] = ['online', 'suspect', 'offline', 'failed', 'draining', 'healing'];

function addRedundancy(scrape: Scrape, status: StatusReport): void {
  const problems = Object.keys(ALL_PROBLEM_CODES).map((code): Series => [
    { code },
    status.problems.filter((each) => each.code === code).length,
  ]);
  scrape.gauge('problems', 'The number of problems with each code.', problems);
  scrape.gauge('read_only', 'Whether the pool refuses changes.', status.state === 'read-only');
  scrape.gauge('disks_may_fail', 'How many more disks can fail without loss of data.', status.disks_may_fail);
  scrape.gauge('zones_may_fail', 'How many more zones can fail without loss of data.', status.survival?.zones_may_fail);
  scrape.gauge('on_one_device', 'Whether all disks are on one device.', status.survival?.on_one_device);
  scrape.gauge('endangered_blobs', 'The blobs that have missing or damaged shards.', status.endangered_blobs);
  scrape.gauge('voters', 'The disks that hold a copy of the index.', status.voters.length);
  scrape.gauge(
    'voters_online',
    'The voters that are up to date.',
    status.voters.filter(({ state }) => state === 'online').length,
  );
  scrape.counter(
    'audit_dropped_lines_total',
    'The lines that the audit log could not write.',
    status.audit?.dropped_lines,
  );
}

const secondsLeft = ({ filling }: Pick<StatusReport, 'filling'>): number | undefined =>
  filling && filling.days_left * DAY_SECONDS;

function addSpace(scrape: Scrape, status: StatusReport): void {
  const isKnown = status.space_unknown !== true;
  scrape.gauge('usable_bytes', 'The total space for data, after redundancy.', isKnown ? status.usable_bytes : null);
  scrape.gauge('used_bytes', 'The size of the stored data, before redundancy.', status.used_bytes);
  scrape.gauge('free_bytes', 'The space for more data, after redundancy.', isKnown ? status.free_bytes : null);
  scrape.gauge('full_in_seconds', 'The time until growth fills the pool, if that is soon.', secondsLeft(status));
  const uses = ['live', 'history', 'reclaimable', 'free', 'other'] as const;
  const knownUses = uses.filter((use) => isKnown || (use !== 'free' && use !== 'other'));
  const perUse = knownUses.map((use): Series => [{ use }, status.space?.[`${use}_bytes`] ?? null]);
  scrape.gauge('space_bytes', 'The usable space, divided by its use.', perUse);
  scrape.gauge('inodes', 'The number of files, directories and other inodes.', status.objects);
  scrape.gauge('snapshots', 'The number of snapshots.', status.snapshots?.count);
  scrape.gauge('snapshot_bytes', 'The data that only snapshots hold.', status.snapshots?.bytes);
  scrape.gauge(
    'dedup_saved_bytes',
    'The space that shared data saves, before redundancy.',
    status.dedup?.saved_bytes ?? 0,
  );
  const perClass = (field: 'stored_bytes' | 'survives_now'): Series[] =>
    (status.classes ?? []).map((each) => [{ class: each.name }, each[field]]);
  scrape.gauge(
    'class_stored_bytes',
    'The size of the blobs of a storage class, before redundancy.',
    perClass('stored_bytes'),
  );
  scrape.gauge(
    'class_free_bytes',
    'The space for more data in a storage class.',
    (status.classes ?? []).map((each) => [{ class: each.name }, each.free_unknown === true ? null : each.free_bytes]),
  );
  scrape.gauge(
    'class_disks_may_fail',
    'How many more disks can fail without loss of data in a storage class.',
    perClass('survives_now'),
  );
}

/** Every local user can read the metrics, so a number stands for the name of a bucket or a user. */
function addQuotas(scrape: Scrape, { quotas }: StatusReport): void {
  const perQuota = (field: keyof QuotaFigures): Series[] =>
    (quotas?.fullest ?? []).map((each) => [{ kind: each.kind, id: each.id }, each[field]]);
  scrape.gauge('quotas', 'The number of quotas.', quotas?.count ?? 0);
  scrape.gauge(
    'quotas_nearly_full',
    'The number of quotas that have reached 90 % of a limit.',
    quotas?.nearly_full ?? 0,
  );
  scrape.gauge('quota_used_bytes', 'The bytes that count in a quota.', perQuota('bytes_used'));
  scrape.gauge('quota_limit_bytes', 'The bytes that a quota allows.', perQuota('bytes_limit'));
  scrape.gauge('quota_used_inodes', 'The inodes that count in a quota.', perQuota('inodes_used'));
  scrape.gauge('quota_limit_inodes', 'The inodes that a quota allows.', perQuota('inodes_limit'));
}

function addDisks(scrape: Scrape, disks: readonly DiskReport[]): void {
  const perDisk = (value: (disk: DiskReport) => Series[1]): Series[] =>
    disks.map((each) => [{ disk: each.number }, value(each)]);
  // The status gives a size of 0 for a disk that could not be measured.
  const space = (field: 'size_bytes' | 'free_bytes'): Series[] =>
    perDisk((each) => (each.size_bytes > 0 && each.size_unknown !== true ? each[field] : null));
  const info = disks.map(({ number, path, role, zone, hardware }): Series => {
    return [
      { disk: number, path, role, zone: zone ?? '', model: hardware?.model ?? '', serial: hardware?.serial ?? '' },
      1,
    ];
  });
  const states = disks.flatMap(({ number, state }) => stateSet('state', DISK_STATES, state, { disk: number }));
  const failing = perDisk(({ hardware }) =>
    typeof hardware?.smart === 'string' ? hardware.smart === 'failing' : null,
  );
  const planned = perDisk((each) => each.taken_offline === true);
  const shardBytes = perDisk((each) => each.shard_bytes);
  const errors = perDisk((each) => each.errors);
  scrape.gauge('disk_info', 'Describes a disk. The value is always 1.', info);
  scrape.gauge('disk_state', 'The current state of a disk has the value 1.', states);
  scrape.gauge('disk_taken_offline', 'Whether the operator took a disk offline.', planned);
  scrape.gauge('disk_smart_failing', 'Whether a disk fails its SMART self-assessment.', failing);
  const alarming = perDisk(({ hardware }) => {
    const verdicts = SMART_MEASURES.map((measure) => isAlarming(measure, hardware?.readings));
    const known = verdicts.filter((verdict) => verdict !== undefined);
    return known.length === 0 ? null : known.includes(true);
  });
  scrape.gauge('disk_smart_warning', 'Whether a SMART reading of a disk needs attention.', alarming);
  for (const { field, label } of SMART_MEASURES) {
    const readings = perDisk(({ hardware }) => hardware?.readings?.[field] ?? null);
    scrape.gauge(`disk_smart_${field}`, `${label}, according to SMART.`, readings);
  }
  scrape.gauge('disk_size_bytes', 'The size of the file system of a disk.', space('size_bytes'));
  scrape.gauge('disk_free_bytes', 'The free space of the file system of a disk.', space('free_bytes'));
  scrape.gauge('disk_shard_bytes', 'The size of the shards on a disk.', shardBytes);
  scrape.counter('disk_errors_total', 'The I/O errors of a disk.', errors);
}

function addCopies(scrape: Scrape, { backups, replicas }: StatusReport): void {
  const perBackup = (name: string, help: string, value: (backup: BackupReport) => Series[1]): void =>
    scrape.gauge(
      `backup_${name}`,
      help,
      backups?.map((each): Series => [{ backup: each.name }, value(each)]),
    );
  scrape.gauge('backups', 'The number of backups that are defined.', backups?.length);
  perBackup(
    'last_good_timestamp_seconds',
    'The latest time at which the pool had the state of the last good copy, or 0.',
    (each) => each.unchanged_at ?? each.last_good?.at ?? 0,
  );
  perBackup('last_sent_bytes', 'What the last good run has sent.', (each) => each.last_good?.sent_bytes);
  perBackup('interval_seconds', 'The time between the scheduled runs of a backup.', (each) => each.every_seconds);
  perBackup('overdue', 'Whether the last good copy is too old.', (each) => each.overdue);
  perBackup('failed', 'Whether the last run or check of a backup has failed.', (each) => each.last_failure !== null);
  perBackup('damaged', 'Whether a backup has damage that is not repaired.', (each) => !!each.damage);
  perBackup('mass_change', 'Whether a change of most files waits for confirmation.', (each) => !!each.mass_change);
  perBackup(
    'vanished_points',
    'The points that something else has removed, until that is confirmed.',
    (each) => each.vanished_points?.count ?? 0,
  );
  perBackup('free_bytes', 'The free space of the destination after the last run.', (each) => each.free_space?.bytes);
  perBackup('full_in_seconds', 'The time until growth fills the destination, if that is soon.', secondsLeft);
  perBackup('at_risk', "Whether a setting of a backup's bucket will harm it.", isAtRisk);
  perBackup(
    'verified_timestamp_seconds',
    'When the whole backup was last read back, or 0.',
    (each) => each.verified_at ?? 0,
  );
  perBackup('running', 'Whether a backup is running.', (each) => each.running !== null);
  perBackup('progress_ratio', 'The part of the present step that is done.', (each) => each.running?.fraction);
  // Metrics must not reveal file names, and only its path identifies a mirror. The mirrors are therefore summarised.
  const oldest = replicas?.length ? Math.min(...replicas.map((each) => each.state_at ?? 0)) : undefined;
  scrape.gauge('replicas', 'The number of directories that are mirrors.', replicas?.length);
  scrape.gauge(
    'replicas_failed',
    'The mirrors whose changes cannot be applied.',
    replicas?.filter((each) => each.failure !== null).length,
  );
  scrape.gauge('replica_oldest_timestamp_seconds', 'The time of the oldest state that a mirror shows, or 0.', oldest);
}

function addTargets(scrape: Scrape, { targets }: StatusReport): void {
  const perTarget = (value: (target: TargetReport) => Series[1]): Series[] | undefined =>
    targets?.map((each): Series => [{ target: each.name, kind: each.kind }, value(each)]);
  const gauge = (name: string, help: string, value: (target: TargetReport) => Series[1]): void =>
    scrape.gauge(`target_${name}`, help, perTarget(value));
  gauge('backlog', 'The changes that wait for a target.', (each) => each.backlog);
  gauge('backlog_max', 'The most changes that can wait for a target.', (each) => each.backlog_max);
  gauge('lag_seconds', 'The age of the oldest change that waits for a target.', (each) => each.lag_seconds);
  gauge('failing', 'Whether the last delivery to a target has failed.', (each) => each.failure !== null);
  gauge(
    'dropped_changes',
    'The changes that were dropped because the backlog was full, since the count was reset.',
    (each) => each.dropped,
  );
  gauge('failed_versions', 'The versions that could not be replicated.', (each) => each.failed);
  const delivered = perTarget((each) => each.delivered);
  scrape.counter('target_delivered_total', 'The changes that a target has received.', delivered);
}

export function addStatusMetrics(scrape: Scrape, status: StatusReport): void {
  addRedundancy(scrape, status);
  addSpace(scrape, status);
  addQuotas(scrape, status);
  addDisks(scrape, status.disks);
  addCopies(scrape, status);
  addTargets(scrape, status);
}

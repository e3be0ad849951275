/**
 * Takes and deletes the snapshots of a backup. They do not belong to the snapshot schedule, which leaves them alone.
 */
import { asOperatingError, isErrno, refuse } from '../../../base/errors.js';
import { presentFiles } from '../../../engine/namespace/api/present-files.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import { timeName } from '../../../pool/jobs/snapshot-schedule.js';
import { type Backup, backupExclusions, isHeldByGuard } from '../common/definitions.js';
import { watchOwnership } from '../common/part-record.js';
import type { BackupContext } from '../common/backup-context.js';
import type { BackupRun } from './run.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

export function isOwnSnapshot({ snapshots }: Backup, snapshot: Snapshot): boolean {
  return snapshots.some(({ name, id }) => name === snapshot.name && (id === undefined || id === snapshot.id));
}

/**
 * Takes the run's snapshot. If the pool is read-only or full, a manual run gets the present files instead. A read-only
 * pool may be out of date, or have a successor. Only the operator therefore makes its files the newest point (I14).
 */
export async function snapshotOrPresent(run: BackupRun): Promise<Snapshot> {
  const { pool, clock } = run.backupContext;
  try {
    if (pool.readOnlyReason !== undefined) refuse('EROFS', 'the pool is read-only');
    return await takeSnapshot(run);
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    if (code !== 'EROFS' && code !== 'ENOSPC') throw thrown;
    if (run.work.isScheduled) refuse(code, `${message}; "ostraka backup run" copies its files without a snapshot`);
    run.notes.add(`The present files were copied without a snapshot, and no point has expired: ${message}.`);
    return presentFiles(clock.now());
  }
}

export async function takeSnapshot(run: BackupRun): Promise<Snapshot> {
  const { backupContext, record } = run;
  const { snapshots } = backupContext.pool.namespace;
  const { cluster } = backupContext;
  const prefix = `backup-${run.backup.name}-`;
  const name =
    prefix + timeName(backupContext.clock.now().seconds, (each) => snapshots.get(prefix + each) !== undefined);
  const earlier = run.backup.snapshots;
  run.work.signal.throwIfAborted();
  await record.update({ snapshots: [...earlier, { name }] });

  const revision = await cluster?.mapRevision().catch(ignoreAsUnknown);
  const ownership = watchOwnership(backupContext);
  const snapshot = await snapshots
    .create(name, { needsRoom: 'index', needsFull: true })
    .catch(async (thrown: unknown) => {
      if (isErrno(thrown, 'EEXIST')) await record.update({ snapshots: earlier });
      throw thrown;
    });
  const owned = cluster === undefined ? undefined : ownership();
  const taken = { name, id: snapshot.id, owned, exclusions: backupExclusions(run.backup) };
  await record.update({ snapshots: [...earlier, taken] });
  if (cluster !== undefined) {
    const revisionAfter = await cluster.mapRevision().catch(ignoreAsUnknown);
    // Equal marks promise that no key has moved, so two partitions that cannot read the map must not agree.
    const isKnown = revision !== undefined && revisionAfter !== undefined;
    run.bucketMap = isKnown ? `${revision}-${revisionAfter}` : `unknown-${cluster.partition}`;
  }
  return snapshot;
}

/** Returns the oldest snapshot of the backup whose point is damaged. It may have the only intact copy of a file. */
async function ofDamagedPoint({ backupContext, backup, destination, notes }: BackupRun): Promise<Snapshot | undefined> {
  const { points: damaged = [] } = backup.damage ?? {};
  if (damaged.length === 0) return undefined;
  const points = (await destination.points()).filter(({ point }) => damaged.includes(point));
  const own = backupContext.pool.namespace.snapshots.all().filter((each) => isOwnSnapshot(backup, each));
  const found = own.slice(0, -1).find(({ created }) => points.some(({ at }) => at === created.seconds));
  if (found !== undefined) notes.add(`The snapshot "${found.name}" stays, because its point is damaged.`);
  return found;
}

/**
 * Deletes the backup's own snapshots except the given ones. It also keeps what the guard holds, and the snapshot with
 * which the guard will compare.
 */
export async function dropSnapshotsExcept(run: BackupRun, kept: readonly (Snapshot | undefined)[]): Promise<void> {
  const { backupContext, backup } = run;
  if (backupContext.pool.readOnlyReason !== undefined) return;
  const isGuarded = (each: Snapshot): boolean => each.id === backup.guard?.last.snapshot || isHeldByGuard(backup, each);
  const guarded = backupContext.pool.namespace.snapshots.all().filter(isGuarded);
  const left = await dropOwnSnapshots(backupContext, backup.snapshots, [
    ...kept,
    ...guarded,
    await ofDamagedPoint(run),
  ]);
  if (left.length < backup.snapshots.length) await run.record.update({ snapshots: left });
}

/** Deletes a backup's snapshots, except the given ones, and returns those that are left. */
export async function dropOwnSnapshots(
  backupContext: BackupContext,
  own: Backup['snapshots'],
  kept: readonly (Snapshot | undefined)[],
): Promise<Backup['snapshots']> {
  const left: Backup['snapshots'][number][] = [];
  for (const { name, id: recordedId, ...details } of own) {
    const id = recordedId ?? backupContext.pool.namespace.snapshots.get(name)?.id;
    if (id === undefined) continue;
    const isKept = kept.some((each) => each?.id === id);
    const isDropped = !isKept && (await backupContext.dropSnapshot({ name, id }));
    if (!isDropped) left.push({ name, id, ...details });
  }
  return left;
}

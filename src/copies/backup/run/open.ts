/** The first phase of a run: finds out what the destination has, and from which snapshot the run can continue. */
import { isDeepStrictEqual } from 'node:util';
import type { KeptState } from '../../../engine/namespace/api/mirrors.js';
import { type Backup, backupExclusions } from '../common/definitions.js';
import { findAbsentPaths } from './absent-paths.js';
import { dropSnapshotsExcept, isOwnSnapshot } from './own-snapshots.js';
import type { BackupRun } from './run.js';
import { KnownPoints } from './vanished-points.js';

/** What a run has found at its destination: the base, and any interrupted transfer. */
export interface OpenedDestination {
  readonly base: KeptState | undefined;
  /** An interrupted transfer that can go on, with its own base. */
  readonly pending: { readonly target: KeptState; readonly base: KeptState | undefined } | undefined;
  readonly wasInterrupted: boolean;
  /** Another backup of this pool has its points here too. */
  readonly isShared: boolean;
}

/**
 * Examines the destination at the start of a run.
 * @param all the backups of the pool
 */
export async function open(run: BackupRun, all: readonly Backup[]): Promise<OpenedDestination> {
  const { backupContext, backup, destination, work } = run;
  // A directory that is gone has no states, and would lose its base below.
  await findAbsentPaths(run);
  await new KnownPoints(backupContext, run.record, destination).compare();
  const isShared = await hasRival(run, all);
  const states = await backupContext.statesOf(backup);
  const own = states.filter(({ snapshot }) => isOwnSnapshot(backup, snapshot));
  const { interrupted, ...standing } = await destination.standing(states, own, work.force);
  const base = await usableBase(run, standing.base);

  const canResume =
    interrupted?.source === backupContext.id &&
    (interrupted.base === undefined || interrupted.base.id === base?.state.id);
  // The operator may have interrupted a run in order to exclude what it was sending.
  const current = own.filter(({ snapshot }) => isDeepStrictEqual(run.exclusionsAt(snapshot), backupExclusions(backup)));
  const target = canResume ? current.find(({ state }) => state.id === interrupted.target.id) : undefined;
  await dropSnapshotsExcept(run, [base?.snapshot, target?.snapshot]);
  const pending = target && { target, base: interrupted?.base === undefined ? undefined : base };
  return { base, pending, wasInterrupted: interrupted !== undefined, isShared };
}

/**
 * A link or another host name can lead two backups to one destination. A copy of a repository has the same id, but
 * soon lacks the other's last point.
 */
async function hasRival(run: BackupRun, all: readonly Backup[]): Promise<boolean> {
  const { name, target } = run.backup;
  const others = all.filter((each) => each.name !== name && each.target.key?.store === target.key?.store);
  if (others.length === 0) return false;
  const points = await run.destination.points();
  const rival = others.find(({ lastState }) => points.some(({ state }) => state === lastState));
  if (rival === undefined) return false;
  run.notes.add(
    `Nothing expires, because the destination also has the last point of backup "${rival.name}". ` +
      'Give each backup a directory or a prefix of its own.',
  );
  return true;
}

/**
 * Returns `base` if a transfer may build on it. Returns undefined for a damaged state, unless it is the last one, of
 * which the backup knows what it lacks.
 */
export async function usableBase(run: BackupRun, base: KeptState | undefined): Promise<KeptState | undefined> {
  const { lastState, startsOver, damage } = run.backup;
  if (base?.state.id === lastState) return startsOver === true ? undefined : base;
  if (damage === undefined) return base;
  const points = await run.destination.points();
  const damaged = points.filter(({ point }) => damage.points.includes(point));
  return damaged.some(({ state }) => state === base?.state.id) ? undefined : base;
}

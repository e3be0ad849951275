/** The second phase of a run: finds out what a snapshot has lost, and whether older points may therefore expire. */
import { isPresentState } from '../../../engine/namespace/api/present-files.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import type { GuardRecord } from '../common/guard-record.js';
import { findAbsentPaths } from './absent-paths.js';
import { recordDepartures } from './departed-keys.js';
import { ChangeGuard } from './guard/change-guard.js';
import { spellingWarnings } from './path-warnings.js';
import type { BackupRun } from './run.js';

/** The result of the comparison: the snapshot to send, and what it has lost. */
export interface Compared {
  readonly snapshot: Snapshot;
  /** The directories of the backup that the snapshot lacks. */
  readonly absentPaths: readonly string[];
  /** Earlier points may have files that must not expire with them. */
  readonly keepsAll: boolean;
  /** What the guard must remember once the snapshot has arrived. */
  readonly guard: GuardRecord | undefined;
}

/**
 * Compares a snapshot with the earlier states of the backup.
 * @param isShared another backup has its points at the destination too
 */
export async function compare(
  run: BackupRun,
  snapshot: Snapshot,
  base: Snapshot | undefined,
  isShared: boolean,
): Promise<Compared> {
  const { backupContext, record, destination, work } = run;
  const absentPaths = await findAbsentPaths(run, snapshot);
  for (const warning of await spellingWarnings(backupContext, run.backup)) run.notes.add(warning);
  if (isPresentState(snapshot)) return { snapshot, absentPaths, keepsAll: true, guard: run.backup.guard };

  const changeGuard = new ChangeGuard(backupContext, record, destination, work.signal);
  const haveKeysMoved = await recordDepartures(backupContext, record, snapshot, base);
  const guard = haveKeysMoved ? await changeGuard.restart(snapshot) : await changeGuard.compare(snapshot, base);

  const { massChange, keysLeftSeconds, keep, lastState, exclude } = run.backup;
  if (keysLeftSeconds !== undefined && keep !== undefined && lastState !== undefined) {
    run.notes.add('Keys may have moved, so nothing expires until the other partitions have made a good copy.');
  }
  if (exclude !== undefined && guard?.last.files === 0) run.notes.add('The patterns leave no file to copy.');
  const mayLackFiles = massChange !== undefined || keysLeftSeconds !== undefined || absentPaths.length > 0;
  return {
    snapshot,
    absentPaths,
    keepsAll: mayLackFiles || isShared || backupContext.pool.namespace.gate.undecided,
    guard,
  };
}

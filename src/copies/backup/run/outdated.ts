/** Decides what becomes of an interrupted transfer that fails again. */
import { asOperatingError, refuse } from '../../../base/errors.js';
import type { KeptState } from '../../../engine/namespace/api/mirrors.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import type { OpenedDestination } from './open.js';
import { dropSnapshotsExcept, takeSnapshot } from './own-snapshots.js';
import type { BackupRun } from './run.js';
import { createRunOutgoing } from './send.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

type Pending = NonNullable<OpenedDestination['pending']>;

/**
 * A transfer that does not fit is dropped once the present files need less than this share of its room. Where the next
 * transfer reuses the data that has arrived, any saving is enough.
 */
const SMALLER_SHARE = 0.9;

/**
 * Judges the failure of a resumed transfer. Throws that failure, unless the transfer only stands in the way of the
 * present files.
 */
export async function checkOutdated(run: BackupRun, pending: Pending, thrown: unknown): Promise<void> {
  const { code, message, hint = '' } = asOperatingError(thrown);
  if (code === 'ESTALE') return;
  if (code !== 'ENOSPC' && code !== 'EDQUOT') throw thrown;
  const isSmaller = await hasShrunkSince(run, pending).catch(ignoreAsUnknown);
  if (isSmaller === true) return;
  if (run.destination.reusesData) throw thrown;
  const remedy = `If you have deleted files to make room, delete the snapshot "${pending.target.snapshot.name}" too.`;
  refuse(code, message, `${hint} ${remedy}`.trim());
}

async function hasShrunkSince(run: BackupRun, { target, base }: Pending): Promise<boolean> {
  const { reusesData } = run.destination;
  const bytesOf = async (snapshot: Snapshot, since: KeptState | undefined): Promise<number> => {
    const outgoing = await createRunOutgoing(run, snapshot, since);
    const { bytes } = await outgoing.measure(run.work.signal);
    return bytes;
  };
  const present = await takeSnapshot(run);
  const presentBytes = await bytesOf(present, base);
  const pendingBytes = await bytesOf(target.snapshot, base);
  // The destination may have what was written since, as when the files were put back after an accident.
  const newerBytes = reusesData ? await bytesOf(present, target) : 0;
  await dropSnapshotsExcept(run, [base?.snapshot, target.snapshot]);
  return presentBytes - newerBytes < (reusesData ? 1 : SMALLER_SHARE) * pendingBytes;
}

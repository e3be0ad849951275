/** Removes points from a backup's repository at the operator's request. */
import { refuse } from '../../../base/errors.js';
import type { Backup, BackupRecord } from '../common/definitions.js';
import type { BackupContext } from '../common/backup-context.js';
import type { Delivered, BackupDestination } from '../destinations/destination.js';
import { lastCopies, lastCopiesText } from '../common/last-copies.js';
import type { PointReport } from '../common/results.js';
import { KnownPoints } from './vanished-points.js';
import { Verification } from './verification.js';

const LAST_COPY_HINT = 'Restore what you need, and run the backup. To give those files up, add --last-copy.';

function guardedPoints(all: readonly PointReport[], damaged: readonly string[], backup: Backup): string[] {
  const { lastState, goodState, massChange, keysLeftSeconds = 0 } = backup;
  const own = all.filter(({ state, at }) => state === lastState || state === goodState || at < keysLeftSeconds);
  const beforeChange = massChange === undefined ? [] : all.filter(({ at }) => at <= massChange.report.since);
  return [...own.map(({ point }) => point), ...lastCopies(all, damaged), ...lastCopies(beforeChange, damaged)];
}

export async function forgetPoints(
  backupContext: BackupContext,
  destination: BackupDestination,
  record: BackupRecord,
  named: readonly string[] | 'damaged',
  takesLastCopy: boolean,
): Promise<Delivered> {
  const forget = destination.forget?.bind(destination);
  if (forget === undefined) {
    refuse('ENOTSUP', 'the points of this backup are snapshots of the other pool', 'Delete them there.');
  }
  const verification = new Verification(backupContext, destination, record);
  // What was missing at the last check may be back.
  const verdict = await verification.onRequest({ latest: false, quick: true });
  if (named === 'damaged' && verdict.mayReturn === true) {
    refuse(
      'EBUSY',
      'the store refuses to serve some objects, so it is unknown whether their points are lost',
      '"ostraka backup check" shows its answers. To remove a point all the same, give its number.',
    );
  }

  const damaged = verdict.damaged.map(({ point }) => point);
  const all = await destination.points();
  const guarded = takesLastCopy ? [] : guardedPoints(all, damaged, record.backup);
  const wanted = named === 'damaged' ? damaged : [...new Set(named)];
  const staying = wanted.filter((point) => guarded.includes(point));
  const going = wanted.filter((point) => !guarded.includes(point));
  if (staying.length > 0 && (named !== 'damaged' || going.length === 0)) {
    refuse('EBUSY', `nothing was removed, because ${lastCopiesText(staying)}`, LAST_COPY_HINT);
  }

  // The withdrawal comes first, so that no crash leaves the claim of a copy that is gone.
  await verification.withdraw(all.filter(({ point }) => going.includes(point)));
  const { expired, notes } = await new KnownPoints(backupContext, record, destination).whileRemoving(() =>
    forget(going),
  );
  await verification.afterExpiry();
  if (staying.length === 0) return { expired, notes };
  return { expired, notes: [...notes, `Some damage stays, because ${lastCopiesText(staying)}. ${LAST_COPY_HINT}`] };
}

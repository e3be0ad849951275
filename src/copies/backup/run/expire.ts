/** The fifth phase of a run: removes the points that the retention no longer keeps. */
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { BackupDelivery } from '../destinations/destination.js';
import type { BackupRun } from './run.js';
import { KnownPoints } from './vanished-points.js';
import { Verification } from './verification.js';

export function expire(run: BackupRun, delivery: BackupDelivery): Promise<void> {
  return new KnownPoints(run.backupContext, run.record, run.destination).whileRemoving(() => removeOld(run, delivery));
}

async function removeOld(run: BackupRun, delivery: BackupDelivery): Promise<void> {
  const { backupContext, record, destination, work } = run;
  if (backupContext.pool.namespace.gate.undecided) {
    run.notes.add('Nothing expires until the recovery of this pool is accepted.');
    return;
  }
  work.gauge.begin('expiring');
  try {
    run.count(await destination.expire(delivery, run.backup));
    await new Verification(backupContext, destination, record).afterExpiry();
  } catch (thrown) {
    const { code, message, hint } = asOperatingError(thrown);
    throw new OperatingError(code, `the copy has arrived, but older points could not expire: ${message}`, { hint });
  }
}

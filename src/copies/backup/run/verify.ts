/** The fourth phase of a run: checks the new point, and then makes its snapshot the base. */
import { isPresentState } from '../../../engine/namespace/api/present-files.js';
import type { Compared } from './compare.js';
import { dropSnapshotsExcept } from './own-snapshots.js';
import type { BackupRun } from './run.js';
import { createRunOutgoing, type Sent } from './send.js';
import { Verification } from './verification.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';

export async function verify(run: BackupRun, { snapshot, absentPaths, guard }: Compared, sent: Sent): Promise<void> {
  const { backupContext, record, destination, work } = run;
  const { base, outgoing, missing, report } = sent;
  const older = base && (await createRunOutgoing(run, base.snapshot).catch(ignoreOptionalStep));
  const sources = new Map([outgoing, older ?? outgoing].map((each) => [each.transfer.target.id, each.read]));
  work.gauge.begin('checking');
  // What the destination itself has lost may be missing from its older points too.
  if (missing.count > Math.max(outgoing.missing.count, run.missingOf(base).count)) {
    await record.update({ suspects: run.backup.suspects ?? [] });
  }
  run.repairedObjects += await new Verification(backupContext, destination, record).afterRun({
    state: outgoing.transfer.target.id,
    report,
    missing,
    absentPaths: absentPaths.length > 0 ? [...absentPaths] : undefined,
    sources,
  });

  // Nothing can continue from the present files, so the base stays.
  if (isPresentState(snapshot)) return;
  await record.update({ guard });
  await dropSnapshotsExcept(run, [snapshot]);
}

/** Builds the status of a partition whose cluster is halted, and which therefore has no daemon to ask. */
import type { RollbackRecord } from '../registry/records.js';
import { rollbackProblem } from '../registry/rollback.js';
import type { Folders } from '../../pool/config/folders.js';
import type { PoolDefinition } from '../../pool/config/pool-definition.js';
import type { HealthProblem, StatusReport } from '../../admin/monitoring/api/status-report.js';

export async function reportHalted(
  folders: Folders,
  definition: PoolDefinition,
  rollback: RollbackRecord,
): Promise<StatusReport> {
  const { reportClosedPool } = await import('../../admin/monitoring/status/closed-pool-report.js');
  const stores = definition.members.filter(({ role }) => role === 'data');
  const report = await reportClosedPool(folders, { ...definition, members: stores }, undefined);
  // The witness is in etcd, where the report on a closed pool cannot look.
  const disks = report.disks.filter(({ role }) => role === 'data');
  const problems: HealthProblem[] = [
    { code: 'etcd-rolled-back', health: 'failing', message: rollbackProblem(rollback) },
    ...report.problems.filter((problem) => disks.some((disk) => problem.disk === disk.number)),
  ];
  return {
    ...report,
    disks,
    voters: [],
    health: 'failing',
    problems,
    messages: problems.map(({ message }) => message),
  };
}

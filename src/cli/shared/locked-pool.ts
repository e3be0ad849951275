/** Keeps the commands that work below the file system from removing locked files unnoticed. */
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { formatMoment } from '../../base/values/moment.js';
import type { Folders } from '../../daemon/config/folders.js';
import { findDefinition } from '../../daemon/config/pool-definition.js';
import { inspectDisks } from '../../daemon/members/inspect.js';
import { PlannedOutages } from '../../daemon/members/planned-outages.js';
import type { LocksBelow } from '../../daemon/requests/lock-requests.js';
import type { Context } from './context.js';
import { withPool } from './with-pool.js';

/** Returns true if the pool's disks record that it has had a lock. It does not open the pool. */
export async function hasUsedLocks(folders: Folders, name: string): Promise<boolean> {
  const definition = await findDefinition(folders, name);
  if (definition === undefined) return false;
  const outages = await PlannedOutages.load(folders, definition);
  const disks = await inspectDisks(definition.members.map(({ directory }) => directory).filter((path) => !outages.covers(path)));
  return disks.some(
    (disk) =>
      !(disk instanceof OperatingError) &&
      disk.superblock.membership.poolId === definition.poolId &&
      disk.superblock.features?.includes('locks'),
  );
}

/**
 * @param verb the command, which has the option --ignore-locks
 * @throws OperatingError EPERM if a lock is in force, or if the pool has had locks and cannot be opened
 */
export async function refuseLockedPool(context: Context, name: string, verb: string): Promise<void> {
  if (!(await hasUsedLocks(context.folders, name))) return;
  const hint = 'Nothing was changed. To proceed although locked files may be lost, add --ignore-locks.';
  const options = { quiet: true, showsProgress: false };
  const locks = (await withPool(context, name, verb, (client) => client.request({ verb: 'lock-pool' }), options).catch(
    (thrown: unknown) => {
      const { code, message } = asOperatingError(thrown);
      if (code === 'EBUSY') throw thrown;
      throw new OperatingError('EPERM', `pool "${name}" may hold locked files, and cannot be opened to find out: ${message}`, { hint });
    },
  )) as LocksBelow;
  if (!locks.holds_locks) return;
  const end = locks.holds_locks_until === null ? 'without an end' : `until ${formatMoment(Date.parse(locks.holds_locks_until))}`;
  throw new OperatingError('EPERM', `pool "${name}" holds files that are locked ${end}`, { hint });
}

/** Records in a pool's audit log what a command changes without a daemon. The daemon records everything that it is asked to do. */
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError } from '../../base/errors.js';
import { AdminLog, type Failure } from '../../daemon/audit/admin-log.js';
import type { Result } from '../../daemon/audit/line.js';
import { exists, poolPaths } from '../../daemon/config/folders.js';
import { definitionPath, isPoolName } from '../../daemon/config/pool-definition.js';
import { ownCaller } from '../../daemon/control/caller.js';
import type { Context } from './context.js';

type Details = Readonly<Record<string, unknown>>;

/**
 * Returns the function that records the outcome of an action durably. A line that cannot be written gives a warning. Nothing is recorded
 * for a pool that is not defined, since its log would be left behind.
 */
export function beginAction(
  { folders, output }: Context,
  pool: string,
  operation: string,
  details: Details = {},
): (outcome: Result | Failure) => Promise<void> {
  const log = new AdminLog(poolPaths(folders, pool).audit, systemClock, ({ message }) => {
    output.warning(`the audit log cannot be written: ${message}`);
  });
  const action = log.begin(ownCaller(), operation, details);
  return async (outcome) => {
    if (isPoolName(pool) && (await exists(definitionPath(folders, pool)))) await log.record(action, outcome);
  };
}

/**
 * Runs `work` and records its outcome.
 * @param work calls `started` before a long change, so that the log shows it even if the command is killed
 */
export async function audited<T>(
  context: Context,
  pool: string,
  operation: string,
  details: Details,
  work: (started: () => Promise<void>) => Promise<T>,
): Promise<T> {
  const record = beginAction(context, pool, operation, details);
  const result = await work(() => record('started')).catch(async (thrown: unknown) => {
    await record(asOperatingError(thrown));
    throw thrown;
  });
  await record('ok');
  return result;
}

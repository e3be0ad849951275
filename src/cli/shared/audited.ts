/**
 * Records in a pool's audit log what a command changes without a daemon. The daemon records everything that it is asked
 * to do.
 */
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { createCipher } from '../../base/crypto/message-cipher.js';
import { asOperatingError, type OperatingError } from '../../base/errors.js';
import { exists } from '../../base/owned-files.js';
import { AdminLog, beginAdminAction, type AuditedFailure } from '../../admin/monitoring/audit/admin-log.js';
import type { AuditResult } from '../../admin/monitoring/audit/line.js';
import { poolPaths } from '../../pool/config/folders.js';
import { definitionPath, isPoolName, readDefinition } from '../../pool/config/pool-definition.js';
import { ownCaller } from '../../admin/monitoring/audit/caller.js';
import type { CommandContext } from './context.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

type Details = Readonly<Record<string, unknown>>;

/**
 * Returns the function that records the outcome of an action durably. A line that cannot be written gives a warning.
 * Nothing is recorded for a pool that is not defined, since its log would be left behind.
 */
export function beginAction(
  context: CommandContext,
  pool: string,
  operation: string,
  details: Details = {},
): (outcome: AuditResult | AuditedFailure) => Promise<void> {
  const { folders, output } = context;
  const failed = ({ message }: OperatingError): void => {
    output.warning(`the audit log cannot be written: ${message}`);
  };
  const action = beginAdminAction(systemClock, ownCaller(), operation, details);
  return async (outcome) => {
    if (!isPoolName(pool) || !(await exists(definitionPath(folders, pool)))) return;
    const definition = await readDefinition(folders, pool).catch(ignoreAsUnknown);
    const keys = context.unlocked?.poolId === definition?.poolId ? context.unlocked?.keys : undefined;
    // Without the key, the line of an encrypted pool is not sealed. Only its error message could name something in the
    // pool.
    const exposed = definition?.encryption !== undefined && keys === undefined && typeof outcome !== 'string';
    const log = new AdminLog(
      poolPaths(folders, pool).audit,
      systemClock,
      failed,
      createCipher('audit', { keys, random: systemRandom }),
    );
    await log.record(action, exposed ? { code: outcome.code } : outcome);
  };
}

/** Records an action that has already succeeded. */
export function recordSuccess(
  context: CommandContext,
  pool: string,
  operation: string,
  details?: Details,
): Promise<void> {
  const record = beginAction(context, pool, operation, details);
  return record('ok');
}

/**
 * Runs `work` and records its outcome.
 * @param work calls `started` before a long change, so that the log shows it even if the command is killed
 */
export async function audited<T>(
  context: CommandContext,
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

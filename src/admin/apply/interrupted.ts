/** Completes the record of a change that a crash has interrupted, before anybody else can change the entry. */
import { asOperatingError } from '../../base/errors.js';
import type { OperationContext } from '../api/operation-context.js';
import { createApplySender } from './requests.js';

/**
 * Completes or drops the records of interrupted changes. A failure is only logged, because the next run of
 * `ostraka apply` tries again.
 */
export async function settleInterruptedApply(context: OperationContext): Promise<void> {
  if (!context.pool.index.writable) return;
  const ended = new AbortController();
  const send = createApplySender(context, { connection: ended.signal, caller: undefined });
  try {
    await context.pool.managed.edit(async (record) => {
      if (record.entries().every(([, { pending }]) => pending === undefined)) return;
      const { settlePending } = await import('./executors.js');
      await settlePending(context, send, record);
      await record.save();
    });
  } catch (thrown) {
    const { code } = asOperatingError(thrown);
    context.log('warn', 'an interrupted change of "ostraka apply" is not recorded yet', { code });
  } finally {
    ended.abort();
  }
}

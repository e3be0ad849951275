/** The two ways to take a planned step: on the pool, with its record, or as the rehearsal of a dry run. */
import type { ObjectStore } from '../../engine/namespace/api/object-store.js';
import { readOnlyError } from '../../metadata/index/api/index-store.js';
import type { ManagedEntry, ManagedRecord } from '../../pool/managed-entries.js';
import { groupOperations } from '../accounts/groups.js';
import { keyOperations } from '../accounts/keys.js';
import { policyOperations } from '../accounts/policies.js';
import { userOperations } from '../accounts/users.js';
import type { OperationContext, Origin } from '../api/operation-context.js';
import { warnOfDeletions } from '../lifecycle/operations.js';
import { asFields } from '../monitoring/audit/filter.js';
import { parseEntryId, type ApplyMode, type ConfigEntryName } from './entries.js';
import { onlyRestricts, type EntryChange } from './field.js';
import { isKnownField, isPoolWide, storedForm } from './fields.js';
import { readPoolState } from './pool-state.js';
import type { ApplySender } from './requests.js';
import { ignoreReportedElsewhere, ignoreUntilRetry } from '../../base/expected-errors.js';

/** The value that a step gives an entry, and the entry's record afterwards, by the entry's id. */
export type Intents = ReadonlyMap<string, NonNullable<ManagedEntry['pending']>>;

/** Carries out a change, and resolves with the warnings of its operations. @throws OperatingError */
export type StepExecutor = (entry: ConfigEntryName, change: EntryChange, intents: Intents) => Promise<string[]>;

function warningsIn(answer: unknown): string[] {
  const { warnings } = asFields(answer);
  return Array.isArray(warnings) ? warnings.map(String) : [];
}

/** Completes or drops the records of the changes that have begun, as the pool's state shows. It changes only memory. */
export async function settlePending(
  context: OperationContext,
  send: ApplySender,
  record: ManagedRecord,
): Promise<void> {
  for (const [id, { pending, ...before }] of record.entries()) {
    const entry = parseEntryId(id);
    if (pending === undefined || entry === undefined || !isKnownField(entry)) continue;
    const partition = isPoolWide(entry) ? Number(entry.item ?? 0) : undefined;
    const pool = await readPoolState(context, send, { subjects: [entry], partition });
    record.set(id, storedForm(entry, pool) === pending.value ? pending.entry : before);
  }
}

/**
 * Returns the executor that changes the pool. The record learns of a change before the pool gets it, so no crash can
 * separate the two.
 */
export function poolExecutor(
  context: OperationContext,
  send: ApplySender,
  record: ManagedRecord,
  mode: ApplyMode,
): StepExecutor {
  const recordIntents = async (intents: Intents): Promise<void> => {
    for (const [id, pending] of intents) record.set(id, { ...record.get(id), pending });
    await record.save();
    // Within one log, the order of the entries is enough (I4).
    if (context.cluster !== undefined) await context.pool.index.durable();
  };

  return async (entry, change, intents) => {
    const partition = isPoolWide(entry) && mode.partition !== 'all' ? mode.partition : undefined;
    const warnings: string[] = [];
    try {
      // A revocation must not wait for a record that cannot be written. The run reports that failure at its end.
      await recordIntents(intents).catch(onlyRestricts(change) ? ignoreReportedElsewhere : undefined);
      for (const request of change.requests) {
        const answer = await send(request, partition);
        warnings.push(...warningsIn(answer));
      }
    } catch (thrown) {
      // The change may have been made although its answer is lost. If the pool cannot tell now, the next run asks.
      await settlePending(context, send, record).catch(ignoreUntilRetry);
      throw thrown;
    }
    return warnings;
  };
}

const ACCOUNT_OPERATIONS = [...policyOperations, ...groupOperations, ...userOperations, ...keyOperations];

/** Runs the operations on accounts against a copy in memory. The fields predict what the other operations refuse. */
export async function rehearsingExecutor(context: OperationContext, origin: Origin): Promise<StepExecutor> {
  // A pool that is read-only only because it was opened for this dry run has no such problem.
  const status = context.pool.index.writable ? undefined : await context.status();
  const isReadOnly = status?.problems.some(({ code }) => code === 'read-only') === true;
  // The planner knows which buckets a user will own by then.
  const accounts = context.store.accounts.scratch({ hasBuckets: false });
  const store = Object.create(context.store, { accounts: { value: accounts } }) as ObjectStore;
  const stage = { ...context, store, cluster: undefined };

  return async (_, { requests }) => {
    if (isReadOnly) throw readOnlyError(context.pool.index.refusalCode);
    const warnings: string[] = [];
    for (const request of requests) {
      if (request.verb === 'lifecycle-set') warnings.push(...(await warnOfDeletions(context, request)));
      const operation = ACCOUNT_OPERATIONS.find(({ name }) => name === request.verb);
      const answer = await operation?.run(stage, request, origin);
      warnings.push(...warningsIn(answer));
    }
    return warnings;
  };
}

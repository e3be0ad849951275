/** The operations through which a file is applied. Each request is audited and routed as that of a command is. */
import type * as v from 'valibot';
import type { Frozen, Infer } from '../../base/data/schemas.js';
import type { groupOperations } from '../accounts/groups.js';
import type { keyOperations } from '../accounts/keys.js';
import type { policyOperations } from '../accounts/policies.js';
import type { userOperations } from '../accounts/users.js';
import type { OperationContext, Origin } from '../api/operation-context.js';
import type { bucketOperations } from '../buckets/operations.js';
import type { lifecycleOperations } from '../lifecycle/operations.js';
import type { quotaOperations } from '../quotas/operations.js';
import type { serviceOperations } from '../service/operations.js';
import type { wholeClusterOperations } from '../service/whole-cluster.js';
import type { scheduleOperation } from '../snapshots/schedule.js';
import type { targetOperations } from '../targets/operations.js';

type UsedOperation =
  | (
      | typeof policyOperations
      | typeof groupOperations
      | typeof userOperations
      | typeof keyOperations
      | typeof bucketOperations
      | typeof lifecycleOperations
      | typeof quotaOperations
      | typeof targetOperations
      | typeof serviceOperations
      | typeof wholeClusterOperations
    )[number]
  | typeof scheduleOperation;
type UsedByVerb = { [Each in UsedOperation as Each['name']]: Each };
type RequestFields<Entries extends v.ObjectEntries> = Frozen<v.InferInput<v.StrictObjectSchema<Entries, undefined>>>;

/** A request of one of the operations through which a file is applied. */
export type ApplyRequest = {
  [Verb in keyof UsedByVerb]: { readonly verb: Verb } & RequestFields<UsedByVerb[Verb]['request']>;
}[keyof UsedByVerb];

export type ApplyAnswer<Verb extends keyof UsedByVerb> = Infer<UsedByVerb[Verb]['answer']>;

/** Sends a request, in a cluster as if to the socket of a partition. @throws OperatingError */
export type ApplySender = <R extends ApplyRequest>(request: R, partition?: number) => Promise<ApplyAnswer<R['verb']>>;

export function createApplySender(context: Pick<OperationContext, 'send'>, origin: Origin): ApplySender {
  return (request, partition = 0) => context.send(request, origin, partition) as Promise<never>;
}

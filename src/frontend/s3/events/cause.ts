/** Tells the store who makes a change, for its event. */
import { type Cause, REPLICATION_SETTING } from '../../../engine/namespace/api/outbox.js';
import { demand } from '../calls/access.js';
import type { BucketCall } from '../calls/call.js';
import type { PolicyAction } from '../policy/actions.js';

export const REPLICATION_STATUS = 'x-amz-replication-status';
/**
 * The header that another pool sends with each change that it replicates. Other servers ignore it. MinIO sends
 * REPLICATION_STATUS instead.
 */
export const REPLICA_HEADER = 'x-ostraka-replica';

export function describeEventCause({ request: { identity, client, notes } }: BucketCall, way?: Cause['way']): Cause {
  return { way, user: identity?.user.name ?? 'anonymous', address: client.address, requestId: notes.id };
}

/**
 * Works like `describeEventCause` for a change that another server may have replicated. Such a change is not replicated
 * again, so in a bucket with replication rules it needs a permission of its own.
 * @throws S3Error AccessDenied
 */
export async function causeOfReplicable(call: BucketCall, action: PolicyAction, way?: Cause['way']): Promise<Cause> {
  const { store, bucket, request } = call;
  const { headers, key } = request;
  if (!headers.has(REPLICA_HEADER) && headers.get(REPLICATION_STATUS) !== 'REPLICA') {
    return describeEventCause(call, way);
  }
  // Only a bucket with versioning can have replication rules or a status.
  if (bucket.versioning === undefined) return describeEventCause(call, way);
  if (bucket.settings.has(REPLICATION_SETTING)) demand(call, { action, bucket, key, object: null });
  await store.outbox.enable();
  return { ...describeEventCause(call, way), isReplica: true };
}

/** Decides as whom a request uses the files of a bucket (I24). The store applies their permissions. */
import { obeysFilePermissions } from '../../../engine/namespace/api/access-settings.js';
import type { Bucket, FileRequester } from '../../../engine/namespace/api/object-store.js';
import type { PolicyAction } from '../policy/actions.js';
import { ownContent } from './access.js';
import type { ReadingCall } from './call.js';

/** Returns the requester of an action on a key, or on the bucket if the key is empty. */
export function findRequester(call: ReadingCall, action: PolicyAction, bucket: Bucket, key: string): FileRequester {
  const wanted = { action, bucket, key: key === '' ? undefined : key, content: ownContent(call, action) };
  return call.authoriser.requesterOf(call.request, wanted);
}

/** Returns the bucket to give to the store for that action. It is the same object if no permissions are checked. */
export function withRequester(call: ReadingCall, action: PolicyAction, bucket: Bucket, key: string): Bucket {
  const requester = findRequester(call, action, bucket, key);
  const checked = obeysFilePermissions(bucket, requester) ? requester : undefined;
  return checked === bucket.requester ? bucket : { ...bucket, requester: checked };
}

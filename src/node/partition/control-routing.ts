/** Finds the partition that must answer a control request. */
import type { BucketMap } from '../../cluster/partitions/bucket-map.js';
import { isAccountRequest } from '../../admin/accounts/account-protocol.js';
import type { ControlRequest } from '../../admin/control-protocol.js';

/** Returns the name of the bucket that a request concerns, if it concerns one. */
export function bucketOfRequest(request: ControlRequest): string | undefined {
  if (request.verb === 'policy-test') return /^(?:s3:\/\/|arn:aws:s3:::)?([^/]*)/.exec(request.resource ?? '')?.[1];
  if ('bucket' in request) return request.bucket;
  return request.verb.startsWith('bucket-') && 'name' in request && typeof request.name === 'string' ? request.name : undefined;
}

/**
 * Returns undefined if the partition that was asked is the right one, or can find that itself.
 * @throws OperatingError as `KeyValueStore`
 */
export async function partitionOfRequest(request: ControlRequest, map: Pick<BucketMap, 'lookUp'>): Promise<number | undefined> {
  if (isAccountRequest(request)) return 0;
  // A directory means something only in the partition that was asked.
  if (request.verb === 'bucket-create' && request.directory !== undefined) return undefined;
  const bucket = bucketOfRequest(request);
  return bucket === undefined ? undefined : map.lookUp(bucket);
}

/**
 * Answers the paths below /minio that MinIO's clients and load balancers use. A bucket with that name does not stop the
 * health checks.
 */
import { asOperatingError } from '../../../base/errors.js';
import type { S3Response } from '../api/exchange.js';
import type { ServedStore } from '../api/store.js';
import type { SignedRequest } from '../auth/credentials.js';
import { S3Error } from '../protocol/errors.js';

const BUCKET = 'minio';
const HEALTH = /^health\/(live|ready|cluster|cluster\/read)$/;

/**
 * Answers a request for one of MinIO's own paths, such as a health check. Returns undefined for an ordinary request.
 * The answers need no signature, and reveal only whether the server works.
 */
export function answerMinioPath(
  store: ServedStore,
  { method, target, headers }: SignedRequest,
): Promise<S3Response> | undefined {
  if (target.bucket !== BUCKET) return undefined;
  const isBucket = store.buckets.get(BUCKET) !== undefined;
  // The objects of such a bucket stay within reach of a signed request and of a virtual host.
  if (
    isBucket &&
    (target.virtualHost ||
      headers.has('authorization') ||
      target.query.has('X-Amz-Signature') ||
      target.query.has('Signature'))
  ) {
    return undefined;
  }
  if (!isBucket && target.key.startsWith('admin/')) {
    throw new S3Error('NotImplemented', "This server lacks MinIO's admin API. Use the ostraka command.");
  }
  const [, check] = HEALTH.exec(target.key) ?? [];
  if (check === undefined || (method !== 'GET' && method !== 'HEAD')) return undefined;
  return check === 'cluster' ? answerWritable(store) : Promise.resolve({});
}

async function answerWritable(store: ServedStore): Promise<S3Response> {
  try {
    await store.checkWritable();
    return {};
  } catch (thrown) {
    throw new S3Error('ServiceUnavailable', `The pool refuses changes (${asOperatingError(thrown).code}).`);
  }
}

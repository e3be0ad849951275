/**
 * MinIO's header `x-minio-force-delete`, with which one request deletes every version in a bucket or below a key. The
 * sender needs the permission for each of those deletions, and no lock is bypassed.
 */
import { allEnded } from '../../../base/async/in-parallel.js';
import type { VersionId } from '../../../engine/namespace/api/object-store.js';
import { accessDenied, demandOnObject } from '../calls/access.js';
import type { BucketCall } from '../calls/call.js';
import { DELETES_AT_A_TIME, PAGE_ITEMS_MAX } from '../calls/limits.js';
import { describeEventCause } from '../events/cause.js';
import { S3Error } from '../protocol/errors.js';

/**
 * A forced deletion works this long in one request, which is within the timeouts of clients and of a server that stops.
 */
const FORCED_DELETION_MS = 20_000;
const HEADER = 'x-minio-force-delete';

/** Returns true if the request asks for a forced deletion. @throws S3Error if it cannot have one */
export function isForced(call: BucketCall): boolean {
  const { headers, signature } = call.request;
  if (headers.get(HEADER)?.toLowerCase() !== 'true') return false;
  // Otherwise the holder of a presigned URL for one key could add the header.
  const signed =
    signature?.version === 'AWS4-HMAC-SHA256' && signature.type === 'REST-HEADER'
      ? headers.get('authorization')
      : undefined;
  const lists = [...(signed ?? '').matchAll(/SignedHeaders=([^,\s]*)/g)];
  if (lists.length === 0 || !lists.every(([, names = '']) => names.split(';').includes(HEADER))) {
    throw accessDenied(call, `the header ${HEADER} is not signed`);
  }
  if (call.bucket.objectLock === true) {
    throw new S3Error('InvalidRequest', 'A bucket with Object Lock allows no forced deletion.');
  }
  return true;
}

async function deleteVersion(call: BucketCall, key: string, id: VersionId): Promise<void> {
  const { store, bucket } = call;
  const version = bucket.versioning === undefined ? undefined : id;
  await demandOnObject(call, version === undefined ? 's3:DeleteObject' : 's3:DeleteObjectVersion', {
    bucket,
    key,
    version,
  });
  await store.delete(bucket, key, { version, cause: describeEventCause(call) });
}

/**
 * Deletes all versions of the request's key and of the keys below it, or of the whole bucket if the request has no key.
 * @throws S3Error SlowDown if it takes too long; clients then repeat the request, which continues the work
 */
export async function deleteAllVersions(call: BucketCall): Promise<void> {
  const { store, bucket, clock, request } = call;
  const endMs = clock.monotonicMs() + FORCED_DELETION_MS;
  const prefix = request.key === '' || request.key.endsWith('/') ? request.key : `${request.key}/`;
  const below = async () =>
    (await store.versions.list(bucket, { prefix, delimiter: '', after: '', limit: PAGE_ITEMS_MAX })).versions;
  const own = () => store.versions.of(bucket, request.key, PAGE_ITEMS_MAX);
  const listings = prefix === request.key ? [below] : [below, own];
  for (const list of listings) {
    for (let page = await list(); page.length > 0; page = await list()) {
      for (let at = 0; at < page.length; at += DELETES_AT_A_TIME) {
        if (clock.monotonicMs() > endMs) {
          throw new S3Error('SlowDown', 'The deletion is not finished. Repeat the request.');
        }
        const part = page.slice(at, at + DELETES_AT_A_TIME);
        // No deletion may outlive the request.
        await allEnded(part.map(({ key, version }) => deleteVersion(call, key, version)));
      }
    }
  }
}

/**
 * Drops the slashes at the start of a key, as MinIO does. This precedes routing and authorisation, so a policy sees the
 * key that the store gets. MinIO keeps them in the prefix and the markers of a listing of objects.
 */
import { refuse } from '../../../base/errors.js';
import { percentEncodePath } from '../../../base/values/percent-encoding.js';
import type { ObjectStore } from '../../../engine/namespace/api/object-store.js';
import type { Compat, S3Request } from '../api/exchange.js';
import { S3Error } from './errors.js';
import { decodeCopySource, type RequestUri } from './request-uri.js';

/** Returns the key under which an object is stored: with `--compat minio`, without its leading slashes. */
export const storedObjectKey = (key: string, compat: Compat | undefined): string =>
  compat === undefined ? key : key.replace(/^\/+/, '');

/** Applies `storedObjectKey` to the key of a request. The path stays as it was signed. @throws S3Error */
export function storedTarget(target: RequestUri, compat: Compat | undefined): RequestUri {
  const key = storedObjectKey(target.key, compat);
  if (key === target.key) return target;
  // Without a key, the request would act on the bucket.
  if (key === '') throw new S3Error('InvalidURI', 'The key consists only of slashes.');
  return { ...target, key };
}

/**
 * Changes the source of a copy and the prefix of a listing of uploads. Both may be signed, so the request must be
 * verified already.
 */
export function withCompat(request: S3Request, compat: Compat | undefined): S3Request {
  if (compat === undefined) return request;
  let { headers, query } = request;
  const source = decodeCopySource(headers.get('x-amz-copy-source') ?? '');
  if (source?.key.startsWith('/') === true) {
    const path = percentEncodePath(`${source.bucket}/${storedObjectKey(source.key, compat)}`);
    headers = new Map(headers).set(
      'x-amz-copy-source',
      source.versionId === undefined ? path : `${path}?versionId=${source.versionId}`,
    );
  }
  const prefix = query.has('uploads') ? storedObjectKey(query.get('prefix') ?? '', compat) : '';
  if (prefix !== '') query = new Map(query).set('prefix', prefix);
  return { ...request, headers, query, compat };
}

/**
 * Refuses `--compat minio` if any stored key begins with a slash. A request for a key with a leading slash would act on
 * another key.
 * @throws OperatingError EEXIST
 */
export async function checkNoLeadingSlashes(store: ObjectStore): Promise<void> {
  for (const bucket of store.buckets.all()) {
    if ((await store.list(bucket, { prefix: '/', delimiter: '', after: '', limit: 1 })).objects.length > 0) {
      refuse(
        'EEXIST',
        `the bucket "${bucket.name}" has keys that begin with a slash, which --compat minio would hide`,
        'Rename them first.',
      );
    }
  }
}

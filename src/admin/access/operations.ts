/** Routes the requests of `ostraka share` and `ostraka policy test`. Their code is loaded on demand, like that of the S3 server. */
import { systemClock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { findObject } from '../../namespace/objects/key-lookup.js';
import { toText } from '../../namespace/objects/keys.js';
import type { AccessContext } from './authoriser.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { AccessRequest } from './reports.js';
import type { ObjectPlace, S3Report } from '../../monitoring/api/server-report.js';
import type { Pool } from '../../pool/pool.js';
import { placeInBucket } from '../api/paths.js';

export function accessContext(pool: Pool, server: S3Report | null): AccessContext {
  return { store: pool.namespace.objects, server, clock: systemClock };
}

export async function handleAccessRequest(pool: Pool, server: S3Report | null, request: AccessRequest): Promise<unknown> {
  const context = accessContext(pool, server);
  if (request.verb === 'share-locate') return locate(pool, request);
  if (request.verb === 'policy-test') return (await import('./policy-test.js')).testPolicy(context, request);
  return (await import('./share.js')).share(context, bucketNamed(context.store, request.bucket), request);
}

async function locate(pool: Pool, { ino, name, file }: AccessRequest<'share-locate'>): Promise<ObjectPlace> {
  const place = await placeInBucket(pool, ino, name);
  if (place === undefined)
    throw new OperatingError('EINVAL', 'the file is not in a bucket', {
      hint: 'Move it into one, or publish its directory with "ostraka bucket create POOL BUCKET --path DIR --owner USER".',
    });
  const { bucket, key } = place;
  // The key of a file below `.s3-keys` may lead to another file, which must not be shared in its place.
  if (key !== undefined && (await findObject(pool.namespace.metadataStore, bucket.directory, key))?.row.ino === file)
    return { bucket: bucket.name, key: toText(key) };
  throw new OperatingError('EINVAL', 'no S3 key leads to this file', { hint: 'Give it a shorter path, or a name in UTF-8.' });
}

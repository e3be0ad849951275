/** The operations that share a file and test policies. Their code is loaded on demand, like that of the S3 server. */
import * as v from 'valibot';
import { integer, text } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import { findObject } from '../../engine/objects/key-lookup.js';
import { toText } from '../../engine/objects/keys.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { Pool } from '../../pool/pool.js';
import { type Parsed, operation, ofBucket, always } from '../api/operation.js';
import { findPlace, placeFields, placeInBucket, type ObjectPlace, objectPlaceSchema } from '../api/paths.js';
import type { AccessContext } from './authoriser.js';
import { shareFields, type ShareReport, shareReportSchema, policyTestFields, decisionReportSchema } from './reports.js';

export async function shareObject(context: AccessContext, request: Parsed<typeof shareFields>): Promise<ShareReport> {
  const { share } = await import('./share.js');
  return share(context, bucketNamed(context.store, request.bucket), request);
}

async function locate(pool: Pool, ino: number, name: string, file: number): Promise<ObjectPlace> {
  const place = await placeInBucket(pool, ino, name);
  if (place === undefined) {
    throw new OperatingError('EINVAL', 'the file is not in a bucket', {
      hint:
        'Move it into one, or publish its directory with ' +
        '"ostraka bucket create POOL BUCKET --path DIR --owner USER".',
    });
  }
  const { bucket, key } = place;
  // The key of a file below `.s3-keys` may lead to another file, which must not be shared in its place.
  if (key !== undefined) {
    const object = await findObject(pool.namespace.metadataStore, bucket.directory, key);
    if (object?.row.ino === file) return { bucket: bucket.name, key: toText(key) };
  }
  throw new OperatingError('EINVAL', 'no S3 key leads to this file', {
    hint: 'Give it a shorter path, or a name in UTF-8.',
  });
}

export const accessOperations = [
  operation({
    name: 'share',
    summary: 'Presign a URL from which an object can be downloaded',
    access: 'console',
    changes: false,
    discloses: true,
    request: shareFields,
    answer: shareReportSchema,
    route: ofBucket,
    audit: { fields: ['bucket', 'key', 'seconds', 'user', 'endpoint'], answer: ['access_key', 'user'], when: always },
    run: shareObject,
  }),
  operation({
    name: 'share-locate',
    summary: 'Find the bucket and key of a path, or of the inode `file`, which is called `name` in the directory `ino`',
    route: 'one',
    access: 'console',
    changes: false,
    request: { ...placeFields, name: v.optional(text), file: v.optional(integer(1)) },
    answer: objectPlaceSchema,
    async run({ pool }, request) {
      const { ino, name } = await findPlace(pool, request);
      return name
        ? locate(pool, name.parent, toText(name.name), ino)
        : locate(pool, ino, request.name ?? '', request.file ?? 0);
    },
  }),
  operation({
    name: 'policy-test',
    summary: 'Say whether an S3 request would be allowed, and by which statement',
    access: 'console',
    changes: false,
    request: policyTestFields,
    answer: decisionReportSchema,
    route: { bucket: ({ resource = '' }) => /^(?:s3:\/\/|arn:aws:s3:::)?([^/]*)/.exec(resource)?.[1] },
    async run(context, request) {
      const { testPolicy } = await import('./policy-test.js');
      return testPolicy(context, request);
    },
  }),
];

/** What each operation of the S3 API needs, by the name of its route. */
import { strict as assert } from 'node:assert';
import type { S3 } from '@aws-sdk/client-s3';
import { createPresignedPost } from '@aws-sdk/s3-presigned-post';
import { must } from '../../src/base/assert.js';
import { refuse } from '../../src/base/errors.js';
import { ROUTES } from '../../src/frontend/s3/operations/routes.js';
import { md5 } from '../engine/objects/fixture.js';
import { CONTENT, NEW_FILE, OLD_VERSION, simply, type Case, type Cases, type Need, type Place } from './rig.js';

interface Name {
  readonly Bucket: string;
  readonly Key: string;
}

const nameIn = ({ bucket }: Place, Key = 'file'): Name => ({ Bucket: bucket.name, Key });

const call = (
  needs: readonly Need[],
  send: (s3: S3, name: Name) => Promise<unknown>,
  versioned?: readonly Need[],
): Case => simply(needs, (place) => send(place.served.s3, nameIn(place)), versioned);

/**
 * The settings of buckets have a small limit of their own. Their owner needs them to free space and to shut clients
 * out.
 */
const setting = (send: (s3: S3, name: Name) => Promise<unknown>): Cases => ({ '': call([], send) });

const locking = (send: (s3: S3, name: Name) => Promise<unknown>): Cases => ({
  '': { ...call(['saved'], send), onlyVersioned: true },
});

/** A read must get the answer that it gets while there is room. */
function reading(name: string): Cases {
  const [line] = must(
    [...ROUTES].find(([, route]) => route.name === name),
    name,
  );
  const [method = '', target = '', resource] = line.split(/[ ?]/);
  const prepare = async ({ served, bucket }: Place): Promise<() => Promise<void>> => {
    const query = resource === undefined ? {} : { [resource]: resource === 'list-type' ? '2' : '' };
    const request = { method, path: target.replace('bucket', bucket.name).replace('key', 'file'), query };
    const expected = await served.raw(request);
    return async () => assert.equal(await served.raw(request), expected);
  };
  return { '': { needs: [], prepare } };
}

const READS =
  `ListBuckets HeadBucket GetBucketLocation GetBucketTagging GetBucketCors GetBucketVersioning GetObjectLockConfiguration
  GetBucketEncryption GetBucketLifecycleConfiguration GetBucketAcl GetBucketPolicy GetBucketPolicyStatus GetPublicAccessBlock
  GetBucketOwnershipControls ListObjects ListObjectsV2 ListObjectVersions ListMultipartUploads GetObject HeadObject GetObjectAttributes
  GetObjectAcl GetObjectTagging GetObjectRetention GetObjectLegalHold GetBucketAccelerateConfiguration GetBucketLogging
  GetBucketNotificationConfiguration GetBucketReplication GetBucketRequestPayment GetBucketWebsite`.split(/\s+/);

type UploadName = Name & { readonly UploadId: string | undefined };

const complete = (s3: S3, upload: UploadName): Promise<unknown> =>
  s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts: [{ PartNumber: 1, ETag: md5(CONTENT) }] } });

/** Returns a case for an upload that has one part. */
function withUpload(
  key: string,
  needs: readonly Need[],
  send: (s3: S3, upload: UploadName) => Promise<unknown>,
  first?: typeof send,
): Case {
  const prepare = async (place: Place): Promise<() => unknown> => {
    const { s3 } = place.served;
    const name = nameIn(place, key);
    const upload = { ...name, UploadId: (await s3.createMultipartUpload(name)).UploadId };
    await s3.uploadPart({ ...upload, PartNumber: 1, Body: CONTENT });
    await first?.(s3, upload);
    return () => send(s3, upload);
  };
  return { needs, prepare };
}

/** Returns a case that deletes the version whose id `find` returns. */
function deletingVersion(
  needs: readonly Need[],
  key: string,
  find: (s3: S3, name: Name) => Promise<{ VersionId?: string }>,
): Case {
  const prepare = async (place: Place): Promise<() => unknown> => {
    const { s3 } = place.served;
    const name = nameIn(place, key);
    const { VersionId } = await find(s3, name);
    return () => s3.deleteObject({ ...name, VersionId: must(VersionId, 'the bucket has versions') });
  };
  return { needs, onlyVersioned: true, prepare };
}

async function postForm(s3: S3, name: Name): Promise<void> {
  const { url, fields } = await createPresignedPost(s3, { ...name, Key: 'new' });
  const body = new FormData();
  for (const [field, value] of Object.entries(fields)) body.append(field, value);
  body.append('file', new Blob([new Uint8Array(CONTENT)]));
  const response = await fetch(url, { method: 'POST', body });
  const text = await response.text();
  if (!response.ok) {
    if (text.includes('QuotaExceeded')) refuse('EDQUOT', text);
    refuse(text.includes('InsufficientStorage') ? 'ENOSPC' : 'EIO', text);
  }
}

/** Returns a case that sends a bucket's changes to a new target, whose ARN `send` gets. */
function withDestination(kind: 'webhook' | 's3', send: (s3: S3, name: Name, arn: string) => Promise<unknown>): Cases {
  const prepare = async (place: Place): Promise<() => unknown> => {
    const { name } = place.bucket;
    const unused = { address: '', access: '', generation: '', buckets: [], dropped: 0, failed: 0, backlogMax: 100 };
    await place.namespace.outbox.delivery.define(name, () => ({ ...unused, name, kind }));
    return () => send(place.served.s3, nameIn(place), `arn:ostraka:sqs::${name}`);
  };
  return { '': { needs: [], prepare, ...(kind === 's3' && { onlyVersioned: true }) } };
}

/** The response to a listener never ends, so this calls the store as the route does. */
const listening: Cases = {
  '': simply([], async ({ namespace, bucket }) => (await namespace.outbox.listen(bucket, () => undefined))()),
};

const Tagging = { TagSet: [{ Key: 'c', Value: 'd' }] };
const sourceOf = ({ Bucket }: Name): { CopySource: string } => ({ CopySource: `${Bucket}/file` });

export const S3_CASES: Readonly<Record<string, Cases>> = {
  ...Object.fromEntries(READS.map((name) => [name, reading(name)])),
  CreateBucket: { '': call(['inodes', 'space'], (s3, { Bucket }) => s3.createBucket({ Bucket: `${Bucket}-new` })) },
  DeleteBucket: {
    'with an upload': {
      mayChange: 'the upload, which is aborted first',
      needs: ['saved'],
      prepare: async ({ served: { s3 }, bucket }) => {
        const name = { Bucket: `${bucket.name}-old`, Key: 'new' };
        await s3.createBucket(name);
        await s3.createMultipartUpload(name);
        return () => s3.deleteBucket(name);
      },
    },
  },
  PutBucketTagging: setting((s3, name) => s3.putBucketTagging({ ...name, Tagging })),
  DeleteBucketTagging: setting((s3, name) => s3.deleteBucketTagging(name)),
  PutBucketCors: setting((s3, name) =>
    s3.putBucketCors({
      ...name,
      CORSConfiguration: { CORSRules: [{ AllowedMethods: ['GET'], AllowedOrigins: ['*'] }] },
    }),
  ),
  DeleteBucketCors: setting((s3, name) => s3.deleteBucketCors(name)),
  PutBucketWebsite: setting((s3, name) =>
    s3.putBucketWebsite({ ...name, WebsiteConfiguration: { IndexDocument: { Suffix: 'a' } } }),
  ),
  DeleteBucketWebsite: setting((s3, name) => s3.deleteBucketWebsite(name)),
  PutBucketNotificationConfiguration: withDestination('webhook', (s3, name, QueueArn) =>
    s3.putBucketNotificationConfiguration({
      ...name,
      NotificationConfiguration: { QueueConfigurations: [{ QueueArn, Events: ['s3:ObjectCreated:*'] }] },
    }),
  ),
  PutBucketReplication: withDestination('s3', (s3, name, Bucket) =>
    s3.putBucketReplication({
      ...name,
      ReplicationConfiguration: { Role: '', Rules: [{ Status: 'Enabled', Destination: { Bucket } }] },
    }),
  ),
  DeleteBucketReplication: setting((s3, name) => s3.deleteBucketReplication(name)),
  ListenBucketNotification: listening,
  ListenNotification: listening,
  PutBucketVersioning: setting((s3, name) =>
    s3.putBucketVersioning({ ...name, VersioningConfiguration: { Status: 'Enabled' } }),
  ),
  PutObjectLockConfiguration: {
    '': {
      ...call([], (s3, name) =>
        s3.putObjectLockConfiguration({ ...name, ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled' } }),
      ),
      onlyVersioned: true,
    },
  },
  PutBucketEncryption: setting((s3, name) =>
    s3.putBucketEncryption({
      ...name,
      ServerSideEncryptionConfiguration: { Rules: [{ BlockedEncryptionTypes: { EncryptionType: ['SSE-C'] } }] },
    }),
  ),
  DeleteBucketEncryption: setting((s3, name) => s3.deleteBucketEncryption(name)),
  PutBucketLifecycleConfiguration: setting((s3, name) =>
    s3.putBucketLifecycleConfiguration({
      ...name,
      LifecycleConfiguration: { Rules: [{ Status: 'Enabled', Filter: {}, Expiration: { Days: 1 } }] },
    }),
  ),
  DeleteBucketLifecycle: setting((s3, name) => s3.deleteBucketLifecycle(name)),
  PutBucketAcl: setting((s3, name) => s3.putBucketAcl({ ...name, ACL: 'private' })),
  PutBucketPolicy: setting((s3, { Bucket }) => {
    const Statement = [
      { Effect: 'Deny', Principal: '*', Action: 's3:PutObject', Resource: `arn:aws:s3:::${Bucket}/*` },
    ];
    return s3.putBucketPolicy({ Bucket, Policy: JSON.stringify({ Version: '2012-10-17', Statement }) });
  }),
  DeleteBucketPolicy: setting((s3, name) => s3.deleteBucketPolicy(name)),
  PutPublicAccessBlock: setting((s3, name) =>
    s3.putPublicAccessBlock({ ...name, PublicAccessBlockConfiguration: { BlockPublicAcls: true } }),
  ),
  DeletePublicAccessBlock: setting((s3, name) => s3.deletePublicAccessBlock(name)),
  PutBucketOwnershipControls: setting((s3, name) =>
    s3.putBucketOwnershipControls({
      ...name,
      OwnershipControls: { Rules: [{ ObjectOwnership: 'BucketOwnerEnforced' }] },
    }),
  ),
  DeleteBucketOwnershipControls: setting((s3, name) => s3.deleteBucketOwnershipControls(name)),

  PutObject: {
    new: call(NEW_FILE, (s3, name) => s3.putObject({ ...name, Key: 'a/b/new', Body: CONTENT })),
    empty: call(['inodes', 'space'], (s3, name) => s3.putObject({ ...name, Key: 'new', Body: Buffer.alloc(0) })),
    folder: call(['inodes', 'space'], (s3, name) => s3.putObject({ ...name, Key: 'new/', Body: Buffer.alloc(0) })),
    larger: call(
      ['bytes', 'space'],
      (s3, name) => s3.putObject({ ...name, Body: Buffer.concat([CONTENT, CONTENT]) }),
      OLD_VERSION,
    ),
    'of the same size': call(['space'], (s3, name) => s3.putObject({ ...name, Body: CONTENT }), OLD_VERSION),
    'during a download': simply(
      ['space'],
      async (place) => {
        const reader = must(await place.namespace.objects.open(place.bucket, 'file'), 'it exists');
        await place.served.s3.putObject({ ...nameIn(place), Body: CONTENT }).finally(() => reader.close());
      },
      OLD_VERSION,
    ),
  },
  PostObject: { '': call(NEW_FILE, postForm) },
  CopyObject: {
    new: call(NEW_FILE, (s3, name) => s3.copyObject({ ...name, ...sourceOf(name), Key: 'new' })),
    'over an object': call(
      ['space'],
      (s3, name) => s3.copyObject({ ...name, ...sourceOf(name), Key: 'other' }),
      OLD_VERSION,
    ),
    'onto itself': call(
      ['space'],
      (s3, name) => s3.copyObject({ ...name, ...sourceOf(name), MetadataDirective: 'REPLACE' }),
      OLD_VERSION,
    ),
  },
  DeleteObject: {
    '': call(['saved'], (s3, name) => s3.deleteObject(name)),
    'of a folder with content': call(['saved'], (s3, name) => s3.deleteObject({ ...name, Key: 'folder/' })),
    'of a missing key': call([], (s3, name) => s3.deleteObject({ ...name, Key: 'missing' })),
    'of the current version': deletingVersion(['saved'], 'file', (s3, name) => s3.putObject({ ...name, Body: 'x' })),
    'of an older version': deletingVersion([], 'file', async (s3, name) => {
      const older = await s3.putObject({ ...name, Body: 'x' });
      await s3.putObject({ ...name, Body: 'y' });
      return older;
    }),
    'of a marker, which brings directories back': deletingVersion(['saved'], 'a/b/c', async (s3, name) => {
      await s3.putObject({ ...name, Body: CONTENT });
      return s3.deleteObject(name);
    }),
  },
  DeleteObjects: {
    '': call(['saved'], async (s3, name) => {
      const { Errors: [error] = [] } = await s3.deleteObjects({
        ...name,
        Delete: { Objects: [{ Key: 'folder/' }, { Key: 'file' }] },
      });
      if (error !== undefined) refuse(error.Code === 'InsufficientStorage' ? 'ENOSPC' : 'EIO', String(error.Code));
    }),
  },
  PutObjectAcl: {
    public: {
      ...call(['space'], (s3, name) => s3.putObjectAcl({ ...name, ACL: 'public-read' })),
      mayChange: "the bucket's note of ACLs",
    },
    private: call(['saved'], (s3, name) => s3.putObjectAcl({ ...name, ACL: 'private' })),
  },
  PutObjectTagging: { '': call(['space'], (s3, name) => s3.putObjectTagging({ ...name, Tagging })) },
  DeleteObjectTagging: { '': call(['saved'], (s3, name) => s3.deleteObjectTagging(name)) },
  PutObjectRetention: locking((s3, name) =>
    s3.putObjectRetention({
      ...name,
      Retention: { Mode: 'GOVERNANCE', RetainUntilDate: new Date(Date.now() + 3_600_000) },
    }),
  ),
  PutObjectLegalHold: locking((s3, name) => s3.putObjectLegalHold({ ...name, LegalHold: { Status: 'ON' } })),

  CreateMultipartUpload: { '': call(['space'], (s3, name) => s3.createMultipartUpload(name)) },
  UploadPart: {
    new: withUpload('file', ['bytes', 'space'], (s3, upload) =>
      s3.uploadPart({ ...upload, PartNumber: 2, Body: CONTENT }),
    ),
    again: withUpload('new', ['space'], (s3, upload) => s3.uploadPart({ ...upload, PartNumber: 1, Body: CONTENT })),
  },
  UploadPartCopy: {
    '': withUpload('new', ['bytes', 'space'], (s3, upload) =>
      s3.uploadPartCopy({ ...upload, ...sourceOf(upload), PartNumber: 2 }),
    ),
  },
  ListParts: { '': withUpload('new', [], (s3, upload) => s3.listParts(upload)) },
  CompleteMultipartUpload: {
    // The bytes count already.
    new: withUpload('a/b/new', ['inodes', 'space'], complete),
    'over an object': { ...withUpload('file', ['space'], complete), versioned: ['inodes'] },
    repeated: withUpload('new', [], complete, complete),
  },
  AbortMultipartUpload: { '': withUpload('new', [], (s3, upload) => s3.abortMultipartUpload(upload)) },
};

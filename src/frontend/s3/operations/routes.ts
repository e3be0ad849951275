/** The table that maps a request to its operation, and to the action that the sender needs permission for. */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { WrittenContent } from '../access/request.js';
import type { S3Response } from '../api/exchange.js';
import type { BucketCall, S3Call } from '../calls/call.js';
import { deleteBucketCors, getBucketCors, putBucketCors } from '../cors/configuration.js';
import { deleteBucketEncryption, getBucketEncryption, putBucketEncryption } from '../encryption/configuration.js';
import type { EncryptionUse } from '../encryption/headers.js';
import { listenToAll, listenToBucket } from '../events/listening.js';
import { getBucketNotification, putBucketNotification } from '../events/notification.js';
import { deleteBucketReplication, getBucketReplication, putBucketReplication } from '../events/replication.js';
import { deleteBucketLifecycle, getBucketLifecycle, putBucketLifecycle } from '../lifecycle/operations.js';
import { aclContent, getBucketAcl, getObjectAcl, putBucketAcl, putObjectAcl } from '../permissions/acls.js';
import {
  deleteSetting,
  getBucketPolicy,
  getBucketPolicyStatus,
  getOwnershipControls,
  getPublicAccessBlock,
  putBucketPolicy,
  putOwnershipControls,
  putPublicAccessBlock,
} from '../permissions/bucket-settings.js';
import type { PolicyAction } from '../policy/actions.js';
import { element } from '../protocol/xml.js';
import {
  getBucketVersioning,
  getObjectLockConfiguration,
  putBucketVersioning,
  putObjectLockConfiguration,
} from '../versions/configuration.js';
import {
  getObjectLegalHold,
  getObjectRetention,
  legalHoldContent,
  LOCK_HEADERS,
  putObjectLegalHold,
  putObjectRetention,
  retentionContent,
} from '../versions/object-locks.js';
import { deleteBucketWebsite, getBucketWebsite, putBucketWebsite } from '../website/operations.js';
import { constantConfiguration } from './absent-features.js';
import { createBucket, deleteBucket, getBucketLocation, headBucket, listBuckets, WITH_OBJECT_LOCK } from './buckets.js';
import { completeUpload } from './completion.js';
import { DELETE_CONDITIONS, WRITE_CONDITIONS } from './conditions.js';
import { COPY_SOURCE, copyObject, uploadPartCopy } from './copying.js';
import { deleteObject, deleteObjects } from './deleting.js';
import { listObjects, listObjectsV2, listObjectVersions, listUploads } from './listing.js';
import { CONTENT_HEADERS } from '../calls/metadata.js';
import { getObject, getObjectAttributes } from './reading.js';
import {
  deleteBucketTagging,
  deleteObjectTagging,
  getBucketTagging,
  getObjectTagging,
  putBucketTagging,
  putObjectTagging,
  taggingContent,
} from './tags.js';
import { abortUpload, createUpload, listParts, uploadContent, uploadPart } from './uploads.js';
import { putObject } from './writing.js';

type Operation<C extends S3Call> = (call: C) => Awaitable<S3Response>;

interface Details {
  /** The parameters besides the sub-resource. */
  readonly parameters?: readonly string[];
  /** The headers that change the meaning of a write, and that the operation evaluates. */
  readonly guards?: readonly string[];
  /** The action if the request names a version. */
  readonly versionAction?: PolicyAction;
  /** True if the operation opens the object with `withObject` before it does anything else. */
  readonly opens?: boolean;
  /** Set if the operation evaluates the headers of server-side encryption. */
  readonly encryption?: EncryptionUse;
  /** Reads what the request writes, if its headers do not describe that. */
  readonly content?: (call: BucketCall) => Promise<WrittenContent>;
}

/**
 * An S3 operation: its name, its function, and the action that its sender needs permission for. The router demands
 * `action` for the routes of the scopes `bucket` and `object`. The other operations demand it themselves: those of the
 * scope `service` have no bucket, and the one of the scope `keys` has its keys in its body.
 */
export type S3Route = Details & { readonly name: string; readonly action: PolicyAction } & (
    | { readonly scope: 'service'; readonly run: Operation<S3Call> }
    | { readonly scope: 'bucket' | 'object' | 'keys'; readonly run: Operation<BucketCall> }
  );

const inScope =
  (scope: 'bucket' | 'object' | 'keys') =>
  (name: string, action: PolicyAction, run: Operation<BucketCall>, details?: Details): S3Route => ({
    scope,
    name,
    action,
    run,
    ...details,
  });
const onBucket = inScope('bucket');
const onObject = inScope('object');
const onKeys = inScope('keys');

const versioned = (versionAction?: PolicyAction, ...more: string[]): Details => ({
  versionAction,
  parameters: ['versionId', ...more],
});
const listing = (...more: string[]): Details => ({ parameters: ['prefix', 'delimiter', 'encoding-type', ...more] });
const ofUpload = (guards: readonly string[], ...parameters: string[]): Details => ({
  guards,
  parameters,
  content: uploadContent,
});
const creating = (guards: readonly string[]): Details => ({ guards, encryption: 'creates' });
const continuing = (guards: readonly string[], ...parameters: string[]): Details => ({
  ...ofUpload(guards, ...parameters),
  encryption: 'continues',
});
const READING: Details = {
  ...versioned('s3:GetObjectVersion', 'partNumber', ...CONTENT_HEADERS.map((name) => `response-${name}`)),
  opens: true,
  encryption: 'reads',
};
const LISTENING: Details = { parameters: ['prefix', 'suffix', 'ping'] };
const WRITING = [...WRITE_CONDITIONS, ...LOCK_HEADERS];

/** The suffix of a route for the requests with the header `x-amz-copy-source`. */
export const AS_COPY = ' (copy)';

/** The S3 operations. Each key is a method, a target and possibly the parameter that names a sub-resource. */
// prettier-ignore
export const ROUTES: ReadonlyMap<string, S3Route> = new Map(Object.entries<S3Route>({
  'GET /': { scope: 'service', name: 'ListBuckets', action: 's3:ListAllMyBuckets', run: listBuckets,
    parameters: ['prefix', 'max-buckets', 'continuation-token', 'bucket-region'] },
  'PUT /bucket': { scope: 'service', name: 'CreateBucket', action: 's3:CreateBucket', run: createBucket, guards: [WITH_OBJECT_LOCK] },

  'HEAD /bucket': onBucket('HeadBucket', 's3:ListBucket', headBucket),
  'DELETE /bucket': onBucket('DeleteBucket', 's3:DeleteBucket', deleteBucket),
  'GET /bucket?location': onBucket('GetBucketLocation', 's3:GetBucketLocation', getBucketLocation),
  'GET /bucket?tagging': onBucket('GetBucketTagging', 's3:GetBucketTagging', getBucketTagging),
  'PUT /bucket?tagging': onBucket('PutBucketTagging', 's3:PutBucketTagging', putBucketTagging),
  'DELETE /bucket?tagging': onBucket('DeleteBucketTagging', 's3:PutBucketTagging', deleteBucketTagging),
  'GET /bucket?cors': onBucket('GetBucketCors', 's3:GetBucketCORS', getBucketCors),
  'PUT /bucket?cors': onBucket('PutBucketCors', 's3:PutBucketCORS', putBucketCors),
  'DELETE /bucket?cors': onBucket('DeleteBucketCors', 's3:PutBucketCORS', deleteBucketCors),
  'GET /bucket?website': onBucket('GetBucketWebsite', 's3:GetBucketWebsite', getBucketWebsite),
  'PUT /bucket?website': onBucket('PutBucketWebsite', 's3:PutBucketWebsite', putBucketWebsite),
  'DELETE /bucket?website': onBucket('DeleteBucketWebsite', 's3:DeleteBucketWebsite', deleteBucketWebsite),
  'GET /bucket?versioning': onBucket('GetBucketVersioning', 's3:GetBucketVersioning', getBucketVersioning),
  'PUT /bucket?versioning': onBucket('PutBucketVersioning', 's3:PutBucketVersioning', putBucketVersioning),
  'GET /bucket?object-lock': onBucket('GetObjectLockConfiguration', 's3:GetBucketObjectLockConfiguration', getObjectLockConfiguration),
  'PUT /bucket?object-lock': onBucket('PutObjectLockConfiguration', 's3:PutBucketObjectLockConfiguration', putObjectLockConfiguration),
  'GET /bucket?encryption': onBucket('GetBucketEncryption', 's3:GetEncryptionConfiguration', getBucketEncryption),
  'PUT /bucket?encryption': onBucket('PutBucketEncryption', 's3:PutEncryptionConfiguration', putBucketEncryption),
  'DELETE /bucket?encryption': onBucket('DeleteBucketEncryption', 's3:PutEncryptionConfiguration', deleteBucketEncryption),
  'GET /bucket?lifecycle': onBucket('GetBucketLifecycleConfiguration', 's3:GetLifecycleConfiguration', getBucketLifecycle),
  'PUT /bucket?lifecycle': onBucket('PutBucketLifecycleConfiguration', 's3:PutLifecycleConfiguration', putBucketLifecycle),
  'DELETE /bucket?lifecycle': onBucket('DeleteBucketLifecycle', 's3:PutLifecycleConfiguration', deleteBucketLifecycle),

  'GET /bucket?notification': onBucket('GetBucketNotificationConfiguration', 's3:GetBucketNotification', getBucketNotification),
  'PUT /bucket?notification': onBucket('PutBucketNotificationConfiguration', 's3:PutBucketNotification', putBucketNotification),
  'GET /bucket?replication': onBucket('GetBucketReplication', 's3:GetReplicationConfiguration', getBucketReplication),
  'PUT /bucket?replication': onBucket('PutBucketReplication', 's3:PutReplicationConfiguration', putBucketReplication),
  'DELETE /bucket?replication': onBucket('DeleteBucketReplication', 's3:PutReplicationConfiguration', deleteBucketReplication),
  'GET /?events': { scope: 'service', name: 'ListenNotification', action: 's3:ListenNotification', run: listenToAll, ...LISTENING },
  'GET /bucket?events': onBucket('ListenBucketNotification', 's3:ListenBucketNotification', listenToBucket, LISTENING),

  'GET /bucket?acl': onBucket('GetBucketAcl', 's3:GetBucketAcl', getBucketAcl),
  'PUT /bucket?acl': onBucket('PutBucketAcl', 's3:PutBucketAcl', putBucketAcl),
  'GET /bucket?policy': onBucket('GetBucketPolicy', 's3:GetBucketPolicy', getBucketPolicy),
  'PUT /bucket?policy': onBucket('PutBucketPolicy', 's3:PutBucketPolicy', putBucketPolicy),
  'DELETE /bucket?policy': onBucket('DeleteBucketPolicy', 's3:DeleteBucketPolicy', deleteSetting('policy')),
  'GET /bucket?policyStatus': onBucket('GetBucketPolicyStatus', 's3:GetBucketPolicyStatus', getBucketPolicyStatus),
  'GET /bucket?publicAccessBlock': onBucket('GetPublicAccessBlock', 's3:GetBucketPublicAccessBlock', getPublicAccessBlock),
  'PUT /bucket?publicAccessBlock': onBucket('PutPublicAccessBlock', 's3:PutBucketPublicAccessBlock', putPublicAccessBlock),
  'DELETE /bucket?publicAccessBlock': onBucket('DeletePublicAccessBlock', 's3:PutBucketPublicAccessBlock', deleteSetting('publicBlocks')),
  'GET /bucket?ownershipControls': onBucket('GetBucketOwnershipControls', 's3:GetBucketOwnershipControls', getOwnershipControls),
  'PUT /bucket?ownershipControls': onBucket('PutBucketOwnershipControls', 's3:PutBucketOwnershipControls', putOwnershipControls),
  'DELETE /bucket?ownershipControls':
    onBucket('DeleteBucketOwnershipControls', 's3:PutBucketOwnershipControls', deleteSetting('ownership')),

  'GET /bucket': onBucket('ListObjects', 's3:ListBucket', listObjects, listing('max-keys', 'marker')),
  'GET /bucket?list-type': onBucket('ListObjectsV2', 's3:ListBucket', listObjectsV2,
    listing('max-keys', 'continuation-token', 'start-after', 'fetch-owner', 'metadata')),
  'GET /bucket?versions': onBucket('ListObjectVersions', 's3:ListBucketVersions', listObjectVersions,
    listing('max-keys', 'key-marker', 'version-id-marker', 'metadata')),
  'GET /bucket?uploads': onBucket('ListMultipartUploads', 's3:ListBucketMultipartUploads', listUploads,
    listing('max-uploads', 'key-marker', 'upload-id-marker')),

  'GET /bucket/key': onObject('GetObject', 's3:GetObject', getObject, READING),
  'HEAD /bucket/key': onObject('HeadObject', 's3:GetObject', getObject, READING),
  'PUT /bucket/key': onObject('PutObject', 's3:PutObject', putObject, creating(WRITING)),
  [`PUT /bucket/key${AS_COPY}`]: onObject('CopyObject', 's3:PutObject', copyObject, creating([...WRITING, COPY_SOURCE])),
  'DELETE /bucket/key':
    onObject('DeleteObject', 's3:DeleteObject', deleteObject, { ...versioned('s3:DeleteObjectVersion'), guards: DELETE_CONDITIONS }),
  'POST /bucket?delete': onKeys('DeleteObjects', 's3:DeleteObject', deleteObjects),
  'GET /bucket/key?attributes': onObject('GetObjectAttributes', 's3:GetObjectAttributes', getObjectAttributes,
    { ...versioned('s3:GetObjectVersionAttributes'), encryption: 'reads' }),
  'GET /bucket/key?acl': onObject('GetObjectAcl', 's3:GetObjectAcl', getObjectAcl, versioned('s3:GetObjectVersionAcl')),
  'PUT /bucket/key?acl': onObject('PutObjectAcl', 's3:PutObjectAcl', putObjectAcl,
    { ...versioned('s3:PutObjectVersionAcl'), content: aclContent }),
  'GET /bucket/key?tagging': onObject('GetObjectTagging', 's3:GetObjectTagging', getObjectTagging, versioned('s3:GetObjectVersionTagging')),
  'PUT /bucket/key?tagging': onObject('PutObjectTagging', 's3:PutObjectTagging', putObjectTagging,
    { ...versioned('s3:PutObjectVersionTagging'), content: taggingContent }),
  'DELETE /bucket/key?tagging':
    onObject('DeleteObjectTagging', 's3:DeleteObjectTagging', deleteObjectTagging, versioned('s3:DeleteObjectVersionTagging')),
  'GET /bucket/key?retention': onObject('GetObjectRetention', 's3:GetObjectRetention', getObjectRetention, versioned()),
  'PUT /bucket/key?retention':
    onObject('PutObjectRetention', 's3:PutObjectRetention', putObjectRetention, { ...versioned(), content: retentionContent }),
  'GET /bucket/key?legal-hold': onObject('GetObjectLegalHold', 's3:GetObjectLegalHold', getObjectLegalHold, versioned()),
  'PUT /bucket/key?legal-hold':
    onObject('PutObjectLegalHold', 's3:PutObjectLegalHold', putObjectLegalHold, { ...versioned(), content: legalHoldContent }),

  'POST /bucket/key?uploads': onObject('CreateMultipartUpload', 's3:PutObject', createUpload, creating(LOCK_HEADERS)),
  'PUT /bucket/key?uploadId': onObject('UploadPart', 's3:PutObject', uploadPart, continuing(LOCK_HEADERS, 'partNumber')),
  [`PUT /bucket/key?uploadId${AS_COPY}`]:
    onObject('UploadPartCopy', 's3:PutObject', uploadPartCopy, continuing([...LOCK_HEADERS, COPY_SOURCE], 'partNumber')),
  'GET /bucket/key?uploadId':
    onObject('ListParts', 's3:ListMultipartUploadParts', listParts, ofUpload([], 'max-parts', 'part-number-marker')),
  'POST /bucket/key?uploadId': onObject('CompleteMultipartUpload', 's3:PutObject', completeUpload, continuing(WRITING)),
  'DELETE /bucket/key?uploadId':
    onObject('AbortMultipartUpload', 's3:AbortMultipartUpload', abortUpload, ofUpload(['x-amz-if-match-initiated-time'])),

  'GET /bucket?accelerate':
    onBucket('GetBucketAccelerateConfiguration', 's3:GetAccelerateConfiguration', constantConfiguration('AccelerateConfiguration')),
  'GET /bucket?logging': onBucket('GetBucketLogging', 's3:GetBucketLogging', constantConfiguration('BucketLoggingStatus')),
  'GET /bucket?requestPayment': onBucket('GetBucketRequestPayment', 's3:GetBucketRequestPayment',
    constantConfiguration('RequestPaymentConfiguration', element('Payer', 'BucketOwner'))),
}));

/**
 * The table that maps a request to its operation. A route names every parameter and condition that its operation understands. A request
 * with another one is refused, so that an unknown sub-resource never runs as a plain PUT, DELETE or listing.
 */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { S3Request, S3Response } from '../api/exchange.js';
import { reachBucket } from '../calls/access.js';
import { notImplemented, type BucketCall, type Call, type Context } from '../calls/call.js';
import { deleteBucketCors, getBucketCors, putBucketCors } from '../cors/configuration.js';
import { S3Error } from '../protocol/errors.js';
import { element, group } from '../protocol/xml.js';
import {
  getBucketVersioning,
  getObjectLockConfiguration,
  putBucketVersioning,
  putObjectLockConfiguration,
} from '../versions/configuration.js';
import {
  asksForLock,
  getObjectLegalHold,
  getObjectRetention,
  LOCK_HEADERS,
  putObjectLegalHold,
  putObjectRetention,
} from '../versions/object-locks.js';
import { fixed, getAcl, lacking, putAcl, refuseAbsentFeatures } from './absent-features.js';
import { createBucket, deleteBucket, getBucketLocation, headBucket, listBuckets, WITH_OBJECT_LOCK } from './buckets.js';
import { completeUpload } from './completion.js';
import { WRITE_CONDITIONS } from './conditions.js';
import { COPY_SOURCE, copyObject, uploadPartCopy } from './copying.js';
import { deleteObject, deleteObjects } from './deleting.js';
import { listObjects, listObjectsV2, listObjectVersions, listUploads } from './listing.js';
import { CONTENT_HEADERS } from './metadata.js';
import { getObject, getObjectAttributes } from './reading.js';
import {
  deleteBucketTagging,
  deleteObjectTagging,
  getBucketTagging,
  getObjectTagging,
  putBucketTagging,
  putObjectTagging,
} from './tags.js';
import { abortUpload, createUpload, listParts, uploadPart } from './uploads.js';
import { putObject } from './writing.js';

type Operation<C extends Call> = (call: C) => Awaitable<S3Response>;

interface Route {
  readonly run: Operation<Call>;
  /** The parameters besides the sub-resource. */
  readonly parameters?: readonly string[];
  /** Those of GUARDS that the operation evaluates. */
  readonly guards?: readonly string[];
}

/** The headers that change the meaning of a write, so that an operation must not overlook them. */
const DELETE_CONDITIONS = [...WRITE_CONDITIONS, 'x-amz-if-match-size', 'x-amz-if-match-last-modified-time'];
const GUARDS = [...DELETE_CONDITIONS, 'x-amz-if-match-initiated-time', COPY_SOURCE, WITH_OBJECT_LOCK, ...LOCK_HEADERS];

/** A header that only switches a lock off asks for nothing. */
function hasGuard(headers: S3Request['headers'], name: string): boolean {
  if (!headers.has(name)) return false;
  if (name === WITH_OBJECT_LOCK) return !/^(false)?$/i.test(headers.get(name) ?? '');
  return !LOCK_HEADERS.includes(name) || asksForLock(headers, name);
}

/** Returns a route on an existing bucket. It checks the user's access before the operation runs. */
function inBucket(run: Operation<BucketCall>, parameters?: readonly string[], guards?: readonly string[]): Route {
  const checked = ({ store, region, hashing, clock, request }: Call): Awaitable<S3Response> => {
    const bucket = reachBucket(store, request.user, request.bucket, request.headers.get('x-amz-expected-bucket-owner'));
    return run({ store, region, hashing, clock, request, bucket });
  };
  return { run: checked, parameters, guards };
}

function orCopy(plain: Operation<BucketCall>, copy: Operation<BucketCall>): Operation<BucketCall> {
  return (call) => (call.request.headers.has(COPY_SOURCE) ? copy : plain)(call);
}

const LISTING = ['prefix', 'delimiter', 'encoding-type'];
const VERSION = ['versionId'];
const READING = [...VERSION, 'partNumber', ...CONTENT_HEADERS.map((name) => `response-${name}`)];

/** Each key is a method, a target and possibly the parameter that names a sub-resource. */
const ROUTES = new Map<string, Route>(
  Object.entries({
    'GET /': { run: listBuckets, parameters: ['prefix', 'max-buckets', 'continuation-token', 'bucket-region'] },

    'PUT /bucket': { run: createBucket, guards: [WITH_OBJECT_LOCK] },
    'HEAD /bucket': inBucket(headBucket),
    'DELETE /bucket': inBucket(deleteBucket),
    'GET /bucket?location': inBucket(getBucketLocation),
    'GET /bucket?tagging': inBucket(getBucketTagging),
    'PUT /bucket?tagging': inBucket(putBucketTagging),
    'DELETE /bucket?tagging': inBucket(deleteBucketTagging),
    'GET /bucket?cors': inBucket(getBucketCors),
    'PUT /bucket?cors': inBucket(putBucketCors),
    'DELETE /bucket?cors': inBucket(deleteBucketCors),
    'GET /bucket?versioning': inBucket(getBucketVersioning),
    'PUT /bucket?versioning': inBucket(putBucketVersioning),
    'GET /bucket?object-lock': inBucket(getObjectLockConfiguration),
    'PUT /bucket?object-lock': inBucket(putObjectLockConfiguration),

    'GET /bucket': inBucket(listObjects, [...LISTING, 'max-keys', 'marker']),
    'GET /bucket?list-type': inBucket(listObjectsV2, [...LISTING, 'max-keys', 'continuation-token', 'start-after', 'fetch-owner']),
    'GET /bucket?versions': inBucket(listObjectVersions, [...LISTING, 'max-keys', 'key-marker', 'version-id-marker']),
    'GET /bucket?uploads': inBucket(listUploads, [...LISTING, 'max-uploads', 'key-marker', 'upload-id-marker']),

    'GET /bucket/key': inBucket(getObject, READING),
    'HEAD /bucket/key': inBucket(getObject, READING),
    'PUT /bucket/key': inBucket(orCopy(putObject, copyObject), [], [...WRITE_CONDITIONS, COPY_SOURCE, ...LOCK_HEADERS]),
    'DELETE /bucket/key': inBucket(deleteObject, VERSION, DELETE_CONDITIONS),
    'POST /bucket?delete': inBucket(deleteObjects),
    'GET /bucket/key?attributes': inBucket(getObjectAttributes, VERSION),
    'GET /bucket/key?tagging': inBucket(getObjectTagging, VERSION),
    'PUT /bucket/key?tagging': inBucket(putObjectTagging, VERSION),
    'DELETE /bucket/key?tagging': inBucket(deleteObjectTagging, VERSION),
    'GET /bucket/key?retention': inBucket(getObjectRetention, VERSION),
    'PUT /bucket/key?retention': inBucket(putObjectRetention, VERSION),
    'GET /bucket/key?legal-hold': inBucket(getObjectLegalHold, VERSION),
    'PUT /bucket/key?legal-hold': inBucket(putObjectLegalHold, VERSION),

    'POST /bucket/key?uploads': inBucket(createUpload, [], LOCK_HEADERS),
    'PUT /bucket/key?uploadId': inBucket(orCopy(uploadPart, uploadPartCopy), ['partNumber'], [COPY_SOURCE, ...LOCK_HEADERS]),
    'GET /bucket/key?uploadId': inBucket(listParts, ['max-parts', 'part-number-marker']),
    'POST /bucket/key?uploadId': inBucket(completeUpload, [], [...WRITE_CONDITIONS, ...LOCK_HEADERS]),
    'DELETE /bucket/key?uploadId': inBucket(abortUpload, [], ['x-amz-if-match-initiated-time']),

    'GET /bucket?acl': inBucket(getAcl),
    'PUT /bucket?acl': inBucket(putAcl),
    'GET /bucket/key?acl': inBucket(getAcl, VERSION),
    'PUT /bucket/key?acl': inBucket(putAcl, VERSION),
    'GET /bucket?accelerate': inBucket(fixed('AccelerateConfiguration')),
    'GET /bucket?encryption': inBucket(lacking('ServerSideEncryptionConfigurationNotFoundError')),
    'GET /bucket?lifecycle': inBucket(lacking('NoSuchLifecycleConfiguration')),
    'GET /bucket?logging': inBucket(fixed('BucketLoggingStatus')),
    'GET /bucket?notification': inBucket(fixed('NotificationConfiguration')),
    'GET /bucket?ownershipControls': inBucket(fixed('OwnershipControls', group('Rule', element('ObjectOwnership', 'BucketOwnerEnforced')))),
    'GET /bucket?policy': inBucket(lacking('NoSuchBucketPolicy')),
    'GET /bucket?policyStatus': inBucket(fixed('PolicyStatus', element('IsPublic', false))),
    'GET /bucket?publicAccessBlock': inBucket(lacking('NoSuchPublicAccessBlockConfiguration')),
    'GET /bucket?replication': inBucket(lacking('ReplicationConfigurationNotFoundError')),
    'GET /bucket?requestPayment': inBucket(fixed('RequestPaymentConfiguration', element('Payer', 'BucketOwner'))),
    'GET /bucket?website': inBucket(lacking('NoSuchWebsiteConfiguration')),
  }),
);

/** Amazon S3 leaves parameters that begin with `x-` to clients. A presigned URL may repeat the other two from its signed headers. */
const NOT_FOR_OPERATIONS = /^(x-|content-(type|md5)$)/i;

function routeOf({ method, bucket, key, query, headers }: S3Request): Route {
  const target = `${method} ${bucket === '' ? '/' : key === '' ? '/bucket' : '/bucket/key'}`;
  const names = [...query.keys()].filter((name) => !NOT_FOR_OPERATIONS.test(name));
  const resource = names.find((name) => ROUTES.has(`${target}?${name}`));
  const found = ROUTES.get(resource === undefined ? target : `${target}?${resource}`);
  const unknown = names.find((name) => name !== resource && found?.parameters?.includes(name) !== true);
  if (unknown !== undefined) throw notImplemented(`${method} with the parameter "${unknown}"`);
  if (found === undefined) throw new S3Error('MethodNotAllowed', undefined, { fields: { Method: method } });
  const isRead = method === 'GET' || method === 'HEAD';
  const guard = isRead ? undefined : GUARDS.find((name) => hasGuard(headers, name) && found.guards?.includes(name) !== true);
  if (guard !== undefined) throw notImplemented(`This operation with the header ${guard}`);
  return found;
}

/** Runs the operation that an authenticated request asks for. @throws OperatingError, which `asS3Error` translates */
export async function route({ store, region, hashing, clock }: Context, request: S3Request): Promise<S3Response> {
  const { run } = routeOf(request);
  refuseAbsentFeatures(request.headers);
  return run({ store, region, hashing, clock, request });
}

/**
 * Finds the route of a request, has it authorised, and runs its operation. A route names every parameter and condition that its operation
 * understands. A request with another one is refused, so that an unknown sub-resource never runs as a plain PUT, DELETE or listing.
 */
import type { S3Request, S3Response } from '../api/exchange.js';
import { demand, demandOnObject, demandOnOpening, findBucket } from '../calls/access.js';
import { notImplemented, type BucketCall, type Context } from '../calls/call.js';
import { checkEncryption, withEncryptionHeaders } from '../encryption/headers.js';
import { S3Error } from '../protocol/errors.js';
import { namedVersion } from '../versions/naming.js';
import { asksForLock, LOCK_HEADERS } from '../versions/object-locks.js';
import { refuseAbsentFeatures } from './absent-features.js';
import { WITH_OBJECT_LOCK } from './buckets.js';
import { DELETE_CONDITIONS, permitConditions } from './conditions.js';
import { COPY_SOURCE } from './copying.js';
import { AS_COPY, ROUTES, type Route } from './routes.js';

/** The headers that change the meaning of a write, so that an operation must not overlook them. */
const GUARDS = [...DELETE_CONDITIONS, 'x-amz-if-match-initiated-time', COPY_SOURCE, WITH_OBJECT_LOCK, ...LOCK_HEADERS];

/** A header that only switches a lock off asks for nothing. */
function hasGuard(headers: S3Request['headers'], name: string): boolean {
  if (!headers.has(name)) return false;
  if (name === WITH_OBJECT_LOCK) return !/^(false)?$/i.test(headers.get(name) ?? '');
  return !LOCK_HEADERS.includes(name) || asksForLock(headers, name);
}

/** Amazon S3 leaves parameters that begin with `x-` to clients. A presigned URL may repeat the other two from its signed headers. */
const NOT_FOR_OPERATIONS = /^(x-|content-(type|md5)$)/i;

function routeOf({ method, bucket, key, query, headers }: S3Request): Route {
  const target = `${method} ${bucket === '' ? '/' : key === '' ? '/bucket' : '/bucket/key'}`;
  const names = [...query.keys()].filter((name) => !NOT_FOR_OPERATIONS.test(name));
  const resource = names.find((name) => !name.endsWith(AS_COPY) && ROUTES.has(`${target}?${name}`));
  const plain = resource === undefined ? target : `${target}?${resource}`;
  const found = (headers.has(COPY_SOURCE) ? ROUTES.get(plain + AS_COPY) : undefined) ?? ROUTES.get(plain);
  const unknown = names.find((name) => name !== resource && found?.parameters?.includes(name) !== true);
  if (unknown !== undefined) throw notImplemented(`${method} with the parameter "${unknown}"`);
  if (found === undefined) throw new S3Error('MethodNotAllowed', undefined, { fields: { Method: method } });
  const isRead = method === 'GET' || method === 'HEAD';
  const guard = isRead ? undefined : GUARDS.find((name) => hasGuard(headers, name) && found.guards?.includes(name) !== true);
  if (guard !== undefined) throw notImplemented(`This operation with the header ${guard}`);
  return found;
}

/** Runs the operation that an authenticated request asks for. @throws OperatingError, which `asS3Error` translates */
export async function route(context: Context, request: S3Request): Promise<S3Response> {
  const { store, region, hashing, clock, random, encrypted, authoriser, others } = context;
  const found = routeOf(request);
  const { action, content } = found;
  request.notes.operation ??= found.name;
  const outer = { store, region, hashing, clock, random, encrypted, authoriser, others, request };
  if (found.scope === 'service') {
    refuseAbsentFeatures(request.headers);
    return found.run(outer);
  }
  const bucket = findBucket(outer, request.bucket, request.headers.get('x-amz-expected-bucket-owner'));
  const call: BucketCall = { store, region, hashing, clock, random, encrypted, authoriser, others, request, bucket, recheck: undefined };
  if (found.scope === 'bucket') demand(call, { action, bucket });
  if (found.scope === 'object') {
    const name = { bucket, key: request.key, version: namedVersion(request.query.get('versionId')) };
    const needed = name.version === undefined ? action : (found.versionAction ?? action);
    // With a version, the operation could fail before it opens the object, and so reveal that the bucket has no versioning.
    if (found.opens === true && name.version === undefined) call.recheck = await demandOnOpening(call, needed, name);
    else call.recheck = await demandOnObject(call, needed, name, content && (() => content(call)));
    if (found.guards?.includes('if-match') === true) await permitConditions(call, name, request.headers);
  }
  refuseAbsentFeatures(request.headers);
  if (found.encryption === undefined) return found.run(call);
  checkEncryption(call, found.encryption);
  return withEncryptionHeaders(call, await found.run(call));
}

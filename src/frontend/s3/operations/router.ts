/**
 * Finds the route of a request, has it authorised, and runs its operation. A route names every parameter and condition
 * that its operation understands. A request with another sub-resource or condition is refused, and any other parameter
 * is ignored.
 */
import { MirrorError } from '../../../engine/namespace/api/mirror-error.js';
import type { S3Request, S3Response } from '../api/exchange.js';
import { demand, demandOnObject, demandOnOpening, findBucket } from '../calls/access.js';
import { notImplemented, type BucketCall, type S3Context } from '../calls/call.js';
import { withRequester } from '../calls/requester.js';
import { checkEncryption, withEncryptionHeaders } from '../encryption/headers.js';
import { S3Error } from '../protocol/errors.js';
import { isSubResource } from '../protocol/parameters.js';
import { repeatedParameter } from '../protocol/request-uri.js';
import { isSourceId, namedVersion, ownId, VERSION_ID } from '../versions/naming.js';
import { asksForLock, LOCK_HEADERS } from '../versions/object-locks.js';
import { refuseAbsentFeatures } from './absent-features.js';
import { WITH_OBJECT_LOCK } from './buckets.js';
import { DELETE_CONDITIONS, permitConditions } from './conditions.js';
import { COPY_SOURCE } from './copying.js';
import { AS_COPY, ROUTES, type S3Route } from './routes.js';
import { isSnowball, putSnowball } from './snowball.js';

/** The headers that change the meaning of a write, so that an operation must not overlook them. */
const GUARDS = [...DELETE_CONDITIONS, 'x-amz-if-match-initiated-time', COPY_SOURCE, WITH_OBJECT_LOCK, ...LOCK_HEADERS];

/** A header that only switches a lock off asks for nothing. */
function hasGuard(headers: S3Request['headers'], name: string): boolean {
  if (!headers.has(name)) return false;
  if (name === WITH_OBJECT_LOCK) return !/^(false)?$/i.test(headers.get(name) ?? '');
  return !LOCK_HEADERS.includes(name) || asksForLock(headers, name);
}

function pathPattern(bucket: string, key: string): string {
  if (bucket === '') return '/';
  return key === '' ? '/bucket' : '/bucket/key';
}

/**
 * Returns the route, and the request without the parameters that it ignores. Those must not satisfy the condition of a
 * policy.
 */
function routeOf(request: S3Request): [S3Route, S3Request] {
  const { method, bucket, key, query, repeats = [], headers } = request;
  const target = `${method} ${pathPattern(bucket, key)}`;
  const isRead = method === 'GET' || method === 'HEAD';
  const resources = [...query.keys()].filter((name) => isSubResource(name, isRead && key !== ''));
  const resource = resources.find((name) => ROUTES.has(`${target}?${name}`));
  const plain = resource === undefined ? target : `${target}?${resource}`;
  const found = (headers.has(COPY_SOURCE) ? ROUTES.get(plain + AS_COPY) : undefined) ?? ROUTES.get(plain);
  const isUsed = (name: string): boolean => name === resource || found?.parameters?.includes(name) === true;
  const lacking = resources.find((name) => !isUsed(name));
  if (lacking !== undefined) throw notImplemented(`${method} with the parameter "${lacking}"`);
  if (found === undefined) throw new S3Error('MethodNotAllowed', undefined, { fields: { Method: method } });
  for (const [name] of repeats) {
    if (isUsed(name) && name !== 'events') throw repeatedParameter(name);
  }
  const guard = isRead
    ? undefined
    : GUARDS.find((name) => hasGuard(headers, name) && found.guards?.includes(name) !== true);
  if (guard !== undefined) throw notImplemented(`This operation with the header ${guard}`);
  const used = [...query].filter(([name]) => isUsed(name));
  return [found, used.length === query.size ? request : { ...request, query: new Map(used) }];
}

/** An upload may be aborted in a mirror too. A deletion of several keys is authorised and refused for each. */
function changesData({ scope, action }: S3Route, { method }: S3Request): boolean {
  return method !== 'GET' && method !== 'HEAD' && scope !== 'keys' && action !== 's3:AbortMultipartUpload';
}

/** Runs the operation that an authenticated request asks for. @throws OperatingError, which `asS3Error` translates */
export async function route(context: S3Context, received: S3Request): Promise<S3Response> {
  const { store, region, hashing, clock, random, encrypted, authoriser, others } = context;
  const [found, request] = routeOf(received);
  const { action, content } = found;
  request.notes.operation ??= found.name;
  const outer = { store, region, hashing, clock, random, encrypted, authoriser, others, request };
  if (found.scope === 'service') {
    refuseAbsentFeatures(request.headers);
    return found.run(outer);
  }
  const named = findBucket(outer, request.bucket, request.headers.get('x-amz-expected-bucket-owner'));
  const bucket = withRequester(outer, action, named, request.key);
  const call: BucketCall = {
    store,
    region,
    hashing,
    clock,
    random,
    encrypted,
    authoriser,
    others,
    request,
    bucket,
    recheck: undefined,
  };
  if (isSnowball(request)) return putSnowball({ ...call, audit: context.audit }, (each) => route(context, each));
  if (found.scope === 'bucket') demand(call, { action, bucket });
  if (found.scope === 'object') {
    const id = request.query.get('versionId');
    if (isSourceId(bucket, id)) {
      const query = new Map(request.query).set('versionId', (await ownId(store, bucket, request.key, id)) ?? '');
      const response = await route(context, { ...request, query });
      // A client may compare the id in the response with the one that it has sent.
      const isShown = response.headers?.[VERSION_ID] !== undefined && /^[\x21-\x7e]+$/.test(id ?? '');
      return isShown ? { ...response, headers: { ...response.headers, [VERSION_ID]: id } } : response;
    }
    const name = { bucket, key: request.key, version: namedVersion(request.query.get('versionId')) };
    const needed = name.version === undefined ? action : (found.versionAction ?? action);
    // With a version, the operation could fail before it opens the object, and so reveal that the bucket has no
    // versioning.
    if (found.opens === true && name.version === undefined) call.recheck = await demandOnOpening(call, needed, name);
    else call.recheck = await demandOnObject(call, needed, name, content && (() => content(call)));
    if (found.guards?.includes('if-match') === true) await permitConditions(call, name, request.headers);
  }
  if (changesData(found, request) && (await store.isInMirror(bucket, request.key))) throw new MirrorError();
  refuseAbsentFeatures(request.headers);
  if (found.encryption === undefined) return found.run(call);
  checkEncryption(call, found.encryption);
  return withEncryptionHeaders(call, await found.run(call));
}

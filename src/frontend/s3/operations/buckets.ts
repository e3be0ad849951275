/** Creates, describes, lists and deletes buckets. */
import { formatStoreSpace, SPACE_HEADER } from '../../../base/data/store-space.js';
import { AUTHORISING_MS_AT_A_TIME } from '../access/limits.js';
import { ObjectError, type Bucket } from '../../../engine/namespace/api/object-store.js';
import { ACCESS_SETTINGS } from '../../../engine/namespace/api/access-settings.js';
import type { S3Response } from '../api/exchange.js';
import { summariseBucket, type BucketSummary } from '../api/partition.js';
import { accessDenied, decideCall, demand } from '../calls/access.js';
import {
  readChoiceParameter,
  readIntegerParameter,
  invalidArgument,
  notImplemented,
  optionalDocument,
  type BucketCall,
  type S3Call,
} from '../calls/call.js';
import { userXml, xmlTime } from '../calls/formats.js';
import { PAGE_BUCKETS_MAX } from '../calls/limits.js';
import { accessSettingsOfNewBucket } from '../permissions/bucket-settings.js';
import { bucketOfToken, tokenAfter } from '../protocol/continuation.js';
import { S3Error } from '../protocol/errors.js';
import { BUCKET_TAGS_MAX } from '../protocol/limits.js';
import { TAGS, tagsOfXml } from '../protocol/tags.js';
import { element, group, xmlDocument } from '../protocol/xml.js';
import { deleteAllVersions, isForced } from './forced-deletion.js';

/** Amazon S3 treats its first region differently, and clients expect that. */
const FIRST_REGION = 'us-east-1';

async function allBuckets({ store, others }: S3Call): Promise<BucketSummary[]> {
  const own = store.buckets.all().map(summariseBucket);
  if (others === undefined) return own;
  return [...(await others.buckets()), ...own].sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Returns what policies see of a bucket that is new, or whose settings are not at hand. */
export function bareBucket(name: string, owner: string): Bucket {
  return { name, owner, directory: 0, createdSeconds: 0, madeDirectory: true, files: undefined, settings: new Map() };
}

/** Returns the buckets of `owner`, and those in which the caller's own policies allow one of the actions. */
async function usableBuckets(
  call: S3Call,
  actions: readonly ('s3:ListBucket' | 's3:GetBucketLocation')[],
  owner: string | undefined,
): Promise<BucketSummary[]> {
  const { clock, request } = call;
  const asking = { ...call, request: { ...request, query: new Map([['delimiter', '/']]) } };
  const usable = [];
  let startMs = clock.monotonicMs();
  for (const summary of await allBuckets(call)) {
    const bucket = bareBucket(summary.name, summary.owner);
    const isUsable =
      summary.owner === owner || actions.some((action) => decideCall(asking, { action, bucket }).allowed);
    if (isUsable) usable.push(summary);
    if (clock.monotonicMs() - startMs < AUTHORISING_MS_AT_A_TIME) continue;
    await clock.yield();
    startMs = clock.monotonicMs();
  }
  return usable;
}

async function shownBuckets(call: S3Call): Promise<BucketSummary[]> {
  const { identity } = call.request;
  const wanted = { action: 's3:ListAllMyBuckets' } as const;
  const { allowed, by } = decideCall(call, wanted);
  if (allowed && by !== 'default') return allBuckets(call);
  if (call.authoriser.cameFromMinio(call.request)) {
    // MinIO also shows the buckets that the user can locate.
    const usable = await usableBuckets(call, ['s3:ListBucket', 's3:GetBucketLocation'], undefined);
    if (usable.length === 0) throw accessDenied(call, 'no policy allows s3:ListAllMyBuckets, or the use of any bucket');
    return usable;
  }
  demand(call, wanted);
  const owner = identity?.session?.role === undefined ? identity?.user.name : undefined;
  return usableBuckets(call, ['s3:ListBucket'], owner);
}

export async function listBuckets(call: S3Call): Promise<S3Response> {
  const { region, request } = call;
  const { query, identity } = request;
  const shown = await shownBuckets(call);
  const user = identity?.user.name ?? '';
  const limit = readIntegerParameter(query, 'max-buckets', 1, PAGE_BUCKETS_MAX) ?? PAGE_BUCKETS_MAX;
  const prefix = query.get('prefix');
  const token = query.get('continuation-token') ?? '';
  const after = bucketOfToken(token);
  if (after === undefined) throw invalidArgument('continuation-token', token, 'is not from this server');
  const inRegion = (query.get('bucket-region') ?? region) === region ? shown : [];
  const found = inRegion.filter((bucket) => bucket.name > after && bucket.name.startsWith(prefix ?? ''));
  const page = found.slice(0, limit);
  const entries = page.map(({ name, createdSeconds: seconds }) =>
    group(
      'Bucket',
      element('Name', name),
      element('CreationDate', xmlTime({ seconds })),
      element('BucketRegion', region),
    ),
  );
  const last = found.length > limit ? page.at(-1) : undefined;
  const next = element('ContinuationToken', last && tokenAfter(last.name));
  const buckets = group('Buckets', entries.join(''));
  return {
    xml: xmlDocument('ListAllMyBucketsResult', userXml('Owner', user), buckets, next, element('Prefix', prefix)),
  };
}

/** Returns the settings of a new bucket. */
async function readConfiguration(call: S3Call): Promise<Map<string, string>> {
  const configuration = await optionalDocument(call, 'CreateBucketConfiguration');
  if (configuration?.optional('Location') ?? configuration?.optional('Bucket')) {
    throw notImplemented('A directory bucket');
  }
  const location = configuration?.only('LocationConstraint', 'Tags').optional('LocationConstraint')?.text.trim() ?? '';
  if (location !== '' && location !== call.region && call.request.compat === undefined) {
    throw new S3Error(
      'IllegalLocationConstraintException',
      `The region of this server is ${call.region}, not ${location}.`,
    );
  }
  const list = configuration?.optional('Tags');
  const tags = list && tagsOfXml(list, BUCKET_TAGS_MAX);
  return new Map(tags === undefined ? [] : [[TAGS, tags]]);
}

export const WITH_OBJECT_LOCK = 'x-amz-bucket-object-lock-enabled';

/**
 * Returns true if the sender's own policies let it use the bucket, which makes it like a user of the owner's account on
 * AWS. The bucket's policy and ACL do not count, or a user could take a name and attract the uploads of another who
 * tries to create it.
 */
function actsForOwner(call: S3Call, bucket: Bucket): boolean {
  return (['s3:ListBucket', 's3:PutObject'] as const).some((action) => {
    const { allowed, by } = decideCall(call, { action, bucket, key: '*' });
    return allowed && by === 'identity policy';
  });
}

export async function createBucket(call: S3Call): Promise<S3Response> {
  const { bucket: name, identity, headers } = call.request;
  if (identity === undefined) throw accessDenied(call, 'a new bucket needs a user as its owner');
  const { user } = identity;
  const bucket = bareBucket(name, user.name);
  const taken = call.store.buckets.get(name);
  const isRepeated = taken?.owner === user.name && decideCall(call, { action: 's3:CreateBucket', bucket }).allowed;
  // rclone creates the bucket before an upload, and continues after this error.
  if (taken !== undefined && !isRepeated && actsForOwner(call, taken)) throw new S3Error('BucketAlreadyOwnedByYou');
  demand(call, { action: 's3:CreateBucket', bucket });
  const locks =
    headers.get(WITH_OBJECT_LOCK) !== '' &&
    readChoiceParameter(headers, WITH_OBJECT_LOCK, ['true', 'false']) === 'true';
  const versioning = locks ? ({ state: 'enabled', objectLock: true } as const) : undefined;
  if (locks) {
    demand(call, { action: 's3:PutBucketVersioning', bucket });
    demand(call, { action: 's3:PutBucketObjectLockConfiguration', bucket });
  }
  const settings = new Map([...accessSettingsOfNewBucket({ ...call, bucket }), ...(await readConfiguration(call))]);
  if (settings.has(TAGS)) demand(call, { action: 's3:PutBucketTagging', bucket });
  try {
    await call.store.buckets.create({ name, owner: user.name, creator: user, settings, versioning });
  } catch (error) {
    const exists = error instanceof ObjectError && error.reason === 'BucketExists';
    const existing = call.store.buckets.get(name);
    if (!exists || existing?.owner !== user.name) throw error;
    // A success would claim that the ACL, the tags or Object Lock were set.
    if (existing.settings.has(ACCESS_SETTINGS.acl) || settings.has(ACCESS_SETTINGS.acl)) throw error;
    if (call.region !== FIRST_REGION || settings.size > 0 || locks) throw new S3Error('BucketAlreadyOwnedByYou');
  }
  return { headers: { location: `/${name}` } };
}

export async function deleteBucket(call: BucketCall): Promise<S3Response> {
  const { store, bucket } = call;
  if (isForced(call)) {
    demand(call, { action: 's3:ForceDeleteBucket', bucket });
    await deleteAllVersions(call);
  }
  await store.buckets.delete(bucket);
  return { status: 204 };
}

export async function headBucket(call: BucketCall): Promise<S3Response> {
  const { region, request, store, bucket } = call;
  const headers = { 'x-amz-bucket-region': region };
  if (!request.headers.has(SPACE_HEADER)) return { headers };
  // The size of the pool is not for everybody who may list a bucket.
  demand(call, { action: 's3:GetBucketPolicy', bucket });
  return { headers: { ...headers, [SPACE_HEADER]: formatStoreSpace(await store.space()) } };
}

export function getBucketLocation({ region }: BucketCall): S3Response {
  // A region's name needs no escaping.
  return { xml: xmlDocument('LocationConstraint', region === FIRST_REGION ? '' : region) };
}

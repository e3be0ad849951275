/** Creates, describes, lists and deletes buckets. */
import { ObjectError, type Bucket } from '../../../namespace/api/object-store.js';
import { ACCESS_SETTINGS } from '../../../namespace/api/access-settings.js';
import type { S3Response } from '../api/exchange.js';
import type { BucketSummary } from '../api/partition.js';
import { accessDenied, decide, demand } from '../calls/access.js';
import { choiceOf, integerOf, invalidArgument, notImplemented, optionalDocument, type BucketCall, type Call } from '../calls/call.js';
import { userXml, xmlTime } from '../calls/formats.js';
import { PAGE_BUCKETS_MAX } from '../calls/limits.js';
import { accessSettingsOfNewBucket } from '../permissions/bucket-settings.js';
import { bucketOfToken, tokenAfter } from '../protocol/continuation.js';
import { S3Error } from '../protocol/errors.js';
import { BUCKET_TAGS_MAX } from '../protocol/limits.js';
import { TAGS, tagsOfXml } from '../protocol/tags.js';
import { element, group, xmlDocument } from '../protocol/xml.js';

/** Amazon S3 treats its first region differently, and clients expect that. */
const FIRST_REGION = 'us-east-1';

async function allBuckets({ store, others }: Call): Promise<BucketSummary[]> {
  if (others === undefined) return store.buckets.all();
  return [...(await others.buckets()), ...store.buckets.all()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

export async function listBuckets(call: Call): Promise<S3Response> {
  const { region, request } = call;
  const { query, identity } = request;
  const showsAll = demand(call, { action: 's3:ListAllMyBuckets' }).by !== 'default';
  const user = identity?.user.name ?? '';
  const isShown = (owner: string): boolean => showsAll || (owner === user && identity?.session?.role === undefined);
  const limit = integerOf(query, 'max-buckets', 1, PAGE_BUCKETS_MAX) ?? PAGE_BUCKETS_MAX;
  const [prefix, token = ''] = [query.get('prefix'), query.get('continuation-token')];
  const after = bucketOfToken(token);
  if (after === undefined) throw invalidArgument('continuation-token', token, 'is not from this server');
  const inRegion = (query.get('bucket-region') ?? region) === region ? await allBuckets(call) : [];
  const found = inRegion.filter((bucket) => isShown(bucket.owner) && bucket.name > after && bucket.name.startsWith(prefix ?? ''));
  const page = found.slice(0, limit);
  const entries = page.map(({ name, createdSeconds: seconds }) =>
    group('Bucket', element('Name', name), element('CreationDate', xmlTime({ seconds })), element('BucketRegion', region)),
  );
  const last = found.length > limit ? page.at(-1) : undefined;
  const next = element('ContinuationToken', last && tokenAfter(last.name));
  const buckets = group('Buckets', entries.join(''));
  return { xml: xmlDocument('ListAllMyBucketsResult', userXml('Owner', user), buckets, next, element('Prefix', prefix)) };
}

/** Returns the settings of a new bucket. */
async function readConfiguration(call: Call): Promise<Map<string, string>> {
  const configuration = await optionalDocument(call, 'CreateBucketConfiguration');
  if (configuration?.optional('Location') ?? configuration?.optional('Bucket')) throw notImplemented('A directory bucket');
  const location = configuration?.only('LocationConstraint', 'Tags').optional('LocationConstraint')?.text.trim() ?? '';
  if (location !== '' && location !== call.region)
    throw new S3Error('IllegalLocationConstraintException', `The region of this server is ${call.region}, not ${location}.`);
  const list = configuration?.optional('Tags');
  const tags = list && tagsOfXml(list, BUCKET_TAGS_MAX);
  return new Map(tags === undefined ? [] : [[TAGS, tags]]);
}

export const WITH_OBJECT_LOCK = 'x-amz-bucket-object-lock-enabled';

/**
 * Returns true if the sender's own policies let it use the bucket, which makes it like a user of the owner's account on AWS. The bucket's
 * policy and ACL do not count, or a user could take a name and attract the uploads of another who tries to create it.
 */
function actsForOwner(call: Call, bucket: Bucket): boolean {
  return (['s3:ListBucket', 's3:PutObject'] as const).some((action) => {
    const { allowed, by } = decide(call, { action, bucket, key: '*' });
    return allowed && by === 'identity policy';
  });
}

export async function createBucket(call: Call): Promise<S3Response> {
  const { bucket: name, identity, headers } = call.request;
  if (identity === undefined) throw accessDenied(call, 'a new bucket needs a user as its owner');
  const { user } = identity;
  const bucket = {
    name,
    owner: user.name,
    directory: 0,
    createdSeconds: 0,
    madeDirectory: true,
    files: undefined,
    settings: new Map<string, string>(),
  };
  const taken = call.store.buckets.get(name);
  const isRepeated = taken?.owner === user.name && decide(call, { action: 's3:CreateBucket', bucket }).allowed;
  // rclone creates the bucket before an upload, and continues after this error.
  if (taken !== undefined && !isRepeated && actsForOwner(call, taken)) throw new S3Error('BucketAlreadyOwnedByYou');
  demand(call, { action: 's3:CreateBucket', bucket });
  const locks = headers.get(WITH_OBJECT_LOCK) !== '' && choiceOf(headers, WITH_OBJECT_LOCK, ['true', 'false']) === 'true';
  const versioning = locks ? ({ state: 'enabled', objectLock: true } as const) : undefined;
  for (const action of locks ? (['s3:PutBucketVersioning', 's3:PutBucketObjectLockConfiguration'] as const) : [])
    demand(call, { action, bucket });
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

export async function deleteBucket({ store, bucket }: BucketCall): Promise<S3Response> {
  await store.buckets.delete(bucket);
  return { status: 204 };
}

export function headBucket({ region }: BucketCall): S3Response {
  return { headers: { 'x-amz-bucket-region': region } };
}

export function getBucketLocation({ region }: BucketCall): S3Response {
  // A region's name needs no escaping.
  return { xml: xmlDocument('LocationConstraint', region === FIRST_REGION ? '' : region) };
}

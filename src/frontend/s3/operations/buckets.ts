/** Creates, describes, lists and deletes buckets. */
import { ObjectError } from '../../../namespace/api/object-store.js';
import type { S3Response } from '../api/exchange.js';
import { mayReach } from '../calls/access.js';
import { choiceOf, integerOf, notImplemented, optionalDocument, type BucketCall, type Call } from '../calls/call.js';
import { userXml, xmlTime } from '../calls/formats.js';
import { BUCKET_TAGS_MAX, PAGE_BUCKETS_MAX } from '../calls/limits.js';
import { S3Error } from '../protocol/errors.js';
import { element, group, xmlDocument } from '../protocol/xml.js';
import { TAGS, tagsOfXml } from './tags.js';

/** Amazon S3 treats its first region differently, and clients expect that. */
const FIRST_REGION = 'us-east-1';

export function listBuckets({ store, region, request: { query, user } }: Call): S3Response {
  const limit = integerOf(query, 'max-buckets', 1, PAGE_BUCKETS_MAX) ?? PAGE_BUCKETS_MAX;
  const [prefix, after = ''] = [query.get('prefix'), query.get('continuation-token')];
  const inRegion = (query.get('bucket-region') ?? region) === region ? store.buckets.all() : [];
  const found = inRegion.filter((bucket) => mayReach(user, bucket) && bucket.name > after && bucket.name.startsWith(prefix ?? ''));
  const page = found.slice(0, limit);
  const entries = page.map(({ name, createdSeconds: seconds }) =>
    group('Bucket', element('Name', name), element('CreationDate', xmlTime({ seconds })), element('BucketRegion', region)),
  );
  const next = element('ContinuationToken', found.length > limit ? page.at(-1)?.name : undefined);
  const buckets = group('Buckets', entries.join(''));
  return { xml: xmlDocument('ListAllMyBucketsResult', userXml('Owner', user.name), buckets, next, element('Prefix', prefix)) };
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

export async function createBucket(call: Call): Promise<S3Response> {
  const { bucket: name, user, headers } = call.request;
  const locks = headers.get(WITH_OBJECT_LOCK) !== '' && choiceOf(headers, WITH_OBJECT_LOCK, ['true', 'false']) === 'true';
  const versioning = locks ? ({ state: 'enabled', objectLock: true } as const) : undefined;
  const settings = await readConfiguration(call);
  try {
    await call.store.buckets.create({ name, owner: user.name, creator: user, settings, versioning });
  } catch (error) {
    const exists = error instanceof ObjectError && error.reason === 'BucketExists';
    if (!exists || call.store.buckets.get(name)?.owner !== user.name) throw error;
    // A success would claim that the tags or Object Lock were set.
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

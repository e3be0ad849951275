/** Reads and sets the tags of objects and buckets. */
import type { WrittenContent } from '../access/request.js';
import type { S3Response } from '../api/exchange.js';
import { metadataCheck, requiredDocument, type BucketCall } from '../calls/call.js';
import { describeEventCause } from '../events/cause.js';
import { S3Error } from '../protocol/errors.js';
import { BUCKET_TAGS_MAX, OBJECT_TAGS_MAX } from '../protocol/limits.js';
import { decodeTags, objectTags, TAGS, tagsOfXml, type Tag } from '../protocol/tags.js';
import { element, group, xmlDocument } from '../protocol/xml.js';
import { headObject, notFound, parseObjectName, shownVersion, VERSION_ID } from '../versions/naming.js';

function tagging(tags: Tag[]): S3Response {
  const sorted = tags.sort(([a], [b]) => (a < b ? -1 : 1));
  const list = sorted.map(([key, value]) => group('Tag', element('Key', key), element('Value', value)));
  return { xml: xmlDocument('Tagging', group('TagSet', ...list)) };
}

async function tagsOfBody(call: BucketCall, countMax: number): Promise<string | undefined> {
  const document = await requiredDocument(call, 'Tagging');
  return tagsOfXml(document.only('TagSet').required('TagSet'), countMax);
}

/** Describes the tags in the body of a PutObjectTagging to policies, as the header of a PutObject would. */
export async function taggingContent(call: BucketCall): Promise<WrittenContent> {
  return { headers: new Map([['x-amz-tagging', (await tagsOfBody(call, OBJECT_TAGS_MAX)) ?? '']]) };
}

/** Returns the headers of the response. */
async function setObjectTags(call: BucketCall, tags: string | undefined): Promise<S3Response['headers']> {
  const { store, bucket } = call;
  const name = parseObjectName(call);
  // The response names the version that was changed, even if a newer one arrives meanwhile.
  const version = name.version ?? (bucket.versioning && (await headObject(call)).version);
  if (
    !(await store.updateMetadata(
      bucket,
      name.key,
      new Map([[TAGS, tags]]),
      version,
      metadataCheck(call),
      describeEventCause(call),
    ))
  ) {
    throw await notFound(call, name);
  }
  return { [VERSION_ID]: shownVersion(bucket, version) };
}

export async function getObjectTagging(call: BucketCall): Promise<S3Response> {
  const { metadata, version } = await headObject(call);
  return { ...tagging(objectTags(metadata)), headers: { [VERSION_ID]: shownVersion(call.bucket, version) } };
}

export async function putObjectTagging(call: BucketCall): Promise<S3Response> {
  return { headers: await setObjectTags(call, await tagsOfBody(call, OBJECT_TAGS_MAX)) };
}

export async function deleteObjectTagging(call: BucketCall): Promise<S3Response> {
  return { status: 204, headers: await setObjectTags(call, undefined) };
}

export function getBucketTagging({ bucket }: BucketCall): S3Response {
  const stored = bucket.settings.get(TAGS);
  if (stored === undefined) throw new S3Error('NoSuchTagSet', undefined, { fields: { BucketName: bucket.name } });
  return tagging(decodeTags(stored));
}

export async function putBucketTagging(call: BucketCall): Promise<S3Response> {
  await call.store.buckets.configure(call.bucket, TAGS, await tagsOfBody(call, BUCKET_TAGS_MAX));
  // AWS answers 204, but its reference says 200, and the npm package minio accepts nothing else.
  return {};
}

export async function deleteBucketTagging({ store, bucket }: BucketCall): Promise<S3Response> {
  await store.buckets.configure(bucket, TAGS, undefined);
  return { status: 204 };
}

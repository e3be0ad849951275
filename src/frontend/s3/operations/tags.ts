/** The tags of objects and buckets. Both are stored under the name `tags`, encoded like the query of a URL. */
import { Buffer } from 'node:buffer';
import type { Metadata } from '../../../namespace/api/object-store.js';
import type { S3Response } from '../api/exchange.js';
import { requiredDocument, type BucketCall } from '../calls/call.js';
import { BUCKET_TAGS_MAX, OBJECT_TAGS_MAX, TAG_KEY_CHARS_MAX, TAG_VALUE_CHARS_MAX } from '../calls/limits.js';
import { S3Error } from '../protocol/errors.js';
import { element, group, xmlDocument, type XmlElement } from '../protocol/xml.js';
import { headObject, notFound, objectNameOf, shownVersion, VERSION_ID } from '../versions/naming.js';

export const TAGS = 'tags';

type Tag = readonly [key: string, value: string];

/** Returns the rule that a tag breaks, if it breaks one. */
function faultOf([key, value]: Tag): string | undefined {
  if (key === '' || key.length > TAG_KEY_CHARS_MAX) return `A tag's key must have 1 to ${TAG_KEY_CHARS_MAX} characters.`;
  if (value.length > TAG_VALUE_CHARS_MAX) return `A tag's value must have at most ${TAG_VALUE_CHARS_MAX} characters.`;
  if (key.startsWith('aws:')) return `A tag's key must not begin with "aws:".`;
  if (/[^\p{L}\p{M}\p{N}\p{Z}_.:/=+@-]/u.test(key + value)) return 'A tag may contain only letters, digits, spaces and _ . : / = + - @.';
  return undefined;
}

/** Returns the stored form of tags, or undefined if there are none. @throws S3Error InvalidTag */
function encodeTags(tags: readonly Tag[], countMax: number): string | undefined {
  if (tags.length > countMax) throw new S3Error('InvalidTag', `There can be at most ${countMax} tags.`);
  if (new Map(tags).size < tags.length) throw new S3Error('InvalidTag', 'Two tags have the same key.');
  const fault = tags.map(faultOf).find((each) => each !== undefined);
  if (fault !== undefined) throw new S3Error('InvalidTag', fault);
  return tags.length === 0 ? undefined : tags.map((tag) => tag.map(encodeURIComponent).join('=')).join('&');
}

function decodeTags(bytes: string): Tag[] {
  return [...new URLSearchParams(Buffer.from(bytes, 'latin1').toString())];
}

/** Returns the stored form of an `x-amz-tagging` header. */
export function tagsOfHeader(header: string | undefined): string | undefined {
  return header === undefined ? undefined : encodeTags(decodeTags(header), OBJECT_TAGS_MAX);
}

/** Returns the stored form of the `Tag` elements in `list`. */
export function tagsOfXml(list: XmlElement, countMax: number): string | undefined {
  const tags = list.only('Tag').children.map((tag) => tag.only('Key', 'Value'));
  return encodeTags(
    tags.map((tag) => [tag.required('Key').text, tag.required('Value').text]),
    countMax,
  );
}

/** Returns the tags of an object. It leaves out what is no valid tag, because the mount can store anything. */
export function objectTags(metadata: Metadata): Tag[] {
  const stored = metadata.get(TAGS);
  return stored === undefined ? [] : [...new Map(decodeTags(stored))].filter((tag) => !faultOf(tag)).slice(0, OBJECT_TAGS_MAX);
}

/** Returns the stored form of the tags that a copy of this object gets. */
export function copiedTags(metadata: Metadata): string | undefined {
  return encodeTags(objectTags(metadata), OBJECT_TAGS_MAX);
}

function tagging(tags: Tag[]): S3Response {
  const sorted = tags.sort(([a], [b]) => (a < b ? -1 : 1));
  const list = sorted.map(([key, value]) => group('Tag', element('Key', key), element('Value', value)));
  return { xml: xmlDocument('Tagging', group('TagSet', ...list)) };
}

async function tagsOfBody(call: BucketCall, countMax: number): Promise<string | undefined> {
  const document = await requiredDocument(call, 'Tagging');
  return tagsOfXml(document.only('TagSet').required('TagSet'), countMax);
}

/** Returns the headers of the response. */
async function setObjectTags(call: BucketCall, tags: string | undefined): Promise<S3Response['headers']> {
  const { store, bucket } = call;
  const name = objectNameOf(call);
  // The response names the version that was changed, even if a newer one arrives meanwhile.
  const version = name.version ?? (bucket.versioning && (await headObject(call)).version);
  if (!(await store.updateMetadata(bucket, name.key, new Map([[TAGS, tags]]), version))) throw await notFound(store, name);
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
  return { status: 204 };
}

export async function deleteBucketTagging({ store, bucket }: BucketCall): Promise<S3Response> {
  await store.buckets.configure(bucket, TAGS, undefined);
  return { status: 204 };
}

/** Converts the tags of objects and buckets. Both are stored under the name `tags`, encoded like the query of a URL. */
import { Buffer } from 'node:buffer';
import type { Metadata } from '../../../engine/namespace/api/object-store.js';
import { S3Error } from './errors.js';
import { OBJECT_TAGS_MAX } from './limits.js';
import type { XmlElement } from './xml.js';

/** The longest key and, below, the longest value of a tag. Both are in UTF-16 code units. */
const TAG_KEY_CHARS_MAX = 128;
const TAG_VALUE_CHARS_MAX = 256;
/** The name under which tags are stored in an object's metadata or a bucket's settings. */
export const TAGS = 'tags';

export type Tag = readonly [key: string, value: string];

/** Returns the rule that a tag breaks, if it breaks one. */
function faultOf([key, value]: Tag): string | undefined {
  if (key === '' || key.length > TAG_KEY_CHARS_MAX) {
    return `A tag's key must have 1 to ${TAG_KEY_CHARS_MAX} characters.`;
  }
  if (value.length > TAG_VALUE_CHARS_MAX) return `A tag's value must have at most ${TAG_VALUE_CHARS_MAX} characters.`;
  if (key.startsWith('aws:')) return `A tag's key must not begin with "aws:".`;
  if (/[^\p{L}\p{M}\p{N}\p{Z}_.:/=+@-]/u.test(key + value)) {
    return 'A tag may contain only letters, digits, spaces and _ . : / = + - @.';
  }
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

export function decodeTags(bytes: string): Tag[] {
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
  return stored === undefined
    ? []
    : [...new Map(decodeTags(stored))].filter((tag) => !faultOf(tag)).slice(0, OBJECT_TAGS_MAX);
}

/** Returns the stored form of the tags that a copy of this object gets. */
export function copiedTags(metadata: Metadata): string | undefined {
  return encodeTags(objectTags(metadata), OBJECT_TAGS_MAX);
}

/** Converts between the headers of an object and its stored metadata. */
import { posix } from 'node:path';
import { lookup } from 'mime-types';
import { KiB } from '../../../base/limits.js';
import type { Metadata, ObjectInfo } from '../../../engine/namespace/api/object-store.js';
import { S3Error } from '../protocol/errors.js';
import { objectTags, TAGS, tagsOfHeader } from '../protocol/tags.js';

/** The names (without `x-amz-meta-`) and values of an object's user metadata. */
const USER_METADATA_BYTES_MAX = 2 * KiB;
/**
 * The values of an object's content headers. With the user metadata they fit in the 16 KiB of headers that clients
 * accept.
 */
const CONTENT_HEADERS_BYTES_MAX = 6 * KiB;

/** The standard headers that are kept with an object. Each is stored under its own name. */
export const CONTENT_HEADERS = [
  'cache-control',
  'content-disposition',
  'content-encoding',
  'content-language',
  'content-type',
  'expires',
];

export const TAG_COUNT = 'x-amz-tagging-count';
const USER_HEADER = 'x-amz-meta-';
const USER_ENTRY = 'meta.';
export const REDIRECT_HEADER = 'x-amz-website-redirect-location';
/** The name under which an object's metadata stores REDIRECT_HEADER. */
export const REDIRECT_ENTRY = 'website-redirect-location';
const REDIRECT_BYTES_MAX = 2048;

const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]*$/;
/** Matches a text that can be sent as the value of a header. */
export const HEADER_VALUE = /^[\t\x20-\x7e\x80-\xff]*$/;

/** `aws-chunked` describes the request, not the content. */
function withoutFraming(encodings: string): string {
  const kept = encodings.split(',').filter((encoding) => encoding.trim().toLowerCase() !== 'aws-chunked');
  return kept.join(',').trim();
}

const isRedirect = (text: string): boolean =>
  /^(\/|https?:\/\/)/i.test(text) && text.length <= REDIRECT_BYTES_MAX && HEADER_VALUE.test(text);

/** Returns the redirect that a request gives its object. @throws S3Error InvalidRedirectLocation */
export function parseRedirectHeader(headers: ReadonlyMap<string, string>): string | undefined {
  const location = headers.get(REDIRECT_HEADER) || undefined;
  if (location !== undefined && !isRedirect(location)) throw new S3Error('InvalidRedirectLocation');
  return location;
}

/** Sorts entries into those that a response can carry within the limits, and the names of the others. */
function sift(metadata: Metadata): { valid: Map<string, string>; invalid: string[] } {
  const valid = new Map<string, string>();
  const invalid: string[] = [];
  const room = { user: USER_METADATA_BYTES_MAX, content: CONTENT_HEADERS_BYTES_MAX };
  for (const [name, value] of metadata) {
    if (name === REDIRECT_ENTRY && isRedirect(value)) valid.set(name, value);
    else if (name === REDIRECT_ENTRY) invalid.push(name);
    const kind = name.startsWith(USER_ENTRY) ? 'user' : 'content';
    if (kind === 'content' && !CONTENT_HEADERS.includes(name)) continue;
    const bytes = value.length + (kind === 'user' ? name.length - USER_ENTRY.length : 0);
    if (bytes > room[kind] || !HEADER_NAME.test(name) || !HEADER_VALUE.test(value)) {
      invalid.push(name);
    } else {
      room[kind] -= bytes;
      valid.set(name.toLowerCase(), value);
    }
  }
  return { valid, invalid };
}

/**
 * Returns the content headers and the user metadata of a request.
 * @param headers have names in lower case, and values with one character for each byte
 * @throws S3Error MetadataTooLarge, InvalidArgument
 */
export function parseDescribingHeaders(headers: ReadonlyMap<string, string>): Map<string, string> {
  const metadata = new Map<string, string>();
  for (const [name, value] of headers) {
    if (name.startsWith(USER_HEADER)) {
      metadata.set(USER_ENTRY + name.slice(USER_HEADER.length), value);
    } else if (CONTENT_HEADERS.includes(name)) {
      const stored = name === 'content-encoding' ? withoutFraming(value) : value;
      if (stored !== '') metadata.set(name, stored);
    }
  }
  const location = parseRedirectHeader(headers);
  if (location !== undefined) metadata.set(REDIRECT_ENTRY, location);
  const [name] = sift(metadata).invalid;
  if (name === undefined) return metadata;
  // A presigned URL or a form can hold what a header cannot.
  if (!HEADER_NAME.test(name) || !HEADER_VALUE.test(metadata.get(name) ?? '')) {
    throw new S3Error('InvalidArgument', 'The metadata contains a character that an HTTP header cannot carry.');
  }
  const limits = `${USER_METADATA_BYTES_MAX} bytes of user metadata and ${CONTENT_HEADERS_BYTES_MAX} bytes of content headers`;
  throw new S3Error('MetadataTooLarge', `An object has at most ${limits}.`);
}

/** Returns the content headers and the user metadata that a copy of an object gets. */
export function copiedDescription(metadata: Metadata): Map<string, string> {
  return sift(metadata).valid;
}

/** Adds the stored form of the tags, if any, to an object's metadata. */
export function withTags(description: Map<string, string>, tags: string | undefined): Metadata {
  return tags === undefined ? description : description.set(TAGS, tags);
}

/** Works like `parseDescribingHeaders`, and adds the tags of the `x-amz-tagging` header. */
export function parseMetadataHeaders(headers: ReadonlyMap<string, string>): Metadata {
  return withTags(parseDescribingHeaders(headers), tagsOfHeader(headers.get('x-amz-tagging')));
}

/** The type names no character set, because the content is unknown and a page may declare its own. */
function typeOfKey(key: string): string {
  const type = lookup(posix.extname(key));
  return type === false || key.endsWith('/') ? 'binary/octet-stream' : type;
}

function headerOf(entry: string): string {
  if (entry === REDIRECT_ENTRY) return REDIRECT_HEADER;
  return entry.startsWith(USER_ENTRY) ? USER_HEADER + entry.slice(USER_ENTRY.length) : entry;
}

/**
 * Returns the headers that describe an object. The mount can store anything, so `x-amz-missing-meta` counts what had to
 * be left out.
 */
export function metadataHeaders({
  key,
  metadata,
}: Pick<ObjectInfo, 'key' | 'metadata'>): Record<string, string | number | undefined> {
  const headers: Record<string, string | number | undefined> = { 'content-type': typeOfKey(key) };
  if (metadata.size === 0) return headers;
  const { valid, invalid } = sift(metadata);
  for (const [name, value] of valid) headers[headerOf(name)] = value;
  headers['x-amz-missing-meta'] = invalid.length || undefined;
  headers[TAG_COUNT] = objectTags(metadata).length || undefined;
  return headers;
}

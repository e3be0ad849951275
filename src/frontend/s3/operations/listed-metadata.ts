/**
 * MinIO's extension `metadata=true`, with which a listing includes each object's metadata and tags. The permission to
 * list does not cover those, so each object shows only what the sender could get from HeadObject and GetObjectTagging.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import { percentEncode } from '../../../base/values/percent-encoding.js';
import type { ObjectSummary } from '../../../engine/namespace/api/object-store.js';
import { AUTHORISING_MS_AT_A_TIME } from '../access/limits.js';
import { decideCall } from '../calls/access.js';
import type { BucketCall } from '../calls/call.js';
import type { PolicyAction } from '../policy/actions.js';
import { objectTags } from '../protocol/tags.js';
import { element, group } from '../protocol/xml.js';
import { CONTENT_HEADERS, metadataHeaders } from '../calls/metadata.js';

/** A header's name becomes the name of an element, and XML allows fewer characters there. */
const USER_HEADER = /^x-amz-meta-[\w.-]*$/;

function headerXml([name, value]: [string, string | number | undefined]): string {
  if (typeof value !== 'string' || !(USER_HEADER.test(name) || CONTENT_HEADERS.includes(name))) return '';
  const bytes = Buffer.from(value, 'latin1');
  // MinIO capitalises the names of user metadata, and its clients look for them in that form.
  const shown = USER_HEADER.test(name) ? name.replace(/(?<=^|-)[a-z]/g, (letter) => letter.toUpperCase()) : name;
  return element(shown, isUtf8(bytes) ? bytes.toString() : value);
}

async function describe(call: BucketCall, listed: ObjectSummary, byVersion: boolean): Promise<string> {
  const { bucket, store } = call;
  const { key } = listed;
  const version = byVersion ? listed.version : undefined;
  const object = await store.head(bucket, key, version);
  // The object may have been replaced since it was listed.
  if (object?.etag !== listed.etag) return '';
  const may = (action: PolicyAction): boolean => decideCall(call, { action, bucket, key, version, object }).allowed;
  // HeadObject needs the customer's key too.
  const readable = object.customerKey === undefined && may(byVersion ? 's3:GetObjectVersion' : 's3:GetObject');
  const tags = may(byVersion ? 's3:GetObjectVersionTagging' : 's3:GetObjectTagging') ? objectTags(object.metadata) : [];
  const headers = readable ? group('UserMetadata', ...Object.entries(metadataHeaders(object)).map(headerXml)) : '';
  return headers + element('UserTags', tags.map((tag) => tag.map(percentEncode).join('=')).join('&') || undefined);
}

/**
 * Returns the additional elements of each object, or no entries if the request does not ask for them.
 * @param byVersion true in a listing of versions
 */
export async function listedMetadata(
  call: BucketCall,
  objects: readonly ObjectSummary[],
  byVersion = false,
): Promise<ReadonlyMap<ObjectSummary, string>> {
  const { clock, request } = call;
  const described = new Map<ObjectSummary, string>();
  let sinceMs = clock.monotonicMs();
  if (request.query.get('metadata') !== 'true') return described;
  for (const object of objects) {
    described.set(object, await describe(call, object, byVersion));
    if (clock.monotonicMs() - sinceMs < AUTHORISING_MS_AT_A_TIME) continue;
    await clock.yield();
    sinceMs = clock.monotonicMs();
  }
  return described;
}

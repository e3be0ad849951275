/** Reads and sets the lifecycle configuration of a bucket in XML, and announces in headers what its rules will do. */
import { asOperatingError } from '../../../base/errors.js';
import { toMs } from '../../../engine/namespace/api/locks.js';
import type { Bucket, Metadata, ObjectSummary, MultipartUpload } from '../../../engine/namespace/api/object-store.js';
import type { S3Response } from '../api/exchange.js';
import { LIFECYCLE_SETTING, changedLifecycle, isLifecycleHeld } from '../../../engine/namespace/api/lifecycle.js';
import { readChoiceParameter, requiredDocument, type BucketCall } from '../calls/call.js';
import { httpTime } from '../calls/formats.js';
import { S3Error } from '../protocol/errors.js';
import { objectTags } from '../protocol/tags.js';
import { element, group, xmlDocument, type XmlElement } from '../protocol/xml.js';
import { readLifecycleConfiguration, MINIMUM_SIZES, validConfiguration } from './configuration.js';
import { KeyRules } from './due.js';

const DOCUMENT = 'LifecycleConfiguration';
const MINIMUM_SIZE = 'x-amz-transition-default-minimum-object-size';
export const EXPIRATION = 'x-amz-expiration';

const NUMBERS = /^((Noncurrent)?Days|DaysAfterInitiation|NewerNoncurrentVersions|ObjectSize(Greater|Less)Than)$/;
const GROUPS = /^(Rule|Filter|And|Tag|(NoncurrentVersion)?(Expiration|Transition)|AbortIncompleteMultipartUpload)$/;
/** A rule's deepest element is Rule/Filter/And/Tag/Key. */
const DEPTH_MAX = 5;

/** In JSON, the elements of this name form a list whose name ends with an s. */
const repeats = (name: string, parent: string): boolean =>
  name === 'Rule' || name.endsWith('Transition') || (name === 'Tag' && parent === 'And');

/** Converts an element to JSON, and leaves it to the validation to refuse what does not belong there. */
function jsonOf(node: XmlElement, depth: number): unknown {
  const { name, text } = node;
  if (depth > 0 && (depth === DEPTH_MAX || !GROUPS.test(name))) {
    node.only();
    if (NUMBERS.test(name)) return /^\s*-?\d+\s*$/.test(text) ? Number(text) : text;
    return name === 'ExpiredObjectDeleteMarker' ? node.oneOf(['true', 'false']) === 'true' : text;
  }
  // Text in place of conditions must not pass for an empty filter, which selects every object.
  if (text.trim() !== '') return text;
  const fields = new Map<string, unknown>();
  for (const child of new Set(node.children.map((each) => each.name))) {
    if (repeats(child, name)) {
      fields.set(
        `${child}s`,
        node.all(child).map((each) => jsonOf(each, depth + 1)),
      );
    } else {
      fields.set(child, jsonOf(node.required(child), depth + 1));
    }
  }
  return Object.fromEntries(fields);
}

/** Converts the XML of a rule to its JSON form, without validating it. */
export const ruleOfXml = (rule: XmlElement): unknown => jsonOf(rule, 1);

function xmlOf(name: string, value: unknown): string {
  if (Array.isArray(value)) return value.map((each) => xmlOf(name.slice(0, -1), each)).join('');
  if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean') return element(name, value);
  return group(name, ...Object.entries(value as object).map(([child, each]) => xmlOf(child, each)));
}

export function getBucketLifecycle({ bucket }: BucketCall): S3Response {
  const configuration = readLifecycleConfiguration(bucket);
  if (configuration === undefined) {
    throw new S3Error('NoSuchLifecycleConfiguration', undefined, { fields: { BucketName: bucket.name } });
  }
  const { Rules, TransitionDefaultMinimumObjectSize = MINIMUM_SIZES[0] } = configuration;
  return {
    headers: { [MINIMUM_SIZE]: TransitionDefaultMinimumObjectSize },
    xml: xmlDocument(DOCUMENT, xmlOf('Rules', Rules)),
  };
}

export async function putBucketLifecycle(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const minimumSize = readChoiceParameter(request.headers, MINIMUM_SIZE, MINIMUM_SIZES);
  const document = (await requiredDocument(call, DOCUMENT, `Bucket${DOCUMENT}`)).only('Rule');
  const given = { TransitionDefaultMinimumObjectSize: minimumSize, Rules: document.children.map(ruleOfXml) };
  const configuration = validConfiguration(given, store.classes.names());
  await store.buckets.configure(bucket, LIFECYCLE_SETTING, changedLifecycle(bucket.settings, configuration));
  return { headers: { [MINIMUM_SIZE]: minimumSize ?? MINIMUM_SIZES[0] } };
}

export async function deleteBucketLifecycle({ store, bucket }: BucketCall): Promise<S3Response> {
  await store.buckets.configure(bucket, LIFECYCLE_SETTING, undefined);
  return { status: 204 };
}

/** A damaged configuration applies no rule, and must not keep clients from their objects. */
function rulesOf(bucket: Bucket, key: string): KeyRules | undefined {
  if (isLifecycleHeld(bucket.settings)) return undefined;
  try {
    const configuration = readLifecycleConfiguration(bucket);
    return configuration && new KeyRules(configuration, key);
  } catch (error) {
    asOperatingError(error);
    return undefined;
  }
}

/** Returns the value of the header EXPIRATION for a current version that a rule will expire. */
export function expirationHeader(bucket: Bucket, object: ObjectSummary, metadata: Metadata): string | undefined {
  const due = object.age.isCurrent ? rulesOf(bucket, object.key)?.expiry(object, objectTags(metadata)) : undefined;
  return due && `expiry-date="${httpTime({ seconds: due.atMs / 1000 })}", rule-id="${encodeURIComponent(due.rule)}"`;
}

/** Returns the headers that say when a rule will abort an upload. */
export function abortHeaders(bucket: Bucket, { key, created }: MultipartUpload): Record<string, string> {
  const due = rulesOf(bucket, key)?.upload(toMs(created));
  return due
    ? {
        'x-amz-abort-date': httpTime({ seconds: due.atMs / 1000 }),
        'x-amz-abort-rule-id': encodeURIComponent(due.rule),
      }
    : {};
}

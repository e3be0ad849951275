/** What every operation receives, and the readers of its arguments. */
import type { Clock, Random } from '../../../base/async/clock.js';
import { KiB } from '../../../base/limits.js';
import type { Bucket, MetadataCheck } from '../../../engine/namespace/api/object-store.js';
import type { Authoriser } from '../access/authoriser.js';
import type { Stored } from '../access/request.js';
import type { RequestAudit } from '../api/audit.js';
import type { Hashing, S3Request } from '../api/exchange.js';
import type { OtherPartitions, SourceStore } from '../api/partition.js';
import type { ServedStore } from '../api/store.js';
import { S3Error } from '../protocol/errors.js';
import { readXml, type XmlElement } from '../protocol/xml.js';
import { PAGE_ITEMS_MAX } from './limits.js';

/**
 * A document with tags or grants. Fifty tags of the greatest length take less, even if every character is a reference.
 */
const SETTING_XML_BYTES_MAX = 192 * KiB;

/** The services that all operations of a server share. */
export interface S3Context {
  readonly store: ServedStore;
  readonly region: string;
  readonly hashing: Hashing;
  readonly clock: Clock;
  readonly random: Random;
  /** Whether the pool is encrypted. */
  readonly encrypted: boolean;
  readonly authoriser: Authoriser;
  /** Reaches the other partitions. It is set if the pool is one of several partitions of a cluster. */
  readonly others?: OtherPartitions | undefined;
  /** Records the requests that a snowball upload makes of its entries. The HTTP layer records all others. */
  readonly audit?: RequestAudit | undefined;
}

/** One request, together with the services that its operation needs. */
export interface S3Call extends S3Context {
  readonly request: S3Request;
}

/** A call that only reads one object, which may be in another partition. */
export type ReadingCall = Omit<S3Call, 'store'> & { readonly store: SourceStore };

/** Repeats an authorisation for the object that an operation is about to use. @throws S3Error AccessDenied */
export type Recheck = (object: Stored) => void;

/** A call on an existing bucket. */
export interface BucketCall extends S3Call {
  readonly bucket: Bucket;
  /** The router sets it if the permission depends on the object's ACL or tags. */
  recheck?: Recheck | undefined;
}

/** Returns the check that the store must make in the transaction that changes the object. */
export function metadataCheck({ recheck }: BucketCall): MetadataCheck | undefined {
  return recheck && ((metadata) => recheck({ metadata }));
}

export function invalidArgument(name: string, value: string | undefined, rule: string): S3Error {
  return new S3Error('InvalidArgument', `${name} ${rule}.`, { fields: { ArgumentName: name, ArgumentValue: value } });
}

export function notImplemented(what: string): S3Error {
  return new S3Error('NotImplemented', `${what} is not implemented.`);
}

/**
 * Parses the value of the parameter or header `name`.
 * @throws S3Error InvalidArgument unless `text` is a whole number from `min` to `max`
 */
export function parseInteger(name: string, text: string, min = 0, max = Number.MAX_SAFE_INTEGER): number {
  const value = /^\d+$/.test(text) ? Number(text) : NaN;
  if (value >= min && value <= max) return value;
  throw invalidArgument(name, text, `must be an integer from ${min} to ${max}`);
}

/** Reads a parameter or header. An empty one counts as absent. */
export function readIntegerParameter(
  from: ReadonlyMap<string, string>,
  name: string,
  min?: number,
  max?: number,
): number | undefined {
  const text = from.get(name) ?? '';
  return text === '' ? undefined : parseInteger(name, text, min, max);
}

/** Reads the size of a page. A size beyond the limit is lowered to it. */
export function readPageSize(from: ReadonlyMap<string, string>, name: string): number {
  return Math.min(readIntegerParameter(from, name) ?? PAGE_ITEMS_MAX, PAGE_ITEMS_MAX);
}

/** Reads a parameter or header that has one of a few values. */
export function readChoiceParameter<T extends string>(
  from: ReadonlyMap<string, string>,
  name: string,
  choices: readonly T[],
): T | undefined {
  const text = from.get(name);
  const choice = choices.find((each) => each.toLowerCase() === text?.toLowerCase());
  if (text !== undefined && choice === undefined) throw invalidArgument(name, text, `must be ${choices.join(' or ')}`);
  return choice;
}

/** A body can be read only once, but both the authorisation and the operation may need its document. */
const documents = new WeakMap<S3Request, XmlElement | undefined>();

/** Reads a body that holds a small document, or returns undefined if the body is empty. */
export async function optionalDocument(
  { request, clock }: S3Call,
  root: string,
  alias?: string,
): Promise<XmlElement | undefined> {
  if (!documents.has(request)) {
    const bytes = await request.body.buffer(SETTING_XML_BYTES_MAX);
    documents.set(request, bytes.length === 0 ? undefined : await readXml(bytes, root, clock, alias));
  }
  return documents.get(request);
}

/**
 * Reads a body that holds a small XML document, and refuses an empty one.
 * @param alias another name that clients give the root element
 */
export async function requiredDocument(call: S3Call, root: string, alias?: string): Promise<XmlElement> {
  const document = await optionalDocument(call, root, alias);
  if (document === undefined) throw new S3Error('MissingRequestBodyError');
  return document;
}

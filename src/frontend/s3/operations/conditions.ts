/** Evaluates the conditions of reads, writes and deletions (RFC 9110, section 13). */
import type { ObjectSummary } from '../../../engine/namespace/api/object-store.js';
import type { WriteCondition, Terms } from '../api/store.js';
import { demandOnObject, type ObjectName } from '../calls/access.js';
import { readIntegerParameter, invalidArgument, type S3Call } from '../calls/call.js';
import { checkObjectUnchanged, createWriteCondition, matchesEtag } from '../calls/condition.js';
import { shownSeconds, unquoted } from '../calls/formats.js';

type Headers = ReadonlyMap<string, string>;

/** Returns the seconds of an HTTP or ISO 8601 date. `Date.parse` alone would accept almost any text with a digit. */
function secondsOf(date: string | undefined): number | undefined {
  const ms =
    date !== undefined && /\d:\d\d:\d\d/.test(date) ? Date.parse(/ \d{4}$/.test(date) ? `${date} GMT` : date) : NaN;
  return Number.isNaN(ms) ? undefined : Math.floor(ms / 1000);
}

/**
 * Reads the date of a condition that guards a deletion. Unlike an HTTP condition, it is not ignored if it is malformed.
 */
export function requiredSeconds(name: string, date: string | undefined): number | undefined {
  const seconds = secondsOf(date);
  if (date !== undefined && seconds === undefined) throw invalidArgument(name, date, 'must be a date');
  return seconds;
}

/** @param weak whether a weak ETag matches too */
function etagsOf(list: string | undefined, weak = false): string[] | undefined {
  return list?.split(',').map((item) => unquoted(weak ? item.trim().replace(/^W\//, '') : item));
}

function termsOf(headers: Headers, prefix = ''): Omit<Terms, 'key'> {
  return {
    ifMatch: etagsOf(headers.get(`${prefix}if-match`)),
    ifNoneMatch: etagsOf(headers.get(`${prefix}if-none-match`), true),
    unmodifiedSinceSeconds: secondsOf(headers.get(`${prefix}if-unmodified-since`)),
  };
}

/**
 * Returns the name of the condition which shows that the client already has this version, if there is one.
 * @param prefix precedes the name of each header
 * @throws S3Error PreconditionFailed if the client asks for another version
 */
export function checkRead(headers: Headers, object: ObjectSummary, prefix = ''): string | undefined {
  const terms = termsOf(headers, prefix);
  checkObjectUnchanged(terms, object, prefix);
  if (terms.ifNoneMatch !== undefined) {
    return matchesEtag(terms.ifNoneMatch, object.etag) ? `${prefix}If-None-Match` : undefined;
  }
  const since = secondsOf(headers.get(`${prefix}if-modified-since`)) ?? -Infinity;
  return shownSeconds(object.modified) <= since ? `${prefix}If-Modified-Since` : undefined;
}

/** Returns false if an If-Range header names another version, so that the client needs the entire object. */
export function rangeApplies(headers: Headers, { etag, modified }: ObjectSummary): boolean {
  const version = headers.get('if-range');
  return version === undefined || unquoted(version) === etag || secondsOf(version) === shownSeconds(modified);
}

/** The headers that make a write conditional. */
export const WRITE_CONDITIONS = ['if-match', 'if-none-match', 'if-unmodified-since'];
/** The headers that make a deletion conditional. */
export const DELETE_CONDITIONS = [...WRITE_CONDITIONS, 'x-amz-if-match-size', 'x-amz-if-match-last-modified-time'];

/**
 * Requires the permission that a request's conditions need. The result of a condition other than `*` reveals the
 * object's ETag, size or time, so it needs the permission to read the object.
 */
export async function permitConditions(call: S3Call, name: ObjectName, headers: Headers): Promise<void> {
  if (DELETE_CONDITIONS.some((header) => unquoted(headers.get(header) ?? '*') !== '*')) {
    await demandOnObject(call, name.version === undefined ? 's3:GetObject' : 's3:GetObjectVersion', name);
  }
}

/** Returns the condition under which a request may replace or delete `key`, if it has one. */
export function writeCondition(
  headers: Headers,
  key: string,
  replaces?: Terms['replaces'],
): WriteCondition | undefined {
  const isConditional = replaces !== undefined || WRITE_CONDITIONS.some((name) => headers.has(name));
  return isConditional ? createWriteCondition({ key, ...termsOf(headers), replaces }) : undefined;
}

/** Works like `writeCondition`, and also compares the size and the time if the key exists. */
export function deleteCondition(headers: Headers, key: string): WriteCondition | undefined {
  if (!DELETE_CONDITIONS.some((name) => headers.has(name))) return undefined;
  const size = readIntegerParameter(headers, 'x-amz-if-match-size');
  const time = 'x-amz-if-match-last-modified-time';
  return createWriteCondition({
    key,
    ...termsOf(headers),
    size,
    modifiedSeconds: requiredSeconds(time, headers.get(time)),
  });
}

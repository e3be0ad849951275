/** Evaluates the terms of a conditional write or deletion. The owner of the pool does so inside the transaction. */
import type { ObjectSummary } from '../../../engine/namespace/api/object-store.js';
import type { WriteCondition, Terms, Conditional, Replaced, WithTerms } from '../api/store.js';
import { S3Error } from '../protocol/errors.js';
import { shownSeconds } from './formats.js';

export function preconditionFailed(condition: string): S3Error {
  return new S3Error('PreconditionFailed', undefined, { fields: { Condition: condition } });
}

export function noSuchKey(key: string): S3Error {
  return new S3Error('NoSuchKey', undefined, { fields: { Key: key } });
}

export const matchesEtag = (etags: readonly string[], etag: string): boolean =>
  etags.includes(etag) || etags.includes('*');

/**
 * Checks an object against If-Match, or else against If-Unmodified-Since.
 * @param prefix precedes the name of each header
 * @throws S3Error PreconditionFailed
 */
export function checkObjectUnchanged(terms: Omit<Terms, 'key'>, { etag, modified }: ObjectSummary, prefix = ''): void {
  const { ifMatch, unmodifiedSinceSeconds = Infinity } = terms;
  if (ifMatch !== undefined && !matchesEtag(ifMatch, etag)) throw preconditionFailed(`${prefix}If-Match`);
  if (ifMatch === undefined && shownSeconds(modified) > unmodifiedSinceSeconds) {
    throw preconditionFailed(`${prefix}If-Unmodified-Since`);
  }
}

/** The removal of the expected object is no write. It leaves the key empty, or uncovers an older version. */
function wasWrittenSince(expected: Replaced | null, current: ObjectSummary | undefined): boolean {
  if (expected === null || current === undefined) return current !== undefined;
  const { etag, modified = current.modified, version = 0, sinceMs = 0 } = expected;
  if (current.version < version && current.age.sinceMs <= sinceMs) return false;
  const { seconds, nanoseconds } = current.modified;
  return etag !== current.etag || modified.seconds !== seconds || modified.nanoseconds !== nanoseconds;
}

export function createWriteCondition(terms: Terms): WriteCondition {
  const { key, ifMatch, ifNoneMatch = [], size, modifiedSeconds, replaces } = terms;
  const checkHeaders = (current: ObjectSummary | undefined): void => {
    if (current === undefined && ifMatch !== undefined) throw noSuchKey(key);
    if (current === undefined) return;
    checkObjectUnchanged(terms, current);
    if (matchesEtag(ifNoneMatch, current.etag)) throw preconditionFailed('If-None-Match');
    if (size !== undefined && size !== current.size) throw preconditionFailed('x-amz-if-match-size');
    if (modifiedSeconds !== undefined && modifiedSeconds !== shownSeconds(current.modified)) {
      throw preconditionFailed('x-amz-if-match-last-modified-time');
    }
  };
  const check = (current: ObjectSummary | undefined): void => {
    checkHeaders(current);
    if (replaces !== undefined && wasWrittenSince(replaces, current)) {
      throw new S3Error('ConditionalRequestConflict', 'A later request has changed the key.');
    }
  };
  return Object.assign(check, { terms });
}

/** Returns the options with their `Terms` turned into a condition that the store can test. */
export function withCondition<Options extends WithTerms<object>>(options: Options): Conditional<Options> {
  return { ...options, precondition: options.precondition && createWriteCondition(options.precondition) };
}

/**
 * What both signature versions need: the session token of a request, the check of its time, and the comparison of
 * signatures.
 */
import { Buffer } from 'node:buffer';
import { timingSafeEqual } from 'node:crypto';
import { isoTime } from '../../../base/values/moment.js';
import type { SignerIdentity, Signature } from '../api/caller.js';
import { S3Error } from '../protocol/errors.js';
import { CLOCK_SKEW_SECONDS_MAX } from '../protocol/limits.js';
import type { RequestUri } from '../protocol/request-uri.js';

/** A request as it was received. */
export interface SignedRequest {
  readonly method: string;
  readonly target: RequestUri;
  readonly headers: ReadonlyMap<string, string>;
}

/** The result of a successful verification. */
export interface Signed {
  readonly identity: SignerIdentity;
  readonly signature: Signature;
}

/** The name of the header that carries a session token. */
export const TOKEN_NAME = 'x-amz-security-token';

/** Returns the session token in the headers or the URL. Clients spell the parameter in two ways. */
export function findSessionToken({ headers, target: { query } }: SignedRequest): string | undefined {
  return headers.get(TOKEN_NAME) ?? query.get('X-Amz-Security-Token') ?? query.get(TOKEN_NAME);
}

/** Removes the token from a text for an error document, because clients write those to their logs. */
export function withoutToken(text: string, token: string | undefined): string {
  return token ? text.replaceAll(token, '[token]') : text;
}

/** Compares in a time that does not depend on where the signatures differ. */
export function sameSignature(expected: string, provided: string): boolean {
  const a = Buffer.from(expected);
  const b = Buffer.from(provided);
  return a.length === b.length && timingSafeEqual(a, b);
}

/** Returns the seconds since 1970 of a time such as 20130524T000000Z, or NaN. */
export function parseCompactTime(text: string): number {
  const parts = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/.exec(text);
  return parts === null
    ? NaN
    : Date.parse(`${parts[1]}-${parts[2]}-${parts[3]}T${parts[4]}:${parts[5]}:${parts[6]}Z`) / 1000;
}

/**
 * Returns the time of a request that is signed in its headers, in seconds.
 * @throws S3Error if it is missing or far from `now`
 */
export function requestTime(headers: ReadonlyMap<string, string>, now: number): number {
  const text = headers.get('x-amz-date') ?? headers.get('date') ?? '';
  const seconds = / (GMT|UTC|[+-]\d{4})$/.test(text) ? Date.parse(text) / 1000 : parseCompactTime(text);
  if (!(seconds >= 0)) {
    throw new S3Error('AccessDenied', 'AWS authentication requires a valid Date or x-amz-date header');
  }
  if (Math.abs(seconds - now) <= CLOCK_SKEW_SECONDS_MAX) return seconds;
  const fields = {
    RequestTime: text,
    ServerTime: isoTime(now),
    MaxAllowedSkewMilliseconds: CLOCK_SKEW_SECONDS_MAX * 1000,
  };
  throw new S3Error('RequestTimeTooSkewed', undefined, { fields });
}

export function expiredRequestError(now: number): S3Error {
  return new S3Error('AccessDenied', 'Request has expired', { fields: { ServerTime: isoTime(now) } });
}

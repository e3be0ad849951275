/** What both signature versions need: the lookup of an access key, the check of a request's time, and the comparison of signatures. */
import { Buffer } from 'node:buffer';
import { timingSafeEqual } from 'node:crypto';
import { isoTime } from '../../../base/values/moment.js';
import type { Accounts } from '../../../namespace/api/accounts.js';
import type { Identity, Signature } from '../api/caller.js';
import { S3Error } from '../protocol/errors.js';
import { CLOCK_SKEW_SECONDS_MAX } from '../protocol/limits.js';
import type { Target } from '../protocol/target.js';

/** A request as it was received. */
export interface SignedRequest {
  readonly method: string;
  readonly target: Target;
  readonly headers: ReadonlyMap<string, string>;
}

/** The result of a successful verification. */
export interface Signed {
  readonly identity: Identity;
  readonly signature: Signature;
}

export type Directory = Pick<Accounts, 'accessKey' | 'user'>;

/** Every request looks its key up again, so a key that is revoked in any way stops working at once. @throws S3Error InvalidAccessKeyId */
export function findKey(accounts: Directory, id: string, now: number): { readonly secret: string; readonly identity: Identity } {
  const key = accounts.accessKey(id);
  const user = key && accounts.user(key.user);
  if (key === undefined || user === undefined || key.disabled || user.disabled || now >= (key.expiresSeconds ?? Infinity))
    throw new S3Error('InvalidAccessKeyId', undefined, { fields: { AWSAccessKeyId: id } });
  return { secret: key.secret, identity: { user, keyId: id } };
}

/** Compares in a time that does not depend on where the signatures differ. */
export function sameSignature(expected: string, provided: string): boolean {
  const [a, b] = [Buffer.from(expected), Buffer.from(provided)];
  return a.length === b.length && timingSafeEqual(a, b);
}

/** Returns the seconds since 1970 of a time such as 20130524T000000Z, or NaN. */
export function parseCompactTime(text: string): number {
  const parts = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/.exec(text);
  return parts === null ? NaN : Date.parse(`${parts[1]}-${parts[2]}-${parts[3]}T${parts[4]}:${parts[5]}:${parts[6]}Z`) / 1000;
}

/** Returns the time of a request that is signed in its headers, in seconds. @throws S3Error if it is missing or far from `now` */
export function requestTime(headers: ReadonlyMap<string, string>, now: number): number {
  const text = headers.get('x-amz-date') ?? headers.get('date') ?? '';
  const seconds = / (GMT|UTC|[+-]\d{4})$/.test(text) ? Date.parse(text) / 1000 : parseCompactTime(text);
  if (!(seconds >= 0)) throw new S3Error('AccessDenied', 'AWS authentication requires a valid Date or x-amz-date header');
  if (Math.abs(seconds - now) <= CLOCK_SKEW_SECONDS_MAX) return seconds;
  const fields = { RequestTime: text, ServerTime: isoTime(now), MaxAllowedSkewMilliseconds: CLOCK_SKEW_SECONDS_MAX * 1000 };
  throw new S3Error('RequestTimeTooSkewed', undefined, { fields });
}

export function expired(now: number): S3Error {
  return new S3Error('AccessDenied', 'Request has expired', { fields: { ServerTime: isoTime(now) } });
}

/** Sorts the failures of requests into operating errors, and says which of them are worth another attempt. */
import { isTlsFailure, withoutOpenSslRecord } from '../../../base/crypto/authorities.js';
import { OperatingError, type ErrnoName } from '../../../base/errors.js';
import { LOST_OBJECT_MESSAGE } from '../../../base/subcodes.js';

/**
 * Why another attempt may succeed. A `lost` request got no answer although later ones did, and a `silent` store answers
 * nothing.
 */
export type Transience = 'throttled' | 'unavailable' | 'failed' | 'unreachable' | 'stalled' | 'lost' | 'silent';

export class StoreError extends OperatingError {
  /** Undefined if another attempt would fail in the same way. */
  readonly transience: Transience | undefined;
  /** The HTTP status, if the store answered. */
  readonly status: number | undefined;
  /** The error code in the store's answer, such as "NoSuchKey". */
  readonly s3Code: string | undefined;

  constructor(
    code: ErrnoName,
    message: string,
    detail: { disk: string; hint?: string; transience?: Transience; status?: number; s3Code?: string | undefined },
  ) {
    super(code, message, detail);
    this.transience = detail.transience;
    this.status = detail.status;
    this.s3Code = detail.s3Code;
  }
}

export function errorHttpStatus(error: OperatingError): number | undefined {
  return error instanceof StoreError ? error.status : undefined;
}

export function isTransient(error: OperatingError): boolean {
  return error instanceof StoreError && error.transience !== undefined;
}

/** Returns true if the store has answered that it lacks a feature. */
export function isUnsupportedByStore(error: OperatingError): boolean {
  if (!(error instanceof StoreError)) return false;
  return error.status === 405 || error.status === 501 || UNSUPPORTED.test(error.s3Code ?? '');
}

interface Thrown {
  readonly name?: unknown;
  readonly code?: unknown;
  readonly message?: unknown;
  /** The AWS SDK adds it if a service that issues credentials has answered. */
  readonly $metadata?: { readonly httpStatusCode?: number };
}

const FULL = /^(?:XMinioStorageFull|XMinioAdminBucketQuotaExceeded|QuotaExceeded|InsufficientStorage|StorageFull)$/;
/** MinIO's SlowDownRead and SlowDownWrite mean that it has lost too many disks. */
const THROTTLED = /^(?:SlowDown$|Throttling|TooManyRequests|RequestLimitExceeded)/;
/** The request was damaged or delayed on its way, or met another one for the same key. */
const REPEATABLE = /^(?:RequestTimeout|BadDigest|ConditionalRequestConflict|OperationAborted)$/;
const WRONG_REGION = /^(?:PermanentRedirect|AuthorizationHeaderMalformed|IllegalLocationConstraintException)$/;
const UNSUPPORTED = /^(?:NotImplemented|NotSupported|Unsupported)/;
const UNREACHABLE =
  /^(?:ECONN|EHOST|ENET|EPIPE|ETIMEDOUT|ENOTFOUND|EAI_AGAIN|EADDRNOTAVAIL|ERR_STREAM_PREMATURE_CLOSE)/;
/** A store's own words are cut to this length. */
const MESSAGE_CHARACTERS_MAX = 200;

const text = (value: unknown): string =>
  typeof value === 'string' ? value.split('\n', 1).join('').slice(0, MESSAGE_CHARACTERS_MAX) : '';

/**
 * Describes the failure of a request. Even a TypeError counts as an operating error here, because Node throws one
 * for odd characters in a credentials file.
 */
export function storeFailure(thrown: unknown, disk: string): OperatingError {
  if (thrown instanceof OperatingError) return thrown;
  const error = (thrown ?? {}) as Thrown;
  const name = text(error.name);
  const code = text(error.code);
  const message = text(error.message);
  const status = error.$metadata?.httpStatusCode;
  if (status !== undefined) return describeStoreRefusal(status, name, message, disk);
  if (code === 'EMFILE' || code === 'ENFILE') {
    return new StoreError(code, 'too many files are open to connect to the store', { disk });
  }
  if (UNREACHABLE.test(code)) {
    const hint = 'Check the endpoint, the network, and that the store is running.';
    return new StoreError('ENOTCONN', `the store cannot be reached: ${message || code}`, {
      disk,
      hint,
      transience: 'unreachable',
    });
  }
  if (isTlsFailure(code)) {
    const hint =
      'Check that the endpoint uses TLS under this name. For a private certificate authority, add "&ca=FILE" to the address.';
    const reason = withoutOpenSslRecord(message);
    return new StoreError('ENOTCONN', `the TLS connection to the store failed: ${reason}`, { disk, hint });
  }
  return new StoreError('EIO', `a request to the store failed: ${message || name}`, { disk, transience: 'failed' });
}

/** MinIO reports an internal error if its disk fills up during an upload. Only the message gives the cause. */
function hasFilledUp(name: string, message: string): boolean {
  return name === 'InternalError' && /no space left on device/i.test(message);
}

/** Describes an answer with an error's status, code and message. */
export function describeStoreRefusal(
  status: number,
  givenCode: unknown,
  givenMessage: unknown,
  disk: string,
): StoreError {
  const name = text(givenCode);
  const message = text(givenMessage);
  const isS3 = !/^(?:Unknown|Error$|\w*(?:Syntax|Type)Error|\d*$)/.test(name);
  const s3Code = isS3 ? name : undefined;
  const answer = isS3 ? `${name}: ${message}` : `HTTP status ${status}`;
  const fail = (code: ErrnoName, what: string, more: { hint?: string; transience?: Transience } = {}): StoreError =>
    new StoreError(code, `${what} (${answer})`, { disk, status, s3Code, ...more });
  if (name === 'NoSuchKey' || name === 'NoSuchVersion') return fail('ENOENT', 'the store has no such object');
  if (name === 'NoSuchBucket') {
    return fail('ENXIO', 'the bucket does not exist', { hint: 'Create it in the store, or correct the address.' });
  }
  if (status === 500 && message === LOST_OBJECT_MESSAGE) return fail('EBADMSG', 'the store cannot read the object');
  if (status === 507 || FULL.test(name) || hasFilledUp(name, message)) return fail('ENOSPC', 'the store is full');
  // Backblaze reports the account's caps as a denial of access.
  if (status === 403 && /\bcap exceeded/i.test(message)) {
    const hint = 'Raise the cap in the account at the provider.';
    if (/storage cap/i.test(message)) return fail('ENOSPC', 'the store is full', { hint });
    return fail('EACCES', 'the store refused access', { hint });
  }
  if (status === 429 || THROTTLED.test(name)) {
    return fail('ETIMEDOUT', 'the store keeps asking for fewer requests', { transience: 'throttled' });
  }
  if (status === 503) return fail('ETIMEDOUT', 'the store is overloaded or unavailable', { transience: 'unavailable' });
  if (status === 502 || status === 504) {
    return fail('EIO', 'a gateway before the store cannot reach it', { transience: 'failed' });
  }
  if (status === 413 || name === 'EntityTooLarge') {
    return fail('EIO', 'the store, or a proxy before it, refuses an object of this size', {
      hint: 'Allow requests of 9 MiB there.',
    });
  }
  if (name === 'RequestTimeTooSkewed') {
    return fail('EIO', 'the clocks of this machine and the store differ', {
      hint: 'Synchronise them.',
      transience: 'failed',
    });
  }
  if (name === 'InvalidObjectState') {
    return fail('EIO', 'the store has archived the object', {
      hint: 'Restore it there, and remove the rule that archives it.',
    });
  }
  // A request may have been cut short on its way, but MinIO also answers so if its disk fills up near an object's end.
  if (name === 'IncompleteBody') {
    return fail('EIO', 'the store failed, and may be full', { hint: 'Check its free space.', transience: 'failed' });
  }
  if (status === 408 || REPEATABLE.test(name) || (status >= 500 && status !== 501) || status < 300) {
    return fail('EIO', 'the store failed', { transience: 'failed' });
  }
  if (WRONG_REGION.test(name) || status < 400) {
    return fail('ENXIO', 'the bucket is not at this endpoint or in this region', {
      hint: 'Correct "endpoint" or "region" in the address.',
    });
  }
  if (status === 401 || status === 403 || /Token/.test(name)) {
    return fail('EACCES', 'the store refused access', {
      hint: 'Check the credentials. They must allow listing, reading, writing and deleting.',
    });
  }
  return fail(
    'EIO',
    'the store refused a request',
    isS3 ? {} : { hint: 'Check that the endpoint is the S3 API of the store.' },
  );
}

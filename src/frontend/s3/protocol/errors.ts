/** The errors of the S3 API: one list of codes, and the translation of the store's errors into them. */
import { OperatingError, asOperatingError, type ErrnoName } from '../../../base/errors.js';
import { LOST_OBJECT_MESSAGE, SUBCODES } from '../../../base/subcodes.js';
import { LockError } from '../../../engine/namespace/api/locks.js';
import { QuotaError } from '../../../engine/namespace/api/quota-error.js';
import { MirrorError } from '../../../engine/namespace/api/mirror-error.js';
import { isFileForbidden, ObjectError } from '../../../engine/namespace/api/object-store.js';

/** The HTTP status and the default message of each code. */
const CODES = {
  AccessControlListNotSupported: [400, 'The bucket does not allow ACLs.'],
  AccessDenied: [403, 'Access Denied'],
  AccessForbidden: [403, 'The CORS rules of the bucket do not allow this request.'],
  AuthorizationHeaderMalformed: [400, 'The Authorization header is malformed.'],
  AuthorizationQueryParametersError: [400, 'The signature parameters in the query are malformed.'],
  BadDigest: [400, 'The digest that you sent does not match the content that was received.'],
  BadRequest: [400, 'The request is malformed.'],
  BucketAlreadyExists: [409, 'The bucket name is not available.'],
  BucketAlreadyOwnedByYou: [409, 'You already own this bucket.'],
  BucketNotEmpty: [409, 'The bucket is not empty.'],
  ConditionalRequestConflict: [409, 'The object changed during the request. Try again.'],
  EntityTooLarge: [400, 'The upload exceeds the maximum allowed size.'],
  EntityTooSmall: [400, 'The upload is smaller than the minimum allowed size.'],
  ExpiredToken: [400, 'The session token has expired.'],
  ExpiredTokenException: [400, 'The web identity token has expired.'],
  IDPCommunicationError: [400, 'The keys of the identity provider cannot be fetched. Try again.'],
  IllegalLocationConstraintException: [400, 'The location constraint is not the region of this server.'],
  IllegalVersioningConfigurationException: [400, 'The versioning configuration must have a Status.'],
  IncompleteBody: [400, 'The body does not have the announced length.'],
  IncorrectNumberOfFilesInPostRequest: [400, 'A POST upload requires exactly one file.'],
  InsufficientStorage: [507, 'The pool is full.'],
  InternalError: [500, 'The server could not complete the request. Try again.'],
  InvalidAccessKeyId: [403, 'The access key does not exist, is disabled or has expired.'],
  InvalidAction: [400, 'The action is not valid.'],
  InvalidArgument: [400, 'An argument is not valid.'],
  InvalidBucketAclWithObjectOwnership: [400, 'A bucket whose ACL has grants for others cannot disable ACLs.'],
  InvalidBucketName: [400, 'The bucket name is not valid.'],
  InvalidBucketState: [409, 'The request is not valid in the current state of the bucket.'],
  InvalidDigest: [400, 'The Content-MD5 header is not valid.'],
  InvalidEncryptionAlgorithmError: [400, 'The algorithm of a customer key must be AES256.'],
  InvalidLocationConstraint: [400, 'The location constraint is not valid.'],
  InvalidPart: [400, 'A part was not found, or its ETag does not match.'],
  InvalidPartOrder: [400, 'The parts are not in ascending order.'],
  InvalidPolicyDocument: [400, 'The policy of the form is not valid.'],
  InvalidRange: [416, 'The requested range is not satisfiable.'],
  InvalidRedirectLocation: [
    400,
    'The redirect location must begin with "/", "http://" or "https://", and have at most 2048 bytes.',
  ],
  InvalidRequest: [400, 'The request is not valid.'],
  InvalidRetentionPeriod: [400, 'The default retention period is not valid.'],
  InvalidIdentityToken: [400, 'The web identity token is not valid.'],
  InvalidStorageClass: [400, 'The storage class is not valid.'],
  InvalidTag: [400, 'A tag is not valid.'],
  InvalidToken: [400, 'The session token is not valid, belongs to another access key, or has been revoked.'],
  InvalidURI: [400, 'The URI could not be parsed.'],
  KeyConflict: [409, 'A file is in the way of this key.'],
  KeyTooLongError: [400, 'The key is too long.'],
  MalformedACLError: [400, 'The ACL is not valid.'],
  MalformedPOSTRequest: [400, 'The body of the POST request is not well-formed multipart/form-data.'],
  MalformedPolicy: [400, 'The policy is not valid.'],
  MalformedPolicyDocument: [400, 'The session policy is not valid.'],
  MalformedTrailerError: [400, 'The trailer of the body is malformed.'],
  MalformedXML: [400, 'The XML is not well-formed or does not match the schema.'],
  MaxMessageLengthExceeded: [400, 'The request is too large.'],
  MaxPostPreDataLengthExceededError: [400, 'The form fields before the file are too large.'],
  MetadataTooLarge: [400, 'The metadata exceeds the maximum allowed size.'],
  MethodNotAllowed: [405, 'The method is not allowed for this resource.'],
  MissingAction: [400, 'The request needs the parameter Action.'],
  MissingAuthenticationToken: [403, 'The request is not signed.'],
  MissingContentLength: [411, 'The request must have a Content-Length header.'],
  MissingRequestBodyError: [400, 'The body of the request is empty.'],
  NoSuchBucket: [404, 'The specified bucket does not exist.'],
  NoSuchBucketPolicy: [404, 'The bucket has no policy.'],
  NoSuchCORSConfiguration: [404, 'The bucket has no CORS configuration.'],
  NoSuchKey: [404, 'The specified key does not exist.'],
  NoSuchLifecycleConfiguration: [404, 'The bucket has no lifecycle configuration.'],
  NoSuchObjectLockConfiguration: [404, 'The object has no retention.'],
  NoSuchPublicAccessBlockConfiguration: [404, 'The bucket has no public access block configuration.'],
  NoSuchTagSet: [404, 'The bucket has no tags.'],
  NoSuchUpload: [404, 'The multipart upload does not exist. It may have been aborted or completed.'],
  NoSuchVersion: [404, 'The specified version does not exist.'],
  NoSuchWebsiteConfiguration: [404, 'The bucket has no website configuration.'],
  NotImplemented: [501, 'The request needs a feature that is not implemented.'],
  ObjectLockConfigurationNotFoundError: [404, 'The bucket has no Object Lock configuration.'],
  OperationAborted: [409, 'A conflicting operation is in progress. Try again.'],
  OwnershipControlsNotFoundError: [404, 'The bucket has no ownership controls.'],
  PackedPolicyTooLarge: [400, 'The session policies are too large.'],
  PreconditionFailed: [412, 'At least one of the preconditions did not hold.'],
  QuotaExceeded: [403, 'The quota is exceeded.'],
  ReplicationConfigurationNotFoundError: [404, 'The bucket has no replication configuration.'],
  RequestHeaderSectionTooLarge: [400, 'The headers of the request are too large.'],
  RequestTimeTooSkewed: [403, "The difference between the request's time and the server's time is too large."],
  RequestTimeout: [400, 'The connection was not read from or written to within the timeout.'],
  ServerSideEncryptionConfigurationNotFoundError: [404, 'The bucket has no encryption configuration.'],
  ServiceUnavailable: [503, 'The server cannot handle the request now.'],
  SignatureDoesNotMatch: [
    403,
    'The signature does not match the one that the server calculated. Check your key and signing method.',
  ],
  SlowDown: [503, 'Please reduce your request rate.'],
  TooManyBuckets: [400, 'The pool has the maximum number of buckets.'],
  UnresolvableGrantByEmailAddress: [
    400,
    'Users have no e-mail addresses. Name the grantee by its id, which is its name.',
  ],
  ValidationError: [400, 'A parameter is not valid.'],
  XAmzContentSHA256Mismatch: [400, 'The x-amz-content-sha256 header does not match the content that was received.'],
} as const satisfies Record<string, readonly [number, string]>;

export type S3ErrorCode = keyof typeof CODES;

export interface S3ErrorDetail {
  /** More elements of the error document, such as `Key` or `ArgumentName`. */
  readonly fields?: Readonly<Record<string, string | number | undefined>>;
  /** More headers of the response. */
  readonly headers?: Readonly<Record<string, string | number | undefined>>;
  readonly cause?: unknown;
}

function errnoOfStatus(status: number): 'ENOENT' | 'EINVAL' | 'EIO' {
  if (status === 404) return 'ENOENT';
  return status < 500 ? 'EINVAL' : 'EIO';
}

/** An operating error that the client receives as an error document. */
export class S3Error extends OperatingError {
  readonly status: number;
  readonly fields: NonNullable<S3ErrorDetail['fields']>;
  readonly headers: NonNullable<S3ErrorDetail['headers']>;

  constructor(
    readonly s3Code: S3ErrorCode,
    message?: string,
    detail: S3ErrorDetail = {},
  ) {
    const [status, standard] = CODES[s3Code];
    // The stack trace is most of the cost of a refusal, and only a failure of the server needs one.
    const { stackTraceLimit } = Error;
    if (status !== 500) Error.stackTraceLimit = 0;
    super(errnoOfStatus(status), message ?? standard, { cause: detail.cause });
    Error.stackTraceLimit = stackTraceLimit;
    this.status = status;
    this.fields = detail.fields ?? {};
    this.headers = detail.headers ?? (s3Code === 'SlowDown' ? { 'Retry-After': 1 } : {});
  }
}

const BY_REASON: Readonly<Record<ObjectError['reason'], S3ErrorCode>> = {
  NoSuchBucket: 'NoSuchBucket',
  NoSuchUpload: 'NoSuchUpload',
  BucketExists: 'BucketAlreadyExists',
  BucketNotEmpty: 'BucketNotEmpty',
  InvalidBucketName: 'InvalidBucketName',
  TooManyBuckets: 'TooManyBuckets',
  KeyTooLong: 'KeyTooLongError',
  MetadataTooLarge: 'MetadataTooLarge',
  InvalidPart: 'InvalidPart',
  KeyConflict: 'KeyConflict',
  FileForbidden: 'AccessDenied',
  InvalidBucketState: 'InvalidBucketState',
  NoObjectLock: 'InvalidRequest',
  MountedExclusively: 'ServiceUnavailable',
  ReplicaChanging: 'ServiceUnavailable',
  KeyMoved: 'ServiceUnavailable',
  KeyMoving: 'ServiceUnavailable',
  // Clients retry after a 503, and the next attempt opens the new content.
  ObjectChanged: 'ServiceUnavailable',
};

/** The messages of these errors may name disks and paths, so the client gets a fixed text. */
const BY_ERRNO: Readonly<Partial<Record<ErrnoName, readonly [S3ErrorCode, string?]>>> = {
  EDQUOT: ['QuotaExceeded'],
  ENOSPC: ['InsufficientStorage'],
  EROFS: ['ServiceUnavailable', 'The pool is read-only.'],
  EAGAIN: ['SlowDown'],
  EBUSY: ['SlowDown'],
  ENOMEM: ['SlowDown'],
  EFBIG: ['EntityTooLarge'],
  E2BIG: ['MetadataTooLarge'],
  ENAMETOOLONG: ['KeyTooLongError'],
  EPERM: ['AccessDenied'],
  EACCES: ['AccessDenied'],
};

/**
 * Returns what the client is told about a failure. The original is its `cause`.
 * @throws `thrown` itself if it is a programmer error, which ends the process
 */
export function asS3Error(thrown: unknown): S3Error {
  if (thrown instanceof S3Error) return thrown;
  // Every denial looks the same to the client.
  if (isFileForbidden(thrown)) return new S3Error('AccessDenied', undefined, { cause: thrown });
  if (thrown instanceof ObjectError) return new S3Error(BY_REASON[thrown.reason], thrown.message, { cause: thrown });
  if (thrown instanceof LockError || thrown instanceof MirrorError) {
    return new S3Error('AccessDenied', `Access Denied: ${thrown.message}.`, { cause: thrown });
  }
  if (thrown instanceof QuotaError) {
    return new S3Error('QuotaExceeded', `The quota is exceeded: ${thrown.message}.`, { cause: thrown });
  }
  const cause = asOperatingError(thrown);
  if (cause.subcode === SUBCODES.dataLost) return new S3Error('InternalError', LOST_OBJECT_MESSAGE, { cause });
  const [code, message] = BY_ERRNO[cause.code] ?? ['InternalError'];
  return new S3Error(code, message, { cause });
}

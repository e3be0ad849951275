/** Starts multipart uploads, receives and lists their parts, and aborts them. */
import { ObjectError, type MultipartUpload, type UploadName } from '../../../engine/namespace/api/object-store.js';
import { decodeS3Acl } from '../access/acl.js';
import type { WrittenContent } from '../access/request.js';
import type { S3Request, S3Response } from '../api/exchange.js';
import {
  readChoiceParameter,
  readIntegerParameter,
  readPageSize,
  parseInteger,
  type BucketCall,
} from '../calls/call.js';
import { preconditionFailed } from '../calls/condition.js';
import { quoteEtag, userXml, xmlTime } from '../calls/formats.js';
import { PARTS_MAX } from '../calls/limits.js';
import { wantedClass } from '../calls/storage-class.js';
import { keyOfNewObject } from '../encryption/configuration.js';
import { plainPart } from '../encryption/content.js';
import { CustomerKey } from '../encryption/customer-key.js';
import { parseCustomerKey } from '../encryption/headers.js';
import { abortHeaders } from '../lifecycle/operations.js';
import { permitNewObject, policyHeaders } from '../permissions/new-objects.js';
import { S3Error } from '../protocol/errors.js';
import { element, group, xmlDocument } from '../protocol/xml.js';
import { checkRepeatedLock, wantedLock } from '../versions/object-locks.js';
import {
  algorithmNamed,
  CHECKSUM_TYPES,
  checksumHeader,
  checksumType,
  checksumValueXml,
  wantedAlgorithm,
} from './checksums.js';
import { requiredSeconds } from './conditions.js';
import { parseMetadataHeaders } from '../calls/metadata.js';
import { describeContent, withBody } from './writing.js';

/** Formats the id of an upload for clients. The fixed width makes the order of the texts that of the numbers. */
export const uploadIdText = (id: number): string => id.toString(16).padStart(16, '0');

export function parseUploadId(text: string): number | undefined {
  return /^00[01][\da-f]{13}$/.test(text) ? parseInt(text, 16) : undefined;
}

export function parseUploadName({ key, query }: S3Request): UploadName {
  const id = parseUploadId(query.get('uploadId') ?? '');
  if (id === undefined || id === 0) throw new S3Error('NoSuchUpload');
  return { key, id };
}

/**
 * Describes an upload to policies, by its initiator and the headers with which it was created. A missing upload has no
 * content, so that only a sender with the permission learns that it is missing.
 */
export async function uploadContent({ store, bucket, request: { key, query } }: BucketCall): Promise<WrittenContent> {
  try {
    const { headers = new Map<string, string>(), initiator } = await store.uploads.get(bucket, {
      key,
      id: parseUploadId(query.get('uploadId') ?? '') ?? 0,
    });
    return { headers, initiator };
  } catch (error) {
    if (error instanceof ObjectError && error.reason === 'NoSuchUpload') return { headers: new Map() };
    throw error;
  }
}

/** The entry of an upload's headers that holds the check value of its customer key. */
const KEY_CHECK = 'customer-key-check';

/** Returns the stored value that verifies an upload's customer key, if it has one. */
export const uploadKeyCheck = (upload: MultipartUpload): string | undefined => upload.headers?.get(KEY_CHECK);

/** Returns the customer key of an upload, if it has one. @throws S3Error unless the request has the same */
export function keyOfUpload({ request, random }: BucketCall, upload: MultipartUpload): CustomerKey | undefined {
  return CustomerKey.open(parseCustomerKey(request), uploadKeyCheck(upload), random);
}

/** Works like `keyOfUpload` for a request that moves no content, and so need not have the key. */
export function optionalKeyOfUpload(call: BucketCall, upload: MultipartUpload): CustomerKey | undefined {
  return parseCustomerKey(call.request) && keyOfUpload(call, upload);
}

export function parsePartNumber({ query }: S3Request): number {
  return parseInteger('partNumber', query.get('partNumber') ?? '', 1, PARTS_MAX);
}

/** Returns the elements that describe an upload in both listings. */
export function uploadXml(upload: MultipartUpload, { store, bucket }: BucketCall): string {
  return [
    element('UploadId', uploadIdText(upload.id)),
    userXml('Initiator', upload.initiator),
    userXml('Owner', decodeS3Acl(bucket, upload.metadata).owner ?? bucket.owner),
    element('StorageClass', store.classes.nameOf(upload.storageClass)),
    element('ChecksumAlgorithm', upload.checksumAlgorithm || undefined),
    element('ChecksumType', upload.checksumType || undefined),
  ].join('');
}

export async function createUpload(call: BucketCall): Promise<S3Response> {
  const { store, bucket } = call;
  const { key, headers, identity } = call.request;
  const lock = wantedLock(call);
  const algorithm = wantedAlgorithm(headers);
  const wantedType = readChoiceParameter(headers, 'x-amz-checksum-type', CHECKSUM_TYPES);
  if (algorithm === undefined && wantedType !== undefined) {
    throw new S3Error('InvalidRequest', 'The header x-amz-checksum-type requires x-amz-checksum-algorithm.');
  }
  const type = algorithm && checksumType(algorithm, wantedType);
  const checksum = { checksumAlgorithm: algorithm ?? '', checksumType: type ?? '' };
  const metadata = await permitNewObject(call, headers, parseMetadataHeaders(headers));
  const initiator = identity?.user.name ?? '';
  const kept = new Map(policyHeaders(headers));
  const customerKey = keyOfNewObject(call);
  if (customerKey !== undefined) kept.set(KEY_CHECK, customerKey.check);
  const upload = await store.uploads.create(bucket, {
    key,
    initiator,
    metadata,
    lock,
    headers: kept,
    storageClass: wantedClass(call),
    ...checksum,
  });
  const name = [element('Bucket', bucket.name), element('Key', key), element('UploadId', uploadIdText(upload.id))];
  return {
    headers: { 'x-amz-checksum-algorithm': algorithm, 'x-amz-checksum-type': type, ...abortHeaders(bucket, upload) },
    xml: xmlDocument('InitiateMultipartUploadResult', ...name),
  };
}

export async function uploadPart(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const number = parsePartNumber(request);
  const upload = await store.uploads.get(bucket, parseUploadName(request));
  checkRepeatedLock(call, upload);
  const key = keyOfUpload(call, upload);
  const { storageClass } = upload;
  return withBody(
    call,
    { algorithm: algorithmNamed(upload.checksumAlgorithm), key, part: number, upload: upload.id, storageClass },
    async (draft, digests) => {
      const { etag, checksum: stored } = describeContent(digests, key);
      await store.uploads.putPart(bucket, upload, draft, { number, etag, checksum: stored?.value ?? '' });
      const { checksum } = digests;
      return {
        headers: { etag: quoteEtag(etag), ...(checksum && { [checksumHeader(checksum.algorithm)]: checksum.value }) },
      };
    },
  );
}

export async function listParts(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const limit = readPageSize(request.query, 'max-parts');
  const after = readIntegerParameter(request.query, 'part-number-marker') ?? 0;
  const upload = await store.uploads.get(bucket, parseUploadName(request));
  const found = await store.uploads.parts(bucket, upload, Math.min(after, PARTS_MAX), limit + 1);
  const key = optionalKeyOfUpload(call, upload);
  const page = found
    .slice(0, limit)
    .map((part) => (uploadKeyCheck(upload) === undefined ? part : plainPart(part, key)));
  const entries = page.map(({ number, modified, etag, size, checksum }) =>
    group(
      'Part',
      element('PartNumber', number),
      element('LastModified', xmlTime(modified)),
      element('ETag', quoteEtag(etag)),
      element('Size', size),
      checksumValueXml(upload.checksumAlgorithm, checksum),
    ),
  );
  const xml = xmlDocument(
    'ListPartsResult',
    element('Bucket', bucket.name),
    element('Key', upload.key),
    uploadXml(upload, call),
    element('PartNumberMarker', after),
    element('NextPartNumberMarker', page.at(-1)?.number ?? after),
    element('MaxParts', limit),
    element('IsTruncated', limit > 0 && found.length > limit),
    ...entries,
  );
  return { headers: abortHeaders(bucket, upload), xml };
}

export async function abortUpload({ store, bucket, request }: BucketCall): Promise<S3Response> {
  const name = parseUploadName(request);
  const condition = 'x-amz-if-match-initiated-time';
  const seconds = requiredSeconds(condition, request.headers.get(condition));
  if (seconds !== undefined && seconds !== (await store.uploads.get(bucket, name)).created.seconds) {
    throw preconditionFailed(condition);
  }
  await store.uploads.abort(bucket, name);
  return { status: 204 };
}

/** CompleteMultipartUpload: checks the client's list of parts against the stored ones, and has the store join them. */
import {
  ObjectError,
  type Checksum,
  type Part,
  type MultipartUpload,
  type UploadName,
  type ObjectInfo,
  type ObjectSummary,
} from '../../../engine/namespace/api/object-store.js';
import { CHECKSUM_ALGORITHMS, type S3Response } from '../api/exchange.js';
import { fileOwner } from '../calls/access.js';
import { readChoiceParameter, readIntegerParameter, parseInteger, type BucketCall } from '../calls/call.js';
import { quoteEtag, unquoted, urlEncoded } from '../calls/formats.js';
import { PART_BYTES_MIN, PARTS_AT_A_TIME, PARTS_MAX } from '../calls/limits.js';
import { plainPart, tableOfParts } from '../encryption/content.js';
import type { CustomerKey } from '../encryption/customer-key.js';
import { causeOfReplicable } from '../events/cause.js';
import { permitNewObject } from '../permissions/new-objects.js';
import { S3Error } from '../protocol/errors.js';
import { XML_BYTES_MAX } from '../protocol/limits.js';
import { element, readXml, xmlDocument, type XmlElement } from '../protocol/xml.js';
import { checkRepeatedLock } from '../versions/object-locks.js';
import {
  algorithmNamed,
  CHECKSUM_TYPES,
  checksumHeader,
  checksumType,
  checksumXml,
  joinChecksums,
  joinEtags,
} from './checksums.js';
import { writeCondition } from './conditions.js';
import { uploadKeyCheck, optionalKeyOfUpload, parseUploadName } from './uploads.js';
import { createdHeaders } from './writing.js';

/** A part as the client names it. */
interface ListedPart {
  readonly number: number;
  readonly etag: string;
  readonly checksums: readonly string[];
}

const CHECKSUM_ELEMENTS = CHECKSUM_ALGORITHMS.map((algorithm) => `Checksum${algorithm}`);

function listedPart(part: XmlElement): ListedPart {
  // Some clients repeat the other elements that ListParts gave them.
  part.only('PartNumber', 'ETag', 'Size', 'LastModified', ...CHECKSUM_ELEMENTS);
  return {
    number: parseInteger('PartNumber', part.required('PartNumber').text.trim(), 1, PARTS_MAX),
    etag: unquoted(part.required('ETag').text),
    checksums: part.children.flatMap(({ name, text }) => (CHECKSUM_ELEMENTS.includes(name) && text.trim()) || []),
  };
}

async function readList({ request, clock }: BucketCall): Promise<ListedPart[]> {
  const document = await readXml(await request.body.buffer(XML_BYTES_MAX, false), 'CompleteMultipartUpload', clock);
  const listed: ListedPart[] = [];
  for (const child of document.only('Part').children) {
    const part = listedPart(child);
    if (part.number <= (listed.at(-1)?.number ?? 0)) throw new S3Error('InvalidPartOrder');
    listed.push(part);
    if (listed.length % PARTS_AT_A_TIME === 0) await clock.yield();
  }
  if (listed.length === 0) throw new S3Error('MalformedXML', 'The request must list at least one part.');
  return listed;
}

/** Returns the stored parts that the client has listed. */
function choose(listed: readonly ListedPart[], stored: readonly Part[]): Part[] {
  const byNumber = new Map(stored.map((part) => [part.number, part]));
  const parts = listed.map(({ number, etag, checksums }) => {
    const part = byNumber.get(number);
    if (part?.etag === etag && checksums.every((value) => value === part.checksum)) return part;
    const message = `Part ${number} was not uploaded, or has another ETag or checksum.`;
    throw new S3Error('InvalidPart', message, { fields: { PartNumber: number, ETag: etag } });
  });
  const small = parts.slice(0, -1).find(({ size }) => size < PART_BYTES_MIN);
  if (small === undefined) return parts;
  const fields = { PartNumber: small.number, ProposedSize: small.size, MinSizeAllowed: PART_BYTES_MIN };
  throw new S3Error('EntityTooSmall', `Only the last part may be smaller than ${PART_BYTES_MIN} bytes.`, { fields });
}

/**
 * Returns the object's checksum, and compares it with the one in the request. An upload that was started without an
 * algorithm can still get a checksum, if the client has sent one with each part.
 */
async function verifiedChecksum(
  call: BucketCall,
  upload: MultipartUpload,
  parts: readonly Part[],
): Promise<Checksum | undefined> {
  const { headers } = call.request;
  const sent = CHECKSUM_ALGORITHMS.filter((each) => headers.has(checksumHeader(each)));
  const algorithm = algorithmNamed(upload.checksumAlgorithm) ?? sent[0];
  if (algorithm === undefined) return undefined;
  if (sent.some((each) => each !== algorithm)) {
    throw new S3Error('InvalidRequest', `The checksum of this upload must be ${algorithm}.`);
  }
  if (parts.some(({ checksum }) => checksum === '')) {
    throw new S3Error(
      'InvalidRequest',
      'The checksum cannot be verified, because the upload was created without an algorithm.',
    );
  }
  const expected = headers.get(checksumHeader(algorithm));
  const wantedType = readChoiceParameter(headers, 'x-amz-checksum-type', CHECKSUM_TYPES);
  const impliedType = algorithm.startsWith('CRC') && expected?.includes('-') === false ? 'FULL_OBJECT' : undefined;
  const type = upload.checksumType || checksumType(algorithm, wantedType ?? impliedType);
  if ((wantedType ?? type) !== type) throw new S3Error('BadDigest', `The checksum type of this upload is ${type}.`);
  const checksum = await joinChecksums(call, algorithm, type, parts);
  if (expected !== undefined && expected !== checksum.value && `${expected}-${parts.length}` !== checksum.value) {
    throw new S3Error('BadDigest', `The ${algorithm} that you sent does not match the parts.`);
  }
  return checksum;
}

async function plainParts(
  { clock }: BucketCall,
  stored: readonly Part[],
  key: CustomerKey | undefined,
): Promise<Part[]> {
  const parts: Part[] = [];
  for (const part of stored) {
    parts.push(plainPart(part, key));
    if (parts.length % (8 * PARTS_AT_A_TIME) === 0) await clock.yield();
  }
  return parts;
}

type Completed = ObjectSummary & Pick<ObjectInfo, 'checksum' | 'metadata'>;

async function complete(
  call: BucketCall,
  name: UploadName,
  listed: readonly ListedPart[],
  etag: string,
): Promise<Completed> {
  const { store, bucket, request } = call;
  const upload = await store.uploads.get(bucket, name);
  checkRepeatedLock(call, upload);
  // The sender need not be the initiator, whose permission for the ACL, the tags and the lock must not pass to it.
  if (upload.headers !== undefined) await permitNewObject(call, upload.headers, upload.metadata);
  const stored = await store.uploads.parts(bucket, name, 0, PARTS_MAX);
  const check = uploadKeyCheck(upload);
  const key = optionalKeyOfUpload(call, upload);
  // Without the key, the checksums of encrypted parts cannot be read. Their ETags identify them, and the object gets no
  // checksum.
  const isSealed = check !== undefined && key === undefined;
  if (isSealed && CHECKSUM_ALGORITHMS.some((each) => request.headers.has(checksumHeader(each)))) {
    throw new S3Error('InvalidRequest', 'The checksum cannot be verified without the customer key of the upload.');
  }
  const parts = choose(
    isSealed ? listed.map((part) => ({ ...part, checksums: [] })) : listed,
    check === undefined ? stored : await plainParts(call, stored, key),
  );
  const size = parts.reduce((sum, part) => sum + part.size, 0);
  if ((readIntegerParameter(request.headers, 'x-amz-mp-object-size') ?? size) !== size) {
    throw new S3Error('InvalidRequest', `The parts have ${size} bytes, which differs from x-amz-mp-object-size.`);
  }
  const checksum = isSealed ? undefined : await verifiedChecksum(call, upload, parts);
  const precondition = writeCondition(request.headers, name.key);
  const options = {
    owner: fileOwner(call),
    etag,
    checksum: checksum && key ? { ...checksum, value: key.sealChecksum(checksum.value) } : checksum,
    encryption: check === undefined ? undefined : { check, size },
    precondition,
    cause: await causeOfReplicable(call, 's3:ReplicateObject'),
  };
  const numbers = new Set(parts.map(({ number }) => number));
  const joined = stored.filter(({ number }) => numbers.has(number));
  const object = await store.uploads.complete(bucket, name, joined, options, options.encryption && tableOfParts(parts));
  return { ...object, checksum, metadata: upload.metadata };
}

export async function completeUpload(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const name = parseUploadName(request);
  const listed = await readList(call);
  const etag = joinEtags(listed);
  const object = await complete(call, name, listed, etag).catch(async (error: unknown) => {
    if (!(error instanceof ObjectError) || error.reason !== 'NoSuchUpload') throw error;
    // A client repeats the request if the response was lost. That succeeds while the key still has the upload's
    // content.
    const info = await store.head(bucket, name.key);
    if (info?.upload !== name.id || info.etag !== etag) throw error;
    // The first request may still be waiting for the disks.
    await store.settled();
    return { ...info, checksum: info.customerKey === undefined ? info.checksum : undefined };
  });
  const xml = xmlDocument(
    'CompleteMultipartUploadResult',
    element('Location', `${request.bucketUrl}/${urlEncoded(name.key)}`),
    element('Bucket', bucket.name),
    element('Key', name.key),
    element('ETag', quoteEtag(etag)),
    checksumXml(object.checksum),
  );
  return { headers: createdHeaders(bucket, object, object.metadata), xml };
}

/** GetObject, HeadObject and GetObjectAttributes. */
import { Buffer } from 'node:buffer';
import { UNCACHED_HEADER } from '../../../base/data/store-protocol.js';
import {
  ObjectError,
  type Checksum,
  type ObjectInfo,
  type ObjectPart,
  type ObjectReader,
} from '../../../engine/namespace/api/object-store.js';
import type { S3Request, S3Response } from '../api/exchange.js';
import type { ReaderPurpose } from '../api/store.js';
import { type ObjectName, decideCall, demandOnObject } from '../calls/access.js';
import {
  readChoiceParameter,
  readIntegerParameter,
  invalidArgument,
  readPageSize,
  type BucketCall,
  type ReadingCall,
  type Recheck,
} from '../calls/call.js';
import { httpTime, quoteEtag } from '../calls/formats.js';
import { PARTS_MAX } from '../calls/limits.js';
import { STORAGE_CLASS } from '../calls/storage-class.js';
import { sendDirectly, type OpenedObject } from '../direct/delegation.js';
import { decrypting } from '../encryption/content.js';
import { CustomerKey } from '../encryption/customer-key.js';
import { parseCustomerKey } from '../encryption/headers.js';
import { REPLICATION_STATUS } from '../events/cause.js';
import { EXPIRATION, expirationHeader } from '../lifecycle/operations.js';
import type { PolicyAction } from '../policy/actions.js';
import { S3Error } from '../protocol/errors.js';
import { element, group, xmlDocument } from '../protocol/xml.js';
import { notFound, parseObjectName, shownVersion, VERSION_ID } from '../versions/naming.js';
import { addLockHeaders } from '../versions/object-locks.js';
import { checksumHeaders, checksumValueXml, checksumXml } from './checksums.js';
import { checkRead, rangeApplies } from './conditions.js';
import { CONTENT_HEADERS, HEADER_VALUE, metadataHeaders, TAG_COUNT } from '../calls/metadata.js';
import { parseRange, type RequestedRange } from './ranges.js';

/** How often a request opens a file that the mount keeps changing. The client then gets a 503, and retries later. */
const OPEN_ATTEMPTS_MAX = 4;

/** A request with another method opens the source of a copy. */
const PURPOSES: Readonly<Partial<Record<string, ReaderPurpose>>> = { HEAD: 'describe', GET: 'read' };

function pastCache(reader: ObjectReader): ObjectReader {
  return {
    info: reader.info,
    parts: () => reader.parts(),
    read: (start, end) => reader.read(start, end, true),
    close: () => reader.close(),
  };
}

/**
 * Opens an object for `use`, and starts again if the mount changes the file meanwhile. It closes the reader afterwards,
 * unless the response has a `close` of its own.
 * @param keyHeaders see `parseCustomerKey`; if the request has a customer key, `use` reads the plaintext
 */
export async function withObject(
  call: ReadingCall,
  name: ObjectName,
  recheck: Recheck | undefined,
  use: (reader: ObjectReader, stored: OpenedObject) => Promise<S3Response>,
  keyHeaders?: string,
): Promise<S3Response> {
  const { method, headers } = call.request;
  const isUncached = method === 'GET' && headers.has(UNCACHED_HEADER);
  const purpose = isUncached ? undefined : PURPOSES[method];
  for (let attempt = 1; ; attempt++) {
    const reader = await call.store.open(name.bucket, name.key, name.version, purpose);
    if (reader === undefined) throw await notFound(call, name);
    let response: S3Response | undefined;
    try {
      recheck?.(reader.info);
      const key = CustomerKey.open(
        parseCustomerKey(call.request, keyHeaders),
        reader.info.customerKey?.check,
        call.random,
      );
      const source = isUncached ? pastCache(reader) : reader;
      response = await use(key === undefined ? source : decrypting(source, key), { reader, key });
      return response;
    } catch (error) {
      if (!(error instanceof ObjectError) || error.reason !== 'ObjectChanged' || attempt === OPEN_ATTEMPTS_MAX) {
        throw error;
      }
    } finally {
      if (response?.close === undefined) await reader.close();
    }
  }
}

/** What a request selects of an object. */
interface Selection {
  /** Undefined for the entire object. */
  readonly range?: RequestedRange | undefined;
  /** The checksum of exactly the selected bytes. */
  readonly checksum?: Checksum | undefined;
  readonly partsCount?: number | undefined;
}

/**
 * Parts are counted by their position, because the numbers of an upload may have gaps. Any other object has one part.
 */
function selectPart(info: ObjectInfo, parts: readonly ObjectPart[], number: number): Selection {
  const part =
    parts.length === 0 && number === 1 ? { size: info.size, checksum: info.checksum?.value ?? '' } : parts[number - 1];
  if (part === undefined) throw new S3Error('InvalidPart', `The object has no part ${number}.`);
  const start = parts.slice(0, number - 1).reduce((sum, { size }) => sum + size, 0);
  const checksum = info.checksum && { ...info.checksum, value: part.checksum };
  return { range: { start, end: start + part.size }, checksum, partsCount: parts.length || undefined };
}

async function select({ query, headers }: S3Request, reader: ObjectReader): Promise<Selection> {
  const { info } = reader;
  const number = readIntegerParameter(query, 'partNumber', 1, PARTS_MAX);
  const header = headers.get('range');
  if (number !== undefined && header !== undefined) {
    throw new S3Error('InvalidRequest', 'A request cannot have a range and a part number.');
  }
  if (number !== undefined) return selectPart(info, await reader.parts(), number);
  const range = header !== undefined && rangeApplies(headers, info) ? parseRange(header, info.size) : undefined;
  return { range, checksum: range === undefined || range.end - range.start === info.size ? info.checksum : undefined };
}

/** A browser runs no script of the page in these, and some show no PDF in a sandbox. */
const PASSIVE_TYPE = /^(application\/pdf|(audio|video)\/[\w.-]+)$/;

/**
 * Returns the headers that describe the object, with the request's `response-…` parameters in place of the stored ones.
 */
function objectHeaders(call: BucketCall, info: ObjectInfo): Record<string, string | number | undefined> {
  const { bucket, request } = call;
  const { query } = request;
  const may = (action: PolicyAction): boolean =>
    decideCall(call, { action, ...parseObjectName(call), object: info }).allowed;
  const headers = metadataHeaders(info);
  if (
    headers[TAG_COUNT] !== undefined &&
    !may(query.has('versionId') ? 's3:GetObjectVersionTagging' : 's3:GetObjectTagging')
  ) {
    headers[TAG_COUNT] = undefined;
  }
  headers.etag = quoteEtag(info.etag);
  headers[EXPIRATION] = expirationHeader(bucket, info, info.metadata);
  headers['last-modified'] = httpTime(info.modified);
  // As on AWS, STANDARD is not named.
  if (info.storageClass !== undefined) headers[STORAGE_CLASS] = call.store.classes.nameOf(info.storageClass);
  if (bucket.versioning !== undefined) headers[VERSION_ID] = shownVersion(bucket, info.version);
  const retention = info.lock.retention && may('s3:GetObjectRetention') ? info.lock.retention : undefined;
  addLockHeaders(headers, { retention, legalHold: info.lock.legalHold && may('s3:GetObjectLegalHold') });
  if (query.size > 0) {
    for (const name of CONTENT_HEADERS) {
      const text = query.get(`response-${name}`);
      if (text === undefined) continue;
      // Anyone could have a public object served as a web page. MinIO allows that, so it gets a sandbox there.
      if (request.identity === undefined) {
        if (request.compat === undefined) {
          throw new S3Error('InvalidRequest', `An anonymous request cannot have response-${name}.`);
        }
        const type = query.get('response-content-type') ?? String(headers['content-type']);
        if (!PASSIVE_TYPE.test(type)) headers['content-security-policy'] = 'sandbox allow-downloads';
      }
      const value = Buffer.from(text).toString('latin1');
      if (!HEADER_VALUE.test(value)) {
        throw invalidArgument(`response-${name}`, text, 'must not contain control characters');
      }
      headers[name] = value;
    }
  }
  return headers;
}

function notModified(call: BucketCall, info: ObjectInfo): S3Response {
  const all = objectHeaders(call, info);
  return {
    status: 304,
    headers: Object.fromEntries(
      ['etag', 'last-modified', 'cache-control', 'expires', VERSION_ID].map((name) => [name, all[name]]),
    ),
  };
}

/** Starts a read, so that a change of the file shows while the request can still open it again. */
async function startContent(
  reader: ObjectReader,
  { start, end }: RequestedRange,
): Promise<Pick<S3Response, 'content' | 'close'>> {
  const pieces = reader.read(start, end);
  const first = await pieces.next();
  async function* content(): AsyncGenerator<Uint8Array, void, undefined> {
    if (first.done !== true) yield first.value;
    yield* pieces;
  }
  return { content: content(), close: () => pieces.return().then(() => reader.close()) };
}

/** Answers a GET or HEAD of an open object. */
export async function answerRead(
  call: BucketCall,
  reader: ObjectReader,
  wantsChecksum = false,
  stored?: OpenedObject,
): Promise<S3Response> {
  const { request } = call;
  const { info } = reader;
  if (checkRead(request.headers, info) !== undefined) return notModified(call, info);
  const { range, checksum, partsCount } = await select(request, reader);
  const { start, end } = range ?? { start: 0, end: info.size };
  const headers = objectHeaders(call, info);
  // A Content-Range cannot describe an empty part.
  const isPartial = range !== undefined && end > start;
  if (call.bucket.versioning !== undefined) {
    headers[REPLICATION_STATUS] = await call.store.outbox.replicationStatus(call.bucket, info.key, info.version);
  }
  headers['accept-ranges'] = 'bytes';
  headers['content-length'] = end - start;
  if (isPartial) headers['content-range'] = `bytes ${start}-${end - 1}/${info.size}`;
  if (partsCount !== undefined) headers['x-amz-mp-parts-count'] = partsCount;
  if (wantsChecksum) Object.assign(headers, checksumHeaders(checksum));
  const status = isPartial ? 206 : 200;
  if (request.method === 'HEAD') return { status, headers };
  const direct = stored && sendDirectly(call, stored, start, end);
  return { status, headers, ...(direct ?? (await startContent(reader, { start, end }))) };
}

/** Answers GET and HEAD. */
export function getObject(call: BucketCall): Promise<S3Response> {
  const wantsChecksum = readChoiceParameter(call.request.headers, 'x-amz-checksum-mode', ['ENABLED']) !== undefined;
  return withObject(call, parseObjectName(call), call.recheck, (reader, stored) =>
    answerRead(call, reader, wantsChecksum, stored),
  );
}

function partsXml({ headers }: S3Request, { checksum }: ObjectInfo, parts: readonly ObjectPart[]): string {
  if (parts.length === 0) return '';
  const limit = readPageSize(headers, 'x-amz-max-parts');
  const after = readIntegerParameter(headers, 'x-amz-part-number-marker') ?? 0;
  const page = parts.slice(after, after + limit);
  const entries = page.map((part, index) =>
    group(
      'Part',
      element('PartNumber', after + index + 1),
      element('Size', part.size),
      checksumValueXml(checksum?.algorithm, part.checksum),
    ),
  );
  return group(
    'ObjectParts',
    element('PartsCount', parts.length),
    element('PartNumberMarker', after),
    element('NextPartNumberMarker', after + page.length),
    element('MaxParts', limit),
    element('IsTruncated', limit > 0 && after + limit < parts.length),
    ...entries,
  );
}

export async function getObjectAttributes(call: BucketCall): Promise<S3Response> {
  const { bucket, request } = call;
  const header = request.headers.get('x-amz-object-attributes');
  const wanted = (header ?? '').split(',').map((name) => name.trim());
  const known = ['ETag', 'Checksum', 'ObjectParts', 'StorageClass', 'ObjectSize'];
  if (!wanted.every((name) => known.includes(name))) {
    throw invalidArgument('x-amz-object-attributes', header, `must list some of ${known.join(', ')}`);
  }
  const name = parseObjectName(call);
  // As on AWS, the attributes need the permission to read the object too.
  const mayRead = await demandOnObject(call, name.version === undefined ? 's3:GetObject' : 's3:GetObjectVersion', name);
  return withObject(call, name, call.recheck, async (reader) => {
    const { info } = reader;
    mayRead?.(info);
    if (checkRead(request.headers, info) !== undefined) return notModified(call, info);
    const xml = xmlDocument(
      'GetObjectAttributesResponse',
      wanted.includes('ETag') ? element('ETag', info.etag) : '',
      wanted.includes('Checksum') && info.checksum !== undefined ? group('Checksum', checksumXml(info.checksum)) : '',
      wanted.includes('ObjectParts') ? partsXml(request, info, await reader.parts()) : '',
      wanted.includes('StorageClass') ? element('StorageClass', call.store.classes.nameOf(info.storageClass)) : '',
      wanted.includes('ObjectSize') ? element('ObjectSize', info.size) : '',
    );
    return {
      headers: { 'last-modified': httpTime(info.modified), [VERSION_ID]: shownVersion(bucket, info.version) },
      xml,
    };
  });
}

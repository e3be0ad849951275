/**
 * CopyObject and UploadPartCopy. A copy shares the blobs of its source, and reads them only for a digest that the
 * source lacks. If either side has a customer key, or the source is in another partition of a cluster, the data is read
 * and written.
 */
import type { Draft, ObjectInfo, ObjectReader } from '../../../engine/namespace/api/object-store.js';
import type { ChecksumAlgorithm, Digests, S3Response } from '../api/exchange.js';
import type { SourceStore } from '../api/partition.js';
import { checkBucket, demand, demandOnObject, fileOwner, type ObjectName } from '../calls/access.js';
import { readChoiceParameter, invalidArgument, type BucketCall, type Recheck } from '../calls/call.js';
import { preconditionFailed } from '../calls/condition.js';
import { quoteEtag, xmlTime } from '../calls/formats.js';
import { PUT_BYTES_MAX } from '../calls/limits.js';
import { wantedClass } from '../calls/storage-class.js';
import { keyOfNewObject } from '../encryption/configuration.js';
import { Encrypter, WHOLE_OBJECT } from '../encryption/content.js';
import { SOURCE_KEY, SSE } from '../encryption/headers.js';
import { describeEventCause } from '../events/cause.js';
import { permitNewObject } from '../permissions/new-objects.js';
import { S3Error } from '../protocol/errors.js';
import { copiedTags, tagsOfHeader } from '../protocol/tags.js';
import { decodeCopySource } from '../protocol/request-uri.js';
import { element, xmlDocument } from '../protocol/xml.js';
import { namedVersion, ownId, shownVersion, parseRequestedVersion } from '../versions/naming.js';
import { checkRepeatedLock, wantedLock } from '../versions/object-locks.js';
import { algorithmNamed, checksumValueXml, checksumXml, fullChecksum, wantedAlgorithm } from './checksums.js';
import { checkRead } from './conditions.js';
import {
  copiedDescription,
  parseDescribingHeaders,
  REDIRECT_ENTRY,
  parseRedirectHeader,
  withTags,
} from '../calls/metadata.js';
import { parseCopyRange, type RequestedRange } from './ranges.js';
import { withObject } from './reading.js';
import { keyOfUpload, parsePartNumber, parseUploadName } from './uploads.js';
import { checkedCondition, createdHeaders, describeContent, startDraft, type ObjectStorageOptions } from './writing.js';
import { withRequester } from '../calls/requester.js';

export const COPY_SOURCE = 'x-amz-copy-source';

interface Source extends ObjectName {
  readonly recheck: Recheck | undefined;
  readonly store: SourceStore;
  /** The id as the request gives it, which may be the one from before a migration. */
  readonly namedId: string | undefined;
}

/** Returns the source of a copy, if the sender may read it. */
async function sourceOf(call: BucketCall): Promise<Source> {
  const { headers, notes } = call.request;
  const header = headers.get(COPY_SOURCE) ?? '';
  const source = decodeCopySource(header);
  if (source === undefined) throw invalidArgument(COPY_SOURCE, header, 'must be BUCKET/KEY, in percent-encoded UTF-8');
  notes.source = `${source.bucket}/${source.key}`;
  const own = call.store.buckets.get(source.bucket);
  const { bucket: found = own, store = call.store } =
    (own === undefined ? await call.others?.source(source.bucket) : undefined) ?? {};
  const named = checkBucket(call, source.bucket, found, headers.get('x-amz-source-expected-bucket-owner'));
  const bucket = withRequester(call, 's3:GetObject', named, source.key);
  const id = await ownId(store, bucket, source.key, source.versionId);
  const name = { bucket, key: source.key, version: namedVersion(id) };
  const recheck = await demandOnObject(
    { ...call, store },
    name.version === undefined ? 's3:GetObject' : 's3:GetObjectVersion',
    name,
  );
  return { ...name, version: parseRequestedVersion(bucket, id), recheck, store, namedId: source.versionId };
}

/** Returns the tags that a copy inherits, if the sender may read them. */
function tagsOfSource(call: BucketCall, { bucket, key, version }: Source, object: ObjectInfo): string | undefined {
  const tags = copiedTags(object.metadata);
  const action = version === undefined ? 's3:GetObjectTagging' : 's3:GetObjectVersionTagging';
  if (tags !== undefined) demand(call, { action, partOf: 's3:GetObject', bucket, key, version, object });
  return tags;
}

/** Opens the source for `use`, and adds its version to the response. */
async function withSource(
  call: BucketCall,
  from: Source,
  use: (source: ObjectReader) => Promise<S3Response>,
): Promise<S3Response> {
  try {
    return await withObject(
      { ...call, store: from.store },
      from,
      from.recheck,
      async (source) => {
        const { headers, xml } = await use(source);
        const id = shownVersion(from.bucket, source.info.version);
        return { headers: { ...headers, [`${COPY_SOURCE}-version-id`]: id && (from.namedId ?? id) }, xml };
      },
      SOURCE_KEY,
    );
  } catch (error) {
    if (!(error instanceof S3Error) || error.s3Code !== 'MethodNotAllowed') throw error;
    throw new S3Error('InvalidRequest', 'The source of a copy cannot be a delete marker.');
  }
}

function checkSource({ request }: BucketCall, info: ObjectInfo): void {
  const unmet = checkRead(request.headers, info, `${COPY_SOURCE}-`);
  if (unmet !== undefined) throw preconditionFailed(unmet);
}

/** Returns the digests of a range if the source has them stored. */
function knownDigests(info: ObjectInfo, bytes: number, algorithm: ChecksumAlgorithm | undefined): Digests | undefined {
  // An ETag with a hyphen is no MD5.
  if (bytes !== info.size || info.etag.includes('-')) return undefined;
  if (algorithm === undefined) return { bytes, md5: info.etag, checksum: undefined };
  if (info.checksum?.algorithm !== algorithm) return undefined;
  return { bytes, md5: info.etag, checksum: { algorithm, value: info.checksum.value } };
}

/** Yields the pieces after it has written each. */
async function* writing(
  pieces: AsyncIterable<Uint8Array>,
  sink: Pick<Draft, 'write'>,
): AsyncGenerator<Uint8Array, void, undefined> {
  for await (const piece of pieces) {
    await sink.write(piece);
    yield piece;
  }
}

/** Fills a draft with a range of the source, and calls `publish`. */
async function withCopy(
  call: BucketCall,
  from: Source,
  source: ObjectReader,
  { start, end }: RequestedRange,
  destination: ObjectStorageOptions,
  publish: (draft: Draft, digests: Digests) => Promise<S3Response>,
): Promise<S3Response> {
  const { store, hashing } = call;
  const { algorithm, key, part } = destination;
  if (end - start > PUT_BYTES_MAX) {
    throw new S3Error(
      'InvalidRequest',
      `One request copies at most ${PUT_BYTES_MAX} bytes. Copy a larger object in parts.`,
    );
  }
  const shares = from.store === store && key === undefined && source.info.customerKey === undefined;
  // Shared blobs need no free space, so their size is not announced.
  const draft = await startDraft(call, destination, shares ? undefined : end - start);
  try {
    if (!shares) {
      const encrypter = key && new Encrypter(draft, key, part);
      const digests = await hashing.digest(writing(source.read(start, end), encrypter ?? draft), algorithm);
      await encrypter?.end();
      return await publish(draft, digests);
    }
    await draft.share(source, start, end);
    const digests =
      knownDigests(source.info, end - start, algorithm) ?? (await hashing.digest(source.read(start, end), algorithm));
    return await publish(draft, digests);
  } finally {
    await draft.close();
  }
}

/** As on AWS, a copy does not inherit the redirect of its source. */
function withRedirect(description: Map<string, string>, location: string | undefined): Map<string, string> {
  description.delete(REDIRECT_ENTRY);
  return location === undefined ? description : description.set(REDIRECT_ENTRY, location);
}

export async function copyObject(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const { headers, key } = request;
  const from = await sourceOf(call);
  const replaces = (directive: string): boolean =>
    readChoiceParameter(headers, directive, ['COPY', 'REPLACE']) === 'REPLACE';
  const description = replaces('x-amz-metadata-directive') ? parseDescribingHeaders(headers) : undefined;
  const tagging = replaces('x-amz-tagging-directive')
    ? { tags: tagsOfHeader(headers.get('x-amz-tagging')) }
    : undefined;
  const wanted = wantedAlgorithm(headers);
  const redirect = parseRedirectHeader(headers);
  const range = headers.get(`${COPY_SOURCE}-range`);
  if (range !== undefined) {
    throw invalidArgument(`${COPY_SOURCE}-range`, range, 'is only for the parts of a multipart upload');
  }
  const lock = wantedLock(call);
  const customerKey = keyOfNewObject(call);
  const storageClass = wantedClass(call);
  const precondition = await checkedCondition(call);
  return withSource(call, from, async (source) => {
    const { info } = source;
    const changes =
      description ?? tagging ?? wanted ?? lock ?? customerKey ?? info.customerKey ?? headers.get(SSE) ?? storageClass;
    // A copy of a version to its own key is how clients restore it.
    const restores = from.version !== undefined && bucket.versioning !== undefined;
    if (from.bucket.name === bucket.name && from.key === key && (changes ?? redirect) === undefined && !restores) {
      throw new S3Error(
        'InvalidRequest',
        'A copy of an object to itself must replace its metadata, tags, checksum, class or encryption.',
      );
    }
    checkSource(call, info);
    const tags = tagging ? tagging.tags : tagsOfSource(call, from, info);
    const described = withTags(withRedirect(new Map(description ?? copiedDescription(info.metadata)), redirect), tags);
    const metadata = await permitNewObject(call, new Map(headers).set('x-amz-tagging', tags ?? ''), described);
    const algorithm = wanted ?? algorithmNamed(info.checksum?.algorithm);
    return withCopy(
      call,
      from,
      source,
      { start: 0, end: info.size },
      { algorithm, key: customerKey, part: WHOLE_OBJECT, storageClass },
      async (draft, digests) => {
        const checksum = fullChecksum(digests);
        const options = {
          owner: fileOwner(call),
          ...describeContent(digests, customerKey),
          metadata,
          precondition,
          lock,
          copyOf: from.bucket.name === bucket.name ? { key: from.key, version: from.version } : undefined,
        };
        const stored = await store.put(bucket, key, draft, { ...options, cause: describeEventCause(call, 'Copy') });
        const { etag, modified } = stored;
        const result = [
          element('LastModified', xmlTime(modified)),
          element('ETag', quoteEtag(etag)),
          checksumXml(checksum),
        ];
        return { headers: createdHeaders(bucket, stored, metadata), xml: xmlDocument('CopyObjectResult', ...result) };
      },
    );
  });
}

export async function uploadPartCopy(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const number = parsePartNumber(request);
  const from = await sourceOf(call);
  const upload = await store.uploads.get(bucket, parseUploadName(request));
  checkRepeatedLock(call, upload);
  const destination = {
    algorithm: algorithmNamed(upload.checksumAlgorithm),
    key: keyOfUpload(call, upload),
    part: number,
    upload: upload.id,
    storageClass: upload.storageClass,
  };
  return withSource(call, from, async (source) => {
    checkSource(call, source.info);
    const header = request.headers.get(`${COPY_SOURCE}-range`);
    const range = header === undefined ? { start: 0, end: source.info.size } : parseCopyRange(header, source.info.size);
    return withCopy(call, from, source, range, destination, async (draft, digests) => {
      const { etag, checksum: stored } = describeContent(digests, destination.key);
      const { modified } = await store.uploads.putPart(bucket, upload, draft, {
        number,
        etag,
        checksum: stored?.value ?? '',
      });
      const { checksum } = digests;
      const result = [element('LastModified', xmlTime(modified)), element('ETag', quoteEtag(etag))];
      return { xml: xmlDocument('CopyPartResult', ...result, checksumValueXml(checksum?.algorithm, checksum?.value)) };
    });
  });
}

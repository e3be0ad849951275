/** CopyObject and UploadPartCopy. A copy shares the blobs of its source, and reads them only for a digest that the source lacks. */
import { Buffer, isUtf8 } from 'node:buffer';
import type { Draft, ObjectInfo, ObjectReader } from '../../../namespace/api/object-store.js';
import type { ChecksumAlgorithm, Digests, S3Response } from '../api/exchange.js';
import { reachBucket } from '../calls/access.js';
import { choiceOf, invalidArgument, type BucketCall } from '../calls/call.js';
import { quoted, xmlTime } from '../calls/formats.js';
import { PUT_BYTES_MAX } from '../calls/limits.js';
import { S3Error } from '../protocol/errors.js';
import { element, xmlDocument } from '../protocol/xml.js';
import { createdVersion, shownVersion, VERSION_ID, versionOf, type ObjectName } from '../versions/naming.js';
import { checkRepeatedLock, wantedLock } from '../versions/object-locks.js';
import { algorithmNamed, checksumValueXml, checksumXml, fullChecksum, wantedAlgorithm } from './checksums.js';
import { checkRead, preconditionFailed } from './conditions.js';
import { copiedDescription, describedBy, withTags } from './metadata.js';
import { parseCopyRange, type ByteRange } from './ranges.js';
import { withObject } from './reading.js';
import { copiedTags, tagsOfHeader } from './tags.js';
import { partNumberOf, uploadNameOf } from './uploads.js';
import { checkedCondition } from './writing.js';

export const COPY_SOURCE = 'x-amz-copy-source';

/** Returns the source of a copy, if the user may read it. Its key is never normalised, so it cannot name another bucket. */
function sourceOf({ store, request: { headers, user } }: BucketCall): ObjectName {
  const header = headers.get(COPY_SOURCE) ?? '';
  const [, path = '', versionId] = /^(.*?)(?:\?versionId=(.*))?$/s.exec(header) ?? [];
  // AWS takes a plus sign for a space here, and s5cmd relies on that.
  const bytes = Buffer.from(
    path.replaceAll('+', ' ').replace(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(parseInt(hex, 16))),
    'latin1',
  );
  const [, name, key] = /^\/?([^/]+)\/(.+)$/s.exec(bytes.toString()) ?? [];
  if (name === undefined || key === undefined || !isUtf8(bytes))
    throw invalidArgument(COPY_SOURCE, header, 'must be BUCKET/KEY, in percent-encoded UTF-8');
  const bucket = reachBucket(store, user, name, headers.get('x-amz-source-expected-bucket-owner'));
  return { bucket, key, version: versionOf(bucket, versionId) };
}

/** Opens the source for `use`, and adds its version to the response. */
async function withSource(
  { store }: BucketCall,
  from: ObjectName,
  use: (source: ObjectReader) => Promise<S3Response>,
): Promise<S3Response> {
  try {
    return await withObject(store, from, async (source) => {
      const { headers, xml } = await use(source);
      return { headers: { ...headers, [`${COPY_SOURCE}-version-id`]: shownVersion(from.bucket, source.info.version) }, xml };
    });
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

/** Fills a draft with a range of the source, and calls `publish`. */
async function withCopy(
  { store, bucket, request, hashing }: BucketCall,
  source: ObjectReader,
  { start, end }: ByteRange,
  algorithm: ChecksumAlgorithm | undefined,
  publish: (draft: Draft, digests: Digests) => Promise<S3Response>,
): Promise<S3Response> {
  if (end - start > PUT_BYTES_MAX)
    throw new S3Error('InvalidRequest', `One request copies at most ${PUT_BYTES_MAX} bytes. Copy a larger object in parts.`);
  // The draft has no announced size, because shared blobs need no free space.
  const draft = await store.draft(bucket, request.key, undefined);
  try {
    await draft.share(source, start, end);
    const digests = knownDigests(source.info, end - start, algorithm) ?? (await hashing.digest(source.read(start, end), algorithm));
    return await publish(draft, digests);
  } finally {
    await draft.close();
  }
}

export async function copyObject(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const { headers, key } = request;
  const from = sourceOf(call);
  const replaces = (directive: string): boolean => choiceOf(headers, directive, ['COPY', 'REPLACE']) === 'REPLACE';
  const description = replaces('x-amz-metadata-directive') ? describedBy(headers) : undefined;
  const tagging = replaces('x-amz-tagging-directive') ? { tags: tagsOfHeader(headers.get('x-amz-tagging')) } : undefined;
  const wanted = wantedAlgorithm(headers);
  const range = headers.get(`${COPY_SOURCE}-range`);
  if (range !== undefined) throw invalidArgument(`${COPY_SOURCE}-range`, range, 'is only for the parts of a multipart upload');
  const lock = wantedLock(call);
  const precondition = await checkedCondition(call);
  return withSource(call, from, async (source) => {
    const { info } = source;
    const changes = description ?? tagging ?? wanted ?? lock ?? headers.get('x-amz-storage-class');
    // A copy of a version to its own key is how clients restore it.
    const restores = from.version !== undefined && bucket.versioning !== undefined;
    if (from.bucket.name === bucket.name && from.key === key && changes === undefined && !restores)
      throw new S3Error('InvalidRequest', 'A copy of an object to itself must replace its metadata, tags or checksum.');
    checkSource(call, info);
    const metadata = withTags(new Map(description ?? copiedDescription(info.metadata)), tagging ? tagging.tags : copiedTags(info.metadata));
    const algorithm = wanted ?? algorithmNamed(info.checksum?.algorithm);
    return withCopy(call, source, { start: 0, end: info.size }, algorithm, async (draft, digests) => {
      const checksum = fullChecksum(digests);
      const options = { owner: request.user, etag: digests.md5, checksum, metadata, precondition, lock };
      const { etag, modified, version } = await store.put(bucket, key, draft, options);
      const result = [element('LastModified', xmlTime(modified)), element('ETag', quoted(etag)), checksumXml(checksum)];
      return { headers: { [VERSION_ID]: createdVersion(version) }, xml: xmlDocument('CopyObjectResult', ...result) };
    });
  });
}

export async function uploadPartCopy(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const number = partNumberOf(request);
  const from = sourceOf(call);
  const upload = await store.uploads.get(bucket, uploadNameOf(request));
  checkRepeatedLock(call, upload);
  return withSource(call, from, async (source) => {
    checkSource(call, source.info);
    const header = request.headers.get(`${COPY_SOURCE}-range`);
    const range = header === undefined ? { start: 0, end: source.info.size } : parseCopyRange(header, source.info.size);
    return withCopy(call, source, range, algorithmNamed(upload.checksumAlgorithm), async (draft, { md5, checksum }) => {
      const { modified } = await store.uploads.putPart(bucket, upload, draft, { number, etag: md5, checksum: checksum?.value ?? '' });
      const result = [element('LastModified', xmlTime(modified)), element('ETag', quoted(md5))];
      return { xml: xmlDocument('CopyPartResult', ...result, checksumValueXml(checksum?.algorithm, checksum?.value)) };
    });
  });
}

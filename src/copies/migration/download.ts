/**
 * Reads one version from the source into a draft, with its parts, and verifies the bytes against its ETag and its
 * checksum.
 */
import type { IncomingMessage } from 'node:http';
import { freeChunk } from '../../base/data/free-chunk.js';
import { asOperatingError, crashOnBug, OperatingError, refuse } from '../../base/errors.js';
import { CHECKSUM_ALGORITHMS, type ChecksumAlgorithm } from '../../frontend/s3/api/exchange.js';
import { PARTS_MAX } from '../../frontend/s3/calls/limits.js';
import { hexToBase64 } from '../../frontend/s3/hashing/digest-set.js';
import type { Hasher } from '../../frontend/s3/hashing/hasher.js';
import { checksumHeader, joinChecksums, joinEtags } from '../../frontend/s3/operations/checksums.js';
import { CONTENT_HEADERS, REDIRECT_ENTRY, REDIRECT_HEADER, TAG_COUNT } from '../../frontend/s3/calls/metadata.js';
import { parseTimestamp } from '../../frontend/s3/protocol/timestamp.js';
import type { XmlElement } from '../../frontend/s3/protocol/xml.js';
import type { Checksum, Draft, ObjectLock, ObjectPart } from '../../engine/namespace/api/object-store.js';
import { storedTags, type Mutable } from './history.js';
import { NULL_ID, childText, type SourceBucket, type SourceVersion } from './listings.js';
import { responseEtag, responseHeader, Refusal, type SourceRequest } from './source.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/**
 * The search for an object's parts ends after this many numbers that it lacks. The object is then read in one piece.
 */
const MISSING_PARTS_MAX = 100;

/** The error for an item that cannot be migrated, by this run or any later one. */
export class LeftOut extends OperatingError {
  constructor(reason: string) {
    super('ENOTSUP', reason);
  }
}

/** Returns the error for a version that is encrypted with SSE-C. */
export const customerKeyNeeded = (): LeftOut =>
  new LeftOut('it is encrypted with a key that only its client has (SSE-C)');

const archived = (): LeftOut =>
  new LeftOut('it is archived at the source, and cannot be read until it is restored there');
const changed = (): OperatingError => new OperatingError('ESTALE', 'it has changed at the source during the run');

/** The source serves, but cannot send all of this version. */
export class IncompleteDownloadError extends OperatingError {
  constructor(reason: string) {
    super('EBADMSG', reason);
  }
}

/** S3 has no error code for a missing SSE-C key, so only the source's text tells this from other bad requests. */
function asksForCustomerKey({ status, message }: Refusal): boolean {
  return status === 400 && /encrypt|customer/i.test(message);
}

/** Explains why the source has refused a version. */
export function explained(thrown: unknown): OperatingError {
  const error = asOperatingError(thrown);
  if (!(error instanceof Refusal)) return error;
  if (asksForCustomerKey(error)) return customerKeyNeeded();
  if (error.reason === 'InvalidObjectState') return archived();
  if (error.status === 404) {
    return new OperatingError('ESTALE', 'it has changed at the source during the run, or the source has lost it');
  }
  return error.status === 412 ? changed() : error;
}

/** What is known of a version once its content has been read from the source. */
export interface Downloaded extends Mutable {
  readonly metadata: Map<string, string>;
  readonly checksum: Checksum | undefined;
  readonly parts: readonly ObjectPart[];
  readonly isVerified: boolean;
  /** The source has metadata that it cannot send in headers. */
  readonly lacksMetadata: boolean;
  /** The digest of the bytes, if they contradict the ETag or the checksum. */
  readonly mismatch: string | undefined;
}

/** Returns the retention and the legal hold that the headers of a response describe. */
export function lockOfHeaders(header: (name: string) => string | undefined): ObjectLock {
  const mode = header('x-amz-object-lock-mode')?.toLowerCase();
  const untilMs = parseTimestamp(header('x-amz-object-lock-retain-until-date') ?? '');
  const legalHold = header('x-amz-object-lock-legal-hold')?.toUpperCase() === 'ON';
  if (!mode) return { retention: undefined, legalHold };
  if ((mode !== 'governance' && mode !== 'compliance') || untilMs === undefined) {
    return refuse('EBADMSG', 'its retention cannot be read');
  }
  return { retention: untilMs > 0 ? { mode, untilMs } : undefined, legalHold };
}

function metadataOf(response: IncomingMessage): Map<string, string> {
  const metadata = new Map<string, string>();
  for (const name of Object.keys(response.headers)) {
    const value = responseHeader(response, name) ?? '';
    if (CONTENT_HEADERS.includes(name)) metadata.set(name, value);
    else if (name.startsWith('x-amz-meta-')) metadata.set(`meta.${name.slice('x-amz-meta-'.length)}`, value);
    else if (name === REDIRECT_HEADER) metadata.set(REDIRECT_ENTRY, value);
  }
  return metadata;
}

function checksumOf(response: IncomingMessage): (Checksum & { readonly algorithm: ChecksumAlgorithm }) | undefined {
  const algorithm = CHECKSUM_ALGORITHMS.find((each) => responseHeader(response, checksumHeader(each)));
  const value = (algorithm && responseHeader(response, checksumHeader(algorithm))) ?? '';
  return algorithm && { algorithm, value, type: value.includes('-') ? 'COMPOSITE' : 'FULL_OBJECT' };
}

const lengthOf = (response: IncomingMessage): number => Number(responseHeader(response, 'content-length') ?? NaN);
const startOf = (response: IncomingMessage): number =>
  Number(/^bytes (\d+)-/.exec(responseHeader(response, 'content-range') ?? '')?.[1] ?? 0);

export class SourceDownload {
  /** The bytes that the draft has. */
  #offset = 0;
  #acceptsGzip = false;

  constructor(
    private readonly bucket: SourceBucket,
    private readonly version: SourceVersion,
  ) {}

  #request(query: SourceRequest['query'] = {}, headers: SourceRequest['headers'] = {}): SourceRequest {
    const { key, id, etag, isLatest } = this.version;
    // A client of the source can replace the null version at any time. SeaweedFS applies the condition to the current
    // one.
    const pinned = id === NULL_ID && isLatest && /^[\x21-\x7e]+$/.test(etag) ? `"${etag}"` : undefined;
    return {
      path: `/${this.bucket.name}/${key}`,
      query: { ...query, versionId: this.bucket.isVersioned ? id : undefined },
      headers: { 'if-match': pinned, ...headers },
      acceptsGzip: this.#acceptsGzip && !('tagging' in query),
    };
  }

  head(): Promise<IncomingMessage> {
    return this.bucket.source.head(this.#request({}, { 'x-amz-checksum-mode': 'ENABLED' }));
  }

  /** Begins to read the content, because a HEAD request succeeds for a version that is archived or damaged. */
  async checkReadable(): Promise<void> {
    const { source } = this.bucket;
    (await source.retrying(() => source.send(this.#request()))).destroy();
  }

  /**
   * Google and R2 decompress a stored gzip unless the request accepts it. A proxy would compress any object if every
   * request did.
   */
  async #asStored(ask: () => Promise<IncomingMessage>): Promise<IncomingMessage> {
    for (const acceptsGzip of [true, false]) {
      const response = await ask();
      if (lengthOf(response) === this.version.size) return response;
      response.destroy();
      this.#acceptsGzip = acceptsGzip;
    }
    return ask();
  }

  async #tags(): Promise<string> {
    const document = await this.bucket.source
      .xml(this.#request({ tagging: '' }, { 'if-match': undefined }), 'Tagging')
      .catch((thrown: unknown) => {
        if (!(thrown instanceof Refusal && (thrown.isUnsupported || thrown.reason === 'NoSuchTagSet'))) throw thrown;
      });
    return storedTags(
      (document?.all('TagSet')[0]?.children ?? []).map((tag) => [
        childText(tag, 'Key') ?? '',
        childText(tag, 'Value') ?? '',
      ]),
    );
  }

  acl(): Promise<XmlElement> {
    return this.bucket.source.xml(this.#request({ acl: '' }, { 'if-match': undefined }), 'AccessControlPolicy');
  }

  /** Reads the tags and the lock, without the content. */
  async mutable(mayHaveLock: boolean): Promise<Mutable> {
    const response = mayHaveLock ? await this.head() : undefined;
    return { tags: await this.#tags(), lock: lockOfHeaders((name) => response && responseHeader(response, name)) };
  }

  /**
   * A source leaves the tags and the lock out of its headers if the keys may not read them. This fails in that case,
   * and returns false if the version cannot show it, because the keys may not read any of it.
   */
  async checkRights(mayHaveLock: boolean): Promise<boolean> {
    const parts = mayHaveLock ? ['tagging', 'retention', 'legal-hold'] : ['tagging'];
    for (const part of parts) {
      try {
        await this.bucket.source.bytes(this.#request({ [part]: '' }, { 'if-match': undefined }));
      } catch (thrown) {
        crashOnBug(thrown);
        if (!(thrown instanceof Refusal && thrown.status === 403)) continue;
        const head = await this.head().catch(ignoreAsUnknown);
        if (head === undefined) return false;
        refuse('EACCES', `the keys may not read the ${part} of objects at the source`, thrown.hint);
      }
    }
    return true;
  }

  /** @param advanced is told the length of each piece */
  async into(draft: Draft, hasher: Hasher, advanced: (bytes: number) => void): Promise<Downloaded> {
    const { source } = this.bucket;
    const { etag, size } = this.version;
    const count = Number(/^[\da-f]{32}-(\d+)$/i.exec(etag)?.[1] ?? 0);
    const get = (query?: SourceRequest['query']): Promise<IncomingMessage> =>
      source.retrying(() => source.send(this.#request(query, { 'x-amz-checksum-mode': 'ENABLED' })));
    const numbers = count > 0 && count <= PARTS_MAX ? await this.#partNumbers(count) : undefined;
    const hasParts = numbers !== undefined;
    const described = await this.#asStored(() => (hasParts ? this.head() : get()));
    if (this.version.id === NULL_ID && !this.version.isLatest && ![etag, ''].includes(responseEtag(described))) {
      described.destroy();
      throw changed();
    }
    const checksum = checksumOf(described);
    const read: (ObjectPart & { readonly etag: string })[] = [];
    for (const number of numbers ?? [1]) {
      // Some servers refuse the request for an empty last part.
      let response;
      if (!hasParts) response = described;
      else if (this.#offset < size) response = await get({ partNumber: String(number) });
      read.push({
        number,
        ...(await this.#read(response, hasParts, checksum?.algorithm, { draft, hasher, advanced })),
      });
    }
    if (this.#offset !== size) {
      throw new IncompleteDownloadError(`the source has sent ${this.#offset} of its ${size} bytes`);
    }
    const isComparable = checksum !== undefined && (hasParts || checksum.type === 'FULL_OBJECT');
    const joined =
      isComparable && hasParts
        ? await joinChecksums({ hashing: hasher, clock: source.clock }, checksum.algorithm, checksum.type, read)
        : undefined;
    const matchesChecksum = isComparable && (joined?.value ?? read[0]?.checksum) === checksum.value;
    const digest = hasParts ? joinEtags(read) : (read[0]?.etag ?? '');
    const isVerified = matchesChecksum || digest === etag.toLowerCase();
    const encryption = responseHeader(described, 'x-amz-server-side-encryption');
    // The ETag of an encrypted object may be that of the ciphertext. Old releases of MinIO give other values that end
    // in "-1".
    const isMd5 = hasParts
      ? encryption === undefined && !(source.isMinio && count === 1)
      : /^[\da-f]{32}$/i.test(etag) && !encryption?.includes('kms');
    return {
      metadata: metadataOf(described),
      tags:
        Number(responseHeader(described, TAG_COUNT) ?? 0) > 0 || (hasParts && !source.isMinio)
          ? await this.#tags()
          : '',
      lock: lockOfHeaders((name) => responseHeader(described, name)),
      checksum: matchesChecksum ? checksum : undefined,
      parts: hasParts ? read : [],
      isVerified,
      lacksMetadata: Number(responseHeader(described, 'x-amz-missing-meta') ?? 0) > 0,
      mismatch: !isVerified && (isMd5 || isComparable) ? digest : undefined,
    };
  }

  /**
   * Returns the numbers by which the source serves the parts, which can have gaps, or undefined unless they add up to
   * the object.
   */
  async #partNumbers(count: number): Promise<number[] | undefined> {
    const numbers: number[] = [];
    let offset = 0;
    for (let number = 1; numbers.length < count && number <= Math.min(PARTS_MAX, count + MISSING_PARTS_MAX); number++) {
      // Only the last part can be empty, and some servers refuse the request for it.
      if (offset === this.version.size) return numbers.length === count - 1 ? [...numbers, number] : undefined;
      const response = await this.bucket.source
        .head(this.#request({ partNumber: String(number) }))
        .catch((thrown: unknown) => {
          if (!(thrown instanceof Refusal && [400, 404, 416, 501].includes(thrown.status))) throw thrown;
          return thrown;
        });
      if (response instanceof Refusal) {
        if (response.status === 404 || response.status === 416 || response.reason.startsWith('InvalidPart')) continue;
        return undefined;
      }
      if (responseHeader(response, 'x-amz-mp-parts-count') === undefined || !(lengthOf(response) > 0)) return undefined;
      if (responseHeader(response, 'content-range') !== undefined && startOf(response) !== offset) return undefined;
      numbers.push(number);
      offset += lengthOf(response);
    }
    return numbers.length === count && offset === this.version.size ? numbers : undefined;
  }

  /** Reads one part, or all of an object without parts. If the connection breaks, it continues with a range. */
  async #read(
    first: IncomingMessage | undefined,
    isPart: boolean,
    algorithm: ChecksumAlgorithm | undefined,
    {
      draft,
      hasher,
      advanced,
    }: { readonly draft: Draft; readonly hasher: Hasher; readonly advanced: (bytes: number) => void },
  ): Promise<{ size: number; etag: string; checksum: string }> {
    const { source } = this.bucket;
    let size = 0;
    if (first !== undefined) size = isPart ? lengthOf(first) : this.version.size;
    const end = this.#offset + size;
    if (!(end <= this.version.size)) {
      first?.destroy();
      refuse('EBADMSG', 'the source has sent a part without a length, or with too large a one');
    }
    let response = first;
    let attemptOffset = this.#offset;
    const stream = await hasher.open(
      { algorithms: algorithm === undefined ? ['MD5'] : ['MD5', algorithm], chunks: false },
      size,
    );
    const attempt = async (): Promise<void> => {
      attemptOffset = this.#offset;
      if (response === undefined && this.#offset === end) return;
      const body = response ?? (await source.send(this.#request({}, { range: `bytes=${this.#offset}-${end - 1}` })));
      response = undefined;
      if (startOf(body) !== this.#offset) {
        body.destroy();
        refuse('EBADMSG', 'the source has sent another range than the one that was asked for');
      }
      for await (const piece of source.pieces(body)) {
        if (this.#offset + piece.length > end) refuse('EBADMSG', 'the source has sent more bytes than it has listed');
        await stream.update(piece);
        await draft.write(piece);
        this.#offset += piece.length;
        advanced(piece.length);
        freeChunk(piece);
      }
    };
    try {
      await source.retrying(attempt, () => this.#offset > attemptOffset);
      const values = await stream.finish();
      return { size, etag: values.MD5 ?? '', checksum: algorithm === undefined ? '' : hexToBase64(values[algorithm]) };
    } catch (thrown) {
      // A server that finds an object damaged can only break off its answer. That must not end the run as a lost
      // connection does.
      if (asOperatingError(thrown).code !== 'ENOTCONN') throw thrown;
      (await source.send({ ...this.#request(), method: 'HEAD' })).resume();
      throw new IncompleteDownloadError(
        `the source breaks off after ${this.#offset} of its ${this.version.size} bytes`,
      );
    } finally {
      stream.close();
    }
  }
}

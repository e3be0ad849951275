/** Reads one version from the source into a draft, with its parts, and verifies the bytes against its ETag and its checksum. */
import type { IncomingMessage } from 'node:http';
import { freeChunk } from '../base/data/free-chunk.js';
import { asOperatingError, crashOnBug, OperatingError, refuse } from '../base/errors.js';
import { CHECKSUM_ALGORITHMS, type ChecksumAlgorithm } from '../frontend/s3/api/exchange.js';
import { PARTS_MAX } from '../frontend/s3/calls/limits.js';
import { hexToBase64 } from '../frontend/s3/hashing/digest-set.js';
import type { Hasher } from '../frontend/s3/hashing/hasher.js';
import { checksumHeader, joinChecksums, joinEtags } from '../frontend/s3/operations/checksums.js';
import { CONTENT_HEADERS, REDIRECT_ENTRY, REDIRECT_HEADER, TAG_COUNT } from '../frontend/s3/operations/metadata.js';
import { parseTimestamp } from '../frontend/s3/protocol/timestamp.js';
import type { XmlElement } from '../frontend/s3/protocol/xml.js';
import type { Checksum, Draft, ObjectLock, ObjectPart } from '../namespace/api/object-store.js';
import { storedTags, type Mutable } from './history.js';
import { NULL_ID, textOf, type SourceBucket, type SourceVersion } from './listings.js';
import { headerOf, Refusal, type Request } from './source.js';

/** No later run can carry the item either. */
export class LeftOut extends OperatingError {
  constructor(reason: string) {
    super('ENOTSUP', reason);
  }
}

export const customerKeyNeeded = (): LeftOut => new LeftOut('it is encrypted with a key that only its client has (SSE-C)');

/** Explains why the source has refused a version. */
export function explained(thrown: unknown): OperatingError {
  const error = asOperatingError(thrown);
  if (!(error instanceof Refusal)) return error;
  if (error.status === 400 && /encrypt|customer/i.test(error.message)) return customerKeyNeeded();
  return [404, 412].includes(error.status) ? new OperatingError('ESTALE', 'it has changed at the source during the run') : error;
}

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

export function lockOfHeaders(header: (name: string) => string | undefined): ObjectLock {
  const mode = header('x-amz-object-lock-mode')?.toLowerCase();
  const untilMs = parseTimestamp(header('x-amz-object-lock-retain-until-date') ?? '');
  const legalHold = header('x-amz-object-lock-legal-hold')?.toUpperCase() === 'ON';
  if (!mode) return { retention: undefined, legalHold };
  if ((mode !== 'governance' && mode !== 'compliance') || untilMs === undefined) return refuse('EBADMSG', 'its retention cannot be read');
  return { retention: untilMs > 0 ? { mode, untilMs } : undefined, legalHold };
}

function metadataOf(response: IncomingMessage): Map<string, string> {
  const metadata = new Map<string, string>();
  for (const name of Object.keys(response.headers)) {
    const value = headerOf(response, name) ?? '';
    if (CONTENT_HEADERS.includes(name)) metadata.set(name, value);
    else if (name.startsWith('x-amz-meta-')) metadata.set(`meta.${name.slice('x-amz-meta-'.length)}`, value);
    else if (name === REDIRECT_HEADER) metadata.set(REDIRECT_ENTRY, value);
  }
  return metadata;
}

function checksumOf(response: IncomingMessage): (Checksum & { readonly algorithm: ChecksumAlgorithm }) | undefined {
  const algorithm = CHECKSUM_ALGORITHMS.find((each) => headerOf(response, checksumHeader(each)));
  const value = (algorithm && headerOf(response, checksumHeader(algorithm))) ?? '';
  return algorithm && { algorithm, value, type: value.includes('-') ? 'COMPOSITE' : 'FULL_OBJECT' };
}

const lengthOf = (response: IncomingMessage): number => Number(headerOf(response, 'content-length') ?? NaN);
const startOf = (response: IncomingMessage): number => Number(/^bytes (\d+)-/.exec(headerOf(response, 'content-range') ?? '')?.[1] ?? 0);

export class Download {
  /** The bytes that the draft has. */
  #offset = 0;

  constructor(
    private readonly bucket: SourceBucket,
    private readonly version: SourceVersion,
  ) {}

  #request(query: Request['query'] = {}, headers: Request['headers'] = {}): Request {
    const { key, id, etag } = this.version;
    // A client of the source can replace the null version at any time.
    const pinned = id === NULL_ID && /^[\x21-\x7e]+$/.test(etag) ? `"${etag}"` : undefined;
    return {
      path: `/${this.bucket.name}/${key}`,
      query: { ...query, versionId: this.bucket.isVersioned ? id : undefined },
      headers: { 'if-match': pinned, ...headers },
    };
  }

  head(): Promise<IncomingMessage> {
    return this.bucket.source.head(this.#request({}, { 'x-amz-checksum-mode': 'ENABLED' }));
  }

  async #tags(): Promise<string> {
    const document = await this.bucket.source
      .xml(this.#request({ tagging: '' }, { 'if-match': undefined }), 'Tagging')
      .catch((thrown: unknown) => {
        if (!(thrown instanceof Refusal && (thrown.isUnsupported || thrown.reason === 'NoSuchTagSet'))) throw thrown;
      });
    return storedTags((document?.all('TagSet')[0]?.children ?? []).map((tag) => [textOf(tag, 'Key') ?? '', textOf(tag, 'Value') ?? '']));
  }

  acl(): Promise<XmlElement> {
    return this.bucket.source.xml(this.#request({ acl: '' }, { 'if-match': undefined }), 'AccessControlPolicy');
  }

  /** Reads the tags and the lock, without the content. */
  async mutable(mayHaveLock: boolean): Promise<Mutable> {
    const response = mayHaveLock ? await this.head() : undefined;
    return { tags: await this.#tags(), lock: lockOfHeaders((name) => response && headerOf(response, name)) };
  }

  /** A source leaves the tags and the lock out of its headers if the keys may not read them. This fails in that case. */
  async checkRights(mayHaveLock: boolean): Promise<void> {
    for (const part of mayHaveLock ? ['tagging', 'retention', 'legal-hold'] : ['tagging'])
      await this.bucket.source.bytes(this.#request({ [part]: '' }, { 'if-match': undefined })).catch((thrown: unknown) => {
        if (thrown instanceof Refusal && thrown.status === 403)
          refuse('EACCES', `the keys may not read the ${part} of objects at the source`, thrown.hint);
        crashOnBug(thrown);
      });
  }

  /** @param advanced is told the length of each piece */
  async into(draft: Draft, hasher: Hasher, advanced: (bytes: number) => void): Promise<Downloaded> {
    const { source } = this.bucket;
    const { etag, size } = this.version;
    const count = Number(/^[\da-f]{32}-(\d+)$/i.exec(etag)?.[1] ?? 0);
    const get = (query?: Request['query']): Promise<IncomingMessage> =>
      source.retrying(() => source.send(this.#request(query, { 'x-amz-checksum-mode': 'ENABLED' })));
    const hasParts = count > 0 && count <= PARTS_MAX && (await this.#servesParts(count));
    const described = hasParts ? await this.head() : await get();
    const checksum = checksumOf(described);
    const read: (ObjectPart & { readonly etag: string })[] = [];
    for (let number = 1; number <= (hasParts ? count : 1); number++) {
      // Some servers refuse the request for an empty last part.
      const response = !hasParts ? described : this.#offset < size ? await get({ partNumber: String(number) }) : undefined;
      read.push({ number, ...(await this.#read(response, hasParts, checksum?.algorithm, { draft, hasher, advanced })) });
    }
    if (this.#offset !== size) refuse('EBADMSG', `the source has sent ${this.#offset} of its ${size} bytes`);
    const isComparable = checksum !== undefined && (hasParts || checksum.type === 'FULL_OBJECT');
    const joined =
      isComparable && hasParts
        ? await joinChecksums({ hashing: hasher, clock: source.clock }, checksum.algorithm, checksum.type, read)
        : undefined;
    const matchesChecksum = isComparable && (joined?.value ?? read[0]?.checksum) === checksum.value;
    const digest = hasParts ? joinEtags(read) : (read[0]?.etag ?? '');
    const isVerified = matchesChecksum || digest === etag.toLowerCase();
    const encryption = headerOf(described, 'x-amz-server-side-encryption');
    // The ETag of an encrypted object may be that of the ciphertext. Old releases of MinIO give other values that end in "-1".
    const isMd5 = hasParts
      ? encryption === undefined && !(source.isMinio && count === 1)
      : /^[\da-f]{32}$/i.test(etag) && !encryption?.includes('kms');
    return {
      metadata: metadataOf(described),
      tags: Number(headerOf(described, TAG_COUNT) ?? 0) > 0 || (hasParts && !source.isMinio) ? await this.#tags() : '',
      lock: lockOfHeaders((name) => headerOf(described, name)),
      checksum: matchesChecksum ? checksum : undefined,
      parts: hasParts ? read : [],
      isVerified,
      lacksMetadata: Number(headerOf(described, 'x-amz-missing-meta') ?? 0) > 0,
      mismatch: !isVerified && (isMd5 || isComparable) ? digest : undefined,
    };
  }

  /** Returns false if the source does not know the parts, or if their numbers have gaps. */
  async #servesParts(count: number): Promise<boolean> {
    for (const number of [count, count - 1].filter((each) => each > 0)) {
      const response = await this.bucket.source.head(this.#request({ partNumber: String(number) })).catch((thrown: unknown) => {
        if (!(thrown instanceof Refusal && [400, 416, 501].includes(thrown.status))) throw thrown;
      });
      if (response === undefined) continue;
      // The parts that exist must reach the end of the object. Only an empty last part may be refused.
      if (Number(headerOf(response, 'x-amz-mp-parts-count')) !== count) return false;
      if (startOf(response) + lengthOf(response) === this.version.size) return true;
    }
    return false;
  }

  /** Reads one part, or all of an object without parts. If the connection breaks, it continues with a range. */
  async #read(
    first: IncomingMessage | undefined,
    isPart: boolean,
    algorithm: ChecksumAlgorithm | undefined,
    { draft, hasher, advanced }: { readonly draft: Draft; readonly hasher: Hasher; readonly advanced: (bytes: number) => void },
  ): Promise<{ size: number; etag: string; checksum: string }> {
    const { source } = this.bucket;
    const size = first === undefined ? 0 : isPart ? lengthOf(first) : this.version.size;
    const end = this.#offset + size;
    if (!(end <= this.version.size)) {
      first?.destroy();
      refuse('EBADMSG', 'the source has sent a part without a length, or with too large a one');
    }
    let [response, attemptOffset] = [first, this.#offset];
    const stream = await hasher.open({ algorithms: algorithm === undefined ? ['MD5'] : ['MD5', algorithm], chunks: false }, size);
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
    } finally {
      stream.close();
    }
  }
}

/**
 * The requests that copy versions to a bucket of another S3 server. A copy has the parts of its source, and so the same
 * ETag.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import { setMaxListeners } from 'node:events';
import type { ClientRequest } from 'node:http';
import type { Clock } from '../../base/async/clock.js';
import { computeMd5 } from '../../base/crypto/md5.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { readBody } from '../../base/net/http.js';
import { sha256 } from '../../base/net/signing.js';
import { retry } from '../../base/tasks/backoff.js';
import { escapeXml } from '../../base/values/xml-text.js';
import { parseStoreAddress } from '../../data/disk/s3/address.js';
import { createBucketAccess, LazySdk } from '../../data/disk/s3/bucket-access.js';
import {
  type BucketHttpAnswer,
  BucketHttp,
  type BucketHttpCall,
  withDocument,
  type RequestBody,
} from '../../data/disk/s3/bucket-http.js';
import { settingCall } from '../../data/disk/s3/bucket-settings.js';
import type { StoreCredentials } from '../../data/disk/s3/credentials.js';
import {
  isTransient,
  isUnsupportedByStore as lacksCall,
  storeFailure,
  errorHttpStatus,
  StoreError,
} from '../../data/disk/s3/failures.js';
import { CONTINUE_BYTES_MIN } from '../../data/disk/s3/limits.js';
import { plainAttempt, type Attempt } from '../../data/disk/s3/requests.js';
import { awaitContinue } from '../../data/disk/s3/upload-body.js';
import { REPLICA_HEADER } from '../../frontend/s3/events/cause.js';
import { metadataHeaders, TAG_COUNT } from '../../frontend/s3/calls/metadata.js';
import { copiedTags, objectTags } from '../../frontend/s3/protocol/tags.js';
import type { Lack } from '../../metadata/index/schema/outbox-rows.js';
import { toMs } from '../../engine/namespace/api/locks.js';
import type { ObjectInfo, ObjectReader } from '../../engine/namespace/api/object-store.js';
import { type ReplicatedObject, copyLock, copyTags, inForce, isUnsupportedByTarget, MODES } from './copy-settings.js';
import { COMPLETION_SILENCE_MS, SILENCE_MS } from './limits.js';
import { Watchdog } from './sender.js';
import { ignoreInCleanup } from '../../base/expected-errors.js';

/** A file that the mount has written is copied in parts of this size, or larger ones if it would have too many. */
const PART_BYTES = 64 * MiB;
const PARTS_MAX = 10_000;
/** A part is sent this often before the whole copy starts again. */
const PART_ATTEMPTS_MAX = 4;
const PART_BACKOFF = { firstMs: 500, maxMs: 1500 };

/** Sends the content of a version while it is being read. */
class StreamedBody implements RequestBody {
  /** Why the content could not be read. The request then fails too. */
  readFailure: OperatingError | undefined;

  constructor(
    private readonly pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    readonly bytes: number,
    private readonly clock: Clock,
  ) {}

  async send(request: ClientRequest, attempt: Attempt): Promise<void> {
    if (request.hasHeader('expect') && !(await awaitContinue(request, this.clock, attempt.received))) return;
    let leftBytes = this.bytes;
    try {
      for await (const piece of this.pieces) {
        if (request.destroyed) return;
        const written = new Promise((resolve) => request.write(piece, resolve));
        leftBytes -= piece.length;
        // An answer that arrives before the end of the request would cost the connection.
        if (leftBytes <= 0) break;
        await written;
        attempt.sent();
      }
      request.end();
    } catch (thrown) {
      this.readFailure = asOperatingError(thrown);
      request.destroy(this.readFailure);
    }
  }
}

type Headers = Readonly<Record<string, string>>;

/** The request for an object or a part, without its body. */
interface Upload {
  readonly key: string;
  readonly query?: Headers;
  readonly headers?: Headers;
}

/** The header that marks a request as replication. It keeps a pool from sending a copy back. */
const AS_REPLICA = { [REPLICA_HEADER]: 'true' };
/** An answer with one of these comes from an S3 server. */
const DELETION_HEADERS = ['x-amz-delete-marker', 'x-amz-request-id', 'x-amzn-requestid', 'x-amzn-request-id'];
const UNLIKE_A_PATH = /^\/|\/\/|\\|(^|\/)\.\.?(\/|$)/;
const NOT_ASCII = /[\u0080-\uffff]/;

/**
 * Bytes that are no UTF-8 cannot be signed, and servers disagree on the signature of Unicode's spaces. Such a value
 * becomes an encoded word, as Amazon S3 shows it.
 */
function headerText(value: string): string {
  const bytes = Buffer.from(value, 'latin1');
  if (isUtf8(bytes) && !/[^\S \t]|\u0085/.test(bytes.toString())) return value;
  return `=?${isUtf8(bytes) ? 'UTF-8' : 'ISO-8859-1'}?B?${bytes.toString('base64')}?=`;
}

/** A piece of a reader is valid only until the next one. */
async function* copiesOf(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer, void, undefined> {
  for await (const piece of pieces) yield Buffer.from(piece);
}

/**
 * A failure that concerns only one version. Another attempt at this version would fail again, but other versions may
 * succeed.
 */
export class VersionFailure extends OperatingError {}

function unreadable(thrown: unknown): OperatingError {
  const error = asOperatingError(thrown);
  return error.code === 'EIO' ? new VersionFailure('EIO', `the version cannot be read: ${error.message}`) : error;
}

export class ReplicationDestination {
  readonly #sdk: LazySdk;
  readonly #http: BucketHttp;
  readonly #prefix: string;
  readonly #closing = new AbortController();

  constructor(
    private readonly address: string,
    ca: string | undefined,
    keys: StoreCredentials | undefined,
    private readonly clock: Clock,
  ) {
    const parsed = parseStoreAddress(address);
    const given = { address, parsed, ca, keys };
    this.#sdk = new LazySdk(given);
    this.#http = new BucketHttp(createBucketAccess(given, this.#sdk));
    this.#prefix = parsed.prefix === '' ? '' : `${parsed.prefix}/`;
    setMaxListeners(0, this.#closing.signal);
  }

  close(): void {
    this.#closing.abort();
    this.#http.close();
    this.#sdk.close();
  }

  async isVersioned(): Promise<boolean> {
    const answer = await this.#ask(settingCall('versioning')).catch((thrown: unknown) => {
      if (!lacksCall(asOperatingError(thrown))) throw thrown;
    });
    return answer?.document?.textOf('Status') === 'Enabled';
  }

  /** Returns the id of the delete marker, like `put`. */
  async markDeleted(key: string): Promise<string> {
    await this.#checkKey(key, 0);
    const answer = await this.#ask({ method: 'DELETE', key: this.#prefix + key, headers: AS_REPLICA });
    const isConfirmed = answer.status === 204 || DELETION_HEADERS.some((name) => name in answer.headers);
    if (!isConfirmed) throw this.#unproven();
    return idOf(answer);
  }

  /** Returns the id of the copy, which is empty at a server that keeps no versions. */
  async put(reader: ObjectReader, storageClass: string | undefined): Promise<string> {
    await this.#checkKey(reader.info.key, reader.info.size);
    const all = Object.entries(this.#headersOf(reader.info, storageClass));
    const plain = all.filter(([name]) => !/^x-amz-(tagging|object-lock)/.test(name));
    return this.#put(reader, Object.fromEntries(all)).catch((thrown: unknown) => {
      if (plain.length === all.length || !isUnsupportedByTarget(asOperatingError(thrown))) throw thrown;
      // `update` then adds what the server can hold.
      return this.#put(reader, Object.fromEntries(plain));
    });
  }

  async #put(reader: ObjectReader, headers: Headers): Promise<string> {
    const { info } = reader;
    const key = this.#prefix + info.key;
    const sizes = await partSizes(reader);
    if (sizes === undefined) {
      const known = /^[\da-f]{32}$/.test(info.etag) ? Buffer.from(info.etag, 'hex').toString('base64') : undefined;
      const { answer, md5 } = await this.#upload(reader, { start: 0, end: info.size, md5: known }, { key, headers });
      await this.#checkStored(info, answer, md5);
      return idOf(answer);
    }
    const { uploadId } = await this.#beginUpload(key, { ...headers, ...AS_REPLICA });
    try {
      const parts = await this.#parts(reader, key, uploadId, sizes);
      const call = { method: 'POST', key, query: { uploadId }, headers: AS_REPLICA } as const;
      const complete = await withDocument(call, 'CompleteMultipartUpload', parts.join(''));
      const answer = await this.#ask(complete, COMPLETION_SILENCE_MS);
      if (answer.document?.first('ETag') === undefined) throw this.#unproven();
      return idOf(answer);
    } catch (error) {
      await this.#abortUpload(key, uploadId);
      throw error;
    }
  }

  /** Resolves also with the key as the server has read it. */
  async #beginUpload(key: string, headers: Headers): Promise<{ uploadId: string; readKey: string | undefined }> {
    const { document } = await this.#ask({ method: 'POST', key, query: { uploads: '' }, headers });
    const uploadId = document?.textOf('UploadId');
    if (uploadId === undefined) throw this.#unproven();
    return { uploadId, readKey: document?.textOf('Key') };
  }

  async #abortUpload(key: string, uploadId: string): Promise<void> {
    await this.#ask({ method: 'DELETE', key, query: { uploadId } }).catch(ignoreInCleanup);
  }

  /** Makes sure that a copy has the tags and the lock of its source, and returns what the target cannot hold. */
  async update(
    info: ObjectInfo,
    id: string,
    { hasLocks, isNew }: { hasLocks: boolean; isNew: boolean },
  ): Promise<Lack[]> {
    const copy: ReplicatedObject = {
      key: this.#prefix + info.key,
      versionId: id || undefined,
      ask: (call) => this.#ask(call),
    };
    const { lock } = info;
    const nowMs = toMs(this.clock.now());
    const lacks: Lack[] = [];
    const lacking = (lack: Lack) => (thrown: unknown) => {
      const error = asOperatingError(thrown);
      // The content of a new copy has just been accepted, so the credentials are valid.
      if (!isUnsupportedByTarget(error) && !(isNew && errorHttpStatus(error) === 403)) throw error;
      lacks.push(lack);
    };
    if (isNew ? lock.legalHold || inForce(lock.retention, nowMs) !== undefined : hasLocks) {
      await copyLock(copy, lock, nowMs, isNew).catch(lacking('locks'));
    }
    if (!isNew || objectTags(info.metadata).length > 0) await copyTags(copy, info).catch(lacking('tags'));
    return lacks;
  }

  /**
   * An ETag that is not the MD5, as of a server that encrypts, counts only if the server then shows the object with it.
   */
  async #checkStored({ key, size }: ObjectInfo, { headers }: BucketHttpAnswer, md5: string): Promise<void> {
    const { etag } = headers;
    if (etag === undefined) throw this.#unproven();
    const isMd5 = etag.toLowerCase().includes(Buffer.from(md5, 'base64').toString('hex'));
    if (isMd5 || 'x-amz-server-side-encryption' in headers) return;
    const query = { versionId: headers['x-amz-version-id']?.toString() };
    const found = await this.#ask({ method: 'HEAD', key: this.#prefix + key, query });
    if (found.headers.etag !== etag || Number(found.headers['content-length']) !== size) throw this.#unproven();
  }

  /**
   * A server that treats keys as paths would store "a//b" over "a/b", and "../b" outside the prefix. The answer to a
   * new upload shows how it reads a key, and changes no object. Such a server always merges slashes, unless it refuses
   * them.
   */
  async #checkKey(key: string, size: number): Promise<void> {
    if (!UNLIKE_A_PATH.test(key) && !(key.endsWith('/') && size > 0)) return;
    const keeps = async (tried: string): Promise<boolean> => {
      const whole = this.#prefix + tried;
      const { uploadId, readKey } = await this.#beginUpload(whole, {});
      await this.#abortUpload(whole, uploadId);
      return readKey === whole;
    };
    const isKept = await keeps(`${key}//x`).catch((thrown: unknown) => {
      if (!isUnsupportedByTarget(asOperatingError(thrown))) throw thrown;
      return keeps(key);
    });
    if (!isKept) {
      throw new VersionFailure(
        'EINVAL',
        'the target treats keys as paths, and would store this one in the place of another',
      );
    }
  }

  #unproven(): StoreError {
    return new StoreError(
      'EIO',
      'the answer does not confirm the change, so it may come from a gateway and not from the S3 server',
      {
        disk: this.address,
        transience: 'failed',
      },
    );
  }

  #headersOf(info: ObjectInfo, storageClass: string | undefined): Headers {
    const retention = inForce(info.lock.retention, toMs(this.clock.now()));
    const all = {
      ...metadataHeaders(info),
      [TAG_COUNT]: undefined,
      'x-amz-missing-meta': undefined,
      'x-amz-tagging': copiedTags(info.metadata),
      'x-amz-storage-class': storageClass,
      'x-amz-object-lock-mode': retention && MODES[retention.mode],
      'x-amz-object-lock-retain-until-date': retention && new Date(retention.untilMs).toISOString(),
      'x-amz-object-lock-legal-hold': info.lock.legalHold ? 'ON' : undefined,
    };
    return Object.fromEntries(
      Object.entries(all).flatMap(([name, value]) => (value === undefined ? [] : [[name, headerText(String(value))]])),
    );
  }

  /** Returns the elements that name the parts in the completion. */
  async #parts(reader: ObjectReader, key: string, uploadId: string, sizes: readonly number[]): Promise<string[]> {
    const parts: string[] = [];
    const mayRetry = (thrown: unknown, failures: number): boolean =>
      isTransient(asOperatingError(thrown)) && failures < PART_ATTEMPTS_MAX;
    for (let start = 0; parts.length < sizes.length;) {
      const partNumber = String(parts.length + 1);
      const end = start + (sizes[parts.length] ?? 0);
      const upload = () => this.#upload(reader, { start, end }, { key, query: { partNumber, uploadId } });
      const { answer } = await retry(this.clock, PART_BACKOFF, upload, mayRetry);
      parts.push(
        `<Part><ETag>${escapeXml(answer.headers.etag ?? '')}</ETag><PartNumber>${partNumber}</PartNumber></Part>`,
      );
      start = end;
    }
    return parts;
  }

  /** Sends a range with its MD5. A large one is read twice if that is not known, and is never all in memory. */
  async #upload(
    reader: ObjectReader,
    { start, end, md5: known }: { readonly start: number; readonly end: number; readonly md5?: string | undefined },
    upload: Upload,
  ): Promise<{ answer: BucketHttpAnswer; md5: string }> {
    const { clock } = this;
    const failRead = (thrown: unknown): Promise<never> => Promise.reject(unreadable(thrown));
    const bytes = end - start;
    const call = { ...upload, method: 'PUT' } as const;
    const headers = { ...upload.headers, ...AS_REPLICA };
    if (bytes < CONTINUE_BYTES_MIN) {
      const content = await readBody(copiesOf(reader.read(start, end))).catch(failRead);
      const md5 = await computeMd5([content], clock);
      const body = new StreamedBody([content], bytes, clock);
      const answer = await this.#ask({
        ...call,
        headers: { ...headers, 'content-md5': md5 },
        body,
        sha256: sha256(content),
      });
      return { answer, md5 };
    }
    const md5 = known ?? (await computeMd5(reader.read(start, end), clock, this.#closing.signal).catch(failRead));
    // With an expectation, Node would encode the bytes of the other headers as UTF-8 again.
    const expect = Object.values(headers).some((value) => NOT_ASCII.test(value)) ? undefined : '100-continue';
    const pieces = copiesOf(reader.read(start, end));
    const body = new StreamedBody(pieces, bytes, clock);
    try {
      const answer = await this.#ask({ ...call, headers: { ...headers, 'content-md5': md5, expect }, body });
      return { answer, md5 };
    } catch (thrown) {
      const error = asOperatingError(thrown);
      throw body.readFailure === undefined ? error : unreadable(body.readFailure);
    } finally {
      await pieces.return();
    }
  }

  async #ask(call: BucketHttpCall, limitMs = SILENCE_MS): Promise<BucketHttpAnswer> {
    const watchdog = new Watchdog(this.clock, limitMs, this.#closing.signal);
    const asked = this.#http.ask(call, plainAttempt(watchdog.signal, watchdog.progress));
    const answer = await watchdog.guard(
      asked.catch((thrown: unknown) => Promise.reject(storeFailure(thrown, this.address))),
    );
    if (isPage(call, answer)) throw this.#unproven();
    return answer;
  }
}

/** S3 answers with XML or with nothing, except that a HEAD has the type of its object. */
function isPage({ method }: BucketHttpCall, { status, headers, document }: BucketHttpAnswer): boolean {
  if (method === 'GET' && document === undefined) return true;
  if (method === 'HEAD' || status === 204 || headers['content-length'] === '0' || 'x-amz-request-id' in headers) {
    return false;
  }
  return method === 'PUT' || /html|json/.test(headers['content-type'] ?? '');
}

function idOf({ headers }: BucketHttpAnswer): string {
  const id = headers['x-amz-version-id']?.toString() ?? '';
  return id === 'null' ? '' : id;
}

/** Returns undefined if one request carries the version. */
async function partSizes(reader: ObjectReader): Promise<number[] | undefined> {
  const { size, etag } = reader.info;
  const parts = await reader.parts();
  if (parts.length > 0) return parts.map((part) => part.size);
  const partBytes = Math.max(PART_BYTES, Math.ceil(size / PARTS_MAX));
  if (size <= partBytes || !etag.includes('-')) return undefined;
  return Array.from({ length: Math.ceil(size / partBytes) }, (_, at) => Math.min(partBytes, size - at * partBytes));
}

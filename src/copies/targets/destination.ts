/**
 * The requests that copy versions to a bucket of another S3 server. A copy has the parts of its source, and so the same
 * ETag.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import { ClientRequest } from 'node:http';
import { Readable } from 'node:stream';
import { setMaxListeners } from 'node:events';
import * as s3 from '@aws-sdk/client-s3';
import type { Clock } from '../../base/async/clock.js';
import { md5Of } from '../../base/crypto/md5.js';
import { asOperatingError, ignoreFailure, OperatingError } from '../../base/errors.js';
import { retry } from '../../base/tasks/backoff.js';
import { parseStoreAddress } from '../../data/disk/s3/address.js';
import type { StoreCredentials } from '../../data/disk/s3/credentials.js';
import { isTransient, storeFailure, statusOf, StoreError } from '../../data/disk/s3/failures.js';
import { CONTINUE_BYTES_MIN } from '../../data/disk/s3/limits.js';
import { createSdkClient } from '../../data/disk/s3/sdk-client.js';
import { awaitContinue } from '../../data/disk/s3/upload-body.js';
import { REPLICA_HEADER } from '../../frontend/s3/events/cause.js';
import { metadataHeaders, TAG_COUNT } from '../../frontend/s3/calls/metadata.js';
import { copiedTags, objectTags } from '../../frontend/s3/protocol/tags.js';
import type { Lack } from '../../metadata/index/schema/outbox-rows.js';
import { toMs } from '../../engine/namespace/api/locks.js';
import type { ObjectInfo, ObjectReader } from '../../engine/namespace/api/object-store.js';
import { type Copy, copyLock, copyTags, inForce, isUnsupported, MODES } from './copy-settings.js';
import { COMPLETION_SILENCE_MS, PART_ATTEMPTS_MAX, PART_BACKOFF, PART_BYTES, PARTS_MAX, SILENCE_MS } from './limits.js';
import { Watchdog } from './sender.js';

type Headers = Readonly<Record<string, string>>;
type Next = (call: never) => Promise<never>;
interface Command {
  readonly middlewareStack: {
    add(middleware: (next: Next) => Next, options: { step: 'build' } | { step: 'deserialize' }): void;
  };
}

const UNLIKE_A_PATH = /^\/|\/\/|\\|(^|\/)\.\.?(\/|$)/;
const NOT_ASCII = /[\u0080-\uffff]/;

/**
 * The SDK signs a header as UTF-8, and Node sends one byte for each character. The values are therefore converted after
 * the signing.
 */
function withHeaders<C>(command: C, headers: Headers): C {
  const edit = (change: (all: Record<string, string>) => void) => (next: Next) => (call: never) => {
    change((call as { request: { headers: Record<string, string> } }).request.headers);
    return next(call);
  };
  const { middlewareStack } = command as Command;
  middlewareStack.add(
    edit((all) => Object.assign(all, headers, { [REPLICA_HEADER]: 'true' })),
    { step: 'build' },
  );
  const toBytes = (all: Record<string, string>): void => {
    for (const [name, value] of Object.entries(headers)) {
      if (NOT_ASCII.test(value)) all[name] = Buffer.from(value).toString('latin1');
    }
  };
  middlewareStack.add(edit(toBytes), { step: 'deserialize' });
  return command;
}

/**
 * Bytes that are no UTF-8 cannot be signed, and servers disagree on the signature of Unicode's spaces. Such a value
 * becomes an encoded word, as Amazon S3 shows it.
 */
function headerText(value: string): string {
  const bytes = Buffer.from(value, 'latin1');
  if (isUtf8(bytes) && !/[^\S \t]|\u0085/.test(bytes.toString())) return bytes.toString();
  return `=?${isUtf8(bytes) ? 'UTF-8' : 'ISO-8859-1'}?B?${bytes.toString('base64')}?=`;
}

/** A piece of a reader is valid only until the next one. */
async function* copiesOf(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer, void, undefined> {
  for await (const piece of pieces) yield Buffer.from(piece);
}

/** It waits for "100 Continue", which the SDK does not do with our own agents. */
class StreamedBody extends Readable {
  constructor(
    private readonly pieces: AsyncGenerator<Buffer, void, undefined>,
    private readonly watchdog: Watchdog,
    private readonly clock: Clock,
  ) {
    super({ highWaterMark: 1 });
  }

  /** The SDK calls this with its request, which it exposes in no other way. */
  override pipe<T extends NodeJS.WritableStream>(request: T, options?: { end?: boolean | undefined }): T {
    if (!(request instanceof ClientRequest)) return super.pipe(request, options);
    void awaitContinue(request, this.clock, this.watchdog.progress).then((isWanted) => {
      if (isWanted && !request.destroyed) super.pipe(request, options);
    });
    return request;
  }

  override _read(): void {
    this.watchdog.progress();
    this.pieces.next().then(
      ({ value }) => this.push(value ?? null),
      (error: unknown) => this.watchdog.abort(unreadable(error)),
    );
  }
}

/** Another attempt at this version would fail again, but other versions may succeed. */
export class VersionFailure extends OperatingError {}

function unreadable(thrown: unknown): OperatingError {
  const error = asOperatingError(thrown);
  return error.code === 'EIO' ? new VersionFailure('EIO', `the version cannot be read: ${error.message}`) : error;
}

export class Destination {
  readonly #sdk: s3.S3Client;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #closing = new AbortController();

  constructor(
    private readonly address: string,
    ca: string | undefined,
    keys: StoreCredentials | undefined,
    private readonly clock: Clock,
  ) {
    const parsed = parseStoreAddress(address);
    this.#sdk = createSdkClient(address, parsed, ca, keys);
    this.#bucket = parsed.bucket;
    this.#prefix = parsed.prefix === '' ? '' : `${parsed.prefix}/`;
    this.#sdk.middlewareStack.add(
      (next) => async (call) => {
        const result = await next(call);
        if (isPage(call.request as HttpMessage, result.response as HttpMessage)) throw this.#unproven();
        return result;
      },
      { step: 'build' },
    );
    setMaxListeners(0, this.#closing.signal);
  }

  close(): void {
    this.#closing.abort();
    this.#sdk.destroy();
  }

  async isVersioned(): Promise<boolean> {
    const { Status } = await this.#call((options) =>
      this.#sdk.send(new s3.GetBucketVersioningCommand({ Bucket: this.#bucket }), options),
    );
    return Status === 'Enabled';
  }

  /** Returns the id of the delete marker, like `put`. */
  async markDeleted(key: string): Promise<string> {
    await this.#checkKey(key, 0);
    const command = withHeaders(new s3.DeleteObjectCommand(this.#place(key)), {});
    const answer = await this.#call((options) => this.#sdk.send(command, options));
    if (answer.$metadata.httpStatusCode !== 204 && (answer.DeleteMarker ?? answer.$metadata.requestId) === undefined) {
      throw this.#unproven();
    }
    return idOf(answer);
  }

  /** Returns the id of the copy, which is empty at a server that keeps no versions. */
  async put(reader: ObjectReader, storageClass: string | undefined): Promise<string> {
    await this.#checkKey(reader.info.key, reader.info.size);
    const all = Object.entries(this.#headersOf(reader.info, storageClass));
    const plain = all.filter(([name]) => !/^x-amz-(tagging|object-lock)/.test(name));
    return this.#put(reader, Object.fromEntries(all)).catch((thrown: unknown) => {
      if (plain.length === all.length || !isUnsupported(asOperatingError(thrown))) throw thrown;
      // `update` then adds what the server can hold.
      return this.#put(reader, Object.fromEntries(plain));
    });
  }

  async #put(reader: ObjectReader, headers: Headers): Promise<string> {
    const { info } = reader;
    const place = this.#place(reader.info.key);
    const sizes = await partSizes(reader);
    if (sizes === undefined) {
      const md5 = /^[\da-f]{32}$/.test(info.etag) ? Buffer.from(info.etag, 'hex').toString('base64') : undefined;
      const put = async (content: Content, more: Headers, options: SendOptions): Promise<s3.PutObjectOutput> => {
        const answer = await this.#sdk.send(
          withHeaders(new s3.PutObjectCommand({ ...place, ...content }), { ...headers, ...more }),
          options,
        );
        await this.#checkStored(info, answer, content.ContentMD5);
        return answer;
      };
      return idOf(await this.#upload(reader, { start: 0, end: info.size, md5 }, put));
    }
    const create = withHeaders(new s3.CreateMultipartUploadCommand(place), headers);
    const upload = { ...place, UploadId: (await this.#call((options) => this.#sdk.send(create, options))).UploadId };
    if (upload.UploadId === undefined) throw this.#unproven();
    try {
      const complete = new s3.CompleteMultipartUploadCommand({
        ...upload,
        MultipartUpload: { Parts: await this.#parts(reader, upload, sizes) },
      });
      const answer = await this.#call(
        (options) => this.#sdk.send(withHeaders(complete, {}), options),
        COMPLETION_SILENCE_MS,
      );
      if (answer.ETag === undefined) throw this.#unproven();
      return idOf(answer);
    } catch (error) {
      await this.#call((options) => this.#sdk.send(new s3.AbortMultipartUploadCommand(upload), options)).catch(
        ignoreFailure,
      );
      throw error;
    }
  }

  /** Makes sure that a copy has the tags and the lock of its source, and returns what the target cannot hold. */
  async update(
    info: ObjectInfo,
    id: string,
    { hasLocks, isNew }: { hasLocks: boolean; isNew: boolean },
  ): Promise<Lack[]> {
    const name = { ...this.#place(info.key), VersionId: id || undefined };
    const copy: Copy = { name, call: (send) => this.#call((options) => send(this.#sdk, options)) };
    const { lock } = info;
    const nowMs = toMs(this.clock.now());
    const lacks: Lack[] = [];
    const lacking = (lack: Lack) => (thrown: unknown) => {
      const error = asOperatingError(thrown);
      // The content of a new copy has just been accepted, so the credentials are valid.
      if (!isUnsupported(error) && !(isNew && statusOf(error) === 403)) throw error;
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
  async #checkStored(
    { key, size }: ObjectInfo,
    { ETag, VersionId, ServerSideEncryption }: s3.PutObjectOutput,
    md5 = '',
  ): Promise<void> {
    if (ETag === undefined) throw this.#unproven();
    if (ServerSideEncryption !== undefined || ETag.toLowerCase().includes(Buffer.from(md5, 'base64').toString('hex'))) {
      return;
    }
    const found = await this.#call((options) =>
      this.#sdk.send(new s3.HeadObjectCommand({ ...this.#place(key), VersionId }), options),
    );
    if (found.ETag !== ETag || found.ContentLength !== size) throw this.#unproven();
  }

  /**
   * A server that treats keys as paths would store "a//b" over "a/b", and "../b" outside the prefix. The answer to a
   * new upload shows how it reads a key, and changes no object. Such a server always merges slashes, unless it refuses
   * them.
   */
  async #checkKey(key: string, size: number): Promise<void> {
    if (!UNLIKE_A_PATH.test(key) && !(key.endsWith('/') && size > 0)) return;
    const keeps = async (tried: string): Promise<boolean> => {
      const place = this.#place(tried);
      const { Key, UploadId } = await this.#call((options) =>
        this.#sdk.send(new s3.CreateMultipartUploadCommand(place), options),
      );
      if (UploadId === undefined) throw this.#unproven();
      await this.#call((options) =>
        this.#sdk.send(new s3.AbortMultipartUploadCommand({ ...place, UploadId }), options),
      ).catch(ignoreFailure);
      return Key === place.Key;
    };
    const isKept = await keeps(`${key}//x`).catch((thrown: unknown) => {
      if (!isUnsupported(asOperatingError(thrown))) throw thrown;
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

  #place(key: string): { Bucket: string; Key: string } {
    return { Bucket: this.#bucket, Key: this.#prefix + key };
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
      Object.entries(all).flatMap(([name, value]) => (value === undefined ? [] : [[name, headerText(value)]])),
    );
  }

  async #parts(
    reader: ObjectReader,
    upload: s3.AbortMultipartUploadRequest,
    sizes: readonly number[],
  ): Promise<s3.CompletedPart[]> {
    const parts: s3.CompletedPart[] = [];
    const mayRetry = (thrown: unknown, failures: number): boolean =>
      isTransient(asOperatingError(thrown)) && failures < PART_ATTEMPTS_MAX;
    for (let start = 0; parts.length < sizes.length;) {
      const PartNumber = parts.length + 1;
      const end = start + (sizes[parts.length] ?? 0);
      const put = (content: Content, more: Headers, options: SendOptions): Promise<s3.UploadPartCommandOutput> =>
        this.#sdk.send(withHeaders(new s3.UploadPartCommand({ ...upload, PartNumber, ...content }), more), options);
      const { ETag } = await retry(this.clock, PART_BACKOFF, () => this.#upload(reader, { start, end }, put), mayRetry);
      parts.push({ PartNumber, ETag });
      start = end;
    }
    return parts;
  }

  /** Sends a range with its MD5. A large one is read twice if that is not known, and is never all in memory. */
  async #upload<T>(
    reader: ObjectReader,
    { start, end, md5 }: { readonly start: number; readonly end: number; readonly md5?: string | undefined },
    send: (content: Content, headers: Headers, options: SendOptions) => Promise<T>,
  ): Promise<T> {
    const { clock } = this;
    const failRead = (thrown: unknown): Promise<never> => Promise.reject(unreadable(thrown));
    const ContentLength = end - start;
    if (ContentLength < CONTINUE_BYTES_MIN) {
      const gather = async (): Promise<Buffer> => {
        const pieces: Buffer[] = [];
        for await (const piece of copiesOf(reader.read(start, end))) pieces.push(piece);
        return Buffer.concat(pieces);
      };
      const Body = await gather().catch(failRead);
      const ContentMD5 = await md5Of([Body], clock);
      return this.#call((options) => send({ Body, ContentLength, ContentMD5 }, {}, options));
    }
    const ContentMD5 = md5 ?? (await md5Of(reader.read(start, end), clock, this.#closing.signal).catch(failRead));
    const pieces = copiesOf(reader.read(start, end));
    try {
      return await this.#call((options, watchdog) =>
        send(
          { Body: new StreamedBody(pieces, watchdog, clock), ContentLength, ContentMD5 },
          { Expect: '100-continue' },
          options,
        ),
      );
    } finally {
      await pieces.return();
    }
  }

  #call<T>(send: (options: SendOptions, watchdog: Watchdog) => Promise<T>, limitMs = SILENCE_MS): Promise<T> {
    const watchdog = new Watchdog(this.clock, limitMs, this.#closing.signal);
    const sent = send({ abortSignal: watchdog.signal }, watchdog);
    return watchdog.guard(sent.catch((thrown: unknown) => Promise.reject(storeFailure(thrown, this.address))));
  }
}

interface HttpMessage {
  readonly method?: string;
  readonly statusCode?: number;
  readonly headers: Partial<Headers>;
}

/** S3 answers with XML or with nothing, except that a HEAD has the type of its object. */
function isPage({ method }: HttpMessage, { statusCode, headers }: HttpMessage): boolean {
  if (method === 'HEAD' || statusCode === 204 || headers['content-length'] === '0' || 'x-amz-request-id' in headers) {
    return false;
  }
  return method === 'PUT' || /html|json/.test(headers['content-type'] ?? '');
}

type Content = Pick<s3.PutObjectCommandInput, 'Body' | 'ContentLength' | 'ContentMD5'>;

interface SendOptions {
  readonly abortSignal: AbortSignal;
}

const idOf = ({ VersionId = '' }: { readonly VersionId?: string | undefined }): string =>
  VersionId === 'null' ? '' : VersionId;

/** Returns undefined if one request carries the version. */
async function partSizes(reader: ObjectReader): Promise<number[] | undefined> {
  const { size, etag } = reader.info;
  const parts = await reader.parts();
  if (parts.length > 0) return parts.map((part) => part.size);
  const partBytes = Math.max(PART_BYTES, Math.ceil(size / PARTS_MAX));
  if (size <= partBytes || !etag.includes('-')) return undefined;
  return Array.from({ length: Math.ceil(size / partBytes) }, (_, at) => Math.min(partBytes, size - at * partBytes));
}

/** The `ObjectClient` for a prefix of an S3 bucket. Only connect.ts imports this file, and does so on demand, because it loads the AWS SDK. */
import { Buffer } from 'node:buffer';
import { Agent as HttpAgent } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import { Readable } from 'node:stream';
import zlib from 'node:zlib';
import {
  DeleteObjectCommand,
  DeleteObjectsCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3Client,
} from '@aws-sdk/client-s3';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { lengthOf } from '../../base/data/bytes.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import type { ListedPage, ListOptions, ObjectClient } from '../object/object-client.js';
import type { StoreAddress } from './address.js';
import { credentialsFor } from './credentials.js';
import { StoreError } from './failures.js';
import {
  CONNECT_MS,
  CONNECTIONS_MAX,
  CONTINUE_BYTES_MIN,
  FAILED_ATTEMPTS_MAX,
  IDLE_CONNECTION_MS,
  KEYS_PER_REQUEST_MAX,
  SEND_PIECE_BYTES,
  type Timeouts,
} from './limits.js';
import { Requests, type Attempt } from './requests.js';

const ignore = (): void => undefined;

function createSdkClient(
  address: string,
  { endpoint, region = 'us-east-1', profile, style }: StoreAddress,
  ca: string | undefined,
): S3Client {
  // The SDK's version is fixed, so its notice about the Node releases of later versions does not concern the user.
  process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true';
  const agent = { keepAlive: true, timeout: IDLE_CONNECTION_MS };
  const credentials = credentialsFor(address, profile, region, systemClock);
  const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  return new S3Client({
    region,
    ...(endpoint !== undefined && { endpoint }),
    ...(credentials !== undefined && { credentials }),
    // An address must mean the same on every machine, whatever its AWS configuration is. The mode "auto" would ask the metadata service.
    ignoreConfiguredEndpointUrls: true,
    useDualstackEndpoint: false,
    useFipsEndpoint: false,
    defaultsMode: 'standard',
    forcePathStyle: style === undefined ? endpoint !== undefined : style === 'path',
    maxAttempts: 1,
    retryMode: 'standard',
    // `create` sends its own checksum, and the pool verifies what it reads (I6).
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    expectContinueHeader: CONTINUE_BYTES_MIN,
    cacheMiddleware: true,
    logger,
    requestHandler: {
      connectionTimeout: CONNECT_MS,
      httpAgent: new HttpAgent(agent),
      httpsAgent: new HttpsAgent({ ...agent, ca }),
      logger,
    },
  });
}

/** Returns the CRC-32 in S3's notation. Node has the function since 20.15. */
function checksumOf(content: readonly Uint8Array[]): string | undefined {
  if (!('crc32' in (zlib as object))) return undefined;
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(content.reduce((sum, piece) => (piece.length === 0 ? sum : zlib.crc32(piece, sum)), 0));
  return bytes.toString('base64');
}

function* piecesOf(content: readonly Uint8Array[], { signal, progress }: Attempt): Generator<Uint8Array> {
  for (const buffer of content)
    for (let at = 0; at < buffer.length && !signal.aborted; at += SEND_PIECE_BYTES) {
      progress();
      yield buffer.subarray(at, at + SEND_PIECE_BYTES);
    }
}

function statusOf(error: OperatingError): number | undefined {
  return error instanceof StoreError ? error.status : undefined;
}

export class S3ObjectClient implements ObjectClient {
  readonly address: string;
  readonly capacityBytes: number | undefined;
  readonly #sdk: S3Client;
  readonly #requests: Requests;
  readonly #bucket: string;
  readonly #prefix: string;
  /** Each is cleared when the store turns out to lack the feature. */
  #hasConditions = true;
  #hasBatchDelete = true;

  /** @param ca the certificates of `parsed.ca` */
  constructor(address: string, parsed: StoreAddress, ca: string | undefined, timeouts: Timeouts) {
    this.address = address;
    this.capacityBytes = parsed.sizeBytes;
    this.#sdk = createSdkClient(address, parsed, ca);
    this.#requests = new Requests(address, systemClock, systemRandom, timeouts);
    this.#bucket = parsed.bucket;
    this.#prefix = parsed.prefix === '' ? '' : `${parsed.prefix}/`;
  }

  async create(key: string, content: readonly Uint8Array[]): Promise<void> {
    for (let rounds = 1; ; rounds++) {
      const conditional = this.#hasConditions;
      const error = await this.#put(key, content, conditional).then(ignore, asOperatingError);
      if (error === undefined) return;
      if (statusOf(error) === 501 && conditional) this.#hasConditions = false;
      else {
        const exists = statusOf(error) === 412;
        // MinIO resets the connection while it refuses a large body, so its answer is lost.
        if ((exists || error.code === 'ENOTCONN') && (await this.#holds(key, content))) return;
        if (!exists || rounds >= FAILED_ATTEMPTS_MAX) throw error;
      }
    }
  }

  async #put(key: string, content: readonly Uint8Array[], conditional: boolean): Promise<void> {
    const bytes = lengthOf(content);
    const checksum = checksumOf(content);
    const answer = await this.#requests.run((attempt) => {
      // The SDK hashes a buffer with SHA-256 on the event loop. A stream is sent unsigned and uncopied, and the CRC protects it.
      const streamed = checksum !== undefined && bytes >= CONTINUE_BYTES_MIN;
      const command = new PutObjectCommand({
        Bucket: this.#bucket,
        Key: this.#prefix + key,
        Body: streamed ? Readable.from(piecesOf(content, attempt), { highWaterMark: 1 }) : Buffer.concat(content),
        ContentLength: bytes,
        ChecksumCRC32: streamed ? checksum : undefined,
        IfNoneMatch: conditional ? '*' : undefined,
      });
      return this.#sdk.send(command, { abortSignal: attempt.signal });
    });
    // A gateway's own page may have the status 200 too.
    if (answer.ETag === undefined)
      throw new OperatingError('EIO', 'the answer to a write is not that of an S3 store', { disk: this.address, path: key });
  }

  /** Whether an existing object has this content, as it has if an earlier attempt arrived. False if the object is gone again. */
  async #holds(key: string, content: readonly Uint8Array[]): Promise<boolean> {
    const found = await this.read(key, { offset: 0, bytes: lengthOf(content) + 1 }).catch((thrown: unknown) => {
      if (!isErrno(thrown, 'ENOENT')) throw thrown;
    });
    if (found === undefined) return false;
    if (found.equals(Buffer.concat(content))) return true;
    throw new OperatingError('EEXIST', 'the store already has another object with this key', { disk: this.address, path: key });
  }

  async read(key: string, range?: { readonly offset: number; readonly bytes: number }, signal?: AbortSignal): Promise<Buffer> {
    // HTTP has no empty range.
    const header = range && `bytes=${range.offset}-${range.offset + Math.max(1, range.bytes) - 1}`;
    const get = async ({ signal: abortSignal, progress }: Attempt): Promise<Buffer> => {
      const command = new GetObjectCommand({ Bucket: this.#bucket, Key: this.#prefix + key, Range: header });
      const { Body, ContentRange } = await this.#sdk.send(command, { abortSignal });
      // A server may ignore the range, and send the whole object.
      let position = Number(/^bytes (\d+)-/.exec(ContentRange ?? '')?.[1] ?? 0);
      const [start, end] = range === undefined ? [0, Infinity] : [range.offset, range.offset + range.bytes];
      if (position > start) throw new StoreError('EIO', 'the store sent another range than it was asked for', { disk: this.address });
      const pieces: Buffer[] = [];
      for await (const piece of Body as AsyncIterable<Buffer>) {
        progress();
        if (position >= end) break;
        if (position + piece.length > start) pieces.push(piece.subarray(Math.max(0, start - position), end - position));
        position += piece.length;
      }
      return Buffer.concat(pieces);
    };
    return this.#requests.run(get, signal).catch((thrown: unknown) => {
      const error = asOperatingError(thrown);
      if (statusOf(error) === 416) return Buffer.alloc(0);
      throw error;
    });
  }

  async delete(keys: readonly string[]): Promise<void> {
    for (let from = 0; from < keys.length; from += KEYS_PER_REQUEST_MAX) {
      const batch = keys.slice(from, from + KEYS_PER_REQUEST_MAX).map((key) => this.#prefix + key);
      const left = batch.length > 1 && this.#hasBatchDelete ? await this.#deleteBatch(batch) : batch;
      // Half of the connections stay free for reads and writes.
      for (let at = 0; at < left.length; at += CONNECTIONS_MAX / 2)
        await Promise.all(left.slice(at, at + CONNECTIONS_MAX / 2).map((key) => this.#deleteOne(key)));
    }
  }

  /** Returns the keys that may still exist. S3 reports the failures of single keys inside a successful answer. */
  async #deleteBatch(keys: readonly string[]): Promise<readonly string[]> {
    const input = { Bucket: this.#bucket, Delete: { Objects: keys.map((Key) => ({ Key })), Quiet: true } };
    try {
      const { Errors = [] } = await this.#requests.run(({ signal }) =>
        this.#sdk.send(new DeleteObjectsCommand(input), { abortSignal: signal }),
      );
      const failed = new Set(Errors.map(({ Key }) => Key));
      return keys.filter((key) => failed.has(key) || failed.has(undefined));
    } catch (thrown) {
      const error = asOperatingError(thrown);
      // Some stores lack the call, and older ones accept it only with an MD5.
      if (![400, 405, 501].includes(statusOf(error) ?? 0)) throw error;
      this.#hasBatchDelete = false;
      return keys;
    }
  }

  async #deleteOne(key: string): Promise<void> {
    const input = { Bucket: this.#bucket, Key: key };
    await this.#requests
      .run(({ signal }) => this.#sdk.send(new DeleteObjectCommand(input), { abortSignal: signal }))
      .catch((thrown: unknown) => {
        if (!isErrno(thrown, 'ENOENT')) throw thrown;
      });
  }

  async list({ prefix, delimited = false, after, token, limit = KEYS_PER_REQUEST_MAX }: ListOptions): Promise<ListedPage> {
    const input = {
      Bucket: this.#bucket,
      Prefix: this.#prefix + prefix,
      Delimiter: delimited ? '/' : undefined,
      StartAfter: after === undefined ? undefined : this.#prefix + after,
      ContinuationToken: token,
      MaxKeys: Math.min(limit, KEYS_PER_REQUEST_MAX),
    };
    const page = await this.#requests.run(({ signal }) => this.#sdk.send(new ListObjectsV2Command(input), { abortSignal: signal }));
    const next = page.IsTruncated === true ? page.NextContinuationToken : undefined;
    // A web page or a partial listing must not pass for the whole content of a disk.
    if (page.IsTruncated === undefined || (page.IsTruncated && (next === undefined || next === '' || next === token)))
      throw new OperatingError('EIO', 'the store did not answer with a valid listing', {
        disk: this.address,
        hint: 'Check that the endpoint is the S3 API of the store, and that it supports ListObjectsV2.',
      });
    const relative = (key: string | undefined): string[] =>
      // Consoles show a folder by means of an empty object whose key is the prefix itself.
      key?.startsWith(input.Prefix) === true && key !== this.#prefix ? [key.slice(this.#prefix.length)] : [];
    return {
      objects: (page.Contents ?? []).flatMap(({ Key, Size = 0 }) => relative(Key).map((key) => ({ key, bytes: Size }))),
      prefixes: (page.CommonPrefixes ?? []).flatMap(({ Prefix }) => relative(Prefix)),
      next,
    };
  }

  close(): void {
    this.#requests.close();
    this.#sdk.destroy();
  }
}

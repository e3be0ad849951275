/**
 * The `ObjectClient` for a prefix of an S3 bucket. Only connect.ts imports this file, and does so on demand, because it
 * loads the AWS SDK.
 */
import { Buffer } from 'node:buffer';
import {
  DeleteObjectCommand,
  DeleteObjectsCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  S3Client,
} from '@aws-sdk/client-s3';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { lengthOf } from '../../../base/data/bytes.js';
import type { StoreSpace } from '../../../base/data/store-space.js';
import { asOperatingError, isErrno, OperatingError } from '../../../base/errors.js';
import { createAgents } from '../../../base/net/agents.js';
import { followEndpoint, hostOfPrefix } from '../../../base/net/host-access.js';
import type { ListedPage, ListOptions } from '../object/object-client.js';
import type { StoreAddress } from './address.js';
import { backupRisks } from './backup-risks.js';
import { harmfulSetting } from './bucket-settings.js';
import { credentialsFor, type StoreCredentials } from './credentials.js';
import { piecesOfAnswer, statusOf, StoreError } from './failures.js';
import { BUCKET_SETTINGS_AGE_MS, FAILED_ATTEMPTS_MAX, KEYS_PER_REQUEST_MAX, SMALL_CONNECTIONS_MAX } from './limits.js';
import { listedObject, withRestoreStatus } from './listed.js';
import { ObjectVersions } from './object-versions.js';
import { ObjectWriter } from './object-writer.js';
import { Requests, type Attempt } from './requests.js';
import { askSpace } from './space.js';
import type { Risk, VersionedClient, Versions, WriteOptions } from './versioned-client.js';

/** No object of a disk begins with this, so listing it costs the store little. */
const NO_KEY = 'ostraka.none';

const ignore = (): void => undefined;

/** The SDK adds fields to the object that it gets. */
const copyOf = ({ sessionToken, ...keys }: StoreCredentials) => ({
  ...keys,
  ...(sessionToken !== undefined && { sessionToken }),
});

export function createSdkClient(
  address: string,
  { endpoint, region = 'us-east-1', profile, style, cluster, prefix }: StoreAddress,
  ca: string | undefined,
  keys: StoreCredentials | undefined,
): S3Client {
  // The SDK's version is fixed, so its notice about the Node releases of later versions does not concern the user.
  process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true';
  const credentials = keys ? copyOf(keys) : credentialsFor(address, profile, region, systemClock);
  const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  return new S3Client({
    region,
    ...(endpoint !== undefined && {
      endpoint: cluster === undefined ? endpoint : followEndpoint(cluster, hostOfPrefix(prefix), endpoint),
    }),
    ...(credentials !== undefined && { credentials }),
    // An address must mean the same on every machine, whatever its AWS configuration is. The mode "auto" would ask the
    // metadata service.
    ignoreConfiguredEndpointUrls: true,
    useDualstackEndpoint: false,
    useFipsEndpoint: false,
    defaultsMode: 'standard',
    forcePathStyle: style === undefined ? endpoint !== undefined : style === 'path',
    maxAttempts: 1,
    retryMode: 'standard',
    // object-writer.ts sends its own checksum and expectation, and the pool verifies what it reads (I6).
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    expectContinueHeader: false,
    cacheMiddleware: true,
    logger,
    requestHandler: { ...createAgents({ ca }), logger },
  });
}

export class S3ObjectClient implements VersionedClient {
  readonly versions: Versions;
  readonly address: string;
  readonly capacityBytes: number | undefined;
  readonly #sdk: S3Client;
  readonly #requests: Requests;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #isHostStore: boolean;
  readonly #writer: ObjectWriter;
  /** It is cleared when the store turns out to lack the call. */
  #hasBatchDelete = true;
  /** Whether the last write got a version id. */
  #gaveVersion = false;
  #settings: { readonly atMs: number; readonly harmful: Promise<OperatingError | undefined> } | undefined;

  /** @param ca the certificates of `parsed.ca` */
  constructor(
    address: string,
    parsed: StoreAddress,
    ca: string | undefined,
    timeoutMs: () => number,
    keys?: StoreCredentials,
  ) {
    this.address = address;
    this.capacityBytes = parsed.sizeBytes;
    this.#sdk = createSdkClient(address, parsed, ca, keys);
    this.#bucket = parsed.bucket;
    this.#isHostStore = parsed.cluster !== undefined;
    this.#prefix = parsed.prefix === '' ? '' : `${parsed.prefix}/`;
    const ping = (abortSignal: AbortSignal): Promise<unknown> =>
      this.#sdk.send(new ListObjectsV2Command({ Bucket: this.#bucket, Prefix: this.#prefix + NO_KEY, MaxKeys: 1 }), {
        abortSignal,
      });
    this.#requests = new Requests({ address, clock: systemClock, random: systemRandom, timeoutMs, ping });
    this.#writer = new ObjectWriter(this.#sdk, this.#requests, this.#bucket, systemClock);
    this.versions = new ObjectVersions(this.#sdk, this.#requests, {
      address,
      bucket: this.#bucket,
      prefix: this.#prefix,
    });
  }

  isAlive(): boolean {
    return this.#requests.isAlive;
  }

  async space(): Promise<StoreSpace | undefined> {
    return this.#isHostStore
      ? this.#requests.run(({ signal }) => askSpace(this.#sdk, this.#bucket, signal))
      : undefined;
  }

  harmfulSetting(): Promise<OperatingError | undefined> {
    const atMs = systemClock.monotonicMs();
    if (this.#settings === undefined || atMs - this.#settings.atMs > BUCKET_SETTINGS_AGE_MS) {
      const place = { address: this.address, bucket: this.#bucket, prefix: this.#prefix };
      this.#settings = { atMs, harmful: harmfulSetting(this.#sdk, this.#requests, place, this.#gaveVersion) };
    }
    return this.#settings.harmful;
  }

  async risks(): Promise<readonly Risk[]> {
    const place = { address: this.address, bucket: this.#bucket, prefix: this.#prefix };
    return backupRisks(this.#sdk, this.#requests, place, (await this.versions.protection()).isVersioned);
  }

  async create(key: string, content: readonly Uint8Array[], options?: WriteOptions): Promise<void> {
    for (let rounds = 1; ; rounds++) {
      const error = await this.#put(key, content, options).then(ignore, asOperatingError);
      if (error === undefined) return;
      const exists = statusOf(error) === 412;
      // MinIO resets the connection while it refuses a large body, so its answer is lost.
      if ((exists || error.code === 'ENOTCONN') && (await this.#holds(key, content))) return;
      // The store may just have returned.
      if (error.code === 'ENOTCONN' && rounds === 1) continue;
      if (error.code === 'ENOTCONN') {
        throw new OperatingError(
          'ENOTCONN',
          'the store breaks the connection during a write, although it answers reads',
          {
            disk: this.address,
            hint: 'Check the permission to write, and the largest request that the store and its proxies allow.',
            cause: error,
          },
        );
      }
      if (!exists || rounds >= FAILED_ATTEMPTS_MAX) throw error;
    }
  }

  async #put(key: string, content: readonly Uint8Array[], options?: WriteOptions): Promise<void> {
    const { ETag, VersionId = 'null' } = await this.#writer.put(this.#prefix + key, content, options);
    // A gateway's own page may have the status 200 too.
    if (ETag === undefined) {
      throw new OperatingError('EIO', 'the answer to a write is not that of an S3 store', {
        disk: this.address,
        path: key,
      });
    }
    if (this.#gaveVersion !== (VersionId !== 'null')) this.#settings = undefined;
    this.#gaveVersion = VersionId !== 'null';
  }

  /**
   * Whether an existing object has this content, as it has if an earlier attempt arrived. False if the object is gone
   * again.
   */
  async #holds(key: string, content: readonly Uint8Array[]): Promise<boolean> {
    const found = await this.read(key, { offset: 0, bytes: lengthOf(content) + 1 }).catch((thrown: unknown) => {
      if (!isErrno(thrown, 'ENOENT')) throw thrown;
    });
    if (found === undefined) return false;
    if (found.equals(Buffer.concat(content))) return true;
    throw new OperatingError('EEXIST', 'the store already has another object with this key', {
      disk: this.address,
      path: key,
    });
  }

  async read(
    key: string,
    range?: { readonly offset: number; readonly bytes: number },
    signal?: AbortSignal,
    version?: string,
  ): Promise<Buffer> {
    // HTTP has no empty range.
    const header = range && `bytes=${range.offset}-${range.offset + Math.max(1, range.bytes) - 1}`;
    const get = async ({ signal: abortSignal, received }: Attempt): Promise<Buffer> => {
      const command = new GetObjectCommand({
        Bucket: this.#bucket,
        Key: this.#prefix + key,
        Range: header,
        VersionId: version,
      });
      const { Body, ContentLength, ContentRange } = await this.#sdk.send(command, { abortSignal });
      // A server may ignore the range, and send the whole object.
      let position = Number(/^bytes (\d+)-/.exec(ContentRange ?? '')?.[1] ?? 0);
      const [start, end] = range === undefined ? [0, Infinity] : [range.offset, range.offset + range.bytes];
      if (position > start) {
        throw new StoreError('EIO', 'the store sent another range than it was asked for', { disk: this.address });
      }
      // Pieces that are copied at once die young. Otherwise only a full collection frees them.
      const whole = Buffer.allocUnsafe(range === undefined ? 0 : Math.min(range.bytes, ContentLength ?? 0));
      const pieces: Buffer[] = [];
      let filled = 0;
      for await (const piece of piecesOfAnswer(Body as AsyncIterable<Buffer>, this.address)) {
        received();
        if (position >= end) break;
        const wanted = piece.subarray(Math.max(0, start - position), end - position);
        if (pieces.length === 0 && filled + wanted.length <= whole.length) filled += wanted.copy(whole, filled);
        else pieces.push(wanted);
        position += piece.length;
      }
      return pieces.length === 0 ? whole.subarray(0, filled) : Buffer.concat([whole.subarray(0, filled), ...pieces]);
    };
    return this.#requests.run(get, { downloadBytes: range?.bytes, signal }).catch((thrown: unknown) => {
      const error = asOperatingError(thrown);
      if (statusOf(error) === 416) return Buffer.alloc(0);
      throw error;
    });
  }

  async delete(keys: readonly string[]): Promise<void> {
    for (let from = 0; from < keys.length; from += KEYS_PER_REQUEST_MAX) {
      const batch = keys.slice(from, from + KEYS_PER_REQUEST_MAX).map((key) => this.#prefix + key);
      const left = batch.length > 1 && this.#hasBatchDelete ? await this.#deleteBatch(batch) : batch;
      // Half of the connections stay free for listings.
      for (let at = 0; at < left.length; at += SMALL_CONNECTIONS_MAX / 2) {
        await Promise.all(left.slice(at, at + SMALL_CONNECTIONS_MAX / 2).map((key) => this.#deleteOne(key)));
      }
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

  async list({
    prefix,
    delimited = false,
    after,
    token,
    limit = KEYS_PER_REQUEST_MAX,
  }: ListOptions): Promise<ListedPage> {
    const input = {
      Bucket: this.#bucket,
      Prefix: this.#prefix + prefix,
      Delimiter: delimited ? '/' : undefined,
      StartAfter: after === undefined ? undefined : this.#prefix + after,
      ContinuationToken: token,
      MaxKeys: Math.min(limit, KEYS_PER_REQUEST_MAX),
    };
    const page = await withRestoreStatus((more) =>
      this.#requests.run(({ signal }) =>
        this.#sdk.send(new ListObjectsV2Command({ ...input, ...more }), { abortSignal: signal }),
      ),
    );
    const next = page.IsTruncated === true ? page.NextContinuationToken : undefined;
    // A web page or a partial listing must not pass for the whole content of a disk.
    if (page.IsTruncated === undefined || (page.IsTruncated && (next === undefined || next === '' || next === token))) {
      throw new OperatingError('EIO', 'the store did not answer with a valid listing', {
        disk: this.address,
        hint: 'Check that the endpoint is the S3 API of the store, and that it supports ListObjectsV2.',
      });
    }
    const relative = (key: string | undefined): string[] =>
      // Consoles show a folder by means of an empty object whose key is the prefix itself.
      key?.startsWith(input.Prefix) === true && key !== this.#prefix ? [key.slice(this.#prefix.length)] : [];
    return {
      objects: (page.Contents ?? []).flatMap((entry) => relative(entry.Key).map((key) => listedObject(key, entry))),
      prefixes: (page.CommonPrefixes ?? []).flatMap(({ Prefix }) => relative(Prefix)),
      next,
    };
  }

  close(): void {
    this.#requests.close();
    this.#sdk.destroy();
  }
}

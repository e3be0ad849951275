/** The `ObjectClient` for a prefix of an S3 bucket. Only connect.ts imports this file, and does so on demand. */
import { Buffer } from 'node:buffer';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { totalLength } from '../../../base/data/bytes.js';
import { UNCACHED_HEADER } from '../../../base/data/store-protocol.js';
import { parseStoreSpace, SPACE_HEADER, type StoreSpace } from '../../../base/data/store-space.js';
import { asOperatingError, isErrno, OperatingError } from '../../../base/errors.js';
import { escapeXml } from '../../../base/values/xml-text.js';
import type { ListedPage, StoreListOptions, ObjectReadRange } from '../object/object-client.js';
import type { StoreAddress } from './address.js';
import { type AnswerElement, readContent } from './answers.js';
import { backupRisks } from './backup-risks.js';
import { createBucketAccess, LazySdk } from './bucket-access.js';
import { BucketHttp, type BucketHttpCall, withDocument } from './bucket-http.js';
import { type StorePrefix, harmfulSetting } from './bucket-settings.js';
import type { StoreCredentials } from './credentials.js';
import { errorHttpStatus } from './failures.js';
import { FAILED_ATTEMPTS_MAX, KEYS_PER_REQUEST_MAX, SMALL_CONNECTIONS_MAX } from './limits.js';
import { listedObject, withRestoreStatus } from './listed.js';
import { ObjectVersions } from './object-versions.js';
import { ObjectWriter } from './object-writer.js';
import { plainAttempt, Requests, type Attempt } from './requests.js';
import type { Risk, VersionedClient, StoreVersions, WriteOptions } from './versioned-client.js';

/** The settings of a bucket are read at most this often. Each time takes up to three requests. */
const BUCKET_SETTINGS_AGE_MS = 60_000;
/** No object of a disk begins with this, so listing it costs the store little. */
const NO_KEY = 'ostraka.none';

const ignore = (): void => undefined;

export class S3ObjectClient implements VersionedClient {
  readonly versions: StoreVersions;
  readonly address: string;
  readonly capacityBytes: number | undefined;
  readonly #sdk: LazySdk;
  readonly #http: BucketHttp;
  readonly #requests: Requests;
  readonly #place: StorePrefix;
  readonly #prefix: string;
  readonly #isHostStore: boolean;
  readonly #writer: ObjectWriter;
  /** Whether the store can delete objects in batches. It is cleared when the store turns out to lack the call. */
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
    const given = { address, parsed, ca, keys };
    this.#sdk = new LazySdk(given);
    this.#http = new BucketHttp(createBucketAccess(given, this.#sdk));
    this.#isHostStore = parsed.cluster !== undefined;
    this.#prefix = parsed.prefix === '' ? '' : `${parsed.prefix}/`;
    this.#place = { address, prefix: this.#prefix };
    const query = { 'list-type': '2', prefix: this.#prefix + NO_KEY, 'max-keys': '1' };
    const ping = (signal: AbortSignal): Promise<unknown> =>
      this.#http.ask({ method: 'GET', query }, plainAttempt(signal));
    this.#requests = new Requests({ address, clock: systemClock, random: systemRandom, timeoutMs, ping });
    this.#writer = new ObjectWriter(this.#http, this.#requests, systemClock);
    this.versions = new ObjectVersions(this.#http, this.#requests, this.#place);
  }

  #document(call: BucketHttpCall): Promise<AnswerElement> {
    return this.#requests.run((attempt) => this.#http.document(call, attempt));
  }

  isAlive(): boolean {
    return this.#requests.isAlive;
  }

  async space(): Promise<StoreSpace | undefined> {
    if (!this.#isHostStore) return undefined;
    const call = { method: 'HEAD', headers: { [SPACE_HEADER]: 'yes' } } as const;
    const { headers } = await this.#requests.run((attempt) => this.#http.ask(call, attempt));
    return parseStoreSpace(headers[SPACE_HEADER]?.toString());
  }

  harmfulSetting(): Promise<OperatingError | undefined> {
    const atMs = systemClock.monotonicMs();
    if (this.#settings === undefined || atMs - this.#settings.atMs > BUCKET_SETTINGS_AGE_MS) {
      this.#settings = { atMs, harmful: harmfulSetting(this.#http, this.#requests, this.#place, this.#gaveVersion) };
    }
    return this.#settings.harmful;
  }

  async risks(): Promise<readonly Risk[]> {
    const { isVersioned } = await this.versions.protection();
    return backupRisks(this.#http, this.#requests, this.#place, isVersioned);
  }

  async create(key: string, content: readonly Uint8Array[], options?: WriteOptions): Promise<void> {
    for (let rounds = 1; ; rounds++) {
      const error = await this.#put(key, content, options).then(ignore, asOperatingError);
      if (error === undefined) return;
      const exists = errorHttpStatus(error) === 412;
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
    const writing = this.#isHostStore
      ? this.#writer.putOnHost(this.#prefix + key, content, options)
      : this.#writer.put(this.#prefix + key, content, options);
    const { etag, 'x-amz-version-id': version = 'null' } = await writing;
    // A gateway's own page may have the status 200 too.
    if (etag === undefined) {
      throw new OperatingError('EIO', 'the answer to a write is not that of an S3 store', {
        disk: this.address,
        path: key,
      });
    }
    if (this.#gaveVersion !== (version !== 'null')) this.#settings = undefined;
    this.#gaveVersion = version !== 'null';
  }

  /**
   * Whether an existing object has this content, as it has if an earlier attempt arrived. False if the object is gone
   * again.
   */
  async #holds(key: string, content: readonly Uint8Array[]): Promise<boolean> {
    const found = await this.read(key, { offset: 0, bytes: totalLength(content) + 1 }).catch((thrown: unknown) => {
      if (!isErrno(thrown, 'ENOENT')) throw thrown;
    });
    if (found === undefined) return false;
    if (found.equals(Buffer.concat(content))) return true;
    throw new OperatingError('EEXIST', 'the store already has another object with this key', {
      disk: this.address,
      path: key,
    });
  }

  async read(key: string, range?: ObjectReadRange, signal?: AbortSignal, version?: string): Promise<Buffer> {
    // HTTP has no empty range.
    const header = range && `bytes=${range.offset}-${range.offset + Math.max(1, range.bytes) - 1}`;
    const call = {
      method: 'GET',
      key: this.#prefix + key,
      query: { versionId: version },
      headers: { range: header, [UNCACHED_HEADER]: range?.allowsCache === true ? undefined : 'yes' },
    } as const;
    const get = async (attempt: Attempt): Promise<Buffer> =>
      readContent(await this.#http.send(call, attempt), attempt, this.address, range);
    return this.#requests.run(get, { downloadBytes: range?.bytes, signal }).catch((thrown: unknown) => {
      const error = asOperatingError(thrown);
      if (errorHttpStatus(error) === 416) return Buffer.alloc(0);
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
    const objects = keys.map((key) => `<Object><Key>${escapeXml(key)}</Key></Object>`).join('');
    const call = await withDocument(
      { method: 'POST', query: { delete: '' } },
      'Delete',
      `<Quiet>true</Quiet>${objects}`,
    );
    try {
      const result = await this.#document(call);
      const failed = new Set(result.all('Error').map((error) => error.textOf('Key')));
      return keys.filter((key) => failed.has(key) || failed.has(undefined));
    } catch (thrown) {
      const error = asOperatingError(thrown);
      // Some stores lack the call.
      if (![400, 405, 501].includes(errorHttpStatus(error) ?? 0)) throw error;
      this.#hasBatchDelete = false;
      return keys;
    }
  }

  async #deleteOne(key: string): Promise<void> {
    await this.#requests
      .run((attempt) => this.#http.ask({ method: 'DELETE', key }, attempt))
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
  }: StoreListOptions): Promise<ListedPage> {
    const query = {
      'list-type': '2',
      prefix: this.#prefix + prefix,
      delimiter: delimited ? '/' : undefined,
      'start-after': after === undefined ? undefined : this.#prefix + after,
      'continuation-token': token,
      'max-keys': String(Math.min(limit, KEYS_PER_REQUEST_MAX)),
    };
    const page = await withRestoreStatus((headers) => this.#document({ method: 'GET', query, headers }));
    const entries = page.all('Contents').map(listedObject);
    const truncated = page.textOf('IsTruncated')?.trim().toLowerCase();
    const next = truncated === 'true' ? page.textOf('NextContinuationToken') : undefined;
    const isComplete = truncated === 'false' || (next !== undefined && next !== '' && next !== token);
    // A web page or a partial listing must not pass for the whole content of a disk.
    if (!isComplete || !entries.every(({ bytes }) => Number.isSafeInteger(bytes))) {
      throw new OperatingError('EIO', 'the store did not answer with a valid listing', {
        disk: this.address,
        hint: 'Check that the endpoint is the S3 API of the store, and that it supports ListObjectsV2.',
      });
    }
    const relative = (key: string | undefined): string[] =>
      // Consoles show a folder by means of an empty object whose key is the prefix itself.
      key?.startsWith(query.prefix) === true && key !== this.#prefix ? [key.slice(this.#prefix.length)] : [];
    return {
      objects: entries.flatMap((entry) => relative(entry.key).map((key) => ({ ...entry, key }))),
      prefixes: page.all('CommonPrefixes').flatMap((each) => relative(each.textOf('Prefix'))),
      next,
    };
  }

  close(): void {
    this.#requests.close();
    this.#http.close();
    this.#sdk.close();
  }
}

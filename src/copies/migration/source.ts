/**
 * Sends signed GET and HEAD requests to the source of a migration, and nothing else, so a migration cannot change its
 * source. It follows a bucket to its region, and words the failures for a source.
 */
import { setMaxListeners } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { isIP } from 'node:net';
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError, OperatingError, refuse, type ErrnoName } from '../../base/errors.js';
import { httpFailure, readBody } from '../../base/net/http.js';
import { CONNECT_MS } from '../../base/net/limits.js';
import { checkCopied } from '../../base/net/shared-reads.js';
import { pause } from '../../base/tasks/backoff.js';
import { BucketHttp, type BucketHttpCall } from '../../data/disk/s3/bucket-http.js';
import type { StoreCredentials } from '../../data/disk/s3/credentials.js';
import { plainAttempt } from '../../data/disk/s3/requests.js';
import { XML_BYTES_MAX } from '../../frontend/s3/protocol/limits.js';
import { readXml, type XmlElement } from '../../frontend/s3/protocol/xml.js';
import { renewedKeys, type SourceAccess } from './access.js';
import { REASON_CHARACTERS_MAX, RETRY_PAUSES_MS } from './limits.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** A request may be sent to another endpoint, and learn only there for which region it must be signed. */
const REDIRECTS_MAX = 3;
/** A source that is silent for this long has lost the request. */
const SILENCE_MS = 60_000;
/** The limit on the headers of a response. An object's metadata may be far larger than Node allows by default. */
const HEADER_BYTES_MAX = 128 * 1024;
const AWS_HOST = /^(s3(?:-fips)?(?:\.dualstack)?)(?:[.-][a-z\d-]+)?(\.amazonaws\.com(?:\.cn)?)$/;

export interface SourceRequest {
  readonly method?: 'HEAD';
  readonly path: string;
  readonly query?: Readonly<Record<string, string | undefined>>;
  readonly headers?: Readonly<Record<string, string | undefined>>;
  /** Sends Accept-Encoding, unsigned, because Google changes that header before it checks the signature. */
  readonly acceptsGzip?: boolean;
}

function errnoOfStatus(status: number): ErrnoName {
  if (status === 403 || status === 401) return 'EACCES';
  return status === 404 ? 'ENOENT' : 'EPROTO';
}

/** The source has answered with an error. */
export class Refusal extends OperatingError {
  constructor(
    readonly status: number,
    /** The S3 error code, such as NoSuchKey. Empty if the answer has no document. */
    readonly reason: string,
    words: string,
  ) {
    const code = errnoOfStatus(status);
    const answer = reason === '' ? `HTTP status ${status}` : `${reason}: ${words}`;
    const hint =
      code === 'EACCES' ? "Check the keys. Those of the source's administrator can read everything." : undefined;
    super(code, `the source has answered "${answer.slice(0, REASON_CHARACTERS_MAX)}"`, { hint });
  }

  /** The source lacks the feature. */
  get isUnsupported(): boolean {
    return this.status === 501 || this.status === 405 || this.reason === 'NotImplemented';
  }
}

const isTransient = (error: OperatingError): boolean =>
  error instanceof Refusal
    ? (error.status >= 500 && error.status !== 501) || [408, 429].includes(error.status)
    : error.code === 'ENOTCONN';

export function responseHeader({ headers }: Pick<IncomingMessage, 'headers'>, name: string): string | undefined {
  const value = headers[name];
  return Array.isArray(value) ? value.join(',') : value;
}

export const responseEtag = (response: IncomingMessage): string =>
  (responseHeader(response, 'etag') ?? '').replace(/^W\/|"/g, '');

export class MigrationSource {
  /** True if the source is a MinIO server. It is known after `identify`. */
  isMinio = false;
  isSeaweedfs = false;
  pausesMs: readonly number[] = RETRY_PAUSES_MS;
  #url: URL;
  /** By origin and region. Requests to an earlier endpoint may still be in progress. */
  readonly #clients = new Map<string, BucketHttp>();
  readonly #origins = new Set<string>();
  #region: string;

  private constructor(
    private readonly access: SourceAccess,
    private readonly keys: () => Promise<StoreCredentials>,
    readonly clock: Clock,
    readonly signal: AbortSignal,
  ) {
    this.#url = new URL(access.from);
    this.#region = access.region ?? 'us-east-1';
    setMaxListeners(0, signal);
    signal.addEventListener('abort', () => this.#clients.forEach((client) => client.close()), { once: true });
  }

  /** @param signal ends all requests and closes the connections, so the caller must abort it in any case */
  static async open(access: SourceAccess, clock: Clock, signal: AbortSignal): Promise<MigrationSource> {
    return new MigrationSource(access, await renewedKeys(access, clock), clock, signal);
  }

  /** A proxy may replace the header by which MinIO is known. All its buckets have the same owner, though. */
  async identify(): Promise<void> {
    if (this.isMinio) return;
    const page = await this.xml({ path: '/', query: { 'max-buckets': '1' } }, 'ListAllMyBucketsResult').catch(
      (thrown: unknown) => {
        if (isTransient(asOperatingError(thrown))) throw thrown;
      },
    );
    this.isMinio = page?.all('Owner')[0]?.all('DisplayName')[0]?.text === 'minio';
  }

  /**
   * Repeats `act` after a failure that may pass.
   * @param hasAdvanced returns true if the failed attempt has achieved something
   */
  async retrying<T>(act: () => Promise<T>, hasAdvanced = (): boolean => false): Promise<T> {
    for (let failures = 0; ; failures++) {
      try {
        return await act();
      } catch (thrown) {
        const error = asOperatingError(thrown);
        this.signal.throwIfAborted();
        if (hasAdvanced()) failures = 0;
        const pauseMs = this.pausesMs[failures];
        if (pauseMs === undefined || !isTransient(error)) throw error;
        await pause(this.clock, pauseMs, 100, this.signal);
      }
    }
  }

  /**
   * Makes one attempt. The caller must read the body with `pieces`, or destroy it.
   * @throws Refusal; OperatingError ENOTCONN
   */
  async send(request: SourceRequest, redirects = 0): Promise<IncomingMessage> {
    const sentTo = this.#url;
    const signedFor = this.#region;
    const response = await this.#exchange(request);
    const { statusCode: status = 0 } = response;
    this.isMinio ||= /^minio/i.test(responseHeader(response, 'server') ?? '');
    this.isSeaweedfs ||= /^seaweedfs/i.test(responseHeader(response, 'server') ?? '');
    if (status >= 200 && status < 300) return response;
    const document = await readXml(await this.#body(response), 'Error', this.clock).catch(ignoreAsUnknown);
    const field = (name: string): string | undefined => document?.all(name)[0]?.text;
    const region = [field('Region'), responseHeader(response, 'x-amz-bucket-region')].find((each) =>
      /^[\w-]{1,63}$/.test(each ?? ''),
    );
    if (
      ([301, 302, 307, 308].includes(status) || (status === 400 && region !== undefined)) &&
      redirects < REDIRECTS_MAX
    ) {
      const host = field('Endpoint') ?? /^https?:\/\/([^/?#]+)/i.exec(responseHeader(response, 'location') ?? '')?.[1];
      const url = redirected(
        new URL(this.access.from),
        { bucket: request.path.split('/')[1] ?? '', region, host },
        sentTo,
      );
      if (url === undefined || (!this.#origins.has(url.origin) && this.#origins.size > REDIRECTS_MAX)) {
        throw new Refusal(
          status,
          field('Code') ?? 'Redirect',
          `the bucket is at ${host ?? ''}; if you trust that server, give it as --from`,
        );
      }
      if (url.origin !== sentTo.origin || (region ?? signedFor) !== signedFor) {
        this.#url = url;
        this.#region = region ?? signedFor;
        return this.send(request, redirects + 1);
      }
    }
    // Only the answer to a GET gives the reason.
    const { method, ...asGet } = request;
    if (method === 'HEAD' && status === 400) (await this.send(asGet)).destroy();
    throw new Refusal(status, field('Code') ?? '', field('Message') ?? '');
  }

  async #exchange({ method, path, query = {}, headers, acceptsGzip }: SourceRequest): Promise<IncomingMessage> {
    const encoding = acceptsGzip === true ? 'gzip' : undefined;
    const call: BucketHttpCall = {
      method: method ?? 'GET',
      key: path.slice(1),
      query,
      headers: { ...headers, 'accept-encoding': encoding },
    };
    this.signal.throwIfAborted();
    try {
      return await this.#client().exchange(call, plainAttempt(this.signal));
    } catch (thrown) {
      this.signal.throwIfAborted();
      throw this.#unreachable(httpFailure(thrown));
    }
  }

  /**
   * Returns the HTTP client for the source. Its URL is the server's root, so the key of a call begins with the bucket.
   */
  #client(): BucketHttp {
    const { origin } = this.#url;
    const name = `${origin} ${this.#region}`;
    const known = this.#clients.get(name);
    if (known !== undefined) return known;
    const access = {
      address: origin,
      region: this.#region,
      ca: this.access.ca,
      url: () => Promise.resolve(new URL(origin)),
      keys: this.keys,
      limits: { silenceMs: SILENCE_MS, connectMs: CONNECT_MS },
      headerBytesMax: HEADER_BYTES_MAX,
    };
    const client = new BucketHttp(access, this.clock);
    this.#clients.set(name, client);
    this.#origins.add(origin);
    return client;
  }

  #unreachable(error: OperatingError): OperatingError {
    const { code, message: reason } = error;
    if (code === 'EINVAL') return error;
    if (code === 'EBADMSG') return new Refusal(101, '', '');
    if (code === 'EPROTO') {
      return new OperatingError('EPROTO', `the TLS connection to ${this.#url.origin} has failed: ${reason}`, {
        hint: 'Check that the source uses TLS under this name. For a private certificate authority, give --ca FILE.',
      });
    }
    return new OperatingError('ENOTCONN', `the connection to ${this.#url.origin} has failed: ${reason}`, {
      hint: 'Check the URL, the network, and that the source is running.',
    });
  }

  /** Yields a body. @throws OperatingError ENOTCONN if it breaks off */
  async *pieces(response: IncomingMessage): AsyncGenerator<Buffer, void, undefined> {
    try {
      for await (const piece of response as AsyncIterable<Buffer>) {
        checkCopied(piece);
        yield piece;
      }
    } catch (thrown) {
      throw this.#unreachable(asOperatingError(thrown));
    }
  }

  #body(response: IncomingMessage): Promise<Buffer> {
    return readBody(this.pieces(response), XML_BYTES_MAX);
  }

  bytes(request: SourceRequest): Promise<Buffer> {
    return this.retrying(async () => this.#body(await this.send(request)));
  }

  /**
   * Returns undefined if the source has no such setting. One that does not know the request may send nothing, or list
   * the bucket.
   */
  async setting(request: SourceRequest): Promise<Buffer | undefined> {
    const body = await this.bytes(request).catch(ifAbsent);
    return /^\s*(?:<\?[^>]*>\s*)?(?:$|<ListBucketResult\b)/.test(body?.toString() ?? '') ? undefined : body;
  }

  async xml(request: SourceRequest, root: string): Promise<XmlElement> {
    return this.parse(await this.bytes(request), root);
  }

  /** @throws OperatingError EBADMSG unless the answer is a document with this root */
  parse(body: Buffer, root: string, alias?: string): Promise<XmlElement> {
    return readXml(body, root, this.clock, alias).catch((thrown: unknown) => {
      const { message } = asOperatingError(thrown);
      return refuse(
        'EBADMSG',
        `the source has sent no valid ${root}. ${message}`,
        "Check that the URL is that of the S3 API, and not a console's.",
      );
    });
  }

  async head(request: SourceRequest): Promise<IncomingMessage> {
    try {
      const response = await this.retrying(() => this.send({ ...request, method: 'HEAD' }));
      return response.resume();
    } catch (thrown) {
      if (!this.isSeaweedfs || !(thrown instanceof Refusal) || thrown.status !== 404) throw thrown;
      // SeaweedFS finds an object that is also a prefix only for a GET. That succeeds for a mere prefix too.
      const response = await this.retrying(() => this.send(request));
      response.destroy();
      if (Number(responseHeader(response, 'content-length')) > 0) return response;
      throw thrown;
    }
  }
}

/** A rejection handler for the request of a configuration that may be absent, or unknown to the source. */
export function ifAbsent(thrown: unknown): undefined {
  if (
    !(thrown instanceof Refusal) ||
    !(thrown.isUnsupported || (thrown.status === 404 && thrown.reason !== 'NoSuchBucket'))
  ) {
    throw thrown;
  }
}

/** Where a response of the source says that a bucket is. */
interface Redirect {
  readonly bucket: string;
  readonly region: string | undefined;
  /** The host that the error document or the Location header names. It may begin with the bucket's name. */
  readonly host: string | undefined;
}

/**
 * Returns the endpoint to which a redirect leads. Returns undefined if the redirect must not be followed. The protocol
 * never changes. A request can carry a session token, so it stays within the source's domain.
 */
export function redirected(from: URL, { bucket, region, host }: Redirect, present = from): URL | undefined {
  // AWS may name an endpoint that serves the bucket only as a virtual host.
  const regional =
    region !== undefined && AWS_HOST.test(from.host) ? from.host.replace(AWS_HOST, `$1.${region}$2`) : undefined;
  const named = regional ?? (host?.startsWith(`${bucket}.`) === true ? host.slice(bucket.length + 1) : host);
  if (named === undefined) return present;
  if (!/^[\w.:[\]-]+$/.test(named) || !URL.canParse(`${from.protocol}//${named}`)) return undefined;
  const to = new URL(`${from.protocol}//${named}`);
  if (from.hostname.includes('.amazonaws.com')) return AWS_HOST.test(to.host) ? to : undefined;
  const labels = from.hostname.split('.');
  const domain = labels.slice(labels.length > 2 ? 1 : 0).join('.');
  return to.hostname === from.hostname ||
    (isIP(from.hostname) === 0 && labels.length > 1 && to.hostname.endsWith(`.${domain}`))
    ? to
    : undefined;
}

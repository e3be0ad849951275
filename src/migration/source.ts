/**
 * Sends signed GET and HEAD requests to the source of a migration, and nothing else, so a migration cannot change its source. It does not
 * use the AWS SDK, which separates versions from delete markers in a listing and so loses their order.
 */
import type { IncomingMessage } from 'node:http';
import type { Clock } from '../base/async/clock.js';
import { asOperatingError, ignoreFailure, OperatingError, refuse, type ErrnoName } from '../base/errors.js';
import { readBody, type HttpClient } from '../base/net/http.js';
import { pause } from '../base/tasks/backoff.js';
import type { StoreCredentials } from '../disk/s3/credentials.js';
import { signHeaders } from '../frontend/s3/auth/presign.js';
import { XML_BYTES_MAX } from '../frontend/s3/protocol/limits.js';
import { readXml, type XmlElement } from '../frontend/s3/protocol/xml.js';
import { renewedKeys, type SourceAccess } from './access.js';
import { checkCopied, createClient } from './agent.js';
import { HEADER_BYTES_MAX, REASON_CHARACTERS_MAX, RETRY_PAUSES_MS, SILENCE_MS } from './limits.js';

export interface Request {
  readonly method?: 'HEAD';
  readonly path: string;
  readonly query?: Readonly<Record<string, string | undefined>>;
  readonly headers?: Readonly<Record<string, string | undefined>>;
}

/** The source has answered with an error. */
export class Refusal extends OperatingError {
  constructor(
    readonly status: number,
    /** Such as NoSuchKey. It is empty if the answer has no document. */
    readonly reason: string,
    words: string,
  ) {
    const code: ErrnoName = status === 403 || status === 401 ? 'EACCES' : status === 404 ? 'ENOENT' : 'EPROTO';
    const answer = reason === '' ? `HTTP status ${status}` : `${reason}: ${words}`;
    const hint = code === 'EACCES' ? "Check the keys. Those of the source's administrator can read everything." : undefined;
    super(code, `the source has answered "${answer.slice(0, REASON_CHARACTERS_MAX)}"`, { hint });
  }

  /** The source lacks the feature. */
  get isUnsupported(): boolean {
    return this.status === 501 || this.status === 405 || this.reason === 'NotImplemented';
  }
}

const isTransient = (error: OperatingError): boolean =>
  error instanceof Refusal ? (error.status >= 500 && error.status !== 501) || [408, 429].includes(error.status) : error.code === 'ENOTCONN';

export function headerOf({ headers }: Pick<IncomingMessage, 'headers'>, name: string): string | undefined {
  const value = headers[name];
  return Array.isArray(value) ? value.join(',') : value;
}

export class Source {
  /** It is known after `identify`. */
  isMinio = false;
  pausesMs: readonly number[] = RETRY_PAUSES_MS;
  readonly #url: URL;
  readonly #http: HttpClient;
  #region: string;

  private constructor(
    access: SourceAccess,
    private readonly keys: () => Promise<StoreCredentials>,
    readonly clock: Clock,
    readonly signal: AbortSignal,
  ) {
    this.#url = new URL(access.from);
    this.#region = access.region ?? 'us-east-1';
    this.#http = createClient(this.#url, access.ca);
    signal.addEventListener('abort', () => this.#http.close(), { once: true });
  }

  /** @param signal ends all requests and closes the connections, so the caller must abort it in any case */
  static async open(access: SourceAccess, clock: Clock, signal: AbortSignal): Promise<Source> {
    return new Source(access, await renewedKeys(access, clock), clock, signal);
  }

  /** A proxy may replace the header by which MinIO is known. All its buckets have the same owner, though. */
  async identify(): Promise<void> {
    if (this.isMinio) return;
    const page = await this.xml({ path: '/', query: { 'max-buckets': '1' } }, 'ListAllMyBucketsResult').catch((thrown: unknown) => {
      if (isTransient(asOperatingError(thrown))) throw thrown;
    });
    this.isMinio = page?.all('Owner')[0]?.all('DisplayName')[0]?.text === 'minio';
  }

  /** Repeats `act` after a failure that may pass. @param hasAdvanced returns true if the failed attempt has achieved something */
  async retrying<T>(act: () => Promise<T>, hasAdvanced = (): boolean => false): Promise<T> {
    for (let failures = 0; ; failures++)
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

  /** Makes one attempt. The caller must read the body with `pieces`, or destroy it. @throws Refusal; OperatingError ENOTCONN */
  async send(request: Request, mayChangeRegion = true): Promise<IncomingMessage> {
    const signedFor = this.#region;
    const response = await this.#exchange(request);
    const { statusCode: status = 0 } = response;
    this.isMinio ||= /^minio/i.test(headerOf(response, 'server') ?? '');
    if (status >= 200 && status < 300) return response;
    const document = await readXml(await this.#body(response), 'Error', this.clock).catch(ignoreFailure);
    const field = (name: string): string | undefined => document?.all(name)[0]?.text;
    const region = field('Region') ?? headerOf(response, 'x-amz-bucket-region') ?? signedFor;
    if (status === 400 && mayChangeRegion && region !== signedFor && /^[\w-]{1,63}$/.test(region)) {
      this.#region = region;
      return this.send(request, false);
    }
    // Only the answer to a GET gives the reason.
    const { method, ...asGet } = request;
    if (method === 'HEAD' && status === 400) (await this.send(asGet)).destroy();
    throw new Refusal(status, field('Code') ?? '', field('Message') ?? '');
  }

  async #exchange({ method, path, query = {}, headers = {} }: Request): Promise<IncomingMessage> {
    const { accessKeyId: id, secretAccessKey: secret, sessionToken } = await this.keys();
    this.signal.throwIfAborted();
    const defined = (fields: NonNullable<Request['query']>): Map<string, string> =>
      new Map(Object.entries(fields).filter((entry): entry is [string, string] => entry[1] !== undefined));
    const signed = signHeaders(
      method ?? 'GET',
      { rawPath: path, path, bucket: '', key: '', virtualHost: false, query: defined(query) },
      defined({ ...headers, host: this.#url.host, 'x-amz-security-token': sessionToken }),
      { key: { id, secret }, region: this.#region, startSeconds: this.clock.now().seconds },
    );
    const options = { method, path: signed.url, headers: Object.fromEntries(signed.headers), maxHeaderSize: HEADER_BYTES_MAX };
    return this.#http.send({ ...options, silenceMs: SILENCE_MS }).catch((thrown: unknown) => {
      throw this.#unreachable(asOperatingError(thrown));
    });
  }

  #unreachable(error: OperatingError): OperatingError {
    const { code, message: reason } = error;
    if (code === 'EINVAL') return error;
    if (code === 'EBADMSG') return new Refusal(101, '', '');
    if (code === 'EPROTO')
      return new OperatingError('EPROTO', `the TLS connection to ${this.#url.origin} has failed: ${reason}`, {
        hint: 'Check that the source uses TLS under this name. For a private certificate authority, give --ca FILE.',
      });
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

  bytes(request: Request): Promise<Buffer> {
    return this.retrying(async () => this.#body(await this.send(request)));
  }

  /** @throws OperatingError EBADMSG unless the answer is a document with this root */
  async xml(request: Request, root: string, alias?: string): Promise<XmlElement> {
    return readXml(await this.bytes(request), root, this.clock, alias).catch((thrown: unknown) => {
      const { message } = asOperatingError(thrown);
      return refuse(
        'EBADMSG',
        `the source has sent no valid ${root}. ${message}`,
        "Check that the URL is that of the S3 API, and not a console's.",
      );
    });
  }

  async head(request: Request): Promise<IncomingMessage> {
    return (await this.retrying(() => this.send({ ...request, method: 'HEAD' }))).resume();
  }
}

/** A rejection handler for the request of a configuration that may be absent, or unknown to the source. */
export function ifAbsent(thrown: unknown): undefined {
  if (!(thrown instanceof Refusal) || !(thrown.isUnsupported || (thrown.status === 404 && thrown.reason !== 'NoSuchBucket'))) throw thrown;
}

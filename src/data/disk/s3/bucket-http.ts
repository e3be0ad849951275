/**
 * The S3 client of disks, backups, replication and migration. It makes single attempts at signed requests to one
 * bucket. Its callers limit and repeat them, as requests.ts does for disks and backups.
 */
import { Buffer } from 'node:buffer';
import type { Agent, ClientRequest, IncomingHttpHeaders, IncomingMessage, RequestOptions } from 'node:http';
import { type Clock, systemClock } from '../../../base/async/clock.js';
import { computeMd5 } from '../../../base/crypto/md5.js';
import { Agents } from '../../../base/net/agents.js';
import { type RequestLimits, sendRequest } from '../../../base/net/http.js';
import { withoutBrackets } from '../../../base/net/proxies.js';
import { SHARED_READS } from '../../../base/net/shared-reads.js';
import { sha256, signHeaders, signingKey } from '../../../base/net/signing.js';
import { type AnswerElement, readXmlAnswer } from './answers.js';
import type { StoreCredentials } from './credentials.js';
import { describeStoreRefusal, type StoreError } from './failures.js';
import type { Attempt } from './requests.js';
import { UploadBody } from './upload-body.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** Requests are signed with the store's time once a refusal shows that it differs by this much. */
const CLOCK_SKEW_SECONDS = 240;
/** A host uses the network to its own store for this long after the store's Unix socket has failed. */
const LOCAL_RETRY_MS = 10_000;
/** Stands for the Unix socket of the host's own store, which needs neither TLS nor a proxy. */
const LOCAL_SOCKET_URL = new URL('http://localhost');

const EMPTY_SHA256 = sha256('');

/** Proxies such as Cloudflare's refuse a request without one. */
const USER_AGENT = 'Ostraka';
const S3_NAMESPACE = 'http://s3.amazonaws.com/doc/2006-03-01/';

export type HttpFields = Readonly<Record<string, string | undefined>>;

export interface RequestBody {
  readonly bytes: number;
  /** Writes the body, and ends the request. It never rejects. */
  send(request: ClientRequest, attempt: Attempt): Promise<void>;
}

/** One request to a bucket. */
export interface BucketHttpCall {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'POST' | 'DELETE';
  /** The key of the object. Without it, the call concerns the bucket. */
  readonly key?: string;
  readonly query?: HttpFields;
  /** The request's headers. Their names are in lower case, and their values have one character for each byte. */
  readonly headers?: HttpFields;
  readonly body?: RequestBody;
  /** The SHA-256 of the body. Without it, the body is not signed. */
  readonly sha256?: string | undefined;
}

/** A store's response to one request. */
export interface BucketHttpAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  /** Undefined if the body is no XML. */
  readonly document: AnswerElement | undefined;
}

/** What a client needs to reach a bucket and to sign its requests. */
export interface BucketAccess {
  readonly address: string;
  readonly region: string;
  readonly ca: string | undefined;
  /** Returns the URL of the bucket. It is asked before a new connection is opened. */
  readonly url: () => Promise<URL>;
  readonly keys: () => Promise<StoreCredentials>;
  /** Connections that outlive this client. */
  readonly sharedAgents?: Agents | undefined;
  /** A Unix socket at which the same store may listen. */
  readonly localSocket?: string | undefined;
  /** For a caller that does not watch its attempts. */
  readonly limits?: Pick<RequestLimits, 'silenceMs' | 'connectMs'>;
  /** Replaces Node's limit for the head of an answer. */
  readonly headerBytesMax?: number;
}

/** Gives a call an XML body. It carries an MD5, because some stores accept no other checksum for such a call. */
export async function withDocument(call: BucketHttpCall, root: string, content: string): Promise<BucketHttpCall> {
  const xml = Buffer.from(`<${root} xmlns="${S3_NAMESPACE}">${content}</${root}>`);
  const md5 = await computeMd5([xml], systemClock);
  return {
    ...call,
    headers: { ...call.headers, 'content-type': 'application/xml', 'content-md5': md5 },
    body: new UploadBody([xml], systemClock),
    sha256: sha256(xml),
  };
}

function defined(fields: HttpFields = {}): Map<string, string> {
  const map = new Map<string, string>();
  for (const [name, value] of Object.entries(fields)) {
    if (value !== undefined) map.set(name, value);
  }
  return map;
}

const idleSockets = ({ freeSockets }: Agent) => Object.values(freeSockets).flatMap((sockets) => sockets ?? []);

/** Node names an agent's connections by their host and port. */
function isConnected({ freeSockets }: Agent, { hostname, port }: URL): boolean {
  const prefix = `${withoutBrackets(hostname)}:${port}`;
  return Object.keys(freeSockets).some((name) => name.startsWith(prefix));
}

export class BucketHttp {
  /** The Server header of the last answer. */
  server = '';
  readonly #agents: Agents;
  #url: URL | undefined;
  #signing: { readonly secret: string; readonly scope: string; readonly key: Buffer } | undefined;
  /** How far the store's clock is ahead, once it has refused a request for that. */
  #skewSeconds = 0;
  #localFailedMs = -Infinity;

  constructor(
    private readonly access: BucketAccess,
    private readonly clock: Clock = systemClock,
  ) {
    this.#agents = access.sharedAgents ?? new Agents({ ca: access.ca, onread: SHARED_READS });
  }

  /**
   * Resolves with the head of a successful answer, whose body the caller must read.
   * @throws StoreError for a refusal, or what the connection has failed with
   */
  async send(call: BucketHttpCall, attempt: Attempt): Promise<IncomingMessage> {
    const answer = await this.exchange(call, attempt);
    if ((answer.statusCode ?? 0) < 300) return answer;
    throw this.#refusal(answer, await readXmlAnswer(answer, attempt, this.access.address).catch(ignoreAsUnknown));
  }

  /** Works like `send`, and reads the answer. S3 may report an error in an answer whose status says success. */
  async ask(call: BucketHttpCall, attempt: Attempt): Promise<BucketHttpAnswer> {
    const answer = await this.send(call, attempt);
    const document = await readXmlAnswer(answer, attempt, this.access.address);
    if (document?.name === 'Error') throw this.#refusal(answer, document);
    return { status: answer.statusCode ?? 0, headers: answer.headers, document };
  }

  /** Works like `ask`, for a call whose answer must be XML. */
  async document(call: BucketHttpCall, attempt: Attempt): Promise<AnswerElement> {
    const { document } = await this.ask(call, attempt);
    if (document === undefined) throw describeStoreRefusal(200, '', '', this.access.address);
    return document;
  }

  /** The caller abandons the attempts in progress. */
  close(): void {
    if (this.access.sharedAgents === undefined) this.#agents.close();
  }

  #refusal({ statusCode = 0, headers }: IncomingMessage, document: AnswerElement | undefined): StoreError {
    const skewSeconds = Math.round(Date.parse(headers.date ?? '') / 1000) - this.clock.now().seconds;
    if (Math.abs(skewSeconds - this.#skewSeconds) >= CLOCK_SKEW_SECONDS) this.#skewSeconds = skewSeconds;
    return describeStoreRefusal(statusCode, document?.textOf('Code'), document?.textOf('Message'), this.access.address);
  }

  /**
   * Resolves with the head of any answer, whose body the caller must read.
   * @throws what the connection has failed with
   */
  async exchange(call: BucketHttpCall, attempt: Attempt): Promise<IncomingMessage> {
    const { localSocket } = this.access;
    const keys = await this.access.keys();
    const isLocal = localSocket !== undefined && this.clock.monotonicMs() - this.#localFailedMs >= LOCAL_RETRY_MS;
    const agentFor = (url: URL): Agent => this.#agents.of(isLocal ? LOCAL_SOCKET_URL : url);
    const known = this.#url;
    const url =
      known !== undefined && (isLocal || isConnected(agentFor(known), known)) ? known : await this.access.url();
    this.#url = url;
    const { protocol, hostname, port } = url;
    const place = isLocal ? { socketPath: localSocket } : { protocol, hostname: withoutBrackets(hostname), port };
    try {
      const options = { ...place, ...this.#sign(call, url, keys), agent: agentFor(url) };
      const answer = await this.#request(options, call.body, attempt);
      this.server = answer.headers.server?.toString() ?? '';
      return answer;
    } catch (thrown) {
      // The idle connections are probably dead too, and each would cost an attempt.
      this.#closeIdle();
      if (!isLocal || (thrown as NodeJS.ErrnoException).syscall !== 'connect') throw thrown;
      this.#localFailedMs = this.clock.monotonicMs();
      return this.exchange(call, attempt);
    }
  }

  #closeIdle(): void {
    for (const socket of this.#agents.all.flatMap(idleSockets)) socket.destroy();
  }

  #sign(call: BucketHttpCall, { host, pathname }: URL, keys: StoreCredentials): RequestOptions {
    const { method, key = '', body } = call;
    const path = `${decodeURIComponent(pathname).replace(/\/$/, '')}/${key}`;
    const given = defined(call.headers).set('host', host).set('user-agent', USER_AGENT);
    if (body !== undefined) given.set('content-length', String(body.bytes));
    const signing = {
      key: { id: keys.accessKeyId, secret: keys.secretAccessKey, sessionToken: keys.sessionToken },
      region: this.access.region,
      startSeconds: this.clock.now().seconds + this.#skewSeconds,
      deriveKey: this.#deriveKey,
    };
    const payload = body === undefined ? EMPTY_SHA256 : call.sha256;
    const { url, headers } = signHeaders(method, { path, query: defined(call.query) }, given, signing, payload);
    return { method, path: url, headers: Object.fromEntries(headers), maxHeaderSize: this.access.headerBytesMax };
  }

  readonly #deriveKey = (secret: string, scope: string): Buffer => {
    if (this.#signing?.secret !== secret || this.#signing.scope !== scope) {
      this.#signing = { secret, scope, key: signingKey(secret, scope) };
    }
    return this.#signing.key;
  };

  #request(options: RequestOptions, body: RequestBody | undefined, attempt: Attempt): Promise<IncomingMessage> {
    const { signal } = attempt;
    signal.throwIfAborted();
    return sendRequest(options, { ...this.access.limits, signal }, this.clock, (sent) => {
      if (body === undefined) return void sent.end();
      // The caller may reuse the body's buffers once it has the answer.
      const stopSending = (): void => {
        if (!sent.writableFinished) sent.destroy();
      };
      sent.once('response', (answer) => answer.on('end', stopSending));
      void body.send(sent, attempt);
    });
  }
}

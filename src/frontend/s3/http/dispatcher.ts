/**
 * Takes one request from its headers to its response: decodes the target, authenticates, runs the operation and reports
 * failures.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Clock } from '../../../base/async/clock.js';
import { randomIdText } from '../../../base/data/ids.js';
import { isErrno } from '../../../base/errors.js';
import { percentEncode } from '../../../base/values/percent-encoding.js';
import { DIRECT_VERSION, type Tunnel } from '../api/direct.js';
import type { Compat, S3Handler, S3Response, S3Request } from '../api/exchange.js';
import type { BodyBytes } from '../api/load.js';
import { withSettings, type ChangeableSettings, type S3ServerOptions } from '../api/server.js';
import { Authenticator } from '../auth/authenticator.js';
import type { SignedRequest } from '../auth/credentials.js';
import { parseFraming } from '../body/claims.js';
import { VerifiedBody, type BodyResources } from '../body/verified-body.js';
import { corsHeaders, preflight } from '../cors/rules.js';
import { isFormUpload, postObject } from '../forms/post-object.js';
import type { Hasher } from '../hashing/hasher.js';
import { addressGroup, type Proxies } from '../overload/addresses.js';
import type { RequestAdmission } from '../overload/admission.js';
import { asS3Error, S3Error } from '../protocol/errors.js';
import { storedTarget, withCompat } from '../protocol/leading-slashes.js';
import { FAILURE_LOG_MS, HEADERS_MAX } from '../protocol/limits.js';
import { parseRequestUri, type RequestUri } from '../protocol/request-uri.js';
import { bucketOfWebsite, ERROR_CODE, errorPage, parseWebsiteTarget, WEBSITE_HOP } from '../protocol/website.js';
import { answerSts, isStsRequest, stsErrorResponse } from '../sts/protocol.js';
import type { HttpConnection } from './connection.js';
import { asClusterError, HOP_HEADERS, signerNotice, unconfirmed, type Envelope } from './hop.js';
import { HttpRequestReader } from './incoming.js';
import { answerMinioPath } from './minio-paths.js';
import { HttpResponseWriter, errorDocument } from './outgoing.js';
import { Ticket } from './ticket.js';
import { RequestRecord } from './request-record.js';
import { applicationRequest } from './application-request.js';
import { ConnectionTunnel } from './tunnel.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';
import { FILE_FORBIDDEN_TEXT, isFileForbidden } from '../../../engine/namespace/api/object-store.js';

const KNOWN_MINIO_HEADERS = ['x-minio-force-delete', 'x-minio-extract'];
const IGNORED_HEADERS_MAX = 32;

/** A request as the listener has accepted it. */
export interface AcceptedRequest {
  readonly connection: HttpConnection;
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly awaitsContinue: boolean;
  /** The router's envelope. It is set if a cluster's router has sent the request. */
  readonly envelope?: Envelope | undefined;
}

/** Returns the handler for a server's options. It is called again after each change of them. */
export type MakeHandler = (options: S3ServerOptions) => S3Handler;

type Circumstances = Pick<S3Request, 'client' | 'notes' | 'compat'> & {
  readonly id: string;
  readonly tunnel: Tunnel | undefined;
};

/** Refuses a request with more than HEADERS_MAX headers. @throws S3Error */
export function checkHeaderCount({ rawHeaders }: IncomingMessage): void {
  if (rawHeaders.length > 2 * HEADERS_MAX) {
    throw new S3Error('RequestHeaderSectionTooLarge', `A request may have at most ${HEADERS_MAX} headers.`);
  }
}

export class RequestDispatcher {
  /** Once this is set, every response closes its connection. */
  closing = false;
  readonly clock: Clock;
  #authenticator: Authenticator;
  #handler: S3Handler;
  readonly #resources: BodyResources;
  #domain: string | undefined;
  readonly #idPrefix: string;
  readonly #inFlight = new Map<HttpRequestReader, HttpResponseWriter>();
  #requests = 0;
  #loggedMs = -Infinity;
  readonly #ignoredHeaders = new Set<string>();
  #unlogged = 0;

  constructor(
    private options: S3ServerOptions,
    hasher: Hasher,
    private readonly makeHandler: MakeHandler,
    private readonly admission: RequestAdmission,
    private readonly proxies: Proxies,
  ) {
    this.clock = options.clock;
    this.#authenticator = new Authenticator(options.store.accounts, options);
    this.#handler = makeHandler(options);
    this.#resources = { hasher, clock: this.clock, bufferedBytes: 0 };
    this.#domain = options.domain?.toLowerCase();
    this.#idPrefix = randomIdText(options.random, 4);
  }

  update(settings: ChangeableSettings): void {
    const options = withSettings(this.options, settings);
    this.options = options;
    this.#authenticator = new Authenticator(options.store.accounts, options);
    this.#handler = this.makeHandler(options);
    this.#domain = options.domain?.toLowerCase();
  }

  get bytesInFlight(): BodyBytes {
    const sum = { bytesIn: 0, bytesOut: 0 };
    for (const [incoming, outgoing] of this.#inFlight) {
      sum.bytesIn += incoming.readBytes;
      sum.bytesOut += outgoing.sentBytes;
    }
    return sum;
  }

  nextId(): string {
    this.#requests++;
    return this.#idPrefix + this.#requests.toString(16).toUpperCase().padStart(8, '0');
  }

  /** Handles one HTTP request and sends its response. It rejects only with a programmer error. */
  async dispatch({ connection, request, response, awaitsContinue, envelope }: AcceptedRequest): Promise<void> {
    const id = this.nextId();
    const ticket = new Ticket(this.admission, connection);
    const incoming = new HttpRequestReader(connection, ticket, request, response, awaitsContinue);
    const outgoing = new HttpResponseWriter(connection, ticket, incoming, response, this);
    const { application, partition } = this.options;
    outgoing.addHeaders(application?.headers ?? { 'x-amz-request-id': id, Server: 'Ostraka' });
    const { method = '', url = '' } = request;
    const { headers } = incoming;
    let { client } = envelope ?? connection;
    const record = new RequestRecord(id, request, response, this.clock);
    const { notes } = record;
    let path: string | undefined;
    let answer: S3Response | undefined;
    let resent = false;
    const signed =
      envelope &&
      ((keyId: string): void => {
        outgoing.addHeaders({ [HOP_HEADERS.signer]: keyId });
        if (envelope.waits) connection.socket.write(signerNotice(keyId));
      });
    const confirm = (): Promise<void> | undefined =>
      partition?.confirm().catch((thrown: unknown) => Promise.reject(unconfirmed(thrown)));
    this.#inFlight.set(incoming, outgoing);
    try {
      checkHeaderCount(request);
      if (envelope !== undefined) {
        ticket.group = addressGroup(client.address);
      } else if (connection.peer.isProxy) {
        client = this.proxies.clientOf(client, headers);
        ticket.group = addressGroup(client.address);
      }
      if (application !== undefined) {
        const shared = { handler: this.#handler, resources: this.#resources, nowSeconds: this.clock.now().seconds };
        answer = await application.answer(
          applicationRequest({ method, url, client, incoming, ticket, record, signed, ...shared }),
        );
        await confirm();
        return await outgoing.send(answer);
      }
      const compat = this.#compatOf(envelope);
      const target = storedTarget(this.#targetOf(method, url, headers.get('host') ?? '', envelope), compat);
      path = target.path;
      record.target = target;
      if (partition !== undefined) await partition.prepare(target.bucket, target.key);
      const refreshed = this.options.store.refresh?.();
      if (refreshed !== undefined) await refreshed;
      const bucket = this.options.store.buckets.get(target.bucket);
      if (method === 'OPTIONS') {
        notes.operation = 'Preflight';
        await ticket.admit(undefined, { ...target, method }, 0);
        answer = preflight(bucket, headers, compat);
      } else {
        outgoing.addHeaders(corsHeaders(bucket, method, headers, compat));
        const tunnel =
          envelope?.direct === DIRECT_VERSION ? new ConnectionTunnel(connection, incoming, outgoing) : undefined;
        answer = await this.#answer(
          { method, target, headers },
          incoming,
          ticket,
          { client, notes, id, tunnel, compat },
          signed,
        );
        record.error = answer.headers?.[ERROR_CODE]?.toString();
      }
      if (partition !== undefined) await confirm();
      await outgoing.send(answer);
    } catch (thrown) {
      const error = outgoing.started ? asS3Error(thrown) : await this.#refuse(thrown, ticket, outgoing, record.target);
      record.error = error.s3Code;
      if (isFileForbidden(error.cause)) record.notes.refusal = FILE_FORBIDDEN_TEXT;
      resent = HOP_HEADERS.resend in error.headers;
      if (error.s3Code === 'InternalError' || outgoing.started) this.#logFailure(error, { id, method, resource: path });
      if (outgoing.started) {
        connection.socket.destroy();
      } else if ((envelope?.website ?? this.options.websites) !== undefined) {
        await outgoing.send(errorPage(error, id));
      } else if (record.target && isStsRequest({ method, target: record.target, headers })) {
        await outgoing.send(stsErrorResponse(error, id));
      } else {
        await outgoing.send({ status: error.status, headers: error.headers, xml: errorDocument(error, path, id) });
      }
    } finally {
      this.#inFlight.delete(incoming);
      if (!resent && (application === undefined || notes.operation !== undefined || notes.identity !== undefined)) {
        this.options.audit?.record(record.ended(client.address, incoming, outgoing, answer));
      }
      await answer?.content?.return().catch(ignoreInCleanup);
      await answer?.close?.().catch(ignoreInCleanup);
      ticket.end();
    }
  }

  #compatOf(envelope: Envelope | undefined): Compat | undefined {
    return this.options.websites === undefined ? (envelope ?? this.options).compat : undefined;
  }

  /** @throws S3Error */
  #targetOf(method: string, url: string, host: string, envelope: Envelope | undefined): RequestUri {
    const { websites } = this.options;
    if (websites !== undefined) return parseWebsiteTarget(method, url, bucketOfWebsite(host, websites));
    if (envelope?.website !== undefined) {
      return parseWebsiteTarget(method, url.slice(WEBSITE_HOP.length), envelope.website);
    }
    return parseRequestUri(url, host, envelope === undefined ? this.#domain : envelope.domain);
  }

  /** Returns the error to answer with, once it may be sent. */
  async #refuse(
    thrown: unknown,
    ticket: Ticket,
    outgoing: HttpResponseWriter,
    target: RequestUri | undefined,
  ): Promise<S3Error> {
    const { partition } = this.options;
    if (partition === undefined) return ticket.refuse(asS3Error(thrown));
    const error = asClusterError((isErrno(thrown, 'EROFS') ? partition.refusal?.() : undefined) ?? thrown);
    // The bucket may have left this partition during the request.
    const moved =
      error.s3Code === 'NoSuchBucket' &&
      target &&
      (await partition.prepare(target.bucket, target.key).catch(asClusterError));
    if (moved instanceof S3Error) return moved;
    // A 503 says nothing about the state of the partition. A read-only log usually lacks etcd, which the failed
    // confirmation then names.
    if (error.status === 503 && error.s3Code !== 'SlowDown' && !isErrno(error.cause, 'EROFS')) return error;
    // The router delays the answer, because it holds the client's connection.
    if (ticket.isFailure(error)) outgoing.addHeaders({ [HOP_HEADERS.failure]: 1 });
    return partition.confirm().then(() => error, unconfirmed);
  }

  #answer(
    request: SignedRequest,
    incoming: HttpRequestReader,
    ticket: Ticket,
    { client, notes, id, tunnel, compat }: Circumstances,
    signed: ((keyId: string) => void) | undefined,
  ): Promise<S3Response> {
    const { method, target } = request;
    const { bucket, key, search } = target;
    const special = search === undefined ? answerMinioPath(this.options.store, request) : undefined;
    if (special !== undefined) return special;
    // Every operation runs through this function, once its signature is verified or known to be absent.
    const handler: S3Handler = (given) => {
      const verified = withCompat(given, compat);
      const keyId = notes.identity?.keyId;
      if (keyId !== undefined) signed?.(keyId);
      return (
        ticket.admit(keyId, verified, incoming.length)?.then(() => this.#handler(verified)) ?? this.#handler(verified)
      );
    };
    const origin = `${client.secure ? 'https' : 'http'}://${request.headers.get('host') ?? ''}`;
    const bucketUrl = target.virtualHost || bucket === '' ? origin : `${origin}/${percentEncode(bucket)}`;
    if (search !== undefined) {
      notes.operation = 'GetWebsitePage';
      const visitor = {
        identity: undefined,
        signature: undefined,
        client,
        notes,
        headers: request.headers,
        query: target.query,
      };
      const body = new VerifiedBody(this.#resources, incoming, new Map());
      return handler({ service: 'website', method, bucket, key, search, bucketUrl, body, ...visitor });
    }
    if (isStsRequest(request)) {
      return answerSts({ authenticator: this.#authenticator, handler }, request, incoming, {
        bucketUrl,
        client,
        notes,
        id,
      });
    }
    if (isFormUpload(request)) {
      const context = { authenticator: this.#authenticator, resources: this.#resources, handler, clock: this.clock };
      return postObject(context, request, incoming, { bucketUrl, client, notes, compat });
    }
    const { identity, signature, query, headers, chunks } = this.#authenticator.authenticate(request);
    notes.identity = identity;
    if (identity !== undefined) this.#logIgnored(headers);
    const body = new VerifiedBody(this.#resources, incoming, headers, chunks);
    const { repeats } = request.target;
    const direct = tunnel && { tunnel, signing: parseFraming(headers).signed ? chunks?.state : undefined };
    return handler({
      method,
      bucket,
      key,
      query,
      repeats,
      headers,
      bucketUrl,
      identity,
      signature,
      client,
      notes,
      body,
      direct,
      hasClientLeft: () => incoming.hasClientLeft,
    });
  }

  /** MinIO's replication sends such headers with each object, so a refusal would stop it. Each is named once. */
  #logIgnored(headers: S3Request['headers']): void {
    for (const name of headers.keys()) {
      if (!name.startsWith('x-minio-') || KNOWN_MINIO_HEADERS.includes(name)) continue;
      if (this.#ignoredHeaders.has(name) || this.#ignoredHeaders.size >= IGNORED_HEADERS_MAX) continue;
      this.#ignoredHeaders.add(name);
      this.options.log('warn', `an S3 client sends the header ${name}, which has no effect here`);
    }
  }

  /** The query is never logged, since it may hold a signature. */
  #logFailure(error: S3Error, detail: Readonly<Record<string, unknown>>): void {
    const nowMs = this.clock.monotonicMs();
    if (nowMs - this.#loggedMs < FAILURE_LOG_MS) {
      this.#unlogged++;
      return;
    }
    const { message } = error.cause instanceof Error ? error.cause : error;
    this.options.log('warn', `an S3 request failed: ${message}`, { ...detail, unloggedFailures: this.#unlogged });
    this.#loggedMs = nowMs;
    this.#unlogged = 0;
  }
}

/**
 * The public S3 listener of a node. It has the listener of a single machine, but forwards each request in place of
 * running it.
 */
import { Buffer } from 'node:buffer';
import type { IncomingMessage } from 'node:http';
import { randomIdText } from '../../base/data/ids.js';
import { KiB } from '../../base/limits.js';
import type { RequestPeer } from '../../frontend/s3/api/caller.js';
import type { Compat, S3Response } from '../../frontend/s3/api/exchange.js';
import type { BodyBytes, S3Limits } from '../../frontend/s3/api/load.js';
import type { ListenerSettings, S3Server, WebsiteHosts } from '../../frontend/s3/api/server.js';
import type { ScreenedRequest } from '../../frontend/s3/api/application.js';
import type { HttpConnection } from '../../frontend/s3/http/connection.js';
import { checkHeaderCount, type AcceptedRequest } from '../../frontend/s3/http/dispatcher.js';
import { HttpRequestReader } from '../../frontend/s3/http/incoming.js';
import { startListener, type ListenerOptions, type Responder } from '../../frontend/s3/http/listener.js';
import { errorDocument, HttpResponseWriter } from '../../frontend/s3/http/outgoing.js';
import { screenedRequest } from '../../frontend/s3/http/application-request.js';
import { Ticket } from '../../frontend/s3/http/ticket.js';
import { addressGroup, type Proxies } from '../../frontend/s3/overload/addresses.js';
import type { RequestAdmission } from '../../frontend/s3/overload/admission.js';
import { asS3Error, S3Error } from '../../frontend/s3/protocol/errors.js';
import { FAILURE_LOG_MS, HEADERS_MS, STALL_MS } from '../../frontend/s3/protocol/limits.js';
import { storedTarget } from '../../frontend/s3/protocol/leading-slashes.js';
import { createsBucket, parseRequestUri } from '../../frontend/s3/protocol/request-uri.js';
import { bucketOfWebsite, errorPage, parseWebsiteTarget, WEBSITE_HOP } from '../../frontend/s3/protocol/website.js';
import type { BucketLocator } from '../partitions/bucket-map.js';
import type { Peers } from '../peers/peers.js';
import { ConnectionPool } from './connection-pool.js';
import type { DirectTransfers } from './direct-link.js';
import { Forwarding, type ForwardedRequest, type ForwardedBody } from './forwarding.js';
import { RequestSlots, type RequestSlot } from './in-flight.js';

/** A body up to this size is read first and sent with its headers. A longer one costs a round trip, but no memory. */
const SMALL_BODY_BYTES = 64 * KiB;
/**
 * The largest body that is read first and sent with its headers, on a connection that has had no verified request. All
 * such connections share a few MiB.
 */
const UNVERIFIED_BODY_BYTES = 8 * KiB;
/** The time that requests in progress get when the router closes. It covers a change of the leader. */
const ROUTER_GRACE_MS = 20_000;

export interface RouterOptions extends Omit<ListenerOptions, 'audit' | 'partition'> {
  /** The name under which BUCKET.NAME addresses a bucket. */
  readonly domain?: string | undefined;
  readonly compat?: Compat | undefined;
  readonly peers: Peers;
  readonly buckets: BucketLocator;
  /** The node's direct transfers. Without them, all content passes through the leaders. */
  readonly transfers?: DirectTransfers | undefined;
  /** The host names of websites. With this, the router serves the websites of buckets. */
  readonly websites?: WebsiteHosts | undefined;
  /**
   * The handler with which the router serves the console. It answers a request itself, or leaves it to the leader of
   * partition 0.
   */
  readonly console?: (request: ScreenedRequest) => Promise<S3Response | undefined>;
}

/** What a router can change while it runs. */
export type RouterSettings = ListenerSettings & Pick<RouterOptions, 'domain' | 'compat' | 'websites'>;

/**
 * `Connection: close` would cost the router its connection to the leader, so that header is dropped unless it may be
 * signed.
 */
function headersToForward(
  { rawHeaders, url = '' }: IncomingMessage,
  headers: ReadonlyMap<string, string>,
): readonly string[] {
  if (!headers.has('connection') || /connection/i.test(url + (headers.get('authorization') ?? ''))) return rawHeaders;
  return rawHeaders.filter((_, at) => rawHeaders[at - (at % 2)]?.toLowerCase() !== 'connection');
}

/**
 * Reads a small body, or prepares the streaming of another.
 * @param streams is called when that begins
 * @throws S3Error
 */
async function bodyOf(
  { connection, awaitsContinue }: AcceptedRequest,
  incoming: HttpRequestReader,
  streams: () => void,
): Promise<ForwardedRequest['body']> {
  const { length, headers } = incoming;
  const coding = headers.get('transfer-encoding');
  // The leader must find the end of the body where the router has found it.
  if (coding !== undefined && (!/(^|,)\s*chunked$/i.test(coding) || headers.has('content-length'))) {
    throw new S3Error('NotImplemented', 'A Transfer-Encoding other than chunked is not implemented.');
  }
  if (length > 0 && (awaitsContinue || length > (connection.verified ? SMALL_BODY_BYTES : UNVERIFIED_BODY_BYTES))) {
    return streamedBody(connection, incoming, streams);
  }
  const body = Buffer.allocUnsafe(length);
  // The body is charged to the connection here, and not a second time as it is parsed.
  connection.streaming = true;
  if (!connection.verified) connection.charge(length);
  connection.allow(connection.verified ? STALL_MS : HEADERS_MS);
  for (let at = 0; at < length;) {
    const piece = await incoming.next();
    if (piece === undefined) throw new S3Error('IncompleteBody');
    at += piece.copy(body, at);
    incoming.free(piece);
  }
  return body;
}

/** The leader applies its own deadline to a body that precedes its signature. */
function streamedBody(connection: HttpConnection, incoming: HttpRequestReader, streams: () => void): ForwardedBody {
  return {
    chunked: incoming.length === Infinity,
    next: () => {
      if (!connection.streaming) {
        connection.streaming = true;
        connection.allow(STALL_MS);
        streams();
      }
      return incoming.next(true);
    },
    free: (piece) => incoming.free(piece as Buffer),
    interrupt: () => incoming.interrupt(),
  };
}

class Router implements Responder<RouterSettings> {
  closing = false;
  /** The partitions count the bytes. */
  readonly bytesInFlight: BodyBytes = { bytesIn: 0, bytesOut: 0 };
  #domain: string | undefined;
  readonly #idPrefix: string;
  readonly #inFlight: RequestSlots;
  #requests = 0;
  #loggedMs = -Infinity;

  constructor(
    private options: RouterOptions,
    private readonly pool: ConnectionPool,
    private readonly admission: RequestAdmission,
    private readonly proxies: Proxies,
    limits: S3Limits,
  ) {
    this.#domain = options.domain?.toLowerCase();
    this.#idPrefix = randomIdText(options.random, 4);
    this.#inFlight = new RequestSlots(limits, admission.refusals);
  }

  update({ domain, compat, websites }: RouterSettings, limits: S3Limits): void {
    this.options = { ...this.options, compat, websites };
    this.#domain = domain?.toLowerCase();
    this.#inFlight.limits = limits;
  }

  nextId(): string {
    this.#requests++;
    return this.#idPrefix + this.#requests.toString(16).toUpperCase().padStart(8, '0');
  }

  async dispatch(arrival: AcceptedRequest): Promise<void> {
    const { connection, request, response, awaitsContinue } = arrival;
    const ticket = new Ticket(this.admission, connection);
    const incoming = new HttpRequestReader(connection, ticket, request, response, awaitsContinue);
    const outgoing = new HttpResponseWriter(connection, ticket, incoming, response, this);
    let place: RequestSlot | undefined;
    let forwarding: Forwarding | undefined;
    const end = (): void => {
      forwarding?.close();
      place?.leave();
    };
    connection.socket.on('close', end);
    try {
      checkHeaderCount(request);
      const client = connection.peer.isProxy
        ? this.proxies.clientOf(connection.client, incoming.headers)
        : connection.client;
      if (connection.peer.isProxy) ticket.group = addressGroup(client.address);
      const { method = '', url = '' } = request;
      const own = await this.options.console?.(
        screenedRequest({ method, url, client, incoming, ticket, signed: undefined }),
      );
      if (own !== undefined) return await outgoing.send(own);
      // A stranger that is slow to send a small body holds no place.
      if (connection.verified && !connection.peer.isProxy) place = this.#inFlight.enter(ticket.group, true);
      const forwarded = await this.#describe(arrival, incoming, client, () => place?.offer(() => connection.close()));
      place ??= this.#inFlight.enter(ticket.group, false);
      const signed = (keyId: string): void => {
        ticket.verify(keyId);
        place?.verify();
      };
      forwarding = new Forwarding(this.options.peers, this.pool, { ...forwarded, signed }, this.options.transfers);
      if (connection.closed) return;
      const answer = await forwarding.send();
      if (!answer.isFailure) connection.served = true;
      await outgoing.send(answer.isFailure ? await this.#delayFailure(answer, ticket, end) : answer);
      await answer.content?.return();
    } catch (thrown) {
      end();
      await this.#fail(asS3Error(thrown), connection, ticket, outgoing);
    } finally {
      connection.socket.off('close', end);
      end();
      ticket.end();
    }
  }

  async #describe(
    arrival: AcceptedRequest,
    incoming: HttpRequestReader,
    client: RequestPeer,
    streams: () => void,
  ): Promise<Omit<ForwardedRequest, 'signed'>> {
    const { method = '', url = '' } = arrival.request;
    const { websites } = this.options;
    const website = websites && bucketOfWebsite(incoming.headers.get('host'), websites);
    const partition =
      this.options.console === undefined ? this.#locate(method, url, incoming, website) : (): number => 0;
    const rawHeaders = headersToForward(arrival.request, incoming.headers);
    return {
      method,
      url: website === undefined ? url : WEBSITE_HOP + url,
      rawHeaders,
      partition,
      envelope: {
        client,
        domain: this.#domain,
        website,
        compat: website === undefined ? this.options.compat : undefined,
      },
      body: await bodyOf(arrival, incoming, streams),
    };
  }

  /** @throws S3Error */
  #locate(method: string, url: string, { headers }: HttpRequestReader, website: string | undefined): () => number {
    const { buckets, peers, compat } = this.options;
    const target =
      website === undefined
        ? storedTarget(parseRequestUri(url, headers.get('host') ?? '', this.#domain), compat)
        : parseWebsiteTarget(method, url, website);
    return () =>
      buckets.partitionOf(target.bucket, target.key) ?? buckets.choose(peers.view, createsBucket(method, target));
  }

  /**
   * Returns the response to a failure once it may be sent.
   * @param end frees what the request holds, which a delayed failure must not keep
   * @throws S3Error SlowDown after the longest delay
   */
  async #delayFailure(
    { status, headers = {}, content }: S3Response,
    ticket: Ticket,
    end: () => void,
  ): Promise<S3Response> {
    const pieces: Uint8Array[] = [];
    for await (const piece of content ?? []) pieces.push(Buffer.from(piece));
    end();
    const failure = new S3Error('AccessDenied');
    const error = await ticket.refuse(failure);
    if (error !== failure) throw error;
    if (content === undefined) return { status, headers };
    return {
      status,
      headers: { ...headers, 'Content-Type': undefined },
      documentType: headers['Content-Type']?.toString(),
      xml: Buffer.concat(pieces).toString(),
    };
  }

  async #fail(
    thrown: S3Error,
    connection: HttpConnection,
    ticket: Ticket,
    outgoing: HttpResponseWriter,
  ): Promise<void> {
    const { clock, log } = this.options;
    if (thrown.status >= 500 && thrown.cause !== undefined && clock.monotonicMs() - this.#loggedMs >= FAILURE_LOG_MS) {
      this.#loggedMs = clock.monotonicMs();
      log('warn', `an S3 request was not forwarded. ${thrown.message}`, {
        reason: thrown.cause instanceof Error ? thrown.cause.message : thrown.cause,
      });
    }
    if (outgoing.started) {
      connection.socket.destroy();
      return;
    }
    // The cluster's own failures are not the client's.
    if (thrown.s3Code === 'ServiceUnavailable') ticket.excuse();
    const error = thrown.status === 503 ? thrown : await ticket.refuse(thrown);
    const id = this.nextId();
    const { status, headers } = error;
    outgoing.addHeaders({ 'x-amz-request-id': id, Server: 'Ostraka' });
    await outgoing.send(
      this.options.websites ? errorPage(error, id) : { status, headers, xml: errorDocument(error, undefined, id) },
    );
  }
}

/** Starts the router's listener. @throws OperatingError if the certificate or the address cannot be used */
export function startRouter(options: RouterOptions): Promise<S3Server<RouterSettings>> {
  const pool = new ConnectionPool(options.peers, options.console === undefined ? 's3' : 'console');
  return startListener(
    { graceMs: ROUTER_GRACE_MS, ...options },
    (admission, proxies, limits) => new Router(options, pool, admission, proxies, limits),
    () => pool.close(),
  );
}

/** Listens for HTTP or HTTPS connections, passes their requests to the dispatcher, and shuts down in order. */
import { Buffer } from 'node:buffer';
import { once } from 'node:events';
import { chmod, rm } from 'node:fs/promises';
import { createServer as createHttpServer, type Server as HttpServer } from 'node:http';
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import type { Server as TlsServer } from 'node:tls';
import { PendingWork } from '../../../base/async/in-flight.js';
import { KiB } from '../../../base/limits.js';
import type { BodyBytes, S3Limits, ServerLoad } from '../api/load.js';
import {
  cannotListen,
  listenerUrl,
  type ListenerSettings,
  type S3Server,
  type S3ServerOptions,
} from '../api/server.js';
import type { Hasher } from '../hashing/hasher.js';
import { Proxies, addressGroup, plainAddress } from '../overload/addresses.js';
import { RequestAdmission } from '../overload/admission.js';
import { limitsWithinDescriptors } from '../overload/descriptors.js';
import { ownTables } from '../overload/own-tables.js';
import { S3Error } from '../protocol/errors.js';
import { BACKLOG, CLOSE_GRACE_MS, DRAIN_GRACE_MS, FAREWELL_MS, HEADERS_MAX, LINGER_MS } from '../protocol/limits.js';
import { Acceptor } from './acceptor.js';
import type { ServerCertificate } from './certificates.js';
import type { HttpConnection, Peer } from './connection.js';
import { Connections } from './connections.js';
import { RequestDispatcher, type AcceptedRequest, type MakeHandler } from './dispatcher.js';
import { Handshakes } from './handshakes.js';
import { ENVELOPE_BYTES_MAX, FAREWELL, takeEnvelope } from './hop.js';
import { serveHttp } from './intake.js';
import { errorDocument } from './outgoing.js';
import { unparsableRequest } from './request-record.js';
import { Ticket } from './ticket.js';

/**
 * The request line and the headers together. A long key, a copy source, tags and metadata need about 16 KiB when they
 * are encoded.
 */
const HEADER_BYTES_MAX = 32 * KiB;
/** A closing server that lingers checks this often whether connections are left. */
const LINGER_CHECK_MS = 10;
/**
 * A closing server that lingers also waits until a new connection has had this long for its first request, which a
 * distant client's TLS handshake precedes.
 */
export const FIRST_REQUEST_LINGER_MS = 2000;

/**
 * Node's timeouts are off, because `HttpConnection` has its own. Node's answer to a missing Host would bypass the
 * budget for failures.
 */
const HTTP_OPTIONS = {
  requestTimeout: 0,
  headersTimeout: 0,
  keepAliveTimeout: 0,
  requireHostHeader: false,
};

/** The other end of every connection to a partition's Unix socket. */
const ROUTER: Peer = { address: '', group: '', isProxy: true };
/** What a client of another Unix socket counts as. */
const LOCAL_ADDRESS = '127.0.0.1';
const TOKEN_BYTES = 12;

export type ListenerOptions = Pick<
  S3ServerOptions,
  | 'host'
  | 'port'
  | 'socket'
  | 'tls'
  | 'limits'
  | 'trustedProxies'
  | 'clock'
  | 'random'
  | 'log'
  | 'audit'
  | 'partition'
  | 'shared'
> & {
  /** The time that requests in progress get when the server closes. */
  readonly graceMs?: number;
};

/** Answers the requests of a listener: a `RequestDispatcher`, or the router of a cluster. */
export interface Responder<Settings> extends Pick<
  RequestDispatcher,
  'closing' | 'bytesInFlight' | 'nextId' | 'dispatch'
> {
  update(settings: Settings, limits: S3Limits): void;
}
/** Creates a listener's `Responder`, once the listener has set up its limits. */
export type MakeResponder<Settings> = (
  admission: RequestAdmission,
  proxies: Proxies,
  limits: S3Limits,
) => Responder<Settings>;

interface Tls {
  /** The server for handshakes. */
  readonly server: TlsServer;
  readonly certificate: Pick<ServerCertificate, 'follow' | 'close'>;
}

/** Returns undefined if the listener does no handshakes. @throws OperatingError */
async function prepareTls(options: ListenerOptions): Promise<Tls | undefined> {
  if (options.tls === undefined || options.partition !== undefined) return undefined;
  const [tls, certificates] = await Promise.all([import('node:tls'), import('./certificates.js')]);
  const { shared } = options;
  const server = tls.createServer({ ALPNProtocols: ['http/1.1'] });
  if (shared !== undefined) {
    // The daemon reads the files for its workers.
    const close = shared.followKeyPair((pair) => server.setSecureContext({ ...pair, ticketKeys: shared.ticketKeys }));
    return { server, certificate: { follow: () => Promise.resolve(), close } };
  }
  const certificate = new certificates.ServerCertificate(options, (pair) => server.setSecureContext(pair));
  await certificate.follow(options.tls);
  return { server, certificate };
}

function unparsableError(code: string): S3Error {
  return code === 'HPE_HEADER_OVERFLOW'
    ? new S3Error(
        'RequestHeaderSectionTooLarge',
        `The request line and the headers may have at most ${HEADER_BYTES_MAX} bytes.`,
      )
    : new S3Error('BadRequest', 'The request is not valid HTTP.');
}

function badRequestResponse(error: S3Error): string {
  const xml = errorDocument(error);
  return `HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: application/xml\r\nContent-Length: ${Buffer.byteLength(xml)}\r\n\r\n${xml}`;
}

class Listener<Settings extends ListenerSettings> implements S3Server<Settings> {
  url = '';
  limits: S3Limits;
  readonly ended: Promise<void>;
  /**
   * Only this server listens. It passes each socket to the TLS server, if there is one, and then to the HTTP server.
   */
  readonly #tcp: Server | Acceptor;
  readonly #http: HttpServer;
  /** What a partition's server greets its routers with. */
  readonly #token: string | undefined;
  readonly #admission: RequestAdmission;
  readonly #proxies: Proxies;
  readonly #dispatcher: Responder<Settings>;
  readonly #connections: Connections;
  readonly #handshakes: Handshakes | undefined;
  readonly #requests = new PendingWork();
  /** When each write in progress began, oldest first. */
  readonly #writes = new Map<AcceptedRequest, number>();
  #takesRequests = true;
  #stoppingRequests: Promise<void> | undefined;
  #closed: Promise<void> | undefined;
  #markEnded: () => void = () => undefined;

  constructor(
    private readonly options: ListenerOptions,
    private readonly tls: Tls | undefined,
    makeResponder: MakeResponder<Settings>,
    private readonly release: () => Promise<void> | void,
  ) {
    const { shared, clock, log } = options;
    this.ended = new Promise((resolve) => (this.#markEnded = resolve));
    const tables = shared?.tables ?? ownTables();
    this.#token = options.partition && Buffer.from(options.random.bytes(TOKEN_BYTES)).toString('hex');
    const envelopes = this.#token === undefined ? 0 : 1;
    this.#http = createHttpServer({
      ...HTTP_OPTIONS,
      maxHeaderSize: HEADER_BYTES_MAX + envelopes * ENVELOPE_BYTES_MAX,
    });
    this.limits = limitsWithinDescriptors(options.limits);
    this.#admission = new RequestAdmission(this.limits, tables, clock, shared?.caughtUp);
    this.#proxies = new Proxies(options.trustedProxies);
    this.#dispatcher = makeResponder(this.#admission, this.#proxies, this.limits);
    this.#connections = new Connections(clock, this.limits, tables);
    const serve = (connection: HttpConnection): void => serveHttp(this.#http, connection);
    this.#handshakes = tls && new Handshakes(tls.server, this.#connections, this.#admission.failures, clock, serve);
    const socketOptions = tls === undefined ? { allowHalfOpen: true } : { allowHalfOpen: false, highWaterMark: 1 };
    const connect = (socket: Socket): void => this.#connect(socket);
    this.#tcp = shared
      ? new Acceptor({ ...shared, socketOptions, connect, clock, log })
      : createServer({ noDelay: true, ...socketOptions }, connect);
    // Some releases of Node drop further headers silently. One too many lets the dispatcher refuse the request.
    this.#http.maxHeadersCount = HEADERS_MAX + envelopes + 1;
    this.#http.on('request', (request, response) => this.#accept(request, response, false));
    this.#http.on('checkContinue', (request, response) => this.#accept(request, response, true));
    // AWS ignores other expectations.
    this.#http.on('checkExpectation', (request, response) => this.#accept(request, response, false));
    this.#http.on('clientError', (error: NodeJS.ErrnoException, socket: Socket) =>
      this.#refuse(socket, error.code ?? ''),
    );
  }

  get load(): ServerLoad {
    return {
      connections: this.#connections.count,
      requests: this.#admission.inFlight,
      refusals: { ...this.#admission.refusals },
    };
  }

  get bytesInFlight(): BodyBytes {
    return this.#dispatcher.bytesInFlight;
  }

  get oldestWriteMs(): number {
    const [oldest = Infinity] = this.#writes.values();
    return oldest;
  }

  async listen(): Promise<void> {
    const { host, port, log, partition, socket: path = partition?.socket } = this.options;
    const tcp = this.#tcp;
    if (tcp instanceof Acceptor) return this.#requests.track(tcp.run());
    try {
      // The caller owns the pool, so an existing socket is that of a dead process.
      if (path !== undefined) await rm(path, { force: true });
      await once(tcp.listen({ ...(path === undefined ? { host, port } : { path }), backlog: BACKLOG }), 'listening');
      if (path !== undefined) await chmod(path, 0o600);
    } catch (error) {
      await this.close();
      throw cannotListen(this.options, error);
    }
    tcp.on('error', (error) => log('warn', `the S3 server could not accept a connection: ${error.message}`));
    this.url = listenerUrl(this.options, (tcp.address() as AddressInfo).port);
  }

  async update(settings: Settings): Promise<void> {
    if (settings.tls !== undefined) await this.tls?.certificate.follow(settings.tls);
    this.limits = limitsWithinDescriptors(settings.limits);
    this.#admission.setLimits(this.limits);
    this.#proxies.replace(settings.trustedProxies);
    if (this.#token === undefined) this.#connections.reviewProxies((address) => this.#proxies.has(address));
    this.#connections.setLimits(this.limits);
    this.#dispatcher.update(settings, this.limits);
  }

  async stopListening(): Promise<void> {
    this.#tcp.close();
  }

  async retire(): Promise<void> {
    // A router sends a request again that meets the farewell, so a partition's server need not linger.
    this.#stoppingRequests ??= this.#stopRequests(this.#token === undefined ? LINGER_MS : 0);
    await this.#stoppingRequests;
    void this.#requests.idle().then(() => this.close());
  }

  close(lingerMs = 0): Promise<void> {
    this.#closed ??= this.#close(lingerMs);
    return this.#closed;
  }

  #connect(socket: Socket): void {
    this.#admission.scheduler.accepted();
    if (this.#token !== undefined) {
      const connection = this.#connections.add(socket, ROUTER);
      if (connection === undefined) return;
      // The router has bounded what strangers may hold.
      connection.verified = true;
      serveHttp(this.#http, connection);
      socket.write(`${this.#token}\n`);
      return;
    }
    const remoteAddress = this.options.socket === undefined ? socket.remoteAddress : LOCAL_ADDRESS;
    // A socket that was reset while it waited to be accepted has no address.
    if (remoteAddress === undefined) {
      socket.destroy();
      return;
    }
    const address = plainAddress(remoteAddress);
    const connection = this.#connections.add(socket, {
      address,
      group: addressGroup(address),
      isProxy: this.#proxies.has(address),
    });
    if (connection === undefined) return;
    if (this.#handshakes === undefined) serveHttp(this.#http, connection);
    else this.#handshakes.add(connection);
  }

  #accept(request: AcceptedRequest['request'], response: AcceptedRequest['response'], expectsContinue: boolean): void {
    const connection = this.#connections.get(request.socket);
    const envelope = this.#token === undefined ? undefined : takeEnvelope(request.rawHeaders, this.#token);
    if (connection === undefined || (this.#token !== undefined && envelope === undefined)) {
      request.socket.destroy();
      return;
    }
    // The farewell answers this request.
    if (envelope !== undefined && this.#dispatcher.closing) return;
    if (!this.#takesRequests) return connection.ignoreInput();
    const arrival = {
      connection,
      request,
      response,
      envelope,
      awaitsContinue: expectsContinue || envelope?.waits === true,
    };
    const isTimed = envelope !== undefined && request.method !== 'GET';
    this.#requests.track(
      connection.serve(request, () => (isTimed ? this.#dispatchWrite(arrival) : this.#dispatcher.dispatch(arrival))),
    );
  }

  #dispatchWrite(arrival: AcceptedRequest): Promise<void> {
    this.#writes.set(arrival, this.options.clock.monotonicMs());
    return this.#dispatcher.dispatch(arrival).finally(() => this.#writes.delete(arrival));
  }

  /** Handles a failed connection, or bytes that Node's parser refuses. */
  #refuse(socket: Socket, code: string): void {
    const connection = this.#connections.get(socket);
    if (connection === undefined || !code.startsWith('HPE_')) {
      socket.destroy();
      return;
    }
    // Node leaves the socket open if the client closes it in the middle of a request.
    if (connection.inputIgnored && socket.readableEnded) connection.close();
    const answers = !connection.inUse && !connection.inputIgnored;
    connection.ignoreInput();
    if (!answers) return;
    const answer = async (): Promise<void> => {
      const error = unparsableError(code);
      await new Ticket(this.#admission, connection).refuse(error);
      // The connection stays until the client closes it or a timeout does, so that the client can read the response.
      this.options.audit?.record(
        unparsableRequest(this.#dispatcher.nextId(), connection.client.address, error, socket.writable),
      );
      if (socket.writable) socket.end(badRequestResponse(error));
    };
    this.#requests.track(connection.serve(undefined, answer));
  }

  /** Resolves when no further request can begin. */
  async #stopRequests(lingerMs: number): Promise<void> {
    const { clock, partition } = this.options;
    this.#dispatcher.closing = true;
    this.#tcp.close();
    // A client may be sending a request on a connection that is idle here, and would see it fail if that were closed
    // now.
    for (let leftMs = lingerMs; leftMs > 0 && this.#connections.count > 0; leftMs -= LINGER_CHECK_MS) {
      await clock.sleep(LINGER_CHECK_MS);
    }
    // A client repeats a request that fails on a reused connection more readily than one that fails on a new
    // connection.
    while (lingerMs > 0 && this.#connections.awaitsRequest(FIRST_REQUEST_LINGER_MS)) await clock.sleep(LINGER_CHECK_MS);
    this.#takesRequests = false;
    if (partition === undefined) {
      this.#connections.endAll();
    } else {
      for (const connection of this.#connections.all()) this.#requests.track(this.#sayFarewell(connection));
    }
  }

  async #close(lingerMs: number): Promise<void> {
    const closeAll = (): void => this.#connections.closeAll();
    const { clock, partition, graceMs = partition === undefined ? CLOSE_GRACE_MS : DRAIN_GRACE_MS } = this.options;
    this.#stoppingRequests ??= this.#stopRequests(lingerMs);
    await this.#stoppingRequests;
    const cancel = clock.after(graceMs, closeAll);
    await this.#requests.idle();
    cancel();
    closeAll();
    this.tls?.certificate.close();
    await this.release();
    this.#markEnded();
  }

  /** A connection that closed without a word would leave the router unsure whether its last request was executed. */
  async #sayFarewell(connection: HttpConnection): Promise<void> {
    const { socket } = connection;
    await connection.settled();
    if (connection.closed) return;
    const closed = new Promise((resolve) => socket.once('close', resolve));
    const cancel = this.options.clock.after(FAREWELL_MS, () => connection.close());
    connection.ignoreInput();
    if (socket.writable) socket.end(FAREWELL);
    await closed;
    cancel();
  }
}

/**
 * Starts an HTTP or HTTPS server whose requests a `Responder` answers. `release` runs when the server ends.
 * @throws OperatingError if the certificate or the address cannot be used
 */
export async function startListener<Settings extends ListenerSettings>(
  options: ListenerOptions,
  makeResponder: MakeResponder<Settings>,
  release: () => Promise<void> | void,
): Promise<S3Server<Settings>> {
  const listener = new Listener(options, await prepareTls(options), makeResponder, release);
  await listener.listen();
  return listener;
}

/**
 * Starts a server that authenticates S3 requests and passes them to a handler. The server closes `hasher` when it ends.
 * @throws OperatingError if the certificate or the address cannot be used
 */
export function listen(options: S3ServerOptions, hasher: Hasher, makeHandler: MakeHandler): Promise<S3Server> {
  return startListener(
    options,
    (admission, proxies) => new RequestDispatcher(options, hasher, makeHandler, admission, proxies),
    () => hasher.close(),
  );
}

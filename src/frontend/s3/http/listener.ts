/** Listens for HTTP or HTTPS connections, passes their requests to the dispatcher, and shuts down in order. */
import { Buffer } from 'node:buffer';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { isIPv6, type AddressInfo, type Socket } from 'node:net';
import { Background } from '../../../base/async/background.js';
import type { Cancel } from '../../../base/async/clock.js';
import { descriptorLimit } from '../../../base/async/descriptors.js';
import { OperatingError, asOperatingError } from '../../../base/errors.js';
import type { Handler } from '../api/exchange.js';
import type { S3Server, S3ServerOptions } from '../api/server.js';
import type { Hasher } from '../hashing/hasher.js';
import { S3Error } from '../protocol/errors.js';
import { CLOSE_GRACE_MS, CONNECTIONS_DESCRIPTOR_SHARE, CONNECTIONS_MAX, HANDSHAKE_MS, HEADER_BYTES_MAX } from '../protocol/limits.js';
import { Connections } from './connections.js';
import { Dispatcher } from './dispatcher.js';
import { errorDocument } from './outgoing.js';

/** Node's timeouts are off, because `Connections` has its own. Node's limit on a request's duration would end long uploads. */
const HTTP_OPTIONS = { maxHeaderSize: HEADER_BYTES_MAX, requestTimeout: 0, headersTimeout: 0, keepAliveTimeout: 0, noDelay: true };

/** Returns a server that does not listen yet, and a function that stops the reloading of its certificate. */
async function createHttpServer(options: S3ServerOptions): Promise<[Server, Cancel?]> {
  if (options.tls === undefined) return [createServer(HTTP_OPTIONS)];
  const [https, { loadKeyPair, watchKeyPair }] = await Promise.all([import('node:https'), import('./certificates.js')]);
  const pair = await loadKeyPair(options.tls);
  const server = https.createServer({ ...HTTP_OPTIONS, ...pair, handshakeTimeout: HANDSHAKE_MS });
  return [server, watchKeyPair(options.tls, pair, options, (next) => server.setSecureContext(next))];
}

function unparsableResponse(code: unknown): string {
  const error =
    code === 'HPE_HEADER_OVERFLOW'
      ? new S3Error('RequestHeaderSectionTooLarge', `The request line and the headers may have at most ${HEADER_BYTES_MAX} bytes.`)
      : new S3Error('BadRequest', 'The request is not valid HTTP.');
  const xml = errorDocument(error);
  return `HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: application/xml\r\nContent-Length: ${Buffer.byteLength(xml)}\r\n\r\n${xml}`;
}

class Listener implements S3Server {
  url = '';
  readonly #connections: Connections;
  /** With TLS these include the connections that are still in their handshake. */
  readonly #sockets = new Set<Socket>();
  readonly #requests: Background;
  #closed: Promise<void> | undefined;

  constructor(
    private readonly options: S3ServerOptions,
    private readonly server: Server,
    private readonly dispatcher: Dispatcher,
    private readonly release: () => Promise<void>,
  ) {
    const connectionsMax = Math.min(CONNECTIONS_MAX, Math.floor(descriptorLimit() * CONNECTIONS_DESCRIPTOR_SHARE));
    this.#connections = new Connections(options.clock, connectionsMax);
    this.#requests = new Background(options.log);
    // Node would drop further headers silently. Their size is limited instead.
    server.maxHeadersCount = 0;
    // This leaves room for the handshakes of connections that will replace idle ones.
    server.maxConnections = Math.ceil(connectionsMax * 1.25);
    server.on('connection', (socket: Socket) => {
      this.#sockets.add(socket);
      socket.once('close', () => this.#sockets.delete(socket));
    });
    server.on(options.tls === undefined ? 'connection' : 'secureConnection', (socket: Socket) => this.#connections.add(socket));
    server.on('request', (request, response) => this.#accept(request, response, false));
    server.on('checkContinue', (request, response) => this.#accept(request, response, true));
    // AWS ignores other expectations.
    server.on('checkExpectation', (request, response) => this.#accept(request, response, false));
    server.on('clientError', (error: NodeJS.ErrnoException, socket: Socket) => this.#refuse(socket, error.code));
  }

  async listen(): Promise<void> {
    const { host, port, tls, log } = this.options;
    const name = isIPv6(host) ? `[${host}]` : host;
    try {
      await once(this.server.listen({ host, port, backlog: CONNECTIONS_MAX }), 'listening');
    } catch (error) {
      await this.close();
      const { code, message } = asOperatingError(error);
      const reason = code === 'EADDRINUSE' ? 'the address is already in use' : message;
      throw new OperatingError(code, `cannot listen on ${name}:${port}: ${reason}`, { cause: error });
    }
    this.server.on('error', (error) => log('warn', `the S3 server could not accept a connection: ${error.message}`));
    this.url = `${tls === undefined ? 'http' : 'https'}://${name}:${(this.server.address() as AddressInfo).port}`;
  }

  close(): Promise<void> {
    return (this.#closed ??= this.#close());
  }

  #accept(request: IncomingMessage, response: ServerResponse, awaitsContinue: boolean): void {
    const connection = this.#connections.get(request.socket);
    if (connection === undefined) request.socket.destroy();
    else this.#requests.track(connection.serve(() => this.dispatcher.dispatch(connection, request, response, awaitsContinue)));
  }

  /** Handles a failed connection, or bytes that Node's parser refuses. */
  #refuse(socket: Socket, code: string | undefined): void {
    const connection = this.#connections.get(socket);
    if (connection === undefined || code?.startsWith('HPE_') !== true) socket.destroy();
    else if (connection.idleLeftMs === Infinity) {
      connection.unparsable = true;
      connection.wake();
    }
    // The connection stays until the client closes it or the idle timeout does, so that the client can read the response.
    else if (socket.writable) socket.end(unparsableResponse(code));
  }

  async #close(): Promise<void> {
    const closeAll = (): void => {
      this.#connections.closeAll();
      for (const socket of this.#sockets) socket.destroy();
    };
    this.dispatcher.closing = true;
    // Node's own version would also close a connection whose response is complete but not yet sent.
    this.server.closeIdleConnections = () => this.#connections.closeIdle();
    this.server.close();
    const cancel = this.options.clock.after(CLOSE_GRACE_MS, closeAll);
    await this.#requests.idle();
    cancel();
    closeAll();
    await this.release();
  }
}

/** The server closes `hasher` when it ends. @throws OperatingError if the certificate or the address cannot be used */
export async function listen(options: S3ServerOptions, hasher: Hasher, handler: Handler): Promise<S3Server> {
  const [server, stopReloading] = await createHttpServer(options);
  const listener = new Listener(options, server, new Dispatcher(options, hasher, handler), () => {
    stopReloading?.();
    return hasher.close();
  });
  await listener.listen();
  return listener;
}

/** Accepts the connections of other nodes, and joins each with the Unix socket of the service that it asks for. */
import { Buffer } from 'node:buffer';
import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import type { Clock } from '../../base/async/clock.js';
import { MessageStream } from '../../base/async/message-stream.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { ChunkQueue, freePiece } from '../../base/data/chunk-queue.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { FIRST_LINE_BYTES_MAX, HANDSHAKE_MS, KEEP_ALIVE_MS } from './limits.js';
import {
  ACCEPTED,
  connectLocally,
  HEARTBEAT_SERVICE,
  NOT_SERVED,
  PSK_IDENTITY,
  type SocketOf,
  TLS_OPTIONS,
} from './wire.js';
import { ignoreDisconnect } from '../../base/expected-errors.js';

/** The connections that are not authenticated yet. Each takes about 64 KiB, and the oldest makes room for a new one. */
const HANDSHAKES_MAX = 1024;
/**
 * All connections of one peer listener. An S3 request in flight needs one, and a node's partitions admit a few
 * thousand.
 */
const PEER_CONNECTIONS_MAX = 16_384;
/** The listener logs at most one refused stranger in this time. */
const STRANGER_LOG_MS = 60_000;
/** The listener stops reading one side of a stream while the other has not taken this much. */
const RELAY_BYTES_MAX = 256 * 1024;

export interface PeerListenerOptions {
  readonly host: string;
  /** 0 lets the kernel choose. */
  readonly port: number;
  /** The cluster's secret, of 32 to 256 bytes. */
  readonly secret: Uint8Array;
  readonly socketOf: SocketOf;
  /** The interval between heartbeats. Without it, the node sends no heartbeats. */
  readonly heartbeatMs?: number;
  readonly log: Log;
  readonly clock: Clock;
}

export interface PeerListener {
  readonly port: number;
  /** Ends the connections to a service that were made with an earlier secret. */
  endOutdated(service: string): void;
  /** Stops listening, and ends all connections. */
  close(): Promise<void>;
}

/** A TLS socket has the same ends as its TCP socket. Node offers no other link between them. */
const endsOf = (socket: Socket): string => `${socket.remoteAddress} ${socket.remotePort} ${socket.localAddress}`;

function sendHeartbeats(peer: Socket, clock: Clock, everyMs: number): void {
  peer.on('end', () => peer.destroy());
  peer.resume().write(`${ACCEPTED}\n`);
  const stop = repeatEvery(clock, everyMs, () => {
    if (peer.destroyed) stop();
    else if (peer.writableLength === 0) peer.write('\n');
  });
}

class Listener implements PeerListener {
  port = 0;
  readonly #server: Server;
  readonly #open = new Set<Socket>();
  /** The connections that have not named a service yet, oldest first. */
  readonly #pending = new Map<string, Socket>();
  /** The secret that each peer has proved to know. */
  readonly #secrets = new WeakMap<Socket, Buffer>();
  /** The service of each connection that is joined with one. */
  readonly #services = new Map<Socket, string | undefined>();
  #loggedMs = -Infinity;

  constructor(private readonly options: PeerListenerOptions) {
    // Without a certificate, a handshake can succeed only with the key.
    const pskCallback = (peer: TLSSocket, identity: string): Buffer | null => {
      if (identity !== PSK_IDENTITY) return null;
      this.#secrets.set(peer, Buffer.from(options.secret));
      return Buffer.from(options.secret);
    };
    this.#server = createServer({ ...TLS_OPTIONS, pskCallback });
    this.#server.maxConnections = PEER_CONNECTIONS_MAX;
    this.#server.on('connection', (socket: Socket) => this.#accept(socket));
    this.#server.on('secureConnection', (socket) => void this.#serve(socket).catch(ignoreDisconnect));
    this.#server.on('tlsClientError', (error, socket) => this.#refuse(error, socket));
  }

  async listen(): Promise<void> {
    const { host, port, log } = this.options;
    try {
      await once(this.#server.listen({ host, port, backlog: HANDSHAKES_MAX }), 'listening');
    } catch (error) {
      const { code, message } = asOperatingError(error);
      const reason = code === 'EADDRINUSE' ? 'the address is already in use' : message;
      throw new OperatingError(code, `cannot listen for other nodes on ${host}, port ${port}: ${reason}`, {
        cause: error,
      });
    }
    this.#server.on('error', (error: Error) =>
      log('warn', `a connection of another node could not be accepted: ${error.message}`),
    );
    this.port = (this.#server.address() as AddressInfo).port;
  }

  endOutdated(service: string): void {
    for (const [peer, joined] of this.#services) {
      if (joined === service && !this.#hasCurrentSecret(peer)) peer.destroy();
    }
  }

  #hasCurrentSecret(peer: Socket): boolean {
    return this.#secrets.get(peer)?.equals(this.options.secret) === true;
  }

  close(): Promise<void> {
    for (const socket of this.#open) socket.destroy();
    return new Promise((resolve) => this.#server.close(() => resolve()));
  }

  #accept(socket: Socket): void {
    for (const [ends, oldest] of this.#pending) {
      if (this.#pending.size < HANDSHAKES_MAX) break;
      this.#pending.delete(ends);
      oldest.destroy();
    }
    const ends = endsOf(socket);
    this.#pending.set(ends, socket.setNoDelay().setKeepAlive(true, KEEP_ALIVE_MS));
    this.#open.add(socket);
    const cancel = this.options.clock.after(HANDSHAKE_MS, () => {
      if (this.#pending.get(ends) === socket) socket.destroy();
    });
    socket.on('close', () => {
      cancel();
      this.#open.delete(socket);
      if (this.#pending.get(ends) === socket) this.#pending.delete(ends);
    });
  }

  #refuse({ code }: NodeJS.ErrnoException, socket: TLSSocket): void {
    const { clock, log } = this.options;
    const address = socket.remoteAddress;
    socket.destroy();
    if (code?.startsWith('ERR_SSL') !== true || clock.monotonicMs() - this.#loggedMs < STRANGER_LOG_MS) return;
    this.#loggedMs = clock.monotonicMs();
    log('warn', "a connection without the cluster's secret was refused", { address, code });
  }

  async #serve(peer: TLSSocket): Promise<void> {
    const ends = endsOf(peer);
    // Before the handshake, a connection that the caller ends is closed, which answers a probe.
    peer.allowHalfOpen = true;
    peer.on('error', () => peer.destroy());
    const line = await MessageStream.firstLine(peer, FIRST_LINE_BYTES_MAX);
    const [, partition, service] = /^(\d{1,5}) ([a-z][a-z\d-]*)$/.exec(line) ?? [];
    const { heartbeatMs, clock } = this.options;
    if (service === HEARTBEAT_SERVICE && heartbeatMs !== undefined) {
      this.#pending.delete(ends);
      return sendHeartbeats(peer, clock, heartbeatMs);
    }
    const path = service === undefined ? undefined : this.options.socketOf(Number(partition), service);
    const local = path === undefined ? undefined : await connectLocally(path, true).catch(ignoreDisconnect);
    if (local === undefined || peer.destroyed || !this.#hasCurrentSecret(peer)) {
      local?.destroy();
      peer.resume().end(`${NOT_SERVED}\n`);
      return;
    }
    this.#pending.delete(ends);
    peer.write(`${ACCEPTED}\n`);
    relay(peer, local);
    relay(local, peer);
    this.#services.set(peer, service);
    peer.on('close', () => this.#services.delete(peer));
    // The service still gets what the peer has sent before it closed.
    peer.on('close', () => local.destroySoon());
  }
}

/** Starts a node's listener for other nodes. @throws OperatingError if the address cannot be used */
export async function listenForPeers(options: PeerListenerOptions): Promise<PeerListener> {
  const listener = new Listener(options);
  await listener.listen();
  return listener;
}

/**
 * Copies one direction of a stream, and ends `to` after the last byte of `from`. What arrives once `to` has closed is
 * dropped. Unlike `pipe`, it joins small chunks and leaves no garbage.
 */
function relay(from: Socket, to: Socket): void {
  const write = (piece: Buffer): void => {
    to.write(piece, (error) => {
      if (!error && !to.destroyed) freePiece(piece);
      if (to.writableLength <= RELAY_BYTES_MAX) from.resume();
    });
  };
  const flush = (): void => {
    if (!to.writable) return queue.clear();
    for (let piece = queue.shift(); piece !== undefined; piece = queue.shift()) write(piece);
    if (to.writableLength > RELAY_BYTES_MAX) from.pause();
  };
  const queue = new ChunkQueue(flush);
  const end = (): void => {
    flush();
    to.end();
  };
  from.on('end', end).on('close', end);
  from.on('data', (chunk: Buffer) => queue.push(chunk)).resume();
  to.on('close', () => from.resume());
  if (from.readableEnded) end();
}

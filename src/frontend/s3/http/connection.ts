/**
 * The state of one connection, and its timeouts. No timeout runs while the server itself works, so a transfer that
 * makes progress may take any time.
 */
import type { Buffer } from 'node:buffer';
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { KiB } from '../../../base/limits.js';
import type { RequestPeer } from '../api/caller.js';
import {
  HEADERS_MS,
  PIPELINED_REQUEST_BYTES,
  STALL_MS,
  TIMEOUT_CHECK_MS,
  TRANSFER_BYTES_PER_SECOND_MIN,
} from '../protocol/limits.js';

/** The server stops reading a connection when it has ignored this much. */
const IGNORED_BYTES_MAX = 128 * KiB;
/** The most requests that a client may pipeline on one connection. They are served one at a time. */
const PIPELINED_MAX = 16;
/** The time for a new connection's first byte. */
export const FIRST_BYTE_MS = 10_000;
/** The time for the next request to begin. It exceeds the 90 s after which common clients drop an idle connection. */
export const IDLE_MS = 120_000;

/** The other end of a connection. */
export interface Peer {
  readonly address: string;
  /** The name under which the address is counted. */
  readonly group: string;
  readonly isProxy: boolean;
}

/** What a connection reports to the table of all connections. */
export interface ConnectionRegistry {
  /** `standing` may have changed. */
  classify(connection: HttpConnection): void;
  /** `unverifiedBytes` may have changed. The call may close the connection. */
  weigh(connection: HttpConnection): void;
  /** Counts the connection toward a key. Returns false if the key has too many. */
  assign(connection: HttpConnection, key: string): boolean;
}

/**
 * The class of a connection, which decides the order of eviction. `busy`: it serves a request with a verified
 * signature. `idle`: it has served one or is a trusted proxy's, and waits for the next. All others are `new` for their
 * first seconds, and then `unverified`.
 */
export type Standing = 'new' | 'unverified' | 'idle' | 'busy';

export class HttpConnection {
  /** With TLS, this is the TCP socket until the handshake has ended. */
  socket: Socket;
  /** The peer as a client. */
  client: RequestPeer;
  young = true;
  /** True until its first request has arrived. */
  isUnused = true;
  /** True once any request had a verified signature. */
  verified = false;
  /** True once any request was within its limits, and was not refused for its signature or its lack of one. */
  served = false;
  /** True once the server has stopped parsing what the client sends. */
  inputIgnored = false;
  /** True if the connection ends with the current response. */
  ending = false;
  /**
   * True while the current request's body is passed on or dropped as it arrives. Before that, it is collected in
   * memory.
   */
  streaming = false;
  #busy = false;
  /** The requests that are being served or are queued. */
  #requests = 0;
  #last: Promise<void> | undefined;
  #newest: IncomingMessage | undefined;
  /** The memory that was ever charged, and the part of it that belongs to finished requests. */
  #chargedBytes = 0;
  #freedBytes = 0;
  /**
   * The time for which the client may keep the server waiting. It is counted down, so a stopped process does not time
   * its clients out.
   */
  #leftMs = FIRST_BYTE_MS;
  /** What the socket had read when the connection became idle, or Infinity once the next request has begun. */
  #idleAtBytes = 0;
  #wake: ((timedOut: boolean) => void) | undefined;

  constructor(
    private readonly tcp: Socket,
    public peer: Peer,
    private readonly registry: ConnectionRegistry,
  ) {
    this.socket = tcp;
    this.client = { address: peer.address, secure: false };
  }

  get closed(): boolean {
    return this.socket.destroyed || this.tcp.destroyed;
  }

  get inUse(): boolean {
    return this.#requests > 0;
  }

  get standing(): Standing {
    if (this.#busy) return 'busy';
    if (this.inputIgnored) return 'unverified';
    if (this.#requests === 0 && (this.verified || this.peer.isProxy)) return 'idle';
    return this.young ? 'new' : 'unverified';
  }

  /** An estimate of the memory that the client occupies with requests whose signatures are not verified yet. */
  get unverifiedBytes(): number {
    return this.#busy ? 0 : this.#chargedBytes - this.#freedBytes;
  }

  /** True if the next bytes belong to a body that is not collected in memory. */
  get inStreamedBody(): boolean {
    return this.streaming && this.#requests === 1 && this.#newest?.complete === false;
  }

  close(): void {
    this.socket.destroy();
    this.tcp.destroy();
  }

  /** Continues on the socket of a finished handshake. */
  secure(socket: TLSSocket): void {
    this.socket = socket;
    this.client = { address: this.peer.address, secure: true, tlsVersion: socket.getProtocol()?.replace('TLSv', '') };
    this.#awaitRequest(FIRST_BYTE_MS);
  }

  charge(bytes: number): void {
    this.#chargedBytes += bytes;
    this.registry.weigh(this);
  }

  /** Notes that the current request has a verified signature. The connection is not evicted until the request ends. */
  verify(key: string): void {
    const first = !this.verified;
    this.#busy = true;
    this.verified = true;
    if (first || this.#chargedBytes > this.#freedBytes) this.registry.weigh(this);
    this.registry.classify(this);
    if (!this.registry.assign(this, key)) this.ending = true;
  }

  /**
   * Parses nothing more, and ends the connection with the current response. A little is still read, to notice that the
   * client closes.
   */
  ignoreInput(): void {
    if (this.inputIgnored) return;
    this.ending = true;
    this.inputIgnored = true;
    let bytes = 0;
    this.socket.removeAllListeners('data').on('data', ({ length }: Buffer) => {
      bytes += length;
      if (bytes > IGNORED_BYTES_MAX) this.socket.pause();
    });
    this.registry.classify(this);
    this.wake();
  }

  /**
   * Passes all further input to `receive` in place of the parser, and ends the connection with the current response.
   */
  divertInput(receive: (data: Buffer) => void): void {
    this.ending = true;
    this.inputIgnored = true;
    this.socket
      .removeAllListeners('data')
      .on('data', receive)
      .on('end', () => this.close());
    if (this.socket.readableEnded) this.close();
  }

  /** Serves a request after the earlier ones of this connection. */
  serve(request: IncomingMessage | undefined, work: () => Promise<void>): Promise<void> {
    this.#newest = request;
    this.isUnused = false;
    if (this.#requests > 0) this.charge(PIPELINED_REQUEST_BYTES);
    if (this.#requests > PIPELINED_MAX) {
      // The first request has yet to pay for its failure. If the connection closed now, a flood would send the next
      // batch at once.
      if (this.verified) this.close();
      else this.ignoreInput();
      return Promise.resolve();
    }
    const chargedBytes = this.#chargedBytes;
    const queued = this.#requests++ > 0;
    const run = async (): Promise<void> => {
      this.#leftMs = HEADERS_MS;
      try {
        if (this.closed || (queued && this.ending)) return;
        const done = work();
        this.registry.classify(this);
        await done;
      } finally {
        this.#finish(chargedBytes);
      }
    };
    this.#last = queued && this.#last !== undefined ? this.#last.then(run) : run();
    return this.#last;
  }

  /** Resolves when the requests that have arrived so far are served. */
  async settled(): Promise<void> {
    await this.#last;
  }

  /** Sets the time for which the following calls of `wait` may wait in total. */
  allow(limitMs: number): void {
    this.#leftMs = limitMs;
  }

  /** Stops the timeout of a connection without a request, until `allow` is called. */
  suspendTimeout(): void {
    this.#idleAtBytes = Infinity;
    this.#leftMs = Infinity;
  }

  /**
   * Extends the time that `allow` has set, for bytes that were transferred. A client below the minimum rate uses it up.
   */
  progress(bytes: number): void {
    this.#leftMs = Math.min(this.#leftMs + (1000 * bytes) / TRANSFER_BYTES_PER_SECOND_MIN, STALL_MS);
  }

  /**
   * Waits until `wake` is called or the connection closes. Returns true if the time has run out instead. There is one
   * waiter at a time.
   */
  wait(): Promise<boolean> {
    if (this.closed) return Promise.resolve(false);
    return new Promise((resolve) => (this.#wake = resolve));
  }

  wake(timedOut = false): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.(timedOut);
  }

  /** Returns true if the client's time has run out. */
  countDown(): boolean {
    if (!this.#waitsForClient) return false;
    if (this.#requests === 0 && this.socket.bytesRead > this.#idleAtBytes) {
      this.#leftMs = HEADERS_MS;
      this.#idleAtBytes = Infinity;
    }
    this.#leftMs -= TIMEOUT_CHECK_MS;
    return this.#leftMs < 0;
  }

  /** Ends the wait or the connection. Returns false if the client has caught up since `countDown`. */
  timeOut(): boolean {
    if (!this.#waitsForClient || this.#leftMs >= 0) return false;
    if (this.#wake === undefined) this.close();
    else this.wake(true);
    return true;
  }

  get #waitsForClient(): boolean {
    return this.#requests === 0 || this.#wake !== undefined;
  }

  #finish(chargedBytes: number): void {
    this.streaming = false;
    this.#busy = false;
    const wasCharged = this.#chargedBytes > this.#freedBytes;
    // The bytes that an unverified client has sent since the request began may belong to its next one.
    this.#freedBytes = this.verified ? this.#chargedBytes : chargedBytes;
    this.#requests--;
    if (this.#requests === 0) {
      this.#newest = undefined;
      this.#awaitRequest(this.ending ? FIRST_BYTE_MS : IDLE_MS);
      // The last response may have promised to keep the connection open.
      if (this.ending && this.socket.writable) this.socket.end();
    }
    if (wasCharged) this.registry.weigh(this);
    // A verified client's next request may be queued already.
    if (this.#requests === 0 || !this.verified) this.registry.classify(this);
  }

  #awaitRequest(limitMs: number): void {
    this.#leftMs = limitMs;
    this.#idleAtBytes = this.socket.bytesRead;
  }
}

/** Reads the headers and the body of an HTTP request. */
import type { Buffer } from 'node:buffer';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { ChunkQueue, freePiece } from '../../../base/data/chunk-queue.js';
import { KiB, MiB } from '../../../base/limits.js';
import type { BodySource } from '../body/verified-body.js';
import { S3Error } from '../protocol/errors.js';
import { COLLECTED_BODY_OVERHEAD_BYTES } from '../protocol/limits.js';
import type { HttpConnection } from './connection.js';
import type { Ticket } from './ticket.js';

/** The server stops reading a connection when more than this of a body waits for its operation. */
const BODY_QUEUE_BYTES = 128 * KiB;
/**
 * How much of a body may wait for its operation after a verified request: enough that a whole piece of a `ChunkQueue`
 * fits.
 */
const VERIFIED_BODY_QUEUE_BYTES = 320 * KiB;
/**
 * After an early response, a connection stays open if the body is at most this long. Otherwise a new connection is
 * cheaper.
 */
const DISCARD_BYTES_MAX = 1 * MiB;
/**
 * The time for which the server discards a refused body. Closing at once would reset the connection before the client
 * reads the error.
 */
const DISCARD_MS = 30_000;

/**
 * Joins repeated headers with commas, as signatures do. Node's own `headers` drops some repetitions and adds spaces to
 * others.
 */
function headersOf({ rawHeaders }: IncomingMessage): Map<string, string> {
  const headers = new Map<string, string>();
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const name = (rawHeaders[at] ?? '').toLowerCase();
    const value = rawHeaders[at + 1] ?? '';
    const earlier = headers.get(name);
    headers.set(name, earlier === undefined ? value : `${earlier},${value}`);
  }
  return headers;
}

export class HttpRequestReader implements BodySource {
  readonly headers: ReadonlyMap<string, string>;
  /** The bytes of the body that `next` has returned. */
  readBytes = 0;
  /** The announced length, with any framing, or Infinity. */
  readonly length: number;
  readonly #queue = new ChunkQueue(() => this.connection.wake());
  #listening = false;
  #discarding = false;
  #ended: boolean;
  #timedOut = false;
  #interrupted = false;

  /** @param awaitsContinue true if the client waits for `100 Continue` before it sends the body */
  constructor(
    private readonly connection: HttpConnection,
    private readonly ticket: Pick<Ticket, 'discarded'>,
    private readonly request: IncomingMessage,
    private readonly response: ServerResponse,
    private awaitsContinue: boolean,
  ) {
    this.headers = headersOf(request);
    this.length = this.headers.has('transfer-encoding') ? Infinity : Number(this.headers.get('content-length') ?? 0);
    this.#ended = this.length === 0;
    // Without it, Node would close the connection after the response.
    if (this.#ended) this.#sendContinue();
  }

  get unframed(): boolean {
    return this.length === 0 && !this.headers.has('content-length');
  }

  /** True if the client may still be sending the body. */
  get unfinished(): boolean {
    return !this.#ended && !this.request.complete;
  }

  get hasClientLeft(): boolean {
    return this.connection.closed;
  }

  /** True if the connection can serve another request after `discard`. */
  get reusable(): boolean {
    if (this.connection.ending) return false;
    return !this.unfinished || (!this.awaitsContinue && !this.#timedOut && this.length <= DISCARD_BYTES_MAX);
  }

  /** @param joins whether larger pieces are worth a copy. TLS delivers small ones. */
  async next(joins = this.connection.client.secure): Promise<Buffer | undefined> {
    if (!this.#ended) this.#sendContinue();
    if (!this.#listening && !this.connection.streaming) this.connection.charge(COLLECTED_BODY_OVERHEAD_BYTES);
    for (;;) {
      if (this.connection.closed) throw new S3Error('IncompleteBody', 'The connection was closed.');
      if (this.#interrupted) throw new S3Error('IncompleteBody');
      // Joining takes memory, which a stranger must not get.
      const data = joins && this.connection.verified ? this.#queue.shift() : this.#queue.shiftChunk();
      if (data !== undefined) {
        // A body that precedes its signature has a fixed deadline, since a client without a key can send it.
        if (this.connection.streaming) this.connection.progress(data.length);
        this.readBytes += data.length;
        return data;
      }
      if (this.#ended) return undefined;
      if (this.connection.inputIgnored && this.unfinished) {
        throw new S3Error('IncompleteBody', 'The body is cut short or is not valid HTTP.');
      }
      this.#flow();
      this.#timedOut = await this.connection.wait();
      if (this.#timedOut) throw new S3Error('RequestTimeout');
    }
  }

  /** Makes a call of `next` that is waiting, and every later one, fail. */
  interrupt(): void {
    this.#interrupted = true;
    this.connection.wake();
  }

  /** Notes that the body will not arrive here, because another process receives it. */
  handOver(): void {
    this.#ended = true;
  }

  free(chunk: Buffer): void {
    freePiece(chunk);
  }

  /** Drops the rest of the body. Returns false if it has not ended in time. */
  async discard(): Promise<boolean> {
    this.connection.streaming = true;
    this.#discarding = true;
    this.#queue.clear();
    if (this.#ended) return true;
    this.#flow();
    if (!this.unfinished || this.#timedOut || this.connection.inputIgnored) return !this.unfinished;
    this.connection.allow(DISCARD_MS);
    await this.connection.wait();
    return !this.unfinished;
  }

  #sendContinue(): void {
    if (this.awaitsContinue) this.response.writeContinue();
    this.awaitsContinue = false;
  }

  #flow(): void {
    if (!this.#listening) {
      this.#listening = true;
      this.request.on('data', (data: Buffer) => {
        if (this.#discarding) {
          if (!this.ticket.discarded(data.length) && this.unfinished) this.connection.ignoreInput();
          return;
        }
        this.#queue.push(data);
        // Each piece counts as at least 1 KiB, since tiny ones cost more memory than their length.
        const bytesMax = this.connection.verified ? VERIFIED_BODY_QUEUE_BYTES : BODY_QUEUE_BYTES;
        if (this.#queue.bytes > bytesMax || this.#queue.length >= bytesMax / 1024) {
          this.request.pause();
        }
      });
      this.request.on('end', () => {
        this.#ended = true;
        this.connection.wake();
      });
    }
    this.request.resume();
  }
}

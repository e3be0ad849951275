/** Writes the response to one request. */
import { Buffer } from 'node:buffer';
import type { ServerResponse } from 'node:http';
import { OperatingError } from '../../../base/errors.js';
import { KiB } from '../../../base/limits.js';
import type { S3Response } from '../api/exchange.js';
import type { S3Error } from '../protocol/errors.js';
import { STALL_MS } from '../protocol/limits.js';
import { XML_DECLARATION, element, group } from '../protocol/xml.js';
import type { HttpConnection } from './connection.js';
import { HOP_HEADERS } from './hop.js';
import type { HttpRequestReader } from './incoming.js';
import type { Ticket } from './ticket.js';

/** A response is written in slices of this size, and each slice counts as progress. */
const WRITE_SLICE_BYTES = 256 * KiB;
const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/;
const HEADER_VALUE = /^[\t\x20-\x7e\x80-\xff]*$/;

export function errorDocument(error: S3Error, resource?: string, requestId?: string): string {
  const fields = {
    Code: error.s3Code,
    Message: error.message,
    ...error.fields,
    Resource: resource,
    RequestId: requestId,
  };
  return XML_DECLARATION + group('Error', ...Object.entries(fields).map(([name, value]) => element(name, value)));
}

export class HttpResponseWriter {
  /** The bytes of the body that the kernel has taken. */
  sentBytes = 0;
  /** True once the kernel has taken the entire response. */
  complete = false;
  /** Names and values, alternating, that any response to this request gets. */
  readonly #common: string[] = [];

  constructor(
    private readonly connection: HttpConnection,
    private readonly ticket: Pick<Ticket, 'sent'>,
    private readonly incoming: HttpRequestReader,
    private readonly response: ServerResponse,
    private readonly server: { readonly closing: boolean },
  ) {}

  get started(): boolean {
    return this.response.headersSent;
  }

  addHeaders(headers: S3Response['headers']): void {
    appendHeaders(this.#common, headers);
  }

  /** Returns when the response is sent or the connection is closed. @throws what `answer.content` throws */
  async send(answer: S3Response): Promise<void> {
    const { content, xml, transfer } = answer;
    this.connection.allow(STALL_MS);
    if (transfer !== undefined) return this.#delegate(answer, transfer);
    if (content !== undefined && this.response.req.method !== 'HEAD') {
      if (answer.isEndless === true) await this.#sendEndless(answer, content);
      else await this.#sendContent(answer, content);
      return;
    }
    const data = xml === undefined ? undefined : Buffer.from(xml);
    this.#writeHead(answer, data?.length);
    await this.#finish(this.response.req.method === 'HEAD' ? undefined : data);
  }

  async #delegate(answer: S3Response, transfer: () => Promise<boolean>): Promise<void> {
    this.addHeaders({ [HOP_HEADERS.direct]: 0 });
    this.#writeHead(answer, undefined);
    // Unlike `flushHeaders`, this sends one byte for each character.
    await this.#complete(0, (done) => this.response.write(Buffer.alloc(0), done));
    this.complete = await transfer();
    this.connection.close();
  }

  async #sendContent(answer: S3Response, content: NonNullable<S3Response['content']>): Promise<void> {
    let piece = await content.next();
    let left = this.#writeHead(answer, undefined);
    while (piece.done !== true && piece.value.length < left) {
      await this.#write(piece.value);
      if (this.connection.closed) return;
      left -= piece.value.length;
      // Neither a hole in a file nor a fast client makes this loop wait.
      await this.ticket.sent(piece.value.length);
      piece = await content.next();
    }
    const last = piece.done === true ? undefined : piece.value;
    if ((last?.length ?? 0) !== left) throw new OperatingError('EIO', 'the content does not have the announced length');
    await this.#finish(last);
  }

  async #sendEndless({ headers }: S3Response, content: NonNullable<S3Response['content']>): Promise<void> {
    const { connection, response } = this;
    const list = [...this.#common];
    appendHeaders(list, headers);
    // Without chunks, a cluster's router can pass the bytes on as they are.
    response.removeHeader('Transfer-Encoding');
    response.writeHead(200, [...list, 'Connection', 'close']).flushHeaders();
    for await (const piece of content) {
      connection.allow(STALL_MS);
      await this.#write(piece);
      if (connection.closed || this.server.closing) break;
    }
    await this.#finish(undefined);
  }

  /** Returns the announced length. */
  #writeHead(
    { status = 200, headers, documentType = 'application/xml' }: S3Response,
    xmlBytes: number | undefined,
  ): number {
    const list = [...this.#common];
    const announced = appendHeaders(list, headers);
    const length = xmlBytes ?? announced ?? 0;
    if (xmlBytes !== undefined) list.push('Content-Type', documentType);
    if (this.server.closing || !this.incoming.reusable) list.push('Connection', 'close');
    // This header comes last, because Node re-encodes a Content-Disposition that follows it.
    if (status !== 204 && status !== 304) list.push('Content-Length', String(length));
    this.response.writeHead(status, list);
    return length;
  }

  async #finish(data: Uint8Array | undefined): Promise<void> {
    if (this.incoming.unfinished) {
      // The client gets the complete response now. Ending it could close the connection, so that waits until the client
      // has stopped sending.
      if (data === undefined) this.response.flushHeaders();
      else await this.#write(data);
      this.complete = !this.connection.socket.destroyed;
      if (await this.incoming.discard()) await this.#complete(0, (done) => this.response.end(done));
      else this.connection.socket.destroy();
      return;
    }
    await this.incoming.discard();
    const large = data !== undefined && data.length > WRITE_SLICE_BYTES;
    if (large) await this.#write(data);
    const last = large ? undefined : data;
    this.complete = await this.#complete(last?.length ?? 0, (done) =>
      last === undefined ? this.response.end(done) : this.response.end(last, done),
    );
  }

  async #write(data: Uint8Array): Promise<void> {
    for (let at = 0; at < data.length; at += WRITE_SLICE_BYTES) {
      const slice = data.subarray(at, at + WRITE_SLICE_BYTES);
      await this.#complete(slice.length, (done) => this.response.write(slice, done));
    }
  }

  /**
   * Returns whether the kernel has taken the bytes that `write` sends. It closes the connection if the client is too
   * slow.
   */
  async #complete(bytes: number, write: (done: () => void) => void): Promise<boolean> {
    const { connection } = this;
    if (connection.closed) return false;
    const state = { done: false, sent: false };
    write(() => {
      state.done = true;
      // Node also calls back when the write has failed.
      state.sent = !connection.socket.destroyed && connection.socket.errored === null;
      connection.wake();
    });
    while (!state.done && !connection.closed) {
      if (await connection.wait()) connection.close();
    }
    if (state.sent) this.sentBytes += bytes;
    connection.progress(bytes);
    return state.sent;
  }
}

/**
 * Appends the headers that HTTP can carry, except Content-Length, which it returns. Node would throw a TypeError for
 * the others.
 */
function appendHeaders(list: string[], headers: S3Response['headers']): number | undefined {
  let length: number | undefined;
  for (const name in headers) {
    const value = headers[name];
    if (value === undefined) continue;
    if (name.length === 14 && name.toLowerCase() === 'content-length') length = Number(value);
    else if (HEADER_NAME.test(name) && HEADER_VALUE.test(String(value))) list.push(name, String(value));
  }
  return length;
}

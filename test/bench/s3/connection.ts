/**
 * An HTTP/1.1 connection for the benchmark's client. It reads into one reused buffer. Node's own client allocates and
 * copies each 64 KiB, and would take as much processor time as a server.
 */
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';

const IDLE_LIMIT_MS = 600_000;
/** All connections share it, since each read is handled at once. It fits in a processor's second-level cache. */
const READ_BUFFER = Buffer.alloc(256 * 1024);

export interface Answer {
  readonly status: number;
  readonly contentLength: number;
  /** The body, unless the request's `onData` took it. */
  text: string;
}

export interface Request {
  /** The request line and the headers, with the empty line. */
  readonly head: string;
  readonly body: Iterator<Buffer> | undefined;
  /** Gets the body of a successful answer. The data is valid only during the call. */
  readonly onData: ((data: Buffer) => void) | undefined;
}

interface Exchange {
  readonly request: Request;
  readonly resolve: (answer: Answer) => void;
  readonly reject: (error: Error) => void;
  answer?: Answer;
  /** What follows the `bodyBytes` that are still to come. */
  expected: 'head' | 'chunk' | 'trailer' | 'nothing';
  bodyBytes: number;
  line: string;
}

export class Connection {
  readonly #socket: Socket;
  #exchange: Exchange | undefined;
  #reusable = true;

  constructor(host: string, port: number, ca?: string) {
    const callback = (bytes: number): boolean => {
      this.#receive(READ_BUFFER.subarray(0, bytes));
      return true;
    };
    const options = {
      host,
      port,
      noDelay: true,
      timeout: IDLE_LIMIT_MS,
      onread: { buffer: READ_BUFFER, callback },
    };
    const socket = ca === undefined ? connect(options) : connectTls({ ...options, ca }).setNoDelay();
    this.#socket = socket
      .on('timeout', () => this.#socket.destroy(new Error('the request timed out')))
      .on('error', (error: Error) => this.#exchange?.reject(error))
      .on('close', () => this.#exchange?.reject(new Error('the connection was closed')));
  }

  get reusable(): boolean {
    return this.#reusable && this.#socket.writable;
  }

  close(): void {
    this.#socket.destroy();
  }

  send(request: Request): Promise<Answer> {
    const socket = this.#socket.ref();
    const write = (): void => {
      for (let piece = request.body?.next(); piece?.done === false; piece = request.body?.next()) {
        if (!socket.write(piece.value)) return void socket.once('drain', write);
      }
    };
    return new Promise((resolve, reject) => {
      this.#exchange = { request, resolve, reject, expected: 'head', bodyBytes: 0, line: '' };
      socket.cork();
      socket.write(request.head, 'latin1');
      write();
      socket.uncork();
    });
  }

  #receive(data: Buffer): void {
    const exchange = this.#exchange;
    if (exchange === undefined) return this.close();
    for (let at = 0; at < data.length;) {
      const { answer, request, bodyBytes } = exchange;
      if (answer !== undefined && bodyBytes > 0) {
        const piece = data.subarray(at, at + bodyBytes);
        at += bodyBytes;
        exchange.bodyBytes -= piece.length;
        if (request.onData !== undefined && answer.status < 300) request.onData(piece);
        else answer.text += piece.toString('latin1');
      } else {
        const end = data.indexOf(0x0a, at) + 1 || data.length;
        exchange.line += data.toString('latin1', at, end);
        at = end;
        if (exchange.line.endsWith(exchange.expected === 'head' ? '\r\n\r\n' : '\r\n')) this.#parse(exchange);
      }
    }
    if (exchange.answer === undefined || exchange.expected !== 'nothing' || exchange.bodyBytes > 0) return;
    this.#exchange = undefined;
    this.#socket.unref();
    exchange.resolve(exchange.answer);
  }

  #parse(exchange: Exchange): void {
    const { line, expected, request } = exchange;
    exchange.line = '';
    if (expected === 'head') {
      const status = Number(line.slice(9, 12));
      const contentLength = Number(/^content-length: *(\d+)/im.exec(line)?.[1] ?? 0);
      const bodiless = request.head.startsWith('HEAD') || status === 204;
      exchange.answer = { status, contentLength, text: '' };
      exchange.expected = !bodiless && /^transfer-encoding:/im.test(line) ? 'chunk' : 'nothing';
      exchange.bodyBytes = bodiless ? 0 : contentLength;
      // A server may refuse a request before its body has been sent.
      this.#reusable = status < 300 && !/^connection: *close/im.test(line);
    } else if (expected === 'chunk' && line !== '\r\n') {
      exchange.bodyBytes = parseInt(line, 16);
      if (exchange.bodyBytes === 0) exchange.expected = 'trailer';
    } else if (expected === 'trailer' && line === '\r\n') {
      exchange.expected = 'nothing';
    }
  }
}

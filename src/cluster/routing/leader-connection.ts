/**
 * One connection to a partition's S3 server. Node's HTTP client would add, drop and re-encode headers that a signature
 * may cover, so this class writes requests as they are. It reads only what that server writes: every body has an
 * announced length.
 */
import { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { SocketReader } from '../../base/data/socket-reader.js';
import { OperatingError } from '../../base/errors.js';
import { KiB } from '../../base/limits.js';

/** The head of a response. The largest repeats a request's headers and an object's metadata. */
const HEAD_BYTES_MAX = 256 * KiB;

export interface ResponseHead {
  readonly status: number;
  /** By their names in lower case. */
  readonly headers: ReadonlyMap<string, { readonly name: string; readonly value: string }>;
}

/** A head is read in pieces that are too small to take a pooled buffer. */
const HEAD_PIECE_BYTES = 16 * KiB;
const HEAD_END = Buffer.from('\r\n\r\n');

function parseHead(text: string): ResponseHead {
  const [first = '', ...lines] = text.split('\r\n');
  const status = /^HTTP\/1\.1 ([1-5]\d\d) /.exec(first)?.[1];
  if (status === undefined) throw new OperatingError('EPROTO', 'the leader has sent an invalid response');
  const headers = new Map<string, { name: string; value: string }>();
  for (const line of lines) {
    const colon = line.indexOf(':');
    const name = line.slice(0, colon);
    const value = line.slice(colon + 2);
    const earlier = headers.get(name.toLowerCase());
    if (earlier === undefined) headers.set(name.toLowerCase(), { name, value });
    else earlier.value += `, ${value}`;
  }
  return { status: Number(status), headers };
}

export class LeaderConnection {
  /** Called when anything arrives, or the connection closes, while no reader waits. */
  onUnexpected: (() => void) | undefined;
  readonly #reader: SocketReader;

  /** @param token the server's greeting */
  constructor(
    readonly socket: Socket,
    readonly partition: number,
    readonly token: string,
  ) {
    socket.on('end', () => this.close());
    this.#reader = new SocketReader(socket, () => this.onUnexpected?.());
  }

  get hasUnread(): boolean {
    return this.#reader.queue.length > 0;
  }

  /**
   * Resolves when the kernel has taken the pieces, or the connection has closed. Text has one character for each byte.
   */
  write(...pieces: readonly (string | Uint8Array)[]): Promise<void> {
    const { socket } = this;
    if (!socket.writable) return Promise.resolve();
    return new Promise((resolve) => {
      socket.cork();
      for (const [index, piece] of pieces.entries()) {
        socket.write(piece, 'latin1', index === pieces.length - 1 ? () => resolve() : undefined);
      }
      socket.uncork();
    });
  }

  /** @throws OperatingError ECONNRESET, EPROTO */
  async readHead(): Promise<ResponseHead> {
    let data = await this.read(HEAD_PIECE_BYTES);
    let end = data.indexOf(HEAD_END);
    while (end < 0) {
      if (data.length > HEAD_BYTES_MAX) {
        throw new OperatingError('EPROTO', 'the leader has sent a response with too many headers');
      }
      data = Buffer.concat([data, await this.read(HEAD_PIECE_BYTES)]);
      end = data.indexOf(HEAD_END);
    }
    this.#reader.queue.unshift(data.subarray(end + HEAD_END.length));
    return parseHead(data.toString('latin1', 0, end));
  }

  /** Returns at least one byte, as `ChunkQueue.shift` does. @throws OperatingError ECONNRESET */
  async read(bytesMax: number): Promise<Buffer> {
    return (await this.#reader.read(bytesMax)) ?? this.#refuseClosed();
  }

  /** Waits for the next byte. @throws OperatingError ECONNRESET */
  async readable(): Promise<void> {
    if (!(await this.#reader.hasMore())) this.#refuseClosed();
  }

  close(): void {
    this.socket.destroy();
  }

  #refuseClosed(): never {
    throw new OperatingError('ECONNRESET', this.socket.errored?.message ?? 'the leader has closed the connection');
  }
}

/**
 * Takes one request to the leader of its partition, and its response back. A request is sent again only if the server
 * has said that it did not execute it, or if it is a read. Until the server asks for a long body, that stays with the
 * client, so it can go to the next leader.
 */
import { Buffer } from 'node:buffer';
import { freePiece } from '../../base/data/chunk-queue.js';
import { asOperatingError, crashOnBug, OperatingError, refuse } from '../../base/errors.js';
import { DIRECT_VERSION } from '../../frontend/s3/api/direct.js';
import type { S3Response } from '../../frontend/s3/api/exchange.js';
import { ClusterError, findClusterSummary } from '../../frontend/s3/api/partition.js';
import { envelopeLine, HOP_HEADERS, unavailable, type Envelope } from '../../frontend/s3/http/hop.js';
import { S3Error } from '../../frontend/s3/protocol/errors.js';
import { Hold } from '../peers/hold.js';
import type { Peers } from '../peers/peers.js';
import type { ConnectionPool } from './connection-pool.js';
import { DirectLink, type DirectTransfers } from './direct-link.js';
import type { LeaderConnection, ResponseHead } from './leader-connection.js';
import { ignoreDisconnect } from '../../base/expected-errors.js';

/** A read is sent again at most this often after its leader has failed, since the read itself may be the cause. */
const READ_RESENDS_MAX = 3;
/**
 * The redirections that are followed without a pause. More than one needs a bucket that was deleted and created
 * meanwhile.
 */
const REDIRECTIONS_MAX = 3;

/** A body that is read as the leader takes it. */
export interface ForwardedBody {
  readonly chunked: boolean;
  /** @throws S3Error */
  next(): Promise<Uint8Array | undefined>;
  /** Receives each piece when it has been sent. */
  free(piece: Uint8Array): void;
  /** Makes `next` fail. */
  interrupt(): void;
}

export interface ForwardedRequest {
  readonly method: string;
  readonly url: string;
  /** Names and values, alternating. They are valid HTTP, and announce the body. */
  readonly rawHeaders: readonly string[];
  readonly body: Buffer | ForwardedBody;
  readonly envelope: Omit<Envelope, 'token' | 'waits' | 'direct'>;
  /** Returns the partition to ask. It is called for each attempt, until a server names one. */
  readonly partition: () => number;
  /** Receives the access key once the leader has verified the signature. */
  readonly signed: (keyId: string) => void;
}

export interface ForwardedResponse extends S3Response {
  /** The leader has refused a request without a verified signature. */
  readonly isFailure: boolean;
}

/**
 * The headers of a response that are not relayed. They describe the connection to the leader. The router's own server
 * adds the date.
 */
const NOT_RELAYED = new Set(['connection', 'keep-alive', 'date', ...Object.values(HOP_HEADERS)]);
const READS = new Set(['GET', 'HEAD', 'OPTIONS']);

const valueOf = (head: ResponseHead, name: string): string | undefined => head.headers.get(name)?.value;

/** Returns what must be equal in two responses whose bodies are joined. */
const identityOf = (head: ResponseHead): string =>
  JSON.stringify([
    head.status,
    ...['etag', 'content-length', 'content-range', 'x-amz-version-id'].map((name) => valueOf(head, name)),
  ]);

export class Forwarding {
  #connection: LeaderConnection | undefined;
  /** True if the connection can serve another request once `#unreadBytes` of the response are read. */
  #reusable = false;
  #unreadBytes = 0;
  /** The content that the client has received. */
  #passedBytes = 0;
  /** True if the leader has accepted a direct transfer in this attempt. */
  #isDirect = false;
  #redirected: number | undefined;
  #redirections = 0;
  #resends = 0;
  /** True once a streamed body has begun, after which the request cannot be sent again. */
  #streamed = false;
  #closed = false;

  constructor(
    private readonly peers: Peers,
    private readonly pool: ConnectionPool,
    private readonly request: ForwardedRequest,
    private transfers?: DirectTransfers,
  ) {}

  /** The caller must call `close` in any case. @throws S3Error */
  async send(): Promise<ForwardedResponse> {
    const head = await this.#exchange();
    const headers: Record<string, string> = {};
    for (const [key, { name, value }] of head.headers) {
      if (!NOT_RELAYED.has(key)) headers[name] = value;
    }
    let content;
    if (this.#unreadBytes === Infinity) content = this.#endless();
    else if (this.#unreadBytes !== 0) content = this.#content(head);
    return {
      status: head.status,
      headers,
      content,
      isEndless: this.#unreadBytes === Infinity,
      isFailure: head.headers.has(HOP_HEADERS.failure),
    };
  }

  /** Ends the request, also if it is still waiting. */
  close(): void {
    this.#closed = true;
    this.#release();
  }

  #release(): void {
    if (this.#connection !== undefined && this.#reusable && this.#unreadBytes === 0) {
      this.pool.release(this.#connection);
    } else {
      this.#connection?.close();
    }
    this.#connection = undefined;
    this.#reusable = false;
    this.#unreadBytes = 0;
  }

  #mayRepeatRead(): boolean {
    return READS.has(this.request.method) && !this.#streamed && this.#resends++ < READ_RESENDS_MAX;
  }

  async #exchange(): Promise<ResponseHead> {
    const hold = new Hold(this.peers.view, this.peers.clock);
    for (;;) {
      const partition = this.#redirected ?? this.request.partition();
      const outcome = await this.#attempt(partition);
      if (typeof outcome !== 'string') return outcome;
      this.#release();
      if (this.#redirected !== undefined && this.#redirected !== partition) {
        this.#redirections++;
        if (this.#redirections <= REDIRECTIONS_MAX) continue;
      }
      await hold.pause(partition, outcome).catch((error: unknown) => {
        if (error instanceof ClusterError) throw unavailable(error.summary, error);
        throw error;
      });
    }
  }

  /** Returns the head of the response, or the reason for another attempt. */
  async #attempt(partition: number): Promise<ResponseHead | string> {
    this.#checkOpen();
    try {
      this.#connection = await this.pool.take(partition);
    } catch (error) {
      return asOperatingError(error).message;
    }
    this.#checkOpen();
    let head: ResponseHead;
    try {
      head = await this.#converse(this.#connection);
      if (head.headers.has(HOP_HEADERS.direct)) await this.#download(this.#connection);
    } catch (thrown) {
      if (thrown instanceof S3Error) throw thrown;
      const { message } = asOperatingError(thrown);
      if (this.#isDirect && !this.#streamed) {
        // No byte of the body has moved, so the leader can still transfer it, or say what is wrong with it.
        this.transfers = undefined;
        return message;
      }
      if (this.#mayRepeatRead()) return message;
      const summary = findClusterSummary(this.peers.view.failure ?? this.peers.view.whyLeaderless(partition));
      const etcd = summary === undefined ? '' : `${summary}, `;
      throw unavailable(`${etcd}the connection to the leader was lost, and the request may have taken effect`, message);
    }
    const other = valueOf(head, HOP_HEADERS.resend);
    if (other !== undefined && this.#streamed) {
      throw unavailable('the bucket has moved to another partition', undefined);
    }
    if (other !== undefined && other !== '') this.#redirected = Number(other);
    if (other !== undefined) return 'the leader does not accept the request';
    if (head.headers.has(HOP_HEADERS.unconfirmed) && this.peers.view.failure === undefined && this.#mayRepeatRead()) {
      return 'the leader is in doubt';
    }
    return head;
  }

  #checkOpen(): void {
    if (this.#closed) throw new S3Error('IncompleteBody', 'The connection was closed.');
  }

  async #link(leader: LeaderConnection): Promise<DirectLink> {
    const transfers = this.transfers ?? refuse('EPROTO', 'the leader has begun a direct transfer that was not offered');
    this.#isDirect = true;
    this.#reusable = false;
    return new DirectLink(leader, await transfers.open(this.#passedBytes));
  }

  /** Makes a transfer worker the source of the content, and waits for its first byte. */
  async #download(leader: LeaderConnection): Promise<void> {
    const link = await this.#link(leader);
    link.follow();
    this.#connection = link.body;
    this.#unreadBytes -= this.#passedBytes;
    await link.body.readable();
  }

  #requestHead({ token, partition }: LeaderConnection, waits: boolean): string {
    const { method, url, rawHeaders, envelope } = this.request;
    const direct =
      method === (waits ? 'PUT' : 'GET') && this.transfers?.offers(partition) === true ? DIRECT_VERSION : undefined;
    let text = `${method} ${url} HTTP/1.1\r\n${envelopeLine({ token, waits, direct, ...envelope })}`;
    for (let at = 0; at < rawHeaders.length; at += 2) text += `${rawHeaders[at]}: ${rawHeaders[at + 1]}\r\n`;
    return `${text}\r\n`;
  }

  /** @throws S3Error if the client has failed; another OperatingError if the leader has */
  async #converse(connection: LeaderConnection): Promise<ResponseHead> {
    const { method, body, signed } = this.request;
    const isSmall = Buffer.isBuffer(body);
    const text = this.#requestHead(connection, !isSmall);
    void (isSmall && body.length > 0 ? connection.write(text, body) : connection.write(text));
    const upload: { sent: boolean; failure?: unknown } = { sent: isSmall };
    const stream = (to: LeaderConnection, from: ForwardedBody): Promise<void> => {
      this.#streamed = true;
      return sendBody(to, from, () => (upload.sent = true));
    };
    const failed = (error: unknown): void => {
      crashOnBug(error);
      upload.failure = error;
      if (!upload.sent) connection.close();
    };
    let link: DirectLink | undefined;
    this.#isDirect = false;
    try {
      for (;;) {
        const head = await connection.readHead().catch((error: unknown) => {
          crashOnBug(error);
          throw asOperatingError(upload.failure ?? error);
        });
        const signer = valueOf(head, HOP_HEADERS.signer);
        if (signer !== undefined) signed(signer);
        if (head.status >= 200) {
          // The server may close a connection on which it has to discard a stranger's body.
          const mayClose = head.status >= 300 && signer === undefined && !(isSmall && body.length === 0);
          this.#reusable = upload.sent && !mayClose && valueOf(head, 'connection') !== 'close';
          this.#unreadBytes =
            method === 'HEAD' ? 0 : Number(valueOf(head, 'content-length') ?? (head.status === 200 ? Infinity : 0));
          return head;
        }
        if (isSmall) continue;
        if (head.status === 100 && !this.#streamed) void stream(connection, body).catch(failed);
        if (!head.headers.has(HOP_HEADERS.direct)) continue;
        if (link === undefined) {
          link = await this.#link(connection);
          void link.upload((worker) => stream(worker, { ...body, chunked: false })).catch(failed);
        }
        await link.relay(head);
      }
    } finally {
      link?.close();
      if (!isSmall && this.#streamed && !upload.sent) {
        // The leader has answered early. Its response must still be read, so the interruption must not close the
        // connection.
        upload.sent = true;
        body.interrupt();
      }
    }
  }

  /** Passes on a stream of events until the leader ends it. The client then connects again. */
  async *#endless(): AsyncGenerator<Uint8Array, void, undefined> {
    for (;;) {
      const piece = await this.#connection?.read(Infinity).catch(ignoreDisconnect);
      if (piece === undefined) break;
      yield piece;
    }
  }

  /**
   * If the leader fails in the middle of an object, the rest comes from the next one. A piece is valid only until the
   * next is asked for.
   */
  async *#content(first: ResponseHead): AsyncGenerator<Uint8Array, void, undefined> {
    const totalBytes = this.#unreadBytes;
    while (this.#passedBytes < totalBytes) {
      const repeatedBytes = this.#passedBytes - (totalBytes - this.#unreadBytes);
      let piece: Buffer;
      try {
        if (this.#connection === undefined) throw new OperatingError('ECONNRESET', 'the request has ended');
        piece = await this.#connection.read(repeatedBytes > 0 ? repeatedBytes : this.#unreadBytes);
      } catch (error) {
        crashOnBug(error);
        this.#release();
        if (
          first.headers.has('etag') &&
          this.#mayRepeatRead() &&
          identityOf(await this.#exchange()) === identityOf(first)
        ) {
          continue;
        }
        throw unavailable('the connection to the leader was lost', error);
      }
      this.#unreadBytes -= piece.length;
      if (this.#unreadBytes === 0) this.#release();
      try {
        if (repeatedBytes > 0) continue;
        this.#passedBytes += piece.length;
        yield piece;
      } finally {
        freePiece(piece);
      }
    }
  }
}

/** @param ended is called when the client has sent all of the body */
async function sendBody(connection: LeaderConnection, body: ForwardedBody, ended: () => void): Promise<void> {
  for (let piece = await body.next(); piece !== undefined; piece = await body.next()) {
    if (piece.length === 0) continue;
    if (body.chunked) await connection.write(`${piece.length.toString(16)}\r\n`, piece, '\r\n');
    else await connection.write(piece);
    if (connection.socket.destroyed) return;
    body.free(piece);
  }
  ended();
  if (body.chunked) await connection.write('0\r\n\r\n');
}

/**
 * Sends HTTP requests to one server. A redirection is never followed, because it would lead to a host that the operator
 * did not name.
 */
import { Buffer } from 'node:buffer';
import { request, type ClientRequest, type IncomingMessage, type RequestOptions } from 'node:http';
import { unescape } from 'node:querystring';
import { limitWait, systemClock, type Clock } from '../async/clock.js';
import { isTlsFailure, withoutOpenSslRecord } from '../crypto/authorities.js';
import { OperatingError, refuse } from '../errors.js';
import { SUBCODES } from '../subcodes.js';
import { Agents, type AgentOptions } from './agents.js';
import { CONNECT_MS } from './limits.js';
import { withoutBrackets } from './proxies.js';

export interface RequestLimits {
  readonly signal?: AbortSignal | undefined;
  /** The time for the request and its whole answer. */
  readonly limitMs?: number | undefined;
  /** The time for which the connection may be silent. */
  readonly silenceMs?: number | undefined;
  /** The time for opening a new connection. */
  readonly connectMs?: number | undefined;
}

export interface HttpRequest
  extends Pick<RequestOptions, 'method' | 'path' | 'headers' | 'maxHeaderSize'>, Omit<RequestLimits, 'connectMs'> {
  readonly body?: string | undefined;
}

class ProtocolSwitch extends Error {}

/**
 * Converts the error of an HTTP request into an operating error. The other end chooses these errors, so none is a bug.
 * The message has no part of the URL but the host, since a URL may be a secret.
 */
export function httpFailure(thrown: unknown): OperatingError {
  const error = thrown as NodeJS.ErrnoException;
  if (thrown instanceof ProtocolSwitch) return new OperatingError('EBADMSG', error.message);
  if (error instanceof OperatingError) return error;
  if (error.code === 'ERR_PROXY_TUNNEL') return new OperatingError('ECONNREFUSED', error.message);
  const code = error.code ?? error.name;
  if (code === 'ECONNRESET' || code === 'EPIPE') {
    return new OperatingError('ECONNRESET', 'it closed the connection without an answer');
  }
  if (isTlsFailure(code)) {
    const [firstLine = ''] = withoutOpenSslRecord(error.message).split('\n', 1);
    const isOutsideValidity = code === 'CERT_NOT_YET_VALID' || code === 'CERT_HAS_EXPIRED';
    const subcode = isOutsideValidity ? SUBCODES.outsideValidity : undefined;
    return new OperatingError('EPROTO', `${firstLine.slice(0, 200)} (${code})`, { subcode });
  }
  return new OperatingError('EIO', `the request failed with ${code}`);
}

/**
 * Resolves with the head of the answer, and rejects with the connection's own error.
 * @param write sends the body, and ends the request
 */
export function sendRequest(
  options: RequestOptions,
  { signal, limitMs, silenceMs, connectMs }: RequestLimits,
  clock: Clock,
  write: (sent: ClientRequest) => void,
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    let answer: IncomingMessage | undefined;
    const sent = request(silenceMs === undefined ? options : { ...options, timeout: silenceMs }, (response) => {
      answer = response;
      resolve(response);
    });
    // A request that waits for a tunnel reports no error of its own.
    const fail = (error: OperatingError): void => {
      reject(error);
      (answer ?? sent).destroy(error);
    };
    const late = (ms: number): void =>
      fail(new OperatingError('ETIMEDOUT', `it did not answer within ${ms / 1000} seconds`));
    const abort = (): void => fail(new OperatingError('ECANCELED', 'the request was cancelled'));
    if (limitMs !== undefined) {
      const cancel = limitWait(clock, limitMs, () => late(limitMs));
      sent.on('close', cancel);
    }
    if (silenceMs !== undefined) sent.on('timeout', () => late(silenceMs));
    if (connectMs !== undefined && !sent.reusedSocket) {
      const cancel = limitWait(clock, connectMs, () => sent.socket?.connecting && late(connectMs));
      sent.on('close', cancel);
    }
    signal?.addEventListener('abort', abort);
    sent.on('error', reject).on('close', () => signal?.removeEventListener('abort', abort));
    // Node would end the request without an error if the answer switches the protocol.
    sent.on('upgrade', (_, socket) => {
      socket.destroy();
      reject(new ProtocolSwitch('it answered with HTTP status 101'));
    });
    if (signal?.aborted === true) abort();
    else write(sent);
  });
}

export class HttpClient {
  readonly #agents: Agents;
  readonly #place: RequestOptions;

  /** @param url its path, user and password are the defaults of the requests */
  constructor(
    private readonly url: URL,
    options: AgentOptions = {},
    private readonly clock: Clock = systemClock,
  ) {
    const { protocol, hostname, port, pathname, search, username, password } = url;
    this.#agents = new Agents(options);
    const auth = username + password === '' ? undefined : unescape(`${username}:${password}`);
    this.#place = {
      auth,
      protocol,
      hostname: withoutBrackets(hostname),
      port,
      path: pathname + search,
    };
  }

  /**
   * Resolves with the head of the answer. The caller must read the body, or destroy it.
   * @throws OperatingError ETIMEDOUT; ECONNRESET; EPROTO if TLS fails; EINVAL for an invalid proxy; others if the
   * server is out of reach
   */
  async send({ body, limitMs, silenceMs, signal, ...options }: HttpRequest): Promise<IncomingMessage> {
    const limits = { signal, limitMs, silenceMs, connectMs: CONNECT_MS };
    const all = { ...this.#place, ...options, agent: this.#agents.of(this.url), timeout: 0 };
    try {
      return await sendRequest(all, limits, this.clock, (sent) => sent.end(body));
    } catch (thrown) {
      throw httpFailure(thrown);
    }
  }

  /** Closes the connections, which fails the requests in progress. */
  close(): void {
    this.#agents.close();
  }
}

/**
 * Reads a whole body of at most `bytesMax` bytes into one buffer.
 * @throws OperatingError E2BIG, or the error with which the body breaks off
 */
export async function readBody(body: AsyncIterable<Buffer>, bytesMax = Infinity): Promise<Buffer> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  for await (const piece of body) {
    bytes += piece.length;
    if (bytes > bytesMax) refuse('E2BIG', `the answer has more than ${bytesMax} bytes`);
    pieces.push(piece);
  }
  return Buffer.concat(pieces);
}

/**
 * Sends HTTP requests to one server. A redirection is never followed, because it would lead to a host that the operator
 * did not name.
 */
import { Buffer } from 'node:buffer';
import { request, type Agent, type IncomingMessage, type RequestOptions } from 'node:http';
import { unescape } from 'node:querystring';
import { limitWait, systemClock, type Clock } from '../async/clock.js';
import { isTlsFailure } from '../crypto/authorities.js';
import { asOperatingError, OperatingError, refuse } from '../errors.js';
import { SUBCODES } from '../subcodes.js';
import { createAgents, ProxyFailure, type AgentOptions } from './agents.js';
import { CONNECT_MS } from './limits.js';
import { withoutBrackets } from './proxies.js';

export interface HttpRequest extends Pick<RequestOptions, 'method' | 'path' | 'headers' | 'signal' | 'maxHeaderSize'> {
  readonly body?: string | undefined;
  /** The time for the request and its whole answer. */
  readonly limitMs?: number;
  /** The time for which the connection may be silent. */
  readonly silenceMs?: number;
}

/**
 * The other end chooses these errors, so none is a bug. The message has no part of the URL but the host, since a URL
 * may be a secret.
 */
function failureOf(error: NodeJS.ErrnoException): OperatingError {
  if (error instanceof OperatingError || error instanceof ProxyFailure) return asOperatingError(error);
  const code = error.code ?? error.name;
  if (code === 'ECONNRESET' || code === 'EPIPE') {
    return new OperatingError('ECONNRESET', 'it closed the connection without an answer');
  }
  if (isTlsFailure(code)) {
    const [firstLine = ''] = error.message.split('\n', 1);
    const isOutsideValidity = code === 'CERT_NOT_YET_VALID' || code === 'CERT_HAS_EXPIRED';
    const subcode = isOutsideValidity ? SUBCODES.outsideValidity : undefined;
    return new OperatingError('EPROTO', `${firstLine.slice(0, 200)} (${code})`, { subcode });
  }
  return new OperatingError('EIO', `the request failed with ${code}`);
}

export class HttpClient {
  readonly #agent: Agent;
  readonly #place: RequestOptions;

  /** @param url its path, user and password are the defaults of the requests */
  constructor(
    { protocol, hostname, port, pathname, search, username, password }: URL,
    options: AgentOptions = {},
    private readonly clock: Clock = systemClock,
  ) {
    this.#agent = createAgents(options)[protocol === 'https:' ? 'httpsAgent' : 'httpAgent'];
    const auth = username + password === '' ? undefined : unescape(`${username}:${password}`);
    this.#place = {
      auth,
      protocol,
      hostname: withoutBrackets(hostname),
      port,
      path: pathname + search,
      agent: this.#agent,
    };
  }

  /**
   * Resolves with the head of the answer. The caller must read the body, or destroy it.
   * @throws OperatingError ETIMEDOUT; ECONNRESET; EPROTO if TLS fails; EINVAL for an invalid proxy; others if the
   * server is out of reach
   */
  send({ body, limitMs, silenceMs, signal, ...options }: HttpRequest): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      let answer: IncomingMessage | undefined;
      const sent = request({ ...this.#place, ...options, timeout: silenceMs ?? 0 }, (response) => {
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
        sent.on(
          'close',
          limitWait(this.clock, limitMs, () => late(limitMs)),
        );
      }
      if (silenceMs !== undefined) sent.on('timeout', () => late(silenceMs));
      if (!sent.reusedSocket) {
        sent.on(
          'close',
          limitWait(this.clock, CONNECT_MS, () => sent.socket?.connecting && late(CONNECT_MS)),
        );
      }
      signal?.addEventListener('abort', abort);
      sent
        .on('error', (error) => reject(failureOf(error)))
        .on('close', () => signal?.removeEventListener('abort', abort));
      // Node would end the request without an error if the answer switches the protocol.
      sent.on('upgrade', (_, socket) => {
        socket.destroy();
        reject(new OperatingError('EBADMSG', 'it answered with HTTP status 101'));
      });
      if (signal?.aborted === true) abort();
      else sent.end(body);
    });
  }

  /** Closes the connections, which fails the requests in progress. */
  close(): void {
    this.#agent.destroy();
  }
}

/** @throws OperatingError E2BIG, or the error with which the body breaks off */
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

/** The client of the HTTP API. The package exports it, and `ostraka --endpoint` uses it. */
import * as v from 'valibot';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { HttpClient, readBody } from '../../base/net/http.js';
import { SUBCODES } from '../../base/subcodes.js';
import { API_PATH } from '../../frontend/console/api/messages.js';
import { serialisedErrorSchema, reviveError } from '../../base/serialised-error.js';
import type { Verb, InputOf, AnswerOf } from '../operations.js';
import { POOL_HEADER, TASK_HEADER } from './protocol.js';

const PROXY_HINTS = new Map([
  [429, 'Repeat the command later.'],
  [500, 'The request may have taken effect. Check that before you repeat it.'],
]);

/** A server that is silent for this long has lost the request. */
const SILENCE_MS = 300_000;

export interface AdminClientOptions {
  /** The console's URL, such as https://nas.example.com:9001. */
  readonly endpoint: string;
  readonly token: string;
  /** The pool's name, which the server verifies. In a cluster it chooses the partition. */
  readonly pool?: string | undefined;
}

export interface CallOptions {
  /** Asks for the answer of long work step by step. The later steps must have the same value. */
  readonly task?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

export class AdminClient {
  readonly #base: URL;
  readonly #http: HttpClient;
  readonly #headers: Readonly<Record<string, string>>;

  /** @throws OperatingError EINVAL */
  constructor({ endpoint, token, pool }: AdminClientOptions) {
    const url = URL.canParse(endpoint) ? new URL(endpoint) : undefined;
    // The messages repeat neither value, because either may hold a secret.
    if (
      url === undefined ||
      !/^https?:$/.test(url.protocol) ||
      url.username + url.password + url.search + url.hash !== ''
    ) {
      throw new OperatingError('EINVAL', 'the endpoint is not valid', {
        hint: "Give the console's URL, such as https://nas.example.com:9001.",
      });
    }

    if (!/^[!-~]+$/.test(token.trim())) {
      throw new OperatingError('EINVAL', 'the token is empty, or has characters that no token has');
    }
    if (pool !== undefined && !/^[!-~]+$/.test(pool)) {
      throw new OperatingError('EINVAL', `"${pool}" is not the name of a pool`);
    }
    this.#base = new URL(url.href.replace(/(\/api\/v1)?(?<!\/)\/*$/, API_PATH));
    this.#http = new HttpClient(url);

    const headers: Record<string, string> = {
      authorization: `Bearer ${token.trim()}`,
      'content-type': 'application/json',
    };
    if (pool !== undefined) headers[POOL_HEADER] = pool;
    this.#headers = headers;
  }

  /**
   * Runs an operation. It resolves with null if the operation has closed the server before it could answer.
   * @throws OperatingError the server's error, or ENOTCONN if the server cannot be reached
   */
  async call<V extends Verb>(verb: V, fields: InputOf<V>, { task, signal }: CallOptions = {}): Promise<AnswerOf<V>> {
    const headers = { ...this.#headers };
    if (task !== undefined) headers[TASK_HEADER] = task;
    let status: number;
    let body: string;
    try {
      const { pathname: path } = new URL(verb, this.#base);
      const response = await this.#http.send({
        method: 'POST',
        path,
        headers,
        body: JSON.stringify(fields),
        signal,
        silenceMs: SILENCE_MS,
      });
      status = response.statusCode ?? 0;
      const bytes = await readBody(response);
      body = bytes.toString();
    } catch (thrown) {
      signal?.throwIfAborted();
      throw new OperatingError(
        'ENOTCONN',
        `${this.#base.origin} has not answered: ${asOperatingError(thrown).message}`,
        {
          hint: 'Check that the console is enabled there. NODE_EXTRA_CA_CERTS names a certificate authority of your own.',
        },
      );
    }

    const answer = v.safeParse(v.pipe(v.string(), v.parseJson()), status === 202 ? 'null' : body);
    if (status < 300 && answer.success) return answer.output as AnswerOf<V>;
    const failure = v.safeParse(v.object({ error: serialisedErrorSchema }), answer.output);
    if (failure.success) throw reviveError(failure.output.error);

    // A cluster's node that finds no leader answers with an S3 error, and a proxy with a page of its own.
    const reason = /<Message>([^<]*)/.exec(body)?.[1] ?? `it answered with the status ${status}`;
    if (status >= 502) throw new OperatingError('ENOTCONN', `${this.#base.origin} is unavailable: ${reason}`);
    const hint = PROXY_HINTS.get(status) ?? "Give the console's address, and not that of the S3 server.";
    throw new OperatingError(
      'EPROTO',
      `${this.#base.origin} answered with the status ${status}, and not as the admin API does`,
      { hint, subcode: SUBCODES.foreignAnswer },
    );
  }
}

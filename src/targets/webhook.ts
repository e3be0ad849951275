/**
 * Posts events to a webhook. A redirection is not followed, because it would lead to a host that the operator did not name. A request costs
 * a third as much with undici as with Node's client, and the daemon makes one for each write.
 */
import { Buffer } from 'node:buffer';
import { Pool } from 'undici';
import { type Clock, limitWait } from '../base/async/clock.js';
import { OperatingError } from '../base/errors.js';
import { messageOf } from '../frontend/s3/events/message.js';
import type { EventRow } from '../namespace/api/outbox.js';
import type { Access } from './access.js';
import { PARALLEL, SILENCE_MS } from './limits.js';
import { type Sender, silence } from './sender.js';

/** A server may close an idle connection just as it is used again. */
const CLOSED: ReadonlySet<string> = new Set(['UND_ERR_SOCKET', 'ECONNRESET', 'EPIPE']);

/** As in MinIO, a token of two words names its scheme itself. */
function authorizationOf({ username, password }: URL, token: string | undefined): string[] {
  if (token !== undefined) return ['Authorization', token.includes(' ') ? token : `Bearer ${token}`];
  const pair = Buffer.from([username, password].map(decodeURIComponent).join(':'));
  return username + password === '' ? [] : ['Authorization', `Basic ${pair.toString('base64')}`];
}

/** The message leaves out the library's own, which may repeat the URL. */
function failureOf(error: NodeJS.ErrnoException): OperatingError {
  if (error instanceof OperatingError) return error;
  const code = error.code ?? error.name;
  if (CLOSED.has(code)) return new OperatingError('ECONNRESET', 'the webhook closed the connection without an answer');
  return new OperatingError('EIO', `the request failed with ${code}`);
}

export class WebhookSender implements Sender {
  readonly batch: number;
  readonly #pool: Pool;
  readonly #path: string;
  readonly #headers: string[];

  constructor(
    { url, token, batch = 1 }: Access,
    ca: string | undefined,
    private readonly clock: Clock,
    private readonly region: () => string,
  ) {
    const parsed = new URL(url);
    this.batch = batch;
    this.#pool = new Pool(parsed.origin, { connections: PARALLEL.webhook, connect: { ca }, autoSelectFamily: true });
    this.#path = parsed.pathname + parsed.search;
    this.#headers = ['Content-Type', 'application/json', 'User-Agent', 'Ostraka', ...authorizationOf(parsed, token)];
  }

  send(events: readonly EventRow[]): Promise<void> {
    return this.#post(messageOf(events, this.region()), true);
  }

  async test(message: string | undefined): Promise<string[]> {
    if (message !== undefined) await this.#post(message, true);
    return [];
  }

  close(): void {
    this.#pool.destroy(new OperatingError('ECANCELED', 'the delivery has stopped'), () => undefined);
  }

  #post(body: string, mayRepeat: boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      let cancel = (): void => undefined;
      let status = 0;
      // Waiting for the end of the answer keeps the number of connections bounded.
      const end = (error?: Error): void => {
        cancel();
        const failure = status < 200 && error ? failureOf(error) : undefined;
        if (status >= 200 && status <= 299) resolve();
        else if (failure?.code === 'ECONNRESET' && mayRepeat) resolve(this.#post(body, false));
        else reject(failure ?? new OperatingError('EIO', `the webhook answered with HTTP status ${status}`));
      };
      this.#pool.dispatch(
        { method: 'POST', path: this.#path, headers: this.#headers, body },
        {
          onConnect: (abort) => {
            cancel();
            cancel = limitWait(this.clock, SILENCE_MS, () => abort(silence(SILENCE_MS)));
          },
          onHeaders: (given) => (status = given) > 0,
          onData: () => true,
          onComplete: () => end(),
          onError: end,
        },
      );
    });
  }
}

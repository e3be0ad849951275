/** Posts events to a webhook. */
import type { Clock } from '../../base/async/clock.js';
import { isErrno, refuse } from '../../base/errors.js';
import { HttpClient } from '../../base/net/http.js';
import { buildEventMessage } from '../../frontend/s3/events/message.js';
import type { EventRow } from '../../engine/namespace/api/outbox.js';
import type { TargetAccess } from './access.js';
import { SILENCE_MS } from './limits.js';
import type { EventSender } from './sender.js';

export class WebhookSender implements EventSender {
  readonly batch: number;
  readonly #http: HttpClient;
  readonly #headers: Record<string, string> = { 'Content-Type': 'application/json', 'User-Agent': 'Ostraka' };
  #isClosed = false;

  constructor(
    { url, token, batch = 1 }: TargetAccess,
    ca: string | undefined,
    clock: Clock,
    private readonly region: () => string,
  ) {
    this.batch = batch;
    this.#http = new HttpClient(new URL(url), { ca }, clock);
    // As in MinIO, a token of two words names its scheme itself.
    if (token !== undefined) this.#headers.Authorization = token.includes(' ') ? token : `Bearer ${token}`;
  }

  send(events: readonly EventRow[]): Promise<void> {
    return this.#post(buildEventMessage(events, this.region()));
  }

  async test(message: string | undefined): Promise<string[]> {
    if (message !== undefined) await this.#post(message);
    return [];
  }

  close(): void {
    this.#isClosed = true;
    this.#http.close();
  }

  async #post(body: string): Promise<void> {
    const request = { method: 'POST', headers: this.#headers, body, limitMs: SILENCE_MS };
    const attempt = () => (this.#isClosed ? refuse('ECANCELED', 'the delivery has stopped') : this.#http.send(request));
    // A server may close an idle connection just as it is used again.
    const response = await attempt().catch((thrown: unknown) =>
      isErrno(thrown, 'ECONNRESET') ? attempt() : Promise.reject(thrown),
    );
    // Waiting for the end of the answer keeps the number of connections bounded.
    if (!response.closed) await new Promise((resolve) => response.resume().on('close', resolve));
    const { statusCode: status = 0 } = response;
    if (status < 200 || status > 299) refuse('EIO', `the webhook answered with HTTP status ${status}`);
  }
}

/** The body of a large PUT. It reports its progress, and can wait for "100 Continue", which the SDK does not do with our own agents. */
import { ClientRequest } from 'node:http';
import { Readable } from 'node:stream';
import type { Clock } from '../../base/async/clock.js';
import { unacknowledgedBytes } from '../../base/async/send-queues.js';
import { CONTINUE_WAIT_MS, SEND_PIECE_BYTES } from './limits.js';
import type { Attempt } from './requests.js';

export class UploadBody extends Readable {
  /** Whether the store has answered "100 Continue". */
  wasInvited = false;
  readonly #pieces: Uint8Array[] = [];
  readonly #attempt: Attempt;
  readonly #clock: Clock;

  constructor(content: readonly Uint8Array[], attempt: Attempt, clock: Clock) {
    super({ highWaterMark: 1 });
    for (const buffer of content)
      for (let at = 0; at < buffer.length; at += SEND_PIECE_BYTES) this.#pieces.push(buffer.subarray(at, at + SEND_PIECE_BYTES));
    this.#attempt = attempt;
    this.#clock = clock;
  }

  override _read(): void {
    this.#attempt.sent();
    this.push(this.#attempt.signal.aborted ? null : (this.#pieces.shift() ?? null));
  }

  /** The SDK calls this with its request, which it exposes in no other way. */
  override pipe<T extends NodeJS.WritableStream>(request: T, options?: { end?: boolean | undefined }): T {
    if (!(request instanceof ClientRequest)) return super.pipe(request, options);
    this.#attempt.watchQueue(async () => (request.socket === null ? undefined : unacknowledgedBytes(request.socket, this.#clock)));
    if (!request.hasHeader('expect')) return super.pipe(request, options);
    let isDecided = false;
    const decide = (sends: boolean): void => {
      cancel();
      if (!isDecided && sends && !request.destroyed) super.pipe(request, options);
      isDecided = true;
    };
    const cancel = this.#clock.after(CONTINUE_WAIT_MS, () => decide(true));
    request.once('response', ({ statusCode = 0 }) => decide(statusCode < 300));
    request.once('close', () => decide(false));
    request.once('continue', () => {
      this.wasInvited = true;
      this.#attempt.received();
      decide(true);
    });
    return request;
  }
}

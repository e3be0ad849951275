/**
 * The body of a large PUT. It reports its progress, and can wait for "100 Continue", which the SDK does not do with our
 * own agents.
 */
import { ClientRequest } from 'node:http';
import { Readable } from 'node:stream';
import type { Clock } from '../../../base/async/clock.js';
import { unacknowledgedBytes } from '../../../base/async/send-queues.js';
import { ignoreFailure } from '../../../base/errors.js';
import { CONTINUE_WAIT_MS, PACED_PIECE_BYTES, SEND_PIECE_BYTES } from './limits.js';
import type { Attempt } from './requests.js';
import type { WriteOptions } from './versioned-client.js';

export class UploadBody extends Readable {
  /** Whether the store has answered "100 Continue". */
  wasInvited = false;
  readonly #pieces: Uint8Array[] = [];
  readonly #attempt: Attempt;
  readonly #clock: Clock;
  readonly #pace: WriteOptions['pace'];

  constructor(content: readonly Uint8Array[], attempt: Attempt, clock: Clock, pace?: WriteOptions['pace']) {
    super({ highWaterMark: 1 });
    const pieceBytes = pace === undefined ? SEND_PIECE_BYTES : PACED_PIECE_BYTES;
    for (const buffer of content) {
      for (let at = 0; at < buffer.length; at += pieceBytes) this.#pieces.push(buffer.subarray(at, at + pieceBytes));
    }
    this.#pace = pace;
    this.#attempt = attempt;
    this.#clock = clock;
  }

  override _read(): void {
    this.#attempt.sent();
    const piece = this.#attempt.signal.aborted ? undefined : this.#pieces.shift();
    if (piece === undefined || this.#pace === undefined) {
      this.push(piece ?? null);
      return;
    }
    this.#pace(piece.length)
      .catch(ignoreFailure)
      .then(() => this.push(this.#attempt.signal.aborted ? null : piece), ignoreFailure);
  }

  /** The SDK calls this with its request, which it exposes in no other way. */
  override pipe<T extends NodeJS.WritableStream>(request: T, options?: { end?: boolean | undefined }): T {
    if (!(request instanceof ClientRequest)) return super.pipe(request, options);
    this.#attempt.watchQueue(async () =>
      request.socket === null ? undefined : unacknowledgedBytes(request.socket, this.#clock),
    );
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

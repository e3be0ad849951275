/** Sends the body of a request to a store. It reports its progress, and can wait for "100 Continue". */
import type { ClientRequest } from 'node:http';
import type { Clock } from '../../../base/async/clock.js';
import { unacknowledgedBytes } from '../../../base/async/send-queues.js';
import { totalLength } from '../../../base/data/bytes.js';
import { KiB } from '../../../base/limits.js';
import type { Attempt } from './requests.js';
import type { WriteOptions } from './versioned-client.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** A body is sent in pieces of this size, each of which counts as progress. */
const SEND_PIECE_BYTES = 512 * KiB;
/**
 * The size of the pieces in which a body is sent under a bandwidth limit, so that the pauses stay far below the
 * time-out.
 */
const PACED_PIECE_BYTES = 64 * KiB;
/** The body is sent anyway after this time, because some proxies ignore the expectation. */
const CONTINUE_WAIT_MS = 1000;

/** Resolves with whether the body of a request that expects "100 Continue" should be sent. */
export function awaitContinue(request: ClientRequest, clock: Clock, invited: () => void): Promise<boolean> {
  return new Promise((resolve) => {
    const cancel = clock.after(CONTINUE_WAIT_MS, () => resolve(true));
    const decide = (sends: boolean): void => {
      cancel();
      resolve(sends);
    };
    request.once('response', ({ statusCode = 0 }) => decide(statusCode < 300));
    request.once('close', () => decide(false));
    request.once('continue', () => {
      invited();
      decide(true);
    });
  });
}

export class UploadBody {
  /** Whether the store has answered "100 Continue". */
  wasInvited = false;
  readonly bytes: number;

  constructor(
    private readonly content: readonly Uint8Array[],
    private readonly clock: Clock,
    private readonly pace?: WriteOptions['pace'],
  ) {
    this.bytes = totalLength(content);
  }

  /** Writes the body to the request. It never rejects, because the request reports every failure. */
  async send(request: ClientRequest, attempt: Attempt): Promise<void> {
    const { content, clock, pace } = this;
    attempt.watchQueue(async () =>
      request.socket?.remoteAddress ? unacknowledgedBytes(request.socket, clock) : undefined,
    );
    const invited = (): void => {
      this.wasInvited = true;
      attempt.received();
    };
    if (request.hasHeader('expect') && !(await awaitContinue(request, clock, invited))) return;

    const pieceBytes = pace === undefined ? SEND_PIECE_BYTES : PACED_PIECE_BYTES;
    let leftBytes = this.bytes;
    if (leftBytes === 0) request.end();
    for (const buffer of content) {
      for (let at = 0; at < buffer.length; at += pieceBytes) {
        const piece = buffer.subarray(at, at + pieceBytes);
        if (pace !== undefined) await pace(piece.length).catch(ignoreReportedElsewhere);
        if (request.destroyed) return;
        leftBytes -= piece.length;
        await new Promise<unknown>((resolve) => {
          if (leftBytes > 0) request.write(piece, resolve);
          else request.end(piece, () => resolve(undefined));
        });
        attempt.sent();
      }
    }
  }
}

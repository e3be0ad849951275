/** Sends the content of a version while it is being read. */
import type { ClientRequest } from 'node:http';
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError, type OperatingError } from '../../base/errors.js';
import type { RequestBody } from '../../data/disk/s3/bucket-http.js';
import type { Attempt } from '../../data/disk/s3/requests.js';
import { awaitContinue } from '../../data/disk/s3/upload-body.js';

export class StreamedBody implements RequestBody {
  /** Why the content could not be read. The request then fails too. */
  readFailure: OperatingError | undefined;

  constructor(
    private readonly pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    readonly bytes: number,
    private readonly clock: Clock,
  ) {}

  async send(request: ClientRequest, attempt: Attempt): Promise<void> {
    if (request.hasHeader('expect') && !(await awaitContinue(request, this.clock, attempt.received))) return;
    let leftBytes = this.bytes;
    try {
      for await (const piece of this.pieces) {
        if (request.destroyed) return;
        const written = new Promise((resolve) => request.write(piece, resolve));
        leftBytes -= piece.length;
        // An answer that arrives before the end of the request would cost the connection.
        if (leftBytes <= 0) break;
        await written;
        attempt.sent();
      }
      request.end();
    } catch (thrown) {
      this.readFailure = asOperatingError(thrown);
      request.destroy(this.readFailure);
    }
  }
}

/** Copies a range of an object from the read cache into the buffers of a worker, in order. */
import { Mutex } from '../../../base/async/mutex.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { ObjectRange } from '../../../engine/namespace/api/object-store.js';

export class ServedRange implements ObjectRange {
  readonly #reading = new Mutex();
  /** The rest of the last piece. */
  #rest: Uint8Array = new Uint8Array(0);
  #failure: OperatingError | undefined;

  constructor(private readonly pieces: AsyncGenerator<Uint8Array, void, undefined>) {}

  /** Calls may overlap. After a failure, all later ones fail too. @throws OperatingError */
  fill(target: Uint8Array): Promise<void> {
    return this.#reading.enqueue(async () => {
      if (this.#failure !== undefined) throw this.#failure;
      try {
        for (let at = 0; at < target.length;) {
          if (this.#rest.length === 0) this.#rest = await this.#next();
          const bytes = Math.min(this.#rest.length, target.length - at);
          target.set(this.#rest.subarray(0, bytes), at);
          this.#rest = this.#rest.subarray(bytes);
          at += bytes;
        }
      } catch (thrown) {
        this.#failure = asOperatingError(thrown);
        throw this.#failure;
      }
    });
  }

  close(): Promise<void> {
    return this.#reading.enqueue(async () => {
      this.#failure ??= new OperatingError('EBADF', 'the range is closed');
      await this.pieces.return();
    });
  }

  async #next(): Promise<Uint8Array> {
    const piece = await this.pieces.next();
    if (piece.done === true) throw new OperatingError('EIO', 'the content does not have the announced length');
    return piece.value;
  }
}

/**
 * What one open file has yet to report of lost writes (I8). `fsync` reports them even if another call has, because a
 * program may repeat a failed `write`, and a child that inherits the descriptor ignores the result of its `close`.
 */
import type { OperatingError } from '../../../base/errors.js';

export interface LostWrites {
  readonly error: OperatingError;
  /** The offset at which the last of them ended. Appends do not count, because they leave no gap. */
  readonly end: number;
}

export class WriteErrors {
  #forWrite: OperatingError | undefined;
  #forClose: OperatingError | undefined;
  #gap: LostWrites | undefined;

  /** @param forSync a loss that no `fsync` had reported when the file was opened */
  constructor(private forSync: OperatingError | undefined) {}

  /** True if a write must pass `refuseGap` first. */
  get mayLeaveGap(): boolean {
    return this.#gap !== undefined && this.#forWrite === undefined;
  }

  add({ error, end }: LostWrites): void {
    this.#forWrite = error;
    this.#forClose = error;
    this.forSync = error;
    this.#gap = { error, end: Math.max(end, this.#gap?.end ?? 0) };
  }

  takeForWrite(): OperatingError | undefined {
    const error = this.#forWrite;
    this.#forWrite = undefined;
    return error;
  }

  /** Each close reports a loss until a write or `fsync` has, as may one more. */
  takeForClose(): OperatingError | undefined {
    const error = this.#forClose;
    if (this.#forWrite === undefined) this.#forClose = undefined;
    return error;
  }

  takeForSync(): OperatingError | undefined {
    const error = this.forSync;
    this.#forWrite = undefined;
    this.#forClose = undefined;
    this.forSync = undefined;
    return error;
  }

  /** @throws the error of the loss if a write begins past the end of a file that is still shorter than it should be */
  refuseGap(offset: number, size: number): void {
    // A new loss may have outdated the size.
    if (this.#gap === undefined || this.#forWrite !== undefined) return;
    if (size >= this.#gap.end) {
      this.#gap = undefined;
    } else if (offset > size) {
      this.forSync = this.#gap.error;
      throw this.#gap.error;
    }
  }

  /** A program has chosen the file's size. */
  acceptGap(): void {
    this.#gap = undefined;
  }
}

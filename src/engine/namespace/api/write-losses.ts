/** Counts the losses of writes that a mount had accepted, so that a later sync or unmount reports them (I15). */
import { OperatingError } from '../../../base/errors.js';

/** Memory that outlives the daemon. */
interface LossRecord {
  hasUnreportedLoss: boolean;
}

export class WriteLosses {
  #count = 0;
  #last: OperatingError | undefined;
  #kept: LossRecord = { hasUnreportedLoss: false };
  #listener: ((error: OperatingError) => void) | undefined;
  readonly #observe = this.observer();

  record(error: OperatingError): void {
    this.#count++;
    this.#last = error;
    if (!this.#kept.hasUnreportedLoss) this.#listener?.(error);
    this.#kept.hasUnreportedLoss = true;
  }

  /** Tells a listener of the first loss so far, and of the first one after each report. */
  watch(listener: (error: OperatingError) => void): void {
    this.#listener = listener;
    if (this.#last !== undefined) listener(this.#last);
  }

  /** Takes over what an earlier daemon has not reported, and leaves the same to the next one. */
  keepIn(kept: LossRecord): void {
    if (kept.hasUnreportedLoss) this.record(new OperatingError('EIO', 'an earlier daemon could not store it'));
    kept.hasUnreportedLoss = this.#kept.hasUnreportedLoss;
    this.#kept = kept;
  }

  /** The observer of `ostraka sync` and `ostraka unmount`. */
  takeUnreported(): OperatingError | undefined {
    this.#kept.hasUnreportedLoss = false;
    return this.#observe();
  }

  /** Returns a function that gives an error if writes were lost since it was last called, or at first if any were. */
  observer(): () => OperatingError | undefined {
    let reported = 0;
    return () => {
      if (this.#last === undefined || reported === this.#count) return undefined;
      reported = this.#count;
      return new OperatingError(this.#last.code, `data written through the mount was lost: ${this.#last.message}`, {
        hint: "The daemon's log names the inodes. Write those files again.",
      });
    };
  }
}

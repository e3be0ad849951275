/** Counts the losses of writes that a mount had accepted, so that a later sync or unmount reports them (I15). */
import { OperatingError } from '../../../base/errors.js';

export class WriteLosses {
  #count = 0;
  #last: OperatingError | undefined;
  /** The observer of `ostraka sync` and `ostraka unmount`. */
  readonly takeUnreported = this.observer();

  record(error: OperatingError): void {
    this.#count++;
    this.#last = error;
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

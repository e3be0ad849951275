/**
 * Shares a pool's status among callers that must answer in time. Only one status is in progress, however long it takes.
 */
import type { Clock } from '../../../base/async/clock.js';
import type { StatusReport } from '../api/status-report.js';
import { ignoreUntilRetry } from '../../../base/expected-errors.js';

type Waiter<Status> = (status: Status | undefined) => void;

export class SharedStatus<Status = StatusReport> {
  /** The newest status that succeeded, and when it was complete. */
  last: { readonly status: Status; readonly monotonicMs: number } | undefined;
  #waiting: Set<Waiter<Status>> | undefined;

  constructor(
    private readonly read: () => Promise<Status>,
    private readonly clock: Clock,
  ) {}

  /**
   * Resolves with the status in progress or else a new one, and with undefined if that fails or takes longer than
   * `waitMs`.
   */
  next(waitMs: number): Promise<Status | undefined> {
    const starts = this.#waiting === undefined;
    this.#waiting ??= new Set();
    const waiting = this.#waiting;
    return new Promise((resolve) => {
      const cancel = this.clock.after(waitMs, () => end(undefined));
      const end: Waiter<Status> = (status) => {
        cancel();
        waiting.delete(end);
        resolve(status);
      };
      waiting.add(end);
      if (starts) void this.#refresh(waiting);
    });
  }

  async #refresh(waiting: ReadonlySet<Waiter<Status>>): Promise<void> {
    const status = await this.read().catch(ignoreUntilRetry);
    if (status !== undefined) this.last = { status, monotonicMs: this.clock.monotonicMs() };
    this.#waiting = undefined;
    for (const end of waiting) end(status);
  }
}

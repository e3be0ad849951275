/**
 * Handles the signals that stop a daemon, and defers them while the daemon cannot unmount.
 *
 *   a signal ends the process ──defer()──▶ a signal waits ──serves()──▶ a signal stops the daemon
 *
 * A process that has a mount must not exit without unmounting, or the mount would be left dead. Before that, a signal
 * ends the process at once, because recovery or the wait for a cluster can take long. A process that is handing its
 * mount over passes the request on to the next daemon.
 */
import { systemClock } from '../base/async/clock.js';
import { asOperatingError } from '../base/errors.js';
import type { Log } from '../base/log.js';
import { onStopSignal } from '../pool/process/stop-signals.js';
import type { Takeover } from '../pool/process/takeover.js';

const HAND_OVER_POLL_MS = 1000;

interface Stoppable {
  readonly handsOver?: boolean;
  stop(lazy: boolean): Promise<unknown>;
}

export class StopRequests {
  /** A stop was requested and has not begun yet. */
  waiting: boolean;
  readonly #log: Log;
  #daemon: Stoppable | undefined;
  #listens = false;

  constructor(takeover: Takeover | undefined, log: Log) {
    this.waiting = takeover?.stop === true;
    this.#log = log;
    if (takeover !== undefined) this.defer();
  }

  /** Called before the process mounts anything or opens a port. */
  defer(): void {
    if (this.#listens) return;
    this.#listens = true;
    onStopSignal((signal) => this.#stop(signal));
  }

  /** Called when the daemon has started. It carries out a deferred stop. */
  serves(daemon: Stoppable): void {
    this.#daemon = daemon;
    if (this.waiting) this.#stop('requested earlier');
  }

  #stop(why: string): void {
    const daemon = this.#daemon;
    if (daemon === undefined || daemon.handsOver === true) {
      this.waiting = true;
      // The handover may fail, in which case this daemon continues to serve.
      if (daemon !== undefined) systemClock.after(HAND_OVER_POLL_MS, () => this.#stop(why));
      return;
    }
    this.waiting = false;
    this.#log('info', `stopping: ${why}`);
    daemon.stop(true).catch((error: unknown) => {
      this.#log('error', `the stop failed: ${asOperatingError(error).message}`);
    });
  }
}

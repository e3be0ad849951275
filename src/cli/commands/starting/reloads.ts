/** Turns the SIGHUPs that `ostraka server` gets into reloads, one at a time. */
import { surviveHangups } from '../../../pool/process/stop-signals.js';

export class Reloads {
  #reload: (() => Promise<void>) | undefined;
  #isWanted = false;
  #isRunning = false;

  constructor() {
    surviveHangups();
    process.on('SIGHUP', () => {
      this.#isWanted = true;
      void this.#run();
    });
  }

  /** The server has started. It may have read its files before a signal that came during the start. */
  begin(reload: () => Promise<void>): void {
    this.#reload = reload;
    void this.#run();
  }

  /** All signals that come during a reload lead to one more. */
  async #run(): Promise<void> {
    if (this.#reload === undefined || this.#isRunning) return;
    this.#isRunning = true;
    while (this.#isWanted) {
      this.#isWanted = false;
      await this.#reload();
    }
    this.#isRunning = false;
  }
}

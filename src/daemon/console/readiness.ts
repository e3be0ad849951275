/** Answers /healthz from the pool's status. Anyone can ask, so the requests share one status, which is at most a second old. */
import type { Clock } from '../../base/async/clock.js';
import { orElse } from '../../base/errors.js';
import type { StatusReport } from '../control/status-report.js';

const FRESH_MS = 1000;
/** A load balancer usually waits five seconds. */
const WAIT_MS = 4000;

export class Readiness {
  #answer: Promise<boolean> | undefined;
  /** Infinity while a status is in progress. */
  #expiresMs = 0;

  constructor(
    private readonly status: () => Promise<StatusReport>,
    private readonly clock: Clock,
  ) {}

  isServing(): Promise<boolean> {
    if (this.#answer === undefined || this.clock.monotonicMs() >= this.#expiresMs) this.#answer = this.#ask();
    return this.#answer;
  }

  #ask(): Promise<boolean> {
    this.#expiresMs = Infinity;
    return new Promise((resolve) => {
      const cancel = this.clock.after(WAIT_MS, () => resolve(false));
      void this.status()
        .then(({ health }) => health !== 'failing')
        .catch(orElse(false))
        .then((serving) => {
          cancel();
          resolve(serving);
          [this.#answer, this.#expiresMs] = [Promise.resolve(serving), this.clock.monotonicMs() + FRESH_MS];
        });
    });
  }
}

/**
 * Answers /healthz from the pool's status. Anyone can ask, so the requests share one status, which is at most a second
 * old.
 */
import type { Clock } from '../base/async/clock.js';
import type { StatusReport } from '../admin/monitoring/api/status-report.js';
import { SharedStatus } from '../admin/monitoring/health/shared-status.js';

const FRESH_MS = 1000;
/** A load balancer usually waits five seconds. */
const WAIT_MS = 4000;

export class Readiness {
  readonly #shared: SharedStatus;
  #serving = false;
  #expiresMs = 0;

  constructor(
    status: () => Promise<StatusReport>,
    private readonly clock: Clock,
  ) {
    this.#shared = new SharedStatus(status, clock);
  }

  async isServing(): Promise<boolean> {
    if (this.clock.monotonicMs() < this.#expiresMs) return this.#serving;
    const status = await this.#shared.next(WAIT_MS);
    this.#serving = status !== undefined && status.health !== 'failing';
    this.#expiresMs = this.clock.monotonicMs() + FRESH_MS;
    return this.#serving;
  }
}

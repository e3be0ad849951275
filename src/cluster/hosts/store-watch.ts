/** Follows the status of a host's store. A healthy one is asked for that only after a change, because it is costly. */
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import type { DaemonClient } from '../../admin/operations.js';
import { systemClock } from '../../base/async/clock.js';
import { within } from '../../base/async/waiting.js';
import { storePool } from '../../pool/config/partition-name.js';
import type { Host } from './machine/host.js';
import { USAGE_REPORT_MS } from './machine/limits.js';
import { askPool } from './machine/pools.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** A host learns within this time that its store is no longer healthy. */
const HEALTHY_STORE_MS = 4000;
/** How long a host waits for its store's answer, so that a hung store does not hide the host. */
const STORE_ANSWER_MS = 5000;

interface Answer {
  readonly status: StatusReport;
  readonly stamp: string | null;
  readonly atMs: number;
}

export class HostStoreWatch {
  /** The last answer, if the store was healthy. */
  #good: Answer | undefined;
  #askedMs = -Infinity;

  constructor(private readonly host: Host) {}

  /** Resolves with undefined if the store does not answer. */
  async status(): Promise<StatusReport | undefined> {
    const { host } = this;
    const nowMs = systemClock.monotonicMs();
    if (this.#good !== undefined && nowMs - this.#askedMs < HEALTHY_STORE_MS) return this.#good.status;

    this.#askedMs = nowMs;
    const asking = askPool(host, storePool(host.cluster), (client) => this.#ask(client)).catch(ignoreAsUnknown);
    const answer = await within(systemClock, STORE_ANSWER_MS, asking);
    this.#good = answer?.status.health === 'good' ? answer : undefined;
    return answer?.status;
  }

  async #ask(client: DaemonClient): Promise<Answer> {
    const atMs = systemClock.monotonicMs();
    const last = this.#good;
    const { stamp } = await client.request({ verb: 'status-stamp' });
    if (stamp !== null && stamp === last?.stamp && atMs - last.atMs < USAGE_REPORT_MS) return last;
    return { status: await client.request({ verb: 'status' }), stamp, atMs };
  }
}

/** Alerts the cluster's receivers while no partition has a leader, which would send all other alerts. */
import type { AlertReceiver } from '../../admin/monitoring/alerts/receivers.js';
import type { EventReport } from '../../admin/monitoring/api/event-report.js';
import type { Clock } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import { OUTAGE_ALERT_MS } from '../limits.js';
import { listPartitions } from '../registry/registry.js';
import type { WatchedCluster } from '../registry/watch-cluster.js';

export interface OutageAlertOptions {
  readonly node: string;
  readonly view: Pick<WatchedCluster, 'failure' | 'partitions' | 'leaderOf' | 'whyLeaderless'>;
  readonly clock: Pick<Clock, 'now' | 'monotonicMs'>;
  readonly receivers: () => readonly AlertReceiver[];
  /** Resolves with the reason for a failure, or with null. */
  readonly send: (receiver: AlertReceiver, event: EventReport) => Promise<string | null>;
}

export class OutageAlert {
  #sinceMs: number | undefined;
  /** The ids of the receivers that know of an outage, and not of its end. */
  readonly #told = new Set<number>();

  constructor(private readonly options: OutageAlertOptions) {}

  /** @throws OperatingError if a delivery fails. The next call repeats it. */
  async check(): Promise<void> {
    const { clock, receivers, send } = this.options;
    const cause = this.#cause();
    const isDown = cause !== undefined;
    const nowMs = clock.monotonicMs();
    this.#sinceMs = isDown ? (this.#sinceMs ?? nowMs) : undefined;
    const isDue = this.#sinceMs === undefined ? this.#told.size > 0 : nowMs - this.#sinceMs >= OUTAGE_ALERT_MS;
    if (!isDue) return;

    const tell = async (receiver: AlertReceiver): Promise<string[]> => {
      const failure = await send(receiver, this.#event(cause));
      if (failure !== null) return [`receiver ${receiver.id}: ${failure}`];
      if (isDown) this.#told.add(receiver.id);
      else this.#told.delete(receiver.id);
      return [];
    };
    const unaware = receivers().filter(({ id }) => this.#told.has(id) !== isDown);
    const outcomes = await Promise.all(unaware.map(tell));
    const failures = outcomes.flat();
    if (failures.length > 0) refuse('EIO', failures.join('; '));
  }

  #cause(): string | undefined {
    const { view } = this.options;
    if (view.failure !== undefined) return view.failure.message;
    if (listPartitions(view).some((each) => view.leaderOf(each) !== undefined)) return undefined;
    return view.whyLeaderless(0)?.message ?? 'no partition has a leader';
  }

  /** The id is 0, because the event is in no partition's history. */
  #event(cause: string | undefined): EventReport {
    const { node, clock } = this.options;
    const common = { id: 0, time: clock.now().seconds, disk: null };
    if (cause === undefined) {
      const message = `Node "${node}" finds the cluster running again.`;
      const resolves = { id: 0, severity: 'critical' } as const;
      return { ...common, kind: 'resolved', severity: 'info', health: 'unknown', message, resolves };
    }
    const message = `Node "${node}" finds the cluster down: ${cause}.`;
    return { ...common, kind: 'cluster-down', severity: 'critical', health: 'failing', message, resolves: null };
  }
}

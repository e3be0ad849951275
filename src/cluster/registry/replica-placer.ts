/**
 * Keeps the placement of the replicas in etcd current. Every node notes how long the others have been away, and the
 * first one writes.
 */
import type { Clock } from '../../base/async/clock.js';
import type { KeyValueStore } from '../api/key-value.js';
import { PLACEMENT_KEY, ROLLBACK_KEY } from '../api/keys.js';
import { encodeRegistryRecord } from './records.js';
import type { ClusterRegistry } from './registry.js';
import { planReplicas, runningNodes } from './replica-plan.js';

/** The replicas of a node move to others once it has been away for this long. Even a large server reboots in less. */
export const NODE_GONE_MS = 15 * 60_000;
/**
 * A node whose disk was full gets no replica for this long, because the room may come only from the replicas that it
 * has given up.
 */
export const FULL_NODE_REST_MS = 60 * 60_000;

export class ReplicaPlacer {
  #awaySinceMs = new Map<string, number>();
  readonly #lastFullMs = new Map<string, number>();
  #last: ClusterRegistry | undefined;

  constructor(
    private readonly kv: Pick<KeyValueStore, 'transact'>,
    private readonly clock: Pick<Clock, 'monotonicMs'>,
    private readonly self: string,
  ) {}

  /** @param registry undefined while etcd cannot be read @throws OperatingError as `KeyValueStore` */
  async update(registry: ClusterRegistry | undefined): Promise<void> {
    if (registry === this.#last) return;
    this.#last = registry;
    // An outage that keeps this node from registering keeps the others from it too.
    if (registry?.alive.has(this.self) !== true) return this.#awaySinceMs.clear();
    const { nodes, alive, placement } = registry;
    const nowMs = this.clock.monotonicMs();
    const away = [...nodes.keys()].filter((name) => !alive.has(name));
    this.#awaySinceMs = new Map(away.map((name) => [name, this.#awaySinceMs.get(name) ?? nowMs]));
    for (const [name, { full }] of alive) {
      if (full === true) this.#lastFullMs.set(name, nowMs);
    }
    for (const [name, lastMs] of this.#lastFullMs) {
      if (nowMs - lastMs >= FULL_NODE_REST_MS) this.#lastFullMs.delete(name);
    }
    if (runningNodes(registry)[0] !== this.self) return;
    const gone = [...this.#awaySinceMs].flatMap(([name, sinceMs]) => (nowMs - sinceMs >= NODE_GONE_MS ? [name] : []));
    const holders = planReplicas(registry, new Set([...gone, ...this.#lastFullMs.keys()]));
    if (JSON.stringify(holders) === JSON.stringify(placement.holders)) return;
    const conditions = [
      { key: PLACEMENT_KEY, modRevision: placement.revision },
      { key: ROLLBACK_KEY, createRevision: 0 },
    ];
    await this.kv.transact(conditions, [{ put: PLACEMENT_KEY, value: encodeRegistryRecord({ holders }) }]);
  }
}

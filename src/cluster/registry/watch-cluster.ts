/** Keeps a copy of the registry current. */
import { Buffer } from 'node:buffer';
import type { Cancel, Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { asOperatingError, type OperatingError } from '../../base/errors.js';
import type { ClusterView, NodeAddress } from '../api/cluster-view.js';
import { textPrefixEnd, type KeyValueStore } from '../api/key-value.js';
import { REGISTRY_PREFIX } from '../api/keys.js';
import { RegularRead, watchKeys } from '../api/regular-read.js';
import { readRegistry, type ClusterRegistry } from './registry.js';
import { rollbackError } from './rollback.js';

/** Unless the connection is steady, the registry is also read this often. */
const READ_INTERVAL_MS = 2000;

export class WatchedCluster implements ClusterView {
  /** The node sets this. It returns why the node itself cannot lead a partition. */
  ownObstacle: (partition: number) => OperatingError | undefined = () => undefined;
  readonly #kv: KeyValueStore;
  readonly #closed = new AbortController();
  readonly #waiting = new Set<() => void>();
  readonly #stopReading: Cancel;
  #registry: ClusterRegistry;
  /** A node that was removed keeps its address here while it hands its partitions over. */
  #addresses: ClusterRegistry['nodes'];
  #failure: OperatingError | undefined;
  #reading: Promise<void> | undefined;
  #outdated = false;

  constructor(kv: KeyValueStore, clock: Clock, registry: ClusterRegistry) {
    this.#kv = kv;
    this.#registry = registry;
    this.#addresses = registry.nodes;
    const regular = new RegularRead(kv, clock);
    this.#stopReading = repeatEvery(clock, READ_INTERVAL_MS, () => {
      if (this.#failure !== undefined) regular.expire();
      return regular.ifDue(() => this.refresh());
    });
    const keys = { start: REGISTRY_PREFIX, end: textPrefixEnd(REGISTRY_PREFIX) };
    void watchKeys({ kv, clock, ...keys, signal: this.#closed.signal }, () => void this.refresh());
  }

  get registry(): ClusterRegistry {
    return this.#registry;
  }

  get partitions(): number {
    return this.#registry.config.partitions;
  }

  get failure(): OperatingError | undefined {
    return this.#failure;
  }

  get halted(): boolean {
    return this.#registry.rollback !== undefined;
  }

  whyLeaderless(partition: number): OperatingError | undefined {
    const { rollback } = this.#registry;
    return rollback === undefined ? this.ownObstacle(partition) : rollbackError(rollback);
  }

  /**
   * The key with which nodes authenticate each other. It changes when a node is removed, so it must be read for each
   * connection.
   */
  get secret(): Uint8Array {
    return Buffer.from(this.#registry.config.secret, 'hex');
  }

  leaderOf(partition: number): NodeAddress | undefined {
    const leader = this.#registry.leaders.get(partition);
    const node = leader === undefined || leader.pid === null ? undefined : this.#addresses.get(leader.node);
    return leader && node && { name: leader.node, host: node.host, port: node.port };
  }

  isTaken(partition: number): boolean {
    return this.#registry.leaders.has(partition);
  }

  /** Calls `listener` whenever `changed` would resolve. */
  onChange(listener: () => void): Cancel {
    this.#waiting.add(listener);
    return () => this.#waiting.delete(listener);
  }

  changed(signal: AbortSignal): Promise<void> {
    if (signal.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const done = (): void => {
        this.#waiting.delete(done);
        signal.removeEventListener('abort', done);
        resolve();
      };
      this.#waiting.add(done);
      signal.addEventListener('abort', done);
    });
  }

  /** Reads the registry again. It never rejects: a failure shows in `failure`. */
  refresh(): Promise<void> {
    this.#outdated = true;
    this.#reading ??= this.#read().finally(() => (this.#reading = undefined));
    return this.#reading;
  }

  close(): void {
    this.#closed.abort();
    this.#stopReading();
  }

  async #read(): Promise<void> {
    while (this.#outdated && !this.#closed.signal.aborted) {
      this.#outdated = false;
      const before = this.#summary();
      try {
        this.#registry = await readRegistry(this.#kv);
        const { alive, nodes } = this.#registry;
        this.#addresses = new Map([...[...this.#addresses].filter(([name]) => alive.has(name)), ...nodes]);
        this.#failure = undefined;
      } catch (thrown) {
        this.#failure = asOperatingError(thrown);
      }
      if (this.#summary() !== before) {
        for (const done of [...this.#waiting]) done();
      }
    }
  }

  /** The revision cannot serve for comparisons, because every entry of a log increases it. */
  #summary(): string {
    const { nodes, alive, leaders, preferred, settings } = this.#registry;
    const revisions = [...settings.values()].map(({ modRevision }) => modRevision);
    return JSON.stringify([
      this.#failure?.message,
      this.halted,
      [...nodes],
      [...alive],
      [...leaders],
      [...preferred],
      revisions,
    ]);
  }
}

/** Reads the registry, and returns a copy that follows its changes. @throws OperatingError as `readRegistry` */
export async function watchCluster(kv: KeyValueStore, clock: Clock): Promise<WatchedCluster> {
  return new WatchedCluster(kv, clock, await readRegistry(kv));
}

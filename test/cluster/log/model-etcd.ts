/**
 * A model of etcd in virtual time. A user of `KeyValueStore` must survive its faults: a request or its answer is lost,
 * a request takes effect long after it has failed, a client is cut off or hangs, and a watch finds its history
 * compacted.
 */
import { OperatingError } from '../../../src/base/errors.js';
import type { Clock, Random } from '../../../src/base/async/clock.js';
import type {
  RevisionCondition,
  WatchedChange,
  KeyValueStore,
  KeyValueOperation,
  KeyValueOutcome,
  StoredValue,
} from '../../../src/cluster/api/key-value.js';

const REQUEST_BYTES_MAX = 1.5 * 1024 * 1024;
const OPERATIONS_MAX = 128;
const CALL_MS = 7000;

export class ModelEtcd {
  readonly values = new Map<string, StoredValue>();
  revision = 1;
  compacted = 0;
  history: WatchedChange[] = [];
  /** Called for each change. */
  changed: (change: WatchedChange) => void = () => undefined;
  /** A mutation makes the model skip some conditions. */
  ignores: (condition: RevisionCondition) => boolean = () => false;

  transact(conditions: readonly RevisionCondition[], operations: readonly KeyValueOperation[]): KeyValueOutcome {
    const bytes = operations.reduce((sum, operation) => sum + ('put' in operation ? operation.value.length : 0), 0);
    if (bytes > REQUEST_BYTES_MAX || operations.length > OPERATIONS_MAX) {
      throw new Error('the request exceeds the limits of etcd');
    }
    if (!conditions.every((condition) => this.ignores(condition) || this.#holds(condition))) {
      return { succeeded: false, revision: this.revision, values: operations.map(() => []) };
    }
    const modRevision = this.revision + 1;
    const change = (next: WatchedChange): void => {
      this.revision = modRevision;
      if (next.deleted) this.values.delete(next.key);
      else this.values.set(next.key, next);
      this.history.push(next);
      this.changed(next);
    };
    const values = operations.map((operation) => {
      if ('get' in operation) return this.range(operation.get, operation.end).slice(0, operation.limit);
      if ('delete' in operation) {
        for (const { key } of this.range(operation.delete, operation.end)) {
          change({ key, value: Buffer.alloc(0), createRevision: 0, modRevision, deleted: true });
        }
      } else {
        const createRevision = this.values.get(operation.put)?.createRevision ?? modRevision;
        change({
          key: operation.put,
          value: Buffer.from(operation.value),
          createRevision,
          modRevision,
          deleted: false,
        });
      }
      return [];
    });
    return { succeeded: true, revision: this.revision, values };
  }

  range(start: string, end?: string): StoredValue[] {
    const found = [...this.values.values()].filter(({ key }) =>
      end === undefined ? key === start : key >= start && key < end,
    );
    return found.sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  /** Takes a snapshot, and returns the function that restores it. The revisions after it are then used again. */
  snapshot(): () => void {
    const values = [...this.values];
    const { revision } = this;
    return () => {
      this.values.clear();
      for (const [key, value] of values) this.values.set(key, value);
      this.revision = revision;
      this.compacted = revision;
      this.history = [];
    };
  }

  compact(revision: number): void {
    this.compacted = Math.max(this.compacted, revision);
    this.history = this.history.filter(({ modRevision }) => modRevision >= this.compacted);
  }

  #holds(condition: RevisionCondition): boolean {
    const { createRevision = 0, modRevision = 0 } = this.values.get(condition.key) ?? {};
    return 'createRevision' in condition
      ? condition.createRevision === createRevision
      : condition.modRevision === modRevision;
  }
}

/** What the network does to the requests of one node. */
export interface Link {
  /** Of a thousand requests, so many meet a fault. */
  faultsPerThousand: number;
  /** Requests and answers wait until this time. */
  stalledUntilMs: number;
}

export class ModelClient implements KeyValueStore {
  /** @param network a clock that outlives the client's process */
  constructor(
    private readonly etcd: ModelEtcd,
    private readonly link: Link,
    private readonly clock: Clock,
    private readonly network: Clock,
    private readonly random: Random,
  ) {}

  transact(
    conditions: readonly RevisionCondition[],
    operations: readonly KeyValueOperation[],
  ): Promise<KeyValueOutcome> {
    return this.#call(() => this.etcd.transact(conditions, operations));
  }

  compact(revision: number): Promise<void> {
    return this.#call(() => this.etcd.compact(revision));
  }

  isCompacted(revision: number): Promise<boolean> {
    return this.#call(() => revision < this.etcd.compacted);
  }

  async *watch(
    start: string,
    end: string,
    fromRevision: number,
    signal: AbortSignal,
  ): AsyncGenerator<readonly WatchedChange[]> {
    for (let next = fromRevision; !signal.aborted; await this.clock.sleep(20 + this.random.below(200))) {
      if (this.link.stalledUntilMs > this.clock.monotonicMs()) continue;
      if (next <= this.etcd.compacted) throw new OperatingError('ESTALE', 'the history was compacted');
      const changes = this.etcd.history.filter(
        ({ key, modRevision }) => modRevision >= next && key >= start && key < end,
      );
      next = this.etcd.revision + 1;
      if (changes.length > 0) yield changes;
    }
  }

  grantLease(): never {
    throw new Error('the simulation decides itself when a leadership ends');
  }

  async endpoints(): Promise<never[]> {
    return [];
  }

  close(): void {
    // The model holds nothing for a client.
  }

  #call<T>(effect: () => T): Promise<T> {
    const { clock, network, random, link } = this;
    const fault =
      random.below(1000) < link.faultsPerThousand
        ? (['lost', 'unanswered', 'late'] as const)[random.below(3)]
        : undefined;
    const travelMs = (): number => Math.max(0, link.stalledUntilMs - clock.monotonicMs()) + 1 + random.below(10);
    return new Promise((resolve, reject) => {
      const limitMs = fault === undefined || random.below(4) === 0 ? CALL_MS : random.below(300);
      const cancel = clock.after(limitMs, () => reject(new OperatingError('ENOTCONN', 'etcd does not answer')));
      if (fault === 'lost') return;
      network.after(travelMs() + (fault === 'late' ? random.below(20_000) : 0), () => {
        const answer = effect();
        if (fault !== undefined) return;
        clock.after(travelMs(), () => {
          cancel();
          resolve(answer);
        });
      });
    });
  }
}

/**
 * Keeps the targets and the ends of their queues in memory. The rows of a queue have consecutive numbers, and leave it
 * in order.
 */
import { must } from '../../../base/assert.js';
import { CHANGE_STEP_ROWS, CHANGE_STEP_BYTES, LOG_ENTRY_BYTES_MAX } from '../../../base/limits.js';
import {
  encodeEvent,
  encodeReplication,
  encodeTarget,
  type EventRow,
  parseQueuedKey,
  queuedKey,
  queuedRange,
  type ReplicationRow,
  targetKey,
  type TargetRow,
} from '../../../metadata/index/schema/outbox-rows.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';

/** A target with the ends of its queue. */
export interface Queue {
  readonly target: TargetRow;
  /** The number of the oldest row, and that of the next one. They are equal if the queue is empty. */
  readonly first: number;
  readonly next: number;
}

export class Queues {
  readonly committed = new Map<string, Queue>();
  /** Called at each commit that changes a queue or its target. */
  onChange: (name: string) => void = () => undefined;

  constructor(private readonly metadataStore: MetadataStore) {}

  async load(): Promise<void> {
    const { index } = this.metadataStore;
    await this.metadataStore.eachRow('target', 'a target', undefined, async (target) => {
      this.committed.set(target.name, { target, ...(await endsOf(index, target.name)) });
    });
  }
}

async function endsOf(index: Pick<MetadataTransaction, 'scan'>, name: string): Promise<Pick<Queue, 'first' | 'next'>> {
  const [oldest] = await index.scan(queuedRange(name, 1));
  const [newest] = await index.scan(queuedRange(name, 1, true));
  return oldest && newest
    ? { first: parseQueuedKey(oldest.key).number, next: parseQueuedKey(newest.key).number + 1 }
    : { first: 0, next: 0 };
}

/** The changes of one transaction to the queues. A transaction has at most one that is not finished. */
export class QueueChange {
  readonly #changed = new Map<string, Queue | undefined>();

  constructor(
    private readonly queues: Queues,
    readonly change: MetadataTransaction,
  ) {}

  get(name: string): Queue | undefined {
    return this.#changed.has(name) ? this.#changed.get(name) : this.queues.committed.get(name);
  }

  /** A new target takes over the rows that a damaged one of its name has left. */
  async define(target: TargetRow): Promise<void> {
    this.#changed.set(target.name, { ...(this.get(target.name) ?? (await endsOf(this.change, target.name))), target });
  }

  update(name: string, fields: Partial<TargetRow>): void {
    const queue = this.#existing(name);
    this.#changed.set(name, { ...queue, target: { ...queue.target, ...fields } });
  }

  remove(name: string): void {
    this.#changed.set(name, undefined);
  }

  append(name: string, event: EventRow): void {
    const { target, first, next } = this.#existing(name);
    // A step of a received stream may have more events than fit into its transaction.
    if (next - first >= target.backlogMax || this.change.entryBytes > LOG_ENTRY_BYTES_MAX - CHANGE_STEP_BYTES) {
      return this.drop(name);
    }
    this.change.put(queuedKey(name, next), encodeEvent(event));
    this.#changed.set(name, { target, first, next: next + 1 });
  }

  /** Counts a change that gets no row. A scan of the bucket finds the versions that replication has missed. */
  drop(name: string): void {
    this.update(name, { dropped: this.#existing(name).target.dropped + 1 });
    if (this.#existing(name).target.kind === 's3') this.beginScan(name);
  }

  /** Writes or deletes the replication row of a version, and keeps each target's count of failed versions. */
  putReplication(key: Buffer, old: ReplicationRow, row: ReplicationRow): void {
    if (row.copies.length === 0 && !row.isReplica) this.change.delete(key);
    else this.change.put(key, encodeReplication(row));
    for (const [{ copies }, step] of [[old, -1] as const, [row, 1] as const]) {
      for (const { target: name, state, generation } of copies) {
        const target = state === 'failed' ? this.get(name)?.target : undefined;
        if (target?.generation === generation) this.update(name, { failed: Math.max(0, target.failed + step) });
      }
    }
  }

  beginScan(name: string): void {
    this.update(name, { scan: { serial: this.change.newIno(), after: '' } });
  }

  /** Deletes some of the rows whose numbers are below `end`. Returns true if none of them is left. */
  trim(name: string, end: number): boolean {
    const { target, first, next } = this.#existing(name);
    const reached = Math.max(first, Math.min(end, next, first + 4 * CHANGE_STEP_ROWS));
    for (let number = first; number < reached; number++) this.change.delete(queuedKey(name, number));
    this.#changed.set(name, { target, first: reached, next });
    return reached >= Math.min(end, next);
  }

  finish(): void {
    const { change, queues } = this;
    for (const [name, queue] of this.#changed) {
      if (queue === undefined) {
        change.delete(targetKey(name));
      } else if (queue.target !== queues.committed.get(name)?.target) {
        change.put(targetKey(name), encodeTarget(queue.target));
      }
      change.onCommit(() => {
        if (queue === undefined) queues.committed.delete(name);
        else queues.committed.set(name, queue);
        queues.onChange(name);
      });
    }
  }

  #existing(name: string): Queue {
    return must(this.get(name), 'the caller has found the target');
  }
}

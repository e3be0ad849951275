/**
 * In-memory replicas for simulation and tests. They follow the same contract as the SQLite replicas, and one
 * conformance suite runs on both. The store keeps each durable replica under its disk's id, so the state after the last
 * `apply` survives a simulated crash or power cut. Callers must survive one fault: after `damage`, a replica opens
 * without a point.
 */
import { Buffer } from 'node:buffer';
import { assert, must } from '../../../src/base/assert.js';
import { OperatingError } from '../../../src/base/errors.js';
import type { Disk } from '../../../src/data/disk/device/disk.js';
import { readLogSequence } from '../../../src/metadata/quorum/files/log-sequence.js';
import type {
  DurableReplica,
  LogEntry,
  LogPoint,
  LogSequence,
  PreparedCopy,
  ReplicaSource,
  ReplicaStore,
  WorkingCopy,
} from '../../../src/metadata/quorum/api/state-machine.js';
import { visitWrites } from '../../../src/metadata/index/kv/entry.js';
import type { IndexRange, Row } from '../../../src/metadata/index/api/index-store.js';
import { emptyLogPoint, follows } from '../../../src/metadata/index/kv/log-point.js';
import type { ReadableReplica, ReplicaView } from '../../../src/metadata/index/kv/readable-replica.js';
import { checkRange } from '../../../src/metadata/index/kv/readable-replica.js';
import { SortedRows } from '../../../src/metadata/index/kv/sorted-rows.js';

/** Rows and the point at which they stand. */
class MemoryRows {
  point: LogPoint | undefined = emptyLogPoint;
  readonly rows = new SortedRows<Buffer>();

  apply(entry: LogEntry): void {
    const { point } = entry;
    follows(this.point, point);
    if (entry.kind === 'data') {
      visitWrites(entry.payload, (key, value) => {
        // The payload's memory is the log's: copy.
        if (value === undefined) this.rows.delete(key);
        else this.rows.set(Buffer.from(key), Buffer.from(value));
      });
    }
    this.point = point;
  }

  become(source: MemoryRows | undefined): void {
    this.rows.clear();
    for (const [key, value] of source?.rows.entries() ?? []) this.rows.set(key, value);
    this.point = source === undefined ? emptyLogPoint : source.point;
  }
}

function scanRows({ rows }: MemoryRows, range: IndexRange): Row[] {
  checkRange(range);
  const { start, end, limit, reverse } = range;
  const found: Row[] = [];
  for (const [key, value] of reverse === true ? rows.entriesReverse(start, end) : rows.entries(start, end)) {
    if (found.length === limit) break;
    found.push({ key, value });
  }
  return found;
}

/** A working replica in memory. Unless `empty` is set, it starts unusable, as after a boot. */
export class MemoryWorkingReplica implements ReadableReplica {
  readonly #state = new MemoryRows();

  constructor(empty = false) {
    if (!empty) this.#state.point = undefined;
  }

  get point(): LogPoint | undefined {
    return this.#state.point;
  }

  readonly trouble = undefined;

  /** The number of rows. */
  get size(): number {
    return this.#state.rows.size;
  }

  apply(entry: LogEntry): void {
    this.#state.apply(entry);
  }

  async resumeAt(point: LogPoint): Promise<void> {
    this.#state.point = point;
  }

  clone(): MemoryWorkingReplica {
    const copy = new MemoryWorkingReplica();
    copy.#state.become(this.#state);
    return copy;
  }

  room(): undefined {
    return undefined;
  }

  async rebuildFrom(source: DurableReplica | undefined): Promise<void> {
    this.#state.become(source === undefined ? undefined : memoryRows(source));
  }

  /** Rows in memory do not rot. */
  async verify(): Promise<undefined> {
    return undefined;
  }

  discard(): void {
    this.#state.point = undefined;
  }

  lendCopy(use: (copy: WorkingCopy) => Promise<void>): Promise<void> {
    return use(copyOf(this.#state));
  }

  get(key: Uint8Array): Buffer | undefined {
    return this.#state.rows.get(key);
  }

  scan(range: IndexRange): Row[] {
    return scanRows(this.#state, range);
  }

  view(): ReplicaView {
    const held = new MemoryRows();
    held.become(this.#state);
    return {
      point: must(held.point, 'a replica that is read has a point'),
      get: (key) => held.rows.get(key),
      scan: (range) => scanRows(held, range),
      close: () => {
        held.rows.clear();
      },
    };
  }

  async close(): Promise<void> {
    // Nothing outlives this object, nothing is held.
  }
}

function copyOf(source: MemoryRows): MemoryRows & WorkingCopy {
  const copy = new MemoryRows();
  copy.become(source);
  return Object.assign(copy, { point: must(copy.point, 'a replica that is copied has a point') });
}

function memoryRows(source: ReplicaSource): MemoryRows {
  if (source instanceof MemoryRows) return source;
  assert(source instanceof MemoryDurableReplica, 'a replica in memory can only copy one of its kind');
  if (source.point === undefined) throw new OperatingError('EIO', 'the replica to copy is damaged');
  return source.state;
}

class MemoryDurableReplica implements DurableReplica {
  #closed = false;

  constructor(readonly state: MemoryRows) {}

  get point(): LogPoint | undefined {
    return this.state.point;
  }

  get damage(): string | undefined {
    return this.point === undefined ? 'the replica is damaged' : undefined;
  }

  async verify(): Promise<string | undefined> {
    return this.damage;
  }

  async shrink(): Promise<boolean> {
    return false;
  }

  async prepareCopy(source: ReplicaSource): Promise<PreparedCopy> {
    const copy = copyOf(memoryRows(source));
    return { point: copy.point, install: () => this.rebuildFrom(copy) };
  }

  async apply(run: LogSequence): Promise<void> {
    assert(!this.#closed, 'replica is closed');
    const entries = await readLogSequence(run);
    for (const entry of entries) this.state.apply(entry);
  }

  async rebuildFrom(source: ReplicaSource): Promise<void> {
    assert(!this.#closed, 'replica is closed');
    this.state.become(memoryRows(source));
  }

  async reset(): Promise<void> {
    assert(!this.#closed, 'replica is closed');
    this.state.become(undefined);
  }

  async close(): Promise<void> {
    this.#closed = true;
  }
}

/** Holds the durable replicas of all simulated disks. */
export class MemoryReplicaStore implements ReplicaStore {
  readonly #replicas = new Map<string, MemoryRows>();

  async open(voter: Disk, directory: string): Promise<DurableReplica> {
    const name = `${voter.id}/${directory}`;
    if (!this.#replicas.has(name)) this.#replicas.set(name, new MemoryRows());
    return new MemoryDurableReplica(must(this.#replicas.get(name), 'just set'));
  }

  /** Marks the replica on this disk as damaged. */
  damage(voter: Disk, directory: string): void {
    const rows = this.#replicas.get(`${voter.id}/${directory}`);
    if (rows !== undefined) rows.point = undefined;
  }

  /** Discards the replica, as when the disk is replaced by an empty one. */
  forget(voter: Disk, directory: string): void {
    this.#replicas.delete(`${voter.id}/${directory}`);
  }
}

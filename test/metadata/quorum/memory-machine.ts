/**
 * Provides an in-memory state machine that keeps its entries, so that tests of the quorum log can compare histories.
 * Durable replicas are stored by disk id, and keep the state of their last `apply` across any crash.
 */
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
  WorkingReplica,
} from '../../../src/metadata/quorum/api/state-machine.js';
import { originLogPoint } from '../../../src/metadata/quorum/api/log-point.js';

/** What a replica holds: the payloads of all data entries so far, as text, and where it stands. */
export interface MemoryState {
  point: LogPoint | undefined;
  data: readonly string[];
}

export const emptyState = (): MemoryState => ({ point: originLogPoint, data: [] });

export function applyEntry(state: MemoryState, entry: LogEntry): void {
  const before = must(state.point, 'a replica without a point takes no entries');
  assert(entry.point.position === before.position + 1, `entry ${entry.point.position} after ${before.position}`);
  assert(entry.point.epoch >= before.epoch, 'epochs grow');
  assert(entry.kind === 'data' || entry.payload.length === 0, 'only data has a payload');
  if (entry.kind === 'data') state.data = [...state.data, Buffer.from(entry.payload).toString('utf8')];
  state.point = { ...entry.point, chain: Buffer.from(entry.point.chain) };
}

class MemoryCopy implements WorkingCopy {
  readonly point: LogPoint;
  readonly state: MemoryState;

  constructor(state: MemoryState) {
    this.point = must(state.point, 'what is copied has a point');
    this.state = { ...state };
  }
}

export class MemoryWorking implements WorkingReplica {
  state: MemoryState = { point: undefined, data: [] };
  rebuilds = 0;

  get point(): LogPoint | undefined {
    return this.state.point;
  }

  apply(entry: LogEntry): void {
    applyEntry(this.state, entry);
  }

  room(): undefined {
    return undefined;
  }

  verify(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  lendCopy(use: (copy: WorkingCopy) => Promise<void>): Promise<void> {
    return use(new MemoryCopy(this.state));
  }

  rebuildFrom(source: DurableReplica | undefined): Promise<void> {
    assert(source === undefined || (source instanceof MemoryDurable && !source.closed), 'one of our own, and open');
    if (source !== undefined && source.store.unreadable === source.state) {
      return Promise.reject(new OperatingError('EIO', 'injected: the replica turns out damaged'));
    }
    this.rebuilds++;
    this.state = source === undefined ? emptyState() : { ...source.state };
    return Promise.resolve();
  }
}

export class MemoryDurable implements DurableReplica {
  closed = false;
  readonly damage = undefined;

  constructor(
    readonly state: MemoryState,
    readonly store: MemoryReplicas,
  ) {}

  get point(): LogPoint | undefined {
    return this.state.point;
  }

  async apply(run: LogSequence): Promise<void> {
    assert(!this.closed, 'closed');
    const entries = await readLogSequence(run);
    await this.store.held;
    if (entries.length > this.store.batchEntriesMax) {
      throw new OperatingError('ENOSPC', 'injected: no room for the journal');
    }
    const failsOnce = this.state.point !== undefined && this.store.failing.has(this.state);
    if (failsOnce) this.store.failing.delete(this.state);
    if (this.state.point === undefined || failsOnce) {
      throw new OperatingError('EIO', 'injected: the replica cannot be written');
    }
    for (const entry of entries) applyEntry(this.state, entry);
  }

  verify(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  shrink(): Promise<boolean> {
    return Promise.resolve(false);
  }

  prepareCopy(source: ReplicaSource): Promise<PreparedCopy> {
    assert(source instanceof MemoryCopy || source instanceof MemoryDurable, 'one of our own');
    const copy = new MemoryCopy(source.state);
    return Promise.resolve({ point: copy.point, install: () => this.rebuildFrom(copy) });
  }

  async rebuildFrom(source: ReplicaSource): Promise<void> {
    assert(
      !this.closed && (source instanceof MemoryCopy || (source instanceof MemoryDurable && !source.closed)),
      'both open',
    );
    await this.store.copying;
    if (source.state.point === undefined) throw new OperatingError('EIO', 'the replica to copy is damaged');
    this.state.point = source.state.point;
    this.state.data = source.state.data;
  }

  async reset(): Promise<void> {
    assert(!this.closed, 'closed');
    await Promise.resolve();
    this.state.point = originLogPoint;
    this.state.data = [];
  }

  close(): Promise<void> {
    this.closed = true;
    return Promise.resolve();
  }
}

export class MemoryReplicas implements ReplicaStore {
  readonly states = new Map<string, MemoryState>();
  /** The next `apply` of these fails. */
  readonly failing = new Set<MemoryState>();
  /** Nothing can be made from this one, which is not seen before. */
  unreadable: MemoryState | undefined;
  /** A larger batch finds no room. */
  batchEntriesMax = Infinity;
  /** No `apply` ends before this. */
  held: Promise<void> | undefined;
  /** No copy ends before this. */
  copying: Promise<void> | undefined;

  open(voter: Disk, directory: string): Promise<DurableReplica> {
    assert(directory === 'quorum/replica', 'where replicas are');
    return Promise.resolve(new MemoryDurable(this.of(voter.id), this));
  }

  of(id: string): MemoryState {
    const state = this.states.get(id) ?? emptyState();
    this.states.set(id, state);
    return state;
  }

  damage(id: string): void {
    this.of(id).point = undefined;
  }

  forget(id: string): void {
    this.states.delete(id);
  }

  copy(): MemoryReplicas {
    const copy = new MemoryReplicas();
    for (const [id, state] of this.states) copy.states.set(id, { ...state });
    return copy;
  }
}

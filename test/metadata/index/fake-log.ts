/**
 * Provides an in-process quorum log that applies entries to the working replica and keeps them in an array. It can
 * simulate a lost quorum (`writable`), a full journal (`room`), and durability that is delayed until `flush`.
 */
import { assert, must } from '../../../src/base/assert.js';
import { OperatingError } from '../../../src/base/errors.js';
import type { IndexStore } from '../../../src/metadata/index/api/index-store.js';
import { createIndexStore } from '../../../src/metadata/index/log-index.js';
import { MemoryWorkingReplica } from '../../support/simulated/memory-replica.js';
import { emptyLogPoint } from '../../../src/metadata/index/kv/log-point.js';
import type { QuorumLog, VoterStatus } from '../../../src/metadata/quorum/api/quorum-log.js';
import { encodeLogRecord } from '../../../src/metadata/quorum/format/record.js';
import type { EntryKind, LogEntry, LogPoint, WorkingReplica } from '../../../src/metadata/quorum/api/state-machine.js';

/** The entry that follows `before`. Copies the payload. */
export function nextEntry(
  before: LogPoint,
  payload: Uint8Array,
  epoch = Math.max(1, before.epoch),
  kind: EntryKind = 'data',
): LogEntry {
  return encodeLogRecord(before, epoch, kind, kind === 'data' ? 0 : before.position, payload);
}

export class FakeLog implements QuorumLog {
  writable = true;
  readOnlyReason: string | undefined;
  readonly refusalCode = 'EROFS';
  readonly epoch = 1;
  head: LogPoint;
  durablePosition = 0;
  /** All data entries since the log was made. */
  readonly entries: LogEntry[] = [];
  /** False: `durable` waits for `flush`. */
  flushAtOnce = true;
  #full: { promise: Promise<void>; open: () => void } | undefined;
  #flushWaiters: { position: number; done: () => void }[] = [];

  constructor(readonly working: WorkingReplica) {
    this.head = must(working.point, 'the working replica has no point');
  }

  /** false: the journal is full from now on; true: there is room again. */
  set room(there: boolean) {
    if (there) {
      this.#full?.open();
      this.#full = undefined;
    } else if (this.#full === undefined) {
      let open = (): void => undefined;
      const promise = new Promise<void>((resolve) => (open = resolve));
      this.#full = { promise, open };
    }
  }

  reserve(): Promise<void> | undefined {
    return this.#full?.promise;
  }

  append(payload: Uint8Array): number {
    if (!this.writable) throw new OperatingError('EROFS', 'no majority');
    assert(this.#full === undefined, 'appended without room');
    const entry = nextEntry(this.head, payload);
    this.entries.push(entry);
    this.head = entry.point;
    this.working.apply(entry);
    return entry.point.position;
  }

  async durable(position: number): Promise<void> {
    if (this.flushAtOnce) this.flush();
    if (this.durablePosition < position) await new Promise<void>((done) => this.#flushWaiters.push({ position, done }));
  }

  flush(): void {
    this.durablePosition = this.head.position;
    const waiters = this.#flushWaiters;
    this.#flushWaiters = [];
    for (const { done } of waiters) done();
  }

  setVoterDisk(): void {
    // It has no voters.
  }

  async audit(): Promise<never[]> {
    return [];
  }

  voters(): VoterStatus[] {
    return [];
  }

  async addLearner(): Promise<void> {
    // It has no voters.
  }

  async dropLearner(): Promise<void> {
    // It has no voters.
  }

  async changeVoters(): Promise<void> {
    // It has no voters.
  }

  async close(): Promise<void> {
    this.flush();
  }
}

/** A whole index in memory, empty. */
export function createFakeIndex(): { store: IndexStore; log: FakeLog; working: MemoryWorkingReplica } {
  const working = new MemoryWorkingReplica(true);
  assert(working.point === emptyLogPoint, 'a new replica is empty');
  const log = new FakeLog(working);
  return { store: createIndexStore(log, working), log, working };
}

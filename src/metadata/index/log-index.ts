/**
 * The index store: transactions that read the working replica and commit through the quorum log. The daemon creates one
 * over an open log.
 *
 * A transaction takes the lock and runs its body, whose reads see the working replica and its own writes. It then waits
 * for room in the journal if necessary, and is encoded and appended. The log applies the entry to the working replica
 * in the same call. So a commit is one log entry (I3), and a transaction reads only committed rows and its own writes.
 *
 * The lock is released while waiting for room, because the flush that makes room may itself have to commit moved
 * shards.
 *
 *   waiting ──lock──▶ running ──body ends──▶ committing ──append──▶ done
 *                        ▲                        │ no room in the journal
 *                        └─── room, lock again ───┘ (the body runs again if another transaction has committed)
 */
import { assert } from '../../base/assert.js';
import { reportedBug } from '../../base/bugs.js';
import type { Awaitable } from '../../base/async/awaitable.js';
import { OperatingError } from '../../base/errors.js';
import type { QuorumLog } from '../quorum/api/quorum-log.js';
import { Backlog } from './backlog.js';
import { WRITES_BYTES_MAX } from './kv/entry.js';
import type { Committed, IndexStore, IndexView, IndexRange, Row, Transaction } from './api/index-store.js';
import type { ReadableReplica } from './kv/readable-replica.js';
import { Mutex } from '../../base/async/mutex.js';
import { INDEX_WAITERS_MAX } from '../../base/limits.js';
import { WriteSet } from './kv/write-set.js';

type Body<T> = (tx: Transaction) => Awaitable<T>;

/** One run of a body. Ends with it: a body that lets its transaction escape fails an assertion. */
class LogTransaction implements Transaction {
  readonly writes = new WriteSet();
  readonly #working: ReadableReplica;
  ended = false;

  constructor(working: ReadableReplica) {
    this.#working = working;
  }

  get entryBytes(): number {
    return this.writes.payloadBytes;
  }

  get(key: Uint8Array): Buffer | undefined {
    assert(!this.ended, 'transaction used after its end');
    const own = this.writes.get(key);
    return own === undefined ? this.#working.get(key) : (own ?? undefined);
  }

  scan(range: IndexRange): Row[] {
    assert(!this.ended, 'transaction used after its end');
    return this.writes.scan(range, (below) => this.#working.scan(below));
  }

  put(key: Uint8Array, value: Uint8Array): void {
    assert(!this.ended, 'transaction used after its end');
    this.writes.set(key, value);
  }

  delete(key: Uint8Array): void {
    assert(!this.ended, 'transaction used after its end');
    this.writes.set(key, null);
  }
}

class LogIndex implements IndexStore {
  readonly #log: QuorumLog;
  readonly #working: ReadableReplica;
  readonly #mutex = new Mutex(INDEX_WAITERS_MAX);
  readonly #backlog: Backlog;
  /** Commits since the start; tells whether the state changed while a transaction waited. */
  #commits = 0;

  constructor(log: QuorumLog, working: ReadableReplica) {
    this.#log = log;
    this.#backlog = new Backlog(log);
    this.#working = working;
  }

  get writable(): boolean {
    return this.#log.writable;
  }

  get refusalCode(): 'EROFS' | 'ENOSPC' {
    return this.#log.refusalCode;
  }

  get durablePosition(): number {
    return this.#log.durablePosition;
  }

  get headPosition(): number {
    return this.#log.head.position;
  }

  get appendedBytes(): number {
    return this.#backlog.appendedBytes;
  }

  get appliedBytes(): number {
    return this.#backlog.appliedBytes;
  }

  hurryReplicas(): void {
    this.#log.hurryReplicas?.();
  }

  get(key: Uint8Array): Buffer | undefined {
    return this.#working.get(key);
  }

  scan(range: IndexRange): Row[] {
    return this.#working.scan(range);
  }

  view(isLong?: boolean): IndexView {
    const view = this.#working.view(isLong);
    const { position, epoch } = view.point;
    return {
      position,
      epoch,
      get: (key) => view.get(key),
      scan: (range) => view.scan(range),
      close: () => {
        view.close();
      },
    };
  }

  durable(position?: number): Promise<void> {
    return this.#log.durable(position ?? this.#log.head.position);
  }

  transact<T>(body: Body<T>, onCommit?: () => void): Awaitable<Committed<T>> {
    return this.#mutex.run(() => this.#run(body, onCommit));
  }

  /**
   * Runs the body and commits. A body that does not wait needs no closure here, because every file operation comes this
   * way.
   */
  #run<T>(body: Body<T>, onCommit: (() => void) | undefined): Awaitable<Committed<T>> {
    const tx = new LogTransaction(this.#working);
    let ran: Awaitable<T>;
    try {
      ran = body(tx);
    } catch (error) {
      tx.ended = true;
      throw error;
    }
    if (ran instanceof Promise) return this.#runLater(tx, ran, body, onCommit);
    tx.ended = true;
    return this.#commit(tx.writes, ran, body, onCommit);
  }

  async #runLater<T>(
    tx: LogTransaction,
    ran: Promise<T>,
    body: Body<T>,
    onCommit: (() => void) | undefined,
  ): Promise<Committed<T>> {
    let value: T;
    try {
      value = await ran;
    } finally {
      tx.ended = true;
    }
    return this.#commit(tx.writes, value, body, onCommit);
  }

  /** Appends the write set of one run of `body`. */
  #commit<T>(writes: WriteSet, value: T, body: Body<T>, onCommit: (() => void) | undefined): Awaitable<Committed<T>> {
    if (writes.size === 0) {
      onCommit?.();
      return { value, position: 0 };
    }
    this.#checkWritable();
    if (writes.payloadBytes > WRITES_BYTES_MAX) {
      throw new OperatingError(
        'EFBIG',
        `a transaction of ${writes.payloadBytes} bytes exceeds the limit of ${WRITES_BYTES_MAX} bytes`,
      );
    }
    const room = this.#room(writes.payloadBytes);
    if (room === undefined) return { value, position: this.#append(writes, onCommit) };
    return this.#commitLater(writes, value, body, onCommit, room);
  }

  /** Waits for room without the lock, and runs the body again if another transaction has committed meanwhile. */
  async #commitLater<T>(
    writes: WriteSet,
    value: T,
    body: Body<T>,
    onCommit: (() => void) | undefined,
    firstRoom: Promise<void>,
  ): Promise<Committed<T>> {
    const commits = this.#commits;
    for (let room: Promise<void> | undefined = firstRoom; room !== undefined; room = this.#room(writes.payloadBytes)) {
      this.#mutex.unlock();
      try {
        await room;
      } finally {
        const locked = this.#mutex.lock(true);
        if (locked !== undefined) await locked;
      }
      if (this.#commits !== commits) return this.#run(body, onCommit);
      this.#checkWritable();
    }
    return { value, position: this.#append(writes, onCommit) };
  }

  #append(writes: WriteSet, onCommit: (() => void) | undefined): number {
    // A handler may have caught a programmer error. Nothing is committed between that and the end of the process.
    assert(reportedBug() === undefined, 'no commit follows a programmer error');
    this.#commits++;
    const position = this.#log.append(writes.encode());
    this.#backlog.add(position, writes.payloadBytes);
    onCommit?.();
    return position;
  }

  /** Undefined: there is room, in the working replica and in the journal. */
  #room(payloadBytes: number): Promise<void> | undefined {
    return this.#working.room() ?? this.#log.reserve(payloadBytes);
  }

  #checkWritable(): void {
    if (!this.#log.writable) {
      throw new OperatingError(this.#log.refusalCode, 'the pool is read-only', {
        hint: this.#log.readOnlyReason ?? 'Bring a majority of the voters back online.',
      });
    }
  }
}

/** Creates the index store over an open log. `working` must be the replica to which the log applies its entries. */
export function createIndexStore(log: QuorumLog, working: ReadableReplica): IndexStore {
  return new LogIndex(log, working);
}

/**
 * Takes a leader's entries, and makes them durable in etcd.
 *
 *   append ─▶ working replica (committed) ─▶ syncData ─▶ one transaction for each batch ─▶ durable
 *
 * One batch is sent at a time, unchanged, until its outcome is known. While etcd does not answer, the log refuses
 * changes, and keeps its entries. It resumes if the leadership outlasts the outage. An etcd that has used up its quota
 * is treated alike, and is asked less often.
 */
import { Buffer } from 'node:buffer';
import { within } from '../../base/async/waiting.js';
import { assert, must } from '../../base/assert.js';
import { limitWait, type Cancel } from '../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { KiB, MiB } from '../../base/limits.js';
import { ClusterError } from '../../frontend/s3/api/partition.js';
import { copyLogPoint } from '../../metadata/quorum/api/log-point.js';
import type { QuorumOptions } from '../../metadata/quorum/api/quorum-log.js';
import type { EntryKind, LogPoint } from '../../metadata/quorum/api/state-machine.js';
import { encodeLogRecord as encodeEntry, type LogRecord } from '../../metadata/quorum/format/record.js';
import { WaiterGate, Waiters } from '../../metadata/quorum/leader/waiters.js';
import { FLUSH_ROUNDS_MAX } from '../../metadata/quorum/limits.js';
import type { KeyValueOperation } from '../api/key-value.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { encodeRegistryRecord } from '../registry/records.js';
import {
  batchKey,
  endsKey,
  headKey,
  logPoint,
  replaceOnce,
  storedPoint,
  type Head,
  type PartitionLogState,
  type StoredLogPoint,
} from './layout.js';
import { BATCH_ENTRIES_MAX, BATCH_OVERHEAD_BYTES } from './limits.js';
import type { SeenLogPoint } from './rollback-check.js';

/**
 * A batch ends at this size, unless it has only one entry. The largest entry has 1 MiB, and etcd accepts 1.5 MiB by
 * default.
 */
const BATCH_BYTES_MAX = 256 * KiB;
/**
 * Commits wait while this much is not durable. A failover loses at most that, and none of it was acknowledged as
 * durable.
 */
const BACKLOG_BYTES_MAX = 4 * MiB;
/**
 * A batch is sent again after this time, because etcd drops requests when its leader changes. The time doubles with
 * each attempt.
 */
const RESEND_MS = { first: 1500, max: 6000 } as const;
/** The log refuses changes once a batch has been unanswered for this long. An election in etcd takes less. */
const OUTAGE_MS = 5000;
/** The pause after a failed request to etcd. */
const RETRY_PAUSE_MS = 200;
/** The pause while etcd has used up its quota. etcd logs every request that it refuses. */
const FULL_PAUSE_MS = 1000;
/**
 * etcd keeps the last points of this many epochs, which take 90 bytes each. A node that was away for longer is not
 * compared with them.
 */
const EPOCH_ENDS_MAX = 32;

export type AppenderOptions = Pick<
  QuorumOptions,
  'working' | 'cipher' | 'clock' | 'log' | 'syncData' | 'commitIntervalMs'
>;

/** The log in etcd, as its leader reaches it. */
export interface LedLog {
  readonly leadership: PartitionLeadership;
  readonly seen: SeenLogPoint;
  /** The factor by which the operator has stretched the time limits of etcd. */
  readonly timeoutFactor?: number | undefined;
}

export class Appender {
  readonly epoch: number;
  /** Opens when a caller that waits for room should ask again. */
  readonly room = new WaiterGate();
  readonly #options: AppenderOptions;
  readonly #led: LedLog;
  readonly #waiters = new Waiters();
  /** The entries that are not durable, in order. */
  readonly #backlog: LogRecord[] = [];
  #backlogBytes = 0;
  /** What the first batch writes besides its entries. */
  #takeover: KeyValueOperation[];
  #point: LogPoint;
  #head: Head;
  #headRevision: number;
  #flush: Promise<void> | undefined;
  #syncing = false;
  #cancelTimer: Cancel | undefined;
  #outage: OperatingError | undefined;
  #ended: OperatingError | undefined;
  #closing = false;

  /** @param state what etcd holds, and the working replica has applied */
  constructor(options: AppenderOptions, led: LedLog, state: Pick<PartitionLogState, 'head' | 'headRevision' | 'ends'>) {
    const { leadership } = led;
    const { head, ends } = state;
    this.#options = options;
    this.#led = led;
    // After a recovery the head's point does not end its epoch, whose later entries the operator has given up.
    const ended = head.point.epoch === head.epoch ? [...ends, head.point].slice(-EPOCH_ENDS_MAX) : ends;
    this.#takeover = [{ put: endsKey(leadership.partition), value: encodeRegistryRecord(ended) }];
    this.#head = state.head;
    this.#headRevision = state.headRevision;
    this.#point = logPoint(state.head.point);
    this.epoch = state.head.epoch + 1;
    // The next leader's log would not continue a file with entries that never became durable.
    options.working.holdAfter?.(this.#point);
    void leadership.lost.then((reason) => this.#end(reason));
  }

  get point(): LogPoint {
    return this.#point;
  }

  get missingStores(): Head['missingStores'] {
    return this.#head.missingStores;
  }

  get durablePoint(): StoredLogPoint {
    return this.#head.point;
  }

  get durablePosition(): number {
    return this.#head.point.position;
  }

  /** The size of the log since its beginning, including the entries that are not durable. */
  get logBytes(): number {
    return this.#head.logBytes + this.#backlogBytes;
  }

  /** Why no entry can be made durable now. */
  get failure(): OperatingError | undefined {
    return this.#ended ?? this.#outage;
  }

  /** etcd refuses the entries because it has used up its quota. */
  get etcdFull(): boolean {
    return this.#ended === undefined && this.#outage?.code === 'ENOSPC';
  }

  /** `syncData` may have to append, and must not wait for a limit that only its own flush can lift. */
  get syncing(): boolean {
    return this.#syncing;
  }

  get backlogFull(): boolean {
    return this.#backlogBytes >= (this.#syncing ? 2 : 1) * BACKLOG_BYTES_MAX;
  }

  append(kind: EntryKind, payload: Uint8Array): number {
    const record = encodeEntry(
      this.#point,
      this.epoch,
      kind,
      kind === 'lead' ? this.#point.position : 0,
      payload,
      this.#options.cipher,
    );
    this.#point = copyLogPoint(record.point);
    this.#backlog.push(record);
    this.#backlogBytes += record.bytes.length;
    this.#options.working.apply({ kind, point: this.#point, payload: record.payload });
    this.#schedule();
    return record.position;
  }

  durable(position: number): Promise<void> {
    assert(position <= this.#point.position, () => `entry ${position} was not appended`);
    if (position <= this.durablePosition) return Promise.resolve();
    if (this.failure !== undefined) return Promise.reject(this.failure);
    const waiting = this.#waiters.add(position);
    this.#startFlush();
    return waiting;
  }

  /** Makes the remaining entries durable, unless etcd is unavailable. */
  async close(): Promise<void> {
    this.#closing = true;
    await this.#flush;
    if (this.failure === undefined) this.#startFlush();
    await this.#flush;
    this.#end(new OperatingError('EROFS', 'the log is closed'));
  }

  #schedule(): void {
    if (this.#flush !== undefined || this.#backlog.length === 0 || this.#closing) return;
    if (this.#waiters.size > 0 || this.#backlogBytes >= BATCH_BYTES_MAX) this.#startFlush();
    else this.#arm();
  }

  #arm(): void {
    this.#cancelTimer ??= this.#options.clock.after(this.#options.commitIntervalMs, () => this.#startFlush());
  }

  #startFlush(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    if (this.#flush !== undefined || this.#backlog.length === 0 || this.#ended !== undefined) return;
    this.#flush = this.#runFlush().then(
      () => {
        this.#flush = undefined;
        this.#schedule();
      },
      (thrown: unknown) => {
        const error = asOperatingError(thrown);
        this.#flush = undefined;
        this.#options.log('error', `a flush failed: ${error.message}`, { code: error.code });
        this.#waiters.fail(error);
        if (!this.#closing) this.#arm();
      },
    );
  }

  async #runFlush(): Promise<void> {
    // Commits of the same event-loop tick share the transaction.
    await this.#options.clock.yield();
    const covered = await this.#syncData();
    while (this.durablePosition < covered) {
      if (!(await this.#sendBatch(covered))) return;
    }
  }

  /** Returns the last position whose file data is synced (I2). */
  async #syncData(): Promise<number> {
    this.#syncing = true;
    this.room.open();
    try {
      for (let round = 0; round < FLUSH_ROUNDS_MAX; round++) {
        const covered = this.#point.position;
        if (await this.#options.syncData()) return covered;
      }
    } finally {
      this.#syncing = false;
    }
    throw new OperatingError('EIO', 'data could not be synced: the sync failed on every store that was tried');
  }

  /** Resolves with false if the log has ended or is closing, and the batch's outcome is unknown. */
  async #sendBatch(covered: number): Promise<boolean> {
    const records: LogRecord[] = [];
    let bytes = 0;
    for (const record of this.#backlog) {
      const full = records.length === BATCH_ENTRIES_MAX || (bytes > 0 && bytes + record.bytes.length > BATCH_BYTES_MAX);
      if (full || record.position > covered) break;
      records.push(record);
      bytes += record.bytes.length;
    }
    const { leadership, seen } = this.#led;
    const { partition } = leadership;
    const point = storedPoint(must(records.at(-1), 'an entry is not durable').point);
    const head: Head = {
      ...this.#head,
      point,
      epoch: this.epoch,
      logBytes: this.#head.logBytes + bytes + BATCH_OVERHEAD_BYTES,
    };
    const batch = {
      put: batchKey(partition, point.position),
      value: Buffer.concat(records.map((record) => record.bytes)),
    };
    const change = { key: headKey(partition), revision: this.#headRevision, value: encodeRegistryRecord(head) };
    const operations = [batch, ...this.#takeover];
    const revision = await this.#persist(() => replaceOnce(leadership, change, operations));
    if (revision === undefined) return false;
    this.#head = head;
    this.#headRevision = revision;
    this.#takeover = [];
    seen.raise(point);
    this.#options.working.holdAfter?.(logPoint(point));
    this.#backlog.splice(0, records.length);
    this.#backlogBytes -= bytes;
    if (this.#outage !== undefined) this.#options.log('info', 'etcd accepts changes again');
    this.#outage = undefined;
    this.#waiters.reached(point.position);
    this.room.open();
    return true;
  }

  async #persist(attempt: () => Promise<number>): Promise<number | undefined> {
    const { clock } = this.#options;
    const { timeoutFactor = 1 } = this.#led;
    const summary = 'etcd does not answer, or has no majority';
    let cause: OperatingError = new ClusterError('ENOTCONN', summary, { summary });
    const cancel = limitWait(clock, timeoutFactor * OUTAGE_MS, () => this.#suspend(cause));
    try {
      for (
        let waitMs: number = RESEND_MS.first;
        this.#ended === undefined && !(this.#closing && this.#outage !== undefined);
      ) {
        const outcome = await within(clock, timeoutFactor * waitMs, attempt().catch(asOperatingError));
        if (typeof outcome === 'number') return outcome;
        waitMs = Math.min(RESEND_MS.max, 2 * waitMs);
        if (outcome === undefined) continue;
        cause = outcome;
        if (cause.code === 'ESTALE' || cause.code === 'ECANCELED') this.#end(cause);
        else if (cause.code !== 'ENOTCONN') this.#suspend(cause);
        await clock.sleep(cause.code === 'ENOSPC' ? FULL_PAUSE_MS : RETRY_PAUSE_MS);
      }
      return undefined;
    } finally {
      cancel();
    }
  }

  #suspend(cause: OperatingError): void {
    if (this.#outage === undefined) {
      this.#options.log('error', `the log is read-only: ${cause.message}`, { code: cause.code });
    }
    this.#outage = refusal(cause);
    this.#waiters.fail(this.#outage);
    this.room.open();
  }

  #end(cause: OperatingError): void {
    this.#ended ??= refusal(cause);
    this.#cancelTimer?.();
    this.#waiters.fail(this.#ended);
    this.room.open();
  }
}

function refusal(cause: OperatingError): OperatingError {
  return new OperatingError(cause.code === 'ENOSPC' ? 'ENOSPC' : 'EROFS', cause.message, { hint: cause.hint, cause });
}

/**
 * The log's history as the leader sees it: the newest entries in memory (the window), and older ones in the voters'
 * logs. It supplies entries to voters and replicas that are behind. Recovery builds it, and `LeadingLog` then owns it.
 *
 * The window holds the entries that are not replicated yet, and those that slightly slower voters will need. It is
 * bounded because appends wait when it is full.
 *
 * The history also divides the log into batches for the durable replicas. All replicas use the same batch boundaries,
 * so the net effect of a batch is computed once for all voters.
 */
import { assert, must } from '../../../base/assert.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import { commonPosition, type EntryTable } from '../format/entry-table.js';
import { originLogPoint, copyLogPoint, isSameLogPoint } from '../api/log-point.js';
import type { LogRecord } from '../format/record.js';
import type { LogPoint } from '../api/state-machine.js';
import { BLOCK_BYTES } from '../format/voter-format.js';
import { readLogRecords } from '../files/voter-reader.js';
import { REPLICA_BATCH_BYTES } from '../limits.js';

/** The approximate memory overhead of an entry that the leader holds in memory. */
const LOG_ENTRY_MEMORY_BYTES = 600;
/**
 * Each data entry adds this much to a batch's size, for the memory that its rows take in the thread that writes them.
 */
export const REPLICA_BATCH_ENTRY_BYTES = 2_000;

/** A voter's log from which entries can be read. Its table holds only entries that agree with the history. */
export interface VoterLogSource {
  readonly disk: Disk;
  readonly table: EntryTable;
}

/** The cached result of a read of entries `from` to `last`. `full` means that the next entry did not fit. */
interface LastRead {
  readonly bytesMax: number;
  readonly from: number;
  readonly last: number;
  readonly full: boolean;
  readonly records: LogRecord[];
}

/** The number of batch boundaries that are remembered. A replica that lags further advances one log file at a time. */
const BATCHES_MAX = 64;

export class LogHistory {
  readonly #sources = new Map<number, VoterLogSource>();
  readonly #records: LogRecord[] = [];
  /** Index of the window's first record in `#records`; the front is dropped in larger steps. */
  #start = 0;
  #before: LogPoint;
  #head: LogPoint;
  #bytes = 0;
  #pushedBytes = 0;
  #lastRead: LastRead | undefined;
  /** The last position of each remembered batch, in ascending order. */
  readonly #batchEnds: number[] = [];
  /** The first remembered batch begins after this position. */
  #batchesStart: number;
  #batchBytes = 0;
  /** Called when a voter's log cannot be read. That log is then dropped as a source. */
  onFailure: (voter: number, error: OperatingError) => void = () => undefined;

  /** @param end the last entry of the history. The window starts empty after it. */
  constructor(end: LogPoint) {
    this.#before = end;
    this.#head = end;
    this.#batchesStart = end.position;
  }

  /** The last entry. */
  get head(): LogPoint {
    return this.#head;
  }

  /** The memory that the entries in the window take. */
  get windowBytes(): number {
    return this.#bytes;
  }

  /** The total size of all entries ever pushed, including evicted ones. */
  get pushedBytes(): number {
    return this.#pushedBytes;
  }

  /** Position before the window's first entry. */
  get windowBase(): number {
    return this.#before.position;
  }

  push(record: LogRecord): void {
    assert(record.position === this.#head.position + 1, 'entries follow each other');
    this.#records.push(record);
    this.#bytes += record.bytes.length + LOG_ENTRY_MEMORY_BYTES;
    this.#pushedBytes += record.bytes.length;
    this.#head = record.point;
    // A barrier is a write to the log, which ends with a whole block.
    this.#batchBytes += record.bytes.length + (record.kind === 'data' ? REPLICA_BATCH_ENTRY_BYTES : BLOCK_BYTES);
    if (this.#batchBytes < REPLICA_BATCH_BYTES) return;
    this.#batchBytes = 0;
    this.#batchEnds.push(this.#head.position);
    if (this.#batchEnds.length > BATCHES_MAX) {
      const oldestEnd = this.#batchEnds.shift();
      this.#batchesStart = must(oldestEnd, 'there are some');
    }
  }

  /**
   * The end of the batch that holds the entry after `position`. Undefined if that batch is incomplete or no longer
   * remembered.
   */
  batchEnd(position: number): number | undefined {
    return position < this.#batchesStart
      ? undefined
      : this.#batchEnds[this.#batchEnds.length - this.batchesBehind(position)];
  }

  /** The end of the last complete batch at or before `position`, or 0 if there is none. */
  lastBatchEnd(position: number): number {
    return this.#batchEnds[this.#batchEnds.length - this.batchesBehind(position) - 1] ?? 0;
  }

  /** The number of batches that end after `position`. */
  batchesBehind(position: number): number {
    const batchEnds = this.#batchEnds;
    let first = batchEnds.length;
    while (first > 0 && must(batchEnds[first - 1], 'in range') > position) first--;
    return batchEnds.length - first;
  }

  /** Drops the window's entries up to `position`. */
  evict(position: number): void {
    if (this.#lastRead !== undefined && this.#lastRead.from <= position) this.#lastRead = undefined;
    const count = Math.min(this.#records.length - this.#start, position - this.#before.position);
    if (count <= 0) return;
    const end = this.#start + count;
    while (this.#start < end) {
      this.#bytes -= must(this.#records[this.#start], 'in range').bytes.length + LOG_ENTRY_MEMORY_BYTES;
      this.#start++;
    }
    this.#before = copyLogPoint(must(this.#records[this.#start - 1], 'the last one').point);
    if (this.#start > 1024 && this.#start * 2 > this.#records.length) {
      this.#records.splice(0, this.#start);
      this.#start = 0;
    } else if (this.#start === this.#records.length) {
      this.#records.length = 0;
      this.#start = 0;
    }
  }

  setSource(voter: number, source: VoterLogSource): void {
    this.#sources.set(voter, source);
  }

  dropSource(voter: number): void {
    this.#sources.delete(voter);
  }

  /** The point at `position`, or undefined if neither the window nor a log holds it. */
  pointAt(position: number): LogPoint | undefined {
    if (position === 0) return originLogPoint;
    if (position > this.#head.position) return undefined;
    if (position === this.#before.position) return this.#before;
    if (position > this.#before.position) return this.#record(position).point;
    for (const source of this.#sources.values()) {
      const point = source.table.pointAt(position);
      if (point !== undefined) return point;
    }
    return undefined;
  }

  /** Whether the history contains `point`. It is also false if no log reaches back that far. */
  holds(point: LogPoint): boolean {
    const own = this.pointAt(point.position);
    return own !== undefined && isSameLogPoint(own, point);
  }

  /** The highest position up to which `table` agrees with the history, or undefined if they share no point. */
  commonWith(table: EntryTable): number | undefined {
    let best: number | undefined;
    const windowPart = {
      base: this.#before,
      lastPosition: this.#head.position,
      pointAt: (position: number): LogPoint | undefined => this.pointAt(position),
    };
    for (const other of [windowPart, ...[...this.#sources.values()].map((source) => source.table)]) {
      const common = commonPosition(table, other);
      if (common !== undefined && common > (best ?? -1)) best = common;
    }
    return best;
  }

  /** Whether all entries after `position` are available. */
  reaches(position: number): boolean {
    let at = Math.max(position, 0);
    while (at < this.#before.position) {
      let next = at;
      for (const { table } of this.#sources.values()) {
        if (table.has(at + 1)) next = Math.max(next, Math.min(table.lastPosition, this.#before.position));
      }
      if (next === at) return false;
      at = next;
    }
    return true;
  }

  /**
   * Reads entries starting at `from`. It stops at `to` or at about `bytesMax`, or earlier, but returns at least one.
   * @throws OperatingError EIO if no log has the first entry.
   */
  async read(from: number, to: number, bytesMax: number): Promise<LogRecord[]> {
    assert(from >= 1 && from <= to && to <= this.#head.position, () => `no entries ${from} … ${to}`);
    const there = this.readNow(from, to, bytesMax);
    if (there !== undefined) return there;
    let failure: OperatingError | undefined;
    for (const [voter, { disk, table }] of [...this.#sources]) {
      if (table.has(from)) {
        try {
          return await readLogRecords(disk, table, from, Math.min(to, this.#before.position), bytesMax);
        } catch (thrown) {
          // The entry was trimmed during the read, so this log is not damaged.
          if (!table.has(from)) continue;
          failure = asOperatingError(thrown);
          this.onFailure(voter, failure);
          if (this.#sources.get(voter)?.table === table) this.#sources.delete(voter);
        }
      }
    }
    throw new OperatingError('EIO', `no voter's log reaches back to entry ${from}`, { cause: failure });
  }

  /** Like `read`, but returns undefined unless the entries are in memory. */
  readNow(from: number, to: number, bytesMax: number): LogRecord[] | undefined {
    return from > this.#before.position ? this.#fromWindow(from, to, bytesMax) : undefined;
  }

  /** Voters that are in step get the same array, so that the records are packed only once. */
  #fromWindow(from: number, to: number, bytesMax: number): LogRecord[] {
    const cached = this.#lastRead;
    if (
      cached?.from === from &&
      cached.bytesMax === bytesMax &&
      cached.last <= to &&
      (cached.full || cached.last === to)
    ) {
      return cached.records;
    }
    const records: LogRecord[] = [];
    let bytes = 0;
    for (let position = from; position <= to; position++) {
      const record = this.#record(position);
      bytes += record.bytes.length;
      if (records.length > 0 && bytes > bytesMax) break;
      records.push(record);
    }
    this.#lastRead = { bytesMax, from, last: from + records.length - 1, full: bytes > bytesMax, records };
    return records;
  }

  #record(position: number): LogRecord {
    return must(
      this.#records[this.#start + position - this.#before.position - 1],
      () => `entry ${position} is not in the window`,
    );
  }
}

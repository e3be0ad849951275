/**
 * The collector drops the extents of deleted contents, and frees blobs that nothing refers to any more (I5).
 *
 *   content dropped ─▶ garbage row ──bounded steps──▶ last reference gone ─▶ free row ──durable, no reader──▶ space
 *   freed ─▶ row deleted
 *
 * A free row is acted on only when the transaction that wrote it is durable: rows found at log position P wait until
 * the log is durable up to P. After a crash between freeing the space and deleting the row, the space is freed again,
 * which is harmless. If a disk refuses to free the space, the row stays and is retried. The daemon starts one collector
 * for each writable pool.
 *
 * While a recovery is undecided, a blob from before it is not freed, because a newer index may still use it (I14). The
 * same holds until the other partitions of a cluster have stated what they borrow.
 */
import type { ServiceDependencies } from '../jobs/dependencies.js';
import { must } from '../../../base/assert.js';
import { asOperatingError, type OperatingError } from '../../../base/errors.js';
import { EPOCH_MAX, makeBlobId } from '../../../base/data/ids.js';
import { Mutex } from '../../../base/async/mutex.js';
import { BACKGROUND_INTERVAL_MS, CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { plural } from '../../../base/plural.js';
import { backoffMs } from '../../../base/tasks/backoff.js';
import type { Task } from '../../../base/tasks/task.js';
import { decodeLocationRow } from '../../../metadata/index/schema/blob-rows.js';
import type { IndexRange, Row } from '../../../metadata/index/api/index-store.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { keyAfter } from '../../../metadata/index/kv/keys.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { freeKey, parseFreeKey, parseGarbageKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { decodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { dropGarbage } from '../../namespace/content/content.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import { blobEpoch, decodeLocation, MISSING } from '../../../data/storage/format/location-codec.js';
import { listLocationRecords } from '../../../data/storage/format/record.js';
import type { Location } from '../../../base/data/location.js';
import { rowLocation } from '../survey/survey.js';
import { isSuperseded } from './old-copies.js';
import { undecidedEpoch } from './older-index.js';
import { unverifiedLoansEpoch } from '../../../metadata/index/schema/pool-rows.js';

/**
 * The first delay before the collector retries space that a disk refused to free. A retry costs one call for each
 * shard.
 */
const COLLECT_RETRY_MS_MIN = 1_000;
/** The delay doubles with each failure, up to this. */
const COLLECT_RETRY_MS_MAX = 300_000;
/** The most rows that wait for such a retry. One more ends the collector's round, and a later round tries again. */
const COLLECT_WAITING_MAX = 4096;
/** The free rows that the collector processes before it searches for more. With large blobs they cover several GiB. */
const COLLECT_FOUND_MAX = 1024;
/** The blobs that the collector frees concurrently. */
const COLLECT_FREES_MAX = 16;

export interface CollectorOptions extends Pick<ServiceDependencies, 'storage' | 'clock' | 'log'> {
  readonly namespace: Pick<PoolNamespace, 'metadataStore' | 'pins' | 'tasks'>;
  /** Defaults to COLLECT_WAITING_MAX. */
  readonly waitingMax?: number;
}

/** What the collector has done since it started. */
export interface CollectorStatus {
  readonly contents: number;
  readonly freedBlobs: number;
  readonly freedBytes: number;
  /** Blobs whose space could not be freed yet. */
  readonly waitingBlobs: number;
  /** Why the last round ended early, or else why space could not be freed. */
  readonly failure: OperatingError | undefined;
}

/**
 * Free rows, and the log position that must be durable before they are freed. Only the collector changes or deletes
 * them.
 */
interface Found {
  readonly rows: readonly Row[];
  readonly position: number;
}

interface Waiting {
  readonly atMs: number;
  readonly failures: number;
  readonly error: OperatingError;
}

export class Collector {
  readonly #options: CollectorOptions;
  readonly #task: Task;
  /** Allows one collection at a time. */
  readonly #collecting = new Mutex();
  readonly #frees = new Semaphore(COLLECT_FREES_MAX);
  /**
   * Rows to retry later, by key: free rows that a disk refused to free, and rows that are damaged or lead to damaged
   * rows.
   */
  readonly #waiting = new Map<string, Waiting>();
  /**
   * Rows that wait for the log to become durable. They are kept between rounds: under constant writes the head of the
   * log is never durable, so a new search would never find rows that can be freed.
   */
  #found: Found | undefined;
  /**
   * Until this time the search skips the blobs from before an undecided recovery, because very many of their rows wait.
   */
  #skipsUntilMs = -Infinity;
  #contents = 0;
  #freedBlobs = 0;
  #freedBytes = 0;

  /** The position of the log at which there was nothing to collect. */
  #emptyAt: number | undefined;

  constructor(options: CollectorOptions) {
    this.#options = options;
    const waiting = this.#waiting;
    this.#task = options.namespace.tasks.group(options).add({
      name: 'collector',
      get what() {
        return waiting.size > 0
          ? `freeing the space of ${plural(waiting.size, 'deleted blob')}`
          : 'collection of freed space';
      },
      // An undecided pool still frees what was written after the recovery.
      effect: 'writes',
      everyMs: BACKGROUND_INTERVAL_MS,
      step: () => this.#collectAfterChange(),
      undone: () => [...waiting.values()].at(-1)?.error,
    });
  }

  status(): CollectorStatus {
    return {
      contents: this.#contents,
      freedBlobs: this.#freedBlobs,
      freedBytes: this.#freedBytes,
      waitingBlobs: this.#waiting.size,
      failure: this.#task.failure,
    };
  }

  /** Starts collecting every BACKGROUND_INTERVAL_MS. */
  start(): void {
    this.#task.start();
  }

  /** Stops after the current step. */
  async stop(): Promise<void> {
    await this.#task.stop();
    await this.#collecting.idle();
  }

  /** Drops all garbage, and frees the blobs of all free rows that are durable. */
  collect(): Promise<void> {
    return this.#collecting.enqueue(() => this.#collect(false));
  }

  /**
   * Like `collect`, but first makes recent deletions durable. A write that finds no space calls it.
   * @returns whether any space was freed
   */
  async reclaim(): Promise<boolean> {
    const before = this.#freedBlobs;
    try {
      await this.#collecting.enqueue(() => this.#collect(true));
    } catch (thrown) {
      const { code, message } = asOperatingError(thrown);
      this.#options.log('warn', `could not free space for a waiting write: ${message}`, { code });
    }
    return this.#freedBlobs > before;
  }

  async #collectAfterChange(): Promise<void> {
    if (this.#options.namespace.metadataStore.index.headPosition !== this.#emptyAt) await this.collect();
  }

  /** @param urgent make the log durable instead of leaving the rows for a later round */
  async #collect(urgent: boolean): Promise<void> {
    const { index } = this.#options.namespace.metadataStore;
    const { headPosition } = index;
    this.#emptyAt = undefined;
    await this.#dropContents();
    if (urgent) this.#found = undefined;
    const undecided = Math.max(await undecidedEpoch(index), await unverifiedLoansEpoch(index));
    const skips = !urgent && undecided > 0 && this.#options.clock.monotonicMs() < this.#skipsUntilMs;
    for (
      let start = skips ? freeKey(makeBlobId(Math.min(undecided, EPOCH_MAX), 0), 0) : undefined;
      !this.#task.stopped;
    ) {
      this.#found ??= await this.#find(start, undecided);
      const { rows, position } = this.#found;
      if (index.durablePosition < position) {
        // The log is flushed within the commit interval, so the space is not delayed for longer than that.
        if (!urgent) return;
        await index.durable(position);
      }
      this.#found = undefined;
      await this.#free(rows);
      const isEmpty = start === undefined && rows.length === 0 && this.#waiting.size === 0;
      if (isEmpty) this.#emptyAt = headPosition;
      if (rows.length < COLLECT_FOUND_MAX) return;
      start = keyAfter(must(rows.at(-1), 'as many as there may be').key);
    }
  }

  /**
   * Returns free rows from `start`, and the position up to which the log must be durable before they are freed.
   * @param undecided the deleted blobs of epochs before this one stay
   */
  async #find(start: Buffer | undefined, undecided: number): Promise<Found> {
    const { metadataStore } = this.#options.namespace;
    const { index } = metadataStore;
    const table = tableRange(TABLES.free, CHANGE_STEP_ROWS);
    // Each page is read under the store's lock, so that readers already know of every change whose rows it contains.
    const locked = { scan: (range: IndexRange) => metadataStore.exclusively(() => index.scan(range)) };
    const rows: Row[] = [];
    const mayGo = ({ key }: Row): boolean => {
      const { blob, serial } = parseFreeKey(key);
      // Any index finds a shard that has left its place.
      return serial > 0 || blobEpoch(blob) >= undecided;
    };
    let seen = 0;
    for await (const some of pages(locked, start === undefined ? table : { ...table, start }, this.#options.clock)) {
      rows.push(...some.filter(mayGo));
      seen += some.length;
      if (rows.length >= COLLECT_FOUND_MAX) break;
    }
    if (seen - rows.length >= COLLECT_FOUND_MAX) {
      this.#skipsUntilMs = this.#options.clock.monotonicMs() + COLLECT_RETRY_MS_MAX;
    }
    return { rows, position: rows.length === 0 ? 0 : index.headPosition };
  }

  async #dropContents(): Promise<void> {
    const { metadataStore } = this.#options.namespace;
    let range = tableRange(TABLES.garbage, 1);
    while (!this.#task.stopped) {
      const row = (await metadataStore.index.scan(range))[0];
      if (row === undefined) return;
      // The namespace finishes an incomplete truncation itself.
      if (decodeNumber(row.value) !== 0) {
        range = { ...range, start: keyAfter(row.key) };
        continue;
      }
      if (this.#waits(row.key) || !(await this.#dropContent(row.key))) range = { ...range, start: keyAfter(row.key) };
      await this.#options.clock.yield();
    }
  }

  /**
   * Drops one batch of a content's extents. Returns false if the content is damaged, which must not block other
   * contents.
   */
  async #dropContent(key: Buffer): Promise<boolean> {
    const content = parseGarbageKey(key);
    try {
      const { value: done } = await this.#options.namespace.metadataStore.change((change) =>
        dropGarbage(change, content),
      );
      if (done) {
        this.#contents++;
        this.#waiting.delete(key.toString('hex'));
      }
      return true;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (error.code !== 'EIO' || !this.#refused(key, `the old data of inode ${content.ino}`, error)) throw error;
      return false;
    }
  }

  /** Frees the space of durable free rows that no reader has pinned, and then deletes those rows. */
  async #free(rows: readonly Row[]): Promise<void> {
    const { namespace, storage } = this.#options;
    const { metadataStore, pins } = namespace;
    const done: { readonly key: Buffer; readonly bytes: number }[] = [];
    let tooMany: OperatingError | undefined;
    const free = async ({ key, value }: Row): Promise<void> => {
      if (tooMany !== undefined) return;
      const { blob, serial } = parseFreeKey(key);
      if (pins.has(blob) || this.#waits(key)) return;
      try {
        const location = decodeLocation(decodeLocationRow(value));
        // A failed sync may have moved shards after the last reference was dropped. Follow such moves only for a
        // deleted blob (serial 0): for a place that a move vacated, the destination is in use.
        const current = serial === 0 ? storage.current(location) : location;
        // The order matters: storage forgets the moves when the last of their places is freed.
        if (current !== location) {
          for (const place of [...storage.passed(location), current]) await storage.free(place);
        }
        await storage.free(serial === 0 ? location : await this.#withoutNeeded(location));
        done.push({ key, bytes: location.bytes });
        this.#waiting.delete(key.toString('hex'));
      } catch (thrown) {
        const error = asOperatingError(thrown);
        if (!this.#refused(key, `blob ${blob}`, error)) tooMany = error;
      }
    };
    // Each free waits behind the disks' pending writes. Concurrent frees share that wait.
    await Promise.all(rows.map((row) => this.#frees.run(() => free(row))));
    for (let at = 0; at < done.length; at += CHANGE_STEP_ROWS) {
      const step = done.slice(at, at + CHANGE_STEP_ROWS);
      await metadataStore.change(async (change) => {
        for (const { key } of step) change.delete(key);
      });
      // A row that stays is freed again, which a waiting write must not take for progress.
      this.#freedBlobs += step.length;
      for (const { bytes } of step) this.#freedBytes += bytes;
    }
    if (tooMany !== undefined) throw tooMany;
  }

  /**
   * Postpones those places that a move has left and whose new copies are not sound any more (I21). Returns the rest.
   */
  async #withoutNeeded(left: Location): Promise<Location> {
    const { namespace, storage } = this.#options;
    const { index } = namespace.metadataStore;
    const location = await rowLocation(index, left.blob);
    if (location === undefined) return left;
    const shards = [...left.shards];
    for (const record of listLocationRecords(left)) {
      if (await isSuperseded({ index, storage }, location, record.shard)) continue;
      storage.postpone(record);
      shards[record.shard] = MISSING;
    }
    return { ...left, shards };
  }

  #waits(key: Buffer): boolean {
    const waiting = this.#waiting.get(key.toString('hex'));
    return waiting !== undefined && waiting.atMs > this.#options.clock.monotonicMs();
  }

  /**
   * Keeps a row for a later retry (I10). Returns false, without remembering the row, if too many are already waiting.
   */
  #refused(key: Buffer, what: string, error: OperatingError): boolean {
    const { clock, log, waitingMax = COLLECT_WAITING_MAX } = this.#options;
    const name = key.toString('hex');
    const before = this.#waiting.get(name);
    if (this.#waiting.size === 0) {
      log('warn', `could not free ${what}, will retry: ${error.message}`, { code: error.code });
    }
    if (before === undefined && this.#waiting.size >= waitingMax) return false;
    const failures = (before?.failures ?? 0) + 1;
    const pauseMs = backoffMs({ firstMs: COLLECT_RETRY_MS_MIN, maxMs: COLLECT_RETRY_MS_MAX }, failures);
    this.#waiting.set(name, { atMs: clock.monotonicMs() + pauseMs, failures, error });
    return true;
  }
}

/**
 * The working replica, which serves the index store's reads. The daemon opens it, and the quorum log applies entries to
 * it. Applied rows are first kept in memory (unwritten-rows.ts), and a thread writes their net effect in batches to an
 * SQLite file in the daemon's state directory. The file is named after the boot and is never synced. A killed daemon
 * leaves it at its last commit, and the logs and the journal supply the rest. Files of other boots are deleted. A
 * cluster's node has no durable replica, and keeps a synced file instead.
 *
 * Reads consult `active`, `writing` and the file, in this order. At most one batch is being written. When the next one
 * is full, `room` makes commits wait, or refuses them while the system disk is full.
 *
 *   unusable (point undefined) ──rebuildFrom──▶ following ──apply──▶ following
 *      ▲                                           │
 *      └────────── damage, failed write ───────────┘  (its file is removed at once, so that the next start makes a new
 *                                                     one)
 *
 *   apply ──▶ active ──enough rows, bytes, or ms───▶ writing ──thread──▶ file
 *                                                       ▲        │ no space
 *                                                       └────────┘ a second later
 */
import { rename } from 'node:fs/promises';
import { rmSync } from 'node:fs';
import { assert, must } from '../../../base/assert.js';
import { DecodeError } from '../../../base/data/bytes.js';
import type { Cancel, Clock } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { crashOnBug, OperatingError, type ErrnoName } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { Log } from '../../../base/log.js';
import { makePrivateDirectory, prepareFile } from '../../../base/owned-files.js';
import type {
  DurableReplica,
  LogEntry,
  LogPoint,
  VerificationPause,
  WorkingCopy,
} from '../../quorum/api/state-machine.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { follows } from '../kv/log-point.js';
import { checkRange, type ReadableReplica, type ReplicaView } from '../kv/readable-replica.js';
import { withReplicaCopy } from './sqlite-copy.js';
import { SqliteView } from './sqlite-view.js';
import { SqliteDurableReplica } from './sqlite-durable.js';
import { asIndexError, DamagedFileError, isDamage } from './sqlite-error.js';
import { SqliteFile } from './sqlite-file.js';
import { JobError } from './replica-thread.js';
import { ReplicaThreads, type ReplicaClient } from './replica-threads.js';
import { UnwrittenRows } from './unwritten-rows.js';
import { Verifications } from './verifications.js';
import { cloneLogPoint } from './worker-jobs.js';
import { clearPlace, makeSynced, removeWorkingFiles, syncedPath, unsyncedPath, workingFiles } from './working-files.js';
import { ignoreInCleanup, ignoreOptionalStep, ignoreUntilRetry } from '../../../base/expected-errors.js';

/** The working replica frees its unused space after this long without a write. */
const WORKING_IDLE_MS = 3000;
/**
 * The working replica writes its file after this many rows, bytes of entries or milliseconds, which bounds the replay
 * after a kill -9. If another batch of this size accumulates while the thread is still writing, commits wait.
 */
const WORKING_WRITE_ROWS = 4096;
const WORKING_WRITE_BYTES = 2 * MiB;
const WORKING_WRITE_MS = 500;
/**
 * The size of the write-ahead log at which open views are invalidated, so that the system disk does not fill. An open
 * view keeps that log from being reset.
 */
const WORKING_VIEW_WAL_BYTES_MAX = 1024 * MiB;

export interface WorkingReplicaOptions {
  /** The absolute path of this pool's state directory on the system disk. It is created if necessary. */
  readonly directory: string;
  /** Identifies this boot of the machine; see `currentBootId`. */
  readonly bootId: string;
  /**
   * Syncs every batch, so that the file survives a reboot and a power cut. It takes over an unsynced file of this boot.
   */
  readonly synced?: boolean;
  readonly clock: Clock;
  readonly log: Log;
  /** The keys of an encrypted pool. */
  readonly keys?: PoolKeys | undefined;
  /**
   * Called when the replica has become unusable, so that a new process can rebuild it. It may not return. Without this
   * callback no process would take over, so an existing file is verified when it is opened, whatever its size.
   */
  readonly onFailed?: (() => void) | undefined;
  /** Tests lower it. */
  readonly viewWalBytesMax?: number;
}

const SHRINK_PAUSE_MS = 50;

const HINT = 'Restart the daemon, which rebuilds the working replica from a voter.';

/** The errors that leave the file intact: the system disk is full or read-only, or no descriptor is free. */
const refusals: ReadonlySet<ErrnoName> = new Set(['ENOSPC', 'EROFS', 'EMFILE']);

function refused(directory: string, then: string, cause: OperatingError): OperatingError {
  if (cause.code === 'EMFILE') {
    return new OperatingError('EROFS', 'the working replica cannot be opened: too many open files', {
      hint: `Raise the limit. ${then}`,
      cause,
    });
  }
  const full = cause.code === 'ENOSPC';
  const what = full ? 'is full' : 'rejects writes';
  const hint = full
    ? `Free space there (${cause.message}).`
    : 'Check the kernel log (dmesg) and repair the file system.';
  const message = `the system disk ${what}: the working replica cannot be written there`;
  return new OperatingError(cause.code, message, { path: directory, hint: `${hint} ${then}`, cause });
}

/** Opens the working replica that an earlier process left. If that is absent or damaged, the result has no point. */
export async function openWorkingReplica(options: WorkingReplicaOptions): Promise<SqliteWorkingReplica> {
  const replica = new SqliteWorkingReplica(options);
  try {
    await replica.open();
  } catch (error) {
    await replica.close();
    throw error;
  }
  return replica;
}

export class SqliteWorkingReplica implements ReadableReplica {
  readonly #options: WorkingReplicaOptions;
  readonly #path: string;
  /** With a thread of its own: commits wait for it, and must not wait for voters' disks. */
  readonly #worker: ReplicaClient;
  /** For reading; the thread has another one. */
  #file: SqliteFile | undefined;
  /** True while the connection for reading is in a transaction. */
  #reading = false;
  #point: LogPoint | undefined;
  #active = new UnwrittenRows();
  #writing: UnwrittenRows | undefined;
  /** The write under way; rejects with bugs alone. */
  #written: Promise<void> | undefined;
  /** Where the file stands when that write is done, or stands now. */
  #filePoint: LogPoint | undefined;
  /** No entry after this point may reach the file. */
  #heldAfter: LogPoint | undefined;
  /** Why the last write was put off. */
  #trouble: OperatingError | undefined;
  /** Rows travel to the thread in it; kept for the next ones. */
  #memory = new SharedArrayBuffer(0);
  #cancelWrite: Cancel | undefined;
  /** The open views, which keep the write-ahead file from starting over. */
  readonly #views = new Set<SqliteView>();
  /** The pool has proved too busy for a view, so the long ones get a copy of the file. */
  #hasEndedView = false;
  readonly #verifications = new Verifications((call) => this.#calling.enqueue(call));
  /** Writes and the steps of verifications run one at a time. */
  readonly #calling = new Mutex();
  /** One copy is lent at a time. */
  readonly #lending = new Mutex();
  #cancelShrink: Cancel | undefined;
  #shrinking = false;

  /** Use `openWorkingReplica`. */
  constructor(options: WorkingReplicaOptions) {
    this.#options = options;
    this.#path =
      options.synced === true ? syncedPath(options.directory) : unsyncedPath(options.directory, options.bootId);
    this.#worker = this.#newThread();
  }

  #newThread(): ReplicaClient {
    const options = this.#options;
    const detail = { path: this.#path, hint: HINT };
    return new ReplicaThreads(options.clock, options.keys).client(detail, {
      hung() {
        options.log('error', 'the working replica is hung; its thread was abandoned', detail);
      },
      returned() {
        options.log('info', 'a hung call to the working replica has returned', detail);
      },
    });
  }

  get point(): LogPoint | undefined {
    return this.#point;
  }

  /** The path of the file, for messages and tests. */
  get path(): string {
    return this.#path;
  }

  /** @throws OperatingError when the directory cannot be used. */
  async open(): Promise<void> {
    const { directory, bootId, log, onFailed } = this.#options;
    try {
      await makePrivateDirectory(directory);
      const files = await workingFiles(directory);
      const path = [unsyncedPath(directory, bootId), this.#path].find((each) => files.includes(each));
      await removeWorkingFiles(directory, path);
      if (path === undefined) return;
      const point = await this.#worker.request<'check'>({ kind: 'check', path, verifyAll: onFailed === undefined });
      if (path !== this.#path) {
        if (point === undefined) await removeWorkingFiles(directory);
        else await makeSynced(path);
      }
      if (point !== undefined) await this.#stand(false);
      else log('warn', 'the working replica is damaged and will be rebuilt', { path: this.#path });
    } catch (error) {
      throw asIndexError(error, { path: this.#path, hint: `Check that ${directory} is writable.` });
    }
  }

  async #stand(create: boolean): Promise<void> {
    const point = await this.#worker.request<'stand'>({ kind: 'stand', path: this.#path, create });
    this.#file = new SqliteFile(this.#path, 'reading', false, this.#options.keys);
    this.#point = point;
    this.#filePoint = point;
    this.#verifications.restart();
    this.#shrinkIn(WORKING_IDLE_MS);
  }

  apply(entry: LogEntry): void {
    const { point } = entry;
    follows(this.#point, point);
    this.#following();
    if (entry.kind === 'data') this.#active.apply(point.position, entry.payload);
    this.#point = point;
    this.#schedule();
  }

  holdAfter(point: LogPoint): void {
    if (this.#point === undefined) return;
    this.#heldAfter = point;
    this.#schedule();
  }

  /** The point that the file should reach. */
  get #target(): LogPoint | undefined {
    return this.#heldAfter ?? this.#point;
  }

  #schedule(): void {
    if (this.#target === this.#filePoint) return;
    if (this.#full() && this.#trouble === undefined) this.#write();
    else this.#writeIn(WORKING_WRITE_MS);
  }

  #writeIn(ms: number): void {
    this.#cancelWrite ??= this.#options.clock.after(ms, () => {
      this.#cancelWrite = undefined;
      this.#write();
    });
  }

  #full(): boolean {
    return this.#active.bytes >= WORKING_WRITE_BYTES || this.#active.size >= WORKING_WRITE_ROWS;
  }

  room(): Promise<void> | undefined {
    // Before the log takes the entry: it cannot be applied here.
    this.#following();
    if (!this.#full()) return undefined;
    if (this.#trouble !== undefined) throw this.#trouble;
    return this.#written;
  }

  get trouble(): OperatingError | undefined {
    return this.#trouble;
  }

  get(key: Uint8Array): Buffer | undefined {
    const file = this.#following();
    const active = this.#active.get(key);
    const unwritten = active === undefined ? this.#writing?.get(key) : active;
    if (unwritten !== undefined) return unwritten ?? undefined;
    try {
      this.#read(file);
      return file.get(key);
    } catch (error) {
      throw this.#fail(error);
    }
  }

  /**
   * Reads between two batches share one transaction, because beginning one costs as much as reading a few rows. None is
   * kept open while the thread writes, because it would block the checkpoint.
   */
  #read(file: SqliteFile): void {
    if (this.#reading || this.#writing !== undefined || this.#shrinking) return;
    file.beginReading();
    this.#reading = true;
  }

  scan(range: IndexRange): Row[] {
    checkRange(range);
    const file = this.#following();
    const inFile = ({ start, end, limit, reverse }: IndexRange): Row[] => {
      this.#read(file);
      return file.scan(start, end, limit, reverse === true);
    };
    const writing = this.#writing;
    const below = writing === undefined ? inFile : (asked: IndexRange): Row[] => writing.scan(asked, inFile);
    try {
      return this.#active.scan(range, below);
    } catch (error) {
      throw this.#fail(error);
    }
  }

  view(isLong = false): ReplicaView {
    this.#following();
    // What the file may lack lies over it, whether or not the thread writes it meanwhile.
    const layers = [this.#writing, this.#active].flatMap((rows) => (rows === undefined ? [] : [rows.held()]));
    const point = must(this.#point, 'it follows');
    try {
      const close = (): void => void this.#views.delete(view);
      const fail = (error: unknown): void => {
        if (this.#point !== undefined) this.#fail(error);
      };
      const view = new SqliteView(this.#path, { point, layers }, close, fail, this.#options.keys);
      this.#views.add(view);
      if (isLong && this.#hasEndedView) {
        void view.moveToCopy(this.#newThread(), (call) => this.#calling.enqueue(call)).catch(ignoreOptionalStep);
      }
      return view;
    } catch (error) {
      // If the file was deleted, for example, the open connections keep working.
      throw isDamage(error) ? this.#fail(error) : asIndexError(error, { path: this.#path, hint: HINT });
    }
  }

  /**
   * Writes all applied rows that are not held to the file, so that they survive a kill of the daemon.
   * @throws OperatingError if the replica is unusable or cannot be written
   */
  async flush(): Promise<void> {
    this.#following();
    while (this.#writing !== undefined || this.#target !== this.#filePoint) {
      this.#write();
      await this.#written;
      this.#following();
      if (this.#trouble !== undefined) throw this.#trouble;
    }
  }

  /**
   * Declares that the rows applied so far are the state at `point`. A cluster's node restores a checkpoint in this way.
   */
  resumeAt(point: LogPoint): Promise<void> {
    this.#following();
    this.#point = point;
    return this.flush();
  }

  verify(pause: VerificationPause): Promise<string | undefined> {
    return this.#verifications.run(async (tally) => {
      this.#following();
      return this.#worker.request<'verify'>({ kind: 'verify', path: this.#path, use: 'working', tally });
    }, pause);
  }

  discard(damage: string): void {
    this.#fail(new DamagedFileError(damage));
  }

  lendCopy(use: (copy: WorkingCopy) => Promise<void>): Promise<void> {
    return this.#lending.enqueue(async () => {
      // Not `flush`, which never ends while entries keep coming.
      await this.#written;
      this.#write();
      await this.#written;
      this.#following();
      // The copy has a thread of its own, because commits wait for the one that writes.
      await withReplicaCopy(this.#path, this.#newThread(), use);
    });
  }

  #shrinkIn(ms: number): void {
    this.#cancelShrink?.();
    this.#cancelShrink = this.#options.clock.after(ms, () => void this.#shrink());
  }

  /** Frees unused pages and the write-ahead file, a step at a time, until the next write postpones it. */
  async #shrink(): Promise<void> {
    const file = this.#file;
    if (file === undefined || this.#writing !== undefined || this.#shrinking) return;
    // A view keeps the write-ahead file from starting over, so shrinking would only make that grow.
    if (this.#views.size > 0) return this.#shrinkIn(WORKING_IDLE_MS);
    const at = this.#filePoint;
    this.#shrinking = true;
    try {
      file.endReading();
      this.#reading = false;
      const more = await this.#worker.request<'shrink'>({ kind: 'shrink', path: this.#path, use: 'working' });
      if (more && this.#file === file && this.#filePoint === at) this.#shrinkIn(SHRINK_PAUSE_MS);
    } catch (error) {
      if (this.#file === file) this.#fail(error);
      else ignoreUntilRetry(error);
    } finally {
      this.#shrinking = false;
    }
  }

  /** Hands the pending rows to the thread, or retries a refused batch, unless a write is in progress. */
  #write(): void {
    if (this.#written !== undefined || this.#point === undefined) return;
    if (this.#writing === undefined && this.#target === this.#filePoint) return;
    this.#cancelWrite?.();
    this.#cancelWrite = undefined;
    this.#file?.endReading();
    this.#reading = false;
    if (this.#writing === undefined) {
      this.#writing = this.#active;
      this.#filePoint = this.#target;
      this.#active = this.#writing.carryOver(this.#heldAfter?.position ?? Infinity);
    }
    this.#written = this.#writeRows(this.#writing, must(this.#filePoint, 'it has a file'));
  }

  async #writeRows(rows: UnwrittenRows, point: LogPoint): Promise<void> {
    try {
      const packed = rows.pack((least) => {
        if (this.#memory.byteLength < least) this.#memory = new SharedArrayBuffer(least);
        return this.#memory;
      });
      const job = { kind: 'write', path: this.#path, entries: packed, point: cloneLogPoint(point) } as const;
      const { walBytes } = await this.#calling.enqueue(() =>
        this.#verifications.write((tallies) => this.#worker.request<'write'>({ ...job, tallies })),
      );
      if (walBytes >= (this.#options.viewWalBytesMax ?? WORKING_VIEW_WAL_BYTES_MAX)) {
        for (const view of this.#views) {
          if (view.source !== 'shared') continue;
          view.giveUp();
          this.#hasEndedView = true;
        }
      }
    } catch (error) {
      if (this.#writing === rows && error instanceof OperatingError && refusals.has(error.code)) {
        this.#putOff(error);
        return;
      }
      // The next call reports the failure. A bug must end the process, because these rows would be missing from now on.
      const failure = this.#writing === rows ? this.#fail(error) : undefined;
      if (failure !== undefined && !(failure instanceof OperatingError)) throw failure;
    }
    if (this.#writing !== rows) return;
    this.#writing = undefined;
    this.#written = undefined;
    if (this.#trouble !== undefined) {
      this.#options.log('info', 'the working replica can be written again', { path: this.#path });
    }
    this.#trouble = undefined;
    this.#shrinkIn(WORKING_IDLE_MS);
    this.#schedule();
  }

  /** Schedules a retry of a refused write. The file is unchanged, and the rows stay in memory. */
  #putOff(cause: OperatingError): void {
    const { directory, log } = this.#options;
    this.#written = undefined;
    this.#writeIn(2 * WORKING_WRITE_MS);
    if (this.#trouble !== undefined) return;
    this.#trouble = refused(directory, 'The pool stays readable, and resumes writing automatically.', cause);
    log('error', this.#trouble.message, { path: this.#path });
  }

  async rebuildFrom(source: DurableReplica | undefined): Promise<void> {
    assert(source === undefined || source instanceof SqliteDurableReplica, 'a replica copies another one of its kind');
    const created = `${this.#path}.new`;
    try {
      this.#release();
      await this.#calling.idle();
      await this.#worker.request<'close'>({ kind: 'close', path: this.#path });
      await clearPlace(this.#path);
      await prepareFile(source === undefined ? this.#path : created);
      if (source !== undefined) {
        await source.lend((from) => this.#worker.request<'copy'>({ kind: 'copy', from, to: created, pages: false }));
        await rename(created, this.#path);
      }
      await this.#stand(source === undefined);
    } catch (thrown) {
      const error = asIndexError(thrown, { path: this.#path });
      throw refusals.has(error.code) ? refused(this.#options.directory, 'Then mount the pool again.', error) : error;
    }
  }

  async close(): Promise<void> {
    // What cannot be written comes from the logs.
    if (this.#point !== undefined) await this.flush().catch(ignoreOptionalStep);
    this.#release();
    await this.#calling.idle();
    await this.#worker.request<'close'>({ kind: 'close', path: this.#path }).catch(ignoreInCleanup);
    await this.#worker.end();
  }

  #following(): SqliteFile {
    if (this.#file !== undefined && this.#point !== undefined) return this.#file;
    throw new OperatingError('EIO', 'the working replica cannot be used', { path: this.#path, hint: HINT });
  }

  /**
   * Gives the replica up, loudly, and removes what cannot be trusted, so that the next start does not meet it again.
   */
  #fail(error: unknown): Error {
    if (error instanceof DecodeError) return error;
    const failure = asIndexError(error, { path: this.#path, hint: HINT });
    this.#options.log('error', 'the working replica failed', { path: this.#path, error: failure.message });
    this.#release();
    const damaged = isDamage(error) || (error instanceof JobError && error.damaged === 'own');
    try {
      if (damaged) {
        for (const suffix of ['', '-wal', '-shm']) rmSync(this.#path + suffix, { force: true });
      }
    } catch (thrown) {
      // The disk itself has failed. The next daemon verifies whatever it finds.
      crashOnBug(thrown);
    }
    this.#options.onFailed?.();
    return failure;
  }

  #release(): void {
    this.#cancelShrink?.();
    this.#cancelWrite?.();
    this.#cancelWrite = undefined;
    this.#point = undefined;
    this.#filePoint = undefined;
    this.#heldAfter = undefined;
    this.#active = new UnwrittenRows();
    this.#writing = undefined;
    this.#written = undefined;
    this.#trouble = undefined;
    for (const view of this.#views) view.giveUp();
    this.#file?.close();
    this.#file = undefined;
    this.#reading = false;
  }
}

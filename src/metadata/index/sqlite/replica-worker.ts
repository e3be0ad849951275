/**
 * The worker thread that makes the replicas' SQLite calls, which may block on a disk. replica-thread.ts starts it. It
 * serves one request at a time, for any replica, and signals progress so that a slow disk can be told from a dead one.
 * It keeps one file open at a time, so if it hangs it holds no other disk, and another thread can serve the other
 * replicas.
 */
import { closeSync, openSync, rmSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { parentPort, workerData } from 'node:worker_threads';
import { must } from '../../../base/assert.js';
import { isBug } from '../../../base/bugs.js';
import { DecodeError } from '../../../base/data/bytes.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { MessageCipher } from '../../../base/crypto/message-cipher.js';
import { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { crashOnBug, OperatingError } from '../../../base/errors.js';
import { MiB, KiB } from '../../../base/limits.js';
import { nativeIo } from '../../../base/native/native-io.js';
import { checkFreeSpace } from '../../../base/free-space.js';
import { isSameLogPoint } from '../../quorum/api/log-point.js';
import type { LogPoint } from '../../quorum/api/state-machine.js';
import { REPLICA_CHECK_BYTES_MAX } from '../limits.js';
import { DamagedLogError, LogEntries } from './log-entries.js';
import { DamagedFileError, DamagedSourceError, sqliteErrno, isDamage, isRefusal } from './sqlite-error.js';
import { namingShortage } from './sqlite-shortage.js';
import { SqliteFile, stageRows } from './sqlite-file.js';
import type {
  ReplicaJob,
  JobAnswers,
  ReplicaUse,
  ReplicaJobReply,
  ReplicaJobRequest,
  LogSequenceFiles,
  ThreadData,
  VerifyStep,
} from './worker-jobs.js';

/**
 * One step of a verification holds the replica and its thread for about this long; batches are applied between steps.
 */
const VERIFY_STEP_MS = 25;
/**
 * The largest file in which SQLite checks all pages. That check cannot run in steps, and takes less than half a second
 * at this size. In a larger file, SQLite checks only the free list.
 */
const VERIFY_PAGES_BYTES_MAX = 64 * MiB;
/**
 * The smallest step in which a replica's file shrinks. A shrink journals the pages that it moves, so on a nearly full
 * disk it is tried with ever smaller steps.
 */
const SHRINK_BYTES_MIN = 16 * KiB;
/**
 * The most free space that a durable replica returns to the file system after a batch. A batch can free about this
 * much.
 */
const REPLICA_SHRINK_BYTES = 16 * MiB;
/** The most free space that the working replica returns to the file system with each SQLite commit. */
const WORKING_SHRINK_BYTES = 4 * MiB;
/** The working replica checkpoints its write-ahead log after this many SQLite commits. */
const WORKING_CHECKPOINT_COMMITS = 8;
/**
 * A replica of an earlier version (another page size, or unable to shrink) is rewritten when it is opened, up to this
 * size.
 */
const REPLICA_REWRITE_BYTES_MAX = 64 * MiB;

// Batches are background work: no request waits for them directly.
nativeIo().restorePriority();

const { master } = workerData as ThreadData;
const keys = master === undefined ? undefined : new PoolKeys(master);

/** The file that is open: a durable replica, or the working one for writing. */
let open: SqliteFile | undefined;

function close(): void {
  const file = open;
  open = undefined;
  file?.close();
}

/** The file at `path`, which the last request has left open, or which is opened now. */
function opened(path: string, use: ReplicaUse): SqliteFile {
  if (open?.path === path) return open;
  close();
  open = new SqliteFile(path, use, false, keys);
  return open;
}

/**
 * Opens a file, and verifies it if it is small or `verifyAll` is set. Returns undefined if it is damaged. Other errors
 * are thrown, because they do not imply damage.
 */
function openVerified(
  path: string,
  use: ReplicaUse,
  { create, verifyAll }: { create: boolean; verifyAll: boolean },
  alive: () => void,
): SqliteFile | undefined {
  let file: SqliteFile | undefined;
  try {
    file = new SqliteFile(path, use, create, keys);
    const { point, contents } = file.meta();
    // Format version 1 kept no totals in the working replica. They are counted once.
    if (contents === undefined && use === 'working') {
      file.setMeta(point, file.verify(alive));
    } else if (verifyAll || file.bytes() <= REPLICA_CHECK_BYTES_MAX) {
      file.verify(alive);
      file.verifyPages(true);
    }
    return file;
  } catch (error) {
    try {
      file?.close();
    } catch (closing) {
      if (!isDamage(closing)) throw closing;
    }
    if (isDamage(error)) return undefined;
    throw error;
  }
}

function openDurable(
  { path, create, suspect }: Extract<ReplicaJob, { kind: 'open' }>,
  alive: () => void,
): LogPoint | undefined {
  close();
  open = openVerified(path, 'durable', { create, verifyAll: suspect }, alive);
  if (open === undefined) return undefined;
  if (open.meta().contents === undefined) {
    close();
    return undefined;
  }
  const file = open;
  if (!file.isCurrent && file.bytes() <= REPLICA_REWRITE_BYTES_MAX) whereRoom(() => file.rewrite());
  return file.meta().point;
}

/** Runs an optional action that may fail on a full disk. Only errors that spoil the file are thrown. */
function whereRoom(action: () => void, spoils = isDamage): void {
  try {
    action();
  } catch (error) {
    if (spoils(error)) throw error;
  }
}

const entries = new LogEntries(keys === undefined ? undefined : new MessageCipher(keys, 'log', systemRandom));

/** The run that is staged: voters that follow in step are given the same one after the other. */
let staged: { readonly from: LogPoint; readonly to: LogPoint; readonly rows: number } | undefined;

function stage(packed: Uint8Array): number {
  staged = undefined;
  return stageRows(packed);
}

/**
 * Stages a run and returns its row count. Equal points imply equal entries, whichever voter's log they were read from.
 */
function stageRun(sequence: LogSequenceFiles, alive: () => void): number {
  const { from, to } = sequence;
  if (staged === undefined || !isSameLogPoint(staged.from, from) || !isSameLogPoint(staged.to, to)) {
    // The read overwrites the memory of the staged run, even if it fails.
    staged = undefined;
    staged = { from, to, rows: stage(entries.read(sequence, alive)) };
  }
  return staged.rows;
}

function apply({ path, run, tallies }: Extract<ReplicaJob, { kind: 'apply' }>, alive: () => void): JobAnswers['apply'] {
  const file = opened(path, 'durable');
  try {
    file.begin();
    const { point, contents } = file.meta();
    if (contents === undefined) throw new DamagedFileError(`${file.path} has no row count or checksum total`);
    // The file may have been reopened, and may be an older one.
    if (!isSameLogPoint(point, run.from)) {
      throw new DamagedFileError(`${file.path} is not at the expected log position`);
    }
    const corrected = file.writeStaged(stageRun(run, alive), contents, alive, tallies);
    file.setMeta(run.to, contents);
    alive();
    file.commit();
    // Apart from the batch: on a full disk the batch must not fail for what only tidies up.
    whereRoom(() => file.shrink(REPLICA_SHRINK_BYTES));
    return { tallies: corrected };
  } catch (error) {
    // After a failed write or sync there is nothing to go back to: the file is given up as it is.
    if (isDamage(error)) close();
    else file.rollback();
    throw error;
  }
}

/** One step of a verification (verifications.ts). */
function verify(
  { path, use, tally: before, at }: Extract<ReplicaJob, { kind: 'verify' }>,
  alive: () => void,
): VerifyStep {
  try {
    const first = before.through.length === 0;
    // The header and the schema are read when the file is opened. The working replica stays open, because it serves on
    // if its name is removed.
    if (first && use === 'durable') close();
    const file = opened(path, use);
    if (first) file.forgetPages();
    const { point, contents } = file.meta();
    if (contents === undefined) throw new DamagedFileError(`${path} has no row count or checksum total`);
    if (at !== undefined && !isSameLogPoint(point, at)) {
      throw new DamagedFileError(`${path} is not at the expected log position`);
    }
    const endMs = systemClock.monotonicMs() + VERIFY_STEP_MS;
    let bytes = 0;
    for (let next = file.verifyNext(before, alive); next !== undefined; next = file.verifyNext(next.tally, alive)) {
      bytes += next.bytes;
      if (systemClock.monotonicMs() >= endMs) return { state: 'more', tally: next.tally, bytes };
    }
    file.verifyPages(file.bytes() <= VERIFY_PAGES_BYTES_MAX);
    return { state: 'intact' };
  } catch (error) {
    if (!isDamage(error)) throw error;
    return { state: 'damaged', damage: (error as Error).message };
  }
}

/** Returns whether another call would free more. */
function shrink({ path, use, rewrites }: Extract<ReplicaJob, { kind: 'shrink' }>): boolean {
  const file = opened(path, use);
  const spoils = use === 'working' ? spoilsWorking : isDamage;
  try {
    if (rewrites === true && file.bytes() <= REPLICA_REWRITE_BYTES_MAX) whereRoom(() => file.rewrite());
    const before = file.excessPages();
    // Each step that succeeds makes room for a larger one in the next call.
    for (
      let bytes = REPLICA_SHRINK_BYTES;
      bytes >= SHRINK_BYTES_MIN && before > 0 && file.excessPages() === before;
      bytes /= 4
    ) {
      whereRoom(() => file.shrink(bytes), spoils);
    }
    const after = file.excessPages();
    let more = after > 0 && after < before;
    if (use === 'working') whereRoom(() => (more = !file.truncateWal() || more), spoils);
    return more;
  } catch (error) {
    if (spoils(error)) close();
    throw error;
  }
}

async function copy({ from, to, pages }: Extract<ReplicaJob, { kind: 'copy' }>, alive: () => void): Promise<LogPoint> {
  try {
    return await copyVerified(from, to, pages, alive);
  } catch (error) {
    discard(to);
    // Which of the two is it? Damage is copied faithfully; a disk that cannot be read or written shows itself here too.
    if (isDamage(error) && isDamaged(from, alive)) {
      throw new DamagedSourceError(error instanceof Error ? error.message : String(error));
    }
    throw error;
  }
}

/** Removes a failed copy. */
function discard(path: string): void {
  try {
    rmSync(path, { force: true });
  } catch (thrown) {
    crashOnBug(thrown);
    // The next copy begins by removing it.
  }
}

function isDamaged(path: string, alive: () => void): boolean {
  let file: SqliteFile | undefined;
  try {
    file = new SqliteFile(path, 'reading', false, keys);
    file.verify(alive);
    file.verifyPages(true);
    return false;
  } catch (error) {
    crashOnBug(error);
    return isDamage(error);
  } finally {
    file?.close();
  }
}

/**
 * Clears the WAL flags in bytes 18 and 19 of the header (https://www.sqlite.org/fileformat.html). They are copied with
 * the rest of the file, but a copy has no write-ahead log. An encrypted file has these bytes in plain text too.
 */
function leaveWalMode(path: string): void {
  const descriptor = openSync(path, 'r+');
  try {
    writeSync(descriptor, Uint8Array.of(1, 1), 0, 2, 18);
  } finally {
    closeSync(descriptor);
  }
}

/** The source of the next copy, in a transaction. */
let pinned: SqliteFile | undefined;

function pin(path: string): undefined {
  pinned = new SqliteFile(path, 'reading', false, keys);
  pinned.beginReading();
}

async function copyVerified(from: string, to: string, pages: boolean, alive: () => void): Promise<LogPoint> {
  const source = pinned ?? new SqliteFile(from, 'reading', false, keys);
  const isPinned = pinned !== undefined;
  pinned = undefined;
  try {
    // The working replica is written meanwhile, and each write would start the copy over.
    if (!isPinned) source.beginReading();
    if (source.meta().contents === undefined) {
      throw new DamagedSourceError(`${from} has no row count or checksum total`);
    }
    // A damaged or crafted file may claim to be larger than any disk.
    checkFreeSpace(dirname(to), source.bytes());
    await source.copyTo(to, alive);
  } finally {
    source.close();
  }
  leaveWalMode(to);
  const made = new SqliteFile(to, 'reading', false, keys);
  try {
    made.verify(alive);
    made.verifyPages(pages);
    return made.meta().point;
  } finally {
    made.close();
  }
}

function check({ path, verifyAll }: Extract<ReplicaJob, { kind: 'check' }>, alive: () => void): LogPoint | undefined {
  const file = openVerified(path, 'working', { create: false, verifyAll }, alive);
  const point = file?.meta().point;
  file?.close();
  return point;
}

function stand(path: string, create: boolean): LogPoint {
  close();
  const file = new SqliteFile(path, 'working', create, keys);
  open = file;
  return file.meta().point;
}

/**
 * A write or sync that was refused leaves the working replica at its last commit, and the next attempt writes the same
 * pages again.
 */
const spoilsWorking = (error: unknown): boolean => isDamage(error) && !isRefusal(error);

/** Commits since the last checkpoint. */
let commits = 0;

function write(
  { path, entries: { memory, bytes }, point, tallies: before }: Extract<ReplicaJob, { kind: 'write' }>,
  alive: () => void,
): JobAnswers['write'] {
  const file = opened(path, 'working');
  let tallies;
  try {
    file.begin();
    const { contents } = file.meta();
    if (contents === undefined) throw new DamagedFileError(`${path} has no row count or checksum total`);
    tallies = file.writeStaged(stage(new Uint8Array(memory, 0, bytes)), contents, alive, before);
    file.setMeta(point, contents);
    file.shrink(WORKING_SHRINK_BYTES);
    file.commit();
  } catch (error) {
    crashOnBug(error);
    if (spoilsWorking(error)) close();
    else file.rollback();
    throw isRefusal(error) ? new OperatingError('EROFS', 'the disk rejects writes', { cause: error }) : error;
  }
  commits++;
  if (commits < WORKING_CHECKPOINT_COMMITS) return { walBytes: 0, tallies };
  alive();
  let walBytes = 0;
  // The rows are in the write-ahead file. Where a view or a full disk stands in the way, the next commit tries again.
  whereRoom(() => {
    const done = file.checkpoint();
    if (done.complete) commits = 0;
    walBytes = done.walBytes;
  }, spoilsWorking);
  return { walBytes, tallies };
}

// An idle thread allocates nothing, so V8 would never collect its garbage.
setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as (options?: { type: 'minor' | 'major' }) => void;

/** Releases the batch that was applied last. */
function release(): void {
  entries.rest();
  stage(new Uint8Array());
  collect({ type: 'major' });
}

function run(job: ReplicaJob, alive: () => void): unknown {
  switch (job.kind) {
    case 'open':
      return openDurable(job, alive);
    case 'apply':
      return apply(job, alive);
    case 'verify':
      return verify(job, alive);
    case 'shrink':
      return shrink(job);
    case 'close':
      if (job.path === undefined || open?.path === job.path) close();
      return undefined;
    case 'rest':
      release();
      return undefined;
    case 'pin':
      return pin(job.path);
    case 'copy':
      return copy(job, alive);
    case 'check':
      return check(job, alive);
    case 'stand':
      return stand(job.path, job.create);
    case 'write':
      return write(job, alive);
  }
}

const port = must(parentPort, 'replica-worker.ts runs as a thread');

/** Each message takes the daemon's main thread from what it does. */
const ALIVE_INTERVAL_MS = 1000;

async function serve({ id, job }: ReplicaJobRequest): Promise<void> {
  const reply = (message: ReplicaJobReply): void => {
    port.postMessage(message);
  };
  let saidMs = systemClock.monotonicMs();
  const alive = (): void => {
    const now = systemClock.monotonicMs();
    if (now < saidMs + ALIVE_INTERVAL_MS) return;
    saidMs = now;
    reply({ id, type: 'alive' });
  };
  try {
    const answer = await namingShortage(async () => run(job, alive));
    reply({ id, type: 'done', answer });
  } catch (error) {
    // The log has verified its entries' checksums, so an entry that cannot be decoded is a bug, not damage.
    const bug = isBug(error) || error instanceof DecodeError;
    const message = error instanceof Error ? ((bug ? error.stack : undefined) ?? error.message) : String(error);
    let damaged: 'log' | 'source' | 'own' | 'none' = 'none';
    if (error instanceof DamagedLogError) damaged = 'log';
    else if (error instanceof DamagedSourceError) damaged = 'source';
    else if (isDamage(error)) damaged = 'own';
    // A native module that cannot be loaded has a remedy of its own.
    const hint = error instanceof OperatingError && error.code === 'ENOENT' ? error.hint : undefined;
    reply({ id, type: 'failed', failure: { code: bug ? 'EIO' : sqliteErrno(error), message, hint, damaged, bug } });
  }
}

port.on('message', (request: ReplicaJobRequest) => {
  void serve(request);
});

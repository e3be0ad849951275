/**
 * The thread behind the replicas: SQLite calls that may wait for a disk. Started by replica-thread.ts; serves one request at a time, for whichever replica it
 * is. Says that it is alive while it works, so that a slow disk is told from a dead one. It has one file open at a time: where it hangs, it holds no
 * other disk, and another thread can take the next request for any other replica.
 */
import { rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { parentPort } from 'node:worker_threads';
import { must } from '../base/assert.js';
import { isBug } from '../base/bugs.js';
import { DecodeError } from '../base/bytes.js';
import { systemClock } from '../base/clock.js';
import { crashOnBug, OperatingError } from '../base/errors.js';
import {
  REPLICA_CHECK_BYTES_MAX,
  REPLICA_REWRITE_BYTES_MAX,
  REPLICA_SHRINK_BYTES,
  WORKING_CHECKPOINT_COMMITS,
  WORKING_SHRINK_BYTES,
} from '../base/limits.js';
import { nativeIo } from '../base/native-io.js';
import { checkRoom } from '../base/room.js';
import { samePoint } from '../quorum/point.js';
import type { LogPoint } from '../quorum/state-machine.js';
import { DamagedLogError, LogEntries } from './log-entries.js';
import { DamagedFileError, DamagedSourceError, errnoOf, isDamage, isRefusal } from './sqlite-error.js';
import { SqliteFile, stageRows } from './sqlite-file.js';
import { type Job, type Reply, type Request, type RunFiles } from './worker-jobs.js';

// Nobody waits for its batches as for an answer.
nativeIo().stayBehind();

/** The file that is open: a durable replica, or the working one for writing. */
let open: SqliteFile | undefined;

function close(): void {
  const file = open;
  open = undefined;
  file?.close();
}

/** The file at `path`, which the last request has left open, or which is opened now. */
function opened(path: string, use: 'working' | 'durable'): SqliteFile {
  if (open?.path === path) return open;
  close();
  open = new SqliteFile(path, use, false);
  return open;
}

/** Opens and verifies; undefined when the file is damaged. Other errors are thrown: they say nothing about the file. */
function openVerified(path: string, use: 'working' | 'durable', create: boolean, alive: () => void): SqliteFile | undefined {
  let file: SqliteFile | undefined;
  try {
    file = new SqliteFile(path, use, create);
    file.meta();
    if (file.bytes() <= REPLICA_CHECK_BYTES_MAX) file.verify(alive);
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

function openDurable(path: string, create: boolean, alive: () => void): LogPoint | undefined {
  close();
  open = openVerified(path, 'durable', create, alive);
  if (open === undefined) return undefined;
  if (open.meta().contents === undefined) {
    close();
    return undefined;
  }
  const file = open;
  if (!file.isCurrent && file.bytes() <= REPLICA_REWRITE_BYTES_MAX) whereRoom(() => file.rewrite());
  return file.meta().point;
}

/** Does what is good to have done, on a disk that may be too full for it. */
function whereRoom(action: () => void, spoils = isDamage): void {
  try {
    action();
  } catch (error) {
    if (spoils(error)) throw error;
  }
}

const entries = new LogEntries();

/** The run that is staged: voters that follow in step are given the same one after the other. */
let staged: { readonly from: LogPoint; readonly to: LogPoint; readonly rows: number } | undefined;

function stage(packed: Uint8Array): number {
  staged = undefined;
  return stageRows(packed);
}

/** Returns its rows. The chain says that it is the same history, whoever's log it was read from. */
function stageRun(run: RunFiles, alive: () => void): number {
  const { from, to } = run;
  if (staged === undefined || !samePoint(staged.from, from) || !samePoint(staged.to, to)) {
    // Its memory is read into, also where that fails.
    staged = undefined;
    staged = { from, to, rows: stage(entries.read(run, alive)) };
  }
  return staged.rows;
}

function apply(path: string, run: RunFiles, alive: () => void): void {
  const file = opened(path, 'durable');
  try {
    file.begin();
    const { point, contents } = file.meta();
    if (contents === undefined) throw new DamagedFileError(`${file.path} does not say what it holds`);
    // The file was opened anew perhaps, and may be an older one.
    if (!samePoint(point, run.from)) throw new DamagedFileError(`${file.path} is not where it was`);
    file.writeStaged(stageRun(run, alive), contents, alive);
    file.setMeta(run.to, contents);
    alive();
    file.commit();
    // Apart from the batch: on a full disk the batch must not fail for what only tidies up.
    whereRoom(() => file.shrink(REPLICA_SHRINK_BYTES));
  } catch (error) {
    // After a failed write or sync there is nothing to go back to: the file is given up as it is.
    if (isDamage(error)) close();
    else file.rollback();
    throw error;
  }
}

async function copy(from: string, to: string, alive: () => void): Promise<LogPoint> {
  try {
    return await copyVerified(from, to, alive);
  } catch (error) {
    discard(to);
    // Which of the two is it? Damage is copied faithfully; a disk that cannot be read or written shows itself here too.
    if (isDamage(error) && isDamaged(from, alive)) throw new DamagedSourceError(error instanceof Error ? error.message : String(error));
    throw error;
  }
}

/** Gives back what a copy that came to nothing has taken. */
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
    file = new SqliteFile(path, 'reading', false);
    file.verify(alive);
    return false;
  } catch (error) {
    crashOnBug(error);
    return isDamage(error);
  } finally {
    file?.close();
  }
}

async function copyVerified(from: string, to: string, alive: () => void): Promise<LogPoint> {
  const source = new SqliteFile(from, 'reading', false);
  try {
    if (source.meta().contents === undefined) throw new DamagedSourceError(`${from} does not say what it holds`);
    // A damaged file, or one that somebody prepared, may say that it is larger than any disk.
    checkRoom(dirname(to), source.bytes());
    await source.copyTo(to, alive);
  } finally {
    source.close();
  }
  const made = new SqliteFile(to, 'reading', false);
  try {
    made.verify(alive);
    return made.meta().point;
  } finally {
    made.close();
  }
}

function check(path: string, alive: () => void): LogPoint | undefined {
  const file = openVerified(path, 'working', false, alive);
  const point = file?.meta().point;
  file?.close();
  return point;
}

function stand(path: string, create: boolean): LogPoint {
  close();
  const file = new SqliteFile(path, 'working', create);
  open = file;
  const { point } = file.meta();
  // It does not keep count of its rows.
  file.setMeta(point, undefined);
  return point;
}

/** The working replica's file is never synced: a write that was refused leaves it at its last commit. */
const spoilsWorking = (error: unknown): boolean => isDamage(error) && !isRefusal(error);

/** Commits since the last checkpoint. */
let commits = 0;

function write({ path, entries: { memory, bytes }, point }: Extract<Job, { kind: 'write' }>, alive: () => void): number {
  const file = opened(path, 'working');
  try {
    file.begin();
    // It does not keep count of its rows.
    file.writeStaged(stage(new Uint8Array(memory, 0, bytes)), { rows: 0, sum: 0 }, alive);
    file.setMeta(point, undefined);
    file.shrink(WORKING_SHRINK_BYTES);
    file.commit();
  } catch (error) {
    crashOnBug(error);
    if (spoilsWorking(error)) close();
    else file.rollback();
    throw isRefusal(error) ? new OperatingError('EROFS', 'the disk takes no writes', { cause: error }) : error;
  }
  if (++commits < WORKING_CHECKPOINT_COMMITS) return 0;
  alive();
  let walBytes = 0;
  // The rows are in the write-ahead file. Where a view or a full disk stands in the way, the next commit tries again.
  whereRoom(() => {
    const done = file.checkpoint();
    if (done.complete) commits = 0;
    walBytes = done.walBytes;
  }, spoilsWorking);
  return walBytes;
}

// A thread that rests makes no garbage, so V8 would never look.
setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as (options?: { type: 'minor' | 'major' }) => void;

/** Lets go of the batch that was applied last. */
function letGo(): void {
  entries.rest();
  stage(new Uint8Array());
  collect({ type: 'major' });
}

function run(job: Job, alive: () => void): unknown {
  switch (job.kind) {
    case 'open':
      return openDurable(job.path, job.create, alive);
    case 'apply':
      apply(job.path, job.run, alive);
      return undefined;
    case 'close':
      if (job.path === undefined || open?.path === job.path) close();
      return undefined;
    case 'rest':
      letGo();
      return undefined;
    case 'copy':
      return copy(job.from, job.to, alive);
    case 'check':
      return check(job.path, alive);
    case 'stand':
      return stand(job.path, job.create);
    case 'write':
      return write(job, alive);
  }
}

const port = must(parentPort, 'replica-worker.ts runs as a thread');

/** Each message takes the daemon's main thread from what it does. */
const ALIVE_INTERVAL_MS = 1000;

async function serve({ id, job }: Request): Promise<void> {
  const reply = (message: Reply): void => {
    port.postMessage(message);
  };
  let saidMs = systemClock.monotonicMs();
  try {
    const answer = await run(job, () => {
      const now = systemClock.monotonicMs();
      if (now < saidMs + ALIVE_INTERVAL_MS) return;
      saidMs = now;
      reply({ id, type: 'alive' });
    });
    reply({ id, type: 'done', answer });
  } catch (error) {
    // The log verified its entries' checksums: one that cannot be read was made by a program that we are not.
    const bug = isBug(error) || error instanceof DecodeError;
    const message = error instanceof Error ? ((bug ? error.stack : undefined) ?? error.message) : String(error);
    const damaged =
      error instanceof DamagedLogError ? 'log' : error instanceof DamagedSourceError ? 'source' : isDamage(error) ? 'own' : 'none';
    reply({ id, type: 'failed', failure: { code: bug ? 'EIO' : errnoOf(error), message, damaged, bug } });
  }
}

port.on('message', (request: Request) => {
  void serve(request);
});

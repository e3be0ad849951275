/**
 * The main thread's handle on one worker thread that runs SQLite (replica-worker.ts). The thread runs one job at a
 * time, for any replica. Only `ReplicaThreads` creates and ends it. It keeps the process alive only while a job is
 * running.
 */
import { Worker } from 'node:worker_threads';
import { assert, AssertionError } from '../../../base/assert.js';
import { isBug, reportIfBug } from '../../../base/bugs.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { entryPath } from '../../../base/entry-points.js';
import { OperatingError, type ErrorDetail } from '../../../base/errors.js';
import { nativeIo } from '../../../base/native/native-io.js';
import type {
  ReplicaJob,
  JobAnswers,
  JobFailure,
  ReplicaJobReply,
  ReplicaJobRequest,
  ThreadData,
} from './worker-jobs.js';
// The library must be chosen before a thread starts.
import './library.js';

/** The error of a job. `damaged` names the file that can no longer be trusted. */
export class JobError extends OperatingError {
  readonly damaged: JobFailure['damaged'];

  constructor({ code, message, hint, damaged }: Omit<JobFailure, 'bug'>, detail: ErrorDetail) {
    super(code, message, { ...detail, hint: hint ?? detail.hint });
    this.damaged = damaged;
  }
}

interface Running {
  readonly id: number;
  readonly detail: ErrorDetail;
  readonly alive: () => void;
  readonly resolve: (answer: unknown) => void;
  readonly reject: (error: Error) => void;
}

/** The thread is small: neither its batch nor SQLite's cache is on V8's heap. */
const HEAP_MIB = { maxOldGenerationSizeMb: 64, maxYoungGenerationSizeMb: 1 };

const leftBehind = new Set<ReplicaThread>();

function exitWithoutThreads(code: number): void {
  nativeIo().exitAtOnce(code & 0xff);
}

export class ReplicaThread {
  readonly #worker: Worker;
  #running: Running | undefined;
  #lastId = 0;
  #gone: Error | undefined;

  constructor(keys?: PoolKeys) {
    // A copy, because posting a Buffer would clone the whole allocation that it shares with others.
    const workerData: ThreadData = { master: keys === undefined ? undefined : Uint8Array.from(keys.exportMaster()) };
    this.#worker = new Worker(entryPath('replica-thread'), {
      name: 'ostraka-replica',
      resourceLimits: HEAP_MIB,
      workerData,
      // Not the process's own flags: some of them are for its main module alone.
      execArgv: [],
    });
    this.#worker.unref();
    this.#worker.on('message', (reply: ReplicaJobReply) => {
      this.#take(reply);
    });
    this.#worker.on('error', (error) => {
      reportIfBug(error);
      this.#end(error instanceof Error ? error : new Error(String(error)));
    });
    this.#worker.on('exit', () => {
      this.#end(new Error('it was stopped'));
    });
  }

  /** False once the thread has ended. */
  get usable(): boolean {
    return this.#gone === undefined;
  }

  /**
   * Runs a job. `alive` is called whenever the job signals progress, and `detail` is attached to errors.
   * @throws JobError; OperatingError EIO if the thread has ended
   */
  run<K extends ReplicaJob['kind']>(
    job: Extract<ReplicaJob, { kind: K }>,
    detail: ErrorDetail,
    alive: () => void,
  ): Promise<JobAnswers[K]> {
    assert(this.#running === undefined, 'a thread runs one job at a time');
    if (this.#gone !== undefined) return Promise.reject(ended(this.#gone, detail));
    this.#lastId++;
    const id = this.#lastId;
    return new Promise<JobAnswers[K]>((resolve, reject) => {
      this.#running = { id, detail, alive, resolve: resolve as (answer: unknown) => void, reject };
      this.#worker.ref();
      const request: ReplicaJobRequest = { id, job };
      this.#worker.postMessage(request);
    });
  }

  /** Tells the idle thread to release its memory. */
  rest(): void {
    const request: ReplicaJobRequest = { id: 0, job: { kind: 'rest' } };
    this.#worker.postMessage(request);
  }

  /**
   * Abandons a hung thread. The process will not wait for it, not even in `process.exit`, which normally joins all
   * threads.
   */
  leaveBehind(): void {
    this.#worker.unref();
    if (leftBehind.size === 0) process.on('exit', exitWithoutThreads);
    leftBehind.add(this);
    this.#worker.once('exit', () => {
      leftBehind.delete(this);
      if (leftBehind.size === 0) process.off('exit', exitWithoutThreads);
    });
  }

  /** Stops the thread. No job may be running. */
  async end(): Promise<void> {
    assert(this.#running === undefined, 'a thread that works is not stopped');
    this.#worker.ref();
    await this.#worker.terminate();
  }

  #take(reply: ReplicaJobReply): void {
    const running = this.#running;
    if (running?.id !== reply.id) return;
    if (reply.type === 'alive') {
      running.alive();
      return;
    }
    this.#running = undefined;
    this.#worker.unref();
    if (reply.type === 'done') running.resolve(reply.answer);
    else if (reply.failure.bug) running.reject(new AssertionError(reply.failure.message));
    else running.reject(new JobError(reply.failure, running.detail));
  }

  #end(why: Error): void {
    this.#gone ??= why;
    const running = this.#running;
    this.#running = undefined;
    running?.reject(ended(this.#gone, running.detail));
  }
}

/**
 * If a thread cannot start for lack of descriptors, only its error message shows that, or the message of a native
 * module that failed to load.
 */
function lacksDescriptors({ message, cause }: Error): boolean {
  return /EMFILE|ENFILE|too many open files/i.test(`${message} ${String(cause)}`);
}

function ended(why: Error, detail: ErrorDetail): Error {
  const { message } = why;
  if (isBug(why)) return why;
  const code = lacksDescriptors(why) ? 'EMFILE' : 'EIO';
  return new OperatingError(code, `a replica's thread ended: ${message}`, { ...detail, cause: why });
}

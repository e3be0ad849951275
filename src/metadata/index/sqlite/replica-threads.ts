/**
 * Runs the SQLite calls of all of a pool's replicas on one thread, and keeps a hung disk from blocking the others. Each
 * replica has a `ReplicaClient`, and jobs run in arrival order. The thread starts with the first job and ends with the
 * last client.
 *
 * Nothing can interrupt a system call that does not return. After a job has hung, all jobs of its client fail with
 * ETIMEDOUT. If the call does return, the thread ends and the client's owner is notified. A thread keeps one file open
 * at a time, so an abandoned thread holds no other disk.
 *
 *   waiting ──▶ running on the shared thread ──answer──▶ done
 *                  │
 *                  └─ longer than REPLICA_SLOW_CALL_MS, and others wait: it keeps its thread, they get a new one
 *                        ├── answer ──▶ its file is closed, the thread ends ──▶ done
 *                        └── no sign of life for REPLICA_STALL_MS ──▶ hung on its disk: abandoned, counted, reported
 */
import { assert } from '../../../base/assert.js';
import { limitWait, type Cancel, type Clock } from '../../../base/async/clock.js';
import { retryOnShortage } from '../../../base/async/descriptors.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { allSettled, OperatingError, type ErrorDetail } from '../../../base/errors.js';
import { REPLICA_STALL_MS } from '../../../base/limits.js';
import { REPLICA_CALLS_MAX } from '../limits.js';
import { ReplicaThread } from './replica-thread.js';
import type { ReplicaJob, JobAnswers } from './worker-jobs.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/**
 * While a pool closes, a replica thread that shows no progress for this long is abandoned. The logs still hold what the
 * replica lacks.
 */
const REPLICA_STOP_STALL_MS = 20_000;
/**
 * A call that takes longer keeps its thread, and the other replicas get a new one, because commits wait for replicas
 * that fall behind.
 */
export const REPLICA_SLOW_CALL_MS = 2_000;
/** The replica thread releases its batch buffers after this long without a batch. */
const REPLICA_REST_MS = 15_000;

/** Notifies a client's owner about a hung job. */
export interface HangListener {
  /** The job has been abandoned, and the state of the file is unknown. */
  hung(): void;
  /** The hung call has returned, and the file is closed. */
  returned(): void;
}

interface Task {
  readonly client: ReplicaClient;
  readonly job: ReplicaJob;
  readonly resolve: (answer: unknown) => void;
  readonly reject: (error: unknown) => void;
  /** The job has run for REPLICA_SLOW_CALL_MS. */
  slow: boolean;
  /** The job has hung, and was left behind with its thread. */
  hung: boolean;
}

export class ReplicaThreads {
  /** The keys of an encrypted pool. The threads use them for every replica and log. */
  readonly keys: PoolKeys | undefined;
  readonly #clock: Clock;
  readonly #queue: Task[] = [];
  /** The thread that takes the next job, and what it does now. */
  #shared: ReplicaThread | undefined;
  #current: Task | undefined;
  #clients = 0;
  #cancelRest: Cancel | undefined;
  #stallMs = REPLICA_STALL_MS;
  /** For each running job, what sets its stall timer again. */
  readonly #watches = new Set<() => void>();
  /** The number of threads that are hung on a disk. The kernel keeps them until their system calls return. */
  stuck = 0;

  constructor(clock: Clock, keys?: PoolKeys) {
    this.keys = keys;
    this.#clock = clock;
  }

  /** Creates the client for one replica. `detail` gives the disk and the path for errors. */
  client(detail: ErrorDetail, listener: HangListener): ReplicaClient {
    this.#clients++;
    return new ReplicaClient(this, detail, listener);
  }

  /**
   * Called when the pool closes. From now on any job, even a running one, is abandoned after REPLICA_STOP_STALL_MS
   * without progress.
   */
  hurry(): void {
    this.#stallMs = REPLICA_STOP_STALL_MS;
    for (const watch of this.#watches) watch();
  }

  /** For `ReplicaClient`. A job that finds no free descriptor is queued again. */
  submit(client: ReplicaClient, job: ReplicaJob): Promise<unknown> {
    return retryOnShortage(this.#clock, () => this.#enqueue(client, job));
  }

  #enqueue(client: ReplicaClient, job: ReplicaJob): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#queue.push({ client, job, resolve, reject, slow: false, hung: false });
      this.#next();
    });
  }

  /** Called by a `ReplicaClient` that has ended. The last one stops the thread. */
  async left(): Promise<void> {
    this.#clients--;
    if (this.#clients > 0) return;
    this.#cancelRest?.();
    const shared = this.#shared;
    this.#shared = undefined;
    await shared?.end();
  }

  #next(): void {
    if (this.#queue.length > 0 && this.#current?.slow === true) this.#giveUpThread();
    if (this.#current !== undefined) return;
    let task = this.#queue.shift();
    for (; task?.client.dead !== undefined; task = this.#queue.shift()) task.reject(task.client.dead);
    this.#cancelRest?.();
    if (task === undefined) {
      this.#cancelRest = this.#clock.after(REPLICA_REST_MS, () => this.#shared?.rest());
      return;
    }
    this.#current = task;
    this.#shared ??= new ReplicaThread(this.keys);
    void this.#run(task, this.#shared);
  }

  /** What runs keeps its thread. */
  #giveUpThread(): void {
    this.#shared = undefined;
    this.#current = undefined;
  }

  async #run(task: Task, thread: ReplicaThread): Promise<void> {
    const cancelTimeout = this.#clock.after(REPLICA_SLOW_CALL_MS, () => {
      task.slow = true;
      this.#next();
    });
    let cancelStall: Cancel | undefined;
    let aliveMs = 0;
    const watch = (): void => {
      cancelStall?.();
      if (task.hung) return;
      const leftMs = Math.max(0, aliveMs + this.#stallMs - this.#clock.monotonicMs());
      cancelStall = limitWait(this.#clock, leftMs, () => {
        this.#leaveBehind(task, thread);
      });
    };
    const alive = (): void => {
      aliveMs = this.#clock.monotonicMs();
      watch();
    };
    this.#watches.add(watch);
    alive();
    let settle: () => void;
    try {
      const answer = await thread.run(task.job, task.client.detail, alive);
      settle = () => {
        task.resolve(answer);
      };
    } catch (error) {
      settle = () => {
        task.reject(error);
      };
    }
    cancelTimeout();
    if (thread === this.#shared) {
      this.#giveUpThread();
      if (thread.usable) this.#shared = thread;
    } else {
      // Closing the file may hang as well.
      alive();
      await retire(thread, task.client.detail);
    }
    this.#watches.delete(watch);
    cancelStall?.();
    if (task.hung) {
      this.stuck--;
      task.client.returned();
    }
    settle();
    if (this.#current === undefined) this.#next();
  }

  #leaveBehind(task: Task, thread: ReplicaThread): void {
    task.hung = true;
    this.stuck++;
    thread.leaveBehind();
    task.reject(task.client.hung(this.#stallMs));
    if (this.#shared !== thread) return;
    this.#giveUpThread();
    this.#next();
  }
}

/** Closes the thread's file, so that no other thread finds it open, and ends the thread. */
async function retire(thread: ReplicaThread, detail: ErrorDetail): Promise<void> {
  // A close that fails changes nothing: what was applied was durable before.
  await thread.run<'close'>({ kind: 'close' }, detail, () => undefined).catch(ignoreInCleanup);
  await thread.end();
}

/** Submits the jobs of one replica. */
export class ReplicaClient {
  readonly detail: ErrorDetail;
  readonly #threads: ReplicaThreads;
  readonly #listener: HangListener;
  readonly #pending = new Set<Promise<unknown>>();
  #ended = false;
  /** Set once a job has hung. Every later job fails with this error. */
  dead: OperatingError | undefined;

  /** Use `ReplicaThreads.client`. */
  constructor(threads: ReplicaThreads, detail: ErrorDetail, listener: HangListener) {
    this.#threads = threads;
    this.detail = detail;
    this.#listener = listener;
  }

  /**
   * Runs a job and resolves to its answer.
   * @throws JobError; OperatingError ETIMEDOUT if this or an earlier job hung, or EIO if the thread has ended
   */
  async request<K extends ReplicaJob['kind']>(job: Extract<ReplicaJob, { kind: K }>): Promise<JobAnswers[K]> {
    assert(!this.#ended, 'the replica is closed');
    assert(this.#pending.size < REPLICA_CALLS_MAX, 'too many calls wait for a replica');
    if (this.dead !== undefined) throw this.dead;
    const answer = this.#threads.submit(this, job);
    this.#pending.add(answer);
    try {
      return (await answer) as JobAnswers[K];
    } finally {
      this.#pending.delete(answer);
    }
  }

  /** Called by `ReplicaThreads` when it abandons a job of this client. Returns the job's error. */
  hung(silentMs: number): OperatingError {
    this.dead = new OperatingError('ETIMEDOUT', `a replica did not answer for ${silentMs / 1000} s`, this.detail);
    this.#listener.hung();
    return this.dead;
  }

  /** Called by `ReplicaThreads` when the abandoned job has ended. */
  returned(): void {
    this.#listener.returned();
  }

  /** Waits for pending jobs, unless they hang. The client cannot be used afterwards. */
  async end(): Promise<void> {
    if (this.#ended) return;
    this.#ended = true;
    await allSettled(this.#pending);
    await this.#threads.left();
  }
}

/**
 * Keeps a working replica up to date with a log that another node leads. It retries after every failure until it is
 * stopped.
 */
import { setMaxListeners } from 'node:events';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { asOperatingError, isErrno } from '../../base/errors.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import { textPrefixEnd, type KeyValueStore } from '../api/key-value.js';
import { STEADY_READ_MS } from '../limits.js';
import { applyBatch, catchUp, type CatchUpOptions } from './catch-up.js';
import { batchPrefix } from './layout.js';
import type { RestorableReplica } from './restore.js';

/**
 * A follower compares its replica with the head at this interval, because a silent watch does not prove that it is up
 * to date.
 */
const FOLLOW_CHECK_MS = 5000;
/** The pause after a follower has failed. It doubles with each failure in a row. */
const FOLLOW_BACKOFF = { firstMs: 250, maxMs: 5000 } as const;

/** `damage` describes what a verification has found. */
type FollowedReplica = RestorableReplica & { readonly damage?: string | undefined };

export interface FollowerOptions extends Omit<CatchUpOptions, 'replica' | 'signal' | 'behind' | 'keepsAhead'> {
  readonly kv: KeyValueStore;
  /** The follower closes the replica when it stops. */
  readonly openReplica: () => Promise<FollowedReplica>;
}

export class Follower {
  readonly #options: FollowerOptions;
  readonly #stopping = new AbortController();
  readonly #running: Promise<void>;
  #replica: FollowedReplica | undefined;
  #caughtUp = false;
  #failure: string | undefined;

  constructor(options: FollowerOptions) {
    this.#options = options;
    // A restore reads many runs from each store at once.
    setMaxListeners(0, this.#stopping.signal);
    this.#running = this.#run();
  }

  /** The last entry in the replica. It is 0 while the replica is being restored. */
  get position(): number {
    const point = this.#replica?.point;
    return point === undefined || point.epoch === 0 ? 0 : point.position;
  }

  /** The replica had the whole log when that was last checked, and has received its changes since. */
  get caughtUp(): boolean {
    return this.#caughtUp && this.#replica?.damage === undefined;
  }

  /** Why the last attempt to follow failed. */
  get failure(): string | undefined {
    return this.#failure ?? this.#replica?.damage;
  }

  /** Resolves when the replica is closed, so that another process may open it. */
  stop(): Promise<void> {
    this.#stopping.abort();
    return this.#running;
  }

  get #stopped(): boolean {
    return this.#stopping.signal.aborted;
  }

  async #run(): Promise<void> {
    const { openReplica, log, partition } = this.#options;
    for (let failures = 0; !this.#stopped;) {
      try {
        this.#replica ??= await openReplica();
        const replica = this.#replica;
        await this.#follow({
          ...this.#options,
          replica,
          keepsAhead: true,
          signal: this.#stopping.signal,
          behind: () => (this.#caughtUp = false),
        });
        failures = 0;
      } catch (thrown) {
        const { message, hint } = asOperatingError(thrown);
        this.#caughtUp = false;
        if (this.#stopping.signal.aborted) break;
        if (this.#failure === undefined) log('warn', `partition ${partition} cannot be followed: ${message}`);
        this.#failure = hint === undefined ? message : `${message}. ${hint}`;
        failures++;
        await this.#atMost(
          backoffMs(FOLLOW_BACKOFF, failures),
          (ended) => new Promise((resolve) => ended.addEventListener('abort', resolve)),
        );
      }
    }
    this.#caughtUp = false;
    await this.#replica?.close();
    await this.#options.seen.saved();
  }

  async #follow(options: CatchUpOptions): Promise<void> {
    const { revision } = await catchUp(options);
    this.#caughtUp = true;
    this.#failure = undefined;
    const prefix = batchPrefix(options.partition);
    const { kv, clock } = this.#options;
    const dueMs = clock.monotonicMs() + STEADY_READ_MS;
    const mayContinue = (): boolean => kv.isSteady === true && this.caughtUp && clock.monotonicMs() < dueMs;
    const applyChanges = async (ended: AbortSignal): Promise<void> => {
      for await (const changes of kv.watch(prefix, textPrefixEnd(prefix), revision + 1, ended)) {
        for (const change of changes) {
          if (ended.aborted || (!change.deleted && !(await applyBatch(options, change)))) return;
        }
      }
    };
    await this.#atMost(FOLLOW_CHECK_MS, applyChanges, mayContinue).catch((thrown: unknown) => {
      // The history was compacted, and the next round reads the log itself.
      if (!isErrno(thrown, 'ESTALE')) throw thrown;
    });
  }

  /**
   * Runs work whose signal aborts after a time, or when the follower stops.
   * @param mayContinue grants that time again
   */
  async #atMost(
    limitMs: number,
    work: (ended: AbortSignal) => Promise<unknown>,
    mayContinue = (): boolean => false,
  ): Promise<void> {
    if (this.#stopped) return;
    const ending = new AbortController();
    const end = (): void => {
      ending.abort();
    };
    const cancel = repeatEvery(this.#options.clock, limitMs, () => {
      if (!mayContinue()) end();
    });
    this.#stopping.signal.addEventListener('abort', end);
    try {
      await work(ending.signal);
    } finally {
      cancel();
      this.#stopping.signal.removeEventListener('abort', end);
    }
  }
}

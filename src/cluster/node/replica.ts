/**
 * A node's working replica of one partition while another node leads it. The partition's daemon opens the same replica.
 */
import { once } from 'node:events';
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { Folders } from '../../pool/config/folders.js';
import { takeLocalLock } from './partition/local-lock.js';

const RETRY_MS = 1000;

/** A handle on a replica that follows a partition's log. */
export interface Following {
  readonly caughtUp: boolean;
  readonly failure: string | undefined;
  stop(): Promise<void>;
}

export interface ReplicaOptions {
  readonly folders: Folders;
  readonly pool: string;
  /** An earlier process has left a replica. */
  readonly exists: boolean;
  /** Opens the replica, and begins to apply the log to it. */
  readonly follow: () => Promise<Following>;
  /** Writes the replica to the stores, unless they have its state. */
  readonly save: (signal: AbortSignal) => Promise<void>;
  /** Deletes the replica if `isUnneeded` confirms that, and returns whether it did. */
  readonly delete: (isUnneeded: () => Promise<boolean>) => Promise<boolean>;
  readonly log: Log;
}

export class Replica {
  readonly #options: ReplicaOptions;
  #following: Following | undefined;
  #failure: string | undefined;
  #saved = false;
  #exists: boolean;
  #running: Promise<void> | undefined;
  #released = new AbortController();

  constructor(options: ReplicaOptions) {
    this.#options = options;
    this.#exists = options.exists;
  }

  /** The node has the replica, or is loading it. */
  get exists(): boolean {
    return this.#exists;
  }

  get caughtUp(): boolean {
    return this.#following?.caughtUp ?? false;
  }

  get failure(): string | undefined {
    return this.#following?.failure ?? this.#failure;
  }

  get saved(): boolean {
    return this.#saved;
  }

  /**
   * Follows the log until `release`. It keeps trying if it cannot begin, as while the daemon of a killed node still has
   * the replica.
   */
  follow(): void {
    this.#exists = true;
    this.#start('updated', (released) => this.#followUntil(released));
  }

  /** Saves the replica, and keeps trying until `release`. */
  save(): void {
    this.#start('saved', async (released) => {
      await this.#options.save(released);
      this.#saved = true;
      this.#failure = undefined;
    });
  }

  /** Deletes the replica, and keeps trying until `release`. */
  delete(isUnneeded: () => Promise<boolean>): void {
    const { pool, log } = this.#options;
    this.#start('deleted', async () => {
      const deleted = await this.#options.delete(isUnneeded);
      if (!deleted) {
        throw new OperatingError('ECANCELED', 'the replica may still be needed');
      }
      this.#exists = false;
      this.#failure = undefined;
      log('info', `this node has deleted its replica of pool ${pool}, because three other nodes have one`);
    });
  }

  /** Resolves when the replica is closed. */
  async release(): Promise<void> {
    this.#released.abort();
    await this.#running;
    this.#saved = false;
  }

  /** @param done completes the warning "the replica cannot be …" */
  #start(done: string, work: (released: AbortSignal) => Promise<void>): void {
    this.#released = new AbortController();
    this.#running = this.#run(done, work, this.#released.signal);
  }

  async #run(done: string, work: (released: AbortSignal) => Promise<void>, released: AbortSignal): Promise<void> {
    const { folders, pool, log } = this.#options;
    while (!released.aborted) {
      try {
        const lock = await takeLocalLock(folders, pool, 'replica');
        return await work(released).finally(() => lock.close());
      } catch (thrown) {
        const { code, message } = asOperatingError(thrown);
        if (message !== this.#failure && code !== 'ECANCELED') {
          log('warn', `the replica of pool ${pool} cannot be ${done}: ${message}`);
        }
        this.#failure = message;
      }
      await systemClock.sleep(RETRY_MS);
    }
  }

  async #followUntil(released: AbortSignal): Promise<void> {
    const following = await this.#options.follow();
    this.#following = following;
    this.#failure = undefined;
    if (!released.aborted) await once(released, 'abort');
    this.#following = undefined;
    await following.stop();
  }
}

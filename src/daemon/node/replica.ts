/** A node's working replica of one partition while another node leads it. The partition's daemon opens the same replica. */
import { once } from 'node:events';
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { Folders } from '../config/folders.js';
import { takeLocalLock } from '../partition/local-lock.js';

const RETRY_MS = 1000;

export interface Following {
  readonly caughtUp: boolean;
  readonly failure: string | undefined;
  stop(): Promise<void>;
}

export interface ReplicaOptions {
  readonly folders: Folders;
  readonly pool: string;
  /** Opens the replica, and begins to apply the log to it. */
  readonly follow: () => Promise<Following>;
  readonly log: Log;
}

export class Replica {
  readonly #options: ReplicaOptions;
  #following: Following | undefined;
  #failure: string | undefined;
  #running: Promise<void> | undefined;
  #released = new AbortController();

  constructor(options: ReplicaOptions) {
    this.#options = options;
  }

  get caughtUp(): boolean {
    return this.#following?.caughtUp ?? false;
  }

  get failure(): string | undefined {
    return this.#following?.failure ?? this.#failure;
  }

  /** Follows the log until `release`. It keeps trying if it cannot begin, as while the daemon of a killed node still has the replica. */
  follow(): void {
    this.#released = new AbortController();
    this.#running = this.#run(this.#released.signal);
  }

  /** Resolves when the replica is closed. */
  async release(): Promise<void> {
    this.#released.abort();
    await this.#running;
  }

  async #run(released: AbortSignal): Promise<void> {
    const { pool, log } = this.#options;
    while (!released.aborted)
      try {
        await this.#followUntil(released);
      } catch (thrown) {
        const { message } = asOperatingError(thrown);
        if (message !== this.#failure) log('warn', `the log of pool ${pool} cannot be followed: ${message}`);
        this.#failure = message;
        await systemClock.sleep(RETRY_MS);
      }
  }

  async #followUntil(released: AbortSignal): Promise<void> {
    const { folders, pool, follow } = this.#options;
    const lock = await takeLocalLock(folders, pool, 'replica');
    try {
      const following = await follow();
      [this.#following, this.#failure] = [following, undefined];
      if (!released.aborted) await once(released, 'abort');
      this.#following = undefined;
      await following.stop();
    } finally {
      await lock.close();
    }
  }
}

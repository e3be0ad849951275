/** Spares etcd the regular reads that can find nothing new, because a steady connection has reported no change. */
import type { Clock } from '../../base/async/clock.js';
import { crashOnBug, isErrno } from '../../base/errors.js';
import { ETCD_RETRY_PAUSE_MS, STEADY_READ_MS } from '../limits.js';
import type { KeyValueStore } from './key-value.js';

/** The pause before a watch that has failed begins again. */
const WATCH_RETRY_MS = 500;

/** Runs a periodic read of etcd, but skips most of them while the connection is steady. */
export class RegularRead {
  #readMs = -Infinity;

  constructor(
    private readonly kv: Pick<KeyValueStore, 'isSteady'>,
    private readonly clock: Pick<Clock, 'monotonicMs'>,
    private readonly steadyMs = STEADY_READ_MS,
  ) {}

  /** Makes the next read due. */
  expire(): void {
    this.#readMs = -Infinity;
  }

  /** A read that fails stays due. */
  async ifDue(read: () => Promise<unknown>): Promise<void> {
    const nowMs = this.clock.monotonicMs();
    if (this.kv.isSteady === true && nowMs - this.#readMs < this.steadyMs) return;
    this.#readMs = nowMs;
    try {
      await read();
    } catch (thrown) {
      this.expire();
      throw thrown;
    }
  }
}

/** A range of keys to watch, from `start` up to `end`. */
export interface WatchedKeys {
  readonly kv: Pick<KeyValueStore, 'transact' | 'watch'>;
  readonly clock: Pick<Clock, 'sleep'>;
  readonly start: string;
  readonly end: string;
  readonly signal: AbortSignal;
}

/** Calls `changed` whenever one of the keys may have changed, until the signal aborts. It never rejects. */
export async function watchKeys({ kv, clock, start, end, signal }: WatchedKeys, changed: () => void): Promise<void> {
  while (!signal.aborted) {
    try {
      const { revision } = await kv.transact([], [{ get: start }]);
      changed();
      for await (const changes of kv.watch(start, end, revision + 1, signal)) {
        if (changes.length > 0) changed();
      }
    } catch (thrown) {
      crashOnBug(thrown);
      // A quiet watch that moves to another member often finds its history compacted.
      await clock.sleep(isErrno(thrown, 'ESTALE') ? ETCD_RETRY_PAUSE_MS : WATCH_RETRY_MS);
    }
  }
}

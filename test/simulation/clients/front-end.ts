/**
 * Gives an S3 client its store: the pool's own, or that of a worker process. A worker may be killed during a call, at a
 * random time or at a random message. Its client then gets no answer, and the next call has a new worker.
 */
import { isDeepStrictEqual } from 'node:util';
import { must } from '../../../src/base/assert.js';
import { seededRandom, type Cancel, type Random } from '../../../src/base/async/clock.js';
import { isErrno, OperatingError } from '../../../src/base/errors.js';
import type { ServedStore } from '../../../src/frontend/s3/api/store.js';
import { PIECES_MAX } from '../../../src/frontend/s3/remote/link.js';
import { LinkedStore } from '../../support/simulated/linked-store.js';
import { expect } from '../violation.js';
import type { PoolProcess } from '../world/pool-process.js';
import type { World } from '../world/world.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

/** The failure of a call whose worker was killed. */
export class WorkerKilled extends OperatingError {}

/** What a worker answers from its own memory. */
function settingsOf({ accounts, buckets, classes }: ServedStore): unknown {
  const byId = new Map(accounts.accessKeys().map((key) => [key.id, key]));
  const classNumbers = classes.names().map((name) => [name, classes.numberOf(name)]);
  return [buckets.all(), new Set(accounts.users()), new Set(accounts.policies()), byId, classNumbers];
}

export class FrontEnd {
  hasWorker = false;
  #random: Random;
  #worker: { readonly process: PoolProcess; readonly link: LinkedStore } | undefined;

  constructor(private readonly world: World) {
    this.#random = seededRandom(world.seed);
  }

  /** Makes the choices of the next calls depend only on their step, so that a shrunk history keeps them. */
  follow(random: Random): void {
    if (this.hasWorker) this.#random = seededRandom(random.below(2 ** 31));
  }

  /**
   * Returns a random one of the ways in which a request may use a worker's store. Without a worker, it is the first.
   */
  choose<T>(...ways: readonly [T, ...T[]]): T {
    return ways[this.hasWorker ? this.#random.below(ways.length) : 0] as T;
  }

  /** Runs `work` on the present process. @throws WorkerKilled, once the owner has released what the worker held */
  serve<T>(work: (store: ServedStore) => Promise<T>, mayDie = true): Promise<T> {
    const process = must(this.world.process, 'a process to call');
    return this.hasWorker
      ? this.#inWorker(process, work, mayDie)
      : work(must(process.pool, 'a pool to work in').namespace.objects);
  }

  async #inWorker<T>(process: PoolProcess, work: (store: ServedStore) => Promise<T>, mayDie: boolean): Promise<T> {
    const { objects } = must(process.pool, 'a pool to work in').namespace;
    if (this.#worker?.process !== process || this.#worker.link.killed !== undefined) {
      this.#worker = { process, link: new LinkedStore(objects, process.clock) };
      // When other workers hold all large pieces, a read takes many small ones.
      this.#worker.link.counts.pieces.add('', this.choose(0, PIECES_MAX));
    }
    const { link } = this.#worker;
    for (;;) {
      const refreshed = link.remote.refresh();
      if (refreshed === undefined) break;
      await refreshed;
    }
    expect(isDeepStrictEqual(settingsOf(link.remote), settingsOf(objects)), 'names', 'a worker has outdated settings');
    const spare = mayDie && this.#random.below(3) === 0 ? this.#doom(process, link) : undefined;
    try {
      return await work(link.remote);
    } catch (error) {
      throw link.killed !== undefined && isErrno(error, 'ECONNRESET')
        ? new WorkerKilled('ECONNRESET', 'the worker was killed')
        : error;
    } finally {
      spare?.();
      // This call follows the worker's last releases.
      await (link.killed ?? link.remote.checkWritable().catch(ignoreFailure));
      if (link.killed === undefined) {
        expect(link.host.handles === 0, 'I10 stranded space', 'the owner keeps handles of an idle worker');
      }
    }
  }

  /** Arranges the death of a worker, and returns the function that calls it off. */
  #doom({ clock }: PoolProcess, link: LinkedStore): Cancel {
    const kill = (when: string): void => {
      this.world.count(`workers: killed ${when}`);
      if (link.host.handles > 0) this.world.count('workers: killed with open handles');
      void link.kill();
    };
    if (this.choose(true, false, false)) {
      return clock.after(this.#random.below(this.choose(3, 30)), () => kill('at a random time'));
    }
    let left = this.#random.below(this.choose(1, 4));
    const arrives = this.choose(true, false);
    const needsHandles = this.choose(true, false);
    link.beforeMessage = () => {
      if (needsHandles && link.host.handles === 0) return true;
      const isDue = left === 0;
      left--;
      if (!isDue) return true;
      if (arrives) queueMicrotask(() => kill('after a message'));
      else kill('before a message');
      return arrives;
    };
    return () => (link.beforeMessage = undefined);
  }
}

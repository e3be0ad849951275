/**
 * Handles names that are replaced during a system call. The inode that a lookup found may be gone when the next request
 * (open, chmod, readlink) arrives. That request is answered with ESTALE, and the kernel walks the path again, but only
 * once per system call (`retry_estale` in fs/namei.c). If the name is replaced constantly (`ln -sfn`, editors,
 * Maildirs), the second inode may be gone too, and the caller would see an error that no local file system returns. So
 * for a short time after an ESTALE, each inode that the thread looks up is held as if it were open.
 */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Cancel, Clock } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { isDirectory } from '../../../engine/namespace/api/modes.js';
import type { Attributes, Ino, Namespace } from '../../../engine/namespace/api/namespace.js';
import { crashOnBug, isErrno } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';

/** Long enough for the few requests between the ESTALE and the end of the system call. */
const HOLD_MS = 1000;
const THREADS_MAX = 64;
/** The most inodes held for one thread. Its path may lead through symbolic links, each of which is looked up twice. */
const HOLDS_MAX = 16;
/** The most lookups of a name that is replaced again each time. */
const LOOKUPS_MAX = 16;

type Release = () => Promise<void>;

interface Retry {
  readonly releases: Release[];
  cancel: Cancel;
  /** The last name that the thread did not find since the ESTALE. */
  missed?: { readonly parent: Ino; readonly name: string };
}

export class LookupRetries {
  readonly #namespace: Pick<Namespace, 'hold' | 'forget'>;
  readonly #clock: Clock;
  readonly #log: Log;
  /** Keyed by thread, oldest first. */
  readonly #retries = new Map<number, Retry>();
  /** Expired retries are released one at a time. A release never rejects. */
  readonly #releasing = new Mutex();

  constructor(namespace: Pick<Namespace, 'hold' | 'forget'>, clock: Clock, log: Log) {
    this.#namespace = namespace;
    this.#clock = clock;
    this.#log = log;
  }

  /** Records that a request of this thread was answered with ESTALE, so the thread will walk the path again. */
  expect(thread: number): void {
    const known = this.#retries.get(thread);
    known?.cancel();
    this.#retries.delete(thread);
    for (const [oldest] of this.#retries) {
      if (this.#retries.size < THREADS_MAX) break;
      this.#end(oldest);
    }
    const cancel = this.#clock.after(HOLD_MS, () => {
      this.#end(thread);
    });
    this.#retries.set(thread, { releases: known?.releases ?? [], cancel });
  }

  isExpected(thread: number): boolean {
    return this.#retries.has(thread);
  }

  /** Records that a lookup of this thread found nothing. */
  missed(thread: number, parent: Ino, name: string): void {
    const retry = this.#retries.get(thread);
    if (retry !== undefined) retry.missed = { parent, name };
  }

  /** Returns true if the thread may be walking its path for the second time, and found this name missing. */
  hasMissed(thread: number, parent: Ino, name: string): boolean {
    const missed = this.#retries.get(thread)?.missed;
    return missed?.parent === parent && missed.name === name;
  }

  /**
   * Looks a name up for an expected thread, and holds the inode that it finds.
   * @param lookup performs a lookup that counts towards the kernel's lookup count
   * @throws the error of the lookup or the hold
   */
  async found(thread: number, lookup: () => Awaitable<Attributes | undefined>): Promise<Attributes | undefined> {
    for (let lookups = 1; ; lookups++) {
      const attributes = await lookup();
      if (attributes === undefined) return undefined;
      let kept = false;
      try {
        // A directory needs no hold: only an empty one can be replaced, and a lookup in it correctly finds nothing.
        kept = isDirectory(attributes.mode) || lookups === LOOKUPS_MAX || (await this.#hold(thread, attributes.ino));
      } finally {
        // The kernel never learns of this lookup.
        if (!kept) this.#namespace.forget(attributes.ino, 1, false);
      }
      if (kept) return attributes;
    }
  }

  /** Returns false if the inode is already gone. */
  async #hold(thread: number, ino: Ino): Promise<boolean> {
    let release: Release;
    try {
      release = await this.#namespace.hold(ino);
    } catch (thrown) {
      if (isErrno(thrown, 'ESTALE')) return false;
      throw thrown;
    }
    const releases = this.#retries.get(thread)?.releases;
    if (releases === undefined) {
      await this.#release(release);
      return true;
    }
    releases.push(release);
    if (releases.length > HOLDS_MAX) {
      const oldest = releases.shift();
      await this.#release(oldest);
    }
    return true;
  }

  #end(thread: number): void {
    const retry = this.#retries.get(thread);
    if (retry === undefined) return;
    this.#retries.delete(thread);
    retry.cancel();
    void this.#releasing.enqueue(async () => {
      for (const release of retry.releases) await this.#release(release);
    });
  }

  async #release(release: Release | undefined): Promise<void> {
    try {
      await release?.();
    } catch (thrown) {
      crashOnBug(thrown);
      this.#log('warn', 'could not remove a deleted inode; the next mount will remove it', { reason: String(thrown) });
    }
  }

  /** Releases all held inodes at the end of the mount. */
  async end(): Promise<void> {
    for (const thread of [...this.#retries.keys()]) this.#end(thread);
    await this.#releasing.idle();
  }
}

/**
 * Makes the kernel drop what changes through the object store have outdated (I11).
 *
 * Changes are collected into rounds, which merges the notifications for a busy directory. One round is sent while the
 * next one fills. A round sends its names first and its inodes afterwards: the kernel takes a name only under its
 * directory's lock, so every reply that it was still applying there is in its caches by the time those are dropped.
 *
 * A notification about a name needs its directory's lock, so it waits for the requests that hold that lock. The
 * namespace is not locked meanwhile. The remaining races are these (`fs/fuse/dir.c`, `inode.c` and `readdir.c`):
 *
 * - LOOKUP, CREATE and READDIR hold the directory's lock until the kernel has applied the reply. An outdated reply is
 *   therefore cached before the notification drops it.
 * - Revalidation of a name takes no lock, and its reply would renew a name that was only marked as expired. We
 *   therefore drop the name. Only a new directory is marked as expired, because dropping it would detach the working
 *   directory of a process that has already entered it.
 * - GETATTR replies that a notification has overtaken are ignored by the kernel (`attr_version`). Replies to SETATTR,
 *   LINK and MKDIR are not, so their attributes are uncacheable while the pool has buckets, a snapshot is being
 *   restored, or the path store is in use.
 * - A reply that introduces an inode may be applied after the notification, which then fails with ENOENT. We repeat the
 *   notification for up to four seconds while the inode has outstanding lookups.
 * - RENAME moves an outdated name away from its notification. Both names are notified again.
 * - CREATE may find a name that the kernel has cached as missing. Without `O_EXCL` the answer is ESTALE, and the kernel
 *   looks the name up again and checks the file's permissions.
 * - OPEN of a replaced inode is answered with ESTALE too (`../session/retries.ts`).
 */
import type { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { errnoName, errnoNumber, OperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import type { ObjectChangeFeed, Outdated } from '../../../engine/namespace/api/object-change-feed.js';
import { PREPARED, type OutdatedRecords } from '../session/outdated-records.js';
import { encodeInvalidateEntry, encodeInvalidateInode } from '../wire/encode.js';
import type { KernelFeatures } from '../wire/kernel-features.js';
import { IN_FLIGHT_MAX, isHarmless } from './notifications.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/**
 * Our notifications may all wait for a directory whose lock holder waits for another notification, so they leave most
 * threads free.
 */
const THREADS = IN_FLIGHT_MAX / 4;
/**
 * The pauses before an inode's notification is repeated because the kernel has not applied the reply that introduces
 * the inode.
 */
const UNKNOWN_PAUSES_MS = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048];
/**
 * The pauses before a failed round is repeated. The last one applies from then on, and the waiting changes fail before
 * it.
 */
const FAILURE_PAUSES_MS = [10, 100, 1000];
/** The part of an area that changes leave free for the names that `renamed` adds. */
const RENAME_ROOM_BYTES = 16_384;
const ENOENT = errnoNumber('ENOENT');

export interface OutdatedCachesOptions {
  readonly changes: ObjectChangeFeed;
  /** Returns true while a snapshot is being restored, which makes changes in a pool without buckets too. */
  readonly isRestoring?: (() => boolean) | undefined;
  readonly records: OutdatedRecords;
  /** Resolves to an errno or 0. */
  readonly send: (message: Buffer) => Promise<number>;
  /** Is called for each changed file that the kernel knows. */
  readonly onFileDropped?: (ino: Ino) => void;
  readonly kernel: () => Pick<KernelFeatures, 'expiresNames'>;
  readonly clock: Clock;
  readonly log: Log;
}

interface Name {
  readonly parent: Ino;
  readonly name: string;
  /** True if it is enough to mark the name as expired, which does not disturb a process that already uses it. */
  readonly expires: boolean;
}

const keyOf = (parent: Ino, name: string): string => `${parent}/${name}`;

class Round {
  /** A name is removed when the kernel has dropped it. */
  readonly names = new Map<string, Name>();
  readonly inodes = new Map<Ino, Outdated['inodes'][number]>();
  readonly done = Promise.withResolvers<void>();

  constructor(readonly area: 0 | 1) {
    this.done.promise.catch(ignoreReportedElsewhere);
  }

  get isEmpty(): boolean {
    return this.names.size + this.inodes.size === 0;
  }

  add({ names, inodes }: Outdated, expires = false): void {
    for (const { parent, name, isNewDirectory } of names) {
      const key = keyOf(parent, name);
      this.names.set(key, {
        parent,
        name,
        expires: (expires || isNewDirectory === true) && this.names.get(key)?.expires !== false,
      });
    }
    for (const inode of inodes) this.inodes.set(inode.ino, inode);
  }
}

export class OutdatedCaches {
  readonly #options: OutdatedCachesOptions;
  readonly #threads = new Semaphore(THREADS);
  #sending: Round | undefined;
  #filling = new Round(0);
  #running: Promise<void> | undefined;

  /** Subscribes to the changes, and starts to send what an earlier daemon has left in the records. */
  constructor(options: OutdatedCachesOptions) {
    this.#options = options;
    const { changes, records } = options;
    changes.beforeCommit = (outdated) => {
      if (records.bytesOf(outdated) + RENAME_ROOM_BYTES > records.room(this.#filling.area)) {
        throw new OperatingError('EAGAIN', 'too many changes are waiting for the kernel to update the mount');
      }
      records.clear(PREPARED);
      records.add(PREPARED, outdated);
    };
    changes.onOutdated = (outdated) => this.#afterCommit(outdated);
    // The names may be up to date and in use, and no reply of the earlier daemon is still under way.
    for (const area of [0, 1, PREPARED] as const) this.#filling.add(records.read(area), true);
    if (this.#filling.isEmpty) return;
    // The next change overwrites the prepared area.
    records.add(records.room(0) > records.room(1) ? 0 : 1, records.read(PREPARED));
    records.clear(PREPARED);
    this.#start();
  }

  /** True if the object store may change the namespace. */
  get inUse(): boolean {
    const { changes, isRestoring } = this.#options;
    return changes.hasBuckets || changes.usesPaths === true || isRestoring?.() === true;
  }

  /** Returns true if the object store has changed this name and the kernel may not know that yet. */
  has(parent: Ino, name: string): boolean {
    if (this.#running === undefined) return false;
    const key = keyOf(parent, name);
    return this.#filling.names.has(key) || this.#sending?.names.has(key) === true;
  }

  /**
   * Call this before answering a rename. The kernel moves its cached entries, so an outdated one would escape its
   * notification.
   * @param names the two pairs of parent and name
   */
  renamed(names: readonly (readonly [Ino, string])[]): void {
    if (!names.some(([parent, name]) => this.has(parent, name))) return;
    const outdated = { names: names.map(([parent, name]) => ({ parent, name })), inodes: [] };
    const sending = this.#sending;
    const round =
      sending !== undefined && names.some(([parent, name]) => sending.names.has(keyOf(parent, name)))
        ? sending
        : this.#filling;
    this.#options.records.add(round.area, outdated);
    round.add(outdated);
  }

  /** Resolves when nothing is left to send. */
  async idle(): Promise<void> {
    while (this.#running !== undefined) await this.#running;
  }

  /** Resolves when the kernel has dropped these items and all earlier ones. */
  #afterCommit(outdated: Outdated): Promise<void> {
    const { records } = this.#options;
    const round = this.#filling;
    records.add(round.area, outdated);
    records.clear(PREPARED);
    round.add(outdated);
    if (round.isEmpty) return this.#sending?.done.promise ?? Promise.resolve();
    this.#start();
    return round.done.promise;
  }

  #start(): void {
    this.#running ??= this.#run();
  }

  async #run(): Promise<void> {
    // The caller is in the middle of a commit.
    await Promise.resolve();
    while (!this.#filling.isEmpty) {
      const round = this.#filling;
      this.#sending = round;
      this.#filling = new Round(round.area === 0 ? 1 : 0);
      await this.#sendUntilTaken(round);
      this.#options.records.clear(round.area);
      this.#sending = undefined;
      round.done.resolve();
    }
    // Only an earlier daemon's records can be left here.
    this.#options.records.clear(this.#filling.area);
    this.#running = undefined;
  }

  async #sendUntilTaken(round: Round): Promise<void> {
    const { clock, log } = this.#options;
    for (let failures = 0; ; failures++) {
      const errno = await this.#send(round);
      if (errno === 0) return;
      const last = FAILURE_PAUSES_MS.length - 1;
      if (failures >= last) {
        const message = `the mount may show outdated files, because the kernel could not be notified of a change (${errnoName(errno)})`;
        if (failures === last) log('error', message);
        for (const waiting of [round, this.#filling]) {
          if (!waiting.isEmpty) waiting.done.reject(new OperatingError('EIO', message));
        }
      }
      await clock.sleep(FAILURE_PAUSES_MS[Math.min(failures, last)] as number);
    }
  }

  /** Resolves to 0, or to the errno of a notification that failed. */
  async #send({ names, inodes }: Round): Promise<number> {
    const failure = (errnos: readonly number[]): number => errnos.find((errno) => errno !== 0) ?? 0;
    // `renamed` may add names meanwhile.
    while (names.size > 0) {
      const errnos = [...names].map(async ([key, name]) => {
        const expires = name.expires && this.#options.kernel().expiresNames;
        const errno = await this.#notify(encodeInvalidateEntry(name.parent, name.name, expires));
        if (!isHarmless(errno)) return errno;
        if (names.get(key) === name) names.delete(key);
        return 0;
      });
      const errno = failure(await Promise.all(errnos));
      if (errno !== 0) return errno;
    }
    return failure(await Promise.all([...inodes.values()].map((inode) => this.#dropInode(inode))));
  }

  async #dropInode({ ino, isDirectory }: Outdated['inodes'][number]): Promise<number> {
    const { changes, clock } = this.#options;
    // A file's content has not changed, and dropping its pages would wait for its write-back.
    const message = encodeInvalidateInode(ino, isDirectory ? 0 : -1, 0);
    let errno = await this.#notify(message);
    // If the kernel does not know an inode that we have given it, it has either not applied our reply yet or its FORGET
    // is on the way.
    for (const pauseMs of UNKNOWN_PAUSES_MS) {
      if (errno !== ENOENT || !changes.hasLookups(ino)) break;
      await clock.sleep(pauseMs);
      if (changes.hasLookups(ino)) errno = await this.#notify(message);
    }
    if (errno === 0 && !isDirectory) this.#options.onFileDropped?.(ino);
    return isHarmless(errno) ? 0 : errno;
  }

  #notify(message: Buffer): Promise<number> {
    return this.#threads.run(() => this.#options.send(message));
  }
}

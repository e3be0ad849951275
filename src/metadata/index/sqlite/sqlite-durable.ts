/**
 * Durable replicas: one SQLite file, `replica.sqlite`, on each voter's disk. The quorum log is the only caller. All
 * SQLite calls run in `ReplicaThreads`, so that a hung disk blocks nothing else. Renames, removals and directory syncs
 * go through the `Disk`.
 *
 * After a failed write or sync, damage, or a hung thread, the replica loses its point and is no longer used (I4, I6).
 * After ENOSPC it keeps its point. A replica that lost its point or failed `verify` is suspect: the next open verifies
 * it, whatever its size. A disk on which a thread hangs is refused until the call returns or the disk comes back as a
 * new `Disk`.
 *
 *   open ──▶ at a point ──apply──▶ at a later point (one SQLite transaction)
 *     └────▶ without a point (damaged) ──rebuildFrom / reset──▶ at a point
 */
import { Buffer } from 'node:buffer';
import { posix } from 'node:path';
import { assert } from '../../../base/assert.js';
import type { Clock } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { reportIfBug } from '../../../base/bugs.js';
import { crashOnBug, isErrno, OperatingError, type ErrorDetail } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { Log } from '../../../base/log.js';
import type { Disk, DiskFile } from '../../../data/disk/device/disk.js';
import { describeDamage, dropCache, withFile } from '../../../data/disk/device/media.js';
import type {
  DurableReplica,
  LogPoint,
  LogSequence,
  VerificationPause,
  PreparedCopy,
  ReplicaSource,
  ReplicaStore,
} from '../../quorum/api/state-machine.js';
import { REPLICA_CALLS_MAX } from '../limits.js';
import { JobError } from './replica-thread.js';
import { ReplicaThreads, type HangListener, type ReplicaClient } from './replica-threads.js';
import { SqliteCopy } from './sqlite-copy.js';
import { Verifications } from './verifications.js';
import { cloneLogPoint } from './worker-jobs.js';

/** One step reads this much of a durable replica's file from the media. */
const VERIFY_READ_BYTES = 1 * MiB;
const FILE = 'replica.sqlite';
const JOURNAL = `${FILE}-journal`;
const NEW_FILE = `${FILE}.new`;

/** Ends a rollback journal that names a super-journal, as `readSuperJournal` of SQLite's pager.c has it. */
const JOURNAL_MAGIC = Buffer.from('d9d505f920a163d7', 'hex');

export interface ReplicaStoreOptions {
  readonly clock: Clock;
  readonly log: Log;
  /**
   * The threads to share with other stores. They hold an encrypted pool's keys. By default the store creates its own,
   * without keys.
   */
  readonly threads?: ReplicaThreads;
}

/** What the replicas of one store have in common. */
interface Shared {
  readonly log: Log;
  readonly threads: ReplicaThreads;
  readonly suspects: Set<string>;
}

export class SqliteDurableReplica implements DurableReplica {
  readonly #voter: Disk;
  readonly #directory: string;
  readonly #log: Log;
  readonly #worker: ReplicaClient;
  /** Absolute path of the directory, for SQLite. */
  #base = '';
  #point: LogPoint | undefined;
  /** Calls run one at a time. */
  readonly #calling = new Mutex();
  #calls = 0;
  #closed = false;
  #damage: string | undefined;
  /** Ids of the disks whose replicas are suspect; the store's. */
  readonly #suspects: Set<string>;
  readonly #verifications = new Verifications((call) => this.#whileOpen(call));
  /** The last `prepareCopy`, which runs concurrently with the other calls. */
  #copying: Promise<unknown> = Promise.resolve();

  /** Use `SqliteReplicaStore.open`. */
  constructor(voter: Disk, directory: string, { log, threads, suspects }: Shared, listener: HangListener) {
    this.#suspects = suspects;
    this.#voter = voter;
    this.#directory = directory;
    this.#log = log;
    this.#worker = threads.client(detailOf(voter, directory), listener);
  }

  get point(): LogPoint | undefined {
    return this.#point;
  }

  get damage(): string | undefined {
    return this.#damage;
  }

  /** Opens the existing replica, or creates an empty one. */
  open(): Promise<void> {
    return this.#exclusive(async () => {
      const disk = this.#voter;
      await disk.makeDirectory(this.#directory);
      await disk.syncDirectory(parentOf(this.#directory));
      this.#base = await disk.externalPath(this.#directory);
      const names = await disk.list(this.#directory);
      // SQLite opens the path even if it is a symbolic link or a device, which would not be our file.
      const there = names.includes(FILE) && (await this.#isFile(FILE));
      // Remove an unfinished copy, a journal without its database, and write-ahead files, which our durable replicas
      // never have.
      for (const name of names) {
        if (name.startsWith(FILE) && !(there && (name === FILE || name === JOURNAL))) await this.#remove(name);
      }
      if (there && names.includes(JOURNAL)) await this.#disarmJournal();
      await this.#stand(!there);
      if (this.#point !== undefined) return;
      disk.health.checksumErrors++;
      this.#log('warn', 'a replica of the index is damaged', {
        disk: disk.directory,
        path: posix.join(this.#directory, FILE),
      });
    });
  }

  apply(sequence: LogSequence): Promise<void> {
    return this.#exclusive(async () => {
      const at = this.#usable();
      const { disk, from, to } = sequence;
      assert(
        from.position === at.position && to.position > from.position,
        `entries ${from.position + 1} … ${to.position} applied at ${at.position}`,
      );
      assert(to.epoch >= from.epoch, `entry of epoch ${to.epoch} after epoch ${from.epoch}`);
      const pieces = await Promise.all(
        sequence.pieces.map(async (piece) => ({ ...piece, path: await disk.externalPath(piece.path) })),
      );
      const files = { pieces, from: cloneLogPoint(from), to: cloneLogPoint(to) };
      try {
        await this.#verifications.write((tallies) =>
          this.#worker.request<'apply'>({ kind: 'apply', path: this.#path(FILE), run: files, tallies }),
        );
        this.#point = files.to;
      } catch (error) {
        const damaged = error instanceof JobError ? error.damaged : 'own';
        if (damaged === 'log' && (error as OperatingError).code === 'EBADMSG') disk.health.checksumErrors++;
        else if (damaged === 'log') disk.health.readErrors++;
        else if (error instanceof OperatingError && error.code !== 'ETIMEDOUT') this.#voter.health.writeErrors++;
        if (damaged === 'own') this.#distrust();
        throw error;
      }
    });
  }

  async verify(pause: VerificationPause): Promise<string | undefined> {
    const damage =
      (await this.#readMedia(pause)) ??
      (await this.#verifications.run(
        (tally) =>
          this.#worker.request<'verify'>({
            kind: 'verify',
            path: this.#path(FILE),
            use: 'durable',
            tally,
            at: cloneLogPoint(this.#usable()),
          }),
        pause,
      ));
    this.#damage = damage;
    if (damage === undefined) return undefined;
    this.#suspects.add(this.#voter.id);
    this.#voter.health.checksumErrors++;
    this.#log('error', 'a replica of the index is damaged', { disk: this.#voter.directory, error: damage });
    return damage;
  }

  /**
   * Reads the entire file sequentially from the media. This finds unreadable sectors, and fills the page cache for the
   * walk in key order. Each read takes the lock, because closing a descriptor drops the locks that SQLite holds on the
   * file.
   */
  async #readMedia(pause: VerificationPause): Promise<string | undefined> {
    const path = posix.join(this.#directory, FILE);
    const read = async (offset: number): Promise<number> => {
      if (offset === 0) await dropCache(this.#voter, path);
      return (await withFile(this.#voter, path, (file) => file.read(offset, VERIFY_READ_BYTES))).length;
    };
    for (let offset = 0; ; offset += VERIFY_READ_BYTES) {
      const found = await this.#whileOpen(() => read(offset).catch(describeDamage));
      if (typeof found === 'string') return found;
      await pause(found);
      if (found < VERIFY_READ_BYTES) return undefined;
    }
  }

  shrink(rewrites = false): Promise<boolean> {
    return this.#exclusive(async () => {
      if (this.#point === undefined || this.#damage !== undefined) return false;
      try {
        return await this.#worker.request<'shrink'>({
          kind: 'shrink',
          path: this.#path(FILE),
          use: 'durable',
          rewrites,
        });
      } catch (error) {
        this.#distrust();
        throw error;
      }
    });
  }

  rebuildFrom(source: ReplicaSource): Promise<void> {
    return this.#exclusive(async () => {
      this.#point = undefined;
      await this.#release();
      await this.#install(await this.#copy(source));
    });
  }

  async prepareCopy(source: ReplicaSource): Promise<PreparedCopy> {
    this.#checkOpen();
    const copying = this.#copy(source);
    this.#copying = copying.catch(reportIfBug);
    const point = await copying;
    return { point, install: () => this.#whileOpen(() => this.#install(point)) };
  }

  /** Leaves a verified and synced copy under the temporary name. */
  async #copy(source: ReplicaSource): Promise<LogPoint> {
    assert(
      source instanceof SqliteCopy || (source instanceof SqliteDurableReplica && source !== this),
      'a replica copies another one of its kind',
    );
    const disk = this.#voter;
    await this.#removeAll([NEW_FILE, `${NEW_FILE}-journal`]);
    this.#base = await disk.externalPath(this.#directory);
    const copy = async (): Promise<LogPoint> => {
      await this.#create(NEW_FILE);
      return source.lend((from) =>
        this.#worker.request<'copy'>({ kind: 'copy', from, to: this.#path(NEW_FILE), pages: true }),
      );
    };
    const point = await copy().catch(async (error: unknown) => {
      const { onFull } = disk;
      if (!isErrno(error, 'ENOSPC') || onFull === undefined) throw error;
      // Release the disk's emergency reserve and try again.
      await onFull();
      return copy();
    });
    await this.#sync(NEW_FILE);
    return point;
  }

  async #install(point: LogPoint): Promise<void> {
    const disk = this.#voter;
    this.#point = undefined;
    await this.#release();
    // The old database goes before its journal, and both before the new one comes: a journal never meets a database
    // that is not its own.
    await this.#removeAll([FILE, JOURNAL]);
    this.#suspects.delete(disk.id);
    await disk.syncDirectory(this.#directory);
    await disk.rename(posix.join(this.#directory, NEW_FILE), posix.join(this.#directory, FILE));
    await this.#stand(false);
    if (this.point?.position !== point.position) {
      throw new OperatingError('EIO', 'a new copy of the index replica failed verification', { disk: disk.directory });
    }
  }

  reset(): Promise<void> {
    return this.#exclusive(async () => {
      this.#point = undefined;
      await this.#release();
      await this.#removeAll([FILE, JOURNAL]);
      this.#base = await this.#voter.externalPath(this.#directory);
      await this.#stand(true);
    });
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    const last = this.#calling.idle();
    this.#closed = true;
    await last;
    await this.#copying;
    this.#point = undefined;
    try {
      await this.#release();
    } catch (error) {
      crashOnBug(error);
      // What was applied was durable before; a disk that fails now takes nothing away.
      this.#log('warn', 'could not close a replica', { disk: this.#voter.directory, error: String(error) });
    }
    await this.#worker.end();
  }

  /**
   * Lends the file for reading. Nothing changes it until `use` ends. If it proves to be damaged, this replica loses its
   * point.
   * @throws OperatingError EIO if the replica has no point; any error of `use`
   */
  lend<T>(use: (path: string) => Promise<T>): Promise<T> {
    return this.#whileOpen(async () => {
      this.#usable();
      try {
        return await use(this.#path(FILE));
      } catch (error) {
        if (error instanceof JobError && error.damaged === 'source') {
          this.#distrust();
          this.#voter.health.checksumErrors++;
          this.#log('error', 'a replica of the index is damaged', {
            disk: this.#voter.directory,
            error: error.message,
          });
        }
        throw error;
      }
    });
  }

  /** Opens a file for reading; undefined where it is a link, or no regular file: none of ours. */
  async #openFile(name: string): Promise<DiskFile | undefined> {
    try {
      return await this.#voter.open(posix.join(this.#directory, name));
    } catch (error) {
      if (isErrno(error, 'ELOOP') || isErrno(error, 'EINVAL')) return undefined;
      throw error;
    }
  }

  async #isFile(name: string): Promise<boolean> {
    const file = await this.#openFile(name);
    await file?.close();
    return file !== undefined;
  }

  /**
   * A journal can name a super-journal, which SQLite deletes after the rollback, whatever file on this machine that is.
   * Our journals never do, so such a journal was crafted. Appending one byte turns it into an ordinary journal.
   */
  async #disarmJournal(): Promise<void> {
    const file = await this.#openFile(JOURNAL);
    if (file === undefined) return this.#remove(JOURNAL);
    let size: number;
    try {
      size = await file.size();
      const end = await file.read(Math.max(0, size - JOURNAL_MAGIC.length), JOURNAL_MAGIC.length);
      if (!JOURNAL_MAGIC.equals(end)) return;
    } finally {
      await file.close();
    }
    const written = await this.#voter.open(posix.join(this.#directory, JOURNAL), { write: true });
    await written.write(size, [Buffer.alloc(1)]).finally(() => written.close());
  }

  /** Calls run one after the other. */
  #exclusive<T>(call: () => Promise<T>): Promise<T> {
    assert(!this.#closed, 'the replica is closed');
    assert(this.#calls < REPLICA_CALLS_MAX, 'too many calls wait for a replica');
    this.#calls++;
    return this.#calling.enqueue(call).finally(() => {
      this.#calls--;
    });
  }

  /** The same for callers that cannot know whether the voter has gone offline since their last call. */
  async #whileOpen<T>(call: () => Promise<T>): Promise<T> {
    this.#checkOpen();
    return this.#exclusive(call);
  }

  #checkOpen(): void {
    if (this.#closed) {
      throw new OperatingError('EBADF', 'the replica was closed: its voter is offline', {
        disk: this.#voter.directory,
      });
    }
  }

  #distrust(): void {
    this.#point = undefined;
    this.#suspects.add(this.#voter.id);
  }

  #usable(): LogPoint {
    if (this.#point !== undefined) return this.#point;
    throw new OperatingError('EIO', 'the replica is unusable until it is rebuilt', {
      disk: this.#voter.directory,
      path: posix.join(this.#directory, FILE),
    });
  }

  /** No thread has the file open afterwards. */
  async #release(): Promise<void> {
    await this.#worker.request<'close'>({ kind: 'close', path: this.#path(FILE) });
  }

  #path(name: string): string {
    return posix.join(this.#base, name);
  }

  /** Opens the file and reads its point. The file's name is made durable before the replica is used. */
  async #stand(create: boolean): Promise<void> {
    const suspect = this.#suspects.has(this.#voter.id);
    if (create) await this.#create(FILE);
    const point = await this.#worker.request<'open'>({ kind: 'open', path: this.#path(FILE), create, suspect });
    await this.#voter.syncDirectory(this.#directory);
    this.#point = point;
    this.#damage = undefined;
    this.#verifications.restart();
    if (point !== undefined) this.#suspects.delete(this.#voter.id);
  }

  /** The disk gives a new file to the pool's owner, and SQLite gives a journal to the owner of its database. */
  async #create(name: string): Promise<void> {
    const file = await this.#voter.open(posix.join(this.#directory, name), { create: true, write: true });
    await file.close();
  }

  async #sync(name: string): Promise<void> {
    const file = await this.#voter.open(posix.join(this.#directory, name), { write: true });
    try {
      await file.sync();
    } finally {
      await file.close();
    }
  }

  async #removeAll(names: readonly string[]): Promise<void> {
    const there = await this.#voter.list(this.#directory);
    for (const name of names) {
      if (there.includes(name)) await this.#remove(name);
    }
  }

  #remove(name: string): Promise<void> {
    return this.#voter.unlink(posix.join(this.#directory, name));
  }
}

function parentOf(directory: string): string {
  const parent = posix.dirname(directory);
  return parent === '.' ? '' : parent;
}

function detailOf(voter: Disk, directory: string): ErrorDetail {
  return {
    disk: voter.directory,
    path: posix.join(directory, FILE),
    hint: 'The replica will be rebuilt from another voter.',
  };
}

/** Opens durable replicas in SQLite. */
export class SqliteReplicaStore implements ReplicaStore {
  readonly #log: Log;
  readonly #threads: ReplicaThreads;
  /** Disks in which a thread hangs now. */
  readonly #hung = new WeakSet<Disk>();
  readonly #suspects = new Set<string>();

  constructor({ clock, log, threads }: ReplicaStoreOptions) {
    this.#log = log;
    this.#threads = threads ?? new ReplicaThreads(clock);
  }

  hurry(): void {
    this.#threads.hurry();
  }

  /** @throws OperatingError ETIMEDOUT while an earlier call hangs on this disk */
  async open(voter: Disk, directory: string): Promise<DurableReplica> {
    const detail = detailOf(voter, directory);
    if (this.#hung.has(voter)) {
      throw new OperatingError('ETIMEDOUT', 'a call to the index replica on this disk is hung', {
        ...detail,
        hint: 'The replica will be used again when the call returns or the disk is remounted.',
      });
    }
    const shared = { log: this.#log, threads: this.#threads, suspects: this.#suspects };
    const replica = new SqliteDurableReplica(voter, directory, shared, {
      hung: () => {
        voter.health.stalls++;
        this.#hung.add(voter);
        this.#log('error', 'a replica is hung on its disk; its thread was abandoned', {
          ...detail,
          threads: this.#threads.stuck,
        });
      },
      returned: () => {
        this.#hung.delete(voter);
        this.#log('info', 'a hung call to a replica has returned', { ...detail, threads: this.#threads.stuck });
      },
    });
    try {
      await replica.open();
    } catch (error) {
      await replica.close();
      throw error;
    }
    return replica;
  }
}

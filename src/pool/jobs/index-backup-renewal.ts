/**
 * Writes the index backups that moves of data call for, and then releases the blobs that were kept for the previous one
 * (I14, kept-blobs.ts). In a cluster the log's checkpoint must be renewed too, because a recovery may start from
 * either.
 *
 * Kept blobs wait for up to KEPT_BLOBS_MS, so that a busy repacker causes few backups. They are released sooner after a
 * conversion, while a disk is missing or leaving, and when their space is needed.
 *
 * A revocation calls for both too, so that no recovery undoes it (I24).
 */
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import { backupBytes, listBackups } from '../../engine/durability/recover/index-backups.js';
import type { DeadShards } from '../../engine/durability/repair/dead-shards.js';
import { Mutex } from '../../base/async/mutex.js';
import { within } from '../../base/async/waiting.js';
import { ignoreUntilRetry, ignoreAsUnknown } from '../../base/expected-errors.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { Task } from '../../base/tasks/task.js';
import type { Membership } from '../../data/disk/identity/membership.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { encodeSetting } from '../../metadata/index/schema/pool-rows.js';
import { revokedKey } from '../../metadata/index/schema/revocation-rows.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import type { ExternalLog } from '../../metadata/quorum/api/quorum-log.js';
import { whileOfflineText } from '../../base/values/disk-text.js';
import { BACKUP_STOP_MS } from '../limits.js';
import { indexGroup } from '../members/index-protection.js';
import type { BackupJobs } from './index-backup-job.js';

/** How often the daemon checks whether moves of data call for an early index backup. */
const RENEWAL_POLL_MS = 5000;
/**
 * Blobs are kept for an index backup for this long, or until they take this share of the free space. A new backup then
 * releases them.
 */
const KEPT_BLOBS_MS = 3_600_000;
const KEPT_FREE_SHARE = 0.25;
/** If the index has disks of its own, the blobs wait for the daily backup instead. */
const KEPT_BLOBS_PLACED_MS = 25 * 3_600_000;
/**
 * After such a backup, the next waits for this long, and for this multiple of its duration. Only a write that needs the
 * space does not.
 */
const RENEWAL_PAUSE_MS = 30_000;
const RENEWAL_PAUSE_FACTOR = 20;
/** After a disk has failed such a backup, a write that needs the space causes another attempt no sooner than this. */
const RENEWAL_RETRY_MS = 1000;
/** The next index backup is expected to be this much larger than the newest. */
const BACKUP_GROWTH = 1.25;
/**
 * The next index backup is expected to take at least this much for each inode, and this share of the data, which allows
 * 160 bytes for each full blob.
 */
const BACKUP_BYTES_PER_INODE = 100;
const BACKUP_SHARE_OF_DATA = 1 / 50_000;

interface IndexBackupRoomOptions extends Pick<ServiceDependencies, 'diskSet' | 'storage' | 'clock'> {
  readonly namespace: Pick<PoolNamespace, 'metadataStore'>;
  readonly backups: Pick<BackupJobs, 'completeStamp' | 'unpackedBytes'>;
}

/**
 * Tells the storage layer how much room the next index backup needs. A full pool frees the space of repacked blobs only
 * after a backup (I14), so users must not be able to take that room (I18).
 */
class IndexBackupRoom {
  /**
   * The size of the newest backup without unpacked data, and the stamp at which it was looked up. Another listing would
   * wake idle disks.
   */
  #newest: { readonly bytes: number; readonly stamp: number } | undefined;

  constructor(private readonly options: IndexBackupRoomOptions) {
    options.storage.reserveForIndexBackup(() => this.#nextBytes);
  }

  /** A pool can fill between two backups, and small files can arrive faster than they are packed. */
  get #nextBytes(): number {
    const { counters, unpackedBytes } = this.options.namespace.metadataStore;
    const estimatedBytes = counters.inodes * BACKUP_BYTES_PER_INODE + counters.usedBytes * BACKUP_SHARE_OF_DATA;
    return Math.max(estimatedBytes, (this.#newest?.bytes ?? 0) * BACKUP_GROWTH) + unpackedBytes;
  }

  /** Looks at the newest backup, unless it is known. */
  async update(): Promise<void> {
    const { completeStamp: stamp, unpackedBytes } = this.options.backups;
    if (this.#newest?.stamp === stamp) return;
    const wholeBytes = await this.#newestBytes();
    // The backup is compressed, so the unpacked data may have taken less of it. The rest has hardly shrunk then.
    const earlierBytes = Math.min(wholeBytes, this.#newest?.bytes ?? 0);
    this.#newest = { bytes: Math.max(wholeBytes - unpackedBytes, earlierBytes), stamp };
  }

  /** Returns the size of the largest among the disks' newest backups. A disk that cannot be read is passed over. */
  async #newestBytes(): Promise<number> {
    const { diskSet, clock } = this.options;
    let largestBytes = 0;
    const onlineDisks = diskSet
      .members()
      .map((member) => member.disk)
      .filter((disk) => disk !== undefined);
    for (const disk of onlineDisks) {
      const [newest] = (await listBackups(disk, clock.now().seconds).catch(ignoreAsUnknown)) ?? [];
      const bytes = newest && (await backupBytes(disk, newest.name).catch(ignoreAsUnknown));
      largestBytes = Math.max(largestBytes, bytes ?? 0);
    }
    return largestBytes;
  }
}

export interface RenewalOptions extends Pick<ServiceDependencies, 'diskSet' | 'storage' | 'tasks' | 'clock' | 'log'> {
  readonly namespace: Pick<PoolNamespace, 'kept' | 'space' | 'metadataStore' | 'unreadable'>;
  readonly backups: Pick<BackupJobs, 'completeStamp' | 'unpackedBytes' | 'renew' | 'lacksCopies'>;
  readonly external: Pick<ExternalLog, 'renewCheckpoint'> | undefined;
  readonly index: Pick<IndexStore, 'get' | 'transact' | 'writable'>;
  readonly deadDisks?: Pick<DeadShards, 'absent' | 'hasShards'> | undefined;
  readonly onReleased: () => void;
}

export class IndexBackupRenewal {
  /** Why the last attempt failed, while it is still needed. */
  failure: OperatingError | undefined;
  readonly #options: RenewalOptions;
  readonly #task: Task;
  readonly #lock = new Mutex();
  readonly #room: IndexBackupRoom;
  /** When the kept blobs have waited long enough. Those of an earlier daemon have. */
  #dueMs: number | undefined = -Infinity;
  #notBeforeMs = -Infinity;
  /** A revocation waits only for the part of the pause that limits the load. */
  #restedMs = -Infinity;
  /** After a failure, when `releaseNow` tries again. */
  #retryAtMs = -Infinity;
  #releasedStamp = 0;
  /** The membership for which the copies of the newest backup were counted. */
  #counted: Membership | undefined;

  constructor(options: RenewalOptions) {
    this.#options = options;
    this.#room = new IndexBackupRoom(options);
    this.#task = options.tasks.add({
      name: 'index-backup-renewal',
      what: 'the index backup that must precede freeing the old copies of moved data',
      effect: 'writes',
      everyMs: RENEWAL_POLL_MS,
      step: () => this.#lock.enqueue(() => this.#round()),
      undone: () => this.failure,
    });
  }

  start(): void {
    this.#options.namespace.space.releaseFailure = () => this.failure;
    this.#task.start();
  }

  async stop(): Promise<void> {
    await this.#task.stop();
    await this.#lock.idle();
  }

  /** Writes the backup that a revocation calls for, before the pool closes. */
  async finish(): Promise<void> {
    const writing = this.#lock.enqueue(() => this.#coverRevocation());
    await within(this.#options.clock, BACKUP_STOP_MS, writing.catch(ignoreUntilRetry));
  }

  /** The backup of an empty pool would put off that of its first files for a whole interval. */
  async #coverRevocation(): Promise<void> {
    const { index, namespace } = this.#options;
    const isEmpty = namespace.metadataStore.counters.inodes <= 1;
    if (!index.writable || isEmpty || (await index.get(revokedKey())) === undefined) return;
    // The marker stays until the backup is complete, and a later revocation replaces its value.
    const begun = encodeSetting('begun');
    await index.transact(async (tx) => tx.put(revokedKey(), begun));
    if (!(await this.#attempt(true))) return;
    await index.transact(async (tx) => {
      if ((await tx.get(revokedKey()))?.equals(begun) === true) tx.delete(revokedKey());
    });
  }

  /** Asks for a release soon. */
  hurry(): void {
    this.#dueMs = -Infinity;
  }

  /**
   * Releases all kept blobs at once, unless that has just failed. Resolves with true if there were any, and they are
   * released.
   */
  releaseNow(): Promise<boolean> {
    const { namespace, clock } = this.#options;
    return this.#lock.enqueue(async () => {
      if (this.failure !== undefined && clock.monotonicMs() < this.#retryAtMs) return false;
      return (await namespace.kept.any()) && this.#attempt(true);
    });
  }

  /**
   * Gives the newest backup the copies that the present voters call for. Resolves with the error if that fails; it is
   * then tried again.
   */
  coverNow(): Promise<OperatingError | undefined> {
    return this.#lock.enqueue(async () => ((await this.#cover()) ? undefined : this.failure));
  }

  /** Requests a new count of the copies of the newest backup, because a disk has died. */
  recount(): void {
    this.#counted = undefined;
  }

  async #cover(): Promise<boolean> {
    return !(await this.#options.backups.lacksCopies()) || this.#attempt(true);
  }

  async #round(): Promise<void> {
    const { namespace, backups, diskSet, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const { membership } = diskSet;
    await this.#room.update();
    if (nowMs >= (this.failure === undefined ? this.#restedMs : this.#notBeforeMs)) await this.#coverRevocation();
    // The disks that are leaving may hold the newest backup, and a higher parity calls for more copies.
    if (membership !== this.#counted && nowMs >= this.#notBeforeMs && (await this.#cover())) this.#counted = membership;
    if (!(await namespace.kept.any())) {
      this.#dueMs = undefined;
      if (membership === this.#counted) this.failure = undefined;
      this.#releasedStamp = backups.completeStamp;
      return;
    }
    // A backup goes to disks without a vote, which should stay asleep if the operator has placed the index.
    const keptMs = (await indexGroup(this.#options.index)) === '' ? KEPT_BLOBS_MS : KEPT_BLOBS_PLACED_MS;
    this.#dueMs ??= nowMs + keptMs;
    const isDue = nowMs >= this.#dueMs || this.#isUrgent();
    if (isDue && nowMs >= this.#notBeforeMs) await this.#attempt(true);
    else if (backups.completeStamp > this.#releasedStamp && this.failure === undefined) await this.#attempt(false);
  }

  /** Heal and drain should not spend their time on kept blobs. */
  #isUrgent(): boolean {
    const { namespace, diskSet, deadDisks } = this.#options;
    if (namespace.kept.bytes > namespace.space.freeBytesOf() * KEPT_FREE_SHARE) return true;
    const settled = deadDisks?.hasShards === false ? deadDisks.absent : [];
    const disks = diskSet.members().filter(({ member }) => member.role === 'data' && !settled.includes(member.number));
    return disks.some(({ member, disk }) => member.state !== 'active' || disk === undefined);
  }

  /** @param renews false if another backup has been completed since the last release */
  async #attempt(renews: boolean): Promise<boolean> {
    const { namespace, backups, external, clock, log, onReleased } = this.#options;
    const startMs = clock.monotonicMs();
    const dueMs = this.#dueMs;
    try {
      await this.#checkReadable();
      if (renews) {
        this.#dueMs = undefined;
        await backups.renew(() => this.#checkRunning());
      }
      const stamp = backups.completeStamp;
      await external?.renewCheckpoint();
      await namespace.kept.release(stamp);
      await this.#room.update();
      this.#releasedStamp = stamp;
      this.failure = undefined;
      onReleased();
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (this.failure === undefined && !this.#task.stopped) {
        log('warn', `the index backup could not be renewed: ${error.message}`);
      }
      this.failure = error;
      this.#dueMs ??= dueMs;
    }
    const endMs = clock.monotonicMs();
    if (renews || this.failure !== undefined) {
      this.#restedMs = endMs + RENEWAL_PAUSE_FACTOR * (endMs - startMs);
      this.#notBeforeMs = Math.max(endMs + RENEWAL_PAUSE_MS, this.#restedMs);
      this.#retryAtMs = this.failure?.code === 'ENOSPC' ? this.#notBeforeMs : endMs + RENEWAL_RETRY_MS;
    }
    return this.failure === undefined;
  }

  /** The kept blobs, and the backup that refers to them, may be all that is left of data that has moved (I21). */
  async #checkReadable(): Promise<void> {
    const { kept, unreadable } = this.#options.namespace;
    const disks = (await kept.any()) ? await unreadable.findAwaitedDisks() : [];
    if (disks.length === 0) return;
    throw new OperatingError(
      'EIO',
      `old copies are kept, because some data cannot be read ${whileOfflineText(disks)}`,
      {
        hint: 'Bring the disks back. If they are dead, replace them with "ostraka disk replace --force".',
      },
    );
  }

  #checkRunning(): void {
    if (this.#task.stopped) throw new OperatingError('ECANCELED', 'the pool is closing');
  }
}

/**
 * Monitors one member of a pool: it holds the open disk, or the reason why the disk is offline and the time of the next
 * retry. watched-disk-set.ts owns one watch per member.
 *
 *   offline ──check: opened, identified, locked──▶ online ──check: probe failed; takeOffline: I/O error, stall──▶
 *   offline
 *
 * A disk whose file system becomes read-only also goes offline, unless the set needs it for reads. It then stays open
 * as a read-only member until it accepts writes again.
 *
 * An absent disk, whose directory is missing or holds something else, is retried at every check. A disk that failed is
 * retried with exponential backoff. A disk is reopened only after all calls on the old handle have ended, so an old
 * failure is never blamed on the new handle.
 */
import { limitWait, type Clock } from '../../base/async/clock.js';
import type { OperatingError } from '../../base/errors.js';
import { asOperatingError, type ErrnoName } from '../../base/errors.js';
import { TRIAL_MS } from '../../base/limits.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import type { DiskHealth, Disk } from './device/disk.js';
import type { DiskState, SetMember, DiskSet } from './disk-set.js';
import type { PoolMember } from './identity/membership.js';
import { readSuperblock } from './identity/superblock-file.js';
import { SUPERBLOCK_FILE } from './identity/superblock.js';
import { dropCache } from './device/media.js';
import { ReserveFile } from './device/reserve-file.js';
import { tryWriting } from './device/trial.js';
import { DISK_PROBE_INTERVAL_MS, DISK_STALL_MS } from './limits.js';
import { isStoreAddress } from './identity/disk-opener.js';
import { diskError } from './device/disk-error.js';
import { ignoreInCleanup } from '../../base/expected-errors.js';

/** A disk that timed out is retried after 1 s, 2 s, 4 s and so on up to this, so that a slow disk does not flap. */
const LATE_RETRY_MS_MAX = 300_000;
/** The retry delay after a timeout returns to 1 s once the disk has stayed online this long. */
const LATE_STEADY_MS = 600_000;
/** The probe interval for an online disk that has had no read and no write for DISK_IDLE_MS. */
const IDLE_PROBE_INTERVAL_MS = 5_000;
const DISK_IDLE_MS = 10_000;
/** A disk that failed is retried after 1 s, 2 s, 4 s and so on up to this, so that a dying disk does not flap. */
const DISK_RETRY_MS_MAX = 30_000;
/**
 * A store that cannot be opened is tried this often, however long the outage lasts. The attempts hold up no read or
 * write.
 */
const STORE_RETRY_MS = 3000;
/** The retry delay after other failures returns to 1 s once the disk has stayed online this long. */
const DISK_STEADY_MS = 60_000;
/** A probe that takes longer makes its disk suspect. A disk that is merely busy answers within this time. */
const DISK_SUSPECT_MS = 2_000;
/** A disk stays suspect for this long after a call on it failed. */
const DISK_SUSPICION_MS = 10_000;
/**
 * How often a store is probed. Each probe is a request that a provider may bill, and failed I/O reveals an outage
 * sooner.
 */
export const STORE_PROBE_INTERVAL_MS = 5_000;
/** A probe may wait behind queued calls, each of which may take DISK_STALL_MS before the disk itself gives up. */
const PROBE_LIMIT_MS = 2 * DISK_STALL_MS;
const absentCodes: ReadonlySet<ErrnoName> = new Set(['ENOENT', 'ENOTDIR', 'ESTALE']);

/** The errors that mean that the machine lacks a resource. They are not the disk's fault. */
export const shortageCodes: ReadonlySet<ErrnoName> = new Set(['EAGAIN', 'ENOMEM', 'EMFILE', 'ENFILE', 'EINTR']);

/** The parts of the disk set that a watch uses. */
export interface DiskWatchOwner extends Pick<DiskSet, 'reportFailure'> {
  readonly clock: Clock;
  /** Whether the pool needs its read-only disks now. */
  readonly wantsReadOnly: boolean;
  /**
   * Opens, identifies and locks the member's disk at `directory`, and updates its superblock.
   * @param forReading also accepts a disk whose file system is read-only
   */
  open(member: PoolMember, directory: string, forReading: boolean): Promise<Disk>;
  /** Brings the superblock of an open disk up to date. */
  update(disk: Disk): Promise<void>;
  /** Reports that the disk's state has changed. */
  changed(watch: WatchedDisk): void;
  /** Reports that the reserve was released because the disk is full, or was allocated. */
  reserved(watch: WatchedDisk, held: boolean): void;
}

function sum(health: DiskHealth): number {
  return health.readErrors + health.writeErrors + health.syncErrors + health.checksumErrors + health.stalls;
}

export class WatchedDisk implements SetMember {
  member: PoolMember;
  /** The directory in which the disk is expected. */
  directory: string;
  /** Whether the disk's reads are repeatedly late. */
  slow = false;
  #disk: Disk | undefined;
  #reserve: ReserveFile | undefined;
  #reason: OperatingError | undefined;
  #readOnly = false;
  /** Whether the disk has shown that its device works since it became a read-only member. */
  #hasReadMedia = false;
  #earlierErrors = 0;
  #checking: Promise<void> | undefined;
  /** A check that starts after the running one, for callers that need a current result. */
  #checkingAgain: Promise<void> | undefined;
  #closing: Promise<void> = Promise.resolve();
  #closed = false;
  #failuresInRow = 0;
  #retryAtMs = 0;
  #onlineSinceMs = 0;
  /** When the probe under way began. */
  #probingSinceMs: number | undefined;
  #probedMs = -Infinity;
  #reserveCheckedMs = -Infinity;
  #used: { readonly operations: number | undefined; readonly atMs: number } = { operations: undefined, atMs: 0 };
  #suspectUntilMs = -Infinity;
  #failures = 0;
  #returned: boolean;
  readonly #owner: DiskWatchOwner;

  /** @param returned the member joins a set that is already in use */
  constructor(owner: DiskWatchOwner, member: PoolMember, directory: string, returned = false) {
    this.#owner = owner;
    this.#returned = returned;
    this.member = member;
    this.directory = directory;
  }

  get disk(): Disk | undefined {
    return this.#disk;
  }

  get readOnly(): boolean {
    return this.#readOnly;
  }

  get reservedBytes(): number {
    return this.#reserve?.heldBytes ?? 0;
  }

  /** Runs the regular checks. A local disk that has long been unused gets them less often. */
  tick(): void {
    const nowMs = this.#owner.clock.monotonicMs();
    const traffic = this.#disk?.remote || this.#readOnly ? undefined : this.#disk?.traffic?.();
    const operations = traffic && traffic.read.operations + traffic.write.operations;
    if (operations === undefined || operations !== this.#used.operations) this.#used = { operations, atMs: nowMs };
    const isIdle = nowMs - this.#used.atMs >= DISK_IDLE_MS;
    const isDue = (lastMs: number): boolean =>
      !isIdle || nowMs - lastMs >= IDLE_PROBE_INTERVAL_MS - DISK_PROBE_INTERVAL_MS / 2;
    if (isDue(this.#probedMs)) void this.check();
    if (!isDue(this.#reserveCheckedMs)) return;
    this.#reserveCheckedMs = nowMs;
    void this.checkReserve();
  }

  /** Allocates or releases the reserve, depending on the disk's free space. Never rejects. */
  async checkReserve(): Promise<void> {
    await this.#reserve?.check();
  }

  get state(): DiskState {
    if (!this.#disk) return 'offline';
    const nowMs = this.#owner.clock.monotonicMs();
    const late = this.#probingSinceMs !== undefined && nowMs - this.#probingSinceMs > DISK_SUSPECT_MS;
    return this.slow || (late && this.#disk.isAlive?.() !== true) || nowMs < this.#suspectUntilMs
      ? 'suspect'
      : 'online';
  }

  get returned(): boolean {
    return this.#returned;
  }

  get reason(): OperatingError | undefined {
    return this.#reason;
  }

  get errors(): number {
    return this.#earlierErrors + (this.#disk ? sum(this.#disk.health) : 0);
  }

  /** Whether the disk is offline because its directory is missing or holds something else. */
  get absent(): boolean {
    return !this.#disk && this.#reason !== undefined && absentCodes.has(this.#reason.code);
  }

  /**
   * Opens the disk for the first time. Rejects only with EBUSY, if another process owns it. Any other error becomes
   * `reason`.
   */
  async start(): Promise<void> {
    // Open it through `check`, so that the next check does not open it a second time concurrently.
    await this.check(true);
    if (this.#reason?.code === 'EBUSY') throw this.#reason;
  }

  /**
   * Probes an online disk, or tries to reopen an offline one if a retry is due. Never rejects.
   * @param now ignores the retry delay, and does not reuse the result of a check that is already running
   */
  check(now = false): Promise<void> {
    if (this.#closed) return Promise.resolve();
    if (now && this.#checking) {
      this.#checkingAgain ??= this.#checking.then(() => {
        this.#checkingAgain = undefined;
        return this.check(true);
      });
      return this.#checkingAgain;
    }
    if (this.#disk) this.#noteFailures(this.#disk);
    if (!this.#disk && !now && this.#owner.clock.monotonicMs() < this.#retryAtMs) return Promise.resolve();
    if (this.#disk?.remote && !now && this.#owner.clock.monotonicMs() - this.#probedMs < STORE_PROBE_INTERVAL_MS) {
      return Promise.resolve();
    }
    this.#checking ??= (this.#disk ? this.#probe(this.#disk) : this.#bringOnline()).finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  /** Takes the disk offline. Calls on its open files fail from now on. */
  takeOffline(error: OperatingError): void {
    const disk = this.#disk;
    if (!disk) return;
    this.#readOnly = false;
    const nowMs = this.#owner.clock.monotonicMs();
    const steadyMs = error.code === 'ETIMEDOUT' ? LATE_STEADY_MS : DISK_STEADY_MS;
    if (nowMs - this.#onlineSinceMs >= steadyMs) this.#failuresInRow = 0;
    this.#earlierErrors = this.errors;
    this.#disk = undefined;
    this.#reserve?.end();
    this.#reserve = undefined;
    this.slow = false;
    this.#noteFailure(error);
    this.#closing = this.#limit(disk.close(), 'closing it').catch(ignoreInCleanup);
    this.#owner.changed(this);
  }

  /** Makes the disk a read-only member. Listeners see it go offline and return, but reads are not interrupted. */
  keepForReading(error: OperatingError): void {
    const disk = this.#disk;
    if (!disk || this.#readOnly) return;
    this.#reserve?.end();
    this.#reserve = undefined;
    this.#disk = undefined;
    this.#reason = error;
    this.#owner.changed(this);
    this.#disk = disk;
    this.#reason = undefined;
    this.#readOnly = true;
    this.#hasReadMedia = false;
    this.#returned = true;
    this.#owner.changed(this);
  }

  /** Counts an error that the disk's own calls do not see. */
  count(kind: 'read' | 'write' | 'sync' | 'checksum'): void {
    if (this.#disk) this.#disk.health[`${kind}Errors`]++;
    else this.#earlierErrors++;
  }

  async close(): Promise<void> {
    this.#closed = true;
    const disk = this.#disk;
    this.#earlierErrors = this.errors;
    this.#disk = undefined;
    this.#reserve?.end();
    if (disk) this.#closing = this.#limit(disk.close(), 'closing it').catch(ignoreInCleanup);
    const checking = this.#checking ?? Promise.resolve();
    // An attempt to bring back a disk that stalled probably hangs as well. If it ever succeeds, it closes the disk
    // itself.
    if (this.#reason?.code === 'ETIMEDOUT') await this.#limit(checking, 'a retry', 2 * TRIAL_MS).catch(ignoreInCleanup);
    else await checking;
    await this.#closing;
  }

  /** Makes the disk suspect after failed calls. Write errors do not count, because a full disk causes them too. */
  #noteFailures({ health }: Disk): void {
    const failures = health.readErrors + health.syncErrors + health.stalls;
    if (failures > this.#failures) this.#suspect();
    this.#failures = failures;
  }

  #suspect(): void {
    this.#suspectUntilMs = this.#owner.clock.monotonicMs() + DISK_SUSPICION_MS;
  }

  #noteFailure(error: OperatingError, opening = false): void {
    this.#reason = error;
    const nowMs = this.#owner.clock.monotonicMs();
    if (absentCodes.has(error.code)) {
      this.#retryAtMs = nowMs;
    } else if (opening && isStoreAddress(this.directory)) {
      this.#retryAtMs = nowMs + STORE_RETRY_MS;
    } else {
      const maxMs = error.code === 'ETIMEDOUT' ? LATE_RETRY_MS_MAX : DISK_RETRY_MS_MAX;
      this.#failuresInRow++;
      this.#retryAtMs = nowMs + backoffMs({ firstMs: DISK_PROBE_INTERVAL_MS, maxMs }, this.#failuresInRow);
    }
  }

  async #bringOnline(): Promise<void> {
    await this.#closing;
    let disk: Disk;
    let readOnly = false;
    const failedBy = this.#reason?.code;
    try {
      disk = await this.#owner.open(this.member, this.directory, failedBy === 'EROFS' && this.#owner.wantsReadOnly);
      if (failedBy === 'ETIMEDOUT' || failedBy === 'EROFS') readOnly = !(await this.#try(disk, failedBy));
    } catch (thrown) {
      this.#noteFailure(asOperatingError(thrown, { disk: this.directory }), true);
      return;
    }
    if (this.#closed) {
      this.#closing = this.#limit(disk.close(), 'closing it').catch(ignoreInCleanup);
      return;
    }
    // A disk that failed returns as suspect. A disk that was merely absent does not.
    if (this.#reason !== undefined && !this.absent) this.#suspect();
    this.#returned ||= this.#reason !== undefined;
    this.#failures = 0;
    this.#disk = disk;
    this.#readOnly = readOnly;
    this.#hasReadMedia = false;
    if (!readOnly) this.#keepReserve(disk);
    this.#reason = undefined;
    this.#onlineSinceMs = this.#owner.clock.monotonicMs();
    this.#owner.changed(this);
  }

  #keepReserve(disk: Disk): void {
    // Witnesses lie on disks that are not ours to fill. A store has no log that would need the room.
    if (this.member.role !== 'data' || disk.remote) return;
    this.#reserve = new ReserveFile(disk, (held) => {
      this.#owner.reserved(this, held);
    });
  }

  /**
   * Makes a trial write to a disk that timed out or was read-only. After a timeout a local one must be quick. Resolves
   * with false if the disk is still read-only but is needed for reads.
   */
  async #try(disk: Disk, failedBy: ErrnoName): Promise<boolean> {
    try {
      await this.#limitLocal(
        disk,
        tryWriting(disk),
        'a trial write',
        failedBy === 'ETIMEDOUT' ? TRIAL_MS : PROBE_LIMIT_MS,
      );
      return true;
    } catch (error) {
      if (asOperatingError(error).code === 'EROFS' && this.#owner.wantsReadOnly) return false;
      this.#closing = this.#limit(disk.close(), 'closing it').catch(ignoreInCleanup);
      throw error;
    }
  }

  async #probe(disk: Disk): Promise<void> {
    this.#probedMs = this.#owner.clock.monotonicMs();
    this.#probingSinceMs = this.#probedMs;
    try {
      await this.#limitLocal(disk, disk.probe(), 'a probe');
      if (this.#readOnly) {
        if (!this.#hasReadMedia) await this.#limitLocal(disk, this.#readMedia(disk), 'a probe');
        await this.#tryAgain(disk);
      } else if (disk.writeRefusal) {
        const refusal = await disk.writeRefusal();
        if (refusal && this.#disk === disk) this.#owner.reportFailure(this.member.number, refusal);
      }
    } catch (thrown) {
      const error = asOperatingError(thrown, { disk: this.directory });
      // The disk may have gone offline during the probe, and even have been reopened.
      if (this.#disk === disk && !shortageCodes.has(error.code)) this.takeOffline(error);
    } finally {
      this.#probingSinceMs = undefined;
    }
  }

  /**
   * ext4 also becomes read-only when its device fails, and then answers from the caches. Such a disk must not count as
   * readable, nor stay open, which prevents its unmount. It cannot be opened again once its superblock is uncached.
   */
  async #readMedia(disk: Disk): Promise<void> {
    await dropCache(disk, SUPERBLOCK_FILE);
    await readSuperblock(disk);
    this.#hasReadMedia = true;
  }

  /** Makes a read-only member writable again if it accepts a trial write. */
  async #tryAgain(disk: Disk): Promise<void> {
    try {
      await this.#limit(tryWriting(disk), 'a trial write');
      await this.#owner.update(disk);
    } catch (thrown) {
      if (asOperatingError(thrown).code === 'EROFS') return;
      throw thrown;
    }
    if (this.#disk !== disk) return;
    this.#readOnly = false;
    this.#keepReserve(disk);
    this.#owner.changed(this);
  }

  #limitLocal(disk: Disk, work: Promise<void>, what: string, limitMs?: number): Promise<void> {
    return disk.remote ? work : this.#limit(work, what, limitMs);
  }

  /** Gives up waiting after `limitMs`. */
  #limit(work: Promise<void>, what: string, limitMs = PROBE_LIMIT_MS): Promise<void> {
    return new Promise((resolve, reject) => {
      const cancel = limitWait(this.#owner.clock, limitMs, () => {
        const fault = `stalled: ${what} has not finished after ${limitMs / 1000} s`;
        reject(diskError('ETIMEDOUT', this.directory, fault));
      });
      work.then(resolve, reject).finally(cancel);
    });
  }
}

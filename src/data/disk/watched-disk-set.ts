/**
 * Implements `DiskSet` over any `DiskOpener`. disk-set.ts has the contract, and disk-watch.ts the states of one disk.
 * The daemon opens the set before the rest of the pool and closes it last.
 *
 * Only one process may write to a pool (I9): all present disks are locked before any is used, and if another process
 * owns one, the whole pool is refused. A directory is never written unless its superblock identifies it as a member.
 */
import type { Cancel, Clock } from '../../base/async/clock.js';
import { must } from '../../base/assert.js';
import { Mutex } from '../../base/async/mutex.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { allSettled, asOperatingError, OperatingError, type ErrnoName } from '../../base/errors.js';
import type { DiskNumber, Uuid } from '../../base/data/ids.js';
import { MEMBERSHIP_TRIES_MAX } from '../../base/limits.js';
import type { Log } from '../../base/log.js';
import type { Disk } from './device/disk.js';
import type { DiskGate } from './identity/disk-gate.js';
import { forEachBounded, withDirectory, type DiskOpener, type OpenDirectory } from './identity/disk-opener.js';
import { takesWrites, type DiskChange, type DiskSet, type DiskState, type SetMember } from './disk-set.js';
import { WatchedDisk, shortageCodes, type DiskWatchOwner } from './disk-watch.js';
import { makeDisk } from './identity/initialise-disks.js';
import { isNewer, type PoolMember, type Membership } from './identity/membership.js';
import { MembershipWriter, type Fence } from './identity/membership-writer.js';
import { readSuperblock, updateSuperblock } from './identity/superblock-file.js';
import type { Superblock } from './identity/superblock.js';
import { DISK_PROBE_INTERVAL_MS } from './limits.js';
import { directoryError } from './device/disk-error.js';

/** How often the other known directories are searched for absent disks. */
const DISK_SEARCH_INTERVAL_MS = 5_000;

export interface WatchedDiskSetOptions {
  readonly opener: DiskOpener;
  readonly clock: Clock;
  /** The last known membership. A newer one on any of the pool's disks replaces it. */
  readonly membership: Membership;
  /** Directories to search in addition to those that the membership names. */
  readonly searchDirectories?: readonly string[];
  /** Refuses disks from another history. A pool that is being created has none. */
  readonly gate?: DiskGate;
  readonly log: Log;
}

/** The errors that are not the disk's fault: it is full, a record is bad, or the daemon caused them. */
const harmlessCodes: ReadonlySet<ErrnoName> = new Set(['ENOSPC', 'EDQUOT', 'EBADMSG', 'ENODATA', 'EEXIST', 'EBADF']);

export class WatchedDiskSet implements DiskSet, DiskWatchOwner {
  readonly clock: Clock;
  readonly #writer: MembershipWriter;
  readonly #options: WatchedDiskSetOptions;
  readonly #watches = new Map<DiskNumber, WatchedDisk>();
  readonly #listeners: DiskChange[] = [];
  /** Where `findAt` has found members. */
  readonly #named = new Map<DiskNumber, string>();
  #tick: Cancel | undefined;
  #searching = false;
  #searchedAtMs = 0;
  #started = false;
  #closed = false;
  /** A membership that a disk had and that is newer than the one in force. */
  #newerSeen: Membership | undefined;
  readonly #changing = new Mutex();
  endangered = false;
  parityMin = Infinity;
  leaving: DiskNumber | undefined;

  /** Use `openWatchedDiskSet`. */
  constructor(options: WatchedDiskSetOptions) {
    this.clock = options.clock;
    this.#options = options;
    this.#writer = new MembershipWriter(options.membership, {
      disk: (number) => this.members().find((each) => each.member.number === number && takesWrites(each))?.disk,
      failed: (number, error) => {
        options.log('warn', `the superblock of disk ${number} could not be brought up to date: ${error.message}`, {
          disk: number,
        });
      },
    });
  }

  get membership(): Membership {
    return this.#writer.current;
  }

  members(): readonly SetMember[] {
    return [...this.#watches.values()];
  }

  disk(number: DiskNumber): Disk | undefined {
    return this.#watches.get(number)?.disk;
  }

  state(number: DiskNumber): DiskState {
    return this.#watches.get(number)?.state ?? 'offline';
  }

  reportFailure(number: DiskNumber, error: OperatingError): void {
    const watch = this.#watches.get(number);
    // A file that is missing may mean that the whole directory was deleted: the probe tells.
    if (error.code === 'ENOENT') void watch?.check();
    else if (harmlessCodes.has(error.code) || shortageCodes.has(error.code)) return;
    else if (error.code === 'EROFS' && this.#tooFewWithout(watch)) watch?.keepForReading(error);
    else watch?.takeOffline(error);
  }

  countError(number: DiskNumber, kind: 'read' | 'write' | 'sync' | 'checksum'): void {
    this.#watches.get(number)?.count(kind);
  }

  reportSlow(number: DiskNumber, ms: number): void {
    const watch = this.#watches.get(number);
    if (!watch?.disk || watch.slow === ms > 0) return;
    watch.slow = ms > 0;
    if (ms > 0) {
      this.#options.log(
        'warn',
        `disk ${number} is slow: its reads take over ${Math.round(ms)} ms, so other disks are preferred`,
        describe(watch),
      );
    } else {
      this.#options.log('info', `disk ${number} is no longer slow`, describe(watch));
    }
  }

  onChange(listener: DiskChange): void {
    this.#listeners.push(listener);
  }

  async probeNow(): Promise<void> {
    if ([...this.#watches.values()].some((watch) => watch.absent)) await this.#search();
    await Promise.all([...this.#watches.values()].map((watch) => watch.check(true)));
  }

  async findAt(directory: string): Promise<PoolMember | undefined> {
    const found = await this.#readCandidates([directory]);
    const watch = [...this.#watches.values()].find(({ member, disk }) => disk === undefined && found.has(member.id));
    if (watch === undefined) return undefined;
    watch.directory = directory;
    this.#named.set(watch.member.number, directory);
    return watch.member;
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#tick?.();
    await this.#changing.idle();
    await this.#closeAll();
  }

  async #closeAll(): Promise<void> {
    await Promise.all([...this.#watches.values()].map((watch) => watch.close()));
    if (!this.#closed) this.#watches.clear();
  }

  async #openAll(): Promise<void> {
    const found = await this.#readCandidates(this.#candidates());
    for (const { superblock } of found.values()) {
      if (isNewer(superblock.membership, this.membership)) this.#writer.adopt(superblock.membership);
    }
    for (const member of this.membership.members) {
      this.#watches.set(
        member.number,
        new WatchedDisk(this, member, found.get(member.id)?.directory ?? member.directory),
      );
    }
    const watches = [...this.#watches.values()];
    // Lock one disk first. Two processes that start together could otherwise each lock some disks, and both would fail.
    const tried = new Set<WatchedDisk>();
    for (const watch of watches.filter(({ member }) => found.has(member.id))) {
      tried.add(watch);
      await this.#startAll([watch]);
      if (watch.disk !== undefined) break;
    }
    await this.#startAll(watches.filter((watch) => !tried.has(watch)));
  }

  async #startAll(watches: readonly WatchedDisk[]): Promise<void> {
    const outcomes = await allSettled(watches.map((watch) => watch.start()));
    const refused = outcomes.find((outcome) => outcome.status === 'rejected');
    if (!refused) return;
    await this.close();
    throw refused.reason;
  }

  async membershipStands(): Promise<boolean> {
    const stands = await Promise.all(
      [...this.#watches.values()].map(async (watch) => {
        if (watch.disk === undefined) return true;
        try {
          return !isNewer((await readSuperblock(watch.disk)).membership, this.membership);
        } catch (thrown) {
          // A disk that cannot be read must not count toward a majority.
          watch.takeOffline(asOperatingError(thrown, { disk: watch.directory }));
          return true;
        }
      }),
    );
    return stands.every(Boolean);
  }

  changeMembership(next: Membership, fence: Fence): Promise<Membership> {
    return this.#changing.enqueue(() => this.#change(next, fence));
  }

  /** Only `openWatchedDiskSet` calls this. @throws OperatingError EBUSY if another process owns a disk of the pool. */
  async start(): Promise<void> {
    for (let tries = 0; ; tries++) {
      await this.#openAll();
      if (this.#newerSeen === undefined && this.wantsReadOnly) {
        await this.#startAll([...this.#watches.values()].filter(({ reason }) => reason?.code === 'EROFS'));
      }
      // The superblocks were read under the locks, so no other process can change them now.
      const newer = this.#newerSeen;
      if (newer === undefined) break;
      this.#newerSeen = undefined;
      await this.#closeAll();
      if (tries >= MEMBERSHIP_TRIES_MAX) {
        throw new OperatingError(
          'ESTALE',
          `the members of pool "${newer.poolName}" kept changing while it was being opened`,
          {
            hint: 'Try again.',
          },
        );
      }
      this.#writer.adopt(newer);
    }
    for (const watch of this.#watches.values()) {
      if (watch.reason) {
        this.#options.log('warn', `disk ${watch.member.number} is absent: ${watch.reason.message}`, describe(watch));
      }
    }
    this.#started = true;
    this.#arm();
  }

  /**
   * Whether the pool would need its read-only disks if `watch` were not writable. It needs them for a majority of the
   * log, for a drain, for data that already lacks shards, and when m data disks are missing, because any further damage
   * would then lose data.
   */
  #tooFewWithout(watch: WatchedDisk | undefined): boolean {
    const { members, m } = this.membership;
    const data = members.filter(({ role }) => role === 'data');
    if (this.endangered || data.some(({ state }) => state === 'draining')) return true;
    const there = this.members().filter((each) => each !== watch && takesWrites(each));
    const voters = members.filter(({ voter }) => voter).length;
    const missing =
      data.length - there.filter(({ member }) => member.role === 'data' && member.state !== 'failed').length;
    return there.filter(({ member }) => member.voter).length <= voters / 2 || missing >= Math.min(m, this.parityMin);
  }

  /**
   * Brings read-only disks online while they are needed, and takes them offline when enough other disks are writable.
   */
  #arrangeReadOnly(): void {
    const wanted = this.wantsReadOnly;
    for (const watch of this.#watches.values()) {
      if (wanted && watch.reason?.code === 'EROFS') {
        void watch.check(true);
      } else if (!wanted && watch.readOnly) {
        watch.takeOffline(
          new OperatingError('EROFS', 'its file system is read-only, and enough other disks are writable', {
            disk: watch.directory,
          }),
        );
      }
    }
  }

  // DiskWatchOwner

  get wantsReadOnly(): boolean {
    return this.#tooFewWithout(undefined);
  }

  async open(member: PoolMember, directory: string, forReading: boolean): Promise<Disk> {
    if (member.state === 'failed' && !member.voter) {
      throw new OperatingError(
        'ENODEV',
        `disk ${member.number} was marked as failed by a replacement or a forced removal`,
        {
          disk: directory,
        },
      );
    }
    const { opener, gate } = this.#options;
    // Every probe identifies the disk again. The gate is asked only once, before the lock is taken.
    let admitted = false;
    const disk = await opener.openDisk(
      directory,
      async (opened) => {
        const superblock = await readSuperblock(opened);
        this.#checkIdentity(member, directory, superblock);
        if (!admitted) await gate?.admit(opened, superblock);
        admitted = true;
        return superblock.diskId;
      },
      forReading,
    );
    try {
      await gate?.enter(disk);
      await this.update(disk);
      return disk;
    } catch (error) {
      // A full or read-only disk can still be read. It gets the newer membership when it accepts writes again.
      if (error instanceof OperatingError && (error.code === 'ENOSPC' || (error.code === 'EROFS' && forReading))) {
        return disk;
      }
      await disk.close();
      throw error;
    }
  }

  async update(disk: Disk): Promise<void> {
    // Read it again under the lock, when no other process can change it.
    const { membership: seen } = await readSuperblock(disk);
    this.#writer.saw(seen);
    if (isNewer(seen, this.membership)) {
      // The newer membership comes from a change that never took effect. Once the log has a leader, the next change
      // overrides it (see `#change`).
      if (isNewer(seen, this.#newerSeen)) this.#newerSeen = seen;
    } else if (isNewer(this.membership, seen) && this.#options.gate?.contested !== true) {
      await updateSuperblock(disk, this.membership);
    }
  }

  changed(watch: WatchedDisk): void {
    if (!this.#started || this.#closed) return;
    const { number } = watch.member;
    if (watch.disk) {
      this.#options.log(
        'info',
        `disk ${number} is online${watch.readOnly ? ' (read-only)' : ''}: ${watch.directory}`,
        describe(watch),
      );
    } else {
      this.#options.log('warn', `disk ${number} is offline: ${watch.reason?.message ?? ''}`, describe(watch));
    }
    for (const listener of this.#listeners) listener(number, watch.disk, watch.reason);
  }

  reserved(watch: WatchedDisk, held: boolean): void {
    const { number } = watch.member;
    if (held) {
      this.#options.log('info', `disk ${number} has allocated its reserve space`, describe(watch));
    } else {
      this.#options.log(
        'warn',
        `disk ${number} is full: its reserve space was released so that files can be deleted`,
        describe(watch),
      );
    }
  }

  // Changing the membership

  async #change(next: Membership, fence: Fence): Promise<Membership> {
    const created: OpenDirectory[] = [];
    try {
      const changed = await this.#writer.change(next, fence, async (stamped) => {
        for (const member of stamped.members) {
          if (!this.#watches.has(member.number)) created.push(await this.#makeDisk(member, stamped));
        }
      });
      // The watches lock the new ones again.
      for (const directory of created.splice(0)) await directory.close();
      await this.#watchMembers();
      return changed;
    } finally {
      for (const directory of created) await directory.close();
    }
  }

  /** Makes a directory a disk of this pool. It stays locked until the change is written. */
  async #makeDisk(member: PoolMember, membership: Membership): Promise<OpenDirectory> {
    const other = this.members().find(({ disk }) => disk !== undefined)?.disk;
    const { settings, features, keySlots } = await readSuperblock(must(other, 'a pool that is led has a disk'));
    const { seconds } = this.clock.now();
    const created = new Date(seconds * 1000).toISOString();
    return makeDisk(this.#options.opener, member.directory, {
      diskId: member.id,
      diskNumber: member.number,
      created,
      settings,
      membership,
      features,
      keySlots,
    });
  }

  /** Brings the watches into line with the membership. */
  async #watchMembers(): Promise<void> {
    const { members, poolName } = this.membership;
    for (const [number, watch] of [...this.#watches]) {
      const member = members.find((each) => each.number === number);
      if (member !== undefined) watch.member = member;
      if (member !== undefined && (member.state !== 'failed' || member.voter)) continue;
      watch.takeOffline(
        new OperatingError('ENODEV', `disk ${number} is no longer a disk of pool "${poolName}"`, {
          disk: watch.directory,
        }),
      );
      if (member !== undefined) continue;
      this.#watches.delete(number);
      await watch.close();
    }
    for (const member of members) {
      if (!this.#watches.has(member.number)) {
        const watch = new WatchedDisk(this, member, member.directory, true);
        this.#watches.set(member.number, watch);
        await watch.start();
      }
    }
  }

  #checkIdentity(member: PoolMember, directory: string, found: Superblock): void {
    if (found.diskId === member.id && found.membership.poolId === this.membership.poolId) return;
    const actual = `disk ${found.diskNumber} of pool "${found.membership.poolName}" (${found.diskId})`;
    throw directoryError(
      'ESTALE',
      directory,
      `holds ${actual}, not disk ${member.number} of "${this.membership.poolName}"`,
      {
        hint: 'Mount the disk that belongs there.',
      },
    );
  }

  #arm(): void {
    this.#tick = repeatEvery(this.clock, DISK_PROBE_INTERVAL_MS, () => {
      if (this.#closed) return;
      this.#arrangeReadOnly();
      this.#options.gate?.retry();
      for (const watch of this.#watches.values()) watch.tick();
      const due = this.clock.monotonicMs() - this.#searchedAtMs >= DISK_SEARCH_INTERVAL_MS;
      if (due && [...this.#watches.values()].some((watch) => watch.absent)) void this.#search();
    });
  }

  // Searching for disks that have moved

  #candidates(): string[] {
    const directories = new Set([...this.#named.values(), ...(this.#options.searchDirectories ?? [])]);
    for (const member of this.membership.members) directories.add(member.directory);
    for (const watch of this.#watches.values()) directories.add(watch.directory);
    for (const watch of this.#watches.values()) {
      if (watch.disk) directories.delete(watch.directory);
    }
    return [...directories];
  }

  async #readCandidates(
    directories: readonly string[],
  ): Promise<Map<Uuid, { directory: string; superblock: Superblock }>> {
    const superblocks = await forEachBounded(directories, async (directory) => {
      try {
        return await withDirectory(this.#options.opener, directory, async (opened) => {
          const superblock = await readSuperblock(opened);
          // The membership of another history must not be adopted.
          if (superblock.membership.poolId === this.membership.poolId) {
            await this.#options.gate?.admit(opened, superblock);
          }
          return superblock;
        });
      } catch (error) {
        // The error is reported when the disk that belongs here is opened.
        if (error instanceof OperatingError) return undefined;
        throw error;
      }
    });
    const found = new Map<Uuid, { directory: string; superblock: Superblock }>();
    for (const [index, directory] of directories.entries()) {
      const superblock = superblocks[index];
      if (superblock?.membership.poolId !== this.membership.poolId) continue;
      // Between a disk and its copy, prefer the newer membership, and then the earlier directory, which the operator
      // named.
      if (isNewer(superblock.membership, found.get(superblock.diskId)?.superblock.membership)) {
        found.set(superblock.diskId, { directory, superblock });
      }
    }
    return found;
  }

  async #search(): Promise<void> {
    if (this.#searching) return;
    this.#searching = true;
    this.#searchedAtMs = this.clock.monotonicMs();
    try {
      const found = await this.#readCandidates(this.#candidates());
      for (const watch of this.#watches.values()) {
        const place = found.get(watch.member.id);
        if (watch.absent && place) watch.directory = place.directory;
        else if (watch.absent) watch.directory = watch.member.directory;
      }
    } finally {
      this.#searching = false;
    }
  }
}

function describe(watch: WatchedDisk): Record<string, unknown> {
  return { disk: watch.member.number, id: watch.member.id, directory: watch.directory, code: watch.reason?.code };
}

/**
 * Finds, identifies and locks the pool's disks, and monitors them from then on.
 * @throws OperatingError EBUSY if another process owns one of the disks. The message names its pid.
 */
export async function openWatchedDiskSet(options: WatchedDiskSetOptions): Promise<WatchedDiskSet> {
  const set = new WatchedDiskSet(options);
  await set.start();
  return set;
}

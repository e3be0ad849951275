/**
 * Keeps the key slots of an open, encrypted pool on its superblocks. The list in force is the newest authentic one, by
 * (epoch, version).
 *
 * - A change succeeds once it is on a majority of the voters, so every later leader finds it.
 * - An interrupted change may survive on an absent disk. A leader that starts without all disks therefore writes the
 *   list again with its own epoch, so that the keys do not change when that disk returns.
 */
import { Mutex } from '../../base/async/mutex.js';
import { compareSlotLists, sameSlots, type KeySlotList } from '../../base/crypto/key-slot-format.js';
import { isAuthentic, isProven, newestAuthentic, signSlots, type SlotContent } from '../../base/crypto/key-slots.js';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import type { Uuid } from '../../base/data/ids.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { plural } from '../../base/plural.js';
import type { Disk } from './device/disk.js';
import type { FileInspection } from './device/media.js';
import { takesWrites, type DiskSet } from './disk-set.js';
import { ENCRYPTION_FEATURE } from './identity/features.js';
import type { PoolMember } from './identity/membership.js';
import { inspectSuperblock, readSuperblock, writeKeySlots } from './identity/superblock-file.js';
import type { Superblock } from './identity/superblock.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

export interface PoolKeySlotsOptions {
  readonly diskSet: DiskSet;
  readonly keys: PoolKeys;
  /** The log, as far as it decides whether this process may write. */
  readonly leader: { readonly epoch: number; readonly writable: boolean };
  /** Leave outdated and damaged lists as they are, for a check to report. */
  readonly readOnly: boolean;
  readonly log: Log;
}

/** A request to replace the slots. */
export interface SlotChange extends SlotContent {
  /** The `mac` of the list that the caller has seen. */
  readonly base: string;
  /** See `proveChange`. */
  readonly proof: string;
}

export class PoolKeySlots {
  readonly #options: PoolKeySlotsOptions;
  readonly #poolId: Uuid;
  readonly #writing = new Mutex();
  /**
   * The directories whose last write failed. After a failed sync, the page cache may show a list that is not on the
   * disk.
   */
  readonly #failed = new Set<string>();
  #list: KeySlotList;
  /** The highest version that this process has assigned. */
  #version = 0;
  #updatesDisks: boolean;
  #closed = false;

  private constructor(options: PoolKeySlotsOptions, list: KeySlotList) {
    this.#options = options;
    this.#poolId = options.diskSet.membership.poolId;
    this.#list = list;
    this.#updatesDisks = !options.readOnly;
  }

  /** Reads the list from the locked disks and, unless the pool is read-only, brings all of them up to date. */
  static async open(options: PoolKeySlotsOptions): Promise<PoolKeySlots> {
    const { diskSet, keys, leader, readOnly } = options;
    const found = await Promise.all(
      diskSet.members().map(async ({ disk }) => disk && readSuperblock(disk).catch(ignoreAsUnknown)),
    );
    const lists = found.map((superblock) => superblock?.keySlots);
    const list = newestAuthentic(keys, diskSet.membership.poolId, lists);
    if (list === undefined) throw new OperatingError('EIO', "no disk that is online holds the pool's key slots");
    const slots = new PoolKeySlots(options, list);
    if (leader.writable && !readOnly) {
      if (found.includes(undefined)) slots.#list = slots.#stamp(list);
      await slots.#updateAll();
    }
    diskSet.onChange((_number, disk) => {
      if (disk !== undefined && !slots.#closed) void slots.#writing.enqueue(() => slots.#onDiskArrived(disk));
    });
    return slots;
  }

  /** The list in force. */
  get list(): KeySlotList {
    return this.#list;
  }

  /**
   * Replaces the slots on all disks that are online, durably. Resolves with the members that still hold the old slots.
   * @throws OperatingError EACCES without a valid proof; EBUSY if the list has changed meanwhile; EINVAL if no slot
   * would remain; EROFS without a majority of the voters
   */
  change(change: SlotChange): Promise<PoolMember[]> {
    return this.#writing.enqueue(async () => {
      const { diskSet, keys, leader } = this.#options;
      if (!isProven(keys, change.base, change, change.proof)) {
        throw new OperatingError('EACCES', 'a change of keys needs a valid key');
      }
      if (change.base !== this.#list.mac) {
        throw new OperatingError('EBUSY', 'another command has changed the keys in the meantime', {
          hint: 'Run the command again.',
        });
      }
      if (change.slots.length === 0) throw new OperatingError('EINVAL', 'the last key of a pool cannot be removed');
      const writable = diskSet.members().filter(takesWrites);
      if (!leader.writable || !this.#isMajority(writable.map(({ member }) => member))) throw this.#minority();
      const before = this.#list;
      this.#updatesDisks = true;
      this.#list = this.#stamp(change);
      const written = await this.#updateAll();
      if (this.#isMajority(written)) {
        return diskSet.membership.members.filter(({ id }) => !written.some((member) => member.id === id));
      }
      // The next start would believe any disk that got the change, so override it with a newer copy of the old list.
      this.#list = this.#stamp(before);
      await this.#updateAll();
      throw this.#minority();
    });
  }

  /** Works like `inspectSuperblock`, and also finds key slots that are damaged or outdated. */
  async inspect(disk: Disk): Promise<FileInspection> {
    const { damage, rewrite } = await inspectSuperblock(disk);
    const fault = await this.#writing.enqueue(async () => {
      const superblock = await readSuperblock(disk).catch(ignoreAsUnknown);
      return superblock && this.#faultOf(superblock);
    });
    if (fault === undefined) return { damage, rewrite };
    return {
      damage: damage === undefined ? fault : `${damage}; ${fault}`,
      rewrite: () => this.#writing.enqueue(() => writeKeySlots(disk, this.#list)),
    };
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#writing.idle();
  }

  #faultOf({ keySlots, features }: Superblock): string | undefined {
    if (keySlots === undefined || features?.includes(ENCRYPTION_FEATURE) !== true) return 'its key slots are missing';
    if (!isAuthentic(this.#options.keys, this.#poolId, keySlots)) return 'its key slots are damaged';
    return sameSlots(keySlots, this.#list) ? undefined : 'its key slots are outdated';
  }

  #stamp({ lastNumber, slots }: SlotContent): KeySlotList {
    const { keys, leader } = this.#options;
    this.#version = Math.max(this.#version, this.#list.version) + 1;
    return signSlots(keys, this.#poolId, {
      epoch: Math.max(leader.epoch, this.#list.epoch),
      version: this.#version,
      lastNumber,
      slots,
    });
  }

  #isMajority(members: readonly PoolMember[]): boolean {
    const votes = (some: readonly PoolMember[]): number => some.filter(({ voter }) => voter).length;
    return 2 * votes(members) > votes(this.#options.diskSet.membership.members);
  }

  #minority(): OperatingError {
    const voters = this.#options.diskSet.membership.members.filter(({ voter }) => voter).length;
    return new OperatingError(
      'EROFS',
      `a change of keys must reach a majority of the ${plural(voters, 'voter')}, and too few are writable`,
      {
        hint: 'Bring back their disks, then try again.',
      },
    );
  }

  /** A disk that returns to a pool without a majority may hold a later change. */
  async #onDiskArrived(disk: Disk): Promise<void> {
    const { keys, leader } = this.#options;
    const found = (await readSuperblock(disk).catch(ignoreAsUnknown))?.keySlots;
    if (found !== undefined && isAuthentic(keys, this.#poolId, found) && compareSlotLists(found, this.#list) > 0) {
      this.#list = found;
    }
    if (this.#updatesDisks && leader.writable) await this.#updateAll();
  }

  /** Resolves with the members that hold the list in force. */
  async #updateAll(): Promise<PoolMember[]> {
    const members = this.#options.diskSet.members().filter(takesWrites);
    const updated = await Promise.all(
      members.map(async ({ member, disk }) => (disk && (await this.#update(disk)) ? [member] : [])),
    );
    return updated.flat();
  }

  async #update(disk: Disk): Promise<boolean> {
    const { log } = this.#options;
    try {
      const superblock = await readSuperblock(disk);
      const fault = this.#faultOf(superblock);
      if (fault === undefined && superblock.keySlots?.mac === this.#list.mac && !this.#failed.has(disk.directory)) {
        return true;
      }
      if (fault?.endsWith('outdated') === false) {
        log('warn', `the superblock of ${disk.directory} is rewritten: ${fault}`);
      }
      await writeKeySlots(disk, this.#list);
      this.#failed.delete(disk.directory);
      return true;
    } catch (thrown) {
      const { message } = asOperatingError(thrown);
      this.#failed.add(disk.directory);
      log('warn', `the key slots could not be written to ${disk.directory}: ${message}`);
      return false;
    }
  }
}

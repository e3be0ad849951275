/**
 * The steps of a recovery that work on the disks without an open pool: reading the membership, and replacing the
 * voters. While the voters are being replaced, the `recovering` mark in the superblocks keeps the pool from being
 * served. Only `recover-pool.ts` uses this.
 */
import { join } from 'node:path';
import { assert, must } from '../../base/assert.js';
import { OperatingError } from '../../base/errors.js';
import { EPOCH_MAX, newUuid, segmentEpoch } from '../../base/data/ids.js';
import type { Log } from '../../base/log.js';
import { plural } from '../../base/plural.js';
import { takesWrites, type DiskSet } from '../../data/disk/disk-set.js';
import { compareMemberships, type PoolMember, type Membership } from '../../data/disk/identity/membership.js';
import { readSuperblock } from '../../data/disk/identity/superblock-file.js';
import { Lineage } from '../../metadata/quorum/lineage/lineage.js';
import { readHighestEpoch, initialiseVoters, setVoterAside } from '../../metadata/quorum/open.js';
import { listSegments } from '../../data/storage/operations/segment-list.js';
import type { PoolEnvironment } from '../environment.js';
import { following, type PoolDefinition } from '../config/pool-definition.js';
import { findOwnPool, openPoolDisks } from '../pool-disks.js';
import { mayVote, settledVoters } from '../members/voter-placement.js';
import { makeDisk } from '../../data/disk/identity/initialise-disks.js';

/**
 * The number of epochs by which missing disks may be ahead of the available ones. A pool has 256 times as many epochs
 * in all.
 */
export const EPOCHS_AWAY = 4096;

interface RecoveryDisksOptions {
  readonly definition: PoolDefinition;
  readonly log: Log;
  readonly progress: (text: string) => void;
}

export class RecoveryDisks {
  readonly #options: RecoveryDisksOptions;
  readonly #environment: PoolEnvironment;

  constructor(options: RecoveryDisksOptions, environment: PoolEnvironment) {
    this.#options = options;
    this.#environment = environment;
  }

  /**
   * Reads the pool's membership from its disks.
   * @throws OperatingError EINVAL if they hold conflicting histories; the operator must choose one, because a recovery
   * discards the other
   */
  async membership(): Promise<Membership> {
    const lineage = new Lineage();
    const { membership } = await findOwnPool(this.#environment.opener, this.#options.definition, lineage);
    if (lineage.conflict !== undefined) {
      throw new OperatingError('EINVAL', `the pool cannot be recovered yet: ${lineage.conflict}`);
    }
    return membership;
  }

  /** Locks and opens the disks with this membership. The caller closes the disk set. */
  async open(membership: Membership): Promise<DiskSet> {
    const { log, definition } = this.#options;
    return (await openPoolDisks(this.#environment, definition, log, membership)).diskSet;
  }

  /**
   * Opens the disks with a new membership, which updates the superblocks of those that are available.
   * @throws OperatingError EIO unless most voters stored it. A full or read-only disk opens without an error, and the
   * next start would then use the old membership.
   */
  async #openWith(membership: Membership): Promise<DiskSet> {
    const diskSet = await this.open(membership);
    try {
      const voters = diskSet.members().filter(({ member }) => member.voter);
      let written = 0;
      for (const { disk } of voters) {
        if (disk !== undefined && compareMemberships((await readSuperblock(disk)).membership, membership) === 0) {
          written++;
        }
      }
      if (written * 2 > voters.length) return diskSet;
      throw new OperatingError(
        'EIO',
        `the superblocks of ${voters.length - written} of ${plural(voters.length, 'voter')} cannot be written`,
        {
          hint: 'Make sure that their disks are writable and have free space, then run the command again.',
        },
      );
    } catch (error) {
      await diskSet.close();
      throw error;
    }
  }

  /**
   * Creates new voters on the writable disks, at an epoch above any seen so far, and moves the old logs aside. Missing
   * disks lose their votes, and follow the new history when they return.
   * @param epochSeen the highest epoch on the disks when the recovery was planned
   * @returns the directories of the old logs
   */
  async renewVoters(sourceEpoch: number, epochSeen: number): Promise<string[]> {
    this.#options.progress('Creating new voters…');
    const before = await this.membership();
    let diskSet = await this.open(before);
    const setAside: string[] = [];
    try {
      const epochNow = await readHighestVoterEpoch(diskSet);
      // Reading a large index takes minutes, and the source lacks anything written in the meantime.
      if (epochNow > epochSeen) {
        throw new OperatingError('EBUSY', 'the pool was opened, or disks returned, after its index was read', {
          hint: 'Nothing was changed. Run the command again: the pool may no longer need a recovery.',
        });
      }
      let epoch = Math.max(before.epoch, sourceEpoch, epochNow);
      for (const { disk } of diskSet.members()) {
        if (disk !== undefined) epoch = Math.max(epoch, ...(await listSegments(disk)).map(segmentEpoch));
      }
      // Everything on the missing disks must be older than what is written from now on. Otherwise, when they return, it
      // would be mistaken for the work of another process or for stranded records.
      epoch = Math.max(epoch, Math.min(epoch + EPOCHS_AWAY, EPOCH_MAX - EPOCHS_AWAY));
      const present = new Set(diskSet.members().flatMap((each) => (takesWrites(each) ? [each.member.number] : [])));
      if (present.size === 0) {
        throw new OperatingError('EROFS', 'no disk of the pool is writable', {
          hint: 'See the kernel log (dmesg), then mount the disks again.',
        });
      }
      const next: Membership = { ...before, epoch: epoch + 1, version: before.version + 1, recovering: true };
      const needsWitness =
        !next.members.some((member) => present.has(member.number) && member.state === 'active' && mayVote(member)) &&
        !next.members.every(mayVote);
      const membership = needsWitness ? await this.#withWitness(next, diskSet) : withVoters(next, present);
      await diskSet.close();
      diskSet = await this.#openWith(membership);
      if (needsWitness) await this.#environment.changeDefinition?.((definition) => following(definition, membership));
      const voters = diskSet
        .members()
        .flatMap(({ member, disk }) => (member.voter && disk !== undefined ? [{ number: member.number, disk }] : []));
      assert(voters.length > 0, 'a disk is there');
      for (const { disk } of diskSet.members().filter(takesWrites)) {
        const aside = disk === undefined ? undefined : await setVoterAside(disk, epoch + 1);
        if (aside !== undefined) setAside.push(join(must(disk, 'just used').directory, aside));
      }
      await initialiseVoters({ poolId: membership.poolId, voters, replicas: this.#environment.replicas, epoch });
      await this.#environment.removeJournal();
      return setAside;
    } finally {
      await diskSet.close();
    }
  }

  /** Makes a new witness the only voter, because no member that may vote is left in a pool of stores. */
  async #withWitness(before: Membership, diskSet: DiskSet): Promise<Membership> {
    const { opener, random, makeWitness } = this.#environment;
    const number = before.lastNumber + 1;
    const directory = await makeWitness?.(number);
    if (directory === undefined) {
      throw new OperatingError('EROFS', 'no local disk or witness is left to hold the index');
    }
    const witness: PoolMember = {
      number,
      id: newUuid(random),
      role: 'witness',
      state: 'active',
      voter: true,
      zone: undefined,
      directory,
    };
    const membership = {
      ...before,
      lastNumber: number,
      members: [...before.members.map((each) => ({ ...each, voter: false })), witness],
    };
    const model = await readSuperblock(must(diskSet.members().find(takesWrites)?.disk, 'a disk is writable'));
    const made = await makeDisk(opener, directory, { ...model, diskId: witness.id, diskNumber: number, membership });
    await made.close();
    return membership;
  }

  /** Clears the mark in the superblocks, once the new voters have their index. */
  async endRenewal(): Promise<void> {
    const { recovering, ...membership } = await this.membership();
    assert(recovering === true, 'it was marked before its voters were made');
    const diskSet = await this.#openWith({ ...membership, version: membership.version + 1 });
    await diskSet.close();
  }
}

/** Returns the highest epoch that any voter on these disks has seen. */
export async function readHighestVoterEpoch(diskSet: DiskSet): Promise<number> {
  const disks = diskSet.members().flatMap(({ disk }) => (disk === undefined ? [] : [disk]));
  return Math.max(0, ...(await Promise.all(disks.map(readHighestEpoch))));
}

/** Takes the votes from the missing members, and gives the available ones as many votes as the code calls for. */
function withVoters(membership: Membership, present: ReadonlySet<number>): Membership {
  const members = membership.members.map((member) => ({
    ...member,
    voter: member.voter && present.has(member.number),
  }));
  return settledVoters({ ...membership, members }, (number) => present.has(number));
}

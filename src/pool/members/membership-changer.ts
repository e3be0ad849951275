/**
 * Changes the membership of an open pool, on request and automatically. It adds, drains, replaces and removes disks,
 * and moves votes to suitable disks. Changes run one at a time, in the order that the quorum's `changeMembers`
 * prescribes, so the daemon may die between any two steps. The next start finishes what is left, such as moving the
 * vote of a failed disk or removing an empty one.
 *
 *   active ──drain──▶ draining ──remove (it has no shards)──▶ gone
 *     │  ▲────cancel────┘
 *     └──replace, remove --force (if it is offline)──▶ failed ──automatically, once it has no shards──▶ gone
 *                                                        └──drain (if it is back)──▶ draining
 *
 * It keeps I7: a vote moves before its disk leaves, and a disk leaves only when no blob has a shard on it. While data
 * cannot be read, a disk that may have old copies stays too (I21). It is created with the pool, and stopped before the
 * log closes.
 */
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import type { DeadShards } from '../../engine/durability/repair/dead-shards.js';
import { must } from '../../base/assert.js';
import type { Random } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { OperatingError } from '../../base/errors.js';
import { newUuid, type DiskNumber } from '../../base/data/ids.js';
import { POOL_DISKS_MAX } from '../../base/limits.js';
import { plural } from '../../base/plural.js';
import type { Task } from '../../base/tasks/task.js';
import type { Code } from '../../base/values/code.js';
import { takesWrites, type SetMember } from '../../data/disk/disk-set.js';
import type { PoolMember, Membership, MemberRole, MemberState } from '../../data/disk/identity/membership.js';
import type { ClassRow } from '../../metadata/index/schema/class-rows.js';
import type { PoolClasses } from '../../engine/rewriting/classes/pool-classes.js';
import { changeMembers } from '../../metadata/quorum/change-membership.js';
import type { QuorumLog } from '../../metadata/quorum/api/quorum-log.js';
import { leftText, refuseShortage, remaindersWithout } from './class-disks.js';
import { checkPlacement, indexGroup, storeIndexGroup, strongerCode, checkPlaced } from './index-protection.js';
import { nextStepAround, nextVoterStep, type Chooses, type DeadMembers } from './voter-placement.js';
import { SUBCODES } from '../../base/subcodes.js';
import { ignoreInCleanup } from '../../base/expected-errors.js';

/**
 * How often to retry a membership change that had to wait, because voters were missing or a failed disk still had
 * shards.
 */
const MEMBERS_RETRY_MS = 30_000;

export interface MembershipChangerOptions extends Pick<
  ServiceDependencies,
  'diskSet' | 'tasks' | 'clock' | 'log' | 'index'
> {
  readonly quorum: QuorumLog;
  readonly random: Random;
  readonly deadDisks: DeadMembers & Pick<DeadShards, 'absent'>;
  readonly classes: Pick<PoolClasses, 'defined' | 'setGroup' | 'define' | 'recordStandard'>;
  /** Returns whether any blob has a shard on this disk. */
  readonly namesDisk: (disk: DiskNumber) => Promise<boolean>;
  /** Returns the number of blobs that could not be read without this disk. */
  readonly blobsThatNeed: (disk: DiskNumber) => Promise<number>;
  readonly hasUnreadableData: () => Promise<boolean>;
  /** Waits a limited time for the search for old copies of shards, and returns whether it has ended. */
  readonly awaitSearch: () => Promise<boolean>;
  /** Creates an empty directory for a new witness. Undefined if the environment has no place for one. */
  readonly makeWitness: ((number: DiskNumber) => Promise<string | undefined>) | undefined;
  /** Returns the groups of members that share a device. The number after the last stands for a new witness. */
  readonly sharedDevices: () => Promise<number[][]>;
  /** Called with the current membership at the start and after each change. */
  readonly changed: (membership: Membership) => Promise<void>;
  /** Called when a member was found in another directory, where the next start must look for it. */
  readonly moved: (member: PoolMember, directory: string) => Promise<unknown>;
  /** Called just before a member leaves the pool. It stays if this fails. */
  readonly leaving?: (number: DiskNumber) => Promise<void>;
  /** Called when a member has left the pool. */
  readonly left: (number: DiskNumber) => Promise<void>;
}

export interface NewDisk {
  /** An absolute path, or the address of a store. */
  readonly directory: string;
  readonly zone: string | undefined;
  /** By default it has no group, or that of the disk that it replaces. */
  readonly group?: string | undefined;
  /** By default it is a data disk. */
  readonly role?: MemberRole;
}

export class MembershipChanger {
  /** In a cluster: the parity of the other partitions' indexes. After a rise, it lags until all have confirmed it. */
  parityOfOthers: number | undefined;
  readonly #options: MembershipChangerOptions;
  readonly #changing = new Mutex();
  readonly #task: Task;

  constructor(options: MembershipChangerOptions) {
    this.#options = options;
    const step = (): Promise<void> => this.exclusively(() => this.#settle());
    this.#task = options.tasks.add({
      name: 'voters',
      what: 'the change of the voters',
      effect: 'writes',
      retry: { firstMs: MEMBERS_RETRY_MS, maxMs: MEMBERS_RETRY_MS },
      step,
    });
    options.diskSet.onChange(() => {
      // A returning disk may be able to take a vote, or may unblock a pending change.
      this.wake();
    });
  }

  /** Asks for another look at the voters. */
  wake(): void {
    this.#task.wake(0);
  }

  get membership(): Membership {
    return this.#options.diskSet.membership;
  }

  /** Finishes the changes that an earlier daemon left incomplete. */
  async start(): Promise<void> {
    await this.#options.changed(this.membership);
    this.#task.wake(0);
  }

  async stop(): Promise<void> {
    await this.#task.stop();
    await this.#changing.idle();
  }

  /**
   * Adds an empty directory as a disk or a witness.
   * @throws OperatingError EROFS; EINVAL for a witness that would get no vote; EEXIST, ENOTEMPTY and others if the
   * directory is unsuitable
   */
  add(disk: NewDisk): Promise<PoolMember> {
    return this.exclusively(async () => {
      if (disk.role === 'witness') this.#refuseSpareWitness();
      const member = this.#newMember(disk);
      // The group comes first, so that a crash cannot leave the disk without it.
      await this.#options.classes.setGroup([member.number], disk.group ?? '');
      await this.#change([...this.membership.members, member]);
      await this.#settle();
      return this.member(member.number);
    });
  }

  /**
   * Marks a disk as draining or active. The drain job moves the shards.
   * @throws OperatingError EINVAL if too few disks would be left for the code; ENODEV if a failed disk is still away
   */
  setDraining(number: DiskNumber, on: boolean): Promise<PoolMember> {
    return this.exclusively(async () => {
      const { state, role } = this.member(number);
      if (state === 'failed' && !on) {
        throw new OperatingError('EINVAL', `disk ${number} was declared failed`, {
          hint: 'If it works again, drain it first.',
        });
      }
      if (state !== 'failed' && on && role === 'data') this.#refuseTooFew(number);
      await this.#setState(number, on ? 'draining' : 'active');
      if (state === 'failed') await this.#reopen(number);
      await this.#settle();
      return this.member(number);
    });
  }

  /**
   * Returns the offline member whose disk is in this directory, and uses it there from now on. Its old place may hold
   * its successor.
   */
  async findAt(directory: string): Promise<PoolMember | undefined> {
    const member = await this.#options.diskSet.findAt(directory);
    if (member !== undefined) await this.#options.moved(member, directory);
    return member;
  }

  /**
   * A disk that was declared failed may turn out to have the only good copy of a shard.
   * @throws OperatingError ENODEV
   */
  async #reopen(number: DiskNumber): Promise<void> {
    await this.#options.diskSet.probeNow();
    if (this.#canBeRead(number)) return;
    const reason = this.#setMember(number)?.reason?.message ?? 'it cannot be found';
    await this.#setState(number, 'failed');
    throw new OperatingError('ENODEV', `disk ${number} has failed, and cannot be read: ${reason}`, {
      hint: 'Mount it anywhere and give that path, as in "ostraka disk drain NAME DIR", or let heal rebuild its shards.',
    });
  }

  /**
   * Adds `disk` in place of `old`. The old disk is drained if it can be read, and is otherwise declared failed.
   * @param force proceed even if blobs become unreadable
   * @throws OperatingError EEXIST if `disk` is already a member, possibly from a call that a crash interrupted; and as
   * `add` does
   */
  replace(old: DiskNumber, disk: NewDisk, force: boolean): Promise<PoolMember> {
    return this.exclusively(async () => {
      const { members } = this.membership;
      const { role, state, zone } = this.member(old);
      if (role === 'witness') {
        throw new OperatingError('EINVAL', `disk ${old} is a witness, and only data disks can be replaced`, {
          hint: `Run "ostraka disk remove ${this.membership.poolName} ${old}". The pool creates a new witness if it needs one.`,
        });
      }
      let next: MemberState = state;
      if (state === 'active') next = this.#canBeRead(old) ? 'draining' : 'failed';
      if (next === 'failed' && !force) {
        await this.#refuseLoss(old);
        if (this.#options.deadDisks.absent.includes(old)) await this.#refuseOldCopies(old);
      }
      const member = this.#newMember({ ...disk, zone: disk.zone ?? zone });
      const after = [...members.map((each) => (each.number === old ? { ...each, state: next } : each)), member];
      const { classes } = this.#options;
      const { group = classes.defined.groupOf(old) } = disk;
      refuseShortage(classes.defined, members, { members: after, groupOf: this.#groupsWith([member.number], group) });
      await classes.setGroup([member.number], group);
      await this.#change(after);
      await this.#settle();
      return this.member(member.number);
    });
  }

  /**
   * Puts disks into a group, or with an empty name into none.
   * @throws OperatingError EINVAL if a class would be left with too few disks
   */
  regroup(disks: readonly DiskNumber[], group: string): Promise<void> {
    return this.exclusively(async () => {
      const { classes } = this.#options;
      const witness = disks.find((number) => this.member(number).role === 'witness');
      if (witness !== undefined) {
        throw new OperatingError('EINVAL', `disk ${witness} is a witness, and only data disks can be in a group`);
      }
      refuseShortage(classes.defined, this.membership.members, { groupOf: this.#groupsWith(disks, group) });
      await classes.setGroup(disks, group);
      await this.#settleOrRetry();
    });
  }

  /**
   * Defines a class, and gives the index as much parity. The caller runs `exclusively`, and has checked the definition.
   */
  async defineClass(...definition: Parameters<PoolClasses['define']>): Promise<ClassRow> {
    const row = await this.#options.classes.define(...definition);
    await this.#options.changed(this.membership);
    await this.#settleOrRetry();
    return row;
  }

  /**
   * Moves the votes to a group of disks and keeps them there, or with an empty name lets any disk vote.
   * @throws OperatingError as `checkPlacement` and `checkPlaced` do
   */
  placeIndex(group: string): Promise<void> {
    return this.exclusively(async () => {
      await this.#settle();
      const chooses = this.#chooser(group);
      const shared = await this.#options.sharedDevices();
      if (chooses !== undefined) {
        checkPlacement(this.membership, { group, chooses, shared, isIn: (number) => this.#canVote(number) });
      }
      await storeIndexGroup(this.#options.index, group);
      await this.#settle().finally(() => this.#task.wake(0));
      if (chooses !== undefined) checkPlaced(this.membership, group, chooses);
    });
  }

  #chooser(group: string): Chooses | undefined {
    return group === '' ? undefined : (disk) => this.#options.classes.defined.groupOf(disk) === group;
  }

  #groupsWith(disks: readonly DiskNumber[], group: string): (disk: DiskNumber) => string {
    return (disk) => (disks.includes(disk) ? group : this.#options.classes.defined.groupOf(disk));
  }

  /**
   * Removes a drained disk or, with `force`, an offline one. An offline disk leaves only after its shards are rebuilt
   * elsewhere.
   * @returns whether the disk has already left
   */
  remove(number: DiskNumber, force: boolean): Promise<boolean> {
    return this.#whileLeaving(number, async () => {
      const { role, state } = this.member(number);
      if (role === 'data' && !force) await this.#refuseOldCopies(number);
      if (role === 'data' && state === 'draining') this.#refuseNeeded(number);
      if (role === 'data' && state === 'active') {
        const mayGo = force || (this.#options.deadDisks.has(number) && !(await this.#options.namesDisk(number)));
        if (!mayGo) {
          throw new OperatingError(
            'EBUSY',
            `disk ${number} is in use: its data must be moved to the other disks first`,
            {
              hint: 'Drain it with "ostraka disk drain"; if it is dead, replace it with "ostraka disk replace", or use --force.',
            },
          );
        }
        if (this.#canBeRead(number)) {
          throw new OperatingError(
            'EBUSY',
            `disk ${number} can still be read: drain it instead, so that redundancy is not reduced`,
            {
              hint: 'Run "ostraka disk drain NAME DISK", then remove the disk.',
            },
          );
        }
        this.#refuseTooFew(number);
        await this.#refuseLoss(number);
        await this.#setState(number, 'failed');
      } else if (role === 'data' && state === 'draining' && (await this.#mayHaveShards(number))) {
        if (!force || this.#canBeRead(number)) {
          throw new OperatingError('EBUSY', `disk ${number} is not empty yet`, {
            hint: 'Wait until the drain has ended, which you can follow with "ostraka disk drain --watch".',
          });
        }
        await this.#refuseLoss(number);
        await this.#setState(number, 'failed');
      }
      const inUse = role === 'witness' && state === 'active';
      if (inUse) await this.#setState(number, 'draining');
      try {
        await this.#settle();
        await this.#removeIfEmpty(number);
      } catch (error) {
        // Restore the witness's state. If that fails too, the first error is the one to report.
        if (inUse) await this.#setState(number, 'active').catch(ignoreInCleanup);
        throw error;
      }
      return !this.membership.members.some((member) => member.number === number);
    });
  }

  /** An offline disk may have old copies of the data that cannot be read. */
  async #mayHaveShards(number: DiskNumber): Promise<boolean> {
    if (await this.#options.namesDisk(number)) return true;
    return !this.#canBeRead(number) && this.#options.hasUnreadableData();
  }

  /** @throws OperatingError ENOENT */
  member(number: DiskNumber): PoolMember {
    const found = this.membership.members.find((member) => member.number === number);
    if (found !== undefined) return found;
    throw new OperatingError('ENOENT', `the pool has no disk ${number}`, { hint: '"ostraka disk list" shows them.' });
  }

  #setMember(number: DiskNumber): SetMember | undefined {
    return this.#options.diskSet.members().find(({ member }) => member.number === number);
  }

  /**
   * A disk that is offline only because it is read-only is brought online for a drain: it may hold the only good copy
   * of a shard.
   */
  #canBeRead(number: DiskNumber): boolean {
    const found = this.#setMember(number);
    return found?.disk !== undefined || found?.reason?.code === 'EROFS';
  }

  #canVote(number: DiskNumber): boolean {
    const found = this.#setMember(number);
    return found !== undefined && takesWrites(found);
  }

  #refuseSpareWitness(): void {
    const { members, m } = this.membership;
    const voters = members.filter(({ voter, state }) => voter && state === 'active').length;
    if (voters <= 2 * m) return;
    throw new OperatingError('EINVAL', `the pool has the ${plural(voters, 'voter')} that its code needs`, {
      hint: 'A further witness would hold nothing. To move a witness, remove it first with "ostraka disk remove".',
    });
  }

  #newMember({ directory, zone, role = 'data' }: NewDisk): PoolMember {
    const { lastNumber, members } = this.membership;
    if (members.length >= POOL_DISKS_MAX) {
      throw new OperatingError('EINVAL', `a pool has at most ${POOL_DISKS_MAX} disks`);
    }
    const id = newUuid(this.#options.random);
    return { number: lastNumber + 1, id, role, state: 'active', voter: false, zone, directory };
  }

  /** A blob must find a place for each of its shards without this disk. */
  #refuseTooFew(number: DiskNumber): void {
    const { members } = this.membership;
    refuseShortage(
      this.#options.classes.defined,
      members,
      { members: members.filter((each) => each.number !== number) },
      number,
    );
  }

  /** A draining disk still receives new data if too few other disks are online, and cannot be removed then. */
  #refuseNeeded(number: DiskNumber): void {
    const { diskSet } = this.#options;
    const { defined } = this.#options.classes;
    if (diskSet.disk(number) === undefined) return;
    const isLeft = (other: PoolMember): boolean => other.state === 'active' && diskSet.disk(other.number) !== undefined;
    const short = remaindersWithout(defined, this.membership.members, number, isLeft).find(({ spare }) => spare < 0);
    if (short === undefined) return;
    const data = defined.areUsed ? `new data of the class ${short.need.name}` : 'new data';
    throw new OperatingError(
      'EBUSY',
      `disk ${number} is needed: ${data} requires ${plural(short.need.k, 'disk')}, and ${leftText(short)}`,
      {
        hint: 'Bring back the offline disks first. "ostraka disk list" shows them.',
      },
    );
  }

  async #refuseLoss(number: DiskNumber): Promise<void> {
    const lost = await this.#options.blobsThatNeed(number);
    if (lost === 0) return;
    throw new OperatingError(
      'EIO',
      `${plural(lost, 'blob')} cannot be read without disk ${number}, because other disks are offline or damaged`,
      {
        hint: 'Bring back this disk or the other ones.',
        subcode: SUBCODES.wouldLoseData,
      },
    );
  }

  /** No row names the shards that a disk had before its rebuild, but they may be all that is left. */
  async #refuseOldCopies(number: DiskNumber): Promise<void> {
    const { diskSet, awaitSearch, hasUnreadableData } = this.#options;
    if (!(await hasUnreadableData())) return;
    const isOnline = diskSet.disk(number) !== undefined;
    if (isOnline && (await awaitSearch())) return;
    throw new OperatingError('EIO', `some data cannot be read, and disk ${number} may have old copies of its shards`, {
      hint: isOnline
        ? 'The pool is searching for them. Keep it mounted, and try again later.'
        : 'Bring it back. If it is dead, use --force.',
      subcode: SUBCODES.wouldLoseData,
    });
  }

  async #setState(number: DiskNumber, state: MemberState): Promise<void> {
    if (this.member(number).state === state) return;
    await this.#change(
      this.membership.members.map((member) => (member.number === number ? { ...member, state } : member)),
    );
  }

  async #change(members: readonly PoolMember[], code?: Code): Promise<void> {
    const { quorum, diskSet, changed } = this.#options;
    await changeMembers({ log: quorum, disks: diskSet }, members, code);
    await changed(diskSet.membership);
  }

  /** Gives the index the parity of another partition, if that is higher. */
  async raiseParity(code: Code): Promise<void> {
    if (code.m > this.membership.m) await this.exclusively(() => this.#raiseParity(code));
  }

  async #raiseParity(...others: readonly Code[]): Promise<void> {
    const { classes, log } = this.#options;
    const code = strongerCode(this.membership, [...classes.defined.all(), ...others]);
    if (code === undefined) return;
    // STANDARD would otherwise take the new code at the next start.
    await classes.recordStandard();
    log('info', `the parity of the index rises to ${code.m}`);
    await this.#change(this.membership.members, code);
  }

  /**
   * Raises the index's parity, moves votes to where they belong, and removes the failed disks that have no shards left.
   */
  async #settle(): Promise<void> {
    const { log } = this.#options;
    await this.#raiseParity().catch((thrown: unknown) => this.#task.fail(thrown));
    const chooses = this.#chooser(await indexGroup(this.#options.index));
    // Each step brings it nearer to 2m + 1 good voters.
    for (let step = 0; step < 2 * POOL_DISKS_MAX && !this.#task.stopped; step++) {
      const next = nextStepAround(this.#options.deadDisks, this.membership, (number) => this.#canVote(number), chooses);
      if (next === undefined) break;
      if ('witness' in next) {
        if (!(await this.#addWitness())) break;
      } else if ('add' in next) {
        log('info', `disk ${next.add} becomes a voter`, { disk: next.add });
        await this.#setVoter(next.add, true);
      } else {
        log('info', `disk ${next.remove} is no longer a voter`, { disk: next.remove });
        await this.#setVoter(next.remove, false);
      }
    }
    for (const { number, state } of this.membership.members) {
      if (state === 'failed') await this.#removeIfEmpty(number);
    }
    if (this.membership.members.some(({ state }) => state === 'failed')) this.#task.wake(MEMBERS_RETRY_MS);
  }

  async #setVoter(number: DiskNumber, voter: boolean): Promise<void> {
    await this.#change(
      this.membership.members.map((member) => (member.number === number ? { ...member, voter } : member)),
    );
  }

  async #addWitness(): Promise<boolean> {
    const { lastNumber, members } = this.membership;
    const directory = await this.#options.makeWitness?.(lastNumber + 1);
    if (directory === undefined) return false;
    const id = newUuid(this.#options.random);
    const witness: PoolMember = {
      number: lastNumber + 1,
      id,
      role: 'witness',
      state: 'active',
      voter: false,
      zone: undefined,
      directory,
    };
    this.#options.log(
      'info',
      `creating a witness at ${directory}, because too few disks can vote, or an even number of them`,
    );
    await this.#change([...members, witness]);
    return true;
  }

  async #removeIfEmpty(number: DiskNumber): Promise<void> {
    const member = this.membership.members.find((each) => each.number === number);
    if (member === undefined || member.state === 'active') return;
    if (member.role === 'data' && (await this.#mayHaveShards(number))) return;
    if (member.voter && !this.membership.members.some((other) => other.voter && other !== member)) {
      throw new OperatingError(
        'EBUSY',
        `disk ${number} holds the only copy of the index, and no other member can take it over`,
      );
    }
    if (member.voter) await this.#dropVote(number);
    await this.#options.leaving?.(number);
    await this.#change(this.membership.members.filter((each) => each.number !== number));
    this.#options.log('info', `disk ${number} has left the pool`, { disk: number, directory: member.directory });
    await this.#options.quorum.dropLearner(number);
    await this.#options.left(number);
    await this.#settle();
  }

  /** If the pool will need a witness without this member, the witness gets its vote first (I7). */
  async #dropVote(number: DiskNumber): Promise<void> {
    const members = this.membership.members.filter((each) => each.number !== number);
    const next = nextVoterStep({ ...this.membership, members }, (other) => this.#canVote(other));
    const needsWitness = next !== undefined && 'witness' in next;
    if (needsWitness && (await this.#addWitness())) await this.#setVoter(this.membership.lastNumber, true);
    await this.#setVoter(number, false);
  }

  #settleOrRetry(): Promise<void> {
    return this.#settle().catch((thrown: unknown) => this.#task.fail(thrown));
  }

  /** Like `exclusively`, and keeps new shards off the disk, so that a disk that is found empty stays empty. */
  #whileLeaving<T>(number: DiskNumber, work: () => Promise<T>): Promise<T> {
    const { diskSet } = this.#options;
    return this.exclusively(async () => {
      diskSet.leaving = number;
      try {
        return await work();
      } finally {
        diskSet.leaving = undefined;
      }
    });
  }

  /** Runs `work` while no membership change runs. */
  exclusively<T>(work: () => Promise<T>): Promise<T> {
    return this.#changing.enqueue(() => {
      if (this.#task.stopped) throw new OperatingError('ECONNRESET', 'the daemon is shutting down');
      return work();
    });
  }
}

/**
 * Finds a member by its path, its number or a prefix of its id.
 * @throws OperatingError ENOENT if none matches; EINVAL if several do
 */
export function findMember<T extends Pick<PoolMember, 'number' | 'id' | 'directory'>>(
  { members }: { readonly members: readonly T[] },
  text: string,
  directoryOf: (number: DiskNumber) => string | undefined,
): T {
  const byPath = members.filter(({ number, directory }) => directory === text || directoryOf(number) === text);
  const byNumber = members.filter(({ number }) => String(number) === text);
  const byId = /^[0-9a-f]{4,}$/.test(text) ? members.filter(({ id }) => id.startsWith(text)) : [];
  const found = [byPath, byNumber, byId].find((some) => some.length > 0) ?? [];
  if (found.length === 1) return must(found[0], 'there is one');
  const hint = 'Give the disk\'s path, its number, or a prefix of its id. "ostraka disk list" shows them.';
  if (found.length === 0) throw new OperatingError('ENOENT', `the pool has no disk "${text}"`, { hint });
  throw new OperatingError('EINVAL', `"${text}" matches several disks`, { hint });
}

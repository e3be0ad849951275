/**
 * Writes membership changes to the superblocks so that no later start can miss them. Only the disk set uses it.
 * src/metadata/quorum/README.md ("Members") explains why these rules are safe:
 *
 * - A change takes effect only after it is durable on a majority of the old voters and a majority of the new voters.
 * - Before the first change of an epoch, the current membership is stamped with that epoch on a majority. It is then
 *   newer than anything that an earlier leader left on an absent disk.
 * - A failed change may have reached some disks, so the stamp is renewed at once if possible, and again before the next
 *   change.
 */
import { assert } from '../../../base/assert.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import { plural } from '../../../base/plural.js';
import type { Disk } from '../device/disk.js';
import type { Membership } from './membership.js';
import { updateSuperblock } from './superblock-file.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/**
 * A check that rejects if another process has become the leader. It is called for each voter's disk after its
 * superblock was written.
 */
export type Fence = (disk: Disk) => Promise<void>;

export interface MembershipWriterOptions {
  /** Returns the disk if it is online and writable. */
  readonly disk: (number: DiskNumber) => Disk | undefined;
  /** Called for each disk that could not be written. */
  readonly failed: (number: DiskNumber, error: OperatingError) => void;
}

function votersOf(membership: Membership): DiskNumber[] {
  return membership.members.filter(({ voter }) => voter).map(({ number }) => number);
}

function minority(have: number, voters: number): OperatingError {
  return new OperatingError(
    'EROFS',
    `only ${have} of ${plural(voters, 'voter')} could record the change of the pool's members`,
    {
      hint: 'Bring back their disks, then try again.',
    },
  );
}

export class MembershipWriter {
  readonly #options: MembershipWriterOptions;
  #current: Membership;
  /** The highest version that was seen or assigned. */
  #version: number;
  /** The epoch with which the current membership is stamped on a majority of its voters, if that is known. */
  #stampedIn: number | undefined;

  constructor(current: Membership, options: MembershipWriterOptions) {
    this.#current = current;
    this.#version = current.version;
    this.#options = options;
  }

  /** The membership in force. */
  get current(): Membership {
    return this.#current;
  }

  /** Records a membership that was read from a superblock, so that later versions exceed it. */
  saw({ version }: Membership): void {
    this.#version = Math.max(this.#version, version);
  }

  /** Makes a membership that was found on a disk at the start the current one. */
  adopt(membership: Membership): void {
    this.saw(membership);
    this.#current = membership;
  }

  /**
   * Makes `next` the membership in force. Only one call may run at a time.
   * @param prepare called with the stamped membership before that is written
   * @throws OperatingError EROFS if no majority was written, or the error from `prepare`. The change is then not in
   *   force, and remains only on disks that failed during the call.
   */
  async change(next: Membership, fence: Fence, prepare: (stamped: Membership) => Promise<void>): Promise<Membership> {
    const { epoch, poolId } = next;
    assert(
      poolId === this.#current.poolId && epoch >= this.#current.epoch,
      'the leader of this pool changes its membership',
    );
    this.#refuseMinority(next);
    if (this.#stampedIn !== epoch) {
      const again = this.#stamp({ ...this.#current, epoch });
      await this.#write(again, fence);
      this.#current = again;
    }
    this.#stampedIn = undefined;
    const stamped = this.#stamp(next);
    await prepare(stamped);
    try {
      await this.#write(stamped, fence);
    } catch (error) {
      // The next start would believe any disk that got the change, so override it with a newer copy of the current
      // membership. The caller gets the original error.
      await this.#write(this.#stamp(this.#current), fence).catch(ignoreInCleanup);
      throw error;
    }
    this.#current = stamped;
    this.#stampedIn = epoch;
    return stamped;
  }

  #stamp(membership: Membership): Membership {
    const { lastNumber, members } = membership;
    // A disk number is never reused, even after its disk has left.
    this.#version++;
    return {
      ...membership,
      version: this.#version,
      lastNumber: Math.max(lastNumber, ...members.map(({ number }) => number)),
    };
  }

  /**
   * Refuses a change before any write if a majority is missing. The next start takes the newest membership that it
   * finds, and would otherwise wait for a majority that never existed.
   */
  #refuseMinority(next: Membership): void {
    for (const voters of [votersOf(this.#current), votersOf(next)]) {
      const there = voters.filter((number) => this.#options.disk(number) !== undefined).length;
      if (there * 2 <= voters.length) throw minority(there, voters.length);
    }
  }

  /** Writes concurrently to all online disks of the old and the new membership. */
  async #write(next: Membership, fence: Fence): Promise<void> {
    const before = votersOf(this.#current);
    const after = votersOf(next);
    const changed =
      after.filter((number) => !before.includes(number)).length +
      before.filter((number) => !after.includes(number)).length;
    assert(changed <= 1, 'voters change one at a time');
    const numbers = new Set([...this.#current.members, ...next.members].map(({ number }) => number));
    const written = new Set<DiskNumber>();
    let fenced: OperatingError | undefined;
    await Promise.all(
      [...numbers].map(async (number) => {
        const disk = this.#options.disk(number);
        if (disk === undefined) return;
        try {
          await updateSuperblock(disk, next);
          if (before.includes(number) || after.includes(number)) await fence(disk);
          written.add(number);
        } catch (thrown) {
          const error = asOperatingError(thrown, { disk: disk.directory });
          if (error.code === 'EROFS') fenced = error;
          this.#options.failed(number, error);
        }
      }),
    );
    for (const voters of [before, after]) {
      const have = voters.filter((number) => written.has(number)).length;
      if (have * 2 > voters.length) continue;
      throw fenced ?? minority(have, voters.length);
    }
  }
}

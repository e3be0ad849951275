/**
 * Starts a rebalance when a pool is nearly full although some of its disks have room (I18). A blob needs k+m disks, so the room of a few is
 * of no use. That happens after a disk was added, or was away while data was overwritten.
 */
import type { Supervisor } from '../../base/tasks/supervisor.js';
import { takesWrites } from '../../disk/disk-set.js';
import type { ServiceParts } from '../../durability/jobs/parts.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import type { ClassRow } from '../../index/schema/class-rows.js';
import { FREE_SHARE_OF_POOL } from '../../namespace/limits.js';
import { UNEVEN_POLL_MS, UNEVEN_SHARE_MIN } from '../limits.js';
import { disksOfClass } from '../members/class-disks.js';
import type { JobRunner } from './jobs.js';

export interface UnevenDisksOptions extends Pick<ServiceParts, 'storage' | 'diskSet' | 'log'> {
  readonly namespace: Pick<PoolNamespace, 'classes' | 'space'>;
  readonly jobs: Pick<JobRunner, 'start' | 'isActive'>;
}

export class UnevenDisks {
  /** By class, the least unusable room since the last start. That much is due to the sizes of the disks, or the operator has cancelled. */
  readonly #leftBytes = new Map<number, number>();

  constructor(private readonly options: UnevenDisksOptions) {}

  start(tasks: Supervisor): void {
    const what = 'rebalancing a nearly full pool';
    tasks.add({ name: 'uneven-disks', what, effect: 'writes', everyMs: UNEVEN_POLL_MS, step: () => this.#round() }).start();
  }

  async #round(): Promise<void> {
    const { namespace, jobs, log } = this.options;
    const repairs = ['rebalance', 'heal', 'drain'] as const;
    if (repairs.some((kind) => jobs.isActive(kind))) return;
    for (const row of namespace.classes.defined.all()) {
      if (!this.#canMove(row)) continue;
      const { usableBytes, usableFreeBytes, availableBytes } = await namespace.space.capacity(row.number);
      const unusableBytes = Math.max(0, this.#roomOf(row) - usableFreeBytes);
      const leftBytes = Math.min(unusableBytes, this.#leftBytes.get(row.number) ?? 0);
      this.#leftBytes.set(row.number, leftBytes);
      const gainBytes = unusableBytes - leftBytes;
      const stepBytes = usableBytes * UNEVEN_SHARE_MIN;
      const isShort = availableBytes < usableBytes * FREE_SHARE_OF_POOL;
      if (!isShort || gainBytes < stepBytes) continue;
      log('info', 'the pool is nearly full, so data is being moved to the disks that have room');
      await jobs.start('rebalance');
      this.#leftBytes.set(row.number, unusableBytes);
      return;
    }
  }

  /** A shard can move only to a disk that has none of its blob. */
  #canMove(row: ClassRow): boolean {
    const disks = this.#disksOf(row);
    const members = this.options.diskSet.members().filter(({ member }) => disks.includes(member.number));
    return members.filter(takesWrites).length > row.k + row.m;
  }

  /** Returns the user data that the room on the disks of a class would hold if it were spread evenly. */
  #roomOf(row: ClassRow): number {
    const { storage, namespace } = this.options;
    const roomBytes = storage.roomBytes();
    const diskBytes = this.#disksOf(row).reduce((sum, disk) => sum + (roomBytes.get(disk) ?? 0), 0);
    return namespace.space.userBytesOf(diskBytes, row.number);
  }

  #disksOf(row: ClassRow): number[] {
    const { namespace, diskSet } = this.options;
    return disksOfClass(namespace.classes.defined, row, diskSet.membership.members).map(({ number }) => number);
  }
}

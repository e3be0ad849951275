/**
 * Makes the room usable that only a few disks of a nearly full pool have (I18). That happens after a disk was added, or
 * was away while data was overwritten. A task starts a rebalance, and a write that cannot wait for that has just enough
 * shards moved.
 */
import { Mutex } from '../../base/async/mutex.js';
import type { DiskNumber } from '../../base/data/ids.js';
import type { Supervisor } from '../../base/tasks/supervisor.js';
import type { Task } from '../../base/tasks/task.js';
import { takesWrites } from '../../data/disk/disk-set.js';
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import { RoomSpreader } from '../../engine/durability/space/room-spreader.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import type { ClassRow } from '../../metadata/index/schema/class-rows.js';
import type { Need } from '../../engine/namespace/content/space.js';
import { FREE_SHARE_OF_POOL } from '../../engine/namespace/limits.js';
import { disksOfClass } from '../members/class-disks.js';
import type { JobRunner } from './jobs.js';

/** How often the daemon looks for room that a nearly full pool cannot use, because too few disks have it. */
const UNEVEN_POLL_MS = 60_000;
/**
 * A rebalance reads the rows of all blobs, so it starts by itself only if it may gain this share of the usable space.
 */
const UNEVEN_SHARE_MIN = 0.02;
/** A write may search all blobs in vain for shards to move. No other write then does so for this many times as long. */
const SPREAD_REST_FACTOR = 20;

interface UnevenDisksOptions extends Pick<ServiceDependencies, 'storage' | 'diskSet' | 'clock' | 'log'> {
  readonly namespace: PoolNamespace;
  readonly jobs: Pick<JobRunner, 'start' | 'isActive'>;
}

export class UnevenDisks {
  /**
   * By class, the least unusable room since the last start. That much is due to the sizes of the disks, or the operator
   * has cancelled.
   */
  readonly #leftBytes = new Map<number, number>();
  readonly #spreader: RoomSpreader;
  /** Waiting writes take turns. */
  readonly #waiting = new Mutex();
  /** By class, when a write may search again after a search that has found nothing to move. */
  readonly #restUntilMs = new Map<number, number>();

  constructor(private readonly options: UnevenDisksOptions) {
    this.#spreader = new RoomSpreader(options);
  }

  start(tasks: Supervisor): void {
    const { namespace, diskSet } = this.options;
    const what = 'rebalancing a nearly full pool';
    const task = tasks.add({
      name: 'uneven-disks',
      what,
      effect: 'writes',
      everyMs: UNEVEN_POLL_MS,
      step: () => this.rebalanceIfDue(FREE_SHARE_OF_POOL),
    });
    task.start();
    diskSet.onChange(() => this.#restUntilMs.clear());
    namespace.space.spreader = (need) => {
      const making = this.#waiting.enqueue(() => this.#makeRoom(need, task));
      tasks.track(making);
      return making;
    };
  }

  /** Starts a rebalance if that would make room, and less than this share of the pool is free. */
  async rebalanceIfDue(freeShare = 1): Promise<void> {
    const { namespace, jobs, log } = this.options;
    const repairs = ['rebalance', 'heal', 'drain'] as const;
    if (repairs.some((kind) => jobs.isActive(kind))) return;
    for (const row of this.#movableClasses()) {
      const { usableBytes, usableFreeBytes, availableBytes } = await namespace.space.capacity(row.number);
      const unusableBytes = Math.max(0, this.#evenRoomOf(row) - usableFreeBytes);
      const leftBytes = Math.min(unusableBytes, this.#leftBytes.get(row.number) ?? 0);
      this.#leftBytes.set(row.number, leftBytes);
      const gainBytes = unusableBytes - leftBytes;
      const isShort = availableBytes < usableBytes * freeShare;
      if (!isShort || gainBytes < usableBytes * UNEVEN_SHARE_MIN) continue;
      log('info', 'the pool is short of space, so data is being moved to the disks that have room');
      await jobs.start('rebalance');
      this.#leftBytes.set(row.number, unusableBytes);
      return;
    }
  }

  /** Resolves with true if shards have moved, or if an earlier write's moves have made the room. */
  async #makeRoom(need: Need, task: Task): Promise<boolean> {
    const { namespace, storage, clock } = this.options;
    const { space, classes } = namespace;
    if (space.blobRoomOf(need.storageClass) >= need.bytes) return true;
    const isNeeded = (row: ClassRow): boolean =>
      need.storageClass === undefined || row.number === classes.defined.get(need.storageClass).number;
    for (const row of this.#movableClasses().filter(isNeeded)) {
      const startMs = clock.monotonicMs();
      if (task.stopped || startMs < (this.#restUntilMs.get(row.number) ?? -Infinity)) continue;
      const { sparseBytes } = await space.reclaimableOf(row.number);
      if (this.#evenRoomOf(row) + sparseBytes < need.bytes) continue;
      const movedBytes = await this.#spreader.spread(
        this.#writableDisksOf(row),
        storage.blobBytesMax,
        () => task.stopped,
      );
      if (movedBytes > 0) {
        await space.freeDeleted();
        return true;
      }
      const endMs = clock.monotonicMs();
      this.#restUntilMs.set(row.number, endMs + SPREAD_REST_FACTOR * (endMs - startMs));
    }
    return false;
  }

  /** A shard can move only to a disk that has none of its blob. An undecided recovery frees no old place (I14). */
  #movableClasses(): ClassRow[] {
    const { classes, gate } = this.options.namespace;
    if (gate.undecided || gate.refusal('writes') !== undefined) return [];
    const all = classes.defined.all();
    // The shards of a narrow class can make room for a wide one.
    const shardsMin = Math.min(...all.map(({ k, m }) => k + m));
    return all.filter((row) => this.#writableDisksOf(row).length > shardsMin);
  }

  /** Returns the user data that the room on the disks of a class would hold if it were spread evenly. */
  #evenRoomOf(row: ClassRow): number {
    const { storage, namespace } = this.options;
    const roomBytes = storage.roomBytes();
    const diskBytes = this.#writableDisksOf(row).reduce((sum, disk) => sum + (roomBytes.get(disk) ?? 0), 0);
    return namespace.space.userBytesOf(diskBytes, row.number);
  }

  #writableDisksOf(row: ClassRow): DiskNumber[] {
    const { namespace, diskSet } = this.options;
    const writable = diskSet.members().filter(takesWrites);
    const members = writable.map(({ member }) => member);
    return disksOfClass(namespace.classes.defined, row, members).map(({ number }) => number);
  }
}

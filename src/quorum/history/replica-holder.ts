/**
 * A voter's durable replica with a lock: while it is copied from, nothing is applied to it. Held by `VoterLink`.
 */
import { Mutex } from '../../base/async/mutex.js';
import { OperatingError } from '../../base/errors.js';
import type { Disk } from '../../disk/device/disk.js';
import type { History } from './history.js';
import type { DurableReplica, LogPoint, ReplicaStore } from '../api/state-machine.js';
import { REPLICA_DIRECTORY } from '../format/voter-format.js';
import { closeQuietly } from '../files/voter-reader.js';

export class ReplicaHolder {
  readonly replica: DurableReplica;
  readonly #mutex = new Mutex();
  #closed: Promise<void> | undefined;

  private constructor(replica: DurableReplica) {
    this.replica = replica;
  }

  static async open(store: ReplicaStore, disk: Disk): Promise<ReplicaHolder> {
    return new ReplicaHolder(await store.open(disk, REPLICA_DIRECTORY));
  }

  get point(): LogPoint | undefined {
    return this.replica.point;
  }

  /** Runs `task` after all that was given before it. @throws OperatingError EIO when its voter went out meanwhile; what `task` throws */
  run<T>(task: () => Promise<T>): Promise<T> {
    if (this.#closed !== undefined) return Promise.reject(new OperatingError('EIO', 'the replica was closed: its voter is out'));
    return this.#mutex.enqueue(task);
  }

  /**
   * Makes this replica a copy of another one, which stands still meanwhile. Only ever from one that is further on, so that no two wait
   * for each other.
   */
  copyFrom(source: ReplicaHolder): Promise<void> {
    return this.run(() => source.run(() => this.replica.rebuildFrom(source.replica)));
  }

  close(): Promise<void> {
    this.#closed ??= this.run(() => closeQuietly(this.replica));
    return this.#closed;
  }
}

/** Those without known damage on the history from which it can go on, the furthest first. */
export function replicasOn(history: History, holders: readonly ReplicaHolder[]): ReplicaHolder[] {
  const positionOf = ({ point, replica }: ReplicaHolder): number =>
    replica.damage === undefined && point !== undefined && history.holds(point) && history.reaches(point.position) ? point.position : -1;
  return holders.filter((holder) => positionOf(holder) >= 0).sort((a, b) => positionOf(b) - positionOf(a));
}

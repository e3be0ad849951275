/**
 * A voter's durable replica with a lock, so that no entries are applied while it is being copied. `VoterLink` owns it.
 */
import { Mutex } from '../../../base/async/mutex.js';
import { OperatingError } from '../../../base/errors.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import type { LogHistory } from './history.js';
import type { DurableReplica, LogPoint, ReplicaStore } from '../api/state-machine.js';
import { closeQuietly } from '../files/voter-reader.js';
import { REPLICA_DIRECTORY } from '../../../data/disk/identity/voters.js';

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

  /** Runs `task` under the lock. @throws OperatingError EIO if the replica was closed, or the error from `task`. */
  run<T>(task: () => Promise<T>): Promise<T> {
    if (this.#closed !== undefined) {
      return Promise.reject(new OperatingError('EIO', 'the replica was closed: its voter is offline'));
    }
    return this.#mutex.enqueue(task);
  }

  /**
   * Replaces this replica with a copy of `source`, holding both locks. The source must be more advanced, which rules
   * out a deadlock.
   */
  copyFrom(source: ReplicaHolder): Promise<void> {
    return this.run(() => source.run(() => this.replica.rebuildFrom(source.replica)));
  }

  close(): Promise<void> {
    this.#closed ??= this.run(() => closeQuietly(this.replica));
    return this.#closed;
  }
}

/** The replicas that have no known damage and can be continued from the history, most advanced first. */
export function listContinuableReplicas(history: LogHistory, holders: readonly ReplicaHolder[]): ReplicaHolder[] {
  const positionOf = ({ point, replica }: ReplicaHolder): number =>
    replica.damage === undefined && point !== undefined && history.holds(point) && history.reaches(point.position)
      ? point.position
      : -1;
  return holders.filter((holder) => positionOf(holder) >= 0).sort((a, b) => positionOf(b) - positionOf(a));
}

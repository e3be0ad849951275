/**
 * Brings a working replica up to the head of the log in etcd. A follower and a new leader both use it. A replica that
 * the log does not continue needs the checkpoint: it is missing, behind the trimmed part, or has entries that its
 * leader never made durable.
 */
import { isErrno, OperatingError } from '../../base/errors.js';
import { compareAdvance, copyLogPoint, isSameLogPoint } from '../../metadata/quorum/api/log-point.js';
import { followsLogPoint } from '../../metadata/quorum/format/record.js';
import type { StoredValue } from '../api/key-value.js';
import { checkpointPosition, readCheckpoint } from './checkpoint-record.js';
import { decodeBatch, logPoint, nextLimit, storedPoint, type PartitionLogState } from './layout.js';
import { restoreReplica, type ReplicaRestoreOptions } from './restore.js';
import { readCheckedLog, type CheckedLogSource } from './rollback-check.js';
import { checkSignal } from './run-rows.js';

export interface CatchUpOptions extends CheckedLogSource, ReplicaRestoreOptions {
  /** Called when the replica turns out to be far behind. */
  readonly behind?: () => void;
  /**
   * Set by a caller that has not compared etcd with the stores. A replica that is ahead of the log may then be its only
   * copy (I14).
   */
  readonly keepsAhead?: boolean;
}

/**
 * Applies the entries of a batch that the replica lacks. Resolves with false if they do not continue it.
 * @throws OperatingError EBADMSG
 */
export async function applyBatch(options: CatchUpOptions, batch: StoredValue): Promise<boolean> {
  const { replica, ciphers } = options;
  for (const record of decodeBatch(batch, ciphers.log)) {
    const { point } = replica;
    if (point !== undefined && record.position <= point.position) continue;
    if (point === undefined || !followsLogPoint(record, point)) return false;
    for (let room = replica.room(); room !== undefined; room = replica.room()) await room;
    replica.apply({ kind: record.kind, point: copyLogPoint(record.point), payload: record.payload });
    options.seen.raise(storedPoint(record.point));
  }
  return true;
}

/**
 * Applies the log to the replica, after a checkpoint if it needs one. Resolves with the state of etcd that the replica
 * has reached.
 * @throws OperatingError ENOENT if etcd lacks the log; EBADMSG if the log is damaged; EIO if no checkpoint can be read;
 *   ESTALE if etcd has gone back in time
 */
export async function catchUp(options: CatchUpOptions): Promise<PartitionLogState> {
  const { replica } = options;
  let restoredAt: number | undefined;
  for (let limit = 1; ;) {
    checkSignal(options);
    const before = replica.point?.position;
    const state = await readCheckedLog(options, before ?? 0, limit);
    limit = nextLimit(state.batches, limit);
    await applyPage(options, state);
    const { point } = replica;
    if (point !== undefined && isSameLogPoint(point, logPoint(state.head.point))) return state;
    options.behind?.();
    if (point?.position !== before) continue;
    if (options.keepsAhead === true && point !== undefined && compareAdvance(point, logPoint(state.head.point)) > 0) {
      throw new OperatingError(
        'EAGAIN',
        'the replica is ahead of the log in etcd, and is kept until the partition has a new leader',
      );
    }
    const checkpoint = await readCheckpoint(options);
    if (restoredAt === checkpoint.revision) {
      throw new OperatingError('EBADMSG', `the log in etcd does not continue after entry ${point?.position ?? 0}`, {
        hint: 'Keys of the cluster were changed or deleted. Run "ostraka recover" with an empty etcd.',
      });
    }
    await restoreReplica(options, state, checkpoint);
    restoredAt = checkpoint.revision;
  }
}

async function applyPage(options: CatchUpOptions, { batches }: PartitionLogState): Promise<void> {
  try {
    for (const batch of batches) {
      if (!(await applyBatch(options, batch))) return;
      await options.clock.yield();
    }
  } catch (thrown) {
    if (!isErrno(thrown, 'EBADMSG')) throw thrown;
    // A checkpoint leads past damage that precedes it.
    if (checkpointPosition(await readCheckpoint(options)) <= (options.replica.point?.position ?? 0)) throw thrown;
  }
}

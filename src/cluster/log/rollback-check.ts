/**
 * Compares the log in etcd with points that are known to have been durable, to detect an etcd that has gone back in
 * time (I14).
 */
import { isErrno, OperatingError } from '../../base/errors.js';
import type { RevisionCondition, KeyValueOperation, KeyValueOutcome } from '../api/key-value.js';
import type { RollbackRecord } from '../registry/records.js';
import { haltOperations, rollbackError } from '../registry/rollback.js';
import {
  batchPrefix,
  forkedKey,
  headKey,
  readLog,
  type PartitionLogSource,
  type PartitionLogState,
  type StoredLogPoint,
} from './layout.js';

/** The latest point of a log that a node has seen in etcd. It outlives the node's processes. */
export interface SeenLogPoint {
  readonly point: StoredLogPoint | undefined;
  /** Records a point that was in etcd, unless a later one is recorded. */
  raise(point: StoredLogPoint): void;
  /** Resolves when another process would find the point. */
  saved(): Promise<void>;
}

/** A log, with the latest point of it that this node has seen. */
export interface CheckedLogSource extends PartitionLogSource {
  readonly seen: SeenLogPoint;
}

/** Runs a transaction, as `PartitionLeadership.transact` does. */
type Transact = (
  operations: readonly KeyValueOperation[],
  conditions: readonly RevisionCondition[],
) => Promise<KeyValueOutcome>;

/**
 * Returns true if the history in etcd is known to lack a point that was durable before `state` was read. A recovery
 * discards the ends of the earlier epochs, so the points that the operator has given up no longer count.
 */
export function lacksLogPoint({ head, ends }: PartitionLogState, point: StoredLogPoint): boolean {
  if (point.epoch > head.epoch) return true;
  const end = point.epoch === head.epoch ? head.point : ends.find(({ epoch }) => epoch === point.epoch);
  return (
    end !== undefined &&
    (point.position > end.position || (point.position === end.position && point.chain !== end.chain))
  );
}

/**
 * Holds while the head is the one that was read. Some releases of etcd can answer a read with an old state, which must
 * halt nothing.
 */
export function sameHead(partition: number, { headRevision }: PartitionLogState): RevisionCondition {
  return { key: headKey(partition), modRevision: headRevision };
}

/** Returns true if the log has continued without a point that it lacks, so that there are two histories. */
export function hasForked({ head }: PartitionLogState, lacking: StoredLogPoint): boolean {
  return lacking.epoch < head.epoch;
}

/**
 * Halts the cluster, on the given conditions.
 * @throws OperatingError always: ESTALE, or EAGAIN if a condition has failed, or the error of etcd
 */
export async function halt(
  kv: PartitionLogSource['kv'],
  transact: Transact,
  conditions: readonly RevisionCondition[],
  {
    point,
    forked,
    ...rest
  }: Omit<RollbackRecord, 'position' | 'epoch'> & { readonly point: StoredLogPoint; readonly forked: boolean },
): Promise<never> {
  const record = { ...rest, position: point.position, epoch: point.epoch };
  const notes = forked ? [{ put: forkedKey(rest.partition), value: new Uint8Array(0) }] : [];
  const isApart = (await kv.logEtcds?.of(rest.partition)) !== undefined;
  // The deletion changes nothing. It makes a further etcd test the conditions as it does for a write.
  const first = isApart ? [{ delete: batchPrefix(rest.partition) }] : haltOperations(record);
  if ((await transact([...first, ...notes], conditions)).succeeded) {
    if (isApart) await kv.transact([], haltOperations(record));
    throw rollbackError(record);
  }
  throw new OperatingError('EAGAIN', `the log of partition ${rest.partition} changed while it was checked`);
}

/**
 * Works like `readLog`, but halts the cluster if the log lacks what this node has seen.
 * @throws OperatingError as `readLog` and `halt`
 */
export async function readCheckedLog(
  source: CheckedLogSource,
  after?: number,
  limit?: number,
): Promise<PartitionLogState> {
  const { kv, partition, seen } = source;
  const { point } = seen;
  const transact: Transact = (operations, conditions) => kv.transact(conditions, operations);
  const state = await readLog(source, after, limit).catch(async (thrown: unknown) => {
    if (point === undefined || !isErrno(thrown, 'ENOENT') || (await kv.logEtcds?.of(partition)) === undefined) {
      throw thrown;
    }
    // A further etcd has lost the whole log, while the first still has the cluster.
    return halt(kv, transact, [{ key: headKey(partition), createRevision: 0 }], {
      partition,
      source: 'a node',
      point,
      forked: false,
    });
  });
  if (point !== undefined && lacksLogPoint(state, point)) {
    const forked = hasForked(state, point);
    // The end of an earlier epoch never changes, but the head of a history that has continued does.
    const condition = forked
      ? { key: headKey(partition), createRevision: state.headCreated }
      : sameHead(partition, state);
    await halt(kv, transact, [condition], { partition, source: 'a node', point, forked });
  }
  seen.raise(state.head.point);
  return state;
}

/** Compares the log in etcd with points that are known to have been durable, to detect an etcd that has gone back in time (I14). */
import { OperatingError } from '../../base/errors.js';
import type { Condition, Operation, Outcome } from '../api/key-value.js';
import { haltOperations, rollbackError } from '../registry/rollback.js';
import { headKey, readLog, type LogSource, type LogState, type StoredPoint } from './layout.js';

/** The latest point of a log that a node has seen in etcd. It outlives the node's processes. */
export interface SeenPoint {
  readonly point: StoredPoint | undefined;
  /** Records a point that was in etcd, unless a later one is recorded. */
  raise(point: StoredPoint): void;
  /** Resolves when another process would find the point. */
  saved(): Promise<void>;
}

export interface CheckedLogSource extends LogSource {
  readonly seen: SeenPoint;
}

/** Runs a transaction, as `Leadership.transact` does. */
type Transact = (operations: readonly Operation[], conditions: readonly Condition[]) => Promise<Outcome>;

/**
 * Returns true if the history in etcd is known to lack a point that was durable before `state` was read. A recovery discards the ends of
 * the earlier epochs, so the points that the operator has given up no longer count.
 */
export function lacksPoint({ head, ends }: LogState, point: StoredPoint): boolean {
  if (point.epoch > head.epoch) return true;
  const end = point.epoch === head.epoch ? head.point : ends.find(({ epoch }) => epoch === point.epoch);
  return end !== undefined && (point.position > end.position || (point.position === end.position && point.chain !== end.chain));
}

/** Holds while the head is the one that was read. Some releases of etcd can answer a read with an old state, which must halt nothing. */
export function sameHead(partition: number, { headRevision }: LogState): Condition {
  return { key: headKey(partition), modRevision: headRevision };
}

/**
 * Halts the cluster, on the given conditions.
 * @param source names what has seen `point`
 * @throws OperatingError always: ESTALE, or EAGAIN if a condition has failed, or the error of etcd
 */
export async function halt(
  transact: Transact,
  conditions: readonly Condition[],
  { partition, source, point }: { readonly partition: number; readonly source: string; readonly point: StoredPoint },
): Promise<never> {
  const record = { partition, source, position: point.position, epoch: point.epoch };
  if ((await transact(haltOperations(record), conditions)).succeeded) throw rollbackError(record);
  throw new OperatingError('EAGAIN', `the log of partition ${partition} changed while it was checked`);
}

/** Works like `readLog`, but halts the cluster if the log lacks what this node has seen. @throws OperatingError as `readLog` and `halt` */
export async function readCheckedLog(source: CheckedLogSource, after?: number, limit?: number): Promise<LogState> {
  const { kv, partition, seen } = source;
  const { point } = seen;
  const state = await readLog(source, after, limit);
  if (point !== undefined && lacksPoint(state, point)) {
    // The end of an earlier epoch never changes, but the head of a history that has continued without the point does.
    const condition =
      point.epoch < state.head.epoch ? { key: headKey(partition), createRevision: state.headCreated } : sameHead(partition, state);
    await halt((operations, conditions) => kv.transact(conditions, operations), [condition], { partition, source: 'a node', point });
  }
  seen.raise(state.head.point);
  return state;
}

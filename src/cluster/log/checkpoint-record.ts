/**
 * The record in etcd of a partition's checkpoint: its runs, and the point up to which the log is trimmed. README.md
 * describes the keys.
 */
import type { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { must } from '../../base/assert.js';
import { OperatingError } from '../../base/errors.js';
import { textPrefixEnd, type KeyValueOperation } from '../api/key-value.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { decodeRegistryRecord, encodeRegistryRecord } from '../registry/records.js';
import {
  batchKey,
  checkpointsKey,
  replaceOnce,
  runKey,
  checkpointRunsPrefix,
  runSchema,
  type PartitionLogSource,
  type CheckpointRun,
} from './layout.js';

const recordSchema = v.union([
  // Release 0.2.0 cannot decode this form, and so cannot mistake a part of the index for all of it.
  v.object({ trimmed: v.nullable(runSchema), lastAdded: v.string() }),
  v.object({ base: v.nullable(runSchema), newest: v.nullable(runSchema) }),
]);

/** A copy of a partition's index in the stores, behind which the log is trimmed. */
export interface LogCheckpoint {
  /** A full run, and the increments that continue it. */
  readonly runs: readonly CheckpointRun[];
  /** The log in etcd continues the point of this run, or begins at position 1. */
  readonly trimmed: CheckpointRun | null;
  /**
   * Otherwise the record has the form of release 0.2.0: it has no increments, and the stores keep the run `trimmed`
   * too.
   */
  readonly incremental: boolean;
}

/** A checkpoint with the revision of its record in etcd. */
export interface RecordedCheckpoint extends LogCheckpoint {
  readonly revision: number;
}

/** Returns the runs that the stores must keep. */
export function keptCheckpointRuns({ runs, trimmed, incremental }: LogCheckpoint): readonly CheckpointRun[] {
  return incremental || trimmed === null || trimmed.name === runs[0]?.name ? runs : [...runs, trimmed];
}

export const hasRun = (runs: readonly CheckpointRun[], { name }: Pick<CheckpointRun, 'name'>): boolean =>
  runs.some((each) => each.name === name);

/** The last log entry that the checkpoint holds, or 0. */
export const checkpointPosition = ({ runs }: LogCheckpoint): number => runs.at(-1)?.point.position ?? 0;

/**
 * Returns whether the runs of a checkpoint form a chain that covers the trimmed part of the log. They do not if keys of
 * the runs were changed or deleted in etcd.
 */
export function isCheckpointComplete(checkpoint: LogCheckpoint): boolean {
  const { runs, trimmed } = checkpoint;
  return (
    runs.every(({ from }, at) => from?.chain === runs[at - 1]?.point.chain) &&
    checkpointPosition(checkpoint) >= (trimmed?.point.position ?? 0)
  );
}

/** Returns the error for a checkpoint whose runs do not form a chain. */
export const incompleteError = (): OperatingError =>
  new OperatingError('EBADMSG', "the list of the checkpoint's runs in etcd has a gap");

/** Reads the record of a partition's checkpoint from etcd. @throws OperatingError EBADMSG, and the errors of etcd */
export async function readCheckpoint({
  kv,
  partition,
}: Omit<PartitionLogSource, 'poolId'>): Promise<RecordedCheckpoint> {
  const prefix = checkpointRunsPrefix(partition);
  const { values } = await kv.transact(
    [],
    [{ get: checkpointsKey(partition) }, { get: prefix, end: textPrefixEnd(prefix) }],
  );
  const [[stored] = [], runs = []] = values;
  const record = stored === undefined ? { base: null, newest: null } : decodeRegistryRecord(recordSchema, stored);
  const revision = stored?.modRevision ?? 0;
  if ('base' in record) {
    return { runs: record.newest === null ? [] : [record.newest], trimmed: record.base, incremental: false, revision };
  }
  return {
    runs: runs.map((each) => decodeRegistryRecord(runSchema, each)),
    trimmed: record.trimmed,
    incremental: true,
    revision,
  };
}

/** @param lastAdded makes each value differ from all earlier ones */
function encodeCheckpoint({ runs, trimmed, incremental }: LogCheckpoint, lastAdded: string): Buffer {
  return encodeRegistryRecord(incremental ? { trimmed, lastAdded } : { base: trimmed, newest: runs[0] ?? null });
}

const putRun = (partition: number, run: CheckpointRun): KeyValueOperation => ({
  put: runKey(partition, run.point.position),
  value: encodeRegistryRecord(run),
});

/** Returns the operations that record these runs for a partition that has no log. They need not share a transaction. */
export function seedOperations(partition: number, runs: readonly CheckpointRun[]): KeyValueOperation[] {
  const incremental = runs.length > 1;
  const value = encodeCheckpoint({ runs, trimmed: runs.at(-1) ?? null, incremental }, '');
  return [...(incremental ? runs.map((run) => putRun(partition, run)) : []), { put: checkpointsKey(partition), value }];
}

/** Returns the runs after one was added. It replaces all that end within its range of the log. */
export function withRun(runs: readonly CheckpointRun[], added: CheckpointRun): CheckpointRun[] {
  const start = added.from?.position ?? -1;
  const end = added.point.position;
  return [
    ...runs.filter(({ point }) => point.position <= start),
    added,
    ...runs.filter(({ point }) => point.position > end),
  ];
}

/**
 * Adds a run and trims the log, in one transaction.
 * @throws OperatingError as `replaceOnce`
 */
export async function recordRun(
  leadership: PartitionLeadership,
  before: RecordedCheckpoint,
  added: CheckpointRun,
  trimmed: CheckpointRun | null,
): Promise<RecordedCheckpoint> {
  const { partition } = leadership;
  const next = {
    runs: withRun(before.runs, added),
    trimmed,
    incremental: before.incremental || added.from !== undefined,
  };
  const operations: KeyValueOperation[] = [
    { delete: batchKey(partition, 0), end: batchKey(partition, (trimmed?.point.position ?? 0) + 1) },
  ];
  const first = (added.from?.position ?? -1) + 1;
  const last = added.point.position;
  if (before.incremental && first < last) {
    operations.push({ delete: runKey(partition, first), end: runKey(partition, last) });
  }
  if (next.incremental) operations.push(putRun(partition, added));
  if (next.incremental && !before.incremental) {
    operations.push(putRun(partition, must(before.runs[0], 'an increment continues a run')));
  }
  const change = {
    key: checkpointsKey(partition),
    revision: before.revision,
    value: encodeCheckpoint(next, added.name),
  };
  return { ...next, revision: await replaceOnce(leadership, change, operations) };
}

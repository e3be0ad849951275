/**
 * Brings a replica to the end of the checkpoint. It applies only the increments that the replica lacks, if the log has
 * passed its point.
 */
import { Buffer } from 'node:buffer';
import { asOperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { CHECKSUM_BYTES } from '../../base/native/checksums.js';
import { plural } from '../../base/plural.js';
import { encodeWrites, writeBytes, type DecodedWrite, type Writes } from '../../metadata/index/kv/entry.js';
import type { ReadableReplica } from '../../metadata/index/kv/readable-replica.js';
import type { LogPoint } from '../../metadata/quorum/api/state-machine.js';
import {
  incompleteError,
  isCheckpointComplete,
  keptCheckpointRuns,
  checkpointPosition,
  type LogCheckpoint,
} from './checkpoint-record.js';
import { logPoint, storedPoint, type PartitionLogState, type CheckpointRun } from './layout.js';
import { checkSignal, readCheckpointRun, verifyCheckpointRun, type CheckpointRunAccess } from './run-rows.js';

export interface RestorableReplica extends ReadableReplica {
  /** Declares that the rows applied so far are the state at `point`. */
  resumeAt(point: LogPoint): Promise<void>;
}

export interface ReplicaRestoreOptions extends CheckpointRunAccess {
  readonly replica: RestorableReplica;
  readonly log: Log;
}

type Reached = Pick<LogPoint, 'epoch' | 'position'>;

/** A replica with a part of a run has epoch 0, so no log continues it. For a full run it has this chain. */
const RESTORING_CHAIN = Buffer.alloc(CHECKSUM_BYTES, 0xff);
/**
 * For an increment, the chain is this tag and the entry that the replica had reached. Applying the increment again
 * completes it.
 */
const INCREMENT_TAG = Buffer.from('behind');

function chainBehind({ epoch, position }: Reached): Buffer {
  const chain = Buffer.concat([INCREMENT_TAG], CHECKSUM_BYTES);
  chain.writeUIntBE(position, chain.writeUInt32BE(epoch, INCREMENT_TAG.length), 6);
  return chain;
}

function reachedBy(point: LogPoint): Reached {
  const chain = Buffer.from(point.chain);
  const at = INCREMENT_TAG.length;
  if (point.epoch > 0 || !chain.subarray(0, at).equals(INCREMENT_TAG)) return point;
  return { epoch: chain.readUInt32BE(at), position: chain.readUIntBE(at + 4, 6) };
}

/** Returns the entry up to which the replica has the log, unless it may have entries that the log lacks. */
function reachedInLog(
  point: LogPoint | undefined,
  { head, ends }: PartitionLogState,
  { runs }: LogCheckpoint,
): Reached | undefined {
  if (point === undefined) return undefined;
  const reached = reachedBy(point);
  const known = [...ends, ...runs.map((run) => run.point)].find(({ position }) => position === reached.position);
  if (known !== undefined && point.epoch > 0) return known.chain === storedPoint(point).chain ? reached : undefined;
  // An epoch has one leader, so its entries are the same everywhere. A recovery discards the ends of all earlier
  // epochs.
  const end = [...ends, ...(head.point.epoch === head.epoch ? [head.point] : [])].find(
    ({ epoch }) => epoch === reached.epoch,
  );
  return end !== undefined && reached.position <= end.position ? reached : undefined;
}

function payloadOf(rows: readonly DecodedWrite[]): Buffer {
  const bytes = rows.reduce((sum, { key, value }) => sum + writeBytes(key.length, value?.length), 0);
  const forEach: Writes['forEach'] = (visit) => {
    for (const { key, value } of rows) visit(key, value ?? null);
  };
  return Buffer.from(encodeWrites({ forEach }, rows.length, bytes));
}

/**
 * An increment has the last value of every row that its entries changed, so it fits a replica anywhere within its
 * range.
 * @param reached how far the replica is, or undefined for a full run
 */
async function applyRun(
  options: ReplicaRestoreOptions,
  run: CheckpointRun,
  reached: Reached | undefined,
): Promise<void> {
  const { replica } = options;
  const chain = reached === undefined ? RESTORING_CHAIN : chainBehind(reached);
  const begin = (): Promise<void> =>
    reached === undefined ? replica.rebuildFrom(undefined) : replica.resumeAt({ position: 0, epoch: 0, chain });
  let position = 0;
  for await (const rows of readCheckpointRun(options, run)) {
    if (position === 0) await begin();
    for (let room = replica.room(); room !== undefined; room = replica.room()) await room;
    position++;
    replica.apply({ kind: 'data', point: { position, epoch: 0, chain }, payload: payloadOf(rows) });
  }
  if (position === 0) await begin();
  await replica.resumeAt(logPoint(run.point));
}

/**
 * A usable replica is given up only for runs that have proved readable.
 * @param trimmed the log has the entries after this run
 */
async function applyRuns(
  options: ReplicaRestoreOptions,
  runs: readonly CheckpointRun[],
  trimmed: CheckpointRun | null,
  reached?: Reached,
): Promise<void> {
  const isNeeded = ({ from }: CheckpointRun): boolean =>
    from === undefined || from.position < (trimmed?.point.position ?? 0);
  if ((options.replica.point?.epoch ?? 0) > 0) {
    for (const run of runs.filter(isNeeded)) await verifyCheckpointRun(options, run);
  }
  for (const [at, run] of runs.entries()) {
    if (!isNeeded(run)) await verifyCheckpointRun(options, run);
    await applyRun(options, run, runs[at - 1]?.point ?? reached);
  }
  const last = runs.at(-1);
  if (last === undefined) return options.replica.rebuildFrom(undefined);
  const what = reached === undefined ? 'restored the index from' : `applied ${plural(runs.length, 'increment')} of`;
  const rows = runs.reduce((sum, run) => sum + run.rows, 0);
  options.log('info', `${what} checkpoint ${last.name}`, { position: last.point.position, rows });
}

/**
 * Tells without etcd whether an increment's history passes through a replica's point. An epoch has one leader, so it
 * does if the increment ends in the replica's epoch. In an earlier epoch, the replica may have entries that were never
 * durable.
 * @param forked two histories may have used the same epoch
 */
export function continuesReplica({ from, point: end }: CheckpointRun, point: LogPoint, forked: boolean): boolean {
  const { epoch, position } = reachedBy(point);
  if (from === undefined || position < from.position || position >= end.position) return false;
  if (position === from.position && point.epoch > 0) return from.chain === storedPoint(point).chain;
  return !forked && epoch === (position === from.position ? from : end).epoch;
}

/**
 * Applies runs of a checkpoint to a replica. The first of the runs must continue the replica, which is at `point`.
 * @throws OperatingError as `readCheckpointRun`
 */
export async function applyIncrements(
  options: ReplicaRestoreOptions,
  runs: readonly CheckpointRun[],
  point: LogPoint,
): Promise<void> {
  for (const [at, run] of runs.entries()) await applyRun(options, run, runs[at - 1]?.point ?? reachedBy(point));
}

/**
 * Applies the runs of the checkpoint that the replica lacks. Afterwards the log in etcd continues the replica, unless
 * it was trimmed meanwhile.
 * @throws OperatingError as `readCheckpointRun`
 */
export async function restoreReplica(
  options: ReplicaRestoreOptions,
  state: PartitionLogState,
  checkpoint: LogCheckpoint,
): Promise<void> {
  const { replica, log } = options;
  const { runs, trimmed } = checkpoint;
  if (!isCheckpointComplete(checkpoint)) throw incompleteError();
  const reached = reachedInLog(replica.point, state, checkpoint);
  const lacking = runs.filter(({ point }) => point.position > (reached?.position ?? checkpointPosition(checkpoint)));
  try {
    if (lacking[0]?.from === undefined) await applyRuns(options, runs, trimmed);
    else await applyRuns(options, lacking, trimmed, reached);
  } catch (thrown) {
    const { message } = asOperatingError(thrown);
    checkSignal(options);
    // The log may still have the entries of the run that failed.
    const { point } = replica;
    const isContinued = point !== undefined && point.epoch > 0 && reachedInLog(point, state, checkpoint) !== undefined;
    const suffices =
      isContinued && point.position >= (trimmed?.point.position ?? 0) && point.position !== reached?.position;
    const earlier = keptCheckpointRuns(checkpoint).slice(runs.length);
    if (!suffices && trimmed !== null && earlier.length === 0) throw thrown;
    log('warn', `the newest checkpoint cannot be used, so the log is replayed from an earlier point: ${message}`);
    if (!suffices) await applyRuns(options, earlier, trimmed);
  }
}

/**
 * Brings a working replica up to the head of the log in etcd. A follower and a new leader both use it. A replica that the log does not
 * continue is replaced by a checkpoint: it is missing, behind the trimmed part, or has entries that its leader never made durable.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../base/async/clock.js';
import type { MessageCipher } from '../../base/crypto/message-cipher.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { CHECKSUM_BYTES } from '../../base/native/checksums.js';
import type { Row } from '../../index/api/index-store.js';
import { ExportReader } from '../../index/export.js';
import { encodeWrites, writeBytes } from '../../index/kv/entry.js';
import type { ReadableReplica } from '../../index/kv/readable-replica.js';
import { compareAdvance, ownPoint, samePoint } from '../../quorum/api/point.js';
import type { LogPoint } from '../../quorum/api/state-machine.js';
import { followsPoint } from '../../quorum/format/record.js';
import type { StoredValue } from '../api/key-value.js';
import { readCheckpoint, type ConnectStore } from './checkpoint-objects.js';
import { decodeBatch, logPoint, storedPoint, type Checkpoint, type Checkpoints, type LogState } from './layout.js';
import { READ_BATCHES_MAX, READ_BYTES } from './limits.js';
import { readCheckedLog, type CheckedLogSource } from './rollback-check.js';

export interface RestorableReplica extends ReadableReplica {
  /** Declares that the rows applied so far are the state at `point`. */
  resumeAt(point: LogPoint): Promise<void>;
}

/** Both are undefined unless the pool is encrypted. */
export interface Ciphers {
  readonly log: MessageCipher | undefined;
  readonly export: MessageCipher | undefined;
}

export interface CatchUpOptions extends CheckedLogSource {
  readonly replica: RestorableReplica;
  readonly connect: ConnectStore;
  readonly ciphers: Ciphers;
  readonly clock: Clock;
  readonly log: Log;
  /** Ends the work with ECANCELED. */
  readonly signal?: AbortSignal;
  /** Called when the replica turns out to be far behind. */
  readonly behind?: () => void;
  /** Set by a caller that has not compared etcd with the stores. A replica that is ahead of the log may then be its only copy (I14). */
  readonly keepsAhead?: boolean;
}

/** A partly restored replica has this chain and epoch 0, so no log continues it. */
const RESTORING_CHAIN = Buffer.alloc(CHECKSUM_BYTES, 0xff);

function checkSignal({ signal }: CatchUpOptions): void {
  if (signal?.aborted === true) throw new OperatingError('ECANCELED', 'the replica stopped following the log');
}

/** Applies the entries of a batch that the replica lacks. Resolves with false if they do not continue it. @throws OperatingError EBADMSG */
export async function applyBatch(options: CatchUpOptions, batch: StoredValue): Promise<boolean> {
  const { replica, ciphers } = options;
  for (const record of decodeBatch(batch, ciphers.log)) {
    const { point } = replica;
    if (point !== undefined && record.position <= point.position) continue;
    if (point === undefined || !followsPoint(record, point)) return false;
    for (let room = replica.room(); room !== undefined; room = replica.room()) await room;
    replica.apply({ kind: record.kind, point: ownPoint(record.point), payload: record.payload });
    options.seen.raise(storedPoint(record.point));
  }
  return true;
}

/**
 * Resolves with the state of etcd that the replica has reached.
 * @throws OperatingError ENOENT if etcd lacks the log; EBADMSG if the log is damaged; EIO if no checkpoint can be read; ESTALE if
 *   etcd has gone back in time
 */
export async function catchUp(options: CatchUpOptions): Promise<LogState> {
  const { replica } = options;
  let restoredAt: number | undefined;
  for (let limit = 1; ;) {
    checkSignal(options);
    const before = replica.point?.position;
    const state = await readCheckedLog(options, before ?? 0, limit);
    limit = nextLimit(state, limit);
    await applyPage(options, state);
    const { point } = replica;
    if (point !== undefined && samePoint(point, logPoint(state.head.point))) return state;
    options.behind?.();
    if (point?.position !== before) continue;
    if (options.keepsAhead === true && point !== undefined && compareAdvance(point, logPoint(state.head.point)) > 0)
      throw new OperatingError('EAGAIN', 'the replica is ahead of the log in etcd, and is kept until the partition has a new leader');
    if (restoredAt === state.checkpointsRevision)
      throw new OperatingError('EBADMSG', `the log in etcd does not continue after entry ${point?.position ?? 0}`, {
        hint: 'Keys of the cluster were changed or deleted. Run "ostraka recover" with an empty etcd.',
      });
    await restore(options, state.checkpoints);
    restoredAt = state.checkpointsRevision;
  }
}

/** Pages begin small and grow, so that a slow link always makes progress. */
function nextLimit({ batches }: LogState, limit: number): number {
  const largest = Math.max(1, ...batches.map(({ value }) => value.length));
  return Math.max(1, Math.min(READ_BATCHES_MAX, 4 * limit, Math.floor(READ_BYTES / largest)));
}

async function applyPage(options: CatchUpOptions, { batches, checkpoints }: LogState): Promise<void> {
  try {
    for (const batch of batches) {
      if (!(await applyBatch(options, batch))) return;
      await options.clock.yield();
    }
  } catch (thrown) {
    // A checkpoint leads past damage that precedes it.
    const covered = (checkpoints.newest?.point.position ?? 0) > (options.replica.point?.position ?? 0);
    if (!isErrno(thrown, 'EBADMSG') || !covered) throw thrown;
  }
}

async function restore(options: CatchUpOptions, { base, newest }: Checkpoints): Promise<void> {
  const { replica, log } = options;
  if (newest !== null)
    try {
      return await load(options, newest);
    } catch (thrown) {
      const { message } = asOperatingError(thrown);
      checkSignal(options);
      if (base?.name === newest.name) throw thrown;
      log('warn', `the newest checkpoint cannot be used, so the log is replayed from an earlier point: ${message}`);
    }
  await (base === null ? replica.rebuildFrom(undefined) : load(options, base));
}

function payloadOf(rows: readonly Row[]): Buffer {
  const bytes = rows.reduce((sum, { key, value }) => sum + writeBytes(key.length, value.length), 0);
  const forEach = (visit: (key: Uint8Array, value: Uint8Array) => void): void => {
    for (const { key, value } of rows) visit(key, value);
  };
  return Buffer.from(encodeWrites({ forEach }, rows.length, bytes));
}

async function load(options: CatchUpOptions, checkpoint: Checkpoint): Promise<void> {
  const { replica, connect, ciphers, clock, log, signal, poolId } = options;
  const { name, point } = checkpoint;
  const reader = await ExportReader.open(readCheckpoint(connect, checkpoint, signal), `checkpoint ${name}`, ciphers.export);
  let position = 0;
  for await (const rows of reader.rows()) {
    checkSignal(options);
    if (position === 0) await begin();
    for (let room = replica.room(); room !== undefined; room = replica.room()) await room;
    replica.apply({ kind: 'data', point: { position: ++position, epoch: 0, chain: RESTORING_CHAIN }, payload: payloadOf(rows) });
    await clock.yield();
  }
  if (position === 0) await begin();
  await replica.resumeAt(logPoint(point));
  log('info', `restored the index from checkpoint ${name}`, { position: point.position, rows: checkpoint.rows });

  async function begin(): Promise<void> {
    const { about } = reader;
    if (about.poolId !== poolId || about.position !== point.position || about.epoch !== point.epoch)
      throw new OperatingError('EBADMSG', `checkpoint ${name} holds another index than etcd expects`);
    await replica.rebuildFrom(undefined);
  }
}

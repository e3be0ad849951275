/** The keys and values of a partition's log in etcd. README.md describes them. */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import type { MessageCipher } from '../../base/crypto/message-cipher.js';
import { EPOCH_MAX } from '../../base/data/ids.js';
import { integer, uuid } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { compareAdvance } from '../../metadata/quorum/api/log-point.js';
import type { LogPoint } from '../../metadata/quorum/api/state-machine.js';
import { decodeLogRecord as decodeEntry, type LogRecord } from '../../metadata/quorum/format/record.js';
import type { KeyValueStore, KeyValueOperation, StoredValue } from '../api/key-value.js';
import { partitionPrefix } from '../api/keys.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { decodeRegistryRecord } from '../registry/records.js';
import { BATCH_ENTRIES_MAX } from './limits.js';

/** The batches that one request reads. */
const READ_BATCHES_MAX = 64;
/**
 * A reader asks for as many batches as it expects to make up this size, which a link of 10 Mbit/s carries within a
 * request's time limit.
 */
const READ_BYTES = MiB;

/** Returns the key of the record of a log's last point. */
export const headKey = (partition: number): string => `${partitionPrefix(partition)}head`;
/** Returns the key that says up to which run of the checkpoint the log is trimmed. */
export const checkpointsKey = (partition: number): string => `${partitionPrefix(partition)}checkpoints`;
/** Returns the key that lists the last points of earlier epochs. */
export const endsKey = (partition: number): string => `${partitionPrefix(partition)}ends`;
/** Returns the key that exists if the log continued after a rollback, before the cluster was halted. */
export const forkedKey = (partition: number): string => `${partitionPrefix(partition)}forked`;
export const batchPrefix = (partition: number): string => `${partitionPrefix(partition)}log/`;
export const checkpointRunsPrefix = (partition: number): string => `${partitionPrefix(partition)}runs/`;

/**
 * Returns the key of a batch of log entries. A batch is named after its last entry, so the first key at or after a
 * position holds that position.
 */
export const batchKey = (partition: number, position: number): string =>
  batchPrefix(partition) + String(position).padStart(16, '0');
/** Returns the key that describes the checkpoint's run which ends at this position. */
export const runKey = (partition: number, position: number): string =>
  checkpointRunsPrefix(partition) + String(position).padStart(16, '0');

/** A log point as JSON, with its checksum in hexadecimal. */
export const pointSchema = v.object({
  position: integer(0),
  epoch: integer(0, EPOCH_MAX),
  chain: v.pipe(v.string(), v.regex(/^[0-9a-f]{32}$/)),
});

const headSchema = v.object({
  poolId: uuid,
  point: pointSchema,
  /** The highest epoch that was used. It exceeds that of the point only after a recovery. */
  epoch: integer(0, EPOCH_MAX),
  /** The size of all batches that were ever written. */
  logBytes: integer(0),
  /** The addresses of the stores that the last recovery could not read, if they were more than m. */
  missingStores: v.optional(v.array(v.string())),
});

export const manifestSchema = v.object({
  poolId: uuid,
  name: v.pipe(v.string(), v.regex(/^\d{7}-\d{10}$/)),
  /**
   * An increment has the rows that the entries after this point have changed. A full run lacks the field, and has all
   * rows.
   */
  from: v.optional(pointSchema),
  point: pointSchema,
  /** The number of merges that its rows have been through. */
  level: v.optional(integer(0), 0),
  parts: integer(1),
  bytes: integer(0),
  rows: integer(0),
  /** The number of rows that stand for a deletion. */
  deletions: v.optional(integer(0), 0),
  /** When the index had this state, in seconds since 1970. */
  seconds: integer(0, 2 ** 37),
});

export const runSchema = v.object({
  ...manifestSchema.entries,
  /** The addresses of the stores that hold a copy. */
  stores: v.array(v.string()),
  /** The head's `logBytes` at its point. */
  logBytes: integer(0),
  durationMs: integer(0),
});

export type StoredLogPoint = v.InferOutput<typeof pointSchema>;
/** The record in etcd of the point that a partition's log has reached. */
export type Head = v.InferOutput<typeof headSchema>;
/** The description of a run of a checkpoint: the point that it reaches, its level and its size. */
export type CheckpointManifest = v.InferOutput<typeof manifestSchema>;
/** A run of a checkpoint: its manifest, and the stores that hold a copy. */
export type CheckpointRun = v.InferOutput<typeof runSchema>;

/** Converts a log point to its JSON form. */
export function storedPoint({ position, epoch, chain }: LogPoint): StoredLogPoint {
  return { position, epoch, chain: Buffer.from(chain).toString('hex') };
}

/** Converts a log point back from its JSON form. */
export function logPoint({ position, epoch, chain }: StoredLogPoint): LogPoint {
  return { position, epoch, chain: Buffer.from(chain, 'hex') };
}

/** Positive if `a` is more advanced than `b`, as `compareAdvance`. */
export const compareStored = (a: StoredLogPoint, b: StoredLogPoint): number => compareAdvance(logPoint(a), logPoint(b));

/** Identifies a log, and gives access to it. */
export interface PartitionLogSource {
  readonly kv: Pick<KeyValueStore, 'transact' | 'logEtcds' | 'isSteady'>;
  readonly partition: number;
  readonly poolId: string;
}

/** What etcd held at one revision. */
export interface PartitionLogState {
  readonly revision: number;
  readonly head: Head;
  readonly headRevision: number;
  /** The revision that created the head. A recovery creates it again. */
  readonly headCreated: number;
  /** The last points of the recent epochs before the head's, the oldest first. */
  readonly ends: readonly StoredLogPoint[];
  readonly batches: readonly StoredValue[];
}

/**
 * Reads the state of a partition's log at one revision.
 * @param after if given, the first batches with entries after this position are read too
 * @param limit the most batches to read
 * @throws OperatingError ENOENT if etcd does not hold the log of this pool
 */
export async function readLog(
  { kv, partition, poolId }: PartitionLogSource,
  after?: number,
  limit = READ_BATCHES_MAX,
): Promise<PartitionLogState> {
  const operations: KeyValueOperation[] = [{ get: headKey(partition) }, { get: endsKey(partition) }];
  // etcd's cost grows with the keys in the range, whatever the limit.
  if (after !== undefined) {
    operations.push({
      get: batchKey(partition, after + 1),
      end: batchKey(partition, after + 1 + BATCH_ENTRIES_MAX),
      limit,
    });
  }
  const { revision, values } = await kv.transact([], operations);
  const [[storedHead] = [], [storedEnds] = [], batches = []] = values;
  const head = storedHead && decodeRegistryRecord(headSchema, storedHead);
  if (storedHead === undefined || head?.poolId !== poolId) {
    throw new OperatingError(
      'ENOENT',
      `etcd holds ${head === undefined ? 'no log' : "another pool's log"} for partition ${partition}`,
      {
        hint: 'Check the etcd endpoints. If etcd has lost its data, run "ostraka recover".',
      },
    );
  }
  const ends = storedEnds === undefined ? [] : decodeRegistryRecord(v.array(pointSchema), storedEnds);
  const { modRevision: headRevision, createRevision: headCreated } = storedHead;
  return { revision, head, headRevision, headCreated, ends, batches };
}

/** Returns the head of whichever pool's log an etcd has for a partition. */
export async function findHead(kv: PartitionLogSource['kv'], partition: number): Promise<Head | undefined> {
  const stored = (await kv.transact([], [{ get: headKey(partition) }])).values[0]?.[0];
  return stored && decodeRegistryRecord(headSchema, stored);
}

/**
 * Returns the limit for the read after one that had `limit`. Pages begin small and grow, so that a slow link always
 * makes progress.
 */
export function nextLimit(batches: readonly StoredValue[], limit: number): number {
  const largest = Math.max(1, ...batches.map(({ value }) => value.length));
  return Math.max(1, Math.min(READ_BATCHES_MAX, 4 * limit, Math.floor(READ_BYTES / largest)));
}

/** Returns the log entries of a batch. @throws OperatingError EBADMSG */
export function decodeBatch({ key, value }: StoredValue, cipher: MessageCipher | undefined): LogRecord[] {
  const records: LogRecord[] = [];
  for (let at = 0; at < value.length;) {
    const record = decodeEntry(value.subarray(at), cipher);
    if (record === undefined) throw new OperatingError('EBADMSG', `the log in etcd is damaged at the key ${key}`);
    records.push(record);
    at += record.bytes.length;
  }
  return records;
}

/**
 * Replaces a value that has `revision`, together with other operations, and resolves with its new revision. The call
 * may be repeated after any failure: at most one attempt takes effect, however late it arrives. No key may be given the
 * same value twice.
 * @throws OperatingError ECANCELED if the key has been given another value; the errors of
 * `PartitionLeadership.transact`
 */
export async function replaceOnce(
  leadership: PartitionLeadership,
  { key, revision, value }: { readonly key: string; readonly revision: number; readonly value: Buffer },
  operations: readonly KeyValueOperation[],
): Promise<number> {
  const outcome = await leadership.transact([...operations, { put: key, value }], [{ key, modRevision: revision }]);
  if (outcome.succeeded) return outcome.revision;
  const found = (await leadership.transact([{ get: key }])).values[0]?.[0];
  if (found?.value.equals(value) === true) return found.modRevision;
  throw new OperatingError('ECANCELED', `the key ${key} in etcd was changed by another writer`);
}

/**
 * Rows that let long-running jobs survive a restart. Each kind of job has one row for its current run, with its options
 * and progress, and one row for each recent finished run. Options, cursor and result are JSON texts that only the job
 * itself interprets.
 */
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import type { IndexRange } from '../api/index-store.js';
import { startKey, parseKey } from '../kv/keys.js';
import { checkVersion } from './inode-row.js';
import { TABLES, tableRange } from './tables.js';

const VERSION = 1;
const writer = new ByteWriter(512);

/** Returns the key of a run. The current run is number 0, and finished runs are numbered from 1. */
export const jobKey = (kind: string, run = 0): Buffer => startKey(TABLES.job).text(kind).number(run).end();
export const jobRange = (limit: number): IndexRange => tableRange(TABLES.job, limit);
export const parseJobKey = (key: Uint8Array): { kind: string; run: number } =>
  parseKey(key, (reader) => ({ kind: reader.text(), run: reader.number() }));

/** The current run of a job. */
export interface JobRow {
  readonly paused: boolean;
  /** Seconds since 1970. */
  readonly startedAt: number;
  readonly doneBytes: number;
  readonly doneItems: number;
  /** The options and the cursor are JSON, or empty. */
  readonly options: string;
  readonly cursor: string;
}

export function encodeJob(row: JobRow): Buffer {
  writer
    .reset()
    .u8(VERSION)
    .u8(row.paused ? 1 : 0)
    .varint(row.startedAt)
    .varint(row.doneBytes)
    .varint(row.doneItems);
  return writer.text(row.options).text(row.cursor).copy();
}

/** @throws DecodeError */
export function decodeJob(value: Uint8Array): JobRow {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'job');
  const paused = reader.u8();
  if (paused > 1) throw new DecodeError(`job row with invalid paused flag ${paused}`);
  const counts = { startedAt: reader.varint(), doneBytes: reader.varint(), doneItems: reader.varint() };
  const row = { paused: paused === 1, ...counts, options: reader.text(), cursor: reader.text() };
  reader.end();
  return row;
}

const OUTCOMES = ['done', 'failed', 'cancelled'] as const;

/** A finished run of a job. */
export interface JobRunRow {
  readonly outcome: (typeof OUTCOMES)[number];
  /** Seconds since 1970. */
  readonly startedAt: number;
  readonly finishedAt: number;
  readonly doneBytes: number;
  readonly doneItems: number;
  readonly message: string;
  /** JSON, or empty. */
  readonly result: string;
}

export function encodeJobRun(row: JobRunRow): Buffer {
  writer.reset().u8(VERSION).u8(OUTCOMES.indexOf(row.outcome));
  writer.varint(row.startedAt).varint(row.finishedAt).varint(row.doneBytes).varint(row.doneItems);
  return writer.text(row.message).text(row.result).copy();
}

/** @throws DecodeError */
export function decodeJobRun(value: Uint8Array): JobRunRow {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'job run');
  const outcome = OUTCOMES[reader.u8()];
  if (outcome === undefined) throw new DecodeError('job row with unknown outcome');
  const times = { startedAt: reader.varint(), finishedAt: reader.varint() };
  const counts = { doneBytes: reader.varint(), doneItems: reader.varint() };
  const row = { outcome, ...times, ...counts, message: reader.text(), result: reader.text() };
  reader.end();
  return row;
}

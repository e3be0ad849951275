/**
 * Quota rows: the limits and the usage of everything below a directory. A quota is identified by the directory's inode number. Rows are
 * immutable, like inode rows. The usage changes in the same transaction as the files that it counts.
 */
import { ByteReader, ByteWriter, DecodeError } from '../../base/data/bytes.js';
import { checkVersion } from './inode-row.js';

const VERSION = 1;
const writer = new ByteWriter(64);

/**
 * The states of a quota:
 * - `counting`: the directory's existing contents are being counted in steps.
 * - `active`: everything is counted.
 * - `clearing`: the quota was removed. Its inodes already count toward the enclosing quota, and their rows are being updated in steps.
 */
export const QUOTA_STATES = ['counting', 'active', 'clearing'] as const;
export type QuotaState = (typeof QUOTA_STATES)[number];

export interface QuotaRow {
  readonly state: QuotaState;
  /** The enclosing quota, toward which all usage also counts, or 0. */
  readonly parent: number;
  /** The number of inodes, including the directory. */
  readonly usedInodes: number;
  /** Sum of `allocatedBytes`. */
  readonly usedBytes: number;
  /** A limit that is undefined is not enforced. */
  readonly inodesMax: number | undefined;
  readonly bytesMax: number | undefined;
}

export function encodeQuota(row: QuotaRow): Buffer {
  writer.reset().u8(VERSION).u8(QUOTA_STATES.indexOf(row.state)).varint(row.parent).varint(row.usedInodes).varint(row.usedBytes);
  // One more than the limit, so that there is room for none.
  const limit = (max: number | undefined): number => (max === undefined ? 0 : max + 1);
  return writer.varint(limit(row.inodesMax)).varint(limit(row.bytesMax)).copy();
}

/** @throws DecodeError */
export function decodeQuota(value: Uint8Array): QuotaRow {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'quota');
  const state = QUOTA_STATES[reader.u8()];
  if (state === undefined) throw new DecodeError('quota row with unknown state');
  const limit = (): number | undefined => {
    const max = reader.varint();
    return max === 0 ? undefined : max - 1;
  };
  const row: QuotaRow = {
    state,
    parent: reader.varint(),
    usedInodes: reader.varint(),
    usedBytes: reader.varint(),
    inodesMax: limit(),
    bytesMax: limit(),
  };
  reader.end();
  return row;
}

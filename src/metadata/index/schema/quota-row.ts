/**
 * Quota rows: the limits and the usage of everything below a directory, or of an owner, which is an S3 user, a uid or a
 * gid. A directory's quota is identified by its inode number. Rows are immutable, like inode rows. The usage changes in
 * the same transaction as the files that it counts.
 */
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { KeyReader, startKey } from '../kv/keys.js';
import { checkVersion } from './inode-row.js';
import { TABLES } from './tables.js';
import { decodeRow } from './values.js';

const VERSION = 1;
/** The longest names are those of users who sign in through a provider. */
const OWNER_CHARACTERS_MAX = 256;
const writer = new ByteWriter(64);

/**
 * The states of a quota:
 * - `counting`: the directory's existing contents are being counted in steps.
 * - `active`: everything is counted.
 * - `clearing`: the quota was removed. Its inodes already count toward the enclosing quota, and their rows are being
 *   updated in steps.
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
  writer
    .reset()
    .u8(VERSION)
    .u8(QUOTA_STATES.indexOf(row.state))
    .varint(row.parent)
    .varint(row.usedInodes)
    .varint(row.usedBytes);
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

export const OWNER_KINDS = ['user', 'uid', 'gid'] as const;
export type OwnerKind = (typeof OWNER_KINDS)[number];

/** Identifies an owner, as in `user:ann` or `uid:1000`. */
export type OwnerId = `${OwnerKind}:${string}`;

export const isOwnerId = (text: string): text is OwnerId =>
  text.length <= OWNER_CHARACTERS_MAX &&
  /^(?:user:[\w+=,.@-]{1,64}|user:sso:[^:]+:[ -~]+|[ug]id:(?:0|[1-9]\d{0,9}))$/.test(text);

export function parseQuotaOwner(owner: OwnerId): { readonly kind: OwnerKind; readonly name: string } {
  const kind = OWNER_KINDS.find((each) => owner.startsWith(each)) ?? 'user';
  return { kind, name: owner.slice(kind.length + 1) };
}

export interface OwnerQuotaRow extends Omit<QuotaRow, 'state' | 'parent'> {
  /** The inodes from `countFrom` up to `countEnd` are not counted yet. The two are equal once everything is counted. */
  readonly countFrom: number;
  /** An inode number that was drawn for the quota, and so identifies it. */
  readonly countEnd: number;
}

export const ownerQuotaKey = (owner: OwnerId): Buffer => startKey(TABLES.ownerQuota).restText(owner).end();

/** @throws DecodeError */
export function parseOwnerQuotaKey(key: Uint8Array): OwnerId {
  const owner = new KeyReader(key).restText();
  if (!isOwnerId(owner)) throw new DecodeError('the key of a quota names no owner');
  return owner;
}

export function encodeOwnerQuota(row: OwnerQuotaRow): Buffer {
  writer.reset().u8(VERSION).varint(row.countFrom).varint(row.countEnd).varint(row.usedInodes).varint(row.usedBytes);
  // A limit is stored plus one, so that 0 can mean none.
  for (const max of [row.inodesMax, row.bytesMax]) writer.varint(max === undefined ? 0 : max + 1);
  return writer.copy();
}

/** @throws DecodeError */
export function decodeOwnerQuota(value: Uint8Array): OwnerQuotaRow {
  return decodeRow(value, 'owner quota', (reader) => {
    const limit = (): number | undefined => {
      const max = reader.varint();
      return max === 0 ? undefined : max - 1;
    };
    const counted = {
      countFrom: reader.varint(),
      countEnd: reader.varint(),
      usedInodes: reader.varint(),
      usedBytes: reader.varint(),
    };
    return { ...counted, inodesMax: limit(), bytesMax: limit() };
  });
}

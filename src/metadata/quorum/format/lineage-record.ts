/**
 * The lineage record of a disk: the leaderships that its pool has had, and the last one that wrote to this disk. This
 * file holds the type, the encoding and the merge, and does no I/O. ../README.md gives the byte layout.
 */
import { Buffer } from 'node:buffer';
import { DecodeError, type ByteReader, type ByteWriter } from '../../../base/data/bytes.js';
import { KiB } from '../../../base/limits.js';
import { openStructure, sealStructure, startStructure, type VoterIdentity } from './voter-format.js';

const MAGIC = 'OSTRALIN';
/** The file holds two slots of this size. */
export const LINEAGE_SLOT_BYTES = 16 * KiB;
export const LEADERSHIP_ID_BYTES = 8;
/** A record keeps this many leaderships, which fill three quarters of a slot. */
export const KNOWN_LEADERSHIPS_MAX = 1024;
/** A record keeps this many rejected histories. One is needed for each copy whose disks are attached. */
const REJECTED_MAX = 64;

/** One opening of a pool for writing. A copy of the pool repeats the epoch, but not the random id. */
export interface LineageLeadership {
  readonly epoch: number;
  /** Hexadecimal. */
  readonly id: string;
}

export interface LineageRecord {
  /** The leaderships that were recorded on this disk, ordered by epoch. */
  readonly known: readonly LineageLeadership[];
  /** The last leadership that could write to this disk. A majority of the voters knew of it before it was set here. */
  readonly followed: LineageLeadership | undefined;
  /** `known` may lack leaderships up to this epoch. */
  readonly forgottenEpoch: number;
  /** `ostraka recover` replaced whatever happened up to this epoch. */
  readonly recoveryEpoch: number;
  /** The histories of disks that were found to be foreign. They stay foreign when the two epochs above pass them. */
  readonly rejected: readonly LineageLeadership[];
}

/** The record of a disk that no leadership with an id has used. */
export const emptyLineage: LineageRecord = {
  known: [],
  followed: undefined,
  forgottenEpoch: 0,
  recoveryEpoch: 0,
  rejected: [],
};

export function includesLeadership(list: readonly LineageLeadership[], { epoch, id }: LineageLeadership): boolean {
  return list.some((each) => each.epoch === epoch && each.id === id);
}

function union(lists: readonly (readonly LineageLeadership[])[]): LineageLeadership[] {
  const byKey = new Map(lists.flat().map((each) => [`${each.epoch} ${each.id}`, each]));
  return [...byKey.values()].sort((a, b) => a.epoch - b.epoch);
}

/** Combines what all records know. The oldest leaderships are dropped when there are too many. */
export function mergeLineages(
  records: readonly LineageRecord[],
  followed: LineageLeadership | undefined,
): LineageRecord {
  const known = union(records.map((record) => record.known));
  const dropped = known.splice(0, Math.max(0, known.length - KNOWN_LEADERSHIPS_MAX));
  return {
    known,
    followed,
    forgottenEpoch: Math.max(dropped.at(-1)?.epoch ?? 0, ...records.map((record) => record.forgottenEpoch)),
    recoveryEpoch: Math.max(0, ...records.map((record) => record.recoveryEpoch)),
    rejected: union(records.map((record) => record.rejected)).slice(-REJECTED_MAX),
  };
}

/** One stored copy of a disk's lineage record. */
export interface LineageSlot {
  /** Increases with each write. The intact slot with the higher sequence is current. */
  readonly sequence: number;
  readonly record: LineageRecord;
}

export function encodeLineage(identity: VoterIdentity, { sequence, record }: LineageSlot): Buffer {
  const writer = startStructure(MAGIC, identity).u64(sequence).u32(record.forgottenEpoch).u32(record.recoveryEpoch);
  for (const list of [record.followed === undefined ? [] : [record.followed], record.known, record.rejected]) {
    putList(writer, list);
  }
  return sealStructure(writer, LINEAGE_SLOT_BYTES);
}

/** @throws DecodeError */
export function decodeLineage(bytes: Buffer, identity: VoterIdentity): LineageSlot {
  const reader = openStructure(bytes, MAGIC, identity, LINEAGE_SLOT_BYTES);
  const sequence = reader.u64();
  const forgottenEpoch = reader.u32();
  const recoveryEpoch = reader.u32();
  const [followed] = takeList(reader, 1);
  const known = takeList(reader, KNOWN_LEADERSHIPS_MAX);
  return {
    sequence,
    record: { known, followed, forgottenEpoch, recoveryEpoch, rejected: takeList(reader, REJECTED_MAX) },
  };
}

function putList(writer: ByteWriter, list: readonly LineageLeadership[]): void {
  writer.u32(list.length);
  for (const { epoch, id } of list) writer.u32(epoch).bytes(Buffer.from(id, 'hex'));
}

function takeList(reader: ByteReader, lengthMax: number): LineageLeadership[] {
  const length = reader.u32();
  if (length > lengthMax) {
    throw new DecodeError(`a list has ${length} leaderships, and at most ${lengthMax} are allowed`);
  }
  return Array.from({ length }, () => ({ epoch: reader.u32(), id: reader.bytes(LEADERSHIP_ID_BYTES).toString('hex') }));
}

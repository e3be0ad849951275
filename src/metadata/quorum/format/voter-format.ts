/**
 * The file names of a voter's directory, and the encodings of promises, marks and log file headers. It does no I/O.
 * ../README.md gives the layouts, and golden files test them. Every structure names its pool and voter, so files from
 * another voter are rejected.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { checksum, CHECKSUM_BYTES, sameBytes } from '../../../base/native/checksums.js';
import { isUuid, uuidBytes } from '../../../base/data/ids.js';
import { KiB } from '../../../base/limits.js';
import type { LogPoint } from '../api/state-machine.js';

/** The directory of a voter's files, relative to its disk. */
export const QUORUM_DIRECTORY = 'quorum';
/** Each write starts at a multiple of this size, so that it never rewrites a block that was already synced. */
export const BLOCK_BYTES = 4 * KiB;

const VERSION = 1;

/** The owner of a file: the pool, and the voter's number in that pool. */
export interface VoterIdentity {
  readonly poolId: string;
  readonly voter: number;
  /** Authenticates the log records of an encrypted pool. */
  readonly cipher?: MessageCipher | undefined;
}

/**
 * Identifies a log or mark file. Each writer of each epoch creates its own files. Files are ordered by epoch, then
 * sequence.
 */
export interface VoterFileId {
  readonly epoch: number;
  readonly sequence: number;
}

export interface LogFileHeader {
  readonly id: VoterFileId;
  /** The entry before the file's first one. */
  readonly base: LogPoint;
}

/** Records a position up to which a voter's log is synced. The log may be synced further, but never less far. */
export interface SyncMark {
  /** The id of the mark file, which identifies the writer. */
  readonly id: VoterFileId;
  /** Increases with each write. The slot with the higher version is current. */
  readonly version: number;
  /** The first file of the log. Earlier files are obsolete. It is {0, 0} until the first file exists. */
  readonly first: VoterFileId;
  readonly point: LogPoint;
}

export function compareFiles(a: VoterFileId, b: VoterFileId): number {
  return a.epoch - b.epoch || a.sequence - b.sequence;
}

/** Returns the name of the file with which a voter promises to reject epochs below this one. */
export const promiseName = (epoch: number): string => `promise-${pad(epoch, 7)}`;
export const markName = (id: VoterFileId): string => `mark-${pad(id.epoch, 7)}-${pad(id.sequence, 5)}`;
export const logName = (id: VoterFileId): string => `log-${pad(id.epoch, 7)}-${pad(id.sequence, 5)}`;
/** The path of a voter's file, relative to its disk. */
export const voterPath = (name: string): string => `${QUORUM_DIRECTORY}/${name}`;

function pad(value: number, digits: number): string {
  return String(value).padStart(digits, '0');
}

/** The files in a voter's directory, grouped by kind. Unknown names are ignored. */
export interface VoterNames {
  /** In ascending order. */
  readonly promises: readonly number[];
  /** In ascending order. */
  readonly marks: readonly VoterFileId[];
  /** In ascending order. */
  readonly logs: readonly VoterFileId[];
}

export function parseNames(names: readonly string[]): VoterNames {
  const promises: number[] = [];
  const marks: VoterFileId[] = [];
  const logs: VoterFileId[] = [];
  for (const name of names) {
    const match = /^(?:promise-(\d{7})|(mark|log)-(\d{7})-(\d{5,}))$/.exec(name);
    if (match === null) continue;
    if (match[1] !== undefined) promises.push(Number(match[1]));
    else (match[2] === 'mark' ? marks : logs).push({ epoch: Number(match[3]), sequence: Number(match[4]) });
  }
  return { promises: promises.sort((a, b) => a - b), marks: marks.sort(compareFiles), logs: logs.sort(compareFiles) };
}

/** The highest epoch in any of the names. */
export function highestNamedEpoch(names: VoterNames): number {
  return Math.max(0, ...names.promises, ...names.marks.map((id) => id.epoch), ...names.logs.map((id) => id.epoch));
}

/** Encodes a voter's promise to reject lower epochs. It fills one sector. */
export function encodePromise(identity: VoterIdentity, epoch: number): Buffer {
  return sealStructure(startStructure('OSTRAPRO', identity).u32(epoch).u32(0), 512);
}

/**
 * Decodes a voter's promise to reject lower epochs.
 * @throws DecodeError
 */
export function decodePromise(bytes: Buffer, identity: VoterIdentity): number {
  const reader = openStructure(bytes, 'OSTRAPRO', identity, 512);
  const epoch = reader.u32();
  reader.u32();
  return epoch;
}

/** Encodes one slot of a mark file. It fills one block. */
export function encodeMark(identity: VoterIdentity, mark: SyncMark): Buffer {
  const writer = startStructure('OSTRAMRK', identity).u32(mark.id.epoch).u32(mark.id.sequence).u64(mark.version);
  writer.u32(mark.first.epoch).u32(mark.first.sequence);
  return sealStructure(putPoint(writer, mark.point), BLOCK_BYTES);
}

/**
 * Decodes one slot of a mark file.
 * @throws DecodeError
 */
export function decodeMark(bytes: Buffer, identity: VoterIdentity): SyncMark {
  const reader = openStructure(bytes, 'OSTRAMRK', identity, BLOCK_BYTES);
  const id = { epoch: reader.u32(), sequence: reader.u32() };
  const version = reader.u64();
  const first = { epoch: reader.u32(), sequence: reader.u32() };
  return { id, version, first, point: takePoint(reader) };
}

/** Encodes the first block of a log file. */
export function encodeLogHeader(identity: VoterIdentity, header: LogFileHeader): Buffer {
  const writer = startStructure('OSTRALOG', identity).u32(header.id.epoch).u32(header.id.sequence);
  return sealStructure(putPoint(writer, header.base), BLOCK_BYTES);
}

/** @throws DecodeError */
export function decodeLogHeader(bytes: Buffer, identity: VoterIdentity): LogFileHeader {
  const reader = openStructure(bytes, 'OSTRALOG', identity, BLOCK_BYTES);
  const id = { epoch: reader.u32(), sequence: reader.u32() };
  return { id, base: takePoint(reader) };
}

/** Begins a structure with its magic, the version and the identity. */
export function startStructure(magic: string, identity: VoterIdentity): ByteWriter {
  return new ByteWriter()
    .bytes(Buffer.from(magic, 'latin1'))
    .u32(VERSION)
    .u32(identity.voter)
    .bytes(poolBytes(identity.poolId));
}

function putPoint(writer: ByteWriter, point: LogPoint): ByteWriter {
  return writer.u64(point.position).u32(point.epoch).u32(0).bytes(point.chain);
}

function takePoint(reader: ByteReader): LogPoint {
  const position = reader.u64();
  const epoch = reader.u32();
  reader.u32();
  return { position, epoch, chain: Buffer.from(reader.bytes(CHECKSUM_BYTES)) };
}

/** Pads the structure with zeros to `bytes`, and stores its checksum in the last 16 bytes. */
export function sealStructure(writer: ByteWriter, bytes: number): Buffer {
  const out = Buffer.alloc(bytes);
  assert(writer.length <= bytes - CHECKSUM_BYTES, 'a structure does not fit into its block');
  out.set(writer.view());
  out.set(checksum(out.subarray(0, bytes - CHECKSUM_BYTES)), bytes - CHECKSUM_BYTES);
  return out;
}

/** Checks what `startStructure` and `sealStructure` wrote, and returns a reader of the rest. @throws DecodeError */
export function openStructure(bytes: Buffer, magic: string, identity: VoterIdentity, length: number): ByteReader {
  if (bytes.length !== length) throw new DecodeError(`${bytes.length} bytes instead of ${length}`);
  const reader = new ByteReader(bytes);
  if (reader.bytes(8).toString('latin1') !== magic) throw new DecodeError(`not ${magic}`);
  if (!sameBytes(checksum(bytes.subarray(0, length - CHECKSUM_BYTES)), bytes.subarray(length - CHECKSUM_BYTES))) {
    throw new DecodeError('the checksum does not match');
  }
  const version = reader.u32();
  if (version !== VERSION) throw new DecodeError(`version ${version} is not known`);
  const voter = reader.u32();
  if (voter !== identity.voter) throw new DecodeError(`belongs to voter ${voter}, not ${identity.voter}`);
  if (!sameBytes(reader.bytes(16), poolBytes(identity.poolId))) throw new DecodeError('belongs to another pool');
  return reader;
}

function poolBytes(poolId: string): Uint8Array {
  assert(isUuid(poolId), `not a pool id: ${poolId}`);
  return uuidBytes(poolId);
}

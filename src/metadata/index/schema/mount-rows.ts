/** The rows in which the leader of a partition keeps what its successor must know of the mounts on the nodes. */
import { ByteWriter, DecodeError, type ByteReader } from '../../../base/data/bytes.js';
import type { Row } from '../api/index-store.js';
import { parseKey, startKey } from '../kv/keys.js';
import { TABLES } from './tables.js';
import { decodeRow } from './values.js';

const VERSION = 1;
const KINDS = { session: 0, receipt: 1, locks: 2 } as const;
const EXCLUSIVE = 1;
const WHOLE_FILE = 2;
const writer = new ByteWriter(64);

/** A mount that has connected to the partition. */
export interface SessionRow {
  /** Changes whenever the mount loses locks. */
  readonly generation: number;
  /** The mount has been silent for so long that it has no lease, no locks and no open files. */
  readonly isExpired: boolean;
}

/** Records that a change of a mount has been made. */
export interface ReceiptRow {
  readonly changeId: string;
  /** The new inode, or the number of bytes copied. */
  readonly result: number;
}

/** A lock of fcntl(2) or flock(2). */
export interface FileLock {
  /** Identifies the process or the open file within its mount. */
  readonly owner: bigint;
  /** True for flock(2). The two kinds of lock never conflict. */
  readonly isFlock: boolean;
  readonly isExclusive: boolean;
  /** The first and the last byte. */
  readonly start: bigint;
  readonly end: bigint;
  readonly pid: number;
  /** The open file through which it was set. */
  readonly handle: number;
}

export type MountRow = { readonly mount: number } & (
  | { readonly kind: 'session'; readonly session: SessionRow }
  | { readonly kind: 'receipt'; readonly slot: number; readonly receipt: ReceiptRow }
  | { readonly kind: 'locks'; readonly ino: number; readonly locks: readonly FileLock[] }
);

function mountKey(mount: number, kind: keyof typeof KINDS, number: number): Buffer {
  return startKey(TABLES.mount).number(mount).number(KINDS[kind]).number(number).end();
}

export const sessionKey = (mount: number): Buffer => mountKey(mount, 'session', 0);
export const receiptKey = (mount: number, slot: number): Buffer => mountKey(mount, 'receipt', slot);
export const fileLocksKey = (mount: number, ino: number): Buffer => mountKey(mount, 'locks', ino);

export function encodeSessionRow({ generation, isExpired }: SessionRow): Buffer {
  return writer.reset().u8(VERSION).varint(generation).u8(Number(isExpired)).copy();
}

export function encodeReceiptRow({ changeId, result }: ReceiptRow): Buffer {
  return writer.reset().u8(VERSION).text(changeId).varint(result).copy();
}

function writeLong(value: bigint): void {
  writer.u32(Number(BigInt.asUintN(32, value))).u32(Number(value >> 32n));
}

function readLong(reader: ByteReader): bigint {
  const low = BigInt(reader.u32());
  return low + (BigInt(reader.u32()) << 32n);
}

export function encodeFileLocks(locks: readonly FileLock[]): Buffer {
  writer.reset().u8(VERSION);
  for (const { owner, isFlock, isExclusive, start, end, pid, handle } of locks) {
    writer.u8((isExclusive ? EXCLUSIVE : 0) | (isFlock ? WHOLE_FILE : 0));
    for (const value of [owner, start, end]) writeLong(value);
    writer.varint(pid).varint(handle);
  }
  return writer.copy();
}

function readFileLocks(reader: ByteReader): FileLock[] {
  const locks: FileLock[] = [];
  while (reader.remaining > 0) {
    const flags = reader.u8();
    locks.push({
      isExclusive: (flags & EXCLUSIVE) !== 0,
      isFlock: (flags & WHOLE_FILE) !== 0,
      owner: readLong(reader),
      start: readLong(reader),
      end: readLong(reader),
      pid: reader.varint(),
      handle: reader.varint(),
    });
  }
  return locks;
}

/** @throws DecodeError */
export function decodeMountRow({ key, value }: Row): MountRow {
  const { mount, kind, number } = parseKey(key, (reader) => ({
    mount: reader.number(),
    kind: reader.number(),
    number: reader.number(),
  }));
  return decodeRow(value, 'mount', (reader): MountRow => {
    switch (kind) {
      case KINDS.session:
        return { mount, kind: 'session', session: { generation: reader.varint(), isExpired: reader.u8() !== 0 } };
      case KINDS.receipt:
        return { mount, kind: 'receipt', slot: number, receipt: { changeId: reader.text(), result: reader.varint() } };
      case KINDS.locks:
        return { mount, kind: 'locks', ino: number, locks: readFileLocks(reader) };
      default:
        throw new DecodeError(`a mount has a row of the unknown kind ${kind}`);
    }
  });
}

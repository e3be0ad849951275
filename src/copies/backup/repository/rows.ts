/**
 * The rows of a point's tree. A key is a node's id, the kind of the row, and what tells rows of that kind apart.
 * README.md lists them.
 */
import { Buffer } from 'node:buffer';
import type { Time } from '../../../base/async/clock.js';
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { getAttributes, getBucket, putAttributes, putBucket } from '../../../engine/namespace/api/change-codec.js';
import type {
  CarriedBucket,
  NamePlace,
  NodeAttributes,
  NodeId,
  VersionPlace,
} from '../../../engine/namespace/api/tree-changes.js';
import { type PackExtent, getExtent, putPackExtent } from './packs/pack-format.js';

/**
 * The kinds of row, in their order in the tree. The rows before `name` belong to the node itself, and are replaced with
 * it.
 */
export const ROW = { attributes: 0, linked: 1, xattr: 2, content: 3, bucket: 4, name: 5, version: 6, end: 7 } as const;
/**
 * The id of a node that is no file. The content of this node is the accounts, and its extended attributes are the
 * pieces of the definitions.
 */
export const ACCOUNTS: NodeId = 0;
const NUMBER_BYTES = 7;
const KEY_HEAD_BYTES = NUMBER_BYTES + 1;

/** A range of a file. Without an extent, the sender had lost it. */
export interface BackupFilePiece {
  readonly offset: number;
  readonly bytes: number;
  readonly extent: PackExtent | undefined;
  /** The epoch of the index of chunks, if the piece has arrived as data. */
  readonly epoch?: number | undefined;
}

/** A name in a directory, or a version in a bucket, with the node that it refers to. */
export interface BackupLink {
  /** The node that the link leads to, or 0 for a delete marker. */
  readonly id: NodeId;
  readonly place: NamePlace | VersionPlace;
  readonly deleted?: Time | undefined;
}

const scratch = new ByteWriter();
const textOf = (written: ByteWriter): string => written.view().toString('latin1');
const readerOf = (value: string): ByteReader => new ByteReader(Buffer.from(value, 'latin1'));

/** Returns a number up to 2^53, highest byte first. */
function numberText(value: number): string {
  const high = Math.floor(value / 2 ** 32);
  const low = value >>> 0;
  return String.fromCharCode(
    high >>> 16,
    (high >>> 8) & 0xff,
    high & 0xff,
    low >>> 24,
    (low >>> 16) & 0xff,
    (low >>> 8) & 0xff,
    low & 0xff,
  );
}

function numberAt(key: string, start: number): number {
  if (key.length < start + NUMBER_BYTES) throw new DecodeError('invalid key');
  let value = 0;
  for (let at = start; at < start + NUMBER_BYTES; at++) value = value * 256 + key.charCodeAt(at);
  return value;
}

export const rowKey = (id: NodeId, kind: number, rest = ''): string =>
  numberText(id) + String.fromCharCode(kind) + rest;
export const rowNodeId = (key: string): NodeId => numberAt(key, 0);
export const rowKind = (key: string): number => key.charCodeAt(NUMBER_BYTES);
export const xattrName = (key: string): string => key.slice(KEY_HEAD_BYTES);

export function encodeAttributes(attributes: NodeAttributes): string {
  putAttributes(scratch.reset(), attributes);
  return textOf(scratch);
}

export const decodeAttributes = (value: string): NodeAttributes => getAttributes(readerOf(value));

/** Decodes only the size, which follows the mode, the owner, the group and the device. */
export function decodeFileSize(attributes: string): number {
  const reader = readerOf(attributes.slice(0, 40));
  for (let skipped = 0; skipped < 4; skipped++) reader.varint();
  return reader.varint();
}

export function encodeCarriedBucket(bucket: CarriedBucket): string {
  putBucket(scratch.reset(), bucket);
  return textOf(scratch);
}

export const decodeCarriedBucket = (value: string): CarriedBucket => getBucket(readerOf(value));

/**
 * Returns the key of the row for a range of a file. A piece is found by its end, so the first row from this key on is
 * the first piece that ends at `end` or later.
 */
export const filePieceKey = (id: NodeId, end: number): string => rowKey(id, ROW.content, numberText(end));

export function encodePiece({ bytes, extent, epoch }: BackupFilePiece): string {
  if (extent === undefined) return textOf(scratch.reset().u8(0).varint(bytes));
  putPackExtent(scratch.reset().u8(1), extent);
  if (epoch !== undefined) scratch.varint(epoch);
  return textOf(scratch);
}

export function decodePiece(key: string, value: string): BackupFilePiece {
  const reader = readerOf(value);
  const extent = reader.u8() === 0 ? undefined : getExtent(reader);
  const bytes = extent?.bytes ?? reader.varint();
  const offset = numberAt(key, KEY_HEAD_BYTES) - bytes;
  if (bytes === 0 || offset < 0) throw new DecodeError('invalid range of a file');
  return { offset, bytes, extent, epoch: reader.remaining > 0 ? reader.varint() : undefined };
}

/** Returns the part of a piece between two offsets of the file. They must overlap it. */
export function slicePiece({ offset, bytes, extent }: BackupFilePiece, from: number, to: number): BackupFilePiece {
  const start = Math.max(offset, from);
  const end = Math.min(offset + bytes, to);
  return {
    offset: start,
    bytes: end - start,
    extent: extent && { pack: extent.pack, offset: extent.offset + start - offset, bytes: end - start },
  };
}

/** Returns the key of the row that holds the point's definitions from this offset on. */
export const definitionsKey = (offset: number): string => rowKey(ACCOUNTS, ROW.xattr, numberText(offset));

/** Returns the key of the row for a directory entry. */
export const nameKey = (parent: NodeId, name: string): string => rowKey(parent, ROW.name, name);

/**
 * Returns the key of a link's row. Links are sorted as a pool sends them, so a restore reads the packs in the order in
 * which they were written.
 */
export function linkKey({ place }: BackupLink): string {
  return place.kind === 'name'
    ? nameKey(place.parent, place.name)
    : rowKey(place.bucket, ROW.version, place.key + numberText(place.order));
}

export function encodeLink({ id, place, deleted }: BackupLink): string {
  scratch.reset().varint(id);
  if (place.kind === 'version') scratch.varint(place.version);
  if (deleted !== undefined) scratch.varint(deleted.seconds).varint(deleted.nanoseconds);
  return textOf(scratch);
}

export function decodeLinkRow(key: string, value: string): BackupLink {
  const directory = numberAt(key, 0);
  const rest = key.slice(KEY_HEAD_BYTES);
  const reader = readerOf(value);
  const id = reader.varint();
  if (rowKind(key) === ROW.name) return { id, place: { kind: 'name', parent: directory, name: rest } };

  const order = numberAt(key, key.length - NUMBER_BYTES);
  const place = {
    kind: 'version',
    bucket: directory,
    key: rest.slice(0, -NUMBER_BYTES),
    version: reader.varint(),
    order,
  } as const;
  return { id, place, deleted: id === 0 ? { seconds: reader.varint(), nanoseconds: reader.varint() } : undefined };
}

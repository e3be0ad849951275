/**
 * Encodes the changes of a tree; history/mirrors/README.md lays out the bytes. The bytes of a `data` change are not
 * part of its record. The decoder trusts nothing: what it returns is within every limit that does not depend on other
 * changes.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import type { Time } from '../../../base/async/clock.js';
import { type ByteReader, type ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { KEY_BYTES_MAX, KiB, NAME_BYTES_MAX, SYMLINK_BYTES_MAX, XATTR_VALUE_BYTES_MAX } from '../../../base/limits.js';
import { bucketKey, decodeBucket, encodeBucket } from '../../../metadata/index/schema/bucket-rows.js';
import {
  INODE_IMPLICIT,
  INODE_LOCK_FLAGS,
  INODE_ORDINARY_PATH,
  INODE_SOFT_RETENTION,
  TIME_SECONDS_MAX,
} from '../../../metadata/index/schema/inode-row.js';
import { decodeObject, decodeObjectParts } from '../../../metadata/index/schema/object-rows.js';
import { BUCKET_SETTINGS_BYTES_MAX, FILE_BYTES_MAX } from '../limits.js';
import { fileType, isDirectory, isRegular, S_IFLNK } from './modes.js';
import {
  type CarriedBucket,
  CHANGE_DATA_BYTES_MAX,
  type NamePlace,
  type NodeAttributes,
  type NodeLink,
  SHARE_PATH_BYTES_MAX,
  type ShareChange,
  type StructureChange,
  type VersionPlace,
} from './tree-changes.js';

/**
 * The flags of an inode that travel with it. The others follow from its links, its extended attributes and its class.
 */
export const CARRIED_FLAGS = INODE_IMPLICIT | INODE_LOCK_FLAGS | INODE_SOFT_RETENTION | INODE_ORDINARY_PATH;
const PARTS_MAX = 10_000;
/**
 * The largest encoded list of an object's parts. It has room for the maximum number of parts with checksums that a
 * customer key has sealed. No other field is as large.
 */
const PARTS_BYTES_MAX = 900 * KiB;
/** A bucket has fewer settings. The limits of a pool do not count their names, or the short ones. */
const SETTINGS_MAX = 32;
/** The times of change and of creation come from a clock, and the ages that follow from them must fit in a Date. */
const CLOCK_SECONDS_MAX = 2 ** 40;
/** Version ids raise the receiver's counter of inode numbers, which must stay below 2^38. */
const VERSION_MAX = 2 ** 37;
/** The largest time that a Date can hold. */
const DATE_MS_MAX = 8.64e15;
const U32_MAX = 2 ** 32 - 1;
/** FIFO, character device, directory, block device, regular file, symbolic link and socket. */
const FILE_TYPES = [1, 2, 4, 6, 8, 10, 12].map((type) => type << 12);
/** The number of a kind is its place in this list. */
const KINDS = [
  'locate',
  'unlink',
  'node',
  'update',
  'xattr',
  'link',
  'marker',
  'bucket',
  'keep',
  'lost',
  'data',
  'share',
] as const;
const PLACE_KINDS = ['top', 'name', 'version'] as const;

/** A change as its record describes it. */
export type ChangeRecord =
  | StructureChange
  | ShareChange
  | { readonly kind: 'keep' | 'lost' | 'data'; readonly offset: number; readonly bytes: number };

function check(holds: boolean, what: string): void {
  if (!holds) throw new DecodeError(`invalid ${what}`);
}

function upTo(reader: ByteReader, max: number, what: string): number {
  const value = reader.varint();
  check(value <= max, what);
  return value;
}

const getBytes = (reader: ByteReader, max: number, what: string): Buffer => reader.bytes(upTo(reader, max, what));
const putName = (to: ByteWriter, name: string): ByteWriter => to.sized(Buffer.from(name, 'latin1'));
const getName = (reader: ByteReader, max: number, what: string): string =>
  getBytes(reader, max, what).toString('latin1');
const getFlag = (reader: ByteReader): boolean => upTo(reader, 1, 'flag') === 1;

function putTime(to: ByteWriter, { seconds, nanoseconds }: Time): void {
  to.varint(seconds >= 0 ? seconds * 2 : -seconds * 2 - 1).varint(nanoseconds);
}

function getTime(reader: ByteReader): Time {
  const zigzag = upTo(reader, 2 * TIME_SECONDS_MAX + 1, 'time');
  return { seconds: zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2, nanoseconds: upTo(reader, 999_999_999, 'time') };
}

/** Encodes the attributes of a node. */
export function putAttributes(to: ByteWriter, attributes: NodeAttributes): void {
  const { mode, uid, gid, rdev, size, flags, atime, mtime, ctime, btime } = attributes;
  to.varint(mode)
    .varint(uid)
    .varint(gid)
    .varint(rdev)
    .varint(size)
    .varint(flags)
    .u8(Number(btime !== undefined));
  for (const time of [atime, mtime, ctime, btime]) {
    if (time !== undefined) putTime(to, time);
  }
  to.varint(attributes.lockedUntilMs).varint(attributes.version).text(attributes.etag).text(attributes.storageClass);
  to.sized(attributes.target).sized(attributes.object).sized(attributes.parts);
}

/**
 * Decodes the attributes of a node. The buffers of the result are views into the source.
 * @throws DecodeError
 */
export function getAttributes(reader: ByteReader): NodeAttributes {
  const mode = upTo(reader, 0xffff, 'mode');
  const uid = upTo(reader, U32_MAX, 'owner');
  const gid = upTo(reader, U32_MAX, 'group');
  const rdev = upTo(reader, U32_MAX, 'device');
  const size = upTo(reader, FILE_BYTES_MAX, 'size');
  const flags = upTo(reader, CARRIED_FLAGS, 'flags');
  const hasBirth = getFlag(reader);
  const atime = getTime(reader);
  const mtime = getTime(reader);
  const ctime = getTime(reader);
  const btime = hasBirth ? getTime(reader) : undefined;
  const lockedUntilMs = upTo(reader, DATE_MS_MAX, 'retention');
  const version = upTo(reader, VERSION_MAX, 'version id');
  const etag = getName(reader, KiB, 'ETag');
  const storageClass = getName(reader, NAME_BYTES_MAX, 'storage class');
  const target = getBytes(reader, SYMLINK_BYTES_MAX, 'link target');
  const object = getBytes(reader, KiB, 'checksum');
  const parts = getBytes(reader, PARTS_BYTES_MAX, 'list of parts');
  check(FILE_TYPES.includes(fileType(mode)), 'file type');
  check((flags & ~CARRIED_FLAGS) === 0, 'flags');
  check(fileType(mode) === S_IFLNK ? size > 0 && !target.includes(0) : target.length === 0, 'link target');
  check(isRegular(mode) || size === target.length, 'size');
  check(Math.max(Math.abs(ctime.seconds), Math.abs(btime?.seconds ?? 0)) <= CLOCK_SECONDS_MAX, 'time');
  check(
    etag === '' || (/^([!-~]+|\w+(-\d{1,5})? \d{1,16} \w+)$/.test(etag) && (isRegular(mode) || isDirectory(mode))),
    'ETag',
  );
  check((etag !== '' || object.length === 0) && (etag.includes('-') || parts.length === 0), 'checksum');
  if (object.length > 0) check(/^\w*$/.test(decodeObject(object).checksum?.algorithm ?? ''), 'checksum');
  if (parts.length > 0) check(decodeObjectParts(parts).length <= PARTS_MAX, 'list of parts');
  return {
    mode,
    uid,
    gid,
    rdev,
    size,
    flags,
    atime,
    mtime,
    ctime,
    btime,
    lockedUntilMs,
    version,
    etag,
    storageClass,
    target,
    object,
    parts,
  };
}

function putPlace(to: ByteWriter, place: NodeLink): void {
  to.u8(PLACE_KINDS.indexOf(place.kind));
  if (place.kind === 'name') putName(to.varint(place.parent), place.name);
  if (place.kind === 'version') putName(to.varint(place.bucket), place.key).varint(place.version).varint(place.order);
}

function getPlace(reader: ByteReader): NodeLink {
  const kind = PLACE_KINDS[upTo(reader, PLACE_KINDS.length - 1, 'place')];
  if (kind === 'name') {
    const parent = reader.varint();
    const name = getName(reader, NAME_BYTES_MAX, 'name');
    check(!['', '.', '..'].includes(name) && !name.includes('/') && !name.includes('\0'), 'name');
    return { kind, parent, name };
  }
  if (kind !== 'version') return { kind: 'top' };
  const bucket = reader.varint();
  const key = getName(reader, KEY_BYTES_MAX, 'key');
  const version = upTo(reader, VERSION_MAX, 'version id');
  const order = upTo(reader, VERSION_MAX, 'version id');
  check(key !== '' && isUtf8(Buffer.from(key, 'latin1')), 'key');
  check(order > 0 && (version === 0 || version === order), 'version');
  return { kind, bucket, key, version, order };
}

function getLink(reader: ByteReader): NamePlace | VersionPlace {
  const place = getPlace(reader);
  if (place.kind === 'top') throw new DecodeError('invalid place');
  return place;
}

/** Encodes a bucket's name and settings. */
export function putBucket(to: ByteWriter, bucket: CarriedBucket): void {
  to.text(bucket.name).sized(encodeBucket({ ...bucket, directory: 0 }));
}

/**
 * Decodes a bucket's name and settings.
 * @throws DecodeError
 */
export function getBucket(reader: ByteReader): CarriedBucket {
  const name = getName(reader, 63, 'bucket name');
  const bucket = decodeBucket({ key: bucketKey(name), value: getBytes(reader, BUCKET_SETTINGS_BYTES_MAX, 'bucket') });
  const { uid = 0, gid = 0 } = bucket.files ?? {};
  check(uid <= U32_MAX && gid <= U32_MAX && bucket.createdSeconds * 1000 <= DATE_MS_MAX, 'bucket');
  const names = [bucket.owner, ...bucket.settings.keys()];
  check(bucket.settings.size <= SETTINGS_MAX && names.every(({ length }) => length <= NAME_BYTES_MAX), 'bucket');
  return bucket;
}

function putShare(to: ByteWriter, { offset, bytes, node, from, inBase }: ShareChange): void {
  to.varint(offset).varint(bytes).varint(node).varint(from);
  // This byte counts the fields that follow: the path, and the version.
  if (inBase === undefined) to.u8(0);
  else to.u8(inBase.version === undefined ? 1 : 2);
  if (inBase !== undefined) putName(to, inBase.path.join('/'));
  if (inBase?.version !== undefined) putName(to, inBase.version.key).varint(inBase.version.id);
}

function getShare(reader: ByteReader, offset: number, bytes: number): ShareChange {
  const node = reader.varint();
  const from = upTo(reader, FILE_BYTES_MAX - bytes, 'offset');
  const form = upTo(reader, 2, 'place');
  if (form === 0) return { kind: 'share', offset, bytes, node, from };
  const names = getName(reader, SHARE_PATH_BYTES_MAX, 'path');
  const path = names === '' ? [] : names.split('/');
  check(
    path.every(({ length }) => length > 0 && length <= NAME_BYTES_MAX),
    'path',
  );
  const version =
    form === 2
      ? { key: getName(reader, KEY_BYTES_MAX, 'key'), id: upTo(reader, VERSION_MAX, 'version id') }
      : undefined;
  return { kind: 'share', offset, bytes, node, from, inBase: { path, version } };
}

/** Tells from the first byte of a record whether it is a `share`. */
export const isShareRecord = (record: Buffer): boolean => KINDS[record[0] ?? 0] === 'share';

/** Encodes the record of one change. */
export function putChange(to: ByteWriter, change: ChangeRecord): void {
  to.u8(KINDS.indexOf(change.kind));
  if ('id' in change) to.varint(change.id);
  if ('place' in change) putPlace(to, change.place);
  if ('attributes' in change) putAttributes(to, change.attributes);
  if (change.kind === 'share') {
    putShare(to, change);
  } else if ('offset' in change) {
    to.varint(change.offset).varint(change.bytes);
  } else if (change.kind === 'unlink') {
    to.u8(Number(change.isGone));
  } else if (change.kind === 'node') {
    to.varint(change.base).u8(Number(change.hasLinks));
  } else if (change.kind === 'marker') {
    putTime(to, change.deleted);
  } else if (change.kind === 'xattr') {
    putName(to, change.name).u8(Number(change.value !== undefined));
    if (change.value !== undefined) to.sized(change.value);
  } else if (change.kind === 'bucket') {
    to.u8(Number(change.bucket !== undefined));
    if (change.bucket !== undefined) putBucket(to, change.bucket);
  }
}

/**
 * Decodes the record of one change. The buffers of the result are views into the source.
 * @throws DecodeError
 */
export function getChange(reader: ByteReader, dataBytesMax = CHANGE_DATA_BYTES_MAX): ChangeRecord {
  const kind = KINDS[reader.u8()];
  switch (kind) {
    case 'locate':
      return { kind, id: reader.varint(), place: getPlace(reader) };
    case 'unlink':
      return { kind, id: reader.varint(), place: getLink(reader), isGone: getFlag(reader) };
    case 'node':
      return {
        kind,
        id: reader.varint(),
        place: getPlace(reader),
        attributes: getAttributes(reader),
        base: reader.varint(),
        hasLinks: getFlag(reader),
      };
    case 'update':
      return { kind, id: reader.varint(), attributes: getAttributes(reader) };
    case 'xattr': {
      const name = getName(reader, NAME_BYTES_MAX, 'attribute name');
      return {
        kind,
        name,
        value: getFlag(reader) ? getBytes(reader, XATTR_VALUE_BYTES_MAX, 'attribute value') : undefined,
      };
    }
    case 'link':
      return { kind, id: reader.varint(), place: getLink(reader) };
    case 'marker': {
      const place = getPlace(reader);
      const deleted = getTime(reader);
      if (place.kind !== 'version' || deleted.seconds < 0 || deleted.seconds * 1000 >= DATE_MS_MAX) {
        throw new DecodeError('invalid delete marker');
      }
      return { kind, place, deleted };
    }
    case 'bucket':
      return { kind, id: reader.varint(), bucket: getFlag(reader) ? getBucket(reader) : undefined };
    case 'keep':
    case 'lost':
    case 'share':
    case 'data': {
      const offset = upTo(reader, FILE_BYTES_MAX, 'offset');
      const bytes = upTo(
        reader,
        Math.min(FILE_BYTES_MAX - offset, kind === 'data' ? dataBytesMax : Infinity),
        'length',
      );
      check(bytes > 0, 'length');
      return kind === 'share' ? getShare(reader, offset, bytes) : { kind, offset, bytes };
    }
    default:
      throw new DecodeError('a change of an unknown kind');
  }
}

/** The rows of S3 buckets. Each is keyed by its name, which is ASCII. */
import { layoutSchema, type BucketLayout } from '../../../base/data/bucket-layout.js';
import { type ByteReader, ByteWriter } from '../../../base/data/bytes.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { KeyReader, startKey } from '../kv/keys.js';
import { parseNumberKey, TABLES } from './tables.js';
import { decodeRow, readJsonField } from './values.js';

const VERSION = 1;
const writer = new ByteWriter(256);

/** The retention of a new version that is given none. */
export interface DefaultRetention {
  readonly mode: 'governance' | 'compliance';
  readonly count: number;
  readonly unit: 'days' | 'years';
}

export interface BucketRow {
  readonly name: string;
  readonly directory: number;
  /** The name of a user. */
  readonly owner: string;
  /** In seconds since 1970. */
  readonly createdSeconds: number;
  /** True if the directory was made for the bucket, and false if an existing one was published. */
  readonly madeDirectory: boolean;
  /**
   * The owner of files made through S3. If it is undefined, they belong to the uid and gid of the user who makes them.
   */
  readonly files: { readonly uid: number; readonly gid: number } | undefined;
  readonly settings: ReadonlyMap<string, string>;
  /** The state of versioning. Undefined until versioning is first enabled or suspended. */
  readonly versioning?: 'enabled' | 'suspended';
  readonly objectLock?: true;
  readonly defaultRetention?: DefaultRetention;
}

export const bucketKey = (name: string): Buffer => startKey(TABLES.bucket).restText(name).end();

/** Encodes a map of strings. */
export function putMap(to: ByteWriter, map: ReadonlyMap<string, string>): ByteWriter {
  to.varint(map.size);
  for (const [name, value] of map) to.text(name).text(value);
  return to;
}

/** Decodes a map of strings. */
export function getMap(reader: ByteReader): Map<string, string> {
  const map = new Map<string, string>();
  for (let left = reader.varint(); left > 0; left--) map.set(reader.text(), reader.text());
  return map;
}

const MADE_DIRECTORY = 1;
const HAS_FILE_OWNER = 2;
const VERSIONED = 4;
const SUSPENDED = 8;
const OBJECT_LOCK = 16;
const HAS_RETENTION = 32;
const COMPLIANCE = 64;
const YEARS = 128;

function versioningFlags({ versioning, objectLock, defaultRetention }: BucketRow): number {
  const state =
    (versioning === undefined ? 0 : VERSIONED) |
    (versioning === 'suspended' ? SUSPENDED : 0) |
    (objectLock ? OBJECT_LOCK : 0);
  if (defaultRetention === undefined) return state;
  return (
    state |
    HAS_RETENTION |
    (defaultRetention.mode === 'compliance' ? COMPLIANCE : 0) |
    (defaultRetention.unit === 'years' ? YEARS : 0)
  );
}

function getVersioning(
  reader: ByteReader,
  flags: number,
): Pick<BucketRow, 'versioning' | 'objectLock' | 'defaultRetention'> {
  const has = (flag: number): boolean => (flags & flag) !== 0;
  return {
    ...(has(VERSIONED) && { versioning: has(SUSPENDED) ? 'suspended' : 'enabled' }),
    ...(has(OBJECT_LOCK) && { objectLock: true }),
    ...(has(HAS_RETENTION) && {
      defaultRetention: {
        mode: has(COMPLIANCE) ? 'compliance' : 'governance',
        count: reader.varint(),
        unit: has(YEARS) ? 'years' : 'days',
      },
    }),
  };
}

export function encodeBucket(bucket: BucketRow): Buffer {
  const { directory, owner, createdSeconds, madeDirectory, files, settings, defaultRetention } = bucket;
  writer.reset().u8(VERSION).varint(directory).text(owner).varint(createdSeconds);
  writer.u8(
    (madeDirectory ? MADE_DIRECTORY : 0) | (files === undefined ? 0 : HAS_FILE_OWNER) | versioningFlags(bucket),
  );
  if (files !== undefined) writer.varint(files.uid).varint(files.gid);
  if (defaultRetention !== undefined) writer.varint(defaultRetention.count);
  return putMap(writer, settings).copy();
}

/** @throws DecodeError */
export function decodeBucket({ key, value }: Row): BucketRow {
  return decodeRow(value, 'bucket', (reader) => {
    const head = {
      name: new KeyReader(key).restText(),
      directory: reader.varint(),
      owner: reader.text(),
      createdSeconds: reader.varint(),
    };
    const flags = reader.u8();
    const files = (flags & HAS_FILE_OWNER) === 0 ? undefined : { uid: reader.varint(), gid: reader.varint() };
    return {
      ...head,
      madeDirectory: (flags & MADE_DIRECTORY) !== 0,
      files,
      ...getVersioning(reader, flags),
      settings: getMap(reader),
    };
  });
}

/** The copy of a bucket's entry in the cluster's map, from which a recovery rebuilds that. */
export interface LayoutRow {
  readonly directory: number;
  /** The number of this partition. */
  readonly partition: number;
  readonly layout: BucketLayout;
  /** The counter of inode numbers when the partition last gained keys. A snapshot with a lower id lacks those. */
  readonly arrivedAt: number;
  /** The epoch of the index's last recovery when the row was written, or 0. */
  readonly recovery: number;
}

export const layoutKey = (directory: number): Buffer => startKey(TABLES.layout).number(directory).end();

export function encodeLayoutRow({ partition, arrivedAt, layout, recovery }: LayoutRow): Buffer {
  return writer
    .reset()
    .u8(VERSION)
    .varint(partition)
    .varint(arrivedAt)
    .text(JSON.stringify(layout))
    .varint(recovery)
    .copy();
}

/** @throws DecodeError */
export function decodeLayoutRow({ key, value }: Row): LayoutRow {
  return decodeRow(value, 'layout', (reader) => {
    const partition = reader.varint();
    const arrivedAt = reader.varint();
    const layout = readJsonField(reader, 'layout', layoutSchema);
    return {
      directory: parseNumberKey(key),
      partition,
      arrivedAt,
      layout,
      recovery: reader.remaining > 0 ? reader.varint() : 0,
    };
  });
}

/** The row that leads from another partition's file with hard links to its copy, while its bucket moves. */
export const movedLinkKey = (directory: number, partition: number, ino: number): Buffer =>
  startKey(TABLES.movedLink).number(directory).number(partition).number(ino).end();
export const movedLinkRange = (directory: number, limit: number): IndexRange =>
  startKey(TABLES.movedLink).number(directory).range(limit);

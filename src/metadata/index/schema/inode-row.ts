/**
 * Inode rows. They are immutable: a change creates a new object, so that caches can share one object among all callers.
 */
import { constants } from 'node:fs';
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import type { Time } from '../../../base/async/clock.js';

/** The inode number of the root directory. FUSE uses the same number for the root of a mount. */
export const ROOT_INO = 1;

/** The groups of optional fields at the end of a row, in order. A row that has one group has the earlier ones too. */
const QUOTA = 1;
const OBJECT = 2;
const HISTORY = 3;
const WRITER = 4;
/**
 * The last group in each version, and whether a creation time precedes them. A row uses the shortest encoding that
 * holds it.
 */
const VERSIONS: ReadonlyMap<number, { readonly birth: boolean; readonly groups: number }> = new Map([
  [1, { birth: false, groups: 0 }],
  [2, { birth: true, groups: 0 }],
  [3, { birth: true, groups: QUOTA }],
  [4, { birth: false, groups: QUOTA }],
  [5, { birth: true, groups: OBJECT }],
  [6, { birth: false, groups: OBJECT }],
  [7, { birth: true, groups: HISTORY }],
  [8, { birth: false, groups: HISTORY }],
  [9, { birth: true, groups: WRITER }],
  [10, { birth: false, groups: WRITER }],
]);
const writer = new ByteWriter(128);

/**
 * The largest number of seconds before or after 1970. The row stores twice the value, which must be exact in a double.
 */
export const TIME_SECONDS_MAX = 2 ** 52 - 1;
/** Flag: the inode has rows in the xattr table. */
export const INODE_HAS_XATTRS = 1;
/** Flag: the inode has or once had several names, so it may count toward the quota of a name that was removed. */
export const INODE_HAD_NAMES = 2;
/** Flag: a directory that was made for an S3 key, and is removed with the last key below it. */
export const INODE_IMPLICIT = 4;
/** Flag: the inode's link is not a name. It is a part of an upload or an older version, and no snapshot shows it. */
export const INODE_HIDDEN = 8;
/** Flag: the retention period is in compliance mode, so it cannot be shortened. */
export const INODE_COMPLIANCE = 16;
/** Flag: the file is under a legal hold. */
export const INODE_LEGAL_HOLD = 32;
/** Flags: the attributes `i` and `a` of chattr(1). */
export const INODE_IMMUTABLE = 64;
export const INODE_APPEND_ONLY = 128;
/**
 * Flag: the retention is a bucket's default on a version that the mount wrote. It forbids only the permanent removal of
 * that version. The mount may still change the file, because that keeps the version.
 */
export const INODE_SOFT_RETENTION = 256;
/**
 * Flag: when the file became an older version, the directories between it and its bucket were no more private than new
 * ones.
 */
export const INODE_ORDINARY_PATH = 512;
/** The position of the eight bits of the flags that hold the number of the inode's storage class. */
export const INODE_CLASS_SHIFT = 12;
export const INODE_CLASS_MASK = 0xff << INODE_CLASS_SHIFT;
/** All flags that belong to a file's lock. */
export const INODE_LOCK_FLAGS = INODE_COMPLIANCE | INODE_LEGAL_HOLD | INODE_IMMUTABLE | INODE_APPEND_ONLY;
/**
 * The `writer` of an inode without a link that counts in no owner's quota, such as an upload in progress. No user has
 * this name.
 */
export const UNCHARGED = '*';

export interface InodeRow {
  readonly ino: number;
  /** Type and permission bits of stat(2). */
  readonly mode: number;
  readonly links: number;
  readonly uid: number;
  readonly gid: number;
  readonly rdev: number;
  /**
   * When a file or a directory last got a new name in a pool with buckets, in seconds since 1970, or 0. Lifecycle rules
   * count from then. The row stores it in the place of `rdev`.
   */
  readonly movedSeconds: number;
  readonly size: number;
  /** The number of content bytes that extents cover. */
  readonly allocatedBytes: number;
  /** Selects the extents that form the current content. It increases whenever the entire content is replaced. */
  readonly generation: number;
  /** INODE_… bits. */
  readonly flags: number;
  /** For a directory, its parent (the root is its own parent). For other inodes, see `cookie`. */
  readonly parent: number;
  /** For a directory, the cookie of its next entry. Otherwise 0. */
  readonly nextCookie: number;
  readonly atime: Time;
  readonly mtime: Time;
  readonly ctime: Time;
  /** The creation time. It is undefined for inodes from before creation times were stored. */
  readonly btime: Time | undefined;
  /**
   * The inode number of the quota directory that this inode counts toward, or 0. A directory with a quota names itself.
   */
  readonly quota: number;
  /** Counts the commits that changed the content, in a pool that uses the S3 API. */
  readonly changes: number;
  /**
   * The ETag that S3 gave the content, or empty if the mount wrote it. A directory has one if it is an object.
   * For an object with a customer key, more follows the ETag; see `parseEtag`.
   */
  readonly etag: string;
  /**
   * With `parent`, the order row that holds a name of this inode. This is only a hint, which `findEntryName` verifies:
   * it is 0 for inodes of format version 1, and outdated if a file has lost that one of its names.
   */
  readonly cookie: number;
  /** The number of the file's version in a versioned bucket, or 0. */
  readonly version: number;
  /** The end of the retention period, in milliseconds since 1970, or 0. */
  readonly lockedUntilMs: number;
  /**
   * The S3 user in whose quota the inode counts, or UNCHARGED. It is always empty in a pool without the feature
   * `owner-quotas`.
   */
  readonly writer: string;
}

/** Returns false for an unlinked or hidden inode. */
export function hasName({ links, flags }: InodeRow): boolean {
  return links > 0 && (flags & INODE_HIDDEN) === 0;
}

/** A mutable row that has not been shared yet. */
export type InodeDraft = { -readonly [Part in keyof InodeRow]: InodeRow[Part] };

/**
 * Returns a mutable copy of a row. The fields are listed explicitly, in a fixed order, so that all rows have one shape
 * in V8. Spreading produces many shapes, which makes every property read slow.
 */
export function draftInode(row: InodeRow): InodeDraft {
  return {
    ino: row.ino,
    mode: row.mode,
    links: row.links,
    uid: row.uid,
    gid: row.gid,
    rdev: row.rdev,
    movedSeconds: row.movedSeconds,
    size: row.size,
    allocatedBytes: row.allocatedBytes,
    generation: row.generation,
    flags: row.flags,
    parent: row.parent,
    nextCookie: row.nextCookie,
    atime: row.atime,
    mtime: row.mtime,
    ctime: row.ctime,
    btime: row.btime,
    quota: row.quota,
    changes: row.changes,
    etag: row.etag,
    cookie: row.cookie,
    version: row.version,
    lockedUntilMs: row.lockedUntilMs,
    writer: row.writer,
  };
}

/** Returns a copy of the row with the given changes. Undefined values in `changes` are ignored. */
export function changedInode(row: InodeRow, changes: Partial<Omit<InodeRow, 'ino' | 'btime'>>): InodeRow {
  const draft = draftInode(row);
  const parts: Record<string, unknown> = draft;
  // Visit only the fields that are present: `changes` has many shapes, so each property read is slow.
  for (const part in changes) {
    const value = changes[part as keyof typeof changes];
    if (value !== undefined) parts[part] = value;
  }
  return draft;
}

function putTime(time: Time): void {
  // Zigzag: times before 1970 exist.
  writer.varint(time.seconds >= 0 ? time.seconds * 2 : -time.seconds * 2 - 1).u32(time.nanoseconds);
}

function getTime(reader: ByteReader): Time {
  const zigzag = reader.varint();
  const nanoseconds = reader.u32();
  if (nanoseconds > 999_999_999) throw new DecodeError(`${nanoseconds} nanoseconds in a time`);
  return { seconds: zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2, nanoseconds };
}

function storesMove(mode: number): boolean {
  const type = mode & constants.S_IFMT;
  return type === constants.S_IFREG || type === constants.S_IFDIR;
}

function groupsOf({ quota, changes, etag, cookie, version, lockedUntilMs, writer: user }: InodeRow): number {
  if (user !== '') return WRITER;
  if (cookie !== 0 || version !== 0 || lockedUntilMs !== 0) return HISTORY;
  if (changes !== 0 || etag !== '') return OBJECT;
  return quota === 0 ? 0 : QUOTA;
}

export function encodeInode(row: InodeRow): Buffer {
  const { btime } = row;
  const groups = groupsOf(row);
  let version: number;
  if (groups === 0) version = btime === undefined ? 1 : 2;
  else version = 2 * groups + (btime === undefined ? 2 : 1);
  writer.reset().u8(version).varint(row.mode).varint(row.links).varint(row.uid).varint(row.gid);
  writer.varint(storesMove(row.mode) ? row.movedSeconds : row.rdev);
  writer
    .varint(row.size)
    .varint(row.allocatedBytes)
    .varint(row.generation)
    .varint(row.flags)
    .varint(row.parent)
    .varint(row.nextCookie);
  putTime(row.atime);
  putTime(row.mtime);
  putTime(row.ctime);
  if (btime !== undefined) putTime(btime);
  if (groups >= QUOTA) writer.varint(row.quota);
  if (groups >= OBJECT) writer.varint(row.changes).text(row.etag);
  if (groups >= HISTORY) writer.varint(row.cookie).varint(row.version).varint(row.lockedUntilMs);
  if (groups >= WRITER) writer.text(row.writer);
  return writer.copy();
}

/** @throws DecodeError */
export function decodeInode(ino: number, value: Uint8Array): InodeRow {
  const reader = new ByteReader(value);
  const version = reader.u8();
  const parts = VERSIONS.get(version);
  if (parts === undefined) throw new DecodeError(`inode row of unknown version ${version}`);
  const mode = reader.varint();
  const hasMove = storesMove(mode);
  const row: InodeRow = {
    ino,
    mode,
    links: reader.varint(),
    uid: reader.varint(),
    gid: reader.varint(),
    rdev: hasMove ? 0 : reader.varint(),
    movedSeconds: hasMove ? reader.varint() : 0,
    size: reader.varint(),
    allocatedBytes: reader.varint(),
    generation: reader.varint(),
    flags: reader.varint(),
    parent: reader.varint(),
    nextCookie: reader.varint(),
    atime: getTime(reader),
    mtime: getTime(reader),
    ctime: getTime(reader),
    btime: parts.birth ? getTime(reader) : undefined,
    quota: parts.groups >= QUOTA ? reader.varint() : 0,
    changes: parts.groups >= OBJECT ? reader.varint() : 0,
    etag: parts.groups >= OBJECT ? reader.text() : '',
    cookie: parts.groups >= HISTORY ? reader.varint() : 0,
    version: parts.groups >= HISTORY ? reader.varint() : 0,
    lockedUntilMs: parts.groups >= HISTORY ? reader.varint() : 0,
    writer: parts.groups >= WRITER ? reader.text() : '',
  };
  reader.end();
  return row;
}

/**
 * Reads a row's version byte.
 * @throws DecodeError if it is not `version`
 */
export function checkVersion(reader: ByteReader, version: number, what: string): void {
  const found = reader.u8();
  if (found !== version) throw new DecodeError(`${what} row of unknown version ${found}`);
}

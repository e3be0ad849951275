/**
 * The older versions and delete markers of keys, inside a transaction. The current version of a key is its ordinary
 * file. An older one is a hidden inode whose only link is a version row, and a delete marker is such a row without an
 * inode.
 *
 * Ids come from the counter of inode numbers, so a version must be kept before the id of the next one is taken. A key
 * has at most one null version. If a key has version rows but no file, its newest row is a delete marker.
 */
import type { Time } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { pages } from '../../metadata/index/kv/pages.js';
import {
  changedInode,
  INODE_HIDDEN,
  INODE_ORDINARY_PATH,
  type InodeRow,
} from '../../metadata/index/schema/inode-row.js';
import { objectKey } from '../../metadata/index/schema/object-rows.js';
import {
  decodeVersion,
  encodeVersion,
  encodeVersionLink,
  versionKey,
  versionLinkKey,
  versionRange,
  type VersionRow,
} from '../../metadata/index/schema/version-rows.js';
import { checkRemovable } from '../namespace/api/locks.js';
import { S_IFREG } from '../namespace/api/modes.js';
import type { Ino } from '../namespace/api/namespace.js';
import type { Bucket, VersionId } from '../namespace/api/object-store.js';
import type { ActiveInodes } from '../namespace/inodes/active-inodes.js';
import { allowDespiteLock } from '../namespace/transactions/lock-changes.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';
import type { Directories } from '../namespace/tree/directories.js';
import { isOrdinaryPath } from '../namespace/tree/private-paths.js';
import { readMetadata, writeMetadata } from './metadata.js';
import { withBindingRetention } from './versioning-rules.js';

type RowReader = Pick<IndexStore, 'get' | 'scan'>;

/** A transaction on one key. */
export interface KeyTransaction {
  readonly change: MetadataTransaction;
  readonly now: Time;
  readonly bucket: Bucket;
  readonly key: string;
  /** The change comes from a migration, and `now` is its time at the source. */
  readonly isImported?: boolean;
}

/**
 * Returns the time of a delete marker that is made in this pool. A whole millisecond would mark it as one that a
 * migration has copied.
 */
export const markerTime = (now: Time): Time =>
  now.nanoseconds % 1e6 === 0 ? { ...now, nanoseconds: now.nanoseconds + 1 } : now;

export async function olderVersion(
  from: RowReader,
  bucket: Ino,
  key: string,
  version: VersionId,
): Promise<VersionRow | undefined> {
  if (!Number.isSafeInteger(version) || version < 0 || version === Number.MAX_SAFE_INTEGER) return undefined;
  const at = versionKey(bucket, key, version);
  const value = await from.get(at);
  return value && decodeVersion({ key: at, value });
}

/** Returns the newest version row of a key. */
export async function newestOlder(from: RowReader, bucket: Ino, key: string): Promise<VersionRow | undefined> {
  const [first, second] = (await from.scan(versionRange(bucket, key, 2))).map(decodeVersion);
  return second !== undefined && second.order > (first?.order ?? 0) ? second : first;
}

/** Returns the inode of a key's newest older version that is no delete marker. */
export async function newestContent(
  change: Pick<MetadataTransaction, 'inode' | 'scan'>,
  bucket: Ino,
  key: string,
): Promise<InodeRow | undefined> {
  // The newest content of a deleted file follows the null version and a delete marker for each deletion.
  const rows = (await change.scan(versionRange(bucket, key, CHANGE_STEP_ROWS)))
    .map(decodeVersion)
    .sort((a, b) => b.order - a.order);
  return change.inode(rows.find(({ ino }) => ino !== 0)?.ino ?? 0);
}

/**
 * Returns false if the version, or the newest older one of its key, was in directories that may have kept users out.
 */
export async function hadOrdinaryPath({ change, bucket, key }: KeyTransaction, row: InodeRow): Promise<boolean> {
  const newest = await newestContent(change, bucket.directory, key);
  return (row.flags & (newest ?? row).flags & INODE_ORDINARY_PATH) !== 0;
}

/** Returns true if at least `count` older versions of the key are newer than this one. Delete markers do not count. */
export async function hasNewerVersions(
  { change, bucket, key }: KeyTransaction,
  version: VersionId,
  count: number,
): Promise<boolean> {
  const { order = Infinity } = (await olderVersion(change, bucket.directory, key, version)) ?? {};
  let newer = 0;
  // The rows are sorted from the newest to the oldest, except for the null version, which is first.
  for await (const rows of pages(change, versionRange(bucket.directory, key, Math.min(count + 1, CHANGE_STEP_ROWS)))) {
    for (const row of rows.map(decodeVersion)) {
      if (row.order > order && row.ino !== 0) newer++;
      if (newer >= count || (row.order <= order && row.version !== 0)) return newer >= count;
    }
  }
  return false;
}

/** Returns the inode of an older version that is no delete marker. */
export async function inodeOfVersion(from: Pick<MetadataTransaction, 'inode'>, { ino }: VersionRow): Promise<InodeRow> {
  return (await from.inode(ino)) ?? refuse('EIO', `a version points to inode ${ino}, which does not exist`);
}

export function putVersion(change: MetadataTransaction, row: VersionRow): void {
  change.put(versionKey(row.bucket, row.key, row.version), encodeVersion(row));
  if (row.ino !== 0) change.put(versionLinkKey(row.ino), encodeVersionLink(row));
}

export function deleteVersion(change: MetadataTransaction, row: VersionRow): void {
  change.delete(versionKey(row.bucket, row.key, row.version));
  if (row.ino !== 0) change.delete(versionLinkKey(row.ino));
}

/** Returns true if the bucket keeps this version when it is replaced. */
export function isKept({ versioning }: Bucket, { version }: InodeRow): boolean {
  return versioning === 'enabled' || (versioning === 'suspended' && version !== 0);
}

/**
 * Returns a new, empty file that stands for the object of a directory. The caller must write the row.
 * @param from has the rows of the directory
 */
export async function fileOfDirectory(change: MetadataTransaction, from: RowReader, row: InodeRow): Promise<InodeRow> {
  const ino = change.newIno();
  const checksum = await from.get(objectKey(row.ino));
  if (checksum !== undefined) change.put(objectKey(ino), checksum);
  change.count(1, 0);
  const plain = { mode: S_IFREG | (row.mode & 0o666), links: 1, size: 0, flags: 0, nextCookie: 0, lockedUntilMs: 0 };
  const file = changedInode({ ...row, ino }, { ...plain, mtime: row.btime, quota: change.quotas.effective(row.quota) });
  return writeMetadata(change, file, await readMetadata(from, row));
}

export class VersionHistory {
  constructor(
    private readonly directories: Directories,
    private readonly activeInodes: ActiveInodes,
  ) {}

  /**
   * Makes a file without a name the newest older version of the key. Lifecycle rules count its age from the new time of
   * change.
   */
  async keep({ change, now, bucket, key }: KeyTransaction, row: InodeRow): Promise<void> {
    const { ino, version } = row;
    const path = (await isOrdinaryPath(change, row.parent, bucket.directory)) ? INODE_ORDINARY_PATH : 0;
    // The inode keeps its `parent`, from which a quota that is set later learns whether it must count the version.
    change.putInode(
      changedInode(row, {
        links: 1,
        cookie: 0,
        flags: (row.flags & ~INODE_ORDINARY_PATH) | path | INODE_HIDDEN,
        ctime: now,
      }),
    );
    putVersion(change, {
      bucket: bucket.directory,
      key,
      version,
      order: version === 0 ? change.newIno() : version,
      ino,
      deleted: undefined,
    });
    change.onCommit(() => {
      this.activeInodes.get(ino)?.endVersion();
    });
  }

  /**
   * Keeps or removes a file whose name S3 has taken away, as the bucket's versioning demands. A lock prevents only the
   * removal.
   */
  async retire(at: KeyTransaction, row: InodeRow): Promise<void> {
    if (!isKept(at.bucket, row)) return this.directories.dropLink(at.change, row, at.now);
    allowDespiteLock(at.change, row.ino, 'versioning');
    await this.keep(at, row);
  }

  /**
   * Returns the id for a new current version or delete marker. If versioning is suspended, it removes the older null
   * version.
   */
  async nextId(at: KeyTransaction): Promise<VersionId> {
    const { change, bucket, key } = at;
    if (bucket.versioning === 'enabled') return change.newPublicId();
    const replaced = bucket.versioning && (await olderVersion(change, bucket.directory, key, 0));
    if (replaced !== undefined) await this.remove(at, replaced);
    return 0;
  }

  /** The key must have no file. */
  async addMarker(at: KeyTransaction): Promise<VersionId> {
    const { change, bucket, key, now } = at;
    const version = await this.nextId(at);
    const deleted = at.isImported === true ? now : markerTime(now);
    putVersion(change, {
      bucket: bucket.directory,
      key,
      version,
      order: version === 0 ? change.newIno() : version,
      ino: 0,
      deleted,
    });
    return version;
  }

  /** Removes an older version or a delete marker permanently. @throws LockError */
  async remove(at: KeyTransaction, older: VersionRow, bypassGovernance = false): Promise<void> {
    deleteVersion(at.change, older);
    at.change.reports?.removed.push({ ...at, version: older.version });
    const row = older.ino === 0 ? undefined : await at.change.inode(older.ino);
    if (row !== undefined) await this.destroy(at, row, bypassGovernance);
  }

  /** Removes the link of a version permanently. @throws LockError */
  async destroy({ change, now }: KeyTransaction, row: InodeRow, bypassGovernance: boolean): Promise<void> {
    checkRemovable(withBindingRetention(row), change.clockWatch.trustedMs, bypassGovernance);
    if (bypassGovernance) allowDespiteLock(change, row.ino, 'governance');
    await this.directories.dropLink(change, row, now);
  }
}

/**
 * Keeps versions for the changes that do not name a key, which are those of the mount. It runs at the end of each
 * transaction, and compares the changed names and inodes with the committed ones, so no operation can bypass it (I12).
 *
 * A file that loses its name becomes the older version itself. If the inode lives on, as after a write or a rename, a
 * copy that shares its blobs is kept instead. A copy takes several transactions, so the transaction that needs one is
 * abandoned, and repeated once the copy is there. Until then the copy is an orphan, which a crash frees.
 */
import { LRUCache } from 'lru-cache';
import type { Awaitable } from '../../base/async/awaitable.js';
import type { Time } from '../../base/async/clock.js';
import { isErrno, OperatingError, refuse } from '../../base/errors.js';
import type { DirentRow } from '../../metadata/index/schema/dirent-row.js';
import {
  changedInode,
  INODE_COMPLIANCE,
  INODE_HIDDEN,
  INODE_SOFT_RETENTION,
  type InodeRow,
} from '../../metadata/index/schema/inode-row.js';
import { xattrKey } from '../../metadata/index/schema/tables.js';
import { decodeVersionLink, versionLinkKey } from '../../metadata/index/schema/version-rows.js';
import { ACCESS_ACL } from '../namespace/api/acl.js';
import { sameTime } from '../namespace/api/file-times.js';
import { isDirectory, isRegular, S_IFREG } from '../namespace/api/modes.js';
import type { Ino } from '../namespace/api/namespace.js';
import type { Bucket } from '../namespace/api/object-store.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';
import { ContentDraft, type DraftOptions } from './content-draft.js';
import {
  fileOfDirectory,
  isKept,
  newestOlder,
  putVersion,
  type VersionHistory,
  type KeyTransaction,
} from './history.js';
import {
  hasTwoFiles,
  pathToObjectKey,
  findBucketPath,
  placeOfFile,
  prepareFiles,
  type BucketAt,
  type BucketPath,
  type PlaceReader,
} from './key-places.js';
import { ESCAPED_KEYS_DIRECTORY, isText } from './keys.js';
import { withSoftRetention } from './versioning-rules.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * The new files in versioned buckets that are remembered as possibly temporary. A file that was forgotten leaves one
 * more version.
 */
const NEW_FILES_MAX = 16_384;
/**
 * How often a file is copied for one transaction that must keep its version. Each further copy needs a concurrent
 * change of the file.
 */
const VERSION_COPY_ATTEMPTS_MAX = 64;

/** Abandons a transaction until there is a copy of this file. */
class CopyNeeded extends OperatingError {
  constructor(readonly row: InodeRow) {
    super('EBUSY', 'the file keeps changing while its previous version is being copied');
  }
}

interface Copy {
  readonly of: InodeRow;
  readonly draft: ContentDraft;
}

/** A name that leads to another inode than before. */
interface Renamed {
  /** Undefined outside versioned buckets. */
  readonly place: BucketPath | undefined;
  readonly before: DirentRow | undefined;
  readonly after: DirentRow | undefined;
}

/** Every change of the extended attributes sets the ctime. */
const isUnchanged = (a: InodeRow, b: InodeRow): boolean => a.changes === b.changes && sameTime(a.ctime, b.ctime);

export class MountVersions {
  readonly #options: DraftOptions;
  readonly #history: VersionHistory;
  /** The copies that wait for their transactions. The requests in progress bound them. */
  readonly #copies = new Map<Ino, Copy>();
  /** Files that the mount has created, that still have their first name and version, and that S3 has not shown. */
  readonly #newFiles = new LRUCache<Ino, true>({ max: NEW_FILES_MAX });
  /** The buckets that are about to get versioning, once for each request. */
  readonly #preparing: Ino[] = [];
  /** The ids below this one are known to be durable. */
  #durableBelow = 0;

  constructor(options: DraftOptions, history: VersionHistory) {
    this.#options = options;
    this.#history = history;
  }

  readonly #bucketAt: BucketAt = (directory) => {
    const bucket = this.#options.metadataStore.buckets.get(directory);
    return bucket?.versioning !== undefined || this.#preparing.includes(directory) ? bucket : undefined;
  };

  /** Must be called before a bucket with versioning is committed or loaded. */
  start(): void {
    const { metadataStore } = this.#options;
    metadataStore.hooks.keepVersions = (change, unlinked) =>
      change.inodes.size === 0 ? undefined : this.finish(change, unlinked);
    metadataStore.withVersionCopies = (transact) => this.#attempt(transact);
    metadataStore.keepsVersion = (row) => this.#keepsVersion(row);
  }

  async #keepsVersion(row: InodeRow): Promise<boolean> {
    if (!isRegular(row.mode) || row.links === 0 || this.#isBlank(row)) return false;
    const { metadataStore } = this.#options;
    const reader: PlaceReader = {
      inode: (ino) => metadataStore.inode(ino),
      get: (key) => metadataStore.index.get(key),
      scan: (range) => metadataStore.index.scan(range),
    };
    const place = await placeOfFile(reader, this.#bucketAt, row);
    return place !== undefined && isKept(place.bucket, row);
  }

  /**
   * Prepares the files of a bucket for versioning, and then calls `begin` to commit it.
   * @param current returns the bucket as it is now
   */
  async prepare<T>(current: () => Bucket, begin: () => Promise<T>): Promise<T> {
    const { metadataStore, clock } = this.#options;
    const { directory } = current();
    this.start();
    this.#preparing.push(directory);
    try {
      await prepareFiles(metadataStore, clock, directory, () =>
        current().versioning === undefined ? current() : undefined,
      );
      return await begin();
    } finally {
      this.#preparing.splice(this.#preparing.indexOf(directory), 1);
    }
  }

  /**
   * Records that a client learns the id of this file's version, which must therefore stay. The caller holds the lock.
   */
  shown({ ino }: Pick<InodeRow, 'ino'>): void {
    this.#newFiles.delete(ino);
    this.#options.activeInodes.get(ino)?.endVersion();
  }

  /**
   * Waits until a crash can no longer give this id to another content. Reads still succeed if nothing can become
   * durable.
   */
  async settled(version: number): Promise<void> {
    const { index, counters } = this.#options.metadataStore;
    if (version === 0 || version < this.#durableBelow || !index.writable) return;
    await index.durable().then(() => {
      this.#durableBelow = Math.max(this.#durableBelow, counters.nextIno);
    }, ignoreUntilRetry);
  }

  #attempt<T>(transact: () => Awaitable<T>): Awaitable<T> {
    try {
      const result = transact();
      return result instanceof Promise ? result.catch((error: unknown) => this.#repeat(transact, error)) : result;
    } catch (error) {
      return this.#repeat(transact, error);
    }
  }

  async #repeat<T>(transact: () => Awaitable<T>, first: unknown): Promise<T> {
    const made: Copy[] = [];
    try {
      for (let error = first; ;) {
        if (!(error instanceof CopyNeeded) || made.length >= VERSION_COPY_ATTEMPTS_MAX) throw error;
        const copy = { of: error.row, draft: new ContentDraft(this.#options, undefined) };
        made.push(copy);
        await this.#fill(copy);
        try {
          return await transact();
        } catch (again) {
          if (!(again instanceof CopyNeeded)) throw again;
          error = again;
        }
      }
    } finally {
      for (const copy of made) {
        if (this.#copies.get(copy.of.ino) === copy) this.#copies.delete(copy.of.ino);
        await copy.draft.close();
      }
    }
  }

  /** If the file changes meanwhile, the copy is not offered, and the transaction asks for another. */
  async #fill(copy: Copy): Promise<void> {
    const { of, draft } = copy;
    try {
      await draft.copyFile(of, async (change) => {
        const row = await change.inode(of.ino);
        return row !== undefined && isUnchanged(row, of) ? row : refuse('ESTALE', 'the file has changed');
      });
      this.#copies.set(of.ino, copy);
    } catch (error) {
      if (!isErrno(error, 'ESTALE')) throw error;
    }
  }

  /** Returns a copy of a committed file, without a link. @throws CopyNeeded */
  async #copyOf(change: MetadataTransaction, row: InodeRow): Promise<InodeRow> {
    const copy = this.#copies.get(row.ino);
    if (copy === undefined || !isUnchanged(copy.of, row)) throw new CopyNeeded(row);
    change.onCommit(() => {
      this.#copies.delete(row.ino);
    });
    return copy.draft.takeCopy(change, row);
  }

  /** Keeps or removes the inodes in `unlinked` too. @throws CopyNeeded */
  async finish(change: MetadataTransaction, unlinked: Set<Ino>): Promise<void> {
    const { metadataStore, activeInodes, clock } = this.#options;
    const now = clock.now();
    for (const [ino, row] of [...change.inodes]) {
      const before =
        row && isRegular(row.mode) && ino < metadataStore.counters.nextIno ? await metadataStore.inode(ino) : undefined;
      if (row === undefined || before === undefined || before.links === 0 || row.links === 0) continue;
      if ((before.flags & INODE_HIDDEN) !== 0) await this.#detach(change, before, row);
      else if (row.changes !== before.changes) await this.#overwritten(change, before, row, now);
    }
    if (change.names.size > 0) await this.#handleRenames(change, now);
    for (const ino of unlinked) {
      const row = await change.inode(ino);
      if (row?.links === 0) await activeInodes.unlinked(change, row);
    }
  }

  /**
   * A program changes an older version through a descriptor. A copy takes the version's place, and the inode becomes an
   * unlinked file.
   */
  async #detach(change: MetadataTransaction, before: InodeRow, row: InodeRow): Promise<void> {
    const key = versionLinkKey(row.ino);
    const value = row.quota === before.quota ? await change.get(key) : undefined;
    if (value === undefined) return;
    const copy = changedInode(await this.#copyOf(change, before), { links: 1 });
    change.putInode(copy);
    change.delete(key);
    putVersion(change, { ...decodeVersionLink({ key, value }), ino: copy.ino });
    const left = withoutSoftRetention(changedInode(row, { links: 0, flags: row.flags & ~INODE_HIDDEN }));
    await this.#options.activeInodes.unlinked(change, left);
  }

  async #overwritten(change: MetadataTransaction, before: InodeRow, row: InodeRow, now: Time): Promise<void> {
    const place = await placeOfFile(change, this.#bucketAt, before);
    const key = place?.bucket.versioning && pathToObjectKey(place);
    if (place === undefined || key === undefined) return;
    const at = { change, now, bucket: place.bucket, key };
    const active = this.#options.activeInodes.get(row.ino);
    const keeps = active?.writesVersion !== true && !this.#isBlank(before);
    if (keeps && isKept(at.bucket, before)) {
      await this.#history.keep(
        at,
        await withAttributesOf(change, await this.#copyOf(change, before), active?.endedVersion),
      );
    }
    await this.#becomesCurrent(at, keeps ? withoutSoftRetention(row) : row);
    change.onCommit(() => {
      if (keeps) this.#newFiles.delete(row.ino);
      if (active !== undefined) active.writesVersion = true;
    });
  }

  /** Returns true for a new file that was never written. */
  #isBlank({ ino, size, changes }: InodeRow): boolean {
    return size === 0 && changes === 0 && this.#newFiles.has(ino);
  }

  /** Every commit takes a new id, so that an id cannot denote other bytes after a crash has undone later commits. */
  async #becomesCurrent(at: KeyTransaction, row: InodeRow): Promise<void> {
    const retained = withSoftRetention(row, at.bucket, at.change.clockWatch.retentionStartMs(at.now));
    const version = await this.#history.nextId(at);
    at.change.putInode(changedInode(retained, { version }));
  }

  async #handleRenames(change: MetadataTransaction, now: Time): Promise<void> {
    const names: Renamed[] = [];
    for (const { parent, name, row: after } of change.names.values()) {
      const before = await this.#options.metadataStore.dirent(parent, name);
      if (before?.ino !== after?.ino) {
        names.push({ place: await findBucketPath(change, this.#bucketAt, parent, name), before, after });
      }
    }
    const existing = new Set<Ino>();
    for (const name of names) {
      if (name.after && (await this.#checkArrival(change, name.after.ino, name.place, names))) {
        existing.add(name.after.ino);
      }
    }
    for (const name of names) {
      if (name.place?.bucket.versioning) await this.#left(change, name, name.place, names, now);
    }
    for (const { place, after } of names) {
      const row = place && after && (await change.inode(after.ino));
      if (place === undefined || row === undefined) continue;
      // A directory that is restored from a snapshot can be an object.
      const key = isDirectory(row.mode) && row.etag !== '' ? pathToObjectKey(place, true) : undefined;
      if (key !== undefined) {
        change.putInode(
          changedInode(row, { version: await this.#history.nextId({ change, now, bucket: place.bucket, key }) }),
        );
      }
      if (!isRegular(row.mode)) continue;
      await this.#becomesCurrent({ change, now, bucket: place.bucket, key: await keyOfNewName(change, place) }, row);
      change.onCommit(() => {
        if (existing.has(row.ino)) this.#newFiles.delete(row.ino);
        else this.#newFiles.set(row.ino, true);
      });
    }
  }

  /**
   * Refuses a new name that would give an inode two keys, or change keys without leaving versions. Returns true if the
   * inode had a name.
   * @throws OperatingError EPERM, EXDEV
   */
  async #checkArrival(
    change: MetadataTransaction,
    ino: Ino,
    to: BucketPath | undefined,
    names: readonly Renamed[],
  ): Promise<boolean> {
    const { metadataStore } = this.#options;
    const row = ino < metadataStore.counters.nextIno ? await metadataStore.inode(ino) : undefined;
    if (row === undefined || row.links === 0) return false;
    const origin = names.find(({ before }) => before?.ino === ino);
    const from = origin?.place;
    if (isDirectory(row.mode)) {
      if ((from ?? to) && (row.size > 0 || row.etag !== '')) {
        refuse('EXDEV', 'a directory cannot be moved in, into or out of a versioned bucket');
      }
    } else if (!isRegular(row.mode)) {
      return true;
    } else if (origin === undefined) {
      if (to ?? (await placeOfFile(change, this.#bucketAt, row))) {
        refuse('EPERM', 'a file in a versioned bucket cannot have hard links');
      }
    } else if (from !== undefined && from.bucket !== to?.bucket) {
      refuse('EXDEV', 'a file cannot be moved out of a versioned bucket');
    } else if (to !== undefined && row.links > 1) {
      refuse('EXDEV', 'a file with hard links cannot be moved into a versioned bucket');
    }
    return true;
  }

  /** Keeps the object that a name led to, and marks its key as deleted unless another file has taken the name. */
  async #left(
    change: MetadataTransaction,
    { before, after }: Renamed,
    place: BucketPath,
    names: readonly Renamed[],
    now: Time,
  ): Promise<void> {
    const { metadataStore } = this.#options;
    const row = before && (await metadataStore.inode(before.ino));
    const key =
      row && (isRegular(row.mode) || row.etag !== '') ? pathToObjectKey(place, isDirectory(row.mode)) : undefined;
    if (row === undefined || key === undefined) return;
    const at = { change, now, bucket: place.bucket, key };
    const target = names.find((name) => name.after?.ino === row.ino)?.place;
    const isTraceless = target === undefined ? this.#isBlank(row) : this.#isTemporary(row, place, target, now);
    if (!isTraceless && isKept(at.bucket, row)) {
      if (isDirectory(row.mode)) await this.#history.keep(at, await fileOfDirectory(change, metadataStore.index, row));
      else await this.#history.keep(at, target === undefined ? row : await this.#copyOf(change, row));
    }
    if (after?.type === S_IFREG && isRegular(row.mode)) return;
    if (!isTraceless || ((await newestOlder(change, at.bucket.directory, key))?.ino ?? 0) !== 0) {
      await this.#history.addMarker(at);
    }
  }

  /**
   * Returns true if a renamed file need not leave a version under its old name. That is so for a version that is still
   * being written, and for a new file, such as rsync's temporary one. A name that only gains a suffix is that of a
   * backup, as editors make them.
   */
  #isTemporary(row: InodeRow, from: BucketPath, to: BucketPath, now: Time): boolean {
    // The new name gets today's default retention, which must not replace a stricter one.
    if (
      isWeaker(withSoftRetention(row, to.bucket, this.#options.metadataStore.clockWatch.retentionStartMs(now)), row)
    ) {
      return false;
    }
    const active = this.#options.activeInodes.get(row.ino);
    if (active?.writesVersion === true && active.openForWriting) return true;
    return this.#newFiles.has(row.ino) && !to.names.join('/').startsWith(from.names.join('/'));
  }
}

/**
 * A writer's new times, owner and mode can be committed before its data, as with `cp -p`. They do not belong to the
 * kept version.
 */
async function withAttributesOf(
  change: MetadataTransaction,
  copy: InodeRow,
  opened: InodeRow | undefined,
): Promise<InodeRow> {
  if (opened?.changes !== copy.changes) return copy;
  const { uid, gid, atime, mtime } = opened;
  // The mode must agree with the copied ACL.
  const { mode } = (await change.get(xattrKey(copy.ino, ACCESS_ACL))) === undefined ? opened : copy;
  return changedInode(copy, { mode, uid, gid, atime, mtime });
}

/** Returns true if the first row's retention ends earlier than the second's, or lacks its compliance mode. */
function isWeaker(a: InodeRow, b: InodeRow): boolean {
  return a.lockedUntilMs < b.lockedUntilMs || (b.flags & ~a.flags & INODE_COMPLIANCE) !== 0;
}

/** The retention belongs to the content that is kept. */
function withoutSoftRetention(row: InodeRow): InodeRow {
  if ((row.flags & INODE_SOFT_RETENTION) === 0) return row;
  return changedInode(row, { flags: row.flags & ~(INODE_SOFT_RETENTION | INODE_COMPLIANCE), lockedUntilMs: 0 });
}

/**
 * A file without a key of its own could have no versions, so it is refused.
 * @throws OperatingError EILSEQ, EINVAL, ENAMETOOLONG, EEXIST
 */
async function keyOfNewName(change: MetadataTransaction, place: BucketPath): Promise<string> {
  const key = pathToObjectKey(place);
  if (key === undefined) {
    if (!place.names.every(isText)) refuse('EILSEQ', 'a path in a versioned bucket must be UTF-8');
    if (place.names[0] === ESCAPED_KEYS_DIRECTORY) refuse('EINVAL', 'no key maps to this name');
    refuse('ENAMETOOLONG', 'the path is too long for a key');
  }
  if (await hasTwoFiles(change, place.bucket, key)) refuse('EEXIST', 'another file has this key');
  return key;
}

/**
 * The interface that the console uses: all files of the pool, addressed by path. Every change is durable, and known to
 * the mount, when its promise resolves (I11). Quotas, locks and versioned buckets treat it like a change through the
 * mount. The store checks no permissions.
 *
 * A path is a list of names from the pool's root, and a name has one character for each byte. No method follows a
 * symbolic link.
 */
import type { Time } from '../../../base/async/clock.js';
import type { Ino } from './namespace.js';
import type { Bucket, Draft, Metadata, ObjectReader } from './object-store.js';
import type { Snapshot } from './snapshots.js';

export type PoolPath = readonly string[];

export interface PathEntry {
  readonly name: string;
  readonly ino: Ino;
  /** File type bits of the mode (S_IFMT). */
  readonly type: number;
  /** The committed state. It is undefined if the inode's row is damaged. */
  readonly details: EntryDetails | undefined;
}

export interface EntryDetails {
  /** For a directory, the number of its entries. */
  readonly size: number;
  readonly mode: number;
  readonly modified: Time;
  /** Completes the sentence "The file …" if a lock protects it. */
  readonly protection: string | undefined;
  readonly hasCustomerKey: boolean;
  /** The target of a symbolic link. */
  readonly target: string | undefined;
}

export interface PathListOptions {
  /** Only names that begin with `prefix` and are greater than `after` are listed. */
  readonly prefix: string;
  readonly after: string;
  readonly limit: number;
}

export interface PathListing {
  readonly ino: Ino;
  /** In the order of their names' bytes. */
  readonly entries: readonly PathEntry[];
  /** The `after` of the next page, or undefined if nothing follows. */
  readonly next: string | undefined;
}

/** One content of a file. The caller must close it. */
export interface FileContentReader extends Pick<ObjectReader, 'read' | 'close'> {
  readonly size: number;
}

/** Reads and changes files by their paths. A method with an optional snapshot reads the live tree if it gets none. */
export interface PathStore {
  /** @throws OperatingError ENOENT, ENOTDIR */
  list(path: PoolPath, options: PathListOptions, snapshot?: Snapshot): Promise<PathListing>;
  /** @throws OperatingError ENOENT, EISDIR, EINVAL (not a regular file), ENOKEY */
  open(path: PoolPath, snapshot?: Snapshot): Promise<FileContentReader>;
  /** Returns the S3 metadata of a file. */
  metadata(path: PoolPath, snapshot?: Snapshot): Promise<Metadata>;
  /**
   * Returns the bucket that is or contains a directory, and the names below the bucket. The directory need not exist.
   */
  bucketOf(path: PoolPath): Promise<{ readonly bucket: Bucket; readonly names: PoolPath } | undefined>;
  /** Begins a file of the given size. It reports now what would most likely make `put` fail. */
  draft(path: PoolPath, bytes: number, overwrite: boolean): Promise<Draft>;
  /**
   * Gives the draft its name with one transaction (I3), and makes missing directories. A new file belongs to the owner
   * of its directory or of its bucket's files. A file that replaces another takes over its owner and permissions.
   * @throws OperatingError EEXIST unless `overwrite` is set, EISDIR, ENOTDIR, EDQUOT, EPERM
   */
  put(path: PoolPath, draft: Draft, overwrite: boolean): Promise<void>;
  /**
   * Makes a directory and its missing parents.
   * @param isPrivate only its owner can enter it
   * @throws OperatingError EEXIST, ENOTDIR, EDQUOT, EPERM
   */
  makeDirectory(path: PoolPath, isPrivate?: boolean): Promise<void>;
  /**
   * Gives a file or a directory another path, in a directory that exists. It never replaces anything.
   * @param ino the inode that `from` must lead to
   * @throws OperatingError ENOENT, ESTALE (another inode), EEXIST, EINVAL (into itself), EBUSY (nested buckets), EXDEV,
   * EDQUOT, EPERM
   */
  rename(from: PoolPath, ino: Ino, to: PoolPath): Promise<void>;
  /**
   * Removes a file, or at most `limit` entries of a tree. The caller repeats the call until the result is `done`.
   * @param ino the inode that the path must lead to
   * @throws OperatingError ENOENT, ESTALE (another inode), EBUSY (the tree contains a bucket), EPERM; earlier removals
   * stay
   */
  remove(path: PoolPath, ino: Ino, limit: number): Promise<{ readonly removed: number; readonly done: boolean }>;
}

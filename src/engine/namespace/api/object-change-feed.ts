/** How the object store keeps the kernel's caches of a mount up to date (I11). */
import type { Ino } from './namespace.js';

/** What the kernel may have cached wrongly after a change through the object store. */
export interface Outdated {
  /** Names that were created, replaced or removed. */
  readonly names: readonly { readonly parent: Ino; readonly name: string; readonly isNewDirectory?: true }[];
  /**
   * Inodes whose attributes have changed. For a directory, that includes its listing. The content of a file never
   * changes.
   */
  readonly inodes: readonly { readonly ino: Ino; readonly isDirectory: boolean }[];
}

/** Tells a mount about the changes that do not pass through it. */
export interface ObjectChangeFeed {
  /** Is called inside each transaction, with all that it may outdate. The transaction fails if this throws. */
  beforeCommit: ((outdated: Outdated) => void) | undefined;
  /**
   * Is called at the moment of a commit, and resolves when the kernel has dropped what this and earlier commits have
   * outdated.
   */
  onOutdated: ((outdated: Outdated) => Promise<void>) | undefined;
  /** Makes the kernel send a file's dirty pages and drop its cache of the file, before the file is locked. */
  flushKernel?: ((ino: Ino) => Promise<void>) | undefined;
  /** Is set by a mount that cannot learn of changes, so that an upload is refused before its data is sent. */
  isMountedExclusively?: boolean | undefined;
  readonly hasBuckets: boolean;
  /** True once this process has used the path store, which makes changes in a pool without buckets too. */
  readonly usesPaths?: boolean;
  /**
   * Returns true if this process has given the inode to the kernel, and the kernel has not reported that it forgot it.
   */
  hasLookups(ino: Ino): boolean;
}

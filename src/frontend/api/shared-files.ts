/** What a mount needs beyond a `Namespace` if other machines change the same files. */
import type { Ino, OpenHandle } from '../../engine/namespace/api/namespace.js';
import type { FileLock } from '../../metadata/index/schema/mount-rows.js';

/** How long the kernel may cache attributes that are not `provisional`, and a directory's name. */
export const SHARED_VALIDITY_SECONDS = 1;

/** Makes the kernel drop what it has cached. A call never rejects, and resolves with false if there was nothing. */
export interface KernelNotifier {
  /** Drops an inode's attributes and, with `pages`, its content. It waits for the pages that are locked. */
  dropInode(ino: Ino, pages: boolean): Promise<boolean>;
  /** Raises the kernel's size of a file, if that is smaller. It waits for the lock of the last page. */
  extend(ino: Ino, size: number): Promise<unknown>;
  /** Drops a name. It waits for the lock of the directory. */
  dropName(parent: Ino, name: string): Promise<boolean>;
}

/** Sets a lock or, with `unlocks`, frees a range. */
export interface LockRequest extends FileLock {
  readonly unlocks: boolean;
}

export interface SharedFiles {
  /** The mount calls this before its first request. */
  attach(kernel: KernelNotifier): void;
  /** Returns a lock that conflicts with this one. Its `pid` is 0 if it belongs to another mount. */
  testLock(ino: Ino, lock: FileLock): Promise<FileLock | undefined>;
  /**
   * @param interrupted if given, the call waits for conflicting locks until it aborts
   * @throws OperatingError EAGAIN, EINTR, ENOLCK, EIO
   */
  setLock(ino: Ino, request: LockRequest, interrupted?: AbortSignal): Promise<void>;
  /** Frees an owner's locks of fcntl(2) on a file. */
  unlockAll(ino: Ino, handle: OpenHandle, owner: bigint): Promise<void> | undefined;
}

/** The locks that mounts have on the files of a partition. They are in memory, and each change is a transaction. */
import { isDeepStrictEqual } from 'node:util';
import { refuse } from '../../../base/errors.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import type { MetadataStore } from '../../../engine/namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../../../engine/namespace/transactions/metadata-transaction.js';
import type { LockRequest } from '../../../frontend/api/shared-files.js';
import { encodeFileLocks, fileLocksKey, type FileLock } from '../../../metadata/index/schema/mount-rows.js';

/** The ranges that one mount may lock in one file, which are one row, and in one partition. */
const FILE_LOCKS_MAX = 1024;
const MOUNT_LOCKS_MAX = 65_536;

type MountId = number;

class MountLocks {
  readonly files = new Map<Ino, readonly FileLock[]>();
  /** The files on which a request has met a conflict since their last change. */
  readonly awaited = new Set<Ino>();
  count = 0;
}

export class LockTable {
  readonly #mounts = new Map<MountId, MountLocks>();

  /** @param wake tells a mount that it should ask again for its locks on a file */
  constructor(
    private readonly store: Pick<MetadataStore, 'cleanUp' | 'splitBuckets'>,
    private readonly wake: (mount: MountId, ino: Ino) => void,
  ) {}

  /** Records a committed row. */
  load(mount: MountId, ino: Ino, locks: readonly FileLock[]): void {
    const own = this.#of(mount);
    own.count += locks.length - this.#locks(mount, ino).length;
    if (locks.length === 0) own.files.delete(ino);
    else own.files.set(ino, locks);
  }

  lockedInodes(mount: MountId): Ino[] {
    return [...this.#of(mount).files.keys()];
  }

  hasLocks(mount: MountId, ino: Ino): boolean {
    return this.#locks(mount, ino).length > 0;
  }

  isLocked(ino: Ino): boolean {
    return [...this.#mounts.values()].some(({ files }) => files.has(ino));
  }

  findConflict(mount: MountId, ino: Ino, wanted: FileLock): FileLock | undefined {
    for (const other of this.#mounts.keys()) {
      const isOthers = (lock: FileLock): boolean => other !== mount || !hasSameOwner(lock, wanted);
      const found = this.#locks(other, ino).find((lock) => isOthers(lock) && conflicts(lock, wanted));
      if (found !== undefined) return other === mount ? found : { ...found, pid: 0 };
    }
    return undefined;
  }

  /** Resolves with false if another owner has a conflicting lock. @throws OperatingError ENOLCK, EROFS */
  async set(mount: MountId, ino: Ino, request: LockRequest): Promise<boolean> {
    const { value: isGranted } = await this.store.cleanUp(async (change) => {
      if (request.isExclusive && !request.unlocks) await this.#refuseMovingFile(change, ino);
      const isFree = request.unlocks || this.findConflict(mount, ino, request) === undefined;
      if (!isFree) this.#of(mount).awaited.add(ino);
      // flock(2) gives up a shared lock before it waits for an exclusive one, or two such callers would wait forever.
      if (isFree || request.isFlock) {
        const locks = applyLockRequest(this.#locks(mount, ino), { ...request, unlocks: request.unlocks || !isFree });
        this.#replace(change, mount, ino, locks);
      }
      return isFree;
    });
    return isGranted;
  }

  /** Frees those locks of a mount on a file that `ends` selects. */
  async free(mount: MountId, ino: Ino, ends: (lock: FileLock) => boolean): Promise<void> {
    if (!this.#locks(mount, ino).some(ends)) return;
    await this.store.cleanUp((change) => {
      const kept = this.#locks(mount, ino).filter((lock) => !ends(lock));
      this.#replace(change, mount, ino, kept);
    });
  }

  /** Forgets a mount that has no locks. */
  forget(mount: MountId): void {
    this.#mounts.delete(mount);
  }

  /** A move gives a file a new inode, without its locks. A reader with a shared lock keeps the old one, unchanged. */
  async #refuseMovingFile(change: MetadataTransaction, ino: Ino): Promise<void> {
    const { splitBuckets } = this.store;
    const row = splitBuckets.size === 0 ? undefined : await change.inode(ino);
    const bucket = row && (await splitBuckets.around(row.parent));
    if (bucket !== undefined) refuse('ENOLCK', 'a file of a split or moving bucket takes only shared locks');
  }

  #of(mount: MountId): MountLocks {
    const own = this.#mounts.getOrInsertComputed(mount, () => new MountLocks());
    return own;
  }

  #locks(mount: MountId, ino: Ino): readonly FileLock[] {
    return this.#mounts.get(mount)?.files.get(ino) ?? [];
  }

  #replace(change: MetadataTransaction, mount: MountId, ino: Ino, locks: readonly FileLock[]): void {
    const before = this.#locks(mount, ino);
    if (isDeepStrictEqual(locks, before)) return;
    const added = locks.length - before.length;
    if (added > 0 && (locks.length > FILE_LOCKS_MAX || this.#of(mount).count + added > MOUNT_LOCKS_MAX)) {
      refuse('ENOLCK', 'the mount has too many locks');
    }
    if (locks.length === 0) change.delete(fileLocksKey(mount, ino));
    else change.put(fileLocksKey(mount, ino), encodeFileLocks(locks));
    change.onCommit(() => {
      this.load(mount, ino, locks);
      for (const [waiter, { awaited }] of this.#mounts) {
        const wasWaiting = awaited.delete(ino);
        if (wasWaiting) this.wake(waiter, ino);
      }
    });
  }
}

const hasSameOwner = (a: FileLock, b: FileLock): boolean => a.owner === b.owner && a.isFlock === b.isFlock;

/** Returns true if two owners cannot have these locks at one time. */
function conflicts(a: FileLock, b: FileLock): boolean {
  const overlap = a.start <= b.end && b.start <= a.end;
  return overlap && a.isFlock === b.isFlock && (a.isExclusive || b.isExclusive);
}

/** Returns the locks of one mount on a file after a request. It splits and joins ranges as Linux does. */
export function applyLockRequest(locks: readonly FileLock[], { unlocks, ...wanted }: LockRequest): FileLock[] {
  const result: FileLock[] = [];
  let { start, end } = wanted;
  for (const lock of locks) {
    const touches = hasSameOwner(lock, wanted) && lock.start <= wanted.end + 1n && wanted.start <= lock.end + 1n;
    if (!touches) {
      result.push(lock);
    } else if (!unlocks && lock.isExclusive === wanted.isExclusive) {
      if (lock.start < start) start = lock.start;
      if (lock.end > end) end = lock.end;
    } else {
      if (lock.start < wanted.start) result.push({ ...lock, end: wanted.start - 1n });
      if (lock.end > wanted.end) result.push({ ...lock, start: wanted.end + 1n });
    }
  }
  return unlocks ? result : [...result, { ...wanted, start, end }];
}

/** The locks of fcntl(2) and flock(2) on a mount, which the leaders keep. */
import { refuse } from '../../../base/errors.js';
import type { Ino, OpenHandle } from '../../../engine/namespace/api/namespace.js';
import type { KernelNotifier, LockRequest, SharedFiles } from '../../../frontend/api/shared-files.js';
import type { FileLock } from '../../../metadata/index/schema/mount-rows.js';
import type { MountedPartitions } from './partitions.js';

/** A mount that waits for a lock asks again after this time, in case the leader's notice was lost. */
const LOCK_RETRY_MS = 1000;
const LAST_OFFSET = 2n ** 63n - 1n;

export class RemoteLocks implements SharedFiles {
  /** The requests that wait. Each has a blocked thread, so the kernel bounds them. */
  readonly #waiting = new Set<{ readonly ino: Ino; wake(): void }>();

  constructor(private readonly partitions: MountedPartitions) {
    partitions.onLocksChanged = (ino) => {
      for (const waiting of this.#waiting) {
        if (waiting.ino === ino) waiting.wake();
      }
    };
  }

  attach(kernel: KernelNotifier): void {
    this.partitions.attach(kernel);
  }

  async testLock(ino: Ino, lock: FileLock): Promise<FileLock | undefined> {
    const { link } = this.partitions.of(ino);
    return (await link.ask('testLock', [lock])).ok;
  }

  async setLock(ino: Ino, request: LockRequest, interrupted?: AbortSignal): Promise<void> {
    const { clock } = this.partitions;
    for (;;) {
      // The leader's notice may come before its answer.
      const { promise: changed, resolve } = Promise.withResolvers<void>();
      const waiting = { ino, wake: (): void => resolve() };
      this.#waiting.add(waiting);
      interrupted?.addEventListener('abort', waiting.wake);
      const cancel = clock.after(LOCK_RETRY_MS, waiting.wake);
      try {
        if (await this.#try(request)) return;
        if (interrupted === undefined) refuse('EAGAIN', 'another owner has the lock');
        await changed;
        if (interrupted.aborted) refuse('EINTR', 'a signal has ended the wait for a lock');
      } finally {
        cancel();
        interrupted?.removeEventListener('abort', waiting.wake);
        this.#waiting.delete(waiting);
      }
    }
  }

  unlockAll(ino: Ino, handle: OpenHandle, owner: bigint): Promise<void> | undefined {
    const inode = this.partitions.inodes.inode(ino);
    // A child that has merely inherited the descriptor must be able to exit without a leader.
    let mayOwnLocks = false;
    for (const { lockOwners } of inode?.files ?? []) {
      mayOwnLocks ||= lockOwners?.has(owner) ?? true;
      lockOwners?.delete(owner);
    }
    if (!mayOwnLocks || inode?.hasLocks !== true) return undefined;
    const range = { start: 0n, end: LAST_OFFSET };
    return this.setLock(ino, { ...range, owner, handle, pid: 0, isFlock: false, isExclusive: false, unlocks: true });
  }

  /** Resolves with false if another owner has a conflicting lock. */
  async #try(request: LockRequest): Promise<boolean> {
    const { partitions } = this;
    const file = partitions.inodes.file(request.handle);
    const { inode } = file;
    // The next owner must find all that was written under the lock, in any file.
    if (inode.hasLocks && !request.isExclusive) await partitions.inodes.saveAll(partitions.used);
    return inode.locking.enqueue(async () => {
      await inode.partition.link.connection();
      if (request.unlocks && !inode.hasLocks) return true;
      if (file.lost !== undefined && !request.unlocks) throw file.lost;
      if (!request.isFlock && !request.unlocks) file.lockOwners?.add(request.owner);
      const { ok } = await inode.partition.change(partitions.changeId('setLock'), 'setLock', [request], (answer) => {
        inode.hasLocks = answer.ok.hasLocks;
      });
      return ok.isGranted;
    });
  }
}

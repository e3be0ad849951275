/**
 * Continues the work of a mount's process that has crashed. The leaders still have its session, with the locks and the
 * receipts. This restores the open files and the unsaved writes.
 */
import { constants } from 'node:fs';
import { OperatingError } from '../../../base/errors.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import type { TakenOverFile } from '../../../engine/namespace/files/files.js';
import { KERNEL_VALIDITY_MS } from './kernel-caches.js';
import type { MountRecord } from './mount-record.js';
import { hasWriter } from './open-inodes.js';
import type { MountedPartitions } from './partitions.js';
import { LOSS_ID, type JournaledBatch } from './write-journal.js';

/** The kernel may have opened the file for direct writes, as it does for an appender. */
const WRITER_FLAGS = constants.O_RDWR | constants.O_APPEND;

const lostWrites = (): OperatingError =>
  new OperatingError('EIO', 'the previous process of the mount ended before it saved the data', {
    hint: 'Open the file again and rewrite it.',
  });

export class MountTakeover {
  constructor(
    private readonly partitions: MountedPartitions,
    private readonly record: MountRecord,
  ) {}

  /**
   * Lists the open files again. It must precede the first call to a leader, which closes all others.
   * @param sinceCrashMs the time that has certainly passed since the crash
   */
  async reopen(files: readonly TakenOverFile[], sinceCrashMs: number): Promise<void> {
    const { partitions, record } = this;
    // This process could not recall what the kernel has from the last one.
    await partitions.clock.sleep(Math.max(0, KERNEL_VALIDITY_MS - sinceCrashMs));
    for (const { ino, handle, writes, linkable } of files) {
      const opened = { ino, handle, flags: writes ? WRITER_FLAGS : constants.O_RDONLY, isUnnamed: linkable };
      const file = partitions.inodes.add(partitions.of(ino), opened, 0);
      file.lockOwners = undefined;
      // The leader will say.
      file.inode.hasLocks = true;
    }
    for (const number of record.partitions) {
      const partition = partitions.get(number);
      partition.assumeRecalls();
      partition.link.connection().catch(ignoreReportedElsewhere);
    }
  }

  /** Sends the unsaved writes again. It must precede the first request. */
  async restoreWrites(): Promise<void> {
    const { inodes } = this.partitions;
    const { doubts } = this.record;
    const loseAll = (): void => {
      for (const { ino } of inodes.all) this.loseWrites(ino);
    };
    if (doubts > 0) loseAll();
    this.record.doubts -= doubts;
    for (const request of this.record.notedRequests) inodes.acceptedRequests.add(request);
    try {
      for await (const batch of inodes.journal.read()) this.#restore(batch);
    } catch (thrown) {
      ignoreReportedElsewhere(thrown);
      loseAll();
    }
  }

  #restore(batch: JournaledBatch): void {
    const { inodes } = this.partitions;
    const { ino, id, writes } = batch;
    const inode = inodes.inode(ino);
    if (inode !== undefined && id === LOSS_ID) return this.loseWrites(ino);
    if (inode === undefined || inode.hasLoss || writes.length === 0) return inodes.journal.remove(ino, id);
    for (const { request = 0 } of writes) inodes.acceptedRequests.add(request);
    inode.writer.restore(batch);
  }

  /** Fails the writers of a file. */
  loseWrites(ino: Ino): void {
    const { inodes } = this.partitions;
    const inode = inodes.inode(ino);
    if (inode === undefined || !hasWriter(inode)) return;
    inode.writer.drop();
    inodes.loseWrites(inode, { error: lostWrites(), end: 0 }, true);
  }
}

/** The files that programs have open through a mount, with their unsaved writes and the errors that they are owed. */
import { Mutex } from '../../../base/async/mutex.js';
import { ConditionVariable } from '../../../base/async/waiting.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { opensForWrite } from '../../../engine/namespace/api/modes.js';
import type { Ino, OpenHandle } from '../../../engine/namespace/api/namespace.js';
import { WriteLosses } from '../../../engine/namespace/api/write-losses.js';
import { UNSAVED_BYTES_MAX } from '../limits.js';
import type { ReopenedFile } from '../protocol.js';
import { BatchWriter, type WriterResources } from './batch-writer.js';
import { localIno } from './inode-numbers.js';
import type { RemotePartition } from './remote-partition.js';
import { WriteErrors, type LostWrites } from './write-errors.js';
import { LOSS_ID, type WriteJournal } from './write-journal.js';

/** One result of open(2), or a hold. */
export interface MountedFile extends Omit<ReopenedFile, 'ino'> {
  readonly inode: OpenInode;
  /** The thread that has opened it. The kernel sends its O_TRUNC without a handle. */
  readonly pid: number;
  /** The owners that have asked for a lock of fcntl(2) through it. It is undefined after a takeover. */
  lockOwners: Set<bigint> | undefined;
  readonly errors: WriteErrors;
  /** Every further write fails with this. */
  lost: OperatingError | undefined;
  /** Every further read fails with this, because a lock on the file is lost. */
  unlocked: OperatingError | undefined;
}

export interface OpenInode {
  readonly ino: Ino;
  readonly partition: RemotePartition;
  readonly files: Set<MountedFile>;
  readonly writer: BatchWriter;
  /** The calls about its locks run in order. */
  readonly locking: Mutex;
  /** The leader may have locks of this mount on it. */
  hasLocks: boolean;
  /** Writes or locks have been lost since it was opened. */
  hasLoss: boolean;
  /** The loss that no `fsync` has reported. As on Linux, a file that is opened later reports it too. */
  unsyncedError: OperatingError | undefined;
  /** The group whose members keep its set-group-id bit when they write, if it has that bit. */
  setGroup: number | undefined;
}

export const isWriter = ({ flags }: MountedFile): boolean => flags !== undefined && opensForWrite(flags);
export const hasWriter = ({ files }: OpenInode): boolean => [...files].some(isWriter);

/** A reader gets the error too, because `fsync` of any descriptor vouches for the whole file. */
function addErrors(inode: OpenInode, lost: LostWrites): void {
  inode.unsyncedError = lost.error;
  for (const { errors } of inode.files) errors.add(lost);
}

export class OpenInodes {
  /** The requests whose writes an earlier process has accepted. The kernel may send them again. */
  readonly acceptedRequests = new Set<number>();
  readonly losses = new WriteLosses();
  readonly #files = new Map<OpenHandle, MountedFile>();
  readonly #inodes = new Map<Ino, OpenInode>();
  readonly #resources: WriterResources;
  readonly #saved = new ConditionVariable();
  #unsavedBytes = 0;

  constructor(
    resources: Omit<WriterResources, 'countUnsaved'>,
    private readonly log: Log,
  ) {
    this.#resources = { ...resources, countUnsaved: (bytes) => this.#countUnsaved(bytes) };
  }

  get journal(): WriteJournal {
    return this.#resources.journal;
  }

  /** True if writers must wait for `room`. */
  get isFull(): boolean {
    return this.#unsavedBytes > UNSAVED_BYTES_MAX;
  }

  get all(): OpenInode[] {
    return [...this.#inodes.values()];
  }

  inode(ino: Ino): OpenInode | undefined {
    return this.#inodes.get(ino);
  }

  find(handle: OpenHandle | undefined): MountedFile | undefined {
    return handle === undefined ? undefined : this.#files.get(handle);
  }

  /** @throws OperatingError EBADF for a file of `/.ostraka` that an earlier process has opened */
  file(handle: OpenHandle): MountedFile {
    return this.#files.get(handle) ?? refuse('EBADF', `handle ${handle} is not open`);
  }

  /** Returns what a new leader of a partition must open. */
  listOpen(partition: RemotePartition): ReopenedFile[] {
    const files = [...this.#files.values()].filter(({ inode }) => inode.partition === partition);
    return files.map(({ handle, inode, flags, isUnnamed }) => ({ handle, ino: localIno(inode.ino), flags, isUnnamed }));
  }

  add(partition: RemotePartition, { ino, ...opened }: ReopenedFile, pid: number): MountedFile {
    const inode = this.#inodes.get(ino) ?? this.#newInode(partition, ino);
    const errors = new WriteErrors(inode.unsyncedError);
    const file = { ...opened, inode, pid, lockOwners: new Set<bigint>(), errors, lost: undefined, unlocked: undefined };
    inode.files.add(file);
    this.#files.set(file.handle, file);
    return file;
  }

  /** The file's writes must have been saved. */
  remove(file: MountedFile): void {
    this.#files.delete(file.handle);
    file.inode.files.delete(file);
    if (file.inode.files.size > 0) return;
    this.#inodes.delete(file.inode.ino);
    if (file.inode.hasLoss) this.journal.remove(file.inode.ino, LOSS_ID);
  }

  /** Resolves when the mount has room for more unsaved data. */
  async room(): Promise<void> {
    while (this.isFull) {
      for (const { writer } of this.#inodes.values()) writer.send();
      await this.#saved.wait();
    }
  }

  /** Resolves when all writes so far have failed, or are durable and known to the other mounts. */
  async saveAll(partitions: readonly RemotePartition[]): Promise<void> {
    await Promise.all(this.all.filter(({ writer }) => writer.isDirty).map(({ writer }) => writer.save()));
    await Promise.all(partitions.map((partition) => partition.awaitRecalls()));
  }

  /** Fails the files that had locks in a partition, and all writers, because a lock may protect any file. */
  loseSession(partition: RemotePartition): void {
    const error = new OperatingError('EIO', 'a long outage or a recovery has ended the locks and writes of the mount');
    this.log('error', `${error.message}; the files that are open for writing must be opened again`);
    for (const inode of this.#inodes.values()) {
      const hadLocks = inode.hasLocks && inode.partition === partition;
      if (inode.writer.isDirty) {
        inode.partition.kernel.doubtPages(inode.ino);
        this.losses.record(error);
        addErrors(inode, { error, end: 0 });
      }
      if (hasWriter(inode)) this.#markLoss(inode);
      inode.writer.drop();
      for (const file of inode.files) {
        if (hadLocks || isWriter(file)) file.lost = error;
        if (hadLocks) file.unlocked = error;
      }
      if (hadLocks) inode.hasLocks = false;
    }
  }

  /** Records that written data of a file is lost (I8). */
  loseWrites(inode: OpenInode, lost: LostWrites, isLasting: boolean): void {
    const { error } = lost;
    const { ino, partition, files } = inode;
    this.log('error', `data written to inode ${ino} is lost: ${error.message}`, { ino, code: error.code });
    this.#markLoss(inode);
    this.losses.record(error);
    void partition.kernel.recallInode(ino);
    addErrors(inode, lost);
    for (const file of files) {
      if (isLasting && isWriter(file)) file.lost = error;
    }
  }

  #markLoss(inode: OpenInode): void {
    inode.hasLoss = true;
    this.journal.markLoss(inode.ino);
  }

  #newInode(partition: RemotePartition, ino: Ino): OpenInode {
    // Writes that follow a lost truncation would be mixed with the old content.
    const writer = new BatchWriter(ino, partition, this.#resources, (lost, hasLostTruncation) =>
      this.loseWrites(inode, lost, hasLostTruncation),
    );
    const locking = new Mutex();
    const inode: OpenInode = {
      ino,
      partition,
      files: new Set(),
      writer,
      locking,
      hasLocks: false,
      hasLoss: false,
      unsyncedError: undefined,
      setGroup: undefined,
    };
    this.#inodes.set(ino, inode);
    return inode;
  }

  #countUnsaved(bytes: number): void {
    this.#unsavedBytes += bytes;
    if (bytes < 0) this.#saved.notify();
  }
}

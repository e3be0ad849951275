/** The operations of a mount on open files. */
import { Buffer } from 'node:buffer';
import { PendingWork } from '../../../base/async/in-flight.js';
import { refuse } from '../../../base/errors.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';
import { appends, opensForWrite, S_ISGID } from '../../../engine/namespace/api/modes.js';
import type { Attributes, FileCaller, Ino, OpenHandle } from '../../../engine/namespace/api/namespace.js';
import { FILE_BYTES_MAX } from '../../../engine/namespace/limits.js';
import { isControlInode } from '../../../frontend/fuse/session/control-directory.js';
import type { SentCaller } from '../protocol.js';
import type { ReadBytes } from './direct-data.js';
import { localIno } from './inode-numbers.js';
import { hasWriter, isWriter, type MountedFile } from './open-inodes.js';
import type { MountedPartitions } from './partitions.js';

const NO_BYTES = Buffer.alloc(0);

/** @param gid a group on which it depends whether a set-group-id bit stays */
export function sentCaller(caller: FileCaller, gid?: number): SentCaller {
  const { uid, pid, umask = 0, contexts = [] } = caller;
  const groups = gid !== undefined && uid !== 0 && caller.inGroup?.(gid) === true ? [gid] : [];
  return { uid, gid: caller.gid, pid, umask, contexts, groups };
}

export const findSetGroup = ({ mode, gid }: Attributes): number | undefined =>
  (mode & S_ISGID) === 0 ? undefined : gid;

export class MountedFiles {
  /** The leaders' parts of the latest closes. */
  readonly #releases = new PendingWork();

  constructor(private readonly partitions: MountedPartitions) {}

  /** Returns the attributes of an inode, with the unsaved writes of this mount. */
  async attributes(ino: Ino): Promise<Attributes> {
    const inode = this.partitions.inodes.inode(ino);
    const partition = this.partitions.of(ino);
    const isWritten = inode !== undefined && (inode.writer.isDirty || hasWriter(inode));
    const attributes = await (isWritten ? inode.writer.attributes() : partition.getattr(ino));
    if (inode !== undefined) inode.setGroup = findSetGroup(attributes);
    return attributes;
  }

  /** Precedes a read of cached pages. @throws OperatingError EIO if the file was to be read under a lock */
  async beforeRead(file: MountedFile): Promise<Attributes> {
    const { ino, partition } = file.inode;
    const attributes = await this.attributes(ino);
    if (file.unlocked !== undefined) throw file.unlocked;
    // The answer has followed all recalls that the leader had sent.
    await partition.kernel.renewPages(ino);
    await partition.kernel.sizes.extend(ino, attributes.size);
    return attributes;
  }

  /** @param flags undefined only holds the inode */
  async open(
    ino: Ino,
    flags: number | undefined,
    caller: FileCaller,
    handle = this.partitions.newHandle(),
  ): Promise<OpenHandle> {
    const { partitions } = this;
    const partition = partitions.of(ino);
    let file: MountedFile | undefined;
    const add = ({ roomBytes }: { readonly roomBytes?: number }): void => {
      file =
        partitions.inodes.find(handle) ??
        partitions.inodes.add(partition, { handle, ino, flags, isUnnamed: false }, caller.pid);
      file.inode.writer.room.start(roomBytes ?? 0);
    };
    if (flags === undefined) {
      await partition.link.ask('hold', [handle, localIno(ino)], add);
      return handle;
    }
    await partition.link.ask('open', [handle, localIno(ino), flags, sentCaller(caller)], add);
    try {
      if (opensForWrite(flags) && caller.uid !== 0) await this.attributes(ino);
      if (!isControlInode(ino)) await partition.kernel.renewPages(ino);
    } catch (error) {
      if (file !== undefined) await this.release(file);
      throw error;
    }
    return handle;
  }

  /** @param name undefined creates an unnamed file */
  async create(
    parent: Ino,
    name: string | undefined,
    mode: number,
    flags: number,
    caller: FileCaller,
  ): Promise<{ attributes: Attributes; handle: OpenHandle }> {
    const { partitions } = this;
    const partition = partitions.of(parent);
    const handle = partitions.newHandle();
    const id = partitions.changeId('create', caller);
    const sent = sentCaller(caller);
    const { ok } = await partition.change(
      id,
      'create',
      [handle, localIno(parent), name, mode, flags, sent],
      (answer) => {
        const ino = partition.mountIno(answer.ok.ino);
        const { inode } = partitions.inodes.add(
          partition,
          { handle, ino, flags, isUnnamed: name === undefined },
          caller.pid,
        );
        inode.writer.room.start(answer.roomBytes ?? 0);
        inode.setGroup = findSetGroup(answer.ok);
        if (answer.roomBytes !== undefined) partition.kernel.created(ino);
      },
    );
    try {
      await partition.awaitRecalls();
    } catch (error) {
      await this.release(partitions.inodes.file(handle));
      throw error;
    }
    return { attributes: partition.inMount(ok), handle };
  }

  /** Returns the writer whose truncation to zero may wait for its writes, if there is one. */
  findTruncatingWriter(ino: Ino, handle: OpenHandle | undefined, { pid }: FileCaller): MountedFile | undefined {
    const files = [...(this.partitions.inodes.inode(ino)?.files ?? [])].filter(isWriter);
    if (handle !== undefined) return files.find((file) => file.handle === handle);
    return files.findLast((file) => file.pid === pid);
  }

  /** Truncates a file to zero bytes, together with the writes that follow. */
  async empty(file: MountedFile, caller: FileCaller): Promise<void> {
    const { writer, setGroup } = file.inode;
    await this.#confirmLocks(file);
    if (file.lost !== undefined) throw file.lost;
    const request = caller.number?.();
    if (this.#wasAccepted(request)) return;
    const sent = sentCaller(caller, setGroup);
    writer.add({
      handle: file.handle,
      offset: 0,
      data: NO_BYTES,
      appends: false,
      empties: true,
      caller: sent,
      request,
    });
  }

  async read(file: MountedFile, offset: number, bytes: number): Promise<ReadBytes> {
    const { ino, writer, partition } = file.inode;
    partition.kernel.addPages(ino);
    let content: ReadBytes = { bytes: NO_BYTES };
    try {
      await partition.kernel.sizes.read(ino, offset, bytes, async () => {
        if (writer.isDirty) await writer.save();
        content = await this.partitions.direct.read(partition.link, file.handle, offset, bytes);
        return content.bytes.length;
      });
      if (file.unlocked !== undefined) throw file.unlocked;
    } catch (error) {
      content.release?.();
      throw error;
    }
    return content;
  }

  /** Copies `data` before it first waits. */
  async write(file: MountedFile, offset: number, data: Uint8Array, caller: FileCaller): Promise<number> {
    const { ino, partition, writer, setGroup, hasLocks } = file.inode;
    if (offset + data.length > FILE_BYTES_MAX) refuse('EFBIG', `a file has at most ${FILE_BYTES_MAX} bytes`);
    const bypassesPages = caller.writesDirectly === true && appends(file.flags ?? 0);
    if (!bypassesPages) partition.kernel.addPages(ino);
    const mustConfirm = hasLocks && !partition.link.isSessionCertain;
    const isAppend = caller.appends === true;
    const isMapping = caller.writesMapping === true;
    const mayLeaveGap = file.errors.mayLeaveGap && !isAppend && !isMapping;
    const request = caller.number?.();
    const wasAccepted = this.#wasAccepted(request);
    // An earlier process may have sent the write alone, and only the same id finds its receipt.
    const mayClaim = !wasAccepted && caller.isResent?.() !== true;
    const hasRoom = mayClaim && writer.room.take(data.length);
    const bytes = mustConfirm || mayLeaveGap || !hasRoom ? Buffer.from(data) : data;
    const isGranted = hasRoom || (mayClaim && (await writer.room.claim(file.handle, data.length)));
    if (mustConfirm) await this.#confirmLocks(file);
    if (mayLeaveGap) {
      const { size } = await this.attributes(ino);
      file.errors.refuseGap(offset, size);
    }
    // The kernel would report the failure of a mapping's page to nobody.
    const check = (): void => {
      if (!isMapping || file.lost !== undefined) this.#reportToWriter(file);
    };
    check();
    if (wasAccepted) return data.length;
    const sent = { ...sentCaller(caller, setGroup), writesMapping: isMapping };
    const write = {
      handle: file.handle,
      offset,
      data: bytes,
      appends: isAppend,
      empties: false,
      caller: sent,
      request,
    };
    if (isGranted) writer.add(write);
    else await writer.sendAlone(this.partitions.changeId('commit', caller), write, check);
    // An append may end up at another offset than the kernel's.
    if (isAppend || bypassesPages) partition.kernel.doubtPages(ino);
    // Linux 6.1 leaves the last page alone, and a mapping would write its zeros over the new bytes.
    const dropping = bypassesPages ? partition.kernel.renewPages(ino) : undefined;
    const { inodes, record } = this.partitions;
    if (request !== undefined && (inodes.isFull || dropping !== undefined)) record.noteRequest(request);
    if (dropping !== undefined) await dropping;
    await inodes.room();
    return data.length;
  }

  /** Handles `close` and `fsync`. */
  async save(file: MountedFile, isSync: boolean): Promise<void> {
    const { ino, partition, writer, files } = file.inode;
    if (!isSync && !isWriter(file)) return;
    await writer.save();
    await partition.awaitRecalls();
    // Another file of this mount may be mapped.
    if (files.size > 1 && !isControlInode(ino)) await partition.kernel.renewPages(ino);
    if (isSync) file.inode.unsyncedError = undefined;
    const owed = isSync ? file.errors.takeForSync() : file.errors.takeForClose();
    const error = owed ?? file.lost;
    if (error !== undefined) throw error;
  }

  /** The leader frees the locks that were set through the file. */
  async release(file: MountedFile): Promise<void> {
    const { partitions } = this;
    const { inode } = file;
    const release = async (): Promise<void> => {
      // A file that stays listed is opened again on the next leader, with its locks.
      if (inode.hasLocks) await partitions.inodes.saveAll(partitions.used).catch(ignoreInCleanup);
      else if (isWriter(file) && inode.writer.isDirty) await inode.writer.save();
      partitions.inodes.remove(file);
      const released = inode.partition.link.ask('release', [file.handle], ({ ok: hasLocks }) => {
        inode.hasLocks &&= hasLocks !== false;
      });
      if (inode.hasLocks) await released.catch(ignoreInCleanup);
      else this.#releases.track(released.catch(ignoreInCleanup));
    };
    await (inode.hasLocks ? inode.locking.enqueue(release) : release());
  }

  /** Resolves when the leaders have closed the files that programs have closed. */
  released(): Promise<void> {
    return this.#releases.idle();
  }

  /** A host that has been cut off must find out whether it still has its locks before it accepts a write. */
  async #confirmLocks({ inode }: MountedFile): Promise<void> {
    const { link } = inode.partition;
    if (inode.hasLocks && !link.isSessionCertain) await link.ask('getattr', [localIno(inode.ino)]);
  }

  #wasAccepted(request: number | undefined): boolean {
    return request !== undefined && this.partitions.inodes.acceptedRequests.delete(request);
  }

  #reportToWriter(file: MountedFile): void {
    const error = file.errors.takeForWrite() ?? file.lost;
    if (error !== undefined) throw error;
  }
}

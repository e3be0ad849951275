/**
 * Open files: handles, and what is done with them. Writes come late and with any handle's number (the kernel merges them), so what is written
 * belongs to the inode; a handle knows only whether it may write, which error it still has to report, and how its reader moves.
 */
import { must } from '../base/assert.js';
import { lastly, undoing, when, type Awaitable } from '../base/awaitable.js';
import { isErrno, type OperatingError } from '../base/errors.js';
import { OPEN_FILES_MAX } from '../base/limits.js';
import { NumberMap } from '../base/number-map.js';
import type { IndexStore } from '../index/index-store.js';
import type { InodeRow } from '../index/schema/inode-row.js';
import type { Committer } from './commits.js';
import { refuse } from './directories.js';
import { isDirectory, isRegular, opensForWrite, staysUnnamed, truncatesOnOpen, privilegesLost } from './modes.js';
import type { Attributes, Caller, Handle, Ino } from './namespace.js';
import { attributesOf, type GivenTimes, type Node, type OpenFile } from './node.js';
import type { Nodes } from './nodes.js';
import type { NamespaceSettings } from './options.js';
import type { Reader, ReadResult } from './reader.js';
import type { Uploads } from './uploads.js';

/** A file that the kernel has open. */
export interface InheritedFile {
  readonly ino: Ino;
  readonly handle: Handle;
  readonly writes: boolean;
  /** Made by O_TMPFILE, and may be given a name. */
  readonly linkable: boolean;
}

export interface FilesOptions {
  readonly index: IndexStore;
  readonly nodes: Nodes;
  readonly uploads: Uploads;
  readonly committer: Committer;
  readonly reader: Reader;
  readonly now: () => { readonly seconds: number; readonly nanoseconds: number };
  readonly settings: Pick<NamespaceSettings, 'durability'>;
}

export class Files {
  readonly #options: FilesOptions;
  readonly #files = new NumberMap<OpenFile>();
  #lastHandle = 0;

  constructor(options: FilesOptions) {
    this.#options = options;
  }

  /** Files that are open. */
  get size(): number {
    return this.#files.size;
  }

  #file(ino: Ino, handle: Handle): OpenFile {
    const file = this.#files.get(handle);
    if (file === undefined || file.node.ino !== ino) refuse('EBADF', `handle ${handle} is not open on inode ${ino}`);
    return file;
  }

  /** The inode behind an open handle. @throws OperatingError EBADF */
  node(ino: Ino, handle: Handle): Node {
    return this.#file(ino, handle).node;
  }

  /** Before a file is opened, or made so as to be open. @throws OperatingError ENFILE */
  checkCount(): void {
    if (this.#files.size >= OPEN_FILES_MAX) refuse('ENFILE', `${OPEN_FILES_MAX} files are open on this mount`);
  }

  #add(node: Node, flags: number): OpenFile {
    // O_TRUNC is a write, by whatever descriptor: the kernel has asked for the right to it.
    return this.#put(node, ++this.#lastHandle, opensForWrite(flags) || truncatesOnOpen(flags));
  }

  #put(node: Node, handle: Handle, writes: boolean): OpenFile {
    const file: OpenFile = {
      handle,
      node,
      at: 0,
      writes,
      openerPid: undefined,
      error: undefined,
      told: 'nobody',
      untoldMs: 0,
      lost: undefined,
      expectedOffset: 0,
      nearReads: 0,
    };
    node.opened(file);
    this.#files.set(file.handle, file);
    return file;
  }

  /** @throws OperatingError ESTALE, EISDIR, EINVAL, ENFILE; for writing, EIO or EROFS with too few disks */
  open(ino: Ino, flags: number, caller: Caller): Awaitable<Handle> {
    this.checkCount();
    const room = opensForWrite(flags) ? this.#options.uploads.room() : undefined;
    // A full pool does not refuse the open: truncating a file and punching holes need a descriptor that is open for writing.
    const checked = room?.catch((error: unknown) => {
      if (!isErrno(error, 'ENOSPC')) throw error;
    });
    return when(checked, () => this.#openNow(ino, flags, caller));
  }

  #openNow(ino: Ino, flags: number, caller: Caller): Awaitable<Handle> {
    return this.#options.nodes.attach(ino, (node) => {
      if (isDirectory(node.row.mode)) refuse('EISDIR', `inode ${ino} is a directory`);
      if (!isRegular(node.row.mode)) refuse('EINVAL', `inode ${ino} is not a regular file`);
      const file = this.#add(node, flags);
      file.openerPid = caller.pid;
      // Belongs to the upload that begins here: until it commits, the index keeps the whole old file.
      if (truncatesOnOpen(flags)) this.#truncate(node, 0, caller, 'now');
      return file.handle;
    });
  }

  /** Opens an inode that was made in the transaction whose effects are running. */
  created(row: InodeRow, flags: number): Handle {
    const node = this.#options.nodes.adopt(row);
    node.linkable = row.links === 0 && !staysUnnamed(flags);
    return this.#add(node, flags).handle;
  }

  /**
   * Files that an earlier process had open, with the handles that it gave for them. One whose inode is gone is left out.
   * @param lastHandle of its handles; new ones come after it
   */
  async inherit(files: readonly InheritedFile[], lastHandle: Handle): Promise<void> {
    this.#lastHandle = lastHandle;
    for (const { ino, handle, writes, linkable } of files)
      try {
        await this.#options.nodes.attach(ino, (node) => {
          node.linkable ||= linkable && node.row.links === 0;
          this.#put(node, handle, writes);
        });
      } catch (error) {
        if (!isErrno(error, 'ESTALE')) throw error;
      }
  }

  /** Forgets a handle that its caller never got. */
  abandon(handle: Handle): void {
    const file = this.#files.get(handle);
    if (file === undefined) return;
    this.#files.delete(handle);
    file.node.closed(file);
    this.#options.nodes.settleLater(file.node);
  }

  read(ino: Ino, handle: Handle, offset: number, bytes: number): Awaitable<ReadResult> {
    const file = this.#file(ino, handle);
    if (file.lost !== undefined) throw file.lost;
    return this.#options.reader.read(file, offset, bytes);
  }

  /** See `Namespace.contentAtHand`. */
  contentAtHand(ino: Ino, handle: Handle, bytesMax: number): readonly Uint8Array[] | undefined {
    const { handles, top, row } = this.node(ino, handle);
    const { reader, uploads } = this.#options;
    if (handles.length > 1 || top !== undefined || uploads.lostEnds.has(ino)) return undefined;
    return row.size > 0 && row.size <= bytesMax ? reader.atHand(row) : undefined;
  }

  write(ino: Ino, handle: Handle, offset: number, data: Uint8Array, caller: Caller): Awaitable<number> {
    return this.#options.uploads.write(this.#file(ino, handle).node, offset, data, caller);
  }

  #truncate(node: Node, size: number, caller: Caller, times: GivenTimes | 'now' | undefined): void {
    const layer = this.#options.uploads.truncate(node, size);
    if (times === 'now') layer.times.mtime = layer.times.ctime = this.#options.now();
    else if (times !== undefined) this.#options.uploads.date(node, times);
    if (caller.uid !== 0) layer.modeLost |= privilegesLost(node.row, caller);
  }

  /**
   * Sets a file's length. While the file is open for writing, the change is committed with the writes that follow it. Otherwise it is committed
   * at once. So is a cut by another program on a full pool, because the writer's next refused write would undo it.
   * @param times what it is dated with, in the same commit; undefined: now, if the length changes
   * @throws OperatingError ESTALE, EISDIR, EINVAL; what kept it from being committed.
   */
  truncate(ino: Ino, size: number, caller: Caller, times: GivenTimes | undefined, handle?: Handle): Awaitable<void> {
    let refused = (): void => undefined;
    let urgent = false;
    const attached = this.#options.nodes.attach(ino, (found) => {
      if (isDirectory(found.row.mode)) refuse('EISDIR', `inode ${ino} is a directory`);
      if (!isRegular(found.row.mode)) refuse('EINVAL', `inode ${ino} is not a regular file`);
      refused = this.#options.uploads.lostEnds.asking(found);
      // The kernel sends O_TRUNC without a handle, from the thread that has just opened the file.
      const byWriter = handle !== undefined || found.handles.some(({ writes, openerPid }) => writes && openerPid === caller.pid);
      urgent = !byWriter && size < found.size && this.#options.uploads.full;
      // To the length that it has, the kernel moves no times.
      this.#truncate(found, size, caller, times ?? (size === found.size ? undefined : 'now'));
      return found;
    });
    return when(attached, (node) => (node.openForWriting && !urgent ? undefined : undoing(() => this.#commit(node), refused)));
  }

  /** Reports what poisoned an upload to who saves the file, once. */
  #report(file: OpenFile): void {
    const error = file.error ?? file.lost;
    file.error = undefined;
    if (error === undefined) return;
    this.#options.uploads.told(file);
    throw error;
  }

  /** To who writes on and on, who is to hear of it before the file is closed. fsync says it all the same: other writes are lost than the one that fails now. */
  #reportToWriter(ino: Ino, handle: Handle): void {
    const file = this.#files.get(handle);
    if (file?.error === undefined || file.node.ino !== ino || !file.writes || file.told !== 'nobody') return;
    file.told = 'writer';
    this.#options.uploads.told(file);
    throw file.error;
  }

  /** To who closes, which takes nothing from fsync either. */
  #reportToCloser(file: OpenFile): void {
    const error = errorOfClose(file);
    if (error === undefined) return;
    if (file.told === 'writer' || !file.writes) {
      file.told = 'closer';
      this.#options.uploads.told(file);
    }
    throw error;
  }

  /** A descriptor was closed. One that could not write has nothing to commit. */
  flush(ino: Ino, handle: Handle): Awaitable<void> {
    const file = this.#file(ino, handle);
    const commits = file.writes && lasts(file.node);
    return when(commits ? this.#closed(file) : undefined, () => {
      this.#reportToCloser(file);
    });
  }

  #closed(file: OpenFile): Awaitable<void> {
    const { node } = file;
    const { committer, index, settings } = this.#options;
    return when(node.top === undefined ? undefined : committer.commit(node), () =>
      settings.durability === 'close' && errorOfClose(file) === undefined && node.position > index.durablePosition
        ? index.durable(node.position)
        : undefined,
    );
  }

  async fsync(ino: Ino, handle: Handle): Promise<void> {
    const file = this.#file(ino, handle);
    const { node } = file;
    // One without a name outlives the daemon at most, by whoever has it open.
    await this.#options.committer.commit(node);
    this.#report(file);
    if (node.row.links > 0) await this.#options.index.durable();
    this.#report(file);
  }

  /** The last descriptor of an open file is gone; the last one of an inode ends its upload. */
  release(ino: Ino, handle: Handle): Awaitable<void> {
    const file = this.#file(ino, handle);
    const { node } = file;
    this.#files.delete(handle);
    node.closed(file);
    if (node.handles.length > 0) {
      // What it had yet to hear is no business of the others.
      if (file.error !== undefined || file.lost !== undefined) this.#options.uploads.told(file);
      return;
    }
    return when(this.#ended(node), () => this.#options.nodes.settle(node));
  }

  /** Nobody has the inode open any more: what was written is committed, or nobody will see it. */
  #ended(node: Node): Awaitable<void> {
    const { committer, uploads } = this.#options;
    if (lasts(node)) return node.settledSequence < node.sequence ? committer.commit(node) : undefined;
    node.linkable = false;
    uploads.discard(node);
    return node.commitDone;
  }

  /** Attributes of a node or, without one, of a row. @throws OperatingError ESTALE; to who writes on and on, why something is lost */
  attributes(ino: Ino, handle?: Handle): Awaitable<Attributes> {
    if (handle !== undefined) this.#reportToWriter(ino, handle);
    const { nodes } = this.#options;
    return when(nodes.row(ino), (row) => attributesOf(row, nodes.get(ino)));
  }

  /** Commits what was written to an inode, before it gets a name that others look for. @throws what kept it from being committed. */
  commitInode(ino: Ino): Awaitable<void> {
    const node = this.#options.nodes.get(ino);
    return node?.top === undefined ? undefined : this.#commit(node);
  }

  /**
   * Commits what was written to an inode, and gives it a name by `link`. Where that is its first (O_TMPFILE), others may close it meanwhile: it is kept, and what they wrote too.
   * @throws what kept it from being committed; what `link` throws
   */
  named<T>(ino: Ino, link: () => Awaitable<T>): Awaitable<T> {
    const { nodes } = this.#options;
    const node = nodes.get(ino);
    const linked = (): Awaitable<T> => when(this.commitInode(ino), link);
    if (node?.linkable !== true) return linked();
    node.holds++;
    return lastly(linked, () => {
      node.holds--;
      nodes.settleLater(node);
    });
  }

  /** @throws what kept it from being committed */
  #commit(node: Node): Awaitable<void> {
    const { poisons } = node;
    return when(this.#options.committer.commit(node), () => {
      if (node.poisons !== poisons) throw must(node.lastError, 'a poisoned upload has its reason');
    });
  }
}

/** What a close has yet to say. */
function errorOfClose({ error, told, lost }: OpenFile): OperatingError | undefined {
  return (told === 'closer' ? undefined : error) ?? lost;
}

/** Will anybody find the content once nobody has the file open? It has a name, or is just being given one. */
function lasts({ row, linkable, holds }: Node): boolean {
  return row.links > 0 || (linkable && holds > 0);
}

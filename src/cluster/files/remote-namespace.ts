/**
 * The namespace of a mount on a node. It forwards every call to the partition's leader, and caches nothing (I11).
 *
 * An open file is opened again on the next leader. If it had changes that no `close` or `fsync` had acknowledged, they
 * may be lost, and its writers get EIO until they open it again (I8).
 */
import type { Buffer } from 'node:buffer';
import { must } from '../../base/assert.js';
import { isErrno, OperatingError } from '../../base/errors.js';
import { createsExclusively, opensForWrite } from '../../engine/namespace/api/modes.js';
import type {
  AllocateMode,
  AttributeChange,
  Attributes,
  FileCaller,
  DirectoryEntry,
} from '../../engine/namespace/api/namespace.js';
import type {
  FileSystemStatus,
  OpenHandle,
  Ino,
  Namespace,
  OpenFileOffset,
  RenameFlags,
} from '../../engine/namespace/api/namespace.js';
import { encodeCall, type LeaderLink, type LeaderSession } from './leader-link.js';
import type { FileCallAnswer, ChangingCalls, FileCalls, RepeatableCalls, SentCaller } from './protocol.js';

/** O_RDONLY, and the bits of open(2) that matter to a file that is opened again: the access mode and O_APPEND. */
const READ_ONLY = 0;
const LASTING_FLAGS = 0o2003;
const LOST = { code: 'EIO', message: 'the leader changed before the changes of this file were saved' } as const;

interface OpenFile {
  readonly handle: OpenHandle;
  ino: Ino;
  readonly flags: number;
  readonly caller: SentCaller;
  /** The session in which the leader has it open. */
  session: LeaderSession | undefined;
  /** The changes that were sent, those that were answered, and those that are known to be durable. */
  sent: number;
  answered: number;
  saved: number;
  lost: boolean;
}

type Created = { attributes: Attributes; handle: OpenHandle };

function sent({ uid, gid, pid, umask = 0, contexts = [], writesFromCache = false }: FileCaller): SentCaller {
  return { uid, gid, pid, umask, contexts, writesFromCache };
}

export class RemoteNamespace implements Namespace {
  readonly #link: LeaderLink;
  readonly #files = new Map<OpenHandle, OpenFile>();
  #lastHandle = 0;

  constructor(link: LeaderLink) {
    this.#link = link;
    link.onEnd = (session) => {
      const files = [...this.#files.values()].filter((file) => file.session === session);
      const changed = new Set(files.filter((file) => file.sent > file.saved).map(({ ino }) => ino));
      for (const file of this.#files.values()) file.lost ||= changed.has(file.ino);
    };
  }

  /** Waits for a leader, and resolves with whether it lets this mount change files. */
  async isWritable(): Promise<boolean> {
    return (await this.#link.run((session) => Promise.resolve({ ok: session.writable }), true)) === true;
  }

  lookup(parent: Ino, name: string, caller: FileCaller): Promise<Attributes | undefined> {
    return this.#ask([], 'lookup', parent, name, sent(caller));
  }

  /** The kernel passes a handle before each read, which opens the file on a new leader even if its pages are cached. */
  getattr(ino: Ino, handle?: OpenHandle): Promise<Attributes> {
    return this.#ask(handle !== undefined && this.#files.has(handle) ? [handle] : [], 'getattr', ino);
  }

  setattr(ino: Ino, change: AttributeChange, caller: FileCaller, handle?: OpenHandle): Promise<Attributes> {
    const known = handle !== undefined && this.#files.has(handle) ? handle : undefined;
    return this.#change(known === undefined ? [] : [known], 'setattr', ino, change, sent(caller), known);
  }

  forget(): void {
    // The leader counts no lookups.
  }

  async hold(ino: Ino): Promise<() => Promise<void>> {
    const file = this.#newFile(ino, READ_ONLY, { uid: 0, gid: 0, pid: 0 });
    await this.#opening(file, encodeCall('hold', file.handle, ino), true);
    return () => this.release(ino, file.handle);
  }

  readlink(ino: Ino): Promise<Buffer> {
    return this.#ask([], 'readlink', ino);
  }

  symlink(parent: Ino, name: string, target: Uint8Array, caller: FileCaller): Promise<Attributes> {
    return this.#change([], 'symlink', parent, name, target, sent(caller));
  }

  mknod(parent: Ino, name: string, mode: number, rdev: number, caller: FileCaller): Promise<Attributes> {
    return this.#change([], 'mknod', parent, name, mode, rdev, sent(caller));
  }

  mkdir(parent: Ino, name: string, mode: number, caller: FileCaller): Promise<Attributes> {
    return this.#change([], 'mkdir', parent, name, mode, sent(caller));
  }

  unlink(parent: Ino, name: string, caller: FileCaller): Promise<void> {
    return this.#change([], 'unlink', parent, name, sent(caller));
  }

  rmdir(parent: Ino, name: string, caller: FileCaller): Promise<void> {
    return this.#change([], 'rmdir', parent, name, sent(caller));
  }

  /** The kernel caches no listings, so it need not learn which directories have moved. */
  async rename(
    parent: Ino,
    name: string,
    newParent: Ino,
    newName: string,
    flags: RenameFlags,
    caller: FileCaller,
  ): Promise<readonly Ino[]> {
    await this.#change([], 'rename', parent, name, newParent, newName, flags, sent(caller));
    return [];
  }

  link(ino: Ino, newParent: Ino, newName: string, caller: FileCaller): Promise<Attributes> {
    return this.#change([], 'link', ino, newParent, newName, sent(caller));
  }

  async open(ino: Ino, flags: number, caller: FileCaller): Promise<OpenHandle> {
    const file = this.#newFile(ino, flags, caller);
    await this.#opening(file, encodeCall('open', file.handle, ino, flags, file.caller), true);
    return file.handle;
  }

  /** If S3 has just created the name, ESTALE makes the kernel look it up again and check its permissions. */
  create(parent: Ino, name: string, mode: number, flags: number, caller: FileCaller): Promise<Created> {
    return this.#create(parent, name, mode, flags, caller).catch((error: unknown) => {
      if (!isErrno(error, 'EEXIST') || createsExclusively(flags)) throw error;
      throw new OperatingError('ESTALE', 'the name was created meanwhile');
    });
  }

  createUnnamed(parent: Ino, mode: number, flags: number, caller: FileCaller): Promise<Created> {
    return this.#create(parent, undefined, mode, flags, caller);
  }

  async read(
    _ino: Ino,
    handle: OpenHandle,
    offset: number,
    bytes: number,
  ): Promise<{ pieces: readonly Uint8Array[]; release(): void }> {
    const content = await this.#ask([handle], 'read', handle, offset, bytes);
    return { pieces: content.length === 0 ? [] : [content], release: () => undefined };
  }

  contentAtHand(): undefined {
    return undefined;
  }

  write(_ino: Ino, handle: OpenHandle, offset: number, data: Uint8Array, caller: FileCaller): Promise<number> {
    return this.#change([handle], 'write', handle, offset, data, sent(caller));
  }

  flush(_ino: Ino, handle: OpenHandle): Promise<void> | undefined {
    return opensForWrite(this.#file(handle).flags) ? this.#save(handle, 'flush') : undefined;
  }

  fsync(_ino: Ino, handle: OpenHandle): Promise<void> {
    return this.#save(handle, 'fsync');
  }

  async release(_ino: Ino, handle: OpenHandle): Promise<void> {
    const { session } = this.#file(handle);
    if (session !== undefined) await this.#link.askOnce(session, encodeCall('release', handle));
    this.#files.delete(handle);
  }

  openForWriting(ino: Ino): boolean {
    return [...this.#files.values()].some((file) => file.ino === ino && opensForWrite(file.flags));
  }

  /** The inodes that are open for writing. */
  writers(): Ino[] {
    return [...new Set([...this.#files.values()].filter(({ flags }) => opensForWrite(flags)).map(({ ino }) => ino))];
  }

  /** Another node may have changed the file without changing its size or time. */
  distrustsCache(): boolean {
    return true;
  }

  seek(_ino: Ino, handle: OpenHandle, offset: number, whence: 'data' | 'hole'): Promise<number> {
    return this.#ask([handle], 'seek', handle, offset, whence);
  }

  allocate(
    _ino: Ino,
    handle: OpenHandle,
    offset: number,
    bytes: number,
    mode: AllocateMode,
    caller: FileCaller,
  ): Promise<void> {
    return this.#change([handle], 'allocate', handle, offset, bytes, mode, sent(caller));
  }

  copyRange(source: OpenFileOffset, target: OpenFileOffset, bytes: number, caller: FileCaller): Promise<number> {
    return this.#change([target.handle, source.handle], 'copyRange', source, target, bytes, sent(caller));
  }

  async readdir(ino: Ino, offset: number, _plus: boolean, room: (entry: DirectoryEntry) => boolean): Promise<void> {
    (await this.#ask([], 'readdir', ino, offset)).every(room);
  }

  fsyncdir(): void {
    // A change of a name is durable when it is answered.
  }

  setxattr(ino: Ino, name: string, value: Uint8Array, flags: number, caller: FileCaller): Promise<void> {
    return this.#change([], 'setxattr', ino, name, value, flags, sent(caller));
  }

  getxattr(ino: Ino, name: string): Promise<Buffer | undefined> {
    return this.#ask([], 'getxattr', ino, name);
  }

  listxattr(ino: Ino): Promise<string[]> {
    return this.#ask([], 'listxattr', ino);
  }

  removexattr(ino: Ino, name: string, caller: FileCaller): Promise<void> {
    return this.#change([], 'removexattr', ino, name, sent(caller));
  }

  /** See `Describe`. */
  describe(ino: Ino, name: string): Promise<string | undefined> {
    return this.#ask([], 'describe', ino, name);
  }

  statfs(ino?: Ino): Promise<FileSystemStatus> {
    return this.#ask([], 'statfs', ino);
  }

  syncAll(): Promise<void> {
    return this.#ask([], 'syncAll');
  }

  close(): Promise<void> {
    this.#link.close();
    return Promise.resolve();
  }

  #file(handle: OpenHandle): OpenFile {
    return must(this.#files.get(handle), () => `handle ${handle} is not open`);
  }

  #newFile(ino: Ino, flags: number, { uid, gid, pid }: FileCaller): OpenFile {
    this.#lastHandle++;
    const handle = this.#lastHandle;
    const file = {
      handle,
      ino,
      flags,
      caller: { uid, gid, pid },
      session: undefined,
      sent: 0,
      answered: 0,
      saved: 0,
      lost: false,
    };
    this.#files.set(handle, file);
    return file;
  }

  /** Makes the call that opens a file. If that fails, the leader may have opened it nevertheless. */
  async #opening(file: OpenFile, call: Buffer, repeatable: boolean): Promise<unknown> {
    try {
      return await this.#link.run((session) => (file.session = session).ask(call), repeatable);
    } catch (error) {
      await this.release(file.ino, file.handle);
      throw error;
    }
  }

  async #create(
    parent: Ino,
    name: string | undefined,
    mode: number,
    flags: number,
    caller: FileCaller,
  ): Promise<Created> {
    const file = this.#newFile(0, flags, caller);
    const call = encodeCall('create', file.handle, parent, name, mode, flags, sent(caller));
    const attributes = (await this.#opening(file, call, false)) as Attributes;
    file.ino = attributes.ino;
    return { attributes, handle: file.handle };
  }

  /**
   * Opens files again that an earlier leader had open. Resolves with the answer that prevents this, if there is one.
   */
  async #reopen(session: LeaderSession, files: readonly OpenFile[]): Promise<FileCallAnswer | undefined> {
    for (const file of files) {
      if (file.lost && opensForWrite(file.flags)) return LOST;
      if (file.session === session) continue;
      const flags = session.writable ? file.flags & LASTING_FLAGS : READ_ONLY;
      const answer = await session.ask(encodeCall('open', file.handle, file.ino, flags, file.caller));
      if (!('ok' in answer)) return 'again' in answer ? { ...answer, ran: false } : answer;
      file.session = session;
    }
    return undefined;
  }

  #ask<Name extends keyof RepeatableCalls>(
    handles: readonly OpenHandle[],
    name: Name,
    ...given: Parameters<FileCalls[Name]>
  ): Promise<ReturnType<FileCalls[Name]>> {
    const call = encodeCall(name, ...given);
    const files = handles.map((handle) => this.#file(handle));
    const attempt = async (session: LeaderSession): Promise<FileCallAnswer> =>
      (await this.#reopen(session, files)) ?? session.ask(call);
    return this.#link.run(attempt, true) as Promise<ReturnType<FileCalls[Name]>>;
  }

  /** @param handles the first is that of the file that changes */
  #change<Name extends keyof ChangingCalls>(
    handles: readonly OpenHandle[],
    name: Name,
    ...given: Parameters<FileCalls[Name]>
  ): Promise<ReturnType<FileCalls[Name]>> {
    const call = encodeCall(name, ...given);
    const files = handles.map((handle) => this.#file(handle));
    const attempt = async (session: LeaderSession): Promise<FileCallAnswer> => {
      const refusal = await this.#reopen(session, files);
      const file = session.writable ? files[0] : undefined;
      if (refusal !== undefined || file === undefined) return refusal ?? session.ask(call);
      file.sent++;
      const answer = await session.ask(call);
      file.answered++;
      return answer;
    };
    return this.#link.run(attempt, false) as Promise<ReturnType<FileCalls[Name]>>;
  }

  async #save(handle: OpenHandle, name: 'flush' | 'fsync'): Promise<void> {
    const file = this.#file(handle);
    const attempt = async (session: LeaderSession): Promise<FileCallAnswer> => {
      const covered = file.answered === file.sent ? file.sent : file.saved;
      const answer =
        (file.lost ? LOST : undefined) ??
        (await this.#reopen(session, [file])) ??
        (await session.ask(encodeCall(name, handle)));
      if ('ok' in answer) file.saved = Math.max(file.saved, covered);
      return answer;
    };
    if (file.lost) throw new OperatingError(LOST.code, LOST.message);
    // A file whose session has ended without a loss has nothing to commit, so closing it needs no leader.
    if (name === 'fsync' || file.session?.ended === false) await this.#link.run(attempt, true);
  }
}

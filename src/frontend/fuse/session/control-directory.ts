/**
 * `/.ostraka`, a read-only directory of small files that the daemon generates. A file's content is generated when it is
 * opened, and stays fixed for that handle. As in /proc, the size is reported as 0 and the kernel caches nothing (direct
 * I/O). Only root and the user who mounted the pool may read the files. The inode numbers and handles start at 2^52,
 * which no pool reaches. `ControlNamespace` places the directory at the root of a mount.
 *
 * Every user may enter the directory, to reach `snapshots` (snapshot-directory.ts). That name is listed only while the
 * pool has snapshots.
 */
import { Buffer } from 'node:buffer';
import type { Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import type { Attributes, DirectoryEntry, OpenHandle, Ino } from '../../../engine/namespace/api/namespace.js';
import { CONTROL_INO, isSnapshotInode, SNAPSHOTS_INO, SNAPSHOTS_NAME } from './snapshot-directory.js';

/** The most files of `/.ostraka` that may be open at once. Each open file keeps its text in memory. */
export const CONTROL_HANDLES_MAX = 256;

/** A file of the directory. */
export interface ControlFile {
  readonly name: string;
  /** Generates the content. It must not access the mount itself. */
  content(): Promise<string>;
}

const S_IFDIR = 0o040000;
const S_IFREG = 0o100000;
const ACCESS_MODE = 3;
const O_TRUNC = 0o1000;

/** True for the directory and everything below it. */
export function isControlInode(ino: Ino): boolean {
  return ino >= CONTROL_INO;
}

/** @throws OperatingError ENOTDIR */
function checkDirectory(ino: Ino): void {
  if (ino !== CONTROL_INO) refuse('ENOTDIR', `inode ${ino} is not a directory`);
}

/** Refuses a change to the directory or to an inode below it. @throws OperatingError EPERM, EROFS */
export function refuseChange(ino: Ino): never {
  if (isSnapshotInode(ino)) refuse('EROFS', 'snapshots are read-only');
  refuse('EPERM', '/.ostraka is reserved and cannot be changed');
}

export class ControlDirectory {
  readonly #files: readonly ControlFile[];
  readonly #owner: number;
  readonly #since: Time;
  /** Contents of open files. */
  readonly #open = new Map<OpenHandle, Buffer>();
  /** Starts from the current time, because the kernel may still close handles from an earlier process. */
  #lastHandle: OpenHandle;

  /** @param since the fixed timestamp of the directory and its files */
  constructor(files: readonly ControlFile[], since: Time, owner = process.geteuid?.() ?? 0) {
    this.#files = files;
    this.#since = since;
    this.#lastHandle = CONTROL_INO + since.seconds * 1e6 + Math.floor(since.nanoseconds / 1000);
    this.#owner = owner;
  }

  #file(ino: Ino): ControlFile {
    return this.#files[ino - CONTROL_INO - 1] ?? refuse('ESTALE', `inode ${ino} is gone`);
  }

  attributes(ino: Ino): Attributes {
    const isDirectory = ino === CONTROL_INO;
    if (!isDirectory) this.#file(ino);
    const since = this.#since;
    return {
      ino,
      mode: isDirectory ? S_IFDIR | 0o555 : S_IFREG | 0o400,
      // For a directory, 1 means that the number of sub-directories is unknown.
      links: 1,
      uid: this.#owner,
      gid: 0,
      rdev: 0,
      size: 0,
      blocks: 0,
      atime: since,
      mtime: since,
      ctime: since,
      btime: since,
    };
  }

  /** Returns undefined if there is no such name. @throws OperatingError ENOTDIR */
  lookup(parent: Ino, name: string): Attributes | undefined {
    checkDirectory(parent);
    if (name === '.') return this.attributes(CONTROL_INO);
    const at = this.#files.findIndex((file) => file.name === name);
    return at < 0 ? undefined : this.attributes(CONTROL_INO + 1 + at);
  }

  /** @throws OperatingError EACCES, EISDIR, ESTALE, EMFILE, or the error from generating the content */
  async open(ino: Ino, flags: number): Promise<OpenHandle> {
    if (ino === CONTROL_INO) refuse('EISDIR', 'is a directory');
    if ((flags & ACCESS_MODE) !== 0 || (flags & O_TRUNC) !== 0) {
      refuse('EACCES', 'the files in /.ostraka are read-only');
    }
    if (this.#open.size >= CONTROL_HANDLES_MAX) {
      refuse('EMFILE', `${CONTROL_HANDLES_MAX} files in /.ostraka are already open`);
    }
    const content = Buffer.from(await this.#file(ino).content());
    this.#lastHandle++;
    this.#open.set(this.#lastHandle, content);
    return this.#lastHandle;
  }

  /** @throws OperatingError EBADF */
  content(handle: OpenHandle): Buffer {
    return this.#open.get(handle) ?? refuse('EBADF', `handle ${handle} is not open`);
  }

  close(handle: OpenHandle): void {
    this.#open.delete(handle);
  }

  /** @throws OperatingError ENXIO */
  seek(handle: OpenHandle, offset: number, whence: 'data' | 'hole'): number {
    const { length } = this.content(handle);
    if (offset >= length) refuse('ENXIO', `offset ${offset} is beyond the end of the file`);
    return whence === 'data' ? offset : length;
  }

  /** Passes the entries from `offset` on to `room` until it returns false. @throws OperatingError ENOTDIR */
  list(
    ino: Ino,
    offset: number,
    plus: boolean,
    room: (entry: DirectoryEntry) => boolean,
    withSnapshots: boolean,
  ): void {
    checkDirectory(ino);
    const named: readonly (readonly [string, Ino])[] = [
      ['.', CONTROL_INO],
      ['..', ROOT_INO],
      ...this.#files.map(({ name }, at) => [name, CONTROL_INO + 1 + at] as const),
      ...(withSnapshots ? [[SNAPSHOTS_NAME, SNAPSHOTS_INO] as const] : []),
    ];
    for (const [at, [name, listed]] of named.entries()) {
      if (at < offset) continue;
      const isFile = listed > CONTROL_INO && listed !== SNAPSHOTS_INO;
      const attributes = plus && isFile ? this.attributes(listed) : undefined;
      if (!room({ ino: listed, name, type: isFile ? S_IFREG : S_IFDIR, nextOffset: at + 1, attributes })) return;
    }
  }
}

/**
 * `/.ostraka/snapshots`, which has a read-only directory for each snapshot. The kernel checks permissions, with the
 * modes and ACLs of the snapshot. Inode numbers and handles are computed and never stored, so they stay valid when
 * another daemon takes over the mount:
 *
 *   inode number   2^52 + the snapshot's slot × 2^38 + the file's number in the pool (slot 0 is the control directory)
 *   handle         2^52 + the snapshot's id
 *
 * A slot is used again after many snapshots. The id in the handle and in the inode's generation tells the two snapshots
 * apart.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import type { Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { SNAPSHOT_SLOTS } from '../../../metadata/index/schema/snapshot-rows.js';
import {
  fileType,
  opensForWrite,
  S_IFDIR,
  S_IFMT,
  S_ISGID,
  S_ISUID,
  S_IXGRP,
  truncatesOnOpen,
} from '../../../engine/namespace/api/modes.js';
import type {
  Attributes,
  FileCaller,
  DirectoryEntry,
  OpenHandle,
  Ino,
} from '../../../engine/namespace/api/namespace.js';
import type { Snapshot, SnapshotStore, SnapshotTree } from '../../../engine/namespace/api/snapshots.js';

/** The snapshots that a mount can read at the same time without losing their caches, which take up to 4 MiB each. */
const SNAPSHOT_TREES_MAX = 4;
/** The inode number of `/.ostraka`, which no pool reaches. Its files have the following numbers. */
export const CONTROL_INO = 2 ** 52;
export const SLOT_INODES = 2 ** 38;
export const SNAPSHOTS_NAME = 'snapshots';
/** The inode number of the directory itself, which is the last of slot 0. */
export const SNAPSHOTS_INO = CONTROL_INO + SLOT_INODES - 1;

/** The kernel keeps a generation in a signed 32-bit integer. */
const GENERATIONS = 2 ** 31;
/** The flag with which the kernel opens a file for execve(2). */
const FMODE_EXEC = 0o40;
const DEVICE_TYPES: readonly number[] = [0o020000, 0o060000];
/** The offset after `.` and `..`. A snapshot's offset is this plus its id. */
const DOTS_END = 2;

/** True for the directory and everything in it. */
export function isSnapshotInode(ino: Ino): boolean {
  return ino >= SNAPSHOTS_INO;
}

export const isSnapshotRoot = (ino: Ino): boolean => isSnapshotInode(ino) && ino % SLOT_INODES === ROOT_INO;
export const snapshotSlot = (ino: Ino): number => Math.floor((ino - CONTROL_INO) / SLOT_INODES);

/** Returns a snapshot's name with one character for each byte. */
export function entryName({ name }: Snapshot): string {
  return Buffer.from(name).toString('latin1');
}

/** @throws OperatingError EOVERFLOW */
export function inoInSnapshot({ slot }: Pick<Snapshot, 'slot'>, ino: Ino): Ino {
  if (ino >= SLOT_INODES) {
    refuse('EOVERFLOW', `inode ${ino} cannot be shown in a snapshot; "ostraka snapshot restore" can restore it`);
  }
  return CONTROL_INO + slot * SLOT_INODES + ino;
}

export interface SnapshotDirectoryOptions {
  readonly store: Pick<SnapshotStore, 'all' | 'get' | 'inSlot' | 'tree'>;
  /** The directory's timestamp while it is empty. */
  readonly since: Time;
  /** The mount honours set-id bits and file capabilities. */
  readonly setId: boolean;
  /** The mount lets device nodes be opened. */
  readonly devices: boolean;
}

/** A file of a snapshot. `ino` is the number that it had in the pool. */
interface Place {
  readonly snapshot: Snapshot;
  readonly tree: SnapshotTree;
  readonly ino: Ino;
}

export class SnapshotDirectory {
  readonly #options: SnapshotDirectoryOptions;
  /** The trees are kept for their caches, by the snapshots' ids and slots. A purge gives a snapshot a new slot. */
  readonly #trees = new LRUCache<number, SnapshotTree>({ max: SNAPSHOT_TREES_MAX });

  constructor(options: SnapshotDirectoryOptions) {
    this.#options = options;
  }

  get isEmpty(): boolean {
    return this.#options.store.all().length === 0;
  }

  /** @throws OperatingError ESTALE */
  #place(ino: Ino, handle?: OpenHandle): Place {
    const { store } = this.#options;
    const snapshot = store.inSlot(snapshotSlot(ino));
    if (snapshot === undefined || (handle !== undefined && handle !== CONTROL_INO + snapshot.id)) {
      refuse('ESTALE', 'the snapshot was deleted, or a purge has changed it');
    }
    const key = snapshot.id * SNAPSHOT_SLOTS + snapshot.slot;
    let tree = this.#trees.get(key);
    if (tree === undefined) {
      tree = store.tree(snapshot);
      this.#trees.set(key, tree);
    }
    return { snapshot, tree, ino: ino % SLOT_INODES };
  }

  #shown(snapshot: Snapshot, attributes: Attributes): Attributes {
    const { ino, mode } = attributes;
    // The kernel opens a device without asking us, so only the mode can keep a removed node from granting access.
    const closed = this.#options.devices && DEVICE_TYPES.includes(fileType(mode));
    return {
      ...attributes,
      ino: inoInSnapshot(snapshot, ino),
      mode: closed ? mode & S_IFMT : mode,
      generation: snapshot.id % GENERATIONS,
    };
  }

  #own(): Attributes {
    const all = this.#options.store.all();
    const time = all.at(-1)?.created ?? this.#options.since;
    const times = { atime: time, mtime: time, ctime: time, btime: undefined };
    return {
      ino: SNAPSHOTS_INO,
      mode: S_IFDIR | 0o555,
      links: 2 + all.length,
      uid: 0,
      gid: 0,
      rdev: 0,
      size: 0,
      blocks: 0,
      ...times,
    };
  }

  async getattr(ino: Ino): Promise<Attributes> {
    if (ino === SNAPSHOTS_INO) return this.#own();
    const place = this.#place(ino);
    return this.#shown(place.snapshot, await place.tree.getattr(place.ino));
  }

  /** The caller handles `..` of the directory itself. */
  async lookup(parent: Ino, name: string): Promise<Attributes | undefined> {
    if (name === '.') return this.getattr(parent);
    if (parent === SNAPSHOTS_INO) {
      const snapshot = this.#options.store.get(Buffer.from(name, 'latin1').toString());
      return snapshot === undefined || entryName(snapshot) !== name
        ? undefined
        : this.getattr(inoInSnapshot(snapshot, ROOT_INO));
    }
    const { snapshot, tree, ino } = this.#place(parent);
    if (ino === ROOT_INO && name === '..') return this.#own();
    const found = await tree.lookup(ino, name);
    return found && this.#shown(snapshot, found);
  }

  async readdir(
    directory: Ino,
    offset: number,
    plus: boolean,
    room: (entry: DirectoryEntry) => boolean,
  ): Promise<void> {
    if (directory === SNAPSHOTS_INO) return this.#list(offset, room);
    const { snapshot, tree, ino } = this.#place(directory);
    await tree.readdir(ino, offset, plus, (entry) =>
      room({
        ...entry,
        ino: ino === ROOT_INO && entry.name === '..' ? SNAPSHOTS_INO : inoInSnapshot(snapshot, entry.ino),
        attributes: entry.attributes && this.#shown(snapshot, entry.attributes),
      }),
    );
  }

  /** The entries have no attributes, because the kernel would then cache the names for as long as those of files. */
  #list(offset: number, room: (entry: DirectoryEntry) => boolean): void {
    const add = (name: string, ino: Ino, nextOffset: number): boolean =>
      nextOffset <= offset || room({ ino, name, type: S_IFDIR, nextOffset, attributes: undefined });
    if (!add('.', SNAPSHOTS_INO, 1) || !add('..', CONTROL_INO, DOTS_END)) return;
    for (const snapshot of this.#options.store.all()) {
      if (!add(entryName(snapshot), inoInSnapshot(snapshot, ROOT_INO), DOTS_END + snapshot.id)) return;
    }
  }

  async readlink(link: Ino): Promise<Buffer> {
    const { tree, ino } = this.#place(link);
    return tree.readlink(ino);
  }

  /** @throws OperatingError EROFS, EACCES, ESTALE */
  async open(file: Ino, flags: number, caller: FileCaller): Promise<OpenHandle> {
    if (opensForWrite(flags) || truncatesOnOpen(flags)) refuse('EROFS', 'snapshots are read-only');
    const place = this.#place(file);
    // A privileged program may have been removed or replaced because it is unsafe.
    if (this.#options.setId && (flags & FMODE_EXEC) !== 0 && caller.uid !== 0 && (await grantsPrivileges(place))) {
      refuse('EACCES', 'only root may run a privileged program from a snapshot');
    }
    return CONTROL_INO + place.snapshot.id;
  }

  async read(file: Ino, handle: OpenHandle, offset: number, bytes: number): ReturnType<SnapshotTree['read']> {
    const { tree, ino } = this.#place(file, handle);
    return tree.read(ino, offset, bytes);
  }

  async seek(file: Ino, handle: OpenHandle, offset: number, whence: 'data' | 'hole'): Promise<number> {
    const { tree, ino } = this.#place(file, handle);
    return tree.seek(ino, offset, whence);
  }

  async getxattr(file: Ino, name: string): Promise<Buffer | undefined> {
    if (file === SNAPSHOTS_INO) return undefined;
    const { tree, ino } = this.#place(file);
    return tree.getxattr(ino, name);
  }

  async listxattr(file: Ino): Promise<string[]> {
    if (file === SNAPSHOTS_INO) return [];
    const { tree, ino } = this.#place(file);
    return tree.listxattr(ino);
  }
}

async function grantsPrivileges({ tree, ino }: Place): Promise<boolean> {
  const { mode } = await tree.getattr(ino);
  if ((mode & S_ISUID) !== 0 || (mode & (S_ISGID | S_IXGRP)) === (S_ISGID | S_IXGRP)) return true;
  return (await tree.getxattr(ino, 'security.capability')) !== undefined;
}

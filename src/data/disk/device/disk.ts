/**
 * The I/O interface of one disk. native-disk.ts implements it for real disks, and test/support/simulated/disk.ts for
 * simulated ones. The same conformance suite runs on both.
 *
 * - Paths are relative to the disk's directory. They are resolved with openat below the directory that was identified
 *   when the disk was opened, so a file system that is later mounted over it is never written.
 * - A failed call rejects with an OperatingError that names the disk. I/O errors are also counted in `health`.
 * - A failed sync is final. It poisons the file, and every later write or sync on that file rejects with EIO.
 * - No call blocks the event loop.
 */
import type { Buffer } from 'node:buffer';
import type { Uuid } from '../../../base/data/ids.js';
import type { Traffic } from '../../../base/data/traffic.js';
import type { OperatingError } from '../../../base/errors.js';

/** How to open a file on a disk. */
export interface OpenMode {
  /** Creates the file, and fails with EEXIST if it exists. */
  create?: boolean;
  /** Opens the file for writing as well as reading. */
  write?: boolean;
}

/** An open file on a disk. */
export interface DiskFile {
  readonly disk: Disk;
  readonly path: string;
  /** True after a failed sync. The file's unsynced data cannot be trusted, and no later call can make it durable. */
  readonly poisoned: boolean;
  /** True if the last streamed record bypassed the page cache, which not every file system and device allows. */
  readonly bypassesCache?: boolean;
  /** Writes all of `buffers` one after the other at `offset` (pwritev). Short writes are continued or fail. */
  write(offset: number, buffers: readonly Uint8Array[]): Promise<void>;
  /**
   * Does `write`, `sync` and, if `directory` is given, `list` in one call, which is much cheaper than three. Resolves
   * with the names, each followed by a slash. A failure poisons the file, as a failed sync does.
   */
  writeSynced(offset: number, buffers: readonly Uint8Array[], directory?: string): Promise<string>;
  /** Reads `bytes` at `offset`. The result is shorter only at the end of the file. */
  read(offset: number, bytes: number): Promise<Buffer>;
  /**
   * Advises that the range will be read soon. Resolves roughly when it is in the page cache. Read errors show only in
   * the later read.
   */
  prefetch(offset: number, bytes: number): Promise<void>;
  /** Advice: removes the file's clean pages from the page cache, so that the next read comes from the media. */
  dropCache(): Promise<void>;
  /**
   * Calls fdatasync(2). Rejects with ENOENT if the file was deleted, because its data would vanish with the last
   * handle.
   */
  sync(): Promise<void>;
  size(): Promise<number>;
  /**
   * The first offset at or after `offset` that the file system does not report as a hole, or the file's size if there
   * is none.
   */
  nextData(offset: number): Promise<number>;
  /**
   * Allocates space without changing the size (FALLOC_FL_KEEP_SIZE). Resolves with false, and changes nothing, if the
   * file system does not support it.
   * @param options `mayGrow` allows extending the file to the end of the range if that is faster
   */
  preallocate(offset: number, bytes: number, options?: { readonly mayGrow: boolean }): Promise<boolean>;
  /**
   * Frees the range's space (FALLOC_FL_PUNCH_HOLE). Resolves with false, and leaves the data, if the file system does
   * not support it.
   */
  punch(offset: number, bytes: number): Promise<boolean>;
  close(): Promise<void>;
}

/** The size and free space of a disk, from statvfs. */
export interface Capacity {
  readonly totalBytes: number;
  /** The space available to unprivileged users (f_bavail). */
  readonly freeBytes: number;
  /**
   * Identifies the file system, so that disks which share space can be recognised. It is st_dev as text, or "btrfs-"
   * and the UUID. Omitted if unknown.
   */
  readonly fileSystem?: string;
  /**
   * Present if the figures are placeholders, because the disk is a store that reports no size. The value is `full` if
   * the store has refused a write for lack of space.
   */
  readonly nominal?: 'unknown' | 'full';
}

/** Error counters of an open disk. */
export interface DiskHealth {
  readErrors: number;
  writeErrors: number;
  syncErrors: number;
  /** Frames or headers whose checksum did not match. */
  checksumErrors: number;
  /** Calls that exceeded the stall limit. */
  stalls: number;
}

/** A disk that this process has identified by its superblock and locked. */
export interface Disk {
  /** The directory as the operator named it. */
  readonly directory: string;
  readonly id: Uuid;
  readonly health: DiskHealth;
  /**
   * Set for a store (../object/). Each call is a request over the network, and a write that has failed may still arrive
   * later. A store limits its calls by their progress, so callers set no time limit of their own.
   */
  readonly remote?: true;
  /**
   * Called after a call fails with ENOSPC. It resolves when the reserve has been released, and never rejects.
   * `ReserveFile` sets it.
   */
  onFull: (() => Promise<void>) | undefined;
  open(path: string, mode?: OpenMode): Promise<DiskFile>;
  /** Lists a directory, unsorted and without . and .. entries. Rejects with ENOENT if it does not exist. */
  list(path: string): Promise<string[]>;
  /** Creates a directory unless it exists. It is durable only after `syncDirectory` of its parent. */
  makeDirectory(path: string): Promise<void>;
  /** Makes created, renamed and removed names in a directory durable. '' is the disk's directory. */
  syncDirectory(path: string): Promise<void>;
  unlink(path: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  capacity(): Promise<Capacity>;
  /** A store learns its used space from a listing of all its objects. A later process can continue with that result. */
  readonly listedUsage?: { readonly known: ListedUsage | undefined; resume(usage: ListedUsage): void };
  /** Calls syncfs(2), which syncs everything written so far to this disk's file system. */
  syncAll(): Promise<void>;
  /**
   * Checks that `directory` still leads to the same inode and that its superblock still names this disk. Rejects with
   * ENOENT if the disk is gone, ESTALE if something else is there, or EIO if it is unreadable.
   */
  probe(): Promise<void>;
  /** Resolves with EROFS if the file system has stopped accepting writes. It writes nothing. */
  writeRefusal?(): Promise<OperatingError | undefined>;
  /** Only a store has these two; see `ObjectClient`. */
  isAlive?(): boolean;
  harmfulSetting?(): Promise<OperatingError | undefined>;
  /** Makes a trial write, on a disk that has a cheaper way than the file of trial.ts. */
  tryWriting?(): Promise<void>;
  /**
   * Returns a path for libraries that open files themselves (SQLite), after checking that it leads into the identified
   * directory.
   */
  externalPath(path: string): Promise<string>;
  /**
   * The I/O since the disk was opened, including stripe I/O but not that of `externalPath`. Simulated disks do not
   * count it.
   */
  traffic?(): Traffic;
  /** Releases the lock and all descriptors. */
  close(): Promise<void>;
}

/** The space that a store uses, based on a listing of its objects. */
export interface ListedUsage {
  /** The used bytes, including the changes since the listing. */
  readonly bytes: number;
  /** In seconds since 1970. */
  readonly listedAt: number;
}

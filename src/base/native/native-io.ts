/**
 * The typed bindings of native/io: the erasure code, checksums, threaded I/O, stripe operations and shared memory. Only
 * disk/ uses the I/O calls. The module is loaded on first use, so a program that needs none of it runs without the
 * native build.
 *
 * Asynchronous calls never reject: they resolve with their result or with a negative errno(3) number. Arguments that no
 * correct program passes, such as bad handles or ranges and paths with `..`, throw a TypeError or RangeError
 * synchronously.
 */
import { builtPath, loadNative } from './load-native.js';
import type { NativeChunks, NativeMessages } from './native-chunks.js';
import type { NativeMd5 } from './native-md5.js';

/**
 * The typed bindings of what the daemon shares with its worker processes: listening sockets, and memory. A negative
 * number is an errno.
 */
interface NativeWorkers {
  /**
   * Returns the descriptor of a new listening socket. It does not block, and is closed on execve(2).
   * @param address a numeric IP address, or the absolute path of a Unix socket
   */
  listenOn(address: string, port: number, backlog: number): number;
  /**
   * Sets close-on-exec on an inherited listening socket. Returns its port, or 0 for a Unix socket. It fails for any
   * other descriptor.
   */
  adoptListener(descriptor: number): number;
  /** Returns the descriptor of the next connection, or -EAGAIN if none is waiting. */
  accept(listener: number): number;
  /**
   * Resolves when a connection is waiting, which another process may take first. A thread makes one such call at a
   * time.
   */
  awaitConnection(listener: number): Promise<number | undefined>;
  /** Makes the call of `awaitConnection` resolve. It must precede the closing of the socket. */
  stopAwaitingConnection(): void;
  /**
   * Maps a range of a file from `createMemoryFile`, until the result is collected. Its pages are allocated when they
   * are first used.
   * @param grows whether the file is extended if it ends earlier
   */
  mapMemoryFile(descriptor: number, offset: number, bytes: number, grows: boolean): ArrayBuffer | number;
  /** Allocates the huge pages that lie wholly within `memory`, a view of a mapped memory file, if the kernel can. */
  takeHugePages(memory: Uint8Array): void;
  /**
   * Frees the pages that lie wholly within `memory`, a view of a mapped memory file (madvise(2), MADV_REMOVE). All
   * processes then read zeros there.
   */
  removePages(memory: Uint8Array): void;
  /** Asks the kernel to kill this process when its parent ends. */
  endWithParent(): void;
}

/**
 * The calls that make entries in an open directory. They block, so only a command may use them. Each returns a negative
 * errno if it fails. None follows a symbolic link, or replaces an entry.
 *
 * A name has one character for each byte. One with a slash or a NUL, or "..", throws a TypeError. In the calls that set
 * an attribute, the empty name stands for the descriptor itself.
 */
interface NativeEntries {
  /** Returns a descriptor. A new file has the mode 600. */
  openEntry(fd: number, name: string, flags: number): number;
  /** Makes a directory, a symbolic link or a special file, as the type in `mode` says. Only its owner has access. */
  makeEntry(fd: number, name: string, mode: number, device: number, target: string): number;
  linkEntry(fd: number, name: string, toFd: number, toName: string): number;
  moveEntry(fd: number, name: string, toFd: number, toName: string): number;
  removeEntry(fd: number, name: string, isDirectory: boolean): number;
  entryMode(fd: number, name: string): number;
  /** An id of -1 stays as it is. */
  setEntryOwner(fd: number, name: string, uid: number, gid: number): number;
  setEntryMode(fd: number, name: string, mode: number): number;
  setEntryTimes(
    fd: number,
    name: string,
    accessSeconds: number,
    accessNanoseconds: number,
    modifiedSeconds: number,
    modifiedNanoseconds: number,
  ): number;
  setEntryXattr(fd: number, name: string, key: string, value: Uint8Array): number;
  /** Takes an exclusive lock until the descriptor is closed. It fails with EAGAIN if another one holds it. */
  lockDescriptor(fd: number): number;
  /** Since Linux 5.8, it also reports the writes that have failed since the descriptor was opened. */
  syncFileSystem(fd: number): number;
}

/** Identifies a disk's queues and threads. A handle is never reused. */
export type DiskHandle = number & { readonly brand: 'disk handle' };
/** Identifies an open file on a disk. A handle is never reused. */
export type FileHandle = number & { readonly brand: 'file handle' };
/** Zero, or a negative errno. */
export type Status = number;

/** A record table has one row of this many numbers for each shard record. */
export const RECORD_COLUMNS = 5;
/** The status of a record that `store` has written past the page cache. */
export const WRITTEN_DIRECTLY = -1;

export interface NativeIo extends NativeChunks, NativeEntries, NativeMd5, NativeMessages, NativeWorkers {
  // ── Erasure code and checksums: synchronous, pure

  /**
   * Computes shards of a k+m code. Both arrays have k+m elements, and all given shards have the same length. Every
   * target is computed from the first k sources present. To encode, pass the data shards as sources and the parity
   * shards as targets.
   * @throws TypeError on fewer than k sources, lengths that differ, k outside 1…32 or k+m over 32
   */
  rebuild(
    k: number,
    m: number,
    sources: readonly (Uint8Array | undefined)[],
    targets: readonly (Uint8Array | undefined)[],
  ): void;
  /**
   * Runs the known-answer test of CRC32C and of the k+m code. Returns a description of the first wrong result, or '' if
   * all are right.
   */
  checkCodec(k: number, m: number): string;
  /**
   * Works like `rebuild`, but copies a shard that is both a source and a target. The arrays must not change until it
   * has ended. It yields 0, or a negative errno.
   */
  fillShards(
    k: number,
    m: number,
    sources: readonly (Uint8Array | undefined)[],
    targets: readonly (Uint8Array | undefined)[],
    threaded: boolean,
  ): number | Promise<number>;
  /** CRC32C without pre- or post-inversion (ISA-L's crc32_iscsi), chainable: crc(ab, s) = crc(b, crc(a, s)). */
  crc32c(bytes: Uint8Array, seed: number): number;
  /** Writes the XXH3-128 (16 bytes, canonical order) of a few concatenated parts into `target` at `at`. */
  putXxh128(target: Uint8Array, at: number, ...parts: readonly Uint8Array[]): void;
  /** Returns the CRCs of a shard's frames from number `firstFrame` on. Each is seeded by `frameSeed`. */
  frameCrcs(bytes: Uint8Array, seed: number, firstFrame: number): Uint32Array;
  /** Returns the seed of one frame's CRC. Tests compare it with their own. */
  frameSeed(seed: number, frame: number): number;
  /** Returns the time that `rounds` bare calls of ISA-L's ec_encode_data take. It is the benchmark's baseline. */
  encodeBaselineMs(
    k: number,
    m: number,
    data: readonly Uint8Array[],
    parity: readonly Uint8Array[],
    rounds: number,
  ): number;

  // ── Disks: each has a queue and a thread for fetches, one for syncs, and one for all else

  createDisk(): DiskHandle;
  /**
   * Opens the directory below which all the disk's paths are resolved. Resolves with "FILE-SYSTEM:INODE"; see
   * `Capacity.fileSystem`.
   */
  openDirectory(disk: DiskHandle, path: string): Promise<string | Status>;
  /** Resolves with 0 if `path` still leads to the opened directory, -ESTALE if it leads elsewhere, or another errno. */
  identityStillAt(disk: DiskHandle, path: string): Promise<Status>;
  /**
   * Resolves with 0 if `root`/`path` has the same parent as `path` below the opened directory, and with -ESTALE if not.
   */
  samePath(disk: DiskHandle, root: string, path: string): Promise<Status>;
  /**
   * Locks a file below the directory (flock) until the disk is closed, and writes our pid into it. Resolves with 0 on
   * success, or with the owner's pid if it is locked.
   * @param forReading also works on a read-only file system, where the file must exist
   */
  lock(disk: DiskHandle, path: string, forReading: boolean): Promise<number>;
  list(disk: DiskHandle, path: string): Promise<string[] | Status>;
  makeDirectory(disk: DiskHandle, path: string): Promise<Status>;
  unlink(disk: DiskHandle, path: string): Promise<Status>;
  removeDirectory(disk: DiskHandle, path: string): Promise<Status>;
  rename(disk: DiskHandle, from: string, to: string): Promise<Status>;
  syncDirectory(disk: DiskHandle, path: string): Promise<Status>;
  syncAll(disk: DiskHandle): Promise<Status>;
  /** Resolves with the total and the available bytes. */
  capacity(disk: DiskHandle): Promise<readonly [number, number] | Status>;
  /** Returns for how long the disk's oldest running call has been running, or 0 if it is idle. It does not wait. */
  oldestAgeMs(disk: DiskHandle): number;
  /**
   * Copies nine doubles into `out`: the calls, bytes and nanoseconds of the disk's reads, then of its writes, then of
   * its syncs.
   */
  traffic(disk: DiskHandle, out: Uint8Array): void;
  /**
   * Fails all queued and running calls with ETIMEDOUT, abandons hung threads, and closes what it can in the background.
   */
  abandon(disk: DiskHandle): void;
  /** Closes all files, the lock and the directory after the queued calls. The handle is invalid at once. */
  closeDisk(disk: DiskHandle): Promise<Status>;
  /** Returns the number of abandoned threads in this process whose calls have not returned. */
  hungThreads(): number;
  /**
   * Holds up the disk's thread for all else than fetches and syncs by reading a FIFO at an absolute path until a writer
   * has come and gone. Only for tests of stalls.
   */
  hangForTest(disk: DiskHandle, path: string): Promise<Status>;
  /**
   * Holds up the disk's thread for fetches by reading a FIFO until a writer has come and gone. Only for tests of
   * stalls.
   */
  hangFetchesForTest(disk: DiskHandle, path: string): Promise<Status>;

  // ── Files

  openFile(disk: DiskHandle, path: string, create: boolean, write: boolean): Promise<FileHandle | Status>;
  /** The buffers must not change until the call resolves. It takes at most 512 buffers and 64 MiB. */
  write(file: FileHandle, offset: number, buffers: readonly Uint8Array[]): Promise<Status>;
  /**
   * Writes, syncs and then lists `directory` (unless it is ''), all on the sync thread. Each name in the result is
   * followed by a slash. A negative errno is that of the first step that failed, and the file must not be trusted
   * afterwards.
   */
  writeSynced(
    file: FileHandle,
    offset: number,
    buffers: readonly Uint8Array[],
    directory: string,
  ): Promise<string | Status>;
  /** Reads at most 64 MiB. The result is shorter than `bytes` only at the end of the file. */
  read(file: FileHandle, offset: number, bytes: number): Promise<Buffer | Status>;
  /**
   * Reads up to `bytes` and skips over good records and zeros; see `StripeIo.scan`. The result holds the number of
   * bytes skipped (8 bytes, little-endian), then the prefix of each record (RECORD_PREFIX_BYTES), and then the digest
   * of each (4 bytes).
   * @param identity bytes 16 … 47 of the prefix, which all records of this segment share
   */
  scan(file: FileHandle, offset: number, bytes: number, identity: Uint8Array): Promise<Buffer | Status>;
  /** Runs fdatasync, which covers the writes that had resolved before this call. */
  sync(file: FileHandle): Promise<Status>;
  size(file: FileHandle): Promise<number>;
  modifiedMs(file: FileHandle): Promise<number>;
  /**
   * Works like lseek(2) with SEEK_DATA, but returns the file's size if no data follows, and `offset` if the file system
   * cannot tell.
   */
  nextData(file: FileHandle, offset: number): Promise<number>;
  /** Runs posix_fadvise(2) with POSIX_FADV_WILLNEED, and resolves when the range's last byte is cached. */
  prefetch(file: FileHandle, offset: number, bytes: number): Promise<Status>;
  /** posix_fadvise(2) with POSIX_FADV_DONTNEED on the whole file. */
  dropCache(file: FileHandle): Promise<Status>;
  /** Resolves with 1 if the file system does not support it. */
  preallocate(file: FileHandle, offset: number, bytes: number, mayGrow: boolean): Promise<Status>;
  /** Resolves with 1 if the file system does not support it. */
  punch(file: FileHandle, offset: number, bytes: number): Promise<Status>;
  /** The handle is invalid at once; calls in flight finish. */
  close(file: FileHandle): Promise<Status>;

  // ── Stripes: see disk/device/stripe.ts. `table` has RECORD_COLUMNS numbers a record (shard, file, offset, seed,
  // digest or -1), `prefixes` 256 bytes ──

  /**
   * Encodes and writes a stripe. Resolves with one status for each record: 0, WRITTEN_DIRECTLY or a positive errno.
   * @param token identifies the call for `lateShards` and `giveUp`, or is 0
   * @param direct bypasses the page cache where possible
   * @param seeds empty, or the seeds of all k+m shards; their digests then follow the statuses, unless the parity could
   * not be computed
   */
  store(
    k: number,
    m: number,
    shardBytes: number,
    table: Float64Array,
    prefixes: Uint8Array,
    data: Uint8Array,
    token: number,
    direct: boolean,
    seeds: Float64Array,
  ): Promise<Int32Array>;
  /**
   * Returns a bit mask of the shards that this store has issued and their disks have not written yet, or 0 if the store
   * has ended.
   */
  lateShards(token: number): number;
  /**
   * Makes a store stop waiting for the shards in this bit mask, which end with ETIME. A write in progress continues and
   * may write whatever `data` holds by then, so its record is useless.
   */
  giveUp(token: number, shards: number): void;
  /**
   * Reads and verifies a range of a blob. Resolves with one status for each record and then the overall status: 0, or
   * EIO if fewer than k records were usable. `token` identifies the call for `hedge`, and `direct` is as in `store`.
   */
  fetch(
    k: number,
    m: number,
    shardBytes: number,
    table: Float64Array,
    prefixes: Uint8Array,
    offset: number,
    out: Uint8Array,
    token: number,
    direct: boolean,
  ): Promise<Int32Array>;
  /**
   * Reads the source records and writes the targets, without passing content to JavaScript. Resolves with the statuses
   * of the sources, then those of the targets, and then the overall status: 0, or EIO if fewer than k could be read and
   * nothing was written.
   */
  remake(
    k: number,
    m: number,
    shardBytes: number,
    sources: Float64Array,
    sourcePrefixes: Uint8Array,
    targets: Float64Array,
    targetPrefixes: Uint8Array,
  ): Promise<Int32Array>;
  /**
   * Makes a fetch continue without the records that have not answered, if enough others remain. Those records end with
   * ETIME, and their late results are ignored. It does nothing if the fetch has ended or needs them.
   */
  hedge(token: number): void;
  /** Verifies records, and resolves with one status for each, as `store` does. */
  verify(k: number, m: number, shardBytes: number, table: Float64Array, prefixes: Uint8Array): Promise<Int32Array>;
  /**
   * Resolves with one status for each record, the overall status and the result of the comparison. See `CompareJob` in
   * native/io.
   */
  compare(
    k: number,
    m: number,
    shardBytes: number,
    table: Float64Array,
    prefixes: Uint8Array,
    seeds: Float64Array,
  ): Promise<Int32Array>;

  /** One word that is above 0 while any I/O is queued, running or not yet delivered. */
  readonly busyWord: Int32Array;

  // ── Shared memory and the process

  /**
   * Maps a file as shared memory, so that the next process sees every store. A missing file is created with mode 0600
   * and `bytes` zeros. It fails with EPERM if the file belongs to another user, EINVAL if it has another size, and
   * ELOOP if it is a symbolic link. It blocks briefly and is meant for tmpfs.
   */
  mapShared(path: string, bytes: number): ArrayBuffer | Status;
  /** Unmaps; the array is detached (length 0). */
  unmapShared(memory: ArrayBuffer): void;
  /**
   * Starts an incremental garbage collection, by reporting `bytes` of external memory to V8 and withdrawing them. V8
   * starts one after 64 MiB of growth; above half of its heap limit it would collect in one pause instead.
   */
  beginCollection(bytes: number): void;
  /** Returns free C heap pages (malloc_trim(3)) and cached shard buffers to the system. It takes a few milliseconds. */
  trimMemory(): void;
  /** Frees the memory of a buffer at once. All its views become empty. */
  detachBuffer(buffer: ArrayBufferLike): void;
  /**
   * Restarts the measurement of this thread's event-loop ticks.
   * @param stallUs longer ticks are counted separately
   */
  measureLoop(stallUs: number): void;
  /**
   * Copies the `LoopMeter::Figures` of native/io into `out`, which must have their size. It does nothing before
   * `measureLoop`.
   */
  loopFigures(out: Uint8Array): void;
  /**
   * Returns the pages that lie wholly within an array to the system at once (madvise(2), MADV_DONTNEED). The array
   * stays usable, and those bytes read as zeros. It must be private memory, not that of `mapShared`.
   */
  discardPages(memory: Uint8Array): void;
  /**
   * Returns the first offset at which the array's address is a multiple of `unitBytes`. The array must be `unitBytes`
   * longer than needed. The rest of it gets huge pages where the kernel can provide them (madvise(2), MADV_HUGEPAGE).
   */
  alignPages(memory: Uint8Array, unitBytes: number): number;
  /**
   * Returns true if /proc shows `gid` among the process's supplementary groups, and false if not or if it cannot be
   * read.
   */
  inGroupOf(pid: number, gid: number): boolean;
  /**
   * Raises the calling thread's priority by `steps` (1 … 39) of nice(2). Threads that it starts later inherit this,
   * except the native ones that move bulk data. Returns 0, or -EACCES if that is not permitted; nothing changes then.
   */
  raisePriority(steps: number): Status;
  /** Restores the normal priority of a thread that inherited the raised one. */
  restorePriority(): void;
  /** _exit(2). Unlike `process.exit` it does not wait for worker threads, one of which may hang in a disk. */
  exitAtOnce(code: number): never;
  /** Returns CLOCK_REALTIME_COARSE in nanoseconds. The kernel uses this clock for file timestamps. */
  kernelTime(): bigint;
  /** Returns the seconds by which libc's local time is ahead of UTC at a time in whole seconds since 1970. */
  utcOffset(seconds: number): number;
  /** Returns true if the directory is on tmpfs or ramfs, and false if not or if that cannot be determined. */
  isTmpfs(directory: string): boolean;
  /** Sets PR_SET_IO_FLUSHER for the calling thread and those that it starts. Returns false if that is not permitted. */
  setIoFlusher(): boolean;
  /**
   * Sends one datagram to a Unix socket. A path that begins with "@" is in the abstract namespace. It returns -EAGAIN
   * rather than wait for a full queue.
   * @param descriptor a descriptor to pass along (SCM_RIGHTS), or -1
   */
  sendDatagram(path: string, text: string, descriptor: number): Status;
  /**
   * Replaces this process with another program (execve(2)), keeping only the standard streams. It returns only on
   * failure.
   * @param args begins with the program's own name
   * @param environment NAME=VALUE strings
   * @param kept at most six more descriptors that stay open, or -1 in the place of one
   */
  exec(program: string, args: readonly string[], environment: readonly string[], ...kept: number[]): Status;
  /** Creates an anonymous file in memory that is closed on execve(2). Returns its descriptor or a negative errno. */
  createMemoryFile(name: string): number;
  /**
   * Until the next execve(2), the process dumps no core, and unprivileged processes cannot read its memory or its
   * descriptors.
   */
  forbidCoreDumps(): void;
}

let loaded: NativeIo | undefined;

/**
 * Returns the native module.
 * @throws OperatingError ENOENT if it was not built
 */
export function nativeIo(): NativeIo {
  loaded ??= loadNative(builtPath('io', 'ostraka_io.node')) as NativeIo;
  return loaded;
}

/**
 * Gives access to a real directory and its files, using native/io. identified-disk.ts makes a `Disk` of it.
 *
 * All paths are resolved below the open descriptor, never through a path on which another file system could be mounted.
 * A failed sync poisons its file. A call that exceeds the stall limit fails the whole disk with ETIMEDOUT, and its
 * thread is abandoned. The lock (I9) is an flock on a file that holds the owner's pid.
 */
import { constants } from 'node:os';
import { join } from 'node:path';
import { must } from '../../../base/assert.js';
import { systemClock, type Cancel, type Clock } from '../../../base/async/clock.js';
import { describeProcess } from '../../../base/describe-process.js';
import { isDescriptorShortage, retryOnShortage } from '../../../base/async/descriptors.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import { crashOnBug, OperatingError } from '../../../base/errors.js';
import { noTraffic, type Traffic, type TrafficCounters } from '../../../base/data/traffic.js';
import {
  nativeIo,
  type DiskHandle,
  type FileHandle,
  type NativeIo,
  type Status,
} from '../../../base/native/native-io.js';
import { DISK_STALL_MS } from '../limits.js';
import type { Capacity, Disk, DiskFile, DiskHealth, OpenMode } from './disk.js';
import { nativeError } from './native-error.js';
import { diskError } from './disk-error.js';

/** How often running calls are checked for stalls. */
const DISK_STALL_CHECK_MS = 1_000;
/** The file in the disk's directory that is locked, and that holds the owner's pid. */
export const LOCK_FILE = 'ostraka.lock';

export interface NativeDirectoryOptions {
  /** Drives stall detection. */
  clock?: Clock;
  /** A call that takes longer fails the whole disk. The default is DISK_STALL_MS. */
  stallMs?: number;
}

/** How often `close` checks whether the running calls have ended. */
const CLOSE_POLL_MS = 10;

type HealthCounter = keyof DiskHealth;

function readTraffic(io: NativeIo, disk: DiskHandle): Traffic {
  const figures = new Float64Array(9);
  io.traffic(disk, new Uint8Array(figures.buffer));
  const row = (at: number): TrafficCounters => ({
    operations: figures[at] ?? 0,
    bytes: figures[at + 1] ?? 0,
    ms: (figures[at + 2] ?? 0) / 1e6,
  });
  return { read: row(0), write: row(3), sync: row(6) };
}

/**
 * An open directory, identified by device and inode, with its own I/O threads. It is not locked until `lock` resolves.
 */
export class NativeDirectory {
  readonly health: DiskHealth = { readErrors: 0, writeErrors: 0, syncErrors: 0, checksumErrors: 0, stalls: 0 };
  /** See `Disk.onFull`. */
  onFull: (() => Promise<void>) | undefined;
  readonly #io: NativeIo;
  readonly #handle: DiskHandle;
  readonly #clock: Clock;
  readonly #stallMs: number;
  #watch: Cancel | undefined;
  #fileSystem = '';
  #traffic = noTraffic();
  /** Once the directory is closed or abandoned, every further call rejects with this error. */
  #ended: OperatingError | undefined;

  /** Use `openNativeDirectory`. */
  constructor(
    /** The directory as the operator named it. */
    readonly directory: string,
    options: NativeDirectoryOptions,
  ) {
    this.#io = nativeIo();
    this.#handle = this.#io.createDisk();
    this.#clock = options.clock ?? systemClock;
    this.#stallMs = options.stallMs ?? DISK_STALL_MS;
    this.#watchStalls();
  }

  /**
   * Checks for stalled calls. It acts only on the second sighting, because all calls appear old when a stopped process
   * resumes.
   */
  #watchStalls(): void {
    let suspected = false;
    this.#watch = repeatEvery(this.#clock, Math.min(DISK_STALL_CHECK_MS, this.#stallMs), () => {
      if (this.#ended !== undefined) return;
      const ageMs = this.#io.oldestAgeMs(this.#handle);
      const stalled = ageMs >= this.#stallMs;
      if (stalled && suspected) this.abandon(`an I/O call has not finished after ${Math.round(ageMs / 1000)} s`);
      suspected = stalled;
    });
  }

  /**
   * Fails all running and later calls with ETIMEDOUT, and abandons hung threads. Only `close` may be used after this.
   */
  abandon(why: string): void {
    if (this.#ended !== undefined) return;
    this.health.stalls++;
    this.#end(
      diskError('ETIMEDOUT', this.directory, `stalled: ${why}`, {
        hint: 'Check the cable, the power and the kernel log (dmesg) for this disk.',
      }),
    );
    this.#io.abandon(this.#handle);
  }

  /** See `Disk.traffic`. The counters stop when the directory is closed or abandoned. */
  traffic(): Traffic {
    if (this.#ended === undefined) this.#traffic = readTraffic(this.#io, this.#handle);
    return this.#traffic;
  }

  #end(reason: OperatingError): void {
    this.traffic();
    this.#ended = reason;
    this.#watch?.();
  }

  /** The age of the oldest running call, or 0 if there is none. */
  oldestAgeMs(): number {
    return this.#ended === undefined ? this.#io.oldestAgeMs(this.#handle) : 0;
  }

  /** Throws if the directory was closed or abandoned. */
  checkUsable(): void {
    if (this.#ended !== undefined) throw this.#ended;
  }

  /** Counts a failed call and returns its error. `status` is a negative errno. */
  failure(
    status: Status,
    action: string,
    path: string | undefined,
    counter: HealthCounter | undefined,
  ): OperatingError {
    const error = nativeError(status, action, this.directory, path);
    // A stall has been counted already, and a lack of descriptors is not the disk's fault.
    if (counter !== undefined && this.#ended === undefined && !isDescriptorShortage(error)) this.health[counter]++;
    if (status === -constants.errno.ENOSPC) void this.onFull?.();
    return error;
  }

  /** Counts a shard record that a stripe call could not read or write, and returns its error. `errno` is positive. */
  stripeFailure(errno: number, action: 'read' | 'write', path: string): OperatingError {
    const mismatch = errno === constants.errno.EBADMSG || errno === constants.errno.ENODATA;
    const ioCounter = action === 'read' ? 'readErrors' : 'writeErrors';
    return this.failure(-errno, `${action} a shard record of`, path, mismatch ? 'checksumErrors' : ioCounter);
  }

  /**
   * Runs one call on the disk and throws its error. A call that finds no free descriptor has done nothing, and is
   * repeated.
   */
  async call<T>(
    action: string,
    path: string | undefined,
    counter: HealthCounter | undefined,
    run: (io: NativeIo, disk: DiskHandle) => Promise<T | Status>,
  ): Promise<T> {
    return retryOnShortage(this.#clock, async () => {
      this.checkUsable();
      const result = await run(this.#io, this.#handle);
      if (typeof result === 'number' && result < 0) throw this.failure(result, action, path, counter);
      return result as T;
    });
  }

  /** Opens the directory. It must be called once, before any other method. */
  async openDirectory(): Promise<void> {
    const identity = await this.call('open', undefined, undefined, (io, disk) =>
      io.openDirectory(disk, this.directory),
    );
    this.#fileSystem = identity.slice(0, identity.indexOf(':'));
  }

  /** Locks the directory for this process. Rejects with EBUSY, naming the owner's pid, when another one has it. */
  async lock(forReading = false): Promise<void> {
    const owner = await this.call('lock', LOCK_FILE, 'writeErrors', (io, disk) => io.lock(disk, LOCK_FILE, forReading));
    if (owner === 0) return;
    throw diskError('EBUSY', this.directory, `is in use by ${await describeProcess(owner)}`, {
      path: join(this.directory, LOCK_FILE),
      hint:
        owner === process.pid
          ? 'This process has already opened it. Check whether the same directory is given twice.'
          : 'If that process serves a mount, unmount it first. Otherwise try again after it exits.',
    });
  }

  /**
   * Checks that `path` still leads to this directory. Rejects with ENOENT if it is gone, or ESTALE if something else is
   * there.
   */
  async identityStillAt(path: string): Promise<void> {
    await this.call('probe', path, 'readErrors', (io, disk) => io.identityStillAt(disk, path));
  }

  /** Opens a file. `owner` becomes the file's `disk`. */
  async open(path: string, mode: OpenMode = {}, owner?: Disk): Promise<NativeFile> {
    const create = mode.create ?? false;
    const handle = await this.call(create ? 'create' : 'open', path, create ? 'writeErrors' : undefined, (io, disk) =>
      io.openFile(disk, path, create, mode.write ?? false),
    );
    return new NativeFile(this, this.#io, handle, path, owner);
  }

  async list(path: string): Promise<string[]> {
    return this.call('list', path, undefined, (io, disk) => io.list(disk, path));
  }

  async makeDirectory(path: string): Promise<void> {
    await this.call('make directory', path, 'writeErrors', (io, disk) => io.makeDirectory(disk, path));
  }

  async syncDirectory(path: string): Promise<void> {
    await this.call('sync directory', path, 'syncErrors', (io, disk) => io.syncDirectory(disk, path));
  }

  async unlink(path: string): Promise<void> {
    await this.call('unlink', path, undefined, (io, disk) => io.unlink(disk, path));
  }

  /** Rejects with ENOTEMPTY unless the directory is empty. */
  async removeDirectory(path: string): Promise<void> {
    await this.call('remove directory', path, undefined, (io, disk) => io.removeDirectory(disk, path));
  }

  async rename(from: string, to: string): Promise<void> {
    await this.call('rename', from, 'writeErrors', (io, disk) => io.rename(disk, from, to));
  }

  async capacity(): Promise<Capacity> {
    const [totalBytes, freeBytes] = await this.call('get the capacity', undefined, 'readErrors', (io, disk) =>
      io.capacity(disk),
    );
    return { totalBytes, freeBytes, fileSystem: this.#fileSystem };
  }

  async syncAll(): Promise<void> {
    await this.call('sync', undefined, 'syncErrors', (io, disk) => io.syncAll(disk));
  }

  async externalPath(path: string): Promise<string> {
    await this.call('find', path, undefined, (io, disk) => io.samePath(disk, this.directory, path));
    return join(this.directory, path);
  }

  /**
   * Releases the lock and all descriptors once the calls in flight have ended; those that take longer than the stall
   * limit fail with ETIMEDOUT. Closing twice, or after a stall, does nothing.
   */
  async close(): Promise<void> {
    if (this.#ended !== undefined) return;
    this.#end(diskError('EBADF', this.directory, 'was closed'));
    // Stall detection has stopped, but a hung call must not block the close or its own caller.
    for (let ageMs = this.#io.oldestAgeMs(this.#handle); ageMs > 0; ageMs = this.#io.oldestAgeMs(this.#handle)) {
      if (ageMs >= this.#stallMs) {
        this.health.stalls++;
        this.#io.abandon(this.#handle);
        return;
      }
      await this.#clock.sleep(CLOSE_POLL_MS);
    }
    await this.#io.closeDisk(this.#handle);
  }
}

/** An open file of a native directory. */
export class NativeFile implements DiskFile {
  bypassesCache = false;
  readonly #io: NativeIo;
  readonly #owner: Disk | undefined;
  #handle: FileHandle | undefined;
  #poisoned = false;

  /** Use `NativeDirectory.open`. */
  constructor(
    readonly directory: NativeDirectory,
    io: NativeIo,
    handle: FileHandle,
    readonly path: string,
    owner: Disk | undefined,
  ) {
    this.#io = io;
    this.#handle = handle;
    this.#owner = owner;
  }

  get disk(): Disk {
    return must(this.#owner, () => `${this.path} was opened before its disk had an identity`);
  }

  get poisoned(): boolean {
    return this.#poisoned;
  }

  /**
   * Returns the native handle, for stripe calls that span several disks. Throws if the file or its disk was closed.
   */
  usableHandle(): FileHandle {
    this.directory.checkUsable();
    // A voter that goes offline closes its files while a write is between two steps.
    if (this.#handle === undefined) throw diskError('EBADF', this.directory.directory, `has closed ${this.path}`);
    return this.#handle;
  }

  /** The error for a write or sync on a poisoned file. */
  poisonedError(action: string): OperatingError {
    return new OperatingError(
      'EIO',
      `cannot ${action} ${this.path} on disk ${this.directory.directory}: an earlier sync of it failed`,
      {
        disk: this.directory.directory,
        path: this.path,
        brief: `cannot ${action} ${this.path}: an earlier sync of it failed`,
      },
    );
  }

  async #call<T>(
    action: string,
    counter: HealthCounter | undefined,
    run: (file: FileHandle) => Promise<T | Status>,
  ): Promise<T> {
    const handle = this.usableHandle();
    return this.directory.call(action, this.path, counter, () => run(handle));
  }

  async write(offset: number, buffers: readonly Uint8Array[]): Promise<void> {
    if (this.#poisoned) throw this.poisonedError('write');
    await this.#call('write', 'writeErrors', (file) => this.#io.write(file, offset, buffers));
  }

  async writeSynced(offset: number, buffers: readonly Uint8Array[], directory = ''): Promise<string> {
    if (this.#poisoned) throw this.poisonedError('write');
    const result = await this.#io.writeSynced(this.usableHandle(), offset, buffers, directory);
    if (typeof result === 'string') return result;
    const error = this.directory.failure(result, 'write and sync', this.path, 'syncErrors');
    // Only the listing needs a descriptor, so the write and the sync have succeeded.
    if (isDescriptorShortage(error)) return (await this.directory.list(directory)).map((name) => `${name}/`).join('');
    this.#poisoned = true;
    throw error;
  }

  async read(offset: number, bytes: number): Promise<Buffer> {
    return this.#call('read', 'readErrors', (file) => this.#io.read(file, offset, bytes));
  }

  async prefetch(offset: number, bytes: number): Promise<void> {
    await this.#call('prefetch', undefined, (file) => this.#io.prefetch(file, offset, bytes));
  }

  async dropCache(): Promise<void> {
    await this.#call('drop the cache of', undefined, (file) => this.#io.dropCache(file));
  }

  async sync(): Promise<void> {
    if (this.#poisoned) throw this.poisonedError('sync');
    try {
      await this.#call('sync', 'syncErrors', (file) => this.#io.sync(file));
    } catch (error) {
      this.#poisoned = true;
      throw error;
    }
  }

  async size(): Promise<number> {
    return this.#call<number>('stat', 'readErrors', (file) => this.#io.size(file));
  }

  async modifiedMs(): Promise<number> {
    return this.#call<number>('stat', 'readErrors', (file) => this.#io.modifiedMs(file));
  }

  async nextData(offset: number): Promise<number> {
    return this.#call<number>('seek in', 'readErrors', (file) => this.#io.nextData(file, offset));
  }

  async preallocate(offset: number, bytes: number, { mayGrow = false } = {}): Promise<boolean> {
    return (
      (await this.#call<number>('preallocate', 'writeErrors', (file) =>
        this.#io.preallocate(file, offset, bytes, mayGrow),
      )) === 0
    );
  }

  async punch(offset: number, bytes: number): Promise<boolean> {
    return (await this.#call<number>('punch', 'writeErrors', (file) => this.#io.punch(file, offset, bytes))) === 0;
  }

  /** Closing twice, or after the disk was closed, does nothing. */
  async close(): Promise<void> {
    const handle = this.#handle;
    this.#handle = undefined;
    if (handle === undefined) return;
    try {
      this.directory.checkUsable();
    } catch (thrown) {
      crashOnBug(thrown);
      return;
    }
    await this.#io.close(handle);
  }
}

/**
 * Opens a directory and starts its threads. It takes no lock and writes nothing.
 * @throws OperatingError such as ENOENT, ENOTDIR or EACCES.
 */
export async function openNativeDirectory(
  path: string,
  options: NativeDirectoryOptions = {},
): Promise<NativeDirectory> {
  const directory = new NativeDirectory(path, options);
  try {
    await directory.openDirectory();
  } catch (error) {
    await directory.close();
    throw error;
  }
  return directory;
}

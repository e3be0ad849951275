/**
 * Mounts a namespace with the fuse-native package; README.md lists its limits. As with our own channel, the calling
 * process serves the mount on its event loop and must never do blocking I/O below the mount point.
 */
import { Buffer } from 'node:buffer';
import { readdir, readlink } from 'node:fs/promises';
import { within } from '../../base/async/waiting.js';
import { systemClock, type Clock } from '../../base/async/clock.js';
import type { Traffic } from '../../base/data/traffic.js';
import { crashOnBug, OperatingError, orElse } from '../../base/errors.js';
import { fuseUnmount } from '../../base/native/native-fuse.js';
import type { Outdated } from '../../engine/namespace/api/object-change-feed.js';
import { ObjectError } from '../../engine/namespace/api/object-store.js';
import { appArmorHint } from '../fuse/apparmor.js';
import { MOUNT_SUBTYPE, listMountsAtPath, currentMountPath, type MountEntry } from '../fuse/mount-table.js';
import { removeMount, usableMountpoint, usableSource } from '../fuse/mountpoint.js';
import { mayMount } from '../fuse/stale-mount.js';
import type { KernelConnection, Mount, MountRequest, MountStats, OperationStats } from '../api/mount.js';
import { loadLibrary } from './library.js';
import { OpenFiles } from './open-files.js';
import { Paths } from './paths.js';
import { Server } from './server.js';
import { ignoreInCleanup } from '../../base/expected-errors.js';

/** The size of fuse-native's buffer for libfuse options. The package would truncate a longer string. */
const NATIVE_OPTION_BYTES_MAX = 1023;
/** fuse-native does not report the end of a mount, so the binding checks for it at this interval. */
const NATIVE_END_INTERVAL_MS = 500;
/** The interval of that check during an unmount. */
const NATIVE_END_SOON_MS = 10;
const DEVICE = '/dev/fuse';
const DESCRIPTORS = '/proc/self/fd';

/**
 * Returns libfuse's options. The package's own list lacks many, above all `big_writes`, without which every write is
 * split into 4 KiB pieces.
 */
function optionsOf(request: MountRequest, source: string): string[] {
  return [
    'big_writes',
    'default_permissions',
    // Inode numbers of the namespace, so that hard links are seen as such.
    'use_ino',
    'nonempty',
    // libfuse treats hard links as separate files, so attributes cached for one name would miss changes made through
    // another.
    'attr_timeout=0',
    `fsname=${source}`,
    `subtype=${MOUNT_SUBTYPE}`,
    ...(request.allowOther === true ? ['allow_other'] : []),
    ...(request.readOnly === true ? ['ro'] : []),
    ...(request.noExec === true ? ['noexec'] : []),
    ...(request.noAtime === true ? ['noatime'] : []),
    ...(request.setId === true && mayMount() ? ['suid'] : []),
    ...(request.devices === true && mayMount() ? ['dev'] : []),
  ];
}

/** Our descriptors of /dev/fuse. */
async function connections(): Promise<string[]> {
  const found: string[] = [];
  for (const fd of await readdir(DESCRIPTORS)) {
    if (await isConnection(fd)) found.push(fd);
  }
  return found;
}

async function isConnection(fd: string): Promise<boolean> {
  return (await readlink(`${DESCRIPTORS}/${fd}`).catch(orElse(''))) === DEVICE;
}

/**
 * libfuse 2 identifies a file by its path and cannot notify the kernel, which would mix the pages of a replaced file
 * with the new ones.
 */
function refuseOtherChanges({ names }: Outdated): void {
  if (names.length > 0) {
    throw new ObjectError(
      'MountedExclusively',
      'buckets and objects cannot be changed while the pool is mounted with the fuse-native binding',
      'Mount the pool with the default binding, or unmount it and run "ostraka serve".',
    );
  }
}

/** The parts of a mount that libfuse has made. */
interface Made {
  readonly mountpoint: string;
  readonly entry: MountEntry | undefined;
  /** The connection's descriptor. */
  readonly fd: string;
  readonly server: Server;
  readonly files: OpenFiles;
  readonly options: readonly string[];
  /** Stops the mount from keeping the process alive. */
  readonly end: () => void;
}

class NativeMount implements Mount {
  readonly binding = 'fuse-native';
  readonly mountpoint: string;
  readonly closed: Promise<void>;
  /** The connection has ended. */
  readonly ended: Promise<void>;
  readonly #server: Server;
  readonly #files: OpenFiles;
  readonly #options: readonly string[];
  readonly #entry: MountEntry | undefined;
  readonly #byHelper: boolean;
  readonly #clock: Clock;
  readonly #aborted = Promise.withResolvers<void>();
  readonly #hurried = Promise.withResolvers<void>();
  #isClosed = false;

  constructor(request: MountRequest, made: Made) {
    this.mountpoint = made.mountpoint;
    this.#entry = made.entry;
    this.#server = made.server;
    this.#files = made.files;
    this.#options = made.options;
    this.#byHelper = request.byHelper ?? !mayMount();
    this.#clock = request.clock ?? systemClock;
    const { objectChanges } = request;
    if (objectChanges !== undefined) {
      objectChanges.beforeCommit = refuseOtherChanges;
      objectChanges.isMountedExclusively = true;
    }
    this.ended = Promise.race([this.#watch(made.fd), this.#aborted.promise]);
    this.closed = this.ended.then(async () => {
      await this.#server.drain();
      made.end();
      if (objectChanges !== undefined) objectChanges.beforeCommit = undefined;
      this.#isClosed = true;
    });
  }

  /** The package does not report the end of the connection, so we watch for libfuse closing its descriptor. */
  async #watch(fd: string): Promise<void> {
    let soon = false;
    void this.#hurried.promise.then(() => {
      soon = true;
    });
    while (await isConnection(fd)) {
      if (soon) await this.#clock.sleep(NATIVE_END_SOON_MS);
      else await within(this.#clock, NATIVE_END_INTERVAL_MS, this.#hurried.promise);
    }
  }

  async unmount(options: { readonly lazy?: boolean } = {}): Promise<void> {
    if (!this.#isClosed) await removeMount(this.#entry, options.lazy ?? false, this.#byHelper);
    this.#hurried.resolve();
    await this.closed;
  }

  place(): Promise<string | undefined> {
    return currentMountPath(this.#entry);
  }

  /** The connection itself ends with the process. */
  abort(): void {
    this.#server.stop();
    this.#aborted.resolve();
  }

  /**
   * Does nothing, because the package cannot invalidate. Writes and attributes are not cached, and pages are dropped at
   * each open.
   */
  forget(): void {
    return;
  }

  async forgotten(): Promise<void> {
    return;
  }

  async suspend(): Promise<number> {
    throw new OperatingError(
      'EOPNOTSUPP',
      'another daemon cannot take over a mount that uses the fuse-native binding',
      {
        path: this.mountpoint,
        hint: 'Unmount the pool and mount it again.',
      },
    );
  }

  connectionToKeep(): undefined {
    return undefined;
  }

  connection(): KernelConnection {
    return { protocol: undefined, kernelProtocol: undefined, flags: this.#options, flagsLeft: [] };
  }

  operations(): OperationStats[] {
    return this.#server.operations();
  }

  traffic(): Traffic {
    return this.#server.traffic();
  }

  stats(): MountStats {
    const { requests, failures, underWay } = this.#server.counts;
    const openFiles = this.#files.size;
    return { requests, failures, underWay, interrupts: 0, openFiles, replyErrors: 0, notifyErrors: 0 };
  }
}

/**
 * Mounts `request.namespace` and resolves when the mount is usable. Other users have access only with `allowOther`, and
 * every new file belongs to this process's user.
 * @throws OperatingError ENOSYS if the package is not installed; ENOENT, ENOTDIR or EBUSY for a bad mount point;
 * EINVAL; EIO if libfuse fails, in which case it prints the reason on standard error
 */
export async function mountFuseNative(request: MountRequest): Promise<Mount> {
  const library = loadLibrary();
  const source = usableSource(request.source, request.mountpoint);
  const mountpoint = await usableMountpoint(request.mountpoint);
  const options = optionsOf(request, source);
  const text = `-o${options.join(',')}`;
  if (Buffer.byteLength(text) > NATIVE_OPTION_BYTES_MAX) {
    throw new OperatingError('EINVAL', `the mount's source has ${source.length} characters, which is too long`, {
      path: mountpoint,
    });
  }
  const caller = { uid: process.geteuid?.() ?? 0, gid: process.getegid?.() ?? 0, pid: process.pid };
  const files = new OpenFiles();
  const paths = new Paths(request.namespace, caller);
  const allowOther = request.allowOther === true;
  const context = { namespace: request.namespace, caller, paths, files, describe: request.describe, allowOther };
  const server = new Server(library, context, request.clock ?? systemClock, request.log ?? (() => undefined));
  const { handlers, implemented } = server.handlers;
  const before = await connections();
  // Both must live as long as libfuse's threads, which is as long as the process.
  const thread = Buffer.alloc(library.sizeof_fuse_thread_t);
  const memory = [thread];
  const allocate = (bytes: number): Buffer => {
    const record = Buffer.alloc(bytes);
    memory.push(record);
    return record;
  };
  try {
    library.fuse_native_mount(mountpoint, text, thread, memory, allocate, handlers, implemented);
  } catch (thrown) {
    crashOnBug(thrown);
    const confined = mayMount() ? undefined : await appArmorHint(mountpoint);
    throw new OperatingError('EIO', 'libfuse could not mount; its preceding message gives the reason', {
      path: mountpoint,
      hint:
        confined === undefined
          ? 'Is the fuse module loaded (modprobe fuse), and is fusermount installed (Debian: fuse3)?'
          : `If that is "Permission denied", ${confined}`,
      cause: thrown,
    });
  }
  const fd = (await connections()).find((each) => !before.includes(each)) ?? '';
  const entry = (await listMountsAtPath(mountpoint)).at(-1);
  const end = (): void => {
    library.fuse_native_unmount(mountpoint, thread);
  };
  const mount = new NativeMount(request, { mountpoint, entry, fd, server, files, options, end });
  if ((await Promise.race([server.connected, mount.ended.then(() => 'ended')])) !== 'ended') return mount;
  await fuseUnmount(mountpoint, true, request.byHelper ?? !mayMount()).catch(ignoreInCleanup);
  throw new OperatingError('EPROTO', `${mountpoint}: the connection ended before it was used`, { path: mountpoint });
}

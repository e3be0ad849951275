/**
 * Mounting a namespace: the only way in from above. One call mounts and waits until the kernel has agreed on the protocol; the object it
 * returns unmounts. The calling process serves the mount on its event loop, so it must never do blocking I/O below the mount point.
 */
import { writeFile } from 'node:fs/promises';
import { systemClock, type Clock } from '../../base/async/clock.js';
import { crashOnBug, errnoNumber, ignoreFailure, OperatingError } from '../../base/errors.js';
import { FUSE_IO_BYTES_MAX, KiB } from '../../base/limits.js';
import { FuseChannel, fuseMount, fuseUnmount, type FuseChannelCounters } from '../../base/native/native-fuse.js';
import type { CachedContent } from '../../namespace/files/takeover.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Connection, Mount, MountRequest, MountStats, OperationStats } from '../api/mount.js';
import {
  FUSE_BATCH_BYTES,
  FUSE_OUTBOX_BYTES,
  FUSE_DIRTY_BYTES_MAX,
  FUSE_READAHEAD_BYTES,
  FUSE_SLOTS,
  FUSE_SPIN_MICROSECONDS,
  FUSE_TICK_MICROSECONDS,
  FUSE_VALIDITY_SECONDS,
} from '../limits.js';
import { ControlDirectory, isControlInode, type ControlFile } from './session/control-directory.js';
import { ControlNamespace } from './session/control-namespace.js';
import { encodeInvalidateEntry, encodeInvalidateInode, encodePrune, encodeResend } from './wire/encode.js';
import { FuseFrontEnd } from './front-end.js';
import { Invalidations } from './cache/invalidations.js';
import type { MountState } from './session/mount-state.js';
import { mountNumber, mountsAt, mountTable, placeOf, type MountEntry } from './mount-table.js';
import { stillMounted, takeAway, usableMountpoint, usableSource } from './mountpoint.js';
import type { Negotiated } from './wire/negotiate.js';
import type { LoseWrite } from './operations/resent.js';
import { Notifications } from './cache/notifications.js';
import { Retrieval } from './cache/retrieval.js';
import { FUSE_MINOR_PRUNE, IN_HEADER_BYTES, WRITE_IN_BYTES } from './wire/protocol.js';
import { MOUNT_SUBTYPE, MOUNT_TYPE, mayMount } from './stale-mount.js';

export interface MountOptions extends MountRequest {
  /** Word 0 is not 0 while native I/O is under way: the channel then does not spin. */
  readonly busyWord?: Int32Array;
  /** What `/.ostraka` shows; without it, there is no such directory. */
  readonly controlFiles?: readonly ControlFile[];
  /** How long to look for the next request before sleeping; for measurements. */
  readonly spinMicroseconds?: number;
  /** Where the mount keeps what another process needs to go on with it; default: nobody will. */
  readonly state?: MountState;
  /** Of a mount that is taken over: what the last process had not answered is refused (`FrontEndOptions`). */
  readonly loseWrite?: LoseWrite | undefined;
  /** … and this is done before anybody is served, with what the kernel has cached of files. */
  readonly restore?: (cached: CachedContent) => Promise<void>;
  /** The newest minor version of the protocol to speak; for tests of what older kernels do. */
  readonly protocolMinorMax?: number;
  /** How far the kernel reads ahead, root's mounts only; 0: as the kernel has it. */
  readonly readAheadBytes?: number;
  /** What programs may have written and the kernel not yet handed to us, root's mounts only; 0: as the kernel has it. */
  readonly dirtyBytesMax?: number;
}

/** As any mount's, and what the channel counts. */
export interface ChannelMountStats extends MountStats, Omit<FuseChannelCounters, 'requests'> {}

const WITHOUT_ROOT_HINT = 'Mounting without root needs the package fuse3 and access to /dev/fuse.';
const AS_ROOT_HINT = 'Is the fuse module loaded (modprobe fuse), and may this container mount?';

/** The event loop stays awake so long for a brief request: a read or a sync of a disk without moving parts. After more, a wake-up is no share of the wait. */
const LINGER_MICROSECONDS = 1000;
/** umount(2) has returned when the connection ends, unless the file system is mounted elsewhere, too. */
const END_LIMIT_MS = 5000;
/** While a mount is being handed over its users wait. */
const SUSPEND_LIMIT_MS = 30_000;
/** Where the process that sends notifications cannot be started, such as for want of memory. */
const RESEND_RETRY_MS = 100;
const RESENDS_MAX = 50;
const EAGAIN = errnoNumber('EAGAIN');

/** A namespace mounted by our own channel. */
export class FuseMount implements Mount {
  readonly binding = 'channel';
  readonly mountpoint: string;
  readonly closed: Promise<void>;
  readonly #channel: FuseChannel;
  readonly #frontEnd: FuseFrontEnd;
  readonly #fd: number;
  readonly #clock: Clock;
  readonly #state: MountState | undefined;
  /** While a mount is being taken over. */
  #retrieval: Retrieval | undefined;
  /** Undefined: somebody had unmounted it already. */
  readonly #entry: MountEntry | undefined;
  /** The connection to the kernel has. */
  readonly #ended: Promise<void>;
  readonly #byHelper: boolean;
  readonly #invalidations = new Invalidations(async (ino) => {
    // A mount that has ended has nothing cached.
    await this.invalidateInode(ino, true).catch(ignoreFailure);
    if ((this.negotiated?.minor ?? 0) >= FUSE_MINOR_PRUNE) await this.#notifications.send(encodePrune(ino)).catch(ignoreFailure);
  });
  readonly #gone: () => void;
  #isClosed = false;
  #counters: FuseChannelCounters | undefined;
  readonly #notifications = new Notifications((message) => this.#channel.notify(message));

  /** @internal `mountFuse` is the way to one. */
  constructor(mountpoint: string, entry: MountEntry | undefined, fd: number, options: MountOptions) {
    this.mountpoint = mountpoint;
    this.#entry = entry;
    this.#fd = fd;
    this.#state = options.state;
    this.#byHelper = options.byHelper ?? !mayMount();
    let gone: () => void = () => undefined;
    this.#ended = new Promise<void>((resolve) => {
      gone = resolve;
    });
    this.#gone = gone;
    this.#channel = new FuseChannel({
      fd,
      requestBytesMax: IN_HEADER_BYTES + WRITE_IN_BYTES + FUSE_IO_BYTES_MAX,
      batchRequests: FUSE_SLOTS,
      batchBytes: FUSE_BATCH_BYTES,
      outboxBytes: FUSE_OUTBOX_BYTES,
      spinMicroseconds: options.spinMicroseconds ?? FUSE_SPIN_MICROSECONDS,
      tickMicroseconds: FUSE_TICK_MICROSECONDS,
      lingerMicroseconds: LINGER_MICROSECONDS,
      busyWord: options.busyWord,
      mount: entry && mountNumber(entry),
      onBatch: (count) => {
        if (this.#retrieval === undefined) this.#frontEnd.deliver(count);
        else for (let i = 0; i < count; i++) this.#hold(this.#retrieval, i);
      },
      onGone: gone,
    });
    const clock = (this.#clock = options.clock ?? systemClock);
    const { namespace, controlFiles } = options;
    this.#frontEnd = new FuseFrontEnd({
      namespace: controlFiles === undefined ? namespace : new ControlNamespace(namespace, new ControlDirectory(controlFiles, clock.now())),
      channel: this.#channel,
      validity: { entrySeconds: FUSE_VALIDITY_SECONDS, attributeSeconds: FUSE_VALIDITY_SECONDS },
      clock,
      log: options.log ?? (() => undefined),
      describe: async (ino, name) => (isControlInode(ino) ? undefined : options.describe?.(ino, name)),
      invalidate: (ino) => {
        this.forget(ino);
      },
      // The kernel writes back before it forgets; there is no other way to ask for it.
      dropPages: (ino) => this.invalidateInode(ino, true).catch(ignoreFailure),
      dropAttributes: (ino) => this.invalidateInode(ino, false).catch(ignoreFailure),
      dropName: (parent, name) => void this.invalidateEntry(parent, name).catch(ignoreFailure),
      protocolMinorMax: options.protocolMinorMax,
      ...(options.state !== undefined && { state: options.state }),
      loseWrite: options.loseWrite,
    });
    this.closed = this.#ended.then(() => this.#end());
  }

  async #end(): Promise<void> {
    await this.#frontEnd.drain();
    this.#counters ??= this.#channel.counters;
    this.#isClosed = true;
    this.#channel.close();
  }

  /** Resolves once the kernel has agreed on the protocol. */
  get ready(): Promise<Negotiated> {
    return this.#frontEnd.ready;
  }

  /** What both sides agreed on; undefined before `ready`. */
  get negotiated(): Negotiated | undefined {
    return this.#frontEnd.negotiated;
  }

  async unmount(options: { readonly lazy?: boolean } = {}): Promise<void> {
    const { lazy = false } = options;
    if (!this.#isClosed) await takeAway(this.#entry, lazy, this.#byHelper);
    const late = this.#clock.sleep(END_LIMIT_MS).then(() => 'late' as const);
    if (!lazy && (await Promise.race([this.#ended, late])) === 'late') throw await stillMounted(this.mountpoint, this.#entry);
    await this.closed;
  }

  place(): Promise<string | undefined> {
    return placeOf(this.#entry);
  }

  /**
   * Ends the connection at once: programs there get ENOTCONN, pages not written back are lost. The mount point stays, dead, until it is
   * unmounted. `closed` follows when what is under way has ended.
   */
  abort(): void {
    this.#counters ??= this.#channel.counters;
    this.#channel.close();
    this.#gone();
  }

  /** Makes the kernel forget the attributes and, with `data`, the cached pages of an inode. Resolves when it has. */
  async invalidateInode(ino: Ino, data: boolean): Promise<void> {
    await this.#notifications.send(encodeInvalidateInode(ino, data ? 0 : -1, 0));
  }

  /** Has the kernel ask again for a name before it is used. Resolves when it knows. */
  async invalidateEntry(parent: Ino, name: string): Promise<void> {
    await this.#notifications.send(encodeInvalidateEntry(parent, name, this.negotiated?.expiresNames ?? false));
  }

  #hold(retrieval: Retrieval, i: number): void {
    const start = this.#channel.start(i);
    retrieval.take(this.#channel.memory.subarray(start, start + this.#channel.length(i)));
  }

  /**
   * Has the kernel send what an earlier process took and did not answer, before anything else is read. To be called in the turn in which this mount was made.
   * @param restore what has to be done before anybody is served
   */
  async askAgain(restore: MountOptions['restore']): Promise<void> {
    const retrieval = (this.#retrieval = new Retrieval((message) => this.#channel.notify(message), this.#clock));
    this.#channel.pause();
    // Without this some programs would wait for good.
    for (let left = RESENDS_MAX; left > 0 && (await this.#notifications.send(encodeResend())) === EAGAIN; left--)
      await this.#clock.sleep(RESEND_RETRY_MS);
    this.#channel.resume();
    try {
      await restore?.((ino, start, end) => retrieval.content(ino, start, end));
    } finally {
      this.#retrieval = undefined;
      this.#frontEnd.replay(retrieval.held);
    }
  }

  connectionToKeep(): number | undefined {
    const resends = this.negotiated?.left.includes('HAS_RESEND') ?? false;
    return resends && !this.#isClosed && this.#state?.complete === true ? this.#fd : undefined;
  }

  async suspend(): Promise<number> {
    if (this.#state === undefined)
      throw new OperatingError('EBUSY', 'there was no room in /dev/shm for what another process must know to go on with this mount', {
        path: this.mountpoint,
        hint: 'Make room there, unmount the pool and mount it again.',
      });
    if (this.#isClosed || !this.#state.complete)
      throw new OperatingError('EBUSY', 'too many files are open for another process to go on with them', {
        path: this.mountpoint,
        hint: 'Try again when fewer are, or unmount the pool and mount it again.',
      });
    const late = this.#clock.sleep(SUSPEND_LIMIT_MS).then(() => 'late' as const);
    for (;;) {
      // The kernel takes a notification when it has written back, which it cannot while nobody serves it.
      const quiet = this.forgotten().then(() => this.#notifications.idle());
      if ((await Promise.race([quiet, late])) === 'late') break;
      const notified = this.#notifications.next().then(() => 'again' as const);
      if ((await Promise.race([this.#frontEnd.suspend(), notified, late])) === undefined) return this.#fd;
      this.#frontEnd.resume();
    }
    throw new OperatingError('EBUSY', `requests have been under way for ${SUSPEND_LIMIT_MS / 1000} seconds`, {
      path: this.mountpoint,
      hint: 'Some disk does not answer: see "ostraka status".',
    });
  }

  /**
   * Makes the kernel forget an inode's attributes and cached pages soon; what of them is not written back, it writes back first. An inode that nobody uses it
   * forgets as a whole, with the length that it kept, where it can be told to (from Linux 6.18 on).
   */
  forget(ino: Ino): void {
    this.#invalidations.add(ino);
  }

  forgotten(): Promise<void> {
    return this.#invalidations.idle();
  }

  /** Lets the kernel read ahead further, and hold back less, than it does by itself. Root's mounts only; elsewhere, and where a kernel cannot (max_bytes: before 6.2), it stays as it is. */
  async tune(readAheadBytes: number, dirtyBytesMax: number): Promise<void> {
    if (this.#entry === undefined || !mayMount()) return;
    const folder = `/sys/class/bdi/${this.#entry.device}`;
    if (readAheadBytes > 0) await writeFile(`${folder}/read_ahead_kb`, String(readAheadBytes / KiB)).catch(ignoreFailure);
    if (dirtyBytesMax > 0) await writeFile(`${folder}/max_bytes`, String(dirtyBytesMax)).catch(ignoreFailure);
  }

  connection(): Connection {
    const { major, minor, kernelMinor, names, left } = this.negotiated ?? { major: 7, minor: 0, kernelMinor: 0, names: [], left: [] };
    return { protocol: `${major}.${minor}`, kernelProtocol: `${major}.${kernelMinor}`, flags: names, flagsLeft: left };
  }

  operations(): OperationStats[] {
    return this.#frontEnd.operations();
  }

  stats(): ChannelMountStats {
    const { replies, batches, interrupted, replyErrors } = this.#counters ?? this.#channel.counters;
    return { ...this.#frontEnd.stats, replies, batches, interrupted, replyErrors, notifyErrors: this.#notifications.errors };
  }
}

/**
 * Goes on with a mount whose last process has ended, or has become this one.
 * @param fd its connection to the kernel, which nobody else reads from
 * @param options with the state that it left, complete; `mountpoint` as its table has it
 */
export async function takeOverFuse(fd: number, options: MountOptions & { readonly state: MountState }): Promise<FuseMount> {
  const { mountpoint, state } = options;
  // Nobody answers there yet: nothing may look at the mount point itself. A folder above it may have another name by now.
  const own = (await mountTable()).filter(({ type, source }) => type === MOUNT_TYPE && source === (options.source ?? MOUNT_SUBTYPE));
  // Another user's pool may have the same name.
  const renamed = own.length === 1 ? own[0] : undefined;
  const mount = new FuseMount(mountpoint, own.findLast((entry) => entry.mountpoint === mountpoint) ?? renamed, fd, options);
  // Kernels that do not know this have nothing to send, or the mount would not have been kept.
  if (state.negotiated?.left.includes('HAS_RESEND') === true) await mount.askAgain(options.restore);
  return mount;
}

/**
 * Mounts `options.namespace` and resolves when the mount is usable.
 * @throws OperatingError: ENOENT, ENOTDIR, EBUSY about the mount point; EINVAL; ENODEV, EPERM, EACCES about mounting itself; EPROTO about the kernel.
 */
export async function mountFuse(options: MountOptions): Promise<FuseMount> {
  const source = usableSource(options.source, options.mountpoint);
  const byHelper = options.byHelper ?? !mayMount();
  const mountpoint = await usableMountpoint(options.mountpoint);
  const fd = await fuseMount(
    {
      mountpoint,
      source,
      subtype: MOUNT_SUBTYPE,
      maxReadBytes: FUSE_IO_BYTES_MAX,
      allowOther: options.allowOther ?? mayMount(),
      readOnly: options.readOnly ?? false,
      noExec: options.noExec ?? false,
      noAtime: options.noAtime ?? false,
      byHelper,
    },
    mayMount() ? AS_ROOT_HINT : WITHOUT_ROOT_HINT,
  );
  const entry = (await mountsAt(mountpoint)).at(-1);
  const mount = new FuseMount(mountpoint, entry, fd, options);
  try {
    await mount.ready;
  } catch (thrown) {
    crashOnBug(thrown);
    await fuseUnmount(mountpoint, true, byHelper).catch(ignoreFailure);
    mount.abort();
    throw new OperatingError('EPROTO', `${mountpoint}: ${String(thrown)}`, { path: mountpoint, cause: thrown });
  }
  await mount.tune(options.readAheadBytes ?? FUSE_READAHEAD_BYTES, options.dirtyBytesMax ?? FUSE_DIRTY_BYTES_MAX);
  return mount;
}

/**
 * Mounts a namespace through our own channel. `mountFuse` makes a new mount and waits until the protocol is negotiated;
 * `takeOverFuse` continues an existing one. The calling process serves the mount on its event loop, so it must never do
 * blocking I/O below the mount point.
 *
 * Root's mounts change two settings in /sys/class/bdi. Read-ahead is raised to 4 MiB, which keeps the disks busy during
 * sequential reads. The dirty pages of mappings are limited to 16 MiB (Linux 6.2 and later), because the kernel has one
 * first-come queue for write-back and uncached reads. With this limit the queue forms in the daemon, where small
 * requests can overtake large writes.
 */
import { writeFile } from 'node:fs/promises';
import { systemClock, type Clock } from '../../base/async/clock.js';
import type { Traffic } from '../../base/data/traffic.js';
import { asOperatingError, crashOnBug, errnoNumber, OperatingError } from '../../base/errors.js';
import { FUSE_IO_BYTES_MAX, KiB, MiB, DAY_SECONDS } from '../../base/limits.js';
import type { Log } from '../../base/log.js';
import {
  FuseChannel,
  fuseMount,
  fuseUnmount,
  type FuseChannelCounters,
  type FuseMountRequest,
  type NewFuseMount,
} from '../../base/native/native-fuse.js';
import type { CachedContent } from '../../engine/namespace/files/takeover.js';
import type { Ino, Namespace } from '../../engine/namespace/api/namespace.js';
import type { SnapshotStore } from '../../engine/namespace/api/snapshots.js';
import type { WriteLosses } from '../../engine/namespace/api/write-losses.js';
import type { KernelConnection, Mount, MountRequest, MountStats, OperationStats } from '../api/mount.js';
import { SHARED_VALIDITY_SECONDS, type SharedFiles } from '../api/shared-files.js';
import { FUSE_OUTBOX_BYTES } from '../limits.js';
import { appArmorHint } from './apparmor.js';
import { ControlDirectory, isControlInode, type ControlFile } from './session/control-directory.js';
import { ControlNamespace } from './session/control-namespace.js';
import { encodeExtension, encodeInvalidateEntry, encodeInvalidateInode, encodeResend } from './wire/encode.js';
import { FuseFrontEnd } from './front-end.js';
import { Invalidations } from './cache/invalidations.js';
import type { MountState } from './session/mount-state.js';
import {
  BLOCK_MOUNT_TYPE,
  isPoolMount,
  MOUNT_SUBTYPE,
  mountNumber,
  listMountsAtPath,
  mountTable,
  currentMountPath,
  type MountEntry,
} from './mount-table.js';
import { mountedElsewhere, removeMount, restoreMount, usableMountpoint, usableSource } from './mountpoint.js';
import type { Negotiated } from './wire/negotiate.js';
import type { LoseWrite } from './operations/resent.js';
import { isHarmless, Notifications } from './cache/notifications.js';
import { OutdatedCaches } from './cache/outdated-caches.js';
import { Retrieval } from './cache/retrieval.js';
import { OutdatedRecords } from './session/outdated-records.js';
import {
  CONTROL_INO,
  entryName,
  SnapshotDirectory,
  SNAPSHOTS_INO,
  SNAPSHOTS_NAME,
} from './session/snapshot-directory.js';
import { mountOnBlockDevice } from './block-device.js';
import { PauseWatch } from './sync/pause-watch.js';
import { SyncRelay } from './sync/sync-relay.js';
import { IN_HEADER_BYTES, Opcode, WRITE_IN_BYTES } from './wire/protocol.js';
import { cleanStaleMount, mayMount } from './stale-mount.js';
import { LeaseBreaker } from './cache/lease-breaker.js';
import { ignoreDisconnect, ignoreInCleanup, ignoreOptionalStep } from '../../base/expected-errors.js';

/** The most FUSE requests in one batch. */
const FUSE_SLOTS = 16;
/**
 * A batch ends with the request that reaches this size, so that a large write is copied while it is still in the CPU
 * cache.
 */
const FUSE_BATCH_BYTES = 128 * KiB;
/**
 * The most dirty data that the kernel may hold for one mount. It all fits into FUSE_BACKGROUND_MAX requests, so a read
 * or the write-back of a `close` never waits behind more than that in the kernel's single queue. The kernel's default
 * is 1% of its dirty-page limit.
 */
export const FUSE_DIRTY_BYTES_MAX = 16 * MiB;
/**
 * After a reply, the channel polls this long for the next request before it sleeps. Sleeping and waking cost about 100
 * µs, for us and for the calling program, so that program's next request arrives within this time.
 */
const FUSE_SPIN_MICROSECONDS = 100;
/** The longest that the channel serves requests before it lets timers and other I/O run. */
const FUSE_TICK_MICROSECONDS = 1500;
/**
 * How long the kernel may cache names and attributes: long enough for the next nightly backup to find them. The kernel
 * learns of every change, so the limit is only a safeguard.
 */
const FUSE_VALIDITY_SECONDS = 7 * DAY_SECONDS;
/**
 * The kernel's read-ahead: four of its largest READs, so that a blob's disks stay busy while the previous READ is
 * copied.
 */
export const FUSE_READAHEAD_BYTES = 4 * MiB;

interface Control {
  readonly files: readonly ControlFile[];
  readonly snapshots: SnapshotStore;
  readonly isRestoring: () => boolean;
}

export interface FuseMountOptions extends MountRequest {
  /** Word 0 is non-zero while native I/O is in flight. The channel does not spin during that time. */
  readonly busyWord?: Int32Array;
  /** The contents of `/.ostraka`. Without this option the directory does not exist. */
  readonly control?: Control;
  /** Is set if other machines change the files too, as on a node of a cluster. */
  readonly shared?: SharedFiles;
  /** syncfs(2) fails once after each loss. */
  readonly losses?: WriteLosses;
  /** Is called when requests pause, if sync(2) does not wait for the mount. */
  readonly onPause?: () => void;
  /** The new mount may go on top of a dead one (cover-mountpoint.ts). */
  readonly coversDeadMount?: boolean;
  /** How long to poll for the next request before sleeping. Used for measurements. */
  readonly spinMicroseconds?: number;
  /** Where the mount records what another process needs to take it over. Without it, no takeover is possible. */
  readonly state?: MountState;
  /** For a takeover: if set, requests that the last process left unanswered are refused (see `FrontEndOptions`). */
  readonly loseWrite?: LoseWrite | undefined;
  /** For a takeover: runs before any request is served, and can read file content from the kernel's cache. */
  readonly restore?: (cached: CachedContent) => Promise<void>;
  /** The newest minor protocol version to use. Tests set it to imitate older kernels. */
  readonly protocolMinorMax?: number;
  /** The size of the read cache, from which the number of the kernel's concurrent reads follows. */
  readonly readCacheBytes?: number;
  /** The kernel's read-ahead, or 0 for its default. Only root can change it. */
  readonly readAheadBytes?: number;
  /** The most dirty data that the kernel may hold for this mount, or 0 for its default. Only root can change it. */
  readonly dirtyBytesMax?: number;
}

/** The statistics of any mount, plus the channel's counters. */
export interface ChannelMountStats extends MountStats, Omit<FuseChannelCounters, 'requests'> {}

const WITHOUT_ROOT_HINT = 'Mounting without root needs the package fuse3 and access to /dev/fuse.';
const AS_ROOT_HINT = 'Is the fuse module loaded (modprobe fuse), and is this container allowed to mount?';

/**
 * How long the event loop stays awake for a brief request: enough for an SSD's read or sync. In a longer wait, a
 * wake-up hardly matters.
 */
const LINGER_MICROSECONDS = 1000;
/**
 * How long to wait for the connection to end after umount(2). It stays open if the file system is also mounted
 * elsewhere.
 */
const END_LIMIT_MS = 5000;
/**
 * How long an unmount waits for the connection to end before it restores the mount. The time can be short, because the
 * kernel refuses to mount a connection that has ended.
 */
const RESTORE_AFTER_MS = 500;
/**
 * Bounds the wait for requests in flight before a takeover, because programs on the mount are blocked during that time.
 */
const SUSPEND_LIMIT_MS = 30_000;
/** The retry interval if the process that sends notifications cannot be started, for example for lack of memory. */
const RESEND_RETRY_MS = 100;
const RESENDS_MAX = 50;
/** How often DESTROY looks whether the kernel has sent its last writes. */
const LAST_WRITES_POLL_MS = 2;
const EAGAIN = errnoNumber('EAGAIN');

/** Adds `/.ostraka` to a namespace, if `control` is given. */
export function withControl(
  options: Pick<FuseMountOptions, 'namespace' | 'setId' | 'devices'> & {
    readonly control?: Omit<Control, 'isRestoring'>;
  },
  clock: Clock,
): Namespace {
  const { namespace, control, setId = false, devices = false } = options;
  if (control === undefined) return namespace;
  const since = clock.now();
  const snapshots = new SnapshotDirectory({ store: control.snapshots, since, setId, devices });
  return new ControlNamespace(namespace, new ControlDirectory(control.files, since), snapshots);
}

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
  /** Set during a takeover. */
  #retrieval: Retrieval | undefined;
  /** Undefined if the mount had already been unmounted. */
  #entry: MountEntry | undefined;
  /** Resolves when the connection to the kernel has ended. */
  readonly #ended = Promise.withResolvers<void>();
  readonly #byHelper: boolean;
  /** A mount that has ended has nothing cached. */
  readonly #invalidations = new Invalidations((ino) => this.invalidateInode(ino, true).catch(ignoreDisconnect));
  readonly #outdated: OutdatedCaches | undefined;
  readonly #namespace: Namespace;
  readonly #pauses: PauseWatch | undefined;
  readonly #takeLoss: (() => OperatingError | undefined) | undefined;
  #relay: SyncRelay | undefined;
  #isClosed = false;
  /**
   * Another process is about to take over. A notification could wait for a request that only that process will answer.
   */
  #handedOver = false;
  #counters: FuseChannelCounters | undefined;
  readonly #notifications = new Notifications((message) => this.#channel.notify(message));

  /** @internal Use `mountFuse` or `takeOverFuse`. */
  constructor(mountpoint: string, entry: MountEntry | undefined, fd: number, options: FuseMountOptions) {
    this.mountpoint = mountpoint;
    this.#fd = fd;
    this.#namespace = options.namespace;
    this.#state = options.state;
    this.#recordEntry(entry);
    this.#byHelper = options.byHelper ?? !mayMount();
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
        this.#pauses?.requestsArrived();
        if (this.#retrieval === undefined) {
          this.#frontEnd.deliver(count);
        } else {
          for (let i = 0; i < count; i++) this.#hold(this.#retrieval, i);
        }
      },
      onGone: () => this.#ended.resolve(),
    });
    const clock = options.clock ?? systemClock;
    this.#clock = clock;
    const { control, objectChanges, log = () => undefined } = options;
    const leases = new LeaseBreaker(() => (this.#isClosed ? undefined : this.#entry), clock);
    this.#outdated =
      objectChanges &&
      new OutdatedCaches({
        changes: objectChanges,
        isRestoring: control?.isRestoring,
        records: options.state?.outdated ?? new OutdatedRecords(),
        send: (message) => this.#notifications.send(message),
        onFileDropped: (ino) => leases.changed(ino),
        kernel: () => this.#frontEnd.kernel,
        clock,
        log,
      });
    if (control !== undefined) {
      control.snapshots.onChange = (snapshot) => this.dropSnapshots([SNAPSHOTS_INO, entryName(snapshot)]);
    }
    if (objectChanges !== undefined) {
      objectChanges.flushKernel = async (ino) => {
        await this.invalidateInode(ino, true).catch(ignoreDisconnect);
        await this.#frontEnd.awaitWriteBack(ino);
      };
    }
    const { shared } = options;
    shared?.attach({
      dropInode: (ino, pages) => this.#drop(encodeInvalidateInode(ino, pages ? 0 : -1, 0)),
      extend: (ino, size) => this.#notifications.send(encodeExtension(ino, size)).catch(ignoreDisconnect),
      dropName: (parent, name) => this.#drop(encodeInvalidateEntry(parent, name, false)),
    });
    const seconds = shared === undefined ? FUSE_VALIDITY_SECONDS : SHARED_VALIDITY_SECONDS;
    const onlyDirectoryNames = shared !== undefined;
    this.#frontEnd = new FuseFrontEnd({
      namespace: withControl(options, clock),
      channel: this.#channel,
      validity: { entrySeconds: seconds, attributeSeconds: seconds, onlyDirectoryNames },
      shared,
      idMap: options.idMap,
      readCacheBytes: options.readCacheBytes,
      clock,
      log,
      outdated: this.#outdated,
      describe: async (ino, name) => (isControlInode(ino) ? undefined : options.describe?.(ino, name)),
      invalidate: (ino) => {
        this.forget(ino);
      },
      awaitsInvalidation: (ino) => this.#invalidations.has(ino),
      // Invalidation is the only way to make the kernel write back.
      dropPages: (ino) => this.invalidateInode(ino, true).catch(ignoreDisconnect),
      dropAttributes: (ino) => this.invalidateInode(ino, false).catch(ignoreDisconnect),
      dropName: (parent, name) => void this.invalidateEntry(parent, name).catch(ignoreDisconnect),
      notify: async (message) => (this.#handedOver || this.#isClosed ? 0 : this.#notifications.send(message)),
      sync: (opcode) => (opcode === Opcode.DESTROY ? this.#syncForUnmount() : this.#syncWithMappings()),
      protocolMinorMax: options.protocolMinorMax,
      ...(options.state !== undefined && { state: options.state }),
      loseWrite: options.loseWrite,
    });
    if (options.state !== undefined) options.losses?.keepIn(options.state);
    this.#takeLoss = options.losses?.observer();
    const { onPause } = options;
    if (onPause !== undefined && entry?.type !== BLOCK_MOUNT_TYPE) {
      this.#pauses = new PauseWatch(clock, () => this.#frontEnd.stats.underWay > 0, onPause);
    }
    this.closed = this.#ended.promise.then(() => this.#end());
  }

  /** Begins to answer the mount's relay, if it has one. After a takeover, the unsaved writes must be restored first. */
  connectRelay(socket: number | undefined, log: Log = () => undefined): void {
    if (this.#state !== undefined) this.#state.relay = socket;
    if (socket !== undefined && !this.#isClosed) this.#relay = new SyncRelay(socket, () => this.#sync(), log);
  }

  /** Makes everything durable that the kernel has sent or has begun to write back. */
  async #sync(): Promise<void> {
    await this.#frontEnd.awaitAllWriteBack();
    await this.#namespace.syncAll();
    const loss = this.#takeLoss?.();
    if (loss !== undefined) throw loss;
  }

  /** A kernel that sends SYNCFS may have only woken its flusher for the mapped pages (`SB_I_NO_DATA_INTEGRITY`). */
  async #syncWithMappings(): Promise<void> {
    const writeBack = (ino: Ino): Promise<void> => this.invalidateInode(ino, true).catch(ignoreDisconnect);
    await Promise.all(this.#frontEnd.writers().map(writeBack));
    await this.#sync();
  }

  /** The kernel takes no notification any more, and DESTROY may have overtaken writes that it holds back. */
  async #syncForUnmount(): Promise<void> {
    let isQuiet = this.#frontEnd.kernel.awaitsWriteBack;
    while (!isQuiet) {
      const { requests, underWay } = this.#frontEnd.stats;
      this.#channel.flush();
      await this.#clock.sleep(LAST_WRITES_POLL_MS);
      isQuiet = underWay <= 1 && this.#frontEnd.stats.requests === requests;
    }
    await this.#namespace.syncAll();
  }

  async #end(): Promise<void> {
    await this.#frontEnd.drain();
    this.#relay?.end();
    this.#counters ??= this.#channel.counters;
    this.#isClosed = true;
    this.#channel.close();
    // An unmount uncovers the dead mount that may have stayed below this one (cover-mountpoint.ts).
    if ((await this.place()) === undefined) await cleanStaleMount(this.mountpoint).catch(ignoreInCleanup);
  }

  /** Resolves once the kernel has agreed on the protocol. */
  get ready(): Promise<Negotiated> {
    return this.#frontEnd.ready;
  }

  /** The negotiated protocol, or undefined before `ready`. */
  get negotiated(): Negotiated | undefined {
    return this.#frontEnd.negotiated;
  }

  async unmount(options: { readonly lazy?: boolean } = {}): Promise<void> {
    const { lazy = false } = options;
    const place = await this.place();
    const before = (await mountTable()).findLast(({ mountpoint }) => mountpoint === place);
    // An unmount discards the writes that are on their way, such as the last ones to a mapping.
    await this.#frontEnd.awaitAllWriteBack();
    if (!this.#isClosed) await removeMount(this.#entry, lazy, this.#byHelper);
    else if (place !== undefined) await cleanStaleMount(place);
    if (lazy || (await this.#endsWithin(RESTORE_AFTER_MS))) return this.closed;
    // A mount that no table shows keeps the pool in use, and programs must not write into the bare mount point
    // meanwhile.
    const restored =
      before === undefined || this.#byHelper
        ? undefined
        : await restoreMount(before, this.#fd).catch(ignoreOptionalStep);
    this.#recordEntry(restored);
    if (restored === undefined && (await this.#endsWithin(END_LIMIT_MS))) return this.closed;
    const state = restored === undefined ? `; it is no longer at ${this.mountpoint}` : '';
    throw mountedElsewhere(this.mountpoint, [`perhaps in a container, or detached with files still open${state}`]);
  }

  #endsWithin(ms: number): Promise<boolean> {
    return Promise.race([this.#ended.promise.then(() => true), this.#clock.sleep(ms).then(() => false)]);
  }

  #recordEntry(entry: MountEntry | undefined): void {
    if (entry === undefined) return;
    this.#entry = entry;
    if (this.#state !== undefined) this.#state.mountId = Number(entry.id);
  }

  place(): Promise<string | undefined> {
    return currentMountPath(this.#entry);
  }

  /**
   * Ends the connection at once. Programs get ENOTCONN, and dirty pages are lost. The dead mount remains until it is
   * unmounted. `closed` resolves when the requests in flight have finished.
   */
  abort(): void {
    this.#counters ??= this.#channel.counters;
    this.#channel.close();
    this.#ended.resolve();
  }

  /** Makes the kernel forget the attributes and, with `data`, the cached pages of an inode. Resolves when it has. */
  async invalidateInode(ino: Ino, data: boolean): Promise<void> {
    await this.#notifications.send(encodeInvalidateInode(ino, data ? 0 : -1, 0));
  }

  /** Makes the kernel look a name up again before using it. Resolves when the kernel has processed the notification. */
  async invalidateEntry(parent: Ino, name: string): Promise<void> {
    await this.#notifications.send(encodeInvalidateEntry(parent, name, this.#frontEnd.kernel.expiresNames));
  }

  /** Repeats a notification until the kernel takes it. Resolves with false if the kernel lacked the item. */
  async #drop(message: Buffer): Promise<boolean> {
    while (!this.#isClosed) {
      const errno = await this.#notifications.send(message).catch(ignoreDisconnect);
      if (errno === undefined || isHarmless(errno)) return errno === 0;
      await this.#clock.sleep(RESEND_RETRY_MS);
    }
    return false;
  }

  /** Makes the kernel drop its list of snapshots, and a name with all that it has cached below it. Never rejects. */
  async dropSnapshots(name?: readonly [parent: Ino, name: string]): Promise<void> {
    const messages = [SNAPSHOTS_INO, CONTROL_INO].map((ino) => encodeInvalidateInode(ino, 0, 0));
    if (name !== undefined) messages.unshift(encodeInvalidateEntry(...name, false));
    for (const message of messages) {
      if (!this.#handedOver && !this.#isClosed) await this.#notifications.send(message).catch(ignoreDisconnect);
    }
  }

  #hold(retrieval: Retrieval, i: number): void {
    const start = this.#channel.start(i);
    retrieval.take(this.#channel.memory.subarray(start, start + this.#channel.length(i)));
  }

  /**
   * Makes the kernel resend the requests that an earlier process read and did not answer, before any others are read.
   * Must be called in the event-loop tick in which this mount was constructed.
   * @param restore runs before any request is served
   */
  async requestResend(restore: FuseMountOptions['restore']): Promise<void> {
    const retrieval = new Retrieval((message) => this.#channel.notify(message), this.#clock);
    this.#retrieval = retrieval;
    this.#channel.pause();
    // Without the resend, some programs would wait forever.
    for (let left = RESENDS_MAX; left > 0 && (await this.#notifications.send(encodeResend())) === EAGAIN; left--) {
      await this.#clock.sleep(RESEND_RETRY_MS);
    }
    this.#channel.resume();
    try {
      await restore?.((ino, start, end) => retrieval.content(ino, start, end));
    } finally {
      this.#retrieval = undefined;
      this.#frontEnd.replay(retrieval.held);
    }
  }

  connectionToKeep(): number | undefined {
    const { resends } = this.#frontEnd.kernel;
    return resends && !this.#isClosed && this.#state?.complete === true ? this.#fd : undefined;
  }

  async suspend(): Promise<number> {
    if (this.#state === undefined) {
      throw new OperatingError(
        'EBUSY',
        'another daemon cannot take over this mount, because /dev/shm had no room for its state',
        {
          path: this.mountpoint,
          hint: 'Free some space in /dev/shm, then unmount the pool and mount it again.',
        },
      );
    }
    if (this.#isClosed || !this.#state.complete) {
      throw new OperatingError('EBUSY', 'too many files are open for another daemon to take over this mount', {
        path: this.mountpoint,
        hint: 'Try again when fewer files are open, or unmount the pool and mount it again.',
      });
    }
    const late = this.#clock.sleep(SUSPEND_LIMIT_MS).then(() => 'late' as const);
    for (;;) {
      // The kernel may have to write back before it accepts a notification, and it cannot while the mount is suspended.
      const quiet = Promise.all([this.#invalidations.idle(), this.#outdated?.idle()]).then(() =>
        this.#notifications.idle(),
      );
      if ((await Promise.race([quiet, late])) === 'late') break;
      const notified = this.#notifications.next().then(() => 'again' as const);
      this.#handedOver = (await Promise.race([this.#frontEnd.suspend(), notified, late])) === undefined;
      if (this.#handedOver) {
        this.#relay?.handOver();
        return this.#fd;
      }
      this.#frontEnd.resume();
    }
    throw new OperatingError(
      'EBUSY',
      `requests on the mount did not finish within ${SUSPEND_LIMIT_MS / 1000} seconds`,
      {
        path: this.mountpoint,
        hint: 'A disk may not be responding. Check "ostraka status".',
      },
    );
  }

  /** Asks the kernel to write back and drop an inode's cached pages and attributes soon. */
  forget(ino: Ino): void {
    this.#invalidations.add(ino);
  }

  async forgotten(): Promise<void> {
    await this.#invalidations.idle();
    await this.#frontEnd.awaitAllWriteBack();
  }

  /**
   * Raises the kernel's read-ahead and lowers its limit on dirty data. Does nothing without root. Kernels before 6.2
   * lack `max_bytes` and keep their own limit.
   */
  async tune(readAheadBytes: number, dirtyBytesMax: number): Promise<void> {
    if (this.#entry === undefined || !mayMount()) return;
    // The answer to INIT lowers the read-ahead, and leaves only at the end of this tick.
    await this.#clock.yield();
    const suffix = this.#entry.type === BLOCK_MOUNT_TYPE ? '-fuseblk' : '';
    const folder = `/sys/class/bdi/${this.#entry.device}${suffix}`;
    if (readAheadBytes > 0) {
      await writeFile(`${folder}/read_ahead_kb`, String(readAheadBytes / KiB)).catch(ignoreOptionalStep);
    }
    if (dirtyBytesMax > 0) await writeFile(`${folder}/max_bytes`, String(dirtyBytesMax)).catch(ignoreOptionalStep);
  }

  connection(): KernelConnection {
    const { major, minor, kernelMinor, names, left } = this.negotiated ?? {
      major: 7,
      minor: 0,
      kernelMinor: 0,
      names: [],
      left: [],
    };
    return {
      protocol: `${major}.${minor}`,
      kernelProtocol: `${major}.${kernelMinor}`,
      isKernelTested: this.#frontEnd.kernel.isTested,
      flags: names,
      flagsLeft: left,
    };
  }

  operations(): OperationStats[] {
    return this.#frontEnd.operations();
  }

  traffic(): Traffic {
    return this.#frontEnd.traffic();
  }

  stats(): ChannelMountStats {
    const { replies, batches, interrupted, replyErrors } = this.#counters ?? this.#channel.counters;
    return {
      ...this.#frontEnd.stats,
      replies,
      batches,
      interrupted,
      replyErrors,
      notifyErrors: this.#notifications.errors,
    };
  }
}

/**
 * Takes over a mount whose last process has ended, or has replaced itself with this one.
 * @param fd the mount's connection to the kernel, which no other process may be reading
 * @param options `state` must be complete, and `mountpoint` must be in the form that the mount table uses
 */
export async function takeOverFuse(
  fd: number,
  options: FuseMountOptions & { readonly state: MountState },
): Promise<FuseMount> {
  const { mountpoint, state } = options;
  // The mount is not being served yet, so nothing may touch the mount point. A parent directory may have been renamed.
  const own = (await mountTable()).filter(
    (entry) => isPoolMount(entry) && entry.source === (options.source ?? MOUNT_SUBTYPE),
  );
  // Another user's pool may have the same name, and a bind mount may be all that is left.
  const isOriginal = ({ id }: MountEntry): boolean =>
    state.mountId === 0 ? own.length === 1 : Number(id) === state.mountId;
  const renamed = own.find((entry) => entry.root === '/' && isOriginal(entry));
  const mount = new FuseMount(
    mountpoint,
    own.findLast((entry) => entry.mountpoint === mountpoint) ?? renamed,
    fd,
    options,
  );
  // A kernel without RESEND keeps a mount only across a planned restart, which leaves no request unanswered.
  if (state.negotiated?.kernel.resends === true) await mount.requestResend(options.restore);
  mount.connectRelay(state.relay, options.log);
  // The last process may have died before a notification. If it was of a release without snapshots, their directory may
  // be cached as missing.
  const snapshots = options.control?.snapshots.all();
  if (snapshots !== undefined) {
    void mount.dropSnapshots(snapshots.length === 0 ? [CONTROL_INO, SNAPSHOTS_NAME] : undefined);
  }
  return mount;
}

async function mountWithoutDevice(request: FuseMountRequest): Promise<NewFuseMount> {
  const { mountpoint, byHelper } = request;
  try {
    return await fuseMount(request, mayMount() ? AS_ROOT_HINT : WITHOUT_ROOT_HINT);
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    const hint = byHelper && code === 'EACCES' ? await appArmorHint(mountpoint) : undefined;
    if (hint === undefined) throw thrown;
    throw new OperatingError(code, message, { path: mountpoint, hint, cause: thrown });
  }
}

/**
 * Mounts `options.namespace` and resolves when the mount is usable.
 * @throws OperatingError ENOENT, ENOTDIR or EBUSY for a bad mount point; EINVAL; ENODEV, EPERM or EACCES if mounting
 * itself fails; EPROTO if the protocol cannot be negotiated
 */
export async function mountFuse(options: FuseMountOptions): Promise<FuseMount> {
  const source = usableSource(options.source, options.mountpoint);
  const byHelper = options.byHelper ?? !mayMount();
  const mountpoint = await usableMountpoint(options.mountpoint, options.coversDeadMount);
  const request = {
    mountpoint,
    source,
    subtype: MOUNT_SUBTYPE,
    maxReadBytes: FUSE_IO_BYTES_MAX,
    allowOther: options.allowOther ?? mayMount(),
    readOnly: options.readOnly ?? false,
    noExec: options.noExec ?? false,
    noAtime: options.noAtime ?? false,
    setId: options.setId ?? false,
    devices: options.devices ?? false,
    byHelper,
  };
  const { fd, relay } = (await mountOnBlockDevice(request, options.log)) ?? (await mountWithoutDevice(request));
  const entry = (await listMountsAtPath(mountpoint)).at(-1);
  const mount = new FuseMount(mountpoint, entry, fd, options);
  mount.connectRelay(relay, options.log);
  try {
    await mount.ready;
  } catch (thrown) {
    crashOnBug(thrown);
    await fuseUnmount(mountpoint, true, byHelper).catch(ignoreInCleanup);
    mount.abort();
    throw new OperatingError('EPROTO', `${mountpoint}: ${String(thrown)}`, { path: mountpoint, cause: thrown });
  }
  if (mount.connection().isKernelTested === false) {
    options.log?.('warn', 'this kernel is older than Linux 6.1, the oldest that Ostraka is tested on');
  }
  await mount.tune(options.readAheadBytes ?? FUSE_READAHEAD_BYTES, options.dirtyBytesMax ?? FUSE_DIRTY_BYTES_MAX);
  return mount;
}

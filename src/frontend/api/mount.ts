/** The interface of a mount, which both bindings implement. `bindings.ts` creates mounts. */
import type { Clock } from '../../base/async/clock.js';
import type { Durations } from '../../base/async/histogram.js';
import type { Traffic } from '../../base/data/traffic.js';
import type { Log } from '../../base/log.js';
import type { Ino, Namespace } from '../../engine/namespace/api/namespace.js';
import type { ObjectChangeFeed } from '../../engine/namespace/api/object-change-feed.js';

/**
 * The ways to exchange requests with the kernel: our own channel to /dev/fuse (`fuse/`), or the fuse-native package
 * (`fuse-native/`).
 */
export const BINDINGS = ['channel', 'fuse-native'] as const;
export type Binding = (typeof BINDINGS)[number];

/** Returns the value of a `user.ostraka.…` attribute, or undefined if the inode has no such attribute. */
export type Describe = (ino: Ino, name: string) => Promise<string | undefined>;

/** What to mount, where, and with which options. */
export interface MountRequest {
  readonly mountpoint: string;
  readonly namespace: Namespace;
  /** Reports the changes of the namespace that do not pass through the mount. */
  readonly objectChanges?: ObjectChangeFeed;
  /** The source that mount(8) and df(1) show. It must not contain a comma or a backslash. */
  readonly source?: string;
  readonly readOnly?: boolean;
  /** Lets other users access the mount. The kernel always checks permissions. Each binding has its own default. */
  readonly allowOther?: boolean;
  readonly noExec?: boolean;
  readonly noAtime?: boolean;
  /** Set-id bits and file capabilities take effect. Only root can ask for this and for `devices`. */
  readonly setId?: boolean;
  /** Device nodes can be opened. */
  readonly devices?: boolean;
  /** Allows id-mapped mounts. Only requests that create an inode then identify their caller. */
  readonly idMap?: boolean;
  /** Mounts and unmounts through fusermount3. The default is true unless the process runs as root. */
  readonly byHelper?: boolean;
  /** Supplies the `user.ostraka.…` attributes, which show where a file is stored. */
  readonly describe?: Describe;
  readonly clock?: Clock;
  readonly log?: Log;
}

/** The protocol version and options of a connection to the kernel. */
export interface KernelConnection {
  /**
   * The FUSE version in use, and the newest that the kernel supports. Both are undefined if the binding does not report
   * them.
   */
  readonly protocol: string | undefined;
  readonly kernelProtocol: string | undefined;
  /** False for a kernel that is older than all tested ones. */
  readonly isKernelTested?: boolean;
  /** The flags that were negotiated or, with fuse-native, the options that were requested. */
  readonly flags: readonly string[];
  /** The flags that the kernel offered and we declined. */
  readonly flagsLeft: readonly string[];
}

export interface OperationStats extends Durations {
  readonly operation: string;
  /** Counted like `MountStats.failures`. */
  readonly failures: number;
  /** The sum of the durations. */
  readonly totalMs: number;
}

export interface MountStats {
  readonly requests: number;
  /** Requests answered with EIO, or with EINVAL because they could not be decoded. */
  readonly failures: number;
  readonly underWay: number;
  readonly interrupts: number;
  readonly openFiles: number;
  /**
   * Replies and notifications that the kernel rejected, not counting notifications about things that it had not cached.
   */
  readonly replyErrors: number;
  readonly notifyErrors: number;
}

/** A mounted namespace. */
export interface Mount {
  readonly binding: Binding;
  /** The path at which it was mounted: absolute, with symbolic links resolved. */
  readonly mountpoint: string;
  /**
   * Resolves when the connection has ended (by unmount or abort), all requests have finished and all handles are
   * released.
   */
  readonly closed: Promise<void>;
  /**
   * Unmounts, and waits until the kernel has written back its dirty pages and closed the connection. A `lazy` unmount
   * detaches the mount at once and keeps serving it until its last user has left. Unmounting a mount that is already
   * gone is not an error.
   * @throws OperatingError EPERM; EBUSY if files are open, or if the pool is mounted elsewhere too (a bind mount, a
   * container)
   */
  unmount(options?: { readonly lazy?: boolean }): Promise<void>;
  /**
   * Returns the mount's current path, which changes if a parent directory is renamed, or undefined if it is no longer
   * visible.
   */
  place(): Promise<string | undefined>;
  /**
   * Stops serving at once. Programs get errors, and the kernel's dirty pages are lost. The dead mount remains until it
   * is unmounted.
   */
  abort(): void;
  /** Asks the kernel to write back and drop its cache of an inode soon, if the binding supports that. */
  forget(ino: Ino): void;
  /** Resolves when the kernel has processed all earlier calls of `forget`. */
  forgotten(): Promise<void>;
  /**
   * Stops reading requests, so that another process can take over the mount. When it resolves, no request is in flight.
   * Open files stay open.
   * @returns the descriptor of the connection to the kernel
   * @throws OperatingError EBUSY or EOPNOTSUPP if a takeover is not possible; the mount is then served as before
   */
  suspend(): Promise<number>;
  /**
   * Returns the descriptor of the connection if another process could take over the mount after a crash of this one,
   * else undefined.
   */
  connectionToKeep(): number | undefined;
  connection(): KernelConnection;
  /** Statistics for each operation, the most frequent first. */
  operations(): OperationStats[];
  /** The reads, writes and fsync calls that this process has served. */
  traffic(): Traffic;
  stats(): MountStats;
}

/**
 * The typed bindings of native/fuse: the channel to the kernel's FUSE device, and mounting. Only frontend/fuse calls
 * them. Calls that may wait run on native threads and return a promise, so nothing here blocks.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Buffer } from 'node:buffer';
import { closeSync } from 'node:fs';
import { basename } from 'node:path';
import { assert } from '../assert.js';
import { errnoName, OperatingError } from '../errors.js';
import { FuseNotifier } from './fuse-notifier.js';
import { builtPath, loadNative } from './load-native.js';

interface NativeOutcome {
  readonly error: number;
  readonly fd: number;
  readonly message: string;
}

interface NativeChannel {
  readonly handle: object;
  readonly memory: ArrayBuffer;
  readonly outboxStart: number;
}

interface NativeModule {
  open(
    fd: number,
    requestBytesMax: number,
    batchRequests: number,
    batchBytes: number,
    outboxBytes: number,
    spinMicroseconds: number,
    tickMicroseconds: number,
    lingerMicroseconds: number,
    busyWord: Int32Array | null,
    onBatch: (count: number) => void,
    onGone: (errno: number) => void,
  ): NativeChannel;
  flush(handle: object): void;
  reply(handle: object, uniqueLow: number, uniqueHigh: number, pieces: readonly Uint8Array[]): void;
  pause(handle: object): void;
  resume(handle: object): void;
  close(handle: object): void;
  counters(handle: object): number[];
  notifier(handle: object, waiter: string, mount: number): Promise<NativeOutcome>;
  mount(
    mountpoint: string,
    source: string,
    subtype: string,
    maxReadBytes: number,
    allowOther: boolean,
    readOnly: boolean,
    noExec: boolean,
    noAtime: boolean,
    byHelper: boolean,
    setId: boolean,
    devices: boolean,
    connection: number,
    device: string,
    waiter: string,
  ): Promise<NativeOutcome>;
  unmount(waiter: string, mountpoint: string, lazy: boolean, byHelper: boolean): Promise<NativeOutcome>;
  cut(waiter: string, mountpoint: string): Promise<NativeOutcome>;
  probe(waiter: string, path: string): Promise<NativeOutcome>;
  lock(mountpoint: string, action: LockAction): Promise<NativeOutcome>;
  openParent(mountpoint: string): Promise<NativeOutcome>;
}

type LockAction = 'lock' | 'lock-temporarily' | 'unlock' | 'unlock-temporary' | 'test';

/** A helper program that makes the system calls which may wait for this process. */
const WAITER = builtPath('fuse', 'ostraka-waiter');

let loaded: NativeModule | undefined;

/** Loaded at the first use, so that programs that never mount do not need the module. */
function native(): NativeModule {
  loaded ??= loadNative(builtPath('fuse', 'ostraka_fuse.node'), false) as NativeModule;
  return loaded;
}

/** Offsets of the control words in the channel's memory (native/fuse/device.h). */
const OUTBOX_WORD = 0;
const DELIVERING_WORD = 1;
const BRIEF_WORD = 3;
const BATCH_WORD = 16;

export interface FuseChannelOptions {
  /**
   * The connection to the kernel, or any descriptor that keeps message boundaries. The channel takes ownership of it.
   */
  readonly fd: number;
  /** The kernel's number of the connection. Other processes find out by it that the mount is no longer served. */
  readonly mount?: number | undefined;
  /** The size of the longest request, including headers. */
  readonly requestBytesMax: number;
  /** The most requests in one batch, from 1 to 64. */
  readonly batchRequests: number;
  /** A batch ends with the request that reaches this many bytes. */
  readonly batchBytes: number;
  /** The bytes of small replies that may wait to be written. */
  readonly outboxBytes: number;
  /** How long the channel polls for the next request before it sleeps; 0 disables polling. */
  readonly spinMicroseconds: number;
  /** The longest time that the channel may use in one event-loop tick. */
  readonly tickMicroseconds: number;
  /** How long the event loop stays awake for the next reply while `awaitsBrief` is set; 0 disables this. */
  readonly lingerMicroseconds: number;
  /** While word 0 is not 0, other threads need the processor and the channel does not poll. */
  readonly busyWord: Int32Array | undefined;
  /**
   * Receives a batch of requests. `start(i)` and `length(i)` locate request i in `memory`, where it is valid until the
   * callback returns. Promise jobs and nextTicks that the callback queues run before the batch's replies are written.
   */
  readonly onBatch: (count: number) => void;
  /** The connection ended (ENODEV: unmounted; ECONNABORTED: aborted). No batch follows. */
  readonly onGone: (errno: number) => void;
}

export interface FuseChannelCounters {
  readonly requests: number;
  readonly batches: number;
  readonly replies: number;
  /** Replies that came after the kernel had given the request up. */
  readonly interrupted: number;
  /** The replies that the kernel refused, so that EIO was sent instead. Each one is a bug in this program. */
  readonly replyErrors: number;
}

/** One connection to the kernel on this thread's event loop. */
export class FuseChannel {
  /** Control words, outbox and requests. */
  readonly memory: Buffer;
  /** The part of `memory` for small replies. */
  readonly outbox: Buffer;
  readonly #handle: object;
  readonly #control: Uint32Array;
  readonly #notifier: FuseNotifier;

  constructor(options: FuseChannelOptions) {
    assert(options.batchRequests >= 1 && options.batchRequests <= 64, 'batchRequests out of range');
    assert(options.requestBytesMax >= 8192 && options.outboxBytes >= 4096, 'the channel needs larger buffers');
    const opened = native().open(
      options.fd,
      options.requestBytesMax,
      options.batchRequests,
      options.batchBytes,
      options.outboxBytes,
      options.spinMicroseconds,
      options.tickMicroseconds,
      options.lingerMicroseconds,
      options.busyWord ?? null,
      options.onBatch,
      options.onGone,
    );
    this.#handle = opened.handle;
    this.memory = Buffer.from(opened.memory);
    this.outbox = this.memory.subarray(opened.outboxStart, opened.outboxStart + options.outboxBytes);
    this.#control = new Uint32Array(opened.memory, 0, BATCH_WORD + 2 * options.batchRequests);
    this.#notifier = new FuseNotifier(
      async () => (await native().notifier(opened.handle, WAITER, options.mount ?? 0)).fd,
    );
  }

  /** Returns the offset in `memory` of request `i` of the batch. */
  start(i: number): number {
    return this.#control[BATCH_WORD + 2 * i] ?? 0;
  }

  /** Returns the length of request `i` of the batch. */
  length(i: number): number {
    return this.#control[BATCH_WORD + 2 * i + 1] ?? 0;
  }

  /** True while a batch is being delivered. The outbox is flushed automatically after it. */
  get delivering(): boolean {
    return this.#control[DELIVERING_WORD] === 1;
  }

  get outboxUsed(): number {
    return this.#control[OUTBOX_WORD] ?? 0;
  }

  set outboxUsed(bytes: number) {
    this.#control[OUTBOX_WORD] = bytes;
  }

  /** Keeps the event loop awake, because replies are expected very soon and nothing else is in progress. */
  set awaitsBrief(awaits: boolean) {
    this.#control[BRIEF_WORD] = Number(awaits);
  }

  /** Writes the replies that wait in the outbox. */
  flush(): void {
    native().flush(this.#handle);
  }

  /** Writes one successful reply with these pieces as its body, without copying them. */
  reply(uniqueLow: number, uniqueHigh: number, pieces: readonly Uint8Array[]): void {
    native().reply(this.#handle, uniqueLow, uniqueHigh, pieces);
  }

  /** Stops taking requests until `resume`. */
  pause(): void {
    native().pause(this.#handle);
  }

  resume(): void {
    native().resume(this.#handle);
  }

  /** Ends the connection. Pending requests fail with ENOTCONN or ECONNABORTED. */
  close(): void {
    this.#notifier.close();
    native().close(this.#handle);
  }

  get counters(): FuseChannelCounters {
    const [requests = 0, batches = 0, replies = 0, interrupted = 0, replyErrors = 0] = native().counters(this.#handle);
    return { requests, batches, replies, interrupted, replyErrors };
  }

  /** Sends a notification; the kernel may wait for other requests before it takes it. Resolves to an errno or 0. */
  notify(message: Buffer): Promise<number> {
    return this.#notifier.notify(message);
  }
}

export interface FuseMountRequest {
  readonly mountpoint: string;
  readonly source: string;
  readonly subtype: string;
  readonly maxReadBytes: number;
  readonly allowOther: boolean;
  readonly readOnly: boolean;
  readonly noExec: boolean;
  readonly noAtime: boolean;
  /** A mount through fusermount3 ignores this and `devices`. */
  readonly setId: boolean;
  readonly devices: boolean;
  /** Mounts through fusermount3 instead of mount(2). */
  readonly byHelper: boolean;
  /** Mounts the file system of this connection once more, instead of a new one. */
  readonly connection?: number;
  /**
   * Mounts on a block device: "new", "relayed", or with `connection` the path of its device
   * (native/fuse/block-mount.h).
   */
  readonly device?: string | undefined;
}

export interface NewFuseMount {
  /** The connection to the kernel. */
  readonly fd: number;
  /** The name of the relay's socket as a number, if the device is "relayed". */
  readonly relay: number | undefined;
}

function check(outcome: NativeOutcome, path: string, hint?: string): NativeOutcome {
  if (outcome.error !== 0) {
    throw new OperatingError(errnoName(outcome.error), `${path}: ${outcome.message}`, { path, hint });
  }
  return outcome;
}

/** @throws OperatingError with the errno of mount(2). */
export async function fuseMount(request: FuseMountRequest, hint?: string): Promise<NewFuseMount> {
  const r = request;
  const outcome = await native().mount(
    r.mountpoint,
    r.source,
    r.subtype,
    r.maxReadBytes,
    r.allowOther,
    r.readOnly,
    r.noExec,
    r.noAtime,
    r.byHelper,
    r.setId,
    r.devices,
    r.connection ?? 0,
    r.device ?? '',
    WAITER,
  );
  const { fd, message } = check(outcome, r.mountpoint, hint);
  return { fd, relay: r.device === 'relayed' ? Number.parseInt(message, 16) : undefined };
}

/**
 * Unmounts a FUSE file system.
 * @throws OperatingError EBUSY if the mount is in use and `lazy` is false; EINVAL if nothing is mounted there
 */
export async function fuseUnmount(mountpoint: string, lazy: boolean, byHelper: boolean): Promise<void> {
  check(await native().unmount(WAITER, mountpoint, lazy, byHelper), mountpoint);
}

/** Calls a function of native/fuse/mountpoint-lock.h. @throws OperatingError with its errno */
export async function changeMountpointLock(mountpoint: string, action: LockAction): Promise<void> {
  check(await native().lock(mountpoint, action), mountpoint);
}

/**
 * Gives `action` a path to the directory of a mount point that leads below all mounts there.
 * @throws OperatingError EPERM without CAP_SYS_ADMIN
 */
export async function belowMounts<T>(mountpoint: string, action: (path: string) => Promise<T>): Promise<T> {
  const { fd } = check(await native().openParent(mountpoint), mountpoint);
  try {
    return await action(`/proc/self/fd/${fd}/${basename(mountpoint)}`);
  } finally {
    closeSync(fd);
  }
}

/**
 * Aborts the connection of a hung mount if it is certain that no process can serve it any more (native/fuse/waiter.cc).
 * Waiting programs get errors, and the dead mount stays. Returns false if nothing was done.
 */
export async function cutAbandoned(mountpoint: string): Promise<boolean> {
  return (await native().cut(WAITER, mountpoint)).error === 0;
}

/**
 * Calls statfs(2), which no cache answers, from a helper process. Resolves to 0 or an errno, or never if the mount's
 * server hangs.
 */
export async function probePath(path: string): Promise<number> {
  return (await native().probe(WAITER, path)).error;
}

/** Breaks the leases and delegations on inodes of a mount. It needs CAP_DAC_READ_SEARCH. */
export async function breakLeases(mountpoint: string, inodes: readonly number[]): Promise<void> {
  await once(spawn(WAITER, ['recall', mountpoint, ...inodes.map(String)], { stdio: 'ignore' }), 'close');
}

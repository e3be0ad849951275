/**
 * The daemon of one pool: an open pool, its mount, and the control socket. `start` resolves when the mount is usable; `stop` unmounts, makes everything
 * durable and lets go of the disks.
 *
 *   starting ──▶ serving ──stop()──▶ unmounting ──▶ closing ──▶ stopped
 *                   ▲                    │ EBUSY (not lazy)
 *                   └────────────────────┘
 *   serving ──unmounted by somebody else──▶ closing
 *
 * Without a mount point it serves the control socket alone, for the command that started it (`ostraka check` of a pool that is not mounted), and closes when
 * that command has gone and no other is connected.
 */
import { closeSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { must } from '../base/assert.js';
import { systemClock, type Cancel } from '../base/async/clock.js';
import { asOperatingError, ignoreFailure, isErrno, OperatingError, orElse } from '../base/errors.js';
import type { Log } from '../base/log.js';
import { probePath } from '../base/native/native-fuse.js';
import { nativeIo } from '../base/native/native-io.js';
import { mountBy } from '../frontend/bindings.js';
import { takeOverFuse } from '../frontend/fuse/mount.js';
import type { MountState } from '../frontend/fuse/session/mount-state.js';
import { cleanStaleMount, removeWaitingMount } from '../frontend/fuse/stale-mount.js';
import type { Mount } from '../frontend/api/mount.js';
import type { NamespaceOptions } from '../namespace/options.js';
import { controlFiles } from './control/control-files.js';
import type { ControlRequest } from './control/control-protocol.js';
import { ControlServer } from './control/control-server.js';
import { nativeEnvironment } from './pool/environment.js';
import { handlePoolRequest } from './requests/dispatch.js';
import { ensureFolder, linkSocket, poolPaths, unlinkSocket, writePid, type Folders } from './config/folders.js';
import { reportFrontEnd } from './control/front-end-report.js';
import { pathsOf } from './jobs/inode-paths.js';
import { loopDelay, measureLoop } from './process/loop-delay.js';
import type { MountOptions } from './config/mount-options.js';
import { openPool, type Pool, type PoolOptions } from './pool/pool.js';
import { changeDefinition, followMembership, type PoolDefinition } from './config/pool-definition.js';
import { reportPool, reportStop } from './requests/pool-report.js';
import { openWhenFree } from './client/pool-status.js';
import { stayReachable } from './control/reachable.js';
import { watchStalls } from './members/stalled-disks.js';
import type { StatusReport } from './control/status-report.js';
import {
  keepGhosts,
  openMountState,
  removeMountState,
  takeGhosts,
  viewChanged,
  type RecoveredState,
  type Takeover,
} from './process/takeover.js';
import { describeInode } from './requests/where.js';

/** After a lazy unmount, programs that still have files open get this long to finish. */
const LAZY_LIMIT_MS = 10_000;
/** What a daemon dies of when it is sent it again, it has died of after this. */
const SETTLED_MS = 1000;
/** After so many deaths of that kind nobody is sent it any more. */
const HASTY_DEATHS_MAX = 2;

export interface DaemonOptions {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  /** Absolute; undefined: the pool is opened without a mount. */
  readonly mountpoint: string | undefined;
  /** Without a mount: the verb of the command that it is opened for. */
  readonly work?: string | undefined;
  readonly mountOptions: MountOptions;
  /** A mount that is there already, by an earlier process; undefined: it is to be made. */
  readonly takeover?: Takeover | undefined;
  /** The working index cannot be used any more. The next process makes a new one. */
  readonly workingFailed?: () => void;
  /** The mount of `succession` cannot be gone on with: nobody need keep its connection. */
  readonly mountLost?: () => void;
  readonly log: Log;
  readonly progress: (text: string) => void;
}

/** A mount that waits for the next daemon. */
export interface HandedOver {
  /** The connection to the kernel, with nothing under way. Undefined: the pool was unmounted, and the next daemon mounts it again. */
  readonly connection: number | undefined;
  /** How the next daemon is started: program, options, main module. */
  readonly command: readonly string[];
}

export class Daemon {
  /** Resolves when nothing is served any more and the pool begins to close. */
  readonly closing: Promise<void>;
  /** Resolves when the daemon has stopped; rejects when what was committed could not be made durable. */
  readonly stopped: Promise<void>;
  readonly #options: DaemonOptions;
  #pool: Pool | undefined;
  #mount: Mount | undefined;
  #control: ControlServer | undefined;
  #stopping: Promise<void> | undefined;
  #closing: Promise<void> | undefined;
  #released = false;
  #cancelLook: Cancel | undefined;
  #probing: Promise<number> | undefined;
  #handingOver = false;
  #state: MountState | undefined;
  /** Why there is no state. */
  #endsBecause: string | undefined;
  /** An earlier process made the mount, and this one goes on with it. */
  #takeover: Takeover | undefined;
  /** Inodes with changes that the earlier process had not saved, and that are lost. */
  #lost: readonly number[] = [];
  #handedOver: HandedOver | undefined;
  #closingResolve: () => void = () => undefined;
  #stoppedResolve: (closing: Promise<void>) => void = () => undefined;

  constructor(options: DaemonOptions) {
    this.#options = options;
    this.#takeover = options.takeover;
    this.closing = new Promise((resolve) => {
      this.#closingResolve = resolve;
    });
    this.stopped = new Promise((resolve) => {
      this.#stoppedResolve = resolve;
    });
  }

  /**
   * Opens the pool and, where there is a mount point, mounts it.
   * @throws OperatingError; nothing is left behind then.
   */
  async start(): Promise<void> {
    try {
      await this.#open();
      measureLoop();
    } catch (error) {
      await this.#close().catch(ignoreFailure);
      throw error;
    }
  }

  async #open(): Promise<void> {
    const { folders, definition, mountpoint, mountOptions, log, progress } = this.#options;
    const { readOnly } = mountOptions;
    const paths = poolPaths(folders, definition.name);
    await ensureFolder(folders.run, true);
    const options: PoolOptions = {
      environment: nativeEnvironment(folders, definition, log, this.#options.workingFailed),
      definition,
      readOnly,
      salvage: mountOptions.salvage,
      log,
      progress,
      onInvalidate: (ino) => {
        if (this.#handedOver === undefined) this.#mount?.forget(ino);
      },
      ...(mountpoint !== undefined && { mountState: (recovered: RecoveredState) => this.#openState(recovered) }),
      membershipChanged: (membership) => this.#follow(followMembership(folders, definition.name, membership)),
    };
    const open = (): Promise<Pool> => openPool(options);
    // The mount that the last daemon left waits for this one.
    const pool = await (this.#takeover === undefined ? openWhenFree(folders, definition, open) : open());
    this.#pool = pool;
    await writePid(folders, definition.name);
    // The disks are locked: mounts of a dead daemon of this pool, here or where it was mounted last, are nobody's.
    for (const path of new Set([mountpoint, definition.lastMountpoint]))
      if (typeof path === 'string' && this.#takeover === undefined && (await cleanStaleMount(path).catch(orElse(0))) > 0)
        log('info', 'the mount of a dead daemon was removed', { path });
    this.#control = await ControlServer.open(paths.socket, (request) => this.#handle(request));
    await linkSocket(folders, definition).catch(ignoreFailure);
    this.#cancelLook = stayReachable(this.#control, folders, definition.name, log);
    if (mountpoint === undefined) log('info', `open without a mount, for "ostraka ${this.#work}"`, { epoch: pool.log.epoch });
    else await this.#mountAt(mountpoint, pool);
  }

  /** The disks know who belongs to the pool; its definition only says where to look for them. */
  async #follow(written: Promise<unknown>): Promise<void> {
    await written.catch((error: unknown) => {
      this.#options.log('warn', `the pool's definition could not be brought up to date: ${asOperatingError(error).message}`);
    });
  }

  async #openState(recovered: RecoveredState): Promise<Pick<NamespaceOptions, 'unsaved' | 'written' | 'inherited'>> {
    const { folders, definition, log } = this.#options;
    const outdated = recovered.lostChanges || (await viewChanged(folders, definition, recovered));
    const open = (): Promise<MountState | undefined> =>
      openMountState(folders, definition, this.#takeover !== undefined, recovered).catch((error: unknown) => {
        this.#endsBecause = asOperatingError(error).message;
        log('warn', `this mount will end with its daemon: ${this.#endsBecause}`);
        return undefined;
      });
    this.#state = await open();
    if (this.#takeover !== undefined && (this.#state?.complete !== true || outdated)) {
      // The kernel would show its cached state for a week.
      log('error', 'the mount of the last daemon cannot be continued, and the pool is mounted again', { outdated });
      for (const path of new Set([this.#options.mountpoint, definition.lastMountpoint]))
        if (typeof path === 'string') await removeWaitingMount(path, definition.name).catch(ignoreFailure);
      closeSync(this.#takeover.connection);
      this.#takeover = undefined;
      this.#options.mountLost?.();
      this.#state = await open();
    }
    if (this.#state === undefined) return {};
    const { unsaved, written } = this.#state;
    if (this.#takeover === undefined) return { unsaved, written };
    const inherited = { ...this.#state.inherited(), ghosts: await takeGhosts(folders, definition) };
    this.#lost = inherited.unsaved.map(({ ino }) => ino);
    return { unsaved, written, inherited };
  }

  async #mountAt(mountpoint: string, pool: Pool): Promise<void> {
    const { folders, definition, mountOptions, log } = this.#options;
    const { binding, readOnly, allowOther, noExec, noAtime } = mountOptions;
    const options = {
      mountpoint,
      namespace: pool.namespace,
      source: definition.name,
      // Without a majority the daemon refuses changes itself: the kernel's flag could not be cleared when the voters return.
      readOnly: readOnly || pool.damage !== undefined,
      noExec,
      noAtime,
      ...(allowOther !== undefined && { allowOther }),
      busyWord: nativeIo().busyWord,
      describe: (ino: number, attribute: string) => describeInode(pool, ino, attribute),
      controlFiles: controlFiles({ status: () => this.status(), settings: () => pool.settings }),
      clock: systemClock,
      log,
      ...(this.#state !== undefined && { state: this.#state }),
    };
    const takeover = this.#takeover;
    const state = this.#state;
    const mount =
      takeover !== undefined && state !== undefined
        ? await takeOverFuse(takeover.connection, {
            ...options,
            state,
            ...(state.hastyDeaths >= HASTY_DEATHS_MAX && {
              loseWrite: (ino, end) => {
                pool.namespace.takeover.loseWrite(ino, end);
              },
            }),
            restore: async (cached) => {
              const restored = new Set(await pool.namespace.takeover.restore(cached));
              this.#lost = this.#lost.filter((ino) => !restored.has(ino));
              // Unless it lives for a while.
              if (!takeover.planned) state.hastyDeaths++;
            },
          })
        : await mountBy(binding, options);
    this.#mount = mount;
    await this.#follow(changeDefinition(folders, definition.name, (known) => ({ ...known, lastMountpoint: mount.mountpoint })));
    log('info', takeover !== undefined ? 'goes on with the mount of the last daemon' : 'mounted', {
      mountpoint: mount.mountpoint,
      binding,
      epoch: pool.log.epoch,
    });
    if (state !== undefined) systemClock.after(SETTLED_MS, () => (state.hastyDeaths = 0));
    // What the kernel has cached of these is lost, whoever has them open.
    for (const ino of this.#lost) mount.forget(ino);
    // Unmounted by us or by somebody else: nothing is left to serve.
    void mount.closed.then(() => this.#close().catch(ignoreFailure));
  }

  /** Why the pool can only be read, beside the operator's own wish. */
  get readOnlyReason(): string | undefined {
    return this.#pool?.readOnlyReason;
  }

  /** Names the settings on which the pool's definition and its disks disagreed. */
  get settingsNotices(): readonly string[] {
    return this.#pool?.settingsStore.notices ?? [];
  }

  async status(): Promise<StatusReport> {
    const { definition, mountpoint, mountOptions } = this.#options;
    const pool = must(this.#pool, 'an open pool has a status');
    return reportPool({
      pool,
      name: definition.name,
      mountpoint: (await this.#mount?.place()) ?? mountpoint,
      ...(mountpoint === undefined && { work: this.#work }),
      stateFolder: this.#options.folders.state,
      readOnly: mountOptions.readOnly,
      tooManyFiles: this.#state?.overfull,
      endsBecause: this.#state === undefined ? this.#endsBecause : undefined,
      frontEnd: this.#mount === undefined ? null : reportFrontEnd(this.#mount, loopDelay()),
    });
  }

  /** Resolves when a request has gone through the mount and back; it hangs as long as that does. Without a mount, or where it has ended, at once. */
  async probe(): Promise<void> {
    const mount = this.#mount;
    const place = this.#closing === undefined ? await mount?.place() : undefined;
    // While a request of ours is under way there, it cannot be unmounted.
    if (place === undefined || this.#stopping !== undefined || this.handsOver) return;
    this.#probing ??= probePath(place).finally(() => {
      this.#probing = undefined;
    });
    await this.#probing;
  }

  get #work(): string {
    return this.#options.work ?? 'something';
  }

  /** Without a mount: who started it needs it no more. It ends when the last connection has. */
  release(): void {
    if (this.#released || this.#options.mountpoint !== undefined) return;
    this.#released = true;
    void this.#control?.idle().then(() => this.#close().catch(ignoreFailure));
  }

  /**
   * Unmounts, makes everything durable, lets go of the disks.
   * @param lazy also while files are open: the mount disappears at once, programs get some time to finish
   * @throws OperatingError EBUSY when files are open, and all goes on; or what could not be made durable
   */
  async stop(lazy: boolean): Promise<void> {
    if (this.handsOver) throw new OperatingError('EBUSY', 'the daemon is being replaced', { hint: 'Try again in a moment.' });
    // A plain one that is under way may be refused.
    if (lazy) await this.#stopping?.catch(ignoreFailure);
    this.#stopping ??= this.#unmount(lazy).finally(() => {
      this.#stopping = undefined;
    });
    await this.#stopping;
    await this.#close();
  }

  async #unmount(lazy: boolean): Promise<void> {
    const mount = this.#mount;
    if (mount === undefined) return;
    // While a request of ours is under way there, the mount is busy.
    if (this.#probing !== undefined) await Promise.race([this.#probing, systemClock.sleep(LAZY_LIMIT_MS)]);
    try {
      await mount.unmount();
      return;
    } catch (error) {
      if (!lazy || asOperatingError(error).code !== 'EBUSY') throw error;
    }
    this.#options.log('warn', 'the mount is in use and is detached', { mountpoint: mount.mountpoint });
    const ended = mount.unmount({ lazy: true });
    const late = systemClock.sleep(LAZY_LIMIT_MS).then(() => 'late' as const);
    if ((await Promise.race([ended, late])) !== 'late') return;
    // What the kernel holds of files that stay open is asked for before the connection ends.
    for (const ino of this.#writers()) mount.forget(ino);
    await Promise.race([mount.forgotten(), systemClock.sleep(LAZY_LIMIT_MS)]);
    this.#options.log('warn', 'files stay open: the connection is cut', { mountpoint: mount.mountpoint });
    mount.abort();
    await mount.closed;
  }

  /**
   * Makes everything durable and lets go of the disks, but leaves the mount as it is, with all that is open there, for the next daemon.
   * @param command how that is started: program, options, main module
   * @throws OperatingError EBUSY, EOPNOTSUPP: that cannot be, and all goes on
   */
  async handOver(command: readonly string[]): Promise<void> {
    this.#needMount();
    const mount = this.#mount;
    if (mount === undefined || this.#stopping !== undefined || this.#closing !== undefined)
      throw new OperatingError('EBUSY', 'the daemon begins or ends just now');
    this.#handingOver = true;
    try {
      await this.#probing;
      this.#handedOver = { connection: await mount.suspend(), command };
    } finally {
      this.#handingOver = false;
    }
    // Files without a name, too: whoever has them open goes on with them.
    const { namespace } = must(this.#pool, 'it is mounted');
    await namespace.syncAll(true).catch(ignoreFailure);
    await keepGhosts(this.#options.folders, this.#options.definition, namespace.ghosts());
    await this.#close();
  }

  /** Like `handOver`. A mount that cannot be handed over is unmounted, for the next daemon to mount it again. @throws OperatingError EBUSY */
  async reopen(command: readonly string[]): Promise<void> {
    try {
      if (this.#state !== undefined) return await this.handOver(command);
    } catch (error) {
      if (!isErrno(error, 'EOPNOTSUPP')) throw error;
    }
    if (this.#stopping !== undefined || this.#closing !== undefined) return;
    this.#handedOver = { connection: undefined, command };
    await this.#unmount(false).catch((error: unknown) => {
      this.#handedOver = undefined;
      throw error;
    });
  }

  /** Would opening the pool again make it writable? Undefined for a pool that was opened with a majority. */
  worthReopening(): Promise<boolean> | undefined {
    return this.#pool?.log.worthReopening?.();
  }

  /** It leaves the mount to the next daemon, and serves nothing any more. */
  get handsOver(): boolean {
    return this.#handingOver || this.#handedOver !== undefined;
  }

  /** What `handOver` leaves to the next daemon. */
  get handedOver(): HandedOver | undefined {
    return this.#handedOver;
  }

  /** The mount's connection, where another daemon can go on with it if this one ends unexpectedly. */
  get connection(): number | undefined {
    return this.#mount?.connectionToKeep();
  }

  /** Lets go of everything, once. */
  #close(): Promise<void> {
    this.#closing ??= this.#closeAll();
    this.#closingResolve();
    this.#stoppedResolve(this.#closing);
    return this.#closing;
  }

  async #closeAll(): Promise<void> {
    const { folders, definition, log } = this.#options;
    const paths = poolPaths(folders, definition.name);
    this.#cancelLook?.();
    this.#control?.stopListening();
    try {
      await this.#pool?.close();
      if (this.#pool?.log.hasUndurable === true) log('warn', 'the disks are released, but the latest changes are not durable');
      else if (this.#pool !== undefined) log('info', 'everything is durable, the disks are released');
    } finally {
      if (this.#pool !== undefined && this.#handedOver === undefined) {
        await rm(paths.pid, { force: true });
        await unlinkSocket(folders, definition);
        // Where it did not come to serving the last daemon's mount, the next one may.
        if (this.#takeover === undefined || this.#mount !== undefined) await removeMountState(folders, definition).catch(ignoreFailure);
      }
    }
  }

  /** Sends what was answered, and ends the connections. */
  async endControl(): Promise<void> {
    // The connection to the kernel ends before umount(2) does, on a busy machine by seconds; who asked for the stop waits for both.
    await this.#stopping?.catch(ignoreFailure);
    await this.#control?.close();
  }

  /** Inodes that are open for writing. */
  #writers(): number[] {
    return this.#pool?.namespace.writers() ?? [];
  }

  async #handle(request: ControlRequest): Promise<unknown> {
    const pool = this.#pool;
    const step = this.#closing !== undefined ? 'closing' : this.#stopping !== undefined ? 'unmounting' : 'serving';
    if (request.verb === 'stop-progress') return reportStop(pool, step, this.#options);
    if (pool === undefined || this.#closing !== undefined) throw new OperatingError('ECONNRESET', 'the daemon is about to end');
    switch (request.verb) {
      case 'status':
        return this.status();
      case 'writers':
        return { mountpoint: await this.#needPlace(), paths: await pathsOf(pool.index, systemClock, this.#writers()) };
      case 'release':
        this.release();
        return { stays: (this.#control?.connections ?? 0) > 1 };
      case 'restart':
        await this.handOver(request.command);
        return { pid: process.pid };
      case 'stop': {
        this.#needMount();
        const stalled = watchStalls(pool.diskSet);
        await this.stop(request.lazy);
        return { pid: process.pid, stalled_disks: stalled(), durable: pool.log.hasUndurable !== true };
      }
      default:
        return handlePoolRequest(pool, this.#mount?.mountpoint, request);
    }
  }

  /** Where files can be reached. */
  async #needPlace(): Promise<string> {
    const place = await this.#mount?.place();
    if (place !== undefined) return place;
    throw new OperatingError('ENOTCONN', `nothing is mounted at ${this.#needMount()} any more`, {
      hint: 'Programs may still have files open there.',
    });
  }

  #needMount(): string {
    const { mountpoint, definition } = this.#options;
    if (mountpoint !== undefined) return mountpoint;
    throw new OperatingError(
      'ENOTCONN',
      `pool "${definition.name}" is not mounted: "ostraka ${this.#work}" works on it, process ${process.pid}`,
    );
  }
}

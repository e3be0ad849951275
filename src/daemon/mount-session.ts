/**
 * A daemon's mount: creating it or taking it over from the last daemon (process/takeover.ts), probing it, and
 * unmounting it. `Daemon` calls `openState` while the pool opens, and `mountAt` once it is open. A daemon without a
 * mount point calls neither.
 */
import { closeSync } from 'node:fs';
import { must } from '../base/assert.js';
import { systemClock } from '../base/async/clock.js';
import type { PoolKeys } from '../base/crypto/pool-keys.js';
import { asOperatingError } from '../base/errors.js';
import { ignoreReportedElsewhere } from '../base/expected-errors.js';
import type { Log } from '../base/log.js';
import { probePath } from '../base/native/native-fuse.js';
import { nativeIo } from '../base/native/native-io.js';
import type { CachedContent } from '../engine/namespace/files/takeover.js';
import { mountWithBinding } from '../frontend/bindings.js';
import { coversFiles, moveCoveredFiles } from '../frontend/fuse/cover-mountpoint.js';
import { takeOverFuse } from '../frontend/fuse/mount.js';
import type { MountState } from '../frontend/fuse/session/mount-state.js';
import { endTemporaryLock, lockUntilUnmounted } from '../frontend/fuse/mountpoint-lock.js';
import type { StrayFiles } from '../frontend/fuse/stray-files.js';
import type { Mount } from '../frontend/api/mount.js';
import type { NamespaceOptions } from '../engine/filesystem/options.js';
import { recordStrayFiles } from '../admin/client/crash-report.js';
import { controlFiles } from '../admin/monitoring/status/control-files.js';
import type { Folders } from '../pool/config/folders.js';
import type { MountOptions } from '../pool/config/mount-options.js';
import { endMount, type EndingFiles } from '../pool/process/end-mount.js';
import { HASTY_DEATHS_MAX, LAZY_LIMIT_MS, SETTLED_MS } from '../pool/process/limits.js';
import type { Pool } from '../pool/pool.js';
import { changeDefinition, type PoolDefinition } from '../pool/config/pool-definition.js';
import type { StatusReport } from '../admin/monitoring/api/status-report.js';
import {
  openMountState,
  takeGhosts,
  viewChanged,
  type RecoveredState,
  type Takeover,
} from '../pool/process/takeover.js';
import { describeInode } from '../admin/files/where.js';

/** The default of the setting `commit-interval`. */
const HURRIED_INTERVAL_MS_MAX = 1000;

export interface MountSessionOptions {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  /** The keys of an encrypted pool. */
  readonly keys?: PoolKeys | undefined;
  /** An absolute path, or undefined to open the pool without a mount. */
  readonly mountpoint: string | undefined;
  readonly mountOptions: MountOptions;
  /** The mount that an earlier daemon left to this one, or undefined to create a new mount. */
  readonly takeover?: Takeover | undefined;
  /** Called if the mount of `takeover` cannot be continued, so that its connection is no longer kept. */
  readonly mountLost?: () => void;
  readonly log: Log;
}

export class MountSession {
  /** Tells of the files that `mountAt` has found in the bare mount point. */
  strayFilesNotice: string | undefined;
  readonly #options: MountSessionOptions;
  #mount: Mount | undefined;
  #files: EndingFiles | undefined;
  #probing: Promise<number> | undefined;
  #unmounting = false;
  /** Files could not be moved out of the bare mount point. */
  #hasLeftFiles = false;
  /** The pool was unmounted only so that the next daemon can mount it. */
  #isMountedAgain = false;
  #state: MountState | undefined;
  /** Why the mount state could not be created. */
  #endsBecause: string | undefined;
  /** The mount that this daemon takes over from an earlier one. */
  #takeover: Takeover | undefined;
  /** The inodes whose unsaved changes were lost with the earlier daemon. */
  #lost: readonly number[] = [];

  constructor(options: MountSessionOptions) {
    this.#options = options;
    this.#takeover = options.takeover;
  }

  /** Undefined until `mountAt` has mounted the pool. */
  get mount(): Mount | undefined {
    return this.#mount;
  }

  /** The shared state with which a later daemon can take over the mount. */
  get state(): MountState | undefined {
    return this.#state;
  }

  /** Why there is no shared state, in which case the mount ends with this daemon. */
  get endsBecause(): string | undefined {
    return this.#state === undefined ? this.#endsBecause : undefined;
  }

  /** Whether this daemon continues the mount of an earlier one. */
  get takesOver(): boolean {
    return this.#takeover !== undefined;
  }

  /** The probe in progress, if any. */
  get probing(): Promise<unknown> | undefined {
    return this.#probing;
  }

  /**
   * Maps the mount's shared state, once the pool's log is recovered. An inherited mount that cannot be continued loses
   * its connection here, and `mountAt` replaces it.
   */
  async openState(
    recovered: RecoveredState,
  ): Promise<Pick<NamespaceOptions, 'unsaved' | 'written' | 'journal' | 'inherited'>> {
    const { folders, definition, log, keys } = this.#options;
    const outdated = recovered.lostChanges || (await viewChanged(folders, definition, recovered));
    const open = (): Promise<MountState | undefined> =>
      openMountState(folders, definition, this.#takeover !== undefined, recovered, keys).catch((error: unknown) => {
        this.#endsBecause = asOperatingError(error).message;
        log('warn', `this mount will end with its daemon: ${this.#endsBecause}`);
        return undefined;
      });

    this.#state = await open();
    const canContinue = this.#state?.complete === true && !outdated;
    if (this.#takeover !== undefined && !canContinue) {
      // The kernel would show its cached state for a week.
      log('error', 'the mount of the previous daemon cannot be taken over, so the pool is mounted again', { outdated });
      closeSync(this.#takeover.connection);
      this.#takeover = undefined;
      this.#options.mountLost?.();
      this.#state = await open();
    }

    if (this.#state === undefined) return {};
    const { unsaved, written, journal } = this.#state;
    if (this.#takeover === undefined) return { unsaved, written, journal };
    const inherited = { ...this.#state.inherited(), ghosts: await takeGhosts(folders, definition, keys) };
    this.#lost = inherited.unsaved.map(({ ino }) => ino);
    return { unsaved, written, journal, inherited };
  }

  /**
   * Takes over the inherited mount, or creates a new one.
   * @param status provides the contents of `/.ostraka`
   * @param isRestoring returns true while a snapshot is being restored
   */
  async mountAt(
    mountpoint: string,
    pool: Pool,
    status: () => Promise<StatusReport>,
    isRestoring: () => boolean,
  ): Promise<Mount> {
    const { folders, definition, mountOptions, log } = this.#options;
    const { binding, readOnly, allowOther, noExec, noAtime, setId, devices, idMap } = mountOptions;
    const options = {
      mountpoint,
      namespace: pool.namespace,
      objectChanges: pool.namespace.objects.changes,
      losses: pool.namespace.losses,
      onPause: () => hurryDurability(pool),
      source: definition.name,
      // Without a majority the daemon refuses changes itself: the kernel's flag could not be cleared when the voters
      // return.
      readOnly: readOnly || pool.damage !== undefined,
      noExec,
      noAtime,
      setId,
      devices,
      idMap,
      readCacheBytes: pool.settings.readCacheBytes,
      ...(allowOther !== undefined && { allowOther }),
      busyWord: nativeIo().busyWord,
      describe: (ino: number, attribute: string) => describeInode(pool, ino, attribute),
      control: {
        files: controlFiles({ status, settings: () => pool.settings }),
        snapshots: pool.namespace.snapshots,
        isRestoring,
      },
      clock: systemClock,
      log,
      ...(this.#state !== undefined && { state: this.#state }),
    };

    const onStrayFiles = mountOptions.nonEmpty ? undefined : (found: StrayFiles) => this.#reportStrayFiles(found);
    const takeover = this.#takeover;
    const state = this.#state;
    let mount: Mount;
    if (takeover === undefined || state === undefined) {
      mount = await mountWithBinding(binding, { ...options, onStrayFiles });
    } else {
      const restore = async (cached: CachedContent): Promise<void> => {
        const restored = new Set(await pool.namespace.takeover.restore(cached));
        this.#lost = this.#lost.filter((ino) => !restored.has(ino));
        // Count this daemon as an early death until it has run for `SETTLED_MS`.
        if (!takeover.planned) state.hastyDeaths++;
      };
      const loseWrite = (ino: number): void => {
        pool.namespace.takeover.loseWrite(ino);
      };
      const failsResent = state.hastyDeaths >= HASTY_DEATHS_MAX;
      const takeoverOptions = { ...options, state, restore };
      mount = await takeOverFuse(
        takeover.connection,
        failsResent ? { ...takeoverOptions, loseWrite } : takeoverOptions,
      );
      // A daemon of an earlier release may have mounted the pool over files.
      if (onStrayFiles !== undefined) await moveCoveredFiles(mount.mountpoint, onStrayFiles);
    }

    this.#mount = mount;
    this.#files = pool.namespace;
    void mount.closed.then(() => (this.#unmounting = true));
    await warnUnlessWritten(
      log,
      changeDefinition(folders, definition.name, (known) => ({ ...known, lastMountpoint: mount.mountpoint })),
    );
    log('info', takeover !== undefined ? 'took over the mount of the previous daemon' : 'mounted', {
      mountpoint: mount.mountpoint,
      binding,
      epoch: pool.log.epoch,
    });
    if (state !== undefined) systemClock.after(SETTLED_MS, () => (state.hastyDeaths = 0));
    // The kernel's cached data for these files is lost, even if they are still open.
    for (const ino of this.#lost) mount.forget(ino);
    return mount;
  }

  async #reportStrayFiles({ message, areHidden }: StrayFiles): Promise<void> {
    const { folders, definition, log } = this.#options;
    log('warn', message);
    this.strayFilesNotice = message;
    this.#hasLeftFiles ||= areHidden;
    await recordStrayFiles(folders, definition, message, log);
  }

  /** Returns whether the mount covers files, unless the operator has asked for that. */
  async hidesFiles(): Promise<boolean> {
    const place = await this.#mount?.place();
    if (place === undefined || this.#options.mountOptions.nonEmpty) return false;
    return this.#hasLeftFiles || coversFiles(place);
  }

  /** Tells where the mount table shows the mount, or else from where another program has removed it. */
  async whereabouts(): Promise<{ mountpoint: string | undefined; detachedFrom?: string | undefined }> {
    if (this.#mount === undefined) return { mountpoint: this.takesOver ? this.#options.mountpoint : undefined };
    const mountpoint = await this.#mount.place();
    const isDetached = mountpoint === undefined && !this.#unmounting;
    return { mountpoint, detachedFrom: isDetached ? this.#mount.mountpoint : undefined };
  }

  /** Sends a statfs(2) through the mount at `place`. Concurrent calls share one request. */
  async probe(place: string): Promise<void> {
    this.#probing ??= probePath(place).finally(() => {
      this.#probing = undefined;
    });
    await this.#probing;
  }

  /**
   * Unmounts, and locks the mount point for the next daemon.
   * @throws OperatingError EBUSY
   */
  async unmountForNextDaemon(): Promise<void> {
    const place = await this.#mount?.place();
    if (place === undefined) return this.unmount(false);
    this.#isMountedAgain = true;
    const isLocked = await lockUntilUnmounted(place);
    await this.unmount(false).catch((error: unknown) => {
      this.#isMountedAgain = false;
      throw error;
    });
    // Only root can lock a directory below a mount.
    if (!isLocked) await lockUntilUnmounted(place);
  }

  /** Ends the temporary lock of the mount point, if the pool has left it for good. */
  async leaveMountpoint(): Promise<void> {
    if (this.#mount !== undefined && !this.#isMountedAgain) await endTemporaryLock(this.#mount.mountpoint);
  }

  /**
   * Unmounts, if anything is mounted.
   * @param lazy detach a busy mount, and abort its connection if files stay open
   * @throws OperatingError EBUSY if the mount is busy and `lazy` is false
   */
  async unmount(lazy: boolean): Promise<void> {
    const mount = this.#mount;
    if (mount === undefined) return;
    // A probe in progress keeps the mount busy.
    if (this.#probing !== undefined) await Promise.race([this.#probing, systemClock.sleep(LAZY_LIMIT_MS)]);
    this.#unmounting = true;
    try {
      await endMount(mount, lazy, must(this.#files, 'a mount has files'), this.#options.log);
    } catch (error) {
      this.#unmounting = false;
      throw error;
    }
    await mount.closed;
  }

  /** Keeps the mount point for the next daemon, which replaces the dead mount. */
  expectNextDaemon(): void {
    this.#isMountedAgain = true;
  }
}

/**
 * Starts to make the committed changes durable without the usual delay, unless the operator has chosen a longer one.
 * This is all that can be done for a sync(2) of which the kernel does not tell.
 */
function hurryDurability({ settings, index }: Pool): void {
  if (settings.commitIntervalMs <= HURRIED_INTERVAL_MS_MAX) index.durable().catch(ignoreReportedElsewhere);
}

/**
 * Only logs a failed update of the pool's definition: the disks hold the membership, and the definition just helps to
 * find them.
 */
export async function warnUnlessWritten(log: Log, written: Promise<unknown>): Promise<void> {
  await written.catch((error: unknown) => {
    log('warn', `the pool's definition could not be updated: ${asOperatingError(error).message}`);
  });
}

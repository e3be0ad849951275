/**
 * Opens a daemon's pool, and handles the failures whose cause is this machine: its system disk, or files that belong to
 * root.
 */
import { openAheadOfCommands } from '../admin/client/open-ahead.js';
import { openWhenFree } from '../admin/client/pool-status.js';
import { asOperatingError, OperatingError } from '../base/errors.js';
import { MiB } from '../base/limits.js';
import type { Folders } from '../pool/config/folders.js';
import { followMembership } from '../pool/config/pool-definition.js';
import { newPoolSettings } from '../pool/config/settings.js';
import { fileSystemState } from '../admin/monitoring/health/probe.js';
import { openMemoryReplica, removeMemoryReplica } from '../pool/memory-replica.js';
import { refuseFilesOfRoot } from '../pool/offline/pool-owner.js';
import { openPool, type PoolOptions } from '../pool/open-pool.js';
import type { Pool } from '../pool/pool.js';
import { ownCaches } from '../pool/process/own-memory.js';
import type { RecoveredState } from '../pool/process/takeover.js';
import { warnUnlessWritten, type MountSession } from './mount-session.js';
import type { DaemonOptions } from './options.js';

/**
 * SQLite does not always say why it cannot create its files. With less than this, the system disk is taken for the
 * cause.
 */
const FREE_BYTES_MIN = 1 * MiB;
const FREE_INODES_MIN = 8;

async function isSystemDiskError({ code, path }: OperatingError, folder: string): Promise<boolean> {
  if (['ENOSPC', 'EDQUOT', 'EROFS'].includes(code) && path?.startsWith(folder) === true) return true;
  if (code === 'EBUSY' || code === 'ENXIO') return false;

  const state = await fileSystemState(folder);
  if (state === undefined) return false;
  const lacksInodes = (state.freeInodes ?? Infinity) < FREE_INODES_MIN;
  return state.readOnly || state.freeBytes < FREE_BYTES_MIN || lacksInodes;
}

interface Start {
  readonly takesOver: boolean;
  readonly workingFailed: (() => void) | undefined;
}

/**
 * Works like `openPool`. A pool that is opened read-only, or for a mount that is waiting, does without the system disk
 * if it has to. So does that of `ostraka server`, whose state shares a volume with its data.
 */
async function openLocalPool(
  folders: Folders,
  options: PoolOptions,
  { takesOver, workingFailed }: Start,
): Promise<Pool> {
  const { definition, environment, log } = options;
  if (definition.cluster !== undefined) return openPool(options);
  try {
    const pool = await openPool(options);
    await removeMemoryReplica(folders, definition);
    return pool;
  } catch (thrown) {
    const error = asOperatingError(thrown);
    if (error.code !== 'EBUSY') await refuseFilesOfRoot(folders, definition);
    if (!(await isSystemDiskError(error, folders.state))) throw error;
    if (!options.readOnly && !takesOver && definition.server === undefined) {
      const advice = `While ${folders.state} is full or read-only, the pool can still be mounted with -o ro.`;
      const hint = `${error.hint ?? ''} ${advice}`.trim();
      throw new OperatingError(error.code, error.message, { path: error.path, hint, cause: error });
    }

    log('warn', `the working replica is kept in shared memory: ${error.message}`);
    return openPool({
      ...options,
      environment: { ...environment, openWorkingReplica: () => openMemoryReplica(folders, options, workingFailed) },
    });
  }
}

/**
 * Opens the pool with the options of the daemon and its mount.
 * @param staysOpen the pool is mounted or served
 */
export function openDaemonPool(
  { folders, definition, mountpoint, mountOptions, log, progress, workingFailed, forServer = false }: DaemonOptions,
  session: MountSession,
  staysOpen: boolean,
  given: Pick<PoolOptions, 'environment' | 'onInvalidate'>,
): Promise<Pool> {
  const options: PoolOptions = {
    ...given,
    definition,
    log,
    progress,
    readOnly: mountOptions.readOnly,
    salvage: mountOptions.salvage,
    ...(mountpoint !== undefined && { mountState: (recovered: RecoveredState) => session.openState(recovered) }),
    membershipChanged: (...now) => warnUnlessWritten(log, followMembership(folders, definition.name, ...now)),
    firstSettings: newPoolSettings,
    caches: ownCaches(),
  };
  const open = (): Promise<Pool> => openLocalPool(folders, options, { takesOver: session.takesOver, workingFailed });
  // `openWhenFree` would refuse a waiting mount, but in a takeover that mount is waiting for this daemon. A partition
  // has a lease.
  if (session.takesOver || definition.cluster !== undefined) return open();
  if (staysOpen) return openAheadOfCommands({ folders, definition, isPatient: forServer, progress }, open);
  return openWhenFree(folders, definition, false, open);
}

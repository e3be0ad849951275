/**
 * The working replica of a pool whose system disk cannot hold it, if the pool is read-only or a server's, or if a mount
 * is waiting for it. It is beside the journal in shared memory, is encrypted like any other replica (I13), and is
 * removed when the pool closes.
 */
import { rm } from 'node:fs/promises';
import { asOperatingError, OperatingError } from '../base/errors.js';
import type { Folders, PoolIdentity } from './config/folders.js';
import { sharedPath } from './config/shared-files.js';
import { SqliteWorkingReplica } from '../metadata/index/sqlite/sqlite-working.js';
import { currentBootId } from '../metadata/index/sqlite/working-files.js';
import type { DurableReplica } from '../metadata/quorum/api/state-machine.js';
import type { PoolOptions } from './open-pool.js';
import { ignoreInCleanup } from '../base/expected-errors.js';

/**
 * Removes the working replica in shared memory, including one that a killed daemon has left. The caller holds the locks
 * of the pool's disks.
 */
export async function removeMemoryReplica(folders: Folders, pool: PoolIdentity): Promise<void> {
  await sharedPath(folders, pool, 'working')
    .then((directory) => rm(directory, { recursive: true, force: true }))
    .catch(ignoreInCleanup);
}

export async function openMemoryReplica(
  folders: Folders,
  { definition, environment, log }: PoolOptions,
  onFailed?: () => void,
): Promise<SqliteWorkingReplica> {
  const directory = await sharedPath(folders, definition, 'working');
  class MemoryReplica extends SqliteWorkingReplica {
    override async rebuildFrom(source: DurableReplica | undefined): Promise<void> {
      await super.rebuildFrom(source).catch((cause: unknown) => {
        if (asOperatingError(cause).code !== 'ENOSPC') throw cause;
        const hint = 'Free space there, or set OSTRAKA_STATE_DIR to a directory on another disk.';
        throw new OperatingError('ENOSPC', 'the index fits neither on the system disk nor in shared memory', {
          path: directory,
          hint,
          cause,
        });
      });
    }

    override close(): Promise<void> {
      return super.close().finally(() => removeMemoryReplica(folders, definition));
    }
  }
  const replica = new MemoryReplica({
    directory,
    bootId: await currentBootId(),
    clock: environment.clock,
    log,
    keys: environment.keys,
    onFailed,
  });
  await replica.open().catch(async (error: unknown) => {
    await replica.close();
    throw error;
  });
  return replica;
}

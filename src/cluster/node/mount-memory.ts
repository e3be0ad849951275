/** The shared memory with which the next process can take over a node's mount after a crash. */
import { mkdir, rm } from 'node:fs/promises';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { errnoName, OperatingError } from '../../base/errors.js';
import { nativeIo } from '../../base/native/native-io.js';
import type { Mount } from '../../frontend/api/mount.js';
import { takeOverFuse, type FuseMountOptions } from '../../frontend/fuse/mount.js';
import type { MountState } from '../../frontend/fuse/session/mount-state.js';
import type { Folders, PoolIdentity } from '../../pool/config/folders.js';
import { sharedPath } from '../../pool/config/shared-files.js';
import { HASTY_DEATHS_MAX, SETTLED_MS } from '../../pool/process/limits.js';
import { openMountState, removeMountState } from '../../pool/process/takeover.js';
import { MOUNT_RECORD_BYTES, MountRecord } from '../files/mount/mount-record.js';
import type { MountTakeover } from '../files/mount/takeover.js';

export interface MountMemory {
  readonly state: MountState;
  readonly record: MountRecord;
  /** The directory of the `WriteJournal`. */
  readonly journalFolder: string;
}

/** The leader of the partition may run on this machine, and removes the files of its pool when it stops. */
const ownIdentity = ({ name, poolId }: PoolIdentity): PoolIdentity => ({ name, poolId: `${poolId}-mount` });

/**
 * @param isInherited uses what the last process has left, instead of new memory
 * @throws OperatingError ENOSPC, EPERM and others, if the memory cannot be mapped
 */
export async function openMountMemory(
  folders: Folders,
  pool: PoolIdentity,
  isInherited: boolean,
): Promise<MountMemory> {
  if (!isInherited) await removeMountMemory(folders, pool);
  const own = ownIdentity(pool);
  const state = await openMountState(folders, own, isInherited);
  const path = await sharedPath(folders, own, 'session');
  const memory = nativeIo().mapShared(path, MOUNT_RECORD_BYTES);
  if (typeof memory === 'number') {
    throw new OperatingError(errnoName(-memory), 'the state of the mount cannot be mapped into memory', { path });
  }
  const journalFolder = await sharedPath(folders, own, 'batches');
  await mkdir(journalFolder, { recursive: true, mode: 0o700 });
  return { state, record: new MountRecord(systemRandom, memory), journalFolder };
}

export async function removeMountMemory(folders: Folders, pool: PoolIdentity): Promise<void> {
  const own = ownIdentity(pool);
  await removeMountState(folders, own);
  for (const kind of ['session', 'batches'] as const) {
    await rm(await sharedPath(folders, own, kind), { force: true, recursive: true });
  }
}

/** Takes over the kernel's side of the mount. */
export async function continueMount(
  connection: number,
  options: FuseMountOptions,
  state: MountState,
  takeover: MountTakeover,
): Promise<Mount> {
  const loseWrite = state.hastyDeaths < HASTY_DEATHS_MAX ? undefined : (ino: number): void => takeover.loseWrites(ino);
  state.hastyDeaths++;
  const mount = await takeOverFuse(connection, { ...options, state, loseWrite });
  systemClock.after(SETTLED_MS, () => (state.hastyDeaths = 0));
  return mount;
}

/** Probes disks for a status report. A probe changes nothing, and the disk set decides what a failure means. */
import { constants } from 'node:fs';
import { access, lstat, open, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { limitWait, systemClock, type Cancel } from '../../../base/async/clock.js';
import { asOperatingError, type OperatingError } from '../../../base/errors.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import type { Capacity, Disk } from '../../../data/disk/device/disk.js';
import { LOCK_FILE } from '../../../data/disk/device/native-disk.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import { PROBE_WAIT_MS } from '../limits.js';
import { isStoreAddress } from '../../../data/disk/identity/disk-opener.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** The free space and writability of the file system that holds a directory. */
export interface FileSystemState {
  readonly freeBytes: number;
  /** Null if the file system has no fixed number of inodes, as btrfs. */
  readonly freeInodes: number | null;
  readonly readOnly: boolean;
}

export type DiskProbeResult =
  | {
      readonly outcome: 'answered';
      readonly capacity: Capacity;
      readonly fileSystem: FileSystemState | undefined;
      readonly harmfulSetting?: OperatingError | undefined;
    }
  | { readonly outcome: 'failed'; readonly error: OperatingError }
  | { readonly outcome: 'late' };

const POLL_MS = 10;
/** A store that is slow but shows signs of life gets the waiting time this often. */
const STORE_WAITS_MAX = 3;

/** Probes in progress. A disk that hangs gets one probe, however often the status is requested. */
const inProgress = new WeakMap<Disk, Promise<DiskProbeResult>>();

/**
 * Checks that the disk is still in its place and reads its free space. Resolves within `waitMs`, except for a slow
 * store.
 */
export function probeDisk(disk: Disk, waitMs = PROBE_WAIT_MS): Promise<DiskProbeResult> {
  const running = inProgress.get(disk);
  if (running !== undefined) return running;
  let cancel: Cancel = () => undefined;
  const late = new Promise<DiskProbeResult>((resolve) => {
    const wait = (round: number): void => {
      cancel = limitWait(systemClock, waitMs, () => {
        if (round < STORE_WAITS_MAX && disk.isAlive?.() === true) wait(round + 1);
        else resolve({ outcome: 'late' });
      });
    };
    wait(1);
  });
  const answered = ask(disk).finally(() => {
    cancel();
    inProgress.delete(disk);
  });
  const probe = Promise.race([answered, late]);
  inProgress.set(disk, probe);
  return probe;
}

/**
 * Tells the disk set of a failed probe, and gives it a moment to take the disk offline. It would otherwise notice up to
 * a second later.
 */
export async function takeOffline(diskSet: DiskSet, number: DiskNumber, error: OperatingError): Promise<void> {
  const disk = diskSet.disk(number);
  diskSet.reportFailure(number, error);
  // The disk set answers a missing directory with a probe of its own.
  const endMs = systemClock.monotonicMs() + (error.code === 'ENOENT' ? PROBE_WAIT_MS : 0);
  while (disk !== undefined && diskSet.disk(number) === disk && systemClock.monotonicMs() < endMs) {
    await systemClock.sleep(POLL_MS);
  }
}

async function ask(disk: Disk): Promise<DiskProbeResult> {
  try {
    const setting = disk.harmfulSetting?.().catch(ignoreAsUnknown);
    await disk.probe();
    const capacity = await disk.capacity();
    return {
      outcome: 'answered',
      capacity,
      fileSystem: await fileSystemState(disk.directory),
      harmfulSetting: await setting,
    };
  } catch (thrown) {
    return { outcome: 'failed', error: asOperatingError(thrown, { disk: disk.directory }) };
  }
}

/**
 * Resolves with undefined if the directory cannot be examined. These calls run in Node's small thread pool, so for a
 * disk the caller first checks on the disk's own threads that the file system answers.
 */
export async function fileSystemState(directory: string): Promise<FileSystemState | undefined> {
  const found = isStoreAddress(directory) ? undefined : await statfs(directory).catch(ignoreAsUnknown);
  if (found === undefined) return undefined;
  const readOnly = await tryWriteAccess(directory).then(
    () => false,
    (thrown: unknown) => asOperatingError(thrown).code === 'EROFS',
  );
  return { freeBytes: found.bavail * found.bsize, freeInodes: found.files === 0 ? null : found.ffree, readOnly };
}

/** With ext4's `emergency_ro`, only opening a file fails. */
async function tryWriteAccess(directory: string): Promise<void> {
  await access(directory, constants.W_OK);
  const path = join(directory, LOCK_FILE);
  if ((await lstat(path)).isFile()) {
    const lockFile = await open(path, constants.O_RDWR | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    await lockFile.close();
  }
}

/** The entry points for the daemon: open a pool's log, create its voters, and set old voters aside. */
import { Buffer } from 'node:buffer';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { Disk } from '../../data/disk/device/disk.js';
import { originLogPoint } from './api/log-point.js';
import type { OpenQuorumLog } from './api/quorum-log.js';
import { recoverLog } from './recovery.js';
import type { ReplicaStore } from './api/state-machine.js';
import {
  encodeMark,
  encodePromise,
  highestNamedEpoch,
  markName,
  promiseName,
  QUORUM_DIRECTORY,
} from './format/voter-format.js';
import { surveyVoter } from './files/voter-reader.js';
import { createSynced } from './files/voter-writer.js';
import { REPLICA_DIRECTORY } from '../../data/disk/identity/voters.js';

/**
 * Opens the log of a pool. The caller must first lock all disks and sync them with `syncAll`. It keeps ownership of the
 * disks, the journal and the working replica, and closes them after the log.
 * @throws OperatingError EIO if nothing is left to recover from.
 */
export const openQuorumLog: OpenQuorumLog = recoverLog;

/** What is needed to create new voters for a pool. */
export interface FreshVoters {
  readonly poolId: string;
  readonly voters: readonly { readonly number: number; readonly disk: Disk }[];
  readonly replicas: ReplicaStore;
  /** For a pool that had voters before, the highest epoch used so far. The default is 0. */
  readonly epoch?: number;
}

/**
 * Creates the voters of a new pool, or of a pool that lost its voters. Each gets a promise of `epoch`, a mark at
 * position 0 and an empty replica. From then on, a voter without these files counts as broken and never as new.
 * @throws OperatingError EEXIST if a disk already has a voter's directory.
 */
export async function initialiseVoters({ poolId, voters, replicas, epoch = 0 }: FreshVoters): Promise<void> {
  await Promise.all(
    voters.map(async ({ number, disk }) => {
      if (await exists(disk)) {
        throw new OperatingError('EEXIST', 'the disk already holds the log of a pool', {
          disk: disk.directory,
          path: QUORUM_DIRECTORY,
        });
      }
      const identity = { poolId, voter: number };
      const id = { epoch: 0, sequence: 1 };
      await disk.makeDirectory(QUORUM_DIRECTORY);
      const replica = await replicas.open(disk, REPLICA_DIRECTORY);
      await replica.close();
      await createSynced(disk, promiseName(epoch), encodePromise(identity, epoch));
      const mark = { id, version: 1, first: { epoch: 0, sequence: 0 }, point: originLogPoint };
      const slot = encodeMark(identity, mark);
      await createSynced(disk, markName(id), Buffer.concat([Buffer.alloc(slot.length), slot]));
      await disk.syncDirectory(QUORUM_DIRECTORY);
      await disk.syncDirectory('');
    }),
  );
}

/**
 * Renames a disk's voter directory, which is kept for inspection. Resolves with the new name, or undefined if there was
 * none.
 */
export async function setVoterAside(disk: Disk, epoch: number): Promise<string | undefined> {
  if (!(await exists(disk))) return undefined;
  const names = await disk.list('');
  let aside = `${QUORUM_DIRECTORY}-before-${epoch}`;
  for (let count = 2; names.includes(aside); count++) aside = `${QUORUM_DIRECTORY}-before-${epoch}-${count}`;
  await disk.rename(QUORUM_DIRECTORY, aside);
  await disk.syncDirectory('');
  return aside;
}

/** The highest epoch in the file names of a disk's voter directory, or 0 if there is no such directory. */
export async function readHighestEpoch(disk: Disk): Promise<number> {
  const names = await surveyVoter(disk);
  return names === undefined ? 0 : highestNamedEpoch(names);
}

async function exists(disk: Disk): Promise<boolean> {
  try {
    return (await disk.list(QUORUM_DIRECTORY)).length > 0;
  } catch (thrown) {
    const error = asOperatingError(thrown);
    if (error.code === 'ENOENT') return false;
    throw error;
  }
}

/**
 * Initialises checked directories as a pool: it writes the superblocks, gives each voter an empty log and index, and
 * then removes the marks of an unfinished pool. `createPool` and the simulation use it.
 */
import { must } from '../../base/assert.js';
import { autoClose } from '../../base/auto-close.js';
import type { KeySlot } from '../../base/crypto/key-slot-format.js';
import { signSlots } from '../../base/crypto/key-slots.js';
import { OperatingError } from '../../base/errors.js';
import { initialiseDisks } from '../../data/disk/identity/initialise-disks.js';
import type { Membership } from '../../data/disk/identity/membership.js';
import { clearMarks } from '../../data/disk/identity/unfinished.js';
import { openWatchedDiskSet } from '../../data/disk/watched-disk-set.js';
import { initialiseVoters } from '../../metadata/quorum/open.js';
import type { CreationEnvironment } from '../creation-environment.js';

/**
 * Makes the directories of a membership the disks and voters of an empty pool.
 * @param onOurs is called once the superblocks are written. From then on the caller must clean up after a failure;
 * before that, `initialiseDisks` does.
 * @param slots the key slots, numbered from 1, if the environment has keys
 * @throws OperatingError as `initialiseDisks` and `initialiseVoters` do
 */
export async function initialisePool(
  environment: CreationEnvironment,
  membership: Membership,
  onOurs: () => void,
  slots: KeySlot[] = [],
): Promise<void> {
  const { clock, opener, keys } = environment;
  const created = new Date(clock.now().seconds * 1000).toISOString();
  const keySlots =
    keys && signSlots(keys, membership.poolId, { epoch: 0, version: 1, lastNumber: slots.length, slots });
  await initialiseDisks({ opener, membership, settings: {}, created, keySlots });
  onOurs();
  await makeVoters(environment, membership);
  await clearMarks(opener, membership);
}

/** Gives each voter its empty log and index. */
async function makeVoters({ clock, opener, replicas }: CreationEnvironment, membership: Membership): Promise<void> {
  await using diskSet = autoClose(await openWatchedDiskSet({ opener, clock, membership, log: () => undefined }));
  const voters = diskSet.members().filter(({ member }) => member.voter);
  for (const { disk, reason } of voters) {
    if (disk === undefined) {
      throw reason ?? new OperatingError('EIO', 'a disk went offline while the pool was being created');
    }
  }
  await initialiseVoters({
    poolId: membership.poolId,
    voters: voters.map(({ member, disk }) => ({ number: member.number, disk: must(disk, 'checked above') })),
    replicas,
  });
}

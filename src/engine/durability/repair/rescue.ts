/**
 * Saves what is left in the blobs that heal cannot rebuild. It moves their readable extents into new blobs, which have
 * full redundancy (I19). A blob that is damaged only in unused parts then loses its last user.
 */
import type { Clock } from '../../../base/async/clock.js';
import type { Location } from '../../../base/data/location.js';
import { asOperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import { unchangedUsers, listBlobUsers, type BlobUser } from '../../namespace/packing/blob-users.js';

export interface RescueOptions {
  readonly namespace: Pick<PoolNamespace, 'metadataStore' | 'unreadable' | 'repacker' | 'gate'>;
  readonly storage: Pick<Storage, 'isReadable' | 'storesInFullAs'>;
  readonly clock: Pick<Clock, 'yield'>;
  readonly log: Log;
}

/** Yields the blobs that cannot be rebuilt, with their readable extents. It leaves out those that have none. */
async function* findRescuable({
  namespace,
  storage,
  clock,
}: RescueOptions): AsyncGenerator<{ location: Location; users: BlobUser[] }, void, undefined> {
  const { metadataStore, unreadable, gate } = namespace;
  // The blobs of an index that may be outdated are not freed (I14).
  if (gate.undecided) return;
  for await (const { location, offlineDisks } of unreadable.doubtfulBlobs(false)) {
    if (offlineDisks.length > 0 || !storage.storesInFullAs(location.storageClass ?? 0)) continue;
    if (location.loan === undefined && (await storage.isReadable(location))) continue;
    const found = await listBlobUsers(metadataStore, location.blob, clock);
    const users: BlobUser[] = [];
    for (const user of await unchangedUsers(metadataStore, found, () => clock.yield())) {
      if ((await unreadable.judge(user.extent)) === undefined) users.push(user);
    }
    if (users.length > 0) yield { location, users };
  }
}

/** Resolves with true if some blob that cannot be rebuilt still has readable extents. */
export async function canRescue(options: RescueOptions): Promise<boolean> {
  const first = await findRescuable(options).next();
  return first.done !== true;
}

/**
 * Returns the number of blobs out of which data has moved.
 * @param checkpoint is called before each blob, and may wait or throw
 */
export async function rescueReadable(options: RescueOptions, checkpoint?: () => Promise<void>): Promise<number> {
  const { namespace, log } = options;
  let blobs = 0;
  for await (const { location, users } of findRescuable(options)) {
    await checkpoint?.();
    try {
      if (await namespace.repacker.moveOut(location, users)) blobs++;
    } catch (thrown) {
      log('warn', `could not save the readable data of blob ${location.blob}: ${asOperatingError(thrown).message}`);
    }
  }
  return blobs;
}

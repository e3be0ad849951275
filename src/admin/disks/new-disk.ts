/** Checks a directory or store that is to become a disk or a witness. */
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import { probeDisk } from '../monitoring/health/probe.js';
import { checkCandidate, fileSystemWarnings, refuseNested } from '../../pool/members/candidates.js';
import { type PlacedDisk, sharedDeviceWarnings } from '../../pool/members/devices.js';
import type { NewDisk } from '../../pool/members/membership-changer.js';
import { isSameDiskPlace, refuseOverlap, notAStore, tryStores } from '../../pool/members/store-disks.js';
import { claimForOwner } from '../../pool/offline/pool-owner.js';
import type { Pool } from '../../pool/pool.js';
import { refuseSmallReplacement } from './replacement-size.js';

/**
 * Checks that a directory or store can join the pool, and returns warnings. A dry run makes no trial writes.
 * @throws OperatingError if the directory is unsuitable
 */
export async function checkNewDisk(pool: Pool, added: NewDisk, replaces?: number, dryRun = false): Promise<string[]> {
  const { directory: path, zone, role = 'data' } = added;
  const members = pool.diskSet.members();
  if (isStoreAddress(path)) {
    // An emptied store may take the place of the disk that it was.
    const places = members.map(({ member, disk }) => ({
      place: disk?.directory ?? member.directory,
      online: disk !== undefined,
      member,
    }));
    const inUse = places.filter(
      ({ place, online, member }) => online || member.number !== replaces || !isSameDiskPlace(place, path),
    );
    refuseOverlap(
      path,
      inUse.map(({ place }) => place),
    );
  } else if (members.some(({ member }) => member.voter && isStoreAddress(member.directory))) {
    throw notAStore(path);
  }

  const candidate = await checkCandidate(path, role, dryRun);
  const present = members.flatMap(({ disk }) => disk?.directory ?? []);
  await refuseNested(candidate.directory, present);
  if (replaces !== undefined && !isStoreAddress(path)) await refuseSmallReplacement(pool, replaces, added);
  // A disk should not share its device with other shards, nor a witness with another copy of the index.
  const peers = members.filter(({ member }) => (role === 'data' ? member.role === 'data' : member.voter));
  const staying = peers.filter(({ member }) => member.number !== replaces);
  const others = await Promise.all(
    staying.map(async ({ member, disk }): Promise<PlacedDisk> => {
      const probe = disk && (await probeDisk(disk));
      const fileSystem = probe?.outcome === 'answered' ? probe.capacity.fileSystem : undefined;
      return { directory: disk?.directory ?? member.directory, fileSystem, zone: member.zone };
    }),
  );
  const answering = others.flatMap(({ directory, fileSystem }) => (fileSystem === undefined ? [] : [directory]));
  await claimForOwner(path, answering, dryRun);

  const shared = await sharedDeviceWarnings([...others, { ...candidate, zone }], { involving: candidate.directory });
  const warnings = [...fileSystemWarnings([candidate]), ...shared];
  if (dryRun) return warnings;
  const storeWarnings = await tryStores([path]);
  return [...warnings, ...storeWarnings];
}

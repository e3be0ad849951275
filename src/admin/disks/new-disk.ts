/** Checks a directory or store that is to become a disk or a witness. */
import type { DiskNumber } from '../../base/data/ids.js';
import { refuse } from '../../base/errors.js';
import { formatBytes } from '../../base/values/readable.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import { readCapacity } from '../../data/disk/places.js';
import { Forecast, type ForecastDisk } from '../../data/storage/disks/forecast.js';
import { probeDisk } from '../monitoring/health/probe.js';
import { checkCandidate, fileSystemWarnings, refuseNested } from '../../pool/members/candidates.js';
import { type PlacedDisk, sharedDeviceWarnings } from '../../pool/members/devices.js';
import type { NewDisk } from '../../pool/members/membership-changer.js';
import { isSameDiskPlace, refuseOverlap, notAStore, tryStores } from '../../pool/members/store-disks.js';
import { claimForOwner } from '../../pool/offline/pool-owner.js';
import type { Pool } from '../../pool/pool.js';

/** A disk with this share of the largest one's size always passes, because a full pool uses its reserve too. */
const EQUAL_SIZE_SHARE = 0.9;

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

/** Returns the disks that take shards after `old` has left, or undefined if one of them cannot be measured. */
async function measureStaying(pool: Pool, old: DiskNumber): Promise<ForecastDisk[] | undefined> {
  const disks: ForecastDisk[] = [];
  for (const { member, disk } of pool.diskSet.members()) {
    if (member.role !== 'data' || member.state !== 'active' || member.number === old) continue;
    const probe = disk && (await probeDisk(disk));
    if (probe?.outcome !== 'answered') return undefined;
    const group = pool.namespace.classes.defined.groupOf(member.number);
    disks.push({ ...member, ...probe.capacity, group, active: true });
  }
  return disks;
}

/**
 * Refuses a replacement that is too small for the data which has to move to it.
 * @throws OperatingError ENOSPC if the data of a storage class would not fit on the disks after the replacement
 */
async function refuseSmallReplacement(pool: Pool, old: DiskNumber, added: NewDisk): Promise<void> {
  const { classes, space } = pool.namespace;
  const staying = await measureStaying(pool, old);
  const { freeBytes, nominal } = await readCapacity(added.directory);
  if (staying === undefined || staying.every(({ totalBytes }) => freeBytes >= EQUAL_SIZE_SHARE * totalBytes)) return;

  const { directory, zone, group = classes.defined.groupOf(old) } = added;
  const disk = { directory, zone, group, nominal, freeBytes, totalBytes: freeBytes, active: true };
  const after = new Forecast([...staying, disk]);
  for (const row of classes.defined.all().filter((each) => each.group === '' || each.group === group)) {
    const { liveDiskBytes, historyDiskBytes } = await space.totalsOf(row.number);
    const usedBytes = space.userBytesOf(liveDiskBytes + historyDiskBytes, row.number);
    const { usableBytes } = after.space(row);
    if (usedBytes <= usableBytes) continue;
    refuse(
      'ENOSPC',
      `${directory} is too small to replace disk ${old}: with its ${formatBytes(freeBytes)} of free space, ` +
        `the pool could hold ${formatBytes(usableBytes)} of its ${formatBytes(usedBytes)}`,
      'Nothing was changed. Use a larger disk, or first delete files and snapshots.',
    );
  }
}

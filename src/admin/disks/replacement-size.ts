/** Refuses a replacement that is too small for the data which has to move to it. */
import type { DiskNumber } from '../../base/data/ids.js';
import { refuse } from '../../base/errors.js';
import { formatBytes } from '../../base/values/readable.js';
import { readCapacity } from '../../data/disk/places.js';
import { Forecast, type ForecastDisk } from '../../data/storage/disks/forecast.js';
import type { NewDisk } from '../../pool/members/membership-changer.js';
import type { Pool } from '../../pool/pool.js';
import { probeDisk } from '../monitoring/health/probe.js';

/** A disk with this share of the largest one's size always passes, because a full pool uses its reserve too. */
const EQUAL_SIZE_SHARE = 0.9;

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

/** @throws OperatingError ENOSPC if the data of a storage class would not fit on the disks after the replacement */
export async function refuseSmallReplacement(pool: Pool, old: DiskNumber, added: NewDisk): Promise<void> {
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

/** Works out the space that a pool would have with one more disk. It writes nothing. */
import { withDirectory } from '../../data/disk/identity/disk-opener.js';
import { checkUnused } from '../../data/disk/identity/superblock-file.js';
import { placeOpener, readCapacity } from '../../data/disk/places.js';
import { probeDisk } from '../monitoring/health/probe.js';
import { previewCodes, sizeWarnings, type SpacePreview } from '../../pool/offline/space-preview.js';
import type { Pool } from '../../pool/pool.js';
import { Forecast, type ForecastDisk } from '../../data/storage/disks/forecast.js';
import { checkNewDisk } from './new-disk.js';

/**
 * Returns the space that the pool would have with the disk, and warnings.
 * @throws OperatingError if the directory is unsuitable
 */
export async function previewNewDisk(
  pool: Pool,
  added: Pick<ForecastDisk, 'directory' | 'zone' | 'group'>,
): Promise<SpacePreview> {
  const { defined } = pool.namespace.classes;
  const warnings = await checkNewDisk(pool, added, undefined, true);
  await withDirectory(placeOpener(), added.directory, (directory) => checkUnused(directory, pool.diskSet.membership));
  const members = pool.diskSet.members().filter(({ member }) => member.role === 'data');
  const probes = await Promise.all(members.map(async ({ disk }) => disk && probeDisk(disk)));
  const disks: ForecastDisk[] = [];
  for (const [index, { member, reservedBytes }] of members.entries()) {
    const probe = probes[index];
    const active = member.state === 'active';
    const group = defined.groupOf(member.number);
    if (probe?.outcome === 'answered') {
      disks.push({ ...member, ...probe.capacity, freeBytes: probe.capacity.freeBytes + reservedBytes, group, active });
    } else if (active) {
      warnings.push(`disk ${member.number} cannot be measured, so the figures leave it out.`);
    }
  }

  const capacity = await readCapacity(added.directory);
  const after = new Forecast([...disks, { ...added, ...capacity, active: true }]);
  const codes = previewCodes(after, defined.all(), [added.group], new Forecast(disks));
  return { codes, warnings: [...warnings, ...sizeWarnings([...disks, capacity]), ...after.warnings(defined.all())] };
}

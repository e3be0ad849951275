/** Finds the space that a pool's codes can never fill, for the status. */
import type { Membership } from '../../../data/disk/identity/membership.js';
import type { PlacedDisk } from '../../../pool/members/devices.js';
import { Forecast, type CodeOnGroup } from '../../../data/storage/disks/forecast.js';
import type { DiskReport, StatusReport } from '../api/status-report.js';

/**
 * Returns the figure, and `warnings` with the remedy added. Nothing is claimed while the size of a disk is unknown.
 * @param classes undefined if the pool has only its original code
 */
export function withUnusableSpace(
  warnings: readonly string[],
  examined: readonly (PlacedDisk & { readonly report: DiskReport })[],
  membership: Membership | undefined,
  classes?: { all(): readonly CodeOnGroup[]; groupOf(disk: number): string },
): Pick<StatusReport, 'warnings' | 'unusable_bytes'> {
  const disks = examined.flatMap(
    ({ directory, fileSystem, zone, report: { role, number, size_bytes: totalBytes } }) => {
      const active = membership?.members.find((member) => member.number === number)?.state === 'active';
      return role === 'data'
        ? { directory, fileSystem, zone, totalBytes, freeBytes: 0, active, group: classes?.groupOf(number) ?? '' }
        : [];
    },
  );
  if (membership === undefined || disks.some(({ active, totalBytes }) => active && totalBytes === 0)) {
    return { warnings, unusable_bytes: null };
  }
  const forecast = new Forecast(disks);
  const layouts = classes?.all() ?? [{ ...membership, group: '' }];
  return { warnings: [...warnings, ...forecast.warnings(layouts)], unusable_bytes: forecast.unusableBytes(layouts) };
}

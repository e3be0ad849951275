/**
 * Divides a pool's usable space by what it is used for. All figures are in the terms of the standard class, like those
 * of df.
 */
import type { PoolNamespace } from '../../../engine/filesystem/pool-namespace.js';
import type { SpaceFigures } from '../../../engine/namespace/content/space.js';
import type { SpaceReport } from '../api/space-report.js';
import type { DiskReport } from '../api/status-report.js';

export async function reportSpace(
  { space, meter }: Pick<PoolNamespace, 'space' | 'meter'>,
  capacity: SpaceFigures,
): Promise<SpaceReport> {
  const totals = await space.totalsOf();
  const known = {
    live_bytes: space.userBytesOf(totals.liveDiskBytes) + (capacity.claimedBytes ?? 0),
    history_bytes: space.userBytesOf(totals.historyDiskBytes),
    reclaimable_bytes: capacity.availableBytes - capacity.usableFreeBytes,
    free_bytes: capacity.usableFreeBytes,
  };
  const knownBytes = Object.values(known).reduce((sum, bytes) => sum + bytes);
  return {
    ...known,
    other_bytes: Math.max(0, capacity.usableBytes - knownBytes),
    measuring: !(await meter.isCurrent()),
  };
}

/**
 * Returns true if the usable space depends on a store of unknown size. A store of unknown size does not matter while
 * the other disks set the limit.
 */
export function isSpaceUnknown(disks: readonly DiskReport[], usableBytes: number): boolean {
  const data = disks.filter(({ role }) => role === 'data');
  const knownBytes = data.reduce((sum, each) => sum + (each.size_unknown === true ? 0 : each.size_bytes), 0);
  return data.some((each) => each.size_unknown === true && usableBytes > Math.max(knownBytes, each.size_bytes / 2));
}

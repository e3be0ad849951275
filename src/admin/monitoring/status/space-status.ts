/**
 * Divides a pool's usable space by what it is used for. All figures are in the terms of the standard class, like those
 * of df.
 */
import type { PoolNamespace } from '../../../engine/filesystem/pool-namespace.js';
import type { SpaceFigures } from '../../../engine/namespace/content/space.js';
import type { SpaceReport } from '../api/space-report.js';

export async function reportSpace(
  { space, meter }: Pick<PoolNamespace, 'space' | 'meter'>,
  capacity: SpaceFigures,
): Promise<SpaceReport> {
  const totals = await space.totalsOf();
  const known = {
    live_bytes: space.userBytesOf(totals.liveDiskBytes),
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

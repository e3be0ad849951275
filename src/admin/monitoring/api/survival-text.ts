/** Words what a pool survives. The console shares this file, so it needs nothing of Node. */
import { plural } from '../../../base/plural.js';
import type { StatusReport } from './status-report.js';

export function survivalSentence({
  pool,
  disks_may_fail: disks,
  survival,
}: Pick<StatusReport, 'pool' | 'disks_may_fail' | 'survival'>): string {
  if (disks === undefined || survival?.known === false) {
    return `It is not known yet how many lost disks pool "${pool}" survives.`;
  }
  if (disks === 0) return `Pool "${pool}" may lose data if a disk fails.`;
  const zones = survival?.zones_may_fail ?? undefined;
  let ofZones = '';
  if (zones === 0) ofZones = ', but not that of every zone';
  else if (zones !== undefined) ofZones = ` or ${plural(zones, 'zone')}`;
  const device =
    survival?.on_one_device === true ? ' It does not survive the loss of the one device that holds them all.' : '';
  return `Pool "${pool}" now survives the loss of any ${plural(disks, 'disk')}${ofZones}.${device}`;
}

/** Says how many zones a new pool or cluster may lose. */
import type { Code } from '../../base/values/code.js';
import { type PlacedDisk, sharingDevices } from './devices.js';
import { FailureDomains, spreadNewBlobs } from './survival.js';

export async function describeZoneLoss(code: Code, disks: readonly PlacedDisk[]): Promise<string> {
  const members = disks.map((disk, number) => ({ ...disk, number }));
  const shared = await sharingDevices(members);
  // As in the status, a pool that lies wholly on one device counts its directories. Another warning names that device.
  const isOnOneDevice = shared.some((group) => group.length === members.length);
  const domains = new FailureDomains(members, isOnOneDevice ? [] : shared).withZones();
  const lost = domains.survived([spreadNewBlobs(members, code)]);

  const zones = new Set(members.map(({ zone, number }) => zone ?? number));
  const unnamed = disks.some(({ zone }) => zone === undefined)
    ? ' A disk without a zone counts as a zone of its own.'
    : '';
  if (lost > 0) return `Any ${lost} of the ${zones.size} zones may be lost without losing data.${unnamed}`;
  const cause = code.m === 0 ? 'the data has no redundancy' : 'too many disks fail together';
  return `No zone may be lost: ${cause}.${unnamed}`;
}

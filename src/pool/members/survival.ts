/**
 * Computes how many losses a pool survives. Every figure for a whole pool comes from `FailureDomains.survived` (I15).
 * It assumes the worst case that the evidence allows, so a pool may survive more than it says, and never less. Whatever
 * asks whether the pool can do without a disk gets its answer from this file too: `spareOfNewBlobs` for writes, and
 * `spareOfBlob` for what is stored.
 */
import type { DiskNumber } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import type { Code } from '../../base/values/code.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import type { PoolMember, Membership } from '../../data/disk/identity/membership.js';
import { describeVoters } from '../../metadata/quorum/change-membership.js';
import { zoneLimit } from '../../data/storage/disks/placement.js';

/** Describes where the shards of some blobs, or the copies of the index, may lie. A disk has at most one of a blob. */
export interface Spread {
  readonly disks: ReadonlySet<DiskNumber>;
  /** How many shards or copies a blob or the index can lose. */
  readonly spare: number;
  /** The most shards or copies of one blob, or of the index, in one zone. */
  readonly zoneShards: number;
}

type Zoned = Pick<PoolMember, 'number' | 'zone'>;

/** Divides the members of a pool into groups that fail together. */
export class FailureDomains {
  readonly #domains: readonly (readonly Zoned[])[];

  /** @param together groups of disks that share a cause of failure; groups that overlap become one */
  constructor(
    private readonly members: readonly Zoned[],
    private readonly together: readonly (readonly DiskNumber[])[] = [],
  ) {
    this.#domains = together.reduce(
      (domains, group) => {
        const joined = domains.filter((domain) => domain.some(({ number }) => group.includes(number)));
        return [...domains.filter((domain) => !joined.includes(domain)), joined.flat()];
      },
      members.map((member) => [member]),
    );
  }

  /** Returns the domains in which the disks of a zone fail together too. */
  withZones(): FailureDomains {
    const zones = [...new Set(this.members.flatMap(({ zone }) => zone ?? []))];
    const groups = zones.map((name) => this.members.flatMap(({ zone, number }) => (zone === name ? number : [])));
    return new FailureDomains(this.members, [...this.together, ...groups]);
  }

  /** Returns the most shards that one blob can have on these disks. */
  shardsOn(disks: readonly DiskNumber[], spread: Spread): number {
    return shardsIn(this.members, spread, (number) => disks.includes(number));
  }

  /** Returns how many domains can fail, in any combination, after the disks in `lost` have. */
  survived(spreads: readonly Spread[], lost: readonly DiskNumber[] = []): number {
    const counts = spreads.map((spread) => {
      let spare = spread.spare - this.shardsOn(lost, spread);
      const costs = this.#domains.map((domain) => shardsIn(domain, spread, (number) => !lost.includes(number)));
      return costs.sort((a, b) => b - a).filter((cost) => (spare -= cost) >= 0).length;
    });
    return Math.min(...counts);
  }
}

function shardsIn(
  members: readonly Zoned[],
  { disks, zoneShards }: Spread,
  counts: (disk: DiskNumber) => boolean,
): number {
  const inZones = new Map<string | number, number>();
  for (const { number, zone = number } of members) {
    if (disks.has(number) && counts(number)) inZones.set(zone, Math.min(zoneShards, (inZones.get(zone) ?? 0) + 1));
  }
  return [...inZones.values()].reduce((sum, shards) => sum + shards, 0);
}

/** Returns the `Spread` of something that has full copies on `copies` of these members. */
export function spreadCopies(members: readonly Pick<PoolMember, 'number'>[], copies = members.length): Spread {
  return { disks: new Set(members.map(({ number }) => number)), spare: copies - 1, zoneShards: Infinity };
}

/** Returns where a durable change lies while all members are healthy. One copy is enough to read the pool. */
export function indexSpread(membership: Membership): Spread {
  const voters = membership.members.filter(({ voter }) => voter);
  if (!voters.some(({ directory }) => isStoreAddress(directory))) {
    return spreadCopies(voters, describeVoters(membership).acknowledgements);
  }
  // The voter of a cluster's partition is etcd. Its log continues a checkpoint that is on m + 1 stores.
  const stores = membership.members.filter(({ role, state }) => role === 'data' && state === 'active');
  const copies = Math.min(stores.length, membership.m + 1);
  return { ...spreadCopies(stores, copies), zoneShards: zoneLimitOf(stores, copies, 0) };
}

/** Returns where the new blobs of a code lie, if `targets` take them. */
export function spreadNewBlobs(targets: readonly Zoned[], { k, m }: Code): Spread {
  return { ...spreadCopies(targets), spare: m, zoneShards: zoneLimitOf(targets, k, m) };
}

/**
 * Returns how many losses a new blob survives if only the disks in `left` can take its shards. It is m if the code fits
 * on them, and negative if they cannot store a blob.
 */
export function spareOfNewBlobs(targets: readonly Zoned[], code: Code, left: readonly Zoned[]): number {
  const places = shardsIn(left, { ...spreadNewBlobs(targets, code), disks: spreadCopies(left).disks }, () => true);
  return Math.min(code.m, places - code.k);
}

/**
 * Returns how many more losses a stored blob survives without its `bad` shards and those on other disks than `left`. It
 * may be negative.
 */
export function spareOfBlob({ k, shards }: Location, bad: readonly number[], left: ReadonlySet<DiskNumber>): number {
  return shards.filter(({ disk }, shard) => left.has(disk) && !bad.includes(shard)).length - k;
}

/** Returns how many shards of a new blob the placement may put into one zone. */
function zoneLimitOf(members: readonly Zoned[], k: number, m: number): number {
  return zoneLimit(
    members.map(({ number, zone }) => ({ disk: number, zone })),
    k,
    m,
  );
}

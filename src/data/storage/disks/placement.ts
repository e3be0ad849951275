/**
 * Chooses the disks for a blob's shards. The disks are distinct, no zone gets more than its limit, and each disk is
 * chosen with a probability proportional to its free space, so that disks of different sizes fill up together. These
 * are pure functions.
 *
 * Each disk gets the probability λ × free, capped at 1, and the disks of a zone are together capped at the zone's
 * limit. λ is chosen so that the probabilities add up to the number of shards. Systematic sampling then picks the
 * disks: they are laid end to end on a line, zone by zone in random order, each as long as its probability, and marks
 * are placed at a random start and at every 1 from there. An interval of length L holds at most ⌈L⌉ marks, so no disk
 * is chosen twice and no zone exceeds its limit.
 */
import { assert, must } from '../../../base/assert.js';
import type { Random } from '../../../base/async/clock.js';
import type { DiskNumber } from '../../../base/data/ids.js';

/** A disk that could take a shard. */
export interface ShardTarget {
  readonly disk: DiskNumber;
  /** Disks in the same zone can fail together. A disk without a zone forms a zone of its own. */
  readonly zone: string | undefined;
  /** Bytes left for shards, at least 1. */
  readonly freeBytes: number;
}

/** A disk and its zone. */
export type Zoned = Pick<ShardTarget, 'disk' | 'zone'>;

interface Zone {
  readonly limit: number;
  readonly members: { readonly candidate: ShardTarget; share: number }[];
}

/** The key of a disk's zone. */
export function zoneKey({ disk, zone }: Zoned): string {
  return zone === undefined ? `disk ${disk}` : `zone ${zone}`;
}

function countZones(disks: readonly Zoned[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const disk of disks) counts.set(zoneKey(disk), (counts.get(zoneKey(disk)) ?? 0) + 1);
  return counts;
}

/**
 * Returns how many more shards of a blob fit on `disks`, if a zone holds at most `limit` and the `taken` disks hold one
 * each.
 */
export function shardsThatFit(disks: readonly Zoned[], limit: number, taken: readonly Zoned[] = []): number {
  const used = countZones(taken);
  let sum = 0;
  for (const [zone, count] of countZones(disks)) sum += Math.max(0, Math.min(count, limit - (used.get(zone) ?? 0)));
  return sum;
}

/**
 * Returns how many shards of one blob may share a zone. This is m, so that losing a zone loses no data. If the pool has
 * too few zones for that, it is the smallest number that lets all shards fit.
 */
export function zoneLimit(members: readonly Zoned[], k: number, m: number): number {
  let limit = Math.max(1, m);
  while (limit < k + m && shardsThatFit(members, limit) < k + m) limit++;
  return limit;
}

function shuffle<T>(items: T[], random: Random): T[] {
  for (let i = items.length - 1; i > 0; i--) {
    const j = random.below(i + 1);
    const held = must(items[i], 'within');
    items[i] = must(items[j], 'within');
    items[j] = held;
  }
  return items;
}

function makeZones(candidates: readonly ShardTarget[], limit: number, taken: readonly Zoned[]): Zone[] {
  const used = countZones(taken);
  const zones = new Map<string, Zone>();
  for (const candidate of candidates) {
    const key = zoneKey(candidate);
    const left = limit - (used.get(key) ?? 0);
    if (left <= 0) continue;
    const zone = zones.getOrInsertComputed(key, () => ({ limit: left, members: [] }));
    zone.members.push({ candidate, share: 0 });
  }
  return [...zones.values()];
}

/** Sets each member's share for one λ and returns the sum. */
function setShares(zones: readonly Zone[], lambda: number): number {
  let total = 0;
  for (const zone of zones) {
    let sum = 0;
    for (const member of zone.members) {
      member.share = Math.min(1, lambda * member.candidate.freeBytes);
      sum += member.share;
    }
    if (sum > zone.limit) {
      for (const member of zone.members) member.share *= zone.limit / sum;
      sum = zone.limit;
    }
    total += sum;
  }
  return total;
}

/** Finds the λ under which the shares add up to `count`. */
function balance(zones: readonly Zone[], count: number): void {
  let low = 0;
  let high = 1;
  for (const zone of zones) {
    for (const { candidate } of zone.members) high = Math.max(high, 1 / candidate.freeBytes);
  }
  for (let step = 0; step < 80; step++) {
    const middle = (low + high) / 2;
    if (setShares(zones, middle) < count) low = middle;
    else high = middle;
  }
  setShares(zones, high);
}

/**
 * Chooses `count` of the candidates, or as many as distinct disks and the zone limit allow.
 * @param limit the most shards of this blob that a zone may hold
 * @param taken the disks that already hold shards of this blob; they must not be among the candidates
 */
export function choosePlaces(
  candidates: readonly ShardTarget[],
  count: number,
  limit: number,
  taken: readonly Zoned[],
  random: Random,
): DiskNumber[] {
  const zones = shuffle(makeZones(candidates, limit, taken), random);
  const wanted = Math.min(count, shardsThatFit(candidates, limit, taken));
  if (wanted <= 0) return [];
  balance(zones, wanted);
  const chosen = new Set<DiskNumber>();
  let mark = (random.below(2 ** 30) + 0.5) / 2 ** 30;
  let end = 0;
  const perZone = new Map<Zone, number>();
  const choose = (zone: Zone, disk: DiskNumber): void => {
    chosen.add(disk);
    perZone.set(zone, (perZone.get(zone) ?? 0) + 1);
  };
  for (const zone of zones) {
    for (const { candidate, share } of shuffle(zone.members, random)) {
      end += share;
      if (mark >= end || chosen.size >= wanted || (perZone.get(zone) ?? 0) >= zone.limit) continue;
      choose(zone, candidate.disk);
      mark += 1;
    }
  }
  // What rounding of the shares left over.
  for (const zone of zones) {
    for (const { candidate } of zone.members) {
      if (chosen.size < wanted && !chosen.has(candidate.disk) && (perZone.get(zone) ?? 0) < zone.limit) {
        choose(zone, candidate.disk);
      }
    }
  }
  assert(chosen.size === wanted, () => `${chosen.size} of ${wanted} places`);
  return [...chosen];
}

/**
 * Sorts the disks by number and rotates them by `steps`, so that data and parity shards move from disk to disk with
 * each blob.
 */
export function rotate(disks: readonly DiskNumber[], steps: number): DiskNumber[] {
  const sorted = [...disks].sort((a, b) => a - b);
  const start = steps % Math.max(1, sorted.length);
  return [...sorted.slice(start), ...sorted.slice(0, start)];
}

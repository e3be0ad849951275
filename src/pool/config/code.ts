/** Chooses and validates the erasure code and the voters of a new pool. These are pure functions, called by `init`. */
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatCode, type Code } from '../../base/values/code.js';

/** Returns the default code for a number of disks. */
export function defaultCode(disks: number): Code {
  if (disks >= 12) return { k: 8, m: 4 };
  if (disks >= 9) return { k: 6, m: 3 };
  if (disks >= 6) return { k: 4, m: 2 };
  if (disks === 5) return { k: 3, m: 2 };
  if (disks === 4) return { k: 2, m: 2 };
  if (disks === 3) return { k: 2, m: 1 };
  if (disks === 2) return { k: 1, m: 1 };
  return { k: 1, m: 0 };
}

/**
 * Checks that the disks can hold a blob's k+m shards, with at most m of them in any zone.
 * @param zones the zone of each disk; undefined means a zone of its own
 * @throws OperatingError EINVAL
 */
export function checkCodeFitsDisks(code: Code, zones: readonly (string | undefined)[]): void {
  const needed = code.k + code.m;
  if (zones.length < needed) {
    throw new OperatingError(
      'EINVAL',
      `code ${formatCode(code)} needs ${plural(needed, 'disk')}, and ${plural(zones.length, 'is', 'are')} given`,
      {
        hint: `Give more disks, or choose a smaller code such as ${formatCode(defaultCode(zones.length))}.`,
      },
    );
  }
  if (code.m === 0) return;
  const sizes = new Map<string, number>();
  let places = 0;
  for (const zone of zones) {
    if (zone === undefined) places += 1;
    else sizes.set(zone, (sizes.get(zone) ?? 0) + 1);
  }
  for (const size of sizes.values()) places += Math.min(size, code.m);
  if (places < needed) {
    throw new OperatingError(
      'EINVAL',
      `the zones leave room for ${places} of the ${needed} shards of code ${formatCode(code)}, because a zone may hold at most ${code.m}`,
      {
        hint: 'Spread the disks over more zones, or choose a code with more parity.',
      },
    );
  }
}

/** The voters of a new pool. */
export interface VoterPlan {
  /** Indexes of the data disks that vote. */
  readonly data: readonly number[];
  /** Whether to create an extra witness in the state directory. */
  readonly ownWitness: boolean;
  /** How many voters can be lost without losing the majority. */
  readonly tolerated: number;
}

/**
 * Chooses 2m+1 voters, so that a majority survives the loss of any m: the given witnesses first, then data disks. If
 * there are too few and their number is even, a witness in the state directory makes it odd.
 * @param zones the zone of each data disk; the voters are spread evenly over the zones
 * @param stores the indexes of the disks that are stores, which cannot vote; witnesses may take their places
 * @throws OperatingError EINVAL if there are too many witnesses
 */
export function planVoters(
  code: Code,
  zones: readonly (string | undefined)[],
  witnesses: number,
  stores: readonly number[] = [],
  mayAddWitness = true,
): VoterPlan {
  const wanted = 2 * code.m + 1;
  const local = [...zones.keys()].filter((index) => !stores.includes(index));
  const allowed = stores.length === 0 ? code.m : Math.max(code.m, wanted - local.length);
  if (witnesses > allowed) {
    throw new OperatingError(
      'EINVAL',
      `${plural(witnesses, 'witness is', 'witnesses are')} too many for code ${formatCode(code)}`,
      {
        hint:
          allowed > code.m
            ? `It has ${plural(wanted, 'voter')}, so give at most ${allowed}.`
            : `Of its ${wanted} voters at most ${code.m} may be witnesses, so that the disks alone are a majority.`,
      },
    );
  }
  const data = spread(local.map((index) => zones[index]))
    .flatMap((rank) => local[rank] ?? [])
    .slice(0, wanted - witnesses);
  const voters = data.length + witnesses;
  const ownWitness = mayAddWitness && voters < wanted && voters % 2 === 0;
  const total = voters + (ownWitness ? 1 : 0);
  return { data: [...data].sort((a, b) => a - b), ownWitness, tolerated: Math.floor((total - 1) / 2) };
}

/** Returns the number of voters, each of which holds a copy of the index. */
export function countVoters({ data, ownWitness }: VoterPlan, witnesses: number): number {
  return data.length + witnesses + (ownWitness ? 1 : 0);
}

/**
 * Checks that a copy of the index is left after the loss of m voters (I7). Only a pool with stores can have too few.
 * @throws OperatingError EINVAL
 */
export function checkIndexCopies(code: Code, voters: number): void {
  if (voters > code.m) return;
  throw new OperatingError(
    'EINVAL',
    `code ${formatCode(code)} promises to survive ${plural(code.m, 'lost disk')}, ` +
      `but the index would have only ${plural(voters, 'copy', 'copies')}, because stores hold none`,
    {
      hint:
        `Give ${2 * code.m + 1} local directories with --witness or --disk, each on a device of its own. ` +
        'With --fewer-index-copies you accept that the loss of the index costs all changes since its last backup.',
    },
  );
}

/** Returns the disks' indexes in round-robin order of their zones. */
function spread(zones: readonly (string | undefined)[]): number[] {
  const seenInZone = new Map<string, number>();
  const ranked = zones.map((zone, index) => {
    const round = zone === undefined ? 0 : (seenInZone.get(zone) ?? 0);
    if (zone !== undefined) seenInZone.set(zone, round + 1);
    return { index, round };
  });
  return ranked.sort((a, b) => a.round - b.round || a.index - b.index).map(({ index }) => index);
}

/**
 * Decides which shards of a blob without digests are wrong although their checksums match.
 *
 * Any k shards define a complete stripe. A stripe is accepted only if the other shards confirm it so strongly that no
 * second stripe could be as close: if e shards differ from it, at least k + 2e trusted shards must have been read. The
 * search finds at most one wrong data shard.
 *
 * A parity shard after the first is degenerate if it is all zeros or equals a lower parity shard after the first. An
 * encoder that misreads ISA-L's tables stores exactly that, so such a shard is not trusted:
 *
 * - If only degenerate shards differ from the stripe, they are wrong.
 * - If a degenerate shard agrees with the stripe, data shards were probably reconstructed from it, and a majority vote
 *   would overwrite the last correct shard. The blob is then inconsistent, unless its data is patterned and all shards
 *   agree. Data is patterned if each data shard has fewer than eight distinct byte values or equals another; its
 *   correct parity can be degenerate.
 */
import type { Location } from '../../../base/data/location.js';
import type { ShardComparison } from '../../disk/device/stripe.js';
import type { ParityVerdict } from '../api/storage.js';

/** Compares the blob's shards with the stripe that the first k good ones in this order define. */
type Compare = (order: readonly number[]) => Promise<ShardComparison | undefined>;

/**
 * Compares a blob's parity with its data, and identifies the wrong shards if that is possible.
 * @param expected the shards that must be read for the verdict to be complete
 */
export async function judgeParity(
  location: Location,
  expected: readonly number[],
  compare: Compare,
): Promise<ParityVerdict> {
  const { k, m } = location;
  const all = location.shards.map((_, shard) => shard);
  const first = await compare(all);
  if (first === undefined) return { kind: 'unreadable' };
  const isComplete = ({ shards }: ShardComparison): boolean =>
    expected.every((wanted) => shards.some(({ shard }) => shard === wanted));
  const decided = (comparison: ShardComparison): ParityVerdict => ({
    kind: 'decided',
    complete: isComplete(comparison),
    digests: comparison.digests,
    wrong: comparison.shards.filter(({ differs }) => differs).map(({ shard }) => shard),
  });
  // A disagreement is not settled by losing the shards that showed it.
  const isSettled = (comparison: ShardComparison): boolean =>
    isConfirmed(k, comparison) && (!location.inconsistent || comparison.shards.length === k + m);
  if (isSettled(first)) return decided(first);
  // One of the sources may be the wrong shard. Identifying it takes k + 2 shards that can be trusted.
  const trusted = first.shards.filter(({ degenerate }) => !degenerate).map(({ shard }) => shard);
  const suspects = trusted.length >= k + 2 ? trusted.slice(0, k) : [];
  for (const suspect of suspects) {
    const others = trusted.filter((shard) => shard !== suspect);
    const next = await compare([...others, ...all.filter((shard) => !others.includes(shard))]);
    // A shard that can no longer be read must not take its objection with it.
    if (next?.shards.length !== first.shards.length) return { kind: 'inconsistent', complete: false };
    if (isSettled(next)) return decided(next);
  }
  return { kind: 'inconsistent', complete: isComplete(first) };
}

function isConfirmed(k: number, { shards, patterned }: ShardComparison): boolean {
  // Zeros and repeating patterns can have correct parity that is degenerate, but then all shards agree.
  if (shards.some(({ degenerate, differs }) => degenerate && !differs)) {
    return patterned && shards.every(({ differs }) => !differs);
  }
  const trusted = shards.filter(({ degenerate }) => !degenerate);
  return 2 * trusted.filter(({ differs }) => differs).length <= trusted.length - k;
}

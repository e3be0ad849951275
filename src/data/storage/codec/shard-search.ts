/** Chooses the shards to leave out when bytes with valid checksums turn out to be wrong. */

/**
 * The sets of shards that are tried for a chunk that fails to decode. This covers every set up to a 6+3 code, and any
 * pair up to 22 shards.
 */
const SHARD_SEARCH_TRIES_MAX = 256;

function* subsets(items: readonly number[], size: number): Generator<number[], void> {
  if (size === 0) {
    yield [];
  } else {
    for (const [index, item] of items.entries()) {
      for (const rest of subsets(items.slice(index + 1), size - 1)) yield [item, ...rest];
    }
  }
}

/**
 * Yields sets of shards without which k remain, the smallest first. If a read without one set is the first to succeed,
 * all of that set's shards are wrong, because a smaller set would have been enough otherwise. The first set is empty:
 * the failed read may have used parity only because a disk was late.
 * @param shards the shards that can be read
 * @param holders the data shards that hold the range. They are the likeliest to be wrong.
 */
export function* suspectSets(
  shards: readonly number[],
  holders: readonly number[],
  k: number,
): Generator<number[], void> {
  const ordered = [
    ...shards.filter((shard) => holders.includes(shard)),
    ...shards.filter((shard) => !holders.includes(shard)),
  ];
  let tries = 0;
  for (let size = 0; size <= shards.length - k; size++) {
    for (const set of subsets(ordered, size)) {
      if (tries === SHARD_SEARCH_TRIES_MAX) return;
      tries++;
      yield set;
    }
  }
}

/** Binary search in sorted arrays. */

/** Returns the first index for which `isBefore` is false, or `length`. It must be false for all later indexes too. */
export function partitionPoint(length: number, isBefore: (at: number) => boolean): number {
  let low = 0;
  let high = length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * Returns how many of the ascending values are at most `value`. For ranges, an odd number means that one of them
 * contains it.
 */
export function rank<T extends number | string>(sorted: readonly T[], value: T): number {
  return partitionPoint(sorted.length, (at) => (sorted[at] as T) <= value);
}

/** Returns how many of the keys are below `key`. */
export function countBelow(keys: readonly string[], key: string | undefined): number {
  const count = key === undefined ? keys.length : rank(keys, key);
  return count > 0 && keys[count - 1] === key ? count - 1 : count;
}

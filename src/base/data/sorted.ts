/** Binary search in sorted arrays. */

/** Returns how many of the ascending values are at most `value`. For ranges, an odd number means that one of them contains it. */
export function rank<T extends number | string>(sorted: readonly T[], value: T): number {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((sorted[middle] as T) <= value) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns how many of the keys are below `key`. */
export function countBelow(keys: readonly string[], key: string | undefined): number {
  const count = key === undefined ? keys.length : rank(keys, key);
  return count > 0 && keys[count - 1] === key ? count - 1 : count;
}

/** Grammatical number in messages. */

/**
 * Returns a count with the words that agree with it: "1 blob", "2 blobs".
 * @param many needed unless it is `one` with an "s", as in `plural(n, 'disk is', 'disks are')`
 */
export function plural(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}

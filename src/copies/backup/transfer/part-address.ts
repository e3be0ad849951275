/** The backup of a whole cluster has a repository or a mirror for each partition, below its address. */

/** Returns the address of one partition's backup, given that of the whole cluster. */
export function partAddress(whole: string, partition: number): string {
  // The path of a store's address ends at its query.
  const endOfPath = whole.startsWith('s3://') ? /(?<!\/)\/*(?=\?|$)/ : /(?<!\/)\/*$/;
  return whole.replace(endOfPath, `/partition-${partition}`);
}

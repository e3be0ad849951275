/** The backup of a whole cluster has a repository or a mirror for each partition, below its address. */

export const partAddress = (whole: string, partition: number): string =>
  whole.replace(whole.startsWith('s3://') ? /\/*(?=\?|$)/ : /\/*$/, `/partition-${partition}`);

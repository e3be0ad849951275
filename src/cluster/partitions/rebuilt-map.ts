/** Derives the bucket map from the recovered indexes, which are of different times. */
import { listLayoutHolders, wholeLayout, type BucketLayout } from '../../base/data/bucket-layout.js';

export interface RebuiltMap {
  readonly layouts: readonly BucketLayout[];
  /**
   * A bucket that was deleted and created again can be in two indexes. These are the copies that the map does not lead
   * to.
   */
  readonly shadowed: readonly { readonly bucket: string; readonly partition: number }[];
}

/**
 * Returns the layout of each bucket, and the copies of buckets that it leaves out. The newest layout counts. A
 * checkpoint of each owner has its keys, because a move waits for that before it changes the layout.
 */
export function rebuiltMap(
  partitions: readonly { readonly buckets: readonly string[]; readonly layouts: readonly BucketLayout[] }[],
): RebuiltMap {
  const newest = new Map<string, BucketLayout>();
  for (const [partition, { buckets, layouts }] of partitions.entries()) {
    for (const layout of [...layouts, ...buckets.map((name) => wholeLayout(name, partition))]) {
      if (layout.generation > (newest.get(layout.name)?.generation ?? -1)) newest.set(layout.name, layout);
    }
  }
  const holders = new Map([...newest].map(([name, layout]) => [name, listLayoutHolders(layout)]));
  const shadowed = partitions.flatMap(({ buckets }, partition) =>
    buckets.flatMap((bucket) => (holders.get(bucket)?.includes(partition) === true ? [] : { bucket, partition })),
  );
  return { layouts: [...newest.values()], shadowed };
}

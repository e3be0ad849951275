/** Tells a mount where buckets are, so that it can show the whole cluster as one tree. */
import type { BucketLayout } from '../../../base/data/bucket-layout.js';
import { systemClock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import type { PoolNamespace } from '../../../engine/filesystem/pool-namespace.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import { findAllNames, findEntryName } from '../../../engine/namespace/transactions/entry-names.js';
import { followDirectories } from '../../../engine/namespace/tree/mirror-directories.js';
import type { BucketCalls, Served, SplitPath } from '../protocol.js';
import { showAttributes, type CallContext } from './call-context.js';

/** The partition's view of the bucket map. */
export interface BucketLayouts {
  readonly partition: number;
  /** Reads the map in etcd. */
  find(bucket: string): Promise<BucketLayout | undefined>;
}

/** Returns the path of a directory if it lies in a split bucket. */
export async function findSplitPath({ metadataStore }: PoolNamespace, ino: Ino): Promise<SplitPath | undefined> {
  const { splitBuckets, index } = metadataStore;
  const top = await splitBuckets.around(ino);
  const bucket = top === undefined ? undefined : splitBuckets.get(top)?.name;
  if (bucket === undefined) return undefined;
  const path: string[] = [];
  for (let at = ino; at !== top;) {
    const row = (await metadataStore.inode(at)) ?? refuse('ESTALE', 'the directory has moved to another partition');
    const name = (await findEntryName(index, row)) ?? (await findAllNames(index, systemClock, row))[0]?.name;
    path.unshift(name ?? refuse('ESTALE', 'the directory has moved to another partition'));
    at = row.parent;
  }
  return { bucket, path };
}

export function bucketCalls(context: CallContext, layouts: BucketLayouts): Served<BucketCalls> {
  const { metadataStore, objects } = context.pool;
  const { splitBuckets } = metadataStore;
  return {
    layout: (bucket) => layouts.find(bucket),
    bucketDirectory: async (name, path) => {
      const top = objects.buckets.get(name)?.directory;
      if (top === undefined) return undefined;
      const { directory, depth } = await followDirectories(metadataStore, top, path);
      if (depth < path.length) return undefined;
      if (splitBuckets.get(top) !== undefined) context.notes.uncached.push(directory);
      return showAttributes(context, await context.namespace.getattr(directory));
    },
    buckets: () => {
      const isPrimary = (directory: Ino): boolean =>
        (splitBuckets.layoutOf(directory)?.primary ?? layouts.partition) === layouts.partition;
      const own = objects.buckets.all().filter(({ directory }) => isPrimary(directory));
      return own.map(({ name, directory }) => ({ name, ino: directory }));
    },
  };
}

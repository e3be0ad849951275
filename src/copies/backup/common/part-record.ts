/**
 * What a point of one partition records about its cluster, so that a restore can put the partitions' points together.
 */
import * as v from 'valibot';
import {
  ALL_KEYS,
  intersection,
  isSplit,
  KEYS_END,
  type KeySpan,
  otherSpans,
} from '../../../base/data/bucket-layout.js';
import { count, type Infer, text, texts } from '../../../base/data/schemas.js';
import { tableRows } from '../../../metadata/index/schema/table-rows.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import type { SavedState } from '../../../engine/history/snapshots/saved-state.js';
import { StatePaths } from '../../../engine/history/snapshots/state-paths.js';
import { toText } from '../../../engine/objects/keys.js';
import type { BackupContext, BackupCluster } from './backup-context.js';
import { type OwnedRanges, spansSchema } from './owned-ranges.js';

export const partRecordSchema = v.object({
  /** The id of partition 0. An address may also hold the points of a cluster that this one has replaced. */
  id: v.optional(text),
  partition: count,
  partitions: count,
  /** Each path leads from the root of the partition. Without `spans`, the point has all keys. */
  buckets: v.array(v.object({ name: text, path: texts, spans: v.optional(spansSchema) })),
  /** The buckets of the other partitions, as far as those have answered. */
  elsewhere: texts,
});
/** The partition that a point belongs to, and the buckets and ranges of keys that the point has. */
export type PartRecord = Infer<typeof partRecordSchema>;

/** Returns the intersection of two lists of key ranges. */
export function commonSpans(a: readonly KeySpan[], b: readonly KeySpan[]): KeySpan[] {
  return a.flatMap((one) => b.map((other) => intersection(one, other))).filter(({ start, end }) => start < end);
}

export function formatKeySpan({ start, end }: KeySpan): string {
  const from = JSON.stringify(toText(start));
  const before = JSON.stringify(toText(end));
  if (start === '') return end === KEYS_END ? 'all keys' : `the keys before ${before}`;
  return end === KEYS_END ? `the keys from ${from} on` : `the keys from ${from} up to ${before}`;
}

/**
 * Returns a function that tells which keys this partition has owned ever since this call. A snapshot does not hold the
 * layouts, so the two calls enclose its creation.
 */
export function watchOwnership({ pool }: BackupContext): () => OwnedRanges {
  const { buckets, splitBuckets } = pool.namespace.metadataStore;
  const read = (): Map<string, readonly KeySpan[] | undefined> =>
    new Map(
      [...buckets.values()].map(({ name, directory }) => {
        const layout = splitBuckets.layoutOf(directory);
        const spans = splitBuckets.ownSpans(directory);
        return [name, layout !== undefined && (isSplit(layout) || spans.length === 0) ? spans : undefined];
      }),
    );
  const before = read();
  return () =>
    [...read()].flatMap(([name, now]) => {
      // Undefined stands for all keys. Of a new bucket that is not owned whole, no key was owned all along.
      const isNewPart = !before.has(name) && now !== undefined;
      const then = isNewPart ? [] : before.get(name);
      if (then === undefined && now === undefined) return [];
      return { name, spans: commonSpans(then ?? [ALL_KEYS], now ?? [ALL_KEYS]) };
    });
}

export async function buildPartRecord(
  backupContext: BackupContext,
  cluster: BackupCluster,
  state: SavedState,
  owned: OwnedRanges,
): Promise<PartRecord> {
  const paths = new StatePaths(state, backupContext.clock);
  const buckets = new Array<PartRecord['buckets'][number]>();
  for await (const { name, directory } of tableRows(state, 'bucket', backupContext.clock)) {
    const entry = directory === ROOT_INO ? undefined : await paths.directory(directory);
    const path = directory === ROOT_INO ? [] : entry && (await paths.pathOf(entry));
    if (path !== undefined) {
      buckets.push({ name, path: [...path], spans: owned.find((each) => each.name === name)?.spans });
    }
  }
  return {
    id: await cluster.id(),
    partition: cluster.partition,
    partitions: cluster.partitions(),
    buckets,
    elsewhere: await cluster.otherBuckets(),
  };
}

/** Returns a sentence for each bucket at, above or below a path of which the point has only some keys. */
export function partNotes({ partition, buckets }: PartRecord, path: readonly string[]): string[] {
  return buckets.flatMap(({ name, path: own, spans }) => {
    if (spans === undefined || otherSpans(spans).length === 0) return [];
    const isElsewhere = own.some((each, at) => at < path.length && each !== path[at]);
    if (isElsewhere) return [];
    const lacking = otherSpans(spans).map(formatKeySpan).join(' and ');
    return `The bucket "${name}" was split, and this is only the part of partition ${partition}. It lacks ${lacking}.`;
  });
}

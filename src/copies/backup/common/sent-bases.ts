/**
 * Remembers the snapshots that `ostraka send` has sent last, so that the snapshot schedule keeps them as the bases of
 * the next streams.
 */
import * as v from 'valibot';
import { count, text } from '../../../base/data/schemas.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { decodeSetting, encodeSetting, sentBasesKey } from '../../../metadata/index/schema/pool-rows.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';

/** The row remembers this many trees. Each keeps at most two snapshots. */
const TREES_MAX = 64;

const rowSchema = v.pipe(text, v.parseJson(), v.array(v.object({ tree: text, snapshots: v.array(count) })));

async function read(index: Pick<IndexStore, 'get'>): Promise<v.InferOutput<typeof rowSchema>> {
  const value = await index.get(sentBasesKey());
  const parsed = v.safeParse(rowSchema, value && decodeSetting(value));
  return parsed.success ? parsed.output : [];
}

/** Returns the ids of the snapshots that are kept as the bases of future streams. */
export async function sentBases(index: Pick<IndexStore, 'get'>): Promise<ReadonlySet<number>> {
  const trees = await read(index);
  return new Set(trees.flatMap(({ snapshots }) => snapshots));
}

/**
 * Records the scheduled snapshots of the latest stream of a tree. The sender does not learn whether a stream has
 * arrived, so its base is kept too.
 * @param tree a short name of the directory
 */
export async function recordSent(
  index: IndexStore,
  tree: string,
  sent: readonly (Snapshot | undefined)[],
): Promise<void> {
  const snapshots = sent.flatMap((each) => (each?.scheduled === true ? [each.id] : []));
  if (snapshots.length === 0 && !(await read(index)).some((each) => each.tree === tree)) return;
  await index.transact(async (tx) => {
    const known = await read(tx);
    const trees = known.filter((each) => each.tree !== tree);
    if (snapshots.length > 0) trees.push({ tree, snapshots });
    const json = JSON.stringify(trees.slice(-TREES_MAX));
    tx.put(sentBasesKey(), encodeSetting(json));
  });
  await index.durable();
}

/**
 * Keeps Object Lock effective. A bucket retains each object from its upload on, but a new point needs packs that are
 * much older than its manifest. Their retention is therefore extended before the manifest is written.
 */
import { inParallel } from '../../../base/async/in-parallel.js';
import { headerObjects } from './header.js';
import { REQUESTS_MAX } from '../limits.js';
import { Marks } from './marks.js';
import { coversAll, type ListedPack, listPacks, type PackObject, packRunPrefix } from './packs/pack-format.js';
import type { RepositoryDependencies } from './dependencies.js';
import type { NodeRef } from './tree.js';

/** Retention is extended by this share more than needed, so that most transfers extend only their own packs. */
const RETENTION_SLACK = 0.5;
/** The share of the retention that allows for the time of the extension, and for a store whose clock is ahead. */
const RETENTION_MARGIN = 0.1;

/**
 * Returns the newest generations that are authentic and hold the needed ranges, oldest first. If there are too few, it
 * returns all.
 */
export async function currentGenerations(
  { packs }: RepositoryDependencies,
  { id, generations }: ListedPack,
  marks: Marks,
): Promise<readonly PackObject[]> {
  const needed = marks.packs.get(id) ?? [];
  const copies = marks.copiesOf(id);
  if (generations.length <= copies) return generations;

  const current: PackObject[] = [];
  for (const generation of generations.toReversed()) {
    const pack = await packs.tryToOpen(generation);
    if (!coversAll(pack?.ranges ?? [], needed)) continue;
    current.unshift(generation);
    if (current.length === copies) return current;
  }
  return generations;
}

/**
 * Returns until when all that a tree needs is retained, or 0 if the bucket retains nothing.
 * @param knownSeconds until when the packs of runs before `run` are retained
 */
export async function retainPoint(
  store: RepositoryDependencies,
  root: NodeRef,
  run: number,
  knownSeconds: number,
): Promise<number> {
  const { objects } = store;
  const { retention } = objects.protection;
  if (retention === undefined) return 0;
  const after = (share: number): number => store.clock.now().seconds + Math.ceil((1 + share) * retention.seconds);
  const isKnown = knownSeconds >= after(RETENTION_MARGIN);
  const untilSeconds = isKnown ? knownSeconds : after(RETENTION_SLACK);
  // A repair or a change of the key may have written new copies.
  for (const header of await headerObjects(objects, store.sealer)) await objects.retain(header, untilSeconds);
  if (isKnown) {
    for await (const page of objects.pages('packs/')) {
      const newPacks = page.filter(({ key }) => key >= packRunPrefix(run));
      await inParallel(newPacks, REQUESTS_MAX, (pack) => objects.retain(pack, knownSeconds));
    }
    return knownSeconds;
  }

  for await (const marks of Marks.passes(store, [root])) {
    for await (const page of listPacks(objects)) {
      await inParallel(page, REQUESTS_MAX, async (pack) => {
        if (marks.packs.has(pack.id)) {
          for (const object of await currentGenerations(store, pack, marks)) await objects.retain(object, untilSeconds);
        }
      });
    }
  }
  return untilSeconds;
}

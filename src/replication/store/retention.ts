/**
 * Keeps Object Lock effective. A bucket retains each object from its upload on, but a new point needs packs that are much older than its
 * manifest. Their retention is therefore extended before the manifest is written.
 */
import { inParallel } from '../../base/async/in-parallel.js';
import { isErrno } from '../../base/errors.js';
import { headerObjects } from './header.js';
import { REQUESTS_MAX, RETENTION_MARGIN, RETENTION_SLACK } from '../limits.js';
import { Marks } from './marks.js';
import { covers, eachRange, listPacks, type PackObject, type Ranges, runPrefix } from './packs/pack-format.js';
import type { StoreParts } from './parts.js';
import type { NodeRef } from './tree.js';

/** Returns the newest generation that is authentic and holds the ranges. If there is none, or only one, it returns the oldest. */
export async function currentGeneration(store: StoreParts, generations: readonly PackObject[], needed: Ranges): Promise<PackObject> {
  for (const generation of generations.slice(1).reverse())
    try {
      const { ranges } = await store.packs.open(generation);
      if ([...eachRange(needed)].every(([start, end]) => covers(ranges, start, end))) return generation;
    } catch (thrown) {
      if (!isErrno(thrown, 'EBADMSG')) throw thrown;
    }
  return generations[0] as PackObject;
}

/**
 * Returns until when all that a tree needs is retained, or 0 if the bucket retains nothing.
 * @param knownSeconds until when the packs of runs before `run` are retained
 */
export async function retainPoint(store: StoreParts, root: NodeRef, run: number, knownSeconds: number): Promise<number> {
  const { objects } = store;
  const { retention } = objects.protection;
  if (retention === undefined) return 0;
  const after = (share: number): number => store.clock.now().seconds + Math.ceil((1 + share) * retention.seconds);
  const isKnown = knownSeconds >= after(RETENTION_MARGIN);
  const untilSeconds = isKnown ? knownSeconds : after(RETENTION_SLACK);
  // A repair or a change of the key may have written new copies.
  for (const header of await headerObjects(objects, store.sealer)) await objects.retain(header, untilSeconds);
  if (isKnown) {
    for await (const page of objects.pages(runPrefix(run)))
      await inParallel(page, REQUESTS_MAX, (pack) => objects.retain(pack, knownSeconds));
    return knownSeconds;
  }
  for await (const marks of Marks.passes(store, [root]))
    for await (const page of listPacks(objects))
      await inParallel(page, REQUESTS_MAX, async ({ id, generations }) => {
        const needed = marks.packs.get(id);
        if (needed !== undefined) await objects.retain(await currentGeneration(store, generations, needed), untilSeconds);
      });
  return untilSeconds;
}

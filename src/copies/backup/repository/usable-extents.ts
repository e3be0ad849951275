/** Decides whether a new point may use extents that the index names. */
import { LRUCache } from 'lru-cache';
import { SUSPECTS_MAX } from '../limits.js';
import type { RepositoryDependencies } from './dependencies.js';
import {
  coversPackRange,
  type PackExtent,
  type PackId,
  type PackObject,
  type PackRanges,
  packRunNumber,
} from './packs/pack-format.js';
import { hasWholeSize } from './packs/pack-reader.js';

/** The bounds of the usable ranges that a transfer remembers, which is enough for 30,000 packs. */
const USABLE_CACHE_BOUNDS = 1_000_000;

/** What decides how thoroughly a pack is examined before a new point reuses its data. */
export interface ReuseRules {
  /** The packs from this run on are the transfer's own. */
  readonly run: number;
  /**
   * The suspect packs. They are read whole, as are the packs up to the run in the next field. Of any other, only the
   * index is read.
   */
  readonly suspects: ReadonlySet<PackId>;
  readonly unverifiedRun: number;
  /** Object Lock retains the packs of the base until then. */
  readonly retainedUntilSeconds: number;
}

/** What a pack costs in the cache, in bounds of ranges. */
const PACK_BOUNDS = 32;

export class UsableExtents {
  readonly #ranges = new LRUCache<PackId, PackRanges>({
    maxSize: USABLE_CACHE_BOUNDS,
    sizeCalculation: (ranges) => PACK_BOUNDS + ranges.length,
    fetchMethod: (id) => this.#examine(id),
    ignoreFetchAbort: true,
  });

  constructor(
    private readonly store: RepositoryDependencies,
    private readonly rules: ReuseRules,
  ) {}

  async has(extents: readonly PackExtent[]): Promise<boolean> {
    for (const { pack, offset, bytes } of extents) {
      if (packRunNumber(pack) >= this.rules.run) continue;
      const ranges = await this.#ranges.fetch(pack);
      if (!coversPackRange(ranges ?? [], offset, offset + bytes)) return false;
    }
    return true;
  }

  /** Only the newest generation counts, because a sweep deletes the others. */
  async #examine(id: PackId): Promise<PackRanges> {
    const { packs, objects, clock } = this.store;
    const { retainedUntilSeconds } = this.rules;
    const generations = await packs.generationsOf(id);
    const newest = generations.at(-1);
    if (newest === undefined || newest.isArchived === true) return [];
    if (retainedUntilSeconds > clock.now().seconds) await objects.retain(newest, retainedUntilSeconds);
    return this.#readable(id, newest);
  }

  async #readable(id: PackId, object: PackObject): Promise<PackRanges> {
    const { packs } = this.store;
    const { suspects, unverifiedRun } = this.rules;
    const isSuspect = suspects.size >= SUSPECTS_MAX || suspects.has(id) || packs.suspects.has(id);
    const pack = isSuspect || packRunNumber(id) <= unverifiedRun ? undefined : await packs.tryToOpen(object);
    if (pack !== undefined && hasWholeSize(pack, object)) return pack.ranges;

    const { isIntact, readable } = await packs.inspect(object);
    if (isIntact) return readable;
    // What is still readable in it may have used up its parity.
    packs.suspect(id);
    return [];
  }
}

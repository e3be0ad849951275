/**
 * Decides which runs of a checkpoint to merge, and which checkpoints the runs in the stores make up. It does no I/O.
 */
import { compareStored, type CheckpointRun } from './layout.js';

/**
 * A merge reads this many runs of one level, and holds a part of each. Four levels then cover 24 days of uninterrupted
 * changes.
 */
export const MERGE_RUNS = 32;
/**
 * How many of the newest runs of each level are left unmerged, so that a replica that was away reads little that it
 * already has.
 */
const UNMERGED_RUNS = 4;
/** The increments are merged into the full run when more than this share of all rows are deletions. */
const DELETED_SHARE_MAX = 1 / 3;
/**
 * The least age of an increment that is merged into the full run. Younger ones are left out, because a replica that
 * lacks one of its rows must load the whole index.
 */
const FULL_MERGE_AGE_SECONDS = 3600;

/** A planned merge of runs of a checkpoint. */
export interface Merge {
  /** The runs to merge, which are consecutive. */
  readonly runs: readonly CheckpointRun[];
  readonly level: number;
}

/**
 * Returns the merges that are due. They may overlap. A row is written once for each level, and the full run is written
 * again only if that drops many deleted rows.
 * @param fanIn the most runs in one merge
 */
export function dueMerges(runs: readonly CheckpointRun[], nowSeconds: number, fanIn = MERGE_RUNS): Merge[] {
  const merges: Merge[] = [];
  for (let start = 1, end = 1; start < runs.length; start = end) {
    const level = runs[start]?.level ?? 0;
    while (runs[end]?.level === level) end++;
    if (end - start >= fanIn + UNMERGED_RUNS) {
      merges.unshift({ runs: runs.slice(start, start + fanIn), level: level + 1 });
    }
  }
  // The clock may have been set back, or differ from that of an earlier leader.
  const old = runs.slice(
    0,
    runs.findLastIndex(({ seconds }) => Math.abs(nowSeconds - seconds) >= FULL_MERGE_AGE_SECONDS) + 1,
  );
  const total = (count: 'rows' | 'deletions'): number => old.reduce((sum, run) => sum + run[count], 0);
  if (total('deletions') > DELETED_SHARE_MAX * total('rows')) {
    // If they are too many for one merge, the newest are merged first.
    const last = old.slice(-fanIn);
    merges.push({ runs: last, level: last[0]?.level ?? 0 });
  }
  return merges;
}

/** A state of the index that the stores can restore. It has the name, the point and the time of its last run. */
export interface Chain extends Pick<CheckpointRun, 'name' | 'point' | 'seconds'> {
  readonly runs: readonly CheckpointRun[];
}

/**
 * Returns the shortest chain that ends with each run, if there is one. The most advanced comes first.
 * @param isFirst tells which runs may begin a chain
 */
export function findRunChains(
  runs: readonly CheckpointRun[],
  isFirst = ({ from }: CheckpointRun): boolean => from === undefined,
): Chain[] {
  const chains: Chain[] = [];
  const shortest = new Map<string, readonly CheckpointRun[]>();
  for (const run of runs.toSorted((a, b) => a.point.position - b.point.position)) {
    const { name, from, point, seconds } = run;
    const before = isFirst(run) ? [] : from && shortest.get(from.chain);
    if (before === undefined) continue;
    const chain = [...before, run];
    chains.push({ name, point, seconds, runs: chain });
    if (chain.length <= (shortest.get(point.chain)?.length ?? Infinity)) shortest.set(point.chain, chain);
  }
  return chains.sort(
    (a, b) => compareStored(b.point, a.point) || a.runs.length - b.runs.length || (a.name < b.name ? 1 : -1),
  );
}

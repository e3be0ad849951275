/**
 * Finds the points of a destination that may hold the last readable copy of its newest files. It goes by the points
 * alone, so the answer is the same on a machine that has written none of them.
 */
import type { PointReport } from './results.js';
import { isAmong } from './backup-context.js';

/** The fields of a point that say whose files, and which of them, the point holds. */
export type Holding = Pick<PointReport, 'point' | 'pool' | 'paths' | 'exclusions_id' | 'unconfirmed_since'>;

const pathsOf = ({ paths = ['/'] }: Holding): readonly string[] => paths;

/**
 * Returns the points with a directory that no later intact point of the same pool holds. A point after an unconfirmed
 * change of most files does not count as intact, and one with other exclusions may lack any file.
 * @param points oldest first
 */
export function lastCopies(points: readonly Holding[], damaged: readonly string[] = []): string[] {
  const intact: Holding[] = [];
  const found: string[] = [];
  for (const each of points.toReversed()) {
    const successors = intact.filter(
      ({ pool, exclusions_id: id }) => pool === each.pool && (id === undefined || id === each.exclusions_id),
    );
    const held = successors.flatMap(pathsOf);
    if (pathsOf(each).every((path) => isAmong(path, held))) continue;
    found.unshift(each.point);
    if (each.unconfirmed_since === undefined && !damaged.includes(each.point)) intact.push(each);
  }
  return found;
}

export function lastCopiesText(points: readonly string[]): string {
  return `${points.length === 1 ? 'point' : 'points'} ${points.join(', ')} may hold the last copy of some files`;
}

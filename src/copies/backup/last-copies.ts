/**
 * Finds the points of a destination that may hold the last readable copy of its newest files. It goes by the points
 * alone, so the answer is the same on a machine that has written none of them.
 */
import type { PointReport } from './results.js';
import { isAmong } from './site.js';

export type Holding = Pick<PointReport, 'point' | 'pool' | 'paths' | 'unconfirmed_since'>;

/**
 * Returns the points with a directory that no later intact point of the same pool holds. A point after an unconfirmed
 * change of most files does not count as intact.
 * @param points oldest first
 */
export function lastCopies(points: readonly Holding[], damaged: readonly string[] = []): string[] {
  const heldByPool = new Map<PointReport['pool'], readonly string[]>();
  const found: string[] = [];
  for (const { point, pool, paths = ['/'], unconfirmed_since: since } of points.toReversed()) {
    const held = heldByPool.get(pool) ?? [];
    const others = paths.filter((path) => !isAmong(path, held));
    if (others.length === 0) continue;
    found.unshift(point);
    if (since === undefined && !damaged.includes(point)) heldByPool.set(pool, [...held, ...others]);
  }
  return found;
}

export function lastCopiesText(points: readonly string[]): string {
  return `${points.length === 1 ? 'point' : 'points'} ${points.join(', ')} may hold the last copy of some files`;
}

/** The tables of a server that is a single process. */
import { LRUCache } from 'lru-cache';
import { OwnCounts } from '../../../base/data/counts.js';
import { noRefusals, type Refusals } from '../api/load.js';
import type { DueTimes, LoadTables } from '../api/shared-load.js';
import { RATES_KEPT } from './limits.js';

/**
 * Returns a rate limiter's table in this process's memory. The cache uses `maxSize`, which unlike `max` allocates
 * nothing in advance.
 */
export const ownDueTimes = (): DueTimes =>
  new LRUCache<string, number>({ maxSize: RATES_KEPT, sizeCalculation: () => 1 });

/** Returns tables of load that no other process shares. */
export function ownTables(refusals: Refusals = noRefusals()): LoadTables {
  return { processes: 1, refusals, counts: () => new OwnCounts(), dueTimes: ownDueTimes };
}

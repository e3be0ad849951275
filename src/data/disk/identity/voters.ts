/** What both the log and the storage layer know of voters: how many must sync an entry, and where a replica lies. */
import { assert } from '../../../base/assert.js';

/** The smallest number of voters that is more than half. */
export function majorityCount(voterCount: number): number {
  assert(voterCount >= 1, 'a pool has a voter');
  return Math.floor(voterCount / 2) + 1;
}

/**
 * The number of voters that must sync an entry: a majority, and at least m + 1 so that the entry survives the loss of
 * any m voters (I7). If there are fewer voters than that, all must sync it.
 */
export function acknowledgementsNeeded(voterCount: number, m: number): number {
  return Math.min(voterCount, Math.max(majorityCount(voterCount), m + 1));
}

/** The directory of a voter's durable replica. */
export const REPLICA_DIRECTORY = 'quorum/replica';

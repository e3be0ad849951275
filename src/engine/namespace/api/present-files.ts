/**
 * A pool that cannot take a snapshot sends its present files instead. Such a transfer fails with EAGAIN if the pool
 * changes meanwhile.
 */
import type { Time } from '../../../base/async/clock.js';
import type { Snapshot } from './snapshots.js';

/**
 * The name of the state that consists of the present files. Its sender cannot continue from it, because no snapshot
 * holds it.
 */
export const PRESENT_FILES = 'present-files';

/** Returns what stands for the live rows in `SendOptions`. */
export function presentFiles(created: Time): Snapshot {
  return {
    id: Infinity,
    slot: 0,
    name: PRESENT_FILES,
    created,
    heldUntilSeconds: 0,
    scheduled: false,
    deleted: false,
    full: true,
  };
}

/** Returns true if the value stands for the present files, and not for a real snapshot. */
export const isPresentState = ({ id }: Pick<Snapshot, 'id'>): boolean => id === Infinity;

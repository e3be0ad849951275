/** Helpers for the log point (position, epoch and checksum chain) that each replica stores. */
import { assert } from '../../../base/assert.js';
import type { LogPoint } from '../../quorum/api/state-machine.js';

/**
 * The length of a chain checksum. It repeats a constant of base/native/checksums.ts, which the replica threads do not
 * load.
 */
export const CHAIN_BYTES = 16;

/** The point before the first entry. */
export const emptyLogPoint: LogPoint = { position: 0, epoch: 0, chain: new Uint8Array(CHAIN_BYTES) };

/**
 * Asserts that a replica at `point` may apply the entry at `next`: the next position, and an epoch that does not go
 * back.
 */
export function follows(point: LogPoint | undefined, next: LogPoint): asserts point is LogPoint {
  assert(point !== undefined, 'a replica without a point cannot apply entries');
  assert(next.position === point.position + 1, () => `entry ${next.position} applied at ${point.position}`);
  assert(next.epoch >= point.epoch, () => `entry of epoch ${next.epoch} after epoch ${point.epoch}`);
}

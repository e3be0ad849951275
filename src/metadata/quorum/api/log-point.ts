/** Helpers for `LogPoint`, which identifies an entry and the whole history up to it. */
import { Buffer } from 'node:buffer';
import { sameBytes, CHECKSUM_BYTES } from '../../../base/native/checksums.js';
import type { LogPoint } from './state-machine.js';

/** The point of the empty history. */
export const originLogPoint: LogPoint = { position: 0, epoch: 0, chain: Buffer.alloc(CHECKSUM_BYTES) };

/**
 * Returns the point with a copy of its chain. An entry's chain is a view that would keep the record's whole buffer
 * alive.
 */
export function copyLogPoint(point: LogPoint): LogPoint {
  return { ...point, chain: Buffer.from(point.chain) };
}

/** Whether two points have the same position and chain, and therefore the same history. */
export function isSameLogPoint(a: LogPoint, b: LogPoint): boolean {
  return a.position === b.position && sameBytes(a.chain, b.chain);
}

/**
 * Positive if `a` is more advanced than `b`. As in Raft, the epoch of the last entry decides first, then the position.
 */
export function compareAdvance(a: LogPoint, b: LogPoint): number {
  return a.epoch - b.epoch || a.position - b.position;
}

/** Formats a point for a message. */
export function formatLogPoint(point: LogPoint): string {
  return `${point.position} (epoch ${point.epoch})`;
}

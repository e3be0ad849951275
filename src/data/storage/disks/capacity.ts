/**
 * Computes how much user data disks of given sizes can hold under a code. These are pure functions.
 *
 * Suppose each stripe has n shards, and all stripes together have T bytes per shard. A disk of r bytes contributes at
 * most min(r, T), because it holds at most one shard of a stripe, and a zone contributes at most limit × T. T fits if
 * the contributions add up to n × T (to see this, fill one disk after another and wrap around). The sum is concave in
 * T, so bisection finds the largest T.
 */
import { BLOB_BYTES_MAX } from '../../../base/limits.js';
import type { Code } from '../../../base/values/code.js';
import { bytesPerShard } from '../format/record.js';
import { RECORD_HEADER_BYTES } from '../limits.js';
import { shardsThatFit, zoneKey, type Zoned } from './placement.js';

/** A disk and the bytes on it that shards may take. */
export interface SizedDisk extends Zoned {
  readonly bytes: number;
}

/**
 * Returns the largest T (see the file header) for stripes of `shards` shards.
 * @param limit the most shards of one stripe that a zone may hold
 */
export function shardBytesThatFit(disks: readonly SizedDisk[], shards: number, limit: number): number {
  const zones = new Map<string, number[]>();
  for (const disk of disks) zones.getOrInsert(zoneKey(disk), []).push(disk.bytes);
  const fits = (each: number): boolean => {
    let sum = 0;
    for (const sizes of zones.values()) {
      sum += Math.min(
        limit * each,
        sizes.reduce((zone, bytes) => zone + Math.min(bytes, each), 0),
      );
    }
    // Where every disk gives all of `each`, both sides are the same but for rounding.
    return sum >= shards * each * (1 - 1e-12);
  };
  let low = 0;
  let high = disks.reduce((sum, disk) => sum + disk.bytes, 0) / shards;
  if (fits(high)) return high;
  // Each step halves the error: 60 of them find a byte in 2^60.
  for (let step = 0; step < 60; step++) {
    const middle = (low + high) / 2;
    if (fits(middle)) low = middle;
    else high = middle;
  }
  return low;
}

/**
 * Converts `each` bytes per shard to bytes of user data, given that every `shardBytes` need a header of `headerBytes`.
 */
export function userBytes(each: number, k: number, shardBytes: number, headerBytes: number): number {
  return Math.floor((each * k * shardBytes) / (shardBytes + headerBytes));
}

/** Returns the user data that fits. With too few disks for the code, blobs are written with fewer shards. */
export function usableBytes(disks: readonly SizedDisk[], { k, m }: Code, limit: number): number {
  const shards = Math.min(k + m, shardsThatFit(disks, limit));
  return shards < k
    ? 0
    : userBytes(shardBytesThatFit(disks, shards, limit), k, bytesPerShard(BLOB_BYTES_MAX, k), RECORD_HEADER_BYTES);
}

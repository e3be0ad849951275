/**
 * Computes how much of a blob extents cover, what space that takes, and what a repack would gain. These are pure
 * functions.
 */
import { blobContentBytes, type Location } from '../../../base/data/location.js';
import { KiB } from '../../../base/limits.js';
import type { BlobUsage, SpaceTotals } from '../../../metadata/index/schema/usage-rows.js';
import { isCompressed } from '../../../data/storage/codec/layout.js';
import { bytesPerRecord } from '../../../data/storage/format/record.js';
import { REPACK_RANKS } from '../limits.js';

/** Little used data is collected until each shard has this size. Its header and padding then take at most 1.6 %. */
const REPACKED_SHARD_BYTES_MIN = 512 * KiB;

/** What a row holds besides the space, which follows from it. */
export type BlobCoverage = Omit<BlobUsage, keyof SpaceTotals>;

/** A range of a blob. A negative weight stands for an extent that is dropped. */
export interface WeightedRange {
  readonly blobOffset: number;
  readonly bytes: number;
  readonly weight: 1 | -1;
}

/**
 * Returns the bytes that at least one range covers, and those that several do. Negative ranges cancel positive ones.
 */
export function coveredBytes(ranges: readonly WeightedRange[]): { once: number; repeatedly: number } {
  const edges: { at: number; step: number }[] = [];
  for (const { blobOffset, bytes, weight } of ranges) {
    edges.push({ at: blobOffset, step: weight }, { at: blobOffset + bytes, step: -weight });
  }
  edges.sort((a, b) => a.at - b.at);
  const covered = { once: 0, repeatedly: 0 };
  let depth = 0;
  let from = 0;
  for (const { at, step } of edges) {
    if (depth > 0) covered.once += at - from;
    if (depth > 1) covered.repeatedly += at - from;
    depth += step;
    from = at;
  }
  return covered;
}

/** Describes a blob that no extent covers. Returns undefined if its size is unknown. */
export function emptyBlobCoverage(location: Location): BlobCoverage | undefined {
  const { k, m, bytes, storageClass = 0 } = location;
  if (k === 0 || bytes === 0) return undefined;
  const sizes = { storedBytes: bytes, contentBytes: blobContentBytes(location) };
  const state = isCompressed(location) ? 'measured' : 'plain';
  return { state, storageClass, k, m, ...sizes, liveBytes: 0, historyBytes: 0, elsewhereBytes: 0 };
}

/** Returns the space that a blob of this stored size takes on all its disks. */
export function blobDiskBytes({ k, m }: Pick<BlobCoverage, 'k' | 'm'>, storedBytes: number): number {
  return (k + m) * bytesPerRecord(Math.ceil(storedBytes), k);
}

/**
 * Returns the content from which a repacked blob wastes little space on headers and padding. Any two smaller ones fit
 * in one blob.
 */
export function repackedBytesMin(k: number, blobBytesMax: number): number {
  return Math.min(k * REPACKED_SHARD_BYTES_MIN, blobBytesMax / 2);
}

/** Estimates the stored size of this much of the content that is in use. */
export function estimateStoredBytes(
  { storedBytes, scaledBytes = storedBytes, contentBytes }: BlobCoverage,
  bytes: number,
): number {
  return (bytes * scaledBytes) / contentBytes;
}

/**
 * Returns the space that this much of a blob's content needs after a repack. Little content shares a blob with that of
 * others.
 */
function repackedDiskBytes(coverage: BlobCoverage, usedBytes: number, blobBytesMax: number): number {
  const newBytes = Math.max(usedBytes, repackedBytesMin(coverage.k, blobBytesMax));
  const storedBytes = estimateStoredBytes(coverage, newBytes);
  return Math.ceil((blobDiskBytes(coverage, storedBytes) * usedBytes) / newBytes);
}

/** Divides a blob's space. Partitions that share a blob each count a part of it, in proportion to what they use. */
export function withSpace(coverage: BlobCoverage, blobBytesMax: number): BlobUsage {
  const { storedBytes, contentBytes, liveBytes, historyBytes, elsewhereBytes } = coverage;
  const diskBytes = blobDiskBytes(coverage, storedBytes);
  const ownBytes = liveBytes + historyBytes;
  const usedBytes = ownBytes + elsewhereBytes;
  if (ownBytes === 0) {
    const keptDiskBytes = usedBytes === 0 ? diskBytes : 0;
    return { ...coverage, liveDiskBytes: 0, historyDiskBytes: 0, sparseDiskBytes: 0, keptDiskBytes };
  }
  const gainBytes = diskBytes - repackedDiskBytes(coverage, Math.min(usedBytes, contentBytes), blobBytesMax);
  const sparseBytes = gainBytes * REPACK_RANKS >= diskBytes ? gainBytes : 0;
  const neededBytes = diskBytes - sparseBytes;
  return {
    ...coverage,
    liveDiskBytes: Math.round((neededBytes * liveBytes) / usedBytes),
    historyDiskBytes: Math.round((neededBytes * historyBytes) / usedBytes),
    sparseDiskBytes: Math.round((sparseBytes * ownBytes) / usedBytes),
    keptDiskBytes: 0,
  };
}

/**
 * Returns the share of a blob's space that a repack would keep, in units of 1 / REPACK_RANKS. Returns undefined if it
 * gains too little.
 */
export function repackRank({ liveDiskBytes, historyDiskBytes, sparseDiskBytes }: BlobUsage): number | undefined {
  const neededBytes = liveDiskBytes + historyDiskBytes;
  return sparseDiskBytes === 0 ? undefined : Math.floor((REPACK_RANKS * neededBytes) / (neededBytes + sparseDiskBytes));
}

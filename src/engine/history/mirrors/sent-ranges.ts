/**
 * Remembers in which file a receiver has each stored range, so that a sender can refer to that file. The ranges lie in
 * containers that never change: the blobs of a pool, or the packs of a repository.
 */
import { partitionPoint } from '../../../base/data/sorted.js';
import type { NodeId } from '../../namespace/api/tree-changes.js';
import { SHARED_BYTES_MAX, SHARED_BYTES_MIN } from '../limits.js';

/**
 * The stored ranges that a sender remembers, at about 50 bytes each. They describe 2 TiB of large files, or half a
 * million small ones.
 */
const SENT_RANGES_MAX = 2 ** 20;
/** A range is its start and end in the container, its node, and its offset in that node. */
const FIELDS = 4;
/** The memory of a container without its ranges, in ranges. */
const CONTAINER_RANGES = 2;

interface FileRange {
  readonly offset: number;
  readonly bytes: number;
}

/** A part of a file's range. With a `source`, the receiver already has these bytes in that node. */
export type RangePart = FileRange & { readonly source?: { readonly node: NodeId; readonly from: number } };

/**
 * Returns true if a range of this size belongs in a table whose `fullness` is given from 0 to 1. A table that is more
 * than half full takes ever larger ranges, so that many small files do not use up the room for the large ones.
 */
export function isWorthRemembering(bytes: number, fullness: number): boolean {
  return (
    fullness < 1 && bytes >= SHARED_BYTES_MIN * (SHARED_BYTES_MAX / SHARED_BYTES_MIN) ** Math.max(0, 2 * fullness - 1)
  );
}

/** Returns the index of the first range that ends after an offset. */
function firstAfter(ranges: readonly number[], offset: number): number {
  return FIELDS * partitionPoint(ranges.length / FIELDS, (at) => (ranges[at * FIELDS + 1] ?? 0) <= offset);
}

export class SentRanges<Container> {
  /** The ranges of a container are sorted, and do not overlap. */
  readonly #containers = new Map<Container, number[]>();
  #size = 0;

  constructor(private readonly sizeMax = SENT_RANGES_MAX) {}

  /**
   * Divides a range of a node, which begins at `start` in its container. The node becomes the source of the parts that
   * have none.
   */
  divide(container: Container, start: number, node: NodeId, { offset, bytes }: FileRange): RangePart[] {
    const parts: RangePart[] = [];
    for (let at = start, end; at < start + bytes; at = end) {
      const ranges = this.#containers.get(container) ?? [];
      const index = firstAfter(ranges, at);
      const [first = Infinity, last = 0, source = 0, from = 0] = ranges.slice(index, index + FIELDS);
      end = Math.min(start + bytes, first <= at ? last : first);
      const part = { offset: offset + at - start, bytes: end - at };
      parts.push(first <= at ? { ...part, source: { node: source, from: from + at - first } } : part);
      if (first > at) this.#add(container, index, at, node, part);
    }
    return parts;
  }

  /** Returns the first offset from `start` on that has no source. */
  knownUpTo(container: Container, start: number): number {
    const ranges = this.#containers.get(container) ?? [];
    let at = start;
    for (let index = firstAfter(ranges, at); (ranges[index] ?? Infinity) <= at; index += FIELDS) {
      at = ranges[index + 1] ?? at;
    }
    return at;
  }

  #add(container: Container, index: number, start: number, node: NodeId, { offset, bytes }: FileRange): void {
    const ranges = this.#containers.get(container);
    const [first = 0, last, source, from = 0] = ranges?.slice(Math.max(0, index - FIELDS), index) ?? [];
    if (ranges !== undefined && last === start && source === node && from + last - first === offset) {
      ranges[index - FIELDS + 1] = start + bytes;
    } else if (isWorthRemembering(bytes, this.#size / this.sizeMax)) {
      this.#size += ranges === undefined ? 1 + CONTAINER_RANGES : 1;
      if (ranges === undefined) this.#containers.set(container, [start, start + bytes, node, offset]);
      else ranges.splice(index, 0, start, start + bytes, node, offset);
    }
  }
}

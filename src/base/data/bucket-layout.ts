/** Says which partition of a cluster has which keys of a bucket. A key has one character for each byte here. */
import * as v from 'valibot';
import { count, text, type Infer } from './schemas.js';

/** The end of the key space: a string that is greater than every key. */
export const KEYS_END = '\u0100';

/** The keys from `start` up to, but without, `end`. */
export interface KeySpan {
  readonly start: string;
  readonly end: string;
}

export const ALL_KEYS: KeySpan = { start: '', end: KEYS_END };

export const layoutSchema = v.object({
  name: text,
  /** The version of the layout. It increases with each change, so a recovery can choose among the copies. */
  generation: count,
  /** The partition that changes the bucket's settings, and runs its moves. */
  primary: count,
  /**
   * The key ranges, each with its partition. They are in order and cover all keys. Neighbours have different
   * partitions.
   */
  ranges: v.pipe(v.array(v.object({ start: text, end: text, partition: count })), v.minLength(1)),
  /** An unfinished move. The partitions in `from` may still have rows that they must delete. */
  move: v.optional(v.object({ start: text, end: text, to: count, from: v.array(count), files: count })),
});
export type BucketLayout = Infer<typeof layoutSchema>;
/** A range of a bucket's keys, with the partition that has them. */
export type OwnedSpan = BucketLayout['ranges'][number];

/** Returns true if the key lies in the span. */
export const holds = ({ start, end }: KeySpan, key: string): boolean => start <= key && key < end;
export const overlaps = (a: KeySpan, b: KeySpan): boolean => a.start < b.end && b.start < a.end;
export const coversSpan = (outer: KeySpan, inner: KeySpan): boolean =>
  outer.start <= inner.start && inner.end <= outer.end;
export const spanOfKey = (key: string): KeySpan => ({ start: key, end: `${key}\0` });

export function intersection(a: KeySpan, b: KeySpan): KeySpan {
  return { start: a.start > b.start ? a.start : b.start, end: a.end < b.end ? a.end : b.end };
}

/** Returns the layout of a bucket whose keys are all in one partition. */
export function wholeLayout(name: string, partition: number, generation = 0): BucketLayout {
  return { name, generation, primary: partition, ranges: [{ ...ALL_KEYS, partition }] };
}

/** Returns true if the bucket's keys are in several partitions, or are being moved. */
export const isSplit = ({ ranges, move }: BucketLayout): boolean => ranges.length > 1 || move !== undefined;

export function findKeyRange({ ranges, primary }: BucketLayout, key: string): OwnedSpan {
  return ranges.find(({ end }) => key < end) ?? { ...ALL_KEYS, partition: primary };
}

/** Returns the partition that serves a request. The empty key stands for the bucket. */
export const findKeyPartition = (layout: BucketLayout, key: string): number =>
  key === '' ? layout.primary : findKeyRange(layout, key).partition;

export const listPartitionRanges = ({ ranges }: BucketLayout, partition: number): OwnedSpan[] =>
  ranges.filter((range) => range.partition === partition);

/** Returns the keys that lie in none of the spans. These must not overlap. */
export function otherSpans(spans: readonly KeySpan[]): KeySpan[] {
  const sorted = spans.toSorted((a, b) => (a.start < b.start ? -1 : 1));
  const gaps = [...sorted, { start: KEYS_END }].map(({ start }, at) => ({
    start: sorted[at - 1]?.end ?? '',
    end: start,
  }));
  return gaps.filter(({ start, end }) => start < end);
}

/** Returns the spans between the ranges of a partition. */
export const listPartitionGaps = (layout: BucketLayout, partition: number): KeySpan[] =>
  otherSpans(listPartitionRanges(layout, partition));

/** Returns the partitions that need the bucket, the primary first. */
export function listLayoutMembers({ primary, ranges, move }: BucketLayout): number[] {
  return [...new Set([primary, ...ranges.map(({ partition }) => partition), move?.to ?? primary])];
}

/** Returns the partitions that may have a copy of the bucket. */
export const listLayoutHolders = (layout: BucketLayout): number[] => [
  ...new Set([...listLayoutMembers(layout), ...(layout.move?.from ?? [])]),
];

/** Returns the ranges after a span was given to a partition. */
export function reassigned({ ranges }: BucketLayout, { start, end }: KeySpan, partition: number): OwnedSpan[] {
  const within = (span: KeySpan): OwnedSpan[] => ranges.map((range) => ({ ...range, ...intersection(range, span) }));
  const joined: OwnedSpan[] = [];
  for (const range of [
    ...within({ start: '', end: start }),
    { start, end, partition },
    ...within({ start: end, end: KEYS_END }),
  ]) {
    if (range.start < range.end) {
      const continued = joined.at(-1)?.partition === range.partition ? joined.pop() : undefined;
      joined.push(continued === undefined ? range : { ...range, ...continued, end: range.end });
    }
  }
  return joined;
}

/**
 * Knows which keys of a bucket belong to this partition, and which of them are being handed over. Most buckets have no
 * entry here.
 */
import {
  ALL_KEYS,
  coversSpan,
  holds,
  isSplit,
  overlaps,
  listPartitionRanges,
  type KeySpan,
  type BucketLayout,
} from '../../../base/data/bucket-layout.js';
import { ObjectError } from '../api/object-store.js';
import { MirrorError } from '../api/mirror-error.js';
import { ReadOnlyTrees } from './mirror-set.js';

/**
 * Each stage also forbids what the earlier ones do: first copies to replication targets, then changes, and last reads.
 */
const STAGES = ['copy', 'change', 'read'] as const;
/** A use of a key that a move can forbid: a copy to a replication target, a change, or a read. */
export type KeyUse = (typeof STAGES)[number];

/**
 * The layouts of buckets that are split or have moved, and the state of their moves. As a `ReadOnlyTrees`, it holds the
 * buckets that are split now, which may be changed only by key.
 */
export class SplitBuckets extends ReadOnlyTrees<BucketLayout> {
  /** The keys that are being copied to a replication target. The windows of the deliveries bound them. */
  readonly copying = new Set<{ readonly directory: number; readonly key: string }>();
  /** Counts the files that a move has put into `.s3-keys`. A listing can miss a key that goes there. */
  displacements = 0;
  /** The buckets whose move is about to begin. */
  readonly starting = new Set<number>();
  /** See `LayoutRow.arrivedAt`. */
  readonly arrivals = new Map<number, number>();
  /** Returns true if a mount has a lock on a file. A move would not carry that along. */
  isLockedByMount: (ino: number) => boolean = () => false;
  /** Is called when a bucket has become split or begins to move. */
  onSplit: (() => void) | undefined;
  /** By the directories of the buckets. A bucket that has moved as a whole keeps its entry. */
  readonly #layouts = new Map<number, { readonly layout: BucketLayout; readonly own: readonly KeySpan[] }>();
  readonly #frozen = new Map<number, { readonly span: KeySpan; readonly stage: KeyUse }>();

  refusal(): MirrorError {
    const hint = 'Use the S3 API, or bring the bucket into one partition with "ostraka bucket move".';
    return new MirrorError('the directory of a bucket is read-only while the bucket is split or moving', hint);
  }

  layoutOf(directory: number): BucketLayout | undefined {
    return this.#layouts.get(directory)?.layout;
  }

  ownSpans(directory: number): readonly KeySpan[] {
    return this.#layouts.get(directory)?.own ?? [ALL_KEYS];
  }

  owns(directory: number, key: string): boolean {
    return this.ownSpans(directory).some((span) => holds(span, key));
  }

  /** @param partition the number of this partition */
  setLayout(directory: number, layout: BucketLayout, partition: number): void {
    this.#layouts.set(directory, { layout, own: listPartitionRanges(layout, partition) });
    const wasSplit = this.get(directory) !== undefined;
    const isShared = isSplit(layout) || this.starting.has(directory);
    this.set(directory, isShared ? layout : undefined);
    if (isShared && !wasSplit) this.onSplit?.();
  }

  forget(directory: number): void {
    this.#layouts.delete(directory);
    this.arrivals.delete(directory);
    this.set(directory, undefined);
  }

  /** A bucket has one frozen span at a time. */
  freeze(directory: number, span: KeySpan, stage: KeyUse): void {
    this.#frozen.set(directory, { span, stage });
  }

  thaw(directory: number): void {
    this.#frozen.delete(directory);
  }

  isFrozen(directory: number, span: KeySpan, use: KeyUse): boolean {
    const frozen = this.#frozen.get(directory);
    return frozen !== undefined && overlaps(frozen.span, span) && STAGES.indexOf(use) <= STAGES.indexOf(frozen.stage);
  }

  /** @throws ObjectError KeyMoved, KeyMoving */
  check(directory: number, span: KeySpan, use: KeyUse): void {
    if (!this.ownSpans(directory).some((own) => coversSpan(own, span))) {
      throw new ObjectError('KeyMoved', 'the key belongs to another partition');
    }
    if (this.isFrozen(directory, span, use)) {
      throw new ObjectError('KeyMoving', 'the key is moving to another partition', 'Try again in a moment.');
    }
  }
}

/** Returns true for the error of a key that has moved to another partition, or is moving. */
export const isKeyAway = (thrown: unknown): boolean =>
  thrown instanceof ObjectError && ['KeyMoved', 'KeyMoving'].includes(thrown.reason);

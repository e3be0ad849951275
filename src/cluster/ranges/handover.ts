/**
 * One step of a move, as the owner of the keys runs it.
 *
 *   begin ─▶ freeze changes ─▶ add … ─▶ finish ─▶ freeze reads ─▶ change the map ─▶ thaw
 *
 * The change of the map requires the revision that the receiver wrote in `begin`. The receiver writes the entry again
 * before it deletes any row, so the change succeeds only if it still has all that was sent.
 */
import {
  holds,
  intersection,
  overlaps,
  reassigned,
  type KeySpan,
  type BucketLayout,
  type OwnedSpan,
} from '../../base/data/bucket-layout.js';
import { isErrno, refuse } from '../../base/errors.js';
import type { OptionalFeature } from '../../data/disk/identity/features.js';
import { listMovedExtents } from '../../engine/partitioning/ranges/records.js';
import { SpanReader } from '../../engine/partitioning/ranges/span-reader.js';
import { SpanRows } from '../../engine/partitioning/ranges/span-rows.js';
import { localBucket, awaitCondition, type RangeContext, type RangeTransfer } from './protocol.js';

/**
 * The longest that a step waits for a copy to a replication target, and for the events of files that a mount has
 * written.
 */
const OUTBOX_WAIT_MS = 10_000;

/** The features that the rows of a key can need, apart from those of its bucket and its class. */
const ROW_FEATURES: readonly OptionalFeature[] = ['locks', 'lost-data', 'outbox'];

/** Returns the first keys of a move that its target lacks, with their owner. */
export function nextToMove({ ranges, move }: BucketLayout): OwnedSpan | undefined {
  const range = move && ranges.find((each) => each.partition !== move.to && overlaps(each, move));
  return range && { ...range, ...intersection(range, move) };
}

async function freeze(context: RangeContext, directory: number, span: KeySpan): Promise<void> {
  const { metadataStore } = context.dependencies;
  const { splitBuckets } = metadataStore;
  splitBuckets.freeze(directory, span, 'copy');
  const isIdle = (): boolean =>
    ![...splitBuckets.copying].some((use) => use.directory === directory && holds(span, use.key));
  if (!(await awaitCondition(context, OUTBOX_WAIT_MS, isIdle))) {
    refuse('EAGAIN', 'a key is being copied to a replication target');
  }
  // The lock lets a transaction that has passed its check commit first.
  await metadataStore.exclusively(() => splitBuckets.freeze(directory, span, 'change'));
}

async function send(
  { dependencies, call, checkRunning }: RangeContext,
  reader: SpanReader,
  to: number,
  transfer: RangeTransfer,
): Promise<void> {
  for await (const records of reader.batches()) {
    checkRunning();
    const held = await reader.extents.hold(listMovedExtents(records));
    await call(to, 'add', { ...transfer, records, nextId: dependencies.metadataStore.counters.nextIno }).finally(() =>
      held.close(),
    );
  }
  await Promise.all([call(to, 'finish', transfer), dependencies.objects.settled()]);
}

/**
 * Sends the next keys of a bucket's move to their new partition, if this one owns them. Calls for one bucket must not
 * overlap.
 */
export async function handOver(context: RangeContext, name: string): Promise<void> {
  const { dependencies, layouts, call, partition, stepFiles } = context;
  const { splitBuckets, features } = dependencies.metadataStore;
  context.checkRunning();
  const { layout } = await layouts.read(name);
  const { move, generation } = layout;
  const next = nextToMove(layout);
  if (move === undefined || next?.partition !== partition) return;
  const { directory } = localBucket(context, name);
  if (layout.ranges.length === 1) {
    await awaitCondition(context, OUTBOX_WAIT_MS, () => dependencies.outbox.delayed === 0);
  }
  const span = await new SpanRows(dependencies, directory, next).head(stepFiles);
  const transfer = await call(move.to, 'begin', {
    name,
    from: partition,
    generation,
    features: ROW_FEATURES.filter((each) => features.has(each)),
  });
  let isInDoubt = false;
  try {
    await freeze(context, directory, span);
    const reader = new SpanReader(dependencies, directory, span);
    await send(context, reader, move.to, transfer);
    splitBuckets.freeze(directory, span, 'read');
    const changes = { ranges: reassigned(layout, span, move.to), move: { ...move, files: move.files + reader.files } };
    await layouts.change({ layout, revision: transfer.revision }, changes).catch((thrown: unknown) => {
      isInDoubt = !isErrno(thrown, 'EAGAIN');
      throw thrown;
    });
  } finally {
    // Only the next leader can tell who owns the keys.
    if (!isInDoubt) splitBuckets.thaw(directory);
  }
}

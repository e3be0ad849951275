/** Counts the blobs in which data that is in use cannot be read, within the time that a report may take. */
import type { Clock } from '../../../base/async/clock.js';
import { within } from '../../../base/async/waiting.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import type { UnreadableData } from '../../../engine/namespace/read/unreadable-data.js';
import type { CountedContents } from '../../../pool/jobs/disk-contents.js';

/**
 * How long one report may read badly damaged blobs to find out whether they are lost. A failing disk takes seconds for
 * a bad sector.
 */
const LOSS_EXAMINATION_MS = 2000;
/** A report counts at most this many unreadable blobs. Without several disks, most blobs of a pool may be. */
const UNREADABLE_COUNTED_MAX = 10_000;

export interface UnreadableCount {
  lostBlobs: number;
  /** The blobs that may become readable when offline disks return, and those disks. */
  waitingBlobs: number;
  readonly awaitedDisks: Set<DiskNumber>;
  /** The count ended early. Storage remembers its answers, so the next one gets further. */
  isPartial: boolean;
}

/** Returns false if only endangered blobs can have too few shards without these disks. */
function mayLackShards(counted: CountedContents | undefined, unavailable: ReadonlySet<DiskNumber>): boolean {
  if (counted === undefined) return unavailable.size > 0;
  return counted.codes.some(({ disks, m }) => [...unavailable].filter((disk) => disks.has(disk)).length > m);
}

export async function countUnreadable(
  unreadable: UnreadableData,
  clock: Clock,
  counted: CountedContents | undefined,
  unavailable: ReadonlySet<DiskNumber>,
): Promise<UnreadableCount> {
  const count: UnreadableCount = { lostBlobs: 0, waitingBlobs: 0, awaitedDisks: new Set(), isPartial: true };
  const late = new AbortController();
  const countAll = async (): Promise<void> => {
    for await (const doubtful of unreadable.doubtfulBlobs(mayLackShards(counted, unavailable), late.signal)) {
      if (count.lostBlobs + count.waitingBlobs === UNREADABLE_COUNTED_MAX) return;
      const found = await unreadable.judgeBlob(doubtful);
      if (found === undefined) continue;
      if (found.waitsFor.length === 0) count.lostBlobs++;
      else count.waitingBlobs++;
      for (const disk of found.waitsFor) count.awaitedDisks.add(disk);
    }
    count.isPartial = late.signal.aborted;
  };
  await within(clock, LOSS_EXAMINATION_MS, countAll());
  late.abort();
  return count;
}

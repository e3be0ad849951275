/**
 * The part of a scrub that compares parity with data. It reads only blobs without digests, and most of them gain
 * digests, so it reads each of them once.
 */
import type { ServiceDependencies } from '../jobs/dependencies.js';
import type { BlobId } from '../../../base/data/ids.js';
import { plural } from '../../../base/plural.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import { bytesPerRecord } from '../../../data/storage/format/record.js';
import type { JobContext } from '../jobs/job.js';
import { Pace } from '../jobs/pace.js';
import { PACE_SHARE } from '../limits.js';
import { inconsistentBlobs, judgeBlob, recordVerdict } from '../survey/parity.js';
import { surveyBlobs } from '../survey/survey.js';

/** A scrub's result is kept in the index, so it names only this many files. `check` names all of them. */
const NAMED_FILES_MAX = 16;

export interface ParityScrubOptions extends Pick<ServiceDependencies, 'storage' | 'usage' | 'clock' | 'log'> {
  readonly namespace: Pick<PoolNamespace, 'metadataStore'>;
  /** Records a bad or missing shard as endangered and schedules a heal. Resolves when the shard is recorded. */
  readonly repair: (blob: BlobId, shard: number) => Promise<void>;
  /** Returns the paths of at most `most` files that have data in these blobs. */
  readonly pathsOfBlobs: (blobs: ReadonlySet<BlobId>, most: number) => Promise<string[]>;
}

/** The counts of the comparison of parity with data. The field names appear in `--json`. */
export interface ParityCounts {
  /** Blobs without digests whose parity was compared with their data. */
  comparedBlobs: number;
  /** Shards of those blobs that had valid checksums and wrong content. */
  wrongShards: number;
  /** Blobs without digests that could not be compared, because some of their shards could not be read. */
  uncomparedBlobs: number;
}

/** The progress of the comparison. It is saved with the scrub's cursor. */
export interface ParityCursor {
  after?: BlobId;
  readonly counts: ParityCounts;
}

export interface Inconsistencies {
  /** Blobs whose parity disagrees with their data, and whose wrong shards cannot be identified. */
  readonly inconsistentBlobs: number;
  /** The first files that have data in those blobs, as paths below the mount point with one character for each byte. */
  readonly inconsistentFiles: readonly string[];
}

export function newParityCursor(): ParityCursor {
  return { counts: { comparedBlobs: 0, wrongShards: 0, uncomparedBlobs: 0 } };
}

/**
 * Compares the blobs from the cursor to the last one.
 * @param save saves the cursor
 */
export async function scrubParity(
  options: ParityScrubOptions,
  context: JobContext,
  cursor: ParityCursor,
  save: () => Promise<void>,
): Promise<void> {
  const { namespace, clock, usage } = options;
  const pace = new Pace({ clock, usage, share: PACE_SHARE });
  for await (const { blobs } of surveyBlobs(namespace.metadataStore.index, clock, cursor.after)) {
    await context.checkpoint();
    for (const { location } of blobs) {
      if (location.digests !== undefined) continue;
      context.progress.message = `comparing parity with data, ${plural(cursor.counts.comparedBlobs, 'blob')} so far`;
      await context.checkpoint();
      const beginMs = clock.monotonicMs();
      await compareBlob(options, location.blob, cursor.counts);
      cursor.after = location.blob;
      await save();
      await clock.yield();
      const bytes = location.shards.length * bytesPerRecord(location.bytes, location.k);
      await pace.after(clock.monotonicMs() - beginMs, bytes, () => context.wanted(), context);
    }
  }
}

async function compareBlob(
  { namespace, storage, log, repair }: ParityScrubOptions,
  blob: BlobId,
  counts: ParityCounts,
): Promise<void> {
  const { index, locations } = namespace.metadataStore;
  const judged = await judgeBlob(index, storage, blob);
  if (judged === undefined) return;
  const { value: recorded } = await index.transact(
    (tx) => recordVerdict(tx, judged),
    () => {
      locations.changed(blob);
    },
  );
  if (!recorded) {
    const current = await locations.find(blob);
    if (current !== undefined && current.digests === undefined) counts.uncomparedBlobs++;
    return;
  }
  counts.comparedBlobs++;
  const { verdict } = judged;
  if (verdict.kind !== 'decided') {
    log('error', `the parity of blob ${blob} disagrees with its data, and the wrong shards cannot be identified`, {
      blob,
    });
    return;
  }
  for (const shard of verdict.wrong) {
    counts.wrongShards++;
    log('warn', `scrub found that shard ${shard} of blob ${blob} disagrees with the other shards`, { blob, shard });
    await repair(blob, shard);
  }
}

/**
 * Returns what is recorded as inconsistent. `shards` counts the endangered shards of those blobs, which heal will not
 * repair.
 */
export async function findInconsistencies(
  options: ParityScrubOptions,
): Promise<Inconsistencies & { readonly shards: number }> {
  const named = new Set<BlobId>();
  let count = 0;
  let shards = 0;
  for await (const found of inconsistentBlobs(options.namespace.metadataStore.index, options.clock)) {
    count++;
    shards += found.shards;
    if (named.size < NAMED_FILES_MAX) named.add(found.blob);
  }
  return {
    inconsistentBlobs: count,
    inconsistentFiles: count === 0 ? [] : await options.pathsOfBlobs(named, NAMED_FILES_MAX),
    shards,
  };
}

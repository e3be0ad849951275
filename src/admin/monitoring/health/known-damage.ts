/**
 * Reads what is known about damage in an open pool: the table of endangered blobs, and the results of scrub and check.
 */
import type { Clock } from '../../../base/async/clock.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import type { FullScrubResult } from '../../../engine/durability/metadata/full-scrub.js';
import { describeLeft } from '../../../engine/durability/metadata/report.js';
import { inconsistentText } from '../../../engine/durability/survey/parity.js';
import type { JobRun } from '../../../engine/durability/jobs/progress.js';
import { tryDecodeLocation } from '../../../engine/durability/survey/rows.js';
import { endangeredRows } from '../../../engine/durability/survey/survey.js';
import { blobKey } from '../../../metadata/index/schema/tables.js';
import type { MetadataStore } from '../../../engine/namespace/transactions/metadata-store.js';
import type { PoolCheckResult } from '../../../pool/jobs/check-job.js';

/**
 * The endangered blobs whose class and disks the status looks up in any case. After those, it skips those that can be
 * neither lost nor the worst, and no longer adds a blob's shards on offline disks to its bad ones.
 */
const ENDANGERED_LOOKUPS_MAX = 10_000;

/** How many blobs are endangered, and how badly. */
export interface DamagedBlobs {
  readonly endangered: number;
  /** For each class with endangered blobs, how many more shards the worst of them can lose. */
  readonly spare: ReadonlyMap<number, number>;
}

/**
 * In a pool that has had storage classes, each blob is judged by its own code.
 * @param unavailable the disks that cannot be read; a blob lacks its shards on them in addition to its bad ones
 */
export async function countDamagedBlobs(
  store: MetadataStore,
  clock: Clock,
  unavailable: ReadonlySet<DiskNumber>,
): Promise<DamagedBlobs> {
  const { index, classes, features } = store;
  const count = { endangered: 0, spare: new Map<number, number>() };
  const standard = { storageClass: 0, m: classes.get().m };
  const parityMin = Math.min(...classes.all().map(({ m }) => m));
  const mostBad = { seen: 0 };
  let looked = 0;
  for await (const rows of endangeredRows(index, clock)) {
    count.endangered += rows.length;
    for (const { blob, bad } of rows.filter((row) => row !== undefined)) {
      const isMixed = features.has('classes');
      if (isMixed && count.endangered > ENDANGERED_LOOKUPS_MAX && bad.length <= Math.min(mostBad.seen, parityMin)) {
        continue;
      }
      mostBad.seen = Math.max(mostBad.seen, bad.length);
      const needsPlaces = unavailable.size > 0 && looked++ < ENDANGERED_LOOKUPS_MAX;
      const value = isMixed || needsPlaces ? await index.get(blobKey(blob)) : undefined;
      const location = value && tryDecodeLocation(value);
      const { storageClass, m } = location ?? standard;
      const unreachable =
        location?.shards.filter(({ disk }, shard) => unavailable.has(disk) && !bad.includes(shard)).length ?? 0;
      const { number } = classes.get(storageClass);
      count.spare.set(number, Math.min(m - bad.length - unreachable, count.spare.get(number) ?? Infinity));
    }
  }
  return count;
}

/**
 * Returns the damage that scrub could not repair and that only another scrub can clear. A scrub that could not read
 * everything clears nothing.
 * @param scrubs newest first
 */
export function scrubDamage(scrubs: readonly JobRun[]): string | undefined {
  for (const { outcome, message, result } of scrubs) {
    if (result === null) continue;
    if (outcome === 'done') return undefined;
    const found = result as FullScrubResult;
    const { metadata } = found;
    if (found.inconsistentBlobs > 0) return inconsistentText(found.inconsistentBlobs);
    if (metadata !== undefined && metadata.damaged > 0) return describeLeft(metadata);
    if (found.skippedDisks.length > 0 || found.uncomparedBlobs > 0 || (metadata?.unverified ?? 0) > 0) continue;
    // Unrepaired records and damaged rows are observed directly, and stop counting as soon as they are resolved.
    const observed = found.badRecords + found.missingRecords > found.repairedRecords || found.damagedRows > 0;
    return observed ? undefined : (message ?? 'see "ostraka scrub --status"');
  }
  return undefined;
}

/** A scrub that ended in the same second as the check counts as later if it repaired metadata. */
function scrubbedSince(check: JobRun, scrubs: readonly JobRun[]): boolean {
  return scrubs.some(({ finishedAt, result }) => {
    const metadata = (result as FullScrubResult | null)?.metadata;
    if (metadata === undefined || metadata.damaged + metadata.unverified > 0) return false;
    return finishedAt > check.finishedAt || (finishedAt === check.finishedAt && metadata.repaired > 0);
  });
}

/** Findings that a clean scrub rules out. */
const RECORD_FINDINGS = ['record', 'blob-lost', 'parity', 'parity-unchecked', 'blob-inconsistent'] as const;

const DEPTH_RANKS = { headers: 1, frames: 2 } as const;

/**
 * Counts the findings of checks that are still unresolved. The newest check speaks for the index. Damaged records stay
 * until a check that reads at least as deeply, or a later clean scrub, no longer finds them.
 * @param checks newest first, as `scrubs`
 */
export function unresolvedFindings(checks: readonly JobRun[], scrubs: readonly JobRun[]): number {
  const scrubbedAt = scrubs.find(({ outcome }) => outcome === 'done')?.finishedAt ?? -Infinity;
  let findings = 0;
  let newerRank = -1;
  for (const run of checks) {
    if (run.result === null) continue;
    const { records, counts, left } = run.result as PoolCheckResult;
    const rank = records ? DEPTH_RANKS[records.depth] : 0;
    if (rank <= newerRank) continue;
    const inRecords = Math.min(
      left,
      RECORD_FINDINGS.reduce((sum, code) => sum + (counts[code] ?? 0), 0),
    );
    const { metadata } = run.result as PoolCheckResult;
    // Every check and every scrub reads all metadata files.
    const inMetadata = metadata?.damaged ?? 0;
    if (newerRank < 0) findings += left - inRecords - (scrubbedSince(run, scrubs) ? inMetadata : 0);
    if (run.finishedAt >= scrubbedAt) findings += inRecords;
    newerRank = rank;
  }
  return findings;
}

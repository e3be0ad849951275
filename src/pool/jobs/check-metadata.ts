/**
 * The part of a check that concerns the pool's metadata files: runs the audit, and turns what it reports into findings.
 */
import type { CheckFinding } from '../../engine/durability/check/finding.js';
import type { JobContext } from '../../engine/durability/jobs/job.js';
import type { MetadataAudit } from '../../engine/durability/metadata/metadata-audit.js';
import {
  describeItem,
  buildMetadataReport,
  type MetadataItem,
  type MetadataReport,
} from '../../engine/durability/metadata/report.js';

export interface MetadataFinding extends Omit<CheckFinding, 'code'> {
  readonly code: 'metadata';
  readonly paths: readonly [];
}

/** The findings in the metadata files: all of them, those that were repaired, and those that remain. */
export interface CheckedMetadata {
  readonly report: MetadataReport;
  readonly found: readonly MetadataFinding[];
  readonly repaired: readonly MetadataFinding[];
  readonly left: readonly MetadataFinding[];
}

/**
 * Checks the replicas, logs, superblocks and index backups, and optionally repairs them.
 * @param announce is given the repairs before they are made; without it nothing is repaired
 */
export async function checkPoolMetadata(
  audit: Pick<MetadataAudit, 'run'>,
  context: JobContext,
  announce?: (steps: readonly MetadataFinding[]) => Promise<void>,
): Promise<CheckedMetadata> {
  const pause = (): Promise<void> => context.checkpoint();
  context.progress.message = 'replicas, logs, superblocks and backups of the index';
  const before = await audit.run({ repair: false, pause });
  const found = findingsOf(before, 'damaged');
  if (announce === undefined || found.length === 0) {
    return { report: buildMetadataReport(before), found, repaired: [], left: found };
  }
  await announce(found);
  const after = await audit.run({ repair: true, pause });
  return {
    report: buildMetadataReport(after),
    found,
    repaired: findingsOf(after, 'repaired'),
    left: findingsOf(after, 'damaged'),
  };
}

function findingsOf(items: readonly MetadataItem[], state: MetadataItem['state']): MetadataFinding[] {
  const repair = 'write it again from an intact copy (scrub does that too, also while the pool is mounted)';
  return items
    .filter((item) => item.state === state)
    .map((item) => ({
      code: 'metadata',
      severity: 'error',
      message: describeItem({ ...item, state: 'damaged' }),
      repair,
      paths: [],
    }));
}

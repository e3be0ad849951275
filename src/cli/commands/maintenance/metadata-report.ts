/** Prints what scrub and check found in the pool's metadata. */
import { plural } from '../../../base/plural.js';
import { describeItem, PART_NAMES, type MetadataPart, type MetadataReport } from '../../../durability/metadata/report.js';
import type { AuditState } from '../../../quorum/api/audit.js';
import type { Output } from '../../shared/output.js';

/** For example "Metadata verified: 5 index replicas, 1 working replica, 5 logs, 6 superblocks, 6 lineage records, 3 index backups." */
function verifiedText({ verified }: MetadataReport): string {
  const parts = (Object.keys(PART_NAMES) as MetadataPart[]).map((part) => plural(verified[part], PART_NAMES[part]));
  return `Metadata verified: ${parts.join(', ')}.`;
}

/**
 * Prints the totals and the problems.
 * @param states only problems in these states are listed
 */
export function printMetadata(output: Output, report: MetadataReport, states: readonly Exclude<AuditState, 'verified'>[]): void {
  const { colours } = output;
  output.line(verifiedText(report));
  const shown = report.problems.filter(({ state }) => state !== 'verified' && states.includes(state));
  for (const item of shown) {
    const text = describeItem(item).replace(/^./, (first) => first.toUpperCase());
    output.line(item.state === 'repaired' ? colours.yellow(text) : colours.red(text));
  }
  const more = states.reduce((sum, state) => sum + report[state], 0) - shown.length;
  if (more > 0) output.line(`The daemon's log lists ${more} more.`);
}

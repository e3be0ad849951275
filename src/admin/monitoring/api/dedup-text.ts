/** Words the result of a dedup run, for the command and the console. */
import { formatBytes } from '../../../base/values/readable.js';
import type { DedupResult } from '../../../engine/durability/space/dedup.js';

export function dedupSentences({ dryRun, readBytes, freedBytes, leftBytes, savedBytes }: DedupResult): string[] {
  const read = formatBytes(readBytes);
  const freed = freedBytes > 0 ? formatBytes(freedBytes) : 'nothing';
  const outcome = dryRun
    ? `The dry run read ${read}. Dedup would free ${freed}.`
    : `Dedup read ${read} and freed ${freed}.`;
  return [
    readBytes + freedBytes + leftBytes === 0 ? 'Dedup found no new data.' : outcome,
    ...(leftBytes > 0 ? [`${formatBytes(leftBytes)} is left for a later run.`] : []),
    ...(savedBytes > 0 ? [`Shared data saves ${formatBytes(savedBytes)} in all.`] : []),
    ...(freedBytes + savedBytes > 0 ? ['Like those of df, the figures do not include parity.'] : []),
  ];
}

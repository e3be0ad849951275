/** Words the reports on a whole cluster. The console uses this too, so it imports no schemas. */
import { plural } from '../../../base/plural.js';
import { spaceText } from './space-text.js';
import type { ClusterStatus, Missing, NodeAndPartition } from './whole-cluster.js';

export const placeText = ({ node, partition }: NodeAndPartition): string => `${node}, partition ${partition}`;

/** Returns the sentence about a node or partition that gave no answer. */
export function missingText({ node, partition, reason }: Missing): string {
  if (node === null) return `Partition ${partition} gave no answer: ${reason}.`;
  return `Node "${node}" gave no answer${partition === null ? '' : ` for partition ${partition}`}: ${reason}.`;
}

/** Returns a sentence for everything that is wrong. */
export function clusterProblems(status: ClusterStatus): string[] {
  const outside = status.problems.map(({ message }) => message);
  const inside = status.partitions.flatMap(({ pool, error, problems }) =>
    error === null ? problems.map(({ message }) => `${pool}: ${message}`) : [`${pool} gave no answer: ${error}.`],
  );
  return [...outside, ...inside];
}

/** Returns the sentences on the cluster's space and its zones. */
export function clusterFigures({ space, zones_may_fail: zones }: ClusterStatus): string[] {
  const sentences: string[] = [];
  if (space) {
    const { used_bytes: used, free_bytes, usable_bytes } = space;
    const known = free_bytes === null || usable_bytes === null ? undefined : { free_bytes, usable_bytes };
    sentences.push(`Space: ${spaceText(used, known)}.`);
  }
  if (zones === 0) sentences.push('The loss of one zone can stop the cluster.');
  else if (typeof zones === 'number') sentences.push(`The cluster survives the loss of any ${plural(zones, 'zone')}.`);
  return sentences;
}

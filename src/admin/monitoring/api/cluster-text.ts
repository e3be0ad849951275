/** Words the reports on a whole cluster. The console uses this too, so it imports no schemas. */
import type { ClusterStatus, Missing, Place } from './whole-cluster.js';

export const placeText = ({ node, partition }: Place): string => `${node}, partition ${partition}`;

export function missingText({ node, partition, reason }: Missing): string {
  if (node === null) return `Partition ${partition} gave no answer: ${reason}.`;
  return `Node "${node}" gave no answer${partition === null ? '' : ` for partition ${partition}`}: ${reason}.`;
}

/** Returns a sentence for everything that is wrong. */
export function clusterProblems({
  offline_nodes: offline,
  full_nodes: full,
  host_problems: hosts = [],
  partitions,
}: ClusterStatus): string[] {
  return [
    ...offline.map((node) => `Node "${node}" is offline.`),
    ...full.map((node) => `The system disk of node "${node}" is full or read-only.`),
    ...hosts.map(({ host, message }) => `Host "${host}": ${message}`),
    ...partitions.flatMap(({ pool, lagging_nodes: lagging }) =>
      lagging.map((node) => `${pool}: The replica on node "${node}" is behind.`),
    ),
    ...partitions.flatMap(({ pool, error, problems }) =>
      error === null ? problems.map(({ message }) => `${pool}: ${message}`) : [`${pool} gave no answer: ${error}.`],
    ),
  ];
}

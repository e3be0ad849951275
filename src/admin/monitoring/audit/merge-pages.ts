/**
 * Merges pages from the audit logs of a cluster into one, so that a series of such pages has each line once, the newest
 * first.
 */
import { Buffer } from 'node:buffer';
import { placeKey, type ClusterAudit, type NodeAndPartition } from '../api/whole-cluster.js';
import { PAGE_BYTES_MAX, PAGE_LINES_MAX } from './limits.js';
import type { ResumablePage } from './search.js';

export function mergePages(pages: readonly (NodeAndPartition & ResumablePage)[]): Omit<ClusterAudit, 'missing'> {
  const logs = pages.map((page) => ({ ...page, taken: 0 }));
  const timeOf = ({ items, taken }: (typeof logs)[number]): string => items[taken]?.time ?? '';
  const items: ClusterAudit['items'][number][] = [];
  for (let bytes = 0; logs.length > 0 && items.length < PAGE_LINES_MAX && bytes < PAGE_BYTES_MAX;) {
    // The next page of a log may begin with the newest line.
    if (logs.some((log) => log.taken === log.items.length && log.next !== null)) break;
    const newest = logs.reduce((best, log) => (timeOf(log) > timeOf(best) ? log : best));
    const line = newest.items[newest.taken];
    if (line === undefined) break;
    newest.taken++;
    items.push({ ...line, node: newest.node, partition: newest.partition });
    bytes += Buffer.byteLength(JSON.stringify(line));
  }
  const rest = logs.flatMap((log) => {
    const from = log.starts[log.taken] ?? log.next;
    return from === null ? [] : [[placeKey(log), from] as const];
  });
  return {
    items,
    next: rest.length === 0 ? null : Object.fromEntries(rest),
    has_gaps: logs.some((log) => log.has_gaps),
  };
}

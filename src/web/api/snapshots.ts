/** Lists the snapshots, for the pages Files and Snapshots. */
import { taskPages } from '../../admin/paging.js';
import type { ListedSnapshot } from '../../admin/snapshots/reports.js';
import { withTaskConnection } from './client.js';

/** Returns the newest first. Counting the sizes can take long, so a signal ends it. */
export function listSnapshots(sizes: boolean, signal?: AbortSignal): Promise<ListedSnapshot[]> {
  return withTaskConnection(async (request) => {
    const all: ListedSnapshot[] = [];
    for await (const { items } of taskPages({ request }, { verb: 'snapshot-list', sizes })) {
      signal?.throwIfAborted();
      all.push(...items);
    }
    return all.reverse();
  });
}

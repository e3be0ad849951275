/** Fetches the results of a snapshot request that the daemon sends in pages. */
import type { ControlClient } from '../../admin/socket/control-client.js';
import type { ControlRequest } from '../../admin/control-protocol.js';
import type { TaskPage } from '../../admin/api/paged-task.js';

export async function* taskPages<Item, State>(client: ControlClient, request: ControlRequest): AsyncGenerator<TaskPage<Item, State>> {
  for (let next = request; ; next = { verb: 'snapshot-more' }) {
    const page = (await client.request(next)) as TaskPage<Item, State>;
    yield page;
    if (page.done) return;
  }
}

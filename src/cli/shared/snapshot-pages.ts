/** Fetches the results of a snapshot request that the daemon sends in pages. */
import type { ControlClient } from '../../daemon/client/control-client.js';
import type { ControlRequest } from '../../daemon/control/control-protocol.js';
import type { TaskPage } from '../../daemon/control/paged-task.js';

export async function* taskPages<Item, State>(client: ControlClient, request: ControlRequest): AsyncGenerator<TaskPage<Item, State>> {
  for (let next = request; ; next = { verb: 'snapshot-more' }) {
    const page = (await client.request(next)) as TaskPage<Item, State>;
    yield page;
    if (page.done) return;
  }
}

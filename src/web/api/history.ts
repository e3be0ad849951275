/** Asks for the space, the versions and the names that the pool and its snapshots have at a path. */
import type { AnswerOf, ControlRequest } from '../../admin/operations.js';
import { taskPages } from '../../admin/paging.js';
import { withTaskConnection } from './client.js';

type HistoryRequest = ControlRequest<'du' | 'snapshot-versions' | 'snapshot-find' | 'snapshot-purge-summary'>;
type Whole<R extends HistoryRequest> = Pick<AnswerOf<R['verb']>, 'items' | 'state'>;

/** Returns the items of all pages, and the last state. The work can take long, so a signal ends it. */
export function readHistory<R extends HistoryRequest>(request: R, signal?: AbortSignal): Promise<Whole<R>> {
  return withTaskConnection(async (control) => {
    const items: unknown[] = [];
    let state: unknown;
    for await (const page of taskPages<HistoryRequest>({ request: control }, request)) {
      signal?.throwIfAborted();
      items.push(...page.items);
      state = page.state;
    }
    return { items, state } as Whole<R>;
  });
}

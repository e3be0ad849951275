/**
 * Fetches the answers that a daemon sends in pages. The command and the browser both use this file, so it needs nothing
 * of Node.
 */
import type { TaskPage } from './api/paged-task.js';
import type { DaemonClient, AnswerOf, ControlRequest } from './operations.js';
import type { QuotaReport } from './quotas/operations.js';

type ListVerb = `${'bucket' | 'user' | 'group' | 'role' | 'policy' | 'key' | 'migrate'}-list` | 'quota-usage';
type TaskVerb =
  | `snapshot-${'list' | 'diff' | 'restore' | 'rollback' | 'rollback-summary' | 'delete'}`
  | `snapshot-${'versions' | 'find' | 'exclusions' | 'purge' | 'purge-summary'}`
  | 'du';

/** Collects the items of all pages. Each page names the position of the next one, or null. */
export async function allItems<Position, Item>(
  first: Position,
  pageAt: (from: Position) => Promise<{ readonly items: readonly Item[]; readonly next: Position | null }>,
): Promise<Item[]> {
  const found: Item[] = [];
  for (let from: Position | null = first; from !== null;) {
    const page = await pageAt(from);
    found.push(...page.items);
    from = page.next;
  }
  return found;
}

/** Returns the items of all pages of a list that is sorted by name. */
export function allPages<V extends ListVerb>(
  client: Pick<DaemonClient, 'request'>,
  verb: V,
): Promise<AnswerOf<V>['items'][number][]> {
  return allItems<string, AnswerOf<ListVerb>['items'][number]>('', (after) =>
    client.request<ControlRequest<ListVerb>>({ verb, after }),
  );
}

/** Fetches the quotas of all directories. */
export function directoryQuotas(client: Pick<DaemonClient, 'request'>): Promise<QuotaReport[]> {
  return allItems(0, (from) =>
    client.request({ verb: 'quota-list', from }).then(({ quotas, next }) => ({ items: quotas, next })),
  );
}

type Version = AnswerOf<'version-list'>['items'][number];

/** Returns the `after` that continues a list of versions behind this one. */
export function afterVersion({ key, id }: Pick<Version, 'key' | 'id'>): { key: string; id: string } {
  return { key: btoa(String.fromCharCode(...new TextEncoder().encode(key))), id };
}

/** Yields the versions and delete markers of a key or, with `below`, of all keys that begin with it. */
export async function* listVersions(
  client: Pick<DaemonClient, 'request'>,
  place: Pick<ControlRequest<'version-list'>, 'bucket' | 'key' | 'below'>,
): AsyncGenerator<Version> {
  let last: Version | undefined;
  do {
    const { items } = await client.request({ verb: 'version-list', ...place, after: last && afterVersion(last) });
    yield* items;
    last = items.at(-1);
  } while (last !== undefined);
}

/** Sends the request that starts a paged task, and yields each of its pages. */
export async function* taskPages<R extends ControlRequest<TaskVerb>>(
  client: Pick<DaemonClient, 'request'>,
  request: R,
): AsyncGenerator<AnswerOf<R['verb']>> {
  let page: TaskPage<unknown, unknown> = await client.request<ControlRequest<TaskVerb>>(request);
  for (;;) {
    // The later pages of a task have the form of its first.
    yield page as AnswerOf<R['verb']>;
    if (page.done) return;
    page = await client.request({ verb: 'snapshot-more' });
  }
}

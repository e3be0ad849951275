/** Finds the snapshot of a partition that stands for the one that a command for the whole cluster names. */
import type { Client } from '../../../admin/operations.js';
import { taskPages } from '../../../admin/paging.js';
import type { ListedSnapshot } from '../../../admin/snapshots/reports.js';
import { refuse } from '../../../base/errors.js';
import type { Session } from '../../shared/command.js';
import { withPool } from '../../shared/with-pool.js';

export async function findSnapshot(client: Client, name: string): Promise<ListedSnapshot | undefined> {
  let found: ListedSnapshot | undefined;
  for await (const { items } of taskPages(client, { verb: 'snapshot-list', sizes: false }))
    found ??= items.find((each) => each.name === name);
  return found;
}

/**
 * Returns the name to use in this partition. Each partition's schedule names its snapshots by its own time.
 * @throws OperatingError ENOENT if the partition is newer than the snapshot; ENODATA if it may have had files then
 */
export async function counterpart(session: Session, client: Client, name: string): Promise<string> {
  const { siblings = [], pool, title, output } = session;
  if (siblings.length < 2 || (await findSnapshot(client, name)) !== undefined) return name;
  let other: ListedSnapshot | undefined;
  for (const sibling of siblings) if (sibling !== pool) other ??= await withPool(session, sibling, title, (its) => findSnapshot(its, name));
  if (other === undefined) return name;
  const { scheduled, existed } = await client.request({ verb: 'snapshot-at', time: other.created_at });
  if (!existed) return name;
  if (!other.scheduled || scheduled === null)
    refuse(
      'ENODATA',
      `this partition has no snapshot "${name}", so its files are left out`,
      'Name the partition, such as NAME.1, with one of its own snapshots. "ostraka snapshot list" shows them.',
    );
  output.note(`Its schedule has named that snapshot "${scheduled}".`);
  return scheduled;
}

/** Finds the snapshot of a partition that stands for the one that a command for the whole cluster names. */
import type { Client } from '../../../admin/operations.js';
import { taskPages } from '../../../admin/paging.js';
import type { ListedSnapshot, SnapshotReport } from '../../../admin/snapshots/reports.js';
import { refuse } from '../../../base/errors.js';
import { SNAPSHOT_GAP_MS } from '../../../cluster/ranges/limits.js';
import type { Session } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { withPool } from '../../shared/with-pool.js';

export async function findSnapshot(client: Client, name: string): Promise<ListedSnapshot | undefined> {
  let found: ListedSnapshot | undefined;
  for await (const { items } of taskPages(client, { verb: 'snapshot-list', sizes: false })) {
    found ??= items.find((each) => each.name === name);
  }
  return found;
}

/**
 * Returns the name to use in this partition. Each partition's schedule names its snapshots by its own time.
 * @throws OperatingError ENOENT if the partition is newer than the snapshot; ENODATA if it may have had files then
 */
export async function counterpart(session: Session, client: Client, name: string): Promise<string> {
  const { siblings = [], pool, title, output } = session;
  if (siblings.length < 2) return name;
  const own = await findSnapshot(client, name);
  let other: ListedSnapshot | undefined;
  for (const sibling of siblings) {
    if (sibling !== pool) other ??= await withPool(session, sibling, title, (its) => findSnapshot(its, name));
  }
  if (other === undefined) return name;
  if (own !== undefined) {
    warnOfGap(output, own, other);
    return own.name;
  }

  const { scheduled, existed } = await client.request({ verb: 'snapshot-at', time: other.created_at });
  if (!existed) return name;
  if (!other.scheduled || scheduled === null) {
    refuse(
      'ENODATA',
      `this partition has no snapshot "${name}", so its files are left out`,
      'Name the partition, such as NAME.1, with one of its own snapshots. "ostraka snapshot list" shows them.',
    );
  }
  output.note(`Its schedule has named that snapshot "${scheduled.name}".`);
  warnOfGap(output, scheduled, other);
  return scheduled.name;
}

/**
 * A move keeps its keys in the source for long enough only if the partitions take their snapshots at about the same
 * time.
 */
function warnOfGap(output: Output, own: SnapshotReport, other: SnapshotReport): void {
  const seconds = Math.abs(own.created_at - other.created_at);
  if (seconds * 1000 > SNAPSHOT_GAP_MS) {
    output.warning(
      `another partition took its snapshot ${seconds} s apart. ` +
        'If keys moved in between, both lack them, and an earlier snapshot has them.',
    );
  }
}

/** Decides which replica a voter uses when `VoterLink` brings it up, and from which position its log is written. */
import { must } from '../../../base/assert.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import { EntryTable } from '../format/entry-table.js';
import { formatLogPoint } from '../api/log-point.js';
import type { ReplicaHolder } from '../history/replica-holder.js';
import { makeUsable } from '../history/replica-repair.js';
import type { LinkContext } from './link-context.js';
import type { VoterImage } from '../files/voter-reader.js';
import { VoterWriter } from '../files/voter-writer.js';
import type { VoterIdentity } from '../format/voter-format.js';

/** A voter's disk, with the log files and the replica that were read from it. */
export interface ReadFiles {
  readonly disk: Disk;
  readonly image: VoterImage;
  readonly holder: ReplicaHolder;
}

/**
 * Continues the voter's log if that agrees with the history and reaches back to its replica. Otherwise it starts a new
 * log at the replica. Entries above the mark are rewritten: they may exist only in the page cache, and after a failed
 * sync in an earlier process they might never reach the disk.
 * @param need called with a position after which the other voters' logs must keep their entries
 */
export async function planVoter<Link extends { readonly number: number; readonly identity: VoterIdentity }>(
  context: LinkContext<Link>,
  link: Link,
  { disk, image, holder }: ReadFiles,
  need: (position: number) => void,
): Promise<VoterWriter> {
  const { history, epoch, working, dataSynced } = context;
  const { table, mark, names } = image;
  const common = image.broken === undefined ? history.commonWith(table) : undefined;
  if (common !== undefined) {
    table.cut(common);
    history.setSource(link.number, { disk, table });
  }
  const oldest = common === undefined ? 0 : table.base.position;
  const replica = await makeUsable(holder, oldest, {
    history,
    working,
    dataSynced,
    best: () => context.bestReplica(link),
    copying: (from, position) => {
      context.log('info', `voter ${link.number} gets a copy of ${from}`);
      need(position);
    },
  });
  const synced = mark?.point.position;
  const own = [...names.logs, ...names.marks].filter((id) => id.epoch === epoch).map((id) => id.sequence);
  const start = { disk, identity: link.identity, epoch, sequence: Math.max(0, ...own) + 1 };
  if (common !== undefined && synced !== undefined && replica.position >= oldest && synced >= oldest) {
    const base = must(table.pointAt(Math.min(synced, common)), 'the log holds what lies at its mark');
    // A log whose mark names no file may have files that were never synced, so it starts again.
    const first = mark?.first;
    if (first === undefined || first.epoch === 0) {
      return new VoterWriter({ ...start, table: new EntryTable(base, context.cipher), base, first: undefined });
    }
    return new VoterWriter({ ...start, table, base, first });
  }
  context.log('info', `voter ${link.number} gets a new log that starts at entry ${formatLogPoint(replica)}`, {
    disk: disk.directory,
  });
  return new VoterWriter({ ...start, table: new EntryTable(replica, context.cipher), base: replica, first: undefined });
}

/** Decides how a voter that is brought up goes on: with which replica, and from where its log is written. Called by `VoterLink`. */
import { must } from '../../base/assert.js';
import type { Disk } from '../../disk/device/disk.js';
import { EntryTable } from '../format/entry-table.js';
import { pointText } from '../api/point.js';
import type { ReplicaHolder } from '../history/replica-holder.js';
import { makeUsable } from '../history/replica-repair.js';
import type { LinkContext } from './link-context.js';
import type { VoterImage } from '../files/voter-reader.js';
import { VoterWriter } from '../files/voter-writer.js';
import type { VoterIdentity } from '../format/voter-format.js';

export interface ReadFiles {
  readonly disk: Disk;
  readonly image: VoterImage;
  readonly holder: ReplicaHolder;
}

/**
 * Goes on with the voter's log where that holds the history and reaches back to its replica; otherwise the log begins again at the replica.
 * Entries above the mark are written again: they may be in the kernel's memory only, and a sync that failed in an earlier process may
 * never put them on the disk.
 * @param need told of a position after which the other voters' logs must keep the entries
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
    // A log that was never marked may have files that were never synced: it begins anew at the origin.
    const first = mark?.first;
    if (first === undefined || first.epoch === 0) return new VoterWriter({ ...start, table: new EntryTable(base), base, first: undefined });
    return new VoterWriter({ ...start, table, base, first });
  }
  context.log('info', `voter ${link.number} gets a new log from ${pointText(replica)} on`, { disk: disk.directory });
  return new VoterWriter({ ...start, table: new EntryTable(replica), base: replica, first: undefined });
}

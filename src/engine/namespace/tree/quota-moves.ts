/**
 * Updates quotas for a rename. A file's usage moves with it, and so does a directory's if its tree fits in one
 * transaction. A directory with its own quota moves that quota as a whole, at any size. Any other large tree gets
 * EXDEV, which makes programs such as mv copy it.
 */
import { refuse } from '../../../base/errors.js';
import { changedInode, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import { orderRange } from '../../../metadata/index/schema/tables.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { isDirectory } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';

/** The inodes that one rename may move between quotas. This keeps its transaction about as large as others. */
const QUOTA_MOVE_INODES_MAX = 256;

/**
 * Assigns `ino` and its tree to `quota`.
 * @throws OperatingError EXDEV; EDQUOT is thrown later, at the end of the transaction
 */
export async function moveToQuota(change: MetadataTransaction, ino: Ino, quota: number): Promise<void> {
  const left: Ino[] = [ino];
  for (let moved = 0; ; moved++) {
    const next = left.pop();
    if (next === undefined) return;
    if (moved + left.length >= QUOTA_MOVE_INODES_MAX) {
      refuse('EXDEV', `more than ${QUOTA_MOVE_INODES_MAX} inodes would change from one quota to another`);
    }
    const row = await change.inode(next);
    if (row === undefined) continue;
    if (row.quota === next && change.quotas.isSet(next)) {
      change.quotas.moveBelow(next, quota);
      continue;
    }
    const stays = change.quotas.effective(row.quota) === quota;
    if (stays && next === ino) return;
    const isDir = isDirectory(row.mode);
    if (!isDir && !stays && row.links > 1) refuse('EXDEV', 'all names of a file must be in the same quota');
    change.putInode(changedInode(row, { quota }));
    if (isDir) left.push(...(await entriesOf(change, row)));
  }
}

async function entriesOf(change: MetadataTransaction, { ino, size }: InodeRow): Promise<Ino[]> {
  if (size === 0) return [];
  const rows = await change.scan(orderRange(ino, 0, QUOTA_MOVE_INODES_MAX + 1));
  return rows.map(({ value }) => decodeOrder(value).ino);
}

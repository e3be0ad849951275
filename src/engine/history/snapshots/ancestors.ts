/** Finds the directories above a directory. */
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { DIRECTORY_DEPTH_MAX } from '../../namespace/limits.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';

/** Returns a directory and those above it, as far as they exist. */
export async function ancestors(tree: Pick<MetadataTransaction, 'inode'>, ino: Ino): Promise<Ino[]> {
  const found: Ino[] = [];
  let row = await tree.inode(ino);
  while (row !== undefined && found.length < DIRECTORY_DEPTH_MAX) {
    found.push(row.ino);
    if (row.ino === ROOT_INO) break;
    row = await tree.inode(row.parent);
  }
  return found;
}

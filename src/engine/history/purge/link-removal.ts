/** Removes one link from some snapshots, together with its inode where that has no other link. */
import type { Buffer } from 'node:buffer';
import { CHANGE_STEP_BYTES } from '../../../base/limits.js';
import {
  changedInode,
  decodeInode,
  encodeInode,
  hasName,
  INODE_HAS_XATTRS,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import { objectKey, objectPartsKey } from '../../../metadata/index/schema/object-rows.js';
import {
  direntKey,
  inodeKey,
  orderKey,
  quotaKey,
  symlinkKey,
  xattrRange,
} from '../../../metadata/index/schema/tables.js';
import { versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { fileType, isDirectory, S_IFDIR, S_IFLNK } from '../../namespace/api/modes.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { States } from '../../namespace/transactions/timeline.js';
import type { BucketInStates, HistoryLink, NameLink } from '../search/tree-history.js';
import type { RowEditor } from './row-editor.js';

/** A link that a purge removes from snapshots. */
export interface Removal {
  readonly link: HistoryLink;
  /** True if its directory stays, and must count one entry less. */
  readonly isTop: boolean;
  /** The buckets whose directory it is. */
  readonly buckets: readonly BucketInStates[];
}

const isLastLink = (row: InodeRow): boolean => isDirectory(row.mode) || row.links <= 1;

/** Returns the keys of the single rows that belong to an inode. */
function ownKeys(row: InodeRow): Buffer[] {
  const { ino } = row;
  const keys: Buffer[] = [];
  if (fileType(row.mode) === S_IFLNK) keys.push(symlinkKey(ino));
  if (isDirectory(row.mode) && row.quota === ino) keys.push(quotaKey(ino));
  if (row.etag !== '') keys.push(objectKey(ino), objectPartsKey(ino));
  if (!hasName(row)) keys.push(versionLinkKey(ino));
  return keys;
}

/** Returns false if the transaction is full. The link then stays, and the next call goes on with its attributes. */
export async function removeLink(change: MetadataTransaction, editor: RowEditor, removal: Removal): Promise<boolean> {
  const { link, isTop, buckets } = removal;
  const { ino, states } = link;
  const lastRows: { row: InodeRow; states: States }[] = [];
  const versions = ino === 0 ? [] : await editor.timeline.history(inodeKey(ino));
  for (const version of versions) {
    const row = (version.states & states) === 0n ? undefined : version.value && decodeInode(ino, version.value);
    if (row !== undefined && isLastLink(row)) lastRows.push({ row, states: version.states & states });
  }
  const gone = lastRows.reduce((all, each) => all | each.states, 0n);
  if (lastRows.some(({ row }) => (row.flags & INODE_HAS_XATTRS) !== 0)) {
    for await (const { key } of editor.timeline.histories(xattrRange(ino))) {
      if (change.entryBytes > CHANGE_STEP_BYTES) return false;
      await editor.edit(key, gone);
    }
  }
  const keys = new Map(lastRows.flatMap(({ row }) => ownKeys(row)).map((key) => [key.toString('latin1'), key]));
  for (const key of keys.values()) await editor.edit(key, gone);
  for (const bucket of buckets) await editor.edit(bucket.rowKey, bucket.states & states);
  if (ino !== 0) {
    await editor.edit(inodeKey(ino), states, (value) => {
      const row = decodeInode(ino, value);
      return isLastLink(row) ? undefined : encodeInode(changedInode(row, { links: row.links - 1 }));
    });
  }
  if (link.kind === 'version') await editor.edit(link.rowKey, states);
  else await removeName(editor, link, isTop);
  return true;
}

async function removeName(editor: RowEditor, link: NameLink, isTop: boolean): Promise<void> {
  const { parent, name, cookie, states } = link;
  await editor.edit(direntKey(parent, name), states);
  await editor.edit(orderKey(parent, cookie), states);
  if (!isTop) return;
  await editor.edit(inodeKey(parent), states, (value) => {
    const row = decodeInode(parent, value);
    const size = Math.max(0, row.size - 1);
    const links = link.type === S_IFDIR ? Math.max(2, row.links - 1) : row.links;
    return encodeInode(changedInode(row, { size, links }));
  });
}

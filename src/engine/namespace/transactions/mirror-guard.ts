/**
 * Keeps mirrors read-only. The guard follows the body of every transaction in a pool that has a mirror. Like the guard
 * of locks, it compares what the transaction wrote with the committed state, so no operation can avoid it.
 *
 * It allows what belongs to this pool and not to the copy: quotas, storage classes, the places of data, and the end of
 * an upload. It also allows the removal and the renaming of a name that a file has outside the mirror.
 *
 * The directory of a split bucket is guarded in the same way, except against changes of its settings and of this
 * partition's keys.
 */
import { Buffer } from 'node:buffer';
import { each, when, type Awaitable } from '../../../base/async/awaitable.js';
import { KeyReader } from '../../../metadata/index/kv/keys.js';
import { decodeBucket } from '../../../metadata/index/schema/bucket-rows.js';
import {
  changedInode,
  INODE_CLASS_MASK,
  INODE_HAD_NAMES,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import { parseExtentKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { sameTime } from '../api/file-times.js';
import { isDirectory } from '../api/modes.js';
import { findEntryName } from './entry-names.js';
import { isExempt } from './lock-changes.js';
import type { MetadataTransaction, WrittenKey } from './metadata-transaction.js';
import type { ReadOnlyTrees, MirrorRows } from './mirror-set.js';

const LOCAL_FLAGS = INODE_CLASS_MASK | INODE_HAD_NAMES;

type Trees = ReadOnlyTrees<unknown>;

/**
 * Checks that a transaction has made no forbidden change in a mirror or in a split bucket.
 * @throws MirrorError
 */
export function guardMirrors(
  change: MetadataTransaction,
  committed: MirrorRows & { readonly splitBuckets: Trees },
): Awaitable<void> {
  if (change.mirrors.interrupted.size > 0) {
    for (const [ino, row] of change.inodes) {
      if ((row?.links ?? 0) === 0 && change.mirrors.interrupted.has(ino)) {
        change.onCommit(() => change.mirrors.onAbandoned?.());
      }
    }
  }
  if (isExempt(change, 'replica') || isExempt(change, 'layout') || isExempt(change, 'repair')) return;
  const sets = isExempt(change, 'own-key') ? [change.mirrors] : [change.mirrors, committed.splitBuckets];
  return each(sets, (trees) => (trees.size === 0 ? undefined : guard(change, committed, trees)));
}

function guard(change: MetadataTransaction, committed: MirrorRows, trees: Trees): Awaitable<void> {
  const names = each(change.names.values(), ({ parent, name }) =>
    when(refuseIn(trees, trees.around(parent)), () =>
      when(committed.dirent(parent, name), (old) => refuseIn(trees, trees.get(old?.ino ?? 0))),
    ),
  );
  const inodes = when(names, () =>
    each(change.inodes, ([ino, after]) =>
      when(change.before(ino), (before) => before && checkInode(change, trees, before, after)),
    ),
  );
  return when(inodes, () => each(change.mirrorKeys ?? [], (key) => checkKey(change, committed, trees, key)));
}

function refuseIn(trees: Trees, top: Awaitable<unknown>): Awaitable<void> {
  return when(top, (found) => {
    if (found !== undefined) throw trees.refusal();
  });
}

function checkInode(
  change: MetadataTransaction,
  trees: Trees,
  before: InodeRow,
  after: InodeRow | undefined,
): Awaitable<void> {
  // The name or the version that an inode loses is judged instead.
  if (after === undefined || (after.links < before.links && !isDirectory(before.mode))) return;
  if (!looksSame(before, after)) return refuseIn(trees, trees.of(before));
  if (after.parent === before.parent) return;
  return when(trees.of(before), (mirror) => (mirror === undefined ? undefined : keepHint(change, before, after)));
}

/**
 * A name outside the mirror was renamed. The row must go on leading to the name inside, or the file would become
 * writable.
 */
async function keepHint(change: MetadataTransaction, before: InodeRow, after: InodeRow): Promise<void> {
  if ((await findEntryName(change, before)) !== undefined) {
    change.putInode(changedInode(after, { parent: before.parent, cookie: before.cookie }));
  }
}

/** The ctime and the version number follow from other changes. */
function looksSame(a: InodeRow, b: InodeRow): boolean {
  const access = a.mode === b.mode && a.uid === b.uid && a.gid === b.gid && a.lockedUntilMs === b.lockedUntilMs;
  const content = a.size === b.size && a.generation === b.generation && a.changes === b.changes && a.etag === b.etag;
  const times = sameTime(a.mtime, b.mtime) && sameTime(a.atime, b.atime);
  return access && content && times && a.links === b.links && ((a.flags ^ b.flags) & ~LOCAL_FLAGS) === 0;
}

function checkKey(
  change: MetadataTransaction,
  committed: MirrorRows,
  trees: Trees,
  { key, isDeleted }: WrittenKey,
): Awaitable<void> {
  if (key[0] === TABLES.bucket) return checkBucket(change, committed, Buffer.from(key));
  const number = new KeyReader(key).number();
  if (key[0] === TABLES.upload && isDeleted) return;
  if (key[0] === TABLES.upload || key[0] === TABLES.version) return refuseIn(trees, trees.around(number));
  return when(change.before(number), (before) =>
    when(change.inode(number), (after) => {
      if (before === undefined || after === undefined || after.links === 0) return;
      const extent = key[0] === TABLES.extent ? parseExtentKey(key) : undefined;
      // The file does not show an extent that is garbage or that a snapshot has saved.
      if (extent !== undefined && (extent.generation !== before.generation || extent.offset >= before.size)) return;
      return refuseIn(trees, trees.of(before));
    }),
  );
}

async function checkBucket(change: MetadataTransaction, { index }: MirrorRows, key: Buffer): Promise<void> {
  for (const value of [await index.get(key), await change.get(key)]) {
    if (value !== undefined) {
      await refuseIn(change.mirrors, change.mirrors.around(decodeBucket({ key, value }).directory));
    }
  }
}

/**
 * Verifies, before a new state is published, that it has every file that the old one retains in compliance mode (I12).
 * A whole copy gives such a file a new inode, which must have the same place, the same bytes and at least the same
 * lock.
 */
import { Buffer } from 'node:buffer';
import { MiB } from '../../../base/limits.js';
import { GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { parseNumberKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { fileType, isDirectory, isRegular } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import type { TreePath } from '../../namespace/api/tree-changes.js';
import { olderVersion } from '../../objects/history.js';
import { findObject } from '../../objects/key-lookup.js';
import { CONTINUED, ESCAPED_KEYS_DIRECTORY, unescapeKey } from '../../objects/keys.js';
import { changedKeys } from '../snapshots/changed-keys.js';
import { PRESENT, SavedState } from '../snapshots/saved-state.js';
import type { SentFile } from './content-pieces.js';
import { readExtents } from './extent-reads.js';
import { IdSet } from '../../../base/data/id-set.js';
import type { ReceiverDependencies } from './receipts.js';
import { checkLockKept, isRetainedStrictly, type KeptLocks } from './mirror-locks.js';
import { findLinkedInode, SavedTree } from './saved-tree.js';

const COMPARED_BYTES = 2 * MiB;

/**
 * Checks that the live tree still has every file that the snapshot `before` retains in compliance mode.
 * @throws LockError
 */
export async function checkRetainedFiles(
  dependencies: ReceiverDependencies,
  directory: Ino,
  before: Snapshot,
  locks: KeptLocks,
): Promise<void> {
  const { metadataStore, clock, checkRunning } = dependencies;
  if (!metadataStore.hasLocks) return;
  const old = await SavedTree.open(metadataStore.index, clock, before, directory);
  const live = new SavedState(metadataStore.index, PRESENT, clock, true);
  const replaced = new IdSet();
  for await (const key of changedKeys(metadataStore.index, clock, before.id, Infinity, TABLES.inode)) {
    checkRunning();
    const row = await old.state.linkedInode(parseNumberKey(key));
    if (row === undefined || !isRetainedStrictly(row, metadataStore.clockWatch.trustedMs) || !(await old.has(row))) {
      continue;
    }
    const next = await live.linkedInode(row.ino);
    if (next === undefined) replaced.add(row.ino);
    else checkLockKept('compliance', row, next, metadataStore.clockWatch.trustedMs);
  }
  if (replaced.isEmpty) return;
  await old.walk(async ({ ino, place }) => {
    checkRunning();
    if (!replaced.has(ino)) return;
    const row = await old.row(ino);
    const next = await successorOf(dependencies, live, directory, await old.pathOf(place), row.version);
    const isSame =
      next !== undefined && (await isSameFile(dependencies, { state: old.state, row }, { state: live, row: next }));
    checkLockKept(locks, row, isSame ? next : undefined, metadataStore.clockWatch.trustedMs);
  });
}

/** A current version may have become an older one, and an older one the current one. */
async function successorOf(
  { metadataStore }: ReceiverDependencies,
  live: SavedState,
  top: Ino,
  place: TreePath,
  version: number,
): Promise<InodeRow | undefined> {
  const { path } = place;
  const same = await live.linkedInode(await findLinkedInode(live, top, place));
  if (same?.version === version) return same;
  let bucket = top;
  let depth = 0;
  for (; depth < path.length && !metadataStore.buckets.has(bucket); depth++) {
    bucket = (await live.dirent(bucket, path[depth] ?? ''))?.ino ?? 0;
  }
  if (!metadataStore.buckets.has(bucket)) return undefined;
  if (place.version !== undefined) {
    return depth < path.length ? undefined : (await findObject(live, bucket, place.version.key))?.row;
  }
  const joined = path
    .slice(depth + 1)
    .join('/')
    .replaceAll(`${CONTINUED}/`, '');
  const key = path[depth] === ESCAPED_KEYS_DIRECTORY ? unescapeKey(joined) : path.slice(depth).join('/');
  return live.linkedInode((await olderVersion(live, bucket, key, version))?.ino ?? 0);
}

/** Bytes that the old file had lost may have come back. */
async function isSameFile(dependencies: ReceiverDependencies, old: SentFile, next: SentFile): Promise<boolean> {
  const { mode, size, mtime, version } = old.row;
  if (fileType(mode) !== fileType(next.row.mode) || version !== next.row.version) return false;
  if (isDirectory(mode)) return true;
  if (!isRegular(mode) || size !== next.row.size || !sameTime(mtime, next.row.mtime)) return false;
  let start = 0;
  while (start < size) {
    dependencies.checkRunning();
    const a = await runAt(dependencies, old, start);
    const b = await runAt(dependencies, next, start);
    const isRead = a.kind !== 'lost' && (a.kind === 'data' || b.kind === 'data');
    const span = { start, end: Math.min(a.end, b.end, isRead ? start + COMPARED_BYTES : Infinity) };
    const bytesOf = async ({ state, row }: SentFile, { kind }: Run): Promise<Buffer> =>
      kind === 'data' ? readExtents(dependencies, state, row, span) : Buffer.alloc(span.end - span.start);
    if (a.kind !== 'lost' && b.kind === 'lost') return false;
    if (isRead && !(await bytesOf(old, a)).equals(await bytesOf(next, b))) return false;
    start = span.end;
    await dependencies.clock.yield();
  }
  return true;
}

interface Run {
  readonly kind: 'data' | 'hole' | 'lost';
  readonly end: number;
}

/** Returns what a file has at an offset, and an offset up to which that continues. */
async function runAt({ metadataStore }: ReceiverDependencies, { state, row }: SentFile, start: number): Promise<Run> {
  const { extents, end } = await metadataStore.exclusively(() => state.extents(row, { start, end: row.size }));
  const [first] = extents;
  if (first?.offset !== start) return { kind: 'hole', end: first?.offset ?? end };
  return { kind: first.kind === 'blob' && first.blob === GIVEN_UP ? 'lost' : 'data', end: start + first.bytes };
}

/** Names the files that have data in given blobs, in the live tree and in snapshots. */
import type { Clock } from '../../base/async/clock.js';
import { DecodeError, tryDecode } from '../../base/data/bytes.js';
import type { BlobId } from '../../base/data/ids.js';
import { findBlobOwners, type BlobOwner } from '../../engine/durability/check/files.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { decodeSnapshot, snapshotKey } from '../../metadata/index/schema/snapshot-rows.js';
import { CONTROL_NAME } from '../../engine/namespace/api/namespace.js';
import { toBytes } from '../../engine/objects/keys.js';
import { SavedState } from '../../engine/history/snapshots/saved-state.js';
import { StatePaths } from '../../engine/history/snapshots/state-paths.js';
import { findEntryName } from '../../engine/namespace/transactions/entry-names.js';
import { pathsByInode } from './inode-paths.js';

/** A file that has data in a blob, with its path. */
export interface NamedFile {
  readonly ino: number;
  /** Relative to the mount point, with one character for each byte; undefined if the file has no name. */
  readonly path: string | undefined;
}

/**
 * Returns the files that use each blob, at most `most` for each. Data that only snapshots have is named in the newest
 * of them.
 */
export async function namedFilesOfBlobs(
  index: IndexStore,
  clock: Clock,
  blobs: ReadonlySet<BlobId>,
  most: number,
): Promise<Map<BlobId, NamedFile[]>> {
  const users = await findBlobOwners({ view: index, pause: () => clock.yield() }, blobs);
  const inos = [...users.values()].flatMap((all) =>
    all.slice(0, most).flatMap(({ ino, snapshot }) => (snapshot === undefined ? ino : [])),
  );
  const paths = await pathsByInode(index, clock, [...new Set(inos)]);
  const named = new Map<BlobId, NamedFile[]>();
  for (const [blob, all] of users) {
    const files: NamedFile[] = [];
    for (const user of all.slice(0, most)) {
      files.push({
        ino: user.ino,
        path: user.snapshot === undefined ? paths.get(user.ino) : await pathInSnapshot(index, clock, user),
      });
    }
    named.set(blob, files);
    if (files.some((_, at) => all[at]?.snapshot !== undefined)) await clock.yield();
  }
  return named;
}

/** Returns a file's path through the mount's directory of snapshots, if its snapshot still exists. */
export async function pathInSnapshot(
  index: IndexStore,
  clock: Clock,
  { ino, snapshot: id = 0 }: BlobOwner,
): Promise<string | undefined> {
  const key = snapshotKey(id);
  const value = await index.get(key);
  const snapshot = value && tryDecode(() => decodeSnapshot({ key, value }));
  if (snapshot === undefined || snapshot.deleted) return undefined;
  const top = `${CONTROL_NAME}/snapshots/${toBytes(snapshot.name)}`;
  const state = new SavedState(index, snapshot, clock);
  try {
    const row = await state.inode(ino);
    const name = row && (await findEntryName(state, row));
    const path =
      row && name !== undefined ? await new StatePaths(state, clock).pathOf({ parent: row.parent, name }) : undefined;
    if (path !== undefined) return [top, ...path].join('/');
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
  }
  return `${top} (inode ${ino})`;
}

/** Returns the sorted paths of at most `most` files that use these blobs. A file without a name is left out. */
export async function pathsOfBlobs(
  index: IndexStore,
  clock: Clock,
  blobs: ReadonlySet<BlobId>,
  most: number,
): Promise<string[]> {
  const files = [...(await namedFilesOfBlobs(index, clock, blobs, most)).values()].flat();
  return [...new Set(files.flatMap(({ path }) => path ?? []))].slice(0, most).sort();
}

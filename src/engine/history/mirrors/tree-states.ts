/** Finds directories by their paths, and names the states that snapshots hold of them. */
import { Buffer } from 'node:buffer';
import type { Uuid } from '../../../base/data/ids.js';
import { isUuid } from '../../../base/data/ids.js';
import { assert } from '../../../base/assert.js';
import { refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { checksum } from '../../../base/native/checksums.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import {
  decodeReceived,
  receivedKey,
  receivedRange,
  type TreeState,
} from '../../../metadata/index/schema/mirror-rows.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { isPresentState } from '../../namespace/api/present-files.js';
import type { KeptState } from '../../namespace/api/mirrors.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import type { TreeReader } from '../../objects/key-lookup.js';
import { toText } from '../../objects/keys.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { SnapshotSet } from '../../namespace/transactions/snapshot-set.js';

/** Formats a list of names as an absolute path, for messages. */
export const pathText = (path: readonly string[]): string => `/${toText(path.join('/'))}`;

/** Returns undefined if the path does not exist. It follows no symbolic link. @throws OperatingError ENOTDIR */
export async function findPathRow(tree: TreeReader, path: readonly string[]): Promise<InodeRow | undefined> {
  let row = await tree.inode(ROOT_INO);
  for (const [at, name] of path.entries()) {
    if (row === undefined) break;
    if (!isDirectory(row.mode)) refuse('ENOTDIR', `${pathText(path.slice(0, at))} is not a directory`);
    const entry = await tree.dirent(row.ino, name);
    row = entry && (await tree.inode(entry.ino));
  }
  return row;
}

/**
 * Returns the state of an inode in a snapshot of this pool. A recovered pool may repeat a snapshot's id, but not its
 * time.
 */
export function ownState(pool: Uuid, { id, name, created }: Snapshot, ino: Ino): TreeState {
  return { id: idOf([pool, id, created.seconds, created.nanoseconds, ino]), name, createdSeconds: created.seconds };
}

function idOf(origin: readonly (string | number)[]): Uuid {
  const hash = checksum(Buffer.from(origin.join(' '))).toString('hex');
  assert(isUuid(hash), 'a checksum has the size of an id');
  return hash;
}

/**
 * A purge below a directory makes its tree another one, which no transfer may mistake for the earlier. One that has not
 * completed may have left a part of any tree.
 */
function afterPurges(snapshots: SnapshotSet, { id }: Snapshot, ino: Ino, state: TreeState): TreeState {
  const purges = snapshots
    .purgesOf(id)
    .filter(({ phase, directories }) => phase !== 'done' || directories.includes(ino));
  return purges.length === 0 ? state : { ...state, id: idOf([state.id, ...purges.map((purge) => purge.id)]) };
}

/**
 * Resolves with the id, name and time of the state that a directory has in a snapshot. A state that was received keeps
 * the id that its sender gave it.
 */
export async function describeTreeState(
  { index, snapshots }: MetadataStore,
  pool: Uuid,
  snapshot: Snapshot,
  ino: Ino,
): Promise<TreeState> {
  if (isPresentState(snapshot)) {
    // The id lasts until the next commit, so that a transfer can be resumed, and is not repeated.
    const view = index.view();
    view.close();
    return {
      id: idOf([pool, view.epoch, view.position, ino]),
      name: snapshot.name,
      createdSeconds: snapshot.created.seconds,
    };
  }
  const key = receivedKey(ino, snapshot.id);
  const value = await index.get(key);
  const state = value === undefined ? ownState(pool, snapshot, ino) : decodeReceived({ key, value }).state;
  return afterPurges(snapshots, snapshot, ino, state);
}

/** Returns the states of a directory that the pool's snapshots hold. */
export async function keptStates(
  { index, snapshots }: MetadataStore,
  pool: Uuid,
  directory: Ino,
): Promise<KeptState[]> {
  const received = new Map<number, TreeState>();
  for await (const rows of pages(index, receivedRange(directory, CHANGE_STEP_ROWS))) {
    for (const { snapshot, state } of rows.map(decodeReceived)) received.set(snapshot, state);
  }
  return snapshots.live
    .filter(({ id }) => id > directory)
    .map((snapshot) => ({
      snapshot,
      state: afterPurges(
        snapshots,
        snapshot,
        directory,
        received.get(snapshot.id) ?? ownState(pool, snapshot, directory),
      ),
      isReceived: received.has(snapshot.id),
    }));
}

/** Finds the replica on a path, and keeps readers by key from seeing one while it changes. */
import type { Clock } from '../../base/async/clock.js';
import { ROOT_INO } from '../../index/schema/inode-row.js';
import { S_IFDIR } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';
import { ObjectError } from '../api/object-store.js';
import { ReplicaError } from '../api/replica-error.js';
import { REPLICA_POLL_MS, REPLICA_WAIT_MS } from '../limits.js';
import type { MetadataStore } from '../transactions/metadata-store.js';

/** Follows a path as far as its directories exist, and stops at a replica. `depth` counts the names that it has followed. */
export async function descend(
  metadataStore: MetadataStore,
  from: Ino,
  names: readonly string[],
): Promise<{ directory: Ino; depth: number; replica: Ino | undefined }> {
  const { replicas } = metadataStore;
  let [directory, depth, replica] = [from, 0, await replicas.around(from)];
  for (const name of names) {
    const entry = replica === undefined ? await metadataStore.dirent(directory, name) : undefined;
    if (entry?.type !== S_IFDIR) break;
    [directory, replica] = [entry.ino, replicas.get(entry.ino)?.directory];
    depth++;
  }
  return { directory, depth, replica };
}

/** Returns true if a path is a replica, lies in one, or would if it existed. */
export async function leadsIntoReplica(metadataStore: MetadataStore, from: Ino, names: readonly string[]): Promise<boolean> {
  return metadataStore.replicas.size > 0 && (await descend(metadataStore, from, names)).replica !== undefined;
}

/** @throws ReplicaError if the inode lies in a split bucket */
export async function checkNotSplit(metadataStore: MetadataStore, ino: Ino): Promise<void> {
  const [{ splitBuckets }, row] = [metadataStore, await metadataStore.inode(ino)];
  if (row !== undefined && (await splitBuckets.of(row)) !== undefined) throw splitBuckets.refusal();
}

/** @throws ReplicaError if a path from the root leads into a replica or a split bucket */
export async function checkWritablePath(metadataStore: MetadataStore, names: readonly string[]): Promise<void> {
  if (!metadataStore.hasReadOnlyTrees) return;
  const { directory, replica } = await descend(metadataStore, ROOT_INO, names);
  if (replica !== undefined) throw new ReplicaError();
  await checkNotSplit(metadataStore, directory);
}

/** What a request reads: one key of a bucket, or the keys with a prefix. */
export interface KeyRange {
  readonly bucket: Ino;
  readonly key: string;
  /** True if the request reads all keys that begin with `key`, also those in sub-directories. */
  readonly isTree?: boolean;
}

async function readsChanging(metadataStore: MetadataStore, { bucket, key, isTree = false }: KeyRange): Promise<boolean> {
  const changing = metadataStore.replicas.changing?.directory;
  if (changing === undefined) return false;
  const names = key.split('/').slice(0, -1);
  const { directory, depth, replica } = await descend(metadataStore, bucket, names);
  if (replica !== undefined || !isTree || depth < names.length) return replica === changing;
  for (
    let row = await metadataStore.inode(changing);
    row !== undefined && row.parent !== row.ino;
    row = await metadataStore.inode(row.parent)
  )
    if (row.parent === directory) return true;
  return false;
}

/**
 * Runs a read of the live rows at a time when they are no mixture of two states of a replica.
 * @param discard releases a result that cannot be used
 * @throws ObjectError ReplicaChanging if that time does not come soon
 */
export function readSteadily<T>(
  parts: { readonly metadataStore: MetadataStore; readonly clock: Pick<Clock, 'sleep'> },
  range: KeyRange,
  read: () => Promise<T>,
  discard?: (result: T) => Promise<void> | undefined,
): Promise<T> {
  const { metadataStore, clock } = parts;
  const { replicas } = metadataStore;
  if (replicas.size === 0) return read();
  return (async () => {
    for (let waitedMs = 0; waitedMs <= REPLICA_WAIT_MS; waitedMs += REPLICA_POLL_MS) {
      const { transitions } = replicas;
      if (await readsChanging(metadataStore, range)) {
        await clock.sleep(REPLICA_POLL_MS);
        continue;
      }
      const result = await read();
      if (replicas.transitions === transitions) return result;
      await discard?.(result);
    }
    throw new ObjectError('ReplicaChanging', 'the replica is being brought up to date', 'Try again in a moment.');
  })();
}

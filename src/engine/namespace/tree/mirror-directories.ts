/** Finds the mirror on a path, and keeps readers by key from seeing one while it changes. */
import type { Clock } from '../../../base/async/clock.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { S_IFDIR } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';
import { ObjectError } from '../api/object-store.js';
import { MirrorError } from '../api/mirror-error.js';
import type { MetadataStore } from '../transactions/metadata-store.js';

/**
 * An S3 request waits this long for a changing mirror, which is enough for most changes and below the timeouts of
 * clients.
 */
const MIRROR_WAIT_MS = 5000;
const MIRROR_POLL_MS = 50;

/**
 * Follows a path as far as its directories exist, and stops at a mirror. `depth` counts the names that it has followed.
 */
export async function followDirectories(
  metadataStore: MetadataStore,
  from: Ino,
  names: readonly string[],
): Promise<{ directory: Ino; depth: number; mirror: Ino | undefined }> {
  const { mirrors } = metadataStore;
  let directory = from;
  let depth = 0;
  let mirror = await mirrors.around(from);
  for (const name of names) {
    const entry = mirror === undefined ? await metadataStore.dirent(directory, name) : undefined;
    if (entry?.type !== S_IFDIR) break;
    directory = entry.ino;
    mirror = mirrors.get(entry.ino)?.directory;
    depth++;
  }
  return { directory, depth, mirror };
}

/** Returns true if a path is a mirror, lies in one, or would if it existed. */
export async function leadsIntoMirror(
  metadataStore: MetadataStore,
  from: Ino,
  names: readonly string[],
): Promise<boolean> {
  return metadataStore.mirrors.size > 0 && (await followDirectories(metadataStore, from, names)).mirror !== undefined;
}

/**
 * Checks that an inode lies outside all buckets whose keys are in several partitions or are moving.
 * @throws MirrorError if the inode lies in a split bucket
 */
export async function checkNotSplit(metadataStore: MetadataStore, ino: Ino): Promise<void> {
  const { splitBuckets } = metadataStore;
  const row = await metadataStore.inode(ino);
  if (row !== undefined && (await splitBuckets.of(row)) !== undefined) throw splitBuckets.refusal();
}

/**
 * Checks that a path lies outside all read-only trees.
 * @throws MirrorError if a path from the root leads into a mirror or a split bucket
 */
export async function checkWritablePath(metadataStore: MetadataStore, names: readonly string[]): Promise<void> {
  if (!metadataStore.hasReadOnlyTrees) return;
  const { directory, mirror } = await followDirectories(metadataStore, ROOT_INO, names);
  if (mirror !== undefined) throw new MirrorError();
  await checkNotSplit(metadataStore, directory);
}

/** What a request reads: one key of a bucket, or the keys with a prefix. */
export interface KeyRange {
  readonly bucket: Ino;
  readonly key: string;
  /** True if the request reads all keys that begin with `key`, also those in sub-directories. */
  readonly isTree?: boolean;
}

async function readsChanging(
  metadataStore: MetadataStore,
  { bucket, key, isTree = false }: KeyRange,
): Promise<boolean> {
  const changing = metadataStore.mirrors.changing?.directory;
  if (changing === undefined) return false;
  const names = key.split('/').slice(0, -1);
  const { directory, depth, mirror } = await followDirectories(metadataStore, bucket, names);
  if (mirror !== undefined || !isTree || depth < names.length) return mirror === changing;
  let row = await metadataStore.inode(changing);
  while (row !== undefined && row.parent !== row.ino) {
    if (row.parent === directory) return true;
    row = await metadataStore.inode(row.parent);
  }
  return false;
}

/**
 * Runs a read of the live rows at a time when they are no mixture of two states of a mirror.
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
  const { mirrors } = metadataStore;
  if (mirrors.size === 0) return read();
  return (async () => {
    for (let waitedMs = 0; waitedMs <= MIRROR_WAIT_MS; waitedMs += MIRROR_POLL_MS) {
      const { transitions } = mirrors;
      if (await readsChanging(metadataStore, range)) {
        await clock.sleep(MIRROR_POLL_MS);
        continue;
      }
      const result = await read();
      if (mirrors.transitions === transitions) return result;
      await discard?.(result);
    }
    throw new ObjectError('ReplicaChanging', 'the mirror is being brought up to date', 'Try again in a moment.');
  })();
}

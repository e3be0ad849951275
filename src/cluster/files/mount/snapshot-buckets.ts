/**
 * Adds the buckets of the other partitions to the root of a snapshot, so that a copy of it is complete. If an earlier
 * partition has the name too, as with a split bucket, the number of the partition is appended.
 */
import { S_IFDIR } from '../../../engine/namespace/api/modes.js';
import type { Attributes, DirectoryEntry, Ino } from '../../../engine/namespace/api/namespace.js';
import { BUCKETS_OFFSET } from './inode-numbers.js';
import type { MountedPartitions } from './partitions.js';

type Bucket = Pick<DirectoryEntry, 'name' | 'ino'>;

/** @param wanted spares the calls for the buckets that cannot have this name */
async function* findBuckets(partitions: MountedPartitions, root: Ino, wanted = ''): AsyncGenerator<Bucket> {
  if (partitions.count === 1) return;
  const { ok: snapshot } = await partitions.root.link.ask('snapshot', [root]);
  const names = new Set<string>();
  for (let number = 1; number < partitions.count; number++) {
    const partition = partitions.get(number);
    const { ok: buckets } = await partition.link.ask('snapshotBuckets', [snapshot]);
    for (const { name, ino } of buckets) {
      if (wanted !== '' && wanted.split('@')[0] !== name) continue;
      const isTaken = names.has(name) || (await partitions.root.lookup(root, name)).found !== undefined;
      names.add(name);
      yield { name: isTaken ? `${name}@${number}` : name, ino: partition.mountIno(ino) };
    }
  }
}

export async function lookUpSnapshotBucket(
  partitions: MountedPartitions,
  root: Ino,
  name: string,
): Promise<Attributes | undefined> {
  for await (const bucket of findBuckets(partitions, root, name)) {
    if (bucket.name === name) return partitions.of(bucket.ino).getattr(bucket.ino);
  }
  return undefined;
}

/** Returns the next buckets after an offset, or none at the end. */
export async function listSnapshotBuckets(
  partitions: MountedPartitions,
  root: Ino,
  offset: number,
): Promise<DirectoryEntry[]> {
  const entries: DirectoryEntry[] = [];
  let nextOffset = BUCKETS_OFFSET;
  for await (const bucket of findBuckets(partitions, root)) {
    nextOffset++;
    if (nextOffset > offset) entries.push({ ...bucket, type: S_IFDIR, nextOffset, attributes: undefined });
  }
  return entries;
}

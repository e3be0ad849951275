/**
 * The names of a mount. That of a whole cluster has the buckets of the other partitions in its root, and shows split
 * buckets whole. An entry of partition 0 keeps its name, and a bucket of that name gets a suffix.
 */
import { LRUCache } from 'lru-cache';
import { sha256Of } from '../../../base/crypto/sha256.js';
import { S_IFDIR } from '../../../engine/namespace/api/modes.js';
import type { Attributes, DirectoryEntry, Ino } from '../../../engine/namespace/api/namespace.js';
import { BUCKETS_MAX } from '../../../engine/namespace/limits.js';
import { isSnapshotRoot } from '../../../frontend/fuse/session/snapshot-directory.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import type { SplitPath } from '../protocol.js';
import { BUCKETS_OFFSET } from './inode-numbers.js';
import type { MountedPartitions } from './partitions.js';
import type { RemotePartition } from './remote-partition.js';
import { refuseMovedListing, SIGNATURE_UNIT, SplitDirectory } from './split-directory.js';

const SUFFIX = '@bucket';
const BUCKET_NAME = /^[a-z0-9.-]{3,63}$/;
/** The offset of a bucket in the root depends only on its name. */
const bucketOffset = (name: string): number => BUCKETS_OFFSET + 1 + sha256Of(name).readUIntLE(0, 6);

export class ClusterTree {
  /** Where each bucket was last found. It is a hint, which the bucket's partition confirms. */
  readonly #found = new LRUCache<string, Ino>({ max: BUCKETS_MAX });

  constructor(private readonly partitions: MountedPartitions) {}

  async lookup(parent: Ino, name: string): Promise<Attributes | undefined> {
    const partition = this.partitions.of(parent);
    const { found, split } = await partition.lookup(parent, name);
    const isDots = name === '.' || name === '..';
    if (!this.partitions.isWholeCluster || isDots) return found;
    if (split !== undefined) return this.#lookUpSplit(partition, split, name);
    if (found !== undefined) return found;
    if (isSnapshotRoot(parent)) return lookUpSnapshotBucket(this.partitions, parent, name);
    return parent === ROOT_INO ? this.findBucket(name) : undefined;
  }

  /** Returns the entries after an offset, or none at the end. */
  async readdir(ino: Ino, offset: number): Promise<readonly DirectoryEntry[]> {
    const { partitions } = this;
    const partition = partitions.of(ino);
    const isRoot = partitions.isWholeCluster && (ino === ROOT_INO || isSnapshotRoot(ino));
    const listBuckets = (): Promise<DirectoryEntry[]> =>
      ino === ROOT_INO ? this.#listBuckets(offset) : listSnapshotBuckets(partitions, ino, offset);
    if (isRoot && offset >= BUCKETS_OFFSET) return listBuckets();
    const { found, split } = await partition.readdir(ino, offset);
    if (!partitions.isWholeCluster) return found;
    if (split !== undefined) return this.#listSplit(partition, split, offset);
    if (isRoot && found.length === 0) return listBuckets();
    // A program may seek to the largest offset, but no listing of one partition reaches the others above this one.
    if (offset >= SIGNATURE_UNIT && offset < Number.MAX_SAFE_INTEGER) refuseMovedListing();
    // The buckets follow the entries of the root.
    return isRoot ? found.map((entry) => ({ ...entry, lastOffset: undefined })) : found;
  }

  /** Returns the bucket of another partition that a name in the root stands for, if partition 0 lacks the name. */
  async findBucket(name: string): Promise<Attributes | undefined> {
    const { partitions } = this;
    const bucket = name.endsWith(SUFFIX) ? name.slice(0, -SUFFIX.length) : name;
    if (!partitions.isWholeCluster || !BUCKET_NAME.test(bucket)) return undefined;
    if (bucket !== name && (await this.#nameOf(bucket)) !== name) return undefined;
    const known = this.#found.get(bucket);
    if (known !== undefined && partitions.of(known).isBucket(known, bucket)) return partitions.of(known).getattr(known);
    if (partitions.count === 1) return undefined;
    const { ok: layout } = await partitions.root.link.ask('layout', [bucket]);
    if (layout === undefined || layout.primary === 0) return undefined;
    const partition = partitions.get(layout.primary);
    const found = await partition.bucketDirectory(bucket, []);
    if (found !== undefined) this.#found.set(bucket, found.ino);
    return found;
  }

  /** Returns the name of another partition's bucket, or undefined if partition 0 shows its own part of it there. */
  async #nameOf(bucket: string): Promise<string | undefined> {
    const { root } = this.partitions;
    const { found } = await root.lookup(ROOT_INO, bucket);
    if (found === undefined) return bucket;
    const own = await root.bucketDirectory(bucket, []);
    const isTaken = own?.ino === found.ino || (await root.lookup(ROOT_INO, bucket + SUFFIX)).found !== undefined;
    return isTaken ? undefined : bucket + SUFFIX;
  }

  async #listBuckets(offset: number): Promise<DirectoryEntry[]> {
    const { partitions } = this;
    const entries: DirectoryEntry[] = [];
    for (let number = 1; number < partitions.count; number++) {
      const partition = partitions.get(number);
      const { ok: buckets } = await partition.link.ask('buckets', []);
      for (const bucket of buckets) {
        const nextOffset = bucketOffset(bucket.name);
        const name = nextOffset > offset ? await this.#nameOf(bucket.name) : undefined;
        const ino = partition.mountIno(bucket.ino);
        if (name !== undefined) entries.push({ name, ino, type: S_IFDIR, nextOffset, attributes: undefined });
      }
    }
    // Two partitions list a bucket while its primary changes.
    const unique = new Map(entries.map((entry) => [entry.name, entry]));
    return [...unique.values()].sort((a, b) => a.nextOffset - b.nextOffset);
  }

  #lookUpSplit(asked: RemotePartition, place: SplitPath, name: string): Promise<Attributes | undefined> {
    return this.#readSplit(asked, place, (directory) => directory.lookup(name));
  }

  #listSplit(asked: RemotePartition, place: SplitPath, offset: number): Promise<DirectoryEntry[]> {
    return this.#readSplit(asked, place, (directory) => directory.readdir(offset));
  }

  /** A partition deletes the keys that it has given away, so a read counts only if the owners stayed the same. */
  async #readSplit<T>(
    asked: RemotePartition,
    place: SplitPath,
    read: (directory: SplitDirectory) => Promise<T>,
  ): Promise<T> {
    for (let before = await SplitDirectory.open(this.partitions, asked, place); ;) {
      const result = await read(before);
      const after = await SplitDirectory.open(this.partitions, asked, place);
      if (after.hasSameOwners(before)) return result;
      before = after;
    }
  }
}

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

/**
 * Adds the buckets of the other partitions to the root of a snapshot, so that a copy of it is complete. If an earlier
 * partition has the name too, as with a split bucket, the number of the partition is appended.
 */
async function lookUpSnapshotBucket(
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
async function listSnapshotBuckets(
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

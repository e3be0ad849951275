/** Creates, updates and removes this partition's copy of a split bucket, and stores its layout. */
import { isDeepStrictEqual } from 'node:util';
import {
  listPartitionGaps,
  intersection,
  overlaps,
  listPartitionRanges,
  type BucketLayout,
} from '../../../base/data/bucket-layout.js';
import { isErrno, refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { Log } from '../../../base/log.js';
import type { IndexRange } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  decodeLayoutRow,
  encodeBucket,
  encodeLayoutRow,
  layoutKey,
  movedLinkRange,
} from '../../../metadata/index/schema/bucket-rows.js';
import { changedInode, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { bucketOriginRange } from '../../../metadata/index/schema/origin-rows.js';
import { restoredEpoch } from '../../../metadata/index/schema/pool-rows.js';
import { ACCESS_SETTINGS, bucketAclId } from '../../namespace/api/access-settings.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { REPLICATION_SETTING, readOutboxRules } from '../../namespace/api/outbox.js';
import { BUCKETS_MAX } from '../../namespace/limits.js';
import { ESCAPED_KEYS_DIRECTORY, isText, toBytes, toText } from '../../objects/keys.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { bucketAround } from '../../namespace/tree/bucket-directories.js';
import { directory } from '../../namespace/tree/directories.js';
import { makeDirectory } from '../../namespace/tree/entries.js';
import { classNamed, moveStep, type RangeDependencies } from './dependencies.js';
import type { SharedBucket } from './records.js';
import { readQuotaLimits } from './span-reader.js';
import { removeEntry } from './span-removal.js';
import { SpanRows } from './span-rows.js';

export class BucketCopies {
  /** @param partition the number of this partition */
  constructor(
    private readonly dependencies: RangeDependencies,
    private readonly partition: number,
    private readonly log: Log,
  ) {}

  describe(bucket: Bucket): SharedBucket {
    return { bucket, quota: readQuotaLimits(this.dependencies, bucket.directory) };
  }

  /**
   * Runs `start`, which begins a move, once no mount can write to the bucket.
   * @throws OperatingError if its keys cannot leave
   */
  async release<T>(bucket: Bucket, layout: BucketLayout, start: () => Promise<T>): Promise<T> {
    const { splitBuckets } = this.dependencies.metadataStore;
    const top = bucket.directory;
    const setStarting = (is: boolean): void => {
      splitBuckets.starting[is ? 'add' : 'delete'](top);
      if (this.dependencies.metadataStore.buckets.has(top)) {
        splitBuckets.setLayout(top, splitBuckets.layoutOf(top) ?? layout, this.partition);
      }
    };
    try {
      await this.#prepare(bucket, () => setStarting(true));
      return await start();
    } finally {
      if (splitBuckets.starting.has(top)) setStarting(false);
    }
  }

  async #prepare(given: Bucket, onCommit: () => void): Promise<void> {
    const { metadataStore, activeInodes, objects } = this.dependencies;
    const { name, directory: top } = given;
    await objects.changes.first('bucket-ranges', async (change) => {
      const isInside = async (ino: number): Promise<boolean> =>
        (await bucketAround(change, metadataStore.buckets, ino))?.name === name;
      const promote = 'Promote the mirror first, with "ostraka backup promote".';
      if (top === ROOT_INO) {
        refuse('EINVAL', `the bucket "${name}" is the root directory of its partition, which cannot move`);
      }
      if ((await metadataStore.mirrors.around(top)) !== undefined) {
        refuse('EROFS', `the bucket "${name}" lies in a mirror`, promote);
      }
      for (const mirror of metadataStore.mirrors.all()) {
        if (await isInside(mirror.directory)) refuse('EROFS', `the bucket "${name}" contains a mirror`, promote);
      }
      for (const { ino, row } of activeInodes.all()) {
        if (activeInodes.mayBeDirty(ino) && (await isInside(row.parent))) {
          refuse(
            'EBUSY',
            `a mount has a file of the bucket "${name}" open for writing`,
            'Stop the programs that write there.',
          );
        }
        if (metadataStore.splitBuckets.isLockedByMount(ino) && (await isInside(row.parent))) {
          refuse(
            'EBUSY',
            `a mount has a lock on a file of the bucket "${name}"`,
            'Stop the programs that hold locks there.',
          );
        }
      }
      change.onCommit(onCommit);
      const bucket = objects.changes.checkBucket(given);
      objects.buckets.putIn(change, {
        ...bucket,
        settings: new Map(bucket.settings).set(ACCESS_SETTINGS.aclId, bucketAclId(bucket)),
      });
    });
  }

  /**
   * @throws OperatingError unless this partition can take keys of these storage classes, and if `isNew` also the bucket
   */
  async admit(name: string, classes: readonly string[], isNew: boolean): Promise<void> {
    await this.dependencies.objects.changes.first('bucket-ranges', async (change) => {
      for (const each of classes) classNamed(change.classes, each);
      if (isNew) await this.#checkRoom(change, name);
    });
  }

  async #checkRoom(change: MetadataTransaction, name: string): Promise<void> {
    const { metadataStore, objects } = this.dependencies;
    const { partition } = this;
    if (metadataStore.buckets.size >= BUCKETS_MAX) {
      refuse('ENOSPC', `partition ${partition} has ${BUCKETS_MAX} buckets already`);
    }
    if (metadataStore.buckets.has(ROOT_INO) || metadataStore.isReadOnlyTree(ROOT_INO)) {
      refuse('EINVAL', `the root directory of partition ${partition} is a bucket or a mirror`);
    }
    if (objects.buckets.get(name) !== undefined) {
      refuse('EEXIST', `partition ${partition} has a hidden bucket named "${name}"`);
    }
    if ((await change.dirent(ROOT_INO, name)) !== undefined) {
      refuse(
        'EEXIST',
        `/${name} exists in partition ${partition}`,
        'Rename or remove it through a mount of that partition.',
      );
    }
  }

  /** The directory is private until the first keys bring its attributes. */
  async create({ bucket }: SharedBucket, layout: BucketLayout): Promise<Bucket> {
    const { objects, metadataStore } = this.dependencies;
    const { partition } = this;
    await objects.changes.first('bucket-ranges', async () => undefined);
    await objects.buckets.gainFeatures(bucket);
    return objects.changes.first('s3', async (change, now) => {
      await this.#checkRoom(change, bucket.name);
      const made = await makeDirectory(change, { parent: ROOT_INO, name: bucket.name }, { uid: 0, gid: 0 }, now);
      change.putInode(changedInode(made, { mode: made.mode & ~0o077 }));
      const recovery = await restoredEpoch(change);
      change.put(
        layoutKey(made.ino),
        encodeLayoutRow({ directory: made.ino, partition, layout, arrivedAt: made.ino, recovery }),
      );
      change.onCommit(() => metadataStore.splitBuckets.setLayout(made.ino, layout, partition));
      return objects.buckets.putIn(change, { ...bucket, directory: made.ino });
    });
  }

  async update(own: Bucket, { bucket, quota }: SharedBucket): Promise<void> {
    const { objects, quotas } = this.dependencies;
    // Versioning and Object Lock never end, although a primary's index can go back to before them.
    const lasting = own.objectLock ? ({ versioning: 'enabled', objectLock: true } as const) : undefined;
    const wanted = {
      ...(own.versioning && { versioning: own.versioning }),
      ...bucket,
      ...lasting,
      directory: own.directory,
    };
    const write = async (change: MetadataTransaction): Promise<void> => {
      if (own.settings.get(REPLICATION_SETTING) !== wanted.settings.get(REPLICATION_SETTING)) {
        this.#scan(change, wanted);
      }
      objects.buckets.putIn(change, wanted);
    };
    if (!encodeBucket(own).equals(encodeBucket(wanted))) {
      await objects.buckets.prepared(own, wanted, () => objects.changes.run(write));
    }
    if (isDeepStrictEqual(quota, readQuotaLimits(this.dependencies, own.directory))) return;
    if (quota === undefined) await quotas.clear(own.directory);
    else await quotas.set(own.directory, { bytesMax: quota.bytesMax ?? null, inodesMax: quota.inodesMax ?? null });
  }

  /**
   * Makes replication search the keys from `start` on for versions that lack a copy. A running search keeps what it has
   * not reached.
   */
  #scan(change: MetadataTransaction, bucket: Bucket, start = ''): void {
    const queues = this.dependencies.outbox.queuesIn(change);
    // A scan begins after a key, which must be text.
    let after = start.slice(0, -1);
    while (!isText(after)) after = after.slice(0, -1);
    for (const { target: name, enabled } of readOutboxRules(bucket).replication) {
      const target = enabled ? queues.get(name)?.target : undefined;
      if (target === undefined) continue;
      const position =
        target.scan !== undefined && toBytes(target.scan.after) <= after ? target.scan : { after: toText(after) };
      queues.update(name, { scan: { ...position, serial: change.newIno() } });
    }
    queues.finish();
  }

  /**
   * An index that has gone back can have keys that the layout gives to another partition. That one may have gone back
   * too, so a snapshot keeps them before a move deletes them here (I14). The first layout that is saved after a
   * recovery precedes every step of a move, so the keys that it excludes were not sent by this index.
   */
  async #keepUnsentKeys(name: string, recovery: number): Promise<void> {
    const { objects, metadataStore, snapshots } = this.dependencies;
    const { partition } = this;
    const directory = objects.buckets.get(name)?.directory ?? 0;
    const layout = metadataStore.splitBuckets.layoutOf(directory);
    const key = layoutKey(directory);
    const value = await metadataStore.index.get(key);
    if (layout === undefined || (value !== undefined && decodeLayoutRow({ key, value }).recovery === recovery)) return;
    const firsts = await Promise.all(
      listPartitionGaps(layout, partition).map((gap) => new SpanRows(this.dependencies, directory, gap).files().next()),
    );
    if (firsts.every(({ done }) => done === true)) return;
    const snapshot = `moved-keys-${directory}-${recovery}`;
    if (snapshots.get(snapshot) !== undefined) return;
    await snapshots.create(snapshot, { needsRoom: 'index', needsFull: true }).catch((thrown: unknown) => {
      if (!isErrno(thrown, 'EEXIST')) throw thrown;
    });
    this.log('warn', `the index is older than a move, so the snapshot "${snapshot}" keeps the keys that have left`, {
      bucket: name,
    });
  }

  /** Writes the layout that is in memory to the index, unless it is there. */
  async saveLayout(name: string): Promise<void> {
    const { objects, metadataStore } = this.dependencies;
    const { partition } = this;
    if (!metadataStore.features.has('bucket-ranges')) {
      await objects.changes.first('bucket-ranges', async () => undefined);
    }
    const recovery = await restoredEpoch(metadataStore.index);
    await this.#keepUnsentKeys(name, recovery);
    await objects.changes.commit(async (change) => {
      const bucket = objects.buckets.get(name);
      const layout = bucket && metadataStore.splitBuckets.layoutOf(bucket.directory);
      if (bucket === undefined || layout === undefined) return;
      const key = layoutKey(bucket.directory);
      const value = await change.get(key);
      const old = value && decodeLayoutRow({ key, value });
      if (old?.layout.generation === layout.generation && old.recovery === recovery) return;
      const [gained] = listPartitionGaps(old?.layout ?? layout, partition).flatMap((gap) =>
        listPartitionRanges(layout, partition).flatMap((range) =>
          overlaps(gap, range) ? intersection(gap, range) : [],
        ),
      );
      const arrivedAt = gained === undefined ? (old?.arrivedAt ?? 0) : change.counters.nextIno;
      change.put(key, encodeLayoutRow({ directory: bucket.directory, partition, layout, arrivedAt, recovery }));
      change.onCommit(() => void metadataStore.splitBuckets.arrivals.set(bucket.directory, arrivedAt));
      // Only the queues of the other partition have named the pending versions of these keys.
      if (gained !== undefined) this.#scan(change, bucket, gained.start);
    });
  }

  /** Follows the end of a move. */
  forgetLinks(bucket: Bucket): Promise<void> {
    return this.#deleteRows(movedLinkRange(bucket.directory, CHANGE_STEP_ROWS));
  }

  async #deleteRows(range: IndexRange): Promise<void> {
    const { metadataStore, clock } = this.dependencies;
    for await (const rows of pages(metadataStore.index, range, clock)) {
      await metadataStore.cleanUp((change) => rows.forEach(({ key }) => change.delete(key)));
    }
  }

  /** Removes a bucket without keys. Its directory stays if a mount has left files in `.s3-keys` that are no keys. */
  async remove(bucket: Bucket): Promise<void> {
    const { dependencies } = this;
    await this.#deleteRows(bucketOriginRange(bucket.directory, CHANGE_STEP_ROWS));
    await moveStep(dependencies, async (change) => {
      dependencies.objects.buckets.removeIn(change, bucket);
      await removeEntry(dependencies, change, bucket.directory, [ESCAPED_KEYS_DIRECTORY]);
      const top = await directory(change, bucket.directory);
      const name = await findEntryName(change, top);
      if (name !== undefined) await removeEntry(dependencies, change, top.parent, [name]);
    });
    dependencies.metadataStore.quotas.elsewhere.delete(bucket.directory);
  }
}

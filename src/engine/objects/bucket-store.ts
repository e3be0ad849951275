/** Creates, configures and deletes buckets. All bucket rows stay in memory, because every request needs one. */
import * as v from 'valibot';
import { count, text } from '../../base/data/schemas.js';
import type { Clock, Time } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { KeyReader } from '../../metadata/index/kv/keys.js';
import { CHANGE_STEP_ROWS, MiB } from '../../base/limits.js';
import { deletedUserKey } from '../../metadata/index/schema/account-rows.js';
import { bucketKey, encodeBucket, layoutKey } from '../../metadata/index/schema/bucket-rows.js';
import { decodeDirent } from '../../metadata/index/schema/dirent-row.js';
import { changedInode, ROOT_INO } from '../../metadata/index/schema/inode-row.js';
import { uploadRange } from '../../metadata/index/schema/object-rows.js';
import { direntRange } from '../../metadata/index/schema/tables.js';
import { bucketOriginRange } from '../../metadata/index/schema/origin-rows.js';
import { parseReplicationKey, replicationRange } from '../../metadata/index/schema/outbox-rows.js';
import { bucketVersionRange } from '../../metadata/index/schema/version-rows.js';
import { ACCESS_SETTINGS, hasSameAccess, type LocalAccess, markFirstAcl } from '../namespace/api/access-settings.js';
import { isDirectory } from '../namespace/api/modes.js';
import type { Ino } from '../namespace/api/namespace.js';
import {
  ObjectError,
  type Bucket,
  type Buckets,
  type NewBucket,
  type VersioningChange,
} from '../namespace/api/object-store.js';
import { REPLICATION_SETTING } from '../namespace/api/outbox.js';
import { BUCKET_SETTINGS_BYTES_MAX, BUCKETS_MAX } from '../namespace/limits.js';
import { exemptFromLocks, mayRemoveDirectory } from '../namespace/transactions/lock-changes.js';
import type { MetadataStore } from '../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';
import { bucketAround, bucketWithin } from '../namespace/tree/bucket-directories.js';
import { directory } from '../namespace/tree/directories.js';
import { makeDirectory } from '../namespace/tree/entries.js';
import type { Xattrs } from '../namespace/tree/xattrs.js';
import type { WriteBack } from '../namespace/write/write-back.js';
import type { KeyTree } from './key-tree.js';
import { KeyWalker } from './key-walker.js';
import { listBucketKeys } from './listing.js';
import type { MountVersions } from './mount-versions.js';
import type { Multipart } from './multipart.js';
import { closedDirectory } from './new-permissions.js';
import type { ObjectChanges } from './object-changes.js';
import { withVersioning } from './versioning-rules.js';
import { ignoreInCleanup } from '../../base/expected-errors.js';
import { markRevocation } from '../../metadata/index/schema/revocation-rows.js';
import { checkBucketName } from './keys.js';

/**
 * The settings of many buckets together. Without these limits, any user who may create buckets could fill the daemon's
 * heap.
 */
export const BUCKET_SETTINGS_CHARS = { ofOwner: 2 * MiB, ofPool: 16 * MiB } as const;
/**
 * A setting up to this size does not count toward BUCKET_SETTINGS_CHARS, so that an owner at the limit cannot prevent
 * `bucket set --private`.
 */
const SMALL_SETTING_CHARS = 100;
/**
 * The most empty directories that are removed with their bucket. They go in one transaction, which holds up all other
 * changes.
 */
const EMPTY_DIRECTORIES_MAX = 1000;

export interface BucketStoreOptions {
  readonly metadataStore: MetadataStore;
  readonly changes: ObjectChanges;
  readonly tree: KeyTree;
  readonly uploads: Multipart;
  readonly mountVersions: MountVersions;
  readonly writeBack: Pick<WriteBack, 'room'>;
  readonly clock: Pick<Clock, 'yield'>;
  readonly xattrs: Pick<Xattrs, 'changedBy'>;
  /** See `NamespaceOptions`. */
  readonly operatorUid: number;
}

/** Reserves the names of buckets in a cluster, whose partitions share them. */
export interface BucketNames {
  /** Runs `create` once the name is reserved. */
  claim<T>(name: string, create: () => Promise<T>): Promise<T>;
  /** Follows the deletion of a bucket. It never rejects. */
  release(name: string): Promise<void>;
}

/** Keeps the copies of a split bucket's row in step. */
export interface BucketSharing {
  /** Runs `commit`, and brings the result to the other partitions. @param startsVersioning those must allow it too */
  change<T>(bucket: Bucket, commit: () => Promise<T>, startsVersioning: boolean): Promise<T>;
  /** Brings the ranges of a bucket that is to be deleted into this partition. @throws ObjectError BucketNotEmpty */
  gather(bucket: Bucket): Promise<void>;
}

/** The user may have been deleted since the caller found it. */
async function checkNotDeleted(change: MetadataTransaction, owner: string): Promise<void> {
  if ((await change.get(deletedUserKey(owner))) !== undefined) {
    throw new OperatingError('EACCES', `the user "${owner}" was deleted`);
  }
}

function settingsChars({ settings }: Bucket): number {
  let chars = 0;
  for (const text of settings.values()) {
    if (text.length > SMALL_SETTING_CHARS) chars += text.length;
  }
  return chars;
}

const localAccessSchema = v.fallback(
  v.pipe(text, v.parseJson(), v.object({ uid: v.optional(count), group: v.optional(count) })),
  {},
);

/** Returns the settings with which a bucket begins. */
function initialSettings({ settings: given, madeDirectory, directory, group }: NewBucket): Map<string, string> {
  const settings = new Map(given);
  if (madeDirectory !== undefined) return settings;
  markFirstAcl(new Map(), settings);
  // Other local users can keep files in such a directory.
  if (directory !== undefined || group !== undefined) settings.set(ACCESS_SETTINGS.filePermissions, 'on');
  return settings;
}

/** @throws OperatingError EINVAL if the bucket's directory was published */
export function checkOwnsDirectory({ madeDirectory }: Pick<Bucket, 'madeDirectory'>): void {
  if (madeDirectory) return;
  throw new OperatingError('EINVAL', 'a published directory keeps its own permissions', {
    hint: 'Change them through the mount, with chgrp and chmod.',
  });
}

interface Named {
  readonly name: string;
  readonly ino: Ino;
}

/**
 * Returns the directories of a tree, parents first. It returns none unless the tree has nothing else, and one
 * transaction may remove it.
 */
async function emptyTree(change: MetadataTransaction, top: Named): Promise<Named[]> {
  const found = [top];
  for (const { ino } of found) {
    const row = await change.inode(ino);
    if (row === undefined || !isDirectory(row.mode) || found.length + row.size > EMPTY_DIRECTORIES_MAX) return [];
    // A quota is the operator's setting, and would be lost with its directory.
    if ((ino !== top.ino && row.quota === ino) || !(await mayRemoveDirectory(change, row))) return [];
    const entries = row.size === 0 ? [] : await change.scan(direntRange(ino, row.size));
    if (entries.length !== row.size) return [];
    for (const { key, value } of entries) {
      const reader = new KeyReader(key);
      reader.number();
      found.push({ name: reader.restText(), ino: decodeDirent(value).ino });
    }
  }
  return found;
}

export class BucketStore implements Buckets {
  names: BucketNames | undefined;
  sharing: BucketSharing | undefined;
  /** Is called when a bucket was created, changed or deleted. */
  onChange: (() => void) | undefined;
  readonly #options: BucketStoreOptions;
  readonly #byName = new Map<string, Bucket>();

  constructor(options: BucketStoreOptions) {
    this.#options = options;
  }

  /** Records a committed row. */
  remember(bucket: Bucket): void {
    if (bucket.versioning !== undefined) this.#options.mountVersions.start();
    this.#byName.set(bucket.name, bucket);
    this.#options.metadataStore.buckets.set(bucket.directory, bucket);
    this.onChange?.();
  }

  get(name: string): Bucket | undefined {
    return this.#byName.get(name);
  }

  all(): Bucket[] {
    return [...this.#byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  async create(wanted: NewBucket): Promise<Bucket> {
    const { name, owner, files, versioning = {} } = wanted;
    checkBucketName(name);
    const settings = initialSettings(wanted);
    const { madeDirectory = wanted.directory === undefined } = wanted;
    if (wanted.group !== undefined) checkOwnsDirectory({ madeDirectory });
    const plain = { name, directory: 0, owner, createdSeconds: 0, madeDirectory, files, settings };
    const versioned = withVersioning(plain, versioning);
    await this.#options.writeBack.room();
    await this.gainFeatures(versioned);
    const commit = (): Promise<Bucket> =>
      this.#options.changes.first('s3', async (change, now) => {
        // The row is read too, because a damaged one is not in memory.
        if ((await change.get(bucketKey(name))) !== undefined) {
          throw new ObjectError('BucketExists', `the bucket "${name}" exists`);
        }
        if (this.#byName.size >= BUCKETS_MAX) {
          throw new ObjectError('TooManyBuckets', `a pool has at most ${BUCKETS_MAX} buckets`);
        }
        await checkNotDeleted(change, owner);
        const ino = await this.#directoryFor(change, wanted, now);
        const isEmpty = (await directory(change, ino)).size === 0;
        return this.putIn(change, { ...(isEmpty ? versioned : plain), directory: ino, createdSeconds: now.seconds });
      });
    const bucket = await (this.names?.claim(name, commit) ?? commit());
    if (bucket.versioning === versioned.versioning) return bucket;
    // The files of an existing directory can only be prepared once it is a bucket.
    return this.setVersioning(bucket, versioning).catch(async (error: unknown) => {
      await this.delete(bucket, true).catch(ignoreInCleanup);
      throw error;
    });
  }

  async gainFeatures({ versioning, objectLock }: Bucket): Promise<void> {
    const { changes, metadataStore } = this.#options;
    for (const feature of [versioning && ('versions' as const), objectLock && ('locks' as const)]) {
      if (feature !== undefined && !metadataStore.features.has(feature)) {
        await changes.first(feature, async () => undefined);
      }
    }
  }

  async #directoryFor(change: MetadataTransaction, wanted: NewBucket, now: Time): Promise<Ino> {
    const { buckets } = this.#options.metadataStore;
    const { name, directory: existing } = wanted;
    const other =
      (await bucketAround(change, buckets, existing ?? ROOT_INO)) ??
      (existing === undefined ? undefined : await bucketWithin(change, buckets, existing));
    if (other !== undefined) {
      throw new OperatingError('EINVAL', `buckets cannot be nested, and the directory overlaps "${other.name}"`);
    }
    if (existing !== undefined) return (await directory(change, existing)).ino;
    if ((await change.dirent(ROOT_INO, name)) !== undefined) {
      throw new ObjectError(
        'BucketExists',
        `/${name} exists in the pool`,
        'To publish an existing directory, name it with --path.',
      );
    }
    const made = await makeDirectory(change, { parent: ROOT_INO, name }, wanted.files ?? wanted.creator, now);
    change.putInode(await closedDirectory(change, made, this.#options.operatorUid, wanted.group));
    return made.ino;
  }

  async closeDirectory(bucket: Bucket, { uid, group }: LocalAccess): Promise<void> {
    const { changes, metadataStore, operatorUid, xattrs } = this.#options;
    checkOwnsDirectory(bucket);
    await changes.run(async (change, ctime) => {
      const current = changes.checkBucket(bucket);
      const found = await directory(change, current.directory);
      const row = changedInode(found, { uid: uid ?? found.uid });
      const settings = new Map(current.settings);
      settings.set(ACCESS_SETTINGS.localAccess, JSON.stringify({ uid: row.uid, group }));
      settings.delete(ACCESS_SETTINGS.reopened);
      this.putIn(change, { ...current, settings });
      change.skipVersioning();
      // The mount cannot change a split bucket, but its directory is no key.
      if (metadataStore.splitBuckets.get(row.ino) !== undefined) exemptFromLocks(change, 'own-key');
      change.putInode(changedInode(await closedDirectory(change, row, operatorUid, group), { ctime }));
      xattrs.changedBy(change, row.ino);
    });
  }

  async closeReopened(): Promise<void> {
    const { localAccess, reopened } = ACCESS_SETTINGS;
    for (const bucket of this.all().filter(({ settings, madeDirectory }) => madeDirectory && settings.has(reopened))) {
      await this.closeDirectory(bucket, v.parse(localAccessSchema, bucket.settings.get(localAccess)));
    }
  }

  /** Writes a bucket's row in the caller's transaction. The caller has checked its name and its directory. */
  putIn(change: MetadataTransaction, bucket: Bucket): Bucket {
    const row = encodeBucket(bucket);
    if (row.length > BUCKET_SETTINGS_BYTES_MAX) {
      throw new ObjectError(
        'MetadataTooLarge',
        `the settings of a bucket have at most ${BUCKET_SETTINGS_BYTES_MAX} bytes`,
      );
    }
    this.#checkTotals(bucket);
    if (!hasSameAccess(bucket, this.#byName.get(bucket.name) ?? bucket)) markRevocation(change);
    change.put(bucketKey(bucket.name), row);
    change.onCommit(() => {
      this.remember(bucket);
    });
    return bucket;
  }

  /** Only growth is refused, so that the operator can give any bucket to any user, and the user can then make room. */
  #checkTotals(bucket: Bucket): void {
    const before = this.#byName.get(bucket.name);
    const growth = settingsChars(bucket) - (before === undefined ? 0 : settingsChars(before));
    if (growth <= 0) return;
    const totals = { ofOwner: growth, ofPool: growth };
    for (const other of this.#byName.values()) {
      const chars = settingsChars(other);
      totals.ofPool += chars;
      if (other.owner === bucket.owner) totals.ofOwner += chars;
    }
    for (const [kind, holder] of [
      ['ofOwner', 'one owner'],
      ['ofPool', 'a pool'],
    ] as const) {
      if (totals[kind] > BUCKET_SETTINGS_CHARS[kind]) {
        throw new ObjectError(
          'MetadataTooLarge',
          `the settings of all buckets of ${holder} have at most ${BUCKET_SETTINGS_CHARS[kind]} characters`,
        );
      }
    }
  }

  #shared<T>(bucket: Bucket, commit: () => Promise<T>, startsVersioning = false): Promise<T> {
    return this.sharing?.change(bucket, commit, startsVersioning) ?? commit();
  }

  /**
   * Runs `commit` once the bucket's files are ready for the versioning of `wanted`.
   * @throws ObjectError InvalidBucketState
   */
  async prepared<T>(bucket: Bucket, wanted: Bucket, commit: () => Promise<T>): Promise<T> {
    const current = (): Bucket => this.#options.changes.checkBucket(bucket);
    await this.gainFeatures(wanted);
    return current().versioning === wanted.versioning ? commit() : this.#options.mountVersions.prepare(current, commit);
  }

  async setVersioning(bucket: Bucket, wanted: VersioningChange): Promise<Bucket> {
    const { changes } = this.#options;
    const current = (): Bucket => changes.checkBucket(bucket);
    const changed = (): Bucket => {
      if (wanted.state === 'suspended' && current().settings.has(REPLICATION_SETTING)) {
        throw new ObjectError(
          'InvalidBucketState',
          'the versioning of a bucket with replication rules must stay enabled',
        );
      }
      return withVersioning(current(), wanted);
    };
    const commit = (): Promise<Bucket> => changes.run(async (change) => this.putIn(change, changed()));
    const starts = current().versioning === undefined && changed().versioning !== undefined;
    return this.#shared(bucket, () => this.prepared(bucket, changed(), commit), starts);
  }

  setOwner(bucket: Bucket, owner: string, files?: Bucket['files']): Promise<Bucket> {
    const { changes } = this.#options;
    return this.change(bucket, async (change) => {
      await checkNotDeleted(change, owner);
      return this.putIn(change, { ...changes.checkBucket(bucket), owner, ...(files && { files }) });
    });
  }

  /** Runs a transaction that changes a bucket's row. */
  change<T>(bucket: Bucket, body: (change: MetadataTransaction) => Promise<T>): Promise<T> {
    return this.#shared(bucket, () => this.#options.changes.run(body));
  }

  async configure(bucket: Bucket, name: string, value: string | undefined): Promise<void> {
    const { changes } = this.#options;
    await this.change(bucket, async (change) => {
      const current = changes.checkBucket(bucket);
      const settings = new Map(current.settings);
      if (value === undefined) settings.delete(name);
      else settings.set(name, value);
      markFirstAcl(current.settings, settings);
      // The hold is the one setting of a mirror's bucket that belongs to this pool.
      if (name === ACCESS_SETTINGS.hold) exemptFromLocks(change, 'replica');
      this.putIn(change, { ...current, settings });
    });
  }

  async delete(bucket: Bucket, keepFiles = false): Promise<void> {
    const { changes, uploads, metadataStore } = this.#options;
    await this.sharing?.gather(bucket);
    const attempt = async (change: MetadataTransaction, now: Time): Promise<boolean> => {
      if (metadataStore.splitBuckets.get(bucket.directory) !== undefined) {
        throw new OperatingError('EBUSY', `the bucket "${bucket.name}" is moving`);
      }
      // The retention of files that the mount has written ends with the bucket, so a bucket with Object Lock must be
      // empty.
      if (changes.checkBucket(bucket).objectLock === true || !keepFiles) await this.#checkEmpty(bucket);
      if ((await change.scan(bucketVersionRange(bucket.directory, 1))).length > 0) {
        throw new ObjectError('BucketNotEmpty', `the bucket "${bucket.name}" has older versions or delete markers`);
      }
      if ((await change.scan(uploadRange(bucket.directory, 1))).length > 0) return false;
      // The directory may become a bucket again, whose null versions must not count as copied.
      const copied =
        change.reports === undefined ? [] : await change.scan(replicationRange(bucket.directory, CHANGE_STEP_ROWS));
      for (const { key } of copied) change.reports?.removed.push({ bucket, ...parseReplicationKey(key) });
      if (copied.length === CHANGE_STEP_ROWS) return false;
      const origins = await change.scan(bucketOriginRange(bucket.directory, CHANGE_STEP_ROWS));
      for (const { key } of origins) change.delete(key);
      if (origins.length === CHANGE_STEP_ROWS) return false;
      this.removeIn(change, bucket);
      if (bucket.madeDirectory && !keepFiles) await this.#removeDirectory(change, bucket, now);
      return true;
    };
    while (!(await changes.run(attempt))) await uploads.abortSome(bucket);
    await this.names?.release(bucket.name);
  }

  /** Deletes a bucket's row in the caller's transaction. */
  removeIn(change: MetadataTransaction, { name, directory }: Bucket): void {
    const { splitBuckets } = this.#options.metadataStore;
    change.delete(bucketKey(name));
    markRevocation(change);
    if (splitBuckets.layoutOf(directory) !== undefined) change.delete(layoutKey(directory));
    change.onCommit(() => {
      splitBuckets.forget(directory);
      this.#byName.delete(name);
      this.#options.metadataStore.buckets.delete(directory);
      this.onChange?.();
    });
  }

  /** The caller holds the lock and has written nothing, so the committed state is the transaction's. */
  async #checkEmpty({ name, directory: ino }: Bucket): Promise<void> {
    const { metadataStore, clock } = this.#options;
    const { objects } = await listBucketKeys(new KeyWalker(metadataStore, clock, ino), {
      prefix: '',
      delimiter: '',
      after: '',
      limit: 1,
    });
    if (objects.length > 0) throw new ObjectError('BucketNotEmpty', `the bucket "${name}" is not empty`);
  }

  /** The directory stays if the mount has renamed or locked it, or has left more than empty directories in it. */
  async #removeDirectory(change: MetadataTransaction, { name, directory: ino }: Bucket, now: Time): Promise<void> {
    if ((await change.dirent(ROOT_INO, name))?.ino !== ino) return;
    for (const each of (await emptyTree(change, { name, ino })).reverse()) {
      await this.#options.tree.removeDirectory(change, await directory(change, each.ino), each.name, now);
    }
  }
}

/**
 * The object store of one pool. It implements the operations on single keys, and connects the other parts of this
 * folder.
 */
import type { StoreSpace } from '../../base/data/store-space.js';
import type { Cancel, Clock, Random } from '../../base/async/clock.js';
import type { KeySpan } from '../../base/data/bucket-layout.js';
import { UseCounts } from '../../base/data/use-counts.js';
import { refuse } from '../../base/errors.js';
import type { Supervisor } from '../../base/tasks/supervisor.js';
import { inodeStorageClass, withClass } from '../../metadata/index/schema/class-rows.js';
import { changedInode, type InodeRow } from '../../metadata/index/schema/inode-row.js';
import { decodeObject, objectKey, parseEtag } from '../../metadata/index/schema/object-rows.js';
import type { PoolSpace } from '../namespace/content/space.js';
import type { Storage } from '../../data/storage/api/storage.js';
import { AccountStore, type AccountStoreOptions } from './accounts/account-store.js';
import { inodeLock } from '../namespace/api/locks.js';
import { isDirectory } from '../namespace/api/modes.js';
import type * as api from '../namespace/api/object-store.js';
import { ACL_ENTRY } from '../namespace/api/object-store.js';
import type { Cause, EventName, EventOutbox } from '../namespace/api/outbox.js';
import type { LockedFiles } from '../namespace/files/locked-files.js';
import { allowDespiteLock } from '../namespace/transactions/lock-changes.js';
import { listQuotaOwners, type OwnerQuotas } from '../namespace/transactions/owner-quotas.js';
import type { Directories } from '../namespace/tree/directories.js';
import { leadsIntoMirror, readSteadily } from '../namespace/tree/mirror-directories.js';
import type { Xattrs } from '../namespace/tree/xattrs.js';
import { BucketStore } from './bucket-store.js';
import { ContentDraft, sealed, type DraftOptions } from './content-draft.js';
import { DraftBuffers } from './draft-buffers.js';
import { committedRows, FileAccess, type AccessReader } from './file-access.js';
import { VersionHistory } from './history.js';
import { LIFECYCLE_SETTING } from '../namespace/api/lifecycle.js';
import { ageAtKey, classOfKey, ownerOfKey, quotaOfKey, summariseObject } from './key-lookup.js';
import { KeyMover } from './key-mover.js';
import { KeyTree } from './key-tree.js';
import { KeyWalker } from './key-walker.js';
import { keyBytes, toBytes } from './keys.js';
import { inBytes, keyRange, listedRange, listBucketKeys } from './listing.js';
import { checkMetadataSize, readMetadata, writeMetadata, type MetadataChanges } from './metadata.js';
import { MountVersions } from './mount-versions.js';
import { Multipart } from './multipart.js';
import { ObjectChanges, type ObjectChangesOptions } from './object-changes.js';
import { OpenObject, type OpenObjectOptions } from './open-object.js';
import { SharedBlobs, type SharedBlobsOptions } from './shared-blobs.js';
import { findVersion, VersionStore } from './version-store.js';

export type PoolObjectsOptions = Omit<DraftOptions, 'buffers' | 'sharedBlobs'> &
  SharedBlobsOptions &
  Omit<OpenObjectOptions, 'fullPieces'> &
  Omit<ObjectChangesOptions, 'now'> & {
    readonly storage: Storage;
    readonly space: Pick<PoolSpace, 'storeSpace'>;
    readonly uploadMemoryBytes: number;
    readonly clock: Clock;
    readonly random: Random;
    readonly secrets: AccountStoreOptions['secrets'];
    readonly directories: Directories;
    readonly xattrs: Xattrs;
    readonly lockedFiles: LockedFiles;
    readonly tasks: Supervisor;
    readonly outbox: EventOutbox;
    readonly stopped: () => boolean;
    readonly operatorUid: number;
  };

function eventOf(changes: MetadataChanges): EventName {
  if (changes.has(ACL_ENTRY)) return 'ObjectAcl:Put';
  return changes.has('tags') && changes.get('tags') === undefined ? 'ObjectTagging:Delete' : 'ObjectTagging:Put';
}

export class PoolObjects implements api.ObjectStore {
  readonly changes: ObjectChanges;
  readonly accounts: AccountStore;
  readonly buckets: BucketStore;
  readonly uploads: Multipart;
  readonly versions: VersionStore;
  readonly classes: api.ClassNames;
  readonly outbox: EventOutbox;
  readonly keyMover: KeyMover;
  /** Counts the open drafts, by the name of their bucket. */
  readonly drafts = new UseCounts<string>();
  readonly #options: PoolObjectsOptions & DraftOptions & OpenObjectOptions;
  readonly keyTree: KeyTree;
  readonly #mountVersions: MountVersions;
  readonly #committed: AccessReader;
  readonly #watchers = { commits: new Set<() => void>(), settings: new Set<() => void>() };

  constructor(options: PoolObjectsOptions) {
    const { storage, clock, directories, activeInodes, xattrs, uploadMemoryBytes } = options;
    this.#options = {
      ...options,
      buffers: new DraftBuffers({ blobBytesMax: storage.blobBytesMax, uploadMemoryBytes }, { clock }),
      sharedBlobs: new SharedBlobs(options),
      fullPieces: { count: 0 },
    };
    this.classes = options.metadataStore.classes;
    this.outbox = options.outbox;
    this.#committed = committedRows(options.metadataStore);
    const history = new VersionHistory(directories, activeInodes);
    this.keyTree = new KeyTree(directories, activeInodes, xattrs, history);
    this.#mountVersions = new MountVersions(this.#options, history);
    this.changes = new ObjectChanges({ ...options, now: () => clock.now() });
    const parts = { ...this.#options, changes: this.changes, tree: this.keyTree, mountVersions: this.#mountVersions };
    this.versions = new VersionStore(parts);
    this.accounts = new AccountStore({ ...options, transact: (feature, body) => this.changes.first(feature, body) });
    this.keyMover = new KeyMover(parts);
    this.uploads = new Multipart(parts);
    this.buckets = new BucketStore({ ...parts, uploads: this.uploads });
    for (const settings of [
      this.accounts,
      this.buckets,
      options.metadataStore.classes,
      options.metadataStore.mirrors,
    ]) {
      settings.onChange = () => this.#watchers.settings.forEach((changed) => changed());
    }
    options.metadataStore.onCommit = () => this.#watchers.commits.forEach((changed) => changed());
  }

  get blobBytesMax(): number {
    return this.#options.storage.blobBytesMax;
  }

  get uploadMemoryBytes(): number {
    return this.#options.uploadMemoryBytes;
  }

  get hasMirrors(): boolean {
    return this.#options.metadataStore.mirrors.size > 0;
  }

  space(): Promise<StoreSpace> {
    return this.#options.space.storeSpace();
  }

  watch(what: 'commits' | 'settings', changed: () => void): Cancel {
    this.#watchers[what].add(changed);
    return () => void this.#watchers[what].delete(changed);
  }

  /** What drafts and readers share, also those of the path store. */
  get contentOptions(): DraftOptions & OpenObjectOptions {
    return this.#options;
  }

  get ownerQuotas(): OwnerQuotas {
    return this.#options.metadataStore.ownerQuotas;
  }

  /** Reads the buckets and the accounts. It must be called before any change of the namespace. */
  async load(): Promise<void> {
    const { metadataStore, clock } = this.#options;
    await metadataStore.eachRow('bucket', 'a bucket', clock, (row) => this.buckets.remember(row));
    await metadataStore.eachRow(
      'layout',
      'the layout of a bucket',
      clock,
      ({ directory, layout, partition, arrivedAt }) => {
        metadataStore.splitBuckets.arrivals.set(directory, arrivedAt);
        if (metadataStore.buckets.has(directory)) metadataStore.splitBuckets.setLayout(directory, layout, partition);
      },
    );
    await this.accounts.load();
    await metadataStore.loadParts(clock);
    if (metadataStore.buckets.size > 0) metadataStore.features.add('s3');
  }

  close(): void {
    this.#options.buffers.close();
  }

  settled(): Promise<void> {
    return this.changes.settled();
  }

  checkWritable(): void {
    this.#options.checkWritable();
  }

  isInMirror({ directory }: api.Bucket, key: string): Promise<boolean> {
    const { metadataStore } = this.#options;
    return leadsIntoMirror(
      metadataStore,
      directory,
      metadataStore.mirrors.size === 0 ? [] : toBytes(key).split('/').slice(0, -1),
    );
  }

  head(bucket: api.Bucket, key: string, version?: api.VersionId): Promise<api.ObjectInfo | undefined> {
    return readSteadily(this.#options, keyRange(bucket, key), () =>
      this.#find(bucket, key, version, (_row, info) => info),
    );
  }

  async checkChange(given: api.Bucket, text: string, change: api.ObjectChange, version?: api.VersionId): Promise<void> {
    const { metadataStore } = this.#options;
    const key = keyBytes(text);
    await metadataStore.exclusively(async () => {
      const bucket = this.changes.checkKey(given, key);
      const access = FileAccess.of(this.#committed, bucket, given.requester);
      if (change === 'put') return access?.checkPut(key);
      return access?.check(change, key, await findVersion(metadataStore, metadataStore.index, bucket, key, version));
    });
  }

  open(bucket: api.Bucket, key: string, version?: api.VersionId): Promise<api.ObjectReader | undefined> {
    const open = (): Promise<api.ObjectReader | undefined> =>
      this.#find(bucket, key, version, (row, info) => new OpenObject(this.#options, row, info));
    return readSteadily(this.#options, keyRange(bucket, key), open, (reader) => reader?.close());
  }

  /** The lock makes the path, the inode and the metadata belong to one state. */
  async #find<T>(
    given: api.Bucket,
    text: string,
    version: api.VersionId | undefined,
    use: (row: InodeRow, info: api.ObjectInfo) => T,
  ): Promise<T | undefined> {
    const { metadataStore } = this.#options;
    const key = keyBytes(text);
    let shown = 0;
    const found = await metadataStore.exclusively(async () => {
      const bucket = this.changes.checkKey(given, key);
      const row = await findVersion(metadataStore, metadataStore.index, bucket, key, version);
      const access = FileAccess.of(this.#committed, bucket, given.requester);
      if (access !== undefined) await access.check('read', key, row);
      if (row === undefined) return undefined;
      if (bucket.versioning !== undefined) {
        this.#mountVersions.shown(row);
        shown = row.version;
      }
      const value = row.etag === '' ? undefined : await metadataStore.index.get(objectKey(row.ino));
      const { checksum, upload } = value === undefined ? { checksum: undefined, upload: 0 } : decodeObject(value);
      const metadata = await readMetadata(metadataStore.index, row);
      const { retention, legalHold } = inodeLock(row);
      const { encryption } = parseEtag(row.etag);
      const customerKey = encryption && { check: encryption.check, storedBytes: isDirectory(row.mode) ? 0 : row.size };
      // A spread that gains properties would take a tenth of the call's time.
      const details = { version: shown, checksum, upload, metadata, lock: { retention, legalHold }, customerKey };
      const info = Object.assign(summariseObject(key, row), details);
      if (info.age.isCurrent && bucket.settings.has(LIFECYCLE_SETTING)) {
        Object.assign(info, { age: await ageAtKey(metadataStore, bucket.directory, key, info.age) });
      }
      return use(row, info);
    });
    if (shown !== 0) await this.#mountVersions.settled(shown);
    return found;
  }

  async list(bucket: api.Bucket, options: api.ObjectListOptions): Promise<api.ObjectListing> {
    const { metadataStore, clock } = this.#options;
    const list = async (spans: readonly KeySpan[]): Promise<api.ObjectListing> => {
      const access = FileAccess.of(this.#committed, this.changes.checkBucket(bucket), bucket.requester);
      const walker = new KeyWalker(metadataStore, clock, bucket.directory).visibleTo(access);
      const listing = await listBucketKeys(walker, options, spans);
      const isEmpty = listing.objects.length + listing.prefixes.length === 0;
      if (isEmpty && options.after === '' && options.limit > 0) {
        await access?.checkEmptyListing(inBytes(options).prefix);
      }
      return listing;
    };
    return readSteadily(this.#options, listedRange(bucket, options), () =>
      this.changes.listing(bucket, options.span, list),
    );
  }

  async draft(
    bucket: api.Bucket,
    text: string,
    bytes: number | undefined,
    chosenClass?: number,
    part?: api.PartName,
    owner?: api.FileOwner,
  ): Promise<api.OwnDraft> {
    const { metadataStore, writeBack, checkWritable } = this.#options;
    const key = keyBytes(text);
    checkWritable();
    const storageClass =
      chosenClass ?? (metadataStore.classes.areUsed ? await classOfKey(metadataStore, bucket.directory, key) : 0);
    await writeBack.room(bytes, bytes ? storageClass : undefined);
    if (bytes !== undefined && metadataStore.quotas.size + metadataStore.ownerQuotas.rows.size > 0) {
      await metadataStore.exclusively(() => this.#checkQuotas(bucket, key, bytes, part, owner));
    }
    const uses = [this.drafts.use(bucket.name), part && this.uploads.use(part.upload)];
    const onClose = (): void => uses.forEach((end) => end?.());
    return Object.assign(new ContentDraft(this.#options, bytes), { storageClass, chosenClass, onClose, owner });
  }

  /** Refuses an object or a part that certainly does not fit, before its data is sent. @throws QuotaError */
  async #checkQuotas(
    bucket: api.Bucket,
    key: string,
    bytes: number,
    part?: api.PartName,
    sender?: api.FileOwner,
  ): Promise<void> {
    const { metadataStore } = this.#options;
    const replaced =
      part === undefined ? await this.#replaced(bucket, key) : await this.uploads.inodeOfPart(bucket, key, part);
    // A key with a final slash may get a directory that exists.
    const inodes = part === undefined && !key.endsWith('/') ? 1 : 0;
    const added = (freed: InodeRow | undefined): [number, number] =>
      freed === undefined ? [bytes, inodes] : [bytes - freed.allocatedBytes, 0];
    let refusal = metadataStore.quotas.refusal(
      await quotaOfKey(metadataStore, bucket.directory, key),
      ...added(replaced),
    );
    if (sender !== undefined) {
      const { uid, gid, name: writer = '' } = await ownerOfKey(metadataStore, bucket, key, sender);
      for (const owner of metadataStore.ownerQuotas.limiting({ uid, gid, writer, links: 1 })) {
        refusal ??= metadataStore.ownerQuotas.refusal(
          [owner],
          ...added(replaced && listQuotaOwners(replaced).includes(owner) ? replaced : undefined),
        );
      }
    }
    if (refusal !== undefined) throw refusal;
  }

  /** Returns the file that a new version of the key frees. Unless versioning is enabled, that is the null version. */
  async #replaced(bucket: api.Bucket, key: string): Promise<InodeRow | undefined> {
    const { metadataStore } = this.#options;
    return bucket.versioning === 'enabled'
      ? undefined
      : findVersion(metadataStore, metadataStore.index, bucket, key, 0);
  }

  async put(bucket: api.Bucket, text: string, draft: api.Draft, options: api.PutOptions): Promise<api.ObjectSummary> {
    const key = keyBytes(text);
    checkMetadataSize(options.metadata);
    const content = await sealed(draft);
    return this.changes.run(async (change, now) => {
      const at = { change, now, bucket: this.changes.checkKey(bucket, key, change), key };
      const access = FileAccess.of(change, at.bucket, bucket.requester);
      if (access !== undefined) await access.checkPut(key);
      const { copyOf } = options;
      const original = copyOf && (await findVersion(change, change, at.bucket, keyBytes(copyOf.key), copyOf.version));
      const row = await this.keyTree.put(at, () => content.take(change), content.isEmpty, {
        storageClass: content.chosenClass,
        ...options,
        original,
      });
      return summariseObject(key, row);
    });
  }

  async updateMetadata(
    bucket: api.Bucket,
    text: string,
    changes: MetadataChanges,
    version?: api.VersionId,
    check?: api.MetadataCheck,
    cause?: Cause,
  ): Promise<boolean> {
    const key = keyBytes(text);
    checkMetadataSize(changes);
    if ([...changes.values()].some((value) => value !== undefined)) await this.#options.writeBack.room();
    return this.changes.run(async (change, ctime) => {
      change.skipVersioning();
      const at = { bucket: this.changes.checkKey(bucket, key, change), key };
      const row = await findVersion(change, change, at.bucket, key, version);
      await FileAccess.of(change, at.bucket, bucket.requester)?.check(row === undefined ? 'read' : 'modify', key, row);
      if (row === undefined) return false;
      check?.(await readMetadata(change, row));
      change.reports?.only({ ...at, name: eventOf(changes), version: row.version, row, cause });
      allowDespiteLock(change, row.ino, 'tags');
      change.putInode(changedInode(await writeMetadata(change, row, changes), { ctime }));
      this.#options.xattrs.changedBy(change, row.ino);
      return true;
    });
  }

  async setClass(
    bucket: api.Bucket,
    text: string,
    storageClass: number,
    { version, precondition }: Pick<api.DeleteOptions, 'version' | 'precondition'> = {},
  ): Promise<boolean> {
    const key = keyBytes(text);
    await this.#options.writeBack.room();
    return this.changes.run(async (change) => {
      change.skipVersioning();
      if (this.classes.numberOf(this.classes.nameOf(storageClass)) !== storageClass) {
        refuse('EINVAL', 'the storage class is not defined');
      }
      const at = { bucket: this.changes.checkKey(bucket, key, change), key };
      const row = await findVersion(change, change, at.bucket, key, version);
      await FileAccess.of(change, at.bucket, bucket.requester)?.check('read', key, row);
      precondition?.(row && summariseObject(key, row));
      if (row === undefined || isDirectory(row.mode)) return false;
      if (inodeStorageClass(row) === storageClass) return true;
      change.putInode(withClass(row, storageClass));
      change.reports?.only({
        ...at,
        name: 'LifecycleTransition',
        version: row.version,
        row,
        cause: { way: 'lifecycle' },
      });
      return true;
    });
  }

  async delete(bucket: api.Bucket, text: string, options: api.DeleteOptions = {}): Promise<api.Deleted> {
    const key = keyBytes(text);
    const { version } = options;
    const deleted = await this.changes.run(async (change, now) => {
      const at = { change, now, bucket: this.changes.checkKey(bucket, key, change), key };
      const access = FileAccess.of(change, at.bucket, bucket.requester);
      if (access !== undefined) {
        const row = version === undefined ? undefined : await findVersion(change, change, at.bucket, key, version);
        await access.check('remove', key, row);
        if (version === undefined) await access.checkNullVersion(key);
      }
      return this.keyTree.delete(at, options);
    });
    await this.keyMover.afterDeletion(bucket);
    return deleted;
  }
}

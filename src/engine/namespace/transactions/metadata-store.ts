/**
 * Runs the namespace's transactions one at a time, and keeps the row caches consistent with them. Every change of a
 * namespace row goes through `change`, and every read of an inode or a name through `inode` or `dirent`.
 *
 * A transaction holds the lock from its first read until its results are in the caches. Inside a transaction a cached
 * row is therefore the committed one, and nothing that runs in `exclusively` can come between a decision and its
 * commit. Readers without the lock also see committed rows, but a row may be one commit old by the time they use it.
 */
import { LRUCache } from 'lru-cache';
import { must } from '../../../base/assert.js';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { DecodeError, tryDecode } from '../../../base/data/bytes.js';
import type { Location } from '../../../base/data/location.js';
import { asOperatingError } from '../../../base/errors.js';
import { INDEX_WAITERS_MAX } from '../../../base/limits.js';
import type { Log } from '../../../base/log.js';
import type { OptionalFeature } from '../../../data/disk/identity/features.js';
import { type Committed, type IndexStore, readOnlyError } from '../../../metadata/index/api/index-store.js';
import type { BucketRow } from '../../../metadata/index/schema/bucket-rows.js';
import { type DirentRow, decodeDirent } from '../../../metadata/index/schema/dirent-row.js';
import { type InodeRow, decodeInode } from '../../../metadata/index/schema/inode-row.js';
import { readIndexFeatures, restoredEpoch } from '../../../metadata/index/schema/pool-rows.js';
import type { SnapshotRow } from '../../../metadata/index/schema/snapshot-rows.js';
import { loadTable } from '../../../metadata/index/schema/table-rows.js';
import { countersKey, direntKey, inodeKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import type { Decoded, TableName } from '../../../metadata/index/schema/traits.js';
import { type Counters, decodeCounters } from '../../../metadata/index/schema/work-rows.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import { isDirectory } from '../api/modes.js';
import { Claims } from './claims.js';
import { ClassSet } from './class-set.js';
import { ClockWatch } from './clock-watch.js';
import { withHooks, type InstalledHooks } from './hooks.js';
import { KnownNames } from './known-names.js';
import { Locations } from './locations.js';
import { MetadataTransaction, ABSENT, direntName } from './metadata-transaction.js';
import { OwnerQuotas } from './owner-quotas.js';
import { Preallocations } from './preallocations.js';
import { Quotas } from './quotas.js';
import { guardMirrors } from './mirror-guard.js';
import { MirrorSet } from './mirror-set.js';
import { NoRoomToSave, SaveFirst } from './row-saver.js';
import { SnapshotSet } from './snapshot-set.js';
import { SplitBuckets } from './split-buckets.js';
import type { BlobSizes } from './usage-change.js';

/** The inode rows, and separately the name rows, that are cached in decoded form. */
const INODE_CACHE_MAX = 8_192;

const NO_COUNTERS: Counters = { inodes: 0, usedBytes: 0, nextIno: 1 };
/** An ETag has room for a change count of 48 bits, and an epoch has 20. */
const CHANGES_PER_EPOCH = 2 ** 28;

export class MetadataStore {
  readonly index: IndexStore;
  readonly locations: Locations;
  readonly snapshots: SnapshotSet;
  readonly classes: ClassSet;
  readonly clockWatch: ClockWatch;
  readonly blobSizes: BlobSizes;
  readonly mirrors: MirrorSet = new MirrorSet(this);
  readonly splitBuckets: SplitBuckets = new SplitBuckets(this);
  /** The committed buckets, by their directories. The object store maintains them. */
  readonly buckets = new Map<number, BucketRow>();
  readonly quotas = new Quotas(this.buckets);
  readonly ownerQuotas = new OwnerQuotas();
  readonly claims = new Claims(this.quotas, this.ownerQuotas);
  readonly preallocations = new Preallocations(this.claims);
  /** The optional features that the pool has used. */
  readonly features = new Set<OptionalFeature>();
  /**
   * Repeats a transaction once the copies for its versions are there. It is undefined until a bucket has versioning.
   */
  withVersionCopies: (<T>(transact: () => Awaitable<T>) => Awaitable<T>) | undefined;
  /** Resolves with true if a change of this file keeps its content as an older version. It is undefined likewise. */
  keepsVersion: ((row: InodeRow) => Promise<boolean>) | undefined;
  readonly hooks: InstalledHooks = {
    keepVersions: () => undefined,
    guardLocks: () => undefined,
    raiseEvents: () => undefined,
    guardMirrors: (change) => guardMirrors(change, this),
    followPreallocations: (change) => this.preallocations.follow(change),
  };
  /**
   * Called first at each commit, before the commit is visible to other callers. The S3 workers' caches rely on it
   * (I11).
   */
  onCommit: () => void = () => undefined;
  /**
   * Called for each inode row that a commit wrote or deleted (undefined), before the commit is visible to other
   * callers.
   */
  onInode: (ino: number, row: InodeRow | undefined) => void = () => undefined;
  /** Called for each inode whose extents a commit changed, before the `onCommit` effects run. */
  onContent: (ino: number) => void = () => undefined;
  /** Called for each name that a commit removed. */
  onNameRemoved: (parent: number, name: string) => void = () => undefined;
  /**
   * Called after a commit that has changed the usage of blobs. `isUnmeasured` says that it has left work for the meter.
   */
  onUsage: (isUnmeasured: boolean) => void = () => undefined;
  /** Called last at each commit. */
  onApplied: (change: MetadataTransaction) => void = () => undefined;
  /** The inline data that was committed since the start, and is not packed yet. */
  unpackedBytes = 0;
  /**
   * The least change count that a change of content gives. A recovery raises it, so that no ETag denotes two contents
   * (I14).
   */
  changesMin = 0;
  /** The commits of `change`. While this stays the same, so do all files. */
  changeCount = 0;
  readonly #inodes = new LRUCache<number, InodeRow>({ max: INODE_CACHE_MAX });
  readonly #dirents = new LRUCache<string, DirentRow | typeof ABSENT>({ max: INODE_CACHE_MAX });
  readonly #names = new KnownNames();
  readonly #mutex = new Mutex(INDEX_WAITERS_MAX);
  #counters: Counters = NO_COUNTERS;
  /** Incremented by each commit, so that a read in flight does not cache an outdated row. */
  #version = 0;

  readonly #storage: Storage;
  readonly #log: Log;

  constructor(index: IndexStore, storage: Storage, log: Log, clock: Clock) {
    this.index = index;
    this.clockWatch = new ClockWatch(clock, index);
    this.snapshots = new SnapshotSet(index);
    this.classes = new ClassSet(storage);
    this.blobSizes = storage;
    this.#storage = storage;
    this.#log = log;
    this.locations = new Locations(index, (location) => storage.current(location));
  }

  /**
   * Reads the counters, quotas, snapshots and classes. It must be called first.
   * @returns why they cannot be trusted, if so; the caller must then allow no change, or inode numbers could repeat and
   * quotas miscount
   */
  async load(): Promise<string | undefined> {
    for (const feature of await readIndexFeatures(this.index)) this.features.add(feature);
    this.changesMin = (await restoredEpoch(this.index)) * CHANGES_PER_EPOCH;
    const snapshotDamage = await this.snapshots.load();
    const classDamage = await this.classes.load(this.index);
    await this.clockWatch.load();
    const mirrorDamage = await this.mirrors.load(this.index);
    const ownerDamage = await this.ownerQuotas.load(this.index);
    const row = await this.index.get(countersKey());
    try {
      if (row !== undefined) this.#counters = decodeCounters(row);
      else if ((await this.index.scan(tableRange(TABLES.inode, 1))).length > 0) return 'the counters are missing';
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return `the counters cannot be read: ${error.message}`;
    }
    const quotaDamage = await this.#loadQuotas();
    await this.preallocations.load(this.index, async (ino) => tryDecode(() => this.inode(ino)));
    return quotaDamage ?? ownerDamage ?? snapshotDamage ?? classDamage ?? mirrorDamage;
  }

  async #loadQuotas(): Promise<string | undefined> {
    const damage = await loadTable(this.index, 'quota', ([ino, quota]) => this.quotas.set(ino, quota));
    return damage && `a quota cannot be read: ${damage.message}`;
  }

  /** Exempts the parts of multipart uploads from the limits on inodes. It follows `load`, and precedes any change. */
  async loadParts(clock: Pick<Clock, 'yield'>): Promise<void> {
    if (this.quotas.size === 0) return;
    await this.eachRow('part', 'a part of an upload', clock, async ({ ino }) => {
      const value = await this.index.get(inodeKey(ino));
      if (value !== undefined) this.quotas.loadPart(decodeInode(ino, value));
    });
  }

  /** True if the pool uses the S3 API. See `InodeRow.changes`. */
  get countsChanges(): boolean {
    return this.features.has('s3');
  }

  /** See `InodeRow.writer`. */
  get recordsWriters(): boolean {
    return this.features.has('owner-quotas');
  }

  get hasLocks(): boolean {
    return this.features.has('locks');
  }

  get hasReadOnlyTrees(): boolean {
    return this.mirrors.size + this.mirrors.interrupted.size + this.splitBuckets.size > 0;
  }

  /** Returns true for the directory of a mirror or of a split bucket. */
  isReadOnlyTree(directory: number): boolean {
    return (this.mirrors.get(directory) ?? this.splitBuckets.get(directory)) !== undefined;
  }

  /**
   * A rollback also spares a bucket that has gained keys from another partition since its snapshot, which would all
   * count as newer.
   */
  isSparedByRollback(directory: number, snapshot: SnapshotRow): boolean {
    if (this.isReadOnlyTree(directory) || this.isExcluded(directory, snapshot)) return true;
    return snapshot.id < (this.splitBuckets.arrivals.get(directory) ?? 0);
  }

  /** Returns true if a directory is excluded from snapshots now, or was when this one was taken. */
  isExcluded(directory: number, snapshot: SnapshotRow): boolean {
    return this.snapshots.marked.has(directory) || snapshot.excluded?.includes(directory) === true;
  }

  get hasOutbox(): boolean {
    return this.features.has('outbox');
  }

  get counters(): Counters {
    return this.#counters;
  }

  /** Runs `action` while no transaction is in progress. */
  exclusively<T>(action: () => Awaitable<T>): Awaitable<T> {
    return this.#mutex.run(action);
  }

  /**
   * Runs one atomic transaction under the lock. `body` may run more than once, and may await only the transaction
   * itself or `Clock.yield`. It passes its side effects to `onCommit`. The result is no promise if the lock was free,
   * the body did not wait and the log had room.
   * @throws OperatingError as `IndexStore.transact` does; EROFS while nothing can become durable
   * (`Storage.syncBlocked`)
   */
  change<T>(body: (change: MetadataTransaction) => Awaitable<T>): Awaitable<Committed<T>> {
    return this.withVersionCopies === undefined
      ? this.#change(body, false)
      : this.#changeKeeping(body, this.withVersionCopies);
  }

  #changeKeeping<T>(
    body: (change: MetadataTransaction) => Awaitable<T>,
    withVersionCopies: NonNullable<MetadataStore['withVersionCopies']>,
  ): Awaitable<Committed<T>> {
    const keeping = (change: MetadataTransaction): Awaitable<T> => {
      change.unlinked = new Set();
      return body(change);
    };
    return withVersionCopies(() => this.#change(keeping, false));
  }

  /**
   * Works like `change`, for a transaction that drops what no file refers to. It runs during `Storage.syncBlocked` too,
   * and may end that.
   */
  cleanUp<T>(body: (change: MetadataTransaction) => Awaitable<T>): Awaitable<Committed<T>> {
    return this.#change(body, true);
  }

  #change<T>(body: (change: MetadataTransaction) => Awaitable<T>, cleansUp: boolean): Awaitable<Committed<T>> {
    const result = this.#mutex.run(() => this.#changeLocked(body, cleansUp));
    if (cleansUp || this.snapshots.newestId === 0 || !(result instanceof Promise)) return result;
    // The wait is outside the lock, which the work that makes room needs (I18).
    return result.catch(async (error: unknown) => {
      const isRepeated = error instanceof NoRoomToSave && (await this.snapshots.makeIndexRoom());
      if (!isRepeated) throw error;
      return this.#change(body, cleansUp);
    });
  }

  #changeLocked<T>(body: (change: MetadataTransaction) => Awaitable<T>, cleansUp: boolean): Awaitable<Committed<T>> {
    const result = this.#transact(body, cleansUp);
    return this.snapshots.newestId === 0 || !(result instanceof Promise)
      ? result
      : this.#savingFirst(result, body, cleansUp);
  }

  /** Repeats a transaction that needs a row to be saved for a snapshot in a transaction of its own. */
  #savingFirst<T>(
    result: Promise<Committed<T>>,
    body: (change: MetadataTransaction) => Awaitable<T>,
    cleansUp: boolean,
  ): Promise<Committed<T>> {
    return result.catch(async (error: unknown) => {
      if (!(error instanceof SaveFirst)) throw error;
      await this.#transact((change) => change.save(error.key), cleansUp);
      return this.#changeLocked(body, cleansUp);
    });
  }

  #transact<T>(body: (change: MetadataTransaction) => Awaitable<T>, cleansUp: boolean): Awaitable<Committed<T>> {
    let last: MetadataTransaction | undefined;
    return this.index.transact(
      (tx) => {
        if (this.#storage.syncBlocked && !cleansUp) throw readOnlyError('EROFS');
        last = new MetadataTransaction(this, tx);
        return withHooks(last, this.hooks, body(last));
      },
      // The caches are updated at commit, not when the promise resolves. Otherwise a reader could see new rows under
      // the old version.
      () => {
        if (!cleansUp) this.changeCount++;
        this.#apply(must(last, 'the body ran'));
      },
    );
  }

  #apply(change: MetadataTransaction): void {
    this.#version++;
    this.onCommit();
    for (const [ino, row] of change.inodes) {
      if (row === undefined) {
        this.#inodes.delete(ino);
      } else {
        this.#inodes.set(ino, row);
        if (ino >= this.#counters.nextIno && isDirectory(row.mode)) this.#names.made(ino);
      }
      this.onInode(ino, row);
    }
    for (const [key, { parent, name, row }] of change.names) {
      this.#dirents.set(key, row ?? ABSENT);
      if (row !== undefined) this.#names.add(parent, name);
      else this.onNameRemoved(parent, name);
    }
    if (change.usesQuotas) {
      for (const [quota, row] of change.quotas.rows) this.quotas.set(quota, row);
    }
    this.#counters = change.counters;
    this.unpackedBytes = Math.max(0, this.unpackedBytes + change.unpackedBytes);
    this.snapshots.totals = change.snapshotTotals;
    for (const ino of change.contents) this.onContent(ino);
    for (const effect of change.effects) effect();
    if (change.usageIfUsed !== undefined) this.onUsage(change.usageIfUsed.isUnmeasured);
    this.onApplied(change);
  }

  /**
   * Corrects the row of a blob that moved while the row was being committed. If that fails, the next start finds the
   * new places.
   */
  fix(old: Location, now: Location): void {
    this.locations.swap(old, now).then(
      (taken) => {
        if (!taken) this.#storage.leave();
      },
      (error: unknown) => {
        this.#storage.leave();
        this.#log('warn', `blob ${now.blob} keeps its old location in the index`, {
          error: asOperatingError(error).message,
        });
      },
    );
  }

  /**
   * Lets background work skip a damaged row, so that one row does not keep all other space from being freed. `check`
   * repairs the row.
   * @param what names the skipped item in the log
   * @throws `error`, unless it reports a damaged row
   */
  skipDamaged(what: string, error: unknown): undefined {
    if (!(error instanceof DecodeError)) throw error;
    this.#log('warn', `skipped ${what} because a row of the index is damaged: ${error.message}`);
  }

  /** Calls `use` for each row of a table, and skips the damaged ones as `skipDamaged` does. */
  async eachRow<Name extends TableName>(
    table: Name,
    what: string,
    clock: Pick<Clock, 'yield'> | undefined,
    use: (row: Decoded<Name>) => unknown,
  ): Promise<void> {
    await loadTable(this.index, table, use, { clock, onDamage: (error) => this.skipDamaged(what, error) });
  }

  /** Works like `attempt`, and logs the damage as `skipDamaged` does. */
  unlessDamaged<T>(what: string, read: () => T): T | undefined {
    return tryDecode(read, (error) => this.skipDamaged(what, error));
  }

  cachedInode(ino: number): InodeRow | undefined {
    return this.#inodes.get(ino);
  }

  /** Returns undefined if the cache cannot tell. */
  cachedDirent(parent: number, name: string): DirentRow | typeof ABSENT | undefined {
    return this.#names.lacks(parent, name) ? ABSENT : this.#dirents.get(direntName(parent, name));
  }

  inode(ino: number): Awaitable<InodeRow | undefined> {
    return this.#inodes.get(ino) ?? this.#readInode(ino);
  }

  #readInode(ino: number): Awaitable<InodeRow | undefined> {
    const version = this.#version;
    return when(this.index.get(inodeKey(ino)), (value) => {
      if (value === undefined) return undefined;
      const row = decodeInode(ino, value);
      // The kernel would cache an outdated row, and the commit has not notified it of an inode that it had not looked
      // up yet.
      if (version !== this.#version) return this.#inodes.get(ino) ?? row;
      this.#inodes.set(ino, row);
      return row;
    });
  }

  dirent(parent: number, name: string): Awaitable<DirentRow | undefined> {
    const cached = this.cachedDirent(parent, name);
    if (cached !== undefined) return cached === ABSENT ? undefined : cached;
    return this.#readDirent(parent, name);
  }

  #readDirent(parent: number, name: string): Awaitable<DirentRow | undefined> {
    const version = this.#version;
    return when(this.index.get(direntKey(parent, name)), (value) => {
      const row = value === undefined ? undefined : decodeDirent(value);
      if (version === this.#version) this.#dirents.set(direntName(parent, name), row ?? ABSENT);
      return row;
    });
  }
}

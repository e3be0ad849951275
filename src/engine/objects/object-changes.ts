/**
 * Runs the transactions that do not come from the mount. Each is durable, and known to the mount (I11), before the
 * caller gets its result. A change that the kernel could not be told about is refused here, so no caller needs a guard
 * of its own.
 */
import { allEnded } from '../../base/async/in-parallel.js';
import type { Time } from '../../base/async/clock.js';
import { spanOfKey, type KeySpan } from '../../base/data/bucket-layout.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { OptionalFeature } from '../../data/disk/identity/features.js';
import { encodeSetting, featureKey } from '../../metadata/index/schema/pool-rows.js';
import type { Activity } from '../namespace/api/activity.js';
import { isDirectory, S_IFDIR } from '../namespace/api/modes.js';
import type { Ino } from '../namespace/api/namespace.js';
import type { ObjectChangeFeed, Outdated } from '../namespace/api/object-change-feed.js';
import { ObjectError, type Bucket } from '../namespace/api/object-store.js';
import type { PoolSpace } from '../namespace/content/space.js';
import type { ActiveInodes } from '../namespace/inodes/active-inodes.js';
import { exemptFromLocks } from '../namespace/transactions/lock-changes.js';
import type { MetadataStore } from '../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';

export interface ObjectChangesOptions {
  readonly metadataStore: MetadataStore;
  readonly activeInodes: ActiveInodes;
  readonly activity: Pick<Activity, 'during'>;
  readonly space: Pick<PoolSpace, 'paceDeletion'>;
  readonly now: () => Time;
  /** @throws OperatingError EROFS */
  readonly checkWritable: () => void;
  /** See `NamespaceOptions`. */
  readonly beforeFeature: (feature: OptionalFeature) => Promise<void>;
}

type Body<T> = (change: MetadataTransaction, now: Time) => Promise<T>;

const mountAway = (): OperatingError =>
  new OperatingError('EBUSY', 'the daemon is starting or being replaced', { hint: 'Try again in a moment.' });

export class ObjectChanges implements ObjectChangeFeed {
  beforeCommit: ObjectChangeFeed['beforeCommit'];
  onOutdated: ObjectChangeFeed['onOutdated'];
  flushKernel: ObjectChangeFeed['flushKernel'];
  isMountedExclusively: ObjectChangeFeed['isMountedExclusively'];
  usesPaths = false;
  /**
   * Returns true while the pool has a mount that cannot notify the kernel: before it is connected, and while it is
   * handed over.
   */
  isMountAway: () => boolean = () => false;
  readonly #options: ObjectChangesOptions;
  /** The calls of `onOutdated` in progress. Requests wait for them, so the set cannot grow without limit. */
  readonly #notifying = new Set<Promise<void>>();

  constructor(options: ObjectChangesOptions) {
    this.#options = options;
  }

  get hasBuckets(): boolean {
    return this.#options.metadataStore.buckets.size > 0;
  }

  hasLookups(ino: Ino): boolean {
    return this.#options.activeInodes.hasLookups(ino);
  }

  /** @throws ObjectError NoSuchBucket if the bucket was deleted after the caller found it */
  checkBucket({ name, directory, owner }: Bucket): Bucket {
    const current = this.#options.metadataStore.buckets.get(directory);
    if (current?.name !== name || current.owner !== owner) {
      throw new ObjectError('NoSuchBucket', `there is no bucket "${name}"`);
    }
    return current;
  }

  /**
   * Works like `checkBucket`, for the use of one key. In a split bucket, a transaction can change nothing without this
   * call.
   * @throws ObjectError KeyMoved, KeyMoving
   */
  checkKey(given: Bucket, key: string, change?: MetadataTransaction): Bucket {
    const bucket = this.checkBucket(given);
    const { splitBuckets } = this.#options.metadataStore;
    if (splitBuckets.layoutOf(bucket.directory) === undefined) return bucket;
    splitBuckets.check(bucket.directory, spanOfKey(key), change === undefined ? 'read' : 'change');
    if (change !== undefined) exemptFromLocks(change, 'own-key');
    return bucket;
  }

  /** Runs a listing of a span, or of all keys that this partition owns. @throws ObjectError KeyMoved, KeyMoving */
  async listing<T>(
    bucket: Bucket,
    span: KeySpan | undefined,
    list: (spans: readonly KeySpan[]) => Promise<T>,
  ): Promise<T> {
    const { splitBuckets } = this.#options.metadataStore;
    if (span === undefined) return list(splitBuckets.ownSpans(this.checkBucket(bucket).directory));
    splitBuckets.check(this.checkBucket(bucket).directory, span, 'read');
    const { displacements } = splitBuckets;
    const listed = await list([span]);
    // Keys that have moved meanwhile may have been deleted here before the listing reached them.
    splitBuckets.check(this.checkBucket(bucket).directory, span, 'read');
    // The listing may have missed a key that went into `.s3-keys` meanwhile, so it is then repeated.
    if (displacements !== splitBuckets.displacements) return this.listing(bucket, span, list);
    return listed;
  }

  /** Runs a transaction that may be the first to write a row of an optional feature. */
  async first<T>(feature: OptionalFeature, body: Body<T>): Promise<T> {
    const { metadataStore, checkWritable, beforeFeature } = this.#options;
    checkWritable();
    if (metadataStore.features.has(feature)) return this.run(body);
    await beforeFeature(feature);
    return this.run((change, now) => {
      change.put(featureKey(feature), encodeSetting('yes'));
      change.onCommit(() => {
        metadataStore.features.add(feature);
      });
      return body(change, now);
    });
  }

  async run<T>(body: Body<T>): Promise<T> {
    return this.#options.activity.during(async () => {
      // Only the pace of deletions applies here, because a change that adds data has already waited for room.
      const pause = this.#options.space.paceDeletion();
      if (pause !== undefined) await pause;
      const progress = { hasRead: false };
      const value = await this.commit((change, now) => {
        progress.hasRead = true;
        return body(change, now);
      }).catch((error: unknown) => {
        // Once the body has run, its error may depend on changes that are not durable yet.
        if (progress.hasRead) return this.refuse(error);
        return Promise.reject(asOperatingError(error));
      });
      // A result may rest on earlier changes, as when a key is already deleted. The wait therefore covers those too.
      await this.settled();
      return value;
    });
  }

  /**
   * Works like `run`, without the wait. A caller with many transactions must call `settled` now and then, and at its
   * end.
   */
  async commit<T>(body: Body<T>): Promise<T> {
    const { metadataStore, checkWritable, now } = this.#options;
    checkWritable();
    const { value } = await metadataStore.change(async (change) => {
      change.onCommit(() => {
        this.#notify(change);
      });
      const result = await body(change, now());
      // The mount also lists the snapshots.
      if (this.isMountAway() && (change.names.size + change.inodes.size > 0 || change.changesSnapshots)) {
        throw mountAway();
      }
      this.beforeCommit?.(outdatedBy(change, () => true));
      return result;
    });
    return value;
  }

  /** Makes the kernel drop cached names and inodes, without a transaction. @throws OperatingError EBUSY, EIO */
  async outdate(outdated: Outdated): Promise<void> {
    // The lock keeps this from running between a transaction's `beforeCommit` and its `onOutdated`.
    const { told } = await this.#options.metadataStore.exclusively(() => {
      if (this.isMountAway()) throw mountAway();
      // The promise is wrapped, so that the lock is not held until the kernel answers.
      return { told: this.onOutdated?.(outdated) };
    });
    await told;
  }

  /** Waits until all commits so far are durable, and known to the mount. */
  async settled(): Promise<void> {
    await allEnded([this.#options.metadataStore.index.durable(), ...this.#notifying]);
  }

  /** Throws an error once all commits are durable. Otherwise a crash could undo its cause, such as an existing key. */
  async refuse(thrown: unknown): Promise<never> {
    const error = asOperatingError(thrown);
    await this.settled();
    throw error;
  }

  #notify(change: MetadataTransaction): void {
    if (this.onOutdated === undefined) return;
    // Even if this change outdates nothing, the mount may still be catching up with the changes of an earlier daemon.
    const notified = this.onOutdated(outdatedBy(change, (ino) => this.#options.activeInodes.isLookedUp(ino)));
    const forget = (): boolean => this.#notifying.delete(notified);
    this.#notifying.add(notified);
    notified.then(forget, forget);
  }
}

function outdatedBy(change: MetadataTransaction, isCached: (ino: Ino) => boolean): Outdated {
  const names = [...change.names.values()]
    .filter(({ parent }) => isCached(parent))
    .map(({ parent, name, row }) => ({
      parent,
      name,
      ...(row?.type === S_IFDIR && { isNewDirectory: true as const }),
    }));
  const inodes = [...change.inodes]
    .filter(([ino]) => isCached(ino))
    .map(([ino, row]) => ({ ino, isDirectory: row !== undefined && isDirectory(row.mode) }));
  return { names, inodes };
}

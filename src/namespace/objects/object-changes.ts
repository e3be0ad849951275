/** Runs the transactions of the object store. Each is durable, and known to the mount (I11), before the caller gets its result. */
import type { Time } from '../../base/async/clock.js';
import { allSettled } from '../../base/errors.js';
import { objectsUsedKey } from '../../index/schema/bucket-rows.js';
import { encodeSetting } from '../../index/schema/pool-rows.js';
import type { Activity } from '../activity.js';
import { isDirectory } from '../api/modes.js';
import { ObjectError, type Bucket, type Outdated } from '../api/object-store.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';

export interface ObjectChangesOptions {
  readonly metadataStore: MetadataStore;
  readonly activeInodes: ActiveInodes;
  readonly activity: Pick<Activity, 'during'>;
  readonly now: () => Time;
  /** @throws OperatingError EROFS */
  readonly checkWritable: () => void;
  /** See `NamespaceOptions`. */
  readonly beforeObjects: () => Promise<void>;
}

type Body<T> = (change: MetadataTransaction, now: Time) => Promise<T>;

export class ObjectChanges {
  /** Is called at the moment of a commit, and resolves when the kernel has dropped what it had cached. The mount sets it. */
  onOutdated: ((outdated: Outdated) => Promise<void>) | undefined;
  readonly #options: ObjectChangesOptions;
  /** The calls of `onOutdated` in progress. The requests in progress bound them. */
  readonly #notifying = new Set<Promise<void>>();

  constructor(options: ObjectChangesOptions) {
    this.#options = options;
  }

  /** @throws ObjectError NoSuchBucket if the bucket was deleted after the caller found it */
  checkBucket({ name, directory, owner }: Bucket): Bucket {
    const now = this.#options.metadataStore.buckets.get(directory);
    if (now?.name !== name || now.owner !== owner) throw new ObjectError('NoSuchBucket', `there is no bucket "${name}"`);
    return now;
  }

  /** Runs a transaction that may be the first to write a row of the object store. */
  async first<T>(body: Body<T>): Promise<T> {
    const { metadataStore, checkWritable, beforeObjects } = this.#options;
    checkWritable();
    if (metadataStore.countsChanges) return this.run(body);
    await beforeObjects();
    return this.run((change, now) => {
      change.put(objectsUsedKey(), encodeSetting('yes'));
      change.onCommit(() => {
        metadataStore.countsChanges = true;
      });
      return body(change, now);
    });
  }

  async run<T>(body: Body<T>): Promise<T> {
    const { metadataStore, activity, checkWritable, now } = this.#options;
    checkWritable();
    return activity.during(async () => {
      const { value } = await metadataStore.change((change) => {
        change.onCommit(() => {
          this.#notify(change);
        });
        return body(change, now());
      });
      // A result may rest on earlier changes, as when a key is already deleted. The wait therefore covers those too.
      for (const result of await allSettled([metadataStore.index.durable(), ...this.#notifying]))
        if (result.status === 'rejected') throw result.reason;
      return value;
    });
  }

  #notify(change: MetadataTransaction): void {
    const { activeInodes } = this.#options;
    if (this.onOutdated === undefined) return;
    const names = [...change.names.values()].filter(({ parent }) => activeInodes.isLookedUp(parent));
    const inodes = [...change.inodes]
      .filter(([ino]) => activeInodes.isLookedUp(ino))
      .map(([ino, row]) => ({ ino, isDirectory: row !== undefined && isDirectory(row.mode) }));
    if (names.length + inodes.length === 0) return;
    const notified = this.onOutdated({ names, inodes });
    const forget = (): boolean => this.#notifying.delete(notified);
    this.#notifying.add(notified);
    notified.then(forget, forget);
  }
}

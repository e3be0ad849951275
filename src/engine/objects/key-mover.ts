/**
 * Moves a key from `.s3-keys` to its path once the entry that was in its way is gone. Only the removal of that entry
 * starts a move, so a program that copies a bucket through the mount may create the entries in any order. Each move is
 * one transaction, and a key works in either place. The removals are noted only in memory, so all escaped keys are
 * tried after a start.
 */
import type { NamespaceDependencies } from '../namespace/dependencies.js';
import { within } from '../../base/async/waiting.js';
import { asOperatingError, type ErrnoName } from '../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import type { Task } from '../../base/tasks/task.js';
import type { Ino } from '../namespace/api/namespace.js';
import type { Bucket } from '../namespace/api/object-store.js';
import { direntName } from '../namespace/transactions/metadata-transaction.js';
import { findBucketPath } from './key-places.js';
import { findFreePath, type KeyTree } from './key-tree.js';
import { KeyWalker } from './key-walker.js';
import { ESCAPED_KEYS_DIRECTORY, pastPrefix } from './keys.js';
import type { ObjectChanges } from './object-changes.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/**
 * A key moves from `.s3-keys` this long after the mount has freed its path. A program that replaces a file has reused
 * the name by then.
 */
const KEY_MOVE_DELAY_MS = 1000;
/**
 * The removed names that wait for a key to move there from `.s3-keys`. After more removals, all escaped keys are tried.
 */
const FREED_NAMES_MAX = 4096;

/** A lock, a quota or a binding that cannot update the kernel's caches keeps a key where it is. */
const REFUSALS: ReadonlySet<ErrnoName> = new Set(['EPERM', 'EDQUOT', 'EROFS', 'ENOENT']);

interface KeyMoverOptions extends Pick<NamespaceDependencies, 'metadataStore' | 'clock' | 'tasks' | 'stopped'> {
  readonly changes: ObjectChanges;
  readonly tree: KeyTree;
}

export class KeyMover {
  readonly #options: KeyMoverOptions;
  readonly #freed = new Map<string, { readonly parent: Ino; readonly name: string }>();
  #triesAll = false;
  readonly #task: Task;

  constructor(options: KeyMoverOptions) {
    this.#options = options;
    const what = `moving keys out of ${ESCAPED_KEYS_DIRECTORY}`;
    this.#task = options.tasks.add({ name: 'escaped-keys', what, effect: 'writes', step: () => this.#step() });
  }

  /**
   * @param isTakeover the kernel may have cached names, and cannot be notified yet, so the first round waits for a
   * removal
   */
  start(isTakeover: boolean): void {
    const { metadataStore } = this.#options;
    metadataStore.onNameRemoved = (parent, name) => {
      if (metadataStore.buckets.size === 0) return;
      if (this.#freed.size < FREED_NAMES_MAX) this.#freed.set(direntName(parent, name), { parent, name });
      else this.#triesAll = true;
      this.#task.wake(KEY_MOVE_DELAY_MS);
    };
    this.#triesAll = metadataStore.buckets.size > 0;
    if (this.#triesAll && !isTakeover) this.#task.run();
  }

  /** Lets a deletion through S3 wait for the moves that it allows, unless they are many. */
  async afterDeletion(bucket: Bucket): Promise<void> {
    if (this.#freed.size === 0 && !this.#triesAll) return;
    if (!(await this.#hasEscapedKeys(bucket))) return;
    this.#task.run();
    await within(this.#options.clock, KEY_MOVE_DELAY_MS, this.#task.settled().catch(ignoreReportedElsewhere));
  }

  #step(): Promise<void> {
    return this.#runRound().catch((thrown: unknown) => {
      this.#triesAll = true;
      // The mount cannot take notifications now.
      if (!['EBUSY', 'EAGAIN'].includes(asOperatingError(thrown).code)) throw thrown;
      this.#task.wake(KEY_MOVE_DELAY_MS);
    });
  }

  async #hasEscapedKeys({ directory }: Bucket): Promise<boolean> {
    const { metadataStore } = this.#options;
    // The keys of a mirror move when its sender moves them.
    return (
      metadataStore.splitBuckets.get(directory) === undefined &&
      (await metadataStore.dirent(directory, ESCAPED_KEYS_DIRECTORY)) !== undefined &&
      (await metadataStore.mirrors.around(directory)) === undefined
    );
  }

  async #runRound(): Promise<void> {
    const { metadataStore, clock, stopped } = this.#options;
    const freed = [...this.#freed.values()];
    const triesAll = this.#triesAll;
    this.#freed.clear();
    this.#triesAll = false;
    const buckets = new Map<Ino, Bucket>();
    for (const [at, bucket] of [...metadataStore.buckets.values()].entries()) {
      if (await this.#hasEscapedKeys(bucket)) buckets.set(bucket.directory, bucket);
      if ((at + 1) % CHANGE_STEP_ROWS === 0) await clock.yield();
    }
    if (triesAll) {
      for (const bucket of buckets.values()) await this.#moveRange(bucket, '', pastPrefix(''));
    }
    if (triesAll || buckets.size === 0) return;
    for (const { parent, name } of freed) {
      if (stopped()) return;
      const { value: place } = await metadataStore.change((change) =>
        findBucketPath(change, (ino) => buckets.get(ino), parent, name),
      );
      if (place !== undefined) {
        const path = place.names.join('/');
        await this.#moveRange(place.bucket, path, `${path}\0`);
        await this.#moveRange(place.bucket, `${path}/`, pastPrefix(`${path}/`));
      }
      await clock.yield();
    }
  }

  async #moveRange(bucket: Bucket, from: string, end: string): Promise<void> {
    const { metadataStore, changes, tree, clock, stopped } = this.#options;
    let tried = 0;
    for await (const { key, row } of new KeyWalker(metadataStore, clock, bucket.directory).escaped(from, end)) {
      if (stopped()) break;
      if ((await findFreePath(metadataStore, bucket.directory, key, row)) === undefined) continue;
      await changes
        .commit((change, now) => tree.moveToPath({ change, now, bucket: changes.checkBucket(bucket), key }))
        .catch((thrown: unknown) => {
          if (!REFUSALS.has(asOperatingError(thrown).code)) throw thrown;
        });
      tried++;
      if (tried % CHANGE_STEP_ROWS === 0) await changes.settled();
    }
    if (tried > 0) await changes.settled();
  }
}

/**
 * Reads and changes the layouts in the bucket map, and tells the namespace which keys are its own. Only the owner of a
 * key gives it away, so a partition may be late to learn of a key that it has gained, but never of one that it has
 * lost.
 */
import { must } from '../../base/assert.js';
import type { Clock } from '../../base/async/clock.js';
import { listLayoutHolders, isSplit, wholeLayout, type BucketLayout } from '../../base/data/bucket-layout.js';
import { isErrno, refuse } from '../../base/errors.js';
import { toMs } from '../../engine/namespace/api/locks.js';
import { ObjectError } from '../../engine/namespace/api/object-store.js';
import type { BucketCopies } from '../../engine/partitioning/ranges/bucket-copies.js';
import type { RangeDependencies } from '../../engine/partitioning/ranges/dependencies.js';
import type { StoredValue } from '../api/key-value.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { parsePrimaryPartition, type BucketMap } from '../partitions/bucket-map.js';
import { BACKOFF } from './limits.js';
import { ignoreReportedElsewhere, ignoreUntilRetry } from '../../base/expected-errors.js';

/** A bucket's layout with its revision in the bucket map. */
export interface LayoutEntry {
  readonly layout: BucketLayout;
  readonly revision: number;
}

export interface LayoutsOptions {
  readonly map: BucketMap;
  readonly leadership: PartitionLeadership;
  readonly dependencies: RangeDependencies;
  readonly copies: BucketCopies;
  readonly clock: Clock;
  readonly checkRunning: () => void;
}

const changedMeanwhile = (name: string): never =>
  refuse('EAGAIN', `the layout of the bucket "${name}" has changed meanwhile`);

export class Layouts {
  /** The names of the split buckets of which this partition may have a copy. */
  readonly shared = new Set<string>();
  /** The newest entry of each bucket whose layout has concerned this leader. */
  readonly #newest = new Map<string, LayoutEntry>();

  constructor(private readonly options: LayoutsOptions) {}

  /** Loads the layouts from the map of buckets. It must precede the first request. */
  async load(): Promise<void> {
    const { map, dependencies } = this.options;
    const names = new Map(dependencies.objects.buckets.all().map(({ name }) => [map.keyOf(name), name]));
    for (const stored of (await map.readAll()).entries) {
      const name = names.get(stored.key) ?? map.layoutIn(stored)?.name;
      if (name !== undefined) await this.#adopt(this.#entryOf(name, stored));
    }
  }

  /** Returns the layout as this partition knows it, or undefined if it lacks the bucket. */
  known(name: string): BucketLayout | undefined {
    const { dependencies, leadership } = this.options;
    const bucket = dependencies.objects.buckets.get(name);
    return (
      bucket &&
      (dependencies.metadataStore.splitBuckets.layoutOf(bucket.directory) ?? wholeLayout(name, leadership.partition))
    );
  }

  async find(name: string): Promise<LayoutEntry | undefined> {
    const stored = await this.options.map.entryOf(name);
    if (stored === undefined) this.shared.delete(name);
    return stored && this.#adopt(this.#entryOf(name, stored));
  }

  /** @throws ObjectError NoSuchBucket */
  async read(name: string): Promise<LayoutEntry> {
    const entry = await this.find(name);
    if (entry === undefined) throw new ObjectError('NoSuchBucket', `there is no bucket "${name}"`);
    return entry;
  }

  /** The entry of a bucket that is not split has no generation, so that continues from this partition's copy. */
  #entryOf(name: string, stored: StoredValue): LayoutEntry {
    const known = this.known(name);
    const generation = known === undefined ? 0 : known.generation + Number(isSplit(known));
    return {
      layout: this.options.map.layoutIn(stored) ?? wholeLayout(name, parsePrimaryPartition(stored), generation),
      revision: stored.modRevision,
    };
  }

  async #adopt(read: LayoutEntry): Promise<LayoutEntry> {
    const { dependencies, copies, leadership } = this.options;
    const { splitBuckets, quotas } = dependencies.metadataStore;
    const { partition } = leadership;
    const { name } = read.layout;
    const newest = this.#newest.get(name) ?? read;
    const bucket = dependencies.objects.buckets.get(name);
    const entry = newest.revision < read.revision ? read : newest;
    const { layout } = entry;
    const before = bucket && splitBuckets.layoutOf(bucket.directory);
    const isShared = isSplit(layout) && listLayoutHolders(layout).includes(partition);
    this.shared[isShared ? 'add' : 'delete'](name);
    if (isShared || before !== undefined || this.#newest.has(name)) this.#newest.set(name, entry);
    const isOrdinary = before === undefined && !isSplit(layout);
    if (bucket === undefined || layout === before || (isOrdinary && layout.primary === partition)) return entry;
    splitBuckets.setLayout(bucket.directory, layout, partition);
    if (!isSplit(layout)) quotas.elsewhere.delete(bucket.directory);
    // A partition that cannot write must still serve reads. It saves the layout before it deletes any row.
    if (isSplit(layout) || layout.primary === partition) await copies.saveLayout(name).catch(ignoreUntilRetry);
    return entry;
  }

  async #write(layout: BucketLayout, modRevision: number): Promise<LayoutEntry | undefined> {
    const { map, leadership } = this.options;
    const key = must(map.keyOf(layout.name), 'the bucket has an entry');
    const { succeeded, revision } = await leadership.transact(
      [{ put: key, value: map.encode(layout) }],
      [{ key, modRevision }],
    );
    if (!succeeded) return undefined;
    await this.#adopt({ layout, revision });
    return { layout, revision };
  }

  /** Writes the entry again, so that every change of it that is being prepared or on its way to etcd fails. */
  async fence(name: string): Promise<LayoutEntry> {
    const { layout, revision } = await this.read(name);
    return (await this.#write(layout, revision)) ?? changedMeanwhile(name);
  }

  /**
   * Changes an entry. If it fails, this partition knows the outcome, or else is no longer the leader or is stopping.
   * @throws OperatingError EAGAIN if the entry has another revision
   */
  async change({ layout, revision }: LayoutEntry, changes: Partial<BucketLayout>): Promise<BucketLayout> {
    const { clock, checkRunning } = this.options;
    // The time lets the layouts of a new bucket outrank those of a deleted one with its name.
    const nowMs = Math.floor(toMs(clock.now()));
    const next = { ...layout, ...changes, generation: Math.max(layout.generation + 1, nowMs) };
    for (;;) {
      try {
        if ((await this.#write(next, revision)) !== undefined) return next;
        await this.find(layout.name);
        break;
      } catch (thrown) {
        ignoreReportedElsewhere(thrown);
        if (isErrno(thrown, 'ESTALE')) throw thrown;
        checkRunning();
      }
      await clock.sleep(BACKOFF.maxMs);
    }
    return this.known(layout.name)?.generation === next.generation ? next : changedMeanwhile(layout.name);
  }
}

/**
 * What any partition does for a split bucket: it follows the primary's settings, receives keys, and deletes those that
 * it does not own.
 */
import { listPartitionGaps, isSplit, listLayoutMembers, wholeLayout } from '../../base/data/bucket-layout.js';
import { refuse } from '../../base/errors.js';
import { undecidedEpoch } from '../../engine/durability/space/older-index.js';
import { toMs } from '../../engine/namespace/api/locks.js';
import { listBucketBackups, mayBeRetained } from '../../engine/partitioning/ranges/bucket-backups.js';
import { removeSpan } from '../../engine/partitioning/ranges/span-removal.js';
import { SpanRows } from '../../engine/partitioning/ranges/span-rows.js';
import { SpanWriter } from '../../engine/partitioning/ranges/span-writer.js';
import { NOTHING, countedUsage, type QuotaCount } from '../../engine/namespace/transactions/quotas.js';
import { BucketLocks } from './bucket-locks.js';
import { handOver } from './handover.js';
import type { LayoutEntry } from './layouts.js';
import { localBucket, awaitCondition, type MoveCalls, type RangeContext, type RangeTransfer } from './protocol.js';

/**
 * The longest that uploads which began before a move delay its end. Those that outlast it fail, and their clients
 * repeat them.
 */
const UPLOADS_WAIT_MS = 180_000;

type Argument<Name extends keyof MoveCalls> = Parameters<MoveCalls[Name]>[0];

const sum = (all: readonly QuotaCount[]): QuotaCount =>
  all.reduce((a, b) => ({ bytes: a.bytes + b.bytes, inodes: a.inodes + b.inodes }), NOTHING);

/**
 * Throws EBUSY while the partition is undecided after a recovery. An index that may be older than the data neither
 * gives keys away nor deletes any (I14).
 */
export async function checkDecided({ dependencies, partition }: RangeContext): Promise<void> {
  if ((await undecidedEpoch(dependencies.metadataStore.index)) === 0) return;
  refuse(
    'EBUSY',
    `partition ${partition} was recovered, and is still undecided`,
    'End that with "ostraka recover --discard-unknown".',
  );
}

export class RangeMember {
  readonly #receiving = new BucketLocks();
  readonly #sending = new BucketLocks();
  readonly #transfers = new Map<
    string,
    { readonly revision: number; readonly generation: number; readonly writer: SpanWriter }
  >();
  /** For the buckets whose primary this is, what the other partitions have reported. */
  readonly #usages = new Map<string, Map<number, QuotaCount>>();

  /** @param checkpoint resolves once a checkpoint has all that is committed */
  constructor(
    private readonly context: RangeContext,
    private readonly checkpoint: () => Promise<void>,
  ) {}

  calls(): MoveCalls {
    const { context } = this;
    const { dependencies, copies, layouts, clock } = context;
    return {
      admit: ({ name, classes, isNew }) => checkDecided(context).then(() => copies.admit(name, classes, isNew)),
      backups: async (name) => listBucketBackups(dependencies, name, await context.backups()),
      mayBeRetained: async ({ name, span }) => mayBeRetained(dependencies, localBucket(context, name), span),
      describe: (caller) => this.#describe(caller),
      follow: (name) => layouts.read(name).then(() => this.follow(name, true)),
      checkVersioning: async (name) => {
        const bucket = dependencies.objects.buckets.get(name);
        if (bucket !== undefined) {
          await dependencies.objects.buckets.prepared(
            bucket,
            { ...bucket, versioning: 'enabled' },
            async () => undefined,
          );
        }
      },
      middle: async ({ name, span }) => new SpanRows(dependencies, localBucket(context, name).directory, span).middle(),
      handOver: (name) => this.#sending.run(name, () => checkDecided(context).then(() => handOver(context, name))),
      begin: (sender) => this.#receiving.run(sender.name, () => this.#begin(sender)),
      add: (batch) =>
        this.#receiving.run(batch.name, async () => this.#writerOf(batch).add(batch.records, batch.nextId)),
      finish: (transfer) => this.#receiving.run(transfer.name, () => this.#finish(transfer)),
      tidy: (wanted) => this.#tidy(wanted),
      checkpoint: () => this.checkpoint().then(() => dependencies.epoch),
      newestSnapshot: async () => {
        const newest = dependencies.metadataStore.snapshots.live.at(-1);
        return newest && { name: newest.name, ageMs: toMs(clock.now()) - toMs(newest.created) };
      },
    };
  }

  #usage(name: string): QuotaCount {
    const { objects, metadataStore } = this.context.dependencies;
    const quota = metadataStore.quotas.get(objects.buckets.get(name)?.directory ?? 0);
    return quota === undefined ? NOTHING : countedUsage(quota);
  }

  async #describe({ name, partition: caller, usage }: Argument<'describe'>): ReturnType<MoveCalls['describe']> {
    const { dependencies, layouts, copies, partition } = this.context;
    const bucket = dependencies.objects.buckets.get(name);
    const layout = layouts.known(name);
    if (bucket === undefined || layout === undefined) return undefined;
    const usages = new Map(
      [...(this.#usages.get(name) ?? []), [caller, usage] as const].filter(([each]) =>
        listLayoutMembers(layout).includes(each),
      ),
    );
    if (layout.primary === partition && isSplit(layout)) {
      this.#usages.set(name, usages);
      dependencies.metadataStore.quotas.elsewhere.set(bucket.directory, sum([...usages.values()]));
    }
    const elsewhere = sum([this.#usage(name), ...[...usages].flatMap(([each, used]) => (each === caller ? [] : used))]);
    return {
      ...copies.describe(bucket),
      elsewhere,
      generation: layout.generation,
      isUndecided: (await undecidedEpoch(dependencies.metadataStore.index)) > 0,
    };
  }

  /**
   * Brings this partition's copy up to date. It asks for the settings, so a replaced primary cannot set them back.
   * @param isWanted the primary has asked for this; otherwise those of an index that may have gone back are ignored
   * (I14)
   */
  follow(name: string, isWanted = false): Promise<void> {
    const { dependencies, layouts, copies, call, partition } = this.context;
    return this.#receiving.run(name, async () => {
      const layout = layouts.known(name);
      if (layout === undefined) return this.#create(name);
      await copies.saveLayout(name);
      if (layout.primary === partition || !isSplit(layout)) return;
      const shared = await call(layout.primary, 'describe', { name, partition, usage: this.#usage(name) });
      if (shared?.generation !== layout.generation) await layouts.read(name);
      if (shared === undefined || layouts.known(name)?.primary !== layout.primary) return;
      const bucket = localBucket(this.context, name);
      dependencies.metadataStore.quotas.elsewhere.set(bucket.directory, shared.elsewhere);
      if (isWanted || !shared.isUndecided) await copies.update(bucket, shared);
    });
  }

  /** The target of a move lacks the bucket, and so may any partition whose index has gone back. */
  async #create(name: string): Promise<void> {
    const { layouts, copies, call, partition } = this.context;
    const entry = await layouts.read(name);
    const members = listLayoutMembers(entry.layout);
    if (!isSplit(entry.layout) || !members.includes(partition)) return;
    for (const other of members) {
      const shared = await call(other, 'describe', { name, partition, usage: NOTHING });
      if (shared === undefined) continue;
      await copies.update(await copies.create(shared, entry.layout), shared);
      await layouts.read(name);
      return;
    }
    if (entry.layout.primary === partition) {
      await layouts.change(entry, { ...wholeLayout(name, partition), move: undefined });
    }
  }

  /** Ends every transfer to this partition, and deletes the rows of all keys that it does not own. */
  async #clear(name: string): Promise<LayoutEntry> {
    const { dependencies, layouts, copies, partition } = this.context;
    await checkDecided(this.context);
    const entry = await layouts.fence(name);
    const bucket = localBucket(this.context, name);
    const { move } = entry.layout;
    if (move === undefined || ![move.to, ...move.from].includes(partition)) {
      refuse('EAGAIN', `the move of "${name}" has ended`);
    }
    await this.#transfers.get(name)?.writer.close();
    this.#transfers.delete(name);
    await copies.saveLayout(name);
    for (const gap of listPartitionGaps(entry.layout, partition)) await removeSpan(dependencies, bucket, gap);
    return entry;
  }

  async #begin({ name, from, generation, features }: Argument<'begin'>): Promise<RangeTransfer> {
    const { dependencies } = this.context;
    const failed = this.#transfers.get(name);
    // Only a checkpoint trims a log, so attempts that keep failing at theirs would fill it, and the partition would
    // refuse all changes.
    if (failed?.generation === generation) await this.#checkpointAll(failed.writer);
    for (const feature of features) {
      if (!dependencies.metadataStore.features.has(feature)) {
        await dependencies.objects.changes.first(feature, async () => undefined);
      }
    }
    const { layout, revision } = await this.#clear(name);
    if (layout.generation !== generation) refuse('EAGAIN', `the move of "${name}" has changed`);
    await dependencies.writeBack.room();
    this.#transfers.set(name, {
      revision,
      generation,
      writer: new SpanWriter(dependencies, localBucket(this.context, name), from),
    });
    return { name, revision };
  }

  #writerOf({ name, revision }: RangeTransfer): SpanWriter {
    const transfer = this.#transfers.get(name);
    return transfer?.revision === revision
      ? transfer.writer
      : refuse('EAGAIN', `the move of "${name}" was interrupted`);
  }

  async #finish(transfer: RangeTransfer): Promise<void> {
    await this.#checkpointAll(this.#writerOf(transfer));
    this.#transfers.delete(transfer.name);
  }

  async #checkpointAll({ lenders }: SpanWriter): Promise<void> {
    await Promise.all([
      this.checkpoint(),
      ...[...lenders].map((lender) => this.context.call(lender, 'checkpoint', undefined)),
    ]);
  }

  async #tidy({ name, isLast }: Argument<'tidy'>): Promise<void> {
    const { dependencies, layouts, copies, partition } = this.context;
    const leaves = ({ layout }: LayoutEntry): boolean => isLast && !listLayoutMembers(layout).includes(partition);
    // An upload needs the bucket here until it passes its content on.
    if (isLast && leaves(await layouts.read(name))) {
      await awaitCondition(this.context, UPLOADS_WAIT_MS, () => !dependencies.objects.drafts.has(name));
    }
    await this.#receiving.run(name, async () => {
      const bucket = dependencies.objects.buckets.get(name);
      if (bucket === undefined) return;
      const entry = await this.#clear(name);
      if (!isLast) return;
      await copies.forgetLinks(bucket);
      this.#usages.delete(name);
      if (leaves(entry)) await copies.remove(bucket);
    });
    if (isLast) await this.checkpoint();
  }
}

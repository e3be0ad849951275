/**
 * What the primary partition of a bucket does: it changes the settings, and starts and runs moves. A move is a field of
 * the bucket's entry, and each step follows from that entry, so the next leader continues it.
 */
import { SNAPSHOT_GAP_MS } from '../../admin/limits.js';
import { must } from '../../base/assert.js';
import {
  ALL_KEYS,
  listLayoutHolders,
  isSplit,
  findKeyRange,
  listPartitionRanges,
  reassigned,
  type KeySpan,
  type BucketLayout,
} from '../../base/data/bucket-layout.js';
import { asOperatingError, refuse, type OperatingError } from '../../base/errors.js';
import { Misdirected } from '../../frontend/s3/api/partition.js';
import { ObjectError, type Bucket } from '../../engine/namespace/api/object-store.js';
import type { BucketSharing } from '../../engine/objects/bucket-store.js';
import { toText } from '../../engine/objects/keys.js';
import { checkBackups } from './backup-check.js';
import { BucketLocks } from './bucket-locks.js';
import { nextToMove } from './handover.js';
import type { LayoutEntry } from './layouts.js';
import { checkDecided } from './member.js';
import { localBucket, awaitCondition, type RangeContext } from './protocol.js';

/** The ranges of one bucket. With the longest keys, its entry still fits in one request to etcd. */
const RANGES_MAX = 100;

export class Primary implements BucketSharing {
  /** Why the last step of a bucket's move has failed. */
  readonly failures = new Map<string, OperatingError>();
  /** The settings do not change while keys are on their way. */
  readonly #locks = new BucketLocks();
  readonly #runs = new Map<string, Promise<void>>();

  constructor(private readonly context: RangeContext) {}

  /** @throws Misdirected unless this partition is the primary */
  async #entry(name: string): Promise<LayoutEntry> {
    const entry = await this.context.layouts.read(name);
    if (entry.layout.primary !== this.context.partition) throw new Misdirected(name, entry.layout.primary);
    return entry;
  }

  async #tell(partitions: readonly number[], what: 'follow' | 'checkVersioning', name: string): Promise<void> {
    await Promise.all(partitions.map((each) => this.context.call(each, what, name)));
  }

  #isSplit(name: string): boolean {
    const layout = this.context.layouts.known(name);
    return layout !== undefined && isSplit(layout);
  }

  change<T>({ name }: Bucket, commit: () => Promise<T>, startsVersioning: boolean): Promise<T> {
    return this.#locks.run(name, async () => {
      if (!this.#isSplit(name)) return commit();
      const others = listLayoutHolders((await this.#entry(name)).layout).slice(1);
      if (startsVersioning) await this.#tell(others, 'checkVersioning', name);
      const result = await commit();
      await this.#tell(others, 'follow', name);
      return result;
    });
  }

  async gather(bucket: Bucket): Promise<void> {
    const { call, partition } = this.context;
    const { name } = bucket;
    if (!this.#isSplit(name)) return;
    for (const span of (await this.#entry(name)).layout.ranges) {
      const { versions } = await call(span.partition, 'listVersions', {
        bucket,
        span,
        prefix: '',
        delimiter: '',
        after: '',
        limit: 1,
      });
      if (versions.length > 0) throw new ObjectError('BucketNotEmpty', `the bucket "${name}" is split, and not empty`);
    }
    await this.move(name, partition, undefined, true);
    await this.run(name);
  }

  /** Starts the move of all keys, or of the range that holds one. It replaces an unfinished move. */
  move(name: string, to: number, key: string | undefined, force: boolean): Promise<BucketLayout> {
    return this.#start(name, force, (layout) => ({
      ...(key === undefined ? ALL_KEYS : findKeyRange(layout, key)),
      to,
    }));
  }

  /**
   * Starts the move of the keys from `given` to the end of its range. By default it halves the range with the most
   * versions.
   * @param candidates the possible targets, the best first; one that has no range of the bucket is preferred
   */
  async split(
    name: string,
    given: string | undefined,
    candidates: readonly number[],
    force: boolean,
  ): Promise<BucketLayout> {
    const check = ({ move }: BucketLayout): unknown =>
      move && refuse('EBUSY', `the bucket "${name}" is moving`, 'Wait until "ostraka bucket show" reports no move.');
    const before = (await this.#entry(name)).layout;
    check(before);
    const start = given ?? (await this.#middle(before));
    return this.#start(name, force, (layout) => {
      check(layout);
      const range = findKeyRange(layout, start);
      if (range.start === start) refuse('EEXIST', `a range begins at ${JSON.stringify(toText(start))} already`);
      const others = candidates.filter((each) => each !== range.partition);
      const to = others.find((each) => listPartitionRanges(layout, each).length === 0) ?? others[0];
      const hint = 'Name another with --to, or add one with "ostraka cluster partition add".';
      return {
        start,
        end: range.end,
        to: to ?? refuse('EINVAL', `the keys need a partition other than ${range.partition}`, hint),
      };
    });
  }

  async #middle({ name, ranges }: BucketLayout): Promise<string> {
    const found = await Promise.all(ranges.map((span) => this.context.call(span.partition, 'middle', { name, span })));
    const largest = found.sort((a, b) => b.count - a.count).find(({ key }) => key !== undefined);
    return (
      largest?.key ??
      refuse('EINVAL', `no range of the bucket "${name}" has two keys`, 'Name the first key to move with --at.')
    );
  }

  /** @param force skips `checkBackups` */
  #start(
    name: string,
    force: boolean,
    plan: (layout: BucketLayout) => KeySpan & { readonly to: number },
  ): Promise<BucketLayout> {
    const { layouts, copies, dependencies, call } = this.context;
    return this.#locks.run(name, async () => {
      const { layout } = await this.#entry(name);
      const { start, end, to } = plan(layout);
      const old = layout.move;
      const move = { start, end, to, from: listLayoutHolders(layout).filter((each) => each !== to), files: 0 };
      this.failures.delete(name);
      if (
        old === undefined
          ? nextToMove({ ...layout, move }) === undefined
          : old.start === start && old.end === end && old.to === to
      ) {
        return layout;
      }
      if (reassigned(layout, move, to).length > RANGES_MAX) {
        refuse('E2BIG', `a bucket has at most ${RANGES_MAX} ranges`);
      }
      await checkDecided(this.context);
      if (!force) await checkBackups(this.context, layout, move);
      await call(to, 'admit', {
        name,
        classes: dependencies.objects.classes.names(),
        isNew: !listLayoutHolders(layout).includes(to),
      });
      return copies.release(localBucket(this.context, name), layout, async () =>
        layouts.change(await this.#entry(name), { move }),
      );
    });
  }

  /** Runs the bucket's move until it ends, fails or passes to another primary. */
  run(name: string): Promise<void> {
    const running = this.#runs.getOrInsertComputed(name, () => this.#run(name).finally(() => this.#runs.delete(name)));
    return running;
  }

  async #run(name: string): Promise<void> {
    try {
      let goesOn = true;
      while (goesOn) {
        goesOn = await this.#step(name);
        this.failures.delete(name);
      }
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (this.failures.get(name)?.code !== error.code) {
        this.context.log('warn', `a move will be tried again: ${error.message}`, { bucket: name });
      }
      this.failures.set(name, error);
      throw error;
    }
  }

  async #step(name: string): Promise<boolean> {
    const { layouts, call, partition, checkRunning } = this.context;
    checkRunning();
    const { layout } = await layouts.read(name);
    const { move } = layout;
    const next = nextToMove(layout);
    if (move === undefined || layout.primary !== partition) return false;
    await checkDecided(this.context);
    if (next === undefined) {
      if (listPartitionRanges(layout, partition).length === 0) await this.#resign(layout);
      else await this.#end(layout);
    } else {
      await this.#unlessChanged(layout, async () => {
        await this.#tell([move.to, next.partition], 'follow', name);
        await call(next.partition, 'handOver', name);
      });
      await this.#tidy(layout, next.partition, false);
    }
    return true;
  }

  /** Runs a step under the lock, unless the operator has replaced the move. */
  #unlessChanged({ name, generation }: BucketLayout, step: (entry: LayoutEntry) => Promise<unknown>): Promise<void> {
    return this.#locks.run(name, async () => {
      const entry = await this.context.layouts.read(name);
      if (entry.layout.generation === generation) await step(entry);
    });
  }

  /**
   * A snapshot of all partitions must find the keys in one of them, so the source keeps them if the target has just
   * taken its part.
   */
  async #tidy({ name, move }: BucketLayout, partition: number, isLast: boolean): Promise<void> {
    const { call } = this.context;
    const [ofTarget, own] = await Promise.all(
      [move?.to ?? partition, partition].map((each) => call(each, 'newestSnapshot', undefined)),
    );
    if (ofTarget !== undefined && ofTarget.name !== own?.name) {
      await awaitCondition(this.context, SNAPSHOT_GAP_MS - Math.abs(ofTarget.ageMs), () => false);
    }
    await call(partition, 'tidy', { name, isLast });
  }

  /** A primary without keys hands its role to the target, which ends the move. */
  async #resign(layout: BucketLayout): Promise<void> {
    const { layouts, call } = this.context;
    const { to } = must(layout.move, 'the bucket is moving');
    await this.#unlessChanged(layout, async (entry) => {
      await call(to, 'follow', layout.name);
      await layouts.change(entry, { primary: to });
    });
    await call(to, 'follow', layout.name);
  }

  async #end(layout: BucketLayout): Promise<void> {
    const { layouts, call, partition, log } = this.context;
    // A recovery must find this layout, although the partitions that leave take their copies of it along.
    await call(partition, 'follow', layout.name);
    await call(partition, 'checkpoint', undefined);
    for (const holder of listLayoutHolders(layout)) await this.#tidy(layout, holder, true);
    await this.#unlessChanged(layout, async (entry) => {
      await layouts.change(entry, { move: undefined });
      log('info', `the move to partition ${layout.move?.to} has ended`, {
        bucket: layout.name,
        files: layout.move?.files,
      });
    });
  }
}

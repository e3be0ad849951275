/**
 * Connects the parts of this folder for the leader of one partition. It knows no sockets, so the simulation runs it
 * too.
 */
import { PendingWork } from '../../base/async/in-flight.js';
import type { Clock } from '../../base/async/clock.js';
import { listLayoutMembers, findKeyPartition, type BucketLayout } from '../../base/data/bucket-layout.js';
import { refuse, type OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { Task } from '../../base/tasks/task.js';
import type { Bucket, ObjectStore, UploadTotals } from '../../engine/namespace/api/object-store.js';
import type { MovedBuckets } from '../../engine/namespace/api/snapshots.js';
import { keyBytes, toBytes } from '../../engine/objects/keys.js';
import { BucketCopies } from '../../engine/partitioning/ranges/bucket-copies.js';
import type { RangeDependencies } from '../../engine/partitioning/ranges/dependencies.js';
import type { PartitionLeadership } from '../api/leadership.js';
import type { BucketMap } from '../partitions/bucket-map.js';
import { keyCalls } from './key-server.js';
import { Layouts } from './layouts.js';
import { RangeMember } from './member.js';
import { movedBuckets } from './moved-buckets.js';
import { Primary } from './primary.js';
import type { RangeCall, RangeCalls, RangeContext } from './protocol.js';
import { wholeStore } from './whole-store.js';
import { encodeRangeAnswer, decodeRangeAnswer, type RangeCallAnswer, type RangeQuestion } from './wire.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/** The files in one step of a move. Writes to their keys wait for the step, which takes well under a second. */
const STEP_FILES = 500;
/**
 * A partition asks the primary of a split bucket this often for the settings and for the usage of its quota. A failed
 * move resumes then.
 */
const FOLLOW_MS = 1000;

export interface BucketRangesOptions {
  readonly dependencies: RangeDependencies;
  readonly map: BucketMap;
  readonly leadership: PartitionLeadership;
  /** Asks the leader of another partition to run `answer`. */
  readonly ask: (partition: number, question: RangeQuestion) => Promise<RangeCallAnswer>;
  /** Resolves once a checkpoint has all that is committed. */
  readonly checkpoint: () => Promise<void>;
  readonly backups: RangeContext['backups'];
  readonly clock: Clock;
  readonly log: Log;
  readonly stepFiles?: number | undefined;
}

export class BucketRanges {
  readonly store: ObjectStore;
  readonly #context: RangeContext;
  readonly #member: RangeMember;
  readonly #primary: Primary;
  readonly #calls: RangeCalls;
  readonly #background = new PendingWork();
  /** The buckets whose settings are being copied, or whose move is running. */
  readonly #busy = new Set<string>();
  #task: Task | undefined;
  #isStopping = false;

  constructor(private readonly options: BucketRangesOptions) {
    const { dependencies, leadership, ask, backups, clock, log, stepFiles = STEP_FILES } = options;
    const { partition } = leadership;
    const checkRunning = (): void =>
      this.#isStopping ? refuse('ECONNRESET', `the leader of partition ${partition} is stopping`) : undefined;
    const call = (async (to, name, argument) =>
      to === partition
        ? this.#run({ name, argument })
        : decodeRangeAnswer(await ask(to, { name, argument }), dependencies.metadataStore.classes)) as RangeCall;
    const copies = new BucketCopies(dependencies, partition, log);
    const layouts = new Layouts({ ...options, copies, checkRunning });
    this.#context = { partition, dependencies, copies, layouts, call, backups, clock, log, stepFiles, checkRunning };
    this.#member = new RangeMember(this.#context, options.checkpoint);
    this.#primary = new Primary(this.#context);
    this.#calls = { ...this.#member.calls(), ...keyCalls(this.#context) };
    this.store = wholeStore(this.#context);
  }

  /** Loads the layouts, and starts the task that attends to moves. It must precede all other calls. */
  async start(): Promise<void> {
    const { dependencies, layouts } = this.#context;
    await layouts.load();
    dependencies.objects.buckets.sharing = this.#primary;
    this.#task = dependencies.tasks.group(this.#context).add({
      name: 'bucket-moves',
      what: 'the move of a bucket',
      effect: 'writes',
      everyMs: FOLLOW_MS,
      step: async () => layouts.shared.forEach((name) => this.#attend(name)),
      undone: () => this.failure,
    });
    this.#task.start();
  }

  /** Ends the moves at their next step. Requests are still served. */
  stop(): void {
    this.#isStopping = true;
    void this.#task?.stop();
  }

  idle(): Promise<void> {
    return this.#background.idle();
  }

  #attend(name: string): void {
    const { layouts, partition } = this.#context;
    if (this.#busy.has(name) || this.#isStopping) return;
    const layout = layouts.known(name);
    const work =
      layout?.primary === partition && layout.move !== undefined ? this.#primary.run(name) : this.#member.follow(name);
    this.#busy.add(name);
    this.#background.track(work.catch(ignoreUntilRetry).finally(() => this.#busy.delete(name)));
  }

  async #run({ name, argument }: RangeQuestion): Promise<unknown> {
    if (!Object.hasOwn(this.#calls, name)) refuse('EPROTO', 'the nodes of the cluster run different versions');
    return this.#calls[name](argument as never);
  }

  /**
   * Like the answer to a client, it waits until what it shows is durable, and this process is known to be the leader.
   */
  answer(question: RangeQuestion): Promise<RangeCallAnswer> {
    const { index, classes } = this.options.dependencies.metadataStore;
    const { leadership } = this.options;
    return encodeRangeAnswer(
      this.#run(question).finally(() => Promise.all([index.durable(), leadership.confirm()])),
      classes,
    );
  }

  /**
   * Returns the partition that serves a key, or with an empty one the bucket. The result is undefined if it is this
   * one, or none.
   */
  async elsewhere(name: string, key = ''): Promise<number | undefined> {
    const { layouts, partition } = this.#context;
    const other = (layout: BucketLayout | undefined): number | undefined => {
      const owner = layout && findKeyPartition(layout, toBytes(key));
      return owner === partition ? undefined : owner;
    };
    const known = layouts.known(name);
    return known !== undefined && other(known) === undefined ? undefined : other((await layouts.find(name))?.layout);
  }

  /** Reads a bucket's layout from the bucket map. */
  async findLayout(name: string): Promise<BucketLayout | undefined> {
    return (await this.#context.layouts.find(name))?.layout;
  }

  /** Only the primary knows why a move is held up. @throws ObjectError NoSuchBucket */
  async status(name: string): Promise<{ layout: BucketLayout; failure: OperatingError | undefined }> {
    return { layout: (await this.#context.layouts.read(name)).layout, failure: this.#primary.failures.get(name) };
  }

  /** Why a move is held up, unless that is a passing race. */
  get failure(): OperatingError | undefined {
    const { layouts, partition } = this.#context;
    return [...this.#primary.failures].find(
      ([name, { code }]) => code !== 'EAGAIN' && layouts.known(name)?.primary === partition,
    )?.[1];
  }

  /** Returns what one restore of a snapshot needs. */
  moved(bucketIn: Parameters<typeof movedBuckets>[1]): MovedBuckets {
    return movedBuckets(this.#context, bucketIn);
  }

  /** Returns none if this partition lacks the bucket. */
  membersOf(name: string): number[] {
    const layout = this.#context.layouts.known(name);
    return layout === undefined ? [] : listLayoutMembers(layout);
  }

  /** Returns the totals of each partition of a bucket. */
  uploadTotals(bucket: Bucket): Promise<(UploadTotals | undefined)[]> {
    const owners = new Set(this.#context.layouts.known(bucket.name)?.ranges.map(({ partition }) => partition));
    return Promise.all([...owners].map((each) => this.#context.call(each, 'uploadTotals', { bucket })));
  }

  /** See `Primary.move`. The move continues in the background. */
  async move(name: string, to: number, key?: string, force = false): Promise<void> {
    await this.#primary.move(name, to, key === undefined ? undefined : keyBytes(key), force);
    this.#attend(name);
  }

  /** See `Primary.split`. */
  async split(name: string, key: string | undefined, candidates: readonly number[], force = false): Promise<void> {
    await this.#primary.split(name, key === undefined ? undefined : keyBytes(key), candidates, force);
    this.#attend(name);
  }
}

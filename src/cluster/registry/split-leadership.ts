/**
 * The leadership of a partition whose log is in a further etcd. No transaction spans two etcds, so two keys connect
 * them:
 *
 * - The fence, in the log's etcd, takes the place of the leader's key there (I9). A leader replaces it before it does
 *   anything else.
 * - The stamp, in the first etcd, is written with each of the leader's changes there, and its revision is noted beside
 *   the log. A first etcd that has lost such a change is thus noticed, even if none of its own logs has changed (I14).
 */
import { Buffer } from 'node:buffer';
import type { Cancel } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { type OperatingError } from '../../base/errors.js';
import type { RevisionCondition, KeyValueStore, KeyValueOperation, KeyValueOutcome } from '../api/key-value.js';
import { fenceKey, notedStampKey, partitionOfKey, stampKey } from '../api/keys.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { fencedLeadership, type LeadershipOptions } from '../etcd/fenced-leadership.js';
import { listTouchedKeys, mixedKeys } from '../etcd/routed-store.js';
import { haltOperations, rollbackError } from './rollback.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/** A leader whose log is in a further etcd checks this often that the first one has not gone back in time. */
const STAMP_CHECK_MS = 2000;

type OpenLeadership = ReturnType<typeof fencedLeadership>;

/**
 * Shuts all earlier writers out of a partition's log, and returns the condition that holds until the next one does so.
 * The fence is read before the confirmation and replaced only if it is unchanged, so a writer that was paused cannot
 * take it from its successor.
 * @param holder identifies the right to write. A later process with the same right needs no change, which a full etcd
 * would refuse.
 * @param confirm rejects unless the first etcd still grants that right
 */
export async function takeFence(
  kv: KeyValueStore,
  partition: number,
  holder: string,
  confirm: () => Promise<unknown>,
): Promise<RevisionCondition> {
  const key = fenceKey(partition);
  for (;;) {
    const found = (await kv.transact([], [{ get: key }])).values[0]?.[0];
    const unchanged = { key, modRevision: found?.modRevision ?? 0 };
    await confirm();
    if (found?.value.toString() === holder) return unchanged;
    const { succeeded, revision } = await kv.transact([unchanged], [{ put: key, value: Buffer.from(holder) }]);
    if (succeeded) return { key, modRevision: revision };
  }
}

class SplitLeadership implements PartitionLeadership {
  readonly partition: number;
  readonly lost: Promise<OperatingError>;
  readonly #stamping = new Mutex();
  #stopChecking: Cancel | undefined;
  #ended: OperatingError | undefined;
  /** The revision of the stamp that is noted beside the log. */
  #noted = 0;

  constructor(
    private readonly options: LeadershipOptions,
    private readonly inFirst: OpenLeadership,
    private readonly inLog: OpenLeadership,
  ) {
    this.partition = options.partition;
    this.lost = Promise.race([inFirst.lost, inLog.lost]).then((reason) => {
      this.close();
      this.#ended = reason;
      return this.#ended;
    });
  }

  async begin(): Promise<void> {
    this.#noted = Number(
      (await this.inLog.transact([{ get: notedStampKey(this.partition) }])).values[0]?.[0]?.value.toString() ?? 0,
    );
    await this.#readStamp();
    const check = (): Promise<void> =>
      this.#stamping.enqueue(async () => this.#note(await this.#readStamp())).catch(ignoreUntilRetry);
    this.#stopChecking = repeatEvery(this.options.clock, STAMP_CHECK_MS, check);
  }

  async transact(
    operations: readonly KeyValueOperation[],
    conditions: readonly RevisionCondition[] = [],
  ): Promise<KeyValueOutcome> {
    if (this.#ended !== undefined) throw this.#ended;
    const keys = listTouchedKeys(conditions, operations);
    const own = keys.filter((key) => partitionOfKey(key) === this.partition).length;
    if (own === keys.length) return this.inLog.transact(operations, conditions);
    if (own > 0) throw mixedKeys(keys);
    if (operations.every((operation) => 'get' in operation)) return this.inFirst.transact(operations, conditions);
    return this.#stamping.enqueue(() => this.#changeFirst(operations, conditions));
  }

  /** No successor has begun while the fence stands, so the first etcd need not be asked. */
  confirm(): Promise<void> {
    return this.#ended === undefined ? this.inLog.confirm() : Promise.reject(this.#ended);
  }

  close(): void {
    this.#stopChecking?.();
    this.inFirst.close();
    this.inLog.close();
  }

  async #changeFirst(
    operations: readonly KeyValueOperation[],
    conditions: readonly RevisionCondition[],
  ): Promise<KeyValueOutcome> {
    const key = stampKey(this.partition);
    for (;;) {
      // A new stamp must not cover up the loss of the last one.
      const modRevision = await this.#readStamp();
      const outcome = await this.inFirst.transact(
        [...operations, { put: key, value: Buffer.alloc(0) }],
        [...conditions, { key, modRevision }],
      );
      if (outcome.succeeded) await this.#note(outcome.revision);
      if (outcome.succeeded || (await this.#readStamp()) === modRevision) {
        return { ...outcome, values: outcome.values.slice(0, -1) };
      }
    }
  }

  /** Halts the cluster if the stamp is older than the note. */
  async #readStamp(): Promise<number> {
    const { partition } = this;
    const key = stampKey(partition);
    for (;;) {
      const modRevision = (await this.inFirst.transact([{ get: key }])).values[0]?.[0]?.modRevision ?? 0;
      if (modRevision >= this.#noted) return modRevision;
      const record = { partition, source: "the partition's own etcd", position: 0, epoch: 0, revision: this.#noted };
      if ((await this.inFirst.transact(haltOperations(record), [{ key, modRevision }])).succeeded) {
        throw rollbackError(record);
      }
    }
  }

  async #note(revision: number): Promise<void> {
    if (revision <= this.#noted) return;
    await this.inLog.transact([{ put: notedStampKey(this.partition), value: Buffer.from(String(revision)) }]);
    this.#noted = revision;
  }
}

/**
 * Begins the leadership that a leader's key grants, in whichever etcd the partition has its log.
 * @throws OperatingError ESTALE if it has ended, or the first etcd was rolled back; the errors of `KeyValueStore`
 */
export async function openLeadership(options: LeadershipOptions): Promise<OpenLeadership> {
  const { partition, revision } = options;
  const kv = await options.kv.logEtcds?.of(partition);
  const inFirst = fencedLeadership(options);
  if (kv === undefined) return inFirst;
  let split: SplitLeadership | undefined;
  try {
    const guard = await takeFence(kv, partition, String(revision), () => inFirst.confirm());
    split = new SplitLeadership(options, inFirst, fencedLeadership({ ...options, kv, guard }));
    await split.begin();
    return split;
  } catch (error) {
    (split ?? inFirst).close();
    throw error;
  }
}

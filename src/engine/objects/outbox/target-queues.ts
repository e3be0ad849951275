/**
 * Defines targets, hands out the events of their queues, and records what they have received. It contacts no target.
 */
import type { Clock } from '../../../base/async/clock.js';
import { spanOfKey } from '../../../base/data/bucket-layout.js';
import { refuse } from '../../../base/errors.js';
import {
  type CopyState,
  decodeEvent,
  type EventRow,
  parseQueuedKey,
  queuedKey,
  queuedRange,
  replicationKey,
  type ReplicationRow,
  type TargetRow,
  REMOVAL,
  parseReplicationKey,
  replicationRange,
} from '../../../metadata/index/schema/outbox-rows.js';
import { toMs } from '../../namespace/api/locks.js';
import type { Bucket, VersionId } from '../../namespace/api/object-store.js';
import { olderVersion } from '../history.js';
import { toBytes, toText } from '../keys.js';
import type { ObjectChanges } from '../object-changes.js';
import { findVersion } from '../version-store.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import { NOT_REPLICATED, readReplication } from './emitter.js';
import { TARGETS_MAX } from './limits.js';
import { type Queue, QueueChange, type Queues } from './queues.js';

/** A move and a copy to a replication target look this often whether the other has finished with a key. */
const FROZEN_POLL_MS = 20;

export interface TargetQueuesOptions {
  readonly metadataStore: MetadataStore;
  readonly clock: Pick<Clock, 'now' | 'yield' | 'sleep'>;
  readonly queues: Queues;
  readonly changes: () => ObjectChanges;
  readonly onDefined: () => Promise<void>;
}

/** An event in a target's queue, with its number there. */
export interface Queued {
  readonly number: number;
  /** The queued event. Undefined if its row is damaged. */
  readonly event: EventRow | undefined;
}

export interface VersionName {
  readonly bucket: Bucket;
  readonly key: string;
  readonly version: VersionId;
}

/** The name of a row that asks for the copy of a version, or without a version for those of a key. It is no event. */
export const RESYNC = 'Resync';

export function noSuchTarget(name: string): never {
  refuse('ENOENT', `there is no target "${name}"`, '"ostraka target list POOL" shows the targets.');
}

export class TargetQueues {
  readonly #options: TargetQueuesOptions;

  constructor(options: TargetQueuesOptions) {
    this.#options = options;
  }

  get(name: string): Queue | undefined {
    return this.#options.queues.committed.get(name);
  }

  /** @param changed is called at each commit that changes a queue or its target */
  follow(changed: (name: string) => void): void {
    this.#options.queues.onChange = changed;
  }

  /** Adds or replaces a target, durably. @param define receives the present row inside the transaction */
  async define(name: string, define: (old: TargetRow | undefined) => TargetRow): Promise<void> {
    const { queues, changes } = this.#options;
    await changes().first('outbox', async (change) => {
      const queueChange = new QueueChange(queues, change);
      const old = queueChange.get(name)?.target;
      if (old === undefined && queues.committed.size >= TARGETS_MAX) {
        refuse('E2BIG', `a pool has at most ${TARGETS_MAX} targets`);
      }
      const target = define(old);
      await queueChange.define(target);
      const mayLack = target.generation !== old?.generation || target.buckets.join() !== old.buckets.join();
      if (target.kind === 's3' && mayLack) queueChange.beginScan(name);
      queueChange.finish();
    });
    await this.#options.onDefined();
  }

  /** Runs a transaction on a target. It is not durable yet when the promise resolves. @throws OperatingError ENOENT */
  async change<T>(name: string, body: (queues: QueueChange, queue: Queue) => T | Promise<T>): Promise<T> {
    const { metadataStore, queues } = this.#options;
    const { value } = await metadataStore.change(async (change) => {
      const queueChange = new QueueChange(queues, change);
      const result = await body(queueChange, queueChange.get(name) ?? noSuchTarget(name));
      queueChange.finish();
      return result;
    });
    return value;
  }

  /**
   * Deletes the rows whose numbers are below `end`.
   * @param then runs in the transaction that deletes the last of them
   */
  async trim(name: string, end: number, then?: (queues: QueueChange) => void): Promise<void> {
    const step = (queues: QueueChange): boolean => {
      const isDone = queues.trim(name, end);
      if (isDone) then?.(queues);
      return isDone;
    };
    while (!(await this.change(name, step))) await this.#options.clock.yield();
  }

  /** Returns the rows from the number `from` on. They are committed, but may not be durable. */
  async read(name: string, from: number, limit: number): Promise<Queued[]> {
    const { metadataStore } = this.#options;
    const rows = await metadataStore.index.scan({ ...queuedRange(name, limit), start: queuedKey(name, from) });
    return rows.map((row) => {
      const { number } = parseQueuedKey(row.key);
      return { number, event: metadataStore.unlessDamaged('an event', () => decodeEvent(row)) };
    });
  }

  /**
   * Runs `copy` unless the key belongs to another partition. The key cannot move meanwhile, so its copies arrive in
   * order.
   */
  async whileOwned({ directory }: Bucket, text: string, copy: () => Promise<void>): Promise<void> {
    const { splitBuckets } = this.#options.metadataStore;
    const use = { directory, key: toBytes(text) };
    while (splitBuckets.isFrozen(directory, spanOfKey(use.key), 'copy')) {
      await this.#options.clock.sleep(FROZEN_POLL_MS);
    }
    if (!splitBuckets.owns(directory, use.key)) return;
    splitBuckets.copying.add(use);
    await copy().finally(() => splitBuckets.copying.delete(use));
  }

  replicationOf({ bucket, key, version }: VersionName): Promise<ReplicationRow> {
    return readReplication(this.#options.metadataStore.index, replicationKey(bucket.directory, toBytes(key), version));
  }

  /**
   * Reads some replication rows from a position on. Returns the keys whose removal may be unsent, and the next
   * position.
   */
  async removals(
    { directory }: Bucket,
    from: string,
    version: number,
    limit: number,
  ): Promise<{ keys: string[]; next: { key: string; version: number } | undefined }> {
    const range = {
      ...replicationRange(directory, limit + 1),
      start: replicationKey(directory, toBytes(from), version),
    };
    const names = (await this.#options.metadataStore.index.scan(range))
      .map((row) => parseReplicationKey(row.key))
      .map((name) => ({ ...name, key: toText(name.key) }));
    return {
      keys: names.slice(0, limit).flatMap((name) => (name.version === REMOVAL ? name.key : [])),
      next: names[limit],
    };
  }

  /**
   * Changes what is known about the copy of a version. If the version is gone, its row goes too. Returns false in that
   * case.
   */
  async updateCopy(
    queues: QueueChange,
    { bucket, key: text, version }: VersionName,
    target: string,
    update: (old: CopyState | undefined) => CopyState | undefined,
  ): Promise<boolean> {
    const { change } = queues;
    const key = toBytes(text);
    const rowKey = replicationKey(bucket.directory, key, version);
    const exists =
      version === REMOVAL ||
      ((await findVersion(change, change, bucket, key, version)) ??
        (await olderVersion(change, bucket.directory, key, version)));
    const old = await readReplication(change, rowKey);
    const copy = update(old.copies.find((each) => each.target === target));
    const copies = [...old.copies.filter((each) => each.target !== target), ...(copy === undefined ? [] : [copy])];
    queues.putReplication(rowKey, old, exists === undefined ? NOT_REPLICATED : { ...old, copies });
    return exists !== undefined;
  }

  /** Appends a row with the name RESYNC. */
  ask(queues: QueueChange, target: string, { name, directory, owner }: Bucket, key: string, version?: VersionId): void {
    const unknown = { size: 0, etag: '', sequence: 0, rule: '', user: '', address: '', requestId: '' };
    const timeMs = Math.floor(toMs(this.#options.clock.now()));
    queues.append(target, { ...unknown, name: RESYNC, bucket: name, directory, owner, key, version, timeMs });
  }
}

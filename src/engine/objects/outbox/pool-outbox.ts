/** The outbox of one pool. It installs the hook that raises events, and runs the sweep that raises the delayed ones. */
import type { NamespaceDependencies } from '../../namespace/dependencies.js';
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Cancel } from '../../../base/async/clock.js';
import { asOperatingError, type OperatingError, refuse } from '../../../base/errors.js';
import type { Task } from '../../../base/tasks/task.js';
import { replicationKey, type TargetRow } from '../../../metadata/index/schema/outbox-rows.js';
import { toMs } from '../../namespace/api/locks.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import {
  type OutboxRules,
  type EventRow,
  hasRules,
  NOTIFICATION_SETTING,
  type EventOutbox,
  REPLICATION_SETTING,
  type ReplicationStatus,
  readOutboxRules,
} from '../../namespace/api/outbox.js';
import type { BucketStore } from '../bucket-store.js';
import type { BucketAt } from '../key-places.js';
import { toBytes } from '../keys.js';
import type { ObjectChanges } from '../object-changes.js';
import type { KeyReports } from '../../namespace/transactions/key-reports.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { Emitter, type Listener, readReplication } from './emitter.js';
import { raiseFileEvents } from './file-events.js';
import { QueueChange, Queues } from './queues.js';
import { checkedNotification, checkedReplication, rulesForScan } from './rules.js';
import { TargetQueues } from './target-queues.js';
import { Walks } from './walks.js';
import { WrittenFiles } from './written-files.js';
import type { FileRequester } from '../../namespace/api/access-settings.js';
import { committedRows } from '../file-access.js';
import type { AccountView } from '../../namespace/api/accounts.js';

/** The most listeners for the events of a pool. Each listener holds a connection and a buffer. */
const LISTENERS_MAX = 256;
/** A closed file gets its event within this time. Files that are closed meanwhile share one transaction. */
export const SWEEP_MS = 50;
/**
 * A transaction of the sweep raises events for this many keys, divided by the number of targets. The longest event has
 * 5 KiB.
 */
export const STEP_EVENTS = 100;
/** During a rolling upgrade, a partition asks this often whether all nodes know the feature `event-metadata`. */
const UPGRADE_POLL_MS = 60_000;

export interface PoolOutboxOptions extends Pick<
  NamespaceDependencies,
  'metadataStore' | 'activeInodes' | 'clock' | 'tasks' | 'stopped'
> {
  readonly nodesKnow: ((feature: 'event-metadata') => Promise<boolean>) | undefined;
  /** The object store is created after the outbox. */
  readonly objects: () => {
    readonly changes: ObjectChanges;
    readonly buckets: BucketStore;
    readonly accounts: AccountView;
  };
}

export class PoolOutbox implements EventOutbox {
  /** What the delivery to the targets uses. */
  readonly delivery: TargetQueues;
  readonly #options: PoolOutboxOptions;
  readonly #task: Task;
  readonly #upgrade: Task;
  readonly #queues: Queues;
  readonly #listeners = new Set<Listener>();
  readonly #parts: Parameters<typeof raiseFileEvents>[0];

  constructor(options: PoolOutboxOptions) {
    const { metadataStore, activeInodes, clock, objects } = options;
    const { index } = metadataStore;
    this.#options = options;
    this.#task = options.tasks.add({
      name: 'file-events',
      what: 'raising the events of files',
      effect: 'writes',
      step: () => this.#sweep(),
    });
    this.#upgrade = options.tasks.add({
      name: 'event-metadata',
      what: 'adding metadata to events',
      effect: 'writes',
      step: () => this.#addMetadata(),
    });
    this.#queues = new Queues(metadataStore);
    this.delivery = new TargetQueues({
      metadataStore,
      clock,
      queues: this.#queues,
      changes: () => objects().changes,
      onDefined: () => this.#addMetadata().catch((thrown: unknown) => this.#upgrade.fail(thrown)),
    });
    const before = {
      inode: metadataStore.inode.bind(metadataStore),
      get: index.get.bind(index),
      scan: index.scan.bind(index),
    };
    const shared = {
      metadataStore,
      activeInodes,
      clock,
      before,
      bucketAt: this.#watchedAt,
      onAdded: () => this.#planSweep(),
    };
    const walks = new Walks(shared);
    this.#parts = { ...shared, walks, written: new WrittenFiles({ ...shared, walks }) };
    metadataStore.hooks.raiseEvents = (change, reports) => this.#finish(change, reports);
  }

  /** Loads the outbox's state from the index. It must precede any change of the namespace. */
  async load(): Promise<void> {
    if (!this.#options.metadataStore.features.has('outbox')) return;
    await this.#queues.load();
    await this.#parts.walks.load();
    await this.#parts.written.load();
  }

  start(): void {
    this.#upgrade.run();
    this.#planSweep();
  }

  /** Gains the feature once the pool has a target for notifications, and every node could read their rows. */
  async #addMetadata(): Promise<void> {
    const { metadataStore, objects, nodesKnow } = this.#options;
    if (metadataStore.features.has('event-metadata') || this.targets().every(({ kind }) => kind === 's3')) return;
    if ((await nodesKnow?.('event-metadata')) === false) this.#upgrade.wake(UPGRADE_POLL_MS);
    else await objects().changes.first('event-metadata', async () => undefined);
  }

  /** Raises the delayed events soon, also those that the previous daemon has left. */
  #planSweep(): void {
    if (this.delayed > 0) this.#task.wake(SWEEP_MS);
  }

  /** The written files and the moved directories whose events are in no queue yet. */
  get delayed(): number {
    return this.#parts.written.size + this.#parts.walks.size;
  }

  targets(): TargetRow[] {
    return [...this.#queues.committed.values()].map(({ target }) => target).sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  async enable(): Promise<void> {
    const { metadataStore, objects } = this.#options;
    if (!metadataStore.features.has('outbox')) await objects().changes.first('outbox', async () => undefined);
  }

  setRules(given: Bucket, edit: (old: OutboxRules) => Partial<OutboxRules>): Promise<OutboxRules> {
    const { metadataStore, objects } = this.#options;
    const { changes, buckets } = objects();
    return buckets.change(given, async (change) => {
      const bucket = changes.checkBucket(given);
      const wanted = edit(readOutboxRules(bucket));
      const queues = new QueueChange(this.#queues, change);
      const find = (name: string): TargetRow | undefined => queues.get(name)?.target;
      const notification = wanted.notification && checkedNotification(bucket, wanted.notification, find);
      const replication =
        wanted.replication && checkedReplication(bucket, wanted.replication, find, metadataStore.buckets.values());
      const settings = new Map(bucket.settings);
      for (const [name, rules] of [
        [NOTIFICATION_SETTING, notification],
        [REPLICATION_SETTING, replication],
      ] as const) {
        if (rules?.length === 0) settings.delete(name);
        else if (rules !== undefined) settings.set(name, JSON.stringify(rules));
      }
      const isSame = settings.get(REPLICATION_SETTING) === bucket.settings.get(REPLICATION_SETTING);
      // Versions may still be pending from an earlier rule, and no scan has looked for them while there was none.
      const named = new Set(
        readOutboxRules(bucket).replication.flatMap(({ target, enabled }) => (enabled ? target : [])),
      );
      if (!isSame) {
        for (const { target, enabled, existing } of replication ?? []) {
          if (enabled && (existing || !named.has(target)) && find(target) !== undefined) queues.beginScan(target);
        }
      }
      queues.finish();
      return readOutboxRules(buckets.putIn(change, { ...bucket, settings }));
    });
  }

  /** Lets a transaction of another component change the queues. It must call `finish`, and raise no event. */
  queuesIn(change: MetadataTransaction): QueueChange {
    return new QueueChange(this.#queues, change);
  }

  async replicationStatus({ directory }: Bucket, key: string, version: number): Promise<ReplicationStatus | undefined> {
    const { index, features } = this.#options.metadataStore;
    if (!features.has('outbox')) return undefined;
    const { isReplica, copies } = await readReplication(index, replicationKey(directory, toBytes(key), version));
    if (isReplica) return 'REPLICA';
    const states = copies.flatMap(({ target, generation, state }) => {
      const present = this.#queues.committed.get(target)?.target.generation;
      if (present === undefined) return state === 'completed' ? state : [];
      return generation === present ? state : 'pending';
    });
    if (states.length === 0) return undefined;
    if (states.includes('failed')) return 'FAILED';
    return states.includes('pending') ? 'PENDING' : 'COMPLETED';
  }

  async awaitsCopy({ directory }: Bucket, key: string, version: number): Promise<boolean> {
    const { index, buckets } = this.#options.metadataStore;
    const bucket = buckets.get(directory);
    if (bucket === undefined) return false;
    // The targets are read first, because a scan marks the version before it ends.
    const targets = new Set(
      readOutboxRules(bucket).replication.flatMap(({ target }) => this.#queues.committed.get(target)?.target ?? []),
    );
    if (targets.size === 0) return false;
    const { isReplica, copies } = await readReplication(index, replicationKey(directory, toBytes(key), version));
    return [...targets].some((target) => {
      const copy = copies.find((each) => each.target === target.name);
      if (copy !== undefined) return copy.generation !== target.generation || copy.state !== 'completed';
      return target.scan !== undefined && rulesForScan(target, { bucket, key, version }, isReplica).length > 0;
    });
  }

  async listen(
    bucket: Bucket | undefined,
    hear: (event: EventRow) => void,
    requester?: FileRequester,
  ): Promise<Cancel> {
    await this.enable();
    if (this.#listeners.size >= LISTENERS_MAX) {
      refuse('EAGAIN', `a pool has at most ${LISTENERS_MAX} listeners for events`);
    }
    const listener = { directory: bucket?.directory, hear, requester };
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  readonly #watchedAt: BucketAt = (directory) => {
    const bucket = this.#options.metadataStore.buckets.get(directory);
    if (bucket === undefined || hasRules(bucket)) return bucket;
    for (const listener of this.#listeners) {
      if ((listener.directory ?? directory) === directory) return bucket;
    }
    return undefined;
  };

  #finish(change: MetadataTransaction, reports: KeyReports): Awaitable<void> {
    const isWatched = this.#queues.committed.size + this.#listeners.size > 0;
    if (
      reports.events.length + reports.removed.length === 0 &&
      (reports.isComplete || !isWatched || change.inodes.size === 0)
    ) {
      return;
    }
    return this.#emit(change, async (emitter) => {
      const { written, walks, metadataStore } = this.#parts;
      for (const version of reports.removed) await emitter.forget(version);
      if (!reports.isComplete) {
        for (const event of reports.events) await emitter.raise(event);
        return raiseFileEvents(this.#parts, emitter);
      }
      if (walks.size > 0) {
        for (const { parent, name } of change.names.values()) {
          const old = await change.before((await metadataStore.dirent(parent, name))?.ino ?? 0);
          if (old !== undefined) await walks.overtake(emitter, parent, name, old);
        }
      }
      if (written.size > 0) {
        for (const ino of change.inodes.keys()) {
          const old = written.has(ino) ? await change.before(ino) : undefined;
          if (old !== undefined) await written.announce(emitter, old);
        }
      }
      for (const event of reports.events) await emitter.raise(event);
    });
  }

  async #emit(change: MetadataTransaction, body: (emitter: Emitter) => Promise<void>): Promise<void> {
    const queues = new QueueChange(this.#queues, change);
    const { clock, metadataStore } = this.#options;
    const nowMs = Math.floor(toMs(clock.now()));
    const storesMetadata = metadataStore.features.has('event-metadata');
    const { accounts } = this.#options.objects();
    await body(new Emitter(queues, this.#listeners, nowMs, storesMetadata, committedRows(metadataStore), accounts));
    queues.finish();
  }

  async #sweep(): Promise<void> {
    const { metadataStore, clock, stopped } = this.#options;
    const { written, walks } = this.#parts;
    const keys = Math.ceil(STEP_EVENTS / Math.max(1, this.#queues.committed.size));
    const run = async (part: (emitter: Emitter) => Promise<void>): Promise<OperatingError | undefined> => {
      try {
        await metadataStore.change((change) => this.#emit(change, part));
        return undefined;
      } catch (thrown) {
        return asOperatingError(thrown);
      }
    };
    // Files and walks have separate transactions, so that a failure of one kind does not hold up the other.
    let [ofFiles, ofWalks]: (OperatingError | undefined)[] = [];
    // The files that are closed during this sweep wait for the next, or each would get a transaction of its own.
    for (let least = 1; !stopped() && metadataStore.index.writable; least = keys) {
      const hasWalks = ofWalks === undefined && walks.size > 0;
      const wanted = hasWalks ? 1 : least;
      const hasFiles = ofFiles === undefined && written.due(wanted).length === wanted;
      if (!hasFiles && !hasWalks) break;
      if (hasFiles) ofFiles = await run((emitter) => written.sweep(emitter, keys));
      if (hasWalks) ofWalks = await run((emitter) => walks.step(emitter, keys));
      await clock.yield();
    }
    const failure = ofFiles ?? ofWalks;
    if (failure !== undefined) throw failure;
    this.#planSweep();
  }
}

/**
 * Keeps the evidence of how far a log has reached outside etcd, in every store (I14). One instance serves one
 * leadership.
 *
 *   check: read the marks, and halt the cluster if etcd lacks one ─▶ begin: the lead entry is durable ─▶ write marks ─▶
 *   close
 *
 * A store is not changed before its marks were checked, even if it answers only later. It gets no object of a new epoch
 * before it has a mark of that epoch, and loses none before it has a mark of the entries that dropped it. Otherwise its
 * mark follows within a second.
 */
import { Buffer } from 'node:buffer';
import { within } from '../../base/async/waiting.js';
import { must } from '../../base/assert.js';
import type { Cancel, Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { asOperatingError, isErrno, type OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import type { DiskSet } from '../../data/disk/disk-set.js';
import type { Membership } from '../../data/disk/identity/membership.js';
import type { ObjectClient } from '../../data/disk/object/object-client.js';
import { ClusterError } from '../../frontend/s3/api/partition.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { withStore, type ConnectStore } from './checkpoint-objects.js';
import { storesNeeded } from './checkpoint-writer.js';
import { guarded } from './guarded-stores.js';
import type { PartitionLogState, StoredLogPoint } from './layout.js';
import { markKey, readMarks } from './mark-objects.js';
import { halt, hasForked, lacksLogPoint, readCheckedLog, sameHead, type CheckedLogSource } from './rollback-check.js';
import { ignoreReportedElsewhere, ignoreUntilRetry } from '../../base/expected-errors.js';

/** A leader writes a high-water mark into each store at this interval while its log grows. A cloud charges for each. */
const MARK_INTERVAL_MS = 1000;
/** A leader deletes the older marks of a store in one request when it has this many. */
const MARKS_KEPT_MAX = 16;
/** A leader that stops waits this long for its last marks, so that a dead store hardly delays a handover. */
const MARK_CLOSE_MS = 1000;
/** Some stores mishandle empty objects. */
const MARK_CONTENT = Buffer.from('\n');

export interface MarksOptions extends CheckedLogSource {
  readonly leadership: PartitionLeadership;
  /** The stores that may have marks. */
  readonly addresses: readonly string[];
  readonly membership: Pick<Membership, 'm' | 'members'>;
  /** Connects to a store. The connection must be fenced by the leadership. */
  readonly connect: ConnectStore;
  readonly clock: Clock;
}

/** The log of this leadership. */
export interface MarkedLog {
  readonly durablePoint: () => StoredLogPoint;
  readonly disks: Pick<DiskSet, 'membership' | 'disk'>;
}

interface StoreState {
  /** The marks that the store may have, the oldest first. It is undefined until they were checked. */
  keys: string[] | undefined;
  /** The position of the last mark that this leader wrote. It is -1 until the marks were checked, and then 0. */
  position: number;
  /** The read or write in progress. */
  step: Promise<void> | undefined;
  client: ObjectClient | undefined;
}

function disconnect(store: StoreState): void {
  store.client?.close();
  store.client = undefined;
}

export class HighWaterMarks {
  readonly #options: MarksOptions;
  /** What etcd held when the leadership began. */
  readonly #state: PartitionLogState;
  readonly #stores = new Map<string, StoreState>();
  /** Set once a store had a mark that etcd lacks. */
  #halting: Promise<never> | undefined;
  #log: MarkedLog | undefined;
  #stopMarking: Cancel | undefined;
  #closed = false;

  private constructor(options: MarksOptions, state: PartitionLogState) {
    this.#options = options;
    this.#state = state;
  }

  /**
   * Compares etcd with this node and with the stores. A new leader calls it before it changes anything, including its
   * replica.
   * @throws OperatingError ESTALE if etcd has gone back in time; the error of a store if too few can be read
   */
  static async check(options: MarksOptions): Promise<HighWaterMarks> {
    // No earlier leader can write after this, so the head that is read next is final.
    await options.leadership.confirm();
    const marks = new HighWaterMarks(options, await readCheckedLog(options));
    const check = (address: string): Promise<OperatingError | undefined> =>
      marks.#reach(address, 0).then(() => undefined, asOperatingError);
    const failures = await Promise.all(options.addresses.map(check));
    await marks.#halting;
    const { partition, membership } = options;
    // Any m + 1 stores include one with the latest mark.
    const answersNeeded = storesNeeded(membership, marks.#state.head.missingStores);
    const answers = failures.filter((failure) => failure === undefined).length;
    const first = failures.find((failure) => failure !== undefined);
    if (first === undefined || answers >= answersNeeded) return marks;
    const message = `a leader of partition ${partition} needs ${plural(answersNeeded, 'store')}, and can read ${answers}: ${first.message}`;
    const hint = 'Bring the stores back. If they are lost for good, run "ostraka recover" with an empty etcd.';
    throw new ClusterError(first.code, message, { summary: 'too few stores can be reached', hint: first.hint ?? hint });
  }

  /** Connects to a store. Everything that the leader changes in the stores must pass through such a client. */
  readonly connect: ConnectStore = async (address) =>
    guarded(await this.#options.connect(address), (call) => (call === 'read' ? undefined : this.#admit(address, call)));

  /** The lead entry must be durable. */
  begin(log: MarkedLog): void {
    this.#log = log;
    this.#stopMarking = repeatEvery(this.#options.clock, MARK_INTERVAL_MS, () => void this.#markAll());
  }

  /** Writes the last marks, unless the stores take long. */
  async close(): Promise<void> {
    this.#stopMarking?.();
    await within(this.#options.clock, MARK_CLOSE_MS, this.#markAll());
    this.#closed = true;
    for (const store of this.#stores.values()) disconnect(store);
  }

  async #markAll(): Promise<void> {
    if (this.#log === undefined) return;
    const { disks, durablePoint } = this.#log;
    const { position } = durablePoint();
    const online = disks.membership.members.filter(
      ({ role, number }) => role === 'data' && disks.disk(number) !== undefined,
    );
    // The pool's own requests report a store that fails. The time limit of a step bounds the calls that wait for it.
    await Promise.all(online.map(({ directory }) => this.#reach(directory, position).catch(ignoreReportedElsewhere)));
  }

  #admit(address: string, call: 'create' | 'delete'): Promise<void> | undefined {
    const log = this.#log;
    const isMember = log?.disks.membership.members.some(({ directory }) => directory === address) === true;
    if (!isMember && !this.#options.addresses.includes(address)) return undefined;
    let wanted = 0;
    if (log !== undefined && isMember) {
      wanted = call === 'delete' ? log.durablePoint().position : this.#state.head.point.position + 1;
    }
    if ((this.#stores.get(address)?.position ?? -1) >= wanted) return undefined;
    return this.#reach(address, wanted).catch((thrown: unknown) => {
      // Deletions must work in a full store.
      if (!isErrno(thrown, 'ENOSPC') || this.#stores.get(address)?.keys === undefined) throw thrown;
    });
  }

  /** Resolves when the store's marks were checked and, unless `position` is 0, it has one at that position or later. */
  async #reach(address: string, position: number): Promise<void> {
    const store = this.#stores.getOrInsertComputed(address, () => ({
      keys: undefined,
      position: -1,
      step: undefined,
      client: undefined,
    }));
    while (store.position < position) {
      store.step ??= (
        store.keys === undefined ? this.#check(address, store) : this.#write(address, store, store.keys)
      ).finally(() => (store.step = undefined));
      await store.step;
    }
  }

  async #check(address: string, store: StoreState): Promise<void> {
    const { connect, poolId, partition, leadership } = this.#options;
    const { keys, point } = await withStore(connect, address, (client) => readMarks(client, poolId));
    if (point !== undefined && lacksLogPoint(this.#state, point)) {
      const forked = this.#log !== undefined || hasForked(this.#state, point);
      // The guard of the leadership tells the mark of a successor from that of a lost history.
      const conditions = this.#log === undefined ? [sameHead(partition, this.#state)] : [];
      const attempt = (): Promise<never> =>
        halt(this.#options.kv, leadership.transact.bind(leadership), conditions, {
          partition,
          source: 'a store',
          point,
          forked,
        });
      // The first store ends the leadership, under which another could not halt the cluster. A late store tries again
      // after a failure.
      this.#halting = this.#log === undefined ? (this.#halting ?? attempt()) : attempt();
      await this.#halting;
    }
    store.keys = [...keys];
    store.position = 0;
  }

  async #write(address: string, store: StoreState, keys: string[]): Promise<void> {
    const { connect, poolId } = this.#options;
    const point = must(this.#log, 'the log has begun').durablePoint();
    const key = markKey(poolId, point);
    store.client ??= await connect(address);
    const { client } = store;
    try {
      await client.create(key, [MARK_CONTENT]);
      store.position = point.position;
      if (keys.length >= MARKS_KEPT_MAX) {
        const outdated = keys.splice(0);
        await client.delete(outdated).catch(ignoreUntilRetry);
      }
      keys.push(key);
    } finally {
      if (this.#closed) disconnect(store);
    }
  }
}

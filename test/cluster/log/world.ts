/**
 * Three nodes lead and follow one log in virtual time, while leaderships end, nodes crash and hang, and requests go
 * astray. A leader that was replaced keeps running. The world records what etcd accepts, and throws as soon as a rule
 * is broken.
 */
import { assert, must } from '../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../src/base/async/clock.js';
import { createCipher } from '../../../src/base/crypto/message-cipher.js';
import { PoolKeys } from '../../../src/base/crypto/pool-keys.js';
import { newUuid } from '../../../src/base/data/ids.js';
import { asOperatingError } from '../../../src/base/errors.js';
import { textPrefixEnd, type RevisionCondition, type WatchedChange } from '../../../src/cluster/api/key-value.js';
import { leaderKey, ROLLBACK_KEY } from '../../../src/cluster/api/keys.js';
import type { PartitionLeadership } from '../../../src/cluster/api/leadership.js';
import { fencedLeadership } from '../../../src/cluster/etcd/fenced-leadership.js';
import {
  isCheckpointComplete,
  keptCheckpointRuns,
  readCheckpoint,
} from '../../../src/cluster/log/checkpoint-record.js';
import { openEtcdLog } from '../../../src/cluster/log/etcd-log.js';
import { Follower } from '../../../src/cluster/log/follower.js';
import { fencedStores } from '../../../src/cluster/log/guarded-stores.js';
import { HighWaterMarks } from '../../../src/cluster/log/high-water-marks.js';
import { batchPrefix, compareStored, decodeBatch, headKey, storedPoint } from '../../../src/cluster/log/layout.js';
import type { StoredLogPoint } from '../../../src/cluster/log/layout.js';
import type { SeenLogPoint } from '../../../src/cluster/log/rollback-check.js';
import type { Ciphers } from '../../../src/cluster/log/run-rows.js';
import { encodeRegistryRecord } from '../../../src/cluster/registry/records.js';
import type { Disk } from '../../../src/data/disk/device/disk.js';
import type { PoolMember, Membership } from '../../../src/data/disk/identity/membership.js';
import { decodeWrites } from '../../../src/metadata/index/kv/entry.js';
import { WriteSet } from '../../../src/metadata/index/kv/write-set.js';
import type { ObjectClient } from '../../../src/data/disk/object/object-client.js';
import { compareAdvance, originLogPoint, isSameLogPoint } from '../../../src/metadata/quorum/api/log-point.js';
import type { QuorumLog } from '../../../src/metadata/quorum/api/quorum-log.js';
import type { LogPoint } from '../../../src/metadata/quorum/api/state-machine.js';
import { followsLogPoint, type LogRecord } from '../../../src/metadata/quorum/format/record.js';
import { MemoryStores } from '../../data/disk/object/memory-store.js';
import { ProcessClock, VirtualTime } from '../../simulation/world/virtual-time.js';
import { MemoryWorkingReplica } from '../../support/simulated/memory-replica.js';
import { ModelClient, ModelEtcd, type Link } from './model-etcd.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

const LOG_BYTES_MAX = 60_000;
/** Most keys change rarely, so that a later write does not hide a row that a run lacks. */
const KEYS = 400;
const quiet = (): void => undefined;

class Seen implements SeenLogPoint {
  constructor(public point: StoredLogPoint | undefined = undefined) {}

  raise(point: StoredLogPoint): void {
    if (this.point === undefined || compareStored(point, this.point) > 0) this.point = point;
  }

  async saved(): Promise<void> {
    // It is in memory.
  }
}

/** What still knows, after etcd is restored, how far the log had reached. */
export interface Evidence {
  readonly stores: boolean;
  readonly nodes: boolean;
}

interface Node extends Link {
  seen: Seen;
  replica: MemoryWorkingReplica;
  clock: ProcessClock;
  follower: Follower | undefined;
}

export class World {
  /** What happened, so that a test can tell that the faults were met. */
  readonly counts = {
    acknowledged: 0,
    reads: 0,
    epochs: 0,
    fenced: 0,
    restores: 0,
    increments: 0,
    mergeLevels: 0,
    trims: 0,
    storeChanges: 0,
  };
  /** Every entry that etcd has accepted. */
  readonly accepted: LogRecord[] = [];
  readonly #time = new VirtualTime();
  readonly #network = new ProcessClock(this.#time);
  readonly #etcd = new ModelEtcd();
  readonly #stores = new MemoryStores();
  readonly #random: Random;
  readonly #keys: PoolKeys | undefined;
  readonly #membership: Membership;
  readonly #nodes: Node[] = [];
  /** For each epoch, the last position whose file data was synced. */
  readonly #synced = new Map<number, number>();
  /** From this time on, all nodes read increments. */
  #violation: Error | undefined;
  #writing = true;
  /** Set once etcd has been restored. `mayLead` is false if every new leader has the evidence of that. */
  #restored: { readonly mayLead: boolean } | undefined;

  constructor(seed: number, ignores: (condition: RevisionCondition) => boolean = () => false) {
    const random = seededRandom(seed);
    this.#random = random;
    this.#keys = seed % 2 === 0 ? new PoolKeys(random.bytes(32)) : undefined;
    const members = [1, 2, 3].map((number): PoolMember => ({
      number,
      id: newUuid(random),
      role: 'data',
      state: 'active',
      voter: false,
      zone: undefined,
      directory: `s3://${number}`,
    }));
    this.#membership = {
      epoch: 0,
      version: 1,
      poolId: newUuid(random),
      poolName: 'p',
      k: 2,
      m: 1,
      lastNumber: 4,
      members,
    };
    const head = { poolId: this.#membership.poolId, point: storedPoint(originLogPoint), epoch: 0, logBytes: 0 };
    this.#etcd.transact([], [{ put: headKey(0), value: encodeRegistryRecord(head) }]);
    this.#etcd.ignores = ignores;
    this.#etcd.changed = (change) => this.#observe(change);
    for (let count = 0; count < 3; count++) {
      const node = {
        replica: new MemoryWorkingReplica(),
        seen: new Seen(),
        clock: this.#network,
        follower: undefined,
        faultsPerThousand: 0,
        stalledUntilMs: 0,
      };
      this.#nodes.push(node);
      this.#restart(node);
    }
  }

  /** Runs with faults, and then requires that a leader and an empty node reach everything that etcd has accepted. */
  async run(steps: number): Promise<void> {
    await this.#runWithFaults(steps);
    await this.#calmDown();
    const last = must(this.#nodes[2], 'there are three');
    this.#writing = false;
    last.replica = new MemoryWorkingReplica();
    this.#restart(last);
    await this.#pass(15_000);
    for (const node of this.#nodes) {
      this.#require(node.replica.point?.position === this.accepted.length, 'a node does not reach the head');
      this.#checkRows(node);
      node.clock.die();
    }
    await this.#pass(0);
  }

  /**
   * Restores etcd from a snapshot, under running nodes or stopped ones, and across changes of the leader or not. It
   * then requires that the cluster halts, and that no replica is given up.
   */
  async runRollback(steps: number, evidence: Evidence): Promise<void> {
    const random = this.#random;
    await this.#runWithFaults(random.below(steps));
    if (random.below(2) === 0) await this.#calmDown();
    const restore = this.#etcd.snapshot();
    const kept = this.accepted.length;
    await this.#pass(3000);
    if (this.accepted.length < kept + 10 || random.below(2) === 0) {
      await this.#runWithFaults(random.below(steps));
      await this.#calmDown();
    }
    await this.#pass(2000);
    const newest = must(this.accepted[kept], 'etcd loses an entry').point;
    restore();
    this.accepted.length = kept;
    this.#restored = { mayLead: !evidence.stores && evidence.nodes };
    const stops = !evidence.nodes || !evidence.stores || random.below(2) === 0;
    for (const node of stops ? this.#nodes : []) {
      if (!evidence.nodes) {
        node.replica = new MemoryWorkingReplica();
        node.seen = new Seen();
      }
      this.#kill(node);
    }
    await this.#pass(100);
    if (!evidence.stores) {
      for (const { objects } of this.#stores.all.values()) {
        for (const key of objects.keys()) {
          if (/^high-water|manifest$/.test(key)) objects.delete(key);
        }
      }
    }
    this.#stores.at(`s3://${1 + random.below(3)}`).fault = () => 'ENOTCONN';
    if (this.#restored.mayLead) {
      // A new machine leads for a while before the others return.
      const fresh = {
        ...must(this.#nodes[0], 'there are three'),
        replica: new MemoryWorkingReplica(),
        seen: new Seen(),
      };
      this.#elect(fresh);
      await this.#pass(random.below(3000));
    }
    for (const node of stops ? this.#nodes : []) this.#restart(node);
    for (let round = 0; round < 4; round++) {
      await this.#pass(random.below(6000));
      this.#elect(must(this.#nodes[random.below(3)], 'there are three'));
    }
    await this.#pass(10_000);
    this.#require(this.#etcd.values.has(ROLLBACK_KEY), 'the cluster is not halted');
    const holds = ({ replica: { point } }: Node): boolean => point !== undefined && compareAdvance(point, newest) >= 0;
    this.#require(!evidence.nodes || this.#nodes.some(holds), 'the newer replicas were given up');
    for (const node of this.#nodes) node.clock.die();
    await this.#pass(0);
  }

  async #runWithFaults(steps: number): Promise<void> {
    for (let step = 0; step < steps; step++) {
      this.#disturb();
      await this.#pass(200 + this.#random.below(4000));
    }
  }

  /** Ends the faults, and requires that a new leader makes progress. */
  async #calmDown(): Promise<void> {
    for (const node of this.#nodes) node.faultsPerThousand = 0;
    for (const store of this.#stores.all.values()) store.fault = () => undefined;
    await this.#pass(25_000);
    const first = must(this.#nodes[0], 'there are three');
    const before = this.counts.acknowledged;
    this.#restart(first);
    this.#elect(first);
    await this.#pass(3000);
    this.#require(this.counts.acknowledged > before, 'a new leader makes no progress');
  }

  async #pass(ms: number): Promise<void> {
    await this.#time.run(() => this.#violation !== undefined, ms);
    if (this.#restored === undefined) await this.#checkState();
    if (this.#violation !== undefined) throw this.#violation;
  }

  async #checkState(): Promise<void> {
    this.#require(!this.#etcd.values.has(ROLLBACK_KEY), 'the cluster is halted without a rollback');
    for (const node of this.#nodes) {
      if (node.follower?.caughtUp === true) this.#checkRows(node);
    }
    const held = new Map([...this.#stores.all].map(([address, store]) => [address, new Set(store.objects.keys())]));
    const checkpoint = await readCheckpoint({
      kv: { transact: async (...request) => this.#etcd.transact(...request) },
      partition: 0,
    });
    this.#require(isCheckpointComplete(checkpoint), 'the runs of the checkpoint have a gap');
    for (const { name, stores, level } of keptCheckpointRuns(checkpoint)) {
      this.counts.mergeLevels = Math.max(this.counts.mergeLevels, level);
      for (const address of stores) {
        this.#require(
          held.get(address)?.has(`checkpoints/${name}/manifest`) === true,
          'a checkpoint that is in use was deleted',
        );
      }
    }
    for (const store of this.#stores.all.values()) {
      this.#require(store.rewritten.size === 0, 'an object was written twice');
    }
    const kept = this.#etcd
      .range(batchPrefix(0), textPrefixEnd(batchPrefix(0)))
      .reduce((sum, { value }) => sum + value.length, 0);
    this.#require(kept <= 2 * LOG_BYTES_MAX + 4000, 'the log in etcd is not bounded');
  }

  #require(holds: boolean, otherwise: string): void {
    if (!holds) this.#violation ??= new Error(`${otherwise} (at ${this.#time.nowMs} ms)`);
  }

  #disturb(): void {
    const random = this.#random;
    const node = must(this.#nodes[random.below(3)], 'there are three');
    const store = this.#stores.at(`s3://${1 + random.below(3)}`);
    const choice = random.below(12);
    if (choice < 4) {
      this.#elect(node);
    } else if (choice < 6) {
      node.stalledUntilMs = this.#time.nowMs + random.below(12_000);
    } else if (choice < 8) {
      node.faultsPerThousand = random.below(150);
    } else if (choice === 8) {
      // The node's disk may be lost too.
      if (random.below(2) === 0) node.replica = new MemoryWorkingReplica();
      this.#restart(node);
    } else if (choice === 9) {
      this.#etcd.compact(this.#etcd.revision);
    } else if (choice === 10) {
      store.deliverLate();
    } else {
      const share = random.below(3) * 15;
      const faults = ['EIO', 'unanswered', 'late', 'repeated', undefined] as const;
      store.fault = () =>
        random.below(100) < share ? (faults[random.below(5)] ?? this.#network.sleep(random.below(8000))) : undefined;
    }
  }

  #observe(change: WatchedChange): void {
    if (!change.key.startsWith(batchPrefix(0))) return;
    if (change.deleted) return void this.counts.trims++;
    this.#require(this.#restored?.mayLead !== false, 'a leader continued the older log');
    for (const record of decodeBatch(change, this.#ciphers().log)) {
      this.#require(
        followsLogPoint(record, this.accepted.at(-1)?.point ?? originLogPoint),
        'etcd accepted an entry that does not continue the log',
      );
      const synced = record.kind === 'lead' || record.position <= (this.#synced.get(record.epoch) ?? 0);
      this.#require(synced, 'an entry reached etcd before its data was synced');
      this.accepted.push(record);
    }
  }

  #isAccepted(point: LogPoint): boolean {
    return isSameLogPoint(this.accepted[point.position - 1]?.point ?? originLogPoint, point);
  }

  #checkRows({ replica }: Node): void {
    const point = must(replica.point, 'the replica is in use');
    this.#require(this.#isAccepted(point), 'a replica is at a point that is not in the log');
    const expected = new Map<string, string | undefined>();
    for (const { kind, payload } of this.accepted.slice(0, point.position)) {
      if (kind === 'data') {
        for (const { key, value } of decodeWrites(payload)) expected.set(key.toString(), value?.toString('hex'));
      }
    }
    for (let number = 0; number < KEYS; number++) {
      this.#require(
        replica.get(Buffer.from(`k${number}`))?.toString('hex') === expected.get(`k${number}`),
        'a replica differs from the log',
      );
    }
  }

  #ciphers(): Ciphers {
    const source = { keys: this.#keys, random: this.#random };
    return { log: createCipher('log', source), export: createCipher('export', source) };
  }

  #common(node: Node): {
    kv: ModelClient;
    seen: Seen;
    partition: number;
    poolId: string;
    ciphers: Ciphers;
    clock: ProcessClock;
    log: (_: string, message: string) => void;
  } {
    const { clock } = node;
    const kv = new ModelClient(this.#etcd, node, clock, this.#network, this.#random);
    const log = (_: string, message: string): void => {
      this.counts.restores += Number(message.startsWith('restored'));
      this.counts.increments += Number(message.startsWith('applied'));
    };
    return { kv, seen: node.seen, partition: 0, poolId: this.#membership.poolId, ciphers: this.#ciphers(), clock, log };
  }

  /**
   * Kills the node's process. The next one has a copy of the replica, which the calls that are still pending cannot
   * reach.
   */
  #kill(node: Node): void {
    if (node.clock !== this.#network) node.clock.die();
    node.clock = new ProcessClock(this.#time);
    node.replica = node.replica.clone();
    node.seen = new Seen(node.seen.point);
    node.follower = undefined;
  }

  #restart(node: Node): void {
    this.#kill(node);
    const { replica } = node;
    node.follower = new Follower({
      ...this.#common(node),
      connect: this.#stores.connect,
      openReplica: async () => replica,
    });
  }

  /** Ends the current leadership without telling its holder, and gives the next one to this node. */
  #elect(node: Node): void {
    if (this.#etcd.values.has(ROLLBACK_KEY)) return;
    this.#etcd.transact([], [{ delete: leaderKey(0) }]);
    const { revision } = this.#etcd.transact([], [{ put: leaderKey(0), value: Buffer.alloc(0) }]);
    this.#kill(node);
    const { clock } = node;
    void this.#lead(node, revision)
      .catch((thrown: unknown) =>
        this.#require(asOperatingError(thrown).code !== 'EBADMSG', `a leader cannot open the log: ${String(thrown)}`),
      )
      .then(() => node.clock === clock && this.#restart(node));
  }

  async #lead(node: Node, revision: number): Promise<void> {
    const common = this.#common(node);
    const { clock, replica } = node;
    const leadership = fencedLeadership({ ...common, revision });
    const disk = {} as Disk;
    const opened: { log?: QuorumLog } = {};
    const syncData = async (): Promise<boolean> => {
      const { position, epoch } = opened.log?.head ?? originLogPoint;
      await clock.sleep(this.#random.below(20));
      this.#synced.set(epoch, position);
      return true;
    };
    const addresses = this.#membership.members.map(({ directory }) => directory);
    const marks = await HighWaterMarks.check({
      ...common,
      leadership,
      addresses,
      membership: this.#membership,
      connect: fencedStores(this.#stores.connect, leadership, clock),
    });
    const { log } = await openEtcdLog(
      {
        ...common,
        working: replica,
        cipher: common.ciphers.log,
        syncData,
        commitIntervalMs: 1000,
        voters: [{ number: 4, disk }],
      },
      {
        ...common,
        leadership,
        replica,
        logBytesMax: () => LOG_BYTES_MAX,
        log: quiet,
        marks,
        connect: marks.connect,
        mergeRuns: 3,
        disks: { membership: this.#membership, disk: () => disk },
      },
    );
    opened.log = log;
    log.external?.allowIncrements(() => clock.sleep(10));
    this.counts.epochs++;
    if (node.clock === clock && this.#restored === undefined) this.#checkRows(node);
    const store = await marks.connect(must(addresses[this.#random.below(3)], 'there are three'));
    // A replaced leader may take a while to notice that it should stop.
    const state = { runs: true };
    void leadership.lost.then(() => clock.sleep(this.#random.below(5000))).then(() => (state.runs = false));
    for (; state.runs; await clock.sleep(this.#random.below(120))) {
      if (this.#writing) await this.#request(log, leadership, store);
    }
    this.counts.fenced++;
    await log.close();
  }

  /**
   * Writes or deletes an object, as the storage layer does, and requires that the store then has the mark that covers
   * this.
   */
  #changeStore({ epoch, durablePosition }: QuorumLog, store: ObjectClient): void {
    const deletes = this.#random.below(2) === 0;
    const key = `segments/${epoch}`;
    void (deletes ? store.delete([key]) : store.create(key, [Buffer.from('record')])).then(() => {
      this.counts.storeChanges++;
      const [, marked = 0, position = 0] =
        /(\d+)-(\d+)-\w+$/.exec(this.#stores.at(store.address).keys('high-water/').at(-1) ?? '')?.map(Number) ?? [];
      const isCovered = marked >= epoch && (!deletes || position >= durablePosition);
      this.#require(this.#restored !== undefined || isCovered, 'a store was changed ahead of its mark');
    }, ignoreFailure);
  }

  async #request(log: QuorumLog, leadership: PartitionLeadership, store: ObjectClient): Promise<void> {
    const random = this.#random;
    if (random.below(30) === 0) return this.#changeStore(log, store);
    if (random.below(40) === 0) return void log.external?.renewCheckpoint().catch(ignoreFailure);
    if (random.below(1500) === 0) return void log.external?.checkpoint().catch(ignoreFailure);
    if (random.below(5) === 0) {
      // A read is answered once the leadership is confirmed. It must then have seen everything that was durable when it
      // began.
      const durable = this.accepted.at(-1)?.point ?? originLogPoint;
      const seen = log.head;
      void leadership.confirm().then(() => {
        this.counts.reads++;
        this.#require(
          this.#restored !== undefined || (seen.epoch >= durable.epoch && seen.position >= durable.position),
          'a replaced leader answered a read',
        );
      }, ignoreFailure);
      return;
    }
    const writes = new WriteSet();
    for (let count = 1 + random.below(3); count > 0; count--) {
      writes.set(
        Buffer.from(`k${random.below(1 + random.below(KEYS))}`),
        random.below(4) === 0 ? null : random.bytes(random.below(600)),
      );
    }
    for (let room = log.reserve(writes.payloadBytes); room !== undefined; room = log.reserve(writes.payloadBytes)) {
      await room;
    }
    if (!log.writable) return;
    const position = log.append(writes.encode());
    const point = log.head;
    assert(point.position === position, 'the head is the last entry');
    if (random.below(2) === 0) return;
    void log.durable(position).then(() => {
      this.counts.acknowledged++;
      this.#require(this.#restored !== undefined || this.#isAccepted(point), 'an acknowledged entry is not in the log');
    }, ignoreFailure);
  }
}

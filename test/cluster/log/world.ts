/**
 * Three nodes lead and follow one log in virtual time, while leaderships end, nodes crash and hang, and requests go astray. A leader that
 * was replaced keeps running. The world records what etcd accepts, and throws as soon as a rule is broken.
 */
import { assert, must } from '../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../src/base/async/clock.js';
import { cipherFor } from '../../../src/base/crypto/message-cipher.js';
import { PoolKeys } from '../../../src/base/crypto/pool-keys.js';
import { newUuid } from '../../../src/base/data/ids.js';
import { asOperatingError, ignoreFailure } from '../../../src/base/errors.js';
import { prefixEnd, type Condition, type KeyChange } from '../../../src/cluster/api/key-value.js';
import { leaderKey } from '../../../src/cluster/api/keys.js';
import type { Leadership } from '../../../src/cluster/api/leadership.js';
import { fencedLeadership } from '../../../src/cluster/etcd/fenced-leadership.js';
import type { Ciphers } from '../../../src/cluster/log/catch-up.js';
import { openEtcdLog } from '../../../src/cluster/log/etcd-log.js';
import { Follower } from '../../../src/cluster/log/follower.js';
import { fencedStores } from '../../../src/cluster/log/guarded-stores.js';
import { batchPrefix, checkpointsKey, decodeBatch, headKey, storedPoint, type Checkpoints } from '../../../src/cluster/log/layout.js';
import { encodeRecord } from '../../../src/cluster/registry/records.js';
import type { Disk } from '../../../src/disk/device/disk.js';
import type { Member, Membership } from '../../../src/disk/identity/membership.js';
import { decodeWrites } from '../../../src/index/kv/entry.js';
import { WriteSet } from '../../../src/index/kv/write-set.js';
import { originPoint, samePoint } from '../../../src/quorum/api/point.js';
import type { QuorumLog } from '../../../src/quorum/api/quorum-log.js';
import type { LogPoint } from '../../../src/quorum/api/state-machine.js';
import { followsPoint, type LogRecord } from '../../../src/quorum/format/record.js';
import { MemoryStores } from '../../disk/object/memory-store.js';
import { ProcessClock, VirtualTime } from '../../simulation/world/virtual-time.js';
import { MemoryWorkingReplica } from '../../support/simulated/memory-replica.js';
import { ModelClient, ModelEtcd, type Link } from './model-etcd.js';

const LOG_BYTES_MAX = 60_000;
const KEYS = 40;
const quiet = (): void => undefined;

interface Node extends Link {
  replica: MemoryWorkingReplica;
  clock: ProcessClock;
  follower: Follower | undefined;
}

export class World {
  /** What happened, so that a test can tell that the faults were met. */
  readonly counts = { acknowledged: 0, reads: 0, epochs: 0, fenced: 0, restores: 0, trims: 0 };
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
  #violation: Error | undefined;
  #writing = true;

  constructor(seed: number, ignores: (condition: Condition) => boolean = () => false) {
    const random = (this.#random = seededRandom(seed));
    this.#keys = seed % 2 === 0 ? new PoolKeys(random.bytes(32)) : undefined;
    const members = [1, 2, 3].map((number): Member => ({
      number,
      id: newUuid(random),
      role: 'data',
      state: 'active',
      voter: false,
      zone: undefined,
      directory: `s3://${number}`,
    }));
    this.#membership = { epoch: 0, version: 1, poolId: newUuid(random), poolName: 'p', k: 2, m: 1, lastNumber: 4, members };
    const head = { poolId: this.#membership.poolId, point: storedPoint(originPoint), epoch: 0, logBytes: 0 };
    this.#etcd.transact([], [{ put: headKey(0), value: encodeRecord(head) }]);
    this.#etcd.ignores = ignores;
    this.#etcd.changed = (change) => this.#observe(change);
    for (let count = 0; count < 3; count++) {
      const node = {
        replica: new MemoryWorkingReplica(),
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
    for (let step = 0; step < steps; step++) {
      this.#disturb();
      await this.#pass(200 + this.#random.below(4000));
    }
    for (const node of this.#nodes) node.faultsPerThousand = 0;
    for (const store of this.#stores.all.values()) store.fault = () => undefined;
    await this.#pass(25_000);
    const [first, , last] = this.#nodes as [Node, Node, Node];
    const before = this.counts.acknowledged;
    this.#restart(first);
    this.#elect(first);
    await this.#pass(3000);
    this.#require(this.counts.acknowledged > before, 'a new leader makes no progress');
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

  async #pass(ms: number): Promise<void> {
    await this.#time.run(() => this.#violation !== undefined, ms);
    for (const node of this.#nodes) if (node.follower?.caughtUp === true) this.#checkRows(node);
    const stored = this.#etcd.values.get(checkpointsKey(0));
    const checkpoints = stored === undefined ? [] : Object.values(JSON.parse(stored.value.toString()) as Checkpoints);
    for (const { name = '', stores = [] } of checkpoints.map((checkpoint) => ({ ...checkpoint })))
      for (const address of stores)
        this.#require(this.#stores.at(address).objects.has(`checkpoints/${name}/manifest`), 'a checkpoint that is in use was deleted');
    for (const store of this.#stores.all.values()) this.#require(store.rewritten.size === 0, 'an object was written twice');
    const kept = this.#etcd.range(batchPrefix(0), prefixEnd(batchPrefix(0))).reduce((sum, { value }) => sum + value.length, 0);
    this.#require(kept <= 2 * LOG_BYTES_MAX + 4000, 'the log in etcd is not bounded');
    if (this.#violation !== undefined) throw this.#violation;
  }

  #require(holds: boolean, otherwise: string): void {
    if (!holds) this.#violation ??= new Error(`${otherwise} (at ${this.#time.nowMs} ms)`);
  }

  #disturb(): void {
    const random = this.#random;
    const node = must(this.#nodes[random.below(3)], 'there are three');
    const store = this.#stores.at(`s3://${1 + random.below(3)}`);
    const choice = random.below(12);
    if (choice < 4) this.#elect(node);
    else if (choice < 6) node.stalledUntilMs = this.#time.nowMs + random.below(12_000);
    else if (choice < 8) node.faultsPerThousand = random.below(150);
    else if (choice === 8) {
      // A reboot also loses the replica.
      if (random.below(2) === 0) node.replica = new MemoryWorkingReplica();
      this.#restart(node);
    } else if (choice === 9) this.#etcd.compact(this.#etcd.revision);
    else if (choice === 10) store.deliverLate();
    else {
      const share = random.below(3) * 15;
      const faults = ['EIO', 'unanswered', 'late', 'repeated', undefined] as const;
      store.fault = () => (random.below(100) < share ? (faults[random.below(5)] ?? this.#network.sleep(random.below(8000))) : undefined);
    }
  }

  #observe(change: KeyChange): void {
    if (!change.key.startsWith(batchPrefix(0))) return;
    if (change.deleted) return void this.counts.trims++;
    for (const record of decodeBatch(change, this.#ciphers().log)) {
      this.#require(
        followsPoint(record, this.accepted.at(-1)?.point ?? originPoint),
        'etcd accepted an entry that does not continue the log',
      );
      const synced = record.kind === 'lead' || record.position <= (this.#synced.get(record.epoch) ?? 0);
      this.#require(synced, 'an entry reached etcd before its data was synced');
      this.accepted.push(record);
    }
  }

  #isAccepted(point: LogPoint): boolean {
    return samePoint(this.accepted[point.position - 1]?.point ?? originPoint, point);
  }

  #checkRows({ replica }: Node): void {
    const point = must(replica.point, 'the replica is in use');
    this.#require(this.#isAccepted(point), 'a replica is at a point that is not in the log');
    const expected = new Map<string, string | undefined>();
    for (const { kind, payload } of this.accepted.slice(0, point.position))
      if (kind === 'data') for (const { key, value } of decodeWrites(payload)) expected.set(key.toString(), value?.toString('hex'));
    for (let number = 0; number < KEYS; number++)
      this.#require(
        replica.get(Buffer.from(`k${number}`))?.toString('hex') === expected.get(`k${number}`),
        'a replica differs from the log',
      );
  }

  #ciphers(): Ciphers {
    const source = { keys: this.#keys, random: this.#random };
    return { log: cipherFor('log', source), export: cipherFor('export', source) };
  }

  #common(node: Node): {
    kv: ModelClient;
    partition: number;
    poolId: string;
    ciphers: Ciphers;
    clock: ProcessClock;
    log: (_: string, message: string) => void;
  } {
    const { clock } = node;
    const kv = new ModelClient(this.#etcd, node, clock, this.#network, this.#random);
    const log = (_: string, message: string): void => void (this.counts.restores += Number(message.startsWith('restored')));
    return { kv, partition: 0, poolId: this.#membership.poolId, ciphers: this.#ciphers(), clock, log };
  }

  /** Kills the node's process. The next one has a copy of the replica, which the calls that are still pending cannot reach. */
  #kill(node: Node): void {
    if (node.clock !== this.#network) node.clock.die();
    node.clock = new ProcessClock(this.#time);
    node.replica = node.replica.clone();
    node.follower = undefined;
  }

  #restart(node: Node): void {
    this.#kill(node);
    const { replica } = node;
    node.follower = new Follower({ ...this.#common(node), connect: this.#stores.connect, openReplica: async () => replica });
  }

  /** Ends the current leadership without telling its holder, and gives the next one to this node. */
  #elect(node: Node): void {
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
      const { position, epoch } = opened.log?.head ?? originPoint;
      await clock.sleep(this.#random.below(20));
      this.#synced.set(epoch, position);
      return true;
    };
    const { log } = await openEtcdLog(
      { ...common, working: replica, cipher: common.ciphers.log, syncData, commitIntervalMs: 1000, voters: [{ number: 4, disk }] },
      {
        ...{ ...common, leadership, replica, logBytesMax: LOG_BYTES_MAX, log: quiet },
        connect: fencedStores(this.#stores.connect, leadership, clock),
        disks: { membership: this.#membership, disk: () => disk },
      },
    );
    opened.log = log;
    this.counts.epochs++;
    if (node.clock === clock) this.#checkRows(node);
    // A replaced leader may take a while to notice that it should stop.
    const state = { runs: true };
    void leadership.lost.then(() => clock.sleep(this.#random.below(5000))).then(() => (state.runs = false));
    for (; state.runs; await clock.sleep(this.#random.below(120))) if (this.#writing) await this.#request(log, leadership);
    this.counts.fenced++;
    await log.close();
  }

  async #request(log: QuorumLog, leadership: Leadership): Promise<void> {
    const random = this.#random;
    if (random.below(5) === 0) {
      // A read is answered once the leadership is confirmed. It must then have seen everything that was durable when it began.
      const [durable, seen] = [this.accepted.at(-1)?.point ?? originPoint, log.head];
      void leadership.confirm().then(() => {
        this.counts.reads++;
        this.#require(seen.epoch >= durable.epoch && seen.position >= durable.position, 'a replaced leader answered a read');
      }, ignoreFailure);
      return;
    }
    const writes = new WriteSet();
    for (let count = 1 + random.below(3); count > 0; count--)
      writes.set(Buffer.from(`k${random.below(KEYS)}`), random.below(4) === 0 ? null : random.bytes(random.below(600)));
    for (let room = log.reserve(writes.payloadBytes); room !== undefined; room = log.reserve(writes.payloadBytes)) await room;
    if (!log.writable) return;
    const position = log.append(writes.encode());
    const point = log.head;
    assert(point.position === position, 'the head is the last entry');
    if (random.below(2) === 0) return;
    void log.durable(position).then(() => {
      this.counts.acknowledged++;
      this.#require(this.#isAccepted(point), 'an acknowledged entry is not in the log');
    }, ignoreFailure);
  }
}

/**
 * Three partitions move and split one bucket in virtual time, while clients use it. Leaders crash or linger after their
 * replacement, and requests to etcd and to other partitions are lost, unanswered or late.
 */
import { strict as assert } from 'node:assert';
import { deserialize, serialize } from 'node:v8';
import { must } from '../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../src/base/async/clock.js';
import { wholeLayout, type BucketLayout } from '../../../src/base/data/bucket-layout.js';
import { OperatingError, refuse } from '../../../src/base/errors.js';
import { leaderKey } from '../../../src/cluster/api/keys.js';
import { fencedLeadership } from '../../../src/cluster/etcd/fenced-leadership.js';
import { BucketMap, parsePrimaryPartition } from '../../../src/cluster/partitions/bucket-map.js';
import { rebuiltMap } from '../../../src/cluster/partitions/rebuilt-map.js';
import { BucketRanges } from '../../../src/cluster/ranges/bucket-ranges.js';
import { Collector } from '../../../src/engine/durability/space/collector.js';
import type { LogEntry } from '../../../src/metadata/quorum/api/state-machine.js';
import { check } from '../../../src/engine/durability/check/check.js';
import { openPool, rowsByTable, type Pool } from '../../engine/namespace/fixture.js';
import { MemoryStorage } from '../../engine/namespace/memory-storage.js';
import { BucketRig, owner } from '../../engine/objects/fixture.js';
import { ProcessClock, VirtualTime } from '../../simulation/world/virtual-time.js';
import { findViolation, type Action, type Operation } from '../../support/cluster/linearizability.js';
import { ModelClient, ModelEtcd } from '../log/model-etcd.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

const NAME = 'photos';
const ENTRY = `buckets/${NAME}`;
/** Clients never change these, so every listing must have each once. */
const FIXED = ['/', 'b/1', 'b/2', 'b/c/3', 'e', 'g/4', 'g/5', 'z'];
const SHARED = ['a', 'a/x', 'b/', 'b/c', 'g//y'];
const PARTITIONS = [0, 1, 2];
const CALL_MS = 3000;
const log = (): void => undefined;

/** About half of the values need blobs. */
const bodyOf = (value: string): Buffer =>
  Buffer.alloc(value.charCodeAt(value.length - 1) % 2 === 0 ? 50 : 9000, `${value}\n`);
const copyOf = <T>(value: T): T => deserialize(serialize(value)) as T;

interface Leader {
  readonly pool: Pool;
  readonly ranges: BucketRanges;
  readonly clock: ProcessClock;
  readonly confirm: () => Promise<unknown>;
}

interface Partition {
  readonly storage: MemoryStorage;
  entries: LogEntry[];
  checkpointed: number;
  epoch: number;
  leader?: Leader | undefined;
  former?: Leader | undefined;
}

export class World {
  readonly etcd = new ModelEtcd();
  readonly counts = { steps: 0, moves: 0, leaders: 0, writes: 0, listings: 0 };
  readonly #time = new VirtualTime();
  readonly #clock = new ProcessClock(this.#time);
  readonly #link = { faultsPerThousand: 0, stalledUntilMs: 0 };
  readonly #random: Random;
  readonly #map: BucketMap;
  readonly #partitions: Partition[] = PARTITIONS.map(() => ({
    storage: new MemoryStorage(),
    entries: [],
    checkpointed: 0,
    epoch: 0,
  }));
  readonly #histories = new Map<string, Operation[]>();
  #values = 0;

  /** @param keepsCheckpoints false removes the guard against the loss of etcd */
  constructor(
    private readonly seed: number,
    private readonly keepsCheckpoints = true,
  ) {
    this.#random = seededRandom(seed);
    this.#map = new BucketMap({ kv: new ModelClient(this.etcd, this.#link, this.#clock, this.#clock, this.#random) });
  }

  /** @throws AssertionError */
  async run(ending: 'calm' | 'etcd is lost'): Promise<void> {
    let hasEnded = false;
    const story = this.#story(ending).finally(() => (hasEnded = true));
    await Promise.all([
      story,
      this.#time.run(() => hasEnded, 600_000).then((ended) => assert.ok(ended, 'the run has stalled')),
    ]);
  }

  #pick<T>(all: readonly T[]): T {
    return all[this.#random.below(Math.max(1, all.length))] as T;
  }

  #partition(number: number): Partition {
    return must(this.#partitions[number], 'the partition exists');
  }

  #leader(number: number): Leader {
    return this.#partition(number).leader ?? refuse('ENOTCONN', 'the partition has no leader');
  }

  get #layout(): BucketLayout {
    const entry = must(this.etcd.values.get(ENTRY), 'the bucket has an entry');
    return this.#map.layoutIn(entry) ?? wholeLayout(NAME, parsePrimaryPartition(entry));
  }

  #send<T>(clock: ProcessClock, deliver: () => Promise<T>): Promise<T> {
    const fault =
      this.#random.below(1000) < this.#link.faultsPerThousand ? this.#pick(['lost', 'unanswered', 'late']) : undefined;
    return new Promise((resolve, reject) => {
      const cancel = clock.after(fault === undefined ? CALL_MS : 50, () =>
        reject(new OperatingError('ENOTCONN', 'there is no answer')),
      );
      if (fault === 'lost') return;
      this.#clock.after(1 + this.#random.below(fault === 'late' ? 2000 : 6), () => {
        const answer = deliver();
        void answer
          .catch(ignoreFailure)
          .then(() => fault ?? clock.after(1, () => void answer.then(copyOf).then(resolve, reject).finally(cancel)));
      });
    });
  }

  async #open(partition: Partition, clock: ProcessClock): Promise<Pool> {
    const { storage, entries } = partition;
    partition.epoch++;
    const epoch = partition.epoch;
    const pool = await openPool(
      { teardown: () => undefined },
      { storage, entries, epoch, clock, settings: { readCacheBytesMax: 1 } },
    );
    pool.log.durable = async (position) => {
      if (position <= pool.log.durablePosition) return;
      await clock.sleep(1 + this.#random.below(8));
      if (partition.epoch !== epoch) refuse('ESTALE', 'the leader was replaced');
      const appended = pool.log.entries.splice(0);
      entries.push(...appended);
      pool.log.flush();
    };
    return pool;
  }

  async #lead(number: number): Promise<void> {
    const partition = this.#partition(number);
    const clock = new ProcessClock(this.#time);
    const key = leaderKey(number);
    partition.former?.clock.die();
    partition.former = partition.leader;
    partition.leader = undefined;
    if (this.#random.below(2) === 0) partition.former?.clock.die();
    const { revision } = this.etcd.transact([], [{ delete: key }, { put: key, value: Buffer.alloc(1) }]);
    const kv = new ModelClient(this.etcd, this.#link, clock, this.#clock, this.#random);
    const leadership = fencedLeadership({ kv, partition: number, revision, clock });
    const pool = await this.#open(partition, clock);
    const { namespace, index, storage } = pool;
    const ranges = new BucketRanges({
      dependencies: namespace.rangeDependencies,
      map: new BucketMap({ kv }),
      leadership,
      clock,
      log,
      stepFiles: 3,
      backups: async () => [],
      ask: (to, question) => this.#send(clock, async () => this.#leader(to).ranges.answer(copyOf(question))),
      checkpoint: () =>
        index.durable().then(() => void (this.keepsCheckpoints && (partition.checkpointed = partition.entries.length))),
    });
    namespace.loans.connect({
      partition: number,
      partitions: () => PARTITIONS,
      proveLoss: async () => 'none',
      call: (to, name, argument) =>
        this.#send(clock, async () => {
          const lender = this.#leader(to);
          return (lender.pool.namespace.loans.service[name](copyOf(argument) as never) as Promise<never>).finally(
            lender.confirm,
          );
        }),
    });
    while ((await ranges.start().then(() => true, ignoreFailure)) === undefined);
    partition.leader = { pool, ranges, clock, confirm: () => Promise.all([index.durable(), leadership.confirm()]) };
    this.counts.leaders++;
    const collector = new Collector({ namespace, storage, clock, log });
    const free = async (): Promise<void> => {
      for (; partition.leader?.pool === pool; await clock.sleep(700)) {
        await index
          .durable()
          .then(() => collector.collect())
          .then(() => namespace.loans.settle())
          .catch(ignoreFailure);
      }
    };
    void free();
  }

  /** Sends a request to any partition that has the bucket, and sometimes to a replaced leader. */
  #request<T>(use: (rig: BucketRig) => Promise<T>): Promise<T> {
    const leaders = this.#partitions.flatMap(
      ({ leader, former }) =>
        (this.#link.faultsPerThousand > 0 && this.#random.below(60) === 0 ? former : leader) ?? [],
    );
    const leader = this.#pick<Leader | undefined>(leaders.filter(({ ranges }) => ranges.store.buckets.get(NAME)));
    return this.#send(this.#clock, async () => {
      const { pool, ranges, confirm } = leader ?? refuse('ENOTCONN', 'no leader has the bucket');
      return use(
        new BucketRig(pool, ranges.store, ranges.store.buckets.get(NAME) ?? refuse('EAGAIN', 'it has left')),
      ).finally(confirm);
    });
  }

  /** Without a value it reads the key. Returns false if there was no answer. */
  async #use(key: string, value?: string | null): Promise<boolean> {
    const history = this.#histories.get(key) ?? [];
    const startMs = this.#time.count;
    this.#histories.set(key, history);
    const action = await this.#request(async (rig): Promise<Action> => {
      if (value !== undefined) {
        return (value === null ? rig.store.delete(rig.bucket, key) : rig.put(key, bodyOf(value))).then(() => ({
          kind: 'write',
          value,
        }));
      }
      const body = await rig.get(key);
      const found = body?.toString().split('\n', 1)[0] ?? null;
      return { kind: 'get', value: found === null || body?.equals(bodyOf(found)) ? found : 'damaged' };
    }).catch(ignoreFailure);
    if (action !== undefined) history.push({ ...action, startMs, endMs: this.#time.count });
    else if (value !== undefined) history.push({ kind: 'write', value, startMs, endMs: Infinity });
    if (action?.kind === 'write') this.counts.writes++;
    return action !== undefined;
  }

  async #list(): Promise<void> {
    const keys = await this.#request((rig) => rig.list({ limit: 1 + this.#random.below(8) })).catch(ignoreFailure);
    if (keys === undefined) return;
    this.counts.listings++;
    assert.deepEqual(keys, [...new Set([...keys, ...FIXED])].sort(), 'a key is listed twice, or skipped');
  }

  async #repeat(pauseMs: number, action: () => Promise<unknown>): Promise<void> {
    for (
      const endMs = this.#time.nowMs + 20_000;
      this.#time.nowMs < endMs;
      await this.#clock.sleep(this.#random.below(pauseMs))
    ) {
      await action();
    }
  }

  #client(): Promise<unknown> {
    const dice = this.#random.below(10);
    const key = this.#pick(SHARED);
    if (dice === 0) return this.#list();
    if (dice < 6) return this.#use(key, undefined);
    if (dice === 6) return this.#use(key, null);
    const value = `v${this.#values}`;
    this.#values++;
    return this.#use(key, value);
  }

  async #operator(): Promise<void> {
    if (this.#layout.move !== undefined && this.#random.below(20) > 0) return;
    const to = this.#pick(PARTITIONS);
    const key = this.#pick([...FIXED, ...SHARED, undefined]);
    const dice = this.#random.below(3);
    await this.#send(this.#clock, async () => {
      const { ranges } = this.#leader(this.#layout.primary);
      await (dice === 0 ? ranges.split(NAME, key, [to]) : ranges.move(NAME, to, dice === 1 ? key : undefined));
      this.counts.moves++;
    }).catch(ignoreFailure);
  }

  async #story(ending: 'calm' | 'etcd is lost'): Promise<void> {
    for (const number of PARTITIONS) await this.#lead(number);
    this.etcd.transact([], [{ put: ENTRY, value: Buffer.from('0') }]);
    this.etcd.changed = ({ key }) => void (this.counts.steps += Number(key === ENTRY));
    await this.#leader(0).ranges.store.buckets.create({
      name: NAME,
      owner: '',
      creator: owner,
      versioning: this.seed % 2 ? { state: 'enabled' } : {},
    });
    for (const key of FIXED) await this.#use(key, key);
    this.#partition(0).checkpointed = this.#partition(0).entries.length;
    this.#link.faultsPerThousand = 8;
    await Promise.all([
      ...[0, 1, 2].map(() => this.#repeat(150, () => this.#client())),
      this.#repeat(300, () => this.#operator()),
      this.#repeat(6000, () => this.#lead(this.#pick(PARTITIONS))),
    ]);
    this.#link.faultsPerThousand = 0;
    if (ending === 'etcd is lost') await this.#recover();
    await this.#clock.sleep(2 * CALL_MS);
    while (this.#layout.move !== undefined) await this.#clock.sleep(500);
    await this.#list();
    for (const key of ending === 'calm' ? [...FIXED, ...SHARED] : FIXED) {
      assert.ok(await this.#use(key), `${key} is lost`);
    }
    for (const [key, history] of this.#histories) {
      assert.equal(findViolation(history), undefined, `the history of ${key} is not linearizable`);
    }
    if (ending === 'calm') await this.#deleteAll();
  }

  /** Each partition goes back to its last checkpoint, or keeps all of its log. */
  async #recover(): Promise<void> {
    for (const { leader, former } of this.#partitions) {
      for (const each of [leader, former]) each?.clock.die();
    }
    await this.#clock.sleep(30_000);
    const found = [];
    for (const partition of this.#partitions) {
      if (this.#random.below(2) === 0) partition.entries = partition.entries.slice(0, partition.checkpointed);
      const clock = new ProcessClock(this.#time);
      const { buckets, splitBuckets } = (await this.#open(partition, clock)).namespace.metadataStore;
      found.push({
        buckets: [...buckets.keys()].map(() => NAME),
        layouts: [...buckets.keys()].flatMap((each) => splitBuckets.layoutOf(each) ?? []),
      });
      clock.die();
    }
    const [layout] = rebuiltMap(found).layouts;
    assert.ok(layout, 'the bucket is lost');
    this.etcd.transact([], [{ put: ENTRY, value: this.#map.encode(layout) }]);
    for (const number of PARTITIONS) await this.#lead(number);
  }

  async #deleteAll(): Promise<void> {
    for (const number of PARTITIONS) {
      assert.deepEqual((await check({ index: this.#leader(number).pool.index, clock: this.#clock })).findings, []);
    }
    const { store } = this.#leader(this.#layout.primary).ranges;
    const bucket = must(store.buckets.get(NAME), 'the primary has the bucket');
    const { versions } = await store.versions.list(bucket, { prefix: '', delimiter: '', after: '', limit: 1000 });
    await Promise.all(versions.map(({ key, version }) => store.delete(bucket, key, { version })));
    await store.buckets.delete(bucket);
    await this.#clock.sleep(5000);
    for (const number of PARTITIONS) {
      const tables = await rowsByTable(this.#leader(number).pool.index);
      assert.deepEqual(
        [...'01BVbde'].filter((table) => tables.has(table)),
        [],
        'rows are stranded',
      );
    }
  }
}

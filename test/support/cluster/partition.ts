/**
 * One partition with real etcd and stores in memory. The test process opens it as any of several nodes, without
 * daemons.
 */
import { Buffer } from 'node:buffer';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { systemClock, systemRandom } from '../../../src/base/async/clock.js';
import { PoolKeys } from '../../../src/base/crypto/pool-keys.js';
import { Secret } from '../../../src/base/crypto/secret.js';
import { newUuid } from '../../../src/base/data/ids.js';
import type { Log } from '../../../src/base/log.js';
import type { KeyValueStore } from '../../../src/cluster/api/key-value.js';
import { leaderKey } from '../../../src/cluster/api/keys.js';
import { fencedLeadership } from '../../../src/cluster/etcd/fenced-leadership.js';
import { readCheckpoint, type LogCheckpoint } from '../../../src/cluster/log/checkpoint-record.js';
import type { Follower } from '../../../src/cluster/log/follower.js';
import { readLog, type PartitionLogState } from '../../../src/cluster/log/layout.js';
import type { Folders } from '../../../src/pool/config/folders.js';
import type { PoolDefinition } from '../../../src/pool/config/pool-definition.js';
import { createPartition, newEncryption } from '../../../src/cluster/node/partition/create-partition.js';
import { partitionEnvironment } from '../../../src/cluster/node/partition/environment.js';
import { followPartition, type PartitionOnNode } from '../../../src/cluster/node/partition/follow.js';
import { openPool } from '../../../src/pool/open-pool.js';
import type { Pool } from '../../../src/pool/pool.js';
import type { Bucket } from '../../../src/engine/namespace/api/object-store.js';
import { MemoryStores, type MemoryStore } from '../../data/disk/object/memory-store.js';
import { contentOfReader, md5 } from '../../engine/objects/fixture.js';
import { leaveNothing } from '../janitor.js';
import type { Teardown } from '../pool.js';
import type { TestEtcd } from './etcd.js';
import { ignoreFailure } from '../ignore-failure.js';

export const storeAddress = (name: string): string => `s3://bucket/${name}?endpoint=http://127.0.0.1:1`;

/** Waits for a condition, for up to a minute. */
export async function until(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
  for (let round = 0; !(await holds()); round++) {
    if (round === 3000) throw new Error(`timed out waiting until ${what}`);
    await setTimeout(20);
  }
}

export interface TestPartitionOptions {
  /** The name of the cluster. The default is a random one. */
  readonly name?: string;
  /** A daemon has this. Without it, a leader verifies its whole replica before it begins, as a command does. */
  readonly workingFailed?: () => void;
  readonly encrypted?: boolean;
  /** One store is created for each. The default is a, b and c. */
  readonly zones?: readonly string[];
  readonly logBytesMax?: () => number;
}

export class TestPartition {
  readonly stores = new MemoryStores();
  readonly logged: string[] = [];
  readonly keys: PoolKeys | undefined;
  definition!: PoolDefinition;
  readonly #closing: (() => Promise<unknown>)[] = [];
  readonly log: Log = (level, message) => {
    this.logged.push(`${level}: ${message}`);
    if (process.env.OSTRAKA_TEST_LOG === '1') console.error(level, message);
  };

  private constructor(
    readonly etcd: TestEtcd,
    readonly kv: KeyValueStore,
    /** The name of the cluster. */
    readonly name: string,
    readonly root: string,
    private readonly options: TestPartitionOptions,
  ) {
    this.keys = options.encrypted === true ? new PoolKeys(systemRandom.bytes(32)) : undefined;
  }

  /** Several partitions may share `etcd`, because each belongs to a cluster of its own. */
  static async create(t: Teardown, etcd: TestEtcd, options: TestPartitionOptions = {}): Promise<TestPartition> {
    const { name = `c${newUuid(systemRandom).slice(0, 8)}` } = options;
    const kv = await etcd.connect(name);
    const made = new TestPartition(etcd, kv, name, await mkdtemp(join(tmpdir(), 'ostraka-partition-')), options);
    leaveNothing(made.root);
    t.teardown(async () => {
      for (const close of made.#closing.reverse()) await close().catch(ignoreFailure);
      await rm(made.root, { recursive: true, force: true });
    });
    const definition = await createPartition({
      kv,
      name,
      partition: 0,
      partitions: 1,
      leaseSeconds: 6,
      code: { k: 2, m: 1 },
      connect: made.stores.connect,
      disks: (options.zones ?? ['a', 'b', 'c']).map((zone, index) => ({
        address: storeAddress(`disk-${index + 1}`),
        zone,
      })),
      ...(made.keys &&
        (await newEncryption([{ kind: 'key-file', secret: new Secret(systemRandom.bytes(256)) }], made.keys))),
    });
    const node = { name: 'node', id: newUuid(systemRandom), listen: { host: '127.0.0.1', port: 1 } };
    made.definition = { ...definition, cluster: { name, partition: 0, etcd: etcd.settings, node } };
    return made;
  }

  store(number: number): MemoryStore {
    return this.stores.at(this.definition.members.find((member) => member.number === number)?.directory ?? '');
  }

  state(): Promise<PartitionLogState> {
    return readLog({ kv: this.kv, partition: 0, poolId: this.definition.poolId });
  }

  checkpoint(): Promise<LogCheckpoint> {
    return readCheckpoint({ kv: this.kv, partition: 0 });
  }

  folders(node: string): Folders {
    return {
      config: join(this.root, node, 'config'),
      state: join(this.root, node, 'state'),
      run: join(this.root, node, 'run'),
    };
  }

  on(node: string, kv = this.kv): PartitionOnNode {
    return {
      folders: this.folders(node),
      definition: this.definition,
      kv,
      keys: this.keys,
      log: this.log,
      connect: this.stores.connect,
    };
  }

  /** Takes the leadership from whoever has it, and opens the pool. @param kv the node's view of etcd */
  async lead(node: string, kv = this.kv): Promise<Pool> {
    await this.kv.transact([], [{ delete: leaderKey(0) }]);
    const { revision } = await this.kv.transact(
      [],
      [{ put: leaderKey(0), value: Buffer.from(JSON.stringify({ node, pid: null })) }],
    );
    const leadership = fencedLeadership({ kv, partition: 0, revision, clock: systemClock });
    this.#closing.push(async () => leadership.close());
    const { logBytesMax, workingFailed } = this.options;
    const environment = await partitionEnvironment({ ...this.on(node, kv), leadership, logBytesMax, workingFailed });
    const { definition, log } = this;
    const quiet = (): void => undefined;
    const pool = await openPool({
      environment,
      definition,
      log,
      readOnly: false,
      progress: quiet,
      onInvalidate: quiet,
    });
    const close = pool.close.bind(pool);
    let closed: Promise<void> | undefined;
    pool.close = () => (closed ??= close());
    this.#closing.push(() => pool.close());
    return pool;
  }

  async follow(node: string, kv = this.kv): Promise<Follower> {
    const follower = await followPartition(this.on(node, kv));
    this.#closing.push(() => follower.stop());
    return follower;
  }
}

const owner = { uid: 0, gid: 0 };

async function bucketOf({ namespace: { objects } }: Pool, name: string): Promise<Bucket> {
  return objects.buckets.get(name) ?? (await objects.buckets.create({ name, owner: 'main', creator: owner }));
}

/** Commits an object. It is durable only after `pool.index.durable()`. */
export async function putObject(pool: Pool, key: string, content: Uint8Array, bucketName = 'photos'): Promise<void> {
  const { objects } = pool.namespace;
  const bucket = await bucketOf(pool, bucketName);
  const draft = await objects.draft(bucket, key, content.length);
  try {
    await draft.write(content);
    await objects.put(bucket, key, draft, { owner, etag: md5(content), metadata: new Map() });
  } finally {
    await draft.close();
  }
}

export async function getObject(pool: Pool, key: string): Promise<Buffer | undefined> {
  const reader = await pool.namespace.objects.open(await bucketOf(pool, 'photos'), key);
  try {
    return reader && (await contentOfReader(reader));
  } finally {
    await reader?.close();
  }
}

/** Runs a job, and returns its result. */
export async function runJob<Result>(
  pool: Pool,
  kind: 'check' | 'scrub' | 'drain' | 'snapshot',
  options = {},
): Promise<Result> {
  await pool.jobs.start(kind, options);
  await until(`the job ${kind} has ended`, () => !pool.jobs.isActive(kind));
  const { state, message, result } = pool.jobs.status(kind);
  if (state !== 'done') throw new Error(`the job ${kind} is ${state}: ${message ?? ''}`);
  return result as Result;
}

/** Returns a view of etcd whose transactions first wait for `before`, which may also fail them. */
export function intercepted(kv: KeyValueStore, before: (writes: boolean) => Promise<void> | undefined): KeyValueStore {
  return {
    async transact(conditions, operations) {
      await before(operations.some((operation) => !('get' in operation)));
      return kv.transact(conditions, operations);
    },
    watch: kv.watch.bind(kv),
    grantLease: kv.grantLease.bind(kv),
    compact: kv.compact.bind(kv),
    endpoints: kv.endpoints.bind(kv),
    logEtcds: kv.logEtcds,
    isCompacted: kv.isCompacted.bind(kv),
    close: () => undefined,
  };
}

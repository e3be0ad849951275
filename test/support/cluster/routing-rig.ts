/**
 * Provides the S3 path of a cluster in one process: routers, peer listeners and the partitions' servers, over real
 * etcd. The partitions are pools in memory, and the test chooses their leaders.
 */
import { EventEmitter, once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { must } from '../../../src/base/assert.js';
import { systemClock, systemRandom, type Clock } from '../../../src/base/async/clock.js';
import type { OperatingError } from '../../../src/base/errors.js';
import type { ClusterView, NodeAddress } from '../../../src/cluster/api/cluster-view.js';
import type { KeyValueStore } from '../../../src/cluster/api/key-value.js';
import { leaderKey } from '../../../src/cluster/api/keys.js';
import { fencedLeadership } from '../../../src/cluster/etcd/fenced-leadership.js';
import { watchBuckets, type BucketLocator } from '../../../src/cluster/partitions/bucket-map.js';
import { listenForPeers } from '../../../src/cluster/peers/peer-listener.js';
import { Peers } from '../../../src/cluster/peers/peers.js';
import { startRouter, type RouterOptions } from '../../../src/cluster/routing/router.js';
import { startS3Server } from '../../../src/frontend/s3/server.js';
import { PartitionFront } from '../../../src/cluster/node/partition/front.js';
import type { S3Server } from '../../../src/frontend/s3/api/server.js';
import type { PoolObjects } from '../../../src/engine/objects/pool-objects.js';
import { KEY, USER } from '../../frontend/s3/server-rig.js';
import { openPool, type Pool, type Test } from '../../engine/namespace/fixture.js';
import { connectLoans } from '../../engine/partitioning/loans/rig.js';
import { MemoryStorage } from '../../engine/namespace/memory-storage.js';
import { run } from '../run.js';
import type { TestEtcd } from './etcd.js';

export const SECRET = Buffer.alloc(32, 7);
const log = (): void => undefined;

/** Returns a key and a self-signed certificate for the loopback address, in one PEM text. */
export async function selfSigned(): Promise<string> {
  const key = '-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout -';
  return (await run('openssl', `req -x509 ${key} -subj /CN=a -addext subjectAltName=IP:127.0.0.1`.split(' '))).stdout;
}

export class ManualView implements ClusterView {
  failure: OperatingError | undefined;
  halted = false;
  whyLeaderless: ClusterView['whyLeaderless'] = () => undefined;
  readonly #leaders = new Map<number, NodeAddress | undefined>();
  readonly #events = new EventEmitter().setMaxListeners(0);

  constructor(readonly partitions: number) {}

  leaderOf(partition: number): NodeAddress | undefined {
    return this.#leaders.get(partition);
  }

  isTaken(partition: number): boolean {
    return this.leaderOf(partition) !== undefined;
  }

  set(partition: number, leader: NodeAddress | undefined): void {
    this.#leaders.set(partition, leader);
    this.#events.emit('change');
  }

  async changed(signal: AbortSignal): Promise<void> {
    await once(this.#events, 'change', { signal }).catch(() => undefined);
  }
}

/** Its timers are the real ones, but a test can make it jump forward. */
export class JumpingClock implements Clock {
  jumpedMs = 0;
  readonly monotonicMs = (): number => systemClock.monotonicMs() + this.jumpedMs;
  readonly now: Clock['now'] = () => systemClock.now();
  readonly after: Clock['after'] = (delayMs, action) => systemClock.after(delayMs, action);
  readonly sleep: Clock['sleep'] = (delayMs) => systemClock.sleep(delayMs);
  readonly yield: Clock['yield'] = () => systemClock.yield();
}

export interface RigNode extends NodeAddress {
  readonly router: S3Server;
  /** The client of the user "main". It makes one attempt for each request. */
  readonly s3: S3;
  readonly peers: Peers;
  readonly buckets: BucketLocator;
}

export interface RigPartition {
  readonly pool: Pool;
  readonly store: PoolObjects;
  front?: PartitionFront;
  server?: S3Server;
  /** The partition's commits are not durable until this resolves. */
  durable: Promise<void>;
  /** Replaces the checkpoints that a move asks for. */
  checkpoint?: (() => Promise<void>) | undefined;
}

export interface RoutingRigOptions {
  readonly partitions?: number;
  readonly masterKey?: Buffer;
  /** The certificate that the clients trust. */
  readonly ca?: string;
  readonly router?: Partial<RouterOptions>;
}

let clusters = 0;

export class RoutingRig {
  readonly nodes: RigNode[] = [];
  readonly partitions: RigPartition[] = [];
  readonly view: ManualView;
  readonly clock = new JumpingClock();
  readonly #closing: (() => unknown)[] = [];

  private constructor(
    readonly kv: KeyValueStore,
    private readonly folder: string,
    private readonly options: RoutingRigOptions,
  ) {
    this.view = new ManualView(options.partitions ?? 1);
  }

  /** Starts two nodes. Partition N is led by node N modulo 2. */
  static async open(t: Test, etcd: TestEtcd, options: RoutingRigOptions = {}): Promise<RoutingRig> {
    const cluster = `routing${clusters}`;
    clusters++;
    const rig = new RoutingRig(await etcd.connect(cluster), await mkdtemp(join(tmpdir(), 'ostraka-')), options);
    t.teardown(async () => {
      for (const close of rig.#closing.reverse()) await close();
      await rm(rig.folder, { recursive: true });
    });
    for (let number = 0; number < rig.view.partitions; number++) {
      const pool = await openPool(
        { teardown: (close: () => unknown) => rig.#closing.push(close) },
        { storage: new MemoryStorage(1 << 20) },
      );
      rig.partitions.push({ pool, store: pool.namespace.objects, durable: Promise.resolve() });
    }
    connectLoans(rig.partitions.map(({ pool }) => pool));
    await rig.partition(0).store.accounts.addKey(USER, KEY);
    for (const name of ['a', 'b']) await rig.addNode(name);
    for (const number of rig.partitions.keys()) await rig.lead(number, number % 2);
    return rig;
  }

  node(number: number): RigNode {
    return must(this.nodes[number], 'the node exists');
  }

  partition(number: number): RigPartition {
    return must(this.partitions[number], 'the partition exists');
  }

  /** @param buckets replaces the router's copy of the bucket map */
  async addNode(name: string, buckets?: BucketLocator): Promise<RigNode> {
    const { kv, view, clock } = this;
    const socketOf = (partition: number, service: string): string =>
      join(this.folder, `${name}.${partition}.${service}`);
    const listener = await listenForPeers({ host: '127.0.0.1', port: 0, secret: SECRET, socketOf, log, clock });
    const peers = new Peers({ view, self: name, secret: SECRET, socketOf, clock });
    const watched = await watchBuckets({ kv, masterKey: this.options.masterKey, log });
    const address = {
      host: '127.0.0.1',
      port: 0,
      limits: { failures: 1_000_000 },
      clock: systemClock,
      random: systemRandom,
      log,
    };
    const router = await startRouter({ ...address, peers, buckets: buckets ?? watched, ...this.options.router });
    this.#closing.push(() => {
      const closed = Promise.all([router.close(), listener.close()]);
      peers.close();
      watched.close();
      return closed;
    });
    const node = {
      name,
      host: '127.0.0.1',
      port: listener.port,
      router,
      peers,
      buckets: watched,
      s3: this.client(router, KEY),
    };
    this.nodes.push(node);
    return node;
  }

  client({ url }: S3Server, { id, secret }: typeof KEY, sessionToken?: string): S3 {
    const credentials = {
      accessKeyId: id,
      secretAccessKey: secret,
      ...(sessionToken !== undefined && { sessionToken }),
    };
    const s3 = new S3({
      endpoint: url,
      region: 'us-east-1',
      credentials,
      forcePathStyle: true,
      requestHandler: { httpsAgent: { ca: this.options.ca } },
      maxAttempts: 1,
      defaultsMode: 'legacy',
    });
    this.#closing.push(() => s3.destroy());
    return s3;
  }

  /** Ends a leadership in etcd, without the knowledge of the leader or the routers. */
  async depose(number: number): Promise<void> {
    await this.kv.transact([], [{ delete: leaderKey(number) }]);
  }

  /** Lets a leader finish its requests, and leaves the partition without one. */
  async resign(number: number): Promise<void> {
    await this.partition(number).front?.drain();
    this.view.set(number, undefined);
    await this.depose(number);
  }

  async lead(number: number, nodeNumber: number): Promise<void> {
    const { kv } = this;
    const partition = this.partition(number);
    const node = this.node(nodeNumber);
    const { pool } = partition;
    await this.depose(number);
    const { revision } = await kv.transact([], [{ put: leaderKey(number), value: Buffer.from(node.name) }]);
    const leadership = fencedLeadership({ kv, partition: number, revision, clock: systemClock });
    const socketOf = (service: string): string => join(this.folder, `${node.name}.${number}.${service}`);
    const front = new PartitionFront({
      cluster: 'rig',
      leadership,
      kv,
      peers: node.peers,
      masterKey: this.options.masterKey,
      socketOf,
      nodeSocket: () => '',
      log,
    });
    this.#closing.push(() => front.drain().finally(() => leadership.close()));
    const store = front.wholeStore({
      dependencies: pool.namespace.rangeDependencies,
      checkpoint: () => partition.checkpoint?.() ?? pool.index.durable(),
      stepFiles: 4,
    });
    await front.attach({
      store: partition.store,
      durable: () => partition.durable,
      control: () => Promise.resolve(null),
    });
    const settings = { host: '127.0.0.1', port: 0, region: 'us-east-1', signatureV2: false };
    partition.server = await front.startS3(settings, (cluster) =>
      startS3Server({ ...settings, ...cluster, store, clock: systemClock, random: systemRandom, log }),
    );
    partition.front = front;
    this.view.set(number, node);
  }
}

/** A partition with its S3 server, and the router and the transfer worker of another node, all in one process. */
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { S3, type GetObjectCommandInput, type PutObjectCommandInput } from '@aws-sdk/client-s3';
import { must } from '../../../../src/base/assert.js';
import { systemClock, systemRandom, type Clock } from '../../../../src/base/async/clock.js';
import { guarded } from '../../../../src/cluster/log/guarded-stores.js';
import { watchBuckets } from '../../../../src/cluster/partitions/bucket-map.js';
import { Peers } from '../../../../src/cluster/peers/peers.js';
import type { DirectTransfers, TransferSockets } from '../../../../src/cluster/routing/direct-link.js';
import { startRouter } from '../../../../src/cluster/routing/router.js';
import { connectTransfer } from '../../../../src/cluster/routing/transfer-workers.js';
import type { EndedRequest } from '../../../../src/frontend/s3/api/audit.js';
import { createTransferServer } from '../../../../src/frontend/s3/direct/transfer-server.js';
import { startS3Server } from '../../../../src/frontend/s3/server.js';
import type { Pool } from '../../../../src/pool/pool.js';
import type { MemoryStores } from '../../../data/disk/object/memory-store.js';
import type { TestEtcd } from '../../../support/cluster/etcd.js';
import { TestPartition, until, type TestPartitionOptions } from '../../../support/cluster/partition.js';
import { JumpingClock, ManualView, SECRET } from '../../../support/cluster/routing-rig.js';
import type { Teardown } from '../../../support/pool.js';
import { LinkedStore } from '../../../support/simulated/linked-store.js';
import { KEY, ServerRig, USER, type Headers } from '../server-rig.js';

export const Bucket = 'photos';

export class DirectRig {
  pool!: Pool;
  linked!: LinkedStore;
  s3!: S3;
  port = 0;
  /** The router's ends of all transfers so far. */
  readonly sockets: TransferSockets[] = [];
  readonly ended: EndedRequest[] = [];
  /** The stores as the worker finds them. Each of its calls waits for `before`, and fails with it. */
  workerStores: MemoryStores;
  before: (call: 'create' | 'delete' | 'read', address: string) => Promise<void> | undefined = () => undefined;
  workerSocket: string;
  readonly workerClock = new JumpingClock();
  /** Speeds up the time-outs of the leader's server. */
  haste = 1;
  readonly #view = new ManualView(1);

  private constructor(
    readonly partition: TestPartition,
    private readonly closing: (() => unknown)[],
  ) {
    this.workerStores = partition.stores;
    this.workerSocket = join(partition.root, 'worker');
  }

  static async open(t: Teardown, etcd: TestEtcd, options?: TestPartitionOptions): Promise<DirectRig> {
    const closing: (() => unknown)[] = [];
    t.teardown(async () => {
      for (const close of closing.reverse()) await close();
    });
    const rig = new DirectRig(
      await TestPartition.create({ teardown: (close) => closing.push(close) }, etcd, options),
      closing,
    );
    await rig.lead('a');
    await rig.pool.namespace.objects.accounts.addKey(USER, KEY);
    await rig.#startNode();
    await rig.s3.createBucket({ Bucket });
    return rig;
  }

  /** Replaces the leader. The old one keeps its connections. */
  async lead(name: string): Promise<void> {
    const { root, log } = this.partition;
    const pool = await this.partition.lead(name);
    this.pool = pool;
    const linked = new LinkedStore(pool.namespace.objects, systemClock);
    this.linked = linked;
    const after: Clock['after'] = (delayMs, action) => systemClock.after(delayMs / this.haste, action);
    const server = await startS3Server({
      host: '',
      port: 0,
      region: 'us-east-1',
      signatureV2: false,
      store: linked.remote,
      random: systemRandom,
      log,
      clock: Object.assign(new JumpingClock(), { after }),
      audit: { record: (ended) => this.ended.push(ended) },
      partition: {
        socket: join(root, 's3'),
        url: '',
        prepare: () => Promise.resolve(),
        confirm: async () => pool.index.durable(),
      },
    });
    this.closing.push(() => server.close().then(() => linked.kill()));
  }

  async #startNode(): Promise<void> {
    const { root, kv, log } = this.partition;
    const worker = createTransferServer({
      clock: this.workerClock,
      random: systemRandom,
      log,
      connect: async (address) =>
        guarded(await this.workerStores.connect(address), (call) => this.before(call, address)),
    });
    await once(worker.listen(this.workerSocket), 'listening');
    const transfers: DirectTransfers = {
      offers: () => true,
      open: async (skipBytes) =>
        (this.sockets[this.sockets.length] = connectTransfer(this.workerSocket, this.sockets.length, skipBytes)),
    };
    this.#view.set(0, { name: 'node', host: '127.0.0.1', port: 1 });
    const peers = new Peers({ view: this.#view, self: 'node', secret: SECRET, socketOf: () => join(root, 's3') });
    const buckets = await watchBuckets({ kv, log });
    const router = await startRouter({
      host: '127.0.0.1',
      port: 0,
      clock: systemClock,
      random: systemRandom,
      log,
      peers,
      buckets,
      transfers,
      trustedProxies: ['127.0.0.1'],
    });
    this.port = Number(new URL(router.url).port);
    const credentials = { accessKeyId: KEY.id, secretAccessKey: KEY.secret };
    this.s3 = new S3({
      endpoint: router.url,
      region: 'us-east-1',
      credentials,
      forcePathStyle: true,
      maxAttempts: 1,
      defaultsMode: 'legacy',
    });
    // A customer key needs TLS.
    this.s3.middlewareStack.add(
      (next) => (args) => {
        (args.request as { headers: Record<string, string> }).headers['x-forwarded-proto'] = 'https';
        return next(args);
      },
      { step: 'deserialize' },
    );
    this.closing.push(async () => {
      this.s3.destroy();
      await router.close();
      for (const each of [peers, buckets, worker]) each.close();
    });
  }

  /** Returns the leader's record of a request. */
  async recordOf(id: unknown): Promise<EndedRequest> {
    const find = (): EndedRequest | undefined => this.ended.find((each) => each.id === id);
    await until('the request has ended', () => find() !== undefined);
    return must(find(), 'it was found');
  }

  /** Resolves with the bytes that have avoided the leader. */
  async put(
    Key: string,
    Body: PutObjectCommandInput['Body'],
    input: Partial<PutObjectCommandInput> = {},
  ): Promise<number> {
    const { $metadata } = await this.s3.putObject({ Bucket, Key, Body: Body ?? '', ...input });
    return (await this.recordOf($metadata.requestId)).notes.directBytes ?? 0;
  }

  /** Resolves like `put`, and fails unless the object has this content. */
  async get(Key: string, expected: Buffer, input: Partial<GetObjectCommandInput> = {}): Promise<number> {
    const { $metadata, Body } = await this.s3.getObject({ Bucket, Key, ...input });
    if (!expected.equals(await must(Body, 'it has a body').transformToByteArray())) {
      throw new Error(`${Key} has the wrong content`);
    }
    return (await this.recordOf($metadata.requestId)).notes.directBytes ?? 0;
  }

  sign(method: string, key: string, headers?: Headers): Headers {
    return ServerRig.prototype.sign.call(this, method, `/${Bucket}/${key}`, headers);
  }

  /** Resolves with a response that is not being read yet. */
  async send(method: string, key: string, headers = this.sign(method, key), body?: Buffer): Promise<IncomingMessage> {
    const outgoing = request({
      host: '127.0.0.1',
      port: this.port,
      method,
      path: `/${Bucket}/${key}`,
      headers,
      agent: false,
    });
    return ((await once(outgoing.end(body), 'response')) as [IncomingMessage])[0];
  }

  /** The shard records in all stores. */
  get records(): string[] {
    return [...this.partition.stores.all.values()]
      .flatMap((store) => store.keys('segments/'))
      .filter((key) => !/\/0+$/.test(key));
  }

  /** Makes the worker's writes wait, and resolves with the function that lets them go on once three of them do. */
  holdWrites(): Promise<() => void> {
    const waiting: (() => void)[] = [];
    this.before = (call) => (call === 'create' ? new Promise((resolve) => waiting.push(resolve)) : undefined);
    return until('the worker writes', () => waiting.length === 3).then(() => {
      this.before = () => undefined;
      return () => waiting.forEach((resume) => resume());
    });
  }
}

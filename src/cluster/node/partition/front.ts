/**
 * Connects the daemon of one partition with the rest of its cluster. It serves S3 to the routers and answers the other
 * partitions, keeps the bucket map and the accounts in step, and completes the control requests that concern more than
 * this partition.
 */
import { completeAnswers, fanOut, meaningFailure } from '../../../admin/api/fan-out.js';
import type { NodeDependencies } from './node-dependencies.js';
import type { RestOfCluster } from '../../../admin/api/operation-context.js';
import { type AnyRequest, type ParsedRequest, isChange } from '../../../admin/api/operation.js';
import { ControlClient } from '../../../admin/socket/control-client.js';
import { ControlRelay } from '../../../admin/socket/control-relay.js';
import { must } from '../../../base/assert.js';
import { systemClock, type Cancel } from '../../../base/async/clock.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { asOperatingError, OperatingError, orElse, refuse } from '../../../base/errors.js';
import type { PartitionLeadership } from '../../api/leadership.js';
import { partitionName } from '../../../pool/config/partition-name.js';
import type { FileServer } from '../../files/leader/file-server.js';
import { FILES_SERVICE } from '../../files/protocol.js';
import { BucketClaims } from '../../partitions/bucket-claims.js';
import { BucketMap } from '../../partitions/bucket-map.js';
import { CALL_SERVICE, PartitionCaller, serveCalls, type CallServer } from '../../partitions/calls.js';
import { introduceIfNew, type Templates } from '../../partitions/new-partition.js';
import { remoteSource, sourceMethods, type SourceMethods } from '../../partitions/remote-source.js';
import { CopiedAccounts, OwnedAccounts, type AccountsCopy } from '../../partitions/shared-accounts.js';
import { followUsage, ownUsage, type PartitionUsage } from '../../partitions/shared-usage.js';
import { AccountNotices } from '../../registry/account-notices.js';
import { listPartitions } from '../../registry/registry.js';
import { ConnectionPool } from '../../routing/connection-pool.js';
import { formatListen, type Listening } from '../../../pool/config/s3-settings.js';
import type { SigningChoice } from '../../../frontend/console/api/server.js';
import type { S3Response } from '../../../frontend/s3/api/exchange.js';
import {
  Misdirected,
  type BucketSummary,
  type OtherPartitions,
  type PartitionServing,
} from '../../../frontend/s3/api/partition.js';
import type { S3Server, S3ServerOptions } from '../../../frontend/s3/api/server.js';
import type { ApplicationRequest } from '../../../frontend/s3/api/application.js';
import { S3Error } from '../../../frontend/s3/protocol/errors.js';
import { createsBucket, type RequestUri } from '../../../frontend/s3/protocol/request-uri.js';
import type { Bucket, ObjectStore } from '../../../engine/namespace/api/object-store.js';
import type { MovedBuckets } from '../../../engine/namespace/api/snapshots.js';
import type { PoolObjects } from '../../../engine/objects/pool-objects.js';
import { forwardForOperator, forwardForUser } from './console-front.js';
import { defineEverywhere } from './definition-requests.js';
import { openFileServer, type MountedPartition } from './mount-service.js';
import type { SettingsFollower, SharedWithLeader } from './shared-settings.js';
import { serveLoans, type LoanServiceOptions } from '../../loans/loan-service.js';
import type { BucketRanges } from '../../ranges/bucket-ranges.js';
import { RangeService, type RangeServiceOptions } from '../../ranges/range-service.js';
import { backupScopes } from '../../../copies/backup/common/definitions.js';
import type { BackupCluster } from '../../../copies/backup/common/backup-context.js';
import { readPartition } from './read-partition.js';
import { LenderStores } from './lender-stores.js';
import { OPERATOR_SERVICE } from '../../../admin/servers/console-runner.js';
import { summariseBucket } from '../../../frontend/s3/api/partition.js';

/** The copies that read from other partitions at one time, which bounds their ranges to 128 MiB. */
const COPIES_MAX = 16;
/** A write that has run this long may not finish within the grace period of a handover. */
const SLOW_WRITE_MS = 5000;
/**
 * The longest that slow writes may put off a handover. With the grace period it stays below the five minutes that a
 * service has to stop.
 */
const HANDOVER_DELAY_MS = 180_000;
const HANDOVER_POLL_MS = 50;

export interface PartitionFrontOptions extends Pick<NodeDependencies, 'kv' | 'peers' | 'log'> {
  /** The name of the cluster. */
  readonly cluster: string;
  readonly leadership: PartitionLeadership;
  /** The master key of partition 0, if the cluster is encrypted. */
  readonly masterKey?: Uint8Array | undefined;
  /** Returns the path of the Unix socket on which this daemon offers a service. */
  readonly socketOf: (service: string) => string;
  /** The URL of this node's router. By default it is made from the S3 settings. */
  readonly publicUrl?: string | undefined;
  /** Returns the node's control socket for a partition. */
  readonly nodeSocket: (partition: number) => string;
  readonly shared?: SharedWithLeader;
  readonly refusal?: PartitionServing['refusal'];
}

/** The open partition. */
interface OpenPartition {
  readonly store: PoolObjects;
  readonly templates?: Templates;
  /** Resolves when all that was committed is durable. */
  readonly durable: () => Promise<void>;
  /** Answers a control request from this partition alone. */
  readonly control: (request: AnyRequest) => Promise<unknown>;
}

/** What the leaders ask each other. */
interface Methods extends SourceMethods, SettingsFollower {
  accounts(nothing: undefined): Promise<AccountsCopy>;
  partitions(nothing: undefined): Promise<number>;
  template(nothing: undefined): Promise<unknown>;
  buckets(nothing: undefined): Promise<BucketSummary[]>;
  openConsole(nothing: undefined): Promise<void>;
  bucket(name: string): Promise<Bucket | undefined>;
  control(request: AnyRequest): Promise<unknown>;
  usage(nothing: undefined): Promise<PartitionUsage>;
}

/**
 * Returns the partition that must answer an admin request. Returns undefined if the partition that was asked is the
 * right one, or can find that itself.
 * @throws OperatingError
 */
export async function routeToPartition(
  { operation: { route }, request }: ParsedRequest,
  map: Pick<BucketMap, 'lookUp'>,
): Promise<number | undefined> {
  if (route === 'accounts') return 0;
  if (typeof route !== 'object' || !('bucket' in route)) return undefined;
  const bucket = route.bucket(request);
  return bucket === undefined ? undefined : map.lookUp(bucket);
}

export class PartitionFront implements RestOfCluster, BackupCluster {
  readonly partition: number;
  /**
   * The relay to the node. It carries the requests of the console's operator and of the HTTP API, which go to the node
   * as those of a command do.
   */
  readonly node: ControlRelay;
  readonly shared: SharedWithLeader | undefined;
  /** The daemon sets this. It starts the service for the operator's files, whose code most leaders never need. */
  openConsole: (() => Promise<void>) | undefined;
  /** The daemon sets this. It applies the cluster's S3 settings, and returns the failure if it cannot. */
  followS3Settings: (() => Promise<OperatingError | undefined>) | undefined;
  readonly #operatorConnections: ConnectionPool;
  readonly #connections: ConnectionPool;
  readonly #options: PartitionFrontOptions;
  readonly #map: BucketMap;
  readonly #caller: PartitionCaller<Methods>;
  readonly #copies = new Semaphore(COPIES_MAX);
  #opened: OpenPartition | undefined;
  #ownedAccounts: OwnedAccounts | undefined;
  #copiedAccounts: CopiedAccounts | undefined;
  #isInFirstEtcd = false;
  #stopPolling: Cancel | undefined;
  #stopFollowingUsage: Cancel | undefined;
  #id: string | undefined;
  #calls: CallServer | undefined;
  #ranges: RangeService | undefined;
  #loans: CallServer | undefined;
  /** The running S3 server, and those that it has replaced while they finish their requests. */
  readonly #s3 = new Set<S3Server>();
  #files: FileServer | undefined;

  constructor(options: PartitionFrontOptions) {
    const { kv, peers, masterKey, leadership } = options;
    this.#options = options;
    this.#map = new BucketMap({ kv, masterKey });
    this.partition = leadership.partition;
    this.node = new ControlRelay(async (partition) => {
      const client = await ControlClient.connect(options.nodeSocket(partition));
      return client ?? refuse('ECONNRESET', 'the node is shutting down');
    });
    this.shared = options.shared;
    this.#operatorConnections = new ConnectionPool(peers, OPERATOR_SERVICE);
    this.#connections = new ConnectionPool(peers, 's3');
    this.#caller = new PartitionCaller(peers);
  }

  /** The numbers of the other partitions. */
  get #others(): number[] {
    return listPartitions(this.#options.peers.view).filter((number) => number !== this.partition);
  }

  /** Returns the store that requests must use, which has all keys of split buckets. It precedes `attach`. */
  wholeStore(options: Pick<RangeServiceOptions, 'dependencies' | 'checkpoint' | 'stepFiles'>): ObjectStore {
    const backups: RangeServiceOptions['backups'] = () => backupScopes(options.dependencies.metadataStore.index);
    this.#ranges = new RangeService({ ...this.#options, ...options, backups, map: this.#map, clock: systemClock });
    return this.ranges.store;
  }

  get ranges(): BucketRanges {
    return must(this.#ranges, 'the pool is open').ranges;
  }

  /** The daemon calls this once its pool is open, before it serves anything. @throws OperatingError */
  async attach(opened: OpenPartition): Promise<void> {
    const { leadership, socketOf, log } = this.#options;
    this.#opened = opened;
    const { store, durable } = opened;
    const copyTemplate = async (): Promise<void> =>
      opened.templates?.apply(await this.#caller.call(0, 'template', undefined));
    await introduceIfNew(
      leadership,
      (partition) => this.#caller.call(partition, 'partitions', undefined),
      copyTemplate,
    );

    const claims = new BucketClaims({ map: this.#map, leadership, buckets: store.buckets, durable, log });
    store.buckets.names = claims;
    await claims.reconcile();
    await this.#ranges?.start();

    const notices = new AccountNotices(this.#options.kv, leadership.partition, systemClock);
    if (leadership.partition === 0) {
      this.#ownedAccounts = new OwnedAccounts(store.accounts, leadership, notices, durable);
    } else {
      const copied = new CopiedAccounts(store.accounts, leadership, notices, () =>
        this.#caller.call(0, 'accounts', undefined),
      );
      this.#isInFirstEtcd = (await this.#options.kv.logEtcds?.of(leadership.partition)) === undefined;
      this.#copiedAccounts = copied;
      this.#stopPolling = copied.follow(this.#options.kv, systemClock);
    }

    const askUsage = (partition: number): Promise<PartitionUsage> => this.#caller.call(partition, 'usage', undefined);
    this.#stopFollowingUsage = followUsage(store.ownerQuotas, systemClock, () => this.#others, askUsage);
    this.#calls = await serveCalls(socketOf(CALL_SERVICE), this.#methods(opened));
    await this.#files?.listen();
  }

  /** Lends and borrows blobs. It precedes `attach`. @param name that of the cluster @throws OperatingError */
  async serveLoans(pool: LoanServiceOptions['pool'], name: string): Promise<void> {
    const stores = new LenderStores({ ...this.#options, name });
    this.#loans = await serveLoans({ ...this.#options, pool, stores });
  }

  /**
   * Takes over the sessions of the mounts, which are served from `attach` on. It precedes every change.
   * @param self the name of this node
   */
  async adoptMounts(mounted: MountedPartition, self: string): Promise<void> {
    const { socketOf, leadership, masterKey, log } = this.#options;
    this.#files = await openFileServer(mounted, {
      path: socketOf(FILES_SERVICE),
      self,
      keys: masterKey && new PoolKeys(masterKey),
      layouts: { partition: this.partition, find: (bucket) => this.ranges.findLayout(bucket) },
      confirm: () => leadership.confirm(),
      log,
    });
  }

  /** Starts an S3 server on the partition's Unix socket. The caller retires an earlier one. */
  async startS3(
    options: Listening,
    start: (cluster: Pick<S3ServerOptions, 'partition' | 'others'>) => Promise<S3Server>,
  ): Promise<S3Server> {
    const scheme = options.tls === undefined ? 'http' : 'https';
    const publicUrl = this.#options.publicUrl ?? `${scheme}://${formatListen(options)}`;
    const server = await start({ partition: this.serving('s3', publicUrl), others: this.others });
    this.#s3.add(server);
    void server.ended.then(() => this.#s3.delete(server));
    return server;
  }

  /** Returns what an HTTP server needs to serve the routers. */
  serving(service: string, url: string): PartitionServing {
    const { socketOf, refusal } = this.#options;
    return {
      socket: socketOf(service),
      url,
      refusal,
      prepare: (...target) => this.#prepare(...target),
      confirm: () => this.#confirm(),
    };
  }

  /** Asks another partition to run a request for the operator's files. @throws OperatingError */
  async delegate(
    partition: number,
    request: ApplicationRequest,
    headers: ApplicationRequest['headers'],
  ): Promise<S3Response> {
    await this.#caller.call(this.existing(partition), 'openConsole', undefined);
    return forwardForOperator(this.#options.peers, this.#operatorConnections, partition, request, headers);
  }

  /** @throws OperatingError ENOENT unless the cluster has this partition */
  existing(partition: number): number {
    if (partition < this.partitions()) return partition;
    return refuse('ENOENT', `the cluster has no partition ${partition}`);
  }

  /**
   * Asks another partition to run the S3 request of a console's user. Returns undefined if the request is this one's.
   * @throws S3Error
   */
  async forward(
    request: ApplicationRequest,
    { keyId, web }: SigningChoice,
    target: RequestUri,
    region: string,
  ): Promise<S3Response | undefined> {
    const { peers, leadership } = this.#options;
    const { accounts, buckets } = must(this.#opened, 'the pool is open').store;
    const isNew = createsBucket(request.method, target) && buckets.get(target.bucket) === undefined;
    let partition = await this.ranges.elsewhere(target.bucket, target.key);
    if (partition === undefined && isNew) partition = await this.#emptiest();
    if (partition === undefined || partition === leadership.partition) return undefined;

    await request.admit(keyId);
    const key =
      web === undefined
        ? accounts.accessKey(keyId)
        : { id: web.claims.keyId, secret: web.secret, sessionToken: web.text };
    if (key === undefined) throw new S3Error('InvalidAccessKeyId');
    return forwardForUser(peers, this.#connections, partition, { request, target, signing: { key, region } });
  }

  get others(): OtherPartitions {
    return {
      exist: async () => this.#others.length > 0,
      buckets: () => this.#otherBuckets(),
      source: (name) => this.#source(name),
    };
  }

  /**
   * Waits, for a bounded time, until the present writes have ended and no later one is slow. The server keeps serving
   * meanwhile. A download need not be waited for, because the next leader continues it.
   */
  async outlastSlowWrites(): Promise<void> {
    const askedMs = systemClock.monotonicMs();
    for (let nowMs = askedMs; nowMs < askedMs + HANDOVER_DELAY_MS; nowMs = systemClock.monotonicMs()) {
      const oldestWriteMs = Math.min(...[...this.#s3].map((server) => server.oldestWriteMs));
      const beganLater = oldestWriteMs > askedMs;
      const isRecent = oldestWriteMs > nowMs - SLOW_WRITE_MS;
      if (beganLater && isRecent) return;
      await systemClock.sleep(HANDOVER_POLL_MS);
    }
  }

  /** Finishes the S3 requests in progress, for a bounded time. The routers hold new ones for the next leader. */
  async drain(): Promise<void> {
    this.#ranges?.ranges.stop();
    await Promise.all([...this.#s3].map((server) => server.close()));
    await this.#files?.close();
    this.#stopPolling?.();
    this.#stopFollowingUsage?.();
    await this.#calls?.close();
    await this.#ranges?.close();
    await this.#loans?.close();
    this.#caller.close();
    this.#connections.close();
    this.#operatorConnections.close();
  }

  /**
   * Answers a control request for the entire cluster, as its route says.
   * @param answer answers it from this partition alone
   */
  async control(call: ParsedRequest, answer: (request: AnyRequest) => Promise<unknown>): Promise<unknown> {
    const { route } = call.operation;
    const request = call.request;
    const local = (): Promise<unknown> => answer(request);
    if (route === undefined || route === 'stores' || route === 'one' || route === 'each') return local();

    if (route !== 'accounts' && 'definition' in route) {
      const partitions = request.partitions ?? (this.partition === 0 ? 'all' : 'one');
      if (partitions === 'one') return local();
      return defineEverywhere(route, request, {
        count: () => this.partitions(),
        ask: (partition, sent) =>
          partition === this.partition ? this.#confirmAfter(answer(sent)) : this.ask(partition, sent),
      });
    }

    if (route !== 'accounts' && 'merge' in route) {
      // This partition comes first, so that a request that it refuses changes no other.
      const own = await this.#answerLocally(local);
      const ask = async (each: number): Promise<unknown> => {
        if (each === this.partition) return own;
        return this.#caller.call(each, 'control', request).catch((thrown: unknown) => {
          return route.unanswered?.(each, asOperatingError(thrown), request) ?? meaningFailure(thrown);
        });
      };
      const coverage = await fanOut({ partitions: () => [this.partition, ...this.#others], order: 'together' }, ask);
      return route.merge(completeAnswers(coverage, isChange(call) ? 'Repeat it for the others.' : ''), request);
    }

    // A bucket that is created in a partition other than 0 stays there.
    const placesNewBucket =
      route !== 'accounts' && route.creates === true && route.bucket(request) !== undefined && this.partition === 0;
    let partition = await routeToPartition(call, this.#map);
    if (partition === undefined && placesNewBucket) partition = await this.#emptiest();
    if (partition !== undefined && partition !== this.partition) return this.ask(partition, request);
    return this.#answerLocally(local).catch((thrown: unknown) => {
      // The request concerns another partition's key of a split bucket.
      if (thrown instanceof Misdirected && route !== 'accounts' && route.creates !== true) {
        return this.ask(thrown.partition, request);
      }
      throw thrown;
    });
  }

  ask(partition: number, request: AnyRequest): Promise<unknown> {
    return this.#caller.call(this.existing(partition), 'control', request, false);
  }

  /** Returns the number of the other partition whose pool has this name, if there is one. */
  partitionNamed(pool: string, cluster: string): number | undefined {
    return this.#others.find((partition) => partitionName(cluster, partition) === pool);
  }

  async #answerLocally(local: () => Promise<unknown>): Promise<unknown> {
    await this.#copiedAccounts?.refresh();
    return this.#confirmAfter(local());
  }

  byLoad(): Promise<number[]> {
    const { view } = this.#options.peers;
    return this.#map.byLoad(
      listPartitions(view).filter((each) => each === this.partition || view.leaderOf(each) !== undefined),
    );
  }

  /** Returns the partition for a new bucket. */
  async #emptiest(): Promise<number> {
    const [emptiest] = await this.byLoad();
    return emptiest ?? this.partition;
  }

  partitions(): number {
    return this.#options.peers.view.partitions;
  }

  async id(): Promise<string> {
    const { kv, cluster } = this.#options;
    if (this.#id === undefined) {
      const { membership } = await readPartition(kv, cluster, 0);
      this.#id = membership.poolId;
    }
    return this.#id;
  }

  async otherBuckets(): Promise<string[]> {
    const lists = await Promise.all(
      this.#others.map((partition) => this.#caller.call(partition, 'buckets', undefined).catch(orElse([]))),
    );
    const names = lists.flat().map(({ name }) => name);
    return [...new Set(names)];
  }

  async mapRevision(): Promise<number> {
    const { entries } = await this.#map.readAll();
    return entries.reduce((latest, { modRevision }) => Math.max(latest, modRevision), 0);
  }

  movedBuckets(): MovedBuckets {
    return this.ranges.moved((partition, name) => this.#caller.call(partition, 'bucket', name));
  }

  partitionOf(bucket: string): Promise<number | undefined> {
    return this.#map.lookUp(bucket);
  }

  async bucketsOf(user: string): Promise<string[]> {
    const buckets = await this.#otherBuckets();
    return buckets.filter(({ owner }) => owner === user).map(({ name }) => name);
  }

  async #prepare(bucket: string, key?: string): Promise<void> {
    const partition = await this.ranges.elsewhere(bucket, key);
    if (partition !== undefined) throw new Misdirected(bucket, partition);
    await this.#copiedAccounts?.refresh();
  }

  /** A commit is visible before it is in etcd, and another leader may have taken over. */
  async #confirm(): Promise<void> {
    const { leadership } = this.#options;
    // The requests that begin and those that end then share one call to etcd.
    const shared = this.#isInFirstEtcd ? this.#copiedAccounts?.readRevision() : undefined;
    await Promise.all([must(this.#opened, 'the pool is open').durable(), shared ?? leadership.confirm()]);
  }

  /** An error reveals as much of the partition's state as a result does. */
  #confirmAfter<T>(answer: Promise<T>): Promise<T> {
    return answer.finally(() => this.#confirm());
  }

  async #otherBuckets(): Promise<BucketSummary[]> {
    const lists = await Promise.all(
      this.#others.map((partition) => this.#caller.call(partition, 'buckets', undefined)),
    );
    // Each partition of a split bucket has a copy of it.
    const byName = new Map(lists.flat().map((bucket) => [bucket.name, bucket]));
    return [...byName.values()].filter(({ name }) => !this.#opened?.store.buckets.get(name));
  }

  async #source(name: string): ReturnType<OtherPartitions['source']> {
    const caller = this.#caller;
    const partition = await this.ranges.elsewhere(name);
    if (partition === undefined) return undefined;
    const bucket = await caller.call(partition, 'bucket', name);
    if (bucket === undefined) return undefined;

    const source: SourceMethods = {
      head: (wanted) => caller.call(partition, 'head', wanted),
      marker: (wanted) => caller.call(partition, 'marker', wanted),
      bySourceId: (wanted) => caller.call(partition, 'bySourceId', wanted),
      open: (wanted) => caller.call(partition, 'open', wanted),
      parts: (wanted) => caller.call(partition, 'parts', wanted),
      read: (wanted) => caller.call(partition, 'read', wanted),
    };
    return { bucket, store: remoteSource(source, this.#copies) };
  }

  #methods({ store, control, templates }: OpenPartition): Methods {
    const source = sourceMethods(this.ranges.store);
    const summaries = (): BucketSummary[] => store.buckets.all().map(summariseBucket);
    return {
      // What `open` has confirmed does not change, so its parts and ranges need no confirmation.
      ...source,
      head: (name) => this.#confirmAfter(source.head(name)),
      marker: (name) => this.#confirmAfter(source.marker(name)),
      bySourceId: (name) => this.#confirmAfter(source.bySourceId(name)),
      open: (name) => this.#confirmAfter(source.open(name)),
      accounts: () =>
        this.#ownedAccounts?.copy() ??
        Promise.reject(new OperatingError('EINVAL', 'only partition 0 has the accounts')),
      partitions: () => this.#confirmAfter(Promise.resolve(this.#options.peers.view.partitions)),
      template: () => this.#confirmAfter(Promise.resolve(templates?.read())),
      openConsole: async () => this.openConsole?.(),
      followSettings: async () => {
        await this.shared?.refresh();
        const failure = await this.followS3Settings?.();
        if (failure !== undefined) throw failure;
      },
      buckets: () => this.#confirmAfter(Promise.resolve(summaries())),
      bucket: (name) => this.#confirmAfter(Promise.resolve(store.buckets.get(name))),
      control: (request) => this.#answerLocally(() => control(request)),
      usage: () => Promise.resolve(ownUsage(store.ownerQuotas)),
    };
  }
}

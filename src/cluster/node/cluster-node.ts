/**
 * The process that makes a machine a node of a cluster. It follows or leads some partitions, accepts its peers, routes
 * S3 requests, and answers on the control sockets of the partitions' pools. ../../cluster/README.md describes the
 * design.
 */
import { setMaxListeners } from 'node:events';
import { rm } from 'node:fs/promises';
import { withoutReach } from '../../admin/api/reach.js';
import { RECEIVERS_MAX } from '../../admin/monitoring/alerts/limits.js';
import { sendAlert } from '../../admin/monitoring/alerts/send.js';
import type { NodeAddress } from '../api/cluster-view.js';
import { OUTAGE_CHECK_MS } from '../limits.js';
import { Heartbeats } from '../peers/heartbeats.js';
import { OutageAlert } from './outage-alert.js';
import type { NodeDependencies } from './partition/node-dependencies.js';
import { ControlAudit } from '../../admin/api/control-audit.js';
import type { Origin, ControlService, StopProgress } from '../../admin/api/operation-context.js';
import { type OperationCall, isChange } from '../../admin/api/operation.js';
import { nodeMountpoint, saveNodeMounts } from '../../admin/client/node-mount-client.js';
import { operations } from '../../admin/operations.js';
import { ControlClient } from '../../admin/socket/control-client.js';
import { ControlRelay } from '../../admin/socket/control-relay.js';
import { ControlServer } from '../../admin/socket/control-server.js';
import { stayReachable } from '../../admin/socket/reachable.js';
import { must } from '../../base/assert.js';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { createCipher } from '../../base/crypto/message-cipher.js';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import { asOperatingError, isErrno, OperatingError, refuse } from '../../base/errors.js';
import { packageVersion } from '../../base/package-root.js';
import { Task } from '../../base/tasks/task.js';
import type { KeyValueStore } from '../api/key-value.js';
import { partitionName } from '../../pool/config/partition-name.js';
import { awaitEtcd, connectEtcd } from '../etcd/connect.js';
import { watchBuckets } from '../partitions/bucket-map.js';
import { FILES_SERVICE } from '../files/protocol.js';
import { listenForPeers } from '../peers/peer-listener.js';
import { Peers } from '../peers/peers.js';
import { heartbeatMs, watchForDeadLeaders } from '../registry/dead-leaders.js';
import { OPTIONAL_FEATURES } from '../../data/disk/identity/features.js';
import { rememberFeatures } from '../registry/node-features.js';
import type { AliveRecord } from '../registry/records.js';
import { listPartitions } from '../registry/registry.js';
import { ReplicaPlacer } from '../registry/replica-placer.js';
import { readClusterReport } from '../registry/report.js';
import { watchCluster, type WatchedCluster } from '../registry/watch-cluster.js';
import type { ConsoleSettings } from '../../pool/config/console-settings.js';
import { partitionFolders, serviceSocket } from '../../pool/config/cluster-settings.js';
import { ensureFolder, linkSocket, poolPaths, unlinkSocket, writePid } from '../../pool/config/folders.js';
import { findDefinition, readDefinition, type PoolDefinition } from '../../pool/config/pool-definition.js';
import type { S3Settings } from '../../pool/config/s3-settings.js';
import type { S3Report } from '../../admin/monitoring/api/server-report.js';
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import { AdminLog } from '../../admin/monitoring/audit/admin-log.js';
import { closeAll, type Closing } from '../../pool/pool.js';
import { updateDefinition } from './definitions.js';
import { reportHalted } from './halted-report.js';
import { NodeConsole } from './node-console.js';
import { PartitionRole, type RoleOptions } from './partition-role.js';
import {
  deletePartitionReplica,
  followPartition,
  hasPartitionReplica,
  type PartitionOnNode,
} from './partition/follow.js';
import { routeToPartition } from './partition/front.js';
import { takeLocalLock } from './partition/local-lock.js';
import { partitionKeys } from './partition/partition-keys.js';
import { saveReplica } from './partition/save-replica.js';
import { sharedReceivers } from './partition/shared-settings.js';
import { Presence } from './presence.js';
import { Replica } from './replica.js';
import { RouterService } from './router-service.js';
import { Standby } from './standby.js';
import { changeStores, type AskLeader } from './store-requests.js';
import { SystemDisk } from './system-disk.js';
import { clusterStatus } from './whole/cluster-status.js';
import { RECORDS_SERVICE } from './whole/node-records.js';
import { STORE_SERVICE, storeSocket, WholeClusterService } from './whole/whole-cluster.js';
import { listNodeVersions, refuseOutdatedNodes } from '../registry/releases.js';
import { retry, steady } from '../../base/tasks/backoff.js';
import {
  ignoreInCleanup,
  ignoreOptionalStep,
  ignoreReportedElsewhere,
  ignoreUntilRetry,
} from '../../base/expected-errors.js';

/** How often the node checks that it still belongs to the cluster, and whether the shared settings have changed. */
const MEMBER_CHECK_MS = 500;
/** How often it looks whether its system disk takes writes. */
const DISK_CHECK_MS = 2000;
/** How often it copies the partitions' lists of stores to its pool definitions. */
const DEFINITIONS_MS = 30_000;
/**
 * How many replicas it loads at a time in place of their holders. The last running node would otherwise load all at
 * once.
 */
const STAND_IN_LOADS_MAX = 2;

export interface NodeOptions extends Pick<NodeDependencies, 'folders' | 'cluster' | 'log'> {
  /** The definition of partition 0. */
  readonly definition: PoolDefinition;
  readonly keys: PoolKeys | undefined;
  /** A command waits for the start, and can report a failure. Otherwise the node keeps trying to reach etcd. */
  readonly attended: boolean;
  readonly progress: (text: string) => void;
}

interface Components {
  readonly kv: KeyValueStore;
  readonly view: WatchedCluster;
  readonly buckets: Awaited<ReturnType<typeof watchBuckets>>;
  readonly relay: ControlRelay;
  readonly router: RouterService;
  readonly web: NodeConsole;
  readonly whole: WholeClusterService;
}

function namePartitions(partitions: readonly number[]): string {
  if (partitions.length === 0) return 'no partition';
  const noun = partitions.length === 1 ? 'partition' : 'partitions';
  return `${noun} ${partitions.join(', ')}`;
}

export class ClusterNode {
  /** Resolves when the node begins to stop. */
  readonly closing: Promise<void>;
  readonly stopped: Promise<void>;
  /** After a restart request: the command that starts the next process. */
  nextCommand: readonly string[] | undefined;
  readonly #options: NodeOptions;
  readonly #closers: Closing[] = [];
  readonly #controls: ControlServer[] = [];
  readonly #controlClosers: Closing[] = [];
  readonly #roles: PartitionRole[] = [];
  #components: Components | undefined;
  #growth: Task | undefined;
  #stopping = false;
  #beginClosing: () => void = () => undefined;

  constructor(options: NodeOptions) {
    this.#options = options;
    this.closing = new Promise((resolve) => (this.#beginClosing = resolve));
    this.stopped = this.closing.then(() => closeAll(this.#closers));
  }

  /** The URL of the node's S3 server, if it runs. */
  get endpoint(): string | undefined {
    return this.#components?.router.server?.url;
  }

  /** Describes the node in one line. */
  get summary(): string {
    const { cluster } = this.#options;
    const led = this.#partitionsWhere((role) => role.serves);
    const { view, router } = this.#components ?? {};
    const shared = [
      view?.failure,
      view?.halted === true ? view.whyLeaderless(0) : undefined,
      router?.failure,
      this.#growth?.failure,
    ];
    const failures = [...shared.map((error) => error?.message), ...this.#roles.map(({ failure }) => failure)];
    const distinctFailures = new Set(failures.filter((text) => text !== undefined));
    return [`Node ${cluster.node.name} leads ${namePartitions(led)}`, ...distinctFailures].join('; ');
  }

  /** @throws OperatingError after closing everything that it had opened */
  async start(): Promise<void> {
    try {
      await this.#open();
    } catch (error) {
      await this.stop().catch(ignoreInCleanup);
      throw error;
    }
  }

  /** Hands the node's partitions over, finishes its requests and leaves the cluster until the next start. */
  stop(): Promise<void> {
    this.#stopping = true;
    this.#beginClosing();
    return this.stopped;
  }

  /** Sends the pending answers and closes the control connections. */
  async endControl(): Promise<void> {
    await Promise.all(this.#controls.map((control) => control.close()));
  }

  async #open(): Promise<void> {
    const { folders, cluster, keys, log } = this.#options;
    const lock = await takeLocalLock(folders, cluster.name, 'node');
    this.#closers.push(() => lock.close());
    for (const { run } of [folders, partitionFolders(folders)]) await ensureFolder(run, true);

    const kv = await connectEtcd(cluster.etcd, cluster.name, { log });
    this.#closers.push(() => kv.close());
    const view = await this.#reachEtcd(kv);
    this.#closers.push(() => view.close());
    this.#checkMembership(view);
    await this.#checkReleases(view);

    const { name: self, listen } = cluster.node;
    const socketOf = (partition: number, service: string): string | undefined => {
      if (service === STORE_SERVICE) return storeSocket(folders, cluster);
      const isOffered = service === RECORDS_SERVICE || this.#roles[partition]?.serves === true;
      if (!isOffered) return undefined;
      return serviceSocket(partitionFolders(folders), this.#poolOf(partition), service);
    };
    const listener = await listenForPeers({
      ...listen,
      socketOf,
      log,
      clock: systemClock,
      heartbeatMs: heartbeatMs(view.registry.config.leaseSeconds),
      get secret() {
        return view.secret;
      },
    });
    this.#closers.push(() => listener.close());
    // A removed node stops, but its mounts do not. The mounts of the other nodes connect again.
    view.onChange(() => listener.endOutdated(FILES_SERVICE));
    const peers = new Peers({
      view,
      self,
      socketOf,
      get secret() {
        return view.secret;
      },
    });
    this.#closers.push(() => peers.close());

    const buckets = await watchBuckets({ kv, masterKey: keys?.exportMaster(), log });
    this.#closers.push(() => buckets.close());
    const consoleSettings = (): ConsoleSettings | undefined =>
      this.#components ? this.#components.web.settings : this.#options.definition.console;
    const router = new RouterService({ ...this.#options, kv, view, peers, buckets, consoleSettings });
    this.#closers.push(() => router.stop());
    await router.start();
    if (router.failure !== undefined && this.#options.attended) throw router.failure;

    const routes = (): boolean => !this.#stopping && router.failure === undefined;
    const web = new NodeConsole({
      ...this.#options,
      self,
      view,
      peers,
      buckets,
      routes,
      status: () => clusterStatus(kv, view, peers),
    });
    this.#closers.push(() => web.stop());
    await web.start();
    const relay = new ControlRelay(async (partition, connection) =>
      ControlClient.over(await peers.connect(partition, 'control', connection)),
    );
    const whole = new WholeClusterService({
      ...this.#options,
      kv,
      view,
      peers,
      followSettings: () => router.catchUp(),
    });
    this.#closers.push(() => whole.stop());
    await whole.start();
    this.#components = { whole, web, kv, view, buckets, relay, router };
    this.#closers.push(() => closeAll(this.#controlClosers));
    await this.#takeRoles(kv, view, await packageVersion());

    const placer = new ReplicaPlacer(kv, systemClock, self);
    const heartbeats = new Heartbeats(peers, 1000 * view.registry.config.leaseSeconds);
    const silenceMs = (node: NodeAddress): number | undefined => heartbeats.silenceMs(node);
    this.#closers.push(
      () => heartbeats.close(),
      watchForDeadLeaders({ kv, view, self, silenceMs, clock: systemClock, log }),
      repeatEvery(systemClock, MEMBER_CHECK_MS, () =>
        placer.update(view.failure ? undefined : view.registry).catch(ignoreUntilRetry),
      ),
      repeatEvery(systemClock, MEMBER_CHECK_MS, () =>
        rememberFeatures(kv, view.registry, self).catch(ignoreUntilRetry),
      ),
      repeatEvery(systemClock, MEMBER_CHECK_MS, () => this.#stopUnlessMember(view)),
      repeatEvery(systemClock, MEMBER_CHECK_MS, async () => void (await router.followCluster())),
      repeatEvery(systemClock, DEFINITIONS_MS, () => this.#updateDefinitions()),
    );
    this.#watchForOutage(view);
    log('info', `node ${self} of cluster ${cluster.name} is running`);
  }

  #watchForOutage(view: WatchedCluster): void {
    const { cluster, definition, keys, log } = this.#options;
    const stopping = new AbortController();
    setMaxListeners(RECEIVERS_MAX, stopping.signal);
    const alert = new OutageAlert({
      node: cluster.node.name,
      view,
      clock: systemClock,
      receivers: () => sharedReceivers(view.registry, keys),
      send: (receiver, event) => sendAlert(receiver, definition, event, stopping.signal),
    });
    const step = (): Promise<void> => alert.check();
    const task = new Task(
      { name: 'outage', what: 'reporting an outage', effect: 'writes', everyMs: OUTAGE_CHECK_MS, step },
      { clock: systemClock, log },
    );
    task.start();
    this.#closers.push(() => {
      stopping.abort();
      return task.stop();
    });
  }

  async #reachEtcd(kv: KeyValueStore): Promise<WatchedCluster> {
    const { attended, progress } = this.#options;
    return awaitEtcd(() => watchCluster(kv, systemClock), attended ? undefined : progress);
  }

  /** An unattended start waits until the outdated nodes have stopped. @throws OperatingError EPROTO */
  async #checkReleases(view: WatchedCluster): Promise<void> {
    const { attended, cluster, progress } = this.#options;
    const check = async (): Promise<void> => refuseOutdatedNodes(listNodeVersions(view.registry), cluster.node.name);
    await retry(systemClock, steady(MEMBER_CHECK_MS), check, (thrown) => {
      if (!attended) progress(`Waiting, because ${asOperatingError(thrown).message}`);
      return !attended;
    });
  }

  /** @throws OperatingError EPERM if the node has been removed, or another machine has taken its name */
  #checkMembership({ registry }: WatchedCluster): void {
    const { name, node } = this.#options.cluster;
    if (registry.nodes.get(node.name)?.id === node.id) return;
    throw new OperatingError('EPERM', `this machine is no longer node "${node.name}" of cluster "${name}"`, {
      hint:
        `Run "ostraka cluster join ${name}" to join again, ` +
        `or "ostraka cluster leave ${name}" to forget the cluster.`,
    });
  }

  #stopUnlessMember(view: WatchedCluster): void {
    try {
      this.#checkMembership(view);
    } catch (error) {
      this.#options.log('warn', `stopping: ${asOperatingError(error).message}`);
      this.stop().catch(ignoreInCleanup);
    }
  }

  /** Returns what the other nodes should know about this one now. */
  #aliveRecord(view: WatchedCluster, disk: SystemDisk, version: string): AliveRecord {
    const record: AliveRecord = {
      pid: process.pid,
      version,
      features: [...OPTIONAL_FEATURES],
      endpoint: this.endpoint ?? null,
      upToDate: this.#partitionsWhere((role) => role.upToDate),
      replicas: this.#partitionsWhere((role) => role.hasReplica),
    };
    if (disk.full) record.full = true;
    if (view.halted) {
      const hasAllRoles = this.#growth !== undefined;
      record.halted = hasAllRoles && this.#roles.every(({ halted }) => halted);
    }
    return record;
  }

  async #takeRoles(kv: KeyValueStore, view: WatchedCluster, version: string): Promise<void> {
    const { cluster, keys, log } = this.#options;
    const self = cluster.node.name;
    const disk = new SystemDisk(this.#options.folders.state);
    this.#closers.push(repeatEvery(systemClock, DISK_CHECK_MS, () => disk.check()));

    const presence = new Presence({
      kv,
      name: self,
      leaseSeconds: view.registry.config.leaseSeconds,
      describe: () => this.#aliveRecord(view, disk, version),
      log,
    });
    this.#closers.push(
      () => presence.close(),
      view.onChange(() => presence.expectChanges()),
    );
    view.ownObstacle = (partition) => presence.failure ?? this.#roles[partition]?.obstacle;

    // A daemon that is starting should have the processors to itself.
    const isWanted = (): boolean =>
      !view.halted &&
      this.#roles.some(({ follows }) => follows) &&
      this.#roles.every(({ follows, serves }) => follows || serves);
    const hasForeignStores = cluster.etcd.membersFile === undefined;
    const standby = new Standby(
      { keys, hasForeignStores, silenceMs: view.registry.config.leaseSeconds * 1000 },
      isWanted,
    );
    this.#closers.push(() => standby.close());
    this.#closers.push(async () => {
      presence.expectChanges();
      await Promise.all(this.#roles.map((role) => role.stop()));
    });

    const mayStandIn = (): boolean =>
      !disk.full && this.#roles.filter((role) => role.loadsAsStandIn).length < STAND_IN_LOADS_MAX;
    const round = (): Promise<void> =>
      this.#openPartitions({ self, kv, view, presence, standby, disk, mayStandIn, log });
    const opening = round();
    this.#closers.push(() => opening.catch(ignoreReportedElsewhere).then(() => this.#growth?.stop()));
    await opening;
    this.#growth = new Task(
      { name: 'growth', what: 'opening a new partition', effect: 'writes', everyMs: MEMBER_CHECK_MS, step: round },
      { clock: systemClock, log },
    );
    this.#growth.start();
  }

  /** Gives each partition that the node does not know yet a definition, a control socket and a role. */
  async #openPartitions(shared: Omit<RoleOptions, 'partition' | 'pool' | 'replica'>): Promise<void> {
    const { folders, cluster, keys, log } = this.#options;
    const { kv, view } = shared;
    for (let partition = this.#roles.length; !this.#stopping; partition++) {
      const pool = this.#poolOf(partition);
      if (partition >= view.partitions) {
        // An etcd that was rolled back may have forgotten a partition, whose replica must still be saved.
        if (!view.halted) return;
        const forgotten = await findDefinition(folders, pool);
        if (forgotten?.cluster?.name !== cluster.name) return;
      } else if (partition === this.#controls.length) {
        await this.#openControl(kv, partition);
      }

      const partitionOnNode = async (): Promise<PartitionOnNode> => ({
        folders,
        kv,
        log,
        keys: partitionKeys(keys, partition),
        definition: await readDefinition(folders, pool),
      });
      const definition = await readDefinition(folders, pool);
      const hasReplica = await hasPartitionReplica(folders, definition).catch(ignoreReportedElsewhere);
      const replica = new Replica({
        folders,
        pool,
        log,
        // If the folder cannot be read, the attempt to follow reports that.
        exists: hasReplica ?? true,
        delete: async (isUnneeded) => deletePartitionReplica(await partitionOnNode(), isUnneeded),
        follow: async () => followPartition(await partitionOnNode()),
        save: async (signal) => saveReplica(await partitionOnNode(), signal),
      });
      this.#roles.push(new PartitionRole({ ...shared, partition, pool, replica }));
    }
  }

  async #openControl(kv: KeyValueStore, partition: number): Promise<void> {
    const { folders, cluster, log } = this.#options;
    // A further etcd that is down or empty must not keep the node from serving the other partitions.
    const logEtcd = await kv.logEtcds?.of(partition);
    const known = logEtcd === undefined ? undefined : await findDefinition(folders, this.#poolOf(partition));
    const definition =
      known?.cluster?.name === cluster.name ? known : await updateDefinition(folders, kv, cluster, partition);

    const paths = poolPaths(folders, definition.name);
    await writePid(folders, definition.name);
    const control = await ControlServer.open(paths.socket, operations, (call) => this.#handle(partition, call));
    this.#controls.push(control);
    await linkSocket(folders, definition).catch(ignoreOptionalStep);

    const stopChecks = stayReachable(control, folders, definition.name, log);
    this.#controlClosers.push(async () => {
      stopChecks();
      control.stopListening();
      await rm(paths.pid, { force: true });
      await unlinkSocket(folders, definition);
    });
  }

  async #updateDefinitions(): Promise<void> {
    const { folders, cluster } = this.#options;
    const { kv, view } = must(this.#components, 'the node is running');
    for (const partition of listPartitions(view)) {
      await updateDefinition(folders, kv, cluster, partition).catch(ignoreUntilRetry);
    }
  }

  #partitionsWhere(test: (role: PartitionRole) => boolean): number[] {
    return this.#roles.flatMap((role, partition) => (test(role) ? [partition] : []));
  }

  #poolOf(partition: number): string {
    return partitionName(this.#options.cluster.name, partition);
  }

  /** @param asked the partition on whose socket the request arrived */
  async #handle(asked: number, call: OperationCall): Promise<unknown> {
    const { view, buckets } = must(this.#components, 'the node is running');
    const { operation, request } = call;
    if (this.#stopping && operation.whileStopping !== true) {
      throw new OperatingError('ECONNRESET', 'the node is shutting down');
    }
    if (request.only_partitions !== undefined && request.all_partitions !== true) {
      refuse('EINVAL', 'the request has "only_partitions" without "all_partitions"');
    }
    if (request.all_partitions !== undefined || request.on_host !== undefined) return this.#reach(asked, call);
    if (operation.on === 'service') {
      const run = (): unknown => operation.run(this.#service(asked), request, call);
      const isAuditedHere = isChange(call) && operation.audit?.byLeader !== true;
      return isAuditedHere ? this.#runAudited(call, run) : run();
    }

    const ask: AskLeader = (partition, work) => this.#askLeader(partition, call, work);
    if (operation.route === 'stores') {
      return changeStores(request, asked, view, ask).finally(() => this.#updateDefinitions());
    }
    const owner = await routeToPartition(call, buckets);
    return ask(owner ?? asked, (leader) => leader.forward(request));
  }

  /** Answers a request for all partitions, or for the store of a host. */
  #reach(asked: number, call: OperationCall): Promise<unknown> {
    const { view, whole } = must(this.#components, 'the node is running');
    const { all_partitions: isForAll, on_host: host } = call.request;
    const plain = { ...call, request: withoutReach(call.request) };
    if (isForAll !== true) {
      if (typeof host !== 'string') return this.#handle(asked, plain);
      // The store's own audit log is no part of the cluster's.
      return this.#runAudited(call, () => whole.askStore(host, plain));
    }
    // Each of these means one place. The same inode number is another file in each partition.
    const single = ['on_host', 'bucket', 'ino', 'file', 'files', 'points'].find(
      (field) => call.request[field] !== undefined,
    );
    if (single !== undefined) refuse('EINVAL', `the request has both "all_partitions" and "${single}"`);
    return whole.tasks.begin(plain, (ended) => ({
      count: () => view.partitions,
      only: call.request.only_partitions as readonly number[] | undefined,
      ask: (partition, request) => {
        const operation = must(operations.get(request.verb), 'the request has an operation');
        return this.#handle(partition, { operation, request, connection: ended, caller: call.caller });
      },
    }));
  }

  /**
   * @throws OperatingError the leader's error; ENOTCONN if there is no leader; ECONNRESET if the leader changed during
   * the request
   */
  async #askLeader<T>(partition: number, origin: Origin, work: (leader: ControlClient) => Promise<T>): Promise<T> {
    const { relay } = must(this.#components, 'the node is running');
    const leader = await relay.clientOf(partition, origin);
    try {
      return await work(leader);
    } catch (error) {
      if (!isErrno(error, 'ECONNRESET')) throw error;
      leader.close();
      throw new OperatingError('ECONNRESET', `the leader of partition ${partition} changed before it answered`, {
        hint: 'The command may have taken effect. Check that, and run it again if necessary.',
        cause: error,
      });
    }
  }

  #service(asked: number): ControlService {
    const { kv, view, router, web, whole } = must(this.#components, 'the node is running');
    return {
      status: async (origin) => {
        const ofLeader = await this.#statusOf(asked, view, origin);
        const report = await this.#withMount(asked, ofLeader);
        return {
          ...report,
          daemon_pid: process.pid,
          s3: router.report,
          console: web.report,
          cluster: this.#placeOf(asked, view),
        };
      },
      writers: async () => {
        await saveNodeMounts(this.#options.folders, this.#options.cluster.name, asked);
        return { mountpoint: null, paths: [] };
      },
      release: () => true,
      restart: (command) => {
        this.nextCommand = command;
        return this.stop().then(() => true);
      },
      stop: () => this.stop().then(() => ({ stalled_disks: [], durable: true, served: true })),
      stopProgress: () => this.#stopProgress(),
      configureS3: (settings) => this.#configureS3(settings),
      configureWebsites: (settings) => router.configureWebsites(settings),
      configureConsole: (settings) => web.configure(settings).then(() => web.report),
      login: (origin) =>
        web.login(() => this.#askLeader(0, origin, (leader) => leader.request({ verb: 'console-login' }))),
      clusterReport: () => readClusterReport(kv),
      whole,
    };
  }

  async #configureS3(settings: S3Settings | undefined): Promise<S3Report | null> {
    const { router, whole } = must(this.#components, 'the node is running');
    await router.change(settings);
    const unconfirmed = settings === undefined ? [] : await whole.spreadSettings();
    const { report } = router;
    if (report === null || unconfirmed.length === 0) return report;
    return { ...report, unconfirmed };
  }

  /** Records a request that the node carries out itself. The leaders record the others. */
  #runAudited(call: OperationCall, action: () => unknown): Promise<unknown> {
    const { folders, cluster, keys, log } = this.#options;
    const failed = ({ message }: OperatingError): void => log('warn', `the audit log cannot be written: ${message}`);
    const cipher = createCipher('audit', { keys, random: systemRandom });
    const adminLog = new AdminLog(poolPaths(folders, cluster.name).audit, systemClock, failed, cipher);
    return new ControlAudit(adminLog).run(call, action);
  }

  #placeOf(partition: number, view: WatchedCluster): StatusReport['cluster'] {
    const { name, node } = this.#options.cluster;
    return {
      name,
      partition,
      partitions: view.partitions,
      node: node.name,
      leader: view.leaderOf(partition)?.name ?? null,
    };
  }

  /** A halted cluster has no leader to ask. */
  async #statusOf(partition: number, view: WatchedCluster, origin: Origin): Promise<StatusReport> {
    try {
      return await this.#askLeader(partition, origin, (leader) => leader.request({ verb: 'status' }));
    } catch (error) {
      const { folders } = this.#options;
      const { rollback } = view.registry;
      if (rollback === undefined) throw error;
      return reportHalted(folders, await readDefinition(folders, this.#poolOf(partition)), rollback);
    }
  }

  /** Adds this node's mount of the partition to the leader's status. */
  async #withMount(partition: number, report: StatusReport): Promise<StatusReport> {
    const mountpoint = await nodeMountpoint(this.#options.folders, this.#poolOf(partition));
    if (mountpoint === null) return report;
    const state = report.state === 'read-only' ? 'read-only' : 'mounted';
    return { ...report, mountpoint, state };
  }

  #stopProgress(): StopProgress {
    const step = this.#stopping ? 'closing' : 'serving';
    return { step, dirty_bytes: 0, unsynced_bytes: 0, changes: 0, late_disks: [], opened_for: 'serving' };
  }
}

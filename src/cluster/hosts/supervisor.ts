/**
 * The process that runs a host. Each duty is a task of its own, so that one that fails or hangs leaves the others
 * working. None needs etcd to start what the host ran before, since etcd itself needs a majority of the hosts after a
 * power cut.
 */
import { writeFile } from 'node:fs/promises';
import type { Server } from 'node:https';
import { isDeepStrictEqual } from 'node:util';
import { completeAnswers, fanOut } from '../../admin/api/fan-out.js';
import { smartWarnings } from '../../admin/monitoring/events/conditions.js';
import { systemClock } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { ConditionVariable, within } from '../../base/async/waiting.js';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import { allSettled, asOperatingError, OperatingError, refuse } from '../../base/errors.js';
import { ignoreCodes, ignoreInCleanup, ignoreReportedElsewhere } from '../../base/expected-errors.js';
import type { Log } from '../../base/log.js';
import { steady } from '../../base/tasks/backoff.js';
import { Task } from '../../base/tasks/task.js';
import { type Lease, textPrefixEnd } from '../api/key-value.js';
import { HOST_STATES_PREFIX, HOSTS_PREFIX } from '../api/keys.js';
import { partitionName, storePool } from '../../pool/config/partition-name.js';
import { RegularRead, watchKeys } from '../api/regular-read.js';
import { activeHosts, type HostList, type HostState } from '../registry/hosts.js';
import { encodeRegistryRecord } from '../registry/records.js';
import { findRegistry, listPartitions, readRegistry } from '../registry/registry.js';
import { ensureFolder } from '../../pool/config/folders.js';
import { findDefinition, storeS3Settings } from '../../pool/config/pool-definition.js';
import { DEFAULT_REGION } from '../../pool/config/s3-settings.js';
import { onStopSignal } from '../../pool/process/stop-signals.js';
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import { joinCluster } from '../node/membership.js';
import { takeLocalLock } from '../node/partition/local-lock.js';
import { readHostKeyPair, serveAdmission } from './machine/admission.js';
import { ensureCertificate, revokeHosts } from './machine/certificates.js';
import { HostConnection } from './machine/connection.js';
import { LossScrubs } from './loss-scrubs.js';
import { releaseDeadMember } from './etcd/dead-member.js';
import { checkMember, checkRelease, followMembers, needsVote, otherVoters, reclaimSpace } from './etcd/member.js';
import { type TunnelProxy, startTunnelProxy } from '../../base/net/tunnel-proxy.js';
import { ensureEtcd, hasEtcdData, stopEtcd } from './etcd/process.js';
import { prepareUpgrade } from './etcd/upgrade.js';
import {
  etcdSettings,
  type Host,
  knownHosts,
  type HostAddress,
  servicePort,
  readHost,
  rememberHosts,
  serviceUrl,
} from './machine/host.js';
import { deleteFirstSlots, findSlots, receiveKeys, rememberKeyFile, type StoredKey } from './machine/keys.js';
import { HOST_LEASE_SECONDS, ROUND_MS, USAGE_REPORT_MS } from './machine/limits.js';
import { applyMoves, followMoves, type HostMove, pendingMoves, writeMoves } from './moves.js';
import { admitToStore, askPool, freeRemovedShards, startPool, stopPool } from './machine/pools.js';
import { findProcess, mayBeRunning, pidFile } from './machine/processes.js';
import { restoreZone } from './set-up.js';
import { HostStoreWatch } from './store-watch.js';

/** While its connection to etcd is steady, a host renews its lease after this time. Two renewals may then fail. */
const HOST_RENEWAL_MS = 2500;
/** How often a host looks at its certificate, and at the files of a member of etcd that is running. */
const FILES_CHECK_MS = 10_000;
/** How often a host looks at that. A full etcd refuses all changes meanwhile. */
const SPACE_CHECK_MS = 15_000;
/** How often a host whose store has lost data asks whether the partitions can be scrubbed. */
const LOSS_CHECK_MS = 5000;
/** How often a host asks its member of etcd, which may hang while its process runs. */
const MEMBER_CHECK_MS = 10_000;
/** How often a host compares its installed etcd with the members. Either changes only with an upgrade. */
const RELEASE_CHECK_MS = 300_000;
/** How often a locked host tries its stored key again, whose file system may be mounted late. */
const UNLOCK_RETRY_MS = 15_000;
/** How often a host looks whether the key slots, or its key for the boot, have changed. */
const KEY_CHECK_MS = 30_000;

/** Stops the services in the order in which they need each other. */
export async function stopServices(host: Host): Promise<void> {
  try {
    await stopPool(host, host.cluster).finally(() => stopPool(host, storePool(host.cluster)));
  } finally {
    await stopEtcd(host);
  }
}

/**
 * Returns the store's finding that it has lost data. What it lacks for want of disks may return, and does not count.
 */
function lastingLoss({ problems }: StatusReport): string | undefined {
  const lacksDisks = problems.some(({ code, health }) => code === 'disks-missing' && health === 'failing');
  if (lacksDisks) return undefined;
  return problems.find(({ code }) => code === 'blobs-lost')?.message;
}

class Supervisor {
  /** A pool is started once, so that `ostraka stop` keeps its meaning. */
  readonly started = new Set<string>();
  readonly tasks: readonly Task[];
  admission: Server | undefined;
  lease: Lease | undefined;
  /** The keys of an encrypted cluster, once a command or a stored key has unlocked it. */
  keys: PoolKeys | undefined;
  /** Lets the member of etcd reach the others under their former addresses (README.md). */
  proxy: TunnelProxy | undefined;
  #unlockFailure: { readonly error: OperatingError; readonly atMs: number } | undefined;
  #isEncrypted = false;
  #cannotVote = false;
  #freedVersion = 0;
  /** The list has this host's present address. */
  #isAnnounced = false;
  /** Keeps two tasks from starting etcd at once. */
  readonly #etcdStarts = new Mutex();
  /** The versions of the list that the revocations and the store's keys follow. */
  #revokedVersion: number | undefined;
  #admittedVersion = 0;
  /** The store's finding that it has lost data. */
  #loss: string | undefined;
  readonly #scrubs = new LossScrubs(systemClock);
  readonly #store: HostStoreWatch;
  #reported = { text: '', atMs: 0 };
  #certificateCheckedMs = -Infinity;
  #etcd: { readonly pid?: number | undefined; readonly checkedMs: number } = { checkedMs: -Infinity };
  readonly #hostsRead: RegularRead;
  readonly #renewal: RegularRead;
  readonly #releaseCheck: Task;
  /** Every active host was running when the list was last read. */
  #areAllRunning = false;

  constructor(
    private readonly host: Host,
    private readonly connection: HostConnection,
    private list: HostList | undefined,
    private moves: readonly HostMove[],
    private readonly storedKey: StoredKey,
    private readonly log: Log,
  ) {
    this.#store = new HostStoreWatch(host);
    this.#hostsRead = new RegularRead(connection.kv, systemClock);
    this.#renewal = new RegularRead(connection.kv, systemClock, HOST_RENEWAL_MS);
    const task = (what: string, step: () => Promise<unknown>, everyMs = ROUND_MS): Task =>
      new Task(
        { name: what, what, effect: 'writes', everyMs, retry: steady(ROUND_MS), step },
        { clock: systemClock, log },
      );
    this.#releaseCheck = task('checking the release of etcd', () => this.#checkRelease(), RELEASE_CHECK_MS);
    this.tasks = [
      task('keeping the certificates', () => this.#keepCertificates()),
      task('running etcd', () => this.#etcdStarts.enqueue(() => this.#runEtcd())),
      task('following the list of hosts', () => this.#hostsRead.ifDue(() => this.#followHosts())),
      task('checking the member of etcd', () => checkMember(connection), MEMBER_CHECK_MS),
      task('replacing a dead member of etcd', () => this.#releaseDeadMember(), MEMBER_CHECK_MS),
      this.#releaseCheck,
      task('preparing the next release of etcd', () => this.#prepareUpgrade(), MEMBER_CHECK_MS),
      task('freeing the shards of removed hosts', () => this.#freeRemoved(), LOSS_CHECK_MS),
      task('checking the key for the next boot', () => this.#checkStoredKey(), KEY_CHECK_MS),
      task('running the store', () => this.#runStore()),
      task('running the node', () => this.#runNode()),
      task("reclaiming etcd's space", () => reclaimSpace(connection, log), SPACE_CHECK_MS),
      task("having the store's lost data rebuilt", () => this.#scrubAfterLoss(), LOSS_CHECK_MS),
      task('reporting', () => this.#report()),
    ];
  }

  get state(): string | undefined {
    return this.list?.hosts.find(({ id }) => id === this.host.id)?.state;
  }

  /** Starts the tasks. @param signal ends the watch of the hosts */
  start(signal: AbortSignal): void {
    const keys = { start: HOSTS_PREFIX, end: textPrefixEnd(HOSTS_PREFIX) };
    void watchKeys({ kv: this.connection.kv, clock: systemClock, ...keys, signal }, () => this.#hostsRead.expire());
    for (const task of this.tasks) task.start(0);
  }

  async #releaseDeadMember(): Promise<void> {
    if (!this.#areAllRunning) await releaseDeadMember(this.connection, this.log);
  }

  async #keepCertificates(): Promise<void> {
    const { host, list } = this;
    const nowMs = systemClock.now().seconds * 1000;
    const version = list?.version ?? 0;
    if (this.#revokedVersion !== version) {
      const removed = list?.hosts.filter(({ state }) => state === 'removed') ?? [];
      const removedIds = removed.map(({ id }) => id);
      await revokeHosts(host, removedIds, nowMs);
      this.#revokedVersion = version;
    }

    if (systemClock.monotonicMs() - this.#certificateCheckedMs < FILES_CHECK_MS) return;
    const wasRenewed = await ensureCertificate(host, nowMs);
    if (wasRenewed) {
      this.log('info', "the host's certificate was renewed");
      this.admission?.setSecureContext(await readHostKeyPair(host));
    }
    this.admission ??= await serveAdmission(host, this.log);
    this.#certificateCheckedMs = systemClock.monotonicMs();
  }

  /** Once the founder has seen a list, an empty directory means lost data, and not a new cluster. */
  async #runEtcd(): Promise<void> {
    const { pid, checkedMs } = this.#etcd;
    const isRecent = systemClock.monotonicMs() - checkedMs < FILES_CHECK_MS;
    if (isRecent && this.connection.kv.isSteady === true && pid !== undefined && mayBeRunning(pid)) return;

    if (await hasEtcdData(this.host)) {
      const needsProxy = this.moves.some(({ id }) => id !== this.host.id);
      if (needsProxy && this.proxy === undefined) {
        // A member that has outlived the last supervisor still uses the proxy of that one.
        await stopEtcd(this.host);
        this.proxy = await startTunnelProxy((authority) => this.#placeOfPeer(`https://${authority}`));
      }
      await ensureEtcd(this.host, this.log, { members: [], proxy: this.proxy?.url, kv: this.connection.kv });
    } else if (this.host.plan !== undefined && (await knownHosts(this.host)) === undefined) {
      await ensureEtcd(this.host, this.log);
    }
    this.#etcd = { pid: await findProcess(this.host, 'etcd'), checkedMs: systemClock.monotonicMs() };
    if (this.#etcd.pid === pid) return;
    this.#hostsRead.expire();
    this.#releaseCheck.retry();
  }

  async #followHosts(): Promise<void> {
    const { hosts, left } = await followMoves(this.connection, this.moves);
    this.#isAnnounced = true;
    this.list = hosts.list;
    this.#areAllRunning = activeHosts(hosts.list).every(({ id }) => hosts.states.has(id));
    await rememberHosts(this.host, hosts.list);
    if (this.state === 'removed') return;
    const isSettled = await followMembers(this.connection, hosts, this.log);
    // No watch reports a change of the members.
    if (!isSettled || this.moves.length > 0) this.#hostsRead.expire();
    if (left.length === this.moves.length) return;
    if (left.length === 0 && this.proxy !== undefined) {
      await this.connection.exclusively(() => this.#endProxy()).catch(ignoreCodes('EBUSY'));
      return;
    }
    await writeMoves(this.host, left);
    this.moves = left;
  }

  #placeOfPeer(url: string): HostAddress | undefined {
    const isAt = (place: HostAddress): boolean => serviceUrl(place, 'etcdPeers') === url;
    const move = this.moves.find(({ from, to }) => isAt(from) || isAt(to));
    const place = move?.to ?? this.list?.hosts.find(isAt);
    return place && { host: place.host, port: servicePort(place, 'etcdPeers') };
  }

  /** Restarts the member while all others answer. The caller holds the lock. */
  async #endProxy(): Promise<void> {
    const { host, connection } = this;
    const { away } = await otherVoters(connection.etcd);
    if (away.length > 0) return;
    await this.#etcdStarts.enqueue(async () => {
      await stopEtcd(host);
      await writeMoves(host, []);
      this.moves = [];
      this.proxy?.close();
      this.proxy = undefined;
    });
  }

  async #checkRelease(): Promise<void> {
    const failure = await checkRelease(this.connection).catch(asOperatingError);
    // Another task reports that etcd does not answer.
    if (failure?.code === 'ENOTCONN') return;
    this.#cannotVote = failure !== undefined;
    if (failure === undefined) return;
    // During an upgrade, a host that needs no member may be ahead of the members.
    const isHarmless = failure.code === 'EAGAIN' && !(await needsVote(this.connection));
    if (!isHarmless) throw failure;
  }

  async #prepareUpgrade(): Promise<void> {
    if (this.#etcd.pid !== undefined) await prepareUpgrade(this.host, this.connection.kv);
  }

  async #freeRemoved(): Promise<void> {
    const { host, list } = this;
    if (list?.version !== this.#admittedVersion || list.version === this.#freedVersion) return;
    await freeRemovedShards(host, list, () => this.tasks.some(({ stopped }) => stopped));
    this.#freedVersion = list.version;
  }

  /** Trying a passphrase is costly, so a failure is not repeated in every round. */
  async #unlocked(): Promise<PoolKeys> {
    await deleteFirstSlots(this.connection.kv);
    if (this.keys !== undefined) return this.keys;
    const atMs = systemClock.monotonicMs();
    const last = this.#unlockFailure;
    if (last !== undefined && atMs - last.atMs < UNLOCK_RETRY_MS) throw last.error;
    const slots = (await findSlots(this.connection)) ?? refuse('ENOENT', 'etcd has no key slots');
    try {
      return await this.storedKey.unlock(slots);
    } catch (thrown) {
      const { code, message } = asOperatingError(thrown);
      const error = new OperatingError(
        code,
        `${message}. Unlock the host with "ostraka cluster start ${this.host.cluster}"`,
      );
      this.#unlockFailure = { error, atMs };
      throw error;
    }
  }

  /** A command on another host may have removed that key from the cluster. */
  async #checkStoredKey(): Promise<void> {
    const { cluster } = this.host;
    if (!this.#isEncrypted || !this.started.has(cluster)) return;
    // Another task reports that etcd does not answer.
    const slots = await findSlots(this.connection).catch(ignoreReportedElsewhere);
    if (slots === undefined) return;
    await this.storedKey.verify(slots).catch((thrown: unknown) => {
      const { code, message } = asOperatingError(thrown);
      refuse(
        code,
        `${message}. Give "ostraka cluster start ${cluster}" a valid --credential, or --key-file with --remember-key-file`,
      );
    });
  }

  async #runStore(): Promise<void> {
    const { host, list } = this;
    const pool = storePool(this.host.cluster);
    if (!this.started.has(pool)) await startPool(host, pool);
    this.started.add(pool);
    if (list === undefined || list.version === this.#admittedVersion) return;
    await askPool(host, pool, (client) => admitToStore(client, list));
    this.#admittedVersion = list.version;
  }

  async #runNode(): Promise<void> {
    const { host, connection } = this;
    const { folders, cluster, name } = host;
    if (this.started.has(cluster) || this.state === undefined || !this.#isAnnounced) return;
    const registry = await findRegistry(connection.kv);
    if (registry === undefined) return;

    const definition = await findDefinition(folders, cluster);
    const node = registry.nodes.get(name);
    const own = definition?.cluster?.node;
    const hasJoined = definition?.s3 !== undefined && node?.id === own?.id;
    if (!hasJoined && this.state !== 'active') return;
    const port = servicePort(host, 'node');
    const listen = { host: host.bind, port };
    const hasAddress = node?.host === host.host && node.port === port && isDeepStrictEqual(own?.listen, listen);
    if (!hasJoined || !hasAddress) {
      const zone = await restoreZone(connection);
      await joinCluster(folders, connection.kv, {
        cluster,
        etcd: etcdSettings(host),
        name,
        listen,
        zone,
        host: host.host,
        port,
      });
      const { s3, keyFile } = await readHost(folders, cluster);
      if (definition?.s3 === undefined) {
        if (keyFile !== undefined) await rememberKeyFile(host, keyFile);
        await storeS3Settings(folders, cluster, { ...s3, region: DEFAULT_REGION, signatureV2: false });
      }
    }
    this.#isEncrypted = registry.config.encrypted;
    await startPool(host, cluster, this.#isEncrypted ? () => this.#unlocked() : undefined);
    this.started.add(cluster);
  }

  /** Only the partitions can rebuild what the store has lost, and they learn of it by reading. */
  async #scrubAfterLoss(): Promise<void> {
    const { host, connection } = this;
    const loss = this.#loss;
    if (loss === undefined) return this.#scrubs.clear();
    const { config } = await readRegistry(connection.kv);
    const scrub = async (partition: number): Promise<void> => {
      const pool = partitionName(host.cluster, partition);
      if (!this.#scrubs.isDue(pool, loss)) return;
      await askPool(host, pool, async (client) => {
        // A run in progress may have passed those shards.
        const { job } = await client.request({ verb: 'job', kind: 'scrub', action: 'status' });
        if (['running', 'waiting', 'paused'].includes(job.state)) return;
        await client.request({ verb: 'job', kind: 'scrub', action: 'start' });
        this.#scrubs.started(pool, loss);
        this.log('warn', `the store has lost data, so pool "${pool}" is scrubbed`);
      });
    };
    completeAnswers(await fanOut({ partitions: () => listPartitions(config), order: 'together' }, scrub));
  }

  #describe(status: StatusReport | undefined): HostState {
    const dataDisks = status?.disks.filter(({ role }) => role === 'data') ?? [];
    const disks = dataDisks.map((disk) => ({
      path: disk.path,
      state: disk.state,
      size_bytes: disk.present ? disk.size_bytes : null,
      used_bytes: disk.present ? disk.used_bytes : null,
    }));

    const problems = status?.problems.map(({ message }) => message) ?? ['its store does not answer'];
    problems.push(...dataDisks.flatMap(smartWarnings));
    // The last task is the reporting itself, whose failure is over if this report arrives.
    for (const { spec, failure } of this.tasks.slice(0, -1)) {
      if (failure) problems.push(`${spec.what} failed: ${failure.message}.`);
    }

    const obeys = Math.min(this.#revokedVersion ?? 0, this.#admittedVersion);
    return { obeys, cannotVote: this.#cannotVote, health: status?.health ?? 'unknown', disks, problems };
  }

  async #keepLease(): Promise<void> {
    const renewed = await this.lease?.renew();
    if (renewed === true) return;
    this.lease = await this.connection.kv.grantLease(HOST_LEASE_SECONDS);
    this.#reported.text = '';
  }

  async #report(): Promise<void> {
    const { host, connection } = this;
    if (this.state === undefined || !this.#isAnnounced) return;
    await this.#renewal.ifDue(() => this.#keepLease());

    const status = await this.#store.status();
    if (status !== undefined) this.#loss = lastingLoss(status);
    const state = this.#describe(status);

    // The text leaves out the use of the disks, which changes all the time.
    const text = JSON.stringify({ ...state, disks: state.disks.map((each) => each.state) });
    const atMs = systemClock.monotonicMs();
    if (text === this.#reported.text && atMs - this.#reported.atMs < USAGE_REPORT_MS) return;
    const { lease } = this;
    const put = { put: HOST_STATES_PREFIX + host.id, value: encodeRegistryRecord(state) };
    await connection.kv.transact([], [lease === undefined ? put : { ...put, lease }]);
    this.#reported = { text, atMs };
  }
}

/**
 * Runs until SIGTERM, or until the host is removed, and then stops its services. SIGUSR2 starts the pools that do not
 * run.
 */
export async function superviseHost(
  stored: Host,
  log: Log,
  storedKey: StoredKey,
  ready: () => Promise<void> | undefined,
): Promise<void> {
  let stopping = false;
  let startsPools = false;
  const changed = new ConditionVariable();
  onStopSignal(() => {
    stopping = true;
    changed.notify();
  });
  process.on('SIGUSR2', () => {
    startsPools = true;
    changed.notify();
  });

  const lock = await takeLocalLock(stored.folders, `${stored.cluster}.host`, 'node');
  await ensureFolder(stored.folders.run, true);
  const moves = await pendingMoves(stored);
  const host = await applyMoves(stored, moves);
  await ensureCertificate(host, systemClock.now().seconds * 1000);
  const connection = await HostConnection.open(host);
  const supervisor = new Supervisor(host, connection, await knownHosts(host), moves, storedKey, log);
  const keyServer = await receiveKeys(host, (keys) => (supervisor.keys = keys));
  await writeFile(pidFile(host, 'host'), `${process.pid}\n`);
  const ending = new AbortController();
  if (supervisor.state !== 'removed') supervisor.start(ending.signal);
  await ready();

  const stopLooking = repeatEvery(systemClock, ROUND_MS, () => changed.notify());
  while (!stopping && supervisor.state !== 'removed') {
    await changed.wait();
    if (startsPools) supervisor.started.clear();
    startsPools = false;
  }

  log('info', stopping ? 'stopping' : 'stopping: this host has been removed from the cluster');
  stopLooking();
  ending.abort();
  await allSettled(supervisor.tasks.map((task) => task.stop()));
  supervisor.admission?.close().closeAllConnections();
  const revoking = supervisor.lease?.revoke().catch(ignoreInCleanup);
  await within(systemClock, ROUND_MS, Promise.resolve(revoking));
  connection.close();
  await stopServices(host).catch((thrown: unknown) =>
    log('error', `the host did not stop cleanly: ${asOperatingError(thrown).message}`),
  );
  supervisor.proxy?.close();
  await keyServer.close();
  await lock.close();
}

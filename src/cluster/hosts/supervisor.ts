/**
 * The process that runs a host. Each duty is a task of its own, so that one that fails or hangs leaves the others
 * working. None needs etcd to start what the host ran before, since etcd itself needs a majority of the hosts after a
 * power cut.
 */
import { writeFile } from 'node:fs/promises';
import type { Server } from 'node:https';
import { requestStatus } from '../../admin/client/pool-status.js';
import { systemClock } from '../../base/async/clock.js';
import { within } from '../../base/async/waiting.js';
import { allSettled, asOperatingError, ignoreFailure } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { steady } from '../../base/tasks/backoff.js';
import { Task } from '../../base/tasks/task.js';
import type { Lease } from '../api/key-value.js';
import { HOST_STATES_PREFIX } from '../api/keys.js';
import { partitionNames } from '../../pool/config/partition-name.js';
import type { HostList, HostState } from '../registry/hosts.js';
import { encodeRecord } from '../registry/records.js';
import { findRegistry, readRegistry } from '../registry/registry.js';
import { ensureFolder } from '../../pool/config/folders.js';
import { findDefinition, storeS3Settings } from '../../pool/config/pool-definition.js';
import { DEFAULT_REGION } from '../../pool/config/s3-settings.js';
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import { joinCluster } from '../node/membership.js';
import { takeLocalLock } from '../node/partition/local-lock.js';
import { keyPairOf, serveAdmission } from './admission.js';
import { ensureCertificate, revokeHosts } from './certificates.js';
import { Connection } from './connection.js';
import { releaseDeadMember } from './dead-member.js';
import { checkMember, ensureEtcd, followMembers, hasEtcdData, reclaimSpace, stopEtcd } from './etcd-member.js';
import { etcdSettings, knownHosts, portOf, readHost, rememberHosts, storePool, type Host } from './host.js';
import {
  HEALTHY_STORE_MS,
  HOST_LEASE_SECONDS,
  LOSS_CHECK_MS,
  MEMBER_CHECK_MS,
  ROUND_MS,
  SPACE_CHECK_MS,
  STORE_ANSWER_MS,
  USAGE_REPORT_MS,
} from './limits.js';
import { admitToStore, askPool, startPool, stopPool } from './pools.js';
import { pidFile } from './processes.js';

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
  /** The versions of the list that the revocations and the store's keys follow. */
  #revokedVersion: number | undefined;
  #admittedVersion = 0;
  /** The store's finding that it has lost data, and the one for which each partition was last scrubbed. */
  #loss: string | undefined;
  readonly #scrubbed = new Map<string, string>();
  #lastAnswer: { readonly status: StatusReport | undefined; readonly atMs: number } | undefined;
  #reported = { text: '', atMs: 0 };

  constructor(
    private readonly host: Host,
    private readonly connection: Connection,
    private list: HostList | undefined,
    private readonly log: Log,
  ) {
    const task = (what: string, step: () => Promise<unknown>, everyMs = ROUND_MS): Task =>
      new Task(
        { name: what, what, effect: 'writes', everyMs, retry: steady(ROUND_MS), step },
        { clock: systemClock, log },
      );
    this.tasks = [
      task('keeping the certificates', () => this.#keepCertificates()),
      task('running etcd', () => this.#runEtcd()),
      task('following the list of hosts', () => this.#followHosts()),
      task('checking the member of etcd', () => checkMember(connection), MEMBER_CHECK_MS),
      task('replacing a dead member of etcd', () => releaseDeadMember(connection, log), MEMBER_CHECK_MS),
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

    const wasRenewed = await ensureCertificate(host, nowMs);
    if (wasRenewed) {
      this.log('info', "the host's certificate was renewed");
      this.admission?.setSecureContext(await keyPairOf(host));
    }
    this.admission ??= await serveAdmission(host, this.log);
  }

  /** Once the founder has seen a list, an empty directory means lost data, and not a new cluster. */
  async #runEtcd(): Promise<void> {
    if (await hasEtcdData(this.host)) {
      await ensureEtcd(this.host, this.log, []);
    } else if (this.host.plan !== undefined && (await knownHosts(this.host)) === undefined) {
      await ensureEtcd(this.host, this.log);
    }
  }

  async #followHosts(): Promise<void> {
    const hosts = await this.connection.hosts();
    this.list = hosts.list;
    await rememberHosts(this.host, hosts.list);
    if (this.state !== 'removed') await followMembers(this.connection, hosts, this.log);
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
    if (this.started.has(cluster) || this.state === undefined) return;
    const registry = await findRegistry(connection.kv);
    if (registry === undefined) return;

    const definition = await findDefinition(folders, cluster);
    const hasJoined = definition?.s3 !== undefined && registry.nodes.get(name)?.id === definition.cluster?.node.id;
    if (!hasJoined) {
      if (this.state !== 'active') return;
      const port = portOf(host, 'node');
      const etcd = etcdSettings(host);
      await joinCluster(folders, connection.kv, {
        cluster,
        etcd,
        name,
        listen: { host: host.bind, port },
        host: host.host,
        port,
      });
      const { s3 } = await readHost(folders, cluster);
      await storeS3Settings(folders, cluster, definition?.s3 ?? { ...s3, region: DEFAULT_REGION, signatureV2: false });
    }

    await startPool(host, cluster);
    this.started.add(cluster);
  }

  /** Only the partitions can rebuild what the store has lost, and they learn of it by reading. */
  async #scrubAfterLoss(): Promise<void> {
    const { host, connection } = this;
    const loss = this.#loss;
    if (loss === undefined) return this.#scrubbed.clear();
    const { config } = await readRegistry(connection.kv);
    for (const pool of partitionNames(config)) {
      if (this.#scrubbed.get(pool) === loss) continue;
      await askPool(host, pool, async (client) => {
        // A run in progress may have passed those shards.
        const { job } = await client.request({ verb: 'job', kind: 'scrub', action: 'status' });
        if (['running', 'waiting', 'paused'].includes(job.state)) return;
        await client.request({ verb: 'job', kind: 'scrub', action: 'start' });
        this.#scrubbed.set(pool, loss);
        this.log('warn', `the store has lost data, so pool "${pool}" is scrubbed`);
      });
    }
  }

  /** A healthy store is not asked in every round, because its status is most of the work of an idle host. */
  async #storeStatus(): Promise<StatusReport | undefined> {
    const { host } = this;
    const atMs = systemClock.monotonicMs();
    const last = this.#lastAnswer;
    if (last?.status?.health === 'good' && atMs - last.atMs < HEALTHY_STORE_MS) return last.status;

    const asking = askPool(host, storePool(host.cluster), requestStatus).catch(ignoreFailure);
    const status = await within(systemClock, STORE_ANSWER_MS, asking);
    this.#lastAnswer = { status, atMs };
    return status;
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
    // The last task is the reporting itself, whose failure is over if this report arrives.
    for (const { spec, failure } of this.tasks.slice(0, -1)) {
      if (failure) problems.push(`${spec.what} failed: ${failure.message}.`);
    }

    const obeys = Math.min(this.#revokedVersion ?? 0, this.#admittedVersion);
    return { obeys, health: status?.health ?? 'unknown', disks, problems };
  }

  async #report(): Promise<void> {
    const { host, connection } = this;
    if (this.state === undefined) return;
    const renewed = await this.lease?.renew();
    if (renewed !== true) {
      this.lease = await connection.kv.grantLease(HOST_LEASE_SECONDS);
      this.#reported.text = '';
    }

    const status = await this.#storeStatus();
    if (status !== undefined) this.#loss = lastingLoss(status);
    const state = this.#describe(status);

    // The text leaves out the use of the disks, which changes all the time.
    const text = JSON.stringify({ ...state, disks: state.disks.map((each) => each.state) });
    const atMs = systemClock.monotonicMs();
    if (text === this.#reported.text && atMs - this.#reported.atMs < USAGE_REPORT_MS) return;
    const { lease } = this;
    const put = { put: HOST_STATES_PREFIX + host.id, value: encodeRecord(state) };
    await connection.kv.transact([], [lease === undefined ? put : { ...put, lease }]);
    this.#reported = { text, atMs };
  }
}

/**
 * Runs until SIGTERM, or until the host is removed, and then stops its services. SIGUSR2 starts the pools that do not
 * run.
 */
export async function superviseHost(host: Host, log: Log, ready: () => Promise<void> | undefined): Promise<void> {
  let stopping = false;
  let startsPools = false;
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP']) process.on(signal, () => (stopping = true));
  process.on('SIGUSR2', () => (startsPools = true));

  const lock = await takeLocalLock(host.folders, `${host.cluster}.host`, 'node');
  await ensureFolder(host.folders.run, true);
  await writeFile(pidFile(host, 'host'), `${process.pid}\n`);
  await ensureCertificate(host, systemClock.now().seconds * 1000);

  const connection = await Connection.open(host);
  const supervisor = new Supervisor(host, connection, await knownHosts(host), log);
  if (supervisor.state !== 'removed') {
    for (const task of supervisor.tasks) task.start(0);
  }
  await ready();

  while (!stopping && supervisor.state !== 'removed') {
    await systemClock.sleep(ROUND_MS / 10);
    if (startsPools) supervisor.started.clear();
    startsPools = false;
  }

  log('info', stopping ? 'stopping' : 'stopping: this host has been removed from the cluster');
  await allSettled(supervisor.tasks.map((task) => task.stop()));
  supervisor.admission?.close().closeAllConnections();
  const revoking = supervisor.lease?.revoke().catch(ignoreFailure);
  await within(systemClock, ROUND_MS, Promise.resolve(revoking));
  connection.close();
  await stopServices(host).catch((thrown: unknown) =>
    log('error', `the host did not stop cleanly: ${asOperatingError(thrown).message}`),
  );
  await lock.close();
}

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

class Supervisor {
  /** A pool is started once, so that `ostraka stop` keeps its meaning. */
  readonly started = new Set<string>();
  readonly tasks: readonly Task[];
  admission: Server | undefined;
  lease: Lease | undefined;
  /** The versions of the list that the revocations and the store's keys follow. */
  #revoked: number | undefined;
  #admitted = 0;
  /** The store's finding that it has lost data, and the one for which each partition was last scrubbed. */
  #loss: string | undefined;
  readonly #scrubbed = new Map<string, string>();
  #asked: { readonly status: StatusReport | undefined; readonly atMs: number } | undefined;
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
      task('keeping the certificates', () => this.#certificates()),
      task('running etcd', () => this.#etcd()),
      task('following the list of hosts', () => this.#follow()),
      task('checking the member of etcd', () => checkMember(connection), MEMBER_CHECK_MS),
      task('replacing a dead member of etcd', () => releaseDeadMember(connection, log), MEMBER_CHECK_MS),
      task('running the store', () => this.#store()),
      task('running the node', () => this.#node()),
      task("reclaiming etcd's space", () => reclaimSpace(connection, log), SPACE_CHECK_MS),
      task("having the store's lost data rebuilt", () => this.#scrubAfterLoss(), LOSS_CHECK_MS),
      task('reporting', () => this.#report()),
    ];
  }

  get state(): string | undefined {
    return this.list?.hosts.find(({ id }) => id === this.host.id)?.state;
  }

  async #certificates(): Promise<void> {
    const { host, list } = this;
    const nowMs = systemClock.now().seconds * 1000;
    if (this.#revoked !== (list?.version ?? 0)) {
      await revokeHosts(host, list?.hosts.flatMap(({ id, state }) => (state === 'removed' ? id : [])) ?? [], nowMs);
      this.#revoked = list?.version ?? 0;
    }
    if (await ensureCertificate(host, nowMs)) {
      this.log('info', "the host's certificate was renewed");
      this.admission?.setSecureContext(await keyPairOf(host));
    }
    this.admission ??= await serveAdmission(host, this.log);
  }

  /** Once the founder has seen a list, an empty directory means lost data, and not a new cluster. */
  async #etcd(): Promise<void> {
    if (await hasEtcdData(this.host)) {
      await ensureEtcd(this.host, this.log, []);
    } else if (this.host.plan !== undefined && (await knownHosts(this.host)) === undefined) {
      await ensureEtcd(this.host, this.log);
    }
  }

  async #follow(): Promise<void> {
    const hosts = await this.connection.hosts();
    this.list = hosts.list;
    await rememberHosts(this.host, hosts.list);
    if (this.state !== 'removed') await followMembers(this.connection, hosts, this.log);
  }

  async #store(): Promise<void> {
    const { host, list } = this;
    const pool = storePool(this.host.cluster);
    if (!this.started.has(pool)) await startPool(host, pool);
    this.started.add(pool);
    if (list === undefined || list.version === this.#admitted) return;
    await askPool(host, pool, (client) => admitToStore(client, list));
    this.#admitted = list.version;
  }

  async #node(): Promise<void> {
    const { host, connection } = this;
    const { folders, cluster, name } = host;
    const registry =
      this.started.has(cluster) || this.state === undefined ? undefined : await findRegistry(connection.kv);
    if (registry === undefined) return;
    const definition = await findDefinition(folders, cluster);
    if (definition?.s3 === undefined || registry.nodes.get(name)?.id !== definition.cluster?.node.id) {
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
    for (const pool of partitionNames((await readRegistry(connection.kv)).config)) {
      if (this.#scrubbed.get(pool) !== loss) {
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
  }

  /** A healthy store is not asked in every round, because its status is most of the work of an idle host. */
  async #storeStatus(): Promise<StatusReport | undefined> {
    const { host } = this;
    const atMs = systemClock.monotonicMs();
    if (this.#asked?.status?.health === 'good' && atMs - this.#asked.atMs < HEALTHY_STORE_MS) return this.#asked.status;
    const status = await within(
      systemClock,
      STORE_ANSWER_MS,
      askPool(host, storePool(host.cluster), requestStatus).catch(ignoreFailure),
    );
    this.#asked = { status, atMs };
    return status;
  }

  async #report(): Promise<void> {
    const { host, connection } = this;
    if (this.state === undefined) return;
    if ((await this.lease?.renew()) !== true) {
      this.lease = await connection.kv.grantLease(HOST_LEASE_SECONDS);
      this.#reported.text = '';
    }
    const status = await this.#storeStatus();
    // What a store lacks for want of disks may return.
    const hasDisks =
      status?.problems.every(({ code, health }) => code !== 'disks-missing' || health !== 'failing') === true;
    if (status !== undefined) {
      this.#loss = hasDisks ? status.problems.find(({ code }) => code === 'blobs-lost')?.message : undefined;
    }
    const failures = this.tasks
      .slice(0, -1)
      .flatMap(({ spec, failure }) => (failure ? `${spec.what} failed: ${failure.message}.` : []));
    const state: HostState = {
      obeys: Math.min(this.#revoked ?? 0, this.#admitted),
      health: status?.health ?? 'unknown',
      disks: (status?.disks ?? [])
        .filter(({ role }) => role === 'data')
        .map(({ path, state, present, size_bytes: size, used_bytes: used }) => ({
          path,
          state,
          size_bytes: present ? size : null,
          used_bytes: present ? used : null,
        })),
      problems: [...(status?.problems.map(({ message }) => message) ?? ['its store does not answer']), ...failures],
    };
    const text = JSON.stringify({ ...state, disks: state.disks.map((each) => each.state) });
    const atMs = systemClock.monotonicMs();
    if (text === this.#reported.text && atMs - this.#reported.atMs < USAGE_REPORT_MS) return;
    const put = {
      put: HOST_STATES_PREFIX + host.id,
      value: encodeRecord(state),
      ...(this.lease && { lease: this.lease }),
    };
    await connection.kv.transact([], [put]);
    this.#reported = { text, atMs };
  }
}

/**
 * Runs until SIGTERM, or until the host is removed, and then stops its services. SIGUSR2 starts the pools that do not
 * run.
 */
export async function superviseHost(host: Host, log: Log, ready: () => Promise<void> | undefined): Promise<void> {
  let stopping = false;
  let wakes = false;
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP']) process.on(signal, () => (stopping = true));
  process.on('SIGUSR2', () => (wakes = true));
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
  for (; !stopping && supervisor.state !== 'removed'; wakes = false) {
    await systemClock.sleep(ROUND_MS / 10);
    if (wakes) supervisor.started.clear();
  }
  log('info', stopping ? 'stopping' : 'stopping: this host has been removed from the cluster');
  await allSettled(supervisor.tasks.map((task) => task.stop()));
  supervisor.admission?.close().closeAllConnections();
  await within(systemClock, ROUND_MS, Promise.resolve(supervisor.lease?.revoke().catch(ignoreFailure)));
  connection.close();
  await stopServices(host).catch((thrown: unknown) =>
    log('error', `the host did not stop cleanly: ${asOperatingError(thrown).message}`),
  );
  await lock.close();
}

/**
 * The entry point of the daemon of one partition. A node starts it in advance (`node/standby.ts`), and assigns it a
 * partition that it has won. It then runs an ordinary `Daemon` whose log is on etcd, and which offers its services only
 * to the node.
 *
 * The process exits at once when its leadership ends or its node dies, because nothing that it could still do would
 * take effect.
 */
import { once } from 'node:events';
import * as v from 'valibot';
import { must } from '../base/assert.js';
import { systemClock, type Cancel } from '../base/async/clock.js';
import { learnDescriptorLimit } from '../base/async/descriptors.js';
import { repeatEvery } from '../base/async/repeat-every.js';
import { onAnyBug } from '../base/bugs.js';
import type { PoolKeys } from '../base/crypto/pool-keys.js';
import { asOperatingError, type OperatingError } from '../base/errors.js';
import type { Log } from '../base/log.js';
import { nativeIo } from '../base/native/native-io.js';
import { ETCD_PATIENT_PROBE_MS } from '../cluster/limits.js';
import { partitionName } from '../pool/config/partition-name.js';
import { connectEtcd } from '../cluster/etcd/connect.js';
import type { FullEtcdHandler } from '../cluster/log/etcd-log.js';
import { LOGS_BYTES_MAX } from '../cluster/log/limits.js';
import { Peers } from '../cluster/peers/peers.js';
import { partitionsSharing } from '../cluster/registry/log-etcds.js';
import { resign } from '../cluster/registry/node-session.js';
import { openLeadership } from '../cluster/registry/split-leadership.js';
import { watchCluster } from '../cluster/registry/watch-cluster.js';
import { partitionFolders, serviceSocket } from '../pool/config/cluster-settings.js';
import { ownFolders, poolPaths } from '../pool/config/folders.js';
import { parseMountOptions } from '../pool/config/mount-options.js';
import { readDefinition } from '../pool/config/pool-definition.js';
import { partitionEnvironment } from '../cluster/node/partition/environment.js';
import { PartitionFront } from '../cluster/node/partition/front.js';
import { takeLocalLock } from '../cluster/node/partition/local-lock.js';
import {
  assignmentSchema,
  EXIT_REOPEN,
  HEARTBEAT_MS,
  STANDBY_HEARTBEAT_MS,
  WITH_SDK,
  type Assignment,
  type PartitionMessage,
} from '../cluster/node/partition/messages.js';
import { partitionKeys } from '../cluster/node/partition/partition-keys.js';
import { sharedWithLeader, withSharedSettings } from '../cluster/node/partition/shared-settings.js';
import { concealedLog } from '../pool/process/concealed-log.js';
import { serialiseError } from '../base/serialised-error.js';
import { inheritedKeys } from '../pool/process/key-descriptor.js';
import { SERVE } from '../pool/process/launch.js';
import { stderrLog } from '../pool/process/logger.js';
import { keepMemory } from '../pool/process/memory-keeper.js';
import { sendToParent } from '../pool/process/parent-channel.js';
import { Daemon } from './daemon.js';
import { defaultWorkers } from './s3-service.js';
import { createTemplates } from '../cluster/node/growth/template.js';
import { ignoreInCleanup, ignoreReportedElsewhere, ignoreUntilRetry } from '../base/expected-errors.js';

const EXIT_FAILED = 1;
const EXIT_BUG = 70;
/**
 * How long a daemon whose node has died tries to give up its leadership, so that the others need not wait for the
 * lease.
 */
const RESIGN_MS = 1000;
/** A daemon that has had too few stores for this long lets another node try. */
const WITHOUT_STORES_MS = 20_000;

/** A process that has no partition after this time is a standby. */
const PRELOAD_MS = 500;

/** The daemon serves S3 on a Unix socket. */
const UNUSED_ADDRESS = { host: '127.0.0.1', port: 0 };

const tellNode: (message: PartitionMessage) => Promise<void> = sendToParent;

function die(log: Log, why: string, code: number, detail?: Readonly<Record<string, unknown>>): never {
  log('error', `${why}: the daemon exits`, detail);
  return nativeIo().exitAtOnce(code);
}

class FullEtcd implements FullEtcdHandler {
  refusal: OperatingError | undefined;
  reopen: () => void = () => undefined;
  readonly reopening = new Promise<void>((resolve) => (this.reopen = resolve));

  opened(refusal: OperatingError): void {
    this.refusal = refusal;
  }
}

/**
 * The cause may lie on this machine, as wrong credentials do. If it does not, the nodes take turns ever more rarely
 * (`node/partition-role.ts`).
 */
function leaveWithoutStores(daemon: Daemon, hasSuccessor: () => boolean, log: Log): Cancel {
  let lackedMs = 0;
  return repeatEvery(systemClock, HEARTBEAT_MS, () => {
    lackedMs = daemon.lacksDisks ? lackedMs + HEARTBEAT_MS : 0;
    if (lackedMs >= WITHOUT_STORES_MS && hasSuccessor()) {
      die(log, 'too few stores can be reached from this node', EXIT_FAILED);
    }
  });
}

async function lead({ pool, revision }: Assignment, log: Log, clusterKeys: PoolKeys | undefined): Promise<void> {
  const folders = partitionFolders(ownFolders());
  const definition = await readDefinition(folders, pool);
  const { name, partition, etcd, node } = must(definition.cluster, 'a node starts only the daemons of partitions');
  const kv = await connectEtcd(etcd, name, { log, watchProbeMs: ETCD_PATIENT_PROBE_MS });

  const resignAndExit = async (): Promise<void> => {
    await Promise.race([resign(kv, partition, revision).catch(ignoreInCleanup), systemClock.sleep(RESIGN_MS)]);
    die(log, 'the node has ended', EXIT_FAILED);
  };
  process.on('disconnect', () => void resignAndExit());
  if (!process.connected) await resignAndExit();

  const leadership = await openLeadership({ kv, partition, revision, clock: systemClock });
  void leadership.lost.then(({ message }) => die(log, message, EXIT_FAILED));
  const lock = await takeLocalLock(folders, pool, 'replica');
  await learnDescriptorLimit();
  const view = await watchCluster(kv, systemClock);
  view.onChange(() => void leadership.confirm().catch(ignoreUntilRetry));
  const peers = new Peers({
    view,
    self: node.name,
    get secret() {
      return view.secret;
    },
  });

  const keys = partitionKeys(clusterKeys, partition);
  const workingFailed = (): never => die(log, 'the working replica of the index has failed', EXIT_FAILED);
  const whenFull = new FullEtcd();
  const logBytesMax = (): number => LOGS_BYTES_MAX / partitionsSharing(view.registry, partition);
  const environment = await partitionEnvironment({
    folders,
    definition,
    kv,
    leadership,
    keys,
    log,
    workingFailed,
    whenFull,
    logBytesMax,
  });

  const socketOf = (service: string): string => serviceSocket(folders, pool, service);
  const shared = await sharedWithLeader(view, clusterKeys, partition, kv);
  const front = new PartitionFront({
    cluster: name,
    leadership,
    kv,
    peers,
    masterKey: clusterKeys?.exportMaster(),
    socketOf,
    shared,
    refusal: () => whenFull.refusal,
    nodeSocket: (each) => poolPaths(ownFolders(), partitionName(name, each)).socket,
    publicUrl: view.registry.alive.get(node.name)?.endpoint ?? undefined,
    log,
  });
  // The number of nodes is fixed for this leadership, so that a node that joins does not restart the servers of all
  // partitions.
  const nodeCount = Math.max(view.registry.nodes.size, 1);
  const daemonsPerNode = Math.ceil(view.registry.config.partitions / nodeCount);
  const workers = defaultWorkers(daemonsPerNode);
  const daemon = new Daemon({
    folders,
    definition,
    keys,
    log,
    environment,
    front,
    templatesOf: (pool) => createTemplates(pool, front.partition),
    sharedS3Settings: () => ({ workers, ...withSharedSettings(UNUSED_ADDRESS, view.registry) }),
    mountpoint: undefined,
    work: SERVE,
    needsS3: true,
    mountOptions: parseMountOptions(['']),
    takeover: undefined,
    progress: () => undefined,
  });

  const starting = daemon.start();
  void whenFull.reopening.then(async () => {
    await starting.then(() => front.drain()).catch(ignoreReportedElsewhere);
    const verb = whenFull.refusal === undefined ? 'refuses' : 'accepts';
    log('info', `the partition is opened again, because etcd ${verb} changes`);
    nativeIo().exitAtOnce(EXIT_REOPEN);
  });
  await starting;

  const handOver = async (): Promise<void> => {
    await front.outlastSlowWrites();
    await daemon.stop(true);
  };
  process.on('SIGTERM', () => void handOver().catch(ignoreReportedElsewhere));
  await tellNode({ ready: true });

  const hasSuccessor = (): boolean =>
    [...view.registry.alive].some(([other, { upToDate }]) => other !== node.name && upToDate.includes(partition));
  const stopWatching = leaveWithoutStores(daemon, hasSuccessor, log);
  void daemon.closing.then(stopWatching);

  try {
    await daemon.stopped;
  } finally {
    await daemon.endControl();
    await lock.close();
  }
}

/**
 * Loads the remaining code, and waits until the node needs this process. Resolves with undefined if the node ends
 * first.
 */
async function awaitAssignment(): Promise<Assignment | undefined> {
  await import('../data/disk/s3/s3-client.js');
  if (process.argv.includes(WITH_SDK)) await import('../data/disk/s3/sdk-client.js');
  if (!process.connected) return undefined;
  // Partition 0 would load this code while its first requests wait. A process that is needed at once does without it.
  const cancel = systemClock.after(PRELOAD_MS, () => {
    const modules = [
      import('../frontend/console/server.js'),
      import('../admin/http/api-server.js'),
      import('../admin/monitoring/metrics/pool-metrics.js'),
    ];
    Promise.all(modules).catch(ignoreReportedElsewhere);
  });

  const firstEvent = Promise.race([once(process, 'message'), once(process, 'disconnect')]);
  const [message] = (await firstEvent.finally(cancel)) as unknown[];
  return message === undefined ? undefined : v.parse(assignmentSchema, message);
}

async function main(): Promise<number> {
  process.title = 'ostraka standby';
  // A terminal sends these to the whole process group, and the node decides how its daemons stop.
  for (const signal of ['SIGINT', 'SIGHUP'] as const) process.on(signal, () => undefined);
  const beat = (): Promise<void> => tellNode({ heartbeat: true });
  const stopWaiting = repeatEvery(systemClock, STANDBY_HEARTBEAT_MS, beat);
  keepMemory(systemClock);

  const clusterKeys = inheritedKeys(process.env);
  const assignment = await awaitAssignment();
  if (assignment === undefined) return 0;
  stopWaiting();
  repeatEvery(systemClock, HEARTBEAT_MS, beat);
  const { pool } = assignment;
  process.title = `ostraka lead ${pool}`;
  const plainLog = await stderrLog(pool, poolPaths(ownFolders(), pool).log);
  const log = concealedLog(plainLog, () => clusterKeys !== undefined);
  onAnyBug((error) => die(log, 'internal error', EXIT_BUG, { error }));

  try {
    await lead(assignment, log, clusterKeys);
    return 0;
  } catch (thrown) {
    await tellNode({ error: serialiseError(asOperatingError(thrown)) });
    return EXIT_FAILED;
  }
}

nativeIo().exitAtOnce(await main());

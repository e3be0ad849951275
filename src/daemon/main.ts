/**
 * The entry point of the daemon's process. Its arguments are NAME MOUNTPOINT OPTIONS, or NAME "" OPTIONS VERB to open
 * the pool without a mount for the command VERB, such as "serve". `process/launch.ts` starts it, and learns over the
 * IPC channel when the pool is usable. As a service it also notifies systemd (`process/service-manager.ts`).
 *
 * The exit code is 0 after a clean stop (a signal, a stop request or an external unmount), 1 if the start failed or
 * something could not be made durable, and 70 after a bug. A bug ends the process at once, because recovery is safe and
 * continuing would not be.
 */
import { systemClock } from '../base/async/clock.js';
import { descriptorLimit, learnDescriptorLimit } from '../base/async/descriptors.js';
import { onAnyBug } from '../base/bugs.js';
import type { PoolKeys } from '../base/crypto/pool-keys.js';
import { asOperatingError } from '../base/errors.js';
import { DAEMON_NICE_STEPS } from '../base/limits.js';
import type { Log } from '../base/log.js';
import { nativeIo } from '../base/native/native-io.js';
import { exists } from '../base/owned-files.js';
import { hostFiles } from '../base/user-folders.js';
import { holdMountNamespace } from '../frontend/fuse/block-device.js';
import { nodeNotRunning } from '../pool/config/cluster-settings.js';
import { ownFolders, poolPaths } from '../pool/config/folders.js';
import { parseMountOptions } from '../pool/config/mount-options.js';
import { clusterOfStore } from '../pool/config/partition-name.js';
import { readDefinition } from '../pool/config/pool-definition.js';
import { settleState } from '../pool/config/state-on-disks.js';
import { formatStatusLine, type StatusReport } from '../admin/monitoring/api/status-report.js';
import type { OfflineLead } from '../cluster/node/partition/lead-offline.js';
import { concealedLog } from '../pool/process/concealed-log.js';
import { serialiseError } from '../base/serialised-error.js';
import { KeptListeners } from '../pool/process/kept-listeners.js';
import { inheritedKeys } from '../pool/process/key-descriptor.js';
import { daemonCommand, FIRST_PARTITION_ONLY, FOR_SERVER, SERVE, type LaunchMessage } from '../pool/process/launch.js';
import { startWatchdog } from '../pool/process/liveness.js';
import { stderrLog } from '../pool/process/logger.js';
import { keepMemory } from '../pool/process/memory-keeper.js';
import { sendToParent } from '../pool/process/parent-channel.js';
import { findServiceManager, type ServiceManager } from '../pool/process/service-manager.js';
import { surviveHangups } from '../pool/process/stop-signals.js';
import { execNextDaemon, CONNECTION_NAME, findTakeover } from '../pool/process/takeover.js';
import { checkDescriptorLimit } from '../data/storage/segments/descriptor-budget.js';
import type { Daemon } from './daemon.js';
import { reopenWhenWritable } from './reopen.js';
import { StopRequests } from './stop-requests.js';

const EXIT_CLEAN = 0;
const EXIT_NOT_DURABLE = 1;
const EXIT_BUG = 70;

/** The time allowed for each announced step of the start. Reading a large index from slow disks takes minutes. */
const START_STEP_LIMIT_MS = 10 * 60_000;

/** Sends a message to the command that started the daemon. */
const notifyLauncher: (message: LaunchMessage) => Promise<void> = sendToParent;

/**
 * Exits at once. systemd or the keeper starts the next daemon, which takes over the mount if the kernel can resend
 * unanswered requests.
 */
function die(log: Log, why: string, detail?: Readonly<Record<string, unknown>>): never {
  log('error', `${why}: the daemon exits, and the next one recovers the pool`, detail);
  // An ordinary exit waits for the other threads, and one of them may hang on a disk.
  return nativeIo().exitAtOnce(EXIT_BUG);
}

/** Reports readiness and health to the service manager until the daemon stops. */
async function serve(daemon: Daemon, manager: ServiceManager, first: StatusReport): Promise<void> {
  const summary = async (): Promise<string> => formatStatusLine(await daemon.status());
  await manager.ready(systemClock, formatStatusLine(first));
  // The service manager keeps the connection, so that the mount and its open files survive if this process is killed.
  if (daemon.connection !== undefined) await manager.keep(systemClock, CONNECTION_NAME, daemon.connection);

  const stopWatchdog = startWatchdog({ probe: () => daemon.probe(), summary }, manager, systemClock);
  void daemon.closing.then(() => {
    stopWatchdog();
    const { handedOver } = daemon;
    if (handedOver === undefined) manager.stopping();
    else manager.reloading();
    // Closing the kept connection ends the wait of programs that still have files open.
    if (handedOver?.connection === undefined) manager.discard(CONNECTION_NAME);
  });
}

/** Tells the command that started the daemon that it is ready, and what the user should know. */
async function reportReady(daemon: Daemon, { disks, problems, s3 }: StatusReport): Promise<void> {
  const offline = disks.filter(({ present }) => !present);
  const diskMessages = offline.map(({ path, reason }) =>
    reason === null ? `disk ${path} is offline` : `disk ${path} is offline: ${reason}`,
  );
  const s3Messages = problems.filter(({ code }) => code === 's3').map(({ message }) => message);
  await notifyLauncher({
    ready: {
      readOnlyReason: daemon.readOnlyReason ?? null,
      messages: [...diskMessages, ...daemon.notices, ...s3Messages],
      endpoint: s3?.endpoint ?? undefined,
    },
  });
}

/** Returns a function that tells the command and the service manager which step of the start is running. */
function progressReporter(manager: ServiceManager | undefined): (text: string) => void {
  let lastStep = '';
  return (text) => {
    // Opening is retried until the disks are free, and repeats the same step.
    if (text === lastStep) return;
    lastStep = text;
    manager?.starting(text, START_STEP_LIMIT_MS);
    void notifyLauncher({ progress: text });
  };
}

interface ProcessState {
  readonly stops: StopRequests;
  readonly keys: PoolKeys | undefined;
  readonly listeners: KeptListeners;
  readonly manager: ServiceManager | undefined;
  readonly log: Log;
}

/** Replaces this process with the next daemon, if the one that has stopped asked for that. */
function handOver(daemon: Daemon, { stops, keys, listeners, manager, log }: ProcessState): void {
  const { handedOver } = daemon;
  if (handedOver === undefined) return;
  // Without a connection nothing is mounted, so a stop that was asked for is complete.
  if (handedOver.connection === undefined && stops.waiting) return;

  const next = { connection: handedOver.connection, stop: stops.waiting, keys, listeners };
  const error = execNextDaemon(next, handedOver.command);
  // Programs that use the mount must not wait for a process that may be unable to exit.
  manager?.discard(CONNECTION_NAME);
  die(log, error.message);
}

async function main(args: readonly string[]): Promise<number> {
  const [name = '', mountpoint = '', options = '', work] = args;
  // Other commands that find the disks locked show this title.
  process.title = `ostraka ${work ?? 'mount'} ${name}`;
  const forServer = process.env[FOR_SERVER] === '1';
  if (forServer) surviveHangups();
  const lasting = work === undefined || work === SERVE;
  const takeover = findTakeover(process.env, process.pid);
  if (takeover !== undefined) await holdMountNamespace();
  const folders = await settleState(ownFolders(), name);
  let keys: PoolKeys | undefined;
  let isEncrypted = false;
  const plainLog = await stderrLog(name, poolPaths(folders, name).log);
  const log = concealedLog(plainLog, () => isEncrypted);
  const listeners = new KeptListeners(process.env);
  const stops = new StopRequests(takeover, log);
  onAnyBug((error) => die(log, 'internal error', { error }));

  let daemon: Daemon;
  let lead: OfflineLead | undefined;
  keepMemory(systemClock);
  const manager = findServiceManager(process.env, process.pid);
  try {
    keys = inheritedKeys(process.env);
    const definition = await readDefinition(folders, name);
    // The mount of a cluster has no keys.
    isEncrypted = keys !== undefined || (definition.cluster !== undefined && definition.encryption !== undefined);
    // A cluster's processes must not starve a local member of etcd.
    const cluster = clusterOfStore(name);
    const isHostStore = cluster !== undefined && (await exists(hostFiles(folders, cluster).folder));
    if (definition.cluster === undefined && !isHostStore) nativeIo().raisePriority(DAEMON_NICE_STEPS);
    await learnDescriptorLimit();
    checkDescriptorLimit(descriptorLimit(), definition.members.length);
    const mountOptions = parseMountOptions([options]);
    const progress = progressReporter(manager);

    if (definition.cluster !== undefined && (work === 'check' || work === 'index import')) {
      const { leadDefinedPartition } = await import('../cluster/node/partition/lead-offline.js');
      lead = await leadDefinedPartition(folders, definition, keys, log);
    } else if (definition.cluster !== undefined) {
      const { cluster } = definition;
      if (work === undefined) {
        const { runNodeMount } = await import('./mount-main.js');
        const attended = process.connected;
        const wholeCluster = cluster.partition === 0 && process.env[FIRST_PARTITION_ONLY] !== '1';
        return await runNodeMount(
          {
            folders,
            pool: name,
            poolId: definition.poolId,
            isEncrypted,
            cluster,
            wholeCluster,
            mountpoint,
            mountOptions,
            attended,
            takeover,
            log,
          },
          { manager, notifyLauncher },
          stops,
        );
      }
      if (work !== SERVE || cluster.partition !== 0) throw nodeNotRunning(definition.name, cluster);
      const { runNode } = await import('./node-main.js');
      return await runNode(
        { folders, definition, cluster, keys, attended: process.connected, log, progress },
        { manager, notifyLauncher },
      );
    }

    // A node and its mounts need only a part of what a pool's daemon loads.
    const { Daemon } = await import('./daemon.js');
    daemon = new Daemon({
      folders,
      definition,
      keys,
      mountpoint: mountpoint === '' ? undefined : mountpoint,
      work,
      // A command can report the failure. After a crash or at boot, it is better to keep trying.
      needsS3: work === SERVE && process.connected,
      forServer,
      // The daemons that follow a crash or a restart inherit the variable, but have no command that opens the ports.
      holdsPorts: forServer && process.connected,
      mountOptions,
      takeover,
      listeners,
      environment: lead?.environment,
      workingFailed: lasting ? () => die(log, 'the working replica of the index has failed') : undefined,
      opened: () => stops.defer(),
      mountLost: () => manager?.discard(CONNECTION_NAME),
      log,
      progress,
    });
    await daemon.start();
  } catch (thrown) {
    const error = asOperatingError(thrown);
    const outcome = work === undefined ? 'not mounted' : 'not opened';
    log('error', `${outcome}: ${error.message}`, {
      code: error.code,
      path: error.path,
      stack: thrown instanceof Error ? thrown.stack : undefined,
    });
    const headline = work === SERVE ? 'Not served' : 'Not mounted';
    manager?.status(`${headline}: ${error.message}`);
    await lead?.release();
    await notifyLauncher({ error: serialiseError(error) });
    return EXIT_NOT_DURABLE;
  }

  const status = await daemon.status();
  // The keeper restarts only a daemon that was ready, so it must learn that before the command returns.
  if (manager !== undefined) await serve(daemon, manager, status);
  await reportReady(daemon, status);
  stops.serves(daemon);
  // The channel closes when the command that opened the pool ends, which may have happened already.
  process.on('disconnect', () => daemon.release());
  if (!process.connected) daemon.release();
  if (lasting) void reopenWhenWritable(daemon, daemonCommand(), systemClock, log);

  try {
    await daemon.stopped;
    return EXIT_CLEAN;
  } catch (error) {
    log('error', `not everything is durable: ${asOperatingError(error).message}`);
    return EXIT_NOT_DURABLE;
  } finally {
    await lead?.release();
    await daemon.endControl();
    handOver(daemon, { stops, keys, listeners, manager, log });
  }
}

const code = await main(process.argv.slice(2));
process.exit(code);

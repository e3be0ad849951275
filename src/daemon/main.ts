/**
 * The daemon's process: NAME MOUNTPOINT OPTIONS, or NAME "" "" VERB to open the pool without a mount for the command VERB. `launch.ts` starts it and is
 * told over the IPC channel when the mount, or the control socket, is usable. Ends with 0 after a
 * clean stop (SIGTERM, SIGINT, the control socket, an unmount from outside), 1 when something could not be made durable, 70 after a bug: then the
 * next mount recovers, which is safe, and going on would not be. As a service it speaks to systemd (`service-manager.ts`).
 */
import { onBug } from '../base/bugs.js';
import { systemClock } from '../base/async/clock.js';
import { descriptorLimit, learnDescriptorLimit } from '../base/async/descriptors.js';
import { asOperatingError } from '../base/errors.js';
import { DAEMON_NICE_STEPS } from '../base/limits.js';
import type { Log } from '../base/log.js';
import { nativeIo } from '../base/native/native-io.js';
import { checkDescriptorLimit } from '../storage/segments/descriptor-budget.js';
import { errorMessage } from './control/control-protocol.js';
import { Daemon } from './daemon.js';
import { ownFolders, poolPaths } from './config/folders.js';
import { daemonCommand, type LaunchMessage } from './client/launch.js';
import { showLife } from './process/liveness.js';
import { stderrLog } from './process/logger.js';
import { keepMemory } from './process/memory-keeper.js';
import { parseMountOptions } from './config/mount-options.js';
import { readDefinition } from './config/pool-definition.js';
import { reopenWhenWritable } from './reopen.js';
import { serviceManagerOf, type ServiceManager } from './process/service-manager.js';
import { summaryOf } from './control/status-report.js';
import { execNextDaemon, CONNECTION_NAME, takeoverOf, type Takeover } from './process/takeover.js';

const EXIT_CLEAN = 0;
const EXIT_NOT_DURABLE = 1;
const EXIT_BUG = 70;

/** A step of the start that says so may take this long. Reading a large index from slow disks takes minutes. */
const START_STEP_LIMIT_MS = 10 * 60_000;

const HAND_OVER_LOOK_MS = 1000;

/** Resolves when the message was handed over, or nobody listens any more. */
function tell(message: LaunchMessage): Promise<void> {
  return new Promise((resolve) => {
    if (process.send === undefined || !process.connected) resolve();
    else
      process.send(message, () => {
        resolve();
      });
  });
}

/** This process cannot go on. Whoever started it starts the next one, which goes on with the mount where the kernel can ask again for what was not answered. */
function die(log: Log, why: string, detail?: Readonly<Record<string, unknown>>): never {
  log('error', `${why}: the daemon ends, the next one recovers`, detail);
  process.exit(EXIT_BUG);
}

/**
 * Who asks for a stop gets it once there is a daemon that can unmount. Before that a process that goes on with a mount must not end, or the mount would end with it, not unmounted;
 * nor can one that hands its mount over: the next one does it.
 */
class Stops {
  /** Somebody asked, and has yet to get it. */
  waiting: boolean;
  readonly #log: Log;
  #daemon: Daemon | undefined;
  #listens = false;

  constructor(takeover: Takeover | undefined, log: Log) {
    this.waiting = takeover?.stop === true;
    this.#log = log;
    if (takeover !== undefined) this.#listen();
  }

  #listen(): void {
    this.#listens = true;
    for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const)
      process.on(signal, () => {
        this.#stop(signal);
      });
  }

  #stop(why: string): void {
    const daemon = this.#daemon;
    if (daemon === undefined || daemon.handsOver) {
      this.waiting = true;
      // It may find that it cannot, and serve on.
      if (daemon !== undefined) systemClock.after(HAND_OVER_LOOK_MS, () => this.#stop(why));
      return;
    }
    this.waiting = false;
    this.#log('info', `stopping: ${why}`);
    daemon.stop(true).catch((error: unknown) => {
      this.#log('error', `the stop failed: ${asOperatingError(error).message}`);
    });
  }

  /** The daemon serves. */
  serves(daemon: Daemon): void {
    if (!this.#listens) this.#listen();
    this.#daemon = daemon;
    if (this.waiting) this.#stop('it was asked for before');
    // Opened for a command: others that are connected finish first.
    process.on('disconnect', () => {
      daemon.release();
    });
  }
}

/** Tells the service manager how the pool is, until it stops. */
async function serve(daemon: Daemon, manager: ServiceManager): Promise<void> {
  const summary = async (): Promise<string> => summaryOf(await daemon.status());
  await manager.ready(systemClock, await summary());
  // The mount stays when this process is killed; so does whoever has files open there.
  if (daemon.connection !== undefined) await manager.keep(systemClock, CONNECTION_NAME, daemon.connection);
  const end = showLife({ probe: () => daemon.probe(), summary }, manager, systemClock);
  void daemon.closing.then(() => {
    end();
    if (daemon.handedOver !== undefined) {
      manager.reloading();
      return;
    }
    manager.stopping();
    // Whoever still has a file open there must not wait for an answer.
    manager.discard(CONNECTION_NAME);
  });
}

async function main([name = '', mountpoint = '', options = '', work]: readonly string[]): Promise<number> {
  // Others that want the pool are told whom they wait for.
  process.title = `ostraka ${work ?? 'mount'} ${name}`;
  const folders = ownFolders();
  const log = await stderrLog(name, poolPaths(folders, name).log);
  const takeover = takeoverOf(process.env, process.pid);
  const stops = new Stops(takeover, log);
  const crash = (thrown: unknown): never => die(log, 'internal error', { error: thrown instanceof Error ? thrown.stack : String(thrown) });
  onBug(crash);
  for (const event of ['uncaughtException', 'unhandledRejection'] as const) process.on(event, crash);
  let daemon: Daemon;
  keepMemory(systemClock);
  nativeIo().goBefore(DAEMON_NICE_STEPS);
  const manager = serviceManagerOf(process.env, process.pid);
  try {
    const definition = await readDefinition(folders, name);
    await learnDescriptorLimit();
    checkDescriptorLimit(descriptorLimit(), definition.members.length);
    const mountOptions = parseMountOptions([options]);
    let said = '';
    const progress = (text: string): void => {
      // It may be tried again and again until the disks are free.
      if (text === said) return;
      said = text;
      manager?.starting(text, START_STEP_LIMIT_MS);
      void tell({ progress: text });
    };
    daemon = new Daemon({
      folders,
      definition,
      mountpoint: mountpoint === '' ? undefined : mountpoint,
      work,
      mountOptions,
      takeover,
      ...(mountpoint !== '' && { workingFailed: () => die(log, 'the working index cannot be used any more') }),
      mountLost: () => manager?.discard(CONNECTION_NAME),
      log,
      progress,
    });
    await daemon.start();
  } catch (thrown) {
    const error = asOperatingError(thrown);
    log('error', `${work === undefined ? 'not mounted' : 'not opened'}: ${error.message}`, {
      code: error.code,
      path: error.path,
      stack: thrown instanceof Error ? thrown.stack : undefined,
    });
    manager?.status(`Not mounted: ${error.message}`);
    await tell({ error: errorMessage(error) });
    return EXIT_NOT_DURABLE;
  }
  stops.serves(daemon);
  const { disks } = await daemon.status();
  const out = disks.filter(({ present }) => !present);
  await tell({
    ready: {
      readOnlyReason: daemon.readOnlyReason ?? null,
      messages: [...out.map(({ path, reason }) => `disk ${path} is out${reason === null ? '' : `: ${reason}`}`), ...daemon.settingsNotices],
    },
  });
  // Whoever started it for a command may have gone before anybody listened for that.
  if (!process.connected) daemon.release();
  if (manager !== undefined) await serve(daemon, manager);
  if (work === undefined) void reopenWhenWritable(daemon, daemonCommand(), systemClock, log);
  try {
    await daemon.stopped;
    return EXIT_CLEAN;
  } catch (error) {
    log('error', `not everything is durable: ${asOperatingError(error).message}`);
    return EXIT_NOT_DURABLE;
  } finally {
    await daemon.endControl();
    const { handedOver } = daemon;
    // Without a connection nothing is mounted, so a stop that was asked for is complete.
    if (handedOver !== undefined && (handedOver.connection !== undefined || !stops.waiting)) {
      const next = { connection: handedOver.connection, stop: stops.waiting };
      const error = execNextDaemon(next, handedOver.command);
      // Whoever uses the mount must not wait for a process that may not be able to end.
      manager?.discard(CONNECTION_NAME);
      die(log, error.message);
    }
  }
}

const code = await main(process.argv.slice(2));
process.exit(code);

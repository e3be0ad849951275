/**
 * Starts the daemon of a pool as a separate process, for the command. Until the mount is usable, the daemon reports
 * progress, readiness or an error over Node's IPC channel. If the pool is opened only for the command, the channel
 * stays open, so that each side notices when the other exits. For a mount or `ostraka serve` in the foreground, the
 * keeper process provides that link.
 */
import { spawn, type ChildProcess, type StdioOptions } from 'node:child_process';
import { closeSync } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';
import { systemClock } from '../../base/async/clock.js';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import { entryPath, type EntryPoint } from '../../base/entry-points.js';
import { OperatingError, asOperatingError, errnoName } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { nativeIo } from '../../base/native/native-io.js';
import { openToAppend } from '../../base/owned-files.js';
import { packageRoot } from '../../base/package-root.js';
import { launchers } from '../../base/packaged-layout.js';
import { ensureFolder, poolPaths, type Folders } from '../config/folders.js';
import { settleState } from '../config/state-on-disks.js';
import { serialisedErrorSchema, reviveError } from '../../base/serialised-error.js';
import { createKeyDescriptor, KEY_DESCRIPTOR, KEY_NAME } from './key-descriptor.js';
import { ownHeapOptions } from './own-memory.js';
import { findServiceManager } from './service-manager.js';
import { environmentWords, findTakeover, storedDescriptor } from './takeover.js';

/**
 * V8's heap settings:
 *  - config/memory.ts chooses the limits. V8 runs a blocking collection when external memory grows by half of the old
 *    space's.
 *  - The young generation is collected only when it is full, and on the main thread. Waking other threads for a
 *    millisecond of work costs as much as the work.
 */
const HEAP_FLAGS = ['--no-minor-gc-task', '--no-parallel-scavenge'];

/**
 * The V8 flags that keep compiled code across idle periods, so that the first request after a pause does not wait for
 * the compiler. By default V8 drops object shapes that were unused in two collections and functions that did not run
 * during five. Eight seconds after the last work it also shrinks the heap, which drops all of them at once.
 * memory-keeper.ts returns idle memory instead.
 */
export const KEEP_CODE_FLAGS: readonly string[] = [
  '--no-memory-reducer',
  '--retain-maps-for-n-gc=1000000',
  '--no-flush-bytecode',
];

/**
 * By default glibc keeps an arena for each thread, and does not return the memory of large buffers. The buffers of
 * small files (`Arena`) are different: they are allocated and freed all the time, and a fresh page from the kernel
 * costs as much as copying two such files. That memory is therefore kept until the daemon is idle (memory-keeper.ts).
 */
const DAEMON_ENVIRONMENT = {
  MALLOC_ARENA_MAX: '1',
  MALLOC_MMAP_THRESHOLD_: String(1 * MiB),
  MALLOC_TRIM_THRESHOLD_: String(16 * MiB),
};

const STANDARD_OUTPUT = 1;

/** The verb whose daemon has no mount, but outlives the command as the daemon of a mount does. */
export const SERVE = 'serve';
/**
 * The work of a daemon that has opened a closed pool for another machine's backup. It gives way to a mount or a server.
 */
export const SERVED_BACKUP = 'backup serve';

/** The environment variable that passes `LaunchOptions.forServer` to the keeper and its daemons. */
export const FOR_SERVER = 'OSTRAKA_FOR_SERVER';

/** The environment variable that passes `LaunchOptions.firstPartitionOnly` to the keeper and its daemons. */
export const FIRST_PARTITION_ONLY = 'OSTRAKA_FIRST_PARTITION_ONLY';

export const launchMessageSchema = v.union([
  /** Sent before each step that may be slow. */
  v.object({ progress: v.string() }),
  v.object({
    ready: v.object({
      readOnlyReason: v.nullable(v.string()),
      messages: v.array(v.string()),
      endpoint: v.optional(v.string()),
    }),
  }),
  v.object({ error: serialisedErrorSchema }),
]);

/** What a starting daemon reports to the command that has launched it. */
export type LaunchMessage = v.InferOutput<typeof launchMessageSchema>;

type Ready = Extract<LaunchMessage, { ready: unknown }>['ready'];

export interface LaunchOptions {
  readonly folders: Folders;
  readonly pool: string;
  /** An absolute path, or undefined to open the pool without a mount. */
  readonly mountpoint: string | undefined;
  /**
   * Without a mount: the verb of this command. Unless it is `SERVE`, the pool stays open only while the command needs
   * it.
   */
  readonly work?: string;
  /** The mount shows partition 0 alone, and not the cluster whose name its pool has. */
  readonly firstPartitionOnly?: boolean;
  /** As given by `-o`. */
  readonly mountOptions: string;
  /** The keys of an encrypted pool. */
  readonly keys?: PoolKeys | undefined;
  readonly foreground: boolean;
  /**
   * Whether the daemon logs to its file instead of this process's standard error. By default it does unless it is in
   * the foreground.
   */
  readonly logsToFile?: boolean;
  /** In the foreground, it logs to standard output instead. */
  readonly logsToOutput?: boolean;
  /**
   * The daemon is that of `ostraka server`. It waits for as long as commands keep the pool open, does not listen before
   * the request `server-listen`, and survives SIGHUP.
   */
  readonly forServer?: boolean;
  /** Stops the daemon, also while it starts. */
  readonly signal?: AbortSignal;
  /** Called before each slow step of the start. */
  readonly progress: (text: string) => void;
}

/** A daemon that has started, as the launching command sees it. */
export interface Launched {
  readonly readOnlyReason: string | undefined;
  readonly messages: readonly string[];
  /** The URL of the S3 server, if it runs. */
  readonly endpoint: string | undefined;
  /** Undefined if the daemon logs to this process's standard error. */
  readonly logPath: string | undefined;
  /** In the foreground: asks the daemon to unmount and exit, even if files are open. */
  stop(): void;
  /** Whether this command has asked the daemon to stop, with `stop` or with `LaunchOptions.signal`. */
  isStopping(): boolean;
  /** Without a mount: tells the daemon that this command no longer needs it. */
  disconnect(): void;
  /** Lets this process exit before the daemon does. */
  unref(): void;
  /** In the foreground or without a mount: resolves with the daemon's exit code or signal. */
  readonly ended: Promise<number | NodeJS.Signals>;
}

/** A full or read-only system disk must not keep the daemon from starting, because it can still serve reads. */
function unlessDiskRefuses(thrown: unknown): void {
  if (!['ENOSPC', 'EDQUOT', 'EROFS'].includes(asOperatingError(thrown).code)) throw thrown;
}

async function openLog(path: string, tell: (text: string) => void): Promise<FileHandle | undefined> {
  try {
    return await openToAppend(path);
  } catch (thrown) {
    const error = asOperatingError(thrown, {
      path,
      hint: 'The log must be a file that belongs to you. Remove it, or change its owner.',
    });
    unlessDiskRefuses(error);
    tell(`The daemon runs without a log: ${error.message}`);
    return undefined;
  }
}

function endOf(child: ChildProcess): Promise<number | NodeJS.Signals> {
  return new Promise((resolve) => {
    child.once('exit', (code, signal) => {
      resolve(code ?? signal ?? 1);
    });
  });
}

/**
 * Returns the environment variables for a new daemon or worker. A service manager that started this command watches the
 * command, so the daemon must not send it notifications.
 */
export function daemonEnvironment(): NodeJS.ProcessEnv {
  const env = { ...process.env, ...DAEMON_ENVIRONMENT };
  for (const name of [
    'NOTIFY_SOCKET',
    'WATCHDOG_USEC',
    'WATCHDOG_PID',
    KEY_DESCRIPTOR,
    FOR_SERVER,
    FIRST_PARTITION_ONLY,
  ]) {
    Reflect.deleteProperty(env, name);
  }
  return env;
}

/** Returns the command that starts a daemon of this installation: program, V8 options and main module. */
export function daemonCommand(entry: EntryPoint = 'daemon'): string[] {
  return [process.execPath, ...ownHeapOptions(), ...HEAP_FLAGS, ...KEEP_CODE_FLAGS, entryPath(entry)];
}

/**
 * The command line of the keeper. Without a service manager, the keeper (native/fuse/keeper.cc) restarts a dead daemon
 * and keeps its mount in the meantime. Its arguments make it give up after more than 5 deaths in 600 seconds.
 */
export const KEEPER = [join(packageRoot, 'native/fuse/build/Release/ostraka-keeper'), '5', '600'];

/** The keeper repeats its command after a crash. By then, an upgrade may have replaced this version. */
function keeperCommand(): string[] {
  return [...KEEPER, ...(launchers === undefined ? daemonCommand() : [launchers.daemon])];
}

function daemonArguments(options: Pick<LaunchOptions, 'pool' | 'mountpoint' | 'mountOptions' | 'work'>): string[] {
  const { pool, mountpoint = '', mountOptions, work } = options;
  return [pool, mountpoint, mountOptions, ...(work === undefined ? [] : [work])];
}

/**
 * Replaces this process with the daemon, so that a service manager watches the daemon itself. The standard streams and
 * the environment are kept. Returns only on failure, with the error.
 */
export async function becomeDaemon(
  options: Pick<
    LaunchOptions,
    'folders' | 'pool' | 'mountOptions' | 'mountpoint' | 'firstPartitionOnly' | 'work' | 'keys'
  >,
): Promise<OperatingError> {
  await ensureFolder((await settleState(options.folders, options.pool)).state, false).catch(unlessDiskRefuses);
  const io = nativeIo();
  // This setting survives execve(2). See `launchDaemon` for its purpose.
  io.setIoFlusher();
  process.chdir('/');
  const key = options.keys && createKeyDescriptor(options.keys);
  // The service manager keeps the key for the next start, because the key file may be gone by then. A second copy would
  // take the connection's place in its store.
  if (key !== undefined && storedDescriptor(process.env, process.pid, KEY_NAME) === undefined) {
    await findServiceManager(process.env, process.pid)?.keep(systemClock, KEY_NAME, key);
  }
  const passed: NodeJS.ProcessEnv = key === undefined ? {} : { [KEY_DESCRIPTOR]: String(key) };
  if (options.firstPartitionOnly === true) passed[FIRST_PARTITION_ONLY] = '1';
  const environment = environmentWords({ ...process.env, ...DAEMON_ENVIRONMENT, ...passed });
  // Pass on the connection that the service manager kept from the last daemon.
  const kept = findTakeover(process.env, process.pid)?.connection ?? -1;
  const status = io.exec(
    process.execPath,
    [...daemonCommand(), ...daemonArguments(options)],
    environment,
    kept,
    key ?? -1,
  );
  return new OperatingError(errnoName(-status), 'the daemon could not be executed', { path: process.execPath });
}

/**
 * Starts a daemon, and resolves when its mount is usable or, without a mount, when its control socket is.
 * @throws OperatingError the daemon's error, or EIO if it died while starting
 */
export async function launchDaemon(options: LaunchOptions): Promise<Launched> {
  const { pool, foreground, mountpoint, logsToFile = !foreground, signal } = options;
  const folders = await settleState(options.folders, pool);
  await ensureFolder(folders.state, false).catch(unlessDiskRefuses);
  const logPath = logsToFile ? poolPaths(folders, pool).log : undefined;
  const log = logPath === undefined ? undefined : await openLog(logPath, options.progress);
  const ownOutput = options.logsToOutput === true ? STANDARD_OUTPUT : 'inherit';
  const output = log?.fd ?? (logsToFile ? 'ignore' : ownOutput);
  // Memory reclaim must not wait for the file system that the daemon serves. Set this before the daemon creates its
  // threads. It needs privilege, and is skipped without it.
  nativeIo().setIoFlusher();
  const lasting = mountpoint !== undefined || options.work === SERVE;
  const starter = lasting ? keeperCommand() : daemonCommand();
  const commandLine = [...starter, ...daemonArguments(options)];
  const [program = '', ...words] = commandLine;
  const key = options.keys && createKeyDescriptor(options.keys);
  const stdio: StdioOptions = ['ignore', output, output, 'ipc'];
  const passed: NodeJS.ProcessEnv = options.forServer === true ? { [FOR_SERVER]: '1' } : {};
  if (options.firstPartitionOnly === true) passed[FIRST_PARTITION_ONLY] = '1';
  if (key !== undefined) {
    passed[KEY_DESCRIPTOR] = String(stdio.length);
    stdio.push(key);
  }
  const child = spawn(program, words, {
    // In its own session the daemon does not receive Ctrl-C. The command does, and asks the daemon to stop.
    detached: true,
    stdio,
    cwd: '/',
    env: { ...daemonEnvironment(), ...passed, ...(foreground && { OSTRAKA_FOREGROUND: '1' }) },
  });
  if (key !== undefined) closeSync(key);
  const ended = endOf(child);
  const stop = (): void => void child.kill('SIGTERM');
  if (signal?.aborted === true) stop();
  signal?.addEventListener('abort', stop);
  const ready = await new Promise<Ready | 'hung up'>((resolve, reject) => {
    child.on('error', (error) => {
      reject(
        asOperatingError(error, { path: program, hint: 'A part of Ostraka is missing: install or build it again.' }),
      );
    });
    child.on('message', (raw) => {
      const message = v.safeParse(launchMessageSchema, raw);
      if (!message.success) return;
      if ('progress' in message.output) options.progress(message.output.progress);
      else if ('error' in message.output) reject(reviveError(message.output.error));
      else resolve(message.output.ready);
    });
    void ended.then((how) => {
      if (how === 'SIGHUP' && options.forServer === true) resolve('hung up');
      reject(
        new OperatingError('EIO', `the daemon of pool "${pool}" exited while starting (${how})`, {
          path: logPath,
          hint: 'See its log for the cause.',
        }),
      );
    });
  }).finally(() => log?.close());
  // A new process is in this one's process group for a moment, and Node cannot handle a signal while it starts.
  if (ready === 'hung up') {
    signal?.removeEventListener('abort', stop);
    return launchDaemon(options);
  }
  const disconnect = (): void => {
    if (child.connected) child.disconnect();
  };
  const unref = (): void => {
    child.unref();
  };
  if (lasting) disconnect();
  if (lasting && !foreground) unref();
  return {
    readOnlyReason: ready.readOnlyReason ?? undefined,
    messages: ready.messages,
    endpoint: ready.endpoint,
    logPath,
    stop,
    isStopping: () => child.killed,
    disconnect,
    unref,
    ended,
  };
}

/**
 * Starts the daemon of a pool as a process of its own and waits until its mount is usable. Called by the command. The two talk over Node's IPC
 * channel until then: the daemon says "ready" or what went wrong. Without a mount the channel stays open, so that each learns of the other's end; in the foreground the keeper sees to that.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';
import { OperatingError, asOperatingError, errnoName } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { nativeIo } from '../../base/native/native-io.js';
import { packageRoot } from '../../base/package-root.js';
import { errorFrom, errorSchema } from '../control/control-protocol.js';
import { ensureFolder, poolPaths, type Folders } from '../config/folders.js';
import { environmentWords, takeoverOf } from '../process/takeover.js';

/**
 * V8 stops everything to look for garbage where memory outside of its heap grows by half of the heap's limit (memory-keeper.ts). A young generation that holds what some hundred
 * requests make: with 1 MiB it was collected so often that much of it outlived its request. Its pages stay resident. It is collected when it is full and not by a task before,
 * and by the thread that waits for it: to wake others for a millisecond's work costs as much as the work. Left alone, the whole heap is marked each time that it and the buffers
 * have grown by some 8 MiB, every 800 small files.
 */
const HEAP_FLAGS = [
  '--max-semi-space-size=2',
  '--max-old-space-size=176',
  '--heap-growing-percent=60',
  '--no-minor-gc-task',
  '--no-parallel-scavenge',
];

/**
 * V8 throws compiled code away when what it was made for has not been seen for a while: the shapes of objects of which none was alive in two collections, functions that did not
 * run between five; and eight seconds after the last work it collects so as to become small, which takes all of it at once. Whoever came after a pause then waited for the compiler. memory-keeper.ts sees to the rest.
 */
export const KEEP_CODE_FLAGS: readonly string[] = ['--no-memory-reducer', '--retain-maps-for-n-gc=1000000', '--no-flush-bytecode'];

/**
 * glibc would keep memory of its own for each of the daemon's threads, and would not give back what large buffers took. But what small files bring comes and goes all the time
 * (`Arena`), and a page that the kernel gives anew costs as much as making two such files' worth of copies: that memory stays until the daemon is quiet (memory-keeper.ts).
 */
const DAEMON_ENVIRONMENT = {
  MALLOC_ARENA_MAX: '1',
  MALLOC_MMAP_THRESHOLD_: String(1 * MiB),
  MALLOC_TRIM_THRESHOLD_: String(16 * MiB),
};

export const launchMessageSchema = v.union([
  /** Before anything that may take longer. */
  v.object({ progress: v.string() }),
  v.object({ ready: v.object({ readOnlyReason: v.nullable(v.string()), messages: v.array(v.string()) }) }),
  v.object({ error: errorSchema }),
]);

export type LaunchMessage = v.InferOutput<typeof launchMessageSchema>;

export interface LaunchOptions {
  readonly folders: Folders;
  readonly pool: string;
  /** Absolute; undefined: the pool is opened without a mount, for as long as this command needs it. */
  readonly mountpoint: string | undefined;
  /** Without a mount: the verb of this command. */
  readonly work?: string;
  /** As given by `-o`. */
  readonly mountOptions: string;
  readonly foreground: boolean;
  /** Told of each step of a start that takes longer. */
  readonly progress: (text: string) => void;
}

export interface Launched {
  readonly readOnlyReason: string | undefined;
  readonly messages: readonly string[];
  /** Foreground: asks the daemon to unmount and end. Again: also when busy. */
  stop(): void;
  /** Without a mount: tells the daemon that this command needs it no more. */
  disconnect(): void;
  /** This process may end before the daemon does. */
  unref(): void;
  /** Foreground, or without a mount: resolves with the daemon's exit code, or its signal, when it ended. */
  readonly ended: Promise<number | NodeJS.Signals>;
}

function endOf(child: ChildProcess): Promise<number | NodeJS.Signals> {
  return new Promise((resolve) => {
    child.once('exit', (code, signal) => {
      resolve(code ?? signal ?? 1);
    });
  });
}

/** A service manager that started this command wants to hear of it, not of a daemon that it leaves behind. */
function daemonEnvironment(): NodeJS.ProcessEnv {
  const env = { ...process.env, ...DAEMON_ENVIRONMENT };
  for (const name of ['NOTIFY_SOCKET', 'WATCHDOG_USEC', 'WATCHDOG_PID']) Reflect.deleteProperty(env, name);
  return env;
}

/** How a daemon of this installation is started: program, options of V8, main module. */
export function daemonCommand(): string[] {
  const preload = `--import=${new URL('../../base/async/limit-imports.js', import.meta.url).href}`;
  return [process.execPath, ...HEAP_FLAGS, ...KEEP_CODE_FLAGS, preload, join(import.meta.dirname, '../main.js')];
}

/**
 * Where no service manager does it, a process of ours starts the daemon again when it dies, and keeps its mount meanwhile (native/fuse/keeper.cc). After so many deaths in so many seconds
 * it gives up.
 */
const KEEPER = [join(packageRoot, 'native/fuse/build/Release/ostraka-keeper'), '5', '600'];

function daemonArguments(options: Pick<LaunchOptions, 'pool' | 'mountpoint' | 'mountOptions' | 'work'>): string[] {
  const { pool, mountpoint = '', mountOptions, work } = options;
  return [...daemonCommand().slice(1), pool, mountpoint, mountOptions, ...(work === undefined ? [] : [work])];
}

/**
 * Makes this very process the daemon, in the foreground: for a service manager, which then watches the daemon itself and not a command beside it. Standard
 * streams and the environment stay. Comes back only with an error.
 */
export async function becomeDaemon(
  options: Pick<LaunchOptions, 'folders' | 'pool' | 'mountOptions'> & { readonly mountpoint: string },
): Promise<OperatingError> {
  await ensureFolder(options.folders.state, false);
  const io = nativeIo();
  // Stays across execve; see `launchDaemon`.
  io.setIoFlusher();
  process.chdir('/');
  const environment = environmentWords({ ...process.env, ...DAEMON_ENVIRONMENT });
  // A mount that the last daemon left with the service manager goes along.
  const kept = takeoverOf(process.env, process.pid)?.connection ?? -1;
  const status = io.become(process.execPath, [process.execPath, ...daemonArguments(options)], environment, kept);
  return new OperatingError(errnoName(-status), 'this process cannot become the daemon', { path: process.execPath });
}

/**
 * Resolves when the mount is usable; without one, when the control socket is.
 * @throws OperatingError what the daemon says, or EIO when it died at the start.
 */
export async function launchDaemon(options: LaunchOptions): Promise<Launched> {
  const { folders, pool, foreground, mountpoint } = options;
  await ensureFolder(folders.state, false);
  const logPath = poolPaths(folders, pool).log;
  const log = foreground ? undefined : await open(logPath, 'a', 0o600);
  // Before the daemon's threads exist: memory reclaim must not wait for the file system that it serves. Needs privilege; does without.
  nativeIo().setIoFlusher();
  const [program = '', ...words] = [...(mountpoint === undefined ? [] : KEEPER), process.execPath, ...daemonArguments(options)];
  const child = spawn(program, words, {
    // A session of its own: Ctrl-C reaches the command, which asks the daemon to stop.
    detached: true,
    stdio: ['ignore', log?.fd ?? 'inherit', log?.fd ?? 'inherit', 'ipc'],
    cwd: '/',
    env: { ...daemonEnvironment(), ...(foreground && { OSTRAKA_FOREGROUND: '1' }) },
  });
  const ended = endOf(child);
  const ready = await new Promise<Extract<LaunchMessage, { ready: unknown }>['ready']>((resolve, reject) => {
    child.on('error', (error) => {
      reject(asOperatingError(error, { path: program, hint: 'A part of Ostraka is missing: install or build it again.' }));
    });
    child.on('message', (raw) => {
      const message = v.safeParse(launchMessageSchema, raw);
      if (!message.success) return;
      if ('progress' in message.output) options.progress(message.output.progress);
      else if ('error' in message.output) reject(errorFrom(message.output.error));
      else resolve(message.output.ready);
    });
    void ended.then((how) => {
      reject(
        new OperatingError('EIO', `the daemon of pool "${pool}" ended at its start (${how})`, {
          path: foreground ? undefined : logPath,
          hint: 'Its log says why.',
        }),
      );
    });
  }).finally(() => log?.close());
  const disconnect = (): void => {
    if (child.connected) child.disconnect();
  };
  const unref = (): void => {
    child.unref();
  };
  if (mountpoint !== undefined) disconnect();
  if (mountpoint !== undefined && !foreground) unref();
  return {
    readOnlyReason: ready.readOnlyReason ?? undefined,
    messages: ready.messages,
    stop: () => child.kill('SIGTERM'),
    disconnect,
    unref,
    ended,
  };
}

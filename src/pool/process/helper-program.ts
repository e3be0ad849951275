/**
 * Runs another program for the daemon: sendmail, smartctl or an alert command. The program gets a small environment,
 * and none of the daemon's descriptors.
 *
 * The sandbox of the pool's service would break these programs, because it forbids setuid and setgid, netlink sockets
 * and disk devices. There they run as transient services, so that the daemon, which faces the network, keeps its
 * restrictions.
 */
import { Buffer } from 'node:buffer';
import { spawn, type ChildProcess } from 'node:child_process';
import { closeSync, writeSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { limitWait, systemClock, type Cancel } from '../../base/async/clock.js';
import { asOperatingError, crashOnBug, errnoName, OperatingError, orElse } from '../../base/errors.js';
import { DAEMON_NICE_STEPS } from '../../base/limits.js';
import { nativeIo } from '../../base/native/native-io.js';
import { exists } from '../../base/owned-files.js';
import { ownUid } from '../config/folders.js';

/** smartctl prints a few kilobytes. Further output is read and dropped. */
const OUTPUT_CHARACTERS_MAX = 256 * 1024;
/** How much of the error output a message shows. */
const ERRORS_CHARACTERS_MAX = 300;
/**
 * How long output is awaited after the exit. A child that the program left in the background may keep the pipes open.
 */
const DRAIN_MS = 500;

const INHERITED = ['HOME', 'USER', 'LOGNAME', 'LANG', 'TZ', 'XDG_RUNTIME_DIR', 'XDG_CONFIG_HOME', 'XDG_STATE_HOME'];
const FOLDERS = ['OSTRAKA_CONFIG_DIR', 'OSTRAKA_STATE_DIR', 'OSTRAKA_RUN_DIR'];
/** An ordinary user's PATH lacks the directories of sendmail and smartctl. */
const SYSTEM_PATH = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin'];

/** The exit status if the program does not exist. */
export const NOT_FOUND_STATUS = 127;

export interface HelperOptions {
  readonly input?: string;
  readonly environment?: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/** How a helper program has ended, and what it has printed. */
export interface HelperEnd {
  /** The exit status, or the name of the signal. */
  readonly status: number | string;
  readonly output: string;
  /** The end of the error output, on one line. */
  readonly errors: string;
}

async function canLeaveSandbox(): Promise<boolean> {
  if (ownUid() !== 0 || process.env.INVOCATION_ID === undefined) return false;
  const restricted = /^NoNewPrivs:\s+1$/m.test(await readFile('/proc/self/status', 'latin1').catch(orElse('')));
  return restricted && (await exists('/run/systemd/system')) && exists('/run/dbus/system_bus_socket');
}

function environmentFor(more: HelperOptions['environment']): Record<string, string> {
  const kept = Object.entries(process.env).filter((entry): entry is [string, string] =>
    [...INHERITED, ...FOLDERS].includes(entry[0]),
  );
  const own = (process.env.PATH ?? '').split(':').filter((folder) => folder.startsWith('/'));
  return { ...Object.fromEntries(kept), PATH: [...new Set([...own, ...SYSTEM_PATH])].join(':'), ...more };
}

function asTransientService(
  words: readonly string[],
  environment: Record<string, string>,
  timeoutMs: number,
): string[] {
  return [
    'systemd-run',
    '--quiet',
    '--pipe',
    '--wait',
    '--collect',
    '--description=Helper of an Ostraka pool',
    // A mail server may deliver in the background after sendmail has exited.
    ...[`RuntimeMaxSec=${timeoutMs}ms`, 'KillSignal=SIGKILL', 'KillMode=process'].map(
      (setting) => `--property=${setting}`,
    ),
    ...Object.entries(environment).map(([name, value]) => `--setenv=${name}=${value}`),
    '--',
    ...words.map((word) => word.replaceAll('$', '$$$$')),
  ];
}

/** Node's pipes are sockets, which a script cannot open as /dev/stdin. The input is therefore an anonymous file. */
function spawnWithInput(args: readonly string[], env: Record<string, string>, input: string): ChildProcess {
  const descriptor = nativeIo().createMemoryFile('ostraka-input');
  if (descriptor < 0) throw new OperatingError(errnoName(-descriptor), 'memfd_create failed');
  try {
    const bytes = Buffer.from(input);
    writeSync(descriptor, bytes, 0, bytes.length, 0);
    return spawn('/usr/bin/env', args, { env, cwd: '/', detached: true, stdio: [descriptor, 'pipe', 'pipe'] });
  } catch (thrown) {
    throw asOperatingError(thrown);
  } finally {
    closeSync(descriptor);
  }
}

function killGroup({ pid, exitCode, signalCode }: ChildProcess): void {
  try {
    if (pid !== undefined && exitCode === null && signalCode === null) process.kill(-pid, 'SIGKILL');
  } catch (error) {
    crashOnBug(error);
  }
}

/**
 * Runs a program without a shell, and resolves when it has exited, whatever its status.
 * @throws OperatingError ETIMEDOUT or ECANCELED, after killing it; or the error that kept it from starting
 */
export async function runHelper(
  words: readonly string[],
  { input = '', environment, timeoutMs, signal }: HelperOptions,
): Promise<HelperEnd> {
  const env = environmentFor(environment);
  // `spawn` blocks the event loop until its program is loaded, which would be a deadlock if that program were on the
  // pool. nice(1) loads it instead, and also undoes the daemon's raised priority.
  const direct = ['nice', '-n', String(DAEMON_NICE_STEPS), '--', ...words];
  const args = (await canLeaveSandbox()) ? asTransientService(direct, env, timeoutMs) : direct;
  const stopping = new OperatingError('ECANCELED', 'the daemon is stopping');
  if (signal.aborted) throw stopping;
  const child = spawnWithInput(args, env, input);
  let output = '';
  let errors = '';
  child.stdout
    ?.setEncoding('utf8')
    .on('data', (text: string) => (output = (output + text).slice(0, OUTPUT_CHARACTERS_MAX)));
  child.stderr
    ?.setEncoding('utf8')
    .on('data', (text: string) => (errors = (errors + text).slice(-ERRORS_CHARACTERS_MAX)));
  const cancels: Cancel[] = [];
  try {
    const status = await new Promise<number | string>((resolve, reject) => {
      const abort = (): void => reject(stopping);
      signal.addEventListener('abort', abort);
      const late = (): void =>
        reject(new OperatingError('ETIMEDOUT', `it did not finish within ${timeoutMs / 1000} seconds`));
      cancels.push(() => signal.removeEventListener('abort', abort), limitWait(systemClock, timeoutMs, late));
      for (const emitter of [child, child.stdout, child.stderr]) {
        emitter?.on('error', (error: Error) => reject(asOperatingError(error)));
      }
      child.on('exit', (code, killer) => cancels.push(systemClock.after(DRAIN_MS, () => resolve(code ?? killer ?? 0))));
      child.on('close', (code, killer) => resolve(code ?? killer ?? 0));
    });
    return {
      status,
      output,
      errors: errors
        .replace(/^nice: /, '')
        .replace(/\s+/g, ' ')
        .trim(),
    };
  } finally {
    for (const cancel of cancels) cancel();
    killGroup(child);
    child.stdout?.destroy();
    child.stderr?.destroy();
    child.unref();
  }
}

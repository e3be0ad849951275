/**
 * Starts the system's ssh, which runs `ostraka backup serve` on the other machine. ssh_config decides all that the
 * address does not say.
 */
import { spawn } from 'node:child_process';
import { getPriority, setPriority } from 'node:os';
import type { Clock } from '../../../base/async/clock.js';
import { asOperatingError, crashOnBug, OperatingError } from '../../../base/errors.js';
import { BytePipe } from '../transfer/byte-pipe.js';
import type { SshAddress } from './address.js';
import type { SshConnection } from './channel.js';

/**
 * A daemon has nobody to ask, and must notice a dead link. A terminal would alter the bytes, and a master process would
 * outlive the run.
 */
const OPTIONS = [
  'BatchMode=yes',
  'ConnectTimeout=30',
  'ServerAliveInterval=15',
  'ServerAliveCountMax=8',
  'ClearAllForwardings=yes',
  'ControlMaster=no',
  'RemoteCommand=none',
];
/** ssh gets nothing else from the environment, which may hold the keys of a store. */
const INHERITED = [
  'PATH',
  'HOME',
  'USER',
  'LOGNAME',
  'SHELL',
  'LANG',
  'SSH_AUTH_SOCK',
  'KRB5CCNAME',
  'XDG_RUNTIME_DIR',
];
/** How much of the end of the error output a message shows. */
const ERRORS_CHARACTERS_MAX = 600;
/** The time that the other machine gets to save its progress and exit. */
const EXIT_MS = 10_000;
/** How long output is awaited after the exit. A proxy command may keep the pipes open. */
const DRAIN_MS = 1000;

export function sshArguments({ user, host, port, pool }: SshAddress): string[] {
  const words = ['-T', '-x', '-a'];
  for (const option of OPTIONS) words.push('-o', option);
  if (user !== undefined) words.push('-l', user);
  if (port !== undefined) words.push('-p', String(port));
  return [...words, '--', host, `ostraka backup serve ${pool}`];
}

/**
 * Gives a failure of ssh its code. That takes the text of the error output, because the status is ambiguous: ssh exits
 * with 255 if it cannot log in, but also if the link breaks or the other machine's command is killed.
 */
export function classifySshFailure(
  { user, host, port }: SshAddress,
  status: number | string,
  errors: string,
  hasAnswered: boolean,
): OperatingError {
  const said =
    errors.trim().replace(/\s+/g, ' ') || (hasAnswered ? 'the connection was lost' : `it has ended with ${status}`);
  if (status === 127 && said.startsWith('/usr/bin/env: ') && /\bssh\b/.test(said)) {
    return new OperatingError('ENOENT', 'this machine has no program "ssh"', { hint: 'Install the OpenSSH client.' });
  }
  if (status === 127) {
    return new OperatingError('ENOENT', `${host} cannot run ostraka: ${said}`, {
      hint: 'Install Ostraka there, on the PATH of an ssh session.',
    });
  }

  // The other machine's command has failed before the session or outside it, and has printed an error of its own.
  const [, message, hint] = /^ostraka: (.*)(?:[^]*^ +what to do: (.*))?/m.exec(errors) ?? [];
  if (message !== undefined) {
    return new OperatingError('ECONNRESET', `${host}: ${message}`, { hint: hint && `On ${host}: ${hint}` });
  }
  if (status !== 255 || hasAnswered) {
    return new OperatingError('ECONNRESET', `the session with ${host} has ended: ${said}`);
  }

  const portOption = port === undefined ? '' : `-p ${port} `;
  const account = user === undefined ? host : `${user}@${host}`;
  const login = `ssh ${portOption}${account}`;
  const code = /Permission denied|Host key/i.test(said) ? 'EACCES' : 'EHOSTUNREACH';
  return new OperatingError(code, `ssh to ${host} has failed: ${said}`, {
    hint: `The user who runs the pool must be able to run "${login}" without any question or password.`,
  });
}

/** The daemon's thread has a raised priority, which its children would inherit. */
function lowerPriority(pid: number | undefined): void {
  try {
    if (pid !== undefined && getPriority() < 0) setPriority(pid, 0);
  } catch (thrown) {
    crashOnBug(thrown);
  }
}

/**
 * Starts ssh, and returns the pipes to it. If ssh fails, the connection's input ends with the cause.
 * @param signal kills ssh
 * @throws OperatingError
 */
export function startSsh(address: SshAddress, clock: Clock, signal: AbortSignal): SshConnection {
  signal.throwIfAborted();
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => INHERITED.includes(name)));
  const input = new BytePipe();
  const output = new BytePipe();
  let child;
  try {
    // `spawn` blocks until its program is loaded, so it must not search a PATH that may lead into the pool. Ctrl-C must
    // reach only this process.
    child = spawn('/usr/bin/env', ['ssh', ...sshArguments(address)], { env, cwd: '/', detached: true });
  } catch (thrown) {
    throw asOperatingError(thrown);
  }

  const ended = new Promise<number | string | OperatingError>((resolve) => {
    child.on('error', (error) => {
      const { code, message } = asOperatingError(error);
      resolve(new OperatingError(code, `ssh cannot be started: ${message}`));
    });
    child.on('close', (code, killer) => resolve(code ?? killer ?? 0));
    child.on('exit', (code, killer) => clock.after(DRAIN_MS, () => resolve(code ?? killer ?? 0)));
  });
  const abort = (): void => {
    for (const pipe of [input, output]) pipe.fail(asOperatingError(signal.reason));
    child.kill('SIGKILL');
  };
  signal.addEventListener('abort', abort);

  let errors = '';
  let hasAnswered = false;
  input.watch(() => (hasAnswered ||= input.bytes > 0));
  // Node makes no streams if it has run out of descriptors.
  const filled = child.pid === undefined ? undefined : input.fill(child.stdout);
  if (child.pid !== undefined) {
    lowerPriority(child.pid);
    child.stderr
      .setEncoding('utf8')
      .on('data', (text: string) => (errors = (errors + text).slice(-ERRORS_CHARACTERS_MAX)));
    void output.drain(child.stdin);
  }

  void Promise.all([ended, filled]).then(([end]) =>
    input.end(end instanceof OperatingError ? end : classifySshFailure(address, end, errors, hasAnswered)),
  );
  const close = async (): Promise<void> => {
    output.end();
    const cancel = clock.after(EXIT_MS, () => child.kill('SIGKILL'));
    // The other machine may still be sending.
    input.fail(new OperatingError('ECANCELED', 'the session has ended'));
    await ended;
    cancel();
    signal.removeEventListener('abort', abort);
    if (child.pid !== undefined) {
      for (const stream of [child.stdin, child.stdout, child.stderr]) stream.destroy();
    }
  };
  return { input, output, close };
}

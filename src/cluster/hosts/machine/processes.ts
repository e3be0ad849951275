/**
 * Starts and finds the processes of a host that outlive their parent: the supervisor, and etcd. Their arguments hold
 * the host's id.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { waitForExit } from '../../../admin/client/pool-status.js';
import { resultWithin } from '../../../base/async/clock.js';
import { ignoreAbsent, ignoreCodes, ignoreAsUnknown, ignoreInCleanup } from '../../../base/expected-errors.js';
import { openToAppend } from '../../../base/owned-files.js';
import { ensureFolder } from '../../../pool/config/folders.js';
import { daemonEnvironment } from '../../../pool/process/launch.js';
import { hostLogPath, type Host } from './host.js';

type Kind = 'host' | 'etcd';

export const pidFile = ({ folders, cluster }: Host, kind: Kind): string => join(folders.run, `${cluster}.${kind}-pid`);

/** The process has ended, or its pid now belongs to a user whose processes /proc hides. */
const ignoreForeignPid = ignoreCodes('ENOENT', 'ESRCH', 'EACCES', 'EPERM');

/**
 * Returns the pid of the host's supervisor or etcd, if that runs. A pid file may be older than the last boot, so the
 * process must also have the right arguments.
 */
export async function findProcess(host: Host, kind: Kind): Promise<number | undefined> {
  const pidText = await readFile(pidFile(host, kind), 'utf8').catch(ignoreAbsent);
  if (pidText === undefined) return undefined;
  const pid = Number(pidText);
  if (Number.isNaN(pid) || pid <= 0) return undefined;

  const commandLine = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(ignoreForeignPid);
  if (commandLine === undefined) return undefined;
  // The supervisor has the id as an argument, and etcd as the end of its data directory.
  const mark = kind === 'host' ? `\0${host.id}\0` : `/${host.id}\0`;
  return commandLine.includes(mark) ? pid : undefined;
}

export async function startProcess(host: Host, kind: Kind, command: readonly string[], variables = {}): Promise<void> {
  const [program = '', ...words] = command;
  await ensureFolder(host.folders.state, false);
  await ensureFolder(host.folders.run, true);

  // etcd refuses a variable that sets the same as one of its options.
  const inherited = Object.entries(daemonEnvironment()).filter(([name]) => !/^(ETCD_|JOURNAL_STREAM$)/.test(name));
  await using log = await openToAppend(hostLogPath(host, kind));
  const env = { ...Object.fromEntries(inherited), ...variables };
  const child = spawn(program, words, { detached: true, stdio: ['ignore', log.fd, log.fd], env });
  child.unref();
  await once(child, 'spawn');
  if (kind === 'etcd') await writeFile(pidFile(host, kind), `${child.pid}\n`);
}

/**
 * Returns true if a process has this pid. It is quicker than `findProcess`, but also true for a zombie, and if the pid
 * has been reused.
 */
export function mayBeRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (thrown) {
    ignoreAsUnknown(thrown);
    return false;
  }
}

export function signalProcess(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch (thrown) {
    ignoreInCleanup(thrown);
  }
}

/**
 * Sends SIGTERM to the host's supervisor or etcd, and waits for it to exit.
 * @param killAfterMs without it, the process takes the time that it needs
 */
export async function stopProcess(host: Host, kind: Kind, killAfterMs?: number): Promise<void> {
  const pid = await findProcess(host, kind);
  if (pid === undefined) return;

  signalProcess(pid, 'SIGTERM');
  const exited = waitForExit(pid).then(() => true);
  if (killAfterMs !== undefined) {
    const exitedInTime = await resultWithin(killAfterMs, exited);
    if (exitedInTime === undefined) signalProcess(pid, 'SIGKILL');
  }
  await exited;
}

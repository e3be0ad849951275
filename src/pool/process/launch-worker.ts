/** Starts a worker process of a daemon or a node. */
import { spawn } from 'node:child_process';
import { Socket } from 'node:net';
import { getPriority, setPriority } from 'node:os';
import { crashOnBug } from '../../base/errors.js';
import type { LaunchedWorker } from '../../frontend/s3/workers/supervised-worker.js';
import { daemonCommand, daemonEnvironment } from './launch.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/**
 * The normal scheduling priority. It is read before the daemon raises the priority of its event loop, which a worker
 * would inherit.
 */
const NORMAL_PRIORITY = getPriority();

/**
 * Starts an S3 worker or a transfer worker as a child process.
 * @param descriptors they follow the socket to this process, which is the worker's descriptor 3
 * @throws what `spawn` reports
 */
export async function launchWorker(
  kind: 's3' | 'transfer',
  pool: string,
  descriptors: readonly number[],
): Promise<LaunchedWorker> {
  const commandLine = [...daemonCommand(`${kind}-worker`), pool];
  const [file = '', ...args] = commandLine;
  const child = spawn(file, args, {
    stdio: ['ignore', 'ignore', 'inherit', 'pipe', ...descriptors],
    cwd: '/',
    env: daemonEnvironment(),
  });
  const failed = new Promise<never>((_, reject) => child.on('error', reject));
  const { pid } = child;
  // Without descriptors, Node gives the child no streams.
  const socket = pid === undefined ? undefined : child.stdio[3];
  if (pid === undefined || !(socket instanceof Socket)) return failed;
  failed.catch(ignoreReportedElsewhere);
  try {
    setPriority(pid, NORMAL_PRIORITY);
  } catch (error) {
    crashOnBug(error);
  }
  const exited = new Promise<string>((resolve) =>
    child.once('exit', (code, signal) => resolve(signal ?? `exit code ${code}`)),
  );
  return { pid, socket, exited, kill: () => void child.kill('SIGKILL') };
}

/** Runs a daemon in the foreground: the command passes stop signals on to it, and ends only after it. */
import { OperatingError } from '../../../base/errors.js';
import { launchDaemon, type Launched, type LaunchOptions } from '../../../pool/process/launch.js';
import { onStopSignal } from '../../../pool/process/stop-signals.js';

/**
 * Works like `launchDaemon`. In the foreground, stop signals are passed on from the start, because other programs see
 * the mount before the daemon reports that it is ready. A signal that ends a daemon before that also ends the command.
 */
export async function launchForCommand(options: Omit<LaunchOptions, 'signal'>): Promise<Launched> {
  if (!options.foreground) return launchDaemon(options);

  const stopping = new AbortController();
  const stopListening = onStopSignal((signal) => stopping.abort(signal));
  try {
    return await launchDaemon({ ...options, signal: stopping.signal });
  } catch (error) {
    stopListening();
    if (stopping.signal.aborted) process.kill(process.pid, stopping.signal.reason as NodeJS.Signals);
    throw error;
  }
}

/**
 * Forwards stop signals to the daemon and waits for it to exit.
 * @throws OperatingError EIO unless it exits with 0
 */
export async function waitInForeground(launched: Launched): Promise<void> {
  onStopSignal(() => launched.stop());
  const how = await launched.ended;
  if (how !== 0) {
    const source = launched.logPath === undefined ? 'messages above' : 'log';
    throw new OperatingError('EIO', `the daemon exited with ${how}`, {
      path: launched.logPath,
      hint: `See its ${source} for the cause. The next mount recovers the pool.`,
    });
  }
}

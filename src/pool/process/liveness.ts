/**
 * Pings the service manager's watchdog while the pool is mounted. A plain timer would keep pinging while requests hang,
 * so a ping is sent only after a statfs(2) has passed through the kernel, the FUSE channel, the event loop and the
 * namespace. If the pings stop, the service manager kills and restarts the daemon, which is safe because the next one
 * recovers the pool.
 *
 *   waiting ──interval──▶ probing ──answered──▶ ping sent ──▶ waiting
 *                            └──no answer: it stays here, no ping is sent, and no second probe is started
 */
import type { Cancel, Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import type { ServiceManager } from './service-manager.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/** The number of watchdog pings in each watchdog period. All but one of them may be late. */
const SIGNS_OF_LIFE_PER_LIMIT = 4;
/** How often the status line of `systemctl status` is updated. */
export const SERVICE_STATUS_INTERVAL_MS = 10_000;

/** The daemon, as the watchdog sees it. */
export interface WatchedDaemon {
  /** Resolves when a request has passed through the mount. It stays pending while the request hangs. */
  probe(): Promise<void>;
  /** Returns the pool's health in one line. */
  summary(): Promise<string>;
}

/**
 * Starts the status updates and, if the service manager wants them, the watchdog pings. Returns the function that stops
 * both.
 */
export function startWatchdog(
  watched: WatchedDaemon,
  manager: Pick<ServiceManager, 'watchdogMs' | 'alive' | 'status'>,
  clock: Clock,
): Cancel {
  const { watchdogMs } = manager;
  const status = async (): Promise<void> => {
    // If the status cannot be read now, the next update tries again.
    const summary = await watched.summary().catch(ignoreUntilRetry);
    if (summary !== undefined) manager.status(summary);
  };
  const sign = async (): Promise<void> => {
    await watched.probe();
    manager.alive();
  };
  const loops = [repeatEvery(clock, SERVICE_STATUS_INTERVAL_MS, status)];
  if (watchdogMs !== undefined) loops.push(repeatEvery(clock, watchdogMs / SIGNS_OF_LIFE_PER_LIMIT, sign));
  return () => {
    for (const end of loops) end();
  };
}

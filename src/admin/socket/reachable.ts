/**
 * Keeps a daemon reachable. A user's run directory is removed at logout while the mount stays, so the socket and the
 * pid file are created again.
 */
import { systemClock, type Cancel } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import type { Log } from '../../base/log.js';
import type { ControlServer } from './control-server.js';
import { poolPaths, writePid, type Folders } from '../../pool/config/folders.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/** How often the daemon checks that commands can still find it. */
const REACH_INTERVAL_MS = 5000;

/** Returns the function that ends the checks. */
export function stayReachable(control: ControlServer, folders: Folders, name: string, log: Log): Cancel {
  const restore = async (): Promise<void> => {
    if (!(await control.restore())) return;
    await writePid(folders, name);
    log('warn', 'the control socket had been deleted and was created again', { path: poolPaths(folders, name).socket });
  };
  return repeatEvery(systemClock, REACH_INTERVAL_MS, () => restore().catch(ignoreUntilRetry));
}

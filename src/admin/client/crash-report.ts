/**
 * Reports the trouble of a pool's service, for a daemon that cannot do so itself. The lock of the event store keeps
 * this apart from the next daemon, and the store's open trouble tells that daemon that the crash is reported already.
 */
import { systemClock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { DAY_SECONDS } from '../../base/limits.js';
import type { Log } from '../../base/log.js';
import { exists } from '../../base/owned-files.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import { reachDaemon } from '../socket/control-client.js';
import { ownUid, type Folders, type PoolIdentity } from '../../pool/config/folders.js';
import { addEvent, EventStore, openTrouble } from '../monitoring/events/event-store.js';
import { DAEMON_TROUBLE } from '../monitoring/events/tracker.js';
import { AlertDispatcher, listPendingEvents } from '../monitoring/alerts/dispatcher.js';
import { BACKOFF, STOP_GRACE_MS } from '../monitoring/alerts/limits.js';
import { receiversPath } from '../monitoring/alerts/receivers.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** How long the report of a crash is retried while no daemon runs. */
const CRASH_RETRY_MS = 60 * 60_000;

/** Words the variables that systemd gives to ExecStopPost=; see systemd.exec(5). */
function causeOf({ SERVICE_RESULT: result, EXIT_CODE: how, EXIT_STATUS: status }: NodeJS.ProcessEnv): string {
  if (result === 'watchdog') return 'the daemon hung and was killed';
  if (result === 'oom-kill') return 'the daemon was killed for lack of memory';
  if (result === 'timeout') return 'the daemon took too long to start or stop';
  if (how === 'killed' || how === 'dumped') return `the daemon was killed by signal ${status}`;
  return how === 'exited' ? `the daemon exited with status ${status}` : `systemd gives the result ${result}`;
}

/**
 * Records the failure. Resolves with false if another process keeps the history, such as a daemon that was started by
 * hand.
 */
export async function recordServiceFailure(
  folders: Folders,
  pool: PoolIdentity,
  env: NodeJS.ProcessEnv,
  log: Log,
): Promise<boolean> {
  const store = await EventStore.open(folders, pool, log);
  if (store === undefined) return false;
  const journal = ownUid() === 0 ? 'journalctl' : 'journalctl --user';
  const message =
    `The pool's service failed: ${causeOf(env)}. Another message follows when the pool runs again. ` +
    `"${journal} -u ostraka@${pool.name}" shows the cause.`;
  store.state.running = false;
  store.state.health = 'unknown';
  openTrouble(store.state, systemClock.now().seconds, DAEMON_TROUBLE, {
    kind: 'daemon-failed',
    severity: 'critical',
    message,
  });
  await store.close();
  return true;
}

/**
 * Records that files were found in the bare mount point. The daemon delivers the event once it runs. A start that fails
 * is repeated, so the same message is recorded at most once a day.
 */
export async function recordStrayFiles(folders: Folders, pool: PoolIdentity, message: string, log: Log): Promise<void> {
  const store = await EventStore.open(folders, pool, log);
  if (store === undefined) return;
  const now = systemClock.now().seconds;
  const latest = store.state.events.findLast(({ kind }) => kind === 'files-hidden');
  const isRecorded = latest?.message === message && Math.abs(now - latest.time) < DAY_SECONDS;
  if (!isRecorded) addEvent(store.state, now, { kind: 'files-hidden', severity: 'warning', message });
  await store.close();
}

/**
 * Delivers the pending events, with retries, until they are delivered or a daemon takes over. The lock is free during
 * each pause.
 */
export async function deliverWithoutDaemon(folders: Folders, pool: PoolIdentity, log: Log): Promise<void> {
  const endMs = systemClock.monotonicMs() + CRASH_RETRY_MS;
  for (let attempt = 1; systemClock.monotonicMs() < endMs; attempt++) {
    const hasReceivers = await exists(receiversPath(folders, pool.name));
    if (!hasReceivers) return;
    const store = await EventStore.open(folders, pool, log);
    if (store === undefined) return;

    const dispatcher = new AlertDispatcher({ folders, pool, store, clock: systemClock, log });
    await dispatcher.dispatch();
    // A receiver that hangs must not keep the lock from the next daemon.
    const stopWatching = repeatEvery(systemClock, STOP_GRACE_MS, async () => {
      const daemon = await reachDaemon(folders, pool).catch(ignoreAsUnknown);
      daemon?.close();
      if (daemon !== undefined) await dispatcher.stop();
    });
    await dispatcher.idle();
    stopWatching();
    await store.close();
    if (dispatcher.receivers.every((receiver) => listPendingEvents(store.state, receiver).length === 0)) return;
    await systemClock.sleep(backoffMs(BACKOFF, attempt));
  }
}

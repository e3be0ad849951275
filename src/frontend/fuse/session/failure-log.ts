/**
 * Logs the unexpected failures of requests, for both bindings. A failing disk would flood the log, so most are only
 * counted.
 */
import type { Clock } from '../../../base/async/clock.js';
import { isBug } from '../../../base/bugs.js';
import type { Log } from '../../../base/log.js';

/** The shortest time between two lines. A programmer error is always logged. */
const LOG_INTERVAL_MS = 1000;

export type FailureLog = (operation: string, thrown: unknown, fields: Readonly<Record<string, number>>) => void;

/** Returns a function that logs failed requests at a limited rate, and counts those that it leaves out. */
export function failureLog(clock: Clock, log: Log): FailureLog {
  let loggedMs = -LOG_INTERVAL_MS;
  let notLogged = 0;
  return (operation, thrown, fields) => {
    const nowMs = clock.monotonicMs();
    if (nowMs - loggedMs < LOG_INTERVAL_MS && !isBug(thrown)) {
      notLogged++;
      return;
    }
    const reason = thrown instanceof Error ? (thrown.stack ?? thrown.message) : String(thrown);
    log('error', `${operation} failed`, { ...fields, reason, notLogged });
    loggedMs = nowMs;
    notLogged = 0;
  };
}

/** The signals that ask a command or a daemon to stop. */

export const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const;

let survivesHangups = false;

/** Keeps SIGHUP from stopping this process. The processes of `ostraka server` call it before `onStopSignal`. */
export function surviveHangups(): void {
  survivesHangups = true;
  process.on('SIGHUP', () => undefined);
}

/** Calls `listener` for each of them, in place of ending the process. Returns a function that removes the listener. */
export function onStopSignal(listener: (signal: NodeJS.Signals) => void): () => void {
  const signals = STOP_SIGNALS.filter((signal) => signal !== 'SIGHUP' || !survivesHangups);
  for (const signal of signals) process.on(signal, listener);
  return () => {
    for (const signal of signals) process.off(signal, listener);
  };
}

/** The signals that ask a command or a daemon to stop. */
import { closeSync } from 'node:fs';
import { isatty } from 'node:tty';

export const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const;

let survivesHangups = false;

/** Keeps SIGHUP from stopping this process. The processes of `ostraka server` call it before `onStopSignal`. */
export function surviveHangups(): void {
  if (survivesHangups) return;
  survivesHangups = true;
  process.on('SIGHUP', () => undefined);
  // Node restores the modes of its terminals when it exits, and aborts if one has hung up. It skips a closed one.
  const terminals = [0, 1, 2].filter(isatty);
  process.on('exit', () => {
    for (const descriptor of terminals.filter((each) => !isatty(each))) closeSync(descriptor);
  });
}

/**
 * Calls `listener` for each stop signal, in place of ending the process. Returns a function that removes the listener.
 */
export function onStopSignal(listener: (signal: NodeJS.Signals) => void): () => void {
  const signals = STOP_SIGNALS.filter((signal) => signal !== 'SIGHUP' || !survivesHangups);
  for (const signal of signals) process.on(signal, listener);
  return () => {
    for (const signal of signals) process.off(signal, listener);
  };
}

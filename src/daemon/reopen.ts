/**
 * Makes a pool that was mounted without a majority writable when its voters return. Every layer needs a new epoch for
 * that, so the daemon replaces itself as `ostraka restart` does. The mount stays unless the voters bring changes that
 * it has not shown (process/takeover.ts).
 */
import type { Clock } from '../base/async/clock.js';
import { asOperatingError } from '../base/errors.js';
import type { Log } from '../base/log.js';
import type { Daemon } from './daemon.js';

/** Disks are probed once a second, and those of one enclosure return together. */
const POLL_MS = 2000;

/**
 * Watches the daemon's pool until the daemon closes.
 * @param command starts the next daemon: program, options, main module
 */
export async function reopenWhenWritable(
  daemon: Daemon,
  command: readonly string[],
  clock: Clock,
  log: Log,
): Promise<void> {
  const state = { closed: false };
  void daemon.closing.then(() => (state.closed = true));
  let lastFailure = '';
  while (!state.closed) {
    const worth = await daemon.worthReopening();
    if (worth === undefined) return;
    if (worth) {
      try {
        if (lastFailure === '') log('info', 'a majority of the voters is back: the pool is opened again');
        await daemon.reopen(command);
      } catch (thrown) {
        const { message } = asOperatingError(thrown);
        if (message !== lastFailure) log('warn', `the pool cannot be opened again yet: ${message}`);
        lastFailure = message;
      }
    }
    await clock.sleep(POLL_MS);
  }
}

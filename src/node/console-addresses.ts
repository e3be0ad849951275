/** The names and links under which a console is reached. */
import { hostname } from 'node:os';
import { OperatingError } from '../base/errors.js';
import type { ConsoleSettings } from '../config/console-settings.js';

/** Returns the host names that the console accepts besides localhost, plain addresses and the name that it listens on. */
export function hostNamesOf({ host, domains = [] }: ConsoleSettings): string[] {
  return [...domains, ...(host === '0.0.0.0' || host === '::' ? [hostname().toLowerCase()] : [])];
}

export function loginUrl(settings: ConsoleSettings, serverUrl: string, secret: string): string {
  const [host] = hostNamesOf(settings);
  const origin = host === undefined ? serverUrl : serverUrl.replace(/\/\/.*:/, () => `//${host}:`);
  // A browser does not send the fragment, so the secret reaches no proxy's log.
  return `${origin}/#login=${secret}`;
}

interface Runner<Server> {
  readonly settings: ConsoleSettings | undefined;
  readonly server: Server | undefined;
  readonly failure: OperatingError | undefined;
}

/** @throws OperatingError ENOTCONN unless the console runs */
export function runningConsole<Server>(
  { settings, server, failure }: Runner<Server>,
  pool: string,
): { settings: ConsoleSettings; server: Server } {
  if (settings === undefined)
    throw new OperatingError('ENOTCONN', `the console of pool "${pool}" is not enabled`, { hint: `Run "ostraka console enable ${pool}".` });
  if (server === undefined)
    throw new OperatingError('ENOTCONN', `the console is not running: ${failure?.message ?? 'the pool is neither mounted nor served'}`, {
      hint: failure?.hint,
    });
  return { settings, server };
}

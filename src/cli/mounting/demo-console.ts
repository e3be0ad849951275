/** Sets up the console for the demo pool, on the loopback address. */
import { isDeepStrictEqual } from 'node:util';
import type { LoginReport } from '../../admin/api/host.js';
import { requestStatus } from '../../admin/client/pool-status.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import type { ConsoleSettings } from '../../config/console-settings.js';
import type { Folders } from '../../config/folders.js';
import { readDefinition, storeConsoleSettings } from '../../config/pool-definition.js';
import { onFreePort } from './demo-s3.js';

const demoSettings = (port: number): ConsoleSettings => ({ host: '127.0.0.1', port });

/** Forgets the port of the last demo, which may be taken by now. Settings that the user chose are kept. The pool must be closed. */
export async function forgetConsolePort(folders: Folders, pool: string, port: number): Promise<void> {
  const { console: settings } = await readDefinition(folders, pool);
  if ([port, 0].some((each) => isDeepStrictEqual(settings, demoSettings(each)))) await storeConsoleSettings(folders, pool, undefined);
}

/** Returns a sign-in link. @param port is replaced by a free port if it is taken */
export async function startDemoConsole(client: ControlClient, port: number): Promise<string> {
  const enable = (at: number): Promise<unknown> => client.request({ verb: 'console', settings: demoSettings(at) });
  if ((await requestStatus(client)).console === null) await onFreePort(port, enable);
  return ((await client.request({ verb: 'console-login' })) as LoginReport).url;
}

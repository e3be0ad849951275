/**
 * What the console of a daemon and that of a node share: their settings, and the names and links under which they are
 * reached.
 */
import { hostname } from 'node:os';
import type { Log } from '../../base/log.js';
import type { Folders } from '../../pool/config/folders.js';
import type { LoginReport } from '../api/operation-context.js';
import { OperatingError } from '../../base/errors.js';
import type { ConsoleSettings } from '../../pool/config/console-settings.js';
import { type PoolDefinition, readDefinition, storeConsoleSettings } from '../../pool/config/pool-definition.js';
import { type ConsoleReport, consoleReport } from '../monitoring/api/server-report.js';
import { ServerRunner, type RunningServer, type ServerRunnerOptions } from '../../pool/process/server-runner.js';

/**
 * Returns the host names that the console accepts besides localhost, plain addresses and the name that it listens on.
 */
export function listConsoleHostNames({ host, domains = [] }: ConsoleSettings): string[] {
  const listensEverywhere = host === '0.0.0.0' || host === '::';
  return listensEverywhere ? [...domains, hostname().toLowerCase()] : [...domains];
}

function loginUrl(settings: ConsoleSettings, serverUrl: string, secret: string): string {
  const [host] = listConsoleHostNames(settings);
  const origin = host === undefined ? serverUrl : serverUrl.replace(/\/\/.*:/, () => `//${host}:`);
  // A browser does not send the fragment, so the secret reaches no proxy's log.
  return `${origin}/#login=${secret}`;
}

export interface ConsoleRunnerOptions {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  readonly log: Log;
}

export class ConsoleRunner<Server extends RunningServer> extends ServerRunner<ConsoleSettings, Server> {
  readonly #pool: string;

  /** @param fixed holds the settings if they are not those of the pool's definition */
  constructor(
    { folders, definition, log }: ConsoleRunnerOptions,
    source: Pick<ServerRunnerOptions<ConsoleSettings, Server>, 'listen' | 'update'>,
    fixed?: Pick<PoolDefinition, 'console'>,
  ) {
    super({
      name: 'the console',
      verb: 'console',
      log,
      settings: (fixed ?? definition).console,
      read: async () => (fixed ?? (await readDefinition(folders, definition.name))).console,
      store: (settings) => storeConsoleSettings(folders, definition.name, settings),
      ...source,
    });
    this.#pool = definition.name;
  }

  get report(): ConsoleReport | null {
    return consoleReport(this.settings, this.server?.url, this.failure?.message);
  }

  /** Returns a link that leads to this server. @throws OperatingError ENOTCONN unless the console runs */
  protected async link(
    create: (server: Server) => Promise<{ secret: string; expiresSeconds: number }>,
  ): Promise<LoginReport> {
    const { settings, server, failure } = this;
    const pool = this.#pool;
    if (settings === undefined) {
      throw new OperatingError('ENOTCONN', `the console of pool "${pool}" is not enabled`, {
        hint: `Run "ostraka console enable ${pool}".`,
      });
    }
    if (server === undefined) {
      const reason = failure?.message ?? 'the pool is neither mounted nor served';
      throw new OperatingError('ENOTCONN', `the console is not running: ${reason}`, {
        hint: failure?.hint,
      });
    }
    const { secret, expiresSeconds } = await create(server);
    return { url: loginUrl(settings, server.url, secret), expires_at: expiresSeconds };
  }
}

/** The service on which a partition other than 0 runs the operator's requests for its files. */
export const OPERATOR_SERVICE = 'operator';

/** Runs the console that a pool's definition asks for, and answers its requests to the daemon. The server is loaded only if it is enabled. */
import { hostname } from 'node:os';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { isErrno, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { Actor } from '../../frontend/console/api/route.js';
import type { ConsoleBackend, ConsoleServer } from '../../frontend/console/api/server.js';
import type { AuditLog } from '../audit/audit-log.js';
import type { ConsoleSettings } from '../config/console-settings.js';
import { ownUid, type Folders } from '../config/folders.js';
import { readDefinition, storeConsoleSettings, type PoolDefinition } from '../config/pool-definition.js';
import { DEFAULT_REGION } from '../config/s3-settings.js';
import type { Caller } from '../control/caller.js';
import { consoleReport, type ConsoleReport, type LoginReport } from '../control/console-protocol.js';
import type { ControlRequest } from '../control/control-protocol.js';
import type { S3Report } from '../control/s3-report.js';
import type { StatusReport } from '../control/status-report.js';
import type { Pool } from '../pool/pool.js';
import { ServerRunner } from '../process/server-runner.js';
import { handleAccessRequest } from '../requests/access-requests.js';
import { Readiness } from './readiness.js';
import { parseOperatorRequest } from './verbs.js';

export interface ConsoleServiceOptions {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  readonly pool: Pool;
  readonly encrypted: boolean;
  readonly log: Log;
  readonly audit: AuditLog;
  readonly s3: { readonly report: S3Report | null };
  readonly status: () => Promise<StatusReport>;
  /** Runs and records a request, as if it had come over the control socket. */
  readonly control: (request: ControlRequest, connection: AbortSignal, caller: Caller) => Promise<unknown>;
  readonly metrics: ConsoleBackend['metrics'];
}

const callerOf = (actor: Actor): Caller => ({ ...actor, uid: actor.uid ?? ownUid() });

export class ConsoleService extends ServerRunner<ConsoleSettings, ConsoleServer> {
  readonly #options: ConsoleServiceOptions;
  readonly #readiness: Readiness;

  constructor(options: ConsoleServiceOptions) {
    const { folders, definition, log } = options;
    super({
      name: 'the console',
      verb: 'console',
      log,
      settings: definition.console,
      read: async () => (await readDefinition(folders, definition.name)).console,
      store: (settings) => storeConsoleSettings(folders, definition.name, settings),
      listen: (settings) => this.#listen(settings),
      fixedPart: (settings) => ({ ...settings, metricsTokenSha256: undefined }),
    });
    this.#options = options;
    this.#readiness = new Readiness(options.status, systemClock);
  }

  get report(): ConsoleReport | null {
    return consoleReport(this.settings, this.server?.url, this.failure?.message);
  }

  /** @throws OperatingError ENOTCONN */
  login({ uid, user, sudoUser }: Caller): LoginReport {
    const { server, settings, failure } = this;
    const { name } = this.#options.definition;
    if (settings === undefined)
      throw new OperatingError('ENOTCONN', `the console of pool "${name}" is not enabled`, {
        hint: `Run "ostraka console enable ${name}".`,
      });
    if (server === undefined)
      throw new OperatingError('ENOTCONN', `the console is not running: ${failure?.message ?? 'the pool is neither mounted nor served'}`, {
        hint: failure?.hint,
      });
    const { secret, expiresSeconds } = server.createLink({ uid, user, sudoUser });
    const host = settings.domains?.[0] ?? (listensEverywhere(settings) ? hostname().toLowerCase() : undefined);
    const origin = host === undefined ? server.url : server.url.replace(/\/\/.*:/, () => `//${host}:`);
    // A browser does not send the fragment, so the secret reaches no proxy's log.
    return { url: `${origin}/#login=${secret}`, expires_at: expiresSeconds };
  }

  async #listen(settings: ConsoleSettings): Promise<ConsoleServer> {
    const { definition, pool, encrypted, log, audit } = this.#options;
    const { startConsole } = await import('../../frontend/console/server.js');
    return startConsole({
      ...settings,
      domains: [...(settings.domains ?? []), ...(listensEverywhere(settings) ? [hostname().toLowerCase()] : [])],
      pool: definition.name,
      namespace: pool.namespace,
      encrypted,
      clock: systemClock,
      random: systemRandom,
      log,
      audit,
      backend: this.#backend(),
    });
  }

  #backend(): ConsoleBackend {
    const { pool, s3, audit, control, metrics } = this.#options;
    return {
      control: async (message, connection, actor) => control(parseOperatorRequest(message), connection, callerOf(actor)),
      share: (accessKey, wanted) => handleAccessRequest(pool, s3.report, { verb: 'share', ...wanted, accessKey }).catch(concealExistence),
      record: (actor, { operation, details, failure }) => audit.recordAction(callerOf(actor), operation, details, failure ?? 'ok'),
      metrics,
      isServing: () => this.#readiness.isServing(),
      metricsTokenSha256: () => this.settings?.metricsTokenSha256,
      s3Settings: () => ({ region: s3.report?.region ?? DEFAULT_REGION, blockPublicAccess: s3.report?.block_public_access }),
    };
  }
}

/** A user must not learn which objects exist in a bucket that the user may not read. */
function concealExistence(thrown: unknown): never {
  if (!isErrno(thrown, 'ENOENT') && !isErrno(thrown, 'EACCES')) throw thrown;
  throw new OperatingError('EACCES', 'the object does not exist, or you may not read it');
}

function listensEverywhere({ host }: ConsoleSettings): boolean {
  return host === '0.0.0.0' || host === '::';
}

/**
 * Runs the console that a pool's definition asks for, and answers its requests to the daemon. The server is loaded only
 * if it is enabled.
 */
import { shareObject } from '../admin/access/operations.js';
import { OperatorAccount } from '../admin/access/operator-account.js';
import type { LoginReport } from '../admin/api/operation-context.js';
import { type OperationCall, isChange, ACCESS } from '../admin/api/operation.js';
import type { OperationTable } from '../admin/api/table.js';
import { openSelection } from '../admin/backups/browsing.js';
import { systemClock, systemRandom, type Clock } from '../base/async/clock.js';
import { isErrno, OperatingError, refuse } from '../base/errors.js';
import { SharedStatus } from '../admin/monitoring/health/shared-status.js';
import type { ConsoleSettings } from '../pool/config/console-settings.js';
import { ownUid } from '../pool/config/folders.js';
import { DEFAULT_REGION } from '../pool/config/s3-settings.js';
import type { Actor } from '../frontend/console/api/route.js';
import type { ConsoleBackend, ConsoleServer } from '../frontend/console/api/server.js';
import type { NewTask, TaskReport } from '../frontend/console/api/tasks.js';
import type { S3Report } from '../admin/monitoring/api/server-report.js';
import type { StatusReport } from '../admin/monitoring/api/status-report.js';
import type { AuditLog } from '../admin/monitoring/audit/audit-log.js';
import type { AuditCaller } from '../admin/monitoring/audit/caller.js';
import {
  type ConsoleRunnerOptions,
  ConsoleRunner,
  listConsoleHostNames,
  OPERATOR_SERVICE,
} from '../admin/servers/console-runner.js';
import type { PartitionFront } from '../cluster/node/partition/front.js';
import type { BackupService } from '../copies/backup/backup-service.js';
import type { Pool } from '../pool/pool.js';
import { ConsoleTasks } from './console-tasks.js';

const FRESH_MS = 1000;
/** A load balancer usually waits five seconds. */
const WAIT_MS = 4000;

/**
 * Answers /healthz from the pool's status. Anyone can ask, so the requests share one status, which is at most a second
 * old.
 */
class Readiness {
  readonly #shared: SharedStatus;
  #serving = false;
  #expiresMs = 0;

  constructor(
    status: () => Promise<StatusReport>,
    private readonly clock: Clock,
  ) {
    this.#shared = new SharedStatus(status, clock);
  }

  async isServing(): Promise<boolean> {
    if (this.clock.monotonicMs() < this.#expiresMs) return this.#serving;
    const status = await this.#shared.next(WAIT_MS);
    this.#serving = status !== undefined && status.health !== 'failing';
    this.#expiresMs = this.clock.monotonicMs() + FRESH_MS;
    return this.#serving;
  }
}

export interface ConsoleServiceOptions extends ConsoleRunnerOptions {
  readonly pool: Pool;
  readonly encrypted: boolean;
  readonly audit: AuditLog;
  readonly backups: BackupService;
  readonly s3: { readonly report: S3Report | null };
  readonly status: () => Promise<StatusReport>;
  /** Runs and records a request, as if it had come over the control socket. */
  readonly control: (call: OperationCall) => Promise<unknown>;
  readonly table: OperationTable;
  readonly metrics: ConsoleBackend['metrics'];
  readonly front?: PartitionFront | undefined;
}

/**
 * The daemon of a cluster's partition serves its part of the console on a Unix socket. The nodes listen for it if they
 * are told to.
 */
const BEHIND_NODES: ConsoleSettings = { host: '127.0.0.1', port: 0 };

const callerOf = (actor: Actor): AuditCaller => ({ ...actor, uid: actor.uid ?? ownUid() });

/** Returns the partition on whose socket a request of the console's operator is sent. @throws OperatingError EINVAL */
function partitionFor({ operation: { route }, request }: OperationCall, chosen: number): number {
  // Only partition 0 applies such a change to all partitions, and a store may have another number there.
  if (route === 'stores' && chosen !== 0 && request.on_host === undefined) {
    throw new OperatingError('EINVAL', 'the stores belong to the whole cluster', {
      hint: 'Choose partition 0 to change them.',
    });
  }
  // Only partition 0 chooses the place of a new bucket.
  const namesBucket = typeof route === 'object' && 'bucket' in route && route.bucket(request) !== undefined;
  return namesBucket ? 0 : chosen;
}

export class ConsoleService extends ConsoleRunner<ConsoleServer> {
  readonly operator: OperatorAccount;
  readonly #options: ConsoleServiceOptions;
  readonly #readiness: Readiness;
  readonly #tasks = new ConsoleTasks(systemClock);

  constructor(options: ConsoleServiceOptions) {
    const { cluster } = options.definition;
    super(
      options,
      {
        listen: (settings) => this.#listen(settings),
        update: (server, settings) => server.update({ ...settings, domains: listConsoleHostNames(settings) }),
      },
      cluster === undefined ? undefined : { console: BEHIND_NODES },
    );
    this.#options = options;
    this.operator = new OperatorAccount(options.pool.index);
    this.#readiness = new Readiness(options.status, systemClock);
  }

  /** @throws OperatingError ENOTCONN */
  login({ uid, user, sudoUser }: AuditCaller): Promise<LoginReport> {
    return this.link(async (server) => server.createLink({ uid, user, sudoUser }));
  }

  async #listen(settings: ConsoleSettings): Promise<ConsoleServer> {
    const { definition, pool, encrypted, log, audit, front, table } = this.#options;
    const [{ startConsole }, { ApiServer }] = await Promise.all([
      import('../frontend/console/server.js'),
      import('../admin/http/api-server.js'),
    ]);
    const isDelegate = front !== undefined && front.partition !== 0;
    const api = new ApiServer({
      table,
      index: pool.index,
      clock: systemClock,
      control: (call, name) => this.#controlPool(call, name),
    });

    return startConsole({
      ...settings,
      domains: listConsoleHostNames(settings),
      isDelegate,
      partition: front?.serving(isDelegate ? OPERATOR_SERVICE : 'console', 'http://console'),
      others: front?.others,
      pool: definition.name,
      namespace: {
        paths: pool.namespace.paths,
        snapshots: pool.namespace.snapshots,
        objects: front?.ranges.store ?? pool.namespace.objects,
      },
      encrypted,
      clock: systemClock,
      random: systemRandom,
      log,
      audit,
      backend: this.#backend(api),
    });
  }

  /** Runs a request of the HTTP API. In a cluster the requests go to the node, as those of a command do. */
  async #controlPool(call: OperationCall, name: string | undefined): Promise<unknown> {
    const { definition, front, control } = this.#options;
    const isOwnPool = name === undefined || name === definition.name;
    const partition = isOwnPool ? 0 : front?.partitionNamed(name, definition.name);
    if (partition === undefined) {
      throw new OperatingError('ENOENT', `this server has no pool "${name}"`, {
        hint: `Its pool is "${definition.name}".`,
      });
    }
    if (front === undefined) return control(call);
    // The request would reach the node that leads partition 0, and not the one that the caller has addressed.
    if (call.operation.on === 'service' && call.operation.anyNode !== true && isChange(call)) {
      throw new OperatingError('ENOTSUP', `"${call.operation.name}" concerns one node of the cluster`, {
        hint: 'Run the command on that node.',
      });
    }
    const client = await front.node.clientOf(partition, call);
    return client.forward(call.request);
  }

  async #control(message: unknown, connection: AbortSignal, actor: Actor, chosen: number): Promise<unknown> {
    const { front, table, control } = this.#options;
    const call = { ...table.parse(message), connection, caller: callerOf(actor) };
    if (!ACCESS[call.operation.access].console) {
      throw new OperatingError('EACCES', `the console cannot send the request "${call.request.verb}"`, {
        hint: 'Use the ostraka command.',
      });
    }
    if (front === undefined) return control(call);
    const partition = partitionFor(call, front.existing(chosen));
    const client = await front.node.clientOf(partition, call);
    return client.forward(call.request);
  }

  #startTask(task: NewTask, actor: Actor, partition: number): Promise<TaskReport> {
    const { steps, name } = this.#options.table.parse(task.request).operation;
    if (steps === undefined) refuse('EINVAL', `the request "${name}" has no steps`);
    const send = (message: object, connection: AbortSignal): Promise<unknown> =>
      this.#control(message, connection, actor, partition);
    return this.#tasks.start(task, { partition, steps, send });
  }

  #backend(api: ConsoleBackend['api']): ConsoleBackend {
    const { pool, s3, audit, metrics, front, table } = this.#options;
    const region = (): string => s3.report?.region ?? DEFAULT_REGION;
    return {
      api,
      operator: this.operator,
      control: (...request) => this.#control(...request),
      tasks: {
        list: () => this.#tasks.list(),
        start: (task, actor, partition) => this.#startTask(task, actor, partition),
        end: (id) => this.#tasks.end(id),
      },
      delegate: front?.delegate.bind(front),
      share: ({ keyId, web }, wanted) => {
        const signer =
          web === undefined ? { accessKey: keyId } : { accessKey: web.claims.keyId, sessionToken: web.text };
        const local = (): Promise<unknown> =>
          shareObject(
            { store: front?.ranges.store ?? pool.namespace.objects, server: s3.report, clock: systemClock },
            { ...wanted, ...signer },
          );
        if (front === undefined) return local().catch(concealExistence);
        const call = table.parse({ verb: 'share', ...wanted, ...signer });
        return front.control(call, local).catch(concealExistence);
      },
      forward:
        front === undefined ? undefined : (request, signer, target) => front.forward(request, signer, target, region()),
      openBackup: (selection) => openSelection(this.#options.backups, selection),
      record: (actor, { operation, details, failure }) =>
        audit.recordAction(callerOf(actor), operation, details, failure ?? 'ok'),
      metrics,
      isServing: () => this.#readiness.isServing(),
      metricsTokenSha256: () => this.settings?.metricsTokenSha256,
      s3Settings: () => ({
        region: region(),
        blockPublicAccess: s3.report?.block_public_access,
        publicAcls: s3.report?.public_acls,
        compat: s3.report?.compat,
      }),
    };
  }
}

/** A user must not learn which objects exist in a bucket that the user may not read. */
function concealExistence(thrown: unknown): never {
  if (!isErrno(thrown, 'ENOENT') && !isErrno(thrown, 'EACCES')) throw thrown;
  throw new OperatingError('EACCES', 'the object does not exist, or you may not read it');
}

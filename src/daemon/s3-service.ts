/**
 * Runs the S3 server that a pool's definition asks for. `Daemon` calls `start` once the pool is usable, and `stop`
 * before it closes. The requests are served by worker processes, so a fault in that code cannot end the daemon.
 */
import { availableParallelism } from 'node:os';
import { systemClock, systemRandom } from '../base/async/clock.js';
import { repeatEvery } from '../base/async/repeat-every.js';
import type { OperatingError } from '../base/errors.js';
import { plural } from '../base/plural.js';
import { workersWithin } from '../pool/config/memory.js';
import { readDefinition } from '../pool/config/pool-definition.js';
import { formatListen, type S3Settings } from '../pool/config/s3-settings.js';
import type { RequestAudit } from '../frontend/s3/api/audit.js';
import type { S3Server } from '../frontend/s3/api/server.js';
import type { ListenerKeeper } from '../frontend/s3/workers/listening-socket.js';
import { startWorkerServer } from '../frontend/s3/workers/worker-server.js';
import { S3Meters, type S3Counters } from '../admin/monitoring/metrics/s3-meters.js';
import type { ObjectStore } from '../engine/namespace/api/object-store.js';
import type { PartitionFront } from '../cluster/node/partition/front.js';
import { S3Runner, type S3RunnerOptions, type ServerSettings } from '../admin/servers/s3-runner.js';
import type { KeptListeners } from '../pool/process/kept-listeners.js';
import { launchWorker } from '../pool/process/launch-worker.js';
import { ownMemoryBytes } from '../pool/process/own-memory.js';
import { OwnStoreSocket } from './own-store-socket.js';

const SHARED_SETTINGS_MS = 500;
/** The daemon's own threads need about half of the processors. It can keep about this many workers busy. */
const DEFAULT_WORKERS_MAX = 8;

/**
 * Returns the default number of S3 workers: one for two processors, as far as the memory allows.
 * @param daemons the number of daemons that share the processors and the memory
 */
export function defaultWorkers(
  daemons = 1,
  processors = availableParallelism(),
  memoryBytes = ownMemoryBytes(),
): number {
  const byProcessors = Math.ceil(processors / daemons / 2);
  const byMemory = workersWithin(memoryBytes / daemons);
  return Math.min(byProcessors, byMemory, DEFAULT_WORKERS_MAX);
}

function workersFor({ workers, websites }: ServerSettings): number {
  const forApi = workers ?? defaultWorkers();
  return websites === undefined ? forApi : Math.ceil(forApi / 2);
}

function keeperOf({ listeners, handsOver }: S3ServiceOptions, settings: ServerSettings): ListenerKeeper | undefined {
  if (listeners === undefined) return undefined;
  const kind = settings.websites === undefined ? 's3' : 'websites';
  const name = `${kind} ${formatListen(settings)}`;
  return {
    take: () => listeners.take(name),
    keep: (listener) => {
      if (handsOver()) listeners.keep(name, listener);
      return handsOver();
    },
  };
}

export interface S3ServiceOptions extends S3RunnerOptions {
  readonly store: ObjectStore;
  readonly encrypted?: boolean;
  readonly audit?: RequestAudit | undefined;
  /** Starts the server if the pool is a partition of a cluster. */
  readonly front?: Pick<PartitionFront, 'startS3' | 'followS3Settings'> | undefined;
  /**
   * Returns the settings that a partition takes from its cluster instead of its definition. The server follows their
   * changes.
   */
  readonly sharedS3Settings?: (() => S3Settings) | undefined;
  /** Holds the sockets of the last daemon, and gets those for the next while `handsOver` returns true. */
  readonly listeners?: KeptListeners | undefined;
  readonly handsOver: () => boolean;
}

export class S3Service extends S3Runner {
  readonly #meters = new S3Meters();
  readonly #listeners: KeptListeners | undefined;
  readonly #audit: RequestAudit;
  readonly #ownSocket: OwnStoreSocket;

  constructor(options: S3ServiceOptions) {
    const { folders, definition, front, sharedS3Settings: shared } = options;
    super(options, {
      isPartition: shared !== undefined,
      settings: shared?.() ?? definition.s3,
      read: async () => {
        if (shared !== undefined) return shared();
        const { s3 } = await readDefinition(folders, definition.name);
        return s3;
      },
      listen: (settings, predecessor) => this.#listen(options, settings, predecessor),
      fixedPart: ({ workers }) => workers,
    });
    this.#listeners = options.listeners;
    this.#audit = {
      record: (request) => {
        this.#meters.record(request);
        options.audit?.record(request);
      },
    };
    const { store, encrypted, log } = options;
    const serving = { store, encrypted, log, clock: systemClock, random: systemRandom, audit: this.#audit };
    this.#ownSocket = new OwnStoreSocket(folders, definition.name, serving);
    if (shared === undefined) return;
    repeatEvery(systemClock, SHARED_SETTINGS_MS, async () => void (await this.follow(shared)));
    if (front !== undefined) front.followS3Settings = () => this.follow(shared);
  }

  override get failure(): OperatingError | undefined {
    return super.failure ?? this.server?.workers?.failure;
  }

  override async start(): Promise<void> {
    await super.start();
    this.#listeners?.closeAll();
    await this.#followServer();
  }

  override async stop(): Promise<void> {
    await Promise.all([super.stop(), this.#ownSocket.follow(undefined)]);
    // A start may have been in progress.
    await this.#followServer();
  }

  override async configure(settings: S3Settings | undefined): Promise<void> {
    await super.configure(settings);
    await this.#followServer();
  }

  #followServer(): Promise<void> {
    return this.#ownSocket.follow(this.server && this.settings);
  }

  /** Undefined while S3 is not enabled. */
  get counters(): S3Counters | undefined {
    return this.settings === undefined ? undefined : this.#meters.counters(this.figures);
  }

  #listen(service: S3ServiceOptions, settings: ServerSettings, predecessor: S3Server | undefined): Promise<S3Server> {
    const { store, encrypted, log, front, definition } = service;

    const fitting = workersWithin(ownMemoryBytes());
    if ((settings.workers ?? 0) > fitting) {
      log(
        'warn',
        `the daemon's memory is enough for ${plural(fitting, 'S3 worker')}; ` +
          `with more, the kernel may kill it under load`,
      );
    }

    const options = {
      ...settings,
      workers: workersFor(settings),
      launch: (descriptors: readonly number[]) => launchWorker('s3', definition.name, descriptors),
      store,
      encrypted,
      clock: systemClock,
      random: systemRandom,
      log,
      audit: this.#audit,
    };
    if (front === undefined) return startWorkerServer({ ...options, keeper: keeperOf(service, settings) }, predecessor);
    return front.startS3(settings, (cluster) => startWorkerServer({ ...options, ...cluster }, predecessor));
  }
}

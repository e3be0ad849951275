/**
 * An S3 server that consists of worker processes. It runs in the daemon, and replaces a worker that ends. README.md has
 * the design.
 *
 * This file and what it imports must not load the HTTP layer, which the daemon does not need.
 */
import type { Cancel } from '../../../base/async/clock.js';
import { PendingWork } from '../../../base/async/in-flight.js';
import { closeDescriptor } from '../../../base/async/descriptors.js';
import { allSettled, asOperatingError, type OperatingError } from '../../../base/errors.js';
import { nativeIo } from '../../../base/native/native-io.js';
import { ignoreAbsent } from '../../../base/expected-errors.js';
import { ownBuild, readInstalledBuild, refuseOtherBuild } from '../../../base/own-build.js';
import { backoffMs } from '../../../base/tasks/backoff.js';
import type { ObjectStore } from '../../../engine/namespace/api/object-store.js';
import type { BodyBytes, S3Limits, ServerLoad } from '../api/load.js';
import { listenerUrl, type S3Server, type S3ServerOptions, type WorkersState } from '../api/server.js';
import type { TlsKeyPair } from '../api/shared-load.js';
import { limitsWithinDescriptors } from '../overload/descriptors.js';
import { SharedTables, sharedTablesBytes } from '../overload/shared-tables.js';
import { CLOSE_GRACE_MS, DRAIN_GRACE_MS, FAREWELL_MS } from '../protocol/limits.js';
import { CLOSE_MARGIN_MS, LINGER_MS, REPLACE_BACKOFF, STEADY_MS } from './limits.js';
import { openListener } from './listening-socket.js';
import { mapMemory, type WorkerSettings } from './protocol.js';
import { createMemoryFile, WorkerProcess, type WorkerProcessOptions } from './worker-process.js';

const SEED_BYTES = 32;
/** As `tls.createServer` takes them. */
const TICKET_KEYS_BYTES = 48;

/** Lets a listening socket outlive its server. */
export interface ListenerKeeper {
  /** Returns the socket that an earlier server with this address has left, if there is one. */
  take(): number | undefined;
  /** Is offered the socket when the server closes, and returns true if it keeps it for the next server. */
  keep(listener: number): boolean;
}

export interface WorkerServerOptions extends Omit<S3ServerOptions, 'store' | 'application' | 'shared'> {
  readonly store: ObjectStore;
  readonly workers: number;
  readonly launch: WorkerProcessOptions['launch'];
  readonly keeper?: ListenerKeeper | undefined;
}

class WorkerServer implements S3Server {
  readonly url: string;
  readonly limits: S3Limits;
  readonly #tablesFile = createMemoryFile('ostraka-s3-load');
  readonly #tables: SharedTables;
  readonly #ticketKeys: Uint8Array;
  /** By their numbers. A process is here from its start to its exit, and in `#serving` once it accepts connections. */
  readonly #processes = new Map<number, WorkerProcess>();
  readonly #serving = new Set<WorkerProcess>();
  readonly #pending = new PendingWork();
  readonly #pauses = new Map<number, Cancel>();
  readonly #watches: readonly Cancel[];
  /** What the requests of dead workers had transferred. It keeps the counters of bytes from falling. */
  readonly #lost = { bytesIn: 0, bytesOut: 0 };
  /** The last valid certificate. A new worker gets it even if the files are broken by then. */
  #keyPair: TlsKeyPair | undefined;
  #stopReloading: Cancel | undefined;
  #replaced = 0;
  #failure: OperatingError | undefined;
  #closed: Promise<void> | undefined;

  constructor(
    private readonly options: WorkerServerOptions,
    private readonly listener: number,
  ) {
    const { workers, random, store } = options;
    this.url = listenerUrl(options, nativeIo().adoptListener(listener));
    this.limits = limitsWithinDescriptors(options.limits);
    this.#tables = new SharedTables(mapMemory(this.#tablesFile, 0, sharedTablesBytes(workers), true), workers);
    this.#tables.setSeed(random.bytes(SEED_BYTES));
    this.#ticketKeys = random.bytes(TICKET_KEYS_BYTES);
    this.#watches = [
      store.watch('commits', () => this.#tables.countCommit()),
      store.watch('settings', () => {
        this.#tables.raiseGeneration();
        for (const each of this.#processes.values()) each.settingsChanged();
      }),
    ];
  }

  get load(): ServerLoad {
    const tables = this.#tables;
    return {
      connections: tables.total('connections'),
      requests: tables.total('requests'),
      refusals: tables.allRefusals(),
    };
  }

  get bytesInFlight(): BodyBytes {
    const sum = { ...this.#lost };
    for (const { bytesInFlight } of this.#processes.values()) addBytes(sum, bytesInFlight);
    return sum;
  }

  get oldestWriteMs(): number {
    return Math.min(...[...this.#processes.values()].map(({ oldestWriteMs }) => oldestWriteMs));
  }

  get workers(): WorkersState {
    const pids = [...this.#serving].map(({ pid }) => pid);
    return {
      wanted: this.options.workers,
      pids,
      replaced: this.#replaced,
      failure: pids.length === 0 ? this.#failure : undefined,
    };
  }

  hostsChanged(): void {
    const reserved = this.options.websites?.reserved();
    if (reserved !== undefined) {
      for (const each of this.#processes.values()) each.reserveHosts(reserved);
    }
  }

  /** @throws OperatingError after closing the server */
  async start(): Promise<void> {
    try {
      await this.#followCertificate();
      const results = await allSettled(
        Array.from({ length: this.options.workers }, (_, number) => this.#startWorker(number, 0)),
      );
      for (const result of results) {
        if (result.status === 'rejected') throw result.reason;
      }
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  async #followCertificate(): Promise<void> {
    const { tls, partition } = this.options;
    if (tls === undefined || partition !== undefined) return;
    const { loadKeyPair, watchKeyPair } = await import('../http/certificates.js');
    this.#keyPair = await loadKeyPair(tls);
    this.#stopReloading = watchKeyPair(tls, this.#keyPair, this.options, (pair) => {
      this.#keyPair = pair;
      for (const each of this.#processes.values()) each.useKeyPair(pair);
    });
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    const { keeper, partition } = this.options;
    for (const cancel of this.#pauses.values()) cancel();
    this.#stopReloading?.();
    const isKept = keeper?.keep(this.listener) === true;
    if (!isKept) closeDescriptor(this.listener);
    const limitMs = (partition === undefined ? CLOSE_GRACE_MS : DRAIN_GRACE_MS + FAREWELL_MS) + CLOSE_MARGIN_MS;
    await Promise.all(
      [...this.#processes.values()].map((each) =>
        each.close(isKept ? LINGER_MS : 0, this.#serving.has(each) ? limitMs : 0),
      ),
    );
    await this.#pending.idle();
    for (const cancel of this.#watches) cancel();
    closeDescriptor(this.#tablesFile);
  }

  /** @param failures how many workers with this number have ended early in a row @throws OperatingError */
  async #startWorker(number: number, failures: number): Promise<void> {
    const { options, listener } = this;
    const startedMs = options.clock.monotonicMs();
    const worker = await WorkerProcess.spawn({
      ...options,
      listener,
      tables: this.#tablesFile,
      generation: () => this.#tables.generation,
    });
    this.#processes.set(number, worker);
    this.#pending.track(worker.released);
    const ended = worker.exited.then((cause) => {
      this.#processes.delete(number);
      this.#tables.clear(number);
      addBytes(this.#lost, worker.bytesInFlight);
      const wasServing = this.#serving.delete(worker);
      if (!wasServing || this.#closed !== undefined) return;
      options.log('error', `an S3 worker has ended (${cause}): its requests have failed, and another takes its place`, {
        pid: worker.pid,
      });
      this.#replaced++;
      this.#replace(
        number,
        options.clock.monotonicMs() - startedMs < STEADY_MS && this.#replaced > 1 ? failures + 1 : 0,
      );
    });
    try {
      if (this.#closed === undefined) await worker.start(this.#settings(number));
      else await worker.close(0, 0);
    } catch (error) {
      await ended;
      throw error;
    }
    // The worker may have died right after its answer.
    if (this.#processes.get(number) === worker) this.#serving.add(worker);
    else if (this.#closed === undefined) this.#replace(number, failures + 1);
    this.#failure = undefined;
  }

  #replace(number: number, failures: number): void {
    const { clock, log } = this.options;
    const failed = (thrown: unknown): void => {
      const error = asOperatingError(thrown);
      if (this.#closed !== undefined) return;
      if (error.message !== this.#failure?.message) {
        log('error', `an S3 worker could not be replaced: ${error.message}`, { hint: error.hint });
      }
      this.#failure = error;
      this.#replace(number, failures + 1);
    };
    this.#pauses.set(
      number,
      clock.after(failures && backoffMs(REPLACE_BACKOFF, failures), () =>
        this.#pending.track(this.#startWorker(number, failures).catch(failed)),
      ),
    );
  }

  #settings(worker: number): WorkerSettings {
    const {
      encrypted,
      host,
      port,
      tls,
      domain,
      region,
      signatureV2,
      compat,
      blockPublicAccess,
      trustedProxies,
      workers,
      ...rest
    } = this.options;
    const { store, websites, partition, others } = rest;
    return {
      build: ownBuild,
      worker,
      workers,
      limits: this.limits,
      ticketKeys: this.#ticketKeys,
      sizes: { blobBytesMax: store.blobBytesMax, uploadMemoryBytes: store.uploadMemoryBytes },
      encrypted,
      host,
      port,
      tls,
      domain,
      region,
      signatureV2,
      compat,
      blockPublicAccess,
      trustedProxies,
      keyPair: this.#keyPair,
      websites: websites && { domain: websites.domain, reserved: websites.reserved() },
      partition: partition && { socket: partition.socket, url: partition.url, hasOthers: others !== undefined },
    };
  }
}

function addBytes(sum: { bytesIn: number; bytesOut: number }, { bytesIn, bytesOut }: BodyBytes): void {
  sum.bytesIn += bytesIn;
  sum.bytesOut += bytesOut;
}

/**
 * Resolves when all workers accept connections.
 * @throws OperatingError if the address or the certificate cannot be used
 */
export async function startWorkerServer(options: WorkerServerOptions): Promise<S3Server> {
  // This comes before the port is tried, because the caller would close a working server to free it.
  refuseOtherBuild(await readInstalledBuild().catch(ignoreAbsent));
  const listener = options.keeper?.take() ?? (await openListener(options));
  let server: WorkerServer;
  try {
    server = new WorkerServer(options, listener);
  } catch (error) {
    closeDescriptor(listener);
    throw error;
  }
  await server.start();
  return server;
}
